"""Restore a photo or a stereo pair: grey or colour, with alpha, in 8 or 16 bits."""

import dataclasses
import logging
import math
from collections.abc import Sequence
from typing import Any, Literal, TypedDict, Unpack

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from vsr.inference import AnyNetwork, Precision, Runner, Tiling, check_restores
from vsr.inference.extra_inputs import extras_between
from vsr.interfaces import name_of
from vsr.jobs.chain import FLOAT_BITS, Chain, resize
from vsr.jobs.feed import Feed
from vsr.jobs.job import RestoreJob
from vsr.jobs.options import Size
from vsr.media.photo_files import Photo, Pixels
from vsr.utils.levels import check_finite
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text

log = logging.getLogger(__name__)

COPIES = 4  # copies of a result's pixels that exist while it is encoded
FLOAT_BYTES = 4


class PhotoOptions(TypedDict, total=False):
    """The options of ``restore_photo``, for functions that forward them."""

    outscale: float | None
    height: int | None
    width: int | None
    alpha: Literal["network", "bicubic"]
    then: Sequence[AnyNetwork]
    tiling: Tiling | None
    self_ensemble: bool
    device: torch.device | str | None
    precision: Precision
    compile: bool


def restore_photo(network: AnyNetwork, photo: Photo, **options: Unpack[PhotoOptions]) -> Photo:
    """Restore a photo. The result keeps the photo's bit depth, channels, ICC profile, EXIF and resolution.

    For a colour network a grey photo is expanded to three equal channels. For a grey network each channel of a colour
    photo is restored separately. Video networks treat the photo as a clip of one frame.

    Args:
        network: The network, or any function with the same signature.
        options: ``alpha``: how to enlarge an alpha channel, by the 'network' (default) or 'bicubic'.
            ``outscale``, ``height``, ``width``: see ``Size``; the network's output is resized bicubically.
            ``then``: see ``Chain``. ``tiling``, ``self_ensemble``, ``device``, ``precision``: see ``vsr.restore``.

    Raises:
        ValueError: The network does not support photos, its result is not finite or too large for the memory, or an
            option is invalid.
    """
    job = RestoreJob.of(network, **options)
    if job.extras.paths:
        raise ValueError("extra: expected numbers for a photo in memory, got files. Use vsr.restore with its file.")
    restorer = PhotoRestorer(job)
    height, width, channels = photo.pixels.shape
    restorer.check_memory(restorer.memory(height, width, 1, channels * photo.pixels.itemsize))
    return restorer([photo], job.extras.with_numbers(Feed((height, width))))[0]


