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
from typing import TYPE_CHECKING, cast

from av.container import OutputContainer
from av.video.stream import VideoStream

from vsr.media.encoding.cropping import cropped_template
from vsr.media.encoding.display_size import ROOM, store_display_size
from vsr.media.encoding.plan import Plan
from vsr.media.encoding.tracks import AnyPacket, Transfer, converted, kept_metadata, opened_tracks, time_of
from vsr.media.opening import create_media, fraction, open_media, reason
from vsr.media.source import VideoSource
from vsr.utils.files import replacing

if TYPE_CHECKING:
    from av.container.core import Chapter  # only exists in the type stubs

log = logging.getLogger(__name__)


def join(plan: Plan, segments: Sequence[str | Path], *, record: Callable[[int], object] | None = None) -> None:
    """Join segments into the planned file, with the tracks, chapters and metadata of the source.

    Whatever of these cannot be written is converted or dropped, with a warning.

    Args:
        segments: In order; together they contain each frame of the source once.
        record: Called with the size of the complete file in bytes, before it gets its name.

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
    notes = list[str]()

    def attempt(plan: Plan, segments: Sequence[Path]) -> int | str:
        """Return the number of frames, or the reason of the failure."""
        notes.clear()
        try:
            return assemble(plan, segments, path, notes=notes)
        except Exception as error:  # whatever is wrong with a track, it must not cost the restored frames
            if isinstance(error, OSError) and error.errno != errno.EPERM:  # ffmpeg's -1 reads as EPERM
                raise
            return reason(error)

    if isinstance(outcome := attempt(plan, segments), int):
        return outcome, notes
    bare, changes = replace(plan, transfers=()), []
    if isinstance(cause := attempt(bare, segments[:1]), str):
        bare = replace(bare, source=plan.source.but(chapters=[], metadata={}, track_metadata={}))
        changes.append(f"chapters and metadata are dropped, because they cannot be written: {cause}")
    kept = list[Transfer]()
    for transfer in plan.transfers:
        if isinstance(cause := attempt(replace(bare, transfers=(transfer,)), segments[:1]), int):
            kept.append(transfer)
            continue
        other = converted(transfer, plan.container)
        if works := other != transfer and isinstance(attempt(replace(bare, transfers=(other,)), segments[:1]), int):
            kept.append(other)
        done = f"converted to {other.encoder.removeprefix('lib')}" if works else "dropped"
        changes.append(f"{transfer.track} is {done}, because it cannot be written as planned: {cause}")
    if isinstance(outcome := attempt(replace(bare, transfers=tuple(kept)), segments), int):
        return outcome, [*changes, *notes]
    return assemble(bare, segments, path), [
        *changes,
        f"all other tracks are dropped, because they cannot be written: {outcome}",
    ]


def assemble(
    plan: Plan, segments: Sequence[Path], path: Path, *, tried: int | None = None, notes: list[str] | None = None
) -> int:
    """Write segments and the other tracks to a file; return the number of frames.

    Args:
        tried, notes: See ``opened_tracks``.
    """
    source, metadata, count = plan.source, kept_metadata(plan.source.metadata), 0
    options, notes = {}, [] if notes is None else notes
    if plan.container in ("mp4", "mov"):
        phone = any(key.startswith("com.") for key in metadata)  # location and camera, which need their own key format
        options["movflags"] = "+faststart" + ("+use_metadata_tags" if phone else "")
    shaped = source.pixel_aspect != 1 and plan.container in ("matroska", "webm")
    with create_media(path, plan.container, options) as out, open_media(segments[0]) as head:
        stream = _picture_stream(out, head.streams.video[0], plan)
        if shaped:
            stream.metadata["title"] = stream.metadata.get("title", "") + ROOM
        with opened_tracks(source, plan.transfers, out, source.start, notes=notes, tried=tried) as others:
            out.metadata.update(metadata)
            out.set_chapters(_chapters(source, notes))
            for packet in heapq.merge(others, _pictures(plan, segments, stream), key=time_of):
                count += packet.stream_index == stream.index
                out.mux(packet)
    if shaped:
        store_display_size(path, (plan.width, plan.height), source.pixel_aspect, webm=plan.container == "webm")
    return count


def _chapters(source: VideoSource, notes: list[str]) -> list["Chapter"]:
    """Return the chapters within a video, in its times, in order and without overlap."""
    length, found = round((source.end * source.time_base - source.start) * 1000), dict[int, "Chapter"]()
    for chapter in source.chapters:
        start, end = (
            round((chapter[key] * fraction(chapter["time_base"]) - source.start) * 1000) for key in ("start", "end")
        )
        if start >= length:
            if source.span[1] == math.inf:  # otherwise it is only outside the part that was asked for
                notes.append(
                    f"the chapter '{chapter['metadata'].get('title', '')}' is dropped: it begins after the end"
                )
        elif start >= 0 or end > 0:
            if max(0, start) in found:
                notes.append(f"the chapter '{chapter['metadata'].get('title', '')}' is dropped: it begins with another")
            times = {"start": max(0, start), "end": end if end > start else length, "time_base": Fraction(1, 1000)}
            found.setdefault(max(0, start), cast("Chapter", {**chapter, **times}))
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
