"""Run the output layers in tiles. They have 64 channels at the output's size, which is 2 GB per tensor for 4K."""

from collections.abc import Callable
from dataclasses import dataclass
from typing import Any

from torch import Tensor, nn

from vsr.archs import head
from vsr.archs.fast.tiles import tiled
from vsr.ops.comparison import noise
from vsr.ops.fast_paths import Example, is_conv, replaces
from vsr.ops.winograd import convolve

TILE = 64  # largest side of a tile of features on a CPU, in pixels; upscaled x4, a tile takes 19 MB
LAYERS = ("upconv1", "upconv2", "conv_hr", "conv_last", "upsample1", "upsample2")  # the last two in RealBasicVSR


@dataclass(frozen=True)
class _Step:
    """A convolution, then a pixel shuffle, then a leaky ReLU."""

    conv: nn.Module
    shuffle: int = 1
    slope: float = 0.1


def _steps(network: Any) -> list[_Step]:
    steps = [
        _Step(network.upconv2, shuffle=head.last_step(network.enlarges_by)),
        _Step(network.conv_hr),
        _Step(network.conv_last, slope=1.0),
    ]
    if network.enlarges_by == 4:
        steps.insert(0, _Step(network.upconv1, shuffle=2))
    return steps


def _has_plain_layers(network: Any, _: Tensor) -> bool:
    return all(is_conv(step.conv, 3) for step in _steps(network))


def _small_features(_: Any, x: Tensor) -> tuple[Tensor]:
    return (noise(1, x.shape[1], 3, 8),)  # two tiles


@replaces(head.OutputLayers, "upsample", when=_has_plain_layers, example=Example(_small_features, parts=LAYERS))
def _upsample(written: Callable[..., Tensor], network: Any, x: Tensor) -> Tensor:
    steps = _steps(network)

    def run(part: Tensor) -> Tensor:
        for step in steps:
            part = convolve(step.conv, part, step.slope, shuffle=step.shuffle)
        return part

    return tiled(run, x, cpu_tile=TILE, reach=2, scale=network.enlarges_by).contiguous()


@replaces(head.OutputLayers, "upsample", when=lambda *_: True)
def _contiguous(written: Callable[..., Tensor], network: Any, x: Tensor) -> Tensor:
    """Make the output contiguous. The fast convolutions return channels last, but callers may ``view`` it."""
    out = written(network, x)
    return out.contiguous() if isinstance(out, Tensor) else out
