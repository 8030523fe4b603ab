"""Small films with sound, subtitles and chapters, written with PyAV."""

from collections.abc import Callable, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

import av
import numpy as np
from av.subtitles.subtitle import SubtitleSet

from vsr.media.encoding.writer import Plan, join, plan_output, write_segment
from vsr.media.source import VideoSource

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
    raise AssertionError(f"{path} has no beep")


def subtitles_of(path: Path) -> list[tuple[str, float]]:
    """Return the lines of the first subtitle track, each with the second at which it appears."""
    with av.open(str(path)) as film:
        return [
            (line.dialogue.decode().strip(), float(packet.pts * packet.time_base))
            for packet in film.demux(subtitles=0)
            if packet.size
            for line in packet.decode()
        ]


def rewritten(source: Path | VideoSource, target: Path, **options: Any) -> Plan:
    """Write the frames of a video as they are, through two segments."""
    video = VideoSource(source) if isinstance(source, Path) else source
    plan = plan_output(video, target, **options)
    half, parts = video.frames // 2, [target.with_suffix(".1"), target.with_suffix(".2")]
    write_segment(plan, video.read(0, half), 0, parts[0])
    write_segment(plan, video.read(half), half, parts[1])
    join(plan, parts)
    return plan


def write_recording(
    path: Path,
    *,
    frames: int = 50,
    first: int = 0,
    codec: str = "libx264",
    sound: str = "mp2",
    rate: int = SECOND,
    layout: str = "stereo",
    heard: Callable[[int], bool] = lambda number: True,
    shown: Callable[[int], bool] = lambda number: True,
    width: int = 64,
) -> bytes:
    """Write 25 frames a second of noise with a flash and a beep at frame 30; return the bytes of the file.

    Args:
        first: The time of the first frame, in frames.
        heard, shown: Return whether the sound and the picture of a frame are stored.
    """
    noise = np.random.default_rng(first).integers(0, 60, (frames, 48, width, 3), np.uint8)
    with av.open(str(path), "w") as out:
        video = out.add_stream(codec, rate=25, width=width, height=48, options={"g": "10", "bf": "2", "threads": "1"})
        audio = out.add_stream(sound, rate=rate, layout=layout, options={"aac_coder": "fast"} if sound == "aac" else {})
        channels, each = audio.codec_context.channels, rate // 25
        for number in range(frames):
            picture = av.VideoFrame.from_ndarray(noise[number] + np.uint8(190 * (number == 30)))
            picture.pts, picture.time_base = first + number, Fraction(1, 25)
            if shown(number):
                out.mux(video.encode(picture))
            wave = np.cos(np.arange(each) * 2000 * np.pi / rate, dtype=np.float32) * (0.5 if number == 30 else 0.01)
            frame = av.AudioFrame.from_ndarray(np.tile(wave, (channels, 1)), format="fltp", layout=layout)
            frame.sample_rate, frame.pts, frame.time_base = rate, (first + number) * each, Fraction(1, rate)
            packets = audio.encode(frame)
            out.mux(packets if heard(number) else [])
        out.mux(video.encode(None) + audio.encode(None))
    return path.read_bytes()


def flashes_and_beeps(path: Path) -> tuple[list[float], list[float]]:
    """Return the seconds of the flashes and the beeps; MP4 is played without looking at the times, as players do."""
    with av.open(str(path)) as film:
        flashes = [f.time for f in film.decode(video=0) if f.to_ndarray(format="gray", threads=1).mean() > 150]
    beeps, time, resampler = [-1.0], None, av.AudioResampler("fltp")
    with av.open(str(path)) as film:
        for frame in film.decode(audio=0):
            time = frame.time if time is None or path.suffix != ".mp4" else time
            loud = np.abs(resampler.resample(frame)[0].to_ndarray()).max(0) > 0.15
            if loud.any() and time > beeps[-1] + 0.3:
                beeps.append(time + loud.argmax() / frame.sample_rate)
            time += frame.samples / frame.sample_rate
    return flashes, beeps[1:]
