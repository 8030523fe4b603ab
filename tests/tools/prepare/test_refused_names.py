"""Names that a list cannot hold, and folders that may not be looked into, in all that is made of images."""

import os
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from vsr.data.sets.prediction_clips import charades_name, settle_lists, split_by_hash
from vsr.media.images import write_image
from vsr.tools.prepare.generate_flow import generate_flow
from vsr.tools.prepare.lmdb_sources import find_sources
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.meta_info import meta_info

MAKE: dict[str, Callable[[Path, Path], object]] = {
    "lmdb": lambda root, target: make_lmdb(Recipe(str(root), f"{target}/x.lmdb")),
    "list of images": lambda root, _: meta_info(str(root), kind="images"),
    "list of clips": lambda root, _: meta_info(str(root), kind="clips"),
    "csv lists": lambda root, target: settle_lists(
        target, [path.name for path in root.iterdir()], charades_name, split_by_hash, dry_run=False
    ),
}


@pytest.mark.parametrize("make", MAKE.values(), ids=MAKE)
@pytest.mark.parametrize("name", ["a\nb", os.fsdecode(b"caf\xe9")], ids=["line break", "latin-1"])
def test_a_name_that_no_list_can_hold_is_refused_before_anything_is_written(
    tmp_path: Path, make: Callable[[Path, Path], object], name: str
) -> None:
    (tmp_path / "clips" / name).mkdir(parents=True)
    write_image(tmp_path / "clips" / name / "1.png", np.zeros((8, 8, 3), np.uint8))
    (tmp_path / "target").mkdir()
    with pytest.raises(ValueError, match="expected names in UTF-8 and without line breaks"):
        make(tmp_path / "clips", tmp_path / "target")
    assert list((tmp_path / "target").iterdir()) == []


@pytest.mark.parametrize("use", [find_sources, generate_flow])
def test_a_folder_that_may_not_be_looked_into_is_named(tmp_path: Path, monkeypatch: Any, use: Any) -> None:
    root, stat, scandir = tmp_path / "closed", os.stat, os.scandir
    root.mkdir()

    def denied(call: Any) -> Any:  # the tests may run as root, who has every right
        def tried(path: Any, *arguments: Any, **more: Any) -> Any:
            inside = str(path).startswith(f"{root}/") or (call is scandir and str(path) == str(root))
            if inside:
                raise PermissionError(13, "Permission denied", os.fspath(path))
            return call(path, *arguments, **more)

        return tried

    monkeypatch.setattr(os, "stat", denied(stat))
    monkeypatch.setattr(os, "scandir", denied(scandir))
    with pytest.raises(ValueError, match=r"root: expected .* got none\..*closed.*Permission denied"):
        use(str(root))
