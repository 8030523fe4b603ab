"""Call a network that restores frames: padding, tiles, self-ensemble, precision, and carried state."""

import contextlib
import itertools
import math
from collections.abc import Iterator
from typing import Any, Literal

import torch
from torch import Tensor

from vsr.inference.carried import Carried, carries
from vsr.inference.complexity import evaluating
from vsr.inference.counting import Report, counting
from vsr.inference.fallback import Tiling
from vsr.inference.features import with_kept_features
from vsr.inference.frames import check_restores, describe, explain_channels
from vsr.inference.streams import separately
from vsr.inference.tiles import Restorer, frames_first, padded
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.utils.memory import out_of_memory
from vsr.utils.precision import full_float32, tf32

Precision = Literal["auto", "float32", "tf32", "bfloat16", "float16"]
PRECISIONS = ("auto", "float32", "tf32", "bfloat16", "float16")


def infer(
    network: Restorer, x: Tensor, *, tile: int = 0, tile_overlap: int = 16, self_ensemble: bool = False
) -> Tensor:
    """Run a network on frames of any size, without gradients.

    The frames are padded to the network's ``size_multiple`` and ``min_size`` (default 1), and the output is cropped.
    The network is not switched to eval mode.

    Args:
        network: Maps (b, 3, h, w) or (b, t, 3, h, w) to the same shape, or one frame of it, with h and w scaled by s.
        x: (b, 3, h, w) or (b, t, 3, h, w), floating point, RGB in [0, 1].
        tile: Side, in input pixels, of the tiles in which frames are restored; 0: whole frames. Rounded up to
            ``size_multiple``. A stereo network (``kind``) gets strips of this height and full width, because it
            compares the views along rows.
        tile_overlap: Overlap of neighbouring tiles in input pixels.
        self_ensemble: Average over the 8 flips and rotations, at 8 times the cost.

    Returns:
        The network's output for the original frames: (b, 3, s*h, s*w) or (b, t, 3, s*h, s*w).

    Raises:
        ValueError: ``x`` has another shape or type, tile and overlap do not fit, or the size of the network's output is
            not an integer multiple of its input's.
    """
    if not isinstance(x, Tensor) or x.dim() not in (4, 5) or not x.is_floating_point() or 0 in x.shape:
        raise ValueError(f"x: expected a floating point tensor (b, 3, h, w) or (b, t, 3, h, w), got {describe(x)}.")
    check_tile(tile, tile_overlap)
    network = frames_first(network)
    stated = with_defaults(network, Network)
    options: dict[str, Any] = {
        "multiple": stated.size_multiple,
        "smallest": stated.min_size,
        "tile": tile,
        "overlap": tile_overlap,
        "whole_rows": stated.kind == "stereo",
    }
    with torch.no_grad():  # not inference_mode, whose tensors could never be used in training
        if not self_ensemble:
            return padded(network, x, **options)
        total: Tensor | None = None
        for turns, flip in itertools.product(range(4), (False, True)):
            view = torch.rot90(x.flip(-1) if flip else x, turns, (-2, -1))
            result = torch.rot90(padded(network, view.contiguous(), **options), -turns, (-2, -1))
            result = result.flip(-1) if flip else result
            finer = result.to(torch.promote_types(result.dtype, torch.float32))
            total = finer if total is None else total + finer
        assert total is not None, "there are 8 views"
        return (total / 8).to(result.dtype)


