"""Copy or convert a subtitle track, although its lines are in a code page, overlap or are damaged."""

import itertools
from collections import Counter
from collections.abc import Iterable, Iterator
from fractions import Fraction
from typing import Any, NamedTuple, cast

import av.error
from av import Packet
from av.container import OutputContainer
from av.subtitles.stream import SubtitleStream
from av.subtitles.subtitle import AssSubtitle, SubtitleSet

from vsr.media.opening import as_text, fraction
from vsr.media.source import Track, VideoSource

_TEXTS = ("subrip", "ass", "webvtt", "text", "mov_text")
_MILLISECOND = Fraction(1, 1000)  # in the encoders' own unit, MP4 cannot store a pause of 36 minutes
_FIELDS = 8  # of an ASS event, before its text


class _Line(NamedTuple):
    start: int  # milliseconds in the new file
    end: int
    packet: "Packet[Any]"


class Subtitles:
    """A subtitle track on its way to a new file: ``hear`` all its packets, ``add`` it, then take its ``packets``.

    Attributes:
        notes: A line for each thing that is repaired or dropped.
    """

    def __init__(self, source: VideoSource, track: Track, stream: SubtitleStream) -> None:
        self._source, self._track, self._old = source, track, stream
        self._lines, self._faults = list[_Line](), Counter[str]()

    @property
    def notes(self) -> list[str]:
        return [
            f"{self._track}: {what}: {count} lines".replace(": 1 lines", ": 1 line")
            for what, count in self._faults.items()
        ]

    def hear(self, packet: "Packet[Any]", after: int) -> None:
        """Keep the next packet, which comes after this many video packets."""
        if packet.pts is None:
            self._faults["dropped for lack of a time"] += 1
            return
        unit, zero, (first, stop) = fraction(packet.time_base), float(self._source.start), self._source.span
        start = self._source.clock.steady(float(packet.pts * unit), after, None)
        end = start + float((packet.duration or 0) * unit)
        if start < stop and (start >= max(first, zero) or end > max(first, zero)):
            start, end = (round((time - zero) / _MILLISECOND) for time in (max(start, zero), min(end, stop)))
            self._lines.append(_Line(start, end, self._in_utf8(packet) if self._track.codec in _TEXTS else packet))

    def _in_utf8(self, packet: "Packet[Any]") -> "Packet[Any]":
        data, counted = bytes(packet), self._track.codec == "mov_text"  # it has a length before the text, styles after
        end = 2 + int.from_bytes(data[:2], "big") if counted else len(data)
        text = data[2 * counted : end]
        utf16 = text.startswith(b"\xfe\xff")
        repaired = (text.decode("utf-16", "replace") if utf16 else as_text(text)).encode()
        if repaired == text:
            return packet
        self._faults[f"read as {'UTF-16' if utf16 else 'Windows-1252'}, not being UTF-8"] += 1
        new: Packet[Any] = Packet((len(repaired).to_bytes(2, "big") if counted else b"") + repaired + data[end:])
        new.pts, new.duration, new.time_base = packet.pts, packet.duration, packet.time_base
        return new

    def add(self, out: OutputContainer, encoder: str) -> SubtitleStream:
        """Add the track to a file; ``encoder``: ffmpeg's name, or '' to copy the packets."""
        self._lines.sort(key=lambda line: line.start)
        if encoder:
            self._new = cast(SubtitleStream, out.add_stream(encoder))
            self._old.codec_context.open(strict=False)
            self._new.codec_context.subtitle_header = self._old.codec_context.subtitle_header
            events = list(self._decoded())
            self._lines = list(self._encoded(self._one_at_a_time(events) if encoder == "mov_text" else events))
        else:
            self._new = out.add_stream_from_template(self._old, opaque=True)
        self._new.time_base = _MILLISECOND
        return self._new

    def packets(self) -> Iterator["Packet[Any]"]:
        for start, end, packet in self._lines:
            packet.stream, packet.time_base = self._new, _MILLISECOND
            packet.pts, packet.dts, packet.duration = start, start, end - start
            yield packet

    def _decoded(self) -> Iterator[tuple[int, int, bytes]]:
        """Yield start, end and ASS event of each line."""
        for start, end, packet in self._lines:
            try:
                parts = self._old.codec_context.decode2(packet) or ()  # none for the gap between two lines
            except av.error.FFmpegError:
                self._faults["dropped as damaged"] += 1
                continue
            yield from ((start, end, part.ass) for part in parts if isinstance(part, AssSubtitle))

    def _one_at_a_time(self, events: list[tuple[int, int, bytes]]) -> Iterator[tuple[int, int, bytes]]:
        """Yield events that do not overlap, as MP4 requires: those that are shown together become one."""
        waiting, shown = events[::-1], list[tuple[int, int, bytes]]()
        for start, end in itertools.pairwise(
            sorted({time for event in events for time in (event[0], max(event[1], event[0] + 1))})
        ):
            shown = [event for event in shown if event[1] > start]
            while waiting and waiting[-1][0] <= start:
                if shown:
                    self._faults["joined with a line that is shown at the same time"] += 1
                shown.append(waiting.pop())
            if shown:
                others = (text.split(b",", _FIELDS)[-1] for _, _, text in shown[1:])
                yield start, end, rb"\N".join([shown[0][2], *others])

    def _encoded(self, events: Iterable[tuple[int, int, bytes]]) -> Iterator[_Line]:
        for start, end, text in events:
            try:
                packet = self._new.codec_context.encode_subtitle(SubtitleSet.create(text, 0, end - start))
            except av.error.FFmpegError:
                self._faults["dropped as damaged"] += 1
                continue
            if packet.size:
                yield _Line(start, end, packet)
