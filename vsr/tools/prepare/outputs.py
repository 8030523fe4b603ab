"""Write images, lists, LMDBs and option lines for prepared data sets."""

import json
import logging
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from vsr.media.images import Frame
from vsr.media.png_pixels import encode_png
from vsr.tools.prepare.jobs import run_jobs
from vsr.tools.prepare.lmdb_sources import Maker, Sources
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.files import write_once
from vsr.utils.provenance import write_unless_edited

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Work:
    """Settings for writing the images of a data set. Both files and LMDBs resume an interrupted run.

    Args:
        lmdb: The encoding of LMDBs: png, tiles or raw; None: write files.
        workers: The number of processes, or for an LMDB of threads; 0: use only this one.
        dry_run: Make the same checks, write nothing.
    """

    lmdb: str | None = None
    workers: int = 0
    dry_run: bool = False

    @property
    def planned(self) -> str:
        """The end of a line that describes the result."""
        return " (planned)" if self.dry_run else ""

    def write_files(self, jobs: Sequence[tuple[Maker, Path]], what: str, unit: str) -> None:
        """Write the images of each maker into its folder, as PNG files that are named by their keys."""
        if not self.dry_run:
            run_jobs(_write_missing, jobs, workers=self.workers, what=what, unit=unit)

    def write_lmdb(self, sources: Sources, target: Path, settings: Mapping[str, Any]) -> None:
        """Build TARGET.lmdb, also in a dry run; ``settings`` has the values that determine its images."""
        assert self.lmdb is not None
        target.parent.mkdir(parents=True, exist_ok=True)
        recipe = Recipe(str(sources.root), f"{target}.lmdb", self.lmdb, cut=settings)
        make_lmdb(recipe, sources=sources, workers=max(1, self.workers), resume=True)


def _write_missing(job: tuple[Maker, Path]) -> None:
    make, folder = job
    for image in make():
        if not (path := folder / f"{image.key}.png").exists():
            write_image_once(path, image.read())


def write_image_once(path: Path, image: Frame) -> bool:
    """Write RGB pixels as a PNG file, unless it exists; return whether it was written."""
    return write_once(path, lambda temporary: temporary.write_bytes(encode_png(image)))


def write_lines(file: Path, lines: Iterable[str]) -> None:
    """Write a text file, unless it already has this content, or has been edited since it was written."""
    content = "".join(f"{line}\n" for line in lines).encode()
    if not write_unless_edited(file, content):
        log.info("%s: has been edited, and is kept. Remove it to get a new list", file)


def lmdb_of(recipe: Recipe, count: int, *, workers: int) -> Path:
    """Build an LMDB, or continue it, and return its folder; raise ValueError unless it has ``count`` images."""
    made = make_lmdb(recipe, workers=workers or 1, resume=True)
    with (made / "meta_info.txt").open(encoding="utf-8") as file:
        found = sum(1 for _ in file)
    if found != count:
        raise ValueError(
            f"{made}: expected the {count} images that are now in {recipe.root}, got {found}. It is outdated: "
            "remove it and run the same command again."
        )
    return made


def first_faults(faults: Sequence[str], most: int = 5) -> str:
    """Join the first ``most`` faults of a data set for an error message."""
    more = f"; and {len(faults) - most} more" if len(faults) > most else ""
    return "; ".join(faults[:most]) + more


def quoted(path: Path) -> str:
    """Return a path in double quotes, as a YAML string."""
    return json.dumps(str(path), ensure_ascii=False)
