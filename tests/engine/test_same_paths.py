"""The machines of a run may name other folders in their files, but nothing else."""

import pytest

from vsr.engine.machines.same_code import _code_lines, _first_change


@pytest.mark.parametrize(
    ("first", "own", "differs"),
    [
        ("'/nowhere/a/figures'", "'/nowhere_else/plots'", False),
        ("'./made'", "'~/not made yet'", False),
        ("'made/first'", "'made/second'", False),
        ("f'/nowhere/a/{name}'", "f'/nowhere/b/{name}'", False),
        ("'./kernels.txt'", "'./missing.txt'", True),
        ("'google/vit'", "'facebook/dino'", True),
        ("root + '/x2'", "root + '/x4'", True),
        ("f'{root}/x2'", "f'{root}/x4'", True),
        ("'bicubic'", "'made'", True),
    ],
)
def test_a_folder_need_not_exist_yet(tmp_path, monkeypatch, first, own, differs):
    monkeypatch.chdir(tmp_path)
    (tmp_path / "made").mkdir()
    (tmp_path / "kernels.txt").write_text("1 2 1")
    change = _first_change(_code_lines(f"PLACE = {first}"), _code_lines(f"PLACE = {own}"))
    assert bool(change) == differs
