"""Copy or convert a sound track, in step with the pictures, although it has gaps or damage or changes its format."""

import itertools
import math
from collections import Counter
from collections.abc import Iterable, Iterator
from fractions import Fraction
from typing import Any, NamedTuple, cast

import av
import av.error
import numpy as np
from av import AudioFrame, AudioResampler, Packet
from av.audio.codeccontext import AudioCodecContext
from av.audio.stream import AudioStream
from av.container import OutputContainer

from vsr.media.clock import LONGEST_GAP, mended_times
from vsr.media.opening import PYAV_18, fraction, is_recording
from vsr.media.source import Track, VideoSource

# The decoder for each codec of television. A recording may change between them.
_DECODERS = {
    "ac3": "ac3",
    "eac3": "ac3",
    "mp1": "mp3",
    "mp2": "mp3",
    "mp3": "mp3",
    "aac": "aac",
    "aac_latm": "aac_latm",
}
_BITS_A_CHANNEL = {"aac": 128_000, "libopus": 96_000}  # per second
_LAYOUTS = ("mono", "stereo", "3.0", "quad", "5.0", "5.1", "6.1", "7.1")  # by the number of channels
_OUT_OF_STEP = 0.1  # seconds
_JITTER = 0.05  # seconds by which the times of an intact track may be off
_ROUNDING = 0.002  # seconds


class _Format(NamedTuple):
    channels: int
    rate: int
    decoder: str  # see _DECODERS; '': that of the stream


class _Decoder:
    """Decodes the packets of a track."""

    def __init__(self, stream: AudioStream, codec: str) -> None:
        self.name = _DECODERS.get(codec, "") if is_recording(cast(Any, stream.container)) else ""
        self._contexts = {self.name: stream.codec_context}

    def decode(self, packet: "Packet[Any] | None") -> list[AudioFrame] | None:
        """Return the frames of a packet; None if it is damaged."""
        name = (_decoder_for(bytes(packet)[:2]) or self.name) if self.name and packet is not None else self.name
        if name not in self._contexts:
            self._contexts[name] = cast(AudioCodecContext, av.CodecContext.create(name, "r"))
        try:
            frames = self._contexts[name].decode(packet)
        except av.error.FFmpegError:
            return None
        self.name = name
        return None if name == "aac" and len(frames) > 1 else frames  # a damaged length has swallowed other packets


def _decoder_for(head: bytes) -> str | None:
    """Return the decoder for a packet by its sync word."""
    word = int.from_bytes(head, "big")
    for mask, value, name in ((0xFFFF, 0x0B77, "ac3"), (0xFFF6, 0xFFF0, "aac"), (0xFFE0, 0xFFE0, "mp3"),
                              (0xFFE0, 0x56E0, "aac_latm")):  # fmt: skip
        if word & mask == value:
            return name
    return None


