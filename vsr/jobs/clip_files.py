"""Restore one video, pipe or folder of frames: open it, cut the excerpt, choose the size, and open the output."""

import contextlib
import dataclasses
import logging
from fractions import Fraction
from pathlib import Path

import torch

from vsr.jobs.chain import AHEAD, Chain
from vsr.jobs.clips import Sink, restore_segments, segments_of
from vsr.jobs.default_weights import BUILT_IN
from vsr.jobs.excerpts import Clip, cut_excerpt, find_excerpt
from vsr.jobs.extras import Extras
from vsr.jobs.forecast import SAMPLE
from vsr.jobs.frame_files import FrameFolder, FrameSequence, sequence_names
from vsr.jobs.frame_video import FrameVideo
from vsr.jobs.inputs import COMPARED
from vsr.jobs.job import RestoreJob
from vsr.jobs.job_hash import JobHash
from vsr.jobs.mixing import bicubic_share
from vsr.jobs.names import is_pattern, is_pipe
from vsr.jobs.options import RATE as RATE
from vsr.jobs.options import FileOptions
from vsr.jobs.origins import file_id
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.pipes import PipeSink, opened_pipe
from vsr.jobs.sizes import Size
from vsr.jobs.video import DamagedSegmentError, Segments, remove_joined_parts
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.encoding.pipes import PipeSource, Y4mWriter
from vsr.media.encoding.writer import plan_output
from vsr.media.photo_files import check_room
from vsr.media.source import VideoSource
from vsr.processes import dist
from vsr.reports.comparison import page_of_clips
from vsr.reports.side_by_side import compare_frames
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text
from vsr.weights.suggestion import better_weights, compression_of

log = logging.getLogger(__name__)

SLOW_WEIGHTS = "basicvsr_reds4"  # on compressed video the built-in weights gain as much; see docs/builtin-weights.md


def restore_source(job: RestoreJob, source: Path, target: Path, results: ResultFolder, *, wait: bool = True) -> bool:
    """Restore a video, a pipe or a folder of frames to a video, a pipe or pictures.

    Args:
        results: The target's folder, with the job's ``clip_hash``.

    Returns:
        Whether the result is complete. Without ``wait``, other processes may still work on it.
    """
    options = job.options
    to_video = target.suffix.lower() in CONTAINERS and not target.is_dir() and not is_pipe(target)
    to_pictures = not to_video and not is_pipe(target)
    is_complete = to_video and _is_restored(source, target, results)
    if is_complete and not options.compare:
        return True

    with contextlib.ExitStack() as pipes:
        whole = open_clip(source, options, as_video=not to_pictures, pipes=pipes)
        clip = cut_excerpt(whole, options)
        if not is_complete:
            chain = chain_for(job, source)
            size = result_size(clip, chain, options, step=1 if to_pictures else 2)
            _check_memory(clip, options.size, *size)
            sink: Sink
            if to_pictures:
                sink = _picture_sink(options, clip, target, _picture_hash(job, whole), size, wait)
            elif to_video:
                sink = _video_sink(job, clip, target, results, size, wait)
            else:
                sink = _pipe_sink(job, clip, target, size, pipes)
            job.begin()
            try:
                is_complete = restore_segments(chain, clip, sink, size, quicker=_quicker_weights(job, source))
            except DamagedSegmentError as error:
                log.warning("%s; restoring these frames again", error)
                is_complete = restore_segments(chain, clip, sink, size)

    if is_complete and options.compare and dist.is_main():
        _compare(clip, target, options)
    return is_complete


def _is_restored(source: Path, target: Path, results: ResultFolder) -> bool:
    """Return whether a video is there as the job would write it; if not, raise ValueError if it may not be written."""
    if results.has(target.name, [source]):
        log.info("%s was already restored in the same way; delete it to restore it again", target)
        if not results.job_hash.is_excerpt:
            remove_joined_parts(target, results.origin(source))
        return True
    results.check([target.name], [source])
    if results.is_outdated(target.name, [source]):
        log.warning("%s: replacing the result of an earlier content of %s", target, source)
    return False


def open_clip(source: Path, options: FileOptions, *, as_video: bool, pipes: contextlib.ExitStack | None = None) -> Clip:
    """Open a video, a pipe, or a folder of frames, which has a frame rate if it is opened ``as_video``.

    Args:
        pipes: Closes a pipe; required for one.
    """
    if is_pipe(source):
        assert pipes is not None
        stream = pipes.enter_context(opened_pipe(source, "rb"))
        name = "standard input" if str(source) == "-" else str(source)
        return PipeSource(stream, name, hdr=options.hdr, deinterlace=options.deinterlace).but(path=source)
    if not source.is_dir():
        return VideoSource(source, hdr=options.hdr, deinterlace=options.deinterlace)
    if as_video:
        return FrameVideo(source, options.rate)
    return FrameFolder(source)