class PhotoRestorer:
    """Restores photos and pairs with the networks and options of a job; see ``restore_photo``.

    Args:
        views: 1 if there are single photos; 2 if all are pairs.

    Raises:
        ValueError: A network cannot restore photos, or this number of views.
    """

    def __init__(self, job: RestoreJob, *, views: int = 1) -> None:
        for network in job.networks:
            check_restores(network.network)
            if views == 1 and network.spec.is_stereo:
                name = name_of(network.network)
                raise ValueError(f"network: expected one for single photos, got {name}, which takes pairs.")
        # With this padding a window network sees the photo in every frame.
        settings = dataclasses.replace(job.settings, padding="replicate", exact=False)
        self._runners = Chain(job.networks, settings).runners
        self._size = job.options.size
        self._alpha = job.options.alpha
        self._logged_ways: set[str] = set()
        self._self_ensemble = settings.self_ensemble
        self.free_memory = free_memory(torch.device("cpu"))  # once: it takes as long as restoring a small photo
        self._scale = math.prod(network.spec.scale or 1 for network in job.networks)

    def size(self, height: int, width: int) -> tuple[int, int]:
        """Return the height and width of a result, as far as the networks state their scale."""
        return self._size.of_result(height, width, self._scale)

    def memory(self, height: int, width: int, views: int, depth: int, bands: int = 3) -> int:
        """Return the RAM in bytes for a photo with ``depth`` bytes per pixel, without the network's activations."""
        result = math.prod(self.size(height, width)) * depth
        outputs = 3 if self._self_ensemble else 1  # the running sum, one output, and that output turned back
        floats = FLOAT_BYTES * max(3, bands) * height * width * (1 + outputs * self._scale**2)
        return views * max(floats + result, COPIES * result)

    def check_memory(self, need: int) -> None:
        """Raise ValueError if ``need`` bytes exceed the free RAM. The system would kill the process."""
        free = self.free_memory
        if need <= free:
            return
        advice = "Cut the photo into parts"
        if self._scale > 1:
            advice += f", or use --weights with a smaller scale than x{self._scale}"
        if self._self_ensemble:
            advice += ", or use no --self-ensemble"
        if self._size != Size():
            advice = f"{self._size.smaller_advice()}. {advice}"
        raise ValueError(f"expected memory for the result, about {size_text(need)}, got {size_text(free)}. {advice}")

    def __call__(self, photos: Sequence[Photo], feed: Feed) -> list[Photo]:
        """Restore a photo, or the views of a pair. The result of an array is float32, not clamped."""
        if len(photos) > 1 and not any(runner.spec.is_stereo for runner in self._runners):
            return [self([photo], feed)[0] for photo in photos]
        if photos[0].pixels.shape != photos[-1].pixels.shape:
            sizes = " and ".join("x".join(map(str, view.pixels.shape)) for view in photos)
            raise ValueError(f"pair: expected views of one size and with the same channels, got {sizes}. Is it a pair?")
        height, width, channels = photos[0].pixels.shape
        for runner in self._runners:
            runner.keep_bits(FLOAT_BITS if photos[0].array else 8 * photos[0].pixels.itemsize)
        colours = torch.stack([_planes(with_filled_gaps(photo)) for photo in photos])
        if photos[0].array:
            return self._restore_arrays(photos, colours, feed)
        opacity = None
        if photos[0].has_alpha:
            colours, opacity = colours.split([channels - 1, 1], 1)
            colours = torch.stack([_fill_hidden(*view) for view in zip(colours, opacity, strict=True)])

        self._log_other_channels(len(photos), colours.shape[1])
        colours = self._through_networks(colours, feed)
        scale = colours.shape[-1] // width
        shape = (*self._size.of_result(height, width, scale), channels)
        results = [np.empty(shape, photo.pixels.dtype) for photo in photos]
        _round_into([result[..., : colours.shape[1]] for result in results], colours)
        del colours  # may free gigabytes

        if opacity is not None:
            if opacity.min() == 1 or self._alpha == "bicubic":
                alpha = resize(opacity, scale * height, scale * width)
            else:
                alpha = self._through_networks(opacity, feed)
            _round_into([result[..., -1:] for result in results], _within_neighbours(alpha, opacity))
        return [dataclasses.replace(old, pixels=new) for new, old in zip(results, photos, strict=True)]

    def _log_other_channels(self, views: int, channels: int) -> None:
        """Log once how a photo is restored if its number of channels differs from the network's."""
        spec = self._runners[0].spec
        wanted = spec.input_channels // (views if spec.is_stereo else 1)
        way = ""
        if channels == 1 and wanted > 1:
            way = "grey photos stay grey: their result is the mean of the network's channels"
        elif wanted == 1 and channels > 1:
            way = "the network takes one channel, so it restores each channel of a colour photo separately"
        if way and way not in self._logged_ways:
            self._logged_ways.add(way)
            log.info("%s", way)

    def _restore_arrays(self, photos: Sequence[Photo], views: Tensor, feed: Feed) -> list[Photo]:
        height, width = views.shape[-2:]
        views = self._through_networks(views, feed)
        size = self._size.of_result(height, width, views.shape[-1] // width)
        planes = resize(views, *size)
        return [
            dataclasses.replace(old, pixels=new.permute(1, 2, 0).numpy())
            for new, old in zip(planes, photos, strict=True)
        ]

    def _through_networks(self, views: Tensor, feed: Feed) -> Tensor:
        """Restore views (v, c, h, w) with each network."""
        for number, runner in enumerate(self._runners):
            if number and not runner.settings.unbounded:
                views = views.clamp(0, 1)
            if len(views) == 1 or runner.spec.is_stereo:
                views = _restore_views(runner, views, feed)
            else:
                views = torch.cat([_restore_views(runner, view, feed) for view in views.split(1)])
        return views


def with_filled_gaps(photo: Photo) -> Photo:
    """Return a photo with its no-data pixels filled from nearby values, so that they do not affect valid pixels."""
    if photo.missing is None:
        return photo
    present = torch.from_numpy(~photo.missing).permute(2, 0, 1)
    planes = torch.cat([_fill_hidden(*band) for band in zip(_planes(photo).split(1), present.split(1), strict=True)])
    return dataclasses.replace(photo, pixels=_pixels(planes, photo.pixels.dtype))


def visible_colours(photo: Photo) -> Pixels:
    """Return the pixels without alpha. Transparent and no-data pixels get the colours of nearby pixels."""
    if not photo.has_alpha:
        return with_filled_gaps(photo).pixels
    planes = _planes(photo)
    return _pixels(_fill_hidden(planes[:-1], planes[-1:]), photo.pixels.dtype)


def with_alpha_of(source: Photo, result: Pixels) -> Pixels:
    """Return the colours of a result with the alpha channel of its source, resized bicubically."""
    opacity = _planes(source)[None, -1:]
    alpha = _within_neighbours(resize(opacity, *result.shape[:2]), opacity)
    return np.dstack([result, _pixels(alpha[0], result.dtype)])


def _restore_views(runner: Runner, views: Tensor, feed: Feed) -> Tensor:
    """Restore views (v, c, h, w), stacked along the channels. Adapt between grey and colour if the network needs it."""
    channels = views.shape[1]
    wanted = channels if feed.bands else runner.spec.input_channels // len(views)
    if channels == 1 and wanted > 1:
        return _restore_views(runner, views.expand(-1, wanted, -1, -1), feed).mean(1, keepdim=True)
    if wanted == 1 and channels > 1:
        return torch.cat([_restore_views(runner, plane, feed) for plane in views.split(1, 1)], 1)
    [result] = runner.stream([views.flatten(0, 1)], extras_between(feed.extras_of(runner.descriptor), 0, 1))
    check_finite(result)
    return result.float().unflatten(0, (len(views), -1))


def _within_neighbours(enlarged: Tensor, opacity: Tensor) -> Tensor:
    """Clamp enlarged alpha to the range of the surrounding pixels, so that opaque and invisible areas stay so."""
    size = enlarged.shape[-2:]
    most = F.interpolate(F.max_pool2d(opacity, 3, 1, 1), size, mode="nearest")
    least = F.interpolate(-F.max_pool2d(-opacity, 3, 1, 1), size, mode="nearest")
    return enlarged.clamp(least, most)


def _planes(photo: Photo) -> Tensor:
    """Return the pixels as float32 (c, h, w) in [0, 1]."""
    values = np.ascontiguousarray(photo.pixels.transpose(2, 0, 1), np.float32)
    planes = torch.from_numpy(values)
    return planes if photo.pixels.dtype.kind == "f" else planes.div_(np.iinfo(photo.pixels.dtype).max)


def _pixels(planes: Tensor, dtype: np.dtype[Any]) -> Pixels:
    """Return planes (c, h, w) in [0, 1] as pixels (h, w, c) of a type."""
    values = planes if dtype.kind == "f" else (planes * np.iinfo(dtype).max).round()
    return values.permute(1, 2, 0).numpy().astype(dtype, order="C")


def _round_into(results: Sequence[Pixels], views: Tensor) -> None:
    """Resize and round views (v, c, h, w) into arrays (h, w, c); one plane at a time and in place, to save memory."""
    for result, view in zip(results, views, strict=True):
        for channel, plane in enumerate(view):
            resized = resize(plane[None, None], *result.shape[:2])[0, 0]
            result[..., channel] = resized.clamp_(0, 1).mul_(np.iinfo(result.dtype).max).round_().numpy()


def _fill_hidden(colours: Tensor, opacity: Tensor) -> Tensor:
    """Return colours (c, h, w), with fully transparent pixels filled from nearby visible pixels.

    Invisible pixels are often black, which the network would smear into the edges.
    """
    seen = (opacity > 0).float()
    if seen.min() == 1 or seen.max() == 0:
        return colours
    pooled = F.avg_pool2d(torch.cat((colours * seen, seen))[None], 2, ceil_mode=True)[0]
    smaller = _fill_hidden(pooled[:-1] / pooled[-1:].clamp(min=1e-6), pooled[-1:])
    near = F.interpolate(smaller[None], colours.shape[-2:], mode="bilinear")[0]
    return torch.where(seen > 0, colours, near)
