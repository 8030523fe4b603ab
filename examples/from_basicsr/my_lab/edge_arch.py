"""A network as it is written for BasicSR; only the imports are vsr's."""

from torch import nn
from torch.nn import functional as F

from vsr.compat.basicsr import ARCH_REGISTRY, ResidualBlockNoBN, Upsample, default_init_weights, make_layer


class ChannelGate(nn.Module):
    def __init__(self, num_feat, squeeze_factor=4):
        super().__init__()
        self.gate = nn.Sequential(
            nn.AdaptiveAvgPool2d(1),
            nn.Conv2d(num_feat, num_feat // squeeze_factor, 1),
            nn.ReLU(inplace=True),
            nn.Conv2d(num_feat // squeeze_factor, num_feat, 1),
            nn.Sigmoid(),
        )

    def forward(self, x):
        return x * self.gate(x)


@ARCH_REGISTRY.register()
class EdgeSR(nn.Module):
    def __init__(self, num_in_ch=3, num_out_ch=3, num_feat=64, num_block=8, upscale=2):
        super().__init__()
        self.upscale = upscale
        self.conv_first = nn.Conv2d(num_in_ch, num_feat, 3, 1, 1)
        self.body = make_layer(ResidualBlockNoBN, num_block, num_feat=num_feat)
        self.gate = ChannelGate(num_feat)
        self.upsample = Upsample(upscale, num_feat)
        self.conv_last = nn.Conv2d(num_feat, num_out_ch, 3, 1, 1)
        default_init_weights([self.conv_first, self.conv_last], 0.1)

    def forward(self, x):
        feat = self.conv_first(x)
        feat = feat + self.gate(self.body(feat))
        base = F.interpolate(x, scale_factor=self.upscale, mode="bilinear", align_corners=False)
        return self.conv_last(self.upsample(feat)) + base
