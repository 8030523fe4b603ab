"""Optional packages that are missing, broken or too old."""

import importlib.metadata
from pathlib import Path

import pytest

from vsr.utils.optional import require


def test_a_package_that_is_too_old_is_named_with_both_versions(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(importlib.metadata, "version", lambda _: "1.9.2+cpu")
    assert require("json", "option", "json>=1.8").__name__ == "json"
    with pytest.raises(ImportError, match=r"option: expected json 1\.10 or newer, got 1\.9\.2.* pip install 'json>=1"):
        require("json", "option", "json>=1.10")


def test_a_package_for_another_numpy_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    (tmp_path / "stale.py").write_text("raise ValueError('numpy.dtype size changed')")
    monkeypatch.syspath_prepend(tmp_path)
    with pytest.raises(ImportError, match=r"option: needs the package stale, .*numpy\.dtype size changed"):
        require("stale", "option", "stale")
