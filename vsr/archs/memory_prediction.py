"""Predict the next frame from the last one and a static memory of the previous ones: encoder, memory, decoder.

It is an end-to-end memory network (Sukhbaatar et al., NIPS 2015, arXiv:1503.08895), whose "sentences" are frames. An
encoder turns all frames into features, and a memory stores them. The query (the last frame) reads from the memory, and
a decoder turns the result into a picture. This network has no publication and no weights. Names and defaults come from
the original experiments, and the mathematics is vsr's interpretation:

* Levels 1 ... L have channels[1] ... channels[L]; the encoder halves the sides at each. The *bottleneck* always has a
  memory; if noskip[l - 1] is false, the decoder gets the query's features of level l and, with ``multi``,
  the query's result from a memory of that level.
* *static*: slots are written once, from the frames of the sample; nothing is kept for the next sample.
* A memory of level l has embed_size * channels[l] / channels[L] channels: proportional to the encoder's, so that
  embed_size is that of the bottleneck.
"""

import itertools
from collections.abc import Sequence
from functools import partial
from typing import Literal, overload

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, check_counts, check_positive
from vsr.interfaces import Network
from vsr.ops.memory_reads import read_everywhere, read_neighbourhood, read_similarity
from vsr.registry import NETWORKS

RESIDUAL_BLOCKS = 2  # per level of the ResNet, in encoder and decoder
BOTTLENECK = "bottleneck"
Weights = dict[str, list[Tensor]]  # by level, for each hop: (b, memory_size), or per pixel (b, memory_size, h, w)


class ConvPair(nn.Sequential):
    """Two 3x3 convolutions with ReLUs: (b, into, h, w) -> (b, out, h, w)."""

    def __init__(self, into: int, out: int) -> None:
        super().__init__(
            nn.Conv2d(into, out, 3, padding=1),
            nn.ReLU(),
            nn.Conv2d(out, out, 3, padding=1),
            nn.ReLU(),
        )


class ResidualStage(nn.Sequential):
    """A 3x3 convolution with stride, a ReLU, and residual blocks: (b, into, h, w) -> (b, out, h/stride, w/stride)."""

    def __init__(self, into: int, out: int, *, stride: int) -> None:
        blocks = [ResidualBlockNoBN(out) for _ in range(RESIDUAL_BLOCKS)]
        super().__init__(nn.Conv2d(into, out, 3, stride=stride, padding=1), nn.ReLU(), *blocks)


class UNetDown(nn.Module):
    """Levels of two convolutions, each followed by a convolution with stride 2.

    Args:
        channels: Channels of the image, then of each level.
    """

    def __init__(self, channels: Sequence[int]) -> None:
        super().__init__()
        self.levels = nn.ModuleList(ConvPair(*pair) for pair in itertools.pairwise(channels))
        self.reductions = nn.ModuleList(nn.Conv2d(c, c, 3, stride=2, padding=1) for c in channels[1:])

    def forward(self, x: Tensor) -> tuple[Tensor, list[Tensor]]:
        """Return the bottleneck of images (n, channels[0], h, w), and each level's features before downsampling."""
        features = []
        for level, reduction in zip(self.levels, self.reductions, strict=True):
            features.append(level(x))
            x = reduction(features[-1])
        return x, features


def _steps_up(channels: Sequence[int]) -> list[tuple[int, int]]:
    """Return (input channels from the coarser level, output channels) for each level of a decoder."""
    levels = channels[1:]
    below = [*levels[1:], levels[-1]]  # the bottleneck has the channels of the last level
    return list(zip(below, levels, strict=True))


class UNetUp(nn.Module):
    """Levels of upsampling by 2 (nearest, then a convolution) and two convolutions; the last one makes the picture.

    Args:
        channels: The channels of each level, as in the encoder.
        extra: Additional input channels of each level, from the first one on.
        num_out_ch: Channels of the picture.
    """

    def __init__(self, channels: Sequence[int], extra: Sequence[int], num_out_ch: int) -> None:
        super().__init__()
        self.enlargements = nn.ModuleList(nn.Conv2d(into, out, 3, padding=1) for into, out in _steps_up(channels))
        self.levels = nn.ModuleList(ConvPair(c + more, c) for c, more in zip(channels[1:], extra, strict=True))
        self.last = nn.Conv2d(channels[1], num_out_ch, 3, padding=1)

    def forward(self, x: Tensor, skips: Sequence[Sequence[Tensor]]) -> Tensor:
        """Decode the bottleneck (b, channels[-1], h, w), given the skip connections of each level."""
        for index in reversed(range(len(self.levels))):
            x = F.interpolate(x, scale_factor=2, mode="nearest")
            x = F.relu(self.enlargements[index](x))
            x = self.levels[index](torch.cat((x, *skips[index]), 1))
        out: Tensor = self.last(x)
        return out


