"""Join encoded segments into the restored video, without encoding again."""

import bisect
import errno
import heapq
import itertools
import logging
import math
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from fractions import Fraction
from pathlib import Path
from typing import TYPE_CHECKING, NamedTuple, cast

from av.container import OutputContainer
from av.video.stream import VideoStream

from vsr.media.encoding.matroska import ROOM, cropped_template, store_display_size
from vsr.media.encoding.plan import Plan
from vsr.media.encoding.tracks import AnyPacket, converted, kept_metadata, opened_tracks, time_of
from vsr.media.opening import create_media, fraction, open_media, reason
from vsr.media.source import VideoSource
from vsr.utils.files import replacing

if TYPE_CHECKING:
    from av.container.core import Chapter  # only exists in the type stubs

log = logging.getLogger(__name__)


def join(plan: Plan, segments: Sequence[str | Path], *, record: Callable[[int], object] | None = None) -> None:
    """Join segments into the planned file, with the tracks, chapters and metadata of the source.

    A track, chapter or tag that cannot be written is converted or dropped, with a warning.

    Args:
        segments: The files of the segments, in order; together they contain each frame of the source once.
        record: Called with the size of the complete file in bytes, before the file is renamed to the target.

    Raises:
        ValueError: A segment is missing, damaged or from another plan. The target is unchanged.
        OSError: The disk is full.
    """
    paths = [Path(segment) for segment in segments]
    with replacing(plan.target, size=sum(path.stat().st_size for path in paths)) as temporary:
        count, notes = _assemble_what_works(plan, paths, temporary)
        if count != plan.source.frames:
            raise ValueError(
                f"{plan.target}: expected segments with {plan.source.frames} frames, got {count}. Write the others."
            )
        for note in notes:
            log.warning("%s: %s", plan.target, note)
        if record:
            record(temporary.stat().st_size)


def _assemble_what_works(plan: Plan, segments: Sequence[Path], path: Path) -> tuple[int, list[str]]:
    """Write a file like ``assemble``, without the parts that fail; return the number of frames, and notes."""
    complete = _attempt(plan, segments, path)
    if complete.failure is None:
        return complete.frames, complete.notes

    # Use the first segment to test which parts can be written.
    bare = replace(plan, transfers=())
    changes = []
    trial = _attempt(bare, segments[:1], path)
    if trial.failure is not None:
        bare = replace(bare, source=plan.source.but(chapters=[], metadata={}, track_metadata={}))
        changes.append(f"chapters and metadata are dropped, because they cannot be written: {trial.failure}")
    kept = []
    for transfer in plan.transfers:
        trial = _attempt(replace(bare, transfers=(transfer,)), segments[:1], path)
        if trial.failure is None:
            kept.append(transfer)
            continue
        done = "dropped"
        other = converted(transfer, plan.container)
        if other != transfer and _attempt(replace(bare, transfers=(other,)), segments[:1], path).failure is None:
            kept.append(other)
            done = f"converted to {other.encoder.removeprefix('lib')}"
        changes.append(f"{transfer.track} is {done}, because it cannot be written as planned: {trial.failure}")

    reduced = _attempt(replace(bare, transfers=tuple(kept)), segments, path)
    if reduced.failure is None:
        return reduced.frames, [*changes, *reduced.notes]
    changes.append(f"all other tracks are dropped, because they cannot be written: {reduced.failure}")
    frames, _ = assemble(bare, segments, path)
    return frames, changes


class _Attempt(NamedTuple):
    frames: int
    notes: list[str]
    failure: str | None = None


def _attempt(plan: Plan, segments: Sequence[Path], path: Path) -> _Attempt:
    try:
        return _Attempt(*assemble(plan, segments, path))
    except Exception as error:  # a broken track must never cause the loss of the restored frames
        if isinstance(error, OSError) and error.errno != errno.EPERM:  # ffmpeg's -1 reads as EPERM
            raise
        return _Attempt(0, [], reason(error))


