"""ConvLSTM: LSTM cells whose gates are convolutions, for frame prediction (Shi et al., NIPS 2015, arXiv:1506.04214).

This is the variant that current benchmarks report, with the parameter names of OpenSTL (Tan et al., arXiv:2306.11249).
One stack of cells, without peepholes or biases, reads the frames and then its own predictions. OpenSTL's cells also
hold two unused convolutions, which are dropped when a checkpoint is loaded.
"""

import itertools
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, nn

from vsr.archs.blocks import check_positive
from vsr.archs.prediction_input import check_sequences
from vsr.archs.symmetry import Layout, Patch, Places, keep_symmetric, make_symmetric
from vsr.interfaces import Network
from vsr.registry import NETWORKS

State = tuple[Tensor, Tensor]  # the hidden state and the cell state, each (b, num_hidden, h, w)
STATE_SIDE = 4  # in a symmetric cell, each STATE_SIDE^2 channels form a square, which a flip or rotation reorders


class ConvLSTMCell(nn.Module):
    """One layer at one time step. Maps its input (b, into, h, w) and its previous state, or None, to the new state."""

    def __init__(self, into: int, num_hidden: int, filter_size: int) -> None:
        super().__init__()
        self.num_hidden = num_hidden
        self.conv_x, self.conv_h = (
            nn.Sequential(nn.Conv2d(channels, 4 * num_hidden, filter_size, padding="same", bias=False))
            for channels in (into, num_hidden)
        )

    def forward(self, x: Tensor, state: State | None) -> State:
        gates = self.conv_x(x)
        hidden, cell = state or (torch.zeros_like(gates.chunk(4, 1)[0]),) * 2
        gates = gates + self.conv_h(hidden)
        input_gate, forget_gate, candidate, output_gate = gates.chunk(4, 1)
        cell = forget_gate.sigmoid() * cell + input_gate.sigmoid() * candidate.tanh()
        return output_gate.sigmoid() * cell.tanh(), cell


def tie_weights(cells: Sequence[ConvLSTMCell], conv_last: nn.Conv2d, patch: Patch) -> None:
    """Make each convolution symmetric. The four gates of a cell are mirrored as its hidden state is."""
    inputs: Layout = [patch]
    for cell in cells:
        hidden = [Places(cell.num_hidden, STATE_SIDE)]
        gates = [Places(4 * cell.num_hidden, STATE_SIDE)]
        make_symmetric(cell.conv_x, inputs, gates)
        make_symmetric(cell.conv_h, hidden, gates)
        inputs = hidden
    make_symmetric(conv_last, inputs, [patch])


@NETWORKS.register
class ConvLSTM(Network):
    """Frame prediction by a stack of convolutional LSTM cells, which keep their states from frame to frame.

    Args:
        num_in_ch: Channels of a frame.
        input_size: Number of input frames.
        num_hidden: Channels of each cell.
        filter_size: Side of the kernels of the cells; odd.
        patch_size: Each patch of patch_size x patch_size pixels is folded into the channels, as in a pixel unshuffle.
        symmetric: Make the network equivariant to flips and 90-degree rotations (see ``vsr.archs.symmetry``). It suits
            motion without a preferred direction, and needs multiples of 16 in ``num_hidden``.
    """

    kind, temporal, scale = "prediction", "window", 1
    checkpointed = (ConvLSTMCell,)

    def __init__(
        self,
        *,
        num_in_ch: int = 3,
        input_size: int = 10,
        num_hidden: Sequence[int] = (128, 128, 128, 128),
        filter_size: int = 5,
        patch_size: int = 4,
        symmetric: bool = False,
    ) -> None:
        super().__init__()
        check_positive(num_in_ch=num_in_ch, input_size=input_size, filter_size=filter_size, patch_size=patch_size)
        check_positive(num_hidden=min(num_hidden, default=0))
        if filter_size % 2 == 0:
            raise ValueError(f"filter_size: expected an odd number, got {filter_size}.")
        if symmetric and any(width % STATE_SIDE**2 for width in num_hidden):
            raise ValueError(
                f"num_hidden: expected multiples of {STATE_SIDE**2} for a symmetric network, got {list(num_hidden)}."
            )
        self.num_in_ch = self.num_out_ch = num_in_ch
        self.num_frame = input_size
        self.size_multiple = self.min_size = self.patch_size = patch_size
        of_patch = patch_size**2 * num_in_ch
        widths = itertools.pairwise((of_patch, *num_hidden))
        cells = [ConvLSTMCell(into, out, filter_size) for into, out in widths]
        self.cell_list = nn.ModuleList(cells)
        self.conv_last = nn.Conv2d(num_hidden[-1], of_patch, 1, bias=False)
        if symmetric:
            tie_weights(cells, self.conv_last, Patch(of_patch, patch_size))

    def forward(
        self,
        x: Tensor,
        *,
        with_weights: bool = False,
        frames_ahead: int = 1,
        feed: Callable[[int, Tensor], Tensor] | None = None,
        with_inputs: bool = False,
    ) -> Any:
        """Map sequences (b, input_size, c, h, w) to the frames that follow, (b, frames_ahead, c, h, w).

        Args:
            x: Frames in [0, 1].
            with_weights: Also return an empty dict, where MemoryPrediction returns its attention weights.
            frames_ahead: Number of frames to predict.
            feed: ``feed(index, predicted_frame)`` returns the next input frame. None: feed the prediction back.
            with_inputs: Prepend the predictions of the input frames x[:, 1:] to the result.
        """
        check_sequences(self, x)
        keep_symmetric(self)
        states: list[State | None] = [None] * len(self.cell_list)
        predicted: list[Tensor] = []
        for time in range(self.num_frame + frames_ahead - 1):
            if time < self.num_frame:
                frame = x[:, time]
            else:
                frame = feed(time - self.num_frame, predicted[-1]) if feed else predicted[-1]
            features = self._to_patches(frame)
            for layer, cell in enumerate(self.cell_list):
                states[layer] = state = cell(features, states[layer])
                features = state[0]
            if with_inputs or time >= self.num_frame - 1:
                predicted.append(self._to_frame(self.conv_last(features)))
        out = torch.stack(predicted, 1)
        return (out, {}) if with_weights else out

    def _to_patches(self, frame: Tensor) -> Tensor:
        """Map (b, c, h, w) to (b, p*p*c, h/p, w/p). Unlike in ``pixel_unshuffle``, the colour index varies fastest."""
        side = self.patch_size
        squares = frame.unflatten(3, (-1, side)).unflatten(2, (-1, side))  # (b, c, h/p, p, w/p, p)
        return squares.permute(0, 3, 5, 1, 2, 4).flatten(1, 3)

    def _to_frame(self, patches: Tensor) -> Tensor:
        """The inverse of ``_to_patches``."""
        squares = patches.unflatten(1, (self.patch_size, self.patch_size, -1)).permute(0, 3, 4, 1, 5, 2)
        return squares.flatten(4, 5).flatten(2, 3)
