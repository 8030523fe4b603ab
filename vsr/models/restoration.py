"""The model class: a network with its losses, optimiser, schedule and moving average. Read ``train_step`` first."""

import contextlib
import copy
import gc
import logging
import math
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from vsr.config import Options, TrainOptions
from vsr.data.batch_augment import augment_batch, build_batch_augments, warn_of_unknown_augments
from vsr.inference import Settings, Tiling
from vsr.interfaces import Metric, outputs_of, spec_of
from vsr.losses import build as build_loss
from vsr.losses.routes import Route, split_route
from vsr.models import criteria
from vsr.models.adversary import take_adversary
from vsr.models.algorithms import Benchmark, compiled, own_gradients, warn_of_atomics
from vsr.models.average import take_average, update_ema
from vsr.models.extra_inputs import check_extra_inputs, take_extra_inputs
from vsr.models.freezing import Freezing
from vsr.models.gradients import Gradients, TermGradients, check_gradients, check_learns
from vsr.models.measures import build_metrics, check_measurable
from vsr.models.offset_watch import OffsetWatch
from vsr.models.own_code import replaces, warn_of_unused_forward
from vsr.models.parallel import averaging, averaging_afterwards, check_equal_weights, parallel, share_buffers
from vsr.models.restorer import Batch as Batch
from vsr.models.restorer import OnFrame as OnFrame
from vsr.models.restorer import Pictures as Pictures
from vsr.models.restorer import Restorer
from vsr.models.samples import check_sizes
from vsr.models.teacher import Teacher
from vsr.models.terms import Term, describe_terms
from vsr.ops import accelerated, synchronized
from vsr.ops.recompute import checkpoint_activations
from vsr.optim import build_optimizer, build_schedule, load_by_name, state_by_name, take_step
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist
from vsr.utils.records import Record
from vsr.utils.seeds import derive_seed
from vsr.weights.load import build_network, fill, for_inference, read_weights

log = logging.getLogger(__name__)

CUDA_GRAPHS = ("reduce-overhead", "max-autotune")  # the modes of torch.compile that record them
COMPARED_STEPS = (1, 2, 10, 100)  # after the start of a run: the processes compare their weights


