"""How frames are restored: the settings that validation, ``vsr.restore`` and ``vsr restore`` share."""

import contextlib
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from typing import Any, Literal, get_args

import torch

from vsr.interfaces import spec_of
from vsr.utils import torch_private
from vsr.utils.precision import full_float32, has_tf32, tf32

AnyNetwork = Callable[..., Any]  # a network, or any function of frames and extra inputs
Precision = Literal["auto", "float32", "tf32", "bfloat16", "float16"]
PRECISIONS = get_args(Precision)

AHEAD = 20  # with this many frames after each chunk, BasicVSR's PSNR is within 0.002 dB of that of the whole clip
BEHIND = 20


@dataclass(eq=False)
class Tiling:
    """The tile size. It starts as requested, and may shrink if memory runs out.

    Args:
        tile: Side in input pixels; 0: whole frames.
        overlap: Input pixels that neighbouring tiles share.
        shrink: Use smaller tiles if memory is short, down to 64 pixels or four times the overlap; later frames start
            with the size that worked. Without it, and below that size, the error is raised.
        option: Name of the option that the warning recommends.
        even: Treat ``tile`` as an upper limit. Keep the number of tiles, but shrink them to minimise the overlap.
    """

    tile: int = 0
    overlap: int = 16
    shrink: bool = field(default=False, kw_only=True)
    option: str = field(default="tile", kw_only=True)
    even: bool = field(default=False, kw_only=True)


@dataclass(frozen=True, kw_only=True)
class Settings:
    """All choices of a ``Runner``; ``restore`` and ``restore_segment`` describe them.

    Args:
        chunk_overlap: Only for streams, whose length is unknown.
        ahead, behind, exact: Only for segments.
        compile: Run the network through torch.compile; for recurrent and window networks, their blocks.
        output: The name of the network's output to return; see ``vsr.interfaces.outputs_of``.
        unbounded: The frames are measurements, which may lie far outside [0, 1]; see ``arrays.unbounded``.
        fast: On a GPU, replay calls that repeat as CUDA graphs, and move frames while the next one is computed.
        half: With ``fast``, use half precision instead of ``precision`` if a trial shows that it is harmless.
    """

    padding: str = "reflection_circle"
    chunk: int = 0
    chunk_overlap: int = 6
    ahead: int = AHEAD
    behind: int = BEHIND
    exact: bool = False
    tiling: Tiling | None = None
    self_ensemble: bool = False
    device: torch.device | str | None = None
    precision: Precision = "float32"
    compile: bool = False
    output: str = "restored"
    unbounded: bool = False
    fast: bool = False
    half: bool = False

    def __post_init__(self) -> None:
        if self.precision not in PRECISIONS:
            raise ValueError(f"precision: expected one of {', '.join(PRECISIONS)}, got {self.precision!r}.")
        if self.half and not self.fast:
            raise ValueError("half: expected it only with fast, got it alone. Add fast=True.")
        if self.tiling is not None:
            check_tile(self.tiling.tile, self.tiling.overlap)


def speed_settings(precision: Precision | None, *, fast: bool) -> dict[str, Any]:
    """Return the fields of ``Settings`` for these two options. A precision that the user states is kept."""
    return {"precision": precision or "float32", "fast": fast, "half": fast and precision in (None, "auto")}


def check_tile(tile: int, overlap: int) -> None:
    if tile < 0 or overlap < 0 or (tile and overlap >= tile):
        raise ValueError(
            f"tile: expected 0 for whole frames, or a side in pixels above tile_overlap, got tile {tile} and "
            f"tile_overlap {overlap}. Use larger tiles or a smaller overlap."
        )


def fast_precision(network: AnyNetwork, device: torch.device) -> Precision:
    """Return the precision in which a network is fastest on a device with a PSNR change below 0.01 dB.

    On CPUs with AMX, channels-last convolutions take a third to a fifth of the time in bfloat16; networks with their
    own kernels gain nothing.
    """
    if device.type == "cpu" and spec_of(network).channels_last and torch_private.has_amx():
        return "bfloat16"
    return "tf32" if has_tf32(device) else "float32"


@contextlib.contextmanager
def computing(precision: Precision, device: torch.device) -> Iterator[None]:
    """Let networks compute in this precision within the block, without converting their weights."""
    with tf32(True) if precision == "tf32" else full_float32():
        if precision in ("float32", "tf32"):
            yield
        else:
            with torch.autocast(device.type, dtype=getattr(torch, precision)):
                yield
