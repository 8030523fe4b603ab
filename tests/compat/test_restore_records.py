"""Photos that a commit has restored in place, with its record: they are never restored a second time."""

import shutil
from pathlib import Path

import pytest
from doubling import photo

from vsr.cli.main import main

COMMITS = Path(__file__).parent / "stored" / "commits"
each_commit = pytest.mark.parametrize("commit", ["84fe5cc", "1c2027e9", "61c69d44"])


def restore(*arguments):
    return main(["restore", *map(str, arguments), "--weights", str(COMMITS / "84fe5cc" / "nafnet.pth")])


@each_commit
def test_the_repeated_command_restores_only_the_other_photos(commit, tmp_path):
    folder = shutil.copytree(COMMITS / commit / "restored", tmp_path / "photos")
    done, original = (folder / "a.png").read_bytes(), photo(folder / "b.png", 90).read_bytes()
    assert restore(folder, folder, "--overwrite") == 0
    assert (folder / "a.png").read_bytes() == done
    assert (folder / "b.png").read_bytes() != original


@each_commit
def test_another_source_replaces_the_result_only_with_overwrite(commit, tmp_path):
    result = shutil.copytree(COMMITS / commit / "restored", tmp_path / "photos") / "a.png"
    done, source = result.read_bytes(), photo(tmp_path / "a.png", 90)
    assert (restore(source, result), result.read_bytes()) == (1, done)
    assert restore(source, result, "--overwrite") == 0
    assert result.read_bytes() != done