class Pass(NamedTuple):
    """The result of the forward pass over one micro-batch."""

    terms: dict[str, Tensor]  # of the loss, with 'total'; empty in steps that only train the discriminator
    restored: Tensor
    output_names: tuple[str, ...]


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
    validates_itself = False  # True: ``validate_set`` loads and measures the sets, instead of ``validate``

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        self.options = options
        self.device = device
        self.trains = train
        self.enlarges = options.scale  # size of the output of ``restore`` / LQ size
        self.compiled = train and options.train is not None and bool(options.train.compile)
        self.network_g = self._build_network()
        self.network_ema: nn.Module | None = None
        self.metrics = self._build_metrics()
        self.applied_methods: set[str] = set()  # the keys of val, such as tile, that restoring has applied
        self._forward_checked = False
        val = options.val
        self.tiling = Tiling(val.tile, val.tile_overlap, shrink=val.auto_tile, option="val.tile")
        if train:
            self._prepare_training()
        else:
            for_inference(self.network_g)

    def _build_network(self) -> nn.Module:
        options = self.options
        torch.manual_seed(options.manual_seed)  # equal initial weights on every process and in every run
        network = build_network(options.network_g.as_option()).to(self.device)
        spec = spec_of(network)
        name = options.network_g.type
        if spec.kind in ("discriminator", "flow"):
            raise ValueError(
                f"network_g.type: expected a network that restores images, got {name} ({spec.kind}). "
                "A discriminator belongs to network_d."
            )
        if spec.scale not in (None, options.scale):
            raise ValueError(
                f"scale: expected {spec.scale}, the scale of network_g ({name}) with its arguments, "
                f"got {options.scale}. Change one of them."
            )
        return network

    def _build_metrics(self) -> Mapping[str, Metric]:
        return build_metrics(self.options, of_pairs=self.of_pairs, device=self.device)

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

    @property
    def learns(self) -> bool:
        """The name of ``gradients_checked`` in earlier versions."""
        return self.gradients_checked

    @learns.setter
    def learns(self, value: bool) -> None:
        self.gradients_checked = value

    @property
    def _train_options(self) -> TrainOptions:
        assert self.options.train is not None, "train.py checks that the option file has a train section"
        return self.options.train

    def _prepare_training(self) -> None:
        options = self._train_options
        self.network_spec = spec_of(self.network_g)
        self._prepare_losses()
        train_set = self.options.datasets.get("train")
        self.batch_augments = build_batch_augments(
            [augment.as_option() for augment in options.batch_augment],
            batch_size=train_set.batch_size_per_gpu if train_set else None,
        )
        self.frozen_teacher = self._teacher() if options.teacher else None
        self._prepare_optimizer()
        self.offsets = OffsetWatch(self.network_g, options.offset_watch)
        self.freezing = Freezing(self.network_g, options.freeze)
        self.gradients = Gradients(options.precision, options.clip_grad, self.device)
        self._prepare_algorithms()
        self.gradients_checked = False  # whether a step has given every trainable parameter a gradient
        self.parallel: nn.Module = self.network_g  # called by the training step; wrapped in DDP at the first step
        self.bad_steps_in_a_row = torch.zeros((), device=self.device)
        self.skipped = torch.zeros((), device=self.device)  # 1 if the last step was skipped

    def _prepare_losses(self) -> None:
        losses = {name: loss.as_option() for name, loss in self._train_options.losses.items()}
        self.criteria = {name: build_loss(loss).to(self.device) for name, loss in losses.items()}
        self.loss_routes = {name: split_route(loss)[1] for name, loss in losses.items()}
        self.adversary = take_adversary(self.options, self.criteria, self.device)
        criteria.check_routes(self.options, self.loss_routes, self.adversary.name if self.adversary else None)
        self._term_gradients = TermGradients()
        # train.fit_batch sets these two, so that a step has the gradient of the recipe's batch.
        self.loss_factors: dict[str, float] = {}  # by term, for losses that sum over a micro-batch
        self.batches_per_process: float | None = None  # the mean over the processes, if they have different numbers

    def _prepare_optimizer(self) -> None:
        """Build the optimiser, its schedule, and the network that holds the average of the weights."""
        options = self._train_options
        if options.channels_last:  # before the optimiser, whose moments copy the memory format of the parameters
            for parameter in self.network_g.parameters():
                if parameter.dim() == 4:  # 3-D convolutions, as in FMA-Net, have no such format
                    parameter.data = parameter.data.contiguous(memory_format=torch.channels_last)
        self.roll_backs: list[dict[str, Any]] = []  # of this run: {"at", "to": steps, "lr_mul": factor, "parts": [...]}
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

    def _prepare_algorithms(self) -> None:
        """Apply the options that change how a step is computed, but not its result."""
        options = self._train_options
        if options.checkpoint_activations and not self.network_spec.checkpointed:
            name = self.options.network_g.type
            raise ValueError(f"train.checkpoint_activations: expected false, since {name} does not support it.")
        self._twin: nn.Module | None = None  # network_g with the fast paths; see ``_on_twin``
        self.benchmark = Benchmark(options)
        if options.deterministic:
            warn_of_atomics(self.network_g, self.device)
        self._run_pass = self._forward_and_losses
        if self.compiled:
            self._run_pass = compiled(self._forward_and_losses, options.compile)
        self._replays = options.compile in CUDA_GRAPHS
        if self._replays:
            self.offsets.keep_in_place()

    def _teacher(self) -> Teacher:
        if not self.takes_teacher:
            raise ValueError(f"train.teacher: expected none with model_type {self.options.model_type}. Remove it.")
        window = self.network_spec.num_frame if self.network_spec.temporal == "window" else None
        return Teacher(self.options, self.device, window, of_pairs=self.of_pairs)

    def _optimizer(self) -> torch.optim.Optimizer:
        """Build the optimiser of network_g, with separate factors for parts that a roll-back slowed down."""
        options = self._train_options
        slowed = [(entry["parts"], entry["lr_mul"]) for entry in self.roll_backs if entry["parts"]]
        parameters = self.network_g.named_parameters()
        return build_optimizer(options.optim_g.as_option(), parameters, lr_mul=options.lr_mul, slowed=slowed)

    def _start_phase(self, step: int) -> None:
        """Freeze parameters for step ``step``; then rebuild DDP, so that it exchanges only trainable ones."""
        changed = self.freezing.apply(step)
        if self._twin is None:  # only now, because a model class may add layers or hooks in its constructor
            self._twin = accelerated(self.network_g.train())
            if self._train_options.checkpoint_activations:
                checkpoint_activations(self._twin)
        if dist.world_size() > 1 and (changed or self.parallel is self.network_g):
            self.parallel = self.network_g
            gc.collect()  # the old wrapper is in reference cycles, and its hooks would continue to exchange gradients
            self.parallel = parallel(self._twin, self.device, find_unused=self.options.find_unused_parameters)

    @contextlib.contextmanager
    def _on_twin(self) -> Iterator[None]:
        """Replace network_g, in this block, by a twin that shares its weights and has the fast paths.

        So the network itself keeps PyTorch's own layers, for the user's code that counts or changes them.
        """
        network, twin, wrapper = self.network_g, self._twin, self.parallel
        assert twin is not None, "_start_phase makes it"
        network.train()
        with synchronized(twin, network):
            self.network_g = twin
            if wrapper is network:
                self.parallel = twin
            try:
                yield
            finally:
                self.network_g = network
                self.parallel = wrapper

    # ---------------------------------------------------------------- training

    def extra_inputs_of(self, batch: Batch) -> dict[str, Any]:
        """Return the entries of a prepared batch that network_g names in ``extra_inputs``."""
        spec = self.network_spec if self.trains else spec_of(self.network_g)
        return take_extra_inputs(batch, spec.extra_inputs, self.options.network_g.type)

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        """Run the network on a prepared batch; return ``restored`` and further outputs that the losses need.

        Called under autocast if train.precision requires it; the losses are not, and get float32.
        """
        return outputs_of(self.parallel(batch["lq"], **self.extra_inputs_of(batch)))

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        """Return the weighted loss terms, scalars, by the names of ``train.losses``; a loss may have several terms."""
        terms: dict[str, Tensor] = {}
        for name, criterion in self.criteria.items():
            route = self.loss_routes.get(name, Route())
            criteria.check_targets({name: route}, batch.keys(), "datasets.train")
            with_target = {**batch, "gt": self._target_of(name, batch, route.target)}
            terms |= criteria.compute_terms(name, criterion, route, outputs, with_target, self.network_g)
        return terms

    def _target_of(self, loss: str, batch: Batch, entry: str) -> Tensor:
        """Return what a loss compares with: the teacher's output, else this entry ('real': see SharpenGT), else GT."""
        if self.frozen_teacher is not None and loss in self.frozen_teacher.losses:
            entry = "teacher"
        target: Tensor = batch.get(entry, batch["gt"])
        return target

    def loss_terms(self, values: int) -> dict[str, Term]:
        """Return the properties of network_g's loss terms, for logging; ``values``: number of values in a GT batch."""
        adversarial = {self.adversary.name: self.adversary.criterion} if self.adversary else {}
        return describe_terms({**self.criteria, **adversarial}, values, self._term_gradients.missing)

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
        with self._undoing_statistics(), self._on_twin():
            terms = self.accumulate(batches, step)
            if not self.gradients_checked:
                self.gradients_checked = check_gradients(self.network_g, allow_unused=self.allows_unused)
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
        buffers = [buffer for network in self.trained_networks().values() for buffer in network.buffers()]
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
        if self.network_ema is None:
            return
        if isinstance(self.optimizer, ScheduleFree):
            take_average(self.network_ema, self.network_g, self.optimizer)
        else:
            weight = (1 - self._train_options.ema_decay) * (1 - self.skipped)
            update_ema(self.network_ema, self.network_g, weight)

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Replace the gradient by that of one step's micro-batches; return the means of the terms.

        Depends only on the weights, the batches, the step and the rank, including random numbers.
        """
        torch.manual_seed(derive_seed(self.options.manual_seed, step, dist.rank()))  # for dropout and the like
        self.network_g.train()
        self.optimizer.zero_grad()
        if self.adversary:
            self.adversary.start_step()
        count = self.batches_per_process or len(batches)
        means: dict[str, Tensor] = {}
        for index, batch in enumerate(batches):
            is_last = index == len(batches) - 1
            prepared = self._augmented_batch(batch, step, index)
            with self.benchmark.of(prepared):
                terms = self._backward(prepared, step, count, is_last=is_last)
            if self._replays and index == 0 and not is_last:
                own_gradients(self.network_g.parameters())
            for name, term in terms.items():
                means[name] = means.get(name, 0) + term.detach() / count
        return means

    def _augmented_batch(self, batch: Batch, step: int, index: int) -> dict[str, Any]:
        """Prepare and augment micro-batch ``index`` of a step."""
        prepared = self.prepare(batch)
        if self.frozen_teacher:
            prepared = self.frozen_teacher.with_gt(prepared)
        seeds = (self.options.manual_seed, step, dist.rank(), index)
        return augment_batch(self.batch_augments, prepared, seeds)

    def _backward(self, batch: Batch, step: int, count: float, *, is_last: bool) -> dict[str, Tensor]:
        """Add the gradients of one of ``count`` micro-batches, of network_g and then network_d; return the terms."""
        if self.frozen_teacher:
            batch = self.frozen_teacher.add_teacher_targets(batch)
        trains_g = self.adversary is None or self.adversary.teaches(step)
        frozen_d = self.adversary.frozen() if self.adversary else contextlib.nullcontext()
        # DDP sees only the calls of self.parallel, and a user's ``forward`` may call self.network_g.
        average = averaging_afterwards if replaces(self, "forward") else averaging
        with average(self.parallel, now=is_last):
            with torch.set_grad_enabled(trains_g), frozen_d:
                result = self._run_pass(batch, step)
            if trains_g:
                self._check_pass(result, step)
                self.gradients.scaled(result.terms["total"] / count).backward()
        if self.adversary is None:
            return result.terms
        real = self._target_of(self.adversary.name, batch, "real")
        return result.terms | self.adversary.learn(result.restored, real, step, share=1 / count, last=is_last)

    def _forward_and_losses(self, batch: Batch, step: int) -> Pass:
        """Run the network and the losses; train.compile makes this one graph."""
        with self.gradients.autocast():
            produced = outputs_of(self.forward(batch))
        outputs = {name: _in_float32(output) for name, output in produced.items()}
        restored = outputs["restored"]
        if not torch.is_grad_enabled():
            return Pass({}, restored, tuple(outputs))
        terms = self.losses(outputs, batch, step)
        if self.adversary:
            real = self._target_of(self.adversary.name, batch, "real")
            terms[self.adversary.name] = self.adversary.loss(restored, real)
        for name, factor in self.loss_factors.items():
            if name in terms:
                terms[name] = factor * terms[name]
        terms["total"] = criteria.total_of(terms)
        return Pass(terms, restored, tuple(outputs))

    def _check_pass(self, result: Pass, step: int) -> None:
        """Report losses that cannot train the network, and outputs that no loss reads."""
        compares_by_routes = type(self).losses is RestorationModel.losses
        if compares_by_routes and not self._term_gradients.checked:
            criteria.log_unused_outputs(result.output_names, self.criteria, self.loss_routes)
        if not self._term_gradients.checked and replaces(self, "losses"):
            criteria.warn_of_unused_losses(self.criteria, result.terms, type(self).__name__)
        self._term_gradients.check(result.terms, result.restored, self.network_g, step)
        check_learns(result.terms["total"])

    def _update(self, drop: Tensor | None) -> Tensor:
        """Apply the gradients to the weights, or skip the update if ``drop`` is true; return the norm."""
        norm = self.gradients.finish([p.grad for p in self.network_g.parameters() if p.grad is not None])
        finite = torch.isfinite(norm)  # equal on all processes, since gradients have been averaged
        if self.adversary:
            finite &= torch.isfinite(self.adversary.finish())
        skips = ~finite
        if drop is not None:
            skips |= drop
        self.skipped = skips.float()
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
        name = self.options.network_g.type
        check_sizes(sample, where, self.network_g, name, self.options.scale, train=train)
        if not replaces(self, "arranged", "prepare", "forward", "losses", "restore", "feed_data"):  # may add entries
            self._check_entries(list(sample), where, train=train)
        if not train:
            self.check_frame_size(sample, where, *sample["lq"].shape[-2:])
            if not self._forward_checked:
                self._forward_checked = True
                warn_of_unused_forward(self)
            return
        if "gt" not in sample:
            raise ValueError(
                f"{where}.dataroot_gt: expected ground truth for training, got none. Set it, or train.teacher."
            )
        if self.adversary:
            self.adversary.check_sample(sample["gt"], where)

    def _check_entries(self, entries: list[str], where: str, *, train: bool) -> None:
        """Check that samples with these entries have the extra inputs of the network and the targets of the losses."""
        if train:
            entries = entries + [name for augment in self.batch_augments for name in augment.adds]
            criteria.check_targets(self.loss_routes, entries, where)
        check_extra_inputs(spec_of(self.network_g).extra_inputs, entries, where, self.options.network_g.type)

    def check_frame_size(self, sample: Batch, where: str, height: int, width: int) -> None:
        """Raise ValueError if a metric cannot measure a sample like this one whose LQ has this size."""
        metrics = {name: metric for name, metric in self.metrics.items() if "gt" in sample or not metric.needs_gt}
        check_measurable(metrics, where, self.enlarges * height, self.enlarges * width, video=sample["lq"].dim() == 4)

    def check_step(self, step: int, start: int) -> None:
        """Check what only a step shows. The loop calls it on every process after each step of a run from ``start``.

        Raises:
            ValueError: The processes have different weights.
        """
        if step == start + 1:
            criteria.warn_of_parameters(self.criteria)
            warn_of_unknown_augments(self.batch_augments, self.network_spec.extra_inputs)
        if step - start in COMPARED_STEPS:
            for option, network in self.trained_networks().items():
                check_equal_weights(network, option, step)

    def trained_networks(self) -> dict[str, nn.Module]:
        """Return the networks that the steps train, by their keys in option files."""
        if self.adversary is None:
            return {"network_g": self.network_g}
        return {"network_g": self.network_g, "network_d": self.adversary.network}

    @property
    def _settings(self) -> Settings:
        self.applied_methods |= {"tile", "self_ensemble"}  # every runner applies them
        return super()._settings

    def share_statistics(self) -> None:
        """Give all processes the running statistics of rank 0, which saves them; every process calls it."""
        share_buffers(self.inference_network)

    def validate_set(self, dataset: Any, key: str, *, stop: Callable[[], bool], trial: bool = False) -> list[Record]:
        """Measure a whole set, for a class with ``validates_itself``; every process calls it, and returns all records.

        Args:
            dataset: The set.
            key: Its key in ``datasets``.
            stop: Returns whether any process was asked to stop; all processes must call it alike.
            trial: Only one sample is needed, to find errors before the first step.
        """
        raise NotImplementedError

    def state_dict(self) -> dict[str, Any]:
        """Return everything that an exact continuation needs, as tensors and plain values."""
        return {
            "network_g": self.network_g.state_dict(),
            "network_ema": self.network_ema.state_dict() if self.network_ema is not None else None,
            "optimizer": self._optimizer_state(),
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
            self._load_optimizer(state)
        except ValueError as error:
            raise ValueError(f"{source}: {error}") from error
        self.gradients.load_state_dict(state.get("gradients", {}))
        if self.adversary and state.get("adversary") is None:
            log.warning("%s: has no discriminator; network_d starts as in a new run", source)
            self.adversary.load_pretrained()
        elif self.adversary:
            self.adversary.load_state_dict(state["adversary"], str(source))
        self.bad_steps_in_a_row.copy_(state["bad_steps_in_a_row"])

    def _optimizer_state(self) -> dict[str, Any] | None:
        return state_by_name(self.optimizer, self.network_g.named_parameters())

    def _load_optimizer(self, state: Mapping[str, Any]) -> None:
        load_by_name(self.optimizer, self.network_g.named_parameters(), state["optimizer"], weights=state["network_g"])

    def finite(self) -> bool:
        """Return whether all weights, averages and statistics are finite; waits for the device."""
        networks = [*self.trained_networks().values(), self.network_ema]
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


def _in_float32(output: Any) -> Any:
    """Convert an output from the precision of autocast; outputs that are no tensors stay as they are."""
    return output.float() if isinstance(output, Tensor) else output