class ResNetDown(nn.Module):
    """A convolution, and stages of stride 2 with residual blocks; arguments and results as in ``UNetDown``."""

    def __init__(self, channels: Sequence[int]) -> None:
        super().__init__()
        self.first = nn.Conv2d(channels[0], channels[1], 3, padding=1)
        widths = (channels[1], *channels[1:])  # after ``first``, and after each stage
        self.stages = nn.ModuleList(ResidualStage(into, out, stride=2) for into, out in itertools.pairwise(widths))

    def forward(self, x: Tensor) -> tuple[Tensor, list[Tensor]]:
        x = F.relu(self.first(x))
        for stage in self.stages:
            x = stage(x)
        return x, []


class ResNetUp(nn.Module):
    """Stages with residual blocks, each after upsampling by 2; arguments as in ``UNetUp``, but without skips."""

    def __init__(self, channels: Sequence[int], num_out_ch: int) -> None:
        super().__init__()
        self.stages = nn.ModuleList(ResidualStage(into, out, stride=1) for into, out in _steps_up(channels))
        self.last = nn.Conv2d(channels[1], num_out_ch, 3, padding=1)

    def forward(self, x: Tensor, skips: Sequence[Sequence[Tensor]]) -> Tensor:
        for stage in reversed(self.stages):
            x = stage(F.interpolate(x, scale_factor=2, mode="nearest"))
        out: Tensor = self.last(x)
        return out


class StaticMemory(nn.Module):
    """Slots with the embedded features of sentences, from which a query reads.

    Query u_0 = B x_q, keys A x_s, values C x_s; each hop reads o, and the next one uses u + o with the same keys. The
    result is conv1x1([u_0; o of the last hop]), or conv1x1(u_0) without hops.

    Args:
        channels: The channels of the features.
        embed_size: Channels of queries, keys and values.
        memory_size: Number of slots. If there are more sentences, the last ones are used; empty slots get no weight.
        hops: Number of reads; 0: no memory.
        read: 'pixsim', 'pixwise' or 'pixsentence', see ``vsr.ops.memory_reads``.
        embedding: 'sep1by1': a 1x1 convolution each for query, key and value; 'Conv': 3x3 ones; 'FC': linear layers
            over all channels and positions, which give one vector per slot, and one back.
        pad: Radius of pixwise's search.
        flat2d: Stride of a 3x3 convolution applied to query and keys before pixsim compares them; 0: none.
        size: Height and width of the features; only required by FC.
    """

    def __init__(
        self,
        channels: int,
        *,
        embed_size: int,
        memory_size: int,
        hops: int,
        read: str,
        embedding: str,
        pad: int,
        flat2d: int,
        size: tuple[int, int] | None,
    ) -> None:
        super().__init__()
        self.memory_size = memory_size
        self.hops = hops
        self.read = read
        self.crop = 2 * pad + 1

        self.embed_q = _embedding(embedding, channels, embed_size, size)
        if hops:
            self.embed_k = _embedding(embedding, channels, embed_size, size)
            self.embed_v = _embedding(embedding, channels, embed_size, size)
        self.flat: nn.Module = nn.Identity()
        if flat2d and hops:
            self.flat = nn.Conv2d(embed_size, embed_size, 3, stride=flat2d, padding=1)
        result_size = 2 * embed_size if hops else embed_size  # the query, and what the last hop has read
        self.out = _output_layer(embedding, result_size, channels, size)

    def forward(self, query: Tensor, sentences: Tensor) -> tuple[Tensor, list[Tensor]]:
        """Read for features (b, c, h, w) from those of sentences (b, s, c, h, w).

        Returns:
            (b, c, h, w), and the weights of each hop: (b, memory_size) for pixsim; else (b, memory_size, h, w), for
            pixwise summed over the positions around each pixel.
        """
        first = self.embed_q(query)
        if not self.hops:
            return self.out(first), []
        k, v, mask = self._write(sentences)
        u = first
        weights = []
        for _ in range(self.hops):
            o, hop_weights = self._read(u, k, v, mask)
            weights.append(hop_weights)
            u = u + o
        return self.out(torch.cat((first, o), 1)), weights

    def _write(self, sentences: Tensor) -> tuple[Tensor, Tensor, Tensor | None]:
        """Return the keys and the values of all slots, and which slots are filled (b, memory_size); None: all."""
        sentences = sentences[:, -self.memory_size :]
        filled = sentences.shape[1]
        images = sentences.flatten(0, 1)
        k = self.embed_k(images).unflatten(0, (-1, filled))
        v = self.embed_v(images).unflatten(0, (-1, filled))
        mask = None
        if filled < self.memory_size:
            empty_slots = (0, 0, 0, 0, 0, 0, 0, self.memory_size - filled)  # F.pad begins with the last axis
            k = F.pad(k, empty_slots)
            v = F.pad(v, empty_slots)
            mask = torch.arange(self.memory_size, device=k.device).expand(k.shape[0], -1) < filled
        if self.read == "pixsim":
            k = self.flat(k.flatten(0, 1)).unflatten(0, (-1, self.memory_size))
        return k, v, mask

    def _read(self, u: Tensor, k: Tensor, v: Tensor, mask: Tensor | None) -> tuple[Tensor, Tensor]:
        if self.read == "pixsim":
            return read_similarity(self.flat(u), k, v, mask=mask)
        if self.read == "pixsentence":
            return read_everywhere(u, k, v, mask=mask)
        o, weights = read_neighbourhood(u, k, v, crop=self.crop, mask=mask)
        return o, weights.sum(2)


