"""BasicVSR and IconVSR: recurrent video super-resolution (Chan et al., CVPR 2021, arXiv:2012.02181).

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame. Features are propagated through the
clip backward, then forward; at every step they are warped to the next frame by the optical flow.
"""

import copy
from collections.abc import Callable, Iterator, Sequence
from typing import Any, Self

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import (
    ResidualBlockNoBN,
    bilinear_base,
    check_counts,
    check_positive,
    pad_to_multiple,
    recomputed,
    residual_blocks,
)
from vsr.archs.edvr import AlignedFeatures, TSAFusion, chosen_scale, conv, last_step
from vsr.archs.head import enlarged_detail
from vsr.archs.parts import load_part
from vsr.archs.spynet import BasicModule, SpyNet
from vsr.interfaces import Network
from vsr.ops.library import runs_eagerly_on_cpu
from vsr.ops.warp import flow_warp
from vsr.ops.winograd import fuses, usable
from vsr.registry import NETWORKS

State = tuple[Tensor, Tensor]  # a frame (b, 3, h, w), and the features (b, c, h, w) propagated from it
# Of ``stabilized``, chosen with the published REDS weights on the demo clip and on a noisy photo.
FADE = 0.2  # share of the features that is lost in each frame without motion
STILL = 0.2  # motion in pixels per frame from which nothing fades


def lrelu(x: Tensor) -> Tensor:
    """LeakyReLU in place, which saves memory at the output's size; convolutions need no output for the gradient."""
    return F.leaky_relu(x, 0.1, inplace=True)


def thrifty(forward: Callable[..., Any], *args: Any) -> Any:
    """Call ``forward``; on a CPU keep only ``args`` for the backward pass, which computes the rest again.

    vsr's convolutions leave the time for that there. On a GPU ``train.checkpoint_activations`` decides.
    """
    if args[0].device.type != "cpu" or torch.compiler.is_compiling() or _is_recomputed():
        return forward(*args)
    return recomputed(forward, *args)


def _is_recomputed() -> bool:
    """Whether the caller's activations will be computed again anyway."""
    return torch._C._autograd._top_saved_tensors_default_hooks(True) is not None


class Step(nn.Module):
    """Call a function thriftily; as a module it can be one of a network's ``checkpointed`` ones."""

    def forward(self, function: Callable[..., Any], *args: Any) -> Any:
        return thrifty(function, *args)


def thrifty_block(block: ResidualBlockNoBN, x: Tensor) -> Tensor:
    """Apply a residual block, but compute its hidden features again in the backward pass instead of keeping them.

    That takes one convolution more, where ``thrifty`` takes two, for half of the block's memory.
    """
    if type(block) is not ResidualBlockNoBN or not (fuses(block.conv1) and fuses(block.conv2)):
        return block(x)  # type: ignore[no-any-return]
    kept = {tensor.untyped_storage().data_ptr() for tensor in (x, *block.parameters())}
    hidden: list[Tensor] = []  # once it is needed

    def pack(tensor: Tensor) -> Any:
        if tensor.untyped_storage().data_ptr() in kept:
            return tensor
        return tensor.shape, tensor.stride(), tensor.storage_offset()

    def unpack(packed: Any) -> Tensor:
        if isinstance(packed, Tensor):
            return packed
        if not hidden:
            with torch.no_grad():
                hidden.append(block.conv1(x, slope=0.0))
        return hidden[0].as_strided(*packed)

    with torch.autograd.graph.saved_tensors_hooks(pack, unpack):
        out: Tensor = block(x)
    return out


class ConvResidualBlocks(nn.Module):
    """A convolution to ``num_out_ch`` channels, then residual blocks: (n, num_in_ch, h, w) -> (n, num_out_ch, h, w)."""

    def __init__(self, num_in_ch: int, num_out_ch: int, num_block: int) -> None:
        super().__init__()
        self.main = nn.Sequential(
            conv(num_in_ch, num_out_ch), nn.LeakyReLU(0.1, inplace=True), residual_blocks(num_block, num_out_ch)
        )

    def forward(self, x: Tensor) -> Tensor:
        layers: Any = self.main
        first, activate, blocks = layers
        x = activate(first(x))
        if not (torch.is_grad_enabled() and fuses(first) and usable(x, first.weight)) or _is_recomputed():
            return blocks(x)  # type: ignore[no-any-return]
        for block in blocks:
            x = thrifty_block(block, x)
        return x


