"""The demos of a chain of two stages, of a GAN and of real-world restoration, on their clip, for a few steps."""

from pathlib import Path

import pytest
import torch
from kit import ROOT, logged_steps, validations
from runs_in_parts import interrupted

from vsr.config import load_options
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.reports.measured import read_measured
from vsr.runs.weights.load import read_weights

pytestmark = pytest.mark.slow
SHORT = ["logger.save_checkpoint_freq=2", "logger.print_freq=1", "logger.use_tb_logger=false"]
SHORT += ["datasets.train.batch_size_per_gpu=1", "datasets.train.frames=[0, 9]", "datasets.val=null"]


@pytest.fixture(autouse=True)
def here(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Stand in a folder that has the clip and the option files, of 6 steps each, and no runs yet."""
    (tmp_path / "datasets").symlink_to(ROOT / "datasets")
    (tmp_path / "options" / "demo").mkdir(parents=True)
    for file in (ROOT / "options" / "demo").glob("*.yml"):  # a stage asks the file before it for its number of steps
        text = file.read_text(encoding="utf-8").replace("total_iter: 200", "total_iter: 6")
        (tmp_path / "options" / "demo" / file.name).write_text(text, encoding="utf-8")
    monkeypatch.chdir(tmp_path)


def train_in_parts(name: str, monkeypatch: pytest.MonkeyPatch) -> Path:
    options = load_options(f"options/demo/{name}.yml", [*SHORT, "accept=[never_thawed]"])
    interrupted(monkeypatch, options, before=4)
    train(options)
    assert logged_steps(Path("experiments") / name) == [1, 2, 3, 3, 4, 5, 6]
    return Path("experiments") / name


def test_the_second_stage_starts_from_the_weights_of_the_first(monkeypatch: pytest.MonkeyPatch) -> None:
    one = read_weights(str(train_in_parts("edvr_bunny_stage1", monkeypatch) / "models" / "net_g_6.pth"))
    two = read_weights(str(train_in_parts("edvr_bunny_stage2", monkeypatch) / "models" / "net_g_6.pth"), "params")
    taken = [name for name in two if not name.startswith("fusion.")]
    assert len(taken) > 50
    # So far only TSA trains: what it stands between is to the bit what stage 1 has left.
    assert [name for name in taken if not torch.equal(one[name], two[name])] == []
    assert "fusion.temporal_attn1.weight" in two


def test_both_networks_of_the_gan_learn_and_are_saved(monkeypatch: pytest.MonkeyPatch) -> None:
    models = train_in_parts("esrgan_bunny", monkeypatch) / "models"
    for network in ("net_g", "net_d"):
        four, six = (read_weights(str(models / f"{network}_{step}.pth"), "params") for step in (4, 6))
        assert any(not torch.equal(four[name], six[name]) for name in four)


@pytest.mark.long
def test_restoration_is_measured_beside_bicubic_on_frames_that_are_degraded_alike_each_time() -> None:
    sizes = ["network_g.mid_channels=8", "network_g.num_propagation_blocks=1", "datasets.train.gt_size=32"]
    sizes += ["datasets.train.gt_downscale=4"]
    sizes += ["datasets.val.frames=[130, 131]", "datasets.val.gt_downscale=4"]
    short = ["train.total_iter=2", "val.val_freq=2"]
    kept = [text for text in SHORT if text != "datasets.val=null"]
    options = load_options("options/demo/realbasicvsr_bunny.yml", [*kept, *sizes, *short])
    train(options)
    run = Path("experiments") / "realbasicvsr_bunny"
    trained = read_measured(run / "validation")["BunnyDegraded"]
    assert set(trained.baseline) == {"psnr"}
    run_test(options)
    tested = read_measured(Path("results") / "realbasicvsr_bunny")["BunnyDegraded"]
    assert tested.baseline == trained.baseline
    assert validations(run)[2, "BunnyDegraded"]["psnr"] == trained.totals["psnr"]
