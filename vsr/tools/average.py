"""``average``: the weighted mean of checkpoints, as a checkpoint."""

import contextlib
import functools
import logging
import math
import os
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from vsr.config.dump import flatten
from vsr.inference.tiles import select_output
from vsr.interfaces import example_extras
from vsr.models.subclass_checks import noise_for
from vsr.processes import logs
from vsr.runs.weights.find import Named, find_weights
from vsr.runs.weights.load import load_network, options_beside, read_weights, restorer_of, takes_average
from vsr.runs.weights.noise_output import attempt
from vsr.runs.weights.settings import trained_with
from vsr.utils.files import atomic_write, same_file
from vsr.utils.text import and_more
from vsr.weights import fmanet_weights
from vsr.weights.files import is_written_by_vsr, read_file, with_entries, write_file
from vsr.weights.fill import in_own_names
from vsr.weights.trained_with import TrainedWith

log = logging.getLogger(__name__)

_ROUNDING = 1e-4  # two outputs that differ by less than this count as equal


def average(
    named: Sequence[Named], target: Path, factors: Sequence[float] | None = None, *, overwrite: bool = False
) -> None:
    """Write the mean of checkpoints; the help of ``vsr weights average`` explains the arguments.

    If vsr has written the same entries into all checkpoints, such as params and params_ema, a .pth target gets the mean
    of each entry. Otherwise the target gets the mean of the weights that each checkpoint uses for inference.

    Raises:
        ValueError: The factors are wrong, or the checkpoints belong to different networks.
        FileExistsError: The target must not be replaced.
    """
    shares = _shares(factors or [1.0] * len(named), len(named))
    files = [find_weights(each) for each in named]
    _check_target(target, files, overwrite=overwrite)
    record = _common_record(files)
    for file, share in zip(files, shares, strict=True):
        log.info("%.4g of %s", share, file)

    averaged = [takes_average(file) for file in files]
    entries = _common_entries(files) if target.suffix == ".pth" and len(set(averaged)) == 1 else []
    means = {entry: _mean(files, shares, entry, averaged) for entry in entries}
    if not means:
        write_file(target, _mean(files, shares, None, averaged), record.entries())
        return
    target.parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(target) as output:
        torch.save(with_entries(means, record.entries()), output)


def _shares(factors: Sequence[float], count: int) -> list[float]:
    if count < 2:
        raise ValueError(f"weights: expected at least two checkpoints or runs, got {count}. Name each of them.")
    if len(factors) != count:
        raise ValueError(f"--factors: expected {count}, one for each of the weights, got {len(factors)}.")
    total = sum(factors)
    if min(factors) < 0 or not 0 < total < math.inf:
        got = " ".join(f"{factor:g}" for factor in factors)
        raise ValueError(f"--factors: expected numbers from 0 on, of which one is above 0, got {got}.")
    return [factor / total for factor in factors]


def _check_target(target: Path, files: Sequence[Path], *, overwrite: bool) -> None:
    if target.suffix not in (".pth", ".safetensors") or target.is_dir():
        raise ValueError(f"{target}: expected a .pth or .safetensors file to write. Choose another name.")
    inputs = [part for file in files for part in (file, *fmanet_weights.parts_beside(file))]
    if target.exists() and any(same_file(target, file) for file in inputs):
        raise FileExistsError(f"{target}: expected a new file, got one that is averaged. Choose another name.")
    if os.path.lexists(target) and not overwrite:
        raise FileExistsError(f"{target}: expected a new file, but it exists. Choose another name, or add --overwrite.")


# --- the network ---------------------------------------------------------------------------------


def _common_record(files: Sequence[Path]) -> TrainedWith:
    """Return the training record to store with the mean. It is taken from the first checkpoint that has a record.

    Raises:
        ValueError: Two checkpoints were trained with incompatible settings or networks.
    """
    known = [(file, record) for file in files if (record := _record_of(file)) != TrainedWith()]
    if not known:
        return TrainedWith()
    (first, ours), *others = known
    for file, theirs in others:
        if found := ours.differences(theirs) or theirs.differences(ours) or _other_network(first, ours, theirs):
            raise ValueError(
                f"{file}: expected the network of {first}, but their trainings differ: {and_more(found)}. Average "
                "steps of one run, or fine-tunings of one checkpoint."
            )
    return ours


def _record_of(file: Path) -> TrainedWith:
    """Return a checkpoint's record. If that names no network, take the network from the option file beside it."""
    options = None
    if restorer_of(file) is None:
        with contextlib.suppress(ValueError):  # the mean does not need the user's code
            options = options_beside(file)
    record = trained_with(file)
    return replace(record, restorer=TrainedWith.of(options).restorer) if options else record


