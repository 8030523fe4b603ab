"""Restore one video, pipe or folder of frames: open it, cut the excerpt, choose the size, and open the output."""

import contextlib
import dataclasses
import itertools
import logging
from collections.abc import Container
from fractions import Fraction
from pathlib import Path
from typing import Any, BinaryIO

import torch

from vsr.inference import Settings, describe_network
from vsr.jobs.array_clips import ArrayClip, ArraySegments
from vsr.jobs.chain import AHEAD, Chain, SomeFrames, VideoRange
from vsr.jobs.clips import Sink, restore_segments
from vsr.jobs.comparison import page_of_clips
from vsr.jobs.excerpts import Clip, cut_excerpt, find_excerpt
from vsr.jobs.extra_inputs import check_count
from vsr.jobs.extras import Extras
from vsr.jobs.feed import Feed
from vsr.jobs.file_values import check_units
from vsr.jobs.forecast import SAMPLE
from vsr.jobs.found import COMPARED, Found, is_array_result
from vsr.jobs.frame_files import FrameFolder, FrameSequence, FrameVideo, check_opaque, sequence_names
from vsr.jobs.job import RestoreJob
from vsr.jobs.mixing import bicubic_share, mark_of_segments
from vsr.jobs.names import is_pattern, is_pipe
from vsr.jobs.options import FileOptions
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.picture_files import LOST_PLACE, PictureFiles
from vsr.jobs.pipes import PipeSink, opened_pipe
from vsr.jobs.predicted_clip import PredictedClip
from vsr.jobs.side_by_side import side_by_side
from vsr.jobs.sizes import Size
from vsr.jobs.suggestion import better_weights
from vsr.jobs.video import DamagedSegmentError, Segments, remove_joined_parts
from vsr.jobs.work_folder import has_segments
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.array_settings import SAMPLED
from vsr.media.arrays import check_one_channel, to_unit_range
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.encoding.pipes import PipeSource, Y4mWriter
from vsr.media.encoding.writer import plan_output
from vsr.media.photo_files import check_room
from vsr.media.source import VideoSource
from vsr.media.tiff_marks import TIFF_SUFFIXES
from vsr.processes import dist
from vsr.utils.frame_indices import spread
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text
from vsr.weights.loaded_from import checkpoint_of

log = logging.getLogger(__name__)


def restore_source(
    job: RestoreJob, source: Path, target: Path, results: ResultFolder, among: Found, *, wait: bool
) -> bool:
    """Restore a video, a pipe, an array or a folder of frames to a video, a pipe, an array or pictures.

    Args:
        results: The target's folder, with the job's ``clip_hash``.
        among: All inputs of the job.

    Returns:
        Whether the result is complete. Without ``wait``, other processes may still work on it.
    """
    options = job.options
    to_video = target.suffix.lower() in CONTAINERS and not target.is_dir() and not is_pipe(target)
    to_array = is_array_result(source, target)
    has_rate = to_video or is_pipe(target)
    is_complete = (to_video or to_array) and _is_restored(source, target, results)
    if is_complete and not options.compare:
        return True

    with contextlib.ExitStack() as pipes:
        whole = open_clip(source, options, job.files, as_video=has_rate and not job.predictor, pipes=pipes)
        clip = cut_excerpt(whole, options)
        if not is_complete:
            feed = feed_of(job, whole, among).starting_at(find_excerpt(whole, options).first)
            if job.predictor:
                clip, chain = _prediction(job, clip, feed, as_video=has_rate)
            else:
                chain = chain_for(job, clip, feed)
            keeps_alpha = isinstance(clip, FrameFolder) and not to_array
            if not keeps_alpha and not (has_rate and options.pix_fmt):
                check_opaque(clip, target, to_video=has_rate)
            size = result_size(clip, chain, options, step=2 if has_rate else 1)
            _check_memory(clip, options.size, *size)
            # Arrays keep all bands that the networks return.
            stays_grey = chain.takes_grey and clip.grey and not feed.bands
            encoding = options.encoding(*size) | {"keep_form": chain.takes_grey}
            sink: Sink
            if to_array:
                sink = ArraySegments(clip, target, job.files, results, wait=wait, grey=stays_grey)
            elif not has_rate:
                sink = FrameSequence(job, clip, target, results.inputs, wait=wait, grey=stays_grey)
                check_room(sink.names[0], *size)
            elif to_video:
                if _is_measured_video(job, clip):
                    encoding = _exact_encoding(clip, target, encoding)
                mark = mark_of_segments(job.networks[0].network, chain.bicubic_share)
                sink = _video_sink(clip, target, results, encoding, wait=wait, mark=mark)
            else:
                sink = _pipe_sink(job, clip, target, pipes.enter_context(opened_pipe(target, "wb")), encoding)
            _warn_of_lost_place(clip, target, keeps_formats=not (has_rate or to_array or is_pattern(target)))
            try:
                is_complete = restore_segments(chain, clip, sink, size)
            except DamagedSegmentError as error:
                log.info("%s; restoring these frames again", error)
                is_complete = restore_segments(chain, clip, sink, size)

    if is_complete and options.compare and dist.is_main():
        _compare(job, clip, target, results.inputs)
    return is_complete


