"""BasicSR's names in one module, for code written for BasicSR: ``from vsr.compat.basicsr import ARCH_REGISTRY``.

They are vsr's own functions and classes with BasicSR's arguments; see docs/coming-from-basicsr.md. Networks of vsr
(RRDBNet, SpyNet ...) can be imported from here, too.
"""

import functools
import importlib
import inspect
import logging
import time
from collections.abc import Callable
from typing import Any, TypeVar

from vsr.archs.blocks import Upsample as Upsample
from vsr.compat.degradations import DiffJPEG as DiffJPEG
from vsr.compat.degradations import USMSharp as USMSharp
from vsr.compat.degradations import circular_lowpass_kernel as circular_lowpass_kernel
from vsr.compat.degradations import filter2D as filter2D
from vsr.compat.degradations import random_add_gaussian_noise as random_add_gaussian_noise
from vsr.compat.degradations import random_add_gaussian_noise_pt as random_add_gaussian_noise_pt
from vsr.compat.degradations import random_add_poisson_noise_pt as random_add_poisson_noise_pt
from vsr.compat.degradations import random_mixed_kernels as random_mixed_kernels
from vsr.compat.degradations import rgb_to_grayscale as rgb_to_grayscale
from vsr.compat.image_sets import PairedImageDataset as PairedImageDataset
from vsr.compat.image_sets import RealESRGANDataset as RealESRGANDataset
from vsr.compat.image_sets import SingleImageDataset as SingleImageDataset
from vsr.compat.image_sets import normalize as normalize
from vsr.compat.images import FileClient as FileClient
from vsr.compat.images import add_jpg_compression as add_jpg_compression
from vsr.compat.images import augment as augment
from vsr.compat.images import bgr2ycbcr as bgr2ycbcr
from vsr.compat.images import crop_border as crop_border
from vsr.compat.images import generate_frame_indices as generate_frame_indices
from vsr.compat.images import imfrombytes as imfrombytes
from vsr.compat.images import img2tensor as img2tensor
from vsr.compat.images import imwrite as imwrite
from vsr.compat.images import mod_crop as mod_crop
from vsr.compat.images import paired_paths_from_folder as paired_paths_from_folder
from vsr.compat.images import paired_paths_from_lmdb as paired_paths_from_lmdb
from vsr.compat.images import paired_paths_from_meta_info_file as paired_paths_from_meta_info_file
from vsr.compat.images import paired_random_crop as paired_random_crop
from vsr.compat.images import paths_from_folder as paths_from_folder
from vsr.compat.images import paths_from_lmdb as paths_from_lmdb
from vsr.compat.images import read_img_seq as read_img_seq
from vsr.compat.images import rgb2ycbcr as rgb2ycbcr
from vsr.compat.images import scandir as scandir
from vsr.compat.images import tensor2img as tensor2img
from vsr.compat.layers import ECB as ECB
from vsr.compat.layers import DCNv2Pack as DCNv2Pack
from vsr.compat.layers import DropPath as DropPath
from vsr.compat.layers import DynamicUpsamplingFilter as DynamicUpsamplingFilter
from vsr.compat.layers import ModulatedDeformConv as ModulatedDeformConv
from vsr.compat.layers import ResidualBlockNoBN as ResidualBlockNoBN
from vsr.compat.layers import SeqConv3x3 as SeqConv3x3
from vsr.compat.layers import VGGFeatureExtractor as VGGFeatureExtractor
from vsr.compat.layers import default_init_weights as default_init_weights
from vsr.compat.layers import deform_conv2d as deform_conv2d
from vsr.compat.layers import flow_warp as flow_warp
from vsr.compat.layers import make_layer as make_layer
from vsr.compat.layers import pixel_unshuffle as pixel_unshuffle
from vsr.compat.layers import resize_flow as resize_flow
from vsr.compat.layers import to_2tuple as to_2tuple
from vsr.compat.layers import trunc_normal_ as trunc_normal_
from vsr.compat.losses import build_loss as build_loss
from vsr.compat.losses import weight_reduce_loss as weight_reduce_loss
from vsr.compat.losses import weighted_loss as weighted_loss
from vsr.compat.metrics import calculate_metric as calculate_metric
from vsr.compat.models import BaseModel as BaseModel
from vsr.compat.models import SRGANModel as SRGANModel
from vsr.compat.models import SRModel as SRModel
from vsr.compat.models import SwinIRModel as SwinIRModel
from vsr.compat.models import VideoBaseModel as VideoBaseModel
from vsr.compat.models import VideoRecurrentModel as VideoRecurrentModel
from vsr.compat.optimizers import scheduler
from vsr.compat.registries import ARCH_REGISTRY as ARCH_REGISTRY
from vsr.compat.registries import DATASET_REGISTRY as DATASET_REGISTRY
from vsr.compat.registries import LOSS_REGISTRY as LOSS_REGISTRY
from vsr.compat.registries import METRIC_REGISTRY as METRIC_REGISTRY
from vsr.compat.registries import MODEL_REGISTRY as MODEL_REGISTRY
from vsr.metrics import functions
from vsr.ops.deform_conv import modulated_deform_conv2d
from vsr.processes import dist
from vsr.registry import LOSSES, NETWORKS, SCHEDULERS, parameters_of, suggest
from vsr.weights.build import build_network as build_network

