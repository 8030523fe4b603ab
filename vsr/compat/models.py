"""BasicSR's model classes: a subclass with its own ``optimize_parameters`` trains in vsr's loop.

Start reading at ``BaseModel.train_step``. Without its own ``optimize_parameters`` a subclass uses vsr's training step.
"""

import inspect
import random
from collections import OrderedDict
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, cast

import numpy as np
import torch
from torch import Tensor, nn

from vsr.compat.losses import build_loss, in_two
from vsr.compat.optimizers import Optimizing
from vsr.compat.options import Opt
from vsr.compat.saved_attributes import bare, kept_attributes, restore_attributes
from vsr.compat.validation import Validating
from vsr.data.batch_augment import augment_batch
from vsr.losses import build
from vsr.models.algorithms import compile_arguments
from vsr.models.average import follow
from vsr.models.image import ImageModel
from vsr.models.parallel import parallel
from vsr.models.restoration import Batch
from vsr.models.video import VideoModel
from vsr.optim.optional import ScheduleFree
from vsr.processes import dist
from vsr.utils.seeds import derive_seed
from vsr.weights.load import build_network, fill, for_inference, read_weights

_COLUMNS = ("step", "lr", "time", "data_time", "memory", "samples", "keys", "val", "grad_norm")  # of log.jsonl


