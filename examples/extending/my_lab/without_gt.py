import torch
import torch.nn.functional as F

from vsr.interfaces import OwnMetric
from vsr.models import ImageModel
from vsr.registry import MODELS


def neighbours(images):
    """Return two images of half the size, which take adjacent pixels of each 2x2 cell at random."""
    height, width = (side // 2 for side in images.shape[-2:])
    cells = F.pixel_unshuffle(images[..., : 2 * height, : 2 * width], 2).unflatten(1, (-1, 4))
    first = torch.randint(4, (len(images), 1, 1, height, width), device=images.device)
    second = first ^ torch.randint_like(first, 1, 3)  # the other column, or the other row
    return [cells.take_along_dim(place, dim=2)[:, :, 0] for place in (first, second)]


@MODELS.register
class NeighbourModel(ImageModel):
    """Learns to predict a noisy pixel from its neighbours, after Neighbor2Neighbor (Huang et al., CVPR 2021)."""

    forward_only_trains = True
    own_metrics = {"neighbour_error": OwnMetric("MSE against adjacent noisy pixels", higher_is_better=False)}

    def forward(self, batch):
        source, target = neighbours(batch["lq"])
        return {"restored": self.network_g(source), "target": target}

    def losses(self, outputs, batch, step):
        return {"neighbour": F.mse_loss(outputs["restored"], outputs["target"])}

    def own_values(self, restored, batch):
        source, target = neighbours(batch["lq"])
        return {"neighbour_error": F.mse_loss(self.restore({"lq": source}), target)}
