"""Small films with sound, subtitles and chapters, written with PyAV."""

from collections.abc import Callable, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.subtitles.subtitle import SubtitleSet

SECOND = 48000  # samples
ASS = b"""[Script Info]
ScriptType: v4.00+

[V4+ Styles]
Format: Name, Fontname, Fontsize, PrimaryColour, Bold, Alignment, Encoding
Style: Default,Arial,16,&Hffffff,0,2,0

[Events]
Format: Layer, Start, End, Style, Name, MarginL, MarginR, MarginV, Effect, Text
"""


def write_film(
    path: Path,
    pictures: Sequence[np.ndarray],
    *,
    first: int = 0,
    sound: str = "aac",
    sound_start: float = 0,
    beep: float = 0.2,
    subtitles: str | None = None,
    prepare: Callable[[Any, Any], None] = lambda out, stream: None,
) -> Path:
    """Write RGB pictures at 25 frames a second with more tracks; return the path.

    Args:
        first: Frames before the first picture.
        sound: ffmpeg's name of the codec.
        sound_start: Seconds.
        beep: Seconds at which a tone begins, in all silent.
        subtitles: ffmpeg's name of the codec for "one" from 0.1 to 0.3 s and "two" from 0.5 s to 0.7 s.
        prepare: Is called with the file and the stream of pictures before the first packet.
    """
    with av.open(str(path), "w") as out:
        video = out.add_stream("libx264", rate=25)
        video.codec_context.height, video.codec_context.width = pictures[0].shape[:2]
        audio = out.add_stream(sound, rate=SECOND, layout="stereo")
        audio.metadata["language"] = "fra"
        text = None
        if subtitles:
            text = out.add_stream(subtitles)
            text.codec_context.subtitle_header = ASS
        prepare(out, video)
        packets = []
        for number, picture in enumerate(pictures, first):
            frame = av.VideoFrame.from_ndarray(picture)
            frame.pts, frame.time_base = number, Fraction(1, 25)
            packets += video.encode(frame)
        packets += video.encode(None)
        packets += _sound(audio, len(pictures) / 25 + first / 25 - sound_start, sound_start, beep - sound_start)
        if text:
            out.start_encoding()
            packets += [_line(text, word, start) for word, start in (("one", 100), ("two", 500))]
        packets.sort(key=lambda packet: packet.dts * packet.time_base)
        out.mux(packets)
    return path


def _sound(stream: Any, seconds: float, start: float, beep: float) -> list[av.Packet]:
    samples = np.zeros((2, round(seconds * SECOND)), np.float32)
    samples[:, round(beep * SECOND) :][:, :4800] = 0.5
    frame = av.AudioFrame.from_ndarray(samples, format="fltp", layout="stereo")
    frame.sample_rate, frame.pts, frame.time_base = SECOND, round(start * SECOND), Fraction(1, SECOND)
    return stream.encode(frame) + stream.encode(None)


def _line(stream: Any, word: str, start: int) -> av.Packet:
    packet = stream.codec_context.encode_subtitle(SubtitleSet.create(f"0,0,Default,,0,0,0,,{word}".encode(), 0, 200))
    packet.pts = packet.dts = start
    packet.duration, packet.time_base, packet.stream = 200, Fraction(1, 1000), stream
    return packet


def flashing(count: int, flash: int) -> list[np.ndarray]:
    """Return dark pictures, RGB, of which one is white."""
    return [np.full((48, 64, 3), 255 if number == flash else 20, np.uint8) for number in range(count)]


def delay(path: Path) -> float:
    """Return the seconds from the beep of a film to its flash."""
    with av.open(str(path)) as film:
        flash = next(
            frame.time for frame in film.decode(video=0) if frame.to_ndarray(format="gray", threads=1).mean() > 200
        )
    resampler = av.AudioResampler("fltp", "stereo", SECOND)
    with av.open(str(path)) as film:
        for frame in film.decode(audio=0):
            for part in resampler.resample(frame):
                loud = np.abs(part.to_ndarray()[0]) > 0.2
                if loud.any():
                    return flash - (part.time + loud.argmax() / SECOND)
    raise AssertionError("no beep")


def subtitles_of(path: Path) -> list[tuple[str, float]]:
    """Return the lines of the first subtitle track, each with the second at which it appears."""
    with av.open(str(path)) as film:
        return [
            (line.dialogue.decode().strip(), float(packet.pts * packet.time_base))
            for packet in film.demux(subtitles=0)
            if packet.size
            for line in packet.decode()
        ]
