"""The training targets of NoisyVideoModel, which has no clean frames.

The targets of a frame are its neighbours, aligned to it, with a weight that says how far each pixel can be trusted.
Flashes that last one frame are planted in the footage, so that the network learns to keep such short events.

Shapes: b batch, t frames of a sample, n targets of a sample, c channels, h w size of a frame.
"""

from typing import NamedTuple

import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.archs.matching_flow import box_mean, far_flow, local_mean
from vsr.archs.merge_net import USUAL_NOISE
from vsr.archs.noise_spectrum import NoiseSpectrum
from vsr.ops.warp import flow_warp

SIDE = 15  # side of the squares in which the error of the alignment is measured
TYPICAL = 0.25  # the quantile of the local errors that is taken for noise alone
GROUPS = 4  # groups of pixels of similar brightness, because the noise changes with the brightness
TOLERATED, TOLERATED_AT_REST = 1.2, 2  # the weight falls above this multiple of that error; at rest, little moves
FINEST = 0.05  # the quantile of the places whose difference is taken to be as fine-grained as noise
COARSER = 2  # a difference with this many times their share of low frequencies is misalignment
UNCHANGED = (0.5 / 255) ** 2  # a squared difference below this is no noise: black bars, or blocks that a codec copied
CLEARLY = 3  # a place moves if the search for motion divides its error by this; fitting noise may halve it
REPEATED = 0.1  # a frame is a duplicate if its squared difference is below this share of the usual one

# The planted flashes:
WIDTHS = (4, 16)  # the least and the largest distance of the hills whose tops become flashes, in pixels
HEIGHTS = (0.7, 6)  # the least and the largest, in standard deviations of the noise
TOP = 1.4  # the level of a hill at which a flash begins; they cover about a twentieth of a frame
SHARE = 0.5  # the share of the frames that get flashes
SPACING, RADIUS = 32, 4.4  # of the discs of a validation, which have 60 pixels


class Targets(NamedTuple):
    """The neighbouring frames of some samples. Each tensor is (b n, ., h, w)."""

    frames: Tensor  # moved onto the centre frame by whole pixels
    rest: Tensor  # the flow of up to half a pixel that moves the centre frame onto them
    trust: Tensor  # the weight of each pixel, from 0 to 1

    def residual(self, restored: Tensor) -> Tensor:
        """Return how restored frames (b, c, h, w) differ from each of their targets."""
        return _residual(restored, self.frames, self.rest)


def split(samples: Tensor, num_frame: int) -> tuple[Tensor, Tensor]:
    """Divide samples (b, t, c, h, w) into the ``num_frame`` frames that the network sees, and the n targets.

    A network must not see a target, or it learns to copy its noise. So the centre frame stands in for frames that
    repeat one, as in a video that has each frame twice.
    """
    centre = samples.shape[1] // 2
    outer = num_frame // 2
    inner = centre - outer
    first, before, own, after, last = samples.split((outer, inner, 1, inner, outer), 1)
    seen, targets = torch.cat((first, own, last), 1), torch.cat((before, after), 1)
    return own.where(_repeats(seen, targets, samples)[..., None, None, None], seen), targets


