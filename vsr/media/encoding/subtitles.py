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

from vsr.media.opening import fraction
from vsr.media.source import Track, VideoSource

_TEXTS = ("subrip", "ass", "webvtt", "text", "mov_text")
_MILLISECOND = Fraction(1, 1000)  # in the encoders' own unit, MP4 cannot store a pause of 36 minutes
_FIELDS = 8  # of an ASS event, before its text


class _Line(NamedTuple):
    start: int  # milliseconds in the new file
    end: int
    packet: "Packet[Any]"


class _Event(NamedTuple):
    start: int
    end: int
    ass: bytes  # its fields and its text


class Subtitles:
    """A subtitle track on its way to a new file: ``hear`` all its packets, ``add`` it, then take its ``packets``.

    Attributes:
        notes: A line for each thing that is repaired or dropped.
    """

    def __init__(self, source: VideoSource, track: Track, stream: SubtitleStream) -> None:
        self._source = source
        self._track = track
        self._old = stream
        self._lines: list[_Line] = []
        self._faults: Counter[str] = Counter()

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
        unit = fraction(packet.time_base)
        zero = float(self._source.start)
        first, stop = self._source.span
        first = max(first, zero)
        start = self._source.clock.steady(float(packet.pts * unit), after, None)
        end = start + float((packet.duration or 0) * unit)
        if start >= stop or (start < first and end <= first):
            return
        if self._track.codec in _TEXTS:
            packet = self._in_utf8(packet)
        new_start = round((max(start, zero) - zero) / _MILLISECOND)
        new_end = round((min(end, stop) - zero) / _MILLISECOND)
        self._lines.append(_Line(new_start, new_end, packet))

    def _in_utf8(self, packet: "Packet[Any]") -> "Packet[Any]":
        text = bytes(packet)
        styles = b""
        has_length = self._track.codec == "mov_text"  # two bytes before the text; styles follow it
        if has_length:
            end = 2 + int.from_bytes(text[:2], "big")
            styles = text[end:]
            text = text[2:end]
        if text.startswith(b"\xfe\xff"):  # the mark by which MP4 declares UTF-16
            note = "converted from UTF-16"
            repaired = text.decode("utf-16", "replace").encode()
        else:
            note = "characters that are not UTF-8 were replaced"
            repaired = text.decode(errors="replace").encode()
        if repaired == text:
            return packet
        self._faults[note] += 1
        length = len(repaired).to_bytes(2, "big") if has_length else b""
        new: Packet[Any] = Packet(length + repaired + styles)
        new.pts = packet.pts
        new.duration = packet.duration
        new.time_base = packet.time_base
        return new

    def add(self, out: OutputContainer, encoder: str) -> SubtitleStream:
        """Add the track to a file; ``encoder``: ffmpeg's name, or '' to copy the packets."""
        self._lines.sort(key=lambda line: line.start)
        if encoder:
            self._new = cast(SubtitleStream, out.add_stream(encoder))
            self._old.codec_context.open(strict=False)
            self._new.codec_context.subtitle_header = self._old.codec_context.subtitle_header
            events = list(self._decoded())
            if encoder == "mov_text":
                events = list(self._one_at_a_time(events))
            self._lines = list(self._encoded(events))
        else:
            self._new = out.add_stream_from_template(self._old, opaque=True)
        self._new.time_base = _MILLISECOND
        return self._new

    def packets(self) -> Iterator["Packet[Any]"]:
        for start, end, packet in self._lines:
            packet.stream = self._new
            packet.time_base = _MILLISECOND
            packet.pts = packet.dts = start
            packet.duration = end - start
            yield packet

    def _decoded(self) -> Iterator[_Event]:
        for start, end, packet in self._lines:
            try:
                parts = self._old.codec_context.decode2(packet) or ()  # none for the gap between two lines
            except av.error.FFmpegError:
                self._faults["dropped as damaged"] += 1
                continue
            yield from (_Event(start, end, part.ass) for part in parts if isinstance(part, AssSubtitle))

    def _one_at_a_time(self, events: list[_Event]) -> Iterator[_Event]:
        """Yield events that do not overlap, as MP4 requires: those that are shown together become one."""
        starts = {event.start for event in events}
        ends = {max(event.end, event.start + 1) for event in events}
        waiting = events[::-1]
        shown: list[_Event] = []
        for start, end in itertools.pairwise(sorted(starts | ends)):
            shown = [event for event in shown if event.end > start]
            while waiting and waiting[-1].start <= start:
                if shown:
                    self._faults["joined with a line that is shown at the same time"] += 1
                shown.append(waiting.pop())
            if shown:
                other_texts = (event.ass.split(b",", _FIELDS)[-1] for event in shown[1:])
                yield _Event(start, end, rb"\N".join([shown[0].ass, *other_texts]))

    def _encoded(self, events: Iterable[_Event]) -> Iterator[_Line]:
        for start, end, text in events:
            try:
                packet = self._new.codec_context.encode_subtitle(SubtitleSet.create(text, 0, end - start))
            except av.error.FFmpegError:
                self._faults["dropped as damaged"] += 1
                continue
            if packet.size:
                yield _Line(start, end, packet)
