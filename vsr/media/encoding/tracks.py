"""Transfer sound, subtitles, covers and attachments to another file: copy, convert, or drop them with a note.

Subtitles are repaired if their lines are not UTF-8, overlap or are damaged. sound.py repairs sound.
"""

import contextlib
import heapq
import itertools
from collections import Counter
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from typing import Any, NamedTuple, TypeAlias, cast

import av.error
from av import Packet
from av.audio.stream import AudioStream
from av.container import InputContainer, OutputContainer
from av.stream import Discard, Stream
from av.subtitles.stream import SubtitleStream
from av.subtitles.subtitle import AssSubtitle, SubtitleSet

from vsr.media.encoding.sound import Sound
from vsr.media.opening import fraction, open_media, packets_of
from vsr.media.source import Track, VideoSource

AnyPacket: TypeAlias = "Packet[Stream]"


_TEXTS = ("subrip", "ass", "webvtt", "text", "mov_text")
_MILLISECOND = Fraction(1, 1000)  # in the encoders' own unit, MP4 cannot store a pause of 36 minutes
_FIELDS = 8  # of an ASS event, before its text


class _Support(NamedTuple):
    codecs: set[str]  # the codecs that players support in this container
    encoder: str  # the encoder for tracks with any other codec


_LOSSY = {"aac", "mp3", "ac3", "eac3", "alac", "opus", "flac", "dts"}
_PCM = {f"pcm_{kind}" for kind in ("s16le", "s16be", "s24le", "s24be", "s32le", "f32le", "u8")}
_APPLE = _Support({"mov_text"}, "mov_text")
_IMAGES = {"dvd_subtitle", "dvb_subtitle", "hdmv_pgs_subtitle", "xsub", "dvb_teletext", "arib_caption"}
_SOUND = {
    "mp4": _Support(_LOSSY, "aac"),
    "mov": _Support({"aac", "mp3", "ac3", "eac3", "alac", *_PCM}, "aac"),
    "matroska": _Support({*_LOSSY, *_PCM, "mp2", "vorbis", "truehd", "mlp", "wavpack", "tta"}, "flac"),
    "webm": _Support({"opus", "vorbis"}, "libopus"),
}
_SUBTITLES = {
    "mp4": _APPLE,
    "mov": _APPLE,
    "matroska": _Support({"subrip", "ass", "webvtt", "hdmv_pgs_subtitle", "dvd_subtitle", "dvb_subtitle"}, "subrip"),
    "webm": _Support({"webvtt"}, "webvtt"),
}
_COVERS = {"mjpeg": ("cover.jpg", "image/jpeg"), "png": ("cover.png", "image/png")}
_QUICKTIME_LANGUAGES = {"deu": "ger", "nld": "dut", "swe": "sve", "ell": "gre", "isl": "ice", "zho": "chi"}
_STALE = {"duration", "encoder", "software", "bps", "number_of_frames", "number_of_bytes", "major_brand",
          "minor_version", "compatible_brands", "vendor_id"}  # fmt: skip


@dataclass(frozen=True)
class Transfer:
    """A track of the new file.

    Args:
        encoder: ffmpeg's name; '': copy the track.
    """

    track: Track
    encoder: str = ""


def plan_tracks(tracks: Sequence[Track], container: str) -> tuple[tuple[Transfer, ...], tuple[str, ...]]:
    """Return the tracks for a container, and one line for each track that is converted or dropped."""
    transfers: list[Transfer] = []
    notes: list[str] = []
    for track in tracks:
        if "timecode" in track.metadata:  # containers create such a track from the video's metadata
            continue
        encoder, trouble = _way(track, container)
        if trouble:
            notes.append(f"{track} is dropped: {trouble}")
            continue
        transfers.append(Transfer(track, encoder))
        if encoder:
            notes.append(f"{track} is converted to {encoder.removeprefix('lib')}")
    return tuple(transfers), tuple(notes)


def _way(track: Track, container: str) -> tuple[str, str]:
    """Return the encoder for a track ('': copy it), and the reason why the container cannot hold it ('': it can)."""
    if track.empty:
        return "", "it contains no sound"
    if track.kind == "audio":
        known, encoder = _SOUND[container]
    elif track.kind == "subtitle":
        known, encoder = _SUBTITLES[container]
        if track.codec in _IMAGES - known:
            if track.codec not in _SUBTITLES["matroska"].codecs:
                return "", f"{container} files do not support this kind of subtitles"
            return "", f"{container} files do not support picture subtitles; .mkv does"
    elif track.kind == "cover":
        if container in ("mp4", "matroska") and track.codec in _COVERS:
            return "", ""
        return "", f"{container} files do not support this kind of cover"
    elif track.kind == "attachment":
        if container == "matroska":
            return "", ""
        return "", f"{container} files do not support attachments; .mkv does"
    elif track.kind == "video":
        return "", "only one video is restored"
    else:
        return "", "its content is unknown"
    if not track.codec:
        return "", "there is no decoder for it"
    if track.codec in known:
        return "", ""
    return encoder, ""


