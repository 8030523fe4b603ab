"""BasicSR's model classes: a subclass with its own ``optimize_parameters`` trains in vsr's loop.

Start reading at ``BaseModel.train_step``. Without its own ``optimize_parameters`` a subclass uses vsr's training step.
"""

import random
from collections import OrderedDict
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Any, cast

import numpy as np
import torch
from torch import Tensor, nn

from vsr.compat.losses import build_loss, in_two
from vsr.compat.options import Opt
from vsr.compat.saved_attributes import bare, kept_attributes, restore_attributes
from vsr.data.batch_augment import augment_batch
from vsr.models.algorithms import compile_arguments
from vsr.models.average import follow
from vsr.models.gradients import check_gradients
from vsr.models.image import ImageModel
from vsr.models.parallel import parallel
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.video import VideoModel
from vsr.models.weights.load import build_network, fill, for_inference, read_weights
from vsr.optim import build_schedule
from vsr.optim.optional import ScheduleFree, Skipping
from vsr.processes import dist
from vsr.registry import OPTIMIZERS
from vsr.utils.seeds import derive_seed

_COLUMNS = ("step", "lr", "time", "data_time", "memory", "samples", "keys", "val", "grad_norm")  # of log.jsonl


class BaseModel(RestorationModel):
    """Builds the parts set by the options: the network, its losses, optimiser, average and metrics.

    ``net_g``, ``net_g_ema`` and ``optimizer_g`` are BasicSR's names for them; a subclass may replace them.

    Args:
        opt: The options, as vsr passes them to the registered class.
    """

    option_sections = ("extra",)

    def __init__(self, opt: Opt) -> None:
        if not isinstance(opt, Opt):
            raise TypeError(f"opt: expected the options that vsr passes to a model class, got {type(opt).__name__}.")
        self.opt, self.is_train = opt, opt.train
        self.optimizers: list[torch.optim.Optimizer] = []
        self.schedulers: list[Any] = []  # always empty: train.scheduler sets the rates
        self.steps_itself = type(self).optimize_parameters is not BaseModel.optimize_parameters
        self._feeds = self._updates = self._tests = self._tiles = self._averages = self._groups = False
        self._step, self._norm, self._offsets = 0, torch.zeros(()), dict[str, Tensor]()
        self._tested: Batch = {}
        super().__init__(options=opt.options, device=opt.device, train=opt.train)
        self._own = {*vars(self), "_own", "_start"}  # attributes that do not belong to the subclass
        self._start = dict[str, Any]()  # attributes of the subclass after its constructor

    def _prepare_training(self) -> None:
        self._groups = False  # True: the subclass has set optimizer_g with its own parameter groups
        super()._prepare_training()
        if self.steps_itself:
            self.adversary = None  # the subclass has its own network_d, or none
            if self.options.train and self.options.train.compile:  # its step is its own, too
                self.network_g.compile(**compile_arguments(self.options.train.compile))

    def built(self) -> None:
        """Refuse options that the subclass would ignore; called after its constructor.

        Raises:
            ValueError: there are such options, or vsr cannot make one of the optimisers skip steps.
        """
        self._start = {k: v for k, v in vars(self).items() if isinstance(v, int | float | str)}
        options, name = self.options.train, type(self).__name__
        if not self.trains or options is None or not self.steps_itself:
            return
        ways: dict[str, tuple[Any, Any, str]] = {
            "accumulate": (options.accumulate, 1, "It uses one batch per step"),
            "precision": (options.precision, "float32", "Use torch.autocast in it"),
        }
        if self._groups:
            ways["lr_mul"] = (dict(options.lr_mul), {}, "It builds its own parameter groups")
            ways["on_divergence.parts"] = (list(options.on_divergence.parts), [], "It builds its own parameter groups")
        for key, (value, expected, why) in ways.items():
            if value != expected:
                raise ValueError(
                    f"train.{key}: expected {expected} for optimize_parameters of {name}, got {value}. {why}."
                )
        for attribute, optimizer in vars(self).items():
            if isinstance(optimizer, torch.optim.Optimizer) and not _skips(optimizer):
                raise ValueError(
                    f"{name}.{attribute}: expected an optimiser that can skip a step, got {type(optimizer).__name__}. "
                    "Build it with self.get_optimizer('Adam', parameters, lr)."
                )

    # ---------------------------------------------------------------- methods that a subclass overrides

    def init_training_settings(self) -> None:
        """Set the losses as attributes, and build the optimisers."""
        self.ema_decay = self.opt["train"]["ema_decay"]
        self.cri_pix, self.cri_perceptual = self.criteria.get("pixel"), in_two(self.criteria.get("perceptual"))
        self.setup_optimizers()

    def setup_optimizers(self) -> None:
        """Use the optimiser from the options."""
        self.optimizers.append(self.optimizer)

    def feed_data(self, data: Mapping[str, Any]) -> None:
        """Take a batch, already on the device: set ``lq`` and ``gt``."""
        self.lq: Tensor = data["lq"].to(self.device)
        if "gt" in data:
            self.gt: Tensor = data["gt"].to(self.device)

    def optimize_parameters(self, current_iter: int) -> None:
        """Run one training step on ``lq`` and ``gt`` with the losses from the options."""
        if self.options.network_d is not None:
            raise ValueError("network_d: expected none, as BaseModel.optimize_parameters does not use it, got one.")
        self.optimizer_g.zero_grad()
        self.output: Tensor = self.forward({"lq": self.lq})["restored"]
        terms = self.losses({"restored": self.output}, {"gt": self.gt}, current_iter)
        torch.stack(tuple(terms.values())).sum().backward()
        self.optimizer_g.step()
        self.log_dict: Mapping[str, Any] = self.reduce_loss_dict(terms)  # vsr updates the average after the step

    def get_current_log(self) -> Mapping[str, Any]:
        """Return the values to log for the last step."""
        return self.log_dict

    def test(self) -> None:
        """Restore ``lq`` with the averaged weights; tiles and self-ensemble follow the options."""
        self.output = super().restore({**self._tested, "lq": self.lq})
        self._tiles = True

    def get_current_visuals(self) -> Mapping[str, Tensor]:
        """Return the images from the last ``test``; 'result' is measured and saved."""
        images = {"lq": self.lq, "result": self.output, "gt": getattr(self, "gt", None)}
        return OrderedDict((name, image.detach()) for name, image in images.items() if image is not None)

    # ---------------------------------------------------------------- methods that a subclass calls

    @property
    def net_g(self) -> nn.Module:
        return self.parallel if self.trains and not self._tests else self.network_g

    @net_g.setter
    def net_g(self, network: nn.Module) -> None:
        bare = self.get_bare_model(network)
        if bare is self.network_g:
            return
        self.network_g = bare.to(self.device)
        if self.trains:
            self._prepare_training()
        else:
            for_inference(self.network_g)

    @property
    def net_g_ema(self) -> nn.Module:
        """The averaged network; missing (also for ``hasattr``) without train.ema_decay or with val.weights: raw."""
        if self.network_ema is None or (self._tests and self.options.val.weights == "raw"):
            raise AttributeError("net_g_ema: expected train.ema_decay above 0, and val.weights: ema.")
        return self.network_ema

    @net_g_ema.setter
    def net_g_ema(self, network: nn.Module) -> None:
        self.network_ema = network.to(self.device).requires_grad_(False)

    @property
    def optimizer_g(self) -> torch.optim.Optimizer:
        return self.optimizer

    @optimizer_g.setter
    def optimizer_g(self, optimizer: torch.optim.Optimizer) -> None:
        trained = {parameter for group in optimizer.param_groups for parameter in group["params"]}
        if not _skips(optimizer) or trained - set(self.network_g.parameters()):
            raise ValueError(
                "optimizer_g: expected one from self.get_optimizer(type, parameters, lr) with parameters of net_g "
                "only, got another one. Build a separate optimiser for other parameters."
            )
        assert self.options.train is not None
        for group in optimizer.param_groups:  # the schedule starts at the rate from the options
            group["lr_mul"] *= optimizer.defaults["lr"] / self.options.train.optim_g.args["lr"]
        self.optimizer, self._groups = optimizer, True

    def get_optimizer(self, optim_type: str, params: Iterable[Any], lr: float, **kwargs: Any) -> torch.optim.Optimizer:
        """Build an optimiser that skips steps whose gradient is not finite, and follows train.scheduler."""
        groups = list(params)
        groups = groups if groups and isinstance(groups[0], dict) else [{"params": groups}]
        for number, group in enumerate(groups):
            group.setdefault("lr", lr)
            group |= {"lr_mul": group["lr"] / lr if lr else 1.0, "name": f"group {number}"}
        optimizer: torch.optim.Optimizer = OPTIMIZERS.build({"type": optim_type, "lr": lr, **kwargs}, params=groups)
        optimizer.register_step_pre_hook(self._before_step)
        return optimizer

    def get_bare_model(self, net: nn.Module) -> nn.Module:
        return cast(nn.Module, bare(net))

    def model_to_device(self, net: nn.Module) -> nn.Module:
        """Move a network to the device; networks other than net_g are wrapped in DistributedDataParallel."""
        net = net.to(self.device)
        if not self.trains or dist.world_size() == 1 or type(self.get_bare_model(net)) is type(self.network_g):
            return net
        return parallel(net, self.device)

    def load_network(self, net: nn.Module, load_path: str, strict: bool = True, param_key: str | None = None) -> None:
        """Load a network from a checkpoint; without ``param_key`` from params_ema, params or the whole file."""
        usual = param_key in (None, "params", "params_ema")  # if one is missing, the other is used
        weights = read_weights(load_path, None if usual else param_key, averaged=param_key != "params")
        fill(self.get_bare_model(net), weights, source=load_path, strict=strict)

    def setup_schedulers(self) -> None:
        """Do nothing: train.scheduler sets the rates of all optimisers."""

    def print_network(self, net: nn.Module) -> None:
        """Do nothing: vsr logs the network at the start of a run."""

    def reduce_loss_dict(self, loss_dict: Mapping[str, Any]) -> OrderedDict[str, Tensor]:
        """Return the terms for ``log_dict``, still on the device: the log averages them over processes later."""
        return OrderedDict((name, self._number(value)) for name, value in loss_dict.items())

    def model_ema(self, decay: float = 0.999) -> None:
        """Update the averaged weights from net_g, unless the step was skipped."""
        self._averages = True
        if self.network_ema is not None:
            follow(self.network_ema, self.network_g, (1 - decay) * (1 - self.skipped))

    # ---------------------------------------------------------------- methods that vsr calls

    def train_step(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run ``feed_data`` and ``optimize_parameters`` with the learning rate of the step.

        Each ``step()`` of an optimiser inside is skipped if its gradient is not finite.
        """
        if not self.steps_itself:
            return super().train_step(batches, step)
        self._set_rates(step)
        self._start_phase(step)
        self.skipped = torch.zeros((), device=self.device)
        self._updates = True
        try:
            with self._undoing_statistics():
                terms = self.accumulate(batches, step)
        finally:
            self._updates = False
        if not self._averages or isinstance(self.optimizer, ScheduleFree):
            self._update_average()
        self.bad_steps_in_a_row = (self.bad_steps_in_a_row + self.skipped) * self.skipped
        return terms | {"grad_norm": self._norm} | self._offsets

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        """Run the forward and backward passes of a step; weights change only if ``train_step`` calls it."""
        assert self.options.train is not None
        seeds = self.options.manual_seed, step, dist.rank()
        random.seed(derive_seed(*seeds))
        np.random.seed(derive_seed(*seeds) % 2**32)  # noqa: NPY002 (used by custom classes)
        self._feeds, self._step = True, step
        try:
            if not self.steps_itself:
                return super().accumulate(batches, step)
            torch.manual_seed(derive_seed(*seeds))
            self.network_g.train()
            batch = augment_batch(self.batch_augments, self._loaded(batches[0]), (*seeds, 0))
            self.feed_data(batch)
            with self.benchmark.of(batch):
                self.optimize_parameters(step)
        finally:
            self._feeds = False
        logged = self.get_current_log()
        if taken := [name for name in logged if name in _COLUMNS]:
            raise ValueError(f"get_current_log: expected another name than '{taken[0]}', a column of log.jsonl.")
        return {name: self._number(value) for name, value in logged.items()}

    def _before_step(self, optimizer: torch.optim.Optimizer, *_: Any) -> None:
        """Clip and check the gradient before an optimiser in ``optimize_parameters`` applies it."""
        if not self.steps_itself:
            return
        if getattr(optimizer, "grad_scale", None) is not None:
            raise ValueError(
                "GradScaler: expected none in optimize_parameters, got one. Use torch.autocast with torch.bfloat16."
            )
        gradients = [p.grad for group in optimizer.param_groups for p in group["params"] if p.grad is not None]
        norm = self.gradients.finish(gradients)
        skipped = ~torch.isfinite(norm)
        if optimizer is self.optimizer:
            self.learns = self.learns or check_gradients(self.network_g)
            self._norm = norm
            if self._updates:
                self._offsets, drop = self.offsets.read(self._step)
                skipped = skipped if drop is None else skipped | drop
        if not self._updates:  # only the losses are wanted
            skipped = torch.ones_like(skipped)
        self.skipped = torch.maximum(self.skipped, skipped.float())
        optimizer.found_inf = skipped.float()  # type: ignore[attr-defined]  # the fused optimisers' own protocol

    def _set_rates(self, step: int) -> None:
        super()._set_rates(step)
        options = self.options.train
        assert options is not None
        scheduler = options.scheduler.as_option() if options.scheduler else None
        for optimizer in self.optimizers:
            if optimizer is not self.optimizer:
                schedule = build_schedule(scheduler, base_lr=optimizer.defaults["lr"], warmup_iter=options.warmup_iter)
                for group in optimizer.param_groups:
                    group["lr"] = schedule(step) * self._slowdown() * group["lr_mul"]

    def _optimizer(self) -> torch.optim.Optimizer:
        if self._groups:  # a state will be loaded into it
            return self.optimizer
        optimizer = super()._optimizer()
        optimizer.register_step_pre_hook(self._before_step)
        return optimizer

    def _number(self, value: Any) -> Tensor:
        return torch.as_tensor(value, dtype=torch.float32, device=self.device).detach().mean()

    def _loaded(self, batch: Batch) -> dict[str, Any]:
        """Move a batch to the device; ``lq`` and ``gt`` become float32 in [0, 1], other entries are not converted."""
        images = super().prepare({name: batch[name] for name in ("lq", "gt") if name in batch})
        others = {k: v.to(self.device) if isinstance(v, Tensor) else v for k, v in batch.items() if k not in images}
        return {"lq_path": batch["key"], "gt_path": batch["key"], **others, **images}

    def prepare(self, batch: Batch) -> dict[str, Any]:
        data = self._loaded(batch)
        if not self._feeds:
            return data
        self.feed_data(data)
        return {**data, "lq": self.lq, "gt": self.gt}

    def restore(self, batch: Batch) -> Tensor:
        """Return the result of ``test`` for a prepared batch."""
        self._tests, self._tiles, self._tested = True, False, batch
        self.is_train = False  # BasicSR's validation sets it too, so that feed_data does not change the images
        try:
            self.feed_data(batch)
            self.test()
            result = self.get_current_visuals()["result"].to(self.device)
        finally:
            self._tests, self.is_train = False, self.opt.train
        val = self.options.val
        if not self._tiles and (val.tile or val.self_ensemble):
            option = "tile" if val.tile else "self_ensemble"
            raise ValueError(
                f"val.{option}: expected none, because test() of {type(self).__name__} does not use it. Remove it."
            )
        return result

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        if "lq" in sample or not train:  # otherwise feed_data creates it
            super().check_sample(sample, where, train=train)

    def state_dict(self) -> dict[str, Any]:
        return {**super().state_dict(), "attributes": kept_attributes(self, self._own, self._start)}

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        before = self.optimizer
        super().load_state_dict(state, source)
        self.optimizers = [self.optimizer if optimizer is before else optimizer for optimizer in self.optimizers]
        restore_attributes(self, state.get("attributes", {}))


class SRModel(BaseModel, ImageModel):
    """For networks of single images; calls ``init_training_settings`` when training."""

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        if self.is_train:
            self.init_training_settings()


class VideoBaseModel(BaseModel, VideoModel):
    """As ``SRModel`` for networks of windows and clips, (b, t, 3, h, w)."""

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        if self.is_train:
            self.init_training_settings()


class SRGANModel(SRModel):
    """``SRModel`` with a discriminator: a subclass with its own ``optimize_parameters`` must also train ``net_d``."""

    def init_training_settings(self) -> None:
        super().init_training_settings()
        if not self.steps_itself:  # vsr trains the discriminator
            return
        options, path = self.opt["train"], self.opt["path"]
        self.net_d = self.model_to_device(build_network(self.opt["network_d"]))
        if path["pretrain_network_d"]:
            self.load_network(self.net_d, path["pretrain_network_d"], path["strict_load_d"], path["param_key_d"])
        self.cri_gan = build_loss(options["gan_opt"]).to(self.device)
        self.net_d_iters, self.net_d_init_iters = options["net_d_iters"], options["net_d_init_iters"]
        arguments = dict(options["optim_d"])
        self.optimizer_d = self.get_optimizer(arguments.pop("type"), self.net_d.parameters(), **arguments)
        self.optimizers.append(self.optimizer_d)


def _skips(optimizer: torch.optim.Optimizer) -> bool:
    """Whether an optimiser skips its update when ``found_inf`` is set."""
    return isinstance(optimizer, Skipping) or bool(optimizer.defaults.get("fused"))
