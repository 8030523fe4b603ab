"""Warnings of phases that a shortened run does not reach."""

import pytest
import torch

from vsr.config import load_options
from vsr.engine.checks import log_unreached
from vsr.engine.planning.plan import as_planned
from vsr.engine.train import train
from vsr.registry import MODELS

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


def test_a_tiny_fraction_validates_and_saves_four_times():
    options = as_planned(load_options("train/EDVR/edvr_m_x4_reds", ["train.fraction=0.001"]))
    assert (options.train.total_iter, options.val.val_freq, options.logger.save_checkpoint_freq) == (600, 150, 150)
