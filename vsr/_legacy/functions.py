"""Functions of earlier versions that vsr itself no longer calls. ``names`` lists their old places."""

import itertools
from collections.abc import Callable, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs.head import OutputLayers
from vsr.inference.chunks import even_borders, overlapping
from vsr.inference.features import FeatureCache
from vsr.inference.recurrent import Loop, loop_for
from vsr.inference.settings import AnyNetwork, Tiling
from vsr.inference.shortcuts import extracts_once, has_loop
from vsr.inference.tiles import pad_for, run_tiles
from vsr.interfaces import NetworkSpec
from vsr.ops.recompute import recomputed


def padded(
    network: AnyNetwork, x: Tensor, *, multiple: int, smallest: int, tile: int, overlap: int, whole_rows: bool = False
) -> Tensor:
    stated = NetworkSpec(size_multiple=multiple, min_size=smallest, kind="stereo" * whole_rows)
    return run_tiles(network, x, stated, Tiling(tile, overlap))


def tiled(
    network: AnyNetwork, x: Tensor, *, tile: int, overlap: int, multiple: int, whole_rows: bool = False
) -> Tensor:
    return padded(network, x, multiple=multiple, smallest=1, tile=tile, overlap=overlap, whole_rows=whole_rows)


def resume(model: Any, options: Any, folder: Any, *, force: bool = False) -> tuple[int, int]:
    from vsr.engine.resume import find_state, start_from

    start_from(model, options, folder, found := find_state(options, folder), force=force)
    return (int(found[1]["step"]), int(found[1]["draw"])) if found else (0, 0)


def pad_frames(x: Tensor, *, multiple: int, smallest: int) -> Tensor:
    return pad_for(x, NetworkSpec(size_multiple=multiple, min_size=smallest))


def average_flips(restore: AnyNetwork, pairs: Tensor) -> Tensor:
    return run_tiles(restore, pairs, NetworkSpec(kind="stereo"), Tiling(), self_ensemble=True)


def chunks(frames: Iterable[Tensor], chunk: int, overlap: int) -> Iterator[tuple[Tensor, slice]]:
    for x, seen, kept in overlapping(frames, chunk, overlap):
        yield x, slice(kept.start - seen.start, kept.stop - seen.start)


def pieces(first: int, stop: int, total: int, chunk: int, *, ahead: int, behind: int) -> Iterator[tuple[range, range]]:
    for start, end in itertools.pairwise(even_borders(first, stop, chunk - ahead - behind)):
        yield range(max(0, start - behind), min(total, end + ahead)), range(start, end)


def carries(network: AnyNetwork) -> bool:
    return has_loop(network)


def loop_of(network: AnyNetwork) -> Loop | None:
    return loop_for(network) if has_loop(network) else None


def with_kept_features(network: AnyNetwork) -> AnyNetwork:
    if not extracts_once(network):
        return network
    cache = FeatureCache(network)
    vars(cache).update(size_multiple=network.size_multiple, min_size=network.min_size)  # for ``infer``
    return cache


def lrelu(x: Tensor) -> Tensor:
    """Apply BasicVSR's LeakyReLU in place."""
    return nn.functional.leaky_relu(x, 0.1, inplace=True)


def thrifty(forward: Callable[..., Any], *args: Any) -> Any:
    """Call ``forward``; on a CPU keep only ``args`` for the backward pass, which computes the rest again."""
    on_cpu = args[0].device.type == "cpu" and not torch.compiler.is_compiling()
    return recomputed(forward, *args) if on_cpu else forward(*args)


def thrifty_block(block: nn.Module, x: Tensor) -> Any:
    return thrifty(block, x)


class FrameConv(nn.Conv3d):
    """A convolution of each frame (n, channels, h, w); the weight has 1 in time."""

    def __init__(self, in_channels: int, out_channels: int, kernel_size: int = 3, *, bias: bool) -> None:
        padding = (0, kernel_size // 2, kernel_size // 2)
        super().__init__(in_channels, out_channels, (1, kernel_size, kernel_size), padding=padding, bias=bias)

    def forward(self, input: Tensor) -> Tensor:
        return super().forward(input.unsqueeze(2)).squeeze(2)


class ClipConv(nn.Conv3d):
    """A 3x3x3 convolution of a clip (b, t, channels, h, w)."""

    def __init__(self, in_channels: int, out_channels: int, *, bias: bool) -> None:
        super().__init__(in_channels, out_channels, 3, padding=1, bias=bias)

    def forward(self, input: Tensor) -> Tensor:
        return super().forward(input.transpose(1, 2)).transpose(1, 2)


def bands(x: Tensor, reach: int) -> Iterator[tuple[Tensor, slice, slice]]:
    """Yield images as a single band of rows, which gives the same result as several."""
    yield x, slice(0, x.shape[-2]), slice(0, x.shape[-2])


def joined(parts: Iterable[Tensor]) -> Tensor:
    return torch.cat(list(parts), -2)


def frame_by_frame(block: Callable[[Tensor], Tensor], x: Tensor) -> Tensor:
    return block(x)


STILL = 0.2  # pixels per frame


def enlarged_detail(network: Any, feature: Tensor) -> Tensor:
    return OutputLayers.upsample(network, feature)
