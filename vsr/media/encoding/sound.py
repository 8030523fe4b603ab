"""Copy or convert a sound track in sync with the video, even if it has gaps or damage or changes its format."""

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

# Maps each broadcast codec to its decoder. A recording may switch between these codecs.
_DECODERS = {
    "ac3": "ac3",
    "eac3": "ac3",
    "mp1": "mp3",
    "mp2": "mp3",
    "mp3": "mp3",
    "aac": "aac",
    "aac_latm": "aac_latm",
}
_SYNC_WORDS = (  # (mask, masked value, decoder) for the first two bytes of a packet
    (0xFFFF, 0x0B77, "ac3"),
    (0xFFF6, 0xFFF0, "aac"),
    (0xFFE0, 0xFFE0, "mp3"),
    (0xFFE0, 0x56E0, "aac_latm"),
)
_BITS_A_CHANNEL = {"aac": 128_000, "libopus": 96_000}  # per second
_LAYOUTS = ("mono", "stereo", "3.0", "quad", "5.0", "5.1", "6.1", "7.1")  # by the number of channels
_OUT_OF_STEP = 0.1  # seconds
_JITTER = 0.05  # seconds by which the times of an intact track may be off
_ROUNDING = 0.002  # seconds


class _Format(NamedTuple):
    channels: int
    rate: int
    decoder: str  # a value of _DECODERS; '': the stream's own decoder


class _Samples(NamedTuple):
    values: Any  # (channels, n), in the new format
    time: float | None = None  # in seconds; None: right after the samples before
    tolerance: float = 0  # seconds by which the time may be off


_Timed = Iterable[tuple[float | None, "Packet[Any]"]]  # packets with their times in the new file; None: drop it


class _Decoder:
    """Decodes the packets of a track."""

    def __init__(self, stream: AudioStream, codec: str) -> None:
        self.name = _DECODERS.get(codec, "") if is_recording(cast(Any, stream.container)) else ""
        self._contexts = {self.name: stream.codec_context}

    def decode(self, packet: "Packet[Any] | None") -> list[AudioFrame] | None:
        """Return the frames of a packet; None if it is damaged."""
        name = self.name
        if name and packet is not None:
            name = _decoder_for(bytes(packet)[:2]) or name
        if name not in self._contexts:
            self._contexts[name] = cast(AudioCodecContext, av.CodecContext.create(name, "r"))
        try:
            frames = self._contexts[name].decode(packet)
        except av.error.FFmpegError:
            return None
        self.name = name
        if name == "aac" and len(frames) > 1:  # a damaged length field made this packet include later packets
            return None
        return frames


def _decoder_for(head: bytes) -> str | None:
    """Return the decoder for a packet by its sync word."""
    word = int.from_bytes(head, "big")
    for mask, value, name in _SYNC_WORDS:
        if word & mask == value:
            return name
    return None


