"""A run of 0.3.0 or earlier keeps its options, or its refusal prints the --set that keeps them."""

import re
import shlex
import shutil
from pathlib import Path

import numpy as np
import pytest
from kit import ROOT

from vsr.config import dump_options, load_options
from vsr.config.dump import stored_options, to_data
from vsr.config.effects import differences
from vsr.engine.planning.kept_options import how_to_keep, kept_values, with_kept
from vsr.engine.train import train
from vsr.media.images import write_image
from vsr.runs.differences import differences as of_runs
from vsr.runs.record import Record
from vsr.tools.sweep.flags import Flags
from vsr.tools.sweep.sweep import read_sweep
from vsr.tools.sweep.sweep_file import override

STAGE_1, STAGE_2 = (f"options/train/FMANet/stage{number}_reds_x4.yml" for number in (1, 2))
BORDER = "val.metrics.psnr.crop_border"
REAL = "options/train/RealBasicVSR/realbasicvsr_reds.yml"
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
    "train.losses.flow.loss_weight=0",  # a term that is off needs no flow files
    "train.total_iter=1", "train.reference_batch=null", "logger.use_tb_logger=false",
)  # fmt: skip


def keep_as_begun(options, state):
    return with_kept(options, kept_values(options, stored_options(state)))


def as_of_0_3_0(text):
    return re.sub(r" *(drop_path_per_sample: false|split_scenes: auto)\n", "", text)


def sharpening_gt():
    first, *others = to_data(load_options(ROOT / REAL).datasets["train"].degradations)
    return override("datasets.train.degradations", [{**first, "gt": True}, *others])


def printed_overrides(refusal):
    return shlex.split(str(refusal).rpartition("add: --set ")[2])


@pytest.mark.parametrize(
    ("recipe", "former"),
    [
        (STAGE_1, [f"{BORDER}=4"]),
        (STAGE_2, ["train.lr_mul.degradation_learning_network=1.0"]),
        (
            REAL,
            ["train.batch_augment=[]", sharpening_gt()],
        ),
    ],
)
def test_a_run_of_a_corrected_recipe_continues_with_the_printed_overrides(recipe, former):
    now = load_options(ROOT / recipe)
    before = load_options(ROOT / recipe, [*former, "split_scenes=always"])
    state = {"options": dump_options(before)}
    stored = stored_options(state)
    advice = how_to_keep(of_runs(Record(options=stored), Record(options=to_data(keep_as_begun(now, state)))), stored)
    assert keep_as_begun(load_options(ROOT / recipe, printed_overrides(advice)), state) == before


def test_a_run_of_nafssr_keeps_its_drop_path_per_sample():
    now = load_options("train/NAFSSR/nafssr_s_x4")
    before = load_options("train/NAFSSR/nafssr_s_x4", ["network_g.drop_path_per_sample=true", "split_scenes=always"])
    state = {"options": as_of_0_3_0(dump_options(now))}
    assert keep_as_begun(now, state) == before != now
    assert [each.key for each in differences(stored_options(state), now, ["result"])] == [
        "network_g.drop_path_per_sample"
    ]
    assert keep_as_begun(now, {"options": dump_options(now)}) == now

    without = load_options("train/NAFSSR/nafssr_t_x4")
    assert differences(stored_options({"options": as_of_0_3_0(dump_options(without))}), without, ["result"]) == []


def test_the_draws_are_no_difference_from_a_run_without_drop_path():
    without, former, now = (
        Record(options=to_data(load_options("train/NAFSSR/nafssr_s_x4", [f"network_g.{override}"])))
        for override in ("drop_path_rate=0.0", "drop_path_per_sample=true", "drop_path_per_sample=false")
    )
    assert [each.key for each in of_runs(without, former)] == ["network_g.drop_path_rate"]
    assert [each.key for each in of_runs(former, now)] == ["network_g.drop_path_per_sample"]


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
    return read_sweep(Path("sweep.yml"), Flags(overrides=(*SMALL, *overrides)), with_code=False)


@pytest.mark.slow
def test_a_sweep_measures_its_runs_again_by_the_corrected_border_and_keeps_their_weights(former_recipe):
    (run,) = sweep(STAGE_1, [0], "split_scenes=always")
    train(run.options)
    weights = (run.root / "models/net_g_1.pth").read_bytes()
    former_recipe()

    (run,) = sweep(STAGE_1, [0])
    assert run.conflicts() == []
    assert list(map(str, run.outdated_measurement())) == [f"{BORDER} was 4 and is 0 now"]
    train(run.options)
    assert not run.has_work()
    assert (run.root / "models/net_g_1.pth").read_bytes() == weights
