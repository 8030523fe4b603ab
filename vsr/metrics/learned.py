"""Metrics from torchmetrics (Apache-2.0): LPIPS, DISTS, MS-SSIM, CLIP-IQA and FID."""

from collections.abc import Callable
from pathlib import Path
from typing import Any, Literal

import torch
from torch import Tensor

from vsr.metrics.on_device import DeviceMetric, having_float64
from vsr.processes import dist
from vsr.registry import METRICS
from vsr.utils.download import InterruptedTransferError, fetch_once, one_at_a_time
from vsr.utils.old_checkpoints import load_safely
from vsr.utils.optional import require, require_torchvision
from vsr.utils.perceptual_networks import TORCHMETRICS, named, perceptual_judge

_INCEPTION = (
    "https://github.com/toshas/torch-fidelity/releases/download/v0.2.0/weights-inception-2015-12-05-6726825d.pth"
)


class Judged(DeviceMetric):
    """A metric that wraps a function of images (1, 3, h, w) in [0, 1].

    Args:
        compare: The function; of (restored, target), or of restored alone.
        settings: The arguments of DeviceMetric.
    """

    def __init__(self, compare: Callable[..., Tensor], **settings: Any) -> None:
        super().__init__(**settings)
        self._compare = compare

    def judge(self, *images: Tensor) -> Tensor:
        if not self.bands:
            images = tuple(image.expand(-1, 3, -1, -1) for image in images)
        return self._compare(*images).squeeze()


@METRICS.register
def calculate_lpips(
    *, net: Literal["alex", "vgg", "squeeze"] = "alex", crop_border: int = 0, device: str = "cpu"
) -> Judged:
    """LPIPS of RGB (Zhang et al., CVPR 2018); lower is better. Needs torchmetrics and torchvision.

    Args:
        net: Network that computes the features: alex (AlexNet), vgg (VGG-16) or squeeze (SqueezeNet). Most published
            results use AlexNet.
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    module, compare = perceptual_judge(net, "calculate_lpips")
    module.to(device)
    names = {"alex": "AlexNet", "vgg": "VGG-16", "squeeze": "SqueezeNet"}
    return Judged(
        compare, definition=f"{named('LPIPS')}, {names[net]}, RGB", needs_gt=True, higher_is_better=False,
        crop_border=crop_border, device=device, min_side=32,
    )  # fmt: skip


@METRICS.register
def calculate_dists(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """DISTS of RGB (Ding et al., TPAMI 2020); lower is better. Needs torchmetrics and torchvision.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    module, compare = perceptual_judge("dists", "calculate_dists")
    module.to(device)
    return Judged(
        compare, definition=f"{named('DISTS')}, RGB", needs_gt=True, higher_is_better=False,
        crop_border=crop_border, device=device, min_side=16,
    )  # fmt: skip


@METRICS.register
def calculate_ms_ssim(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """Multi-scale SSIM (MS-SSIM) of RGB images, at five scales (Wang et al., 2003). Each side of an image needs at
    least 176 pixels. Needs torchmetrics.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    library = require("torchmetrics.functional.image.ssim", "calculate_ms_ssim", TORCHMETRICS)

    def compare(restored: Tensor, target: Tensor) -> Tensor:
        value: Tensor = library.multiscale_structural_similarity_index_measure(restored, target, data_range=1.0)
        return value

    return Judged(
        compare, definition=f"{named('MS-SSIM')}, RGB", needs_gt=True, higher_is_better=True,
        crop_border=crop_border, device=device, min_side=176,
    )  # fmt: skip


@METRICS.register
def calculate_clip_iqa(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """CLIP-IQA of the restored image (no reference), 0 to 1. Needs torchmetrics, torchvision, piq and transformers.

    Source: Wang et al., AAAI 2023.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    name = "calculate_clip_iqa"
    require_torchvision(name)
    for package in ("piq", "transformers"):
        require(package, name, package)
    library = require("torchmetrics.multimodal.clip_iqa", name, TORCHMETRICS)
    with one_at_a_time("clip_iqa"):
        try:
            metric = library.CLIPImageQualityAssessment()
        except OSError as error:  # from the downloads by piq and transformers
            raise OSError(
                f"{name}: its weights could not be downloaded or read. {error}. Check the connection, and try again"
            ) from error
    metric = metric.to(device)

    def judge(restored: Tensor) -> Tensor:
        metric.reset()
        value: Tensor = metric(restored)
        return value

    return Judged(
        judge, definition=f"{named('CLIP-IQA')}, RGB", needs_gt=False, higher_is_better=True,
        crop_border=crop_border, device=device,
    )  # fmt: skip


class FID(Judged):
    """Distance between the features of all restored images of a set and those of their ground truth.

    Args:
        metric: FrechetInceptionDistance of torchmetrics.
        settings: The arguments of Judged.
    """

    def __init__(self, metric: Any, **settings: Any) -> None:
        super().__init__(self._take, **settings)
        self._metric, self._count = metric, 0

    def _take(self, restored: Tensor, target: Tensor) -> Tensor:
        for images, real in ((restored, False), (target, True)):
            self._metric.update((255 * images).round().byte(), real=real)
        self._count += 1
        return restored.new_tensor(torch.nan)  # a single image has no value

    def total(self) -> float | None:
        """Return the value for the images since the last call, on all processes; NaN for a single image."""
        count, self._count = sum(dist.gather_json(self._count)), 0
        value = float(self._metric.compute()) if count > 1 else torch.nan  # torchmetrics gathers all processes
        self._metric.reset()
        return value if count else None


@METRICS.register
def calculate_fid(*, weights: str | None = None, crop_border: int = 0, device: str = "cpu") -> FID:
    """FID between all restored images of a set and their ground truth; lower is better. Needs torchmetrics, torchvision
    and torch-fidelity.

    With fewer than a few thousand images, the value is comparable only between such sets. Each image is resized to
    299 x 299. Source: Heusel et al., NeurIPS 2017.

    Args:
        weights: File with the weights of torch-fidelity's Inception-v3. null: the file is downloaded once (96 MB).
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    name = "calculate_fid"
    require_torchvision(name)
    require("torch_fidelity", name, "torch-fidelity")
    library = require("torchmetrics.image.fid", name, TORCHMETRICS)
    try:
        path = Path(weights) if weights else fetch_once(_INCEPTION, "6726825d")
    except InterruptedTransferError as error:
        raise InterruptedTransferError(f"{name}: {error}, or name it in the option weights.") from error
    load_safely(path)  # refuses code in the file; torch-fidelity would run it
    device = having_float64(device)
    metric = library.FrechetInceptionDistance(feature_extractor_weights_path=str(path)).to(device)
    return FID(
        metric, definition=f"{named('FID')}, of the whole set", needs_gt=True, higher_is_better=False,
        crop_border=crop_border, device=device,
    )  # fmt: skip
