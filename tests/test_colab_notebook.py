"""examples/colab.ipynb runs on a CPU, on a small video and for a few seconds."""

import json
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from kit import ROOT
from matplotlib.figure import Figure
from videos import write_video

from vsr.media.images import read_image


def code_cells():
    notebook = json.loads((ROOT / "examples" / "colab.ipynb").read_text(encoding="utf-8"))
    return [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]


def test_the_notebook_is_stored_without_output_and_without_an_address():
    assert all(cell["outputs"] == [] and cell["execution_count"] is None for cell in code_cells())
    assert code_cells()[0]["source"][0].startswith('SOURCE = ""')


@pytest.mark.slow
def test_the_notebook_trains_and_shows_a_curve_and_a_figure(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("VSR_DEVICE", "cpu")
    monkeypatch.setattr("torch.cuda.is_available", lambda: False)
    shown = []
    display = SimpleNamespace(Image=Path, clear_output=lambda wait=False: None, display=shown.append)
    monkeypatch.setitem(sys.modules, "IPython.display", display)
    scene = np.random.default_rng(0).integers(256, size=(16, 24, 3), dtype=np.uint8).repeat(4, 0).repeat(4, 1)
    write_video(tmp_path / "mine.mp4", [np.ascontiguousarray(scene[:, shift : shift + 64]) for shift in range(30)])

    settings, *cells = ("".join(cell["source"]) for cell in code_cells())
    names = {}
    exec(settings, names)
    names.update(VIDEO="mine.mp4", MINUTES=0.1)
    for cell in cells:
        exec(cell, names)

    *curves, picture = shown
    assert isinstance(curves[-1], Figure)
    assert all(axes.lines for axes in curves[-1].axes)
    assert read_image(picture).shape[1] == 2100
    assert "| after | 0.17 |" in capsys.readouterr().out
