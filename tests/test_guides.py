"""The files of the guides "Change a network" and "Run an ablation", run unchanged but for their sizes."""

import re
import sys
from pathlib import Path

import numpy as np
import pytest
from kit import ROOT, history

import vsr
from vsr.config import load_options
from vsr.engine.sweeps.sweep import read_sweep
from vsr.engine.train import train
from vsr.media.images import write_image
from vsr.registry import NETWORKS

SHORT = [
    "train.total_iter=2",
    "logger.print_freq=1",
    "logger.use_tb_logger=false",
    "datasets.train.frames=[0, 4]",
    "datasets.train.batch_size_per_gpu=1",
    "datasets.val.frames=[5, 9]",
]


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    """The working folder, with each snippet in the file that its first line names."""
    (tmp_path / "my_lab").mkdir()
    for page in ("change-a-network.md", "ablation.md"):
        text = (ROOT / "docs" / page).read_text(encoding="utf-8")
        for name, snippet in re.findall(r"```(?:python|yaml)\n# (\S+)\n(.*?)```", text, re.DOTALL):
            (tmp_path / name).write_text(snippet, encoding="utf-8")
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.chdir(tmp_path)
    yield tmp_path
    for name in ("GatedEDVR", "MaskedEDVR"):
        NETWORKS._entries.pop(name, None)
    for name in [name for name in sys.modules if name.startswith("my_lab")]:
        del sys.modules[name]


def test_the_baseline_of_the_ablation_is_the_network_of_the_demo(lab: Path) -> None:
    runs = read_sweep(lab / "ablation.yml")
    assert [run.root.name for run in runs[:2]] == ["plain_seed=0", "gate_seed=0"]
    assert len(runs) == 6

    def shapes(options) -> dict:
        return {name: weight.shape for name, weight in vsr.build_network(options.network_g).named_parameters()}

    demo = shapes(load_options("demo/edvr_bunny_x4"))
    assert shapes(runs[0].options) == demo
    assert shapes(runs[1].options).keys() - demo.keys() == {"gate.weight", "gate.bias"}


@pytest.mark.slow
def test_the_masked_network_trains_and_its_result_depends_on_the_mask(lab: Path, caplog) -> None:
    caplog.set_level("INFO", logger="vsr")
    mask = np.zeros((45, 80, 1), np.uint8)
    mask[10:20] = 255
    (lab / "masks").mkdir()
    write_image(lab / "masks" / "bigbuckbunny.png", mask)
    train(load_options("masked.yml", SHORT))
    run = lab / "experiments" / "masked"
    assert history(run)[2]["pixel"] > 0
    assert "extra.mask: maps of the size of LQ, channels: 1" in caplog.text

    network = vsr.load_network(run / "models" / "net_g_2.pth")
    frames = np.random.default_rng(0).random((5, 8, 8, 3), dtype=np.float32)
    masks = np.ones((5, 8, 8, 1), np.float32)
    assert not np.array_equal(vsr.restore(network, frames, mask=masks), vsr.restore(network, frames, mask=0 * masks))
