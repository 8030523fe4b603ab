"""Write restored videos: test the plan, write independent segments, and join them."""

import contextlib
import errno
import os
import sys
import tempfile
from collections.abc import Iterable, Iterator
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import Any, cast

import av.error
import numpy as np
from av import Packet, VideoFrame
from av.container import OutputContainer
from av.video.reformatter import ColorRange, Colorspace, Interpolation, VideoReformatter
from av.video.stream import VideoStream

from vsr.media.colour import LIGHT_OPTIONS, RGB
from vsr.media.encoding.encoders import Encoding
from vsr.media.encoding.joining import assemble, join
from vsr.media.encoding.plan import Plan, draft_plan
from vsr.media.encoding.tracks import kept_metadata
from vsr.media.opening import create_media, open_media, reason
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.utils.files import replacing

__all__ = ["Converter", "Plan", "join", "plan_output", "write_segment"]

_SPOKEN = ("audio", "subtitle")
_TRIED = 100  # packets of other tracks that are written for the test
# Rounded to the nearest value, with interpolated chroma.
_EXACT = Interpolation.BICUBIC | Interpolation.ACCURATE_RND | Interpolation.FULL_CHR_H_INT
_MATRICES = {1: Colorspace.ITU709, 6: Colorspace.ITU601, 9: Colorspace.BT2020}  # by code point of ITU-T H.273


def plan_output(
    source: VideoSource,
    target: str | Path,
    *,
    scale: float = 1,
    size: tuple[int, int] | None = None,
    codec: str | None = None,
    crf: int | None = None,
    pix_fmt: str | None = None,
    lossless: bool = False,
    pixel_aspect: Fraction | None = None,
    keep_form: bool = False,
) -> Plan:
    """Decide how to write a video, and encode one frame as a test.

    Args:
        source: The video whose frames are restored; its other tracks are copied or converted.
        target: The new file: .mp4, .m4v, .mov, .mkv or .webm. Only its folder is created now.
        scale: Output size / input size.
        size: (width, height) instead of ``scale``.
        codec: h264, hevc, av1, vp9, prores or ffv1. None: h264; hevc if HDR is kept, or beyond level 5.2 of H.264;
            vp9 for .webm; ffv1 for lossless.
        crf: Lower is better quality and a larger file. None: visually lossless, 16 for h264.
        pix_fmt: ffmpeg's name. None: yuv420p, which all players support; 10 bits if HDR is kept.
        lossless: Preserve each value.
        pixel_aspect: Width / height of the new pixels; None: that of the source.
        keep_form: Without ``pix_fmt``, keep the source's bit depth and grey format, as far as the codec can.

    Returns:
        The plan; ``notes`` has a line for each thing that is converted or dropped.

    Raises:
        ValueError: The options conflict with each other or with the source, or the encoder rejects them.
        OSError: The folder is not writable.
    """
    target = Path(target)
    if pixel_aspect:
        source = source.but(pixel_aspect=pixel_aspect)
    size = size or (max(1, round(source.width * scale)), max(1, round(source.height * scale)))
    plan = draft_plan(
        source, target, size, codec=codec, crf=crf, pix_fmt=pix_fmt, lossless=lossless, keep_form=keep_form
    )
    target.parent.mkdir(parents=True, exist_ok=True)
    tempfile.TemporaryFile(dir=target.parent).close()  # raises if the folder is not writable
    with tempfile.TemporaryDirectory(prefix="vsr-") as folder:  # not beside the target, where a kill would leave it
        segment = Path(folder, "segment")
        whole = Path(folder, "whole")
        try:
            write_segment(plan, [np.zeros((plan.height, plan.width, 3), np.uint8)], 0, segment)
            assemble(plan, [segment], whole, tried=_TRIED)
        except av.error.FFmpegError as error:
            if isinstance(error, OSError) and error.errno != errno.EPERM:  # ffmpeg's -1 reads as EPERM
                raise
            raise ValueError(
                f"{target}: {plan.encoding.encoder} or the {plan.container} file rejects frames of {plan.width}x"
                f"{plan.height} with the tracks of {source.path}: {reason(error)}. Choose another codec or .mkv."
            ) from error
        notes = _missing(plan, whole)
    return replace(plan, notes=(*plan.notes, *notes))


def _missing(plan: Plan, path: Path) -> tuple[str, ...]:
    """Return a line for each kind of metadata that a file has lost."""
    with open_media(path) as container:
        found = {key.lower() for key in container.metadata}
        named = [stream.language not in (None, "und") for stream in container.streams if stream.type in _SPOKEN]
    notes = []
    lost = sorted(key for key in kept_metadata(plan.source.metadata) if key.lower() not in found)
    if lost:
        notes.append(f"metadata is dropped, which {plan.container} files do not support: {', '.join(lost)}")
    spoken = [transfer.track for transfer in plan.transfers if transfer.track.kind in _SPOKEN]
    if len(spoken) != len(named):  # MP4 omits a track if the test wrote no packet of it
        return tuple(notes)
    for track, has_language in zip(spoken, named, strict=True):
        if not has_language and track.metadata.get("language", "und") != "und":
            notes.append(f"the language of {track} is dropped: {plan.container} files have no code for it")
    return tuple(notes)


# --- segments --------------------------------------------------------------------------------------


def write_segment(plan: Plan, frames: Iterable[Picture], first: int, path: str | Path, *, threads: int = 0) -> int:
    """Write restored frames as an independent video; return their number.

    The segment starts with a key frame at time 0, keeps the source's frame timing, and refers to no other segment.

    Args:
        frames: Arrays (h, w, 3) in RGB, uint8 or uint16.
        first: Number of the first frame in the source.
        path: The segment's file. It is written atomically.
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
    # ffmpeg multiplies 10-bit or 12-bit values by this when it reads them
    step = 2 ** (8 * picture.itemsize - encoding.bits)
    levels = np.rint(picture[..., 0] / step).clip(max=white)
    return VideoFrame.from_ndarray(levels.astype(np.min_scalar_type(white)), format=encoding.pix_fmt)


@contextlib.contextmanager
def kept_priority() -> Iterator[None]:
    """After the block, reset all threads with real-time priority to this thread's earlier scheduling policy.

    SVT-AV1 gives itself and its caller the highest real-time priority when run as root, as in containers. That would
    starve all other processes.
    """
    if sys.platform != "linux":
        yield
        return
    policy, parameter = os.sched_getscheduler(0), os.sched_getparam(0)
    try:
        yield
    finally:
        for thread in map(int, os.listdir("/proc/self/task")):
            with contextlib.suppress(OSError):  # the thread has exited
                if os.sched_getscheduler(thread) == os.SCHED_FIFO:
                    os.sched_setscheduler(thread, policy, parameter)
