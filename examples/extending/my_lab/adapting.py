import copy

import torch
import torch.nn.functional as F

import vsr
from vsr.models import ImageModel
from vsr.registry import MODELS


@MODELS.register
class AdaptingModel(ImageModel):
    """Tunes a copy of the network on each noisy image: its even columns must predict its odd ones."""

    option_sections = ("adaptation",)

    def restore(self, batch):
        return torch.stack([self.adapted(image) for image in batch["lq"]])

    def adapted(self, image):
        settings = self.options.extra["adaptation"]
        network = copy.deepcopy(self.inference_network).requires_grad_(True)
        optimizer = torch.optim.Adam(network.parameters(), settings["lr"])
        source, target = image[None, ..., :-1:2], image[None, ..., 1::2]
        with torch.enable_grad():
            for _ in range(settings["steps"]):
                optimizer.zero_grad()
                F.mse_loss(network(source)["restored"], target).backward()
                optimizer.step()
        return vsr.restore(network, image[None])[0]
