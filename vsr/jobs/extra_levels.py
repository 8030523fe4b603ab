"""Extra inputs that state the level of a degradation: refuse 30 for one from 0 to 1, and turn a number into its map."""

import itertools
from collections.abc import Callable, Iterator, Mapping, Sequence
from numbers import Real
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.registry import DEGRADATIONS
from vsr.runs.folder import read_options
from vsr.weights.loaded_from import checkpoint_of

_OF_NOISE = "the standard deviation of the noise / 255"
_MEANINGS = {"Noise": _OF_NOISE, "JPEG": "1 - quality / 100", "VideoCompression": "the CRF / 51"}  # of their ``extra``


def levels_of(network: object) -> dict[str, str]:
    """Return the meaning of each extra input that is known to lie between 0 and 1, by its name."""
    return _levels(network, _stages_with_extra(network))


def _levels(network: object, stages: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    is_fastdvdnet = any(kind.__module__ == "vsr.archs.fastdvdnet" for kind in type(network).__mro__)
    levels = {"noise_map": _OF_NOISE} if is_fastdvdnet else {}
    for stage in stages:
        meaning = _MEANINGS.get(str(stage["type"]))
        is_poisson = stage.get("gaussian_noise_prob") == 0  # its factor may exceed 1
        if meaning and not is_poisson:
            levels[stage["extra"]] = meaning
    return levels


def checked_numbers_for_maps(network: object, extras: Mapping[str, Any]) -> dict[str, float]:
    """Check the levels among extra inputs; return the numbers for which the network got a map in its training.

    Raises:
        ValueError: See ``check_level``.
    """
    if not extras:
        return {}
    stages = _stages_with_extra(network)
    levels = _levels(network, stages)
    for name, value in extras.items():
        check_level(name, value, levels)
    maps = {stage["extra"] for stage in stages}
    return {name: float(value) for name, value in extras.items() if name in maps and isinstance(value, Real)}


def with_maps(restore: Callable[..., Any], numbers: Mapping[str, float], channels: int, frames: Any) -> Any:
    """Call ``restore`` on frames in memory, with a map of their size for each number."""
    first = frames
    if not isinstance(frames, Tensor | np.ndarray):
        rest = iter(frames)
        first = next(rest, None)
        frames = itertools.chain(() if first is None else [first], rest)
    shape = getattr(first, "shape", ())  # ``restore`` explains what is no frame
    has_channels_last = isinstance(first, np.ndarray) and first.ndim > 2
    size = shape[-3:-1] if has_channels_last else shape[-2:]
    maps = {name: torch.full((channels, *size), number) for name, number in numbers.items()}
    return restore(frames, **maps)


def _stages_with_extra(network: object) -> list[Mapping[str, Any]]:
    """Return the degradations that added an entry to the samples in the run of a loaded network. This reads a file."""
    checkpoint = checkpoint_of(network)
    if not checkpoint:
        return []
    trained = read_options(checkpoint.parent) or read_options(checkpoint.parent.parent)  # published, or of a run
    return list(_stages_in([(trained.get("datasets") or {}).get("train"), trained.get("train")]))


def _stages_in(part: Any) -> Iterator[Mapping[str, Any]]:
    if isinstance(part, Mapping):
        if str(part.get("type")) in DEGRADATIONS.table and isinstance(part.get("extra"), str):
            yield part
        part = list(part.values())
    if isinstance(part, list):
        for entry in part:
            yield from _stages_in(entry)


def check_level(name: str, value: object, levels: Mapping[str, str]) -> None:
    """Raise ValueError if an extra input is one of ``levels``, and has a value above 1. Integer pictures have none."""
    if name not in levels:
        return
    if (isinstance(value, Tensor) and value.is_floating_point() and value.numel()) or (
        isinstance(value, np.ndarray) and value.dtype.kind == "f" and value.size
    ):
        value = value.max().item()
    if not isinstance(value, Real) or float(value) <= 1:
        return
    level = float(value)
    advice = f"For {level:g} of 255, give {level / 255:.4f}." if levels[name] == _OF_NOISE else "Convert it."
    raise ValueError(f"{name}: expected a value from 0 to 1, {levels[name]}, got {level:g}. {advice}")
