"""Plan a restored video: container, encoder, colours, and how to transfer the other tracks."""

import functools
import hashlib
import itertools
import math
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path

import av

from vsr.media.colour import LIGHT_OPTIONS, RGB, UNKNOWN, Colour, matrix_of_size
from vsr.media.encoding.encoders import CODECS, Encoding, PixelForm, check_available, choose_encoding, container_of
from vsr.media.encoding.matroska import EVEN_CODECS
from vsr.media.encoding.tracks import Transfer, plan_tracks
from vsr.media.source import VideoSource
from vsr.utils.files import same_file

# Code points of ITU-T H.273
_LIMITED, _FULL = 1, 2  # range
_BT709, _PAL, _NTSC, _BT2020 = 1, 5, 6, 9  # matrix, transfer or primaries
_PAL_HEIGHTS = (288, 576)
_MOST_BLOCKS, _BLOCK_RATE = 36864, 2073600  # limits of H.264 level 5.2: macroblocks per frame, and per second


@dataclass(frozen=True)
class Plan:
    """All decisions about an output video.

    Args:
        container: ffmpeg's name.
        width, height: The size of the output frames, in pixels.
        colour: The colour tags of the output; frames are converted accordingly.
        transfers: The other tracks of the output.
        notes: One line for each thing that is converted or dropped.
    """

    source: VideoSource
    target: Path
    container: str
    encoding: Encoding
    width: int
    height: int
    colour: Colour
    transfers: tuple[Transfer, ...]
    notes: tuple[str, ...]

    @property
    def padding(self) -> tuple[int, int]:
        """The hidden columns and rows that pad an odd size, for codecs whose chroma subsampling needs even sizes."""
        if self.encoding.codec not in EVEN_CODECS:
            return 0, 0
        subsampling = self.encoding.pix_fmt[3:6]
        columns = self.width % 2 if subsampling in ("420", "422") else 0
        rows = self.height % 2 if subsampling == "420" else 0
        return columns, rows

    @property
    def bits(self) -> int:
        """Bits per channel of the RGB frames that the encoder should get: 16 if it stores more than 8."""
        return 16 if self.encoding.bits > 8 else 8

    @property
    def rate(self) -> Fraction:
        """Frame rate, as a fraction that encoders accept."""
        return self.source.rate.limit_denominator(1001)

    @functools.cached_property
    def unit(self) -> int:
        """The greatest common divisor of the frame durations, in units of the source's time base."""
        times = self.source.times
        if isinstance(times, range):  # the endless times of a pipe
            return times.step
        return math.gcd(*(later - time for time, later in itertools.pairwise(times))) or self.source.end - times[0]

    def decoding_time(self, count: int, first: int = 0) -> int:
        """Return the decoding time (DTS) of packet number ``count`` in a stream that starts with frame ``first``.

        It is the time of an earlier frame, so that each frame is decoded before it is shown.
        """
        times = self.source.times
        ahead = count - CODECS[self.encoding.codec].lead
        if ahead >= 0:
            return times[first + ahead]
        return times[first] + ahead * max(1, (self.source.end - times[0]) // len(times))

    @property
    def identity(self) -> str:
        """A hash of everything that affects the segments: segments of equal plans can be joined."""
        source = (self.source.times, self.source.pixel_aspect, self.source.light)
        facts = (self.encoding, self.container, self.width, self.height, self.colour, source, av.__version__)
        fields = repr(self.source.treatment) if self.source.treatment else ""
        return hashlib.sha256(f"{facts!r}{fields}".encode()).hexdigest()[:16]


def draft_plan(
    source: VideoSource,
    target: Path,
    size: tuple[int, int],
    *,
    codec: str | None,
    crf: int | None,
    pix_fmt: str | None,
    lossless: bool,
    keep_form: bool = False,
) -> Plan:
    """Return a plan without the test encoding that ``plan_output`` does.

    Raises:
        ValueError: The options conflict with each other or with the source.
    """
    if target.exists() and source.path.exists() and same_file(target, source.path):
        raise ValueError(f"{target}: expected another file than the input. Choose another name.")
    container = container_of(target)
    is_default_h264 = not (codec or lossless or pix_fmt) and container in CODECS["h264"].containers
    takes_hevc = is_default_h264 and container in CODECS["hevc"].containers and _beyond_level(*size, source.rate)
    if takes_hevc:
        codec = "hevc"  # phones can play HEVC at this size
    encoding = choose_encoding(
        container,
        codec=codec,
        crf=crf,
        pix_fmt=pix_fmt,
        lossless=lossless,
        hdr=source.hdr is not None,
        deep=source.bits > 8,
        kept=PixelForm(source.bits, source.grey) if keep_form else None,
    )
    check_available(encoding)
    transfers, notes = plan_tracks(source.tracks, container)
    if keep_form and not pix_fmt and encoding.bits < source.bits:
        notes += (f"{source.bits} bits become {encoding.bits}; --lossless keeps them in an .mkv file",)
    if takes_hevc:
        notes += ("is written as HEVC, as most phones play no H.264 of this size and rate; --codec h264 is quicker",)
    if source.captions:
        notes += ("embedded closed captions are dropped",)
    if source.alpha:
        notes += ("transparency is dropped",)
    if not source.hdr and source.colour.beyond_bt709:
        notes += (f"{source.colour.beyond_bt709} is converted to BT.709",)
    if source.light and encoding.encoder not in LIGHT_OPTIONS:
        notes += (f"the HDR metadata (mastering display, light levels) is dropped: {encoding.codec} has none",)
    if encoding.codec == "h264" and _beyond_level(*size, source.rate):
        notes += (
            f"{size[0]}x{size[1]} at {float(source.rate):.4g} fps is beyond H.264 level 5.2, where most phones, "
            "televisions and hardware decoders stop. Use --codec hevc or av1, or a smaller size (--height, --outscale)",
        )
    return Plan(source, target, container, encoding, *size, _colour(source, size, encoding), transfers, notes)


def _beyond_level(width: int, height: int, rate: Fraction) -> bool:
    """Return whether frames exceed H.264 level 5.2 (table A-1 of the standard), counted in blocks of 16x16 pixels."""
    across = math.ceil(width / 16)
    down = math.ceil(height / 16)
    blocks = across * down
    is_too_long = max(across, down) ** 2 > 8 * _MOST_BLOCKS
    return blocks > _MOST_BLOCKS or is_too_long or blocks * rate > _BLOCK_RATE


def _colour(source: VideoSource, size: tuple[int, int], encoding: Encoding) -> Colour:
    """Return the colour tags of restored frames. They are the source's tags, with the matrix for the new size."""
    matrix = matrix_of_size(*size)
    transfer = source.colour.transfer
    primaries = source.colour.primaries
    if source.hdr:
        matrix = _BT2020
        if primaries == UNKNOWN:
            primaries = _BT2020
    elif source.colour.beyond_bt709:  # the reader has converted the frames to BT.709
        transfer = primaries = _BT709
    else:
        if transfer in (0, UNKNOWN):
            transfer = _BT709
        if primaries in (0, UNKNOWN):
            primaries = _usual_primaries(source)
    if encoding.is_rgb:
        return Colour(RGB, _FULL, transfer, primaries)
    if encoding.is_grey:
        return Colour(matrix, _FULL, transfer, primaries)
    return Colour(matrix, _LIMITED, transfer, primaries)


def _usual_primaries(source: VideoSource) -> int:
    """Return the primaries that players assume for a video of this size without tags."""
    if matrix_of_size(source.width, source.height) == _BT709:
        return _BT709
    return _PAL if source.height in _PAL_HEIGHTS else _NTSC
