"""Compression of clips by video codecs: any codec, those of DVDs and camcorders, and those of websites."""

import fractions
import io
from collections.abc import Mapping, Sequence
from typing import Any, cast

import av
import av.error
import cv2
import numpy as np
from av.video.reformatter import Interpolation, VideoReformatter
from av.video.stream import VideoStream

from vsr.data.checks import check_extra_name, check_prob, check_range
from vsr.data.degradations.base import ClipStage, Image, Rng, Size
from vsr.data.degradations.filters import resized
from vsr.media.colour import ONE_THREAD
from vsr.registry import DEGRADATIONS

_FPS = 25
# These flags round to the nearest value. With ffmpeg's default, frames get darker by 1.2 of 255.
_EXACT = Interpolation.BICUBIC | Interpolation.ACCURATE_RND | Interpolation.FULL_CHR_H_INT
_CPU_AVX_512F = 13  # OpenCV's ID of this CPU feature
_HIGHEST_CRF = 51
# x265 refuses sides below 16. If a frame is at most one 64-pixel block wide, x265 accesses memory out of bounds.
# The frames then differ from call to call, or the process crashes.
_X265_SMALLEST = 16, 66


@DEGRADATIONS.register
class VideoCompression(ClipStage):
    """Encode the frames of a sample as a video and decode them again.

    The codec sees only the frames of the sample: each crop or window is compressed as a separate video.

    Args:
        codec: Names of video encoders, of which one is chosen at random. Your installation of PyAV determines which
            encoders are available.
        crf_range: [min, max] constant rate factor (CRF) of libx264 and libx265. A higher CRF gives a lower quality.
        bitrate: [min, max] bitrate in bits per second, at 25 frames per second. If bitrate is set, it replaces
            crf_range.
        prob: Probability of applying the degradation.
        extra: Name of an entry that is added to each sample: a map of the LQ size, filled with CRF / 51. null: no entry
            is added.
    """

    needs_rgb = True

    def __init__(
        self,
        *,
        codec: Sequence[str] = ("libx264",),
        crf_range: Sequence[float] = (18, 35),
        bitrate: Sequence[float] | None = None,
        prob: float = 1.0,
        extra: str | None = None,
    ) -> None:
        if extra is not None and bitrate is not None:
            raise ValueError("extra: expected crf_range with it, got bitrate. Remove extra, or bitrate.")
        self.extra_name = check_extra_name(extra)
        for name in codec:
            if not _encodes_video(name):
                raise ValueError(f"codec: expected a video encoder of PyAV, got '{name}'. Try libx264.")
            if bitrate is None and not name.startswith("libx26"):
                raise ValueError(
                    f"bitrate: expected [min, max] for the codec {name}, which has no crf, got none. "
                    "Set bitrate: [100000, 1000000], for example."
                )
        if not codec:
            raise ValueError("codec: expected at least one name, got none.")
        self.codecs = tuple(codec)
        self.crf = check_range("crf_range", crf_range, least=0, most=_HIGHEST_CRF)
        self.bitrate = check_range("bitrate", bitrate, above=0) if bitrate is not None else None
        self.prob = check_prob(prob)

    def draw(self, rng: Rng) -> tuple[str, int]:
        codec = self.codecs[int(rng.integers(len(self.codecs)))]
        return codec, round(rng.uniform(*(self.bitrate or self.crf)))

    def extra_value(self, drawn: tuple[str, int]) -> float:
        _, crf = drawn
        return crf / _HIGHEST_CRF

    def apply_clip(self, images: list[Image], drawn: Any, size: Size) -> list[Image]:
        codec, strength = drawn
        if self.bitrate:
            return through(codec, images, bitrate=strength, stage="VideoCompression")
        return through(codec, images, {"crf": str(strength)}, stage="VideoCompression")


@DEGRADATIONS.register
class MPEG2(ClipStage):
    """MPEG-2 compression of DVDs and digital television: blocks, and ringing at edges, that change from frame to frame.

    Args:
        quantiser: [min, max] quantisation step, from 1 to 31. Steps of 2 to 5 look like a good DVD, and steps of 8 to
            16 look like television at a low bitrate.
        prob: Probability of applying the degradation.
    """

    needs_rgb = True

    def __init__(self, *, quantiser: Sequence[float] = (3, 16), prob: float = 1.0) -> None:
        self.range, self.prob = check_range("quantiser", quantiser, least=1, most=31), check_prob(prob)

    def draw(self, rng: Rng) -> int:
        return round(rng.uniform(*self.range))

    def apply_clip(self, images: list[Image], drawn: int, size: Size) -> list[Image]:
        # A fixed bitrate would give each crop size another quality. Groups of 12 frames with two B frames, as on DVDs.
        options = {"qmin": str(drawn), "qmax": str(drawn), "g": "12", "bf": "2"}
        return through("mpeg2video", images, options, bitrate=10**8, stage="MPEG2")


