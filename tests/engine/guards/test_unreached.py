"""Warnings of phases that a shortened run does not reach, and of runs that end far below their input."""

import re
from types import SimpleNamespace

import pytest
import torch
from idea_lab import OPTIONS
from kit import validations

from vsr.config import load_options
from vsr.engine.checks.unreached import log_unreached
from vsr.engine.planning.plan import as_planned
from vsr.engine.train import train
from vsr.engine.validating.verdict import log_if_below_input
from vsr.registry import MODELS
from vsr.reports.summary import Results
from vsr.utils.records import Record

GAN = [
    "network_d={type: UNetDiscriminatorSN, num_feat: 4}",
    "train.optim_d={type: Adam, lr: 1e-4}",
    "train.losses.gan={type: GANLoss, gan_type: vanilla}",
]


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        (["train.freeze={parts: [a], until: 8}", "train.warmup_iter=8"], None),  # step 8 is the last one
        (["train.freeze={parts: [a], until: 9}"], "train.freeze.until is 9"),
        (["train.freeze={parts: [a], until: 8}", "train.fraction=0.5"], None),
        (["train.freeze={parts: [a], until: 4}", "train.fraction=0.1"], "ends at step 1: train.freeze.until is 2"),
        (["datasets.train.schedule.big={from_step: 8, gt_size: 24}"], None),
        (["datasets.train.schedule.big={from_step: 9, gt_size: 24}"], "datasets.train.schedule from step 9"),
        (["datasets.train.iters=[10, 5]", "datasets.train.gt_sizes=[8, 16]"], "datasets.train.iters from step 11"),
        (["train.warmup_iter=9"], "train.warmup_iter is 9"),
        (["train.total_iter=4"], "train.scheduler.periods reaches to step 8"),
        (["train.scheduler={type: MultiStepLR, milestones: [4, 20]}"], "milestones reaches to step 20"),
        ([*GAN, "train.net_d_iters=4", "train.fraction=0.25"], "network_g is never trained"),
        ([*GAN, "train.r1_reg_weight=1"], "R1 penalty is never applied"),
    ],
)
def test_a_phase_after_the_last_step_causes_a_warning(tiny, caplog, overrides, text):
    caplog.set_level("INFO", "vsr")
    options = as_planned(load_options(tiny, overrides))
    caplog.clear()
    log_unreached(options)
    assert text in caplog.text if text else not caplog.records


def frozen_until(tiny, step):
    options = load_options(tiny)
    network = MODELS.build({"type": options.model_type}, options=options, device=torch.device("cpu")).network_g
    return f"train.freeze={{parts: [{next(iter(network.state_dict()))}], until: {step}}}"


def test_a_run_that_finish_ends_during_a_freeze_says_so(tiny, tmp_path, caplog):
    caplog.set_level("INFO", "vsr")
    overrides = ["train.total_iter=100", "train.scheduler={type: WarmupStableDecayLR}", frozen_until(tiny, 50)]
    (tmp_path / "experiments/tiny").mkdir(parents=True)
    (tmp_path / "experiments/tiny/FINISH").write_text("2\n")  # the decay begins after step 2
    train(load_options(tiny, [*overrides, "datasets.val=", "accept=[random_frozen, never_thawed]"]))
    assert "the run ends at step 3: train.freeze.until is 50" in caplog.text


def test_a_run_does_not_stop_early_during_a_freeze(tiny, caplog):
    caplog.set_level("INFO", "vsr")
    stop = ["val.val_freq=1", "val.early_stop={patience: 1, min_delta: 99}"]
    train(load_options(tiny, [*stop, frozen_until(tiny, 6), "accept=[random_frozen]"]))
    assert "stopped early at step 6" in caplog.text


DIVERGES = ["train.total_iter=2", "train.scheduler=null", "train.ema_decay=0", "train.optim_g.lr=1"]


def test_a_diverged_run_names_the_baseline_that_nobody_asked_for(tiny, tmp_path, caplog):
    texts = []
    for asked in ("true", "false"):
        caplog.clear()
        train(load_options(tiny, [*DIVERGES, f"name=run_{asked}", f"val.compare_bicubic={asked}"]))
        texts.append(re.search(r"far WORSE than the input: (.*) with bicubic", caplog.text)[1])
    assert texts[0] == texts[1]
    assert f"PSNR on val is {validations(tmp_path / 'experiments/run_false')[2, 'val']['psnr']:.2f} dB" in texts[1]


@pytest.mark.parametrize(("restored", "warns"), [((27, 31, 40), False), ((24, 31, 40), True)])
def test_a_run_that_gains_on_most_clips_is_not_called_diverged(tiny, caplog, restored, warns):
    def records(values):
        return [Record(key=f"{clip}/0", metrics={"psnr": v}) for clip, v in zip("abc", values, strict=True)]

    model = MODELS.build({"type": "VideoModel"}, options=load_options(tiny), device=torch.device("cpu"), train=True)
    results = Results(name="val", records=records(restored), baseline=records((25, 30, 70)), definitions={"psnr": ""})
    log_if_below_input(model, (SimpleNamespace(name="val"), results), None, SimpleNamespace(asked=lambda: False))
    assert ("WORSE" in caplog.text) == warns


@pytest.mark.parametrize("without", ["datasets.val=", "val.metrics.psnr=null"])
def test_a_diverged_run_without_a_psnr_is_compared_on_training_samples(tiny, caplog, without):
    train(load_options(tiny, [*DIVERGES, without]))
    assert "far WORSE than the input: PSNR on 4 training samples" in caplog.text


@pytest.mark.parametrize(
    "network",
    [
        "{type: MSRResNet, num_feat: 4, num_block: 1, upscale: 2}",
        "{type: WindowNet, num_frame: 3, width: 8}",
        pytest.param(
            "{type: BasicVSR, num_feat: 4, num_block: 1, scale: 2}", marks=[pytest.mark.slow, pytest.mark.long]
        ),
    ],
)
def test_a_diverged_run_on_whole_clips_is_compared_with_any_kind_of_network(tiny, clips, caplog, network):
    on_clips = f"type: VideoRecurrentTrainDataset, dataroot_gt: {clips}/train, num_frame: 3, gt_size: 32"
    data = f"datasets.train={{{on_clips}, batch_size_per_gpu: 1, num_worker_per_gpu: 0}}"
    train(load_options(tiny, [*DIVERGES, "datasets.val=", data, f"network_g={network}"]))
    assert "far WORSE than the input: PSNR on 4 training samples" in caplog.text


@pytest.mark.parametrize("overrides", [["val.metrics={psnr: {type: calculate_psnr}}"], ["datasets.val="]])
def test_a_run_that_is_only_as_good_as_its_input_gets_no_warning(tmp_path, caplog, overrides):
    caplog.set_level("INFO")
    torch.save({"params": {"weight": torch.tensor(0.0)}}, tmp_path / "start.pth")  # the network returns its input
    (tmp_path / "run.yml").write_text(OPTIONS.format(root=tmp_path))
    train(load_options(tmp_path / "run.yml", [f"path.pretrain_network_g={tmp_path}/start.pth", *overrides]))
    assert "WORSE" not in caplog.text
    assert "could not compare" not in caplog.text


def test_a_tiny_fraction_validates_and_saves_four_times():
    options = as_planned(load_options("train/EDVR/edvr_m_x4_reds", ["train.fraction=0.001"]))
    assert (options.train.total_iter, options.val.val_freq, options.logger.save_checkpoint_freq) == (600, 150, 150)
