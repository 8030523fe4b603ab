"""The options of a job: their checks, and the hash by which a result is known."""

import hashlib
import json
import logging
import math
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import nn

from vsr.inference import AnyNetwork
from vsr.interfaces import temporal_of
from vsr.jobs.inputs import Found
from vsr.jobs.output_folder import EXCERPT
from vsr.jobs.photo_channels import Alpha
from vsr.jobs.sizes import Size, SizeOptions
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import FORMATS, QUALITY, format_of

log = logging.getLogger(__name__)

_NO_EFFECT = ("device", "tiling", "compile", "overwrite", "compare", "weights")  # on results, beyond rounding
# These enter the hash only if they are set, so that results from before they existed are still recognised.
_IF_SET: dict[str, object] = {
    **dict.fromkeys(("height", "width", "start", "duration")),
    "then": [],
    "deinterlace": "auto",
}


class FileOptions(SizeOptions, total=False):
    """Options of a job; each kind of result uses those that apply to it.

    ``outscale``, ``height``, ``width``: see ``Size``. ``then``: networks that restore the result further, in this
    order. ``start``, ``duration``: of an excerpt of a video or of frames, in seconds. ``hdr``, ``deinterlace``: of
    videos, see ``VideoSource``. ``codec``, ``crf``, ``pix_fmt``, ``lossless``: of videos, see ``plan_output``.
    ``fps``: of pictures that become a video. ``alpha``: of photos, see ``restore_photo``. ``quality``: of JPEG and
    WebP, 1 to 100. ``overwrite``: see ``ResultFolder``. ``compare``: write a page that compares the results with
    bicubic enlargement, and of a video a second video. ``weights``: the name of the network's weights, for advice.
    """

    then: Sequence[AnyNetwork]
    start: float | None
    duration: float | None
    hdr: str
    deinterlace: str
    codec: str | None
    crf: int | None
    pix_fmt: str | None
    lossless: bool
    fps: float | None
    alpha: Alpha
    quality: int
    overwrite: bool
    compare: bool
    weights: str | Path


def check_file_options(options: FileOptions) -> None:
    """Raise ValueError for an invalid size or time."""
    Size.of(options)
    start, duration, fps = options.get("start"), options.get("duration"), options.get("fps")
    if start is not None and not 0 <= start < math.inf:
        raise ValueError(f"start: expected 0 or more seconds, got {start}.")
    if duration is not None and not 0 < duration < math.inf:
        raise ValueError(f"duration: expected more than 0 seconds, got {duration}.")
    if fps is not None and not 0 < fps < math.inf:
        raise ValueError(f"fps: expected a number above 0, got {fps}.")


def is_excerpt(options: Mapping[str, Any]) -> bool:
    return bool(options.get("start") or options.get("duration"))


def encoding_of(options: FileOptions, size: tuple[int, int]) -> dict[str, Any]:
    """Return the arguments of ``plan_output`` for frames of this height and width."""
    given = {name: value for name, value in options.items() if name in ("codec", "crf", "pix_fmt", "lossless")}
    return {**given, "size": size[::-1], "pixel_aspect": Size.of(options).pixel_aspect}


def fingerprint(network: AnyNetwork, options: Mapping[str, Any]) -> str:
    """Return a hash of a network's weights and of the options that affect the results."""
    digest = hashlib.blake2b(type(network).__name__.encode(), digest_size=16)
    if isinstance(network, nn.Module):
        for name, tensor in network.state_dict().items():
            digest.update(f"{name} {tuple(tensor.shape)} {tensor.dtype}".encode())
            digest.update(tensor.detach().cpu().contiguous().flatten().view(torch.uint8).numpy())
    given = {**options, "then": [fingerprint(further, {}) for further in options.get("then", ())]}
    shown = {
        name: value
        for name, value in given.items()
        if name not in _NO_EFFECT and (name not in _IF_SET or value != _IF_SET[name])
    }
    digest.update(json.dumps(shown, sort_keys=True, default=str).encode())
    return digest.hexdigest() + (EXCERPT if is_excerpt(options) else "")


def report_unused(network: AnyNetwork, found: Found, target: Path, options: Mapping[str, Any]) -> None:
    """Log the options that affect no result of a job."""
    clips = [found.result(source, target) for source in (*found.videos, *found.clips)]
    to_video = any(result.suffix.lower() in CONTAINERS for result in clips)
    pictures = [target] if target.suffix.lower() in FORMATS else found.files()
    lossy = any(path.suffix.lower() in FORMATS and format_of(path).name in ("JPEG", "WEBP") for path in pictures)
    recurrent = any(temporal_of(each) == "clip" for each in (network, *options.get("then", ())))
    uses = {  # option: its default, whether it is used, and for what
        **dict.fromkeys(("codec", "crf", "pix_fmt"), (None, to_video, "results that are videos")),
        **dict.fromkeys(("start", "duration"), (None, bool(clips), "videos and folders of frames")),
        "lossless": (False, to_video, "results that are videos"),
        "fps": (None, bool(found.clips) and (to_video or is_excerpt(options)), "videos made from pictures"),
        "hdr": ("bt709", bool(found.videos), "videos"),
        "deinterlace": ("auto", bool(found.videos), "videos"),
        "alpha": ("network", bool(found.photos), "photos"),
        "quality": (
            QUALITY,
            lossy or (bool(found.clips) and target.suffix.lower() not in (*FORMATS, *CONTAINERS)),
            "JPEG and WebP",
        ),
        "exact": (False, bool(clips) and recurrent, "recurrent networks on clips"),
    }
    for name, (default, used, purpose) in uses.items():
        if not used and options.get(name, default) != default:
            log.warning("--%s is ignored: it is for %s", name.replace("_", "-"), purpose)
