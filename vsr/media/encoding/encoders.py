"""Video encoders: containers, pixel formats, quality range and options of each codec."""

from collections.abc import Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple

import av.codec

CONTAINERS = {".mp4": "mp4", ".m4v": "mp4", ".mov": "mov", ".mkv": "matroska", ".webm": "webm"}


@dataclass(frozen=True)
class Codec:
    """Properties of a codec.

    Args:
        encoder: ffmpeg's name of the encoder.
        containers: Containers in which players support the codec.
        pix_fmts: Supported pixel formats, the default first.
        crf: Default and maximum of the constant rate factor; None: not supported.
        hdr: Whether HDR can be tagged.
        lossless: Pixel formats that preserve 8-bit RGB and 16-bit RGB; empty: none.
        exact: Encoder options for lossless video.
        lead: Number of frames by which decoding runs ahead of display, because the encoder reorders frames.
    """

    encoder: str
    containers: tuple[str, ...]
    pix_fmts: tuple[str, ...]
    crf: tuple[int, int] | None = None
    hdr: bool = False
    lossless: tuple[str, ...] = ()
    options: dict[str, str] = field(default_factory=dict)
    exact: dict[str, str] = field(default_factory=dict)
    lead: int = 0


_ALL = ("mp4", "mov", "matroska")
_YUV = ("yuv420p", "yuv422p", "yuv444p", "yuv420p10le", "yuv422p10le", "yuv444p10le")
_X264 = {
    "rc-lookahead": "20",  # frames that the encoder holds, as in x265; its default is 40
    "x264-params": "cpu-independent=1",  # with AVX-512 the same frames otherwise give different files
}
_X265 = "log-level=error:info=0:open-gop=0"  # closed GOPs, so that segments can be cut and joined
CODECS = {
    "h264": Codec("libx264", _ALL, _YUV, (16, 51), lossless=("rgb24",), options=_X264, exact={"qp": "0"}, lead=2),
    "hevc": Codec("libx265", _ALL, _YUV, (18, 51), hdr=True, lossless=("gbrp",), options={"x265-params": _X265},
                  exact={"x265-params": f"{_X265}:lossless=1"}, lead=2),
    "av1": Codec("libsvtav1", ("mp4", "matroska", "webm"), ("yuv420p", "yuv420p10le"), (20, 63), hdr=True,
                 options={"preset": "8"}),
    "vp9": Codec("libvpx-vp9", ("mp4", "matroska", "webm"), ("yuv420p", "yuv422p", "yuv444p"), (20, 63),
                 lossless=("gbrp",), options={"b": "0", "row-mt": "1", "cpu-used": "3", "tile-columns": "2"},
                 exact={"lossless": "1"}),
    "prores": Codec("prores_ks", ("mov", "matroska"), ("yuv422p10le", "yuv444p10le"), hdr=True,
                    options={"vendor": "apl0"}),
    "ffv1": Codec("ffv1", ("matroska",), _YUV, hdr=True, lossless=("bgr0", "gbrp16le"),
                  options={"level": "3", "slicecrc": "1"}),
}  # fmt: skip
_GREY = {8: "gray", 10: "gray10le", 12: "gray12le", 16: "gray16le"}  # FFV1's grey pixel formats, by bit depth


class PixelForm(NamedTuple):
    """How a source stores its pixels."""

    bits: int
    grey: bool


@dataclass(frozen=True)
class Encoding:
    """The encoding of a video.

    Args:
        codec: A key of ``CODECS``.
        encoder, pix_fmt: ffmpeg's names.
        tag: The container's code for the codec; '': ffmpeg's default.
    """

    codec: str
    encoder: str
    pix_fmt: str
    options: dict[str, str]
    tag: str = ""

    @property
    def is_rgb(self) -> bool:
        return self.pix_fmt.startswith(("rgb", "bgr", "gbr"))

    @property
    def is_grey(self) -> bool:
        return self.pix_fmt in _GREY.values()

    @property
    def bits(self) -> int:
        """The bits per stored value."""
        return av.VideoFormat(self.pix_fmt).components[0].bits


def container_of(target: Path) -> str:
    """Return ffmpeg's name of the container for a file's suffix.

    Raises:
        ValueError: vsr does not write this format.
    """
    if (container := CONTAINERS.get(target.suffix.lower())) is None:
        raise ValueError(
            f"{target}: expected a video file that ends in {', '.join(CONTAINERS)}, got {target.suffix!r}."
        )
    return container


