"""A model class as it is written for BasicSR; only the imports are vsr's."""

from collections import OrderedDict

import torch
from torch.nn import functional as F

from vsr.compat.basicsr import MODEL_REGISTRY, SRModel, build_loss, get_root_logger


def edges(x):
    return torch.cat([x[..., 1:, :-1] - x[..., :-1, :-1], x[..., :-1, 1:] - x[..., :-1, :-1]], 1)


@MODEL_REGISTRY.register()
class EdgeModel(SRModel):
    def init_training_settings(self):
        train_opt = self.opt["train"]
        self.ema_decay = train_opt.get("ema_decay", 0)
        self.cri_pix = build_loss(train_opt["pixel_opt"]).to(self.device)
        self.edge_weight = self.opt.get("edge_weight", 0.1)
        get_root_logger().info(f"Edges count {self.edge_weight}.")
        self.setup_optimizers()

    def setup_optimizers(self):
        train_opt = self.opt["train"]
        body = [v for k, v in self.net_g.named_parameters() if "body" in k]
        others = [v for k, v in self.net_g.named_parameters() if "body" not in k]
        lr = train_opt["optim_g"]["lr"]
        optim_type = train_opt["optim_g"].pop("type")
        groups = [{"params": body, "lr": lr}, {"params": others, "lr": lr * 0.5}]
        self.optimizer_g = self.get_optimizer(optim_type, groups, **train_opt["optim_g"])
        self.optimizers.append(self.optimizer_g)

    def optimize_parameters(self, current_iter):
        self.optimizer_g.zero_grad()
        self.output = self.net_g(self.lq)
        loss_dict = OrderedDict()
        loss_dict["l_pix"] = self.cri_pix(self.output, self.gt)
        loss_dict["l_edge"] = self.edge_weight * F.l1_loss(edges(self.output), edges(self.gt))
        sum(loss_dict.values()).backward()
        self.optimizer_g.step()
        self.log_dict = self.reduce_loss_dict(loss_dict)
        if self.ema_decay > 0:
            self.model_ema(decay=self.ema_decay)

    def test(self):
        h, w = self.lq.shape[-2:]
        padded = F.pad(self.lq, (0, -w % 8, 0, -h % 8), mode="reflect")
        net = self.net_g_ema if hasattr(self, "net_g_ema") else self.net_g
        net.eval()
        with torch.no_grad():
            self.output = net(padded)[..., : h * self.opt["scale"], : w * self.opt["scale"]]
