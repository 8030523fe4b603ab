"""MergeNet: the denoiser of `vsr recipes new --noisy`. It averages the frames where they agree, and cleans the rest.

1. An optical flow without learned parameters warps the neighbours to the centre frame.
2. A tiny network weighs each neighbour by its difference from the centre, as burst cameras do (Hasinoff et al., 2016).
3. A U-Net removes the noise that the mean has left.
4. Where the centre frame differs significantly from all neighbours, as in a flash, the output keeps its content.
5. With ``keep_detail``, a Wiener filter adds back the part of the residual that exceeds the measured noise.
6. The mean of each region is set to that of the centre frame, so that no brightness is lost or leaks from other frames.

All neighbours are treated alike, so the network takes any number of them. It measures values in units of the noise, and
clips none. Shapes: b batch, n neighbours, c channels, h w size of a frame.
"""

from collections.abc import Sequence

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.blocks import ResidualBlockNoBN, check_counts, check_positive
from vsr.archs.matching_flow import box_mean, far_flow, local_mean
from vsr.archs.noise_spectrum import NoiseSpectrum
from vsr.interfaces import Network
from vsr.ops.warp import flow_warp
from vsr.registry import NETWORKS

USUAL_NOISE = 0.05  # standard deviation in a low-light video; the constants of the flow are tuned for it
WINDOW = 13  # frames; a longer window removes more noise, but each frame costs one more flow
LARGE = 5  # tanh and asinh compress differences above this many standard deviations of the noise
SURROUNDINGS = 15  # side of the square in which the local brightness is measured
DISTRUST = 6  # before any training, the odds of a neighbour fall with this power of its error
CHANCE = 3  # standard deviations by which the centre frame may differ from its neighbours without an event
SPARK = 5  # that threshold for 3 x 3 patches, in which shot noise has more outliers
OVERSHOOT = 1.2  # the residual counts as detail above this multiple of the measured noise variance


def _conv(channels: int, out_channels: int) -> nn.Conv2d:
    return nn.Conv2d(channels, out_channels, 3, padding=1)


def _down(channels: int, out_channels: int) -> nn.Conv2d:
    return nn.Conv2d(channels, out_channels, 2, stride=2)


def _up(channels: int, out_channels: int) -> nn.Sequential:
    return nn.Sequential(nn.Conv2d(channels, 4 * out_channels, 1), nn.PixelShuffle(2))


def _blocks(number: int, channels: int) -> nn.Sequential:
    return nn.Sequential(*(ResidualBlockNoBN(channels, pytorch_init=True) for _ in range(number)))


def _halved(x: Tensor) -> Tensor:
    return F.interpolate(x, scale_factor=0.5, mode="bilinear")  # the mean of 2 x 2 pixels, faster than pooling


def _doubled(x: Tensor) -> Tensor:
    return F.interpolate(x, scale_factor=2, mode="bilinear")


def _smoothed(x: Tensor) -> Tensor:
    """Blur (b, c, h, w), and add the blurred residual back, so that small spots keep their amplitude."""
    blurred = local_mean(x, 3)
    return blurred + local_mean(x - blurred, 3)


class UNet(nn.Module):
    """Maps (b, channels, h, w) to (b, out_channels, h, w). It works at the full size, a half and a quarter of it."""

    def __init__(self, channels: int, out_channels: int, num_feat: int, num_block: int) -> None:
        super().__init__()
        fine_feat, coarse_feat = (num_feat + 1) // 2, 4 * num_feat // 3
        self.fine = nn.Sequential(_conv(channels, fine_feat), _blocks(num_block, fine_feat))
        self.encoder = nn.Sequential(_down(fine_feat, num_feat), _blocks(num_block, num_feat))
        self.coarse = nn.Sequential(
            _down(num_feat, coarse_feat), _blocks(num_block, coarse_feat), _up(coarse_feat, num_feat)
        )
        self.decoder = nn.Sequential(_blocks(num_block, num_feat), _up(num_feat, fine_feat))
        self.last = _conv(fine_feat, out_channels)
        for parameter in self.last.parameters():
            parameter.data *= 0.01  # training starts at the mean of the frames

    def forward(self, x: Tensor) -> Tensor:
        fine = self.fine(x)
        half = self.encoder(fine)
        correction: Tensor = self.last(fine + self.decoder(half + self.coarse(half)))
        return correction


def _excess(errors: Tensor) -> Tensor:
    """Return log(local error / smallest local error among the neighbours), for errors (b, n, 1, h, w)."""
    local = local_mean(errors.flatten(0, 1), 5).unflatten(0, errors.shape[:2])
    # The floor is half the error of pure noise. Without it, a duplicate frame would make all other neighbours look bad.
    local = local.clamp(min=1 / LARGE**2)
    return (local / local.amin(1, keepdim=True)).log()