def _embedding(embedding: str, channels: int, embed_size: int, size: tuple[int, int] | None) -> nn.Module:
    """Return a layer that maps features to queries, keys or values; see ``StaticMemory``."""
    if embedding == "FC":
        assert size is not None
        linear = nn.Linear(channels * size[0] * size[1], embed_size)
        return nn.Sequential(nn.Flatten(), linear, nn.Unflatten(1, (embed_size, 1, 1)))
    if embedding == "Conv":
        return nn.Conv2d(channels, embed_size, 3, padding=1)
    return nn.Conv2d(channels, embed_size, 1)


def _output_layer(embedding: str, result_size: int, channels: int, size: tuple[int, int] | None) -> nn.Module:
    """Return the layer that maps the result of a memory back to features."""
    if embedding == "FC":
        assert size is not None
        linear = nn.Linear(result_size, channels * size[0] * size[1])
        return nn.Sequential(nn.Flatten(), linear, nn.Unflatten(1, (channels, *size)))
    return nn.Conv2d(result_size, channels, 1)


@NETWORKS.register
class MemoryPrediction(Network):
    """Frame prediction with a memory: the next frame, its difference to the last one, or the optical flow to it.

    Args:
        encoder: 'unet_conv' or 'resnet', and the decoder that belongs to it. The ResNet has no skips.
        channels: Channels of a frame, then of each level.
        noskip: One flag for each level. True: the level has no skip connection and no memory.
        input_size: Input frames ('sentences'); the last one is the query.
        memory_size: Memory slots; if there are more sentences, the last ones are kept.
        embed_size: Channels of the memory at the bottleneck.
        hops: Successive reads of the memory; 0: no memory.
        read: Attention weights: 'pixsim': one per slot; 'pixwise': for each pixel, one per neighbouring position in
            every slot; 'pixsentence': for each pixel, one per position.
        embedding: 'sep1by1', 'Conv' (3x3) or 'FC', see ``StaticMemory``.
        pad: Radius of pixwise's search, a square of 2 * pad + 1 pixels.
        flat2d: Stride of a 3x3 convolution between the embeddings and pixsim; 0: none.
        multi: Also use memories at the levels with skip connections, not only at the bottleneck.
        QSsep: Use a separate encoder for the query.
        H, W: Height and width of all frames; required by embedding FC.
        num_out_ch: Output channels: 3, or 2 for an optical flow.
        motion: Also give the encoder the difference of each frame to the previous one, times this factor; zeros for the
            first frame. 0: frames only.
        zero_last: Initialise the decoder's last convolution with zeros: a network that predicts the difference to the
            last frame then starts by predicting a copy of it.
        stack_frames: Give the encoder the last memory_size frames at once, concatenated along the channels. It needs
            hops: 0, and is the baseline that sees the same frames as a memory does.
    """

    kind = "prediction"
    temporal = "window"
    scale = 1
    checkpointed = (ConvPair, ResidualStage)

    def __init__(
        self,
        *,
        encoder: Literal["unet_conv", "resnet"] = "unet_conv",
        channels: Sequence[int] = (3, 32, 64, 128),
        noskip: Sequence[bool] = (True, True, True),
        input_size: int = 10,
        memory_size: int = 10,
        embed_size: int = 128,
        hops: int = 1,
        read: Literal["pixsim", "pixwise", "pixsentence"] = "pixsim",
        embedding: Literal["sep1by1", "Conv", "FC"] = "sep1by1",
        pad: int = 3,
        flat2d: int = 0,
        multi: bool = True,
        QSsep: bool = False,  # noqa: N803 (the option's name)
        H: int = 0,  # noqa: N803
        W: int = 0,  # noqa: N803
        num_out_ch: int = 3,
        motion: float = 0,
        zero_last: bool = False,
        stack_frames: bool = False,
    ) -> None:
        super().__init__()
        check_positive(input_size=input_size, memory_size=memory_size, embed_size=embed_size, num_out_ch=num_out_ch)
        check_positive(channels=min(channels, default=0))
        check_counts(hops=hops, pad=pad, flat2d=flat2d, H=H, W=W)
        _check_parts(encoder, channels, noskip, read, embedding, flat2d)
        _check_frames(motion, hops, QSsep, stack_frames)
        levels = len(channels) - 1
        frames_at_once = min(input_size, memory_size) if stack_frames else 1
        self.num_in_ch = channels[0]
        self.num_out_ch = num_out_ch
        self.num_frame = input_size
        self.used = memory_size if hops else frames_at_once  # number of frames used: the last ones
        self.motion = motion
        self.stack_frames = stack_frames
        self.noskip = tuple(noskip)
        self.fixed_size = H, W  # 0: any size
        self.size_multiple = 2**levels
        self.min_size = self.size_multiple
        self._check_size(embedding)

        frame_channels = 2 * channels[0] if motion else channels[0]
        encoder_channels = [frames_at_once * frame_channels, *channels[1:]]
        down = UNetDown if encoder == "unet_conv" else ResNetDown
        self.encoder = down(encoder_channels)
        self.query_encoder = down(encoder_channels) if QSsep else None

        memory = partial(
            StaticMemory, memory_size=memory_size, hops=hops, read=read, embedding=embedding, pad=pad, flat2d=flat2d
        )
        self.mem_net = nn.ModuleDict()
        skip_channels = []  # channels that the skip connection of each level adds to the decoder's features
        for index, width in enumerate(channels[1:]):
            if noskip[index]:
                skip_channels.append(0)
            elif multi and hops:
                level_embed_size = max(1, embed_size * width // channels[-1])
                size = (H // 2**index, W // 2**index)
                self.mem_net[_level_name(index)] = memory(width, embed_size=level_embed_size, size=size)
                skip_channels.append(2 * width)  # the query's features, and the memory's result
            else:
                skip_channels.append(width)
        bottleneck_size = (H // 2**levels, W // 2**levels)
        self.mem_net[BOTTLENECK] = memory(channels[-1], embed_size=embed_size, size=bottleneck_size)

        self.decoder: UNetUp | ResNetUp
        if encoder == "unet_conv":
            self.decoder = UNetUp(channels, skip_channels, num_out_ch)
        else:
            self.decoder = ResNetUp(channels, num_out_ch)
        _scale_weights(self)
        if zero_last:
            for parameter in self.decoder.last.parameters():
                nn.init.zeros_(parameter)

    @overload
    def forward(self, x: Tensor) -> Tensor: ...
    @overload
    def forward(self, x: Tensor, *, with_weights: bool) -> tuple[Tensor, Weights]: ...
    def forward(self, x: Tensor, *, with_weights: bool = False) -> Tensor | tuple[Tensor, Weights]:
        """Map sequences (b, input_size, c, h, w) to predictions (b, num_out_ch, h, w).

        Args:
            x: Frames in [0, 1]; the prediction starts from the last one.
            with_weights: Also return the memories' weights for each hop, by level ('level1' ..., 'bottleneck').
        """
        self._check_input(x)
        if self.motion:
            before = torch.cat((x[:, :1], x[:, :-1]), 1)
            x = torch.cat((x, self.motion * (x - before)), 2)
        bottom, levels = self._encode(x[:, -self.used :])
        if self.query_encoder is None:
            query_bottom = bottom[:, -1]
            query_levels = [level[:, -1] for level in levels]
        else:
            query_bottom, query_levels = self.query_encoder(x[:, -1])

        weights: Weights = {}
        skips = []
        for index, noskip in enumerate(self.noskip):
            skip = [] if noskip else [query_levels[index]]
            name = _level_name(index)
            if name in self.mem_net:
                result, weights[name] = self.mem_net[name](query_levels[index], levels[index])
                skip.append(result)
            skips.append(skip)
        result, weights[BOTTLENECK] = self.mem_net[BOTTLENECK](query_bottom, bottom)
        out = self.decoder(result, skips)
        return (out, weights) if with_weights else out

    def _encode(self, frames: Tensor) -> tuple[Tensor, list[Tensor]]:
        """Map frames (b, s, c, h, w) to the features of the bottleneck and of each level, all (b, s, ...)."""
        if self.stack_frames:
            frames = frames.flatten(1, 2)[:, None]  # one sentence: (b, 1, s * c, h, w)
        sentences = frames.shape[1]
        bottom, levels = self.encoder(frames.flatten(0, 1))
        bottom = bottom.unflatten(0, (-1, sentences))
        return bottom, [level.unflatten(0, (-1, sentences)) for level in levels]

    def _check_size(self, embedding: str) -> None:
        if embedding == "FC" and not all(self.fixed_size):
            raise ValueError("H, W: expected the size of all frames for embedding FC, got none. Add H and W.")
        for name, side in zip("HW", self.fixed_size, strict=True):
            if side % self.size_multiple:
                raise ValueError(f"{name}: expected a multiple of {self.size_multiple} (2 for each level), got {side}.")

    def _check_input(self, x: Tensor) -> None:
        wanted = (self.num_frame, self.num_in_ch)
        if x.dim() != 5 or tuple(x.shape[1:3]) != wanted or x.shape[0] == 0:
            raise ValueError(f"x: expected (b, {wanted[0]}, {wanted[1]}, h, w), got {tuple(x.shape)}.")
        height, width = x.shape[-2:]
        if height % self.size_multiple or width % self.size_multiple or not (height and width):
            raise ValueError(f"x: expected sides that are multiples of {self.size_multiple}, got {height}x{width}.")
        fixed = self.fixed_size
        if any(side and side != own for side, own in zip(fixed, (height, width), strict=True)):
            raise ValueError(f"x: expected frames of H x W, {fixed[0]}x{fixed[1]}, got {height}x{width}.")


def _scale_weights(network: MemoryPrediction) -> None:
    """Initialise weights so that features keep their magnitude from layer to layer (He et al., arXiv:1502.01852).

    PyTorch's default would reduce them at each of the dozen layers between frames and picture, until all slots look
    alike and keys get gradients of 1e-18, with which Adam cannot train. Residual blocks already have small weights.
    """
    for name, layer in network.named_modules():
        if isinstance(layer, nn.Conv2d | nn.Linear) and not name.endswith((".conv1", ".conv2", ".last")):
            assert layer.bias is not None
            nn.init.kaiming_normal_(layer.weight, nonlinearity="linear" if name.startswith("mem_net.") else "relu")
            nn.init.zeros_(layer.bias)


def _level_name(index: int) -> str:
    return f"level{index + 1}"


def _check_frames(motion: float, hops: int, has_query_encoder: bool, stack_frames: bool) -> None:
    """Raise ValueError for invalid options of the encoder's input."""
    if not 0 <= motion < float("inf"):
        raise ValueError(f"motion: expected a factor from 0 up, got {motion}.")
    if has_query_encoder and not hops:
        raise ValueError("QSsep: expected false for hops 0, which use no sentences, got true.")
    if stack_frames and hops:
        raise ValueError(f"hops: expected 0 with stack_frames, which replaces the memory, got {hops}. Set it to 0.")


def _check_parts(
    encoder: str, channels: Sequence[int], noskip: Sequence[bool], read: str, embedding: str, flat2d: int
) -> None:
    """Raise ValueError for invalid combinations of arguments."""
    choices = {
        "encoder": (encoder, ("unet_conv", "resnet")),
        "read": (read, ("pixsim", "pixwise", "pixsentence")),
        "embedding": (embedding, ("sep1by1", "Conv", "FC")),
    }
    for name, (value, known) in choices.items():
        if value not in known:
            raise ValueError(f"{name}: expected {', '.join(known)}, got {value!r}.")
    if len(channels) < 2:
        raise ValueError(f"channels: expected those of a frame and of at least one level, got {list(channels)}.")
    if len(noskip) != len(channels) - 1:
        raise ValueError(
            f"noskip: expected one value for each of {len(channels) - 1} levels, got {list(noskip)}. "
            "channels lists the levels after those of a frame."
        )
    if encoder == "resnet" and not all(noskip):
        raise ValueError(f"noskip: expected true for each level of the resnet, which has no skips, got {list(noskip)}.")
    if embedding == "FC" and (read != "pixsim" or flat2d):
        raise ValueError(
            f"embedding: expected sep1by1 or Conv for read {read} and flat2d {flat2d}, got FC, "
            "which gives one vector per slot. Use read: pixsim and flat2d: 0."
        )
    if flat2d and read != "pixsim":
        raise ValueError(f"flat2d: expected 0 for read {read}, which weighs pixels, got {flat2d}. Use read: pixsim.")
