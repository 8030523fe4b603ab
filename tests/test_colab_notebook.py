"""examples/colab.ipynb runs on a CPU, on a small video and for a few seconds."""

import json
import os
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
from kit import ROOT
from matplotlib.figure import Figure
from videos import write_video

from vsr.media.source import VideoSource


def code_cells():
    notebook = json.loads((ROOT / "examples" / "colab.ipynb").read_text(encoding="utf-8"))
    return [cell for cell in notebook["cells"] if cell["cell_type"] == "code"]


def test_the_notebook_is_stored_without_output_and_without_an_address():
    assert all(cell["outputs"] == [] and cell["execution_count"] is None for cell in code_cells())
    assert code_cells()[0]["source"][0].startswith('SOURCE = ""')


def cell_with(text):
    (source,) = (source for cell in code_cells() if text in (source := "".join(cell["source"])))
    return source


def test_the_drive_is_mounted_before_the_source_is_read():
    sources = ["".join(cell["source"]) for cell in code_cells()]
    assert sources.index(cell_with("drive.mount(")) < sources.index(cell_with("fetch(SOURCE)"))


def test_after_a_failed_kernel_the_notebook_continues_and_shows_the_benchmark(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_OPS", "auto")
    monkeypatch.setattr("torch.cuda.is_available", lambda: True)
    shown = []

    def run(*words, check=True, env=os.environ):
        fails = "pip" not in words and env["VSR_OPS"] != "off"
        if fails and "doctor" not in words:
            Path("results/gpu").mkdir(parents=True)
            Path("results/gpu/gpu.md").write_text("| kernels | FAILED |")
        assert not (check and fails)
        return int(fails)

    names = {"run": run, "VSR": ["vsr"], "os": os, "sys": sys, "Path": Path}
    names |= {"clear_output": lambda: None, "display": shown.append, "Markdown": str}
    names["CHECKOUT"] = SimpleNamespace(rglob=lambda pattern: iter([ROOT / pattern]))
    exec(cell_with('"doctor"'), names)
    exec(cell_with("benchmarks/gpu.py"), names)
    assert os.environ["VSR_OPS"] == "off"
    assert shown == ["| kernels | FAILED |"]


@pytest.mark.slow
@pytest.mark.long
def test_the_notebook_trains_and_shows_curves_a_figure_and_a_video(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PYTHONPATH", str(ROOT))
    monkeypatch.setenv("VSR_DEVICE", "cpu")
    monkeypatch.setattr("torch.cuda.is_available", lambda: False)
    shown = []
    display = SimpleNamespace(Markdown=str, Video=lambda name, **_: Path(name), display=shown.append)
    display.clear_output = lambda wait=False: None
    monkeypatch.setitem(sys.modules, "IPython.display", display)
    scene = np.random.default_rng(0).integers(256, size=(16, 24, 3), dtype=np.uint8).repeat(4, 0).repeat(4, 1)
    write_video(tmp_path / "mine.mp4", [np.ascontiguousarray(scene[:, shift : shift + 64]) for shift in range(30)])

    settings, *cells = ("".join(cell["source"]) for cell in code_cells())
    names = {}
    exec(settings, names)
    names.update(VIDEO="mine.mp4", MINUTES=0.1)
    for cell in cells:
        exec(cell, names)

    *curves, figure, video = shown
    assert isinstance(curves[-1], Figure)
    assert all(axes.lines for axes in curves[-1].axes)
    assert [axes.get_title() for axes in figure.axes] == ["input", "result"]
    assert next(VideoSource(video).read()).shape[:2] == (64, 64 + 2 + 64)  # the input, a line, the result