F = TypeVar("F", bound=Callable[..., Any])

ModulatedDeformConvPack = DCNv2Pack
EDVRModel = VideoBaseModel
_reduction_modes = ["none", "mean", "sum"]

_SAME = {  # names that vsr has in these modules, with the same arguments
    name: f"vsr.{module}"
    for module, names in {
        "archs.basicvsr": "ConvResidualBlocks EDVRFeatureExtractor",
        "archs.basicvsrpp": "SecondOrderDeformableAlignment",
        "archs.edvr": "PCDAlignment PredeblurModule TSAFusion",
        "archs.rcan": "ChannelAttention RCAB ResidualGroup",
        "archs.rrdbnet": "RRDB ResidualDenseBlock",
        "losses.gan": "get_refined_artifact_map gradient_penalty_loss r1_penalty",
        "media.images": "ycbcr2bgr ycbcr2rgb",
        "metrics.functions": "calculate_niqe",
        "utils.resize": "imresize",
    }.items()
    for name in names.split()
}
_INSTEAD = {  # names of BasicSR that vsr replaces by something else
    "ESRGANModel": "it is SRGANModel with train.relativistic: true",
    **dict.fromkeys(("train_pipeline", "test_pipeline"), "run vsr train or vsr test with --basicsr"),
}


def get_root_logger(*_: Any, **__: Any) -> logging.Logger:
    """Return a logger whose lines go to the screen and to the run's train.log."""
    return logging.getLogger("vsr.basicsr")


def get_time_str() -> str:
    return time.strftime("%Y%m%d_%H%M%S")


def get_dist_info() -> tuple[int, int]:
    """Return the rank of this process and the number of processes."""
    return dist.rank(), dist.world_size()


def master_only(function: F) -> F:
    """Decorator: call ``function`` on rank 0 only; elsewhere it returns None."""

    @functools.wraps(function)
    def called(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs) if dist.is_main() else None

    return called  # type: ignore[return-value]


def calculate_psnr(img: Any, img2: Any, *args: Any, **kwargs: Any) -> float:
    """Return the PSNR of two BGR images; arguments as in ``vsr.metrics.functions``, and others are ignored."""
    return _measured(functions.calculate_psnr, img, img2, *args, **kwargs)


def calculate_ssim(img: Any, img2: Any, *args: Any, **kwargs: Any) -> float:
    """As ``calculate_psnr`` for SSIM; as in BasicSR it is NaN for images that are smaller than its window."""
    if img.shape == img2.shape and sorted(img.shape)[-2] < 11:
        get_root_logger().warning("calculate_ssim is NaN: an image of %s is smaller than its window", img.shape)
        return float("nan")
    return _measured(functions.calculate_ssim, img, img2, *args, **kwargs)


def _measured(function: Callable[..., float], img: Any, img2: Any, *args: Any, **kwargs: Any) -> float:
    assert img.shape == img2.shape, f"img2: expected the shape of img, {img.shape}, got {img2.shape}."  # as in BasicSR
    return function(img, img2, *args, **{k: v for k, v in kwargs.items() if k in parameters_of(function)})


modulated_deform_conv = modulated_deform_conv2d


def _positional(entry: Any) -> Any:
    """Return a subclass that also takes its keyword-only arguments by position; vsr keeps BasicSR's order."""
    names = list(inspect.signature(entry).parameters)
    if not inspect.isclass(entry):
        return entry

    def __init__(self: Any, *args: Any, **kwargs: Any) -> None:  # noqa: N807
        entry.__init__(self, **dict(zip(names[: len(args)], args, strict=True)), **kwargs)

    return type(entry.__name__, (entry,), {"__init__": __init__, "__module__": __name__, "__doc__": entry.__doc__})


def __getattr__(name: str) -> Any:
    """Import vsr's networks, blocks, losses and schedules lazily. For other names, the error names a replacement."""
    for table in (NETWORKS, LOSSES):
        if name in table.table or name in table.replaced:
            return globals().setdefault(name, _positional(table.replaced.get(name) or table.get(name)))
    if name in _SAME:
        return globals().setdefault(name, _positional(getattr(importlib.import_module(_SAME[name]), name)))
    if name in SCHEDULERS.table:
        return functools.partial(scheduler, name)
    if name.startswith("_"):
        raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
    instead = f" {_INSTEAD[name]}." if name in _INSTEAD else suggest(name, __dir__())
    raise ImportError(f"{name}: expected a name of BasicSR that vsr provides, got another one.{instead}")


def __dir__() -> list[str]:
    """Return the names of BasicSR that this module has."""
    helpers = (scheduler, parameters_of, suggest, modulated_deform_conv2d, LOSSES, NETWORKS, SCHEDULERS, F)
    ours = {name: value for name, value in globals().items() if name[0] != "_" and value not in helpers}
    here = [name for name, value in ours.items() if getattr(value, "__module__", "").startswith("vsr.")]
    tables = [name for table in (NETWORKS, LOSSES, SCHEDULERS) for name in (*table.table, *table.replaced)]
    return sorted({*here, *tables, *_SAME, "pixel_unshuffle", "modulated_deform_conv"})
