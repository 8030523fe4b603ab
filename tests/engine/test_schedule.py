"""Patch size, batch and clip length by step."""

import logging
from pathlib import Path
from typing import Any

import lmdb
import pytest
import torch
from kit import assert_same_run, history, run
from runs_in_parts import interrupted, options_of
from tiny_networks import ClipNet

from vsr.compat.datasets import adapt_dataset
from vsr.config import OptionError
from vsr.data.wrappers import CroppedDataset
from vsr.engine.planning.plan import as_planned
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.train import train
from vsr.models.restoration import RestorationModel
from vsr.registry import DATASETS
from vsr.reports.runs import read_run

CLIPS = (
    "network_g={type: ClipNet}", "datasets.train.type=VideoRecurrentTrainDataset", "val.val_at=[2, 3, 6]",
    "val.center_frame_only=true", "val.compare_bicubic=false", "val.metrics.ssim=null",
)  # fmt: skip
SCHEDULE = (
    "datasets.train.schedule={large: {from_step: 4, gt_size: 24, batch_size_per_gpu: 3},"
    " long: {from_step: 7, num_frame: 5, batch_size_per_gpu: 1}}"
)
RESTORMER = ("datasets.train.iters=[2, 1]", "datasets.train.gt_sizes=[8, 12]", "datasets.train.mini_batch_sizes=[2, 1]")


@pytest.fixture(autouse=True)
def no_collection(monkeypatch: pytest.MonkeyPatch) -> None:
    """Collecting garbage at each phase would take most of the time of these runs."""
    monkeypatch.setattr("gc.collect", lambda: 0)


@pytest.fixture
def shapes(monkeypatch: pytest.MonkeyPatch) -> list[tuple[int, ...]]:
    """The shape of GT in each call of ``train_step``."""
    found, original = [], RestorationModel.train_step

    def noted(self: RestorationModel, batches: list[Any], step: int) -> Any:
        found.append(tuple(batches[0]["gt"].shape))
        return original(self, batches, step)

    monkeypatch.setattr(RestorationModel, "train_step", noted)
    return found


def test_a_schedule_equals_a_run_that_is_resumed_with_the_sizes_of_each_phase(
    tiny: Path, tmp_path: Path, shapes: list[tuple[int, ...]]
) -> None:
    train(options_of(tiny, *CLIPS, SCHEDULE, name="whole"))
    first, large, long = (2, 3, 3, 16, 16), (3, 3, 3, 24, 24), (1, 5, 3, 24, 24)
    assert shapes == [large] * 2 + [long] * 2 + [first] * 3 + [large] * 3 + [long] * 2  # two trials come first
    for last, size, frames, batch in ((3, 16, 3, 2), (6, 24, 3, 3), (8, 24, 5, 1)):
        sizes = {"gt_size": size, "num_frame": frames, "batch_size_per_gpu": batch}
        changes = [f"datasets.train.{key}={value}" for key, value in sizes.items()]
        train(options_of(tiny, *CLIPS, *changes, f"train.total_iter={last}", name="parts"), keep=True)
    assert history(tmp_path / "experiments/whole") == history(tmp_path / "experiments/parts")  # keys and losses


@pytest.mark.slow
@pytest.mark.parametrize(("every", "before"), [(2, 4), (3, 5), (5, 8)])  # the state: before, at and after a boundary
@pytest.mark.long_except("3-5")
def test_resuming_across_a_boundary_is_exact(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, every: int, before: int
) -> None:
    settings = (*CLIPS, SCHEDULE, "train.accumulate=2", f"logger.save_checkpoint_freq={every}")
    train(options_of(tiny, *settings, name="whole"))
    with monkeypatch.context() as patch:
        patch.setattr("vsr.engine.building.try_largest", lambda *_: None)  # it would meet the interruption
        interrupted(monkeypatch, options_of(tiny, *settings, name="parts"), before=before)
    train(options_of(tiny, *settings, name="parts"))
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/parts", 8)


