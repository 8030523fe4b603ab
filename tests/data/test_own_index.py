"""Data sets of users: with or without a base class, with some of what vsr's own say of their files, or with nothing."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from torch.utils.data import Dataset

from vsr.data import file_list
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.storage import DiskStorage
from vsr.data.fingerprint import fingerprint
from vsr.data.inspect.overlap import shared_frames
from vsr.data.inventory import compare_inventories, inventory
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.interfaces import EvaluationSet
from vsr.media.images import write_image


def test_the_sample_of_a_large_set_does_not_depend_on_the_order_of_its_files(monkeypatch: pytest.MonkeyPatch) -> None:
    class Listed:
        def __init__(self, keys: str) -> None:
            self.keys, self.gt_files = list(keys), [f"/data/{key}.png" for key in keys]

        def __len__(self) -> int:
            return len(self.keys)

    monkeypatch.setattr(file_list, "SMALL", 2)
    monkeypatch.setattr(file_list, "SAMPLED_FILES", 2)
    assert inventory(Listed("abcd")) == inventory(Listed("cadb"))


@pytest.mark.parametrize("base", [object, Dataset, EvaluationSet])
def test_a_data_set_may_declare_no_files_or_only_their_paths(base: Any) -> None:
    class Silent(base):
        def __len__(self) -> int:
            return 2

    class Named(Silent):
        keys = ("a", "b")
        index = (0, 1)  # its own, which vsr must not take for one
        gt_files = ("/data/1.png", "/data/2.png")

    assert fingerprint(Silent()) is fingerprint(Named()) is None
    assert shared_frames(Silent(), Named()) == ""
    assert shared_frames(Named(), Named()) == "2, such as /data/1.png"
    assert compare_inventories(inventory(Silent()), inventory(Silent())) == ""
    assert compare_inventories(inventory(Silent()), inventory(Named())) == "2 files are new (a.png, b.png)"


def test_a_data_set_may_list_its_pairs_as_the_manual_shows(tmp_path: Path) -> None:
    write_image(tmp_path / "a.png", np.zeros((8, 8, 3), np.uint8))

    class Listing:
        reader = PairReader(storage=DiskStorage(), scale=2)

        def named_pairs(self) -> list[tuple[str, Pair]]:
            return [("a", self.reader.pair(str(tmp_path / "a.png"), None))]

    assert fingerprint(Listing()) == fingerprint(PairedImageDataset(dataroot_gt=str(tmp_path), scale=2)) is not None
