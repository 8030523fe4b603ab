"""Truncated backpropagation through time: split clips into pieces, and carry a network's state through them."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

from torch import Tensor, nn

from vsr.interfaces import RecurrentNetwork, has_frames, is_called_plainly
from vsr.interfaces.network_io import is_clip_flow
from vsr.interfaces.network_spec import FLOW
from vsr.utils.torch_private import tree_map_only


class Piece(NamedTuple):
    """The part of a micro-batch that gets a forward and a backward pass of its own."""

    batch: Mapping[str, Any]
    share: float = 1.0  # the fraction of the micro-batch's frames that this piece has
    is_last: bool = True


@dataclass
class Carry:
    """The state of a network between the pieces of one micro-batch."""

    state: Any = None
    calls: int = 0

    def run(self, network: Any, lq: Tensor, extras: Mapping[str, Any]) -> Any:
        """Return the output of the network for the next piece, and keep its detached state."""
        output, state = network.continue_clip(lq, self.state, **extras)
        # A copy, because the next replay of a CUDA graph overwrites its outputs.
        self.state = tree_map_only(Tensor, lambda tensor: tensor.detach().clone(), state)
        self.calls += 1
        return output


def split_clips(batch: Mapping[str, Any], frames: int) -> Iterator[Piece]:
    """Split a batch of clips along time into pieces of ``frames`` frames. The last piece may be shorter."""
    lq = batch["lq"]
    length = lq.shape[1]
    if is_clip_flow(batch.get(FLOW), lq):
        raise ValueError(
            "datasets.train.dataroot_flow: expected none with piece_frames of the model class, because a piece lacks "
            "the flow from the piece before. Remove it, and let the network compute its flows."
        )
    with_frames = [name for name, entry in batch.items() if has_frames(entry, lq, batched=True)]
    for start in range(0, length, frames):
        stop = min(start + frames, length)
        piece = {**batch, **{name: batch[name][:, start:stop] for name in with_frames}}
        yield Piece(piece, share=(stop - start) / length, is_last=stop == length)


def check_carries(network: nn.Module, name: str) -> None:
    """Raise ValueError unless the network ``name`` can continue a clip from a state."""
    method = getattr(type(network), "continue_clip", None)
    if method is None:
        raise ValueError(
            f"network_g.type: expected a network that carries a state, for piece_frames of the model class, got "
            f"{name}. Inherit from RecurrentNetwork, or add the method continue_clip(x, state)."
        )
    owner_of_forward = next(kind for kind in type(network).__mro__ if "forward" in vars(kind))
    runs_only_the_loop = "propagate" in vars(owner_of_forward) and is_called_plainly(network)
    if method is RecurrentNetwork.continue_clip and not runs_only_the_loop:
        raise ValueError(
            f"network_g.type: expected a recurrent network without a forward or a hook of its own, for piece_frames "
            f"of the model class, got {name}: the pieces would skip that code. Add the method continue_clip(x, state)."
        )
