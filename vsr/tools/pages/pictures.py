"""Choose restored frames of several runs for the comparison page, and embed them or copy them next to it."""

import base64
import hashlib
import itertools
import logging
import os
import re
import shutil
import tempfile
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import quote

from vsr.config.schema import ArrayOptions
from vsr.media.images import Frame, image_size, write_image
from vsr.reports.results import decimals_of
from vsr.reports.saved_frames import read_saved, reading_of_results, saved_file
from vsr.runs.origin import digest_of
from vsr.tools.comparing.runs import Run, frames_of, metrics_of, worst_frames
from vsr.utils.frame_indices import spread
from vsr.utils.levels import three_bands
from vsr.utils.names import PICTURES
from vsr.utils.own_files import PAGE_PICTURES

log = logging.getLogger(__name__)

MOST_STEPS = 5  # the page shows the pictures of at most this many validations
LARGEST_PAGE = 24_000_000  # bytes of embedded pictures; more go into a folder beside the page


@dataclass(frozen=True, kw_only=True)
class PictureSeries:
    """The pictures of one run, of the input, or of the ground truth.

    Args:
        name: Label on the page.
        run: The number of the run; None: does not belong to a run.
        files: Pictures by frame key, each with its step, in order; the step of a test is None.
        values: First metric by frame key, formatted.
        step: The step at which ``values`` were measured.
    """

    name: str
    run: int | None
    files: Mapping[str, Sequence[tuple[int | None, Path]]]
    values: Mapping[str, str] = field(default_factory=dict)
    step: int | None = None


@dataclass(frozen=True, kw_only=True)
class SetOfPictures:
    """The pictures of one set on the page; ``urls`` has the address of each file."""

    name: str
    frames: Sequence[str]
    steps: Sequence[int]
    size: tuple[int, int]
    sources: Sequence[PictureSeries]
    urls: dict[Path, str] = field(default_factory=dict)

    def files(self) -> list[Path]:
        return [path for source in self.sources for files in source.files.values() for _, path in files]

    def data(self) -> dict[str, Any]:
        """Return the data for the page's script."""
        sources = [
            {
                "name": source.name, "run": source.run, "step": source.step, "values": source.values,
                "pictures": {
                    key: [[step, self.urls[path]] for step, path in files] for key, files in source.files.items()
                },
            }
            for source in self.sources
        ]  # fmt: skip
        return {"steps": self.steps, "size": self.size, "sources": sources}


def collect(runs: Sequence[Run], page: Path, most: int) -> list[SetOfPictures]:
    """Choose the frames to show of each set, worst first, and embed or copy their pictures.

    Args:
        page: The HTML file. More than LARGEST_PAGE bytes of pictures are copied into a folder beside it.
        most: Frames per set.
    """
    folders = [folder for run in runs for folder in sorted((run.root / PICTURES).glob("*"))]
    names = dict.fromkeys(folder.name for folder in folders)
    with tempfile.TemporaryDirectory() as made:
        sets = [part for name in names if (part := _of_set(runs, name, most, Path(made) / name))]
        _bring(sets, page)
    return sets


def _bring(sets: Sequence[SetOfPictures], page: Path) -> None:
    """Assign each picture a URL: embedded data, or a copy beside the page."""
    total = sum(path.stat().st_size for part in sets for path in part.files())
    folder = page.with_name(f"{page.stem}{PAGE_PICTURES}")
    if total > LARGEST_PAGE:
        folder.mkdir(exist_ok=True)
        log.info("pictures: %.0f MB in %s, which belongs to the page", total / 1e6, folder)
    for part in sets:
        for path in part.files():
            part.urls[path] = _copied(path, folder) if total > LARGEST_PAGE else _embedded(path)
    _remove_others(folder, page, {url.rpartition("/")[2] for part in sets for url in part.urls.values()})


