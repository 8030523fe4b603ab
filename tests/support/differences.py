"""Compare tensors, state dicts and logs exactly, and say what differs and by how much."""

import reprlib
from collections.abc import Iterator, Mapping
from typing import Any

import numpy as np
import torch
from torch import Tensor

SHOWN = 8  # differences in a message; after a wrong step of a training, every tensor differs


def assert_identical(actual: Any, expected: Any) -> None:
    """Fail unless two values are equal, as ``differences`` compares them."""
    __tracebackhide__ = True
    if text := describe_differences(actual, expected):
        raise AssertionError(text)


def describe_differences(actual: Any, expected: Any) -> str:
    """Return the number of differences and the first of them, one a line; '' if there are none."""
    found = list(differences(actual, expected))
    if not found:
        return ""
    rest = [f"and {len(found) - SHOWN} more"] if len(found) > SHOWN else []
    return "\n  ".join([f"differences ({len(found)}):", *found[:SHOWN], *rest])


def differences(actual: Any, expected: Any, path: str = "") -> Iterator[str]:
    """Yield 'path: difference' for the entries of nested mappings, lists and tuples.

    Tensors and arrays are equal if their shapes and values are; their types may differ, as for ``torch.equal``.
    """
    if isinstance(actual, list | tuple) and isinstance(expected, list | tuple):
        actual, expected = dict(enumerate(actual)), dict(enumerate(expected))
    if not (isinstance(actual, Mapping) and isinstance(expected, Mapping)):
        if text := _difference(actual, expected):
            yield f"{path}: {text}" if path else text
        return

    for key in {**expected, **actual}:
        place = f"{path}[{key!r}]"
        if key not in actual:
            yield f"{place}: is missing"
        elif key not in expected:
            yield f"{place}: is unexpected"
        else:
            yield from differences(actual[key], expected[key], place)


def _difference(actual: Any, expected: Any) -> str | None:
    if isinstance(actual, Tensor) and isinstance(expected, Tensor):
        return None if torch.equal(actual, expected) else _distance(_as_array(actual), _as_array(expected))
    if isinstance(actual, np.ndarray) and isinstance(expected, np.ndarray):
        return None if np.array_equal(actual, expected) else _distance(actual.astype(float), expected.astype(float))
    has_array = isinstance(actual, Tensor | np.ndarray) or isinstance(expected, Tensor | np.ndarray)
    if not has_array and (actual is expected or actual == expected):
        return None
    return f"expected {reprlib.repr(expected)}, got {reprlib.repr(actual)}"


def _as_array(tensor: Tensor) -> np.ndarray:
    return tensor.detach().cpu().double().numpy()


def _distance(actual: np.ndarray, expected: np.ndarray) -> str:
    if actual.shape != expected.shape:
        return f"expected the shape {expected.shape}, got {actual.shape}"
    if actual.size == 1:
        return f"expected {expected.item()}, got {actual.item()}"
    unequal = actual != expected
    distances = np.abs(np.subtract(actual, expected, out=np.zeros(actual.shape), where=unequal))
    worst = tuple(int(index) for index in np.unravel_index(distances.argmax(), actual.shape))  # a NaN comes first
    return (
        f"{unequal.sum()} of {actual.size} values differ, by up to {distances[worst]:.3g} at {worst}: "
        f"expected {expected[worst]:.9g}, got {actual[worst]:.9g}"
    )
