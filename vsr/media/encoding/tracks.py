"""Transfer audio, subtitles, covers and attachments to another file: copy, convert, or drop them with a note."""

import contextlib
import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Any, TypeAlias, cast

import av
import av.error
from av import Packet
from av.audio.stream import AudioStream
from av.container import InputContainer, OutputContainer
from av.stream import Discard, Stream
from av.subtitles.stream import SubtitleStream

from vsr.media.opening import PYAV_18, fraction, open_media
from vsr.media.source import Track

log = logging.getLogger(__name__)

AnyPacket: TypeAlias = "Packet[Stream]"

_LOSSY = {"aac", "mp3", "ac3", "eac3", "alac", "opus", "flac", "dts"}
_PCM = {f"pcm_{kind}" for kind in ("s16le", "s16be", "s24le", "s24be", "s32le", "f32le", "u8")}
_APPLE = ({"mov_text"}, "mov_text")
_IMAGES = {"dvd_subtitle", "dvb_subtitle", "hdmv_pgs_subtitle", "xsub", "dvb_teletext", "arib_caption"}
# Codecs that players support in each container, and the encoder for all others.
_SOUND = {
    "mp4": (_LOSSY, "aac"),
    "mov": ({"aac", "mp3", "ac3", "eac3", "alac", *_PCM}, "aac"),
    "matroska": ({*_LOSSY, *_PCM, "mp2", "vorbis", "truehd", "mlp", "wavpack", "tta"}, "flac"),
    "webm": ({"opus", "vorbis"}, "libopus"),
}
_SUBTITLES = {
    "mp4": _APPLE,
    "mov": _APPLE,
    "matroska": ({"subrip", "ass", "webvtt", "hdmv_pgs_subtitle", "dvd_subtitle", "dvb_subtitle"}, "subrip"),
    "webm": ({"webvtt"}, "webvtt"),
}
_COVERS = {"mjpeg": ("cover.jpg", "image/jpeg"), "png": ("cover.png", "image/png")}
_BITS_A_CHANNEL = {"aac": 128_000, "libopus": 96_000}  # per second
_LAYOUTS = ("mono", "stereo", "2.1", "4.0", "5.0", "5.1", "6.1", "7.1")  # by the number of channels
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
    transfers, notes = list[Transfer](), list[str]()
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
    if track.kind == "audio":
        known, encoder = _SOUND[container]
    elif track.kind == "subtitle":
        known, encoder = _SUBTITLES[container]
        if track.codec in _IMAGES - known:
            return "", f"{container} files do not support picture subtitles; .mkv does"
    elif track.kind == "cover":
        fits = container in ("mp4", "matroska") and track.codec in _COVERS
        return "", "" if fits else f"{container} files do not support this kind of cover"
    elif track.kind == "attachment":
        return "", "" if container == "matroska" else f"{container} files do not support attachments; .mkv does"
    else:
        return "", "only one video is restored" if track.kind == "video" else "its content is unknown"
    if track.codec in known:
        return "", ""
    return encoder, "" if track.codec else "there is no decoder for it"


def kept_metadata(metadata: Mapping[str, str]) -> dict[str, str]:
    """Return metadata without properties of the old file, such as its size."""
    return {
        key: value
        for key, value in metadata.items()
        if key.lower() not in _STALE
        and not key.upper().startswith(("_STATISTICS", "BPS-", "NUMBER_OF_", "DURATION-"))
        and (key, value[:10]) != ("creation_time", "1970-01-01")  # second 0 means unknown
    }


@contextlib.contextmanager
def opened_tracks(
    source: Path, transfers: Sequence[Transfer], out: OutputContainer, start: Fraction
) -> Iterator[Iterator[AnyPacket]]:
    """Add tracks to a file without a header yet, and return their packets in the source's order.

    Args:
        source: The file with the tracks.
        start: Time of the source, in seconds, that becomes time 0.
    """
    if not transfers:  # the source may be a folder of frames, which cannot be opened
        yield iter(())
        return
    with open_media(source) as container:
        ways = {transfer.track.index: _open(container, transfer, out) for transfer in transfers}
        yield _packets(container, {index: way for index, way in ways.items() if way}, start)


_Way = Callable[[AnyPacket], list[AnyPacket]]


