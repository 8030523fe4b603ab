"""Choose the format and the size of a restored clip, and open the ``Sink`` that writes it.

To add an output format, choose one of three cases:

- A video that FFmpeg writes: add it to ``CONTAINERS`` and ``CODECS`` in ``media/encoding/encoders.py``. A new container
  also needs entries in ``_SOUND`` and ``_SUBTITLES`` in ``tracks.py``. If it cannot hold H.264, give it another default
  in ``_default_codec``. Nothing changes here.
- One picture per file: add it to ``FORMATS`` in ``media/photo_files.py``. Nothing changes here.
- Anything else, such as animated WebP, whose suffix is in ``FORMATS`` and so means one picture: write a ``Sink`` (see
  ``videos/segments.py``; ``videos/stacks.py`` is a short example). Add a branch to ``ClipOutput``, which chooses by
  suffix. Make ``Found.result`` in ``inputs.py`` accept the name as the file of a whole clip.
"""

import contextlib
import itertools
import logging
from collections.abc import Container
from fractions import Fraction
from pathlib import Path
from typing import Any, BinaryIO

import torch

from vsr.jobs.chain import AHEAD, Chain, SomeFrames
from vsr.jobs.clip_inputs import is_measured_video
from vsr.jobs.comparison import ComparisonFiles, page_of_clips, side_by_side
from vsr.jobs.forecast import SAMPLE
from vsr.jobs.inputs import COMPARED, is_array_result
from vsr.jobs.job import RestoreJob
from vsr.jobs.names import is_pattern, is_pipe
from vsr.jobs.options import FileOptions, Size
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.picture_files import LOST_PLACE, PictureFiles
from vsr.jobs.videos.frame_files import Clip, FrameFolder, FrameSequence, FrameVideo, check_opaque, sequence_names
from vsr.jobs.videos.mixing import mark_of_segments
from vsr.jobs.videos.segments import Sink, has_segments
from vsr.jobs.videos.stacks import ArrayClip, ArraySegments
from vsr.jobs.videos.video_files import PipeSink, Segments, opened_pipe, remove_joined_parts
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.encoding.pipes import Y4mWriter
from vsr.media.encoding.writer import plan_output
from vsr.media.photo_files import check_room
from vsr.media.source import VideoSource
from vsr.media.tiff_marks import TIFF_SUFFIXES
from vsr.utils.memory import free_memory
from vsr.utils.progress import size_text

log = logging.getLogger(__name__)