def _other_network(file: Path, ours: TrainedWith, theirs: TrainedWith) -> list[str]:
    """Return the arguments in which two networks differ, if the same weights give different outputs in them."""
    if ours.restorer is None or theirs.restorer is None:
        return []
    networks = (ours.restorer.network, theirs.restorer.network)
    one, other = (dict(flatten(network, "network_g")) for network in networks)
    keys = [key for key in {**one, **other} if one.get(key) != other.get(key)]
    found = [f"{key} {one.get(key, 'null')} and {other.get(key, 'null')}" for key in keys]
    if not found:
        return []
    first, second = (attempt(functools.partial(_on_noise, file, network)) for network in networks)
    if first is None or second is None:  # the shapes of the tensors are compared later
        log.info("the mean has the network of %s. The trainings differ: %s", file, and_more(found))
        return []
    return [] if first.shape == second.shape and torch.allclose(first, second, atol=_ROUNDING) else found


@torch.no_grad()
def _on_noise(file: Path, option: Mapping[str, Any]) -> Tensor:
    network = load_network(file, option)
    torch.manual_seed(0)  # building the network has advanced the random generator
    x = noise_for(network)
    return select_output(network(x, **example_extras(network, x)), "restored")


# --- the tensors ---------------------------------------------------------------------------------


def _common_entries(files: Sequence[Path]) -> list[str]:
    """Return the checkpoints' keys, such as params_ema; [] unless vsr wrote all of them with the same keys."""
    entries = []
    for file in files:
        content = read_file(file, device="meta") if file.suffix == ".pth" else None
        if not isinstance(content, dict) or "params" not in content or not is_written_by_vsr(file, content):
            return []
        entries.append(list(content))
    return entries[0] if all(each == entries[0] for each in entries) else []


def _mean(
    files: Sequence[Path], shares: Sequence[float], entry: str | None, averaged: Sequence[bool]
) -> dict[str, Tensor]:
    """Return the mean of one entry. Only one checkpoint is in memory at a time, beside the sums.

    Args:
        averaged: For each file, whether to prefer params_ema to params. It is used only if ``entry`` is None.
    """
    sums: dict[str, Tensor] = {}
    types: dict[str, torch.dtype] = {}
    for file, share, is_averaged in zip(files, shares, averaged, strict=True):
        with logs.muted(logging.INFO if entry else logging.DEBUG):  # without ``entry``, log which entry is read
            weights = in_own_names(read_weights(file, entry, averaged=is_averaged), str(file), sums.keys())
        if not sums:
            sums = {name: _start_of_sum(tensor) for name, tensor in weights.items()}
            types = {name: tensor.dtype for name, tensor in weights.items()}
        _check_tensors(file, weights, files[0], sums)
        for name, tensor in weights.items():
            types[name] = torch.promote_types(types[name], tensor.dtype)
            if _is_whole(tensor):
                sums[name] = torch.maximum(sums[name], tensor)  # a counter, such as that of a batch norm
            elif share:  # a mask may be infinite, and 0 times that is NaN
                sums[name].add_(tensor, alpha=share)
    return {name: total.to(types[name]) for name, total in sums.items()}


def _is_whole(tensor: Tensor) -> bool:
    return not (tensor.is_floating_point() or tensor.is_complex())


def _start_of_sum(tensor: Tensor) -> Tensor:
    if _is_whole(tensor):
        return tensor
    return torch.zeros(tensor.shape, dtype=torch.promote_types(tensor.dtype, torch.float64))


def _check_tensors(file: Path, weights: Mapping[str, Tensor], first: Path, sums: Mapping[str, Tensor]) -> None:
    """Raise ValueError unless the tensors of a file can be added to the sums."""
    shared = [name for name in sums if name in weights]
    faults = {
        "only one of them has": sorted(sums.keys() ^ weights.keys()),
        "they have other shapes in": [name for name in shared if weights[name].shape != sums[name].shape],
    }
    if not any(faults.values()):
        tables = [name for name in shared if _is_whole(sums[name]) and sums[name].numel() > 1]
        faults["they have other integers in"] = [name for name in tables if not torch.equal(sums[name], weights[name])]
    for words, names in faults.items():
        if names:
            raise ValueError(
                f"{file}: expected the tensors of the network of {first}, but {words} {and_more(names)}. Average "
                "steps of one run, or fine-tunings of one checkpoint."
            )
    if broken := [name for name in shared if weights[name].isnan().any()]:
        raise ValueError(f"{file}: expected finite weights, got NaN in {and_more(broken)}. Leave this checkpoint out.")
