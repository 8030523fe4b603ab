"""Restore one video or folder of frames, or an excerpt of it, to a video or to pictures."""

import bisect
import logging
import math
from collections.abc import Mapping, Sequence
from fractions import Fraction
from pathlib import Path
from typing import Any

from vsr.inference import AnyNetwork
from vsr.jobs.chain import scale_of
from vsr.jobs.clips import restore_clip, segments_of
from vsr.jobs.extras import Extras
from vsr.jobs.frame_files import FrameFolder, FrameSequence, sequence_names
from vsr.jobs.frame_video import FrameVideo
from vsr.jobs.inputs import COMPARED
from vsr.jobs.mixing import mixed_for
from vsr.jobs.names import is_pattern
from vsr.jobs.options import FileOptions, encoding_of, is_excerpt
from vsr.jobs.origins import file_id
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.sizes import Size
from vsr.jobs.video import VideoJob, remove_joined_parts
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import QUALITY
from vsr.media.source import VideoSource
from vsr.processes import dist
from vsr.reports.comparison import page_of_clips
from vsr.reports.side_by_side import compare_frames
from vsr.weights.suggestion import better_weights

log = logging.getLogger(__name__)

RATE = 25.0  # frames a second of a video that is made of pictures
_EARLY = Fraction(1, 2000)  # seconds by which a frame may precede a typed time, which is rounded


def restore_clip_file(
    network: AnyNetwork,
    source: Path,
    target: Path,
    made_by: str,
    how: Mapping[str, Any],
    options: FileOptions,
    *,
    wait: bool = True,
    results: ResultFolder | None = None,
) -> bool:
    """Restore a video or a folder of frames to a video, or to pictures if the target is not a video.

    Args:
        results: The target's folder, if several videos share it.

    Returns:
        Whether the result is complete. Without ``wait``, other processes may still work on it.
    """
    is_video = target.suffix.lower() in CONTAINERS and not target.is_dir()
    results = results or ResultFolder(target.parent, made_by, overwrite=options.get("overwrite", False))
    done = is_video and results.has(target.name, [source])
    if done:
        log.info("%s was already restored in the same way; delete it to restore it again", target)
        if not results.is_excerpt:
            remove_joined_parts(target, results.origin(source))
        if not options.get("compare"):
            return True
    elif is_video:
        results.check([target.name], [source])
        if results.is_outdated(target.name, [source]):
            log.warning("%s: replacing the result of an earlier content of %s", target, source)
        results.create()
    clip = excerpt(open_clip(source, options, as_video=is_video), options)
    network = network if done or how.get("exact") else mixed_for(source, network)
    how = {**how, "then": options.get("then", ())}
    size = result_size(clip, [network, *how["then"]], options, step=2 if is_video else 1)
    if not is_video:
        done = _to_pictures(network, clip, target, made_by, size, how, options, wait=wait)
    elif isinstance(clip, VideoSource) and not done:
        encoding = encoding_of(options, size)
        done = VideoJob(
            network, clip, target, made_by=made_by, encoding=encoding, results=results, wait=wait, **how
        ).run()
    if done and options.get("compare") and dist.is_main():
        _compare(clip, target, options)
    return done


def open_clip(source: Path, options: FileOptions, *, as_video: bool) -> VideoSource | FrameFolder:
    """Open a video, or a folder of frames, which has a frame rate if it is opened ``as_video``."""
    if source.is_dir():
        return FrameVideo(source, options.get("fps") or RATE) if as_video else FrameFolder(source)
    video = VideoSource(source, hdr=options.get("hdr", "bt709"), deinterlace=options.get("deinterlace", "auto"))
    if not options.get("then") and (advice := "weights" in options and better_weights(source, options["weights"])):
        log.warning("%s", advice)
    return video


def excerpt(clip: VideoSource | FrameFolder, options: FileOptions) -> VideoSource | FrameFolder:
    """Return the frames of a clip that appear from ``start`` on, for ``duration`` seconds.

    Raises:
        ValueError: There are none.
    """
    if not is_excerpt(options):
        return clip
    times: Sequence[int]
    if isinstance(clip, FrameFolder):
        times, unit, zero = range(clip.frames), 1 / Fraction(options.get("fps") or RATE), Fraction(0)
    else:
        times, unit, zero = clip.times, clip.time_base, clip.start
    start, duration = options.get("start") or 0, options.get("duration")
    first, stop = (
        bisect.bisect_left(times, (zero + Fraction(at) - _EARLY) / unit) for at in (start, start + (duration or 0))
    )
    stop = stop if duration else len(times)
    if first == stop:
        raise ValueError(
            f"{clip.path}: expected frames from --start {start:g} on{' within --duration' if duration else ''}, got "
            f"none: the last one is at {float(times[-1] * unit - zero):.2f} s."
        )
    log.info("%s: taking frames %d to %d of %d", clip.path, first + 1, stop, len(times))
    return clip.cut(first, stop)


def result_size(
    clip: VideoSource | FrameFolder, networks: Sequence[AnyNetwork], options: FileOptions, *, step: int
) -> tuple[int, int]:
    """Return the height and width of the restored frames; see ``Size.of_result``."""
    size, aspect = Size.of(options), Fraction(1) if isinstance(clip, FrameFolder) else clip.pixel_aspect
    scale = math.prod(map(scale_of, networks)) if size == Size() else 1
    height, width = size.of_result(clip.height, clip.width, scale, pixel_aspect=aspect, step=step)
    if size.height and size.width and (height, width) != (size.height, size.width):
        log.info("the picture keeps its shape: %dx%d fits into %dx%d", width, height, size.width, size.height)
    return height, width


def _to_pictures(
    network: AnyNetwork,
    clip: VideoSource | FrameFolder,
    target: Path,
    made_by: str,
    size: tuple[int, int],
    how: Mapping[str, Any],
    options: FileOptions,
    *,
    wait: bool,
) -> bool:
    pictures = FrameSequence(
        target, clip, made_by, quality=options.get("quality", QUALITY), overwrite=options.get("overwrite", False),
        wait=wait,
    )  # fmt: skip
    resized = size != (clip.height, clip.width) and not pictures.has(range(clip.frames))
    if resized and len(segments_of(clip.frames)) > 1 and file_id(target) == file_id(clip.path):
        raise ValueError(f"{target}: expected another folder than the input, whose frames later segments still need.")
    how = {**how, "exact": pictures.work.path / "features" if how.get("exact") else None}
    bits = pictures.bits if clip.bits > 8 else 8
    restore_clip(network, clip, pictures, name=str(target), bits=bits, size=size, space=pictures.space, **how)
    return pictures.exists(range(clip.frames))


def _compare(clip: VideoSource | FrameFolder, target: Path, options: FileOptions) -> None:
    restored: VideoSource | FrameFolder
    if target.is_file():
        restored = VideoSource(target, deinterlace="off")
    else:
        known = clip.names if isinstance(clip, FrameFolder) else None
        restored = FrameFolder(*sequence_names(target, known, clip.frames), limit=False)
    named = target.with_name(clip.path.name) if is_pattern(target) else target
    place = Extras(named, COMPARED, [clip.path], options.get("overwrite", False))
    log.info("comparison: %s", place.write_page(page_of_clips(clip.path.name, clip, restored)))
    if isinstance(clip, VideoSource):
        frames = compare_frames(clip.read(), restored.read())
        log.info("comparison: %s", place.write_video(clip, frames, Size.of(options).pixel_aspect))