def _prediction(job: RestoreJob, past: Clip, feed: Feed, *, as_video: bool) -> tuple[Clip, Chain]:
    """Return the frames that follow a clip, and the networks of --then, which restore them."""
    assert job.predictor is not None
    future = PredictedClip(past, job.predictor, dataclasses.replace(feed, extras=feed.extras_of(job.networks[0])))
    numbers = {name: extra for name, extra in feed.extras.items() if name in job.extras.numbers}
    further = job.networks[1:] or [describe_network(torch.nn.Identity())]
    settings = job.settings if job.networks[1:] else Settings(device="cpu")
    chain = Chain(further, settings, feed=Feed((future.height, future.width), feed.bands, numbers))
    if not as_video:
        return future, chain
    rate = float(past.rate) if isinstance(past, VideoSource) else job.options.rate
    return FrameVideo(future, rate / job.predictor.interval), chain


def _warn_of_lost_place(clip: Clip, target: Path, *, keeps_formats: bool) -> None:
    frames = clip.folder if isinstance(clip, FrameVideo) else clip
    if keeps_formats or target.suffix.lower() in TIFF_SUFFIXES or not isinstance(frames, FrameFolder):
        return
    if (marks := frames.marks(0)) and marks.geo:
        log.warning(LOST_PLACE, clip.path)


def _is_restored(source: Path, target: Path, results: ResultFolder) -> bool:
    """Return whether a video is there as the job would write it; if not, raise ValueError if it may not be written."""
    if results.has(target.name, [source]):
        log.info("%s was already restored in the same way; delete it to restore it again", target)
        if not results.job_hash.is_excerpt:
            remove_joined_parts(target, source, results)
        return True
    results.check([target.name], [source])
    if results.is_outdated(target.name, [source]):
        log.info("%s: replacing the result of an earlier content of %s", target, source)
    return False


def open_clip(
    source: Path,
    options: FileOptions,
    files: PictureFiles,
    *,
    as_video: bool,
    pipes: contextlib.ExitStack | None = None,
) -> Clip:
    """Open a video, a pipe, or an array or a folder of frames, which has a frame rate if it is opened ``as_video``.

    Args:
        files: Reads frames that are no video.
        pipes: Closes a pipe; required for one.
    """
    if is_pipe(source):
        assert pipes is not None
        stream = pipes.enter_context(opened_pipe(source, "rb"))
        name = "standard input" if str(source) == "-" else str(source)
        return PipeSource(stream, name, hdr=options.hdr, deinterlace=options.deinterlace).but(path=source)
    if not source.is_dir() and not files.is_clip(source):
        return VideoSource(source, hdr=options.hdr, deinterlace=options.deinterlace)
    frames = FrameFolder(source, files=files) if source.is_dir() else ArrayClip(source, files)
    return FrameVideo(frames, options.rate) if as_video else frames


def feed_of(job: RestoreJob, whole: Clip, among: Found) -> Feed:
    """Return the bands and the extra inputs of a whole clip; raise ValueError if they do not fit."""
    frames = whole.folder if isinstance(whole, FrameVideo) else whole
    array = frames.array if isinstance(frames, FrameFolder) else None
    bands = job.bands_for(whole.path, array.bands if array else None)
    names = frames.names if isinstance(frames, FrameFolder) and whole.path.is_dir() else None
    _check_meaning(job, frames)
    values = job.extras.values(whole.path, among.root, names, alone=len(among) == 1)
    if not isinstance(whole, PipeSource):
        check_count(values, whole.frames, whole.path)
    size = whole.height, whole.width
    return job.extras.with_numbers(Feed(size, bands, job.extras.of_files(values, size)))


def _check_meaning(job: RestoreJob, clip: Clip) -> None:
    """Raise ValueError if the frames of a clip are several channels, or in other units than those of the training."""
    if isinstance(clip, FrameFolder) and job.leading_spec.temporal != "image":
        check_one_channel(clip.path, clip.names)
    networks = [each.network for each in job.networks]
    if isinstance(clip, FrameFolder) and clip.array:
        check_units(clip.sampled_values(SAMPLED), clip.path, job.options, networks, clip.array.dtype)
    elif _is_measured_video(job, clip) and not isinstance(clip, PipeSource):
        levels = [
            picture for number in spread(range(clip.frames), SAMPLED) for picture in clip.read(number, number + 1)
        ]
        pictures = (to_unit_range(picture, clip.path, job.files.arrays.input_rules) for picture in levels)
        check_units(pictures, clip.path, job.options, networks, levels[0].dtype if levels else None)


