"""BasicVSR and IconVSR: recurrent video super-resolution (Chan et al., CVPR 2021, arXiv:2012.02181).

Shapes: b batch, t frames of the clip, c feature channels, h w size of a frame. Features are propagated through the
clip backward, then forward. At every step they are warped to the next frame by the optical flow. The base class
``RecurrentNetwork`` has the loop over the frames, which calls ``update`` and ``decode``.
"""

from collections.abc import Iterator

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import check_counts, check_positive, output_channels, pad_to_multiple, residual_blocks
from vsr.archs.edvr import AlignedFeatures, TSAFusion, chosen_scale, conv
from vsr.archs.parts import load_part
from vsr.archs.recurrent import FlowGuidedNetwork
from vsr.archs.spynet import SpyNet
from vsr.interfaces import Features
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS


class ConvResidualBlocks(nn.Module):
    """A convolution to ``num_out_ch`` channels, then residual blocks: (n, num_in_ch, h, w) -> (n, num_out_ch, h, w)."""

    def __init__(self, num_in_ch: int, num_out_ch: int, num_block: int) -> None:
        super().__init__()
        self.main = nn.Sequential(
            conv(num_in_ch, num_out_ch), nn.LeakyReLU(0.1, inplace=True), residual_blocks(num_block, num_out_ch)
        )

    def forward(self, x: Tensor) -> Tensor:
        return self.main(x)


def warped(state: Tensor | None, flow: Tensor | None, frame: Tensor, channels: int) -> Tensor:
    """Return the features of the neighbouring frame, warped onto this one; zeros at the end of a clip."""
    if state is None or flow is None:
        return frame.new_zeros(frame.shape[0], channels, *frame.shape[2:])
    return flow_warp(state, flow)


@NETWORKS.register
class BasicVSR(FlowGuidedNetwork):
    """Video super-resolution of whole clips by bidirectional propagation: each frame uses all others.

    Args:
        num_feat: Feature channels; the last two convolutions always have 64.
        num_block: Residual blocks of each direction.
        spynet_path: Pretrained weights of the optical flow network, or a checkpoint of a network that contains it as
            ``spynet``; None: random weights, to be replaced by a checkpoint of the whole network.
        cpu_cache_length: Clips with more frames than this keep features and output in CPU memory.
        scale: Output size / input size: 2, 3 or 4.
        num_in_ch: Channels of a frame: 1 for grey. The optical flow uses the first three, or the first one.
        num_out_ch: Output channels; None: num_in_ch. The global skip connection adds the first input channels.
    """

    branches = ("backward", "forward")
    coupled = False  # neither branch reads the features of the other
    channels_last = True

    def __init__(
        self,
        *,
        num_feat: int = 64,
        num_block: int = 15,
        spynet_path: str | None = None,
        cpu_cache_length: int = 100,
        scale: int = 4,
        num_in_ch: int = 3,
        num_out_ch: int | None = None,
    ) -> None:
        super().__init__()
        self.num_in_ch = num_in_ch
        num_out_ch = output_channels(num_in_ch, num_out_ch)
        self.scale = chosen_scale(scale)
        check_positive(num_feat=num_feat)
        check_counts(num_block=num_block, cpu_cache_length=cpu_cache_length)
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.spynet = SpyNet(load_path=spynet_path)
        self.backward_trunk = ConvResidualBlocks(num_feat + num_in_ch, num_feat, num_block)
        self.forward_trunk = ConvResidualBlocks(num_feat + num_in_ch, num_feat, num_block)
        self.fusion = conv(2 * num_feat, num_feat, 1)
        self.add_output_layers(num_feat, scale, num_out_ch)

    def update(
        self, branch: str, features: Features, state: Tensor | None, flow: Tensor | None
    ) -> tuple[Features, Tensor]:
        frame = features["frame"]
        trunk = self.backward_trunk if branch == "backward" else self.forward_trunk
        feature = trunk(torch.cat((frame, warped(state, flow, frame, self.num_feat)), 1))
        return {branch: feature}, feature

    def decode(self, features: Features) -> Tensor:
        fused = self.fusion(torch.cat((features["backward"], features["forward"]), 1))
        return self.enlarge(F.leaky_relu(fused, 0.1), features["frame"])


class EDVRFeatureExtractor(AlignedFeatures):
    """EDVR up to the fusion: map a window (b, num_input_frame, 3, h, w) to features (b, c, h, w) of its centre.

    Args:
        num_input_frame: Frames of the window; odd.
        num_feat: c, a multiple of 8.
        load_path: A checkpoint of this module, of EDVR, or of a network that has it as ``edvr``. None: random weights.
        num_in_ch: Channels of a frame.
    """

    def __init__(
        self, *, num_input_frame: int, num_feat: int, load_path: str | None = None, num_in_ch: int = 3
    ) -> None:
        super().__init__()
        self.center_frame_idx = num_input_frame // 2
        self.conv_first = conv(num_in_ch, num_feat)
        self._add_features(num_feat, num_extract_block=5, deformable_groups=8)
        self.fusion = TSAFusion(num_feat=num_feat, num_frame=num_input_frame, center_frame_idx=self.center_frame_idx)
        if load_path is not None:
            load_part(self, load_path, prefix="edvr.")

    def forward(self, x: Tensor) -> Tensor:
        """Map a window to features; its sides must be multiples of 4."""
        levels = self._pyramid(F.leaky_relu(self.conv_first(x.flatten(0, 1)), 0.1))
        return self.fusion(self._align([level.unflatten(0, x.shape[:2]) for level in levels]))