@pytest.mark.slow
@pytest.mark.long
def test_two_processes_with_workers_resume_across_a_boundary_and_stop_early_together(
    tiny: Path, tmp_path: Path
) -> None:
    script = tmp_path / "runs.py"
    script.write_text(
        "import gc, sys\n"
        "from vsr.config import load_options\nfrom vsr.engine.train import train\nfrom vsr.processes import dist\n"
        "gc.freeze()\n"
        "for more in (['name=whole'], ['name=parts', 'train.total_iter=2'], ['name=parts']):\n"
        "    train(load_options(sys.argv[1], [*sys.argv[2:], *more]))\n"
        "dist.shutdown()\n"
    )
    settings = [*CLIPS, SCHEDULE, "datasets.train.num_worker_per_gpu=1", "datasets.train.worker_start_method=fork"]
    # No validation after that of step 2 gains 99 dB, so the runs stop after step 8.
    settings += ["val.val_at=[2, 3, 6, 8]", "train.total_iter=20", "val.early_stop={patience: 4, min_delta: 99}"]
    status, output = run(str(script), str(tiny), *settings, world=2)
    assert status == 0, output
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/parts", 8)


def test_restormers_keys_set_the_sizes_and_the_last_phase_goes_on(tiny: Path, shapes: list[tuple[int, ...]]) -> None:
    train(options_of(tiny, *RESTORMER, "train.total_iter=4", "datasets.val=null"))
    assert shapes[-4:] == [(2, 3, 8, 8)] * 2 + [(1, 3, 12, 12)] * 2


def test_restormers_keys_are_limited_by_the_sizes_of_the_set(tiny: Path, caplog: pytest.LogCaptureFixture) -> None:
    phases = phases_of(options_of(tiny, *RESTORMER, "datasets.train.gt_size=10", "datasets.train.batch_size_per_gpu=1"))
    assert [(s.first, s.last, s.crop, s.section.batch_size_per_gpu) for s in phases] == [
        (1, 2, (8, 8), 1),
        (3, 8, (10, 10), 1),
    ]
    assert "gt_sizes: limited to gt_size, 10" in caplog.text


def test_the_parts_of_a_mix_follow_the_schedule(tiny: Path, clips: Path, shapes: list[tuple[int, ...]]) -> None:
    part = f"{{type: VideoRecurrentTrainDataset, dataroot_gt: '{clips}/train', num_frame: 2, gt_size: 8}}"
    mix = f"datasets.train={{type: MixedDataset, datasets: [{part}, {part}]}}"
    schedule = "datasets.train.schedule.wide={from_step: 2, gt_size: [12, 20], num_frame: 4}"
    train(options_of(tiny, CLIPS[0], "datasets.val=null", mix, schedule, "datasets.train.num_worker_per_gpu=0"))
    assert shapes[2:4] == [(1, 2, 3, 8, 8), (1, 4, 3, 12, 20)]