def assemble(plan: Plan, segments: Sequence[Path], path: Path, *, tried: int | None = None) -> tuple[int, list[str]]:
    """Write segments and the other tracks to a file; return the number of frames, and notes. See ``opened_tracks``."""
    source = plan.source
    metadata = kept_metadata(source.metadata)
    notes: list[str] = []
    options = {}
    if plan.container in ("mp4", "mov"):
        options["movflags"] = "+faststart"
        if any(key.startswith("com.") for key in metadata):  # a phone's location and camera need their own key format
            options["movflags"] += "+use_metadata_tags"
    shaped = source.pixel_aspect != 1 and plan.container in ("matroska", "webm")
    count = 0
    with create_media(path, plan.container, options) as out, open_media(segments[0]) as head:
        stream = _picture_stream(out, head.streams.video[0], plan)
        if shaped:
            stream.metadata["title"] = stream.metadata.get("title", "") + ROOM
        with opened_tracks(source, plan.transfers, out, notes, tried) as others:
            out.metadata.update(metadata)
            out.set_chapters(_chapters(source, notes))
            for packet in heapq.merge(others, _pictures(plan, segments, stream), key=time_of):
                count += packet.stream_index == stream.index
                out.mux(packet)
    if shaped:
        store_display_size(path, (plan.width, plan.height), source.pixel_aspect, webm=plan.container == "webm")
    return count, notes


def _chapters(source: VideoSource, notes: list[str]) -> list["Chapter"]:
    """Return the chapters within a video, in its times, in order and without overlap."""
    length = round((source.end * source.time_base - source.start) * 1000)  # in milliseconds, like all times here
    is_excerpt = source.span[1] < math.inf
    found: dict[int, Chapter] = {}
    for chapter in source.chapters:
        unit = fraction(chapter["time_base"])
        start = round((chapter["start"] * unit - source.start) * 1000)
        end = round((chapter["end"] * unit - source.start) * 1000)
        title = chapter["metadata"].get("title", "")
        if start >= length:
            if not is_excerpt:
                notes.append(f"the chapter '{title}' is dropped: it begins after the end")
            continue
        if start < 0 and end <= 0:
            continue
        if end <= start:  # the chapter has no end time
            end = length
        start = max(0, start)
        if start in found:
            notes.append(f"the chapter '{title}' is dropped: it begins with another")
            continue
        found[start] = {**chapter, "start": start, "end": end, "time_base": Fraction(1, 1000)}
    starts = [*sorted(found), length]
    return [
        {**found[start], "id": number, "end": min(found[start]["end"], later)}
        for number, (start, later) in enumerate(itertools.pairwise(starts), 1)
    ]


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
    context.sample_aspect_ratio = plan.source.pixel_aspect
    context.framerate = plan.rate
    context.codec_tag = old.codec_context.codec_tag
    stream.time_base = plan.source.time_base
    stream.metadata.update(kept_metadata(plan.source.track_metadata))
    return stream


def _pictures(plan: Plan, segments: Sequence[Path], stream: VideoStream) -> Iterator[AnyPacket]:
    """Yield the packets of all segments in decoding order, with the times of the source's frames."""
    source = plan.source
    times = source.times
    start = round(source.start / source.time_base)
    first = count = 0
    for segment in segments:
        with open_media(segment) as container:
            old = container.streams.video[0]
            if old.codec_context.extradata != stream.codec_context.extradata:
                raise ValueError(
                    f"{segment}: expected a segment like the first one, got other settings. Write it again."
                )
            unit = fraction(old.time_base) / source.time_base
            begin = None
            for packet in container.demux(old):
                if not packet.size or packet.pts is None:
                    continue
                if count == len(times):
                    raise ValueError(f"{segment}: expected {len(times)} frames in all segments, got more.")
                if begin is None:
                    begin = packet.pts
                number = _nearest(times, times[first] + (packet.pts - begin) * unit)
                end = times[number + 1] if number + 1 < len(times) else source.end
                packet.time_base = source.time_base
                packet.pts = times[number] - start
                packet.dts = plan.decoding_time(count) - start
                packet.duration = end - times[number]
                if count == len(times) - 1 and plan.container in ("mp4", "mov"):
                    _last_until(cast(AnyPacket, packet), plan.decoding_time(0) - start + source.end - times[0])
                packet.stream = stream
                yield cast(AnyPacket, packet)
                count += 1
        first = count


def _last_until(packet: AnyPacket, end: int) -> None:
    """Delay or lengthen the last packet, so that its decoding time plus its duration reaches ``end``.

    MP4 computes a track's length from the decoding times. They lag the display times, and would cut a final still.
    """
    assert packet.pts is not None and packet.dts is not None and packet.duration is not None  # noqa: PT018
    packet.dts = max(packet.dts, min(packet.pts, end - packet.duration))
    packet.duration = max(packet.duration, end - packet.dts)


def _nearest(times: Sequence[int], time: Fraction) -> int:
    later = bisect.bisect_left(times, time)
    neighbours = [number for number in (later - 1, later) if 0 <= number < len(times)]
    return min(neighbours, key=lambda number: abs(times[number] - time))
