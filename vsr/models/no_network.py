"""A dummy network_g for option files that only measure frames which another program has restored."""

from torch import Tensor

from vsr.interfaces import Network
from vsr.registry import NETWORKS


@NETWORKS.register
class NoNetwork(Network):
    """Stands in for the network, so that the model class can be built and can measure."""

    def forward(self, x: Tensor) -> Tensor:
        raise ValueError("network_g: expected a network, got NoNetwork. Name one, or use `vsr test --restored`.")
