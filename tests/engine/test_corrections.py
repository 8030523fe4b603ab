"""Runs and sweeps of 0.3.0 keep the border of 4 pixels in FMA-Net's stage 1, and NAFSSR's drop path per sample."""

import re
import shutil
from pathlib import Path

import numpy as np
import pytest
from kit import ROOT

from vsr.archs.nafssr import NAFSSR
from vsr.config import dump_options, load_options
from vsr.config.dump import stored_options, to_data
from vsr.config.effects import differences
from vsr.engine.sweeps.flags import Flags
from vsr.engine.sweeps.sweep import jobs_of, read_sweep
from vsr.engine.train import train
from vsr.media.images import write_image
from vsr.models.support.corrected_recipes import BORDER, border_of_stage_1, keep_as_begun
from vsr.registry import NETWORKS
from vsr.runs.differences import differences as of_runs
from vsr.runs.folder import read_options
from vsr.runs.identity import Identity

STAGE_1, STAGE_2 = (f"options/train/FMANet/stage{number}_reds_x4.yml" for number in (1, 2))
BLUR = "[{type: FrameAverage, num_frame: 3}]"
SMALL = (
    "network_g.dim=6", "network_g.ds_kernel_size=6", "network_g.us_kernel_size=3", "network_g.num_RDB=1",
    "network_g.growth_rate=2", "network_g.num_dense_layer=1", "network_g.num_flow=1", "network_g.num_FRMA=1",
    "network_g.num_transformer_block=1", "network_g.num_heads=1",
    "datasets.train.dataroot_gt=gt", "datasets.train.gt_size=32", f"datasets.train.degradations={BLUR}",
    "datasets.train.dataroot_lq=null", "datasets.train.dataroot_lq_sharp=null", "datasets.train.dataroot_flow=null",
    "datasets.train.val_partition=null", "datasets.train.batch_size_per_gpu=1", "datasets.train.num_worker_per_gpu=0",
    "datasets.val.dataroot_gt=other", "datasets.val.dataroot_lq=null", "datasets.val.val_partition=null",
    f"datasets.val.degradations={BLUR}", "datasets.val.num_worker_per_gpu=0",
    "train.total_iter=1", "train.reference_batch=null", "logger.use_tb_logger=false",
)  # fmt: skip


def test_only_a_run_of_stage_1_that_began_with_the_border_keeps_it():
    now = load_options(ROOT / STAGE_1)
    before = load_options(ROOT / STAGE_1, [f"{BORDER}=4"])
    state = {"options": dump_options(before)}
    assert keep_as_begun(now, state) == before != now
    assert keep_as_begun(now, state, force=True) == now
    assert keep_as_begun(now, {"options": dump_options(now)}) == now

    other_border = load_options(ROOT / STAGE_1, [f"{BORDER}=2"])
    assert keep_as_begun(other_border, state) == other_border
    stage_2 = load_options(ROOT / STAGE_2, [f"{BORDER}=0"])
    assert keep_as_begun(stage_2, {"options": dump_options(load_options(ROOT / STAGE_2))}) == stage_2


def as_of_0_3_0(text):
    return re.sub(r" *drop_path_per_sample: false\n", "", text)


def test_a_run_of_nafssr_keeps_its_drop_path_per_sample(caplog):
    now = load_options("train/NAFSSR/nafssr_s_x4")
    before = load_options("train/NAFSSR/nafssr_s_x4", ["network_g.drop_path_per_sample=true"])
    state = {"options": as_of_0_3_0(dump_options(now))}
    assert keep_as_begun(now, state) == before != now
    assert "network_g.drop_path_per_sample: stays true, as when the run began" in caplog.text
    assert [each.key for each in differences(stored_options(state), now)] == ["network_g.drop_path_per_sample"]
    assert keep_as_begun(now, state, force=True) == now
    assert keep_as_begun(now, {"options": dump_options(now)}) == now

    without = load_options("train/NAFSSR/nafssr_t_x4")
    assert differences(stored_options({"options": as_of_0_3_0(dump_options(without))}), without) == []


def test_the_draws_are_no_difference_from_a_run_without_drop_path():
    without, former, now = (
        Identity(options=to_data(load_options("train/NAFSSR/nafssr_s_x4", [f"network_g.{override}"])))
        for override in ("drop_path_rate=0.0", "drop_path_per_sample=true", "drop_path_per_sample=false")
    )
    assert [each.key for each in of_runs(without, former)] == ["network_g.drop_path_rate"]
    assert [each.key for each in of_runs(former, now)] == ["network_g.drop_path_per_sample"]


def test_a_resumed_subclass_of_nafssr_is_told_that_its_draws_change(caplog):
    @NETWORKS.register
    class OwnNAFSSR(NAFSSR):
        def __init__(self, **arguments):
            super().__init__(**arguments)

    now = load_options("train/NAFSSR/nafssr_s_x4", ["network_g={type: OwnNAFSSR, up_scale: 4, drop_path_rate: 0.1}"])
    keep_as_begun(now, {"options": dump_options(now)})
    assert "drop path" not in caplog.text
    keep_as_begun(now, {"options": dump_options(now).replace("split_scenes: auto\n", "")})
    assert "OwnNAFSSR drew its drop path for each sample when the run began" in caplog.text


@pytest.fixture
def former_recipe(tmp_path, monkeypatch):
    """Give the current folder two clips and the recipes of 0.3.0; return a function that corrects them."""
    monkeypatch.chdir(tmp_path)
    rng = np.random.default_rng(0)
    for folder in ("gt", "other"):
        Path(folder, "clip").mkdir(parents=True)
        for frame in range(3):
            write_image(Path(folder, "clip", f"{frame}.png"), rng.integers(0, 256, (48, 48, 3), dtype=np.uint8))
    shutil.copytree(ROOT / "options/train/FMANet", "options/train/FMANet")
    corrected = Path(STAGE_1).read_text()
    Path(STAGE_1).write_text(corrected.replace("crop_border: 0", "crop_border: 4"))
    return lambda: Path(STAGE_1).write_text(corrected)


def sweep(file, seeds, *overrides):
    Path("sweep.yml").write_text(f"opt: {file}\nseeds: {seeds}\nall_stages: true\n")
    return read_sweep(Path("sweep.yml"), Flags(overrides=(*SMALL, *overrides)), probes=False)


@pytest.mark.slow
def test_a_finished_run_and_its_sweep_stay_finished(former_recipe):
    (run,) = sweep(STAGE_1, [0])
    train(run.options)
    validated = (run.root / "validation.json").read_text()
    former_recipe()

    train(load_options(STAGE_1, run.arguments[3:]))
    assert (run.root / "validation.json").read_text() == validated

    old, new = sweep(STAGE_1, [0, 1])
    assert jobs_of(old) == []
    assert border_of_stage_1(load_options(STAGE_1, new.arguments[3:])) == 4  # its table compares like with like

    (stated,) = sweep(STAGE_1, [0], f"{BORDER}=0")
    assert stated.has_work()
    train(stated.options, of_sweep=True)
    assert border_of_stage_1(read_options(run.root)) == 0
    assert not stated.has_work()


@pytest.mark.slow
def test_the_earlier_stage_of_a_sweep_stays_finished(former_recipe):
    (run,) = sweep(STAGE_2, [0])
    train(run.earlier.options)
    former_recipe()

    (run,) = sweep(STAGE_2, [0])
    assert [job.run for job in jobs_of(run)] == [run]
