"""Classes as plain as they can be, without a word on what they are; ``imports: [plain_lab]`` registers them."""

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.registry import DATASETS, LOSSES, METRICS, NETWORKS


@NETWORKS.register
class PlainNet(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(3, 12, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        return F.pixel_shuffle(self.conv(x), 2)


@NETWORKS.register
class PlainJudge(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(3, 1, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        return self.conv(x)


@LOSSES.register
class PlainLoss(nn.Module):
    def forward(self, restored: Tensor, target: Tensor) -> Tensor:
        return (restored - target).abs().mean()


@LOSSES.register
class CalledLoss:
    loss_weight = 0.5

    def __call__(self, restored, target):
        return self.loss_weight * (restored - target).square().mean()


@METRICS.register
def bias(img, img2, crop_border=0, **kwargs):
    return float(np.mean(img.astype(float) - img2))


@METRICS.register
class PlainError:
    def measure(self, restored, target):
        return np.abs(restored.astype(float) - target).mean()


@DATASETS.register
class PlainTest:
    keys = ("0", "1")

    def __len__(self) -> int:
        return 2

    def __getitem__(self, index):
        rng = np.random.default_rng(index)
        lq, gt = (torch.from_numpy(rng.integers(256, size=(3, side, side), dtype=np.uint8)) for side in (16, 32))
        return {"lq": lq, "gt": gt, "key": str(index)}


@DATASETS.register
class PlainTrain(PlainTest):
    def __getitem__(self, item):
        return super().__getitem__(item[0])


@DATASETS.register
class BareSet:
    """As for any PyTorch program: an index, arrays, images in [0, 1], and random numbers of numpy."""

    def __len__(self) -> int:
        return 3

    def __getitem__(self, index):
        gt = np.full((3, 32, 32), index / 4, np.float32)
        return {"lq": np.random.rand(3, 16, 16).astype(np.float32), "gt": gt}  # noqa: NPY002


@NETWORKS.register
class PlainClip(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(3, 12, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        b, t, c, h, w = x.size()
        return F.pixel_shuffle(self.conv(x.view(-1, c, h, w)), 2).view(b, t, c, 2 * h, 2 * w)


@NETWORKS.register
class PlainWindow(nn.Module):
    def __init__(self, num_frame: int = 3) -> None:
        super().__init__()
        self.conv = nn.Conv2d(3 * num_frame, 12, 3, padding=1)

    def forward(self, x: Tensor) -> Tensor:
        b, t, c, h, w = x.size()
        return F.pixel_shuffle(self.conv(x.view(b, t * c, h, w)), 2)
