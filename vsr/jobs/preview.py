"""``vsr restore --preview``: compare one or more networks with Lanczos on a few seconds, in a video and a web page."""

import dataclasses
import logging
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path

from vsr.jobs.chain import FLOAT_BITS, Chain, SomeFrames
from vsr.jobs.clip_inputs import chain_for, cut_excerpt, feed_of, find_excerpt, open_clip
from vsr.jobs.clip_outputs import result_size
from vsr.jobs.comparison import (
    PLAIN,
    ComparisonFiles,
    Shot,
    detailed_part,
    grid,
    lanczos,
    largest_panel,
    page_of_preview,
)
from vsr.jobs.extra_inputs import PhotoExtras
from vsr.jobs.feed import Feed
from vsr.jobs.inputs import Found, Inputs
from vsr.jobs.job import RestoreJob, leading_spec
from vsr.jobs.names import is_pattern
from vsr.jobs.output_folder import InputFiles
from vsr.jobs.videos.frame_files import Clip, FrameFolder
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.utils.frame_indices import spread
from vsr.utils.progress import Progress, duration_text

log = logging.getLogger(__name__)

PREVIEW = "_preview"  # appended to the name of the output, or of the input
SECONDS = 3.0  # length of a preview without --duration
SHOTS = 3  # frames or photos on the page
MOST = 8  # networks


def preview_jobs(jobs: Mapping[str, RestoreJob], inputs: Inputs) -> Path:
    """Restore a few seconds of a video, or a few photos, with each labelled job; return the page that shows them.

    Large frames are cropped to the part with the finest detail before they are restored. The output is not written.
    Without ``start`` the excerpt is in the middle of the video.
    """
    if not 0 < len(jobs) <= MOST:
        raise ValueError(f"--weights: expected 1 to {MOST} for a preview, got {len(jobs)}.")
    if inputs.has_pipe:
        raise ValueError("--preview: expected files, got a pipe. Name files, or use --start and --duration.")
    if any(job.predictor for job in jobs.values()):
        raise ValueError("--preview: expected networks that restore, got one that predicts a few frames. Remove it.")
    first_job = next(iter(jobs.values()))
    found = inputs.find(leading_spec(job.leading_spec for job in jobs.values()), first_job.files)
    found.skip(first_job.extras.paths.values(), "it is an extra input")
    found.report()
    if any(isinstance(photo, tuple) for photo in found.photos):
        raise ValueError("--preview: expected a video or photos, got stereo pairs. Restore one pair with --compare.")
    if any(job.files != first_job.files for job in jobs.values()):
        raise ValueError("--weights: expected weights for the same bands and range in a preview. Show them one by one.")
    options = first_job.options
    options.log_other_ranges([each.network for each in first_job.networks])
    ignored = [name for name, is_set in (("exact", first_job.settings.exact), ("compare", options.compare)) if is_set]
    if ignored:
        log.info("--%s is ignored in a preview", " and --".join(ignored))

    clips = [*found.videos, *found.clips]
    settings = dataclasses.replace(first_job.settings, exact=False)
    trial = _Trial({label: dataclasses.replace(job, settings=settings) for label, job in jobs.items()}, first_job)
    place = ComparisonFiles(
        _named_after(found, inputs.output),
        PREVIEW,
        [job.clip_hash for job in jobs.values()],
        clips[0] if clips else found.root,
        inputs=InputFiles([*found.files(), *found.clips, *first_job.extras.files]),
        overwrite=options.overwrite,
    )
    if clips:
        if len(found) > 1:
            log.info("%s: previewing this one of %d inputs", clips[0], len(found))
        whole = open_clip(clips[0], dataclasses.replace(options, hdr="bt709"), first_job.files, as_video=True)
        page = _preview_clip(whole, found, trial, place)
    else:
        page = _preview_photos(found, trial)
    log.info("preview: %s", place.write_page(page))
    return place.page


def _named_after(found: Found, target: Path | None) -> Path:
    """Return the file or folder beside which the preview is written."""
    clips = [*found.videos, *found.clips]
    if not clips:
        return target or (found.files()[0] if found.named else found.root)
    if target is None:
        return clips[0]
    result = found.result(clips[0], target)
    return result.with_name(clips[0].name) if is_pattern(result) else result


