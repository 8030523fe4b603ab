"""Write restored videos: test the plan, write independent segments, and join them."""

import errno
import tempfile
from dataclasses import replace
from fractions import Fraction
from pathlib import Path

import av.error
import numpy as np

from vsr.media.encoding.joining import assemble, join
from vsr.media.encoding.plan import Plan, draft_plan
from vsr.media.encoding.segments import write_segment
from vsr.media.encoding.tracks import kept_metadata
from vsr.media.opening import open_media, reason
from vsr.media.source import VideoSource

__all__ = ["Plan", "join", "plan_output", "write_segment"]

_SPOKEN = ("audio", "subtitle")
_TRIED = 100  # packets of other tracks that are written for the test


def plan_output(
    source: VideoSource,
    target: str | Path,
    *,
    scale: float = 1,
    size: tuple[int, int] | None = None,
    codec: str | None = None,
    crf: int | None = None,
    pix_fmt: str | None = None,
    lossless: bool = False,
    pixel_aspect: Fraction | None = None,
    keep_form: bool = False,
) -> Plan:
    """Decide how to write a video, and encode one frame as a test.

    Args:
        source: The video whose frames are restored; its other tracks are copied or converted.
        target: The new file: .mp4, .m4v, .mov, .mkv or .webm. Only its folder is created now.
        scale: Output size / input size.
        size: (width, height) instead of ``scale``.
        codec: h264, hevc, av1, vp9, prores or ffv1. None: h264; hevc if HDR is kept, or beyond level 5.2 of H.264;
            vp9 for .webm; ffv1 for lossless.
        crf: Lower is better quality and a larger file. None: visually lossless, 16 for h264.
        pix_fmt: ffmpeg's name. None: yuv420p, which all players support; 10 bits if HDR is kept.
        lossless: Preserve each value.
        pixel_aspect: Width / height of the new pixels; None: that of the source.
        keep_form: Without ``pix_fmt``, keep the bits of the source, and its grey, as far as the codec can.

    Returns:
        The plan; ``notes`` has a line for each thing that is converted or dropped.

    Raises:
        ValueError: The options conflict with each other or with the source, or the encoder rejects them.
        OSError: The folder is not writable.
    """
    target = Path(target)
    if pixel_aspect:
        source = source.but(pixel_aspect=pixel_aspect)
    size = size or (max(1, round(source.width * scale)), max(1, round(source.height * scale)))
    plan = draft_plan(
        source, target, size, codec=codec, crf=crf, pix_fmt=pix_fmt, lossless=lossless, keep_form=keep_form
    )
    target.parent.mkdir(parents=True, exist_ok=True)
    tempfile.TemporaryFile(dir=target.parent).close()  # raises if the folder is not writable
    with tempfile.TemporaryDirectory(prefix="vsr-") as folder:  # not beside the target, where a kill would leave it
        segment = Path(folder, "segment")
        whole = Path(folder, "whole")
        try:
            write_segment(plan, [np.zeros((plan.height, plan.width, 3), np.uint8)], 0, segment)
            assemble(plan, [segment], whole, tried=_TRIED)
        except av.error.FFmpegError as error:
            if isinstance(error, OSError) and error.errno != errno.EPERM:  # ffmpeg's -1 reads as EPERM
                raise
            raise ValueError(
                f"{target}: {plan.encoding.encoder} or the {plan.container} file rejects frames of {plan.width}x"
                f"{plan.height} with the tracks of {source.path}: {reason(error)}. Choose another codec or .mkv."
            ) from error
        notes = _missing(plan, whole)
    return replace(plan, notes=(*plan.notes, *notes))


def _missing(plan: Plan, path: Path) -> tuple[str, ...]:
    """Return a line for each kind of metadata that a file has lost."""
    with open_media(path) as container:
        found = {key.lower() for key in container.metadata}
        named = [stream.language not in (None, "und") for stream in container.streams if stream.type in _SPOKEN]
    notes = []
    lost = sorted(key for key in kept_metadata(plan.source.metadata) if key.lower() not in found)
    if lost:
        notes.append(f"metadata is dropped, which {plan.container} files do not support: {', '.join(lost)}")
    spoken = [transfer.track for transfer in plan.transfers if transfer.track.kind in _SPOKEN]
    if len(spoken) != len(named):  # MP4 leaves out a track of which the test had no packet
        return tuple(notes)
    for track, has_language in zip(spoken, named, strict=True):
        if not has_language and track.metadata.get("language", "und") != "und":
            notes.append(f"the language of {track} is dropped: {plan.container} files have no code for it")
    return tuple(notes)