def _scatter(values: Tensor) -> Tensor:
    """Return the standard deviation (b, c, h, w) among the neighbours (b, n, c, h, w), around each place.

    It is the local noise, also where that grows with the brightness or is spread over several pixels.
    """
    variance = (values - values.mean(1, keepdim=True)).square().sum(1) / (values.shape[1] - 1)
    # The wide square has enough values for a good estimate, and the narrow one follows a small, bright cell.
    return (torch.maximum(local_mean(variance, 3), local_mean(variance, 11)) + 1e-4).sqrt()


def brief_events(differences: Tensor) -> Tensor:
    """Return a soft mask (b, c, h, w) of the places where the centre frame differs significantly from its neighbours.

    This is a t-test, in squares of six pixels, on the differences (b, n, c, h, w) of the aligned neighbours.
    """
    squares = local_mean(_halved(differences.flatten(1, 2)), 3).unflatten(1, differences.shape[1:3])
    is_event = (squares.mean(1).abs() / _scatter(squares) - CHANCE).clamp(0, 1)
    return _doubled((4 * box_mean(is_event, 3)).clamp(max=1))  # dilate the mask, because the test misses the rim


def sparks(removed: Tensor, differences: Tensor, weights: Tensor) -> Tensor:
    """Return a soft mask (b, c, h, w) of small spots, far above the noise, that the denoising has removed."""
    squares = local_mean(differences.flatten(1, 2), 3).unflatten(1, differences.shape[1:3])
    # Badly aligned neighbours would inflate the estimate of the noise, so they get the same weights as in the merge.
    shares = weights / (weights.mean(1, keepdim=True) + 1e-6)
    squares = shares.sqrt() * (squares - (shares * squares).mean(1, keepdim=True))
    spots = local_mean(removed, 3) - local_mean(removed, SURROUNDINGS)  # a flash over a large area is no spot
    is_spark = (spots.abs() / _scatter(squares) - SPARK).clamp(0, 1)
    return (9 * box_mean(is_spark, 3)).clamp(max=1)


def _regional(x: Tensor) -> Tensor:
    """Return the means of (b, c, h, w) in squares of about 36 pixels."""
    return F.interpolate(local_mean(_halved(_halved(x)), 9), scale_factor=4, mode="bilinear")


