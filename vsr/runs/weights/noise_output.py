"""Fingerprint a network by running it on fixed noise. This detects changes outside the source, as in a global."""

import contextlib
import functools
import logging
import math
import warnings
import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.interfaces import outputs_of
from vsr.ops import library
from vsr.processes import dist, logs
from vsr.runs.checkpoints import checkpoint_entries, weights_digest
from vsr.runs.folder import best_weights, newest_weights
from vsr.runs.output import TRAINED, UNTRAINED, Output, Reading, Shapes
from vsr.runs.record import Record
from vsr.runs.source import has_own_code
from vsr.utils import names
from vsr.utils.breakpoints import skipping_breakpoints
from vsr.utils.devices import choose_device
from vsr.utils.precision import tf32
from vsr.utils.seeds import keeping_random_state, seeded
from vsr.utils.source_files import vsr_digest
from vsr.utils.torch_private import tree_leaves
from vsr.weights.build import build_network
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)

# The size of a sketch. Existing runs store sketches, so never change these numbers or the noise.
_WIDTH = 4099  # a prime, so that the directions do not repeat with the rows of an image
_DIRECTIONS = 4

Found = TypeVar("Found")


def output_of(option: Mapping[str, Any], inputs: Shapes, device: torch.device, root: Path | None) -> Output | None:
    """Build a network and return its fingerprint. Return None if it fails, as when only its model class can call it.

    Args:
        root: A run folder, whose last and best weights are used, too.
    """

    def compute() -> Output:
        network = build_network({key: value for key, value in option.items() if key not in PARTS_FROM}).to(device)
        readings = {}
        for name, weights in _weights_to_read(network, root):
            with contextlib.suppress(RuntimeError, ValueError):  # layers were renamed, or the weights have diverged
                network.load_state_dict(weights)
                readings[name] = reading_of(network.eval(), inputs, device)
        return Output(readings=readings, device=device.type, inputs=inputs, made_by=_made_by())

    output = attempt(compute)
    return output if output and output.readings else None


def output_like(
    record: Record, root: Path, options: Options, option: Any = None, device: torch.device | None = None
) -> Output | None:
    """Recompute the fingerprint in the record of the run in ``root`` with the current code. None: not comparable.

    Args:
        option: The network's option; None: network_g.
        device: None: the type of device that computed the stored fingerprint, if it is available.
    """
    stored = record.output
    if stored is None:
        return None
    option = option or to_data(options.network_g)
    if stored.made_by == _made_by() and option == record.options.get("network_g") and not has_own_code(options):
        return stored

    log.info("running network_g on noise, to compare its output with the one that %s has stored", root)
    device = device or (torch.device("cpu") if stored.device == "cpu" else choose_device(None))
    arguments = (option, stored.inputs, device, root if stored.is_trained else None)
    output = output_of(*arguments)
    if output and output.differs_from(stored):
        again = output_of(*arguments)
        if again is None or again.differs_from(output):  # the network is random, even with a fixed seed
            return None
    return output


def _made_by() -> str:
    return f"{vsr_digest()} {torch.__version__}"


def _weights_to_read(network: nn.Module, root: Path | None) -> Iterator[tuple[str, Mapping[str, Tensor]]]:
    """Yield each set of weights once, with the name of its reading."""
    yield UNTRAINED, network.state_dict() | {name: _noise_like(name, each) for name, each in network.named_parameters()}
    files = [find(root / names.MODELS) for find in (newest_weights, best_weights)] if root else []
    entries = map(checkpoint_entries, filter(None, files))
    trained = [each.get("params_ema") or each.get("params") or {} for each in entries]
    yield from {TRAINED + weights_digest(weights): weights for weights in trained}.items()


def _noise_like(name: str, parameter: Tensor) -> Tensor:
    """Return pseudo-random weights that depend only on the name and shape. Zeros would hide the earlier layers."""
    size = 1 / math.sqrt(parameter[0].numel()) if parameter.dim() > 1 and parameter.numel() else 0.5
    return size * torch.as_tensor(noise(parameter.shape, zlib.crc32(name.encode())))


@torch.no_grad()
def reading_of(network: Callable[..., Any], inputs: Shapes, device: torch.device) -> Reading:
    """Return the ``sketch`` of a network's output on noise in [0, 1]. Call it inside ``attempt``."""
    given: dict[str, Tensor] = {}
    for seed, (name, shape) in enumerate(inputs.items()):
        given[name] = torch.from_numpy(noise(shape, seed)).to(device) / 2 + 0.5
    positional = [given.pop(name) for name in list(given) if name.isdecimal()]

    with seeded(0), torch.autocast(device.type, enabled=False):
        if device.type == "cuda":
            torch.cuda.manual_seed(0)
        result = network(*positional, **given)
    try:
        return sketch([outputs_of(result)["restored"]])  # ignore auxiliary outputs, such as one added for a figure
    except ValueError:  # only its model class knows which output is the picture
        return sketch([each for each in tree_leaves(result) if isinstance(each, Tensor)])


def attempt(find: Callable[[], Found]) -> Found | None:
    """Call ``find`` with seed 0, and return its result, or None if it fails. Logs and the RNG state are unaffected.

    The user's code can still print, because its output may be the prompt of a debugger.
    """
    try:
        with (
            keeping_random_state(),
            seeded(0),
            tf32(False),
            logs.muted(logging.ERROR),
            library.job(),
            dist.alone(),
            dist.hidden(),
            skipping_breakpoints(),
            warnings.catch_warnings(action="ignore"),
        ):
            return find()
    except Exception as error:  # the user's code may raise anything; a run reports it
        log.debug("a part of the record stays unknown: %r", error)
        return None


def sketch(tensors: Iterable[Tensor]) -> Reading:
    """Reduce tensors to a few numbers: their root mean square, and their projections on fixed random directions.

    A change of the numbers moves each projection by about the root mean square of that change.

    Raises:
        ValueError: A number is not finite, so that the reading would show nothing.
    """
    flat = [each.detach().float().cpu().numpy().ravel() for each in tensors]
    count = max(1, sum(map(len, flat)))
    rows = np.concatenate([*flat, np.zeros(-count % _WIDTH or _WIDTH)], dtype=np.float64)
    rows = rows[: len(rows) // _WIDTH * _WIDTH].reshape(-1, _WIDTH)
    signs = np.sign(noise((_DIRECTIONS, len(rows)), seed=1))
    projections = np.einsum("dw,dw->d", np.einsum("dr,rw->dw", signs, rows), _directions()) / math.sqrt(count)
    size = math.sqrt(np.einsum("rw,rw->", rows, rows) / count)
    if not math.isfinite(size):
        raise ValueError("its values are not finite")
    return [float(f"{value:.9g}") for value in (size, *projections)]


def noise(shape: Sequence[int], seed: int = 0) -> np.ndarray:
    """Return numbers between -1 and 1 that are the same on every machine, and in every version of NumPy."""
    return np.random.RandomState(seed).uniform(-1, 1, tuple(shape)).astype(np.float32)


@functools.cache
def _directions() -> np.ndarray:
    return np.sign(noise((_DIRECTIONS, _WIDTH)))
