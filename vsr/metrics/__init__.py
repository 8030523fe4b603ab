"""Metrics: functions of two images, and classes built by their names in option files.

Read ``psnr.py`` first, with its base class in ``base.py``, and then ``meter.py``, which applies the metrics to a set.
The package may import ``ops``, ``config``, ``media`` and all lower layers.
"""

import importlib
from typing import TYPE_CHECKING, Any

from vsr.registry import METRICS, Option

if TYPE_CHECKING:
    from vsr.metrics.base import ImageMetric as ImageMetric
    from vsr.metrics.functions import calculate_niqe as calculate_niqe
    from vsr.metrics.functions import calculate_psnr as calculate_psnr
    from vsr.metrics.functions import calculate_skimage_ssim as calculate_skimage_ssim
    from vsr.metrics.functions import calculate_ssim as calculate_ssim
    from vsr.metrics.meter import score as score

_LAZY = {
    "ImageMetric": "vsr.metrics.base",
    "calculate_niqe": "vsr.metrics.functions",
    "calculate_psnr": "vsr.metrics.functions",
    "calculate_skimage_ssim": "vsr.metrics.functions",
    "calculate_ssim": "vsr.metrics.functions",
    "score": "vsr.metrics.meter",
}
__all__ = [
    "METRICS",
    "ImageMetric",
    "build",
    "calculate_niqe",
    "calculate_psnr",
    "calculate_skimage_ssim",
    "calculate_ssim",
    "score",
]


def build(option: Option) -> "ImageMetric":
    """Build ``{"type": name, **arguments}``; call the result with (restored, target)."""
    metric: ImageMetric = METRICS.build(option)
    return metric


def __getattr__(name: str) -> Any:
    """Import a name at first use."""
    if name in _LAZY:
        return getattr(importlib.import_module(_LAZY[name]), name)
    raise AttributeError(f"module '{__name__}' has no attribute '{name}'")


def __dir__() -> list[str]:
    return sorted({*globals(), *_LAZY})
