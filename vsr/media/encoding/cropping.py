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
        width, height: The size of the stored frames.
        right, bottom: Number of hidden pixels.
    """
    sizes = {"b0": width, "ba": height, "54dd": right, "54aa": bottom}
    picture = b"".join(element(name, value.to_bytes(4, "big")) for name, value in sizes.items())
    number = element("d7", b"\1") + element("73c5", b"\1") + element("83", b"\1")  # track 1, type video
    track = element("ae", number + element("86", EVEN_CODECS[codec].encode()) + element("e0", picture))
    info = element("1549a966", element("2ad7b1", (1_000_000).to_bytes(4, "big")))  # times in milliseconds
    empty = element("1f43b675", element("e7", b"\0"))
    head = element("1a45dfa3", element("4282", b"matroska") + element("4287", b"\4") + element("4285", b"\2"))
    return av.open(io.BytesIO(head + element("18538067", info + element("1654ae6b", track) + empty)), "r")


def element(name: str, data: bytes) -> bytes:
    """Return a Matroska element: its ID, its length in 8 bytes, its data."""
    return bytes.fromhex(name) + (len(data) | 1 << 56).to_bytes(8, "big") + data
