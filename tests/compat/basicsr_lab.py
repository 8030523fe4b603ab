"""Classes as people write them for BasicSR, with the imports of vsr; ``imports: [basicsr_lab]`` registers them."""

from collections import OrderedDict

import numpy as np
import torch
from torch import nn
from torch.utils import data as data

from vsr.compat.basicsr import (
    ARCH_REGISTRY,
    DATASET_REGISTRY,
    LOSS_REGISTRY,
    METRIC_REGISTRY,
    MODEL_REGISTRY,
    BaseModel,
    SRGANModel,
    SRModel,
    VideoBaseModel,
    build_loss,
    build_network,
)  # fmt: skip


@ARCH_REGISTRY.register()
class LabNet(nn.Module):
    def __init__(self, num_feat=4):
        super().__init__()
        self.conv = nn.Conv2d(3, num_feat, 3, 1, 1)
        self.last = nn.Conv2d(num_feat, 3, 3, 1, 1)

    def forward(self, x):
        return x + self.last(torch.relu(self.conv(x)))


@ARCH_REGISTRY.register()
class LabClipNet(LabNet):
    temporal = "clip"

    def forward(self, x):
        return super().forward(x.flatten(0, 1)).unflatten(0, x.shape[:2])


@ARCH_REGISTRY.register()
class LabJudge(nn.Module):
    def __init__(self):
        super().__init__()
        self.conv = nn.Conv2d(3, 1, 3, 1, 1)

    def forward(self, x):
        return self.conv(x)


@DATASET_REGISTRY.register()
class LabDataset(data.Dataset):
    def __init__(self, opt):
        self.size, self.sigma = opt["size"], opt.get("sigma", 0.1)
        self.train = opt["phase"] == "train"

    def __len__(self):
        return 3

    def __getitem__(self, index):
        gt = torch.linspace(0, 1, 3 * self.size**2).view(3, self.size, self.size).roll(index, 0)
        return {"lq": gt + self.sigma * torch.randn(gt.shape), "gt": gt, "mask": torch.full((1,), 7, dtype=torch.uint8)}


@LOSS_REGISTRY.register()
class LabLoss(nn.Module):
    def __init__(self, loss_weight=1.0):
        super().__init__()
        self.loss_weight = loss_weight

    def forward(self, pred, target, weight=None, **kwargs):
        return self.loss_weight * (pred - target).abs().mean()


@METRIC_REGISTRY.register()
def calculate_blue_error(img, img2, crop_border, **kwargs):
    border = slice(crop_border, -crop_border or None)
    return np.abs(img[border, border, 0].astype(float) - img2[border, border, 0]).mean()


@MODEL_REGISTRY.register()
class LabGANModel(SRGANModel):
    """Keeps a pool of samples, as Real-ESRGAN's model does, and steps two optimisers."""

    @torch.no_grad()
    def feed_data(self, data):
        assert data.get("mask") is None or int(data["mask"][0]) == 7
        super().feed_data(data)
        if self.is_train:
            if not hasattr(self, "pool"):
                self.pool, self.count = torch.zeros(4, *self.lq.shape[1:]), 0
            self.pool[self.count % 4] = self.lq[0]
            self.count += 1
            self.lq[0] = self.pool[np.random.randint(min(self.count, 4))]  # noqa: NPY002

    def optimize_parameters(self, current_iter):
        assert self.net_g.training
        for p in self.net_d.parameters():
            p.requires_grad = False
        self.optimizer_g.zero_grad()
        self.output = self.net_g(self.lq)
        loss_dict = OrderedDict(l_g_pix=self.cri_pix(self.output, self.gt))
        loss_dict["l_g_gan"] = self.cri_gan(self.net_d(self.output), True, is_disc=False)
        sum(loss_dict.values()).backward()
        self.optimizer_g.step()
        for p in self.net_d.parameters():
            p.requires_grad = True
        self.optimizer_d.zero_grad()
        for images, is_real in ((self.gt, True), (self.output.detach(), False)):
            loss = self.cri_gan(self.net_d(images), is_real, is_disc=True)
            loss_dict[f"l_d_{is_real}"] = loss
            loss.backward()
        self.optimizer_d.step()
        self.log_dict = self.reduce_loss_dict(loss_dict)


@MODEL_REGISTRY.register()
class LabCopyModel(BaseModel):
    """A copy of BasicSR's own SRModel, as many projects have it: it builds everything by itself."""

    def __init__(self, opt):
        super().__init__(opt)
        self.net_g = build_network(opt["network_g"])
        self.net_g = self.model_to_device(self.net_g)
        self.print_network(self.net_g)
        load_path = self.opt["path"].get("pretrain_network_g", None)
        if load_path is not None:
            self.load_network(self.net_g, load_path, self.opt["path"].get("strict_load_g", True), "params")
        if self.is_train:
            self.init_training_settings()

    def init_training_settings(self):
        self.net_g.train()
        train_opt = self.opt["train"]
        self.ema_decay = train_opt.get("ema_decay", 0)
        if self.ema_decay > 0:
            self.net_g_ema = build_network(self.opt["network_g"]).to(self.device)
            self.model_ema(0)  # copies the weights
            self.net_g_ema.eval()
        self.cri_pix = build_loss(train_opt["pixel_opt"]).to(self.device)
        self.setup_optimizers()

    def optimize_parameters(self, current_iter):
        self.optimizer_g.zero_grad()
        self.output = self.net_g(self.lq)
        l_pix = self.cri_pix(self.output, self.gt)
        if current_iter == self.opt.get("broken_step"):
            l_pix = l_pix * float("nan")
        l_pix.backward()
        self.optimizer_g.step()
        self.log_dict = self.reduce_loss_dict({"l_pix": l_pix})
        if self.ema_decay > 0:
            self.model_ema(decay=self.ema_decay)

    def test(self):
        if hasattr(self, "net_g_ema"):
            self.net_g_ema.eval()
            with torch.no_grad():
                self.output = self.net_g_ema(self.lq)
        else:
            self.net_g.eval()
            with torch.no_grad():
                self.output = self.net_g(self.lq)
            self.net_g.train()


@MODEL_REGISTRY.register()
class LabFeedModel(SRModel):
    """Changes what goes in, and leaves the step to vsr."""

    def feed_data(self, data):
        super().feed_data(data)
        self.lq = self.lq.clamp(0, 1)


@MODEL_REGISTRY.register()
class LabVideoModel(VideoBaseModel):
    def optimize_parameters(self, current_iter):
        super().optimize_parameters(current_iter)
        self.log_dict["twice"] = 2 * self.log_dict["pixel"]


@MODEL_REGISTRY.register()
class LabRateModel(SRModel):
    def update_learning_rate(self, current_iter, warmup_iter=-1):
        self.optimizer_g.param_groups[0]["lr"] = current_iter / 1000
