"""Published weights on real videos: mix bicubic enlargement into their results, and warn if they do not suit.

Without mixing, some results are worse than plain upscaling. Weights for clean frames sharpen compression artefacts, so
their share of bicubic depends on the video's compression (benchmarks/footage.py). Weights for live action oversharpen
video that the camera has sharpened. No header shows that, so their share is fixed (benchmarks/default_weights.py).
"""

import contextlib
import hashlib
import logging
from itertools import islice
from pathlib import Path
from typing import Any, NamedTuple

import av
from torch import nn

from vsr.archs.lkvsr import LKVSR
from vsr.inference import AnyNetwork
from vsr.interfaces import RecurrentNetwork
from vsr.media.reader import open_stream
from vsr.utils.tensor_bytes import tensor_bytes
from vsr.weights.published import TABLE

log = logging.getLogger(__name__)

ONLY_FOR_CLEAN = "builtin_clean_x4"  # these weights score below Lanczos even at CRF 18
_PACKETS = 30  # frames to measure, from the middle of the video, since many videos begin in black
# x264's mean quantiser is its CRF plus 4.5, for still and moving scenes. From CRF 26 on, networks that were trained on
# clean frames gain almost nothing.
_QUANTISER = 30
# Other decoders report no comparable quantiser, so their limit is in bits per pixel: HEVC with CRF 27 at 320x180.
# Larger frames need fewer bits.
_BITS, _PIXELS = 0.1, 320 * 180
# A video is nearly lossless below this quantiser, or from this multiple of the limit in bits per pixel.
_CLEAN_QUANTISER, _CLEAN_BITS = 10, 12
_NEEDS = {  # the bits of a codec for the same quality, relative to HEVC; codecs for editing and archives are absent
    **dict.fromkeys(("hevc", "vp9", "av1"), 1),
    **dict.fromkeys(("vp8", "vc1", "wmv3", "mpeg4", "msmpeg4v3", "mpeg2video", "mpeg1video", "h263", "flv1"), 2),
}


class Shares(NamedTuple):
    """The shares of bicubic for the weights ``name``: ``always`` for any clip, or else by the clip's compression."""

    name: str
    always: float = 0
    compressed: float = 0.35
    strong: float = 0.5


# The published weights whose results improve by mixing. The key is their ``fingerprint``, so a renamed file matches and
# a fine-tuned checkpoint does not. The share depends only on the weights and the source, which identify a job.
MIXED = {
    "53d77c459a6d26c51395185504e1840e": Shares("basicvsr_reds4"),
    "c1dea8ded6bf8613689bb771fc65b840": Shares("basicvsr_vimeo90k_bi"),
    "af2b15c5bd7e4b0512525e37d2d22936": Shares("builtin_clean_x4", compressed=0.65, strong=0.65),
    "1440e14da56f9b6e1f0b26830e824a95": Shares("builtin_live_x4", always=0.5),
    "931bcdef43d180a3a43162bda184c21f": Shares("builtin_live_x2", always=0.5),
}


def shares_of(network: AnyNetwork) -> Shares | None:
    """Return the shares of a network's weights; None if its results are never mixed."""
    return MIXED.get(fingerprint(network)) if isinstance(network, RecurrentNetwork | LKVSR) else None


def mark_of_segments(network: AnyNetwork, share: float) -> str:
    """Return a text that gives mixed segments a new hash. vsr 0.5.0 did not mix with the built-in weights."""
    shares = shares_of(network) if share else None
    return str(share) if shares and shares.name.startswith("builtin") else ""


def bicubic_share(source: Path, network: AnyNetwork) -> float:
    """Return the share of bicubic enlargement in the result of a clip. Only a video file shows its compression."""
    shares = shares_of(network)
    if shares is None:
        return 0
    if shares.always:
        share = shares.always
        reason = f"{shares.name} alone overshoots on sharpened video"
    elif source.is_file() and (compression := compression_of(source)):
        share = shares.strong if compression.strong else shares.compressed
        reason = f"the video is compressed ({compression.sign}) and {shares.name} would sharpen the artefacts"
    else:
        return 0
    log.info(
        "%s: mixing %.0f%% of bicubic enlargement into the result, because %s; --exact does not mix",
        source, 100 * share, reason,
    )  # fmt: skip
    return share