class ClipOutput:
    """The output of one clip. The name of ``target`` decides the format.

    Args:
        results: The target's folder, with the job's ``clip_hash``.

    Attributes:
        is_video, is_array: The result is one video file, or one array with all frames.
        has_rate: The result has a frame rate: it is a video file or a pipe.
    """

    def __init__(self, job: RestoreJob, source: Path, target: Path, results: ResultFolder) -> None:
        self._job = job
        self._source = source
        self._target = target
        self._results = results
        self.is_video = target.suffix.lower() in CONTAINERS and not target.is_dir() and not is_pipe(target)
        self.is_array = is_array_result(source, target)
        self.has_rate = self.is_video or is_pipe(target)

    def open(self, clip: Clip, chain: Chain, size: tuple[int, int], pipes: contextlib.ExitStack, *, wait: bool) -> Sink:
        """Return the sink that writes the restored frames of a clip.

        Args:
            size: Height and width of the restored frames.
            pipes: The exit stack that closes the output, if it is a pipe.
            wait: Wait for the segments on which other processes work.
        """
        job = self._job
        target = self._target
        _check_memory(clip, job.options.size, *size)
        # Arrays keep all bands that the networks return.
        stays_grey = chain.takes_grey and clip.grey and not chain.feed.bands
        encoding = job.options.encoding(*size) | {"keep_form": chain.takes_grey}
        sink: Sink
        if self.is_array:
            sink = ArraySegments(clip, target, job.files, self._results, wait=wait, grey=stays_grey)
        elif self.is_video:
            if is_measured_video(job, clip):
                encoding = _exact_encoding(clip, target, encoding)
            mark = mark_of_segments(job.networks[0].network, chain.bicubic_share)
            sink = _video_sink(clip, target, self._results, encoding, wait=wait, mark=mark)
        elif is_pipe(target):
            sink = _pipe_sink(job, clip, target, pipes.enter_context(opened_pipe(target, "wb")), encoding)
        else:
            sink = FrameSequence(job, clip, target, self._results.inputs, wait=wait, grey=stays_grey)
            check_room(sink.names[0], *size)
        _warn_of_lost_place(clip, target, keeps_formats=not (self.has_rate or self.is_array or is_pattern(target)))
        return sink

    def is_restored(self) -> bool:
        """Return whether the same job has already written this video or array. Frame files are checked later.

        Raises:
            ValueError: Another file has its name, and may not be replaced.
        """
        if not (self.is_video or self.is_array):
            return False
        source = self._source
        target = self._target
        results = self._results
        if results.has(target.name, [source]):
            log.info("%s was already restored in the same way; delete it to restore it again", target)
            if not results.job_hash.is_excerpt:
                remove_joined_parts(target, source, results)
            return True
        results.check([target.name], [source])
        if results.is_outdated(target.name, [source]):
            log.info("%s: replacing the result of an earlier content of %s", target, source)
        return False

    def check_alpha(self, clip: Clip) -> None:
        """Raise ValueError if the result would lose the transparency of a clip, unless --pix-fmt asks for that."""
        keeps_alpha = isinstance(clip, FrameFolder) and not self.is_array
        if not keeps_alpha and not (self.has_rate and self._job.options.pix_fmt):
            check_opaque(clip, self._target, to_video=self.has_rate)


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
    """Raise ValueError if the frames queued for writing do not fit in RAM. The system would kill the process."""
    waiting_frames = min(clip.frames, max(AHEAD, SAMPLE))
    need = 3 * height * width * (torch.float32.itemsize + waiting_frames)
    free = free_memory(torch.device("cpu"))
    if need > free:
        raise ValueError(
            f"{clip.path}: expected memory for frames of {width}x{height}, at least {size_text(need)}, got "
            f"{size_text(free)}. {size.smaller_advice()}."
        )


def _exact_encoding(clip: Clip, target: Path, encoding: dict[str, Any]) -> dict[str, Any]:
    """Default to lossless encoding for measured values, which may span only a few levels."""
    if any(encoding[name] is not None for name in ("codec", "crf", "pix_fmt")):
        return encoding
    if target.suffix.lower() != ".mkv":
        raise ValueError(
            f"{target}: expected a name that ends in .mkv for the measured values of {clip.path}, which compression "
            "would change. Name one, or a pattern such as frames/%06d.png; or choose a compression with --crf."
        )
    return encoding | {"lossless": True, "keep_form": True}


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
        segments = as_h264  # resume a job that vsr 0.4.0 began with H.264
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


def _warn_of_lost_place(clip: Clip, target: Path, *, keeps_formats: bool) -> None:
    frames = clip.folder if isinstance(clip, FrameVideo) else clip
    if keeps_formats or target.suffix.lower() in TIFF_SUFFIXES or not isinstance(frames, FrameFolder):
        return
    if (marks := frames.marks(0)) and marks.geo:
        log.warning(LOST_PLACE, clip.path)


def write_comparison(job: RestoreJob, clip: Clip, target: Path, inputs: Container[object]) -> None:
    options = job.options
    before, after = _shown(clip, job.files), _shown(_open_result(job, clip, target), job.files)
    named = target.with_name(clip.path.name) if is_pattern(target) else target
    place = ComparisonFiles(named, COMPARED, [job.clip_hash], clip.path, inputs=inputs, overwrite=options.overwrite)
    log.info("comparison: %s", place.write_page(page_of_clips(clip.path.name, before, after)))
    if isinstance(clip, VideoSource):
        pairs = zip(before.read(0, before.frames), after.read(0, after.frames), strict=True)
        frames = itertools.starmap(side_by_side, pairs)
        log.info("comparison: %s", place.write_video(clip, frames, options.size.pixel_aspect))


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
