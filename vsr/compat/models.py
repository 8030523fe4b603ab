"""BasicSR's model classes, for classes that inherit from them. ``vsr.compat.adapter`` runs these in vsr's loop.

They are plain objects with BasicSR's attributes, which a subclass may set and replace as it likes. For their losses
and for inference with tiles they call ``opt.host``, the adapter.
"""

import copy
import math
import os
from collections import OrderedDict, defaultdict
from collections.abc import Iterable, Mapping
from pathlib import Path
from statistics import fmean
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.compat.images import imwrite
from vsr.compat.losses import build_loss
from vsr.compat.metrics import calculate_metric, metric_data
from vsr.compat.optimizers import scheduler
from vsr.compat.options import Opt
from vsr.compat.saved_attributes import bare
from vsr.data.sample import to_float
from vsr.interfaces import outputs_of
from vsr.models.step.average import update_ema
from vsr.models.step.parallel import parallel
from vsr.optim import build_optimizer
from vsr.processes import dist
from vsr.registry import OPTIMIZERS
from vsr.runs.weights.load import read_weights
from vsr.utils.files import atomic_write
from vsr.weights.build import build_network
from vsr.weights.fill import fill


class Methods:
    """The methods of ``BaseModel``. A class from a copy of BasicSR also inherits these, for any method it lacks."""

    opt: Opt
    device: torch.device
    is_train: bool
    net_g: nn.Module
    net_g_ema: nn.Module
    optimizers: list[Optimizer]
    schedulers: list[Any]

    # ---------------------------------------------------------------- networks

    def get_bare_model(self, net: nn.Module) -> nn.Module:
        network: nn.Module = bare(net)
        return network

    def model_to_device(self, net: nn.Module) -> nn.Module:
        """Move a network to the device; with several processes, wrap one that trains in DistributedDataParallel."""
        net = bare(net).to(self.device)
        trains = self.opt["is_train"] and any(parameter.requires_grad for parameter in net.parameters())
        if not trains or dist.world_size() == 1:
            return net
        return parallel(net, self.device, find_unused=self.opt["find_unused_parameters"])

    def print_network(self, *_: Any, **__: Any) -> None:
        """Do nothing: vsr logs the network at the start of a run."""

    def load_network(self, net: nn.Module, load_path: str, strict: bool = True, param_key: str | None = None) -> None:
        """Load a network from a checkpoint; without ``param_key`` from params_ema, params or the whole file."""
        usual = param_key in (None, "params", "params_ema")  # if one is missing, the other is used
        paths = self.opt.get("path") or {}
        # Convert from BGR only on request, because a fork's data have the same channel order as its checkpoints.
        is_bgr = bool(paths.get("bgr_g"))
        weights = read_weights(
            load_path, None if usual else param_key, averaged=param_key != "params", foreign_bgr=is_bgr
        )
        fill(bare(net), weights, source=load_path, strict=strict)

    def save_network(self, net: Any, net_label: str, current_iter: int | str, param_key: Any = "params") -> None:
        """Write a network, or a list of them with a list of keys, to ``models/<net_label>_<current_iter>.pth``."""
        if not dist.is_main():
            return
        if not isinstance(net, list):
            net, param_key = [net], [param_key]
        content = {key: bare(network).state_dict() for network, key in zip(net, param_key, strict=True)}
        step = "latest" if current_iter == -1 else current_iter
        with atomic_write(self.opt.beside_best(Path(self.opt["path"]["models"], f"{net_label}_{step}.pth"))) as file:
            torch.save(content, file)

    def save(self, epoch: int, current_iter: int | str) -> None:
        """Write net_g, for a validation that keeps its best weights. vsr does not call this."""
        networks = {"params": self.net_g, "params_ema": getattr(self, "net_g_ema", None)}
        keys = [key for key, network in networks.items() if network is not None]
        self.save_network([networks[key] for key in keys], "net_g", current_iter, keys)

    def save_training_state(self, *_: Any, **__: Any) -> None:
        """Do nothing: the file would replace vsr's state of this step."""

    def model_ema(self, decay: float = 0.999) -> None:
        """Update net_g_ema from net_g, unless the step was skipped."""
        host = self.opt.host
        host.averages_itself = True
        if hasattr(self, "net_g_ema"):
            update_ema(self.net_g_ema, bare(self.net_g), (1 - decay) * (1 - host.skipped))

    # ---------------------------------------------------------------- training

    def init_training_settings(self) -> None:
        """Set up the EMA network and the losses, and build the optimisers and schedulers."""
        train, path = self.opt["train"], self.opt["path"]
        self.ema_decay = train["ema_decay"]
        if self.ema_decay > 0:
            self.net_g_ema = copy.deepcopy(bare(self.net_g)).requires_grad_(False).eval()
            if path["pretrain_network_g"]:
                self.load_network(self.net_g_ema, path["pretrain_network_g"], path["strict_load_g"], "params_ema")
        self.cri_pix = self._loss("pixel_opt")
        self.cri_perceptual = self._loss("perceptual_opt")
        self.setup_optimizers()
        self.setup_schedulers()

    def _loss(self, key: str) -> nn.Module | None:
        option = self.opt["train"].get(key)
        return build_loss(option).to(self.device) if option else None

    def setup_optimizers(self) -> None:
        """Build the optimiser of net_g, with the factors of train.lr_mul."""
        train = self.opt["train"]
        self.optimizer_g = build_optimizer(train["optim_g"], bare(self.net_g).named_parameters(), train["lr_mul"])
        self.optimizers.append(self.optimizer_g)
        self.opt.host.default_optimizer = self.optimizer_g

    def get_optimizer(self, optim_type: str, params: Iterable[Any], lr: float, **kwargs: Any) -> Optimizer:
        """Build one of vsr's optimisers for parameters, or for groups of them."""
        groups = list(params)
        if not groups or not isinstance(groups[0], dict):
            groups = [{"params": groups}]
        optimizer: Optimizer = OPTIMIZERS.build({"type": optim_type, "lr": lr, **kwargs}, params=groups)
        return optimizer

    def setup_schedulers(self) -> None:
        """Add train.scheduler for each optimiser."""
        option = dict(self.opt["train"].get("scheduler") or {})
        if option:
            name = option.pop("type")
            self.schedulers += [scheduler(name, optimizer, **option) for optimizer in self.optimizers]

    def update_learning_rate(self, current_iter: int, warmup_iter: int = -1) -> None:
        """Advance ``schedulers`` to a step; until ``warmup_iter`` the rates rise linearly instead."""
        if current_iter > 1:
            for each in self.schedulers:
                each.step()
        warms_up = current_iter < warmup_iter
        if warms_up or (current_iter == warmup_iter and not self.schedulers):
            for group in (group for optimizer in self.optimizers for group in optimizer.param_groups):
                group["lr"] = group["initial_lr"] / warmup_iter * current_iter

    def get_current_learning_rate(self) -> list[float]:
        return [group["lr"] for group in self.optimizers[0].param_groups]

    def feed_data(self, data: Mapping[str, Any]) -> None:
        """Set ``lq`` and ``gt`` from a batch."""
        self.lq: Tensor = to_float(data["lq"].to(self.device))
        if "gt" in data:
            self.gt: Tensor = to_float(data["gt"].to(self.device))

    def optimize_parameters(self, current_iter: int) -> None:
        """Run one training step on ``lq`` and ``gt`` with the losses from the options."""
        if self.opt.options.network_d is not None:
            raise ValueError("network_d: expected none, as BaseModel.optimize_parameters does not use it, got one.")
        host = self.opt.host
        self.optimizer_g.zero_grad()
        outputs = outputs_of(self.net_g(self.lq, **host.fed_extra_inputs()))
        self.output: Tensor = outputs["restored"]
        entries = host.fed if isinstance(host.fed, Mapping) else {}
        terms = host.losses(outputs, {**entries, "lq": self.lq, "gt": self.gt}, current_iter)
        torch.stack(tuple(terms.values())).sum().backward()
        self.optimizer_g.step()
        self.log_dict: Mapping[str, Any] = self.reduce_loss_dict(terms)
        self.model_ema(self.opt["train"]["ema_decay"])

    def reduce_loss_dict(self, loss_dict: Mapping[str, Any]) -> OrderedDict[str, Tensor]:
        """Return the terms for ``log_dict``, still on the device: the log averages them over processes later."""
        return OrderedDict((name, as_scalar(value, self.device)) for name, value in loss_dict.items())

    def get_current_log(self) -> Mapping[str, Any]:
        """Return the values to log for the last step."""
        return self.log_dict

    # ---------------------------------------------------------------- validation

    def test(self) -> None:
        """Restore ``lq`` with the averaged weights; tiles and self-ensemble follow the options."""
        self.output = self.opt.host.run_network(self.lq)

    def test_selfensemble(self) -> None:
        self.output = self.opt.host.run_network(self.lq, self_ensemble=True)

    def get_current_visuals(self) -> Mapping[str, Tensor]:
        """Return the images from the last ``test``; 'result' is measured and saved."""
        images = {"lq": self.lq, "result": self.output, "gt": getattr(self, "gt", None)}
        return OrderedDict((name, image.detach().cpu()) for name, image in images.items() if image is not None)

    def validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool = False) -> None:
        if self.opt["dist"]:
            self.dist_validation(dataloader, current_iter, tb_logger, save_img)
        else:
            self.nondist_validation(dataloader, current_iter, tb_logger, save_img)

    def dist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        if dist.is_main():
            self.nondist_validation(dataloader, current_iter, tb_logger, save_img)

    def nondist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        """Compute the metrics of a set. Only a subclass's validation calls this; otherwise vsr's validation runs."""
        self._measure_set(dataloader, current_iter, tb_logger, save_img)

    def _measure_set(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        set_name = dataloader.dataset.opt["name"]
        metrics = self.opt["val"]["metrics"] or {}
        values: dict[str, dict[str, list[float]]] = {name: defaultdict(list) for name in metrics}  # by clip
        for data in dataloader:
            self.feed_data(data)
            self.test()
            clip = data["folder"][0] if "folder" in data else ""
            frames = metric_data(self.get_current_visuals())
            for number, images in enumerate(frames):
                for name, option in metrics.items():
                    values[name][clip].append(calculate_metric(images, option))
                if save_img:
                    key = dataloader.key if len(frames) == 1 else f"{dataloader.key}/{number:08d}"
                    imwrite(images["img"], self._picture_file(set_name, key, current_iter))
        self.metric_results = {name: fmean(map(fmean, clips.values())) for name, clips in values.items()}
        self._initialize_best_metric_results(set_name)
        for name, value in self.metric_results.items():
            self._update_best_metric_result(set_name, name, value, current_iter)
        self._log_validation_metric_values(current_iter, set_name, tb_logger)

    def _picture_file(self, set_name: str, key: str, current_iter: int) -> str:
        step = str(current_iter) if self.opt["is_train"] else ""
        suffix = self.opt["val"]["suffix"]
        name = f"{key}_{suffix}.png" if suffix else f"{key}.png"
        return os.path.join(self.opt["path"]["visualization"], set_name, step, name)

    def _initialize_best_metric_results(self, dataset_name: str) -> None:
        self.best_metric_results: dict[str, dict[str, Any]] = getattr(self, "best_metric_results", {})
        bests = self.best_metric_results.setdefault(dataset_name, {})
        for name, option in (self.opt["val"]["metrics"] or {}).items():
            better = option.get("better", "higher")
            bests.setdefault(name, {"better": better, "val": -math.inf if better == "higher" else math.inf, "iter": -1})

    def _update_best_metric_result(self, dataset_name: str, metric: str, val: float, current_iter: int) -> None:
        best = self.best_metric_results[dataset_name][metric]
        choose = max if best["better"] == "higher" else min
        if choose(val, best["val"]) == val:
            best.update(val=val, iter=current_iter)

    def _log_validation_metric_values(self, current_iter: int, dataset_name: str, tb_logger: Any) -> None:
        """Report the totals in ``metric_results``: numbers by metric, or tables (frames, metrics) by clip."""
        totals: Mapping[str, Any] = self.metric_results
        if any(isinstance(value, Tensor) and value.dim() == 2 for value in totals.values()):
            means = torch.stack([table.mean(0) for table in totals.values()]).mean(0)
            totals = dict(zip(self.opt["val"]["metrics"], means.tolist(), strict=True))
        for name, value in totals.items() if tb_logger else ():
            tb_logger.add_scalar(f"metrics/{dataset_name}/{name}", value, current_iter)


def as_scalar(value: Any, device: torch.device) -> Tensor:
    """Convert a logged value to a scalar tensor on the device. Some forks log an AverageMeter."""
    value = getattr(value, "avg", value)
    return torch.as_tensor(value, dtype=torch.float32, device=device).detach().mean()


class BaseModel(Methods):
    """The base of model classes that build their networks themselves.

    Args:
        opt: The options, as vsr passes them to the registered class.
    """

    def __init__(self, opt: Opt) -> None:
        if not isinstance(opt, Opt):
            raise TypeError(f"opt: expected the options that vsr passes to a model class, got {type(opt).__name__}.")
        self.opt = opt
        self.device = opt.device
        self.is_train = opt["is_train"]
        self.optimizers = []
        self.schedulers = []


class SRModel(BaseModel):
    """For networks of single images: builds and loads net_g, and calls ``init_training_settings`` when training."""

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        self.net_g = self.model_to_device(build_network(opt["network_g"]))
        self._load_pretrained(self.net_g, "g")
        if self.is_train:
            self.init_training_settings()

    def _load_pretrained(self, network: nn.Module, letter: str) -> None:
        path = self.opt["path"]
        if source := path[f"pretrain_network_{letter}"]:
            self.load_network(network, source, path[f"strict_load_{letter}"], path[f"param_key_{letter}"])


class SwinIRModel(SRModel):
    """Pads test images to multiples of network_g.window_size."""

    def test(self) -> None:
        window = self.opt["network_g"]["window_size"]
        scale = self.opt["scale"]
        height, width = self.lq.shape[-2:]
        padded = nn.functional.pad(self.lq, (0, -width % window, 0, -height % window), "reflect")
        self.output = self.opt.host.run_network(padded)[..., : height * scale, : width * scale]


class VideoBaseModel(SRModel):
    """As ``SRModel`` for networks of windows and clips, (b, t, 3, h, w)."""

    def dist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        if dist.is_main():
            self._measure_set(dataloader, current_iter, tb_logger, save_img)

    def nondist_validation(self, dataloader: Any, current_iter: int, tb_logger: Any, save_img: bool) -> None:
        self.dist_validation(dataloader, current_iter, tb_logger, save_img)


class VideoRecurrentModel(VideoBaseModel):
    """``VideoBaseModel`` with the attributes of BasicSR's class; vsr applies train.fix_flow and train.flow_lr_mul."""

    center_frame_only = False  # for subclasses that skip this constructor

    def __init__(self, opt: Opt) -> None:
        super().__init__(opt)
        self.center_frame_only = opt["val"]["center_frame_only"]
        self.fix_flow_iter = opt["train"].get("fix_flow") if self.is_train else None


class SRGANModel(SRModel):
    """``SRModel`` with a discriminator: a subclass with its own ``optimize_parameters`` must also train ``net_d``."""

    def init_training_settings(self) -> None:
        if not self.opt.host.steps_itself:  # vsr trains the discriminator
            super().init_training_settings()
            return
        train = self.opt["train"]
        self.net_d = self.model_to_device(build_network(self.opt["network_d"]))
        self._load_pretrained(self.net_d, "d")
        self.cri_gan = self._loss("gan_opt")
        self.cri_ldl = self._loss("ldl_opt")
        self.net_d_iters = train["net_d_iters"]
        self.net_d_init_iters = train["net_d_init_iters"]
        super().init_training_settings()

    def setup_optimizers(self) -> None:
        super().setup_optimizers()
        self._setup_optimizer_d()

    def setup_schedulers(self) -> None:
        self._setup_optimizer_d()  # a subclass may have set up only the optimiser of net_g
        super().setup_schedulers()

    def _setup_optimizer_d(self) -> None:
        if hasattr(self, "net_d") and not hasattr(self, "optimizer_d"):
            arguments = dict(self.opt["train"]["optim_d"])
            self.optimizer_d = self.get_optimizer(arguments.pop("type"), self.net_d.parameters(), **arguments)
            self.optimizers.append(self.optimizer_d)