def fingerprint(network: nn.Module) -> str:
    """Return a hash of a network's name and tensors."""
    digest = hashlib.blake2b(type(network).__name__.encode(), digest_size=16)
    for heading, _, content in tensor_bytes(network.state_dict()):
        digest.update(heading.encode())
        digest.update(content)
    return digest.hexdigest()


class Compression(NamedTuple):
    sign: str  # what was measured, for the log
    strong: bool


def better_weights(video: Path, weights: str | Path) -> str | None:
    """Return a line for the log if the video is too compressed for published ``weights`` that expect clean input."""
    used = [name for name, entry in TABLE.items() if str(weights) == name or Path(weights).name == entry.file]
    if ONLY_FOR_CLEAN in used and (codec := _lossy_codec(video)):
        return (
            f"{video}: is compressed ({codec}), but {ONLY_FOR_CLEAN} is only for clean frames that were reduced by "
            "bicubic interpolation. On other video it draws halos and false lines. Better: --weights builtin_live_x4"
        )
    if not any(TABLE[name].purpose.startswith("clean") for name in used):
        return None
    if (compression := compression_of(video)) is None or not compression.strong:
        return None
    return (
        f"{video}: is strongly compressed ({compression.sign}), but these weights were trained on clean frames. "
        "Better: --weights realbasicvsr_x4 to enlarge, or basicvsrpp_decompress to keep the size"
    )


def _lossy_codec(video: Path) -> str | None:
    """Return the name of a video's codec; None if the codec is lossless, or the video is nearly lossless H.264."""
    with open_stream(video) as (_, stream):
        codec = stream.codec_context.codec
        name: str = codec.canonical_name
        is_lossy = codec.lossy
    if not is_lossy or (name == "h264" and compression_of(video) is None):
        return None
    return name


def compression_of(video: Path) -> Compression | None:
    """Return the compression in the middle of a video; None if it is nearly lossless, or cannot be measured."""
    # Fall back to the start, since there may be no key frame after the middle.
    return _measured(video, middle=True) or _measured(video, middle=False)


def _measured(video: Path, *, middle: bool) -> Compression | None:
    with open_stream(video) as (container, stream):
        context = stream.codec_context
        codec, pixels = context.codec.canonical_name, context.width * context.height
        if middle and container.duration:
            with contextlib.suppress(av.error.FFmpegError):
                container.seek((container.start_time or 0) + container.duration // 2)
        try:
            if codec == "h264":
                context.options = {"export_side_data": "venc_params"}
                context.thread_type = "NONE"  # with threads, ffmpeg exports the quantisers of unfinished frames
                frames = islice(container.decode(stream), _PACKETS)
                found: list[Any] = [frame.side_data.get("VIDEO_ENC_PARAMS") for frame in frames]
                means = [_mean_quantiser(parameters) for parameters in found if parameters is not None]
                bits = context.format.components[0].bits if context.format else 8
                quantiser = sum(means) / max(len(means), 1) - 6 * (bits - 8)  # each further bit raises it by 6
                if quantiser < _CLEAN_QUANTISER:
                    return None
                return Compression(f"quantiser {quantiser:.0f}", quantiser >= _QUANTISER)
            sizes = [packet.size for packet in islice(container.demux(stream), 10 * _PACKETS) if packet.size]
        except av.error.FFmpegError:  # the job reports damage
            return None
    if not sizes or not pixels or codec not in _NEEDS:
        return None
    rate = 8 * sum(sizes) / len(sizes) / pixels
    least = _BITS * (_PIXELS / pixels) ** 0.25 * _NEEDS[codec]
    return Compression(f"{rate:.2g} bits per pixel", rate < least) if rate < _CLEAN_BITS * least else None


def _mean_quantiser(parameters: Any) -> float:
    """Return the mean quantiser of a frame. PyAV's ``qp_map`` fails if interlacing has added a row of blocks."""
    blocks = [parameters.block_params(number).delta_qp for number in range(parameters.nb_blocks)]
    return float(parameters.qp + sum(blocks) / max(len(blocks), 1))