def chain_for(job: RestoreJob, clip: Clip, feed: Feed) -> Chain:
    """Return the networks of a job as they run on this clip, and warn if other weights suit it better."""
    source = clip.path
    weights = job.options.weights or checkpoint_of(job.networks[0].network)
    if source.suffix.lower() in ARRAY_SUFFIXES:
        return Chain(job.networks, job.settings, feed=feed)
    if _is_measured_video(job, clip):
        video_range = VideoRange(job.files.arrays, white=65535 if clip.bits > 8 else 255)
        return Chain(job.networks, job.settings, feed=feed, is_stored_grey=clip.grey, video_range=video_range)
    if weights and source.is_file():
        advice = better_weights(source, weights)
        if advice:
            log.warning("%s", advice)
    share = 0 if job.settings.exact else bicubic_share(source, job.networks[0].network)
    return Chain(job.networks, job.settings, bicubic_share=share, feed=feed, is_stored_grey=clip.grey)


def _is_measured_video(job: RestoreJob, clip: Clip) -> bool:
    """Return whether the range applies to a clip that is read as a video; files of frames get it from their reader."""
    return job.files.arrays.unbounded and not isinstance(clip, FrameFolder | FrameVideo)


def _exact_encoding(clip: Clip, target: Path, encoding: dict[str, Any]) -> dict[str, Any]:
    """Return the encoding of measured values, which may span a few levels: lossless, unless the user chose another."""
    if any(encoding[name] is not None for name in ("codec", "crf", "pix_fmt")):
        return encoding
    if target.suffix.lower() != ".mkv":
        raise ValueError(
            f"{target}: expected a name that ends in .mkv for the measured values of {clip.path}, which compression "
            "would change. Name one, or a pattern such as frames/%06d.png; or choose a compression with --crf."
        )
    return encoding | {"lossless": True, "keep_form": True}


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
    clip: Clip, target: Path, results: ResultFolder, encoding: dict[str, Any], *, wait: bool, mark: str
) -> Sink:
    assert isinstance(clip, VideoSource)
    results.create()

    def segments_with(codec: str | None) -> Segments:
        return Segments(plan_output(clip, target, **encoding | {"codec": codec}), results, wait=wait, mark=mark)

    segments = segments_with(encoding["codec"])
    has_chosen_hevc = encoding["codec"] is None and segments.plan.encoding.codec == "hevc" and not clip.hdr
    if has_chosen_hevc and segments.work.others() and has_segments((as_h264 := segments_with("h264")).folder):
        segments = as_h264  # as a job of 0.4.0 has begun
    if encoding["codec"] is None and encoding["crf"] is None and not encoding["lossless"]:
        codec = segments.plan.encoding.codec
        log.info("%s: is compressed with %s, which is lossy; --lossless keeps each value, best in .mkv", target, codec)
    for note in segments.plan.notes:
        log.info("%s: %s", target, note)
    segments.report_others()
    return segments


def _pipe_sink(job: RestoreJob, clip: Clip, target: Path, stream: BinaryIO, encoding: dict[str, Any]) -> Sink:
    assert isinstance(clip, VideoSource)
    writer = Y4mWriter(clip, stream, **encoding)
    for note in writer.plan.notes:
        log.info("%s: %s", target, note)
    return PipeSink(target, writer, exact=job.settings.exact)


def _open_result(job: RestoreJob, clip: Clip, target: Path) -> Clip:
    like = clip.array if isinstance(clip, FrameFolder) else None
    if is_array_result(clip.path, target):
        return ArrayClip(target, job.files.of_results(target, like))
    if target.is_file():
        return VideoSource(target, deinterlace="off")
    folder, names = sequence_names(job, clip, target)
    return FrameFolder(folder, names, limit=False, files=job.files.of_results(names[0], like))


def _shown(clip: Clip, files: PictureFiles) -> SomeFrames:
    """Return three bands of each frame."""
    return SomeFrames(clip.frames, lambda first, stop: map(files.shown, clip.read(first, stop)))


def _compare(job: RestoreJob, clip: Clip, target: Path, inputs: Container[object]) -> None:
    options = job.options
    before, after = _shown(clip, job.files), _shown(_open_result(job, clip, target), job.files)
    named = target.with_name(clip.path.name) if is_pattern(target) else target
    place = Extras(named, COMPARED, [job.clip_hash], clip.path, inputs=inputs, overwrite=options.overwrite)
    log.info("comparison: %s", place.write_page(page_of_clips(clip.path.name, before, after)))
    if isinstance(clip, VideoSource):
        pairs = zip(before.read(0, before.frames), after.read(0, after.frames), strict=True)
        frames = itertools.starmap(side_by_side, pairs)
        log.info("comparison: %s", place.write_video(clip, frames, options.size.pixel_aspect))
