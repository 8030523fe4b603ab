"""Keys that BasicSR does not read are ignored in its files; a slip of the pen is not."""

import logging
from pathlib import Path

import pytest

from vsr.config import OptionError, Options, load_options

FILE = """
name: mine
model_type: SRModel
scale: 2
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, dataroot_lq: lq, gt_size: 32}
  val: {type: PairedImageDataset, dataroot_gt: a, dataroot_lq: b}
network_g: {type: MSRResNet, upscale: 2}
train: {total_iter: 2, optim_g: {type: Adam, lr: 0.001}, pixel_opt: {type: L1Loss}}
logger: {wandb: {project: ~}}
"""


def load(folder: Path, *changes: str, text: str = FILE) -> Options:
    (folder / "mine.yml").write_text(text, encoding="utf-8")
    return load_options(folder / "mine.yml", changes)


@pytest.mark.parametrize(
    "change",
    [
        "auto_resume=false", "dist=false", "path.visualization=here", "logger.wandb.name=first", "val.crop_size=64",
        "datasets.val.gt_size=32", "datasets.train.phase=train", "train.net_d_iters=2", "train.warmup_iter=null",
    ],
)  # fmt: skip
def test_a_key_without_effect_is_logged_and_ignored(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, change: str
) -> None:
    with caplog.at_level(logging.INFO, logger="vsr"):
        assert load(tmp_path, change) == load(tmp_path)
    assert f"{change}: ignored" in caplog.text


@pytest.mark.parametrize("change", ["logger.wandb.projekt=a", "train.ema_decai=0.9", "path.visualisation=here"])
def test_a_slip_of_the_pen_is_an_error(tmp_path: Path, change: str) -> None:
    with pytest.raises(OptionError, match="unknown key"):
        load(tmp_path, change)


def test_an_empty_strict_load_is_false_as_in_basicsr(tmp_path: Path) -> None:
    assert not load(tmp_path, text=FILE + "path: {pretrain_network_g: a.pth, strict_load_g: ~}").path.strict_load_g
    assert load(tmp_path, text=FILE + "path: {strict_load_g: ~}").path.strict_load_g


def test_nafnets_file_mirrors_small_images(tmp_path: Path) -> None:
    options = load(tmp_path, text=FILE.replace("SRModel", "ImageRestorationModel"))
    assert options.datasets["train"].dataset.args["enlarge_small"]
