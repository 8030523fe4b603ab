"""csv lists of clips as people and spreadsheets write them."""

import unicodedata
from pathlib import Path

import pytest

from vsr.data.sets.prediction_clips import charades_name, read_list, settle_lists, split_by_hash

CLIPS = ["trip", "trip 3", "x, y", "café", "-5KQ", "a/b"]


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("clip\ntrip 3\ntrip\n", ["trip 3", "trip"]),
        ("trip 5 (8,8,3)\ntrip 3 5 (8,8,3)\n", ["trip", "trip 3"]),  # generate_meta_info
        ("x, y\na\\b.mp4\n", ["x, y", "a/b"]),
        ('"x, y",1\r\n./-5KQ,2\r\n', ["x, y", "-5KQ"]),
        ("name\ntrip 3;5\n", ["trip 3"]),
        (unicodedata.normalize("NFD", "café\n-5KQ\n"), ["café", "-5KQ"]),
    ],
)
def test_clips_are_found_however_they_are_written(text: str, expected: list[str], tmp_path: Path) -> None:
    (tmp_path / "list.csv").write_bytes(text.encode())
    assert read_list(tmp_path / "list.csv", dict.fromkeys(CLIPS), charades_name, root="x") == expected


def test_names_stay_text_in_a_spreadsheet_and_are_read_again(tmp_path: Path) -> None:
    for _ in range(2):  # written, and then read
        settle_lists(tmp_path, dict.fromkeys(CLIPS), charades_name, split_by_hash, dry_run=False)
    lines = "".join(file.read_text(encoding="utf-8") for file in tmp_path.glob("*.csv")).split("\n")
    assert "./-5KQ" in lines
    assert "-5KQ" not in lines
