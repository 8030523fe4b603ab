"""Run a job of ``vsr restore``, from the inputs to the written files.

``cli/restore.py`` and ``vsr.restore`` load the networks, put them with the options into a ``RestoreJob``, and call
``run_job``. Read on from there:

1. ``run_job`` finds the inputs and names their results. It hands photos and stereo pairs to ``photos/files.py``.
2. ``restore_clip`` opens one video, folder of frames, array or pipe, and then its output.
3. ``restore_segments`` passes the frames through the networks into that output, 120 frames at a time. A job that was
   stopped skips the segments that it has written, and several processes share the rest.
4. ``Chain.pictures`` in ``chain.py`` gives the frames to ``inference/runner.py``, which calls the network.

The checks of the options follow at the end.
"""

import contextlib
import dataclasses
import logging
from collections import deque
from collections.abc import Generator, Mapping
from functools import partial
from pathlib import Path

from vsr.jobs.chain import AHEAD, Chain, Frames
from vsr.jobs.clip_inputs import chain_for, cut_excerpt, feed_of, find_excerpt, open_clip, prediction_of
from vsr.jobs.clip_outputs import ClipOutput, result_size, write_comparison
from vsr.jobs.comparison import ComparisonFiles, page_of_photos
from vsr.jobs.forecast import Forecast
from vsr.jobs.inputs import COMPARED, Found, Inputs
from vsr.jobs.job import FATAL, Outcome, RestoreJob
from vsr.jobs.names import frame_names, is_pattern, is_pipe, listed
from vsr.jobs.options import FileOptions
from vsr.jobs.output_folder import InputFiles, ResultFolder, file_ids
from vsr.jobs.photos.files import restore_photo_files
from vsr.jobs.predicting import OF_PREDICTION
from vsr.jobs.videos.mixing import shares_of
from vsr.jobs.videos.segments import PipeBuffer, Sink, segments_of
from vsr.jobs.videos.video_files import DamagedSegmentError
from vsr.media.array_files import ARRAY_SUFFIXES, NPY
from vsr.media.array_settings import range_text
from vsr.media.arrays import counting_clipped
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.encoding.pipes import PipeSource
from vsr.media.photo_files import FORMATS, format_of
from vsr.ops import library
from vsr.processes import dist
from vsr.utils.background import handing_over
from vsr.utils.files import file_id
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)


@counting_clipped()
def run_job(job: RestoreJob, inputs: Inputs) -> Outcome:
    """Restore all inputs. The same job continues after a stop, and several processes share the work.

    Return the restored sources, and the failed sources with their errors. If there is only one source, raise its error.
    """
    if inputs.has_pipe:
        _check_for_pipe(job, inputs)
    if job.predictor:
        _check_for_prediction(job, inputs)
    found = inputs.find(job.leading_spec, job.files)
    found.skip(job.extras.paths.values(), "it is an extra input")
    found.report()
    library.announce_parts(len(found))
    target = inputs.target(found)
    report_unused_options(job, found, target)
    job.options.log_other_ranges([each.network for each in job.networks])
    _log_unused_range(job, found)

    results = {source: found.result(source, target) for source in (*found.videos, *found.clips)}
    refuse_clips_in_place(results)
    read = InputFiles([*found.files(), *found.clips, *job.extras.files])
    overwrite = job.options.overwrite

    outcome = Outcome()
    if found.photos:
        outcome = restore_photo_files(job, found.photos, target, root=found.root, inputs=read)
        if job.options.compare and outcome.finished and dist.is_main():
            place = ComparisonFiles(target, COMPARED, [job.photo_hash], found.root, inputs=read, overwrite=overwrite)
            log.info("comparison: %s", place.write_page(page_of_photos(outcome.finished, job.files.shown_pair)))

    folders: dict[Path, ResultFolder] = {}
    # If other processes still work on a clip, it goes to the end of the queue. This process waits for it only then.
    queue = deque((source, result, len(results) == 1) for source, result in results.items())
    while queue:
        source, result, wait = queue.popleft()
        if result.parent not in folders:
            folders[result.parent] = ResultFolder(result.parent, job.clip_hash, overwrite=overwrite, inputs=read)
        try:
            if restore_clip(job, source, result, folders[result.parent], found, wait=wait):
                outcome.finished.append((source, result))
            elif wait:
                raise ValueError(f"{result}: was moved or changed during the job. The same command restores it again.")
            else:
                queue.append((source, result, True))
        except (ValueError, RuntimeError, OSError) as error:
            if len(found) == 1 or (isinstance(error, OSError) and error.errno in FATAL):
                raise
            outcome.fail(source, error)
    return outcome


