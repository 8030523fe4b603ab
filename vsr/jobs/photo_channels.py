"""Restore a photo or a stereo pair: grey or colour, with alpha, in 8 or 16 bits."""

from typing import Literal, TypedDict, Unpack, get_args

import numpy as np
import torch
from torch import Tensor
from torch.nn import functional as F

from vsr.inference import AnyNetwork
from vsr.inference.calls import Precision
from vsr.inference.fallback import Tiling
from vsr.inference.frames import check_restores, stated_channels
from vsr.inference.pairs import average_flips
from vsr.inference.restore import restore
from vsr.interfaces import Network, with_defaults
from vsr.media.photo_files import Photo

Alpha = Literal["network", "bicubic"]


class PhotoOptions(TypedDict, total=False):
    """The options of ``restore_photo``, for functions that forward them."""

    alpha: Alpha
    outscale: float | None
    tiling: Tiling | None
    self_ensemble: bool
    device: torch.device | str | None
    precision: Precision


def restore_photo(network: AnyNetwork, photo: Photo, **options: Unpack[PhotoOptions]) -> Photo:
    """Restore a photo; the result has its bit depth, channels, ICC profile, EXIF and resolution.

    For a colour network a grey photo is expanded to three equal channels. For a grey network each channel of a colour
    photo is restored separately. Video networks treat the photo as a clip of one frame.

    Args:
        network: The network, or any function with the same signature.
        photo: See ``vsr.media.photo_files.read_photo``.
        options: ``alpha``: how to enlarge an alpha channel, by the 'network' (default) or 'bicubic'.
            ``outscale``: output size / input size, by antialiased bicubic resizing of the network's output;
            None: the network's scale. ``tiling``, ``self_ensemble``, ``device``, ``precision``: See
            ``vsr.restore``.

    Raises:
        ValueError: The network does not support photos, its result is not finite, or an option is invalid.
    """
    check_options(network, options)
    return _restore_views(network, (photo,), options)[0]


def restore_pair(
    network: AnyNetwork, left: Photo, right: Photo, **options: Unpack[PhotoOptions]
) -> tuple[Photo, Photo]:
    """Restore the two views of a stereo pair: jointly with a stereo network, separately with any other.

    Args:
        network, options: See ``restore_photo``.
        left, right: Of one size.

    Raises:
        ValueError: As in ``restore_photo``, or the views do not match.
    """
    if with_defaults(network, Network).kind != "stereo":
        return restore_photo(network, left, **options), restore_photo(network, right, **options)
    check_options(network, options, views=2)
    if left.pixels.shape != right.pixels.shape:
        sizes = " and ".join("x".join(map(str, view.pixels.shape)) for view in (left, right))
        raise ValueError(f"pair: expected views of one size and with the same channels, got {sizes}. Is it a pair?")
    first, second = _restore_views(network, (left, right), options)
    return first, second


def check_options(network: AnyNetwork, options: PhotoOptions, *, views: int = 1) -> None:
    """Raise ValueError if a network cannot restore photos, or this number of views, with these options."""
    check_restores(network)
    if views == 1 and with_defaults(network, Network).kind == "stereo":
        raise ValueError(f"network: expected one for single photos, got {type(network).__name__}, which takes pairs.")
    if (alpha := options.get("alpha", "network")) not in get_args(Alpha):
        raise ValueError(f"alpha: expected network or bicubic, got {alpha!r}.")
    check_outscale(options.get("outscale"))


def check_outscale(outscale: float | None) -> None:
    if outscale is not None and not 0 < outscale < float("inf"):
        raise ValueError(f"outscale: expected a number above 0, got {outscale}.")


def _restore_views(network: AnyNetwork, photos: tuple[Photo, ...], options: PhotoOptions) -> list[Photo]:
    """Restore photos of the same shape, stacked along the channels."""
    outscale = options.get("outscale")
    wanted = (stated_channels(network)[1] or 3 * len(photos)) // len(photos)
    views = torch.stack([_planes(photo) for photo in photos])
    colours, opacity = (views[:, :-1], views[:, -1:]) if photos[0].has_alpha else (views, None)
    if opacity is not None:
        colours = torch.stack([_fill_hidden(*view) for view in zip(colours, opacity, strict=True)])
    result = _through(network, colours, wanted, options)
    height, width = result.shape[-2:]
    if opacity is not None:
        if opacity.min() == 1 or options.get("alpha") == "bicubic":
            enlarged = resize(opacity, height, width)
        else:
            enlarged = _through(network, opacity, wanted, options)
        result = torch.cat((result, _within_neighbours(enlarged, opacity)), 1)
    if outscale is not None:
        height, width = (max(1, round(side * outscale)) for side in views.shape[-2:])
        result = resize(result, height, width)
    return [_with_pixels(photo, view) for photo, view in zip(photos, result, strict=True)]


