"""Write segments of a restored video, each of which is a valid video file."""

import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, cast

import numpy as np
from av import Packet, VideoFrame
from av.container import OutputContainer
from av.video.reformatter import ColorRange, Colorspace, Interpolation, VideoReformatter
from av.video.stream import VideoStream

from vsr.media.colour import RGB
from vsr.media.encoding.encoders import Encoding
from vsr.media.encoding.plan import Plan
from vsr.media.hdr import LIGHT_OPTIONS
from vsr.media.opening import create_media
from vsr.media.pictures import Picture
from vsr.utils.files import replacing
from vsr.utils.priority import kept_priority

# Rounded to the nearest value, with interpolated chroma.
_EXACT = Interpolation.BICUBIC | Interpolation.ACCURATE_RND | Interpolation.FULL_CHR_H_INT
_MATRICES = {1: Colorspace.ITU709, 6: Colorspace.ITU601, 9: Colorspace.BT2020}  # by code point of ITU-T H.273


def write_segment(plan: Plan, frames: Iterable[Picture], first: int, path: str | Path, *, threads: int = 0) -> int:
    """Write restored frames as an independent video; return their number.

    It starts with a key frame at time 0, keeps the frame distances of the source, and refers to no other segment.

    Args:
        frames: Arrays (h, w, 3) in RGB, uint8 or uint16.
        first: Number of the first frame in the source.
        path: Appears when it is complete.
        threads: The threads of the encoder; 0: one per core.

    Raises:
        ValueError: A frame has an unexpected size, there are none, or there are more than in the source.
        OSError: The disk is full.
    """
    count = 0
    with replacing(Path(path)) as temporary, create_media(temporary, plan.container) as out:
        stream = _add_encoder(plan, out, threads)
        for packet in _encoded(plan, stream, frames, first):
            # x265 writes random decoding times for less than three frames
            packet.dts = plan.decoding_time(count, first) - plan.source.times[first]
            packet.pts = (packet.pts or 0) * plan.unit
            packet.time_base = plan.source.time_base
            out.mux(packet)
            count += 1
        if not count:
            raise ValueError(f"{path}: expected frames from number {first}, got none.")
    return count


def _encoded(plan: Plan, stream: VideoStream, frames: Iterable[Picture], first: int) -> Iterator["Packet[VideoStream]"]:
    """Yield one packet for each frame, in decoding order."""
    times = plan.source.times
    convert = Converter(plan)
    for number, picture in enumerate(frames, first):
        if number >= len(times):
            raise ValueError(
                f"{plan.target}: expected frames up to number {len(times) - 1}, the source's last, got more."
            )
        frame = convert(picture)
        frame.pts = (times[number] - times[first]) // plan.unit
        frame.time_base = plan.source.time_base * plan.unit
        yield from stream.encode(frame)
    yield from stream.encode(None)


def _add_encoder(plan: Plan, out: OutputContainer, threads: int) -> VideoStream:
    """Add the video stream to a file."""
    encoding = plan.encoding
    right, bottom = plan.padding
    options = dict(encoding.options)
    if plan.source.light and (name := LIGHT_OPTIONS.get(encoding.encoder)):
        options[name] = ":".join([*filter(None, [options.get(name)]), *plan.source.light.options(encoding.encoder)])
    if encoding.encoder == "libsvtav1":
        os.environ.setdefault("SVT_LOG", "1")  # only errors
    stream = cast(VideoStream, out.add_stream(encoding.encoder, rate=plan.rate, options=options))
    context = stream.codec_context
    context.width = plan.width + right
    context.height = plan.height + bottom
    context.pix_fmt = encoding.pix_fmt
    context.colorspace, context.color_range, context.color_trc, context.color_primaries = plan.colour
    context.sample_aspect_ratio = plan.source.pixel_aspect
    context.time_base = plan.source.time_base * plan.unit
    context.thread_count = threads
    context.thread_type = "AUTO"  # slice threading alone would reduce x264's quality
    if encoding.tag:
        context.codec_tag = encoding.tag
    with kept_priority():
        context.open(strict=False)
    return stream


class Converter:
    """Converts RGB arrays to frames for the encoder, with the matrix of the plan."""

    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._reformatter = VideoReformatter()
        self._arguments: dict[str, Any] = {"format": plan.encoding.pix_fmt, "interpolation": _EXACT}
        if plan.colour.matrix != RGB:
            self._arguments |= {"dst_colorspace": _MATRICES[plan.colour.matrix], "dst_color_range": ColorRange.MPEG}

    def __call__(self, picture: Picture) -> VideoFrame:
        right, bottom = self._plan.padding
        expected = (self._plan.height, self._plan.width, 3)
        if picture.shape != expected:
            raise ValueError(
                f"{self._plan.target}: expected frames (h, w, channels) of {expected}, got {picture.shape}."
            )
        if right or bottom:
            picture = cast("Picture", np.pad(picture, ((0, bottom), (0, right), (0, 0)), "edge"))
        if self._plan.encoding.is_grey:
            frame = _grey_frame(picture, self._plan.encoding)
        else:
            frame = VideoFrame.from_ndarray(picture, format="rgb24" if picture.dtype == np.uint8 else "rgb48le")
            frame = self._reformatter.reformat(frame, **self._arguments)
        # most encoders read the tags from their context, ProRes from the frames
        frame.colorspace, frame.color_range, frame.color_trc, frame.color_primaries = self._plan.colour
        return frame


def _grey_frame(picture: Picture, encoding: Encoding) -> VideoFrame:
    """Return a picture with equal channels in a grey pixel format, rounded once: ffmpeg would dither."""
    white = 2**encoding.bits - 1
    step = 2 ** (8 * picture.itemsize - encoding.bits)  # by which ffmpeg multiplies 10 or 12 bits when it reads them
    levels = np.rint(picture[..., 0] / step).clip(max=white)
    return VideoFrame.from_ndarray(levels.astype(np.min_scalar_type(white)), format=encoding.pix_fmt)
