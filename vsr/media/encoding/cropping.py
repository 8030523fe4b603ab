"""Set cropping in a container, for codecs that can only store even sizes."""

import io

import av
from av.container import InputContainer

# Matroska names of codecs whose encoders only accept even sizes, or corrupt the last column.
EVEN_CODECS = {"h264": "V_MPEG4/ISO/AVC", "hevc": "V_MPEGH/ISO/HEVC", "prores": "V_PRORES"}


def cropped_template(codec: str, width: int, height: int, right: int, bottom: int) -> InputContainer:
    """Return a file whose video stream is a template for a cropped one.

    PyAV cannot set the cropping of a stream, but copies it from a template: here from a Matroska file without frames.

    Args:
        codec: A key of ``EVEN_CODECS``.
        width, height: Of the stored frames.
        right, bottom: Number of hidden pixels.
    """
    sizes = {"b0": width, "ba": height, "54dd": right, "54aa": bottom}
    picture = b"".join(_element(name, value.to_bytes(4, "big")) for name, value in sizes.items())
    number = _element("d7", b"\1") + _element("73c5", b"\1") + _element("83", b"\1")  # track 1, type video
    track = _element("ae", number + _element("86", EVEN_CODECS[codec].encode()) + _element("e0", picture))
    info = _element("1549a966", _element("2ad7b1", (1_000_000).to_bytes(4, "big")))  # times in milliseconds
    empty = _element("1f43b675", _element("e7", b"\0"))
    head = _element("1a45dfa3", _element("4282", b"matroska") + _element("4287", b"\4") + _element("4285", b"\2"))
    return av.open(io.BytesIO(head + _element("18538067", info + _element("1654ae6b", track) + empty)), "r")


def _element(name: str, data: bytes) -> bytes:
    """Return a Matroska element: its ID, its length in 8 bytes, its data."""
    return bytes.fromhex(name) + (len(data) | 1 << 56).to_bytes(8, "big") + data
