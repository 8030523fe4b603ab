"""Measure the noise variance for each brightness, colour and frequency, so that MergeNet can tell detail from noise.

Detail that no flow aligns, such as leaves or spray, differs from frame to frame as noise does. But it adds to the
noise. So the noise is measured in the quiet blocks, which are those in which aligned frames differ least.

Differences are in units of MergeNet's ``noise``, and pictures are from 0 to 1. Shapes: b batch, c channels, h w size of
a frame, y x its blocks, f frequencies of all colours, l levels of brightness.
"""

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.ops.pooling import padded_avg_pool

BLOCK, STRIDE = 8, 4  # side and distance of the blocks of the cosine transform, in pixels
AROUND = 5  # side of the square of blocks in which an energy is measured
LEVELS = 8  # levels of brightness; each has its own spectrum
BINS, LOWEST, BIN_WIDTH = 200, -5, 0.05  # of a histogram of logarithms of energies
QUIET = (0.02, 0.15)  # the quantiles between which blocks differ by noise alone; lower ones are clipped or copied
BY_CHANCE, CERTAIN = 0.1, 0.25  # detail fades in between these mean excesses of energy, relative to the noise
MEMORY = 0.995  # decay of the running statistics per batch; fine-tuning on other footage soon replaces them
IN_COLOUR = 0.45  # detail raises the logarithm of the energy in a colour by at most this share of that in brightness
ALIKE = 1.2  # the factor by which the energies of the colours differ by chance
CAUTION = 4.5  # the margin grows with this power of the unevenness


class NoiseSpectrum(nn.Module):
    """Running statistics of the noise, which training collects as it does those of a batch norm."""

    basis: Tensor
    histogram: Tensor
    sums: Tensor
    counts: Tensor
    typical: Tensor

    def __init__(self, channels: int) -> None:
        super().__init__()
        # Across RGB, the cosines give the brightness and two opponent colours.
        basis = torch.kron(_cosines(channels), torch.kron(_cosines(BLOCK), _cosines(BLOCK)))
        self.register_buffer("basis", basis.unflatten(1, (channels, BLOCK, BLOCK)), persistent=False)
        self.register_buffer("histogram", torch.zeros(LEVELS, BINS))  # of the energy of all blocks
        self.register_buffer("sums", torch.zeros(LEVELS, len(basis)))  # of the energies of the quiet blocks
        self.register_buffer("counts", torch.zeros(LEVELS, 1))  # of the quiet blocks
        self.register_buffer("typical", torch.zeros(channels))  # log(median block / quiet blocks), for each colour

    @torch.no_grad()
    def measure(self, difference: Tensor, picture: Tensor, usable: Tensor) -> None:
        """Learn from how frames (b, c, h, w) differ from aligned neighbours, where ``usable`` (b, 1, h, w) is true."""
        energies = self._frequencies(difference).square() / 2  # a difference has the noise of two frames
        counted = _block_means(usable.to(energies)) == 1
        levels = _rows(_levels(picture) * counted) / counted.numel()

        # In a mean of logarithms, detail shows also at the frequencies where the noise is weak.
        loudness = _rows(_around((energies + 0.01).log().mean(1, keepdim=True)))
        places = ((loudness - LOWEST) / BIN_WIDTH).round().clamp(0, BINS - 1)
        bins = (places == torch.arange(BINS, device=places.device)).to(levels)
        self.histogram.lerp_(levels.T @ bins, 1 - MEMORY)

        shares = F.normalize(self.histogram, p=1, dim=1)
        ranks = shares.cumsum(1)
        is_quiet = (ranks > QUIET[0]) & (ranks - shares < QUIET[1])
        quiet = levels * (bins @ is_quiet.T.to(bins))
        self.sums.lerp_(quiet.T @ _rows(energies), 1 - MEMORY)
        self.counts.lerp_(quiet.sum(0)[:, None], 1 - MEMORY)

        ratios = _around(_by_colour(energies)) / _by_colour(self._variances(picture))
        medians = _rows(ratios.where(counted, torch.nan)).nanquantile(0.5, 0).nan_to_num(1)
        self.typical.lerp_(levels.sum() * medians.clamp(0.01, 100).log(), 1 - MEMORY)  # grey RGB has no colour

    def margin(self) -> Tensor:
        """Return how many times the noise may be stronger than in the quiet blocks: 1 for that of a sensor.

        A codec leaves uneven noise. Like detail, it makes a typical block differ by more than the quiet ones, but as
        much in colour as in brightness. Grey footage cannot show which it is, so it gets the margin for both.
        """
        typical = self.typical.float() / (self.histogram.float().sum() + 1e-8)
        unevenness = typical[-1] - IN_COLOUR * typical[0]
        return (CAUTION * unevenness).clamp(0, 5).exp()

    def excess(self, difference: Tensor, picture: Tensor, *, times: float = 1) -> Tensor:
        """Return the part of a difference (b, c, h, w) whose energy exceeds ``times`` the variance of the noise.

        This is a Wiener filter: each frequency keeps the share of its local energy that lies above the noise.
        Before any noise was measured, the result is 0.
        """
        height, width = difference.shape[-2:]
        # This padding puts each pixel into four blocks.
        rim = (STRIDE, STRIDE + -width % STRIDE, STRIDE, STRIDE + -height % STRIDE)
        with torch.autocast(difference.device.type, enabled=False):  # energies overflow in half precision
            frequencies = self._frequencies(F.pad(difference, rim))
            is_whole = _block_means(F.pad(torch.ones_like(difference[:1, :1]), rim)) == 1  # edges have all frequencies
            energies = _around(is_whole * frequencies.square()) / (times * _around(is_whole.to(difference)) + 1e-8)
            noise = self._variances(F.pad(picture, rim, "replicate"))
            above = (energies / (self.margin() * _rise(energies, noise) * noise) - 1).clamp(min=0)
            # Some frequencies lie above the noise by chance, so those of a colour must show detail together.
            evidence = _by_colour(above) / BLOCK**2
            is_detail = ((evidence - BY_CHANCE) / (CERTAIN - BY_CHANCE)).clamp(0, 1)
            kept = is_detail.repeat_interleave(BLOCK**2, 1) * above / (above + 1) * frequencies
            blocks = F.conv_transpose2d(kept, self.basis.to(kept), stride=STRIDE, padding=STRIDE)
        is_measured = self.counts.sum() > 0
        return is_measured * blocks[..., :height, :width] * (STRIDE / BLOCK) ** 2  # they overlap

    def _frequencies(self, x: Tensor) -> Tensor:
        """Map (b, c, h, w) to the cosine transforms (b, f, y, x) of its blocks."""
        return F.conv2d(x.contiguous(memory_format=torch.channels_last), self.basis.to(x), stride=STRIDE)

    def _variances(self, picture: Tensor) -> Tensor:
        """Return the variances (b, f, y, x) of the noise. A brightness that was never seen gets the mean of all."""
        sums, counts = (each.to(picture) + 1e-3 * each.to(picture).sum(0) for each in (self.sums, self.counts))
        spectra = sums / (counts + 1e-12)
        return (_levels(picture).movedim(1, -1) @ spectra).movedim(-1, 1) + 1e-12


