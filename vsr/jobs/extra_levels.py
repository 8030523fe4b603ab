"""Refuse a noise level of 30 as the extra input of a network that takes it from 0 to 1."""

from collections.abc import Iterator, Mapping
from numbers import Real
from typing import Any

import numpy as np
from torch import Tensor

from vsr.runs.folder import read_options
from vsr.weights.loaded_from import checkpoint_of

_OF_NOISE = "the standard deviation of the noise / 255"
_MEANINGS = {"Noise": _OF_NOISE, "JPEG": "1 - quality / 100", "VideoCompression": "the CRF / 51"}  # of their ``extra``


def levels_of(network: object) -> dict[str, str]:
    """Return the meaning of each extra input that is known to lie between 0 and 1, by its name."""
    is_fastdvdnet = any(kind.__module__ == "vsr.archs.fastdvdnet" for kind in type(network).__mro__)
    levels = {"noise_map": _OF_NOISE} if is_fastdvdnet else {}
    if checkpoint := checkpoint_of(network):
        trained = read_options(checkpoint.parent) or read_options(checkpoint.parent.parent)  # published, or of a run
        levels |= dict(_drawn_levels([(trained.get("datasets") or {}).get("train"), trained.get("train")]))
    return levels


def _drawn_levels(part: Any) -> Iterator[tuple[str, str]]:
    """Yield the name and the meaning of each such entry that the degradations in a part of the options add."""
    if isinstance(part, Mapping):
        meaning = _MEANINGS.get(str(part.get("type")))
        is_poisson = part.get("gaussian_noise_prob") == 0  # its factor may exceed 1
        if meaning and isinstance(part.get("extra"), str) and not is_poisson:
            yield part["extra"], meaning
        part = list(part.values())
    if isinstance(part, list):
        for entry in part:
            yield from _drawn_levels(entry)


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
