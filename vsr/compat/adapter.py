"""A model of vsr around a model that was written for BasicSR. Read ``_build_network`` and ``validate_set`` first.

The class for BasicSR builds its networks and loads their weights, as it does at home. vsr's training step and
validation run only where the class has none; ``vsr.compat.own_step`` runs its own step.
"""

import contextlib
import logging
import math
import os
import random
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.compat.datasets import as_basicsr_batch, is_ported
from vsr.compat.losses import InTwo
from vsr.compat.metrics import reported_metrics
from vsr.compat.models import SRModel, VideoRecurrentModel
from vsr.compat.optimizers import Rates, optimizers_of, parameters_in
from vsr.compat.options import Opt
from vsr.compat.own_code import OwnCode, call
from vsr.compat.saved_attributes import SavedAttributes, bare, networks_of
from vsr.compat.validation import OwnValidation, keeping_modes
from vsr.config import Options
from vsr.interfaces import Metric, spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.optim.optional import Skipping
from vsr.optim.schedules import STRETCH
from vsr.processes import dist
from vsr.utils.records import Record
from vsr.utils.seeds import derive_seed
from vsr.weights.files import read_file
from vsr.weights.find import local_path
from vsr.weights.load import fill, read_weights

log = logging.getLogger(__name__)

_KEYS_OF_WEIGHTS = ("pretrain_network_g", "pretrain_model_g")
_KNOWN_OPTIMIZERS = (torch.optim.Adam, torch.optim.AdamW, torch.optim.SGD, Skipping)


