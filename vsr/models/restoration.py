"""The model class: a network with its losses, optimiser, schedule and moving average. Read ``train_step`` first."""

import contextlib
import copy
import gc
import logging
import math
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.data.batch_augment import augment_batch, build_batch_augments
from vsr.inference import Tiling
from vsr.interfaces import Loss, Network, temporal_of, with_defaults
from vsr.losses import build as build_loss
from vsr.models.adversary import take_adversary
from vsr.models.algorithms import Benchmark, compiled, own_gradients, warn_of_atomics
from vsr.models.average import follow, take_average
from vsr.models.freezing import Freezing
from vsr.models.gradients import Gradients, check_gradients, check_learns
from vsr.models.measures import build_metrics, check_measurable
from vsr.models.offset_watch import OffsetWatch
from vsr.models.parallel import averaging, parallel
from vsr.models.restorer import Batch as Batch
from vsr.models.restorer import OnFrame as OnFrame
from vsr.models.restorer import Pictures as Pictures
from vsr.models.restorer import Restorer
from vsr.models.samples import check_output, check_sizes
from vsr.models.teacher import Teacher
from vsr.models.terms import Term, describe_terms, term_name
from vsr.ops.recompute import checkpoint_activations
from vsr.optim import build_optimizer, build_schedule, load_by_name, state_by_name, take_step
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist
from vsr.utils.seeds import derive_seed
from vsr.weights.load import build_network, fill, for_inference, read_weights

log = logging.getLogger(__name__)

CUDA_GRAPHS = ("reduce-overhead", "max-autotune")  # the modes of torch.compile that record them


