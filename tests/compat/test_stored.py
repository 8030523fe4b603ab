"""Run folders, states, weights, LMDBs and prepared sets written by version 0.1.0 can be opened and continued."""

import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from stored_data import (
    EXPECTED,
    NEAR,
    RUNS,
    SETS,
    STORED,
    continued,
    difference,
    options_of,
    output_of,
    results_of,
    samples,
)

from vsr.registry import LOSSES


@pytest.fixture
def stored(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A copy of what was stored, which is the current folder."""
    folder = shutil.copytree(STORED, tmp_path / "stored", ignore=shutil.ignore_patterns("commits"))
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)  # its option files import a loss from there
    yield folder
    sys.modules.pop("compat_parts", None)
    LOSSES._entries.pop("OwnLoss", None)


@pytest.mark.parametrize("name", SETS)
def test_a_prepared_set_gives_the_samples_that_it_gave(stored: Path, name: str) -> None:
    assert difference(EXPECTED["data"][name], samples(name)) == 0


@pytest.mark.parametrize(
    ("file", "expected"),
    [
        ("options/converted.yml", EXPECTED["options_converted"]),
        ("options/basicsr.yml", EXPECTED["options_old_dialect"]),
        *((f"experiments/{name}/options.yml", EXPECTED["options_run"][name]) for name in RUNS),
    ],
)
def test_an_option_file_means_what_it_meant(stored: Path, file: str, expected: object) -> None:
    assert difference(expected, options_of(file)) == 0


def test_weights_restore_what_they_restored(stored: Path) -> None:
    assert difference(EXPECTED["output"], output_of("experiments/edvr/models/net_g_6.pth")) < NEAR
    assert difference(EXPECTED["output"], output_of("exported/edvr.safetensors", EXPECTED["network"])) < NEAR


@pytest.mark.slow
@pytest.mark.parametrize("name", RUNS)
def test_a_stored_run_is_tested_and_continued(stored: Path, name: str) -> None:
    assert difference(EXPECTED["tested"][name], results_of(stored, name)) < NEAR
    assert difference(EXPECTED["continued"][name], continued(stored, name)) < NEAR