def restore_clip(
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
    output = ClipOutput(job, source, target, results)
    is_complete = output.is_restored()
    if is_complete and not options.compare:
        return True

    with contextlib.ExitStack() as pipes:
        whole = open_clip(source, options, job.files, as_video=output.has_rate and not job.predictor, pipes=pipes)
        clip = cut_excerpt(whole, options)
        if not is_complete:
            feed = feed_of(job, whole, among).starting_at(find_excerpt(whole, options).first)
            if job.predictor:
                clip, chain = prediction_of(job, clip, feed, as_video=output.has_rate)
            else:
                chain = chain_for(job, clip, feed)
            output.check_alpha(clip)
            size = result_size(clip, chain, options, step=2 if output.has_rate else 1)
            sink = output.open(clip, chain, size, pipes, wait=wait)
            try:
                is_complete = restore_segments(chain, clip, sink, size)
            except DamagedSegmentError as error:
                log.info("%s; restoring these frames again", error)
                is_complete = restore_segments(chain, clip, sink, size)

    if is_complete and options.compare and dist.is_main():
        write_comparison(job, clip, target, results.inputs)
    return is_complete


def restore_segments(chain: Chain, clip: Frames, sink: Sink, size: tuple[int, int]) -> bool:
    """Restore the segments of a clip that the sink assigns to this process; return whether the result is complete.

    Reading, restoring and writing run concurrently.

    Args:
        size: Height and width of the output.
    """
    source: Frames | PipeBuffer = clip
    with sink.running(), contextlib.ExitStack() as claims:
        if isinstance(clip, PipeSource):
            source = PipeBuffer(clip, chain.context)
            total = None
            done = []
            todo = source.segments()
        else:
            total = clip.frames
            done = list(filter(sink.has, segments_of(total)))
            todo = sink.free(segments_of(total))
        if isinstance(todo, Generator):  # an error's traceback would keep it alive, and its segment locked
            claims.callback(todo.close)
        frames_done = sum(map(len, done))
        progress = Progress(sink.name, total, unit="frame" if total == 1 else "frames", done=frames_done)
        forecast = Forecast(sink.name, lambda: chain.pace, total, frames_done, sink.space)
        progress.postpone()  # log the forecast first, unless frames are so slow that the log would stay silent

        for segment in todo:
            # All earlier segments are complete, or other processes work on them.
            progress.others(segment.start + sum(len(other) for other in done if other.start > segment.start))
            pictures = chain.pictures(
                source, segment, size, bits=sink.bits, features=sink.features, report=progress.step
            )
            with handing_over(partial(sink.write, segment), AHEAD, "writing") as write:
                for picture in pictures:
                    if not forecast.is_logged:
                        progress.postpone()
                    forecast.see(picture)
                    write(picture)
                forecast.log()  # now: once the segment is complete, another process may remove the work folder

        is_complete = sink.finish(segments_of(source.frames))
    if frames_done == total:
        log.info("%s: all frames were already restored in the same way", sink.name)
    elif is_complete:
        progress.others(source.frames)
        progress.end()
    return is_complete


def refuse_clips_in_place(results: Mapping[Path, Path]) -> None:
    """Raise ValueError if a result would replace a video or lie among a clip's frames. The keys are the sources."""
    sources = file_ids(source for source in results if not is_pipe(source))
    for result in results.values():
        place = result.parent if is_pattern(result) else result
        if file_id(place) in sources:
            kind = "folder" if place.is_dir() else "file"
            raise ValueError(
                f"{result}: expected another {kind} than the input. A clip is not restored in place, because a stopped "
                "job needs its original frames. Choose another output."
            )
        suffix = result.suffix.lower()
        is_beside_frames = suffix in ARRAY_SUFFIXES and file_id(result.parent) in sources
        if is_beside_frames and (suffix != NPY or frame_names(result.parent)[0].lower().endswith(NPY)):
            raise ValueError(f"{result}: expected a file outside the input, where it would be a frame. Choose another.")


def _is_recurrent(job: RestoreJob) -> bool:
    return any(network.spec.temporal == "clip" for network in job.networks)


def _check_for_pipe(job: RestoreJob, inputs: Inputs) -> None:
    """Raise ValueError if the job would share a pipe between processes, or read it twice."""
    if dist.world_size() > 1:
        raise ValueError("a pipe holds one video of one process, got several processes. Name files instead.")
    message = "{}: expected files, which can be read twice, got a pipe. Remove it, or name files."
    if job.options.compare:
        raise ValueError(message.format("--compare"))
    if job.settings.exact and _is_recurrent(job) and any(map(is_pipe, inputs.names)):
        raise ValueError(message.format("--exact"))


def _check_for_prediction(job: RestoreJob, inputs: Inputs) -> None:
    if any(map(is_pipe, inputs.names)):
        raise ValueError("input: expected a file for a network that predicts frames, got a pipe. Name a file.")
    if job.options.compare:
        raise ValueError(
            "--compare: expected a network that restores, got one that predicts frames, which have no input to compare "
            "with. Remove it; `vsr test` compares predictions with the true frames."
        )


def _has_values(job: RestoreJob, path: Path) -> bool:
    """Return whether a range applies to a file. Arrays are recognised by their suffix, without opening them."""
    return job.files.arrays.unbounded or path.suffix.lower() in ARRAY_SUFFIXES or job.files.takes_range(path)


def _log_unused_range(job: RestoreJob, found: Found) -> None:
    """Log the ordinary pictures and videos whose black and white are taken as the ends of the training range."""
    if FileOptions().array_settings([job.networks[0].network]).input_rules.range is None:
        return
    first_frames = [clip / name for clip in found.clips for name in frame_names(clip)[:1]]
    if others := [source for source in (*found.files(), *first_frames) if not _has_values(job, source)]:
        ends = range_text(job.files.arrays.input_rules.range)
        log.info("%s: black and white stand for the ends of the range %s", listed(others), ends)


def report_unused_options(job: RestoreJob, found: Found, target: Path) -> None:
    """Log the options that affect no result of a job."""
    clip_results = [found.result(source, target) for source in (*found.videos, *found.clips)]
    writes_video = any(is_pipe(result) or result.suffix.lower() in CONTAINERS for result in clip_results)
    pictures = [target] if target.suffix.lower() in FORMATS else found.files()
    writes_lossy = any(path.suffix.lower() in FORMATS and format_of(path).name in ("JPEG", "WEBP") for path in pictures)
    keeps_frame_formats = bool(found.clips) and not writes_video and target.suffix.lower() not in FORMATS
    is_adapted = _is_recurrent(job) or shares_of(job.networks[0].network) is not None
    has_arrays = job.files.arrays.bands or any(_has_values(job, path) for path in found.files())
    uses = [  # options, whether they are used, and for what
        (("codec", "crf", "pix_fmt", "lossless"), writes_video, "results that are videos"),
        (("start", "duration"), bool(clip_results), "videos and folders of frames"),
        (("fps",), bool(found.clips) and (writes_video or job.options.is_excerpt), "videos made from pictures"),
        (("hdr", "deinterlace"), bool(found.videos), "videos"),
        (("alpha",), bool(found.photos), "photos"),
        (("quality",), writes_lossy or keeps_frame_formats, "JPEG and WebP"),
        (("range", "lq_range", "axes", "clip"), bool(found.clips) or has_arrays, "arrays"),
        (OF_PREDICTION, job.predictor is not None, "networks that predict frames"),
        (("tile", "self_ensemble", "fast"), job.predictor is None or len(job.networks) > 1, "networks that restore"),
        (("exact",), bool(clip_results) and is_adapted, "recurrent networks on clips"),
    ]
    settings = job.settings
    tile = settings.tiling.tile if settings.tiling else 0
    given = {**dataclasses.asdict(job.options), "exact": settings.exact, "tile": tile}
    given |= {"self_ensemble": settings.self_ensemble, "fast": settings.fast}
    defaults = {**dataclasses.asdict(FileOptions()), "exact": False, "tile": 0, "self_ensemble": False, "fast": False}
    for names, is_used, purpose in uses:
        for name in names:
            if not is_used and given[name] != defaults[name]:
                log.warning("--%s is ignored: it is for %s", name.replace("_", "-"), purpose)
