"""Derive seeds from the position in the run, and seed the global random numbers."""

import contextlib
import random
from collections.abc import Iterator

import numpy as np
import torch


def derive_seed(*numbers: int) -> int:
    """Hash non-negative ``numbers``, such as (seed, step, rank), into one seed below 2**63."""
    state = np.random.SeedSequence(numbers).generate_state(1, np.uint64)
    return int(state[0]) >> 1  # NumPy 1 cannot shift its uint64 by a Python integer


def seed_torch(seed: int, device: torch.device) -> None:
    """Seed the CPU and this kind of device. ``torch.manual_seed`` would waste a millisecond on absent backends."""
    torch.default_generator.manual_seed(seed)
    if device.type == "cuda":
        torch.cuda.manual_seed_all(seed)
    elif device.type != "cpu":
        torch.manual_seed(seed)


@contextlib.contextmanager
def seeded(seed: int) -> Iterator[None]:
    """Seed Python's, numpy's and torch's global random numbers inside the block, for code that draws from them."""
    with _keeping_host_state():
        random.seed(seed)
        np.random.seed(seed % 2**32)  # noqa: NPY002
        torch.default_generator.manual_seed(seed)
        yield


@contextlib.contextmanager
def keeping_random_state() -> Iterator[None]:
    """Restore the global random numbers after this block, including those of the GPUs that are in use already."""
    of_gpus = torch.cuda.get_rng_state_all() if torch.cuda.is_initialized() else []
    try:
        with _keeping_host_state():
            yield
    finally:
        torch.cuda.set_rng_state_all(of_gpus)


@contextlib.contextmanager
def _keeping_host_state() -> Iterator[None]:
    before = random.getstate(), np.random.get_state(), torch.get_rng_state()  # noqa: NPY002
    try:
        yield
    finally:
        random.setstate(before[0])
        np.random.set_state(before[1])  # noqa: NPY002
        torch.set_rng_state(before[2])
