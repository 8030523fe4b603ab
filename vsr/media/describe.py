"""Describe a media file as text, like ffprobe."""

from pathlib import Path

import av
from av.audio.stream import AudioStream
from av.container import InputContainer
from av.stream import Discard, Disposition, Stream
from av.video.stream import VideoStream

from vsr.media.colour import MATRICES, RGB, UNKNOWN, HdrLight
from vsr.media.encoding.tracks import kept_metadata
from vsr.media.opening import fraction, open_media, readable
from vsr.media.source import Track

_NAMES = {
    "matrix": {**MATRICES, RGB: "rgb"},
    "transfer": {1: "bt709", 4: "gamma22", 5: "gamma28", 6: "smpte170m", 13: "srgb", 16: "pq", 18: "hlg"},
    "primaries": {1: "bt709", 5: "bt470bg", 6: "smpte170m", 9: "bt2020", 11: "dci-p3", 12: "display-p3"},
}
_RANGES = {1: "limited", 2: "full"}


def describe(path: str | Path) -> str:
    """Return a description: a line for the container, one for each stream and chapter, one for the metadata.

    Raises:
        av.error.FFmpegError: The file cannot be opened.
    """
    with open_media(Path(path)) as container:
        start, length = ((time or 0) / av.time_base for time in (container.start_time, container.duration))
        lines = [f"{Path(path).name}: {container.format.name.split(',')[0]}, {length:.3f} s from {start:.3f} s"]
        lines += [_stream(stream) for stream in container.streams if stream.discard != Discard.all]
        lines += _first_frame(container)
        for chapter in container.chapters():
            begin, end = (float(chapter[key] * fraction(chapter["time_base"])) for key in ("start", "end"))
            lines.append(f"  chapter {begin:.3f} to {end:.3f} s: {readable(chapter['metadata']).get('title', '')}")
        metadata = kept_metadata(readable(container.metadata))
        if metadata:
            lines.append("  metadata: " + ", ".join(f"{key}={value}" for key, value in sorted(metadata.items())))
    return "\n".join(lines)


def _first_frame(container: InputContainer) -> list[str]:
    """Return a line about the side data of the first frame."""
    stream = container.streams.best("video")
    if not isinstance(stream, VideoStream):
        return []
    frame = next(container.decode(stream), None)
    if frame is None:
        return []
    facts = []
    if frame.rotation:
        facts.append(f"rotated by {-frame.rotation % 360} degrees to be upright")
    if frame.interlaced_frame:
        facts.append("interlaced")
    light = HdrLight.of(frame)
    if light and light.display:
        facts.append(f"mastered for {light.display[-1]:g} cd/m²")
    if light and light.levels:
        facts.append("light levels {} and {} cd/m²".format(*light.levels))
    return [f"  frames: {', '.join(facts)}"] if facts else []


def _video_facts(stream: VideoStream) -> list[str]:
    context = stream.codec_context
    facts = [
        f"{context.width}x{context.height}",
        str(context.pix_fmt),
        f"pixels {fraction(stream.sample_aspect_ratio, 1)}",
        f"{float(stream.average_rate or 0):.5g} fps",
    ]
    if stream.frames:
        facts.append(f"{stream.frames} frames")
    numbers = {"matrix": context.colorspace, "transfer": context.color_trc, "primaries": context.color_primaries}
    for kind, number in numbers.items():
        names = {**_NAMES[kind], UNKNOWN: "unknown"}
        facts.append(f"{kind} {names.get(int(number), int(number))}")
    facts.append(f"range {_RANGES.get(int(context.color_range), 'unknown')}")
    return facts


def _stream(stream: Stream) -> str:
    facts: list[str] = []
    if isinstance(stream, VideoStream):
        facts += _video_facts(stream)
    elif isinstance(stream, AudioStream):
        facts += [f"{stream.codec_context.sample_rate} Hz", stream.codec_context.layout.name]
    if stream.start_time and stream.time_base:
        facts.append(f"from {float(stream.start_time * stream.time_base):.3f} s")
    facts += [flag.name or "" for flag in Disposition if flag & stream.disposition]
    return f"  {Track.of(stream)}: {', '.join(filter(None, facts))}".removesuffix(": ")
