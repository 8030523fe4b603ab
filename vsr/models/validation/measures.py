"""Build the metrics of an option file, and check that they suit the model."""

import copy
import re
from collections.abc import Collection, Mapping, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.config import Component, Options
from vsr.interfaces import Metric, OwnMetric, as_metric, viewed
from vsr.metrics.base import ImageMetric, OnHost
from vsr.registry import METRICS


def build_metrics(options: Options, *, of_pairs: bool, device: torch.device | str = "cpu") -> dict[str, Metric]:
    """Build val.metrics, by name; their definitions include the precision of the network.

    Args:
        of_pairs: The model restores stereo pairs, which some metrics measure jointly.
        device: Device for metrics that are networks, unless their options set another one.

    Raises:
        ValueError: A metric for stereo pairs is used with another kind of model.
    """
    metrics = {
        name: _built(metric.metric, device, bands=options.color == "bands")
        for name, metric in options.val.metrics.items()
    }
    for name, metric in metrics.items():
        if metric.of_pairs and not of_pairs:
            raise ValueError(
                f"val.metrics.{name}.type: expected a metric of single images for model_type {options.model_type}, "
                f"got {options.val.metrics[name].metric.type}, which measures stereo pairs. "
                "Remove it, or use model_type: StereoModel."
            )
        if options.color == "gray":  # metrics that take grey images compare them as they are; the others repeat them
            metric.definition = re.sub(r"\b(RGB|Y)\b" if metric.any_picture else r"\bRGB\b", "grey", metric.definition)
        elif options.color == "bands":
            metric.definition = re.sub(r"\bRGB\b", "all bands", metric.definition)
        if options.val.precision != "float32":
            metric.definition += f", network in {options.val.precision}"
    return metrics


def described_own_metrics(own_metrics: Mapping[str, OwnMetric], options: Options) -> dict[str, OwnMetric]:
    """Return copies of the ``own_metrics`` of a model class; their definitions include the precision of the network."""
    described = {}
    for name, metric in own_metrics.items():
        if not isinstance(metric, OwnMetric):
            raise ValueError(
                f"model_type {options.model_type}: expected an OwnMetric as own_metrics['{name}'], got {metric!r}. "
                "Write OwnMetric('what it measures', higher_is_better=False), from vsr.interfaces."
            )
        described[name] = copy.copy(metric)
        if options.val.precision != "float32":
            described[name].definition += f", network in {options.val.precision}"
    return described


def check_own_names(values: object, own_metrics: Collection[str], model: str) -> None:
    """Raise ValueError unless the result of ``own_values`` of the class ``model`` has only names of ``own_metrics``."""
    if isinstance(values, Mapping) and values.keys() <= set(own_metrics):
        return
    got = ", ".join(values) if isinstance(values, Mapping) else type(values).__name__
    raise ValueError(
        f"model_type {model}: expected a dict from own_values, with names of own_metrics ({', '.join(own_metrics)}), "
        f"got {got}. Change one of them."
    )


def values_by_frame(values: Mapping[str, Any], count: int, model: str) -> list[dict[str, float]]:
    """Split the result of ``own_values`` into one dict per frame. ``model`` names the class in messages."""
    frames: list[dict[str, float]] = [{} for _ in range(count)]
    for name, value in values.items():
        if isinstance(value, Tensor | np.ndarray):
            numbers = value.flatten().tolist()
        else:
            numbers = list(value) if isinstance(value, Sequence) else [value]
        if len(numbers) == 1:
            numbers *= count
        if len(numbers) != count:
            raise ValueError(
                f"model_type {model}: expected one number as '{name}' of own_values, or one for each of the {count} "
                f"restored frames, got {len(numbers)}. Take the mean over the pixels."
            )
        for frame, number in zip(frames, numbers, strict=True):
            if number is not None:
                frame[name] = float(number)
    return frames


def _built(option: Component, device: torch.device | str, *, bands: bool) -> Metric:
    metric = METRICS.build(option.as_option(), device=str(device))
    if isinstance(metric, ImageMetric):
        metric.bands = bands
    return as_metric(metric)


def check_measurable(metrics: Mapping[str, Metric], where: str, height: int, width: int, *, video: bool) -> None:
    """Raise ValueError if the restored frames of the data set ``where`` are too small for a metric.

    Metrics that compare consecutive frames apply only to ``video``.
    """
    for name, metric in metrics.items():
        smallest = metric.min_size if video or not metric.follows else 1
        if min(height, width) < smallest:
            raise ValueError(
                f"val.metrics.{name}: expected frames of {smallest}x{smallest} pixels or more in {where}, "
                f"got {height}x{width}. Remove the metric: val.metrics.{name}=null."
            )


def higher_is_better(options: Options, metrics: Mapping[str, Metric], name: str) -> bool | None:
    """Return whether a higher value is better, by ``val.metrics.<name>.better`` or the metric; None if unknown."""
    option = options.val.metrics.get(name)
    if option is not None and option.better is not None:
        return option.better == "higher"
    metric = metrics[name]
    is_built_in = option is not None and option.metric.type in METRICS.table
    return bool(metric.higher_is_better) if is_built_in or _states_direction(viewed(metric)) else None


def _states_direction(metric: object) -> bool:
    """Return whether a metric sets ``higher_is_better`` itself, or inherits from a metric of vsr."""
    if "higher_is_better" in getattr(metric, "__dict__", ()):
        return True
    classes = [kind for kind in type(metric).__mro__ if kind not in (Metric, ImageMetric, OnHost)]
    of_vsr = ("vsr.metrics.", "vsr.models.")
    return any("higher_is_better" in vars(kind) or kind.__module__.startswith(of_vsr) for kind in classes)
