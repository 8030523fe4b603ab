"""Open a clip, which is a video, a pipe, an array or a folder of frames, and set up the networks for it.

The steps come in the order in which ``run.py`` takes them: open the clip, cut the excerpt of --start and --duration,
collect its extra inputs, and build the ``Chain`` of networks.
"""

import bisect
import contextlib
import dataclasses
import logging
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path

import torch

from vsr.inference import Settings, describe_network
from vsr.jobs.chain import Chain, VideoRange
from vsr.jobs.extra_inputs import check_count
from vsr.jobs.feed import Feed
from vsr.jobs.inputs import Found
from vsr.jobs.job import RestoreJob
from vsr.jobs.names import is_pipe
from vsr.jobs.options import FileOptions, check_units
from vsr.jobs.picture_files import PictureFiles
from vsr.jobs.videos.frame_files import Clip, FrameFolder, FrameVideo
from vsr.jobs.videos.mixing import better_weights, bicubic_share
from vsr.jobs.videos.predicted_clip import PredictedClip
from vsr.jobs.videos.stacks import ArrayClip
from vsr.jobs.videos.video_files import opened_pipe
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.array_settings import SAMPLED
from vsr.media.arrays import check_one_channel, to_unit_range
from vsr.media.encoding.pipes import PipeSource
from vsr.media.source import VideoSource
from vsr.runs.weights.load import checkpoint_of
from vsr.utils.frame_indices import spread

log = logging.getLogger(__name__)

# Users round --start and --duration, so a frame that is up to this many seconds early counts as on time.
_EARLY = Fraction(1, 2000)
# An excerpt may begin or end up to this many seconds late, to keep whole frames and so a constant frame rate.
_TOLERANCE = Fraction(1, 10)