class PortedModel(RestorationModel):
    """Runs a model for BasicSR, ``own``, with vsr's training step.

    ``network_g`` and ``network_ema`` are its ``net_g`` and ``net_g_ema``. If it has no ``net_g``, ``network_g`` is the
    first of its networks that it trains.
    """

    original: ClassVar[type]  # the class for BasicSR
    runnable: ClassVar[type]  # the same; if it comes with a copy of BasicSR, with vsr's methods for those that it lacks
    code: ClassVar[OwnCode]
    option_sections = ("extra",)
    steps_itself = False

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        start = options.path.pretrain_network_g
        # A name or a stage is left to ``load_pretrained``. A resumed run does not call that, and needs no such file.
        self._source = start if isinstance(start, str) and os.path.isfile(start) else None
        self._build(options, device, train)

    def _build(self, options: Options, device: torch.device, train: bool) -> None:
        self.skipped = torch.zeros((), device=device)
        self.averages_itself = False  # whether ``own`` updates net_g_ema
        self.default_optimizer: Optimizer | None = None  # the one that ``own`` has from vsr's ``setup_optimizers``
        self._rates: Rates | None = None  # None: vsr's schedule applies
        self._step = 0
        self._feeds = False  # whether ``prepare`` gets a training batch
        self._tested: Batch | None = None  # the batch that vsr's validation is restoring
        self.fed: Any = {}  # the last batch that ``own`` has got
        self._used_tiles = False
        self._reported = False
        super().__init__(options=options, device=device, train=train)
        if self._source is not None:
            self._load_the_rest(self._source)
        self._attributes = SavedAttributes(self.own)
        self._validation = OwnValidation(self.own, self.code, self.opt)
        if self.validates_itself and options.val.compare_bicubic:
            self._does_not_apply("val.compare_bicubic", "it has its own validation")

    @classmethod
    def defines(cls, *methods: str) -> bool:
        """Return whether the class for BasicSR has one of these methods itself."""
        return cls.code.defines(*methods)

    def _does_not_apply(self, option: str, reason: str) -> None:
        log.warning("%s: does not apply to %s: %s", option, type(self).__name__, reason)

    # ---------------------------------------------------------------- building

    def _build_network(self) -> nn.Module:
        """Run the constructor of the class for BasicSR."""
        path = replace(self.options.path, pretrain_network_g=self._source, param_key_g=self._param_key())
        self.opt = Opt(replace(self.options, path=path), self.device, train=self.trains, host=self)
        self.own: Any = object.__new__(self.runnable)
        # The base class of a copy of BasicSR sets these again.
        vars(self.own).update(opt=self.opt, is_train=self.trains, optimizers=[], schedulers=[])
        seed_globally(self.options.manual_seed)  # equal initial weights on every process and in every run
        with self._whole_recipe():
            self.own.__init__(self.opt)
        self.averages_itself = self.code.independent or self.code.defines("model_ema")
        self.optimizers = optimizers_of(self.own)
        networks = networks_of(self.own)
        for name in networks.keys() & {"net_g", "net_g_ema"}:
            self._state_temporal(bare(networks[name]))
        if "net_g" in networks:
            return self.own.get_bare_model(networks["net_g"])  # type: ignore[no-any-return]
        candidates = [*self._trained().values(), *(net for net in networks.values() if list(net.parameters()))]
        if not candidates:
            raise ValueError(
                f"{type(self).__name__}: expected a network as self.net_g after its constructor, got none."
            )
        return bare(candidates[0])  # type: ignore[no-any-return]

    def _state_temporal(self, network: nn.Module) -> None:
        """Let the model class decide what a network takes that has failed vsr's trial: it may need a GPU for that."""
        if isinstance(self.own, VideoRecurrentModel) and not hasattr(network, "temporal"):
            vars(network).update(temporal="clip")

    @property
    def _fraction(self) -> float:
        """The share of its recipe that the run trains, if ``own`` has schedulers that vsr cannot shorten; else 1."""
        train = self.options.train
        return train.fraction if train and train.fraction and self.code.defines("setup_schedulers") else 1

    @contextlib.contextmanager
    def _whole_recipe(self) -> Iterator[None]:
        """Show ``own`` the steps of the whole recipe while it builds its schedulers."""
        if self._fraction == 1:
            yield
            return
        train = self.opt["train"]
        total = train["total_iter"]
        train["total_iter"] = round(total / self._fraction)
        (train.get("scheduler") or {}).pop(STRETCH, None)
        yield
        train["total_iter"] = total

    def _param_key(self) -> str | None:
        """Return path.param_key_g. The test of a training run loads the weights that its validation measured."""
        options = self.options
        if options.path.param_key_g or self.trains or options.train is None or self._source is None:
            return options.path.param_key_g
        averaged = options.val.weights == "ema" and not self._tests_without_average
        return "params_ema" if averaged and "params_ema" in read_file(Path(self._source)) else None

    def _trained(self) -> dict[str, nn.Module]:
        """Return the networks of ``own`` that an optimiser trains, by attribute."""
        trained = {parameter for optimizer in self.optimizers for parameter in parameters_in(optimizer)}
        networks = networks_of(self.own).items()
        return {name: bare(network) for name, network in networks if trained.intersection(network.parameters())}

    def _build_metrics(self) -> Mapping[str, Metric]:
        if self.validates_itself:
            return reported_metrics(self.options, type(self).__name__)
        return super()._build_metrics()

    def _prepare_training(self) -> None:
        options, own = self.options, self.own
        assert options.train is not None
        average = networks_of(own).get("net_g_ema")
        if average is not None or self.code.independent:
            self.options = replace(options, train=replace(options.train, ema_decay=0))
        if self.code.independent and options.train.ema_decay and not self.code.mentions("ema_decay"):
            self._does_not_apply("train.ema_decay", "it keeps no average")
        if self._keeps_optimizers():
            self._take_optimizers()
        super()._prepare_training()
        self.options = options
        if average is not None:
            self.network_ema = bare(average)
        elif self.network_ema is not None:
            own.net_g_ema = self.network_ema
        if not self.steps_itself:
            own.net_g = self.network_g  # vsr's step has its own wrapper for several processes
        self._take_losses()

    def _keeps_optimizers(self) -> bool:
        """Return whether ``own`` has optimisers or rates of its own; otherwise vsr builds them again."""
        has_own = any(optimizer is not self.default_optimizer for optimizer in self.optimizers)
        sets_rates = self.code.defines("setup_schedulers", "update_learning_rate")
        return has_own or (bool(self.optimizers) and (sets_rates or self.steps_itself))

    def _take_optimizers(self) -> None:
        train = self._train_options
        name = type(self).__name__
        if self.code.defines("setup_schedulers") and train.scale_iterations:
            raise ValueError(
                f"train.scale_iterations: expected False for the methods of {name}, got True. It builds its own "
                "schedulers."
            )
        if train.lr_mul and self.default_optimizer not in self.optimizers:
            raise ValueError(
                f"train.lr_mul: expected {{}} for the methods of {name}, got {dict(train.lr_mul)}. It builds its own "
                "parameter groups."
            )
        if train.on_divergence.parts:
            self._does_not_apply("train.on_divergence.parts", "a roll-back lowers the rates of all its parameters")
        if not self.own.schedulers and not self.code.defines("setup_schedulers"):
            self.own.optimizers = self.optimizers
            self.own.setup_schedulers()
        self._rates = Rates(self.own, self.optimizers, train.warmup_iter, self._fraction)

    def _take_losses(self) -> None:
        """Use the losses that ``own`` has set in place of those of the same options."""
        pixel = getattr(self.own, "cri_pix", None)
        perceptual = getattr(self.own, "cri_perceptual", None)
        if "pixel" in self.criteria and isinstance(pixel, nn.Module):
            self.criteria["pixel"] = pixel
        if "perceptual" in self.criteria and isinstance(perceptual, InTwo):
            self.criteria["perceptual"] = perceptual.loss

    def _optimizer(self) -> Optimizer:
        return super()._optimizer() if self._rates is None else self.optimizers[0]

    # ---------------------------------------------------------------- weights

    def load_pretrained(self, source: str) -> set[str]:
        """Build ``own`` again if its constructor has not got this checkpoint: it may copy what it loads."""
        if self._source is None or not os.path.exists(source) or not os.path.samefile(source, self._source):
            self._source = str(local_path(source))
            if not os.path.exists(self._source):
                return super().load_pretrained(source)  # it raises the error, with advice
            self._build(self.options, self.device, self.trains)
        return set(self.network_g.state_dict())

    def _load_the_rest(self, source: str) -> None:
        """Load what the constructor has not: network_g if it does not read its option, and further networks."""
        loads = isinstance(self.own, SRModel) or any(map(self.code.mentions, _KEYS_OF_WEIGHTS))
        if not loads:
            super().load_pretrained(source)
        others = {name: bare(network) for name, network in networks_of(self.own).items()}
        others = {
            name: network for name, network in others.items() if network not in (self.network_g, self.network_ema)
        }
        if self.trains or not others:
            return
        content = read_file(Path(source))
        for name in others.keys() & content.keys():
            fill(others[name], content[name], source=f"{source}, entry '{name}'")

    def weights(self) -> dict[str, dict[str, Tensor]]:
        """Return ``params`` and ``params_ema``, and further trained networks under the names of their attributes."""
        weights = super().weights()
        for name, network in self._trained().items():
            if network is not self.network_g and name != "net_d":
                weights[name] = {key: value.cpu() for key, value in network.state_dict().items()}
        return weights

    # ---------------------------------------------------------------- training

    def rate(self, step: int) -> float:
        return super().rate(step) if self._rates is None else self._rates.current * self._slowdown()

    def _slowdown(self) -> float:
        if self._rates is None:
            return super()._slowdown()
        return math.prod(entry["lr_mul"] for entry in self.roll_backs)

    def _set_rates(self, step: int) -> None:
        if self._rates is None:
            super()._set_rates(step)
            return
        self._rates.advance(step, self._slowdown())
        if self.adversary:
            self.adversary.set_rate(step, self._slowdown())

    def check_step(self, step: int, start: int) -> None:
        super().check_step(step, start)
        if len(self.options.datasets) == 1:  # otherwise the validation may still read some
            self._report_unread()

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        self._begin(step)
        self._feeds = True
        try:
            return super().accumulate(batches, step)
        finally:
            self._feeds = False

    def _begin(self, step: int) -> None:
        self._step = step
        seed_globally(derive_seed(self.options.manual_seed, step, dist.rank()))

    def _feed(self, data: Any) -> None:
        """Give ``own`` a training batch; Restormer and its forks have a method of their own for these."""
        self.fed = data
        feed = getattr(self.own, "feed_train_data", self.own.feed_data)
        call(feed, data, step=self._step, known={"is_val": False})

    def _on_device(self, batch: Batch, key: str) -> dict[str, Any]:
        """Move a batch of ``datasets.<key>`` to the device. Only vsr's data sets have integers for images."""
        if not is_ported(self.options.datasets.get(key)):
            return super().prepare(batch)
        return _moved(batch, self.device)

    def prepare(self, batch: Batch) -> dict[str, Any]:
        if not self._feeds:
            return self._on_device(batch, self.set_key)
        prepared = self._on_device(batch, "train")
        self._feed(as_basicsr_batch(prepared))
        fed = {name: getattr(self.own, name) for name in ("lq", "gt") if hasattr(self.own, name)}
        return prepared | fed

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check a sample unless the class's own methods decide what the network gets."""
        if train:
            decides = self.steps_itself or self.code.defines("feed_train_data")
        else:
            decides = self.validates_itself or self.code.defines("test")
        if not decides and not self.code.defines("feed_data"):
            super().check_sample(sample, where, train=train)

    def check_frame_size(self, sample: Batch, where: str, height: int, width: int) -> None:
        if not self.validates_itself:
            super().check_frame_size(sample, where, height, width)

    # ---------------------------------------------------------------- validation

    @property
    def _tests_without_average(self) -> bool:
        """Whether ``test`` runs net_g even if there is a net_g_ema, as that of BasicSR's recurrent models does."""
        if self.code.defines("test"):
            return self.code.tests_without_average
        return issubclass(self.original, VideoRecurrentModel)

    @property
    def inference_network(self) -> nn.Module:
        return self.network_g if self._tests_without_average else super().inference_network

    def validate_set(self, dataset: Any, key: str, *, stop: Callable[[], bool], trial: bool = False) -> list[Record]:
        """Run the validation method of ``own``."""
        with self._testing(), self._validating():
            if trial:
                self._validation.try_first_sample(dataset, key)
                return []
            records = self._validation.run(dataset, key, self._step, stop)
        self._report_unread()
        self._warn_of_unused_tiles()
        return records

    def validate(self, loader: Iterable[Batch], **arguments: Any) -> list[Record]:  # type: ignore[override]
        """Run vsr's validation, for a class that has none."""
        with keeping_modes(self.own):
            records = super().validate(loader, **arguments)
        self._report_unread()
        return records

    def restore(self, batch: Batch) -> Tensor:
        """Return the result of ``feed_data`` and ``test`` of ``own`` for a prepared batch."""
        own = self.own
        self._tested = batch
        own.is_train = False  # so that a feed_data that degrades or mixes training batches leaves this one alone
        try:
            with self._testing(), torch.inference_mode(False), torch.no_grad():  # it may keep tensors for training
                copied = {name: value.clone() if isinstance(value, Tensor) else value for name, value in batch.items()}
                call(own.feed_data, as_basicsr_batch(copied), step=self._step, known={"is_val": True})
                own.test()
                self._visuals: Mapping[str, Any] = own.get_current_visuals()
        finally:
            self._tested = None
            own.is_train = self.trains
        result = self._visuals.get("result")
        if not isinstance(result, Tensor):
            raise ValueError(
                f"{type(self).__name__}: expected the restored images as 'result' of get_current_visuals, got "
                f"{', '.join(self._visuals) or 'nothing'}."
            )
        self.enlarges = max(1, result.shape[-2] // batch["lq"].shape[-2])
        self._warn_of_unused_tiles()
        return result.to(self.device)

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Yield each batch with the GT that ``own`` has shown for it, and its result."""
        for batch, frames in super().restored(batches):
            gt = self._visuals.get("gt")
            fits = "gt" in batch and gt is not None and gt.shape == frames.shape
            if fits and batch["gt"].dtype != torch.uint16:  # a float would be measured with 8 bits
                batch = {**batch, "gt": self._visuals["gt"].cpu()}
            yield batch, frames

    def run_network(self, lq: Tensor, *, self_ensemble: bool = False) -> Tensor:
        """Restore images as vsr does, with the options of ``val``: the ``test`` that a class inherits from vsr."""
        self._used_tiles = True
        with keeping_modes(self.own), torch.no_grad():
            self.inference_network.eval()
            if self_ensemble:
                return self._restored(lq, self_ensemble=True)
            if lq.dim() == 5 and self._tested is None and spec_of(self.inference_network).temporal == "image":
                vars(self.inference_network).update(temporal="window", num_frame=lq.shape[1])  # see ``_state_temporal``
            batch = {**(self._tested or self.fed_extra_inputs()), "lq": lq}
            takes_clips = spec_of(self.inference_network).temporal == "clip" and not self.options.val.center_frame_only
            if self._tested is None and lq.dim() == 5 and takes_clips:
                batch["frames"] = range(lq.shape[1])
            return super().restore(batch).to(self.device)

    def fed_extra_inputs(self) -> dict[str, Any]:
        """Return the entries of the last batch that the network names in ``extra_inputs``, on the device."""
        inputs = self.extra_inputs_of(self.fed if isinstance(self.fed, Mapping) else {})
        return _moved(inputs, self.device)

    @contextlib.contextmanager
    def _testing(self) -> Iterator[None]:
        """Hide net_g_ema with val.weights: raw. BasicSR's classes then test net_g."""
        hidden = vars(self.own).pop("net_g_ema", None) if self.options.val.weights == "raw" else None
        try:
            yield
        finally:
            if hidden is not None:
                self.own.net_g_ema = hidden

    def _warn_of_unused_tiles(self) -> None:
        val = self.options.val
        for option in ("tile", "chunk", "self_ensemble") if not self._used_tiles else ():
            if getattr(val, option):
                self._does_not_apply(f"val.{option}", "its own methods call the network")
        self._used_tiles = True

    def _report_unread(self) -> None:
        if not self._reported and (self._step or not self.trains):
            self._reported = True
            self.opt.report_unread(type(self).__name__, self.code.claims)

    # ---------------------------------------------------------------- state

    def _is_saved_by_name(self) -> bool:
        """Return whether the first optimiser is saved like vsr's own; otherwise it is saved as an attribute."""
        known = self._rates is None or isinstance(self.optimizer, _KNOWN_OPTIMIZERS)
        return known and set(parameters_in(self.optimizer)) <= set(self.network_g.parameters())

    def _optimizer_state(self) -> dict[str, Any] | None:
        return super()._optimizer_state() if self._is_saved_by_name() else None

    def _load_optimizer(self, state: Mapping[str, Any]) -> None:
        if state["optimizer"] is not None and state["optimizer"]["state"]:
            super()._load_optimizer(state)

    def state_dict(self) -> dict[str, Any]:
        elsewhere: list[Any] = [self.network_g, self.network_ema]
        if self._is_saved_by_name():
            elsewhere += [self.optimizer, self.default_optimizer]
        return super().state_dict() | {"attributes": self._attributes.state_dict(elsewhere), "step": self._step}

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        super().load_state_dict(state, source)
        attributes = dict(state.get("attributes", {}))
        if "joint_optimizer" in attributes:  # its name in the states of earlier versions
            attributes["optimizer_g"] = attributes.pop("joint_optimizer")
        self._attributes.load_state_dict(attributes, self.device)
        self._step = state.get("step", 0)

    @property
    def has_own_optimizer(self) -> bool:
        """Whether the fork's code has chosen the groups of the first optimiser."""
        return self._rates is not None and self.optimizer is not self.default_optimizer

    def load_basicsr_state(self, optimizers: Sequence[Mapping[str, Any]], models: Path, step: int) -> None:
        """Load the optimisers of a state that the fork's own program wrote, and its networks other than net_g."""
        self._step = step
        for name, network in networks_of(self.own).items():
            file = models / f"{name}_{step}.pth"
            if name != "net_g" and file.is_file():
                fill(bare(network), read_weights(file, averaged=False), source=str(file))
        if self._rates is None:
            return
        for optimizer, saved in zip(self.own.optimizers, optimizers, strict=False):
            if optimizer is not self.default_optimizer:
                optimizer.load_state_dict(dict(saved))
        self._rates.describe_groups()


def _moved(batch: Batch, device: torch.device) -> dict[str, Any]:
    return {name: value.to(device) if isinstance(value, Tensor) else value for name, value in batch.items()}


def seed_globally(seed: int) -> None:
    """Seed all random numbers that code for BasicSR draws."""
    random.seed(seed)
    np.random.seed(seed % 2**32)  # noqa: NPY002
    torch.manual_seed(seed)