def kept_metadata(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return metadata without properties of the old file, such as its size."""
    return {
        key: value
        for key, value in metadata.items()
        if key.lower() not in _STALE
        and not key.upper().startswith(("_STATISTICS", "BPS-", "NUMBER_OF_", "DURATION-"))
        and (key, value[:10]) != ("creation_time", "1970-01-01")  # second 0 means unknown
    }


def converted(transfer: Transfer, container: str) -> Transfer:
    """Return a transfer that re-encodes a sound or text track. Return any other transfer unchanged."""
    track = transfer.track
    if track.kind == "audio":
        return Transfer(track, _SOUND[container].encoder)
    if track.kind == "subtitle" and track.codec not in _IMAGES:
        return Transfer(track, _SUBTITLES[container].encoder)
    return transfer


@contextlib.contextmanager
def opened_tracks(
    video: VideoSource, transfers: Sequence[Transfer], out: OutputContainer, notes: list[str], tried: int | None
) -> Iterator[Iterator[AnyPacket]]:
    """Add tracks to a file whose header is not written yet. Yield an iterator over their packets, sorted by time.

    Args:
        notes: Gets a line for each thing that is repaired, converted or dropped beyond the plan.
        tried: Only read about this many packets of sound, as a test; None: all.
    """
    if not transfers:  # the source may be a folder of frames, which cannot be opened
        yield iter(())
        return
    with contextlib.ExitStack() as stack:

        def opened(*tracks: Track) -> InputContainer:
            return stack.enter_context(open_media(video.path, late_tracks=any(track.late for track in tracks)))

        tracks = [transfer.track for transfer in transfers]
        heard = _heard(video, opened(*tracks), tracks, tried)
        packets: list[Iterable[AnyPacket]] = []
        for transfer in transfers:
            track = transfer.track
            way = heard.get(track.index)
            new: Stream | None
            if isinstance(way, Sound):
                new = way.add(out, transfer.encoder, _SOUND[out.format.name].encoder)
                again = opened(track)  # sound is too large for memory, so it is read twice
                stream = cast(AudioStream, again.streams[track.index])
                packets.append(way.packets(stream, _only(again, [stream])))
            elif way:
                new = way.add(out, transfer.encoder)
                packets.append(way.packets())
            else:
                new = _add_attached(opened(track), track, out, packets)
            if way:
                notes += way.notes
            if new is not None:
                _label(new, track, out.format.name)
        yield heapq.merge(*packets, key=time_of)


class _Line(NamedTuple):
    start: int  # milliseconds in the new file
    end: int
    packet: "Packet[Any]"


class _Event(NamedTuple):
    start: int
    end: int
    ass: bytes  # its fields and its text


class Subtitles:
    """Copies or converts a subtitle track. Call ``hear`` for each of its packets, then ``add``, then ``packets``.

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
        has_length = self._track.codec == "mov_text"  # two bytes of length precede the text, and styles follow it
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
        """Yield events that do not overlap, as MP4 requires. Events that are shown at the same time are merged."""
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


def _heard(
    source: VideoSource, container: InputContainer, tracks: Sequence[Track], tried: int | None
) -> dict[int, Sound | Subtitles]:
    """Read the sound and the subtitles once; return them by the index of their stream."""
    ways = dict[int, Sound | Subtitles]()
    for track in tracks:
        stream = container.streams[track.index]
        if track.kind == "audio":
            ways[track.index] = Sound(source, track, cast(AudioStream, stream))
        elif track.kind == "subtitle":
            ways[track.index] = Subtitles(source, track, cast(SubtitleStream, stream))
    if not ways:
        return ways
    indices = list(ways)
    if source.clock.jumps:  # A packet's position among the video packets shows whether it lies before or after a jump.
        indices.append(source.index)
    frames = 0
    for packet in _only(container, [container.streams[index] for index in indices]):
        way = ways.get(packet.stream.index)
        if way is None:
            frames += 1
            continue
        way.hear(packet, frames)
        if tried is not None and isinstance(way, Sound) and way.heard >= tried:
            break
    return ways


def _only(container: InputContainer, streams: Sequence[Stream]) -> Iterator[AnyPacket]:
    """Return the packets of these streams. ffmpeg skips the bytes of all other streams where it can."""
    for stream in container.streams:
        if stream.index not in (wanted.index for wanted in streams):
            stream.discard = Discard.all
    return packets_of(container, streams)


def _add_attached(
    container: InputContainer, track: Track, out: OutputContainer, packets: list[Iterable[AnyPacket]]
) -> Stream | None:
    """Add a cover or an attachment to a file, and its packet to ``packets``; return its stream, if it needs labels."""
    old = container.streams[track.index]
    if track.kind == "attachment":
        return out.add_stream_from_template(old, opaque=True)
    picture = next(packets_of(container, [old]))
    if out.format.name == "matroska":
        out.add_attachment(*_COVERS[track.codec], bytes(picture))
        return None
    picture.stream = new = out.add_stream_from_template(old, opaque=True)
    picture.pts = picture.dts = 0
    packets.append([picture])
    return new


def _label(stream: Stream, track: Track, container: str) -> None:
    stream.metadata.clear()  # metadata copied from a template may not be UTF-8
    stream.metadata.update(kept_metadata(track.metadata))
    language = stream.metadata.get("language", "")
    if container == "mov" and language in _QUICKTIME_LANGUAGES:
        stream.metadata["language"] = _QUICKTIME_LANGUAGES[language]
    stream.disposition = track.disposition


def time_of(packet: AnyPacket) -> Fraction:
    """Return the second at which a packet is decoded."""
    return (packet.dts if packet.dts is not None else packet.pts or 0) * fraction(packet.time_base)