def _rise(energies: Tensor, noise: Tensor) -> Tensor | float:
    """Return how many times the noise is stronger than measured, (b, 1, y, x) from 1 up, as in a clip of a higher ISO.

    More noise raises all colours alike. Colourful detail raises them all too, but the brightness far more.
    """
    ratios = _by_colour(energies) / _by_colour(noise)
    if ratios.shape[1] == 1:
        return 1.0
    least, most = ratios.amin(1, keepdim=True), ratios.amax(1, keepdim=True)
    return (least * (ALIKE * least / (most + 1e-8)).clamp(max=1)).clamp(min=1)


def _cosines(length: int) -> Tensor:
    """Return the orthonormal matrix of the discrete cosine transform, with one frequency in each row."""
    places = torch.arange(length)
    return F.normalize(torch.cos(torch.pi * places[:, None] * (places + 0.5) / length), dim=1)


def _block_means(x: Tensor) -> Tensor:
    return F.avg_pool2d(x, BLOCK, STRIDE)


def _around(x: Tensor) -> Tensor:
    """Return the means of (b, ., y, x) over the blocks around each one."""
    return padded_avg_pool(x, AROUND, 1, AROUND // 2, count_include_pad=False)


def _levels(picture: Tensor) -> Tensor:
    """Return the shares (b, l, y, x) that the two nearest levels have in the brightness of each block."""
    brightness = _block_means(picture.mean(1, keepdim=True)).clamp(0, 1)
    levels = torch.arange(LEVELS, device=picture.device)[:, None, None]
    return (1 - ((LEVELS - 1) * brightness - levels).abs()).clamp(min=0)


def _by_colour(energies: Tensor) -> Tensor:
    """Sum (b, f, y, x) to (b, c, y, x)."""
    return energies.unflatten(1, (-1, BLOCK**2)).sum(2)


def _rows(x: Tensor) -> Tensor:
    """Map (b, f, y, x) to (b y x, f)."""
    return x.movedim(1, -1).flatten(0, 2)