@NETWORKS.register
class IconVSR(FlowGuidedNetwork):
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
        num_in_ch, num_out_ch: See BasicVSR.
    """

    branches = ("backward", "forward")
    checkpointed = (*FlowGuidedNetwork.checkpointed, EDVRFeatureExtractor)
    channels_last = True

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
        num_in_ch: int = 3,
        num_out_ch: int | None = None,
    ) -> None:
        super().__init__()
        self.num_in_ch = num_in_ch
        num_out_ch = output_channels(num_in_ch, num_out_ch)
        self.scale = chosen_scale(scale)
        check_positive(num_feat=num_feat, keyframe_stride=keyframe_stride)
        check_counts(num_block=num_block, temporal_padding=temporal_padding, cpu_cache_length=cpu_cache_length)
        if num_feat % 8:
            raise ValueError(f"num_feat: expected a multiple of 8, EDVR's deformable groups, got {num_feat}.")
        self.num_feat, self.cpu_cache_length = num_feat, cpu_cache_length
        self.keyframe_stride, self.temporal_padding = keyframe_stride, temporal_padding
        self.context = max(1, 2 * temporal_padding)  # at least 1, to detect whether a frame is the clip's last
        self.edvr = EDVRFeatureExtractor(
            num_input_frame=2 * temporal_padding + 1, num_feat=num_feat, load_path=edvr_path, num_in_ch=num_in_ch
        )
        self.spynet = SpyNet(load_path=spynet_path)
        self.backward_fusion = conv(2 * num_feat, num_feat)
        self.backward_trunk = ConvResidualBlocks(num_feat + num_in_ch, num_feat, num_block)
        self.forward_fusion = conv(2 * num_feat, num_feat)
        self.forward_trunk = ConvResidualBlocks(2 * num_feat + num_in_ch, num_feat, num_block)
        self.add_output_layers(num_feat, scale, num_out_ch)

    def flows(self, x: Tensor) -> tuple[Tensor | None, Tensor | None]:
        return super().flows(_padded(x))

    def encode_clip(self, x: Tensor, frames: range, start: int) -> Iterator[Features]:
        clip, total = _padded(x).unbind(1), start + x.shape[1]
        shown = window_frames(total, self.temporal_padding)
        for number in range(start + frames.start, start + frames.stop):
            features = {"padded": clip[number - start]}
            if number % self.keyframe_stride == 0 or number == total - 1:
                window = [clip[i - start] for i in shown[number : number + 2 * self.temporal_padding + 1]]
                features["keyframe"] = self.edvr(torch.stack(window, 1))
            yield features

    def update(
        self, branch: str, features: Features, state: Tensor | None, flow: Tensor | None
    ) -> tuple[Features, Tensor]:
        frame = features["padded"]
        feature = warped(state, flow, frame, self.num_feat)
        if "keyframe" in features:  # the paper's information refill
            fusion = self.backward_fusion if branch == "backward" else self.forward_fusion
            feature = fusion(torch.cat((feature, features["keyframe"]), 1))
        if branch == "backward":
            feature = self.backward_trunk(torch.cat((frame, feature), 1))
        else:
            feature = self.forward_trunk(torch.cat((frame, features["backward"], feature), 1))
        return {branch: feature}, feature

    def decode(self, features: Features) -> Tensor:
        height, width = features["frame"].shape[2:]
        return self.enlarge(features["forward"], features["padded"])[..., : self.scale * height, : self.scale * width]


def _padded(x: Tensor) -> Tensor:
    """Extend clips (b, t, 3, h, w) to sides that are multiples of 4, as EDVR requires."""
    return pad_to_multiple(x.flatten(0, 1), 4).unflatten(0, x.shape[:2])


def window_frames(total: int, padding: int) -> list[int]:
    """Return the indices of a clip's frames, padded by ``padding`` at both ends, so that every frame has a full window.

    The padding uses the nearest frames outside the first and last window. With padding 2, the list starts with
    4 3 0 1 2. Clips that are too short for this repeat their first and last frames.
    """
    if total > 2 * padding:
        before, after = range(2 * padding, padding, -1), range(total - padding - 2, total - 2 * padding - 2, -1)
        return [*before, *range(total), *after]
    return [0] * padding + list(range(total)) + [total - 1] * padding
