"""Join encoded segments into the restored video, without encoding again."""

import bisect
import itertools
from collections.abc import Callable, Iterator, Sequence
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, cast

from av.container import OutputContainer
from av.video.stream import VideoStream

from vsr.media.encoding.cropping import cropped_template
from vsr.media.encoding.plan import Plan
from vsr.media.encoding.segments import appearing
from vsr.media.encoding.tracks import AnyPacket, kept_metadata, opened_tracks
from vsr.media.opening import create_media, fraction, open_media

if TYPE_CHECKING:
    from av.container.core import Chapter  # only exists in the type stubs


def join(plan: Plan, segments: Sequence[str | Path], *, record: Callable[[int], object] | None = None) -> None:
    """Join segments into the planned file, with the tracks, chapters and metadata of the source.

    Args:
        segments: In order; together they contain each frame of the source once.
        record: Called with the size of the complete file in bytes, before it gets its name.

    Raises:
        ValueError: A segment is missing, damaged or from another plan. The target is unchanged.
        OSError: The disk is full.
    """
    paths = [Path(segment) for segment in segments]
    with appearing(plan.target, size=sum(path.stat().st_size for path in paths)) as temporary:
        count = assemble(plan, paths, temporary)
        if count != plan.source.frames:
            raise ValueError(
                f"{plan.target}: expected segments with {plan.source.frames} frames, got {count}. Write the others."
            )
        if record:
            record(temporary.stat().st_size)


def assemble(plan: Plan, segments: Sequence[Path], path: Path, *, tried: int | None = None) -> int:
    """Write segments and the other tracks to a file; return the number of frames.

    Args:
        tried: Only write this many packets of the other tracks, as a test; None: all.
    """
    source, metadata, count = plan.source, kept_metadata(plan.source.metadata), 0
    options = {}
    if plan.container in ("mp4", "mov"):
        phone = any(key.startswith("com.") for key in metadata)  # location and camera, which need their own key format
        options["movflags"] = "+faststart" + ("+use_metadata_tags" if phone else "")
    with (
        create_media(path, plan.container, options) as out,
        open_media(segments[0]) as head,
    ):
        stream = _picture_stream(out, head.streams.video[0], plan)
        with opened_tracks(source.path, plan.transfers, out, source.start) as others:
            out.metadata.update(metadata)
            out.set_chapters([_moved(chapter, source.start) for chapter in source.chapters])
            for packet in _by_time(_pictures(plan, segments, stream), itertools.islice(others, tried)):
                count += packet.stream_index == stream.index
                out.mux(packet)
    return count


def _moved(chapter: "Chapter", start: Fraction) -> "Chapter":
    """Return a chapter shifted for a file whose time 0 is at ``start`` seconds."""
    shift = round(start / (chapter["time_base"] or 1))
    return {**chapter, "start": max(0, chapter["start"] - shift), "end": chapter["end"] - shift}


def _picture_stream(out: OutputContainer, old: VideoStream, plan: Plan) -> VideoStream:
    """Add the video stream to a file, with the parameters of the first segment."""
    right, bottom = plan.padding
    if right or bottom:
        size = old.codec_context.width, old.codec_context.height
        with cropped_template(plan.encoding.codec, *size, right, bottom) as template:
            stream = out.add_stream_from_template(template.streams.video[0], opaque=True)
        for name in ("extradata", "pix_fmt", "colorspace", "color_range", "color_trc", "color_primaries"):
            setattr(stream.codec_context, name, getattr(old.codec_context, name))
    else:
        stream = out.add_stream_from_template(old, opaque=True)
    context = stream.codec_context
    context.sample_aspect_ratio, context.framerate = plan.source.pixel_aspect, plan.rate
    context.codec_tag = old.codec_context.codec_tag
    stream.time_base = plan.source.time_base
    stream.metadata.update(kept_metadata(plan.source.track_metadata))
    return stream


def _pictures(plan: Plan, segments: Sequence[Path], stream: VideoStream) -> Iterator[AnyPacket]:
    """Yield the packets of all segments in decoding order, with the times of the source's frames."""
    source, times = plan.source, plan.source.times
    start = round(source.start / source.time_base)
    first = count = 0
    for segment in segments:
        with open_media(segment) as container:
            old = container.streams.video[0]
            if old.codec_context.extradata != stream.codec_context.extradata:
                raise ValueError(
                    f"{segment}: expected a segment like the first one, got other settings. Write it again."
                )
            begin, unit = None, fraction(old.time_base) / source.time_base
            for packet in container.demux(old):
                if not packet.size or packet.pts is None:
                    continue
                if count == len(times):
                    raise ValueError(f"{segment}: expected {len(times)} frames in all segments, got more.")
                begin = packet.pts if begin is None else begin
                number = _nearest(times, times[first] + (packet.pts - begin) * unit)
                packet.time_base, packet.pts = source.time_base, times[number] - start
                packet.dts = plan.decoding_time(count) - start
                packet.duration = (times[number + 1] if number + 1 < len(times) else source.end) - times[number]
                packet.stream = stream
                yield cast(AnyPacket, packet)
                count += 1
        first = count


def _nearest(times: Sequence[int], time: Fraction) -> int:
    number = bisect.bisect_left(times, time)
    return min(
        (number - 1, number), key=lambda near: abs(times[near] - time) if 0 <= near < len(times) else float("inf")
    )


def _by_time(pictures: Iterator[AnyPacket], others: Iterator[AnyPacket]) -> Iterator[AnyPacket]:
    """Merge the packets of two iterators by time, as players expect."""
    other = next(others, None)
    for picture in pictures:
        while other is not None and _time(other) <= _time(picture):
            yield other
            other = next(others, None)
        yield picture
    if other is not None:
        yield other
        yield from others


def _time(packet: AnyPacket) -> Fraction:
    return (packet.dts if packet.dts is not None else packet.pts or 0) * fraction(packet.time_base)