@NETWORKS.register
class MergeNet(Network):
    """Small video denoiser that keeps intensities and brief events; made to learn from noisy footage alone.

    Args:
        num_feat: Feature channels.
        num_block: Residual blocks in each of the four parts of the U-Net.
        num_frame: Frames of a window: an odd number from 3 up. The weights suit windows of any length.
        num_in_ch: Channels of a frame, and of the output: 1 for grey.
        noise: Standard deviation of the noise, for values from 0 to 1: one number, or one for each channel. It may be
            off by a factor of three. Loading a checkpoint replaces it.
        far_motion: true: the flow follows motion of up to 56 pixels. false: it follows about three pixels, which is
            faster, and more accurate for static scenes in strong noise.
        keep_detail: Remove no more than the noise, so that detail stays where no flow aligns the neighbours.
            NoisyVideoModel measures the noise during training, and the checkpoint stores it.
    """

    temporal = "window"
    scale = 1
    size_multiple = 4
    checkpointed = (ResidualBlockNoBN,)
    channels_last = True
    noise: Tensor

    def __init__(
        self,
        *,
        num_feat: int = 48,
        num_block: int = 1,
        num_frame: int = WINDOW,
        num_in_ch: int = 3,
        noise: float | Sequence[float] = USUAL_NOISE,
        far_motion: bool = True,
        keep_detail: bool = False,
    ) -> None:
        super().__init__()
        check_positive(num_feat=num_feat, num_in_ch=num_in_ch)
        check_counts(num_block=num_block)
        if num_frame < 3 or num_frame % 2 == 0:
            raise ValueError(f"num_frame: expected an odd number from 3 up, got {num_frame}.")
        levels = list(noise) if isinstance(noise, Sequence) else [noise] * num_in_ch
        if len(levels) != num_in_ch or not min(levels) > 0:
            raise ValueError(f"noise: expected a number above 0, or {num_in_ch} of them, got {noise}.")
        self.num_frame, self.num_in_ch, self.far_motion = num_frame, num_in_ch, far_motion
        self.register_buffer("noise", torch.tensor(levels, dtype=torch.float32).reshape(-1, 1, 1))
        self.agreement = nn.Sequential(_conv(5, 8), nn.ReLU(), _conv(8, 1))
        self.agreement[-1].get_parameter("weight").data *= 0.1  # training starts at the rule of ``DISTRUST``
        self.unet = UNet(2 * num_in_ch + 2, num_in_ch, num_feat, num_block)
        self.spectrum = NoiseSpectrum(num_in_ch) if keep_detail else None

    def forward(self, x: Tensor) -> Tensor:
        """Map windows (b, t, c, h, w) of any odd length from 3 up to their centre frames, (b, c, h, w)."""
        if x.dim() != 5 or x.shape[1] < 3 or x.shape[1] % 2 == 0 or x.shape[2] != self.num_in_ch:
            raise ValueError(f"x: expected (b, {self.num_frame}, {self.num_in_ch}, h, w), got {tuple(x.shape)}.")
        if x.shape[3] % self.size_multiple or x.shape[4] % self.size_multiple:
            raise ValueError(f"x: expected multiples of {self.size_multiple} as sides, got {tuple(x.shape)}.")
        half = x.shape[1] // 2
        frames = x.to(torch.promote_types(x.dtype, torch.float32)) / self.noise  # half precision could overflow
        centre = frames[:, half]
        neighbours = torch.cat((frames[:, :half], frames[:, half + 1 :]), 1)
        differences = self.aligned(neighbours, centre) - centre[:, None]
        brightness = 2 * local_mean(x[:, half].mean(1, keepdim=True).clamp(-1, 2), SURROUNDINGS) - 1

        weights = self.weights_of(differences, brightness)
        change = (weights * differences).sum(1) / (1 + weights.sum(1))
        merged = centre + change

        detail = merged - local_mean(merged, SURROUNDINGS)
        # The mean of the weights, unlike their sum, does not depend on the length of the window.
        facts = (torch.asinh(detail / LARGE), torch.tanh(change / LARGE), 2 * weights.mean(1) - 1, brightness)
        correction = LARGE / 2 * self.unet(torch.cat(facts, 1).to(x.dtype))
        limit = LARGE * box_mean(detail.detach().abs(), 5)  # black bars and flat colours stay as they are
        restored = merged + correction.clamp(-limit, limit)

        removed = centre - restored
        of_events = brief_events(differences) * _smoothed(removed)
        restored = restored + of_events.lerp(removed, sparks(removed.detach(), differences, weights.detach()))
        if self.spectrum is not None and not self.training:  # in training, the targets get this detail
            restored = restored + self.spectrum.excess(centre - restored, x[:, half].to(centre), times=OVERSHOOT)
        restored = restored + _regional(centre - restored).clamp(-limit, limit)
        return (restored * self.noise).to(x.dtype).contiguous()

    def aligned(self, neighbours: Tensor, centre: Tensor) -> Tensor:
        """Move neighbours (b, n, c, h, w) onto the centre frames (b, c, h, w); both are in units of the noise."""
        others = neighbours.flatten(0, 1)
        centres = centre.repeat_interleave(neighbours.shape[1], 0)
        flow = far_flow(USUAL_NOISE * centres, USUAL_NOISE * others, search=self.far_motion)
        return flow_warp(others, flow, "bicubic", "border").unflatten(0, neighbours.shape[:2])

    def weights_of(self, differences: Tensor, brightness: Tensor) -> Tensor:
        """Map the differences (b, n, c, h, w) of the neighbours to their weights (b, n, 1, h, w); the centre has 1."""
        colours = torch.tanh(differences / LARGE).flatten(0, 1)
        grey = colours.mean(1, keepdim=True)
        coarse = _halved(grey)
        errors = _halved(colours.square().mean(1, keepdim=True))
        # Sizes of the difference, from fine to coarse. The factors let noise alone give values near 0.
        sizes = (
            3 * (errors + 1e-8).sqrt() - 1,
            3 * (_halved(grey.square()) + 1e-8).sqrt() - 1,
            3 * coarse.abs() - 1,
            8 * box_mean(coarse, 3).abs() - 1,
        )
        for_each = _halved(brightness).repeat_interleave(differences.shape[1], 0)
        learned = self.agreement(torch.cat((*sizes, for_each), 1).to(brightness.dtype)).to(differences.dtype)
        excess = _excess(errors.unflatten(0, differences.shape[:2])).flatten(0, 1)
        weights = torch.sigmoid(4 * learned + 2 - DISTRUST * excess)  # with the 4, these layers learn as fast as others
        return _doubled(weights.contiguous()).unflatten(0, differences.shape[:2])
