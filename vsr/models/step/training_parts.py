"""Build, check and store the parts that a training step uses. ``vsr.models.restoration`` has the step."""

import contextlib
import copy
import gc
import logging
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import TYPE_CHECKING, Any

import torch
from torch import Tensor, nn

from vsr.config import Options, StageOptions
from vsr.config.model_rules import NO_GT
from vsr.data.batch_augment import build_batch_augments, with_attributes
from vsr.inference import Tiling
from vsr.interfaces import Metric, has_own_objective, spec_of
from vsr.interfaces.network_spec import extra_inputs_of
from vsr.losses import build as build_loss
from vsr.losses.routes import split_route
from vsr.models.extra_inputs import DefaultInputs, check_extra_inputs, check_flow_inputs
from vsr.models.sample_checks import check_sizes
from vsr.models.step import criteria
from vsr.models.step.algorithms import (
    asks_for_graphs,
    check_compiler,
    describe_speed,
    set_memory_format,
    with_chosen_precision,
    with_chosen_speed,
)
from vsr.models.step.average import Statistics
from vsr.models.step.criteria import Term, describe_terms
from vsr.models.step.freezing import Freezing
from vsr.models.step.gradients import Gradients, TermGradients
from vsr.models.step.offset_watch import OffsetWatch
from vsr.models.step.parallel import finds_unused, parallel, share, share_buffers
from vsr.models.step.showing import Showing
from vsr.models.subclass_checks import BuiltLayers, StrayLayers, check_early_copies, parameters_in
from vsr.models.validation.inference_parts import Batch, Restorer
from vsr.models.validation.measures import build_metrics, described_own_metrics
from vsr.ops import accelerated, synchronized
from vsr.ops.compiling import compile_blocks
from vsr.ops.recompute import checkpoint_activations
from vsr.optim import build_optimizer, build_schedule, load_by_name, state_by_name
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist, logs
from vsr.utils.seeds import derive_seed, keeping_random_state, seed_torch, seeded
from vsr.weights.build import build_network, for_inference
from vsr.weights.model_class import replaces
from vsr.weights.trained_with import check_settings

if TYPE_CHECKING:  # few trainings need them
    from vsr.models.step.adversary import Adversary
    from vsr.models.step.replay import Replay
    from vsr.models.step.teacher import Teacher

log = logging.getLogger(__name__)


