"""Write images, lists, LMDBs and option lines for prepared data sets."""

import functools
import hashlib
import json
import logging
from collections.abc import Iterable
from pathlib import Path

import cv2

from vsr.media.images import Frame
from vsr.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.files import atomic_write, sha256, write_once

log = logging.getLogger(__name__)


def write_image_once(path: Path, image: Frame) -> bool:
    """Write RGB pixels as a PNG file, unless it exists; return whether it was written."""
    return write_once(path, functools.partial(_write_png, image))


def _write_png(image: Frame, path: Path) -> None:
    _, data = cv2.imencode(".png", cv2.cvtColor(image, cv2.COLOR_RGB2BGR))
    path.write_bytes(data.tobytes())


def write_lines(file: Path, lines: Iterable[str]) -> None:
    """Write a text file, unless it already has this content, or has been edited since it was written."""
    new = "".join(f"{line}\n" for line in lines).encode()
    old = file.read_bytes() if file.is_file() else None
    record = file.with_name(f".{file.name}.sha256")  # of all versions that were written; missing for older folders
    known = record.read_text(encoding="ascii").split() if record.is_file() else []
    if known and old not in (None, new) and sha256(file) not in known:
        log.warning("%s: has been edited, and is kept. Remove it to get a new list", file)
        return
    if (digest := hashlib.sha256(new).hexdigest()) not in known:
        with atomic_write(record, "w") as out:  # first, so that a killed run leaves no unknown version
            out.write("\n".join([*(known or ([] if old in (None, new) else [sha256(file)])), digest]))
    if old != new:
        with atomic_write(file) as out:
            out.write(new)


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