@DEGRADATIONS.register
class DV(ClipStage):
    """DV compression of camcorders. It compresses each frame separately at 25 Mbit/s, which adds noise at edges and
    leaves little colour detail.

    DV frames have a fixed size: 720 x 576 (PAL), or 720 x 480 (NTSC, with chroma at a quarter of the width). So small
    crops are packed together into one DV frame, and larger images are split over several.

    Args:
        ntsc_prob: Probability of the NTSC format. Otherwise the format is PAL.
        prob: Probability of applying the degradation.
    """

    needs_rgb = True

    def __init__(self, *, ntsc_prob: float = 0.5, prob: float = 1.0) -> None:
        self.ntsc, self.prob = check_prob(ntsc_prob, "ntsc_prob"), check_prob(prob)

    def draw(self, rng: Rng) -> bool:
        """Return whether to use NTSC."""
        return bool(rng.random() < self.ntsc)

    def apply_clip(self, images: list[Image], drawn: bool, size: Size) -> list[Image]:
        lines = 480 if drawn else 576
        settings: dict[str, Any] = {"pix_fmt": "yuv411p", "rate": fractions.Fraction(30000, 1001)} if drawn else {}
        height, width = images[0].shape[:2]
        cell = -(-height // 16) * 16, max(width, min(720, -(-width // 32) * 32))  # whole blocks in both systems
        down, across = max(1, lines // cell[0]), max(1, 720 // cell[1])
        sheet = -(-down * cell[0] // lines) * lines, -(-across * cell[1] // 720) * 720
        out: list[Image] = []
        for first in range(0, len(images), down * across):
            shown = images[first : first + down * across]
            parts = [np.pad(image, _to(cell, image), "symmetric") for image in shown]
            parts += [parts[i % len(shown)] for i in range(len(shown), down * across)]
            rows = [np.concatenate(parts[i : i + across], 1) for i in range(0, len(parts), across)]
            full = np.concatenate(rows)
            full = np.pad(full, _to(sheet, full), "symmetric")
            for top in range(0, sheet[0], lines):
                for left in range(0, sheet[1], 720):
                    place = slice(top, top + lines), slice(left, left + 720)
                    full[place] = through("dvvideo", [full[place]], container="mov", stage="DV", **settings)[0]
            for i in range(len(shown)):
                y, x = i // across * cell[0], i % across * cell[1]
                out.append(full[y : y + height, x : x + width].copy())
        return out


def _to(size: Size, image: Image) -> tuple[tuple[int, int], ...]:
    """Return the padding for np.pad that enlarges an image to this size."""
    return (0, size[0] - image.shape[0]), (0, size[1] - image.shape[1]), (0, 0)


@DEGRADATIONS.register
class WebVideo(ClipStage):
    """Web video: the clip is encoded, downscaled as by a website, and encoded again. The result has blocks of two
    sizes, flat surfaces and smears.

    Args:
        first_crf: [min, max] constant rate factor (CRF) of the uploaded H.264 video.
        resize_range: [min, max] factor by which the video is resized between the two encodings; at most 1.
        second_crf: [min, max] constant rate factor (CRF) of the website's video.
        codec: Encoders of the website, of which one is chosen at random: libx264, libx265.
        prob: Probability of applying the degradation.
    """

    needs_rgb = True

    def __init__(
        self,
        *,
        first_crf: Sequence[float] = (18, 30),
        resize_range: Sequence[float] = (0.5, 1.0),
        second_crf: Sequence[float] = (26, 38),
        codec: Sequence[str] = ("libx264", "libx265"),
        prob: float = 1.0,
    ) -> None:
        if not codec or not set(codec) <= {"libx264", "libx265"}:
            raise ValueError(f"codec: expected some of libx264, libx265, got {list(codec)}.")
        check_range("first_crf", first_crf, least=0, most=_HIGHEST_CRF)
        check_range("second_crf", second_crf, least=0, most=_HIGHEST_CRF)
        self.upload = VideoCompression(crf_range=first_crf)
        self.site = VideoCompression(codec=codec, crf_range=second_crf)
        self.range, self.prob = check_range("resize_range", resize_range, above=0, most=1), check_prob(prob)

    def draw(self, rng: Rng) -> tuple[Any, float, Any]:
        return self.upload.draw(rng), rng.uniform(*self.range), self.site.draw(rng)

    def apply_clip(self, images: list[Image], drawn: tuple[Any, float, Any], size: Size) -> list[Image]:
        upload, factor, site = drawn
        height, width = images[0].shape[:2]
        small = max(1, round(factor * height)), max(1, round(factor * width))
        images = [resized(image, small, "area") for image in self.upload.apply_clip(images, upload, size)]
        return [resized(image, (height, width), "bicubic") for image in self.site.apply_clip(images, site, size)]


def _encodes_video(name: str) -> bool:
    try:
        return bool(av.codec.Codec(name, "w").type == "video")
    except ValueError:  # PyAV does not know the codec, or can only decode it
        return False


def through(
    codec: str,
    images: list[Image],
    options: Mapping[str, str] = {},
    *,
    stage: str,
    bitrate: int | None = None,
    pix_fmt: str = "yuv420p",
    rate: fractions.Fraction | int = _FPS,
    container: str = "mp4",
) -> list[Image]:
    """Return the images after encoding and decoding; with one thread, so that results are reproducible.

    Args:
        codec: Name of the encoder.
        images: All of one size.
        options: Encoder options.
        stage: Name of the degradation, for error messages.
        bitrate: Bits per second.
        pix_fmt, rate, container: Pixel format, frames a second and file format.

    Raises:
        ValueError: The codec does not support these images or options.
    """
    try:
        decoded = _decoded(_encoded(codec, images, options, bitrate, pix_fmt, rate, container))
    except av.error.FFmpegError as error:
        height, width = images[0].shape[:2]
        settings = f"bitrate {bitrate}" if bitrate else ", ".join(f"{k} {v}" for k, v in options.items()) or pix_fmt
        raise ValueError(
            f"{stage}: {codec} cannot encode {len(images)} frames of {height}x{width} with {settings}: {error}. "
            "Change the codec, its range or the crop."
        ) from error
    if len(decoded) != len(images):
        raise ValueError(f"{stage}: expected {len(images)} frames back from {codec}, got {len(decoded)}.")
    height, width = images[0].shape[:2]
    return [np.ascontiguousarray(frame[:height, :width], np.float32) for frame in decoded]


def _encoded(
    codec: str,
    images: list[Image],
    options: Mapping[str, str],
    bitrate: int | None,
    pix_fmt: str,
    rate: fractions.Fraction | int,
    container: str,
) -> io.BytesIO:
    """Encode the images as a video file; for the arguments see ``through``."""
    height, width = _encoded_size(codec, images[0])
    padding = _to((height, width), images[0])  # removed after decoding
    file = io.BytesIO()
    with av.open(file, "w", format=container) as out:
        stream = cast(VideoStream, out.add_stream(codec, rate=rate))
        context = stream.codec_context
        context.height, context.width, context.pix_fmt = height, width, pix_fmt
        context.time_base = 1 / fractions.Fraction(rate)
        context.thread_count = 1
        if bitrate is not None:
            context.bit_rate = bitrate
        context.options = {**options, **_fixed_options(codec)}
        converter = VideoReformatter()  # reused, because its setup takes longer than converting a crop
        packets = []
        for image in images:
            pixels = np.pad(np.rint(image.clip(0, 255)).astype(np.uint8), padding, "edge")
            frame = av.VideoFrame.from_ndarray(pixels, format="rgb24")
            packets += stream.encode(converter.reformat(frame, format=pix_fmt, threads=ONE_THREAD))
        packets += stream.encode(None)
        if codec == "libx265" and len(images) <= 2:  # x265 leaves their dts unset, and never reorders them
            for packet in packets:
                packet.dts = packet.pts
        out.mux(packets)
    return file


def _encoded_size(codec: str, image: Image) -> Size:
    """Return the smallest size that holds an image and suits an encoder; 4:2:0 requires even sides."""
    height, width = (side + side % 2 for side in image.shape[:2])
    least_height, least_width = _X265_SMALLEST if codec == "libx265" else (0, 0)
    return max(height, least_height), max(width, least_width)


def _fixed_options(codec: str) -> dict[str, str]:
    """Return the options that an encoder needs to be quiet, and to give the same frames at each call."""
    if codec.startswith("libx264") and cv2.checkHardwareSupport(_CPU_AVX_512F):
        # x264's AVX-512 code reads uninitialised memory. With AVX2, x264 gives the same frames as on other x86
        # processors. The option cpu-independent=1 would change the frames.
        return {"x264-params": "asm=AVX2"}
    if codec == "libx265":
        return {"x265-params": "log-level=error"}  # or it prints a page for each clip
    return {}


def _decoded(file: io.BytesIO) -> list[Any]:
    """Decode the frames of a video file, uint8 (h, w, 3)."""
    file.seek(0)
    with av.open(file, "r") as back:
        back.streams.video[0].codec_context.thread_count = 1
        converter = VideoReformatter()
        return [
            converter.reformat(frame, format="rgb24", interpolation=_EXACT, threads=ONE_THREAD).to_ndarray()
            for frame in back.decode(video=0)
        ]