class Calls:
    """Restores the parts of one video: images, windows, or consecutive chunks of a clip.

    Args:
        network: The network, or any function with the same signature; it runs in eval mode.
        tiling: Size of the tiles.
        self_ensemble: See ``infer``.
        carry: Pass on the state of a network with ``carry`` from call to call.
        precision: Precision of the computation; the result has that of its input.

    Raises:
        ValueError: The network does not restore images, or one of its attributes is invalid.
    """

    def __init__(
        self,
        network: Restorer,
        *,
        tiling: Tiling,
        self_ensemble: bool = False,
        carry: bool = False,
        precision: Precision = "float32",
    ) -> None:
        check_restores(network)
        if precision not in PRECISIONS:
            raise ValueError(f"precision: expected one of {', '.join(PRECISIONS)}, got {precision!r}.")
        self.network = frames_first(network)
        self.stated = with_defaults(self.network, Network, num_frame=None, scale=1)
        self.temporal = temporal_of(self.network)
        if self.temporal not in ("image", "window", "clip"):
            raise ValueError(
                f"network.temporal: expected 'image', 'window' or 'clip', got {self.temporal!r}. Correct it."
            )
        self.num_frame = self.stated.num_frame if self.temporal == "window" else 1
        if not isinstance(self.num_frame, int):
            raise ValueError(f"network.num_frame: expected the length of the window, got {self.num_frame!r}. Set it.")
        check_tile(tiling.tile, tiling.overlap)
        self.tiling, self.self_ensemble, self.precision = tiling, self_ensemble, precision
        carry = carry and self.temporal == "clip" and carries(self.network)
        self.carried = Carried(self.network) if carry else None
        self._whole = self.network if self_ensemble else with_kept_features(self.network)

    def __call__(self, x: Tensor, keep: int | None = None) -> Tensor:
        """Restore an image (3, h, w), the centre of a window (t, 3, h, w), or the frames of a clip (t, 3, h, w).

        Args:
            x: Floating point, on the network's device.
            keep: For a clip and a network that carries state: how many of the first frames to restore.
        """

        def at(size: int) -> Tensor:
            if self.carried:
                self.carried.again()
            called = self.carried or (self.network if size else self._whole)
            return infer(
                called, x[None], tile=size, tile_overlap=self.tiling.overlap, self_ensemble=self.self_ensemble
            )[0]

        if self.carried and keep:
            self.carried.start(keep)
        with self._running(x):
            self.tiling.fit(self.network, x[None])
            y = self.tiling.run(at, x, multiple=self.stated.size_multiple)
        of_clip = self.temporal == "clip"
        if y.dim() != (4 if of_clip else 3) or (of_clip and len(y) != (keep or len(x))):
            form = "all frames (1, t, 3, h, w)" if of_clip else "one frame (1, 3, h, w)"
            raise ValueError(
                f"network.temporal: expected {form} from a network that is '{self.temporal}', got {(1, *y.shape)}. "
                "Correct the attribute."
            )
        return y if self.precision == "float32" else y.to(x.dtype)

    def continued(self, x: Tensor, keep: int, *, skip: int = 0, report: Report | None = None) -> Iterator[Tensor]:
        """Yield the frames ``skip`` to ``keep - 1`` of the next chunk (t, 3, h, w), for a network that carries state.

        If possible each frame is yielded as soon as it exists: it is then written while the next one is computed.
        """
        carried = self.carried
        assert carried is not None
        with self._running(x):
            self.tiling.fit(self.network, x[None])
        streams = carried.streams and not self.tiling.tile and not self.self_ensemble
        steps = carried.steps(len(x) - (skip if streams and skip < keep else 0), keep)
        with counting(self.network, lambda: steps * self._calls_for(x), keep - skip, report):
            if streams:
                try:
                    for frame in self._each(carried.stream(x, keep, skip), x):
                        skip += 1
                        yield frame
                    return
                except (RuntimeError, MemoryError) as error:
                    if not (self.tiling.shrink and out_of_memory(error)):
                        raise
            rest = self(x, keep)[skip:]
        yield from separately(rest)

    def _each(self, frames: Iterator[Tensor], x: Tensor) -> Iterator[Tensor]:
        """Advance a network's generator; its modes and precision must not apply to the caller between two frames."""
        while True:
            with torch.no_grad(), self._running(x):
                frame = next(frames, None)
            if frame is None:
                return
            yield frame if self.precision == "float32" else frame.to(x.dtype)

    def _calls_for(self, x: Tensor) -> int:
        """Return the number of tiles times that of the self-ensemble's views."""
        tile, overlap = self.tiling.tile, self.tiling.overlap
        tiles = math.prod(math.ceil((side - overlap) / (tile - overlap)) for side in x.shape[-2:] if 0 < tile < side)
        return tiles * (8 if self.self_ensemble else 1)

    @contextlib.contextmanager
    def _running(self, x: Tensor) -> Iterator[None]:
        try:
            with evaluating(self.network), self.computing(x.device):
                yield
        except (ValueError, RuntimeError) as error:
            if reason := explain_channels(self.network, x):
                raise ValueError(reason) from error
            raise

    def computing(self, device: torch.device) -> contextlib.AbstractContextManager[None]:
        """Return the context in which the network computes on this device."""
        if self.precision == "auto":
            self.precision = fast_precision(self.network, device)
        return computing(self.precision, device)


def fast_precision(network: Restorer, device: torch.device) -> Precision:
    """Return the precision in which a network is fastest on a device with a PSNR change below 0.01 dB.

    On CPUs with AMX, channels-last convolutions take a third to a fifth of the time in bfloat16 (BasicVSR 219 ms
    instead of 1092, PSNR 34.874 instead of 34.879 dB); networks with their own kernels gain nothing.
    """
    amx = getattr(torch.cpu, "_is_amx_tile_supported", lambda: False)
    if device.type == "cpu" and with_defaults(network, Network).channels_last and amx():
        return "bfloat16"
    return "tf32" if device.type == "cuda" else "float32"


@contextlib.contextmanager
def computing(precision: Precision, device: torch.device) -> Iterator[None]:
    """Let networks compute in this precision within the block, without converting their weights."""
    with tf32(True) if precision == "tf32" else full_float32():
        if precision in ("float32", "tf32"):
            yield
        else:
            with torch.autocast(device.type, dtype=getattr(torch, precision)):
                yield


def check_tile(tile: int, overlap: int) -> None:
    if tile < 0 or overlap < 0 or (tile and overlap >= tile):
        raise ValueError(
            f"tile: expected 0 for whole frames, or a side in pixels above tile_overlap, got tile {tile} and "
            f"tile_overlap {overlap}. Use larger tiles or a smaller overlap."
        )
