"""Suggest better published weights for a strongly compressed video."""

from itertools import islice
from pathlib import Path
from typing import Any

import av

from vsr.media.reader import open_stream
from vsr.models.weights.published import TABLE

_PACKETS = 30  # from the start of the video
# x264's mean quantiser is its CRF plus 4.5, for still and moving scenes. From CRF 26 on, networks that were trained on
# clean frames gain almost nothing.
_QUANTISER = 30
# Other decoders report no comparable quantiser. Bits per pixel of HEVC with CRF 27 at 320x180; larger frames need fewer
_BITS, _PIXELS = 0.1, 320 * 180
_NEEDS = {  # the bits of a codec for the same quality, relative to HEVC; codecs for editing and archives are absent
    **dict.fromkeys(("hevc", "vp9", "av1"), 1),
    **dict.fromkeys(("vp8", "vc1", "wmv3", "mpeg4", "msmpeg4v3", "mpeg2video", "mpeg1video", "h263", "flv1"), 2),
}


def better_weights(video: Path, weights: str | Path) -> str | None:
    """Return a line for the log if the video is strongly compressed, but published ``weights`` expect clean input."""
    used = (entry for name, entry in TABLE.items() if str(weights) == name or Path(weights).name == entry.file)
    if not any(entry.purpose.startswith("clean") for entry in used) or not (sign := _strong_compression(video)):
        return None
    return (
        f"{video}: is strongly compressed ({sign}), but these weights were trained on clean frames. Better: "
        "--weights realbasicvsr_x4 to enlarge, or basicvsrpp_decompress to keep the size"
    )


def _strong_compression(video: Path) -> str:
    """Return the measured sign of strong compression; '' if there is none."""
    with open_stream(video) as (container, stream):
        context = stream.codec_context
        codec, pixels = context.codec.canonical_name, context.width * context.height
        try:
            if codec == "h264":
                context.options = {"export_side_data": "venc_params"}
                frames = islice(container.decode(stream), _PACKETS)
                found: list[Any] = [frame.side_data.get("VIDEO_ENC_PARAMS") for frame in frames]
                means = [float(parameters.qp_map().mean()) for parameters in found if parameters is not None]
                bits = context.format.components[0].bits if context.format else 8
                quantiser = sum(means) / max(len(means), 1) - 6 * (bits - 8)  # each further bit raises it by 6
                return f"quantiser {quantiser:.0f}" if quantiser >= _QUANTISER else ""
            sizes = [packet.size for packet in islice(container.demux(stream), 10 * _PACKETS) if packet.size]
        except av.error.FFmpegError:  # the job reports damage
            return ""
    if not sizes or not pixels or codec not in _NEEDS:
        return ""
    rate = 8 * sum(sizes) / len(sizes) / pixels
    least = _BITS * (_PIXELS / pixels) ** 0.25 * _NEEDS[codec]
    return f"{rate:.2g} bits per pixel" if rate < least else ""