def choose_encoding(
    container: str,
    *,
    codec: str | None,
    crf: int | None,
    pix_fmt: str | None,
    lossless: bool,
    hdr: bool,
    deep: bool,
    kept: PixelForm | None = None,
) -> Encoding:
    """Return the encoding for a container and the user's options; None selects a default.

    Args:
        lossless: Preserve each value of the frames.
        deep: Whether the frames have more than 8 bits.
        kept: The source's bit depth and greyness. The default pixel format keeps them as far as the codec can.

    Raises:
        ValueError: The options cannot be combined; the message names alternatives.
    """
    name = codec or _default_codec(container, lossless=lossless, hdr=hdr, deep=deep)
    if name not in CODECS:
        raise ValueError(f"codec: expected one of {', '.join(CODECS)}, got {name!r}.")
    kind = CODECS[name]
    if container not in kind.containers:
        fitting = [key for key, other in CODECS.items() if container in other.containers]
        suffixes = ", ".join(suffix for suffix, other in CONTAINERS.items() if other in kind.containers)
        raise ValueError(
            f"codec: expected one of {', '.join(fitting)} for {container} files, got {name!r}. "
            f"Files with {name} end in {suffixes}."
        )
    lossless = lossless or (name == "ffv1" and not pix_fmt)
    if lossless and crf is not None:
        raise ValueError(f"crf: expected none for lossless video, got {crf}. Remove it.")
    formats = _formats(name, lossless=lossless, hdr=hdr, deep=deep)
    if kept:
        formats = _keeping(formats, kept, has_grey=name == "ffv1" and lossless)
    chosen = pix_fmt or formats[0]
    if chosen not in formats:
        raise ValueError(f"pix_fmt: expected one of {', '.join(formats)} for {name}, got {chosen!r}.")
    return Encoding(
        codec=name,
        encoder="libx264rgb" if chosen == "rgb24" else kind.encoder,
        pix_fmt=chosen,
        options={**kind.options, **(kind.exact if lossless else _quality(name, crf))},
        # Apple's players accept HEVC only with this tag.
        tag="hvc1" if name == "hevc" and container != "matroska" else "",
    )


def _formats(name: str, *, lossless: bool, hdr: bool, deep: bool) -> Sequence[str]:
    """Return the pixel formats that a codec can use here, the default first."""
    if lossless:
        if len(CODECS[name].lossless) > deep:
            return [CODECS[name].lossless[deep]]
        fitting = [key for key, kind in CODECS.items() if len(kind.lossless) > deep]
        bits = "frames of more than 8 bits" if deep else "frames"
        raise ValueError(f"lossless: expected one of the codecs {', '.join(fitting)} for {bits}, got {name!r}.")
    if not hdr:
        return CODECS[name].pix_fmts
    if CODECS[name].hdr:
        return [other for other in CODECS[name].pix_fmts if "10" in other]
    fitting = [key for key, kind in CODECS.items() if kind.hdr]
    raise ValueError(f"codec: expected one of {', '.join(fitting)} to keep HDR, got {name!r}. Or convert it to BT.709.")


def _keeping(formats: Sequence[str], form: PixelForm, *, has_grey: bool) -> Sequence[str]:
    """Return the pixel formats, starting with the format that is closest to ``form``."""
    if form.grey and has_grey:
        bits = min((bits for bits in _GREY if bits >= form.bits), default=max(_GREY))
        return [_GREY[bits], *formats]
    if form.bits > 8:
        return sorted(formats, key=lambda name: "10" not in name)
    return formats


def _default_codec(container: str, *, lossless: bool, hdr: bool, deep: bool) -> str:
    if lossless:
        fitting = [key for key, kind in CODECS.items() if container in kind.containers and len(kind.lossless) > deep]
        return "ffv1" if "ffv1" in fitting or not fitting else fitting[0]
    if hdr:
        return "av1" if container == "webm" else "hevc"
    return "vp9" if container == "webm" else "h264"


def _quality(name: str, crf: int | None) -> dict[str, str]:
    limits = CODECS[name].crf
    if limits is None:
        if crf is not None:
            raise ValueError(f"crf: expected none for {name}, which has no constant rate factor, got {crf}.")
        return {}
    default, highest = limits
    if crf is not None and not 0 <= crf <= highest:
        raise ValueError(f"crf: expected 0 (the best) to {highest} for {name}, got {crf}.")
    return {"crf": str(default if crf is None else crf)}


def check_available(encoding: Encoding) -> None:
    """Raise ValueError if this build of PyAV lacks an encoder."""
    try:
        av.codec.Codec(encoding.encoder, "w")
    except av.codec.codec.UnknownCodecError as error:
        raise ValueError(
            f"codec: {encoding.codec} needs the encoder {encoding.encoder}, which this build of PyAV lacks. "
            "Install PyAV's wheel with: pip install --force-reinstall av"
        ) from error
