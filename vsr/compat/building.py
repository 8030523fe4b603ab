"""Build a BasicSR model, and find its networks, optimisers and losses for vsr.

Its constructor builds the networks and loads their weights, just as in BasicSR. Read ``_build_network`` first.
"""

import contextlib
import logging
import os
import random
from collections.abc import Iterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, ClassVar

import numpy as np
import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.compat.losses import InTwo
from vsr.compat.metrics import reported_metrics
from vsr.compat.models import SRModel, VideoRecurrentModel
from vsr.compat.optimizers import Rates, optimizers_of, parameters_in
from vsr.compat.options import Opt
from vsr.compat.own_code import OwnCode
from vsr.compat.saved_attributes import bare, networks_of
from vsr.config import Options
from vsr.config.steps import STRETCH
from vsr.interfaces import Metric
from vsr.models.restoration import RestorationModel
from vsr.runs.weights.find import local_path
from vsr.runs.weights.load import averaged_entry, read_weights
from vsr.utils.files import same_file
from vsr.weights.files import read_file
from vsr.weights.fill import fill

log = logging.getLogger(__name__)

_KEYS_OF_WEIGHTS = ("pretrain_network_g", "pretrain_model_g")


class BuiltModel(RestorationModel):
    """The part of ``PortedModel`` that builds ``self.own``, the BasicSR model.

    ``network_g`` and ``network_ema`` are its ``net_g`` and ``net_g_ema``. If it has no ``net_g``, ``network_g`` is the
    first of its networks that it trains.
    """

    original: ClassVar[type]  # the BasicSR model class
    # The class to instantiate. For a class from a copy of BasicSR, this adds the methods of vsr that it lacks.
    runnable: ClassVar[type]
    code: ClassVar[OwnCode]
    option_sections = ("extra",)
    steps_itself = False

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        start = options.path.pretrain_network_g
        # ``load_pretrained`` resolves published names and stages later. A resumed run skips that, and needs no file.
        self._source = start if isinstance(start, str) and os.path.isfile(start) else None
        self._build(options, device, train)

    def _build(self, options: Options, device: torch.device, train: bool) -> None:
        self.skipped = torch.zeros((), device=device)
        self.averages_itself = False  # whether ``own`` updates net_g_ema
        self.default_optimizer: Optimizer | None = None  # set if vsr's ``setup_optimizers`` built one for ``own``
        self._rates: Rates | None = None  # None: vsr's schedule applies
        super().__init__(options=options, device=device, train=train)
        if self._source is not None:
            self._load_the_rest(self._source)

    @classmethod
    def defines(cls, *methods: str) -> bool:
        """Return whether the BasicSR class defines one of these methods, instead of inheriting it from vsr."""
        return cls.code.defines(*methods)

    def _does_not_apply(self, option: str, reason: str) -> None:
        log.warning("%s: does not apply to %s: %s", option, type(self).__name__, reason)

    # ---------------------------------------------------------------- building

    def _build_network(self) -> nn.Module:
        """Run the constructor of the BasicSR class."""
        path = replace(self.options.path, pretrain_network_g=self._source, param_key_g=self._param_key())
        self.opt = Opt(replace(self.options, path=path), self.device, train=self.trains, host=self)
        own: Any = object.__new__(self.runnable)
        self.own = own
        # The base class of a copy of BasicSR sets these again.
        own.__dict__.update(opt=self.opt, is_train=self.trains, optimizers=[], schedulers=[])
        seed_globally(self.options.manual_seed)  # equal initial weights on every process and in every run
        with self._whole_recipe():
            own.__init__(self.opt)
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
        """Assume that a recurrent model's network takes clips if vsr's trial failed, as for a GPU-only network."""
        if isinstance(self.own, VideoRecurrentModel) and not hasattr(network, "temporal"):
            vars(network).update(temporal="clip")

    @property
    def _fraction(self) -> float:
        """train.fraction if ``own`` builds its own schedulers, which vsr cannot shorten; otherwise 1."""
        train = self.options.train
        return train.fraction if train and train.fraction and self.code.defines("setup_schedulers") else 1

    @contextlib.contextmanager
    def _whole_recipe(self) -> Iterator[None]:
        """Set total_iter to the length of the full recipe while ``own`` builds its schedulers."""
        if self._fraction == 1:
            yield
            return
        train = self.opt["train"]
        total = train["total_iter"]
        train["total_iter"] = round(total / self._fraction)
        (train.get("scheduler") or {}).pop(STRETCH, None)
        yield
        train["total_iter"] = total

    @classmethod
    def tests_without_average(cls) -> bool:
        """Whether ``test`` runs net_g even if there is a net_g_ema, as in BasicSR's recurrent models."""
        if cls.code.defines("test"):
            return cls.code.tests_without_average
        return issubclass(cls.original, VideoRecurrentModel)

    def _param_key(self) -> str | None:
        """Return path.param_key_g. The test of a training run loads the weights that its validation measured."""
        options = self.options
        if options.path.param_key_g or self.trains or options.train is None or self._source is None:
            return options.path.param_key_g
        return averaged_entry(Path(self._source), options)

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
        options = self.options
        own = self.own
        average = networks_of(own).get("net_g_ema")
        if average is not None or self.code.independent:
            self.options = replace(options, train=replace(options.training, ema_decay=0))
        if self.code.independent and options.training.ema_decay and not self.code.mentions("ema_decay"):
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
            own.net_g = self.network_g  # vsr's step adds its own DistributedDataParallel wrapper
        self._take_losses()

    def _keeps_optimizers(self) -> bool:
        """Return whether ``own`` manages its optimisers or learning rates itself. Otherwise vsr rebuilds them."""
        has_own = any(optimizer is not self.default_optimizer for optimizer in self.optimizers)
        sets_rates = self.code.defines("setup_schedulers", "update_learning_rate")
        return has_own or (bool(self.optimizers) and (sets_rates or self.steps_itself))

    def _take_optimizers(self) -> None:
        train = self.options.training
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
        """Replace vsr's pixel and perceptual losses by ``cri_pix`` and ``cri_perceptual`` of ``own``, if set."""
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
        """Rebuild ``own`` unless it was built with this checkpoint. Its constructor may copy the loaded weights."""
        if self._source is None or not os.path.exists(source) or not same_file(source, self._source):
            self._source = str(local_path(source))
            if not os.path.exists(self._source):
                return super().load_pretrained(source)  # it raises the error, with advice
            self._build(self.options, self.device, self.trains)
        freeze = self.options.training.freeze if self.trains else None
        if freeze and freeze.pretrained:
            self.freezing.check_loaded(read_weights(source, self.options.path.param_key_g), source)
        return set(self.network_g.state_dict())

    def _load_the_rest(self, source: str) -> None:
        """Load network_g if the constructor ignores pretrain_network_g. For a test, also load the other networks."""
        loads = isinstance(self.own, SRModel) or any(map(self.code.mentions, _KEYS_OF_WEIGHTS))
        if not loads:
            super().load_pretrained(source)
        others = {name: network for name, network in networks_of(self.own).items() if network is not self.network_g}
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


def seed_globally(seed: int) -> None:
    """Seed the global random generators of Python, NumPy and PyTorch, which BasicSR code uses."""
    random.seed(seed)
    np.random.seed(seed % 2**32)  # noqa: NPY002
    torch.manual_seed(seed)
