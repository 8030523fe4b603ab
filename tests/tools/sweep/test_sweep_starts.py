"""A sweep over a file that fine-tunes: its first check refuses what a variant cannot inherit, and its remedies work."""

import re
from pathlib import Path

import pytest
import torch

import vsr
from vsr.config.findings import RefusalError
from vsr.tools.sweep.checking import check_runs
from vsr.tools.sweep.flags import Flags
from vsr.tools.sweep.sweep import read_sweep

NETWORK = {"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 2}
OPTIONS = f"""
name: mine
model_type: ImageModel
scale: 2
network_g: {NETWORK}
path: {{pretrain_network_g: start.pth}}
datasets:
  train: {{type: PairedImageDataset, dataroot_gt: gt, gt_size: 32}}
train: {{total_iter: 2, losses: {{pixel: {{type: L1Loss}}}}, optim_g: {{type: Adam, lr: 5e-5}}}}
"""


@pytest.fixture(autouse=True)
def fine_tuning(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    Path("gt").mkdir()
    torch.save({"params": vsr.build_network(NETWORK).state_dict()}, "start.pth")
    Path("mine.yml").write_text(OPTIONS, encoding="utf-8")


def check(variant, *overrides):
    text = f"opt: mine.yml\nseeds: [0, 1]\nruns: [{{name: base}}, {{name: idea, {variant}}}]\n"
    Path("s.yml").write_text(text, encoding="utf-8")
    check_runs(read_sweep(Path("s.yml"), Flags(overrides=overrides)), fresh=False)


@pytest.mark.parametrize(
    "variant",
    [
        "train.optim_g.lr: 1e-5",
        "imports: [json]",
        "path.pretrain_network_g: null, train.optim_g.lr: 1e-5",
        "path.pretrain_network_g: null, accept: [fine_tuning_rate]",
    ],
)
def test_a_fine_tuning_and_a_rate_that_is_stated_or_accepted_pass(variant, caplog):
    check(variant)
    assert not [record for record in caplog.records if record.levelname == "WARNING"]


@pytest.mark.parametrize(
    ("variant", "error"), [("network_g.num_feat: 6", ValueError), ("path.pretrain_network_g: null", RefusalError)]
)
def test_the_remedies_of_a_refusal_work_as_printed(variant, error):
    with pytest.raises(error, match="idea: ") as refusal:
        check(variant)
    for_one = re.search(r"the variant \{(.*?)\}", str(refusal.value))[1]
    check(f"network_g.num_feat: 6, {for_one}")
    for_all = str(refusal.value).partition("--set ")[2].partition("\n")[0].split()
    assert bool(for_all) == ("pretrain" not in variant)
    if for_all:
        check(variant, *for_all)


def test_an_own_network_in_the_option_file_itself_is_checked():
    edited = OPTIONS.replace("'num_feat': 4", "'num_feat': 6")
    Path("mine.yml").write_text(f"{edited}imports: [json]\n", encoding="utf-8")
    with pytest.raises(ValueError, match=r"base: expected a network that fits start\.pth"):
        check("train.ema_decay: 0.5")
