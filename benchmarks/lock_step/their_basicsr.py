"""Run basicsr/train.py of BasicSR, or of NAFNet's fork of it."""

import copy
import importlib
import sys
import types
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import torch
import yaml
from torch import Tensor, nn

from benchmarks.lock_step import recipes
from benchmarks.lock_step.follower import RUNS, Follower, patch
from benchmarks.lock_step.trace import DISCRIMINATOR, Weights, parameters_of

BGR_VIEWS = [2, 1, 0, 5, 4, 3]
LOSS_TERMS = ("l_pix", "l_g_pix", "l_g_percep", "l_g_gan")  # of network_g, in their logs


def follow_basicsr(follower: Follower) -> None:
    """Train with BasicSR: EDVR, BasicVSR or ESRGAN."""
    _allow_on_a_cpu(follower)
    from basicsr.archs import spynet_arch, vgg_arch
    from basicsr.models import base_model, sr_model, srgan_model
    from basicsr.utils.registry import MODEL_REGISTRY

    file = _options(follower)
    model_class = MODEL_REGISTRY.get(file["model_type"])
    _feed_and_record(follower, model_class)

    def build(original: Any, option: dict[str, Any]) -> nn.Module:
        prefix = DISCRIMINATOR if "Discriminator" in option["type"] else ""
        return follower.as_vsr_built_it(original(option), prefix)

    patch(sr_model, "build_network")(build)
    patch(srgan_model, "build_network")(build)
    patch(spynet_arch.BasicModule, "__init__")(recipes.narrow_spynet_level)
    patch(vgg_arch.vgg, "vgg19")(lambda _, pretrained: _narrow_vgg(vgg_arch.vgg))

    @patch(base_model.BaseModel, "_update_best_metric_result")
    def _(update: Any, model: Any, dataset: str, metric: str, value: float, step: int) -> None:
        follower.trace.psnr = float(value)
        update(model, dataset, metric, value, step)

    if "border" in follower.adopted:
        _take_border_of_cuda_kernel()
    if "floor" in follower.adopted:
        _take_floor_with_factor()
    _start(follower, file)


def follow_nafnet(follower: Follower) -> None:
    """Train with NAFNet's fork: NAFNet or NAFSSR."""
    _allow_on_a_cpu(follower)
    from basicsr.models import image_restoration_model as module
    from basicsr.models.archs import NAFSSR_arch

    _feed_and_record(follower, module.ImageRestorationModel)
    patch(module, "define_network")(lambda build, option: follower.as_vsr_built_it(build(option)))

    draws = iter(follower.draws())
    random = types.SimpleNamespace(rand=lambda: next(draws, 1.0))  # at the rate 0 they draw, and vsr does not
    NAFSSR_arch.np = types.SimpleNamespace(random=random)

    @patch(module.ImageRestorationModel, "_log_validation_metric_values")
    def _(log: Any, model: Any, step: int, dataset: str, board: Any, values: dict[str, float]) -> None:
        follower.trace.psnr = float(values["psnr"])
        log(model, step, dataset, board, values)

    _start(follower, _options(follower))


def _options(follower: Follower) -> dict[str, Any]:
    """Return the authors' option file, shrunk as vsr's recipe is, and with the folders that this names."""
    recipe = follower.recipe
    file = yaml.safe_load((follower.checkout / recipe.theirs).read_text(encoding="utf-8"))
    file["train"] = recipes.scaled(file["train"], file["train"]["total_iter"], follower.steps)
    recipes.changed(file, recipes.changes_of_both(recipe, follower.steps))
    recipes.changed(file, {"name": follower.name, "num_gpu": 0, "logger.use_tb_logger": False})
    file["val"]["metrics"] = {"psnr": file["val"]["metrics"]["psnr"]}

    our_sets = yaml.safe_load(Path(f"{follower.key}.yml").read_text(encoding="utf-8"))["datasets"]
    for key, section in file["datasets"].items():
        section["io_backend"] = {"type": "disk"}
        section["dataroot_gt"] = our_sets[key]["dataroot_gt"]
        section["dataroot_lq"] = our_sets[key]["dataroot_lq"]
        if "meta_info_file" in section:  # their lists of clips
            section["meta_info_file"] = str(follower.checkout / section["meta_info_file"])

    if recipe.after:  # vsr's checkpoint, since a second stage magnifies the rounding of the first
        file["path"]["pretrain_network_g"] = f"experiments/{recipe.after}/models/net_g_latest.pth"
    if "ema" in follower.adopted:
        file["path"]["param_key_g"] = "params_ema"
    return file


def _start(follower: Follower, file: dict[str, Any]) -> None:
    path = RUNS / f"{follower.name}.{follower.rank}.yml"
    path.write_text(yaml.safe_dump(file, sort_keys=False), encoding="utf-8")
    launcher = "pytorch" if follower.recipe.processes > 1 else "none"
    follower.run_script("basicsr/train.py", "-opt", str(path), "--launcher", launcher)


