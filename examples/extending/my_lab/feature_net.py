from torch import nn

from vsr.interfaces import Network
from vsr.registry import NETWORKS


@NETWORKS.register
class FeatureNet(Network):
    """A small restorer that also returns its features."""

    scale = 1

    def __init__(self, *, width: int = 16) -> None:
        super().__init__()
        self.body = nn.Sequential(nn.Conv2d(3, width, 3, padding=1), nn.GELU(), nn.Conv2d(width, width, 3, padding=1))
        self.last = nn.Conv2d(width, 3, 3, padding=1)

    def forward(self, x):
        features = self.body(x)
        return {"restored": x + self.last(features), "features": features}