def chain_for(job: RestoreJob, source: Path) -> Chain:
    """Return the networks of a job as they run on this source, and warn if other weights suit it better."""
    weights = job.options.weights
    if weights and len(job.networks) == 1 and source.is_file():
        advice = better_weights(source, weights)
        if advice:
            log.warning("%s", advice)
    share = 0 if job.settings.exact else bicubic_share(source, job.networks[0].network)
    return Chain(job.networks, job.settings, bicubic_share=share)


def _quicker_weights(job: RestoreJob, source: Path) -> str:
    """Return the advice for a long job, if the built-in weights would do as well."""
    is_slow = str(job.options.weights) == SLOW_WEIGHTS and len(job.networks) == 1
    if not is_slow or not source.is_file() or compression_of(source) is None:
        return ""
    return (
        f"on compressed video like this, --weights {BUILT_IN} comes about as close to the original, and takes about a "
        f"tenth of the time on a CPU. Compare them: --preview --weights {BUILT_IN} --weights {SLOW_WEIGHTS}"
    )


def result_size(clip: Clip, chain: Chain, options: FileOptions, *, step: int) -> tuple[int, int]:
    """Return the height and width of the restored frames; see ``Size.of_result``."""
    size = options.size
    aspect = Fraction(1) if isinstance(clip, FrameFolder) else clip.pixel_aspect
    scale = chain.scale if size == Size() else 1  # finding the scale may take a test run
    height, width = size.of_result(clip.height, clip.width, scale, pixel_aspect=aspect, step=step)
    if size.height and size.width and (height, width) != (size.height, size.width):
        log.info("the picture keeps its shape: %dx%d fits into %dx%d", width, height, size.width, size.height)
    return height, width


def _check_memory(clip: Clip, size: Size, height: int, width: int) -> None:
    """Raise ValueError if the least that writing needs is too much: the system would kill the process."""
    waiting_frames = min(clip.frames, max(AHEAD, SAMPLE))
    need = 3 * height * width * (torch.float32.itemsize + waiting_frames)
    free = free_memory(torch.device("cpu"))
    if need > free:
        raise ValueError(
            f"{clip.path}: expected memory for frames of {width}x{height}, at least {size_text(need)}, got "
            f"{size_text(free)}. {size.smaller_advice()}."
        )


def _video_sink(
    job: RestoreJob, clip: Clip, target: Path, results: ResultFolder, size: tuple[int, int], wait: bool
) -> Sink:
    assert isinstance(clip, VideoSource)
    results.create()
    plan = plan_output(clip, target, **job.options.encoding(*size))
    for note in plan.notes:
        log.info("%s: %s", target, note)
    segments = Segments(plan, results.job_hash, results=results, wait=wait)
    # Clip networks and deinterlacing gave other frames in the versions that named the folder by dates.
    same_frames = job.networks[0].spec.temporal != "clip" and not (clip.interlaced or clip.treatment)
    segments.take_over(named_by_dates=same_frames)
    segments.report_others()
    return segments


def _pipe_sink(job: RestoreJob, clip: Clip, target: Path, size: tuple[int, int], pipes: contextlib.ExitStack) -> Sink:
    assert isinstance(clip, VideoSource)
    writer = Y4mWriter(clip, pipes.enter_context(opened_pipe(target, "wb")), **job.options.encoding(*size))
    for note in writer.plan.notes:
        log.info("%s: %s", target, note)
    return PipeSink(target, writer, exact=job.settings.exact)


def _picture_hash(job: RestoreJob, whole: Clip) -> JobHash:
    if find_excerpt(whole, job.options).begin is None:
        return job.clip_hash
    return dataclasses.replace(job.clip_hash, earlier=frozenset())  # earlier versions began one frame later


def _picture_sink(
    options: FileOptions, clip: Clip, target: Path, job_hash: JobHash, size: tuple[int, int], wait: bool
) -> Sink:
    pictures = FrameSequence(target, clip, job_hash, quality=options.quality, overwrite=options.overwrite, wait=wait)
    check_room(pictures.names[0], *size)
    in_place = isinstance(clip, FrameFolder) and file_id(target) == file_id(clip.path)
    is_resized = size != (clip.height, clip.width)
    if in_place and is_resized and len(segments_of(clip.frames)) > 1 and not pictures.has(range(clip.frames)):
        raise ValueError(f"{target}: expected another folder than the input, whose frames later segments still need.")
    return pictures


def _compare(clip: Clip, target: Path, options: FileOptions) -> None:
    restored: Clip
    if target.is_file():
        restored = VideoSource(target, deinterlace="off")
    else:
        known = clip.names if isinstance(clip, FrameFolder) else None
        restored = FrameFolder(*sequence_names(target, known, clip.frames), limit=False)
    named = target.with_name(clip.path.name) if is_pattern(target) else target
    place = Extras(named, COMPARED, [clip.path], options.overwrite)
    log.info("comparison: %s", place.write_page(page_of_clips(clip.path.name, clip, restored)))
    if isinstance(clip, VideoSource):
        frames = compare_frames(clip.read(), restored.read())
        log.info("comparison: %s", place.write_video(clip, frames, options.size.pixel_aspect))