@dataclass
class _Trial:
    """Restores clips with all networks at once."""

    jobs: Mapping[str, RestoreJob]
    first_job: RestoreJob
    chains: dict[str, Chain] = dataclasses.field(default_factory=dict)  # for the last clip, by label
    share: float = 1.0  # the share of a frame's pixels in the last clip's crop
    text: str = ""  # the sizes of the last clip and of its result

    def panels(self, clip: Clip, feeds: Mapping[str, Feed], progress: Progress) -> Iterator[dict[str, Picture]]:
        """Yield each frame enlarged with Lanczos and restored by each network, in one size and with square pixels."""
        self.chains = {label: chain_for(job, clip, feeds[label]) for label, job in self.jobs.items()}
        shown = self.first_job.files.shown
        aspect = clip.pixel_aspect if isinstance(clip, VideoSource) else Fraction(1)
        largest = max(self.chains.values(), key=lambda chain: chain.scale)
        height, width = result_size(clip, largest, self.first_job.options, step=2)
        factor = height / clip.height

        most_rows, most_columns = largest_panel(1 + len(self.chains))
        middle = shown(next(clip.read(clip.frames // 2, clip.frames // 2 + 1)))
        part = detailed_part(middle, factor, (int(most_columns / aspect), most_rows))
        rows, columns = middle[part].shape[:2]
        panel_height = min(max(1, round(rows * factor)), most_rows)
        panel_width = min(max(1, round(columns * factor * aspect)), most_columns)

        self.share = rows * columns / (clip.height * clip.width)
        self.text = f"{clip.width}x{clip.height} \N{RIGHTWARDS ARROW} {width}x{height}"
        if self.share < 1:
            self.text += ", the part with the finest detail"

        cropped = SomeFrames(clip.frames, lambda *span: (picture[part] for picture in clip.read(*span)))
        plain = (lanczos(shown(picture), panel_height, panel_width) for picture in cropped.read(0, clip.frames))
        restored = []
        for chain in self.chains.values():
            chain.feed = chain.feed.cropped(part)
            bits = FLOAT_BITS if chain.feed.bands else 8
            size = panel_height, panel_width
            restored.append(
                map(shown, chain.pictures(cropped, range(clip.frames), size, bits=bits, report=progress.step))
            )
        for pictures in zip(plain, *restored, strict=True):
            yield dict(zip((PLAIN, *self.chains), pictures, strict=True))


def _preview_clip(whole: Clip, found: Found, trial: _Trial, place: ComparisonFiles) -> bytes:
    """Write the video of a preview, and return its page."""
    assert isinstance(whole, VideoSource)
    options = trial.first_job.options
    start = options.start
    duration = options.duration or SECONDS
    if start is None:
        length = float(whole.frames / whole.rate)
        start = max(0.0, round((length - duration) / 2, 2))
    options = dataclasses.replace(options, start=start, duration=duration)
    clip = cut_excerpt(whole, options)
    first = find_excerpt(whole, options).first
    feeds = {label: feed_of(job, whole, found).starting_at(first) for label, job in trial.jobs.items()}
    assert isinstance(clip, VideoSource)
    shots: list[Shot] = []
    shown = list(spread(range(clip.frames), SHOTS))
    progress = Progress("preview", clip.frames * len(trial.jobs), unit="frames")

    def frames() -> Iterator[Picture]:
        for number, panels in enumerate(trial.panels(clip, feeds, progress)):
            if number in shown:
                seconds = float(clip.times[number] * clip.time_base - whole.start)
                shots.append(Shot(f"at {seconds:.2f} s", trial.text, panels))
            yield grid(panels)

    log.info("preview: %s", place.write_video(clip, frames(), Fraction(1)))
    times = {}
    for name, chain in trial.chains.items():
        pace = (chain.pace or 0) / trial.share
        times[name] = f"{pace:.2g} s", duration_text(pace * whole.frames)
        log.info("%s: about %s per frame, %s for all %d frames", name, *times[name], whole.frames)
    return page_of_preview(whole.path.name, shots, place.video.name, times)


def _preview_photos(found: Found, trial: _Trial) -> bytes:
    files = found.files()
    chosen = list(spread(files, SHOTS))
    progress = Progress("preview", len(chosen) * len(trial.jobs), unit="photos")
    shots = []
    extras = {label: PhotoExtras(job.extras, files, found.root) for label, job in trial.jobs.items()}
    for path in chosen:
        photo = FrameFolder(path.parent, [path.name], files=trial.first_job.files)
        size, bands = (photo.height, photo.width), photo.array.bands if photo.array else None
        feeds = {
            label: extras[label].feed([path], size, job.bands_for(path, bands)) for label, job in trial.jobs.items()
        }
        [panels] = trial.panels(photo, feeds, progress)
        shots.append(Shot(path.name, trial.text, panels))
    return page_of_preview(files[0].name if found.named else found.root.name, shots)