class TrainingParts(Restorer, Showing):
    """The network with its metrics; with ``train`` also its losses, optimiser, schedule and moving average.

    With several processes, the process group must exist already.
    """

    takes_teacher = True  # whether ``losses`` compares restored frames, which train.teacher can supply
    forward_only_trains = False  # True: validation differs from the user's ``forward`` on purpose
    validates_itself = False  # True: ``validate_set`` loads and measures the sets, instead of ``validate``
    cuda_graphs: "Replay | None" = None  # set with train.cuda_graph, if the step may be replayed
    batch_period: int | None = None  # with --overfit: the batches repeat after so many steps

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        self.options = with_chosen_precision(options, device)
        self.device = device
        self.trains = train
        self.enlarges = options.scale
        self.compiled = False
        self.network_g = self._build_network()
        if train:
            self.options = with_chosen_speed(self.options, self.network_g, device)
            self.compiled = bool(self.options.training.compile)
        self.network_ema: nn.Module | None = None
        self.metrics = {**self._build_metrics(), **described_own_metrics(self.own_metrics, options)}
        if replaces(self, "own_values") and not self.own_metrics:
            log.warning("%s.own_values is never called: name its values in own_metrics", type(self).__name__)
        self.applied_methods = set()
        self._default_inputs = DefaultInputs()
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
        from vsr.runs.folder import is_of_run
        from vsr.runs.weights.find import find_checkpoint
        from vsr.runs.weights.load import read_weights
        from vsr.runs.weights.settings import trained_with
        from vsr.weights.fill import fill

        path = self.options.path
        averaged = self.trains or self.options.val.weights == "ema"
        checkpoint = find_checkpoint(source)
        weights = read_weights(checkpoint, path.param_key_g, averaged=averaged, foreign_bgr=path.bgr_g)
        check_settings(source, trained_with(checkpoint), self.options, trains=self.trains)
        names_stage = isinstance(path.pretrain_network_g, StageOptions)
        is_stage = self.trains and (names_stage or is_of_run(Path(source)))
        must_fit = not self.trains or names_stage  # otherwise the network may have new layers
        load = partial(
            fill,
            weights=weights,
            source=source,
            strict=path.strict_load_g,
            fold_rgb=True,
            is_stage=is_stage,
            must_fit=must_fit,
        )
        if self.trains:
            check_early_copies(self)
        loaded = set(load(self.network_g.to(self.device)))  # a subclass may have added layers
        if self.network_ema is not None:
            with logs.muted(logging.WARNING):  # do not repeat the warnings for network_g
                load(self.network_ema)
        if self.trains:
            self.freezing.check_loaded(loaded, source)
        return loaded

    @property
    def allows_unused(self) -> bool:
        """Whether parameters may get no gradient. With several processes, DDP has to know that beforehand."""
        return finds_unused(self.options) or (self.options.has_foreign_code and dist.world_size() == 1)

    def _prepare_training(self) -> None:
        options = self.options.training
        self.network_spec = spec_of(self.network_g)
        self._prepare_losses()
        train_set = self.options.datasets.get("train")
        self.batch_augments = build_batch_augments(
            [augment.as_option() for augment in options.batch_augment],
            batch_size=train_set.batch_size_per_gpu if train_set else None,
            color=self.options.color,
        )
        self.frozen_teacher = self._teacher() if options.teacher else None
        self._prepare_optimizer()
        self._prepare_layers()
        self._built_d = list(self.adversary.network.parameters()) if self.adversary else []
        self._stray_layers: StrayLayers | None = None  # set by ``take_added_layers``
        self._twin: nn.Module | None = None  # network_g with the fast paths; see ``_on_twin``
        self._kept_statistics: Statistics | None = None
        if self.compiled:
            check_compiler()
        self.gradients = Gradients(options.precision, options.clip_grad, self.device)
        self.gradients_checked = False  # whether a step has given every trainable parameter a gradient
        self.bad_steps_in_a_row = torch.zeros((), device=self.device)
        self.skipped = torch.zeros((), device=self.device)  # 1 if the last step was skipped

    def _prepare_losses(self) -> None:
        losses = {name: loss.as_option() for name, loss in self.options.training.losses.items()}
        self.criteria = {name: build_loss(loss).to(self.device) for name, loss in losses.items()}
        self.loss_routes = {name: split_route(loss)[1] for name, loss in losses.items()}
        self.adversary: Adversary | None = None
        adversarial = criteria.adversarial_name(self.options, self.criteria)
        if adversarial is not None:
            from vsr.models.step import adversary

            self.adversary = adversary.Adversary(self.options, adversarial, self.criteria.pop(adversarial), self.device)
        criteria.check_routes(self.options, self.loss_routes, adversarial)
        self._term_gradients = TermGradients()
        # train.fit_batch sets these two, so that a step has the gradient of the recipe's batch.
        self.loss_factors: dict[str, float] = {}  # by term, for losses that sum over a micro-batch
        self.batches_per_process: float | None = None  # mean number of micro-batches, if it differs between processes

    def _prepare_optimizer(self) -> None:
        """Build the optimiser, its schedule, and the network that holds the average of the weights."""
        options = self.options.training
        set_memory_format(self.network_g, options)  # before the optimiser, whose moments copy the memory format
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

    def _prepare_layers(self) -> None:
        """Build the other parts that refer to the layers of network_g."""
        options = self.options.training
        self.offsets = OffsetWatch(self.network_g, options.offset_watch)
        self.freezing = Freezing(self.network_g, options.freeze)
        self.parallel: nn.Module = self.network_g  # called by the training step; wrapped in DDP at the first step
        self._layers = BuiltLayers(self.network_g, self.optimizer)

    def take_added_layers(self) -> None:
        """Train, average and save the layers that the constructor of a subclass has added to network_g, or replaced.

        Call it after the constructor, before any weights are loaded; further calls do nothing.
        """
        if self._stray_layers is not None:
            return
        built = self._layers.parameters
        if self._layers.have_changed(self.network_g):
            log.info(
                "%s has changed the layers of network_g. They are trained and saved, and vsr test loads them; vsr "
                "restore and vsr export need them in the network's own class",
                type(self).__name__,
            )
            self.network_g.to(self.device)
            set_memory_format(self.network_g, self.options.training)
            is_complete = parameters_in([self.optimizer]) == set(self.network_g.parameters())
            if self.optimizer is self._layers.optimizer and not is_complete:  # else the class has updated it
                self.optimizer = self._optimizer()
            if self.network_ema is not None:
                self.network_ema = copy.deepcopy(self.network_g).requires_grad_(False)
            self._prepare_layers()
        trained = parameters_in([self.optimizer]).intersection(self.network_g.parameters())
        self._stray_layers = StrayLayers([*built, *trained, *self._built_d])
        self._choose_graphs()

    def _choose_graphs(self) -> None:
        """Set ``cuda_graphs`` if the options ask for graphs and all parts allow them. Log the run's speed-ups."""
        options = self.options.training
        is_asked = asks_for_graphs(options)
        obstacle = self._obstacle_to_graphs() if is_asked else None
        if is_asked or options.fast:
            log.info("%s", describe_speed(options, obstacle))
        if not is_asked or obstacle:
            return
        from vsr.models.step.replay import Replay

        self.cuda_graphs = Replay(self.trained_networks().values(), self.device)
        # The graphs contain no communication, so DDP is not used. ``_replayed_backward`` averages the gradients.
        if dist.world_size() > 1:
            share([*self.network_g.parameters(), *self.network_g.buffers()])
            if self.adversary:
                self.adversary.parallel = self.adversary.network
                gc.collect()  # removes the hooks of its wrapper

    def _obstacle_to_graphs(self) -> str | None:
        from vsr.models.step.replay import obstacle

        if self.device.type != "cuda":
            return f"the device is {self.device.type}"
        if finds_unused(self.options):
            return "the options allow unused parameters, which may be others in each step"
        losses = [*self.criteria.values(), *([self.adversary.criterion] if self.adversary else [])]
        return obstacle(self, [*self.trained_networks().values(), *losses])

    def _teacher(self) -> "Teacher":
        from vsr.models.step.teacher import Teacher

        if not self.takes_teacher:
            raise ValueError(
                f"train.teacher: expected none with model_type {self.options.model_type}, whose losses do not read a "
                "teacher's output (takes_teacher is false). Remove it."
            )
        window = self.network_spec.num_frame if self.network_spec.temporal == "window" else None
        return Teacher(self.options, self.device, window, of_pairs=self.of_pairs)

    def _optimizer(self) -> torch.optim.Optimizer:
        """Build the optimiser of network_g, with separate factors for parts that a roll-back slowed down."""
        options = self.options.training
        slowed = [(entry["parts"], entry["lr_mul"]) for entry in self.roll_backs if entry["parts"]]
        parameters = self.network_g.named_parameters()
        return build_optimizer(options.optim_g.as_option(), parameters, lr_mul=options.lr_mul, slowed=slowed)

    def trained_networks(self) -> dict[str, nn.Module]:
        """Return the networks that the steps train, by their keys in option files."""
        if self.adversary is None:
            return {"network_g": self.network_g}
        return {"network_g": self.network_g, "network_d": self.adversary.network}

    def loss_terms(self, values: int) -> dict[str, Term]:
        """Return the properties of network_g's loss terms, for logging; ``values``: number of values in a GT batch."""
        losses = dict(self.criteria)
        if self.adversary:
            losses[self.adversary.name] = self.adversary.criterion
        return describe_terms(losses, values, self._term_gradients.missing)

    # ---------------------------------------------------------------- checks before the first step

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check before step 1 that the network accepts a data set's sample.

        Args:
            sample: One item of the set, without batch dimension.
            where: The option of the data set, such as 'datasets.train', for error messages.
            train: Whether it is a training sample, which is not padded; others are padded and cropped.
        """
        name = self.options.network_g.type
        check_sizes(sample, where, self.network_g, name, self.options.scale, train=train)
        self._check_entries(list(sample), where, train=train)
        self.check_bands(sample, where)
        if not train:
            self.check_frame_size(sample, where, *sample["lq"].shape[-2:])
            return
        if "gt" not in sample:
            needs_gt = self.adversary or criteria.any_compares_with_gt(self.criteria, self.loss_routes)
            if needs_gt and not has_own_objective(type(self)):  # such a class may supply it
                raise ValueError(f"{where}.dataroot_gt: {NO_GT}")
        elif self.adversary:
            self.adversary.check_sample(sample.get("real", sample["gt"]), where)

    def _check_entries(self, entries: list[str], where: str, *, train: bool) -> None:
        """Check that samples with these entries have the extra inputs of the network and the targets of the losses."""
        if train:
            entries = entries + [name for augment in self.batch_augments for name in with_attributes(augment).adds]
        may_add_entries = replaces(self, "arranged", "prepare", "forward", "losses", "restore", "feed_data")
        check_flow_inputs(self.network_g)
        self._default_inputs.see(self.network_g, entries, where, train=train, warn=not may_add_entries)
        if may_add_entries:
            return
        if train:
            criteria.check_targets(self.loss_routes, entries, where)
        names = extra_inputs_of(self.network_g)
        check_extra_inputs(names, entries, where, self.options.network_g.type, self._default_inputs.names)

    # ---------------------------------------------------------------- around each step

    def _start_phase(self, step: int) -> None:
        """Freeze parameters for step ``step``; then rebuild DDP, so that it exchanges only trainable ones."""
        self.take_added_layers()
        changed = self.freezing.apply(step)
        if self._twin is None:  # only now, because a model class may add layers or hooks in its constructor
            self._twin = accelerated(self.network_g.train())
            options = self.options.training
            if options.checkpoint_activations:
                checkpoint_activations(self._twin)
            if self.compiled:
                self._compile_blocks(self._twin, self.network_g)
        has_no_wrapper = self.parallel is self.network_g
        if dist.world_size() > 1 and (changed or has_no_wrapper) and self.cuda_graphs is None:
            self.parallel = self.network_g
            gc.collect()  # the old wrapper is in reference cycles, and its hooks would continue to exchange gradients
            self.parallel = parallel(self._twin, self.device, find_unused=finds_unused(self.options))

    @contextlib.contextmanager
    def _augmenting(self, step: int, index: int) -> Iterator[tuple[int, ...]]:
        """Prepare micro-batch ``index`` of a step in this block; yield the seeds of train.batch_augment.

        With --overfit the batches repeat. So do these seeds, and the global random numbers that degradations may use.
        """
        if self.batch_watcher:
            self.batch_watcher.begin_batch()
        if self.batch_period is None:
            yield self.options.manual_seed, step, dist.rank(), index
            return
        seeds = (self.options.manual_seed, (step - 1) % self.batch_period + 1, dist.rank(), index)
        with keeping_random_state(), seeded(derive_seed(*seeds)):
            seed_torch(derive_seed(*seeds), self.device)
            yield seeds

    def _compile_blocks(self, twin: nn.Module, network: nn.Module | None) -> None:
        options = self.options.training
        mode = options.compile if isinstance(options.compile, str) else "default"
        if not compile_blocks(twin, network, mode, may_fail=options.fast):
            log.info("train.compile: compiles nothing, because network_g or each of its blocks has a hook")

    @contextlib.contextmanager
    def _on_twin(self) -> Iterator[None]:
        """Replace network_g, in this block, by a twin that shares its weights and has the fast paths.

        This way network_g itself keeps PyTorch's standard layers, for user code that counts or changes them.
        """
        network = self.network_g
        wrapper = self.parallel
        twin = self._twin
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

    @contextlib.contextmanager
    def _keeping_statistics(self) -> Iterator[Statistics]:
        """Remember the running statistics before the step in this block, and restore them if it fails."""
        if self._kept_statistics is None or self.cuda_graphs is None:  # eager code may replace its buffers
            self._kept_statistics = Statistics(self.trained_networks().values())
        self._kept_statistics.keep()
        try:
            yield self._kept_statistics
        except Exception:  # the statistics must match the previous step, whose state the run saves now
            with contextlib.suppress(RuntimeError):  # a failed GPU cannot return them
                self._kept_statistics.undo(torch.ones_like(self.skipped))
            raise

    def _free_graphs(self) -> None:
        """Free the VRAM of the CUDA graphs for other work. The next step captures them again."""
        if self.cuda_graphs is not None:
            self.cuda_graphs.graphs.free()

    def _validating(self) -> contextlib.AbstractContextManager[None]:  # type: ignore[override]
        self._free_graphs()
        return super()._validating()

    def _check_layers(self) -> None:
        """Refuse layers that no optimiser trains. Code of a BasicSR fork may have them, because BasicSR allows that."""
        assert self._stray_layers is not None, "_start_phase sets it"
        if self.gradients_checked and not replaces(self, "__init__", "forward", "losses", "train_step"):
            return
        refuses = not self.options.has_foreign_code
        self._stray_layers.check(self, saves_itself=replaces(self, "state_dict"), refuses=refuses)

    # ---------------------------------------------------------------- state

    def state_dict(self) -> dict[str, Any]:
        """Return the training state that an exact resume needs, as tensors and plain values."""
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
        """Resume from the result of ``state_dict``. ``source`` names its file in messages."""
        from vsr.weights.fill import fill  # imported late, because a new run does not need it

        if self.cuda_graphs is not None:  # the graphs hold the addresses of the optimiser's tensors
            self.cuda_graphs.graphs.forget()
        fill(self.network_g, state["network_g"], source=str(source))
        if self.network_ema is not None:
            if state["network_ema"] is None:
                log.info("%s: has no moving average (train.ema_decay was 0); starting it from the weights", source)
            fill(self.network_ema, state["network_ema"] or state["network_g"], source=str(source))
        self.roll_backs = list(state.get("roll_backs", ()))
        self.optimizer = self._optimizer()  # again, with the factors of roll-backs
        try:
            self._load_optimizer(state)
        except ValueError as error:
            raise ValueError(f"{source}: {error}") from error
        self.gradients.load_state_dict(state.get("gradients", {}))
        if self.adversary and state.get("adversary") is None:
            log.info("%s: has no discriminator; network_d starts as in a new run", source)
            self.adversary.load_pretrained()
        elif self.adversary:
            self.adversary.load_state_dict(state["adversary"], str(source))
        self.bad_steps_in_a_row.copy_(state["bad_steps_in_a_row"])

    def share_statistics(self) -> None:
        """Give all processes the running statistics of rank 0, which saves them; every process calls it."""
        share_buffers(self.inference_network)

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
        """Return the content of a checkpoint: ``params``, and ``params_ema`` if the run has a moving average."""
        networks = {"params": self.network_g, "params_ema": self.network_ema}
        return {
            key: {name: value.cpu() for name, value in network.state_dict().items()}
            for key, network in networks.items()
            if network is not None
        }
