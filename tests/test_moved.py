"""Modules that have moved are found by their old names, as the same modules, with one warning each."""

import argparse
import importlib
import subprocess
import sys
import warnings
from pathlib import Path

import pytest

from vsr._legacy.modules import MOVED
from vsr._legacy.names import RENAMED
from vsr.jobs.output_folder import ResultFolder


@pytest.mark.parametrize("old", MOVED)
def test_an_old_name_imports_the_module_at_its_new_place(old: str) -> None:
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        module = importlib.import_module(old)
    assert module is importlib.import_module(MOVED[old])
    assert module.__spec__.name == module.__name__ == MOVED[old]


@pytest.mark.slow
def test_an_old_name_warns_once_and_where_it_is_used() -> None:
    code = "import warnings; warnings.simplefilter('always')\nfrom vsr.data.clips import ClipSet\nimport vsr.data.clips"
    run = subprocess.run([sys.executable, "-c", code], text=True, capture_output=True, check=True)
    assert run.stderr.count("DeprecationWarning") == 1
    assert run.stderr.startswith("<string>:2: DeprecationWarning: vsr.data.clips is now vsr.data.files.clips")


def test_modules_that_became_packages_keep_their_names() -> None:
    from vsr.models.weights import load_network

    from vsr.data.degradations import build_degradations, kernels

    assert build_degradations.__module__ == "vsr.data.degradations.pipeline"
    assert kernels.__name__ == "vsr.data.degradations.kernels"
    assert load_network.__module__ == "vsr.weights.load"
    with pytest.raises(AttributeError, match="no_such_name"):
        importlib.import_module("vsr.models.weights").no_such_name  # noqa: B018


@pytest.mark.filterwarnings("ignore::DeprecationWarning")
def test_renamed_functions_keep_their_names_in_old_modules() -> None:
    from vsr.data.prepare import script_arguments
    from vsr.data.subimages import Grid, grid_arguments

    parser = argparse.ArgumentParser()
    script_arguments(parser)
    grid_arguments(parser, Grid(crop_size=64, step=32, thresh_size=8))
    given = parser.parse_args(["--workers", "3"])
    assert vars(given) == {"workers": 3, "dry_run": False, "crop_size": 64, "step": 32, "thresh_size": 8}


@pytest.mark.parametrize("module", RENAMED)
def test_old_names_inside_a_module_lead_to_something(module: str) -> None:
    for name in RENAMED[module]:
        assert getattr(importlib.import_module(module), name) is not None


def test_a_file_that_has_its_final_name_can_be_recorded(tmp_path: Path) -> None:
    results = ResultFolder(tmp_path, "mine")
    (tmp_path / "a.png").write_bytes(b"result")
    results.record("a.png", [], size=6)
    results.check(["a.png"], [])
    assert results.knows("a.png")


def test_a_moved_module_stays_an_attribute_of_a_package_that_imports_lazily(monkeypatch) -> None:
    models = importlib.import_module("vsr.models")
    monkeypatch.delitem(vars(models), "restorer", raising=False)  # an import by the old path has set it
    assert models.restorer.Restorer in models.VideoModel.__mro__
    with pytest.raises(AttributeError, match="no_such_name"):
        models.no_such_name  # noqa: B018
