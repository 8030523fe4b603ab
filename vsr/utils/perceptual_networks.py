"""Perceptual distance networks of torchmetrics (LPIPS, DISTS), for metrics and losses."""

from collections.abc import Callable
from functools import partial
from importlib.metadata import version
from pathlib import Path
from typing import Any, Literal

import torch
from torch import Tensor

from vsr.utils.download import InterruptedTransferError, digest_in, fetch_once
from vsr.utils.optional import require, require_torchvision

Judge = Literal["alex", "vgg", "squeeze", "dists"]

TORCHMETRICS = "torchmetrics>=1.8"
# torchvision's files of networks trained on ImageNet; the digits in their names are the start of their SHA-256
_BACKBONES = {
    "alex": "alexnet-owt-7be5be79.pth",
    "vgg": "vgg16-397923af.pth",
    "squeeze": "squeezenet1_1-b8a52dc0.pth",
    "dists": "vgg16-397923af.pth",
}


def perceptual_judge(kind: Judge, wanted_by: str) -> tuple[Any, Callable[[Tensor, Tensor], Tensor]]:
    """Build LPIPS with one of three networks, or DISTS.

    Args:
        kind: Network of LPIPS, or 'dists'.
        wanted_by: Name of the metric or loss for error messages.

    Returns:
        The frozen module, and a function that maps two images (b, 3, h, w) in [0, 1] to b distances.

    Raises:
        ImportError: torchmetrics or torchvision is missing, or torchvision does not match torch.
        OSError: The weights could not be downloaded.
    """
    require_torchvision(wanted_by)  # first, because torchmetrics cannot be imported with a broken one
    name = "functional.image.dists" if kind == "dists" else "image.lpip"
    library = require(f"torchmetrics.{name}", wanted_by, TORCHMETRICS)
    fetch_backbone(_BACKBONES[kind], wanted_by)
    if kind == "dists":  # its metric class would rebuild the network for each pair of images
        module = library.DISTSNetwork().eval().requires_grad_(False)
        return module, partial(module, require_grad=True)
    module = library.LearnedPerceptualImagePatchSimilarity(net_type=kind).net
    return module, partial(module, normalize=True)


def fetch_backbone(file: str, wanted_by: str) -> None:
    """Download weights of torchvision once, into torchvision's own cache: $TORCH_HOME/hub/checkpoints."""
    folder = Path(torch.hub.get_dir()) / "checkpoints"
    try:
        fetch_once(f"https://download.pytorch.org/models/{file}", digest_in(file), folder=folder)
    except InterruptedTransferError as error:
        raise InterruptedTransferError(f"{wanted_by}: {error}") from error


def named(name: str) -> str:
    """Return the name of a measure with its implementation: 'LPIPS (torchmetrics 1.9.0)'."""
    return f"{name} (torchmetrics {version('torchmetrics')})"
