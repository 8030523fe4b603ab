import torch
import torch.nn.functional as F

from vsr.models import ImageModel
from vsr.registry import MODELS


def attention(features):
    """Return where features are strong, (b, 1, h, w) with a mean of 1; so the widths of two networks may differ."""
    energy = features.square().mean(1, keepdim=True)
    return energy / (energy.mean((2, 3), keepdim=True) + 1e-8)


@MODELS.register
class DistillingModel(ImageModel):
    """Matches the teacher's features, after attention transfer (Zagoruyko and Komodakis, ICLR 2017)."""

    def losses(self, outputs, batch, step):
        with torch.no_grad():
            wanted = attention(self.frozen_teacher.network(batch["lq"])["features"])
        found = attention(outputs["features"])
        if step % self.options.logger.print_freq == 0:
            self.log_picture("attention (student, teacher)", torch.stack((found[0], wanted[0])) / 4, step)
            self.log_histogram("features", outputs["features"], step)
        return super().losses(outputs, batch, step) | {"attention": 0.01 * F.mse_loss(found, wanted)}
