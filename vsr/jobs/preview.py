"""``vsr restore --preview``: a few seconds with one or several networks beside Lanczos, as a video and a page."""

import logging
from collections.abc import Iterable, Iterator, Mapping
from dataclasses import dataclass
from fractions import Fraction
from pathlib import Path
from typing import Any, Unpack

from vsr.inference import AnyNetwork
from vsr.jobs.chain import Chain, SomeFrames
from vsr.jobs.clip_files import excerpt, open_clip
from vsr.jobs.extras import Extras
from vsr.jobs.frame_files import FrameFolder
from vsr.jobs.inputs import Found, find_inputs, leading
from vsr.jobs.mixing import mixed_for
from vsr.jobs.names import is_pattern, is_pipe, output_path
from vsr.jobs.options import FileOptions, check_file_options
from vsr.jobs.sizes import Size
from vsr.media.photo_files import to_8_bits
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.reports.comparison import Shot, detailed_part, page_of_preview, spread
from vsr.reports.side_by_side import PLAIN, grid, lanczos, largest_panel
from vsr.utils.progress import Progress, duration_text

log = logging.getLogger(__name__)

PREVIEW = "_preview"  # appended to the name of the output, or of the input
SECONDS = 3.0  # of a preview without a duration
SHOTS = 3  # frames or photos on the page
MOST = 8  # networks


def preview(
    networks: Mapping[str, AnyNetwork],
    inputs: Iterable[str | Path],
    output: str | Path | None = None,
    *,
    how: Mapping[str, Any] | None = None,
    **options: Unpack[FileOptions],
) -> Path:
    """Restore a few seconds of a video, or a few photos, with each network; return the page that shows them.

    Large frames are cropped to the part with the finest detail before they are restored. The output is not written.

    Args:
        networks: By their labels.
        inputs, output, how: See ``restore_files``.
        options: See ``FileOptions``. Without ``start`` the excerpt is in the middle of the video.

    Raises:
        ValueError: The input is a pipe or stereo pairs, or as in ``restore_files``.
    """
    check_file_options(options)
    inputs, then = list(inputs), options.get("then", ())
    if not 0 < len(networks) <= MOST:
        raise ValueError(f"--weights: expected 1 to {MOST} for a preview, got {len(networks)}.")
    if any(map(is_pipe, [*inputs, output or ""])):
        raise ValueError("--preview: expected files, got a pipe. Name files, or use --start and --duration.")
    target = None if output is None else output_path(output)
    found = find_inputs(leading([*networks.values(), *then]), inputs, target)
    if any(isinstance(photo, tuple) for photo in found.photos):
        raise ValueError("--preview: expected a video or photos, got stereo pairs. Restore one pair with --compare.")
    if ignored := [
        name for name, value in {**(how or {}), **options}.items() if name in ("exact", "compare") and value
    ]:
        log.warning("--%s is ignored in a preview", " and --".join(ignored))
    if found.videos:
        networks = {name: mixed_for(found.videos[0], network) for name, network in networks.items()}
    chains = {name: Chain([network, *then], **{**(how or {}), "exact": False}) for name, network in networks.items()}
    place = Extras(_named_after(found, target), PREVIEW, found.files(), options.get("overwrite", False))
    trial = _Trial(chains, Size.of(options))
    page = _of_clip(found, trial, place, options) if found.videos or found.clips else _of_photos(found, trial)
    log.info("preview: %s", place.write_page(page))
    return place.page


def _named_after(found: Found, target: Path | None) -> Path:
    """Return the file or folder beside which the preview is written."""
    clips = [*found.videos, *found.clips]
    if target is None:
        return clips[0] if clips else found.files()[0] if found.named else found.root
    result = found.result(clips[0], target) if clips else target
    return result.with_name(clips[0].name) if clips and is_pattern(result) else result


