"""Adapt BasicSR's metric functions for vsr's validation, and vsr's metrics for a fork's validation."""

import functools
import inspect
import json
from collections.abc import Callable, Mapping
from typing import Any

import numpy as np
from torch import Tensor

from vsr.compat.images import tensor2img
from vsr.config import Options
from vsr.interfaces import Array, Metric, as_metric
from vsr.registry import METRICS
from vsr.reports.runs import usual_direction


class FunctionMetric(Metric):
    """Calls a BasicSR metric function, ``function(img, img2, **options)``, with BGR images, uint8 (h, w, 3)."""

    function: Callable[..., Any]
    any_picture = True

    def __init__(self, **options: Any) -> None:
        self.options = options

    def measure(self, restored: Array, target: Array | None, **_: object) -> float:  # type: ignore[override]
        images = [image for image in (restored, target) if image is not None]
        images = [np.ascontiguousarray(image[..., ::-1] if image.shape[2] == 3 else image) for image in images]
        return float(self.function(*images[: 1 + self.needs_gt], **self.options))


def adapt_metric(function: Callable[..., Any]) -> type[FunctionMetric]:
    """Return a vsr metric that calls ``function``; if its second argument is no image, it needs no ground truth."""
    parameters = list(inspect.signature(function).parameters.values())
    needs_gt = len(parameters) > 1 and parameters[1].name.startswith(("im", "gt", "target", "ref", "hr"))
    options = [p.replace(kind=p.KEYWORD_ONLY) for p in parameters[1 + needs_gt :] if "VAR" not in p.kind.name]
    options += [p for p in parameters if p.kind is p.VAR_KEYWORD]
    attributes = {name: getattr(function, name) for name in ("__module__", "__qualname__", "__doc__")}
    attributes |= {"function": staticmethod(function), "definition": function.__name__, "needs_gt": needs_gt}
    return type(function.__name__, (FunctionMetric,), {**attributes, "__signature__": inspect.Signature(options)})


def calculate_metric(data: Mapping[str, Any], opt: Mapping[str, Any]) -> Any:
    """Measure ``data["img"]``, and ``data["img2"]`` if given, both BGR, with a metric from val.metrics."""
    option = {key: value for key, value in opt.items() if key != "better"}
    entry: Any = METRICS.get(option["type"])
    if hasattr(entry, "function"):  # written for BasicSR: it gets the data as they are, tensors too
        del option["type"]
        if data.keys() <= inspect.signature(entry.function).parameters.keys():
            return entry.function(**data, **option)
        return entry.function(*list(data.values())[: 1 + entry.needs_gt], **option)
    restored = _as_rgb(data["img"])
    target = _as_rgb(data["img2"]) if "img2" in data else None
    return float(_built(json.dumps(option)).measure(restored, target))  # type: ignore[arg-type]


def metric_data(visuals: Mapping[str, Tensor]) -> list[dict[str, Any]]:
    """Return the data of ``calculate_metric`` for each frame of a model's visuals."""
    clips = {"img": visuals["result"], "img2": visuals.get("gt")}
    frames = {name: clip.reshape(-1, *clip.shape[-3:]) for name, clip in clips.items() if clip is not None}
    return [{name: tensor2img(clip[i]) for name, clip in frames.items()} for i in range(len(frames["img"]))]


def _as_rgb(image: Array) -> Array:
    if image.ndim == 2:
        return image[..., None]
    return image[..., ::-1] if image.shape[2] == 3 else image


@functools.lru_cache(maxsize=8)  # some metrics load a network
def _built(option: str) -> Metric:
    return as_metric(METRICS.build(json.loads(option)))


class _Reported(Metric):
    """A metric whose values come from the validation of a model class."""

    def __init__(self, definition: str) -> None:
        self.definition = definition


def reported_metrics(options: Options, model_name: str) -> dict[str, Metric]:
    """Return the descriptions of val.metrics for a model class that measures them itself."""
    metrics: dict[str, Metric] = {}
    for name, entry in options.val.metrics.items():
        kind = entry.metric.type
        metrics[name] = _Reported(f"{kind} in the validation of {model_name}")
        # Building the metric might download a network, so take its direction from its class or its name.
        classes = getattr(METRICS.get(kind), "__mro__", ()) if kind in METRICS.names() else ()
        stated = (vars(each).get("higher_is_better") for each in classes if each is not Metric)
        higher = next((each for each in stated if each is not None), usual_direction(kind))
        if higher is not None:
            metrics[name].higher_is_better = higher
    return metrics