class BaseModel(Validating, Optimizing):
    """Builds the parts set by the options: the network, its losses, optimiser, average and metrics.

    ``net_g``, ``net_g_ema`` and ``optimizer_g`` are BasicSR's names for them; a subclass may replace them.

    Args:
        opt: The options, as vsr passes them to the registered class.
    """

    option_sections = ("extra",)

    def __init__(self, opt: Opt) -> None:
        if not isinstance(opt, Opt):
            raise TypeError(f"opt: expected the options that vsr passes to a model class, got {type(opt).__name__}.")
        self._feeds, self._averages = False, self.defines("model_ema")
        self._frozen: list[str] | None = None  # parameters that the class had frozen when the run was interrupted
        super().__init__(opt)
        self._own = {*vars(self), "_own", "_start", "_runners", "set_key"}  # attributes that are not the subclass's
        self._start = dict[str, Any]()  # attributes of the subclass after its constructor

    def _prepare_training(self) -> None:
        self._groups = False  # True: the subclass has set optimizer_g with its own parameter groups
        given, train = self.options, self.options.train
        assert train is not None
        if self.steps_itself:  # it has its own network_d, or none
            own = replace(train, losses={}, ema_decay=0 if self.independent else train.ema_decay)
            self.options = replace(given, network_d=None, train=own)
        super()._prepare_training()
        self.options = given
        if self.steps_itself:
            self.criteria = {k: build(v.as_option()).to(self.device) for k, v in train.losses.items() if k != "gan"}
            if train.compile:
                self.network_g.compile(**compile_arguments(train.compile))

    def built(self) -> None:
        """Refuse options that the subclass would ignore; called after its constructor.

        Raises:
            ValueError: there are such options.
        """
        self._start = {k: v for k, v in vars(self).items() if isinstance(v, int | float | str)}
        options, name = self.options.train, type(self).__name__
        if not self.trains or options is None:
            return
        for value in (*vars(self).values(), *self.optimizers):
            if isinstance(value, torch.optim.Optimizer):
                self._adopt(value)
        ways: dict[str, tuple[Any, Any, str]] = {}
        if self.steps_itself:
            ways["accumulate"] = (options.accumulate, 1, "It uses one batch per step")
            ways["precision"] = (options.precision, "float32", "Use torch.autocast in it")
            if "scaler" in inspect.signature(self.optimize_parameters).parameters:
                self.grad_scaler = torch.amp.GradScaler(enabled=self.device.type == "cuda")
        if self.sets_rates:
            ways["scale_iterations"] = (options.scale_iterations, False, "It builds its own schedulers")
        if self._groups and self.steps_itself:
            ways["lr_mul"] = (dict(options.lr_mul), {}, "It builds its own parameter groups")
            ways["on_divergence.parts"] = (list(options.on_divergence.parts), [], "It builds its own parameter groups")
        for key, (value, expected, why) in ways.items():
            if value != expected:
                raise ValueError(f"train.{key}: expected {expected} for the methods of {name}, got {value}. {why}.")
        if self.sets_rates:  # the schedulers are bound to this optimiser, and start from these rates
            self._groups, self._rates = True, [group["lr"] for group in self._all_groups()]

    # ---------------------------------------------------------------- methods that a subclass overrides

    def init_training_settings(self) -> None:
        """Set the losses as attributes, and build the optimisers."""
        self.ema_decay = self.opt["train"]["ema_decay"]
        self.cri_pix, self.cri_perceptual = self.criteria.get("pixel"), in_two(self.criteria.get("perceptual"))
        self.setup_optimizers()
        self.setup_schedulers()

    def setup_optimizers(self) -> None:
        """Use the optimiser from the options."""
        self.optimizers.append(self.optimizer)

    def optimize_parameters(self, current_iter: int) -> None:
        """Run one training step on ``lq`` and ``gt`` with the losses from the options."""
        if self.options.network_d is not None:
            raise ValueError("network_d: expected none, as BaseModel.optimize_parameters does not use it, got one.")
        self.optimizer_g.zero_grad()
        self.output = self.forward({"lq": self.lq})["restored"]
        terms = self.losses({"restored": self.output}, {"gt": self.gt}, current_iter)
        torch.stack(tuple(terms.values())).sum().backward()
        self.optimizer_g.step()
        self.log_dict: Mapping[str, Any] = self.reduce_loss_dict(terms)  # vsr updates the average after the step

    def get_current_log(self) -> Mapping[str, Any]:
        """Return the values to log for the last step."""
        return self.log_dict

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

    def get_bare_model(self, net: nn.Module) -> nn.Module:
        return cast(nn.Module, bare(net))

    def model_to_device(self, net: nn.Module) -> nn.Module:
        """Move a network to the device; networks other than net_g are wrapped in DistributedDataParallel."""
        net = net.to(self.device)
        if not self.trains or dist.world_size() == 1 or type(self.get_bare_model(net)) is type(self.network_g):
            return net
        return parallel(net, self.device, find_unused=self.options.find_unused_parameters)

    def load_network(self, net: nn.Module, load_path: str, strict: bool = True, param_key: str | None = None) -> None:
        """Load a network from a checkpoint; without ``param_key`` from params_ema, params or the whole file."""
        usual = param_key in (None, "params", "params_ema")  # if one is missing, the other is used
        weights = read_weights(load_path, None if usual else param_key, averaged=param_key != "params")
        fill(self.get_bare_model(net), weights, source=load_path, strict=strict)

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
        terms = self._own_step(batches, step) if self.steps_itself else super().train_step(batches, step)
        if self._visuals or len(self.options.datasets) == 1:  # not in a trial step, before the first validation
            self._report_unread()
        return terms

    def _own_step(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        self._set_rates(step)
        self._start_phase(step)
        if self._frozen is not None:  # only now: DistributedDataParallel must know the parameters that thaw later
            for name, parameter in self.network_g.named_parameters():
                parameter.requires_grad_(name not in self._frozen)
            self._frozen = None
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
            self._call(self.feed_train_data, batch)
            with self.benchmark.of(batch):
                self._call(self.optimize_parameters)
        finally:
            self._feeds = False
        logged = self.get_current_log()
        if taken := [name for name in logged if name in _COLUMNS]:
            raise ValueError(f"get_current_log: expected another name than '{taken[0]}', a column of log.jsonl.")
        return {name: self._number(value) for name, value in logged.items()}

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
        self._call(self.feed_train_data, data)
        return {**data, "lq": self.lq, **({"gt": self.gt} if "gt" in data else {})}

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check a sample unless the class's own methods decide what the network gets."""
        own = ("feed_train_data", "optimize_parameters") if train else ("test", "nondist_validation", "dist_validation")
        if not self.defines("feed_data", *own):
            video = isinstance(self, VideoModel)  # VideoBaseModel is also an ImageModel
            (super(ImageModel, self) if video else super()).check_sample(sample, where, train=train)  # type: ignore[attr-defined,misc]

    def load_pretrained(self, source: str) -> set[str]:
        """Load a checkpoint; one that does not fit is left to the class's own ``load_network``, which may rename."""
        try:
            return super().load_pretrained(source)
        except ValueError as error:
            if not self.defines("load_network"):
                raise
            path, load = self.opt["path"], self.own_classes[0].load_network  # type: ignore[attr-defined]
            try:
                for network in (network for network in (self.network_g, self.network_ema) if network is not None):
                    load(self, network, source, path["strict_load_g"], path["param_key_g"])
            except Exception:  # whatever it raises, vsr's message says more
                raise error from None
            return set(self.network_g.state_dict())

    def discriminator_weights(self) -> Mapping[str, Tensor] | None:
        network = bare(vars(self).get("net_d"))
        if not isinstance(network, nn.Module):
            return super().discriminator_weights()
        return {name: value.cpu() for name, value in network.state_dict().items()}

    def state_dict(self) -> dict[str, Any]:
        state = {**super().state_dict(), "attributes": kept_attributes(self, self._own, self._start)}
        if self.steps_itself and self.options.train and self.options.train.freeze is None:
            frozen = [name for name, parameter in self.network_g.named_parameters() if not parameter.requires_grad]
            state["frozen"] = frozen if self._frozen is None else self._frozen
        return state

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        before = self.optimizer
        super().load_state_dict(state, source)
        self.optimizers = [self.optimizer if optimizer is before else optimizer for optimizer in self.optimizers]
        restore_attributes(self, state.get("attributes", {}))
        self._frozen = state.get("frozen")


class SRModel(BaseModel, ImageModel):
    """For networks of single images; calls ``init_training_settings`` when training."""

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        if self.is_train:
            self.init_training_settings()


class SwinIRModel(SRModel):
    """Pads test images to multiples of network_g.window_size."""

    def test(self) -> None:
        (height, width), window, scale = self.lq.shape[-2:], self.opt["network_g"]["window_size"], self.opt["scale"]
        lq, self.lq = self.lq, nn.functional.pad(self.lq, (0, -width % window, 0, -height % window), "reflect")
        super().test()
        self.lq, self.output = lq, self.output[..., : height * scale, : width * scale]


class VideoBaseModel(SRModel, VideoModel):
    """As ``SRModel`` for networks of windows and clips, (b, t, 3, h, w)."""

    def nondist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        self.dist_validation(dataloader, current_iter, tb_logger, save_img)


class VideoRecurrentModel(VideoBaseModel):
    """``VideoBaseModel`` with the attributes of BasicSR's class; vsr applies train.fix_flow and train.flow_lr_mul."""

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        self.center_frame_only = opt["val"]["center_frame_only"]
        self.fix_flow_iter = opt["train"].get("fix_flow") if self.is_train else None


class SRGANModel(SRModel):
    """``SRModel`` with a discriminator: a subclass with its own ``optimize_parameters`` must also train ``net_d``."""

    def init_training_settings(self) -> None:
        options, path = self.opt["train"], self.opt["path"]
        if self.steps_itself:  # otherwise vsr trains the discriminator
            self.net_d = self.model_to_device(build_network(self.opt["network_d"]))
            if path["pretrain_network_d"]:
                self.load_network(self.net_d, path["pretrain_network_d"], path["strict_load_d"], path["param_key_d"])
            losses = (options.get(key) for key in ("gan_opt", "ldl_opt"))
            self.cri_gan, self.cri_ldl = (loss and build_loss(loss).to(self.device) for loss in losses)
            self.net_d_iters, self.net_d_init_iters = options["net_d_iters"], options["net_d_init_iters"]
        super().init_training_settings()
        if self.steps_itself and "optimizer_d" not in vars(self):  # the subclass sets up only that of net_g
            self._setup_optimizer_d()

    def setup_optimizers(self) -> None:
        super().setup_optimizers()
        if "net_d" in vars(self):
            self._setup_optimizer_d()

    def _setup_optimizer_d(self) -> None:
        arguments = dict(self.opt["train"]["optim_d"])
        self.optimizer_d = self.get_optimizer(arguments.pop("type"), self.net_d.parameters(), **arguments)
        self.optimizers.append(self.optimizer_d)