class Sound:
    """A sound track on its way to a new file: ``hear`` all its packets, ``add`` it, then pass them to ``packets``.

    Attributes:
        notes: A line for each thing that is repaired, converted or dropped.
    """

    def __init__(self, source: VideoSource, track: Track, stream: AudioStream) -> None:
        self._source, self._track, self._old = source, track, stream
        self._decoder, self._recording = _Decoder(stream, track.codec), is_recording(cast(Any, stream.container))
        self._stated = _Format(stream.codec_context.channels, stream.codec_context.sample_rate, self._decoder.name)
        self._unit, self._formats = float(fraction(stream.time_base)), Counter[_Format]()
        self._times, self._lengths, self._damaged = list[float | None](), list[float](), set[int]()
        self._expected: float | None = None
        self.heard, self.notes = 0, list[str]()

    def hear(self, packet: "Packet[Any]", after: int) -> None:
        """Examine the next packet, which comes after this many video packets."""
        stored = packet.dts if packet.pts is None else packet.pts
        # ffmpeg guesses the times within a block of a recording, and is wrong after a change of the rate
        if stored is None or (self._recording and packet.pos is None and self._expected is not None):
            time = None
        else:
            time = self._source.clock.steady(stored * self._unit, after, self._expected)
        begin = (self._expected or 0) if time is None else time
        length, (first, stop) = (packet.duration or 0) * self._unit, self._source.span
        if first - 1 <= begin < stop + 1:
            self.heard += 1
            if (frames := self._decoder.decode(packet)) is None:
                self._damaged.add(len(self._times))
            elif frames:
                length = sum(frame.samples / frame.sample_rate for frame in frames)
                self._formats[_Format(frames[0].layout.nb_channels, frames[0].sample_rate, self._decoder.name)] += 1
        self._times.append(time)
        self._lengths.append(length)
        self._expected = begin + length

    def add(self, out: OutputContainer, encoder: str, fallback: str) -> AudioStream:
        """Add the track to a file.

        Args:
            encoder: ffmpeg's name; '': copy the packets, unless players would fail on them or lose step.
            fallback: The encoder for that case.
        """
        drift, self._mp4 = self._settle(copying=not encoder), out.format.name in ("mp4", "mov")
        changes = len(self._formats) > 1 or (self._recording and bool(self._formats.keys() - {self._stated}))
        # players of MP4 files play one packet after the other, whatever their times
        gaps = self._mp4 and drift > _OUT_OF_STEP and "mp4" not in self._old.container.format.name
        if self._formats and (changes or gaps):
            why = "changes its format" if changes else "has gaps, which are filled with silence"
            self.notes.append(f"{self._track} {why}; it is converted to {(encoder or fallback).removeprefix('lib')}")
            encoder = encoder or fallback
        self._converts = bool(encoder)
        self._new = self._encoder(out, encoder) if encoder else out.add_stream_from_template(self._old, opaque=True)
        if not encoder and "mp4" in self._old.container.format.name and not PYAV_18:
            # ffmpeg 9 counts hidden samples as padding, which players would skip even where they are gone
            context = cast(Any, self._new.codec_context)
            context.initial_padding = (
                int.from_bytes(context.extradata[10:12], "little") if "opus" in context.name else 0
            )
        return self._new

    def _settle(self, *, copying: bool) -> float:
        """Decide the time of each packet, None to drop it; return how far these differ from uninterrupted playing."""
        if copying and 2 * len(self._damaged) > self.heard:  # a variant of the codec that only ffmpeg cannot decode
            self._damaged.clear()
        (first, stop), over = self._source.span, float(self._source.end * self._source.time_base)
        times = mended_times(self._times, self._lengths, _OUT_OF_STEP)
        lost: dict[str, list[int]] = {"is damaged": [], "has a wrong time or overlaps other sound": []}
        damaged, misplaced = lost.values()
        end, played, drift = -math.inf, -math.inf, 0.0
        for number, (time, length) in enumerate(zip(times, self._lengths, strict=True)):
            self._times[number] = None
            exact = self._recording or misplaced[-1:] == [number - 1]
            if not first - 1e-6 <= time < stop:
                continue
            if number in self._damaged:
                damaged.append(number)
            elif (
                time < end - (length / 2 + _ROUNDING if exact else _OUT_OF_STEP) or time > max(end, over) + LONGEST_GAP
            ):
                misplaced.append(number)
            else:
                played = time if end == -math.inf else played
                drift, played = max(drift, abs(time - played)), played + length
                self._times[number], end = time, time + length
        for why, numbers in lost.items():
            if numbers:
                seconds, at = sum(self._lengths[n] for n in numbers), times[numbers[0]] - float(self._source.start)
                self.notes.append(f"{self._track}: dropped {seconds:.2f} s that {why}, first at {at:.1f} s")
        return drift

    def _encoder(self, out: OutputContainer, encoder: str) -> AudioStream:
        """Add a stream with the most channels and the highest rate of the track, as far as the encoder has them."""
        formats = [kind for kind, count in self._formats.items() if count > 2] or [*self._formats] or [self._stated]
        channels = min(max(kind.channels for kind in formats), len(_LAYOUTS))
        rate = 48000 if encoder == "libopus" else max(kind.rate for kind in formats)
        rates = av.Codec(encoder, "w").audio_rates or [rate]
        stream = cast(
            AudioStream, out.add_stream(encoder, rate=min((r for r in rates if r >= rate), default=max(rates)))
        )
        stream.codec_context.layout = "4.0" if (channels, encoder) == (4, "aac") else _LAYOUTS[channels - 1]
        stream.codec_context.bit_rate = _BITS_A_CHANNEL.get(encoder, 0) * channels
        if (most := max(kind.channels for kind in formats)) > channels:
            self.notes.append(f"{self._track}: its {most} channels are mixed to {channels}")
        return stream

    def packets(self, stream: AudioStream, packets: Iterable["Packet[Any]"]) -> Iterator["Packet[Any]"]:
        """Yield the packets of the new track, from those of the source's stream that were heard."""
        start = float(self._source.start)
        timed = (
            (None if time is None else time - start, packet) for time, packet in zip(self._times, packets, strict=False)
        )
        for packet in self._converted(stream, timed) if self._converts else self._copied(timed):
            packet.stream = self._new
            yield packet

    def _copied(self, timed: Iterable[tuple[float | None, "Packet[Any]"]]) -> Iterator["Packet[Any]"]:
        earliest = -math.inf
        for (time, packet), length in zip(timed, self._lengths, strict=False):
            # only MP4 can hide the packets that an edit list removes; other files would play them
            if time is not None and (self._mp4 or not packet.is_discard):
                packet.pts = packet.dts = math.floor(max(time, earliest) / self._unit + 0.5)
                earliest = packet.pts * self._unit + (max(self._unit, min(length / 2, 0.001)) if self._mp4 else 0)
                yield packet

    def _converted(
        self, stream: AudioStream, timed: Iterable[tuple[float | None, "Packet[Any]"]]
    ) -> Iterator["Packet[Any]"]:
        """Encode samples without a gap: silence fills what is missing, and what comes too late is cut."""
        context, position = self._new.codec_context, None
        rate, layout = context.sample_rate, context.layout

        def encode(samples: Any, at: int) -> Any:
            frame = AudioFrame.from_ndarray(np.ascontiguousarray(samples), format="fltp", layout=layout.name)
            frame.sample_rate, frame.pts, frame.time_base = rate, at, Fraction(1, rate)
            return self._new.encode(frame)

        for time, tolerance, samples in self._samples(stream, timed):
            position = round((time or 0) * rate) if position is None else position
            ahead = 0 if time is None or abs(time - position / rate) <= tolerance else round(time * rate) - position
            for done in range(0, ahead, rate):
                yield from encode(np.zeros((layout.nb_channels, min(rate, ahead - done)), np.float32), position + done)
            position, samples = position + max(0, ahead), samples[:, max(0, -ahead) :]
            if samples.size:
                yield from encode(samples, position)
                position += samples.shape[1]
        yield from self._new.encode(None)

    def _samples(
        self, stream: AudioStream, timed: Iterable[tuple[float | None, "Packet[Any]"]]
    ) -> Iterator[tuple[float | None, float, Any]]:
        """Yield samples (channels, n) in the new format, with their time, if known, and by how much it may be off."""
        decoder, context = _Decoder(stream, self._track.codec), self._new.codec_context
        resampler, kind, broken = AudioResampler(), None, True
        for time, packet in itertools.chain(timed, [(0, None)]):
            if time is not None and packet is not None:
                packet.pts = packet.dts = round(time / self._unit)
            frames = None if time is None else decoder.decode(packet)
            broken = broken or frames is None
            for frame in frames or ():
                if kind != (kind := (frame.format.name, frame.layout.name, frame.sample_rate)):
                    yield from ((None, 0, rest.to_ndarray()) for rest in resampler.resample(None) if rest)
                    resampler, broken = AudioResampler("fltp", context.layout, context.sample_rate, threads=1), True
                time = None if frame.pts is None or packet is None else frame.pts * self._unit
                for part in resampler.resample(frame):
                    yield time, _ROUNDING if broken else _JITTER, part.to_ndarray()
                    time, broken = None, False
        yield from ((None, 0, rest.to_ndarray()) for rest in resampler.resample(None) if rest)
