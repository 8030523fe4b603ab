"""Metrics from pyiqa, whose licence allows non-commercial use only: MUSIQ, MANIQA, NTIRE's score and others."""

import functools
import logging
from importlib.metadata import version
from typing import Any

import torch
from torch import Tensor

from vsr.metrics.learned import Judged
from vsr.registry import METRICS, PROTOCOLS, suggest
from vsr.utils.download import one_at_a_time
from vsr.utils.optional import require, require_torchvision

log = logging.getLogger(__name__)

_OF_SETS = ("fid", "inception_score")  # parts of the names of metrics that compare whole folders


class _Remembering:
    """Caches the last result of a pyiqa metric, because NTIRE's score reuses values that other metrics also report."""

    def __init__(self, network: Any) -> None:
        self.network = network
        self._last: tuple[Tensor, ...] = ()
        self._value = torch.tensor(torch.nan)

    def __call__(self, *images: Tensor) -> Tensor:
        same = len(images) == len(self._last) and all(map(torch.equal, images, self._last))
        if not same:
            self._value, self._last = self.network(*images).squeeze(), images
        return self._value


@functools.cache
def _measure(name: str, device: str) -> _Remembering:
    """Build a metric of pyiqa. All callers share one instance."""
    wanted_by = f"metric {name} of pyiqa"
    require_torchvision(wanted_by)
    library = require("pyiqa", wanted_by, "pyiqa")
    known = [known for known in library.list_models() if not any(part in known for part in _OF_SETS)]
    if name not in known:
        raise ValueError(f"name: expected an image metric of pyiqa, got {name!r}.{suggest(name, known)}")
    with one_at_a_time("pyiqa"):
        try:
            network = library.create_metric(name, device=torch.device(device))
        except (OSError, RuntimeError) as error:
            raise OSError(
                f"{wanted_by}: its weights could not be downloaded or read. {error} "
                "pyiqa keeps them in $TORCH_HOME/hub/pyiqa and $HF_HOME: copy both from a machine with a connection."
            ) from error
    return _Remembering(network)


@functools.cache
def _name_licence() -> None:
    log.info("val.metrics: pyiqa is for non-commercial use only (PolyForm Noncommercial License 1.0.0)")


@METRICS.register
def calculate_pyiqa(*, name: str, crop_border: int = 0, device: str = "cpu") -> Judged:
    """Any image metric of pyiqa. Needs pyiqa (non-commercial use only) and torchvision.

    Args:
        name: Name of the metric in pyiqa: topiq_nr, liqe, lpips-vgg ...
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    return _judged(name, name, crop_border, device)


@METRICS.register
def calculate_musiq(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """MUSIQ of the restored image (no reference), 0 to 100. Needs pyiqa (non-commercial use only) and torchvision.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    return _judged("musiq", "MUSIQ", crop_border, device)


@METRICS.register
def calculate_maniqa(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """MANIQA of the restored image (no reference), 0 to 1. Needs pyiqa (non-commercial use only) and torchvision.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    return _judged("maniqa", "MANIQA", crop_border, device)


@METRICS.register
def calculate_ntire_score(*, crop_border: int = 0, device: str = "cpu") -> Judged:
    """Perceptual score of NTIRE 2025, image super-resolution x4. Needs pyiqa (non-commercial use only) and torchvision.

    (1 - LPIPS) + (1 - DISTS) + CLIP-IQA + MANIQA + MUSIQ / 100 + max(0, (10 - NIQE) / 10), of each image.

    Args:
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    names = ("lpips", "dists", "clipiqa", "maniqa", "musiq", "niqe")
    measures = [_measure(name, device) for name in names]

    def score(restored: Tensor, target: Tensor) -> Tensor:
        lpips, dists = (measure(restored, target) for measure in measures[:2])
        clipiqa, maniqa, musiq, niqe = (measure(restored) for measure in measures[2:])
        return 2 - lpips - dists + clipiqa + maniqa + musiq / 100 + ((10 - niqe) / 10).clamp(min=0)

    _name_licence()
    return Judged(
        score, definition=f"NTIRE 2025's perceptual score {_version()}", needs_gt=True, higher_is_better=True,
        crop_border=crop_border, device=device, min_side=96,
    )  # fmt: skip


@PROTOCOLS.register
def NTIRE2025() -> dict[str, Any]:  # noqa: N802 (the name in option files)
    """Measure the perceptual score of NTIRE 2025, image super-resolution x4, and its six terms."""
    terms = {"lpips": "lpips", "dists": "dists", "clip_iqa": "clipiqa", "maniqa": "maniqa", "musiq": "musiq"}
    return {
        "totals": "frames",
        "metrics": {
            "score": {"type": "calculate_ntire_score"},
            **{key: {"type": "calculate_pyiqa", "name": name} for key, name in (terms | {"niqe": "niqe"}).items()},
        },
    }


def _judged(name: str, title: str, crop_border: int, device: str) -> Judged:
    measure = _measure(name, device)
    _name_licence()
    network = measure.network
    return Judged(
        measure, definition=f"{title} {_version()}, RGB", needs_gt=network.metric_mode == "FR",
        higher_is_better=not network.lower_better, crop_border=crop_border, device=device,
    )  # fmt: skip


def _version() -> str:
    return f"(pyiqa {version('pyiqa')})"