def targets_of(samples: Tensor, num_frame: int, *, far_motion: bool = True) -> Targets:
    """Align the targets of samples (b, t, c, h, w) with their centre frames.

    The targets move only by whole pixels, because interpolation blurs, and a blurred target would teach blurring.
    """
    seen, neighbours = split(samples, num_frame)
    centres = seen[:, num_frame // 2]
    frames = neighbours.flatten(0, 1)
    flow = far_flow(_for_each(centres, frames), frames, search=far_motion)
    whole = flow.round()
    frames = flow_warp(frames, whole, "nearest", "border")
    difference = _residual(centres, frames, whole - flow)

    change = _local_error(difference)
    is_inside = flow_warp(torch.ones_like(change), whole, "nearest") > 0
    is_repeated = _repeats(neighbours, centres[:, None], samples).reshape(-1, 1, 1, 1)
    usable = is_inside & (change > UNCHANGED) & ~is_repeated
    brightness = local_mean((frames + difference / 2).mean(1, keepdim=True), SIDE)
    noise = _typical(change.where(usable, torch.nan), brightness)
    # The weights treat a frame and its target alike, so they keep the mean. Weights from the error of the result would
    # reward a network that erases what only the centre frame shows.
    tolerated = TOLERATED if far_motion else TOLERATED_AT_REST
    is_aligned = (tolerated * noise / change).clamp(max=1)  # more than noise: wrong flow, an occlusion or a cut
    is_new = (change / noise).clamp(max=1)  # less than noise: a codec has copied some of it
    trust = usable * is_aligned**4 * is_new**2
    if far_motion:
        trust = trust * _is_fine_grained(difference, usable) ** 6
    return Targets(frames, whole - flow, trust)


def with_detail(targets: Targets, centres: Tensor, spectrum: NoiseSpectrum, *, unit: Tensor | float) -> Targets:
    """Measure the noise, and add to the targets the detail of the centre frames (b, c, h, w) that exceeds it.

    A Wiener filter finds that detail, and it lets some of the centre's noise through. So a misaligned target no longer
    teaches blur, but it is still worse than an aligned one, and keeps its low weight.

    Args:
        unit: The divisor that the samples of the targets had.
    """
    difference = targets.residual(centres / unit) / USUAL_NOISE
    pictures = _for_each(centres, difference)
    spectrum.measure(difference, pictures, usable=targets.trust > 0)
    detail = USUAL_NOISE * spectrum.excess(difference, pictures, times=2)  # the noise of both frames
    return targets._replace(frames=targets.frames + detail)


def _is_fine_grained(difference: Tensor, usable: Tensor) -> Tensor:
    """Return, from 0 to 1, where a difference has no more coarse structure than noise has.

    In very fast footage most pixels are misaligned, so their error is typical, and its size does not give them away.
    """
    parts = (local_mean(difference, 5), difference)
    coarse, whole = (local_mean(part.square().mean(1, keepdim=True), SIDE) + 1e-12 for part in parts)
    share = coarse / whole
    of_noise = share.where(usable, torch.nan)[..., ::4, ::4].nanquantile(FINEST).nan_to_num(1)
    return (COARSER * of_noise / share).clamp(max=1)


def _typical(errors: Tensor, brightness: Tensor) -> Tensor:
    """Return for each pixel the error of noise alone, from the pixels of a similar brightness. NaN does not count."""
    some_levels, order = brightness[..., ::4, ::4].flatten().sort()
    size = max(1, len(order) // GROUPS)
    groups = errors[..., ::4, ::4].flatten()[order].unfold(0, size, size)
    typical = groups.nanquantile(TYPICAL, 1).nan_to_num(UNCHANGED)
    borders = some_levels[size : size * len(groups) : size].contiguous()
    return typical[torch.bucketize(brightness.contiguous(), borders)]


def _local_error(difference: Tensor) -> Tensor:
    """Return the mean squared difference of brightness around each pixel, (b, 1, h, w).

    The pixel itself is left out. Else its weight would be larger where its noise agrees in both frames.
    """
    squared = difference.mean(1, keepdim=True).square()
    sums, counts = (SIDE**2 * box_mean(each, SIDE) - each for each in (squared, torch.ones_like(squared[:1])))
    return (sums / counts).clamp(min=0)


def noise_between(frames: Tensor, later: Tensor) -> Tensor:
    """Return about the standard deviation (c,) of the noise, from frames (b, c, h, w) and ones shortly after them."""
    moved = flow_warp(later, far_flow(frames, later), "nearest", "border")
    variances = local_mean((frames - moved).square() / 2, SIDE)
    has_noise = box_mean((frames != later).to(frames), SIDE) > 0  # unlike black bars and repeated frames
    typical = variances.where(has_noise & (variances > 0), torch.nan).transpose(0, 1).flatten(1).nanmedian(1).values
    return typical.sqrt().nan_to_num(USUAL_NOISE)


def moving_share(frames: Tensor, later: Tensor) -> float:
    """Return the share of the places in frames (b, c, h, w) that clearly move by more than a few pixels."""
    errors = []
    for search in (False, True):
        moved = flow_warp(later, far_flow(frames, later, search=search), "nearest", "border")
        coarse = F.avg_pool2d(frames - moved, 4, ceil_mode=True)  # has less noise
        errors.append(box_mean(coarse.square().mean(1, keepdim=True), 9))
    near, far = errors
    return float((near > CLEARLY * far).float().mean())


def middle(frames: Tensor, height: int, width: int) -> Tensor:
    """Return the middle of frames (..., h, w), of at most this size."""
    top, left = max(0, frames.shape[-2] - height) // 2, max(0, frames.shape[-1] - width) // 2
    return frames[..., top : top + height, left : left + width]


def _residual(centres: Tensor, frames: Tensor, rest: Tensor) -> Tensor:
    return flow_warp(_for_each(centres, frames), rest, "bicubic", "border") - frames


def _for_each(of_samples: Tensor, of_targets: Tensor) -> Tensor:
    return of_samples.repeat_interleave(len(of_targets) // len(of_samples), 0)


def _repeats(frames: Tensor, others: Tensor, samples: Tensor) -> Tensor:
    """Return which frames (b, n) of samples repeat one of the ``others``."""
    usual = samples.mean(2).diff(dim=1).square().mean((1, 2, 3))
    differences = frames.mean(2)[:, :, None] - others.mean(2)[:, None]
    nearest = differences.square().mean((3, 4)).amin(2)
    return nearest < REPEATED * usual[:, None]


# ---------------------------------------------------------------- flashes


def random_flashes(frames: Tensor) -> Tensor:
    """Return bright or dark spots to add to noisy frames (b, t, c, h, w). Each frame gets other ones."""
    batch, length, _, height, width = frames.shape
    distance = int(_log_uniform(torch.rand(()), *WIDTHS))
    coarse = torch.randn(batch, length, height // distance + 2, width // distance + 2, device=frames.device)
    hills = F.interpolate(coarse, scale_factor=distance, mode="bicubic")[:, :, None, :height, :width]
    spots = (4 * (hills - TOP)).clamp(0, 1)

    size, sign, chance = torch.rand(3, batch, length, 1, 1, 1, device=frames.device)
    heights = _log_uniform(size, *HEIGHTS) * (sign - 0.5).sign() * (chance < SHARE)
    return spots * heights * _noise_of(frames)


def discs(frame: Tensor) -> Tensor:
    """Return two masks (2, h, w) of discs, which alternate all over a frame (..., h, w)."""
    height, width = frame.shape[-2:]
    row, y = _cells(height, frame.device)
    column, x = _cells(width, frame.device)
    is_disc = y[:, None] ** 2 + x**2 < RADIUS**2
    is_odd = (row[:, None] + column) % 2 == 1
    return torch.stack((is_disc & ~is_odd, is_disc & is_odd))


def _cells(side: int, device: torch.device) -> tuple[Tensor, Tensor]:
    """Divide a side into at least two cells; return the cell of each pixel, and its distance from the middle of it."""
    spacing = max(1, min(SPACING, side // 2))
    places = torch.arange(side, device=device)
    return places // spacing, places % spacing - spacing // 2


def _noise_of(frames: Tensor) -> Tensor:
    """Return about the standard deviation (b, 1, c, 1, 1) of the noise, from where two frames differ little."""
    if frames.shape[1] == 1:  # an image network, which cannot erase a flash in favour of other frames
        return frames.new_zeros(())
    variances = local_mean((frames[:, 0] - frames[:, 1]).square() / 2, 7)
    return variances[..., ::4, ::4].flatten(2).quantile(0.25, 2).sqrt()[:, None, :, None, None]


def _log_uniform(uniform: Tensor, low: float, high: float) -> Tensor:
    return low * (high / low) ** uniform
