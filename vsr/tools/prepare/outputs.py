"""Write images, lists, LMDBs and option lines for prepared data sets."""

import functools
import json
import logging
from collections.abc import Iterable
from pathlib import Path

import cv2

from vsr.media.images import Frame
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.files import write_once
from vsr.utils.provenance import write_unless_edited

log = logging.getLogger(__name__)


def write_image_once(path: Path, image: Frame) -> bool:
    """Write RGB pixels as a PNG file, unless it exists; return whether it was written."""
    return write_once(path, functools.partial(_write_png, image))


def _write_png(image: Frame, path: Path) -> None:
    _, data = cv2.imencode(".png", cv2.cvtColor(image, cv2.COLOR_RGB2BGR))
    path.write_bytes(data.tobytes())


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


def quoted(path: Path) -> str:
    """Return a path in YAML syntax, quoted if necessary."""
    return json.dumps(str(path), ensure_ascii=False)