def _feed_and_record(follower: Follower, model_class: type) -> None:
    @patch(importlib.import_module("basicsr.data.prefetch_dataloader").CPUPrefetcher, "next")
    def _(*_: Any) -> dict[str, Tensor]:
        batch = follower.next_batch()
        if batch["lq"].shape[1] == len(BGR_VIEWS) and batch["lq"].dim() == 4:  # stereo pairs stay BGR in their code
            return {name: pairs[:, BGR_VIEWS] for name, pairs in batch.items()}
        return batch

    @patch(model_class, "feed_data")  # a copy, as on the way to a GPU: their validation then changes the original
    def _(feed: Any, model: Any, batch: dict[str, Any], **keywords: Any) -> None:
        feed(model, copy.deepcopy(batch), **keywords)

    @patch(model_class, "optimize_parameters")
    def _(optimize: Any, model: Any, *arguments: Any) -> None:
        def weights() -> Weights:
            return parameters_of(model.net_g) | parameters_of(getattr(model, "net_d", None), DISCRIMINATOR)

        follower.before_step(weights)
        optimize(model, *arguments)
        loss = sum(model.log_dict.get(term, 0) for term in LOSS_TERMS)
        follower.trace.add_step(loss, weights, follower.steps)
        if len(follower.trace.losses) == follower.steps:
            follower.trace.ema = parameters_of(getattr(model, "net_g_ema", None))


def _narrow_vgg(vgg: Any) -> nn.Module:
    """Return torchvision's VGG-19 with fewer channels, and with the random weights that vsr's loss has loaded."""
    layers: list[int | str] = []
    for channels, count in zip(recipes.VGG_CHANNELS, (2, 2, 4, 4, 4), strict=True):
        layers += [*[channels] * count, "M"]
    network = nn.ModuleDict({"features": vgg.make_layers(layers)})
    network.load_state_dict(torch.load(recipes.VGG, weights_only=True))
    return network


def _allow_on_a_cpu(follower: Follower) -> None:
    """Let code for GPUs and older libraries run here. Nothing in this function changes what it computes."""
    version = types.ModuleType("basicsr.version")  # their setup.py writes it
    vars(version).update(__version__="0", __gitsha__="0")
    sys.modules[version.__name__] = version
    sys.modules["requests"] = types.ModuleType("requests")  # it only downloads
    torch.cuda.current_device = lambda: 0

    @patch(torch, "zeros")
    def _(zeros: Any, *size: Any, device: Any = None, **keywords: Any) -> Tensor:
        return zeros(*size, **keywords)

    @patch(cv2, "cvtColor")  # it takes no float64
    def _(convert: Any, picture: np.ndarray, code: int) -> np.ndarray:
        return picture[..., ::-1].copy() if code == cv2.COLOR_RGB2BGR else convert(picture, code)

    @patch(nn.parallel.DistributedDataParallel, "__init__")
    def _(init: Any, *arguments: Any, device_ids: Any, **keywords: Any) -> None:
        init(*arguments, **keywords)

    @patch(torch.utils.data.DataLoader, "__init__")
    def _(init: Any, *arguments: Any, persistent_workers: bool = False, **keywords: Any) -> None:
        init(*arguments, **keywords)

    # NAFNet's validation needs a group even for one process. With this one, their own start has nothing left to do.
    processes = follower.recipe.processes
    store = torch.distributed.FileStore(str(RUNS / f"{follower.name}.store"), processes)
    torch.distributed.init_process_group("gloo", store=store, rank=follower.rank, world_size=processes)
    importlib.import_module("basicsr.utils.dist_util")._init_dist_pytorch = lambda *_, **__: None


# ---------------------------------------------------------------- vsr's choices


def _take_border_of_cuda_kernel() -> None:
    import torchvision

    @patch(torchvision.ops, "deform_conv2d")
    def _(convolve: Any, x: Tensor, offset: Tensor, *arguments: Any) -> Tensor:
        *others, mask = arguments
        batch, _, height, width = offset.shape
        moved = offset.detach().view(batch, -1, 3, 3, 2, height, width)
        taps = torch.arange(-1, 2)
        rows = moved[..., 0, :, :] + taps.view(3, 1, 1, 1) + torch.arange(height).view(height, 1)
        columns = moved[..., 1, :, :] + taps.view(3, 1, 1) + torch.arange(width)
        is_inside = (rows > -1) & (columns > -1)
        return convolve(x, offset, *others, mask * is_inside.view_as(mask))


def _take_floor_with_factor() -> None:
    from basicsr.models.lr_scheduler import CosineAnnealingRestartLR

    @patch(CosineAnnealingRestartLR, "get_lr")
    def _(rates_of: Any, schedule: Any) -> list[float]:
        rate = rates_of(schedule)[0]
        return [rate * base / schedule.base_lrs[0] for base in schedule.base_lrs]
