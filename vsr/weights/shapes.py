"""Helpers for detecting a network from its tensors: counting layers, square roots, and recording assumptions."""

import math
import re
from collections.abc import Mapping
from typing import Any

Shapes = Mapping[str, tuple[int, ...]]


class Assumed:
    """Collects assumed arguments: ``assume(reason, argument=value, ...)``."""

    def __init__(self) -> None:
        self.notes: list[tuple[str, dict[str, Any]]] = []

    def __call__(self, reason: str, **values: Any) -> None:
        self.notes.append((reason, values))


def count(shapes: Shapes, pattern: str) -> int:
    """Return the highest number that the group of ``pattern`` matches at the start of a name, plus one; or 0."""
    return max((int(match[1]) + 1 for name in shapes if (match := re.match(pattern, name))), default=0)


def has_any(shapes: Shapes, pattern: str) -> bool:
    return any(re.search(pattern, name) for name in shapes)


def root(number: int, what: str) -> int:
    root = math.isqrt(number)
    if root * root != number:
        raise ValueError(f"{what}: expected a square, got {number}.")
    return root


def in_out(shapes: Shapes, first: str = "conv_first") -> dict[str, int]:
    return {"num_in_ch": shapes[f"{first}.weight"][1], "num_out_ch": shapes["conv_last.weight"][0]}


def upsampled_by(shapes: Shapes) -> int:
    """Return the scale of EDVR's and BasicVSR's upsampling: two steps of 2, or a single one of 2 or 3."""
    return 4 if "upconv1.weight" in shapes else root(shapes["upconv2.weight"][0] // 64, "upconv2.weight: channels / 64")


def unless_rgb(num_in_ch: int, num_out_ch: int | None = None) -> dict[str, int]:
    """Return the arguments for channels that differ from their defaults: three in, and as many out."""
    arguments = {}
    if num_in_ch != 3:
        arguments["num_in_ch"] = num_in_ch
    if num_out_ch is not None and num_out_ch != num_in_ch:
        arguments["num_out_ch"] = num_out_ch
    return arguments
