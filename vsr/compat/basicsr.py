"""BasicSR's names in one module, for code written for BasicSR: ``from vsr.compat.basicsr import ARCH_REGISTRY``.

They are vsr's own functions and classes with BasicSR's arguments; see docs/coming-from-basicsr.md. Networks of vsr
(RRDBNet, SpyNet ...) can be imported from here, too.
"""

import functools
import logging
from collections.abc import Callable
from typing import Any, TypeVar

from vsr.archs.blocks import Upsample as Upsample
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
from vsr.compat.layers import DCNv2Pack as DCNv2Pack
from vsr.compat.layers import ResidualBlockNoBN as ResidualBlockNoBN
from vsr.compat.layers import default_init_weights as default_init_weights
from vsr.compat.layers import flow_warp as flow_warp
from vsr.compat.layers import make_layer as make_layer
from vsr.compat.layers import pixel_unshuffle as pixel_unshuffle
from vsr.compat.layers import resize_flow as resize_flow
from vsr.compat.layers import to_2tuple as to_2tuple
from vsr.compat.layers import trunc_normal_ as trunc_normal_
from vsr.compat.losses import build_loss as build_loss
from vsr.compat.models import BaseModel as BaseModel
from vsr.compat.models import SRGANModel as SRGANModel
from vsr.compat.models import SRModel as SRModel
from vsr.compat.models import VideoBaseModel as VideoBaseModel
from vsr.compat.registries import ARCH_REGISTRY as ARCH_REGISTRY
from vsr.compat.registries import DATASET_REGISTRY as DATASET_REGISTRY
from vsr.compat.registries import LOSS_REGISTRY as LOSS_REGISTRY
from vsr.compat.registries import METRIC_REGISTRY as METRIC_REGISTRY
from vsr.compat.registries import MODEL_REGISTRY as MODEL_REGISTRY
from vsr.compat.registries import calculate_metric as calculate_metric
from vsr.models.weights.load import build_network as build_network
from vsr.processes import dist
from vsr.registry import LOSSES, NETWORKS, suggest

F = TypeVar("F", bound=Callable[..., Any])

_INSTEAD = {  # names of BasicSR that vsr replaces by something else
    **dict.fromkeys(
        ("USMSharp", "DiffJPEG", "filter2D", "random_add_gaussian_noise_pt", "random_add_poisson_noise_pt"),
        "train.batch_augment has Degrade, which degrades batches on the device (docs/degradations.md)",
    ),
    **dict.fromkeys(
        ("circular_lowpass_kernel", "random_mixed_kernels"),
        "datasets.train.degradations has RandomBlur and SincFilter (docs/degradations.md)",
    ),
    "ESRGANModel": "it is SRGANModel with train.relativistic: true",
    **dict.fromkeys(("VideoRecurrentModel", "EDVRModel"), "it is VideoBaseModel with train.freeze and train.lr_mul"),
    "imresize": "datasets.train.degradations has Resize",
}


def get_root_logger(*_: Any, **__: Any) -> logging.Logger:
    """Return a logger whose lines go to the screen and to the run's train.log."""
    return logging.getLogger("vsr.basicsr")


def get_dist_info() -> tuple[int, int]:
    """Return the rank of this process and the number of processes."""
    return dist.rank(), dist.world_size()


def master_only(function: F) -> F:
    """Decorator: call ``function`` on rank 0 only; elsewhere it returns None."""

    @functools.wraps(function)
    def called(*args: Any, **kwargs: Any) -> Any:
        return function(*args, **kwargs) if dist.is_main() else None

    return called  # type: ignore[return-value]


def __getattr__(name: str) -> Any:
    """Import vsr's networks and losses; for other names say what replaces them."""
    for table in (NETWORKS, LOSSES):
        if name in table.table:
            return table.get(name)
    if name.startswith("_"):
        raise AttributeError(f"module '{__name__}' has no attribute '{name}'")
    instead = (
        f" {_INSTEAD[name]}." if name in _INSTEAD else suggest(name, [n for n in globals() if not n.startswith("_")])
    )
    raise ImportError(f"{name}: expected a name of BasicSR that vsr provides, got another one.{instead}")