class RestorationModel(Restorer):
    """The state of training and inference: everything that an optimiser step or a restored frame uses.

    Owns the network, its losses, optimiser, schedule, moving average and DDP wrapper, but no loop, paths, logger or
    YAML. Subclasses override ``forward``, ``losses``, ``restore`` and ``check_sample`` for their kind of data, and
    little else.

    Args:
        options: A checked option file.
        device: Device to use. With several processes the process group must exist already.
        train: Also build what training needs.
    """

    of_pairs = False  # whether it restores stereo pairs, which some metrics measure jointly
    takes_teacher = True  # whether ``losses`` compares restored frames, which train.teacher can supply

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        self.options, self.device, self.trains = options, device, train
        self.enlarges = options.scale  # size of the output of ``restore`` / LQ size
        self.compiled = train and options.train is not None and bool(options.train.compile)
        torch.manual_seed(options.manual_seed)  # equal initial weights on every process and in every run
        self.network_g = build_network(options.network_g.as_option()).to(device)
        facts, name = with_defaults(self.network_g, Network, scale=options.scale), options.network_g.type
        if facts.kind in ("discriminator", "flow"):
            raise ValueError(
                f"network_g.type: expected a network that restores images, got {name} ({facts.kind}). "
                "A discriminator belongs to network_d."
            )
        if facts.scale != options.scale:
            raise ValueError(
                f"scale: expected {facts.scale}, the scale of network_g ({name}) with its arguments, "
                f"got {options.scale}. Change one of them."
            )
        self.metrics = build_metrics(options, of_pairs=self.of_pairs, device=device)
        val = options.val
        self.tiling = Tiling(val.tile, val.tile_overlap, shrink=val.auto_tile, option="val.tile")
        self.network_ema: nn.Module | None = None
        if train:
            self._prepare_training()
        else:
            for_inference(self.network_g)

    def load_pretrained(self, source: str) -> set[str]:
        """Load a checkpoint, using path.param_key_g and path.strict_load_g; return the names of loaded tensors."""
        averaged = self.trains or self.options.val.weights == "ema"
        weights = read_weights(source, self.options.path.param_key_g, averaged=averaged)
        loaded = set[str]()
        for network in (self.network_g, self.network_ema):
            if network is not None:
                loaded = fill(network, weights, source=source, strict=self.options.path.strict_load_g)
        if self.trains:
            self.freezing.check_loaded(loaded, source)
        return loaded

    @property
    def allows_unused(self) -> bool:
        """Whether parameters may get no gradient; as in BasicSR, those of a fork may in a single process."""
        return self.options.find_unused_parameters or (self.options.basicsr is not None and dist.world_size() == 1)

    def _prepare_training(self) -> None:
        options = self.options.train
        assert options is not None, "train.py checks that the option file has a train section"
        self.criteria = {name: build_loss(loss.as_option()).to(self.device) for name, loss in options.losses.items()}
        self.adversary = take_adversary(self.options, self.criteria, self.device)
        train_set = self.options.datasets.get("train")
        self.batch_augments = build_batch_augments(
            [augment.as_option() for augment in options.batch_augment],
            batch_size=train_set.batch_size_per_gpu if train_set else None,
        )
        self.roll_backs: list[dict[str, Any]] = []  # of this run: {"at", "to": steps, "lr_mul": factor, "parts": [...]}
        self.frozen_teacher = self._teacher() if options.teacher else None
        if options.channels_last:  # before the optimiser, whose moments copy the memory format of the parameters
            for parameter in self.network_g.parameters():
                if parameter.dim() == 4:  # 3-D convolutions, as in FMA-Net, have no such format
                    parameter.data = parameter.data.contiguous(memory_format=torch.channels_last)
        self.optimizer = self._optimizer()
        self.schedule = build_schedule(
            options.scheduler.as_option() if options.scheduler else None,
            base_lr=options.optim_g.args["lr"],
            warmup_iter=options.warmup_iter,
        )
        averages = isinstance(self.optimizer, ScheduleFree)
        if averages and options.ema_decay > 0:
            raise ValueError(
                f"train.ema_decay: expected 0 with {options.optim_g.type}, which averages the weights itself, "
                f"got {options.ema_decay}. Remove it."
            )
        if averages or options.ema_decay > 0:
            self.network_ema = copy.deepcopy(self.network_g).requires_grad_(False)
        self.offsets = OffsetWatch(self.network_g, options.offset_watch)
        self.freezing = Freezing(self.network_g, options.freeze)
        self.gradients = Gradients(options.precision, options.clip_grad, self.device)
        if options.checkpoint_activations:
            if not with_defaults(self.network_g, Network).checkpointed:
                name = self.options.network_g.type
                raise ValueError(f"train.checkpoint_activations: expected false, since {name} does not support it.")
            checkpoint_activations(self.network_g)
        self.benchmark = Benchmark(options)
        if options.deterministic:
            warn_of_atomics(self.network_g, self.device)
        self._terms = compiled(self._forward_and_losses, options.compile) if self.compiled else self._forward_and_losses
        self._replays = options.compile in CUDA_GRAPHS
        if self._replays:
            self.offsets.keep_in_place()
        self.learns = False  # whether a step has given every trainable parameter a gradient
        self.parallel: nn.Module = self.network_g  # called by the training step; wrapped in DDP at the first step
        self.bad_steps_in_a_row = torch.zeros((), device=self.device)
        self.skipped = torch.zeros((), device=self.device)  # 1 if the last step was skipped

    def _teacher(self) -> Teacher:
        if not self.takes_teacher:
            raise ValueError(f"train.teacher: expected none with model_type {self.options.model_type}. Remove it.")
        window = with_defaults(self.network_g, Network).num_frame if temporal_of(self.network_g) == "window" else None
        return Teacher(self.options, self.device, window)

    def _optimizer(self) -> torch.optim.Optimizer:
        """Build the optimiser of network_g, with separate factors for parts that a roll-back slowed down."""
        options = self.options.train
        assert options is not None
        slowed = [(entry["parts"], entry["lr_mul"]) for entry in self.roll_backs if entry["parts"]]
        parameters = self.network_g.named_parameters()
        return build_optimizer(options.optim_g.as_option(), parameters, lr_mul=options.lr_mul, slowed=slowed)

    def _start_phase(self, step: int) -> None:
        """Freeze parameters for step ``step``; then rebuild DDP, so that it exchanges only trainable ones."""
        changed = self.freezing.apply(step)
        if dist.world_size() > 1 and (changed or self.parallel is self.network_g):
            self.parallel = self.network_g
            gc.collect()  # the old wrapper is in reference cycles, and its hooks would continue to exchange gradients
            self.parallel = parallel(self.network_g, self.device, find_unused=self.options.find_unused_parameters)

    # ---------------------------------------------------------------- training

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        """Run the network on a prepared batch; return ``restored`` and further outputs that the losses need.

        Called under autocast if train.precision requires it; the losses are not, and get float32.
        """
        return {"restored": self.parallel(batch["lq"])}

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        """Return the weighted loss terms, scalars, by the names of ``train.losses``; a loss may have several terms."""
        terms: dict[str, Tensor] = {}
        for name, loss in self.criteria.items():
            known = with_defaults(loss, Loss, parts=None, of_step=None)
            target = self._target_of(name, batch, "gt")
            if known.of_step is not None:
                terms[name] = known.of_step(outputs, {**batch, "gt": target}, self.network_g)
                continue
            check_output(outputs["restored"], target, self.options.network_g.type)
            if known.parts is not None:
                values = known.parts(outputs["restored"], target)
                terms |= {term_name(name, part): value for part, value in values.items()}
            else:
                terms[name] = loss(outputs["restored"], target)
        return terms

    def _target_of(self, loss: str, batch: Batch, entry: str) -> Tensor:
        """Return what a loss compares with: the teacher's output, else this entry ('real': see SharpenGT), else GT."""
        taught = self.frozen_teacher is not None and loss in self.frozen_teacher.losses
        target: Tensor = batch["teacher"] if taught else batch.get(entry, batch["gt"])
        return target

    def loss_terms(self, values: int) -> dict[str, Term]:
        """Return the properties of network_g's loss terms, for logging; ``values``: number of values in a GT batch."""
        adversarial = {self.adversary.name: self.adversary.criterion} if self.adversary else {}
        return describe_terms({**self.criteria, **adversarial}, values)

    def rate(self, step: int) -> float:
        """Return the learning rate of ``step``: the schedule's, times the factors of roll-backs that affect all."""
        return self.schedule(step) * self._slowdown()

    def _slowdown(self) -> float:
        return math.prod(entry["lr_mul"] for entry in self.roll_backs if not entry["parts"])

    def train_step(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run forward, backward and update on one step's micro-batches.

        The gradient is the mean over micro-batches and processes; so a loss with reduction 'sum' only sums within one
        process's micro-batch. Nothing here synchronises with the device: the host runs ahead. A step with a non-finite
        gradient is counted but changes nothing (the optimiser reads ``found_inf`` on the device); so is one that the
        offset watch skips.

        Args:
            batches: From the loader: one batch, or several to accumulate over.
            step: From 1; determines the learning rate and random numbers.

        Returns:
            Scalars on the device, not yet averaged over processes: each loss term by name,
            ``total``, the gradient's norm ``grad_norm``, and the deformable layers' ``offset/<layer>``.
        """
        self._set_rates(step)
        self._start_phase(step)
        with self._undoing_statistics():
            terms = self.accumulate(batches, step)
            self.learns = self.learns or check_gradients(self.network_g, allow_unused=self.allows_unused)
            offsets, drop = self.offsets.read(step)
            terms["grad_norm"] = self._update(drop)
        self._update_average()
        return terms | offsets

    def _set_rates(self, step: int) -> None:
        rate = self.rate(step)
        for group in self.optimizer.param_groups:
            group["lr"] = rate * group["lr_mul"]
        if self.adversary:
            self.adversary.set_rate(step, self._slowdown())

    @contextlib.contextmanager
    def _undoing_statistics(self) -> Iterator[None]:
        """Restore running statistics if the step in this block is skipped or fails."""
        networks = [self.network_g, *([self.adversary.network] if self.adversary else [])]
        buffers = [buffer for network in networks for buffer in network.buffers()]
        before = [buffer.clone() for buffer in buffers]
        try:
            yield
        except Exception:  # the statistics must match the previous step, whose state the run saves now
            with torch.no_grad(), contextlib.suppress(RuntimeError):  # a failed GPU cannot return them
                for buffer, kept in zip(buffers, before, strict=True):
                    buffer.copy_(kept)
            raise
        for buffer, kept in zip(buffers, before, strict=True):
            buffer.copy_(torch.where(self.skipped > 0, kept, buffer))

    def _update_average(self) -> None:
        if self.network_ema is not None and isinstance(self.optimizer, ScheduleFree):
            take_average(self.network_ema, self.network_g, self.optimizer)
        elif self.network_ema is not None:
            assert self.options.train is not None
            follow(self.network_ema, self.network_g, (1 - self.options.train.ema_decay) * (1 - self.skipped))

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Replace the gradient by that of one step's micro-batches; return the means of the terms.

        Depends only on the weights, the batches, the step and the rank, including random numbers.
        """
        torch.manual_seed(derive_seed(self.options.manual_seed, step, dist.rank()))  # for dropout and the like
        self.network_g.train()
        self.optimizer.zero_grad()
        if self.adversary:
            self.adversary.start_step()
        sums: dict[str, Tensor] = {}
        for i, batch in enumerate(batches):
            last = i == len(batches) - 1
            seeds = (self.options.manual_seed, step, dist.rank(), i)
            teacher, prepared = self.frozen_teacher, self.prepare(batch)
            prepared = augment_batch(self.batch_augments, teacher.with_gt(prepared) if teacher else prepared, seeds)
            with self.benchmark.of(prepared):
                prepared = teacher.taught(prepared) if teacher else prepared
                with averaging(self.parallel, now=last):
                    terms, restored = self._backward(prepared, step, len(batches))
                if self.adversary:
                    real = self._target_of(self.adversary.name, prepared, "real")
                    terms |= self.adversary.learn(restored, real, step, share=1 / len(batches), last=last)
            if self._replays and i == 0 and not last:
                own_gradients(self.network_g.parameters())
            for name, term in terms.items():
                sums[name] = sums.get(name, 0) + term.detach() / len(batches)
        return sums

    def _backward(self, batch: Batch, step: int, count: int) -> tuple[dict[str, Tensor], Tensor]:
        """Run forward and backward on one of ``count`` micro-batches; return the loss terms and the restored images.

        There are no terms in steps that only train the discriminator.
        """
        learns = self.adversary is None or self.adversary.teaches(step)
        with torch.set_grad_enabled(learns), self.adversary.frozen() if self.adversary else contextlib.nullcontext():
            terms, restored = self._terms(batch, step)
        if learns:
            check_learns(terms["total"])
            self.gradients.scaled(terms["total"] / count).backward()
        return terms, restored

    def _forward_and_losses(self, batch: Batch, step: int) -> tuple[dict[str, Tensor], Tensor]:
        """Return the loss terms with ``total``, and the restored images; train.compile makes this one graph."""
        with self.gradients.autocast():
            produced = self.forward(batch)
            check_output(produced["restored"], None, self.options.network_g.type)
            outputs = {name: output.float() for name, output in produced.items()}
        if not torch.is_grad_enabled():
            return {}, outputs["restored"]
        terms = self.losses(outputs, batch, step)
        if self.adversary:
            real = self._target_of(self.adversary.name, batch, "real")
            terms[self.adversary.name] = self.adversary.loss(outputs["restored"], real)
        if unreduced := [name for name, term in terms.items() if term.dim()]:
            raise ValueError(f"train.losses.{unreduced[0]}: expected a scalar loss. Use reduction: mean.")
        terms["total"] = torch.stack(tuple(terms.values())).sum()
        return terms, outputs["restored"]

    def _update(self, drop: Tensor | None) -> Tensor:
        """Apply the gradients to the weights, or skip the update if ``drop`` is true; return the norm."""
        norm = self.gradients.finish([p.grad for p in self.network_g.parameters() if p.grad is not None])
        finite = torch.isfinite(norm)  # equal on all processes, since gradients have been averaged
        if self.adversary:
            finite &= torch.isfinite(self.adversary.finish())
        self.skipped = (~finite if drop is None else ~finite | drop).float()
        take_step(self.optimizer, self.skipped)
        if self.adversary:
            self.adversary.update(self.skipped)
        self.bad_steps_in_a_row = (self.bad_steps_in_a_row + self.skipped) * self.skipped
        return norm

    # ---------------------------------------------------------------- checks and state

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check before step 1 that the network accepts a data set's sample.

        Args:
            sample: One item of the set, without batch dimension.
            where: The option of the data set, such as 'datasets.train', for error messages.
            train: Whether it is a training sample, which is not padded; others are padded and cropped.
        """
        name, scale = self.options.network_g.type, self.options.scale
        check_sizes(sample, where, self.network_g, name, scale, train=train)
        if not train:
            measured = {name: metric for name, metric in self.metrics.items() if "gt" in sample or not metric.needs_gt}
            height, width = (self.enlarges * side for side in sample["lq"].shape[-2:])
            check_measurable(measured, where, height, width, video=sample["lq"].dim() == 4)
        if train and "gt" not in sample:
            raise ValueError(
                f"{where}.dataroot_gt: expected ground truth for training, got none. Set it, or train.teacher."
            )
        if train and self.adversary:
            self.adversary.check_sample(sample["gt"], where)

    def state_dict(self) -> dict[str, Any]:
        """Return everything that an exact continuation needs, as tensors and plain values."""
        return {
            "network_g": self.network_g.state_dict(),
            "network_ema": self.network_ema.state_dict() if self.network_ema is not None else None,
            "optimizer": state_by_name(self.optimizer, self.network_g.named_parameters()),
            "gradients": self.gradients.state_dict(),
            "adversary": self.adversary.state_dict() if self.adversary else None,
            "bad_steps_in_a_row": self.bad_steps_in_a_row,
            "roll_backs": self.roll_backs,
        }

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        """Continue from the result of ``state_dict``; ``source`` is its file, for messages."""
        fill(self.network_g, state["network_g"], source=str(source))
        if self.network_ema is not None:
            if state["network_ema"] is None:
                log.warning("%s: has no moving average (train.ema_decay was 0); starting it from the weights", source)
            fill(self.network_ema, state["network_ema"] or state["network_g"], source=str(source))
        self.roll_backs = list(state.get("roll_backs", ()))
        self.optimizer = self._optimizer()  # again, with the factors of roll-backs
        try:
            parameters, weights = self.network_g.named_parameters(), state["network_g"]
            load_by_name(self.optimizer, parameters, state["optimizer"], weights=weights)
        except ValueError as error:
            raise ValueError(f"{source}: {error}") from error
        self.gradients.load_state_dict(state.get("gradients", {}))
        if self.adversary and state.get("adversary") is None:
            log.warning("%s: has no discriminator; network_d starts as in a new run", source)
            self.adversary.load_pretrained()
        elif self.adversary:
            self.adversary.load_state_dict(state["adversary"], str(source))
        self.bad_steps_in_a_row.copy_(state["bad_steps_in_a_row"])

    def finite(self) -> bool:
        """Return whether all weights, averages and statistics are finite; waits for the device."""
        networks = [self.network_g, self.network_ema, self.adversary.network if self.adversary else None]
        values = [value for network in networks if network is not None for value in network.state_dict().values()]
        return all(bool(torch.isfinite(value).all()) for value in values)

    def discriminator_weights(self) -> Mapping[str, Tensor] | None:
        """Return the content of net_d_STEP.pth; None without a discriminator."""
        return self.adversary.weights() if self.adversary else None

    def weights(self) -> dict[str, dict[str, Tensor]]:
        """Return the content of a checkpoint for others: ``params`` and, if averaged, ``params_ema``."""
        networks = {"params": self.network_g, "params_ema": self.network_ema}
        return {
            key: {name: value.cpu() for name, value in network.state_dict().items()}
            for key, network in networks.items()
            if network is not None
        }
