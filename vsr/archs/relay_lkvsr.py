"""RelayLKVSR: a GatedLKVSR that feeds its features back, but only for a limited number of frames.

Features that are fed back give a better picture than the running mean of ``stable``, but they can amplify an error from
frame to frame. So each branch starts a new pass every ``period`` frames, and cross-fades from the old pass to it:

    frame         0        10        20        30        40
    first pass    ==========>>>>>>>>>>
    second pass             <<<<<<<<<<>>>>>>>>>>                < its share rises, > its share falls
    third pass                        <<<<<<<<<<>>>>>>>>>>

The passes of one branch do not read each other, so an error can grow for at most two periods in each branch. Training
clips of two periods therefore cover the whole length of a pass.
"""

from typing import Any

import torch
from torch import Tensor

from vsr.archs.blocks import check_positive
from vsr.archs.gated_lkvsr import GatedLKVSR
from vsr.interfaces import Features
from vsr.registry import NETWORKS


@NETWORKS.register
class RelayLKVSR(GatedLKVSR):
    """GatedLKVSR for clips of any length without fading: its branches run in short, overlapping passes.

    Args:
        num_feat: Number of feature channels: a multiple of 16.
        num_block: Number of residual blocks in each direction.
        num_decoder_block: Number of residual blocks after the two directions.
        period: Number of frames between the starts of two passes. Finish the training with clips of 2 * period frames.
        scale: Output size / input size: any whole number from 1 up.
        num_in_ch: Number of channels of a frame, and of the output: 1 for grey.
        symmetric: Make the network equivariant to flips and 90-degree rotations.
    """

    fade = 0.0
    shares: Tensor  # blend weight of the newer pass, indexed by the frames since its start

    def __init__(
        self,
        *,
        num_feat: int = 48,
        num_block: int = 2,
        num_decoder_block: int = 2,
        period: int = 10,
        scale: int = 4,
        num_in_ch: int = 3,
        symmetric: bool = True,
    ) -> None:
        super().__init__(
            num_feat=num_feat,
            num_block=num_block,
            num_decoder_block=num_decoder_block,
            scale=scale,
            num_in_ch=num_in_ch,
            symmetric=symmetric,
        )
        check_positive(period=period)
        self.period = period
        self.frames_of_a_pass = 2 * period  # `vsr recipes new` trains on samples of this length
        # Cross-fade, because a hard switch would show in static scenes. The buffer also puts the period in checkpoints.
        self.register_buffer("shares", (torch.arange(period) + 0.5) / period)

    def update(self, branch: str, features: Features, state: Any, flow: Tensor | None) -> tuple[Features, Any]:
        """Advance both passes by a frame. The state is (features of both passes, their frame, frames seen so far)."""
        older, younger, seen = None, None, 0
        if state is not None:
            both, neighbour, seen = state
            older, younger = ((of_pass, neighbour) for of_pass in both.chunk(2, 1))
        age = seen % self.period
        if age == 0:
            older, younger = younger, None

        _, (of_older, frame) = super().update(branch, features, older, flow)
        if seen < self.period:  # there is only one pass so far
            mixed = of_younger = of_older
        else:
            _, (of_younger, _) = super().update(branch, features, younger, flow)
            mixed = of_older + self.shares[age] * (of_younger - of_older)

        both = torch.cat((of_older, of_younger), 1)  # one tensor, so that fading the state affects both passes
        return {branch: mixed}, (both, frame, seen + 1)