def open_clip(
    source: Path,
    options: FileOptions,
    files: PictureFiles,
    *,
    as_video: bool,
    pipes: contextlib.ExitStack | None = None,
) -> Clip:
    """Open a video, a pipe, an array or a folder of frames. With ``as_video``, the last two get a frame rate.

    Args:
        files: The reader for arrays and for the files of frames.
        pipes: The exit stack that closes the pipe. It is required if ``source`` is a pipe.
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


@dataclass(frozen=True)
class Excerpt:
    """The frames from number ``first`` up to ``stop``; see ``VideoSource.cut`` for ``begin`` and ``end``."""

    first: int
    stop: int
    begin: Fraction | None = None
    end: Fraction | None = None


@dataclass(frozen=True)
class _Timing:
    """When the frames of a clip are shown; see the attributes of ``VideoSource``."""

    times: Sequence[int]
    end: int
    time_base: Fraction
    start: Fraction

    @classmethod
    def of(cls, clip: Clip, options: FileOptions) -> "_Timing":
        if isinstance(clip, FrameFolder):
            return cls(range(clip.frames), clip.frames, 1 / Fraction(options.rate), Fraction(0))
        return cls(clip.times, clip.end, clip.time_base, clip.start)

    def first_from(self, seconds: Fraction) -> int:
        """Return the number of the first frame that appears at this time or later."""
        return bisect.bisect_left(self.times, (seconds - _EARLY) / self.time_base)

    def seconds(self, number: int) -> Fraction:
        """Return the time at which a frame appears; after the last frame, the end."""
        time = self.times[number] if number < len(self.times) else self.end
        return time * self.time_base


def find_excerpt(clip: Clip, options: FileOptions) -> Excerpt:
    """Return the frames in the ``options.duration`` seconds from ``options.start`` on. The excerpt may be empty."""
    timing = _Timing.of(clip, options)
    begin = timing.start + Fraction(options.start or 0)
    first = timing.first_from(begin)
    stop = clip.frames
    early_end = None
    if options.duration:
        end = begin + Fraction(options.duration)
        stop = timing.first_from(end)
        if timing.seconds(stop) - end > _TOLERANCE:  # the excerpt ends within a still scene
            early_end = end
    begins_in_still_scene = timing.seconds(first) - begin > _TOLERANCE
    is_within_one_frame = first == stop < clip.frames
    if first > 0 and (begins_in_still_scene or is_within_one_frame):
        return Excerpt(first - 1, stop, begin, early_end)
    return Excerpt(first, stop, None, early_end)


def cut_excerpt(clip: Clip, options: FileOptions) -> Clip:
    """Return the excerpt of a clip that the options ask for; without ``start`` and ``duration`` the clip itself.

    Raises:
        ValueError: It has no frames.
    """
    if not options.is_excerpt:
        return clip
    excerpt = find_excerpt(clip, options)
    count = clip.skip(excerpt.first) if isinstance(clip, PipeSource) else clip.frames
    if excerpt.first >= min(excerpt.stop, count):
        timing = _Timing.of(clip, options)
        within = " within --duration" if options.duration else ""
        raise ValueError(
            f"{clip.path}: expected frames from --start {options.start or 0:g} on{within}, got none: the last one is "
            f"at {float(timing.seconds(count - 1) - timing.start):.2f} s."
        )
    if isinstance(clip, PipeSource):
        log.info("%s: taking frames from %d on", clip.path, excerpt.first + 1)
        return clip.limited(excerpt.stop - excerpt.first)
    log.info("%s: taking frames %d to %d of %d", clip.path, excerpt.first + 1, excerpt.stop, count)
    if isinstance(clip, FrameFolder):
        return clip.cut(excerpt.first, excerpt.stop)
    return clip.cut(excerpt.first, excerpt.stop, begin=excerpt.begin, end=excerpt.end)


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
    """Raise ValueError if the files are channels instead of frames, or their values are far from the training range."""
    if isinstance(clip, FrameFolder) and job.leading_spec.temporal != "image":
        check_one_channel(clip.path, clip.names)
    networks = [each.network for each in job.networks]
    if isinstance(clip, FrameFolder) and clip.array:
        check_units(clip.sampled_values(SAMPLED), clip.path, job.options, networks, clip.array.dtype)
    elif is_measured_video(job, clip) and not isinstance(clip, PipeSource):
        levels = [
            picture for number in spread(range(clip.frames), SAMPLED) for picture in clip.read(number, number + 1)
        ]
        pictures = (to_unit_range(picture, clip.path, job.files.arrays.input_rules) for picture in levels)
        check_units(pictures, clip.path, job.options, networks, levels[0].dtype if levels else None)


def chain_for(job: RestoreJob, clip: Clip, feed: Feed) -> Chain:
    """Return the job's ``Chain`` of networks for this clip, and warn if other weights suit the clip better."""
    source = clip.path
    weights = job.options.weights or checkpoint_of(job.networks[0].network)
    if source.suffix.lower() in ARRAY_SUFFIXES:
        return Chain(job.networks, job.settings, feed=feed)
    if is_measured_video(job, clip):
        video_range = VideoRange(job.files.arrays, white=65535 if clip.bits > 8 else 255)
        return Chain(job.networks, job.settings, feed=feed, is_stored_grey=clip.grey, video_range=video_range)
    if weights and source.is_file():
        advice = better_weights(source, weights)
        if advice:
            log.warning("%s", advice)
    share = 0 if job.settings.exact else bicubic_share(source, job.networks[0].network)
    return Chain(job.networks, job.settings, bicubic_share=share, feed=feed, is_stored_grey=clip.grey)


def prediction_of(job: RestoreJob, past: Clip, feed: Feed, *, as_video: bool) -> tuple[Clip, Chain]:
    """Return the predicted frames that follow a clip, and the ``Chain`` of the --then networks that restore them."""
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


def is_measured_video(job: RestoreJob, clip: Clip) -> bool:
    """Return whether the clip is a video that must be scaled by arrays.range. Frame files are scaled when read."""
    return job.files.arrays.unbounded and not isinstance(clip, FrameFolder | FrameVideo)