class Sound:
    """Copies or converts a sound track. Call ``hear`` for each of its packets, then ``add``, then ``packets``.

    Attributes:
        notes: A line for each thing that is repaired, converted or dropped.
    """

    def __init__(self, source: VideoSource, track: Track, stream: AudioStream) -> None:
        self.notes: list[str] = []
        self.heard = 0  # number of packets within the span of the video
        self._source = source
        self._track = track
        self._old = stream
        self._decoder = _Decoder(stream, track.codec)
        self._recording = is_recording(cast(Any, stream.container))
        self._unit = float(fraction(stream.time_base))
        self._stated = _Format(stream.codec_context.channels, stream.codec_context.sample_rate, self._decoder.name)
        self._formats: Counter[_Format] = Counter()  # of the decoded packets
        self._times: list[float | None] = []  # of each packet, in seconds
        self._lengths: list[float] = []
        self._damaged: set[int] = set()  # numbers of packets
        self._expected: float | None = None  # the end of the last packet

    def hear(self, packet: "Packet[Any]", after: int) -> None:
        """Examine the next packet, which comes after this many video packets."""
        stored = packet.dts if packet.pts is None else packet.pts
        # Within a block of a recording, ffmpeg guesses the timestamps. They are wrong after a change of the rate.
        is_guessed = self._recording and packet.pos is None and self._expected is not None
        time = None
        begin = self._expected or 0
        if stored is not None and not is_guessed:
            time = begin = self._source.clock.steady(stored * self._unit, after, self._expected)
        length = (packet.duration or 0) * self._unit
        first, stop = self._source.span
        if first - 1 <= begin < stop + 1:
            self.heard += 1
            frames = self._decoder.decode(packet)
            if frames is None:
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
            encoder: ffmpeg's name; '': copy the packets, unless players would fail on them or lose sync.
            fallback: The encoder for that case.
        """
        drift = self._settle(copying=not encoder)
        self._to_mp4 = out.format.name in ("mp4", "mov")
        from_mp4 = "mp4" in self._old.container.format.name
        differs_from_header = self._recording and bool(self._formats.keys() - {self._stated})
        changes = len(self._formats) > 1 or differs_from_header
        # players of MP4 files play one packet after the other, whatever their times
        has_gaps = self._to_mp4 and not from_mp4 and drift > _OUT_OF_STEP
        if self._formats and (changes or has_gaps):
            encoder = encoder or fallback
            why = "changes its format" if changes else "has gaps, which are filled with silence"
            self.notes.append(f"{self._track} {why}; it is converted to {encoder.removeprefix('lib')}")
        self._converts = bool(encoder)
        if encoder:
            self._new = self._encoder(out, encoder)
            return self._new
        self._new = out.add_stream_from_template(self._old, opaque=True)
        if from_mp4 and not PYAV_18:
            # ffmpeg 9 counts hidden samples as padding. Players would skip that much, even if the samples were cut.
            context = cast(Any, self._new.codec_context)
            context.initial_padding = 0
            if "opus" in context.name:
                context.initial_padding = int.from_bytes(context.extradata[10:12], "little")  # its pre-skip
        return self._new

    def _settle(self, *, copying: bool) -> float:
        """Set each packet's time (None: drop it). Return the largest drift from gapless playback, in seconds."""
        # If most packets fail, the track is probably intact, in a variant that ffmpeg cannot decode.
        if copying and 2 * len(self._damaged) > self.heard:
            self._damaged.clear()
        first, stop = self._source.span
        video_end = float(self._source.end * self._source.time_base)
        times = mended_times(self._times, self._lengths, _OUT_OF_STEP)
        damaged: list[int] = []
        misplaced: list[int] = []
        end = -math.inf  # end time of the last packet that is kept
        played: float | None = None  # where that packet would end if there were no gaps
        drift = 0.0
        for number, (time, length) in enumerate(zip(times, self._lengths, strict=True)):
            self._times[number] = None
            if not first - 1e-6 <= time < stop:
                continue
            is_strict = self._recording or misplaced[-1:] == [number - 1]
            allowed_overlap = length / 2 + _ROUNDING if is_strict else _OUT_OF_STEP
            if number in self._damaged:
                damaged.append(number)
            elif time < end - allowed_overlap or time > max(end, video_end) + LONGEST_GAP:
                misplaced.append(number)
            else:
                if played is None:
                    played = time
                drift = max(drift, abs(time - played))
                played += length
                self._times[number] = time
                end = time + length
        for why, numbers in (("is damaged", damaged), ("has a wrong time or overlaps other sound", misplaced)):
            if numbers:
                seconds = sum(self._lengths[number] for number in numbers)
                at = times[numbers[0]] - float(self._source.start)
                self.notes.append(f"{self._track}: dropped {seconds:.2f} s that {why}, first at {at:.1f} s")
        return drift

    def _encoder(self, out: OutputContainer, encoder: str) -> AudioStream:
        """Add a stream with the track's highest channel count and sample rate, within the encoder's limits."""
        frequent = [kind for kind, count in self._formats.items() if count > 2]  # single packets may be damaged
        formats = frequent or [*self._formats] or [self._stated]
        most_channels = max(kind.channels for kind in formats)
        channels = min(most_channels, len(_LAYOUTS))
        if channels < most_channels:
            self.notes.append(f"{self._track}: its {most_channels} channels are mixed to {channels}")
        wanted_rate = 48000 if encoder == "libopus" else max(kind.rate for kind in formats)
        rates = av.Codec(encoder, "w").audio_rates or [wanted_rate]
        rate = min((rate for rate in rates if rate >= wanted_rate), default=max(rates))
        stream = cast(AudioStream, out.add_stream(encoder, rate=rate))
        stream.codec_context.layout = "4.0" if (channels, encoder) == (4, "aac") else _LAYOUTS[channels - 1]
        stream.codec_context.bit_rate = _BITS_A_CHANNEL.get(encoder, 0) * channels
        return stream

    def packets(self, stream: AudioStream, packets: Iterable["Packet[Any]"]) -> Iterator["Packet[Any]"]:
        """Yield the packets of the new track. ``packets`` are the source's packets that ``hear`` has examined."""
        start = float(self._source.start)
        new_times = (None if time is None else time - start for time in self._times)
        timed = zip(new_times, packets, strict=False)
        new_packets = self._converted(stream, timed) if self._converts else self._copied(timed)
        for packet in new_packets:
            packet.stream = self._new
            yield packet

    def _copied(self, timed: _Timed) -> Iterator["Packet[Any]"]:
        earliest = -math.inf
        for (time, packet), length in zip(timed, self._lengths, strict=False):
            # only MP4 can hide the packets that an edit list removes; other files would play them
            if time is None or (packet.is_discard and not self._to_mp4):
                continue
            packet.pts = packet.dts = math.floor(max(time, earliest) / self._unit + 0.5)
            earliest = packet.pts * self._unit
            if self._to_mp4:  # MP4 needs distinct timestamps
                earliest += max(self._unit, min(length / 2, 0.001))
            yield packet

    def _converted(self, stream: AudioStream, timed: _Timed) -> Iterator["Packet[Any]"]:
        """Encode the samples as a continuous stream. Fill gaps with silence, and cut samples that overlap."""
        rate = self._new.codec_context.sample_rate
        layout = self._new.codec_context.layout

        def encode(values: Any, at: int) -> Any:
            frame = AudioFrame.from_ndarray(np.ascontiguousarray(values), format="fltp", layout=layout.name)
            frame.sample_rate = rate
            frame.pts = at
            frame.time_base = Fraction(1, rate)
            return self._new.encode(frame)

        position = None  # the number of the next sample
        for values, time, tolerance in self._samples(stream, timed):
            if position is None:
                position = round((time or 0) * rate)
            gap = 0  # in samples; below 0: an overlap
            if time is not None and abs(time - position / rate) > tolerance:
                gap = round(time * rate) - position
            for done in range(0, gap, rate):  # a second at a time
                silence = np.zeros((layout.nb_channels, min(rate, gap - done)), np.float32)
                yield from encode(silence, position + done)
            position += max(0, gap)
            values = values[:, max(0, -gap) :]
            if values.size:
                yield from encode(values, position)
                position += values.shape[1]
        yield from self._new.encode(None)

    def _samples(self, stream: AudioStream, timed: _Timed) -> Iterator[_Samples]:
        """Decode packets, and yield their samples in the new format."""
        decoder = _Decoder(stream, self._track.codec)
        context = self._new.codec_context
        resampler = AudioResampler()
        old_format = None
        after_break = True  # after a break, the next timestamp gets only the tolerance for rounding
        flush = (0, None)
        for time, packet in itertools.chain(timed, [flush]):
            if time is None:
                after_break = True
                continue
            if packet is not None:
                packet.pts = packet.dts = round(time / self._unit)
            frames = decoder.decode(packet)
            after_break = after_break or frames is None
            for frame in frames or ():
                frame_format = (frame.format.name, frame.layout.name, frame.sample_rate)
                if frame_format != old_format:
                    yield from _rest_of(resampler)
                    resampler = AudioResampler("fltp", context.layout, context.sample_rate, threads=1)
                    old_format = frame_format
                    after_break = True
                time = None if frame.pts is None or packet is None else frame.pts * self._unit
                for part in resampler.resample(frame):
                    yield _Samples(part.to_ndarray(), time, _ROUNDING if after_break else _JITTER)
                    time = None
                    after_break = False
        yield from _rest_of(resampler)


def _rest_of(resampler: AudioResampler) -> list[_Samples]:
    return [_Samples(frame.to_ndarray()) for frame in resampler.resample(None) if frame]