def test_a_class_for_basicsr_with_an_lmdb_follows_restormers_keys(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, shapes: list[tuple[int, ...]]
) -> None:
    class Pairs(torch.utils.data.Dataset):
        def __init__(self, opt: dict[str, Any]) -> None:
            self.side, self.database = opt["gt_size"], lmdb.open(str(tmp_path / "pairs.lmdb"))

        def __len__(self) -> int:
            return 4

        def __getitem__(self, index: int) -> dict[str, torch.Tensor]:
            return {"lq": torch.rand(3, 3, self.side // 2, self.side // 2), "gt": torch.rand(3, self.side, self.side)}

    get = DATASETS.get
    monkeypatch.setattr(DATASETS, "get", lambda name: adapt_dataset(Pairs) if name == "REDSDataset" else get(name))
    train(options_of(tiny, "datasets.train.type=REDSDataset", *RESTORMER, "train.total_iter=3", "datasets.val=null"))
    assert shapes[-3:] == [(2, 3, 8, 8)] * 2 + [(1, 3, 12, 12)]


def test_a_set_without_gt_size_is_cropped_at_one_place_in_lq_gt_and_flow() -> None:
    lq = torch.arange(3 * 6 * 9.0).reshape(3, 6, 9)
    sample = {"key": "a", "lq": lq, "flow": lq[:2], "gt": lq.repeat_interleave(2, 1).repeat_interleave(2, 2)}
    whole = {(0, draw): sample for draw in range(9)}
    crops = [CroppedDataset(whole, (4, 8), 2, seed=0)[item] for item in whole]
    for crop in crops:
        assert crop["gt"].shape == (3, 4, 8)
        assert torch.equal(crop["gt"][:, ::2, ::2], crop["lq"])
        assert torch.equal(crop["flow"], crop["lq"][:2])
    assert len({float(crop["lq"][0, 0, 0]) for crop in crops}) > 4
    with pytest.raises(ValueError, match=r"sample a: expected GT of at least 14x14, .* got 12x18"):
        CroppedDataset(whole, (14, 14), 2, seed=0)[0, 0]


def test_a_phase_that_does_not_fit_in_memory_stops_the_run_before_its_first_step(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    original = ClipNet.forward

    def limited(self: ClipNet, x: torch.Tensor) -> torch.Tensor:
        if x.shape[1] > 3:
            raise torch.OutOfMemoryError("CUDA out of memory")
        return original(self, x)

    monkeypatch.setattr(ClipNet, "forward", limited)
    with pytest.raises(RuntimeError, match=r"step 7, tried in advance: .* lq 1x5x3x12x12 .*datasets\.train\.schedule"):
        train(options_of(tiny, *CLIPS, SCHEDULE))
    assert not (tmp_path / "experiments/tiny/log.jsonl").exists()


@pytest.mark.parametrize(("size", "text"), [("gt_size: 400", "gt_size"), ("num_frame: 5", "the window of network_g")])
def test_a_phase_that_data_or_network_refuse_stops_the_run_before_its_first_step(
    tiny: Path, shapes: list[tuple[int, ...]], size: str, text: str
) -> None:
    with pytest.raises(ValueError, match=rf"the phase from step 7: datasets\.train.*{text}"):
        train(options_of(tiny, f"datasets.train.schedule.late={{from_step: 7, {size}}}"))
    assert not shapes


@pytest.mark.parametrize(
    ("overrides", "text"),
    [
        (RESTORMER[:1], "expected gt_sizes or mini_batch_sizes"),
        ((*RESTORMER, "datasets.train.iters=[1]"), "expected 1 values"),
        ((*RESTORMER, "datasets.train.gt_sizes=[8, 9]"), "expected a multiple of scale 2, got 9"),
        ((*RESTORMER, SCHEDULE), "expected this or iters"),
        ((SCHEDULE, "datasets.train.schedule.long.from_step=4"), "one phase from step 4"),
        ((SCHEDULE, "datasets.train.schedule.long.gt_size=[8]"), r"a side or \[height, width\]"),
        (("datasets.val.schedule.a.from_step=2",), "in datasets.train only"),
    ],
)
def test_mistakes_in_a_schedule_are_named(tiny: Path, overrides: tuple[str, ...], text: str) -> None:
    with pytest.raises(OptionError, match=text):
        options_of(tiny, *overrides)


def test_scale_iterations_moves_the_boundaries(tiny: Path) -> None:
    for keys, firsts in (((SCHEDULE,), [1, 7, 13]), (RESTORMER, [1, 5])):
        options = options_of(tiny, *keys, "train.reference_batch=4", "train.scale_iterations=true")
        assert [phase.first for phase in phases_of(as_planned(options))] == firsts


def test_the_log_has_the_end_of_each_phase_and_counts_later_phases_by_their_size(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    clock, original = [0.0], RestorationModel.train_step

    def timed(self: RestorationModel, batches: list[Any], step: int) -> Any:
        clock[0] += batches[0]["lq"].numel() / 144  # 8, 27 and 15 s in the three phases
        return original(self, batches, step)

    monkeypatch.setattr(RestorationModel, "train_step", timed)
    monkeypatch.setattr("vsr.reports.tracking.log.time.perf_counter", lambda: clock[0])
    with caplog.at_level(logging.INFO):
        train(options_of(tiny, *CLIPS, SCHEDULE, "logger.print_freq=100"))
    assert list(history(tmp_path / "experiments/tiny")) == [3, 6, 8]
    assert [line.split("left ")[1] for line in caplog.messages if " pixel " in line] == [
        "1.9 min",  # 111 s
        "30 s",
        "0 s",
    ]
    assert "1.5 epochs in 8 steps" in caplog.text  # 3 x 2 + 3 x 3 + 2 x 1 = 17 draws of 11 samples
    assert read_run(tmp_path / "experiments/tiny").samples is None  # so no chart multiplies the steps by one batch