def _open(container: InputContainer, transfer: Transfer, out: OutputContainer) -> _Way | None:
    """Add a track to a file; return a function that converts its packets, or None if the header is sufficient."""
    track, old = transfer.track, container.streams[transfer.track.index]
    if track.kind == "cover" and out.format.name == "matroska":
        picture = next(packet for packet in container.demux(old) if packet.size)
        out.add_attachment(*_COVERS[track.codec], bytes(picture))
        container.seek(0)
        return None
    way: _Way
    if not transfer.encoder:
        new: Stream = out.add_stream_from_template(old, opaque=True)
        way = _as_it_is if out.format.name in ("mp4", "mov") else _without_hidden
        if track.kind == "audio" and way is _without_hidden and "mp4" in container.format.name and not PYAV_18:
            # ffmpeg 9 counts the hidden samples as padding, which players would skip although they are gone
            context = cast(Any, new.codec_context)
            context.initial_padding = int.from_bytes(context.extradata[10:12], "little") if track.codec == "opus" else 0
    elif track.kind == "audio":
        new, way = _sound(cast(AudioStream, old), transfer.encoder, out)
    else:
        new, way = _text(cast(SubtitleStream, old), transfer.encoder, out)
    new.metadata.clear()  # a template's metadata is copied as it is
    new.metadata.update(kept_metadata(track.metadata))
    if out.format.name == "mov" and (language := new.metadata.get("language")) in _QUICKTIME_LANGUAGES:
        new.metadata["language"] = _QUICKTIME_LANGUAGES[language]
    new.disposition = track.disposition
    if track.kind == "attachment":
        return None

    def forward(packet: AnyPacket) -> list[AnyPacket]:
        packets = way(packet)
        for other in packets:
            other.stream = new
        return packets

    return forward


def _as_it_is(packet: AnyPacket) -> list[AnyPacket]:
    return [packet] if packet.size else []


def _without_hidden(packet: AnyPacket) -> list[AnyPacket]:
    """Return a packet, unless an edit list removes it: only MP4 supports these; other files would play it."""
    return [packet] if packet.size and not packet.is_discard else []


def _sound(old: AudioStream, encoder: str, out: OutputContainer) -> tuple[AudioStream, _Way]:
    decoder = old.codec_context
    new = cast(AudioStream, out.add_stream(encoder, rate=48000 if encoder == "libopus" else decoder.sample_rate))
    if decoder.layout.name.endswith("channels"):  # PCM without a channel layout
        decoder.layout = _LAYOUTS[decoder.channels - 1]
    new.codec_context.layout = decoder.layout.name
    new.codec_context.bit_rate = _BITS_A_CHANNEL.get(encoder, 0) * decoder.channels

    def convert(packet: AnyPacket) -> list[AnyPacket]:
        try:
            frames = old.decode(packet if packet.size else None)
        except av.error.FFmpegError as error:
            log.warning("A damaged part of the audio, at %.1f s, is dropped: %s", _seconds(packet), error)
            return []
        return [other for frame in (*frames, *(() if packet.size else (None,))) for other in new.encode(frame)]

    return new, convert


def _text(old: SubtitleStream, encoder: str, out: OutputContainer) -> tuple[SubtitleStream, _Way]:
    new = cast(SubtitleStream, out.add_stream(encoder))
    old.codec_context.open(strict=False)
    new.codec_context.subtitle_header = old.codec_context.subtitle_header

    def convert(packet: AnyPacket) -> list[AnyPacket]:
        text = old.codec_context.decode2(packet) if packet.size else None
        if not text:  # the gap between two subtitles
            return []
        result = new.codec_context.encode_subtitle(text)
        result.pts = result.dts = packet.pts
        result.duration, result.time_base = packet.duration, packet.time_base
        return [result]

    return new, convert


def _packets(container: InputContainer, ways: Mapping[int, _Way], start: Fraction) -> Iterator[AnyPacket]:
    for stream in container.streams:
        if stream.index not in ways:
            stream.discard = Discard.all
    last = dict[int, int]()
    for packet in container.demux([container.streams[index] for index in ways]) if ways else ():
        for other in ways[packet.stream.index](packet):
            shift = round(start / fraction(other.time_base))
            pts, dts = (None if time is None else time - shift for time in (other.pts, other.dts))
            # some files have missing or decreasing times, which no container accepts
            before = last.get(other.stream_index)
            earliest = before + 1 if before is not None else min(time for time in (pts, dts, 0) if time is not None)
            wanted = dts if dts is not None else pts
            other.dts = earliest if wanted is None else max(earliest, wanted)
            other.pts = other.dts if pts is None else max(pts, other.dts)
            last[other.stream_index] = other.dts
            yield other


def _seconds(packet: AnyPacket) -> float:
    return float((packet.pts or 0) * packet.time_base)