def _through(network: AnyNetwork, views: Tensor, wanted: int, options: PhotoOptions) -> Tensor:
    """Restore views (v, c, h, w) with a network that takes ``wanted`` channels per view."""
    channels = views.shape[1]
    if channels == 1 and wanted > 1:
        return _through(network, views.expand(-1, wanted, -1, -1), wanted, options).mean(1, keepdim=True)
    if wanted == 1 and channels > 1:
        return torch.cat([_through(network, plane, 1, options) for plane in views.split(1, 1)], 1)

    def run(frames: Tensor, self_ensemble: bool = False) -> Tensor:
        return restore(
            network, frames, tiling=options.get("tiling"), self_ensemble=self_ensemble,
            device=options.get("device"), precision=options.get("precision", "float32"),
        )  # fmt: skip

    frame, self_ensemble = views.flatten(0, 1)[None], options.get("self_ensemble", False)
    result = average_flips(run, frame) if self_ensemble and len(views) == 2 else run(frame, self_ensemble)
    if not result.isfinite().all():
        raise ValueError(
            "network: expected finite values, got NaN or infinite ones. In precision float16 large values overflow: "
            "use bfloat16 or float32. Otherwise the weights are damaged"
        )
    return result[0].float().unflatten(0, (len(views), -1))


def _within_neighbours(enlarged: Tensor, opacity: Tensor) -> Tensor:
    """Clamp enlarged alpha to the range of the surrounding pixels, so that opaque and invisible areas stay so."""
    most, least = F.max_pool2d(opacity, 3, 1, 1), -F.max_pool2d(-opacity, 3, 1, 1)
    least, most = (F.interpolate(bound, enlarged.shape[-2:], mode="nearest") for bound in (least, most))
    return enlarged.clamp(least, most)


def resize(images: Tensor, height: int, width: int) -> Tensor:
    """Resize floating point images (b, c, h, w) with the bicubic kernel (a = -0.5), antialiased when shrinking."""
    if images.shape[-2:] == (height, width):
        return images
    return F.interpolate(images, (height, width), mode="bicubic", antialias=True)


def _planes(photo: Photo) -> Tensor:
    """Return the pixels as float32 (c, h, w) in [0, 1]."""
    values = np.ascontiguousarray(photo.pixels.transpose(2, 0, 1), np.float32)
    return torch.from_numpy(values).div_(np.iinfo(photo.pixels.dtype).max)


def _with_pixels(photo: Photo, planes: Tensor) -> Photo:
    """Return a photo with new pixels (c, h, w) in [0, 1]; overwrites ``planes``, to save gigabytes of memory."""
    levels = planes.clamp_(0, 1).mul_(np.iinfo(photo.pixels.dtype).max).round_()
    pixels = levels.permute(1, 2, 0).numpy().astype(photo.pixels.dtype)
    return Photo(pixels, photo.icc_profile, photo.exif, photo.dpi)


def _fill_hidden(colours: Tensor, opacity: Tensor) -> Tensor:
    """Return colours (c, h, w), replacing those of invisible pixels with visible ones nearby.

    Invisible pixels are often black, which the network would smear into the edges.
    """
    seen = (opacity > 0).float()
    if seen.min() == 1 or seen.max() == 0:
        return colours
    pooled = F.avg_pool2d(torch.cat((colours * seen, seen))[None], 2, ceil_mode=True)[0]
    smaller = _fill_hidden(pooled[:-1] / pooled[-1:].clamp(min=1e-6), pooled[-1:])
    near = F.interpolate(smaller[None], colours.shape[-2:], mode="bilinear")[0]
    return torch.where(seen > 0, colours, near)
