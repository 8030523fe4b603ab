"""The plot of PSNR against parameters, which reads its figures from RESULTS.md."""

import importlib

import pytest
from kit import ROOT

from vsr.media.images import read_image


@pytest.fixture
def script(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    return importlib.import_module("small_networks")


def test_only_the_rows_with_parameters_of_the_first_table_become_points(script) -> None:
    results = """
| earlier | table |
## Vid4 from scratch
Text.

| method | M parameters | PSNR |
|---|---:|---:|
| bicubic | | 23.78 |
| **Ours** | 0.5 | **26.00** |
| Theirs | 6.3 | 27.24 |

| later | table |
"""
    assert script.points_in(results) == [("Ours", 0.5, 26.0, True), ("Theirs", 6.3, 27.24, False)]


def test_the_table_of_the_results_can_be_plotted(script, tmp_path) -> None:
    points = script.points_in(script.RESULTS.read_text(encoding="utf-8"))
    assert {"RecurrentLKVSR", "GatedLKVSR"} <= {point.name for point in points if point.is_ours}
    script.plot(points, tmp_path / "plot.png")
    assert read_image(tmp_path / "plot.png").std() > 0