@dataclass
class _Trial:
    """Restores clips with all networks at once."""

    chains: Mapping[str, Chain]
    size: Size  # of the results that the job would write
    share: float = 1.0  # of the pixels of a frame, in the last clip
    text: str = ""  # the sizes of the last clip and of its result

    def panels(self, clip: VideoSource | FrameFolder, progress: Progress) -> Iterator[dict[str, Picture]]:
        """Yield each frame enlarged with Lanczos and restored by each network, in one size and with square pixels."""
        aspect = clip.pixel_aspect if isinstance(clip, VideoSource) else Fraction(1)
        scale = max(chain.scale for chain in self.chains.values())
        height, width = self.size.of_result(clip.height, clip.width, scale, pixel_aspect=aspect, step=2)
        factor, (most_rows, most_columns) = height / clip.height, largest_panel(1 + len(self.chains))
        middle = to_8_bits(next(clip.read(clip.frames // 2, clip.frames // 2 + 1)))
        part = detailed_part(middle, factor, (int(most_columns / aspect), most_rows))
        rows, columns = middle[part].shape[:2]
        size = min(max(1, round(rows * factor)), most_rows), min(max(1, round(columns * factor * aspect)), most_columns)
        self.share = rows * columns / (clip.height * clip.width)
        self.text = f"{clip.width}x{clip.height} \N{RIGHTWARDS ARROW} {width}x{height}"
        self.text += ", the part with the finest detail" if self.share < 1 else ""
        cropped = SomeFrames(clip.frames, lambda *span: (picture[part] for picture in clip.read(*span)))
        plain = (lanczos(picture, *size) for picture in cropped.read(0, clip.frames))
        restored = [
            chain.pictures(cropped, range(clip.frames), size, report=progress.step) for chain in self.chains.values()
        ]
        for pictures in zip(plain, *restored, strict=True):
            yield dict(zip((PLAIN, *self.chains), pictures, strict=True))


def _of_clip(found: Found, trial: _Trial, place: Extras, options: FileOptions) -> bytes:
    """Write the video of a preview, and return its page."""
    source = [*found.videos, *found.clips][0]
    if len(found) > 1:
        log.info("%s: previewing this one of %d inputs", source, len(found))
    whole = open_clip(source, {**options, "hdr": "bt709"}, as_video=True)
    assert isinstance(whole, VideoSource)
    start, duration = options.get("start"), options.get("duration") or SECONDS
    start = max(0.0, round((float(whole.frames / whole.rate) - duration) / 2, 2)) if start is None else start
    clip = excerpt(whole, {**options, "start": start, "duration": duration})
    assert isinstance(clip, VideoSource)
    shots, shown = list[Shot](), spread(clip.frames, SHOTS)
    progress = Progress("preview", clip.frames * len(trial.chains), unit="frames")

    def frames() -> Iterator[Picture]:
        for number, panels in enumerate(trial.panels(clip, progress)):
            if number in shown:
                shots.append(Shot(f"at {start + float(number / clip.rate):.2f} s", trial.text, panels))
            yield grid(panels)

    log.info("preview: %s", place.write_video(clip, frames(), Fraction(1)))
    times = {}
    for name, chain in trial.chains.items():
        pace = (chain.pace or 0) / trial.share
        times[name] = f"{pace:.2g} s", duration_text(pace * whole.frames)
        log.info("%s: about %s per frame, %s for all %d frames", name, *times[name], whole.frames)
    return page_of_preview(source.name, shots, place.video.name, times)


def _of_photos(found: Found, trial: _Trial) -> bytes:
    files, shots = found.files(), []
    chosen = [files[number] for number in spread(len(files), SHOTS)]
    progress = Progress("preview", len(chosen) * len(trial.chains), unit="photos")
    for path in chosen:
        [panels] = trial.panels(FrameFolder(path.parent, [path.name]), progress)
        shots.append(Shot(path.name, trial.text, panels))
    return page_of_preview(files[0].name if found.named else found.root.name, shots)