class Upsampler(Network):
    """Common output layers of this family of networks: map features to a picture two, three or four times as large.

    A base class, because official checkpoints have its convolutions at the top level.
    """

    enlarges_by = 4  # scale of the feature upsampling

    def _add_upsampler(self, num_feat: int, enlarges_by: int = 4) -> None:
        self.enlarges_by = enlarges_by
        if enlarges_by == 4:
            self.upconv1 = conv(num_feat, num_feat * 4)
        self.upconv2 = conv(num_feat, 64 * last_step(enlarges_by) ** 2)
        self.conv_hr = conv(64, 64)
        self.conv_last = conv(64, 3)
        self.step = Step()

    def _upsample(self, feature: Tensor, frame: Tensor) -> Tensor:
        """Map features (b, c, h, w) and their frame, in the same size or the output's, to (b, 3, s*h, s*w)."""
        return self.step(self._enlarged, feature, frame)  # type: ignore[no-any-return]

    def _enlarged(self, feature: Tensor, frame: Tensor) -> Tensor:
        out = enlarged_detail(self, feature)
        return out + bilinear_base(frame, 3, out.shape[-1] // frame.shape[-1])


@NETWORKS.register
class BasicVSR(Upsampler):
    """Video super-resolution of whole clips by bidirectional propagation: each frame uses all others.

    Args:
        num_feat: Feature channels; the last two convolutions always have 64.
        num_block: Residual blocks of each direction.
        spynet_path: Pretrained weights of the optical flow network, or a checkpoint of a network that contains it as
            ``spynet``; None: random weights, to be replaced by a checkpoint of the whole network.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        scale: Output size / input size: 2, 3 or 4.
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (ConvResidualBlocks, BasicModule, Step)
    channels_last = True
    scale = 4
    _fades = False

    def __init__(
        self,
        *,
        num_feat: int = 64,
        num_block: int = 15,
        spynet_path: str | None = None,
        cpu_cache_length: int = 100,
        scale: int = 4,
    ) -> None:
        super().__init__()
        self.scale = chosen_scale(scale)
        check_positive(num_feat=num_feat)
        check_counts(num_block=num_block, cpu_cache_length=cpu_cache_length)
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.spynet = SpyNet(load_path=spynet_path)
        self.backward_trunk = ConvResidualBlocks(num_feat + 3, num_feat, num_block)
        self.forward_trunk = ConvResidualBlocks(num_feat + 3, num_feat, num_block)
        self.fusion = conv(2 * num_feat, num_feat, 1)
        self._add_upsampler(num_feat, scale)

    def forward(self, x: Tensor) -> Tensor:
        """Map clips (b, t, 3, h, w), RGB in [0, 1], to (b, t, 3, s*h, s*w), on the CPU if t > cpu_cache_length."""
        check_clip(x)
        return self.carry(x, None, x.shape[1])[0]

    def carry(self, x: Tensor, state: State | None, keep: int, after: State | None = None) -> tuple[Tensor, State]:
        """Continue a clip: restore the first ``keep`` frames of ``x``, and use the others as context.

        The backward pass starts at the last frame of ``x`` or continues from ``after``, the forward one from ``state``.

        Args:
            x: (b, n, 3, h, w), the next frames of the clip.
            state: Returned by the call for the previous frames; None for the first ones.
            keep: 1 to n.
            after: Returned by ``look_back`` for the frames after ``x``; None: unknown.

        Returns:
            (b, keep, 3, s*h, s*w), and the last of these frames with the features propagated from it.
        """
        return collected(self.stream(x, state, keep, after=after))

    def stream(
        self, x: Tensor, state: State | None, keep: int, *, skip: int = 0, after: State | None = None
    ) -> Iterator[tuple[Tensor, State]]:
        """Yield the frames of ``carry`` from number ``skip`` on, one by one, each with the state after it."""
        check_clip(x)
        t = x.shape[1]
        if not 1 <= keep <= t:
            raise ValueError(f"keep: expected 1 to {t}, the frames of x, got {keep}.")
        kept_on = torch.device("cpu") if t > self.cpu_cache_length else x.device
        forward_flows, backward_flows = self._flows(x, state, after)
        later = self._look_back(x[:, skip:], backward_flows[:, skip:], after, kept_on, keep - skip)
        feature = x.new_zeros(later[0].shape, dtype=later[0].dtype) if state is None else state[1]
        for i in range(keep):
            if i or state is not None:
                feature = self._warp(feature, forward_flows[:, i - (state is None)])
            feature = self.forward_trunk(torch.cat((x[:, i], feature), 1))
            if i >= skip:
                out = self.step(self._fused, later.pop().to(x.device), feature, x[:, i])
                yield out.to(kept_on), (x[:, i].clone(), feature)

    def trunks(self) -> dict[str, nn.Module]:
        """Return the module that each pass calls once per frame."""
        return {"backward": self.backward_trunk, "forward": self.forward_trunk}

    def stabilized(self) -> Self:
        """Return a network with the same weights whose propagated features fade where the picture stands still.

        Warping blurs features a little, but not without motion. There errors grow from frame to frame until they fill
        the picture (Chiche et al., CVPR 2022, arXiv:2112.08950).
        """
        network = copy.copy(self)
        network._fades = True
        return network

    def _warp(self, feature: Tensor, flow: Tensor) -> Tensor:
        warped = flow_warp(feature, flow)
        if not self._fades:
            return warped
        stillness = (1 - torch.hypot(flow[:, :1], flow[:, 1:]) / STILL).clamp(min=0)
        return warped * (1 - FADE * stillness).to(warped.dtype)

    def _fused(self, later: Tensor, earlier: Tensor, frame: Tensor) -> Tensor:
        """Map the features (b, c, h, w) of both directions and their frame to (b, 3, s*h, s*w)."""
        return self._enlarged(lrelu(self.fusion(torch.cat((later, earlier), 1))), frame)

    def look_back(self, x: Tensor, after: State | None) -> State:
        """Propagate features backward through frames (b, n, 3, h, w), from the result for the frames after them.

        Returns:
            The first of the frames, with the features propagated from it.
        """
        check_clip(x)
        later = self._look_back(x, self._flows(x, None, after)[1], after, x.device, 1)
        return x[:, 0].clone(), later[0]

    def _flows(self, x: Tensor, before: State | None, after: State | None) -> tuple[Tensor, Tensor]:
        """Return the forward flows, from the frame before on, and the backward flows, from the frame after on."""
        frames = [*([before[0][:, None]] if before else []), x, *([after[0][:, None]] if after else [])]
        forward, backward = self.spynet.along(torch.cat(frames, 1) if len(frames) > 1 else x)
        return forward, backward[:, 1:] if before else backward

    def _look_back(
        self, x: Tensor, flows: Tensor, after: State | None, kept_on: torch.device, keep: int
    ) -> list[Tensor]:
        """Return the backward features of the first ``keep`` frames, last frame first."""
        later: list[Tensor] = []
        feature = x.new_zeros(x.shape[0], self.num_feat, *x.shape[3:]) if after is None else after[1]
        for i in reversed(range(x.shape[1])):
            if i + 1 < x.shape[1] or after is not None:
                feature = self._warp(feature, flows[:, i])
            feature = self.backward_trunk(torch.cat((x[:, i], feature), 1))
            if i >= keep:
                continue
            if torch.is_grad_enabled() or not runs_eagerly_on_cpu(feature):
                later.append(feature.to(kept_on))
            else:
                later = later or _in_one_block(feature, keep)
                later[keep - 1 - i].copy_(feature)
        return later


def _in_one_block(like: Tensor, count: int) -> list[Tensor]:
    """Return empty tensors like a given one; allocated one by one, they leave holes of their own size in the heap."""
    strides = torch.empty_like(like, device="meta").stride()
    return [row.as_strided(like.shape, strides) for row in like.new_empty(count, like.numel())]


class EDVRFeatureExtractor(AlignedFeatures):
    """EDVR up to the fusion: map a window (b, num_input_frame, 3, h, w) to features (b, c, h, w) of its centre.

    Args:
        num_input_frame: Frames of the window; odd.
        num_feat: c, a multiple of 8.
        load_path: A checkpoint of this part, of EDVR, or of a network that has it as ``edvr``; None: random weights.
    """

    def __init__(self, *, num_input_frame: int, num_feat: int, load_path: str | None = None) -> None:
        super().__init__()
        self.center_frame_idx = num_input_frame // 2
        self.conv_first = conv(3, num_feat)
        self._add_features(num_feat, num_extract_block=5, deformable_groups=8)
        self.fusion = TSAFusion(num_feat=num_feat, num_frame=num_input_frame, center_frame_idx=self.center_frame_idx)
        if load_path is not None:
            load_part(self, load_path, prefix="edvr.")

    def forward(self, x: Tensor) -> Tensor:
        """Map a window to features; its sides must be multiples of 4."""
        levels = self._pyramid(lrelu(self.conv_first(x.flatten(0, 1))))
        return self.fusion(self._align([level.unflatten(0, x.shape[:2]) for level in levels]))


@NETWORKS.register
class IconVSR(Upsampler):
    """BasicVSR with EDVR features at keyframes and coupled propagation: the second pass uses the first one's features.

    Args:
        num_feat: Feature channels, a multiple of 8.
        num_block: Residual blocks of each direction.
        keyframe_stride: Distance between keyframes, in frames; the last frame is a keyframe, too.
        temporal_padding: Frames before and after a keyframe that EDVR uses.
        spynet_path, cpu_cache_length: See BasicVSR.
        edvr_path: Pretrained weights of the EDVR part, also from a checkpoint of a whole EDVR or IconVSR. None: random
            weights.
        scale: See BasicVSR.
    """

    temporal = "clip"
    checkpointed: tuple[type[nn.Module], ...] = (ConvResidualBlocks, BasicModule, Step)
    channels_last = True
    passes = ("backward", "forward")
    scale = 4

    def __init__(
        self,
        *,
        num_feat: int = 64,
        num_block: int = 15,
        keyframe_stride: int = 5,
        temporal_padding: int = 2,
        spynet_path: str | None = None,
        edvr_path: str | None = None,
        cpu_cache_length: int = 100,
        scale: int = 4,
    ) -> None:
        super().__init__()
        self.scale = chosen_scale(scale)
        check_positive(num_feat=num_feat, keyframe_stride=keyframe_stride)
        check_counts(num_block=num_block, temporal_padding=temporal_padding, cpu_cache_length=cpu_cache_length)
        if num_feat % 8:
            raise ValueError(f"num_feat: expected a multiple of 8, EDVR's deformable groups, got {num_feat}.")
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.keyframe_stride, self.temporal_padding = keyframe_stride, temporal_padding
        self.edvr = EDVRFeatureExtractor(
            num_input_frame=2 * temporal_padding + 1, num_feat=num_feat, load_path=edvr_path
        )
        self.spynet = SpyNet(load_path=spynet_path)
        self.backward_fusion = conv(2 * num_feat, num_feat)
        self.backward_trunk = ConvResidualBlocks(num_feat + 3, num_feat, num_block)
        self.forward_fusion = conv(2 * num_feat, num_feat)
        self.forward_trunk = ConvResidualBlocks(2 * num_feat + 3, num_feat, num_block)
        self._add_upsampler(num_feat, scale)

    def forward(self, x: Tensor) -> Tensor:
        """Map clips (b, t, 3, h, w), RGB in [0, 1], to (b, t, 3, s*h, s*w), on the CPU if t > cpu_cache_length."""
        return self.between(x, (None, None), 0, x.shape[1], x.shape[1])[0]  # type: ignore[return-value]

    def trunks(self) -> dict[str, nn.Module]:
        """Return the module that each pass calls once per frame."""
        return {"backward": self.backward_trunk, "forward": self.forward_trunk}

    @property
    def context(self) -> int:
        return 2 * self.temporal_padding

    def between(
        self, x: Tensor, states: Sequence[Tensor | None], first: int, stop: int, total: int
    ) -> tuple[Tensor | None, Tensor]:
        """Run a part of a clip through the first passes, see ``vsr.inference.exact.PassingNetwork``."""
        check_clip(x)
        height, width = x.shape[3:]
        x = pad_to_multiple(x.flatten(0, 1), 4).unflatten(0, x.shape[:2])  # required by EDVR
        kept_on = torch.device("cpu") if x.shape[1] > self.cpu_cache_length else x.device
        start = first - max(0, first - self.context)  # start of the part within x
        keyframes = {i - first: feature.to(kept_on) for i, feature in self._keyframes(x, first, stop, total)}
        before, behind = int(first > 0), int(stop < total)  # number of neighbouring frames with given features
        t = stop - first
        forward_flows, backward_flows = self.spynet.along(x[:, start - before : start + t + behind])
        x = x[:, start : start + t]
        later: list[Tensor] = []  # backward features, last frame first
        feature = x.new_zeros(x.shape[0], self.num_feat, *x.shape[3:]) if states[0] is None else states[0]
        for i in reversed(range(t)):
            if later or behind:
                feature = flow_warp(feature, backward_flows[:, i + before])
            if i in keyframes:
                feature = self.backward_fusion(torch.cat((feature, keyframes[i].to(x.device)), 1))
            feature = self.backward_trunk(torch.cat((x[:, i], feature), 1))
            later.append(feature.to(kept_on))
        if len(states) == 1:
            return None, feature
        out: list[Tensor] = []
        feature = torch.zeros_like(feature) if states[1] is None else states[1]
        for i in range(t):
            if out or before:
                feature = flow_warp(feature, forward_flows[:, i - 1 + before])
            if i in keyframes:
                feature = self.forward_fusion(torch.cat((feature, keyframes[i].to(x.device)), 1))
            feature = self.forward_trunk(torch.cat((x[:, i], later.pop().to(x.device), feature), 1))
            enlarged = self._upsample(feature, x[:, i])
            out.append(enlarged[..., : self.scale * height, : self.scale * width].to(kept_on))
        return torch.stack(out, 1), feature

    def _keyframes(self, x: Tensor, first: int, stop: int, total: int) -> list[tuple[int, Tensor]]:
        """Return the keyframes from ``first`` to ``stop - 1`` with their EDVR features (b, c, h, w)."""
        size, start = 2 * self.temporal_padding + 1, max(0, first - self.context)
        shown = window_frames(total, self.temporal_padding)
        keyframes = [i for i in range(first, stop) if i % self.keyframe_stride == 0 or i == total - 1]
        windows = ((i, x[:, [frame - start for frame in shown[i : i + size]]]) for i in keyframes)
        return [(i, self.step(self.edvr, window)) for i, window in windows]


def collected(stream: Iterator[tuple[Tensor, State]]) -> tuple[Tensor, State]:
    """Return the frames (b, 3, h, w) of a stream as clips (b, t, 3, h, w), and its last state."""
    frames = []
    for frame, state in stream:  # noqa: B007  (the last state is returned)
        frames.append(frame)
    return torch.stack(frames, 1), state


def window_frames(total: int, padding: int) -> list[int]:
    """Return the indices of a clip's frames, padded by ``padding`` at both ends, so that every frame has a full window.

    The padding mirrors the frames at the other side of the end frame's window: with 2 the clip starts with
    4 3 0 1 2. Clips that are too short for this repeat their end frames.
    """
    if total > 2 * padding:
        before, after = range(2 * padding, padding, -1), range(total - padding - 2, total - 2 * padding - 2, -1)
        return [*before, *range(total), *after]
    return [0] * padding + list(range(total)) + [total - 1] * padding


def check_clip(x: Tensor, multiple: int = 1) -> None:
    """Raise ValueError unless x is a batch of clips (b, t, 3, h, w) with sides that are multiples of ``multiple``."""
    if x.dim() != 5 or x.shape[2] != 3 or 0 in x.shape:
        raise ValueError(f"x: expected clips (b, t, 3, h, w), got {tuple(x.shape)}.")
    if any(side % multiple for side in x.shape[3:]):
        raise ValueError(
            f"x: expected sides that are multiples of {multiple}, got {tuple(x.shape[3:])}. Pad the frames."
        )
