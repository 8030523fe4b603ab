"""VMAF (Li et al., Netflix, 2016) and its variant NEG, computed by the libvmaf in PyAV."""

import contextlib
import functools
import gc
import json
import logging
import math
import tempfile
from fractions import Fraction
from pathlib import Path
from typing import Literal

import av
import av.error
import av.filter
import numpy as np
from torch import Tensor

from vsr.interfaces import Array
from vsr.metrics.base import ImageMetric, describe, luma
from vsr.registry import METRICS

log = logging.getLogger(__name__)


class VMAF(ImageMetric):
    """VMAF of 8-bit luma (BT.601, 16 to 235), from 0 to 100.

    One of its features is the motion of GT to the previous and the next frame, so clips go through ``start_clip``.
    Calling the metric, or ``measure``, treats a picture as a still video without motion.
    """

    any_picture = False
    window = 48  # libvmaf reads beyond its arrays in small pictures

    def __init__(self, *, model: str, crop_border: int, input_order: Literal["HWC", "CHW"]) -> None:
        if "libvmaf" not in av.filter.filters_available:
            raise ValueError(
                f"calculate_vmaf: expected a PyAV with the filter libvmaf, got av {av.__version__} without it. "
                "Install its wheel (pip install --force-reinstall --only-binary av av), or remove the metric."
            )
        definition = describe(f"VMAF, model {model}", test_y_channel=True, crop_border=crop_border, left_only=False)
        super().__init__(
            definition=definition, unit="", crop_border=crop_border, test_y_channel=True, input_order=input_order,
            left_only=False,
        )  # fmt: skip
        self.model = model
        self.start_clip = lambda: _Clip(self)

    def compare(self, restored: Array, target: Array) -> float:
        graph = _Graph(self.model, target)
        graph.add(restored, target)
        return graph.finish()[0]

    def _of_tensors(self, restored: Tensor, target: Tensor) -> float:
        return self.compare(*(255 * image.permute(1, 2, 0).cpu().numpy() for image in (restored, target)))


class _Clip:
    """A ``ClipMeasure``: the mean over the views of each frame."""

    def __init__(self, metric: VMAF) -> None:
        self.metric = metric
        self.graphs: list[_Graph] = []

    def add(self, restored: Array, target: Array) -> None:
        views = self.metric.cropped_views(restored, target)
        self.graphs = self.graphs or [_Graph(self.metric.model, truth) for _, truth in views]
        for graph, view in zip(self.graphs, views, strict=True):
            graph.add(*view)

    def finish(self) -> list[float]:
        return [sum(views) / len(views) for views in zip(*(graph.finish() for graph in self.graphs), strict=True)]


class _Graph:
    """FFmpeg's filter libvmaf for frames (h, w, c) of the size of ``first``. It keeps only their features."""

    def __init__(self, model: str, first: Array) -> None:
        height, width = first.shape[:2]
        if min(height, width) < VMAF.window:
            raise ValueError(f"restored: expected sides of {VMAF.window} or more for VMAF, got {height}x{width}.")
        self.width = width = _usable(width)
        self.folder, self.count = tempfile.TemporaryDirectory(prefix="vsr-vmaf-"), 0
        self.log = Path(self.folder.name) / "log.json"
        self.graph = av.filter.Graph()
        vmaf = self.graph.add("libvmaf", model=f"version={model}", log_fmt="json", log_path=str(self.log))
        self.inputs = [
            self.graph.add_buffer(width=width, height=height, format="yuv444p", time_base=Fraction(1)) for _ in range(2)
        ]
        for number, source in enumerate(self.inputs):
            source.link_to(vmaf, 0, number)
        vmaf.link_to(self.graph.add("buffersink"))
        self.graph.configure()

    def add(self, restored: Array, target: Array) -> None:
        for source, image in zip(self.inputs, (restored, target), strict=True):
            rgb = np.broadcast_to(image[:, : self.width], (len(image), self.width, 3))
            planes = np.zeros((3, *rgb.shape[:2]), np.uint8)  # the models ignore the colour
            planes[0] = np.rint(16 + luma(rgb)[..., 0]).clip(0, 255)
            frame = av.VideoFrame.from_ndarray(planes, format="yuv444p")
            frame.pts = self.count
            source.push(frame)
        self.count += 1
        self._run()

    def finish(self) -> list[float]:
        while self.inputs:
            self.inputs.pop().push(None)
        self._run()
        del self.graph  # the filter writes its log when it is freed, and PyAV's objects refer to each other
        for generation in range(3):  # youngest first, since a full collection takes a tenth of a second
            if not self.log.exists():
                gc.collect(generation)
        with self.folder:
            return [frame["metrics"]["vmaf"] for frame in json.loads(self.log.read_bytes())["frames"]]

    def _run(self) -> None:
        with contextlib.suppress(av.error.BlockingIOError, av.error.EOFError):  # it has used all frames
            while True:
                self.graph.pull()


@functools.cache
def _usable(width: int) -> int:
    """Return the largest width up to this one that libvmaf measures correctly.

    With AVX2, libvmaf 3.2.0 is wrong by up to 60 points if a level of its wavelet transform has 5, 9 ... 21 columns.
    """
    columns = width
    while any(math.ceil(columns / step) in range(5, 22, 4) for step in (4, 8, 16)):
        columns -= 1
    if columns < width:
        log.info("VMAF: libvmaf is unreliable for a width of %d; measuring the first %d columns", width, columns)
    return columns


@METRICS.register
def calculate_vmaf(*, neg: bool = False, crop_border: int = 0, input_order: Literal["HWC", "CHW"] = "HWC") -> VMAF:
    """VMAF (model 0.6.1) of the Y channel (luma), from 0 to 100. In clips, VMAF also uses the motion between
    neighbouring frames.

    Args:
        neg: Use the model NEG (no enhancement gain), which does not reward sharpening or more contrast.
        crop_border: Number of border pixels to ignore at each side of the image.
        input_order: Order of the axes (height, width, channels) of the arrays that you pass when you call the metric
            from Python.
    """
    return VMAF(model="vmaf_v0.6.1neg" if neg else "vmaf_v0.6.1", crop_border=crop_border, input_order=input_order)