def _of_set(runs: Sequence[Run], name: str, most: int, made: Path) -> SetOfPictures | None:
    folders = [run.pictures(name) for run in runs]
    known = sorted({step for found in folders for step in found if step is not None})
    steps = list(spread(known, MOST_STEPS))
    metric = next((metric for part, metric in metrics_of(runs) if part == name), "")  # '': no measurements
    frames = _chosen(runs, name, metric, most)
    sources = []
    for number, (run, found) in enumerate(zip(runs, folders, strict=True)):
        own = [step for step in found if step is not None]
        taken = {max((step for step in own if step <= limit), default=None) for limit in steps}
        shown = [(step, folder) for step, folder in found.items() if step is None or step in taken]
        suffix = (run.options.get("val") or {}).get("suffix")
        saved = {key: [(step, saved_picture(root, suffix, key)) for step, root in shown] for key in frames}
        files = {key: [(step, _as_png(run, path, made)) for step, path in saved[key] if path] for key in frames}
        part = run.measured.get(name)
        values = {r.key: r.metrics.get(metric) for r in part.records} if part else {}
        texts = {key: f"{metric} {v:.{decimals_of([v])}f}" for key in frames if (v := values.get(key)) is not None}
        step = part.step if part else None
        sources.append(PictureSeries(name=run.name, run=number, files=files, values=texts, step=step))
    first = next((path for source in sources for files in source.files.values() for _, path in files), None)
    if first is None:
        return None
    height, width = image_size(first, most_bits=16)
    from vsr.tools.pages.originals import originals  # only this needs the data sets

    numbers = itertools.count()

    def as_file(picture: Frame) -> Path:
        made.mkdir(parents=True, exist_ok=True)
        path = made / f"{next(numbers)}.png"
        write_image(path, picture)
        return path

    for kind, pictures in originals(runs, name, frames, (height, width), as_file).items():
        sources.append(
            PictureSeries(name=kind, run=None, files={key: [(None, path)] for key, path in pictures.items()})
        )
    return SetOfPictures(name=name, frames=frames, steps=steps, size=(width, height), sources=sources)


def _chosen(runs: Sequence[Run], name: str, metric: str, most: int) -> list[str]:
    """Return the keys of up to ``most`` frames: the worst ones, and as many evenly spread over the set."""
    worst = worst_frames(runs, name, metric)[: most // 2]
    others = [key for key in frames_of(runs, name) if key not in worst]
    return [*worst, *spread(others, most - len(worst))]


def saved_picture(folder: Path, suffix: str | None, key: str) -> Path | None:
    """Return the saved frame of a key (left view of a stereo pair), or None."""
    return next((path for name in (key, f"{key}_L") if (path := saved_file(folder, suffix, name))), None)


def shown_picture(run: Run, path: Path) -> Frame:
    """Return a saved frame of a run as uint8 RGB: with `color: bands`, the bands of its val.show_bands."""
    arrays = ArrayOptions(**(run.options.get("arrays") or {}))
    reading = reading_of_results(run.options.get("color", "rgb"), arrays)
    return three_bands(read_saved(path, reading), (run.options.get("val") or {}).get("show_bands") or ())


def _as_png(run: Run, path: Path, folder: Path) -> Path:
    """Return a picture that browsers show for a saved frame: the file itself, or a new one in ``folder``."""
    if path.suffix == ".png" and run.options.get("color") != "bands":
        return path
    folder.mkdir(parents=True, exist_ok=True)
    picture = folder / f"{digest_of(str(path))}.png"
    write_image(picture, shown_picture(run, path))
    return picture


def _embedded(path: Path) -> str:
    return f"data:image/png;base64,{base64.b64encode(path.read_bytes()).decode()}"


def _copied(path: Path, folder: Path) -> str:
    """Copy a picture under a name that is unique to this file and its content; return the path relative to the page."""
    stamp = path.stat()
    name = hashlib.sha256(os.fsencode(f"{path.resolve()} {stamp.st_mtime_ns} {stamp.st_size}")).hexdigest()[:24]
    copy = folder / f"{name}.png"
    if not copy.exists():
        shutil.copyfile(path, copy)
    return f"{quote(folder.name)}/{copy.name}"


def _remove_others(folder: Path, page: Path, used: set[str]) -> None:
    """Delete the pictures that the old page used and the new page does not. Other files stay."""
    if folder.is_dir() and page.is_file():
        earlier = set(re.findall(r'/([0-9a-f]{24}\.png)"', page.read_text(encoding="utf-8", errors="replace")))
        for name in earlier - used:
            (folder / name).unlink(missing_ok=True)
