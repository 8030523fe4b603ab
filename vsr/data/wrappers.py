"""Wrappers that give a user's data set what vsr's own sets have: complete samples, and crops of a given size."""

from collections.abc import Mapping, Sequence
from typing import Any

import numpy as np
import torch

from vsr.data.sample import to_float
from vsr.data.sample_arrays import Item, index_and_draw
from vsr.data.sets.base import as_tensors
from vsr.interfaces import EvaluationSet, size_factor, with_defaults
from vsr.interfaces.sets import Wrapper
from vsr.processes.errors import progress_of
from vsr.utils.breakpoints import skipping_breakpoints
from vsr.utils.seeds import derive_seed, seeded

# The draw that tests whether a set takes (index, draw). A set that returns array[item] accepts (0, 0), but not this.
_LARGE_DRAW = 1_000_003


class PlainDataset(Wrapper):
    """Adds ``key`` to samples, turns arrays into tensors, and images of float64 into float32.

    A training set that expects only an index never sees the draw. So the wrapper seeds Python, NumPy and PyTorch for
    each sample from (seed, draw, index). A sample then gets a new crop in each epoch, and resuming repeats the crops.

    Args:
        draws: Whether the set expects (index, draw).
    """

    def __init__(self, dataset: Any, *, seed: int, draws: bool, train: bool) -> None:
        super().__init__(dataset)
        self._seed, self._draws, self._train = seed, draws, train
        known: Sequence[str] = with_defaults(dataset, EvaluationSet, keys=()).keys
        self.keys = known or [str(index) for index in range(len(dataset))]

    def __getitem__(self, item: Item) -> dict[str, Any]:
        index, draw = index_and_draw(item, is_train=self._train)
        if self._draws or not self._train:
            sample = self.dataset[item]
        else:
            with seeded(derive_seed(self._seed, draw, index)):
                sample = self.dataset[index]
        tensors = dict[str, Any](as_tensors(sample))
        if _is_double(tensors):  # numpy's usual type, which no network takes
            tensors |= {name: to_float(tensors[name]).float() for name in ("lq", "gt") if name in tensors}
        return {"key": self.keys[index], **tensors}


def _is_double(sample: Mapping[str, Any]) -> bool:
    return getattr(sample.get("lq"), "dtype", None) == torch.float64


def _first_sample(dataset: Any, *, train: bool) -> tuple[Any, bool]:
    """Return a sample, or the error of reading it, and whether the set expects (index, draw).

    If the set has a bug, both an index and (index, draw) raise an error. Then assume that the set expects the form with
    which its code got further before it failed.
    """
    with_draw = _sample_or_error(dataset, (0, _LARGE_DRAW)) if train else None
    if train and not isinstance(with_draw, Exception):
        return with_draw, True
    with_index = _sample_or_error(dataset, 0)
    if not train or not isinstance(with_index, Exception):
        return with_index, False
    if isinstance(with_index, TypeError):
        with_draw = _sample_or_error(dataset, (0, 0))
        if not isinstance(with_draw, Exception):
            return with_draw, True
    assert isinstance(with_draw, Exception)
    is_bad_file = isinstance(with_draw, ValueError | OSError) and _progress(with_draw) == _progress(with_index)
    draws = is_bad_file or _progress(with_draw) > _progress(with_index)
    return with_draw if draws else with_index, draws


def _sample_or_error(dataset: Any, item: Item) -> Any:
    try:
        with skipping_breakpoints():
            return dataset[item]
    except Exception as error:  # the user's code may raise anything
        return error


def _progress(error: Exception) -> tuple[list[int], bool]:
    return progress_of(error), not isinstance(error, TypeError)  # the wrong kind of item usually causes a TypeError


def completed(dataset: Any, *, seed: int, train: bool) -> Any:
    """Return a user's data set, wrapped in ``PlainDataset`` unless its items and samples already have vsr's format."""
    if not len(dataset):
        raise ValueError(f"expected samples in {type(dataset).__name__}, got none. Check its paths.")
    sample, draws = _first_sample(dataset, train=train)
    if isinstance(sample, ValueError | OSError):  # a damaged file, which on_bad_sample may skip
        return dataset if draws == train else PlainDataset(dataset, seed=seed, draws=draws, train=train)
    if isinstance(sample, Exception):
        dataset[(0, 0) if draws else 0]  # read it again, so that the user's breakpoints before the error are hit
        raise sample
    if not isinstance(sample, Mapping) or "lq" not in sample:
        got = f"a dict with {', '.join(map(str, sample))}" if isinstance(sample, Mapping) else type(sample).__name__
        raise ValueError(
            f"expected samples {{'lq': tensor, 'gt': tensor, 'key': name}}, got {got}. "
            "docs/extending.md has an example."
        )
    whole = "key" in sample and not any(isinstance(value, np.ndarray) for value in sample.values())
    named = train or with_defaults(dataset, EvaluationSet, keys=None).keys is not None
    if whole and named and draws == train and not _is_double(sample):
        return dataset
    return PlainDataset(dataset, seed=seed, draws=draws, train=train)


class CroppedDataset(Wrapper):
    """Crops samples to the GT ``size`` (height, width). The random position depends on (seed, draw, index).

    All tensors with the size of LQ or GT are cropped, such as optical flows.
    """

    def __init__(self, dataset: Any, size: tuple[int, int], scale: int, seed: int) -> None:
        super().__init__(dataset)
        self._crop = np.array(size) // scale  # in LQ pixels
        self._scale, self._seed = scale, seed

    def __getitem__(self, item: Item) -> dict[str, Any]:
        index, draw = index_and_draw(item)
        sample = dict(self.dataset[index, draw])
        crop, scale = self._crop, self._scale
        size = np.array(sample["lq"].shape[-2:]) if "lq" in sample else np.array(sample["gt"].shape[-2:]) // scale
        if any(size < crop):
            raise ValueError(
                "sample {}: expected GT of at least {}x{}, the gt_size of the schedule, got {}x{}. Lower it, or set "
                "larger samples in the data set.".format(sample["key"], *crop * scale, *size * scale)
            )
        # The 3 separates these random numbers from those of the sample, of MixedDataset and of ReplacingDataset.
        corner = np.random.default_rng((3, self._seed, draw, index)).integers(size - crop + 1)
        for name, value in sample.items():
            factor = scale if name == "gt" else size_factor(value, tuple(size), scale)  # GT may have a few more pixels
            if factor is not None:
                top, left = corner * factor
                bottom, right = (corner + crop) * factor
                sample[name] = value[..., top:bottom, left:right]
        return sample
