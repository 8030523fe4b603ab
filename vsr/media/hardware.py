"""Choose a hardware decoder for videos, if $VSR_HWACCEL asks for one."""

import functools
import logging
import os

import av
import av.error
from av.codec.hwaccel import HWAccel, hwdevices_available

log = logging.getLogger(__name__)

VARIABLE = "VSR_HWACCEL"
EXACT_CODECS = ("h264", "hevc", "vp9")  # their standards define each bit of a frame, so all decoders agree


def hardware_decoder() -> HWAccel | None:
    """Return the decoder that $VSR_HWACCEL names; None if it is not set, or, with one warning, not available.

    The value is 'auto', or a device type of ffmpeg with an optional device: 'cuda', 'cuda:1', 'videotoolbox'.
    """
    asked = os.environ.get(VARIABLE)
    return _find(asked) if asked else None


@functools.cache
def _find(asked: str) -> HWAccel | None:
    name, _, device = asked.partition(":")
    for kind in hwdevices_available() if name == "auto" else [name]:
        own_gpu = os.environ.get("LOCAL_RANK") if kind == "cuda" else None
        try:
            decoder = HWAccel(kind, device=device or own_gpu, allow_software_fallback=False)
            decoder.create(av.Codec("h264"))  # opens the device
        except (ValueError, NotImplementedError, av.error.FFmpegError) as error:
            log.debug("%s: %s", kind, error)
        else:
            log.info("decoding videos with %s", kind)
            return decoder
    log.info(
        "%s=%s: found no such decoder on this machine (PyAV supports %s); decoding videos on the CPU",
        VARIABLE, asked, ", ".join(hwdevices_available()) or "none",
    )  # fmt: skip
    return None
