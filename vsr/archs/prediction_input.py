"""The input check that all networks for frame prediction share."""

from torch import Tensor

from vsr.interfaces import Network


def check_sequences(network: Network, x: Tensor) -> None:
    """Raise ValueError unless x is (b, num_frame, num_in_ch, h, w), with sides that the network takes."""
    if x.dim() != 5 or x.shape[1:3] != (network.num_frame, network.num_in_ch):
        raise ValueError(f"x: expected (b, {network.num_frame}, {network.num_in_ch}, h, w), got {tuple(x.shape)}.")
    height, width = x.shape[-2:]
    if height % network.size_multiple or width % network.size_multiple:
        raise ValueError(f"x: expected sides that are multiples of {network.size_multiple}, got {height}x{width}.")
