"""What stops a run before its first step, and what a broken file does in the middle of one."""

import inspect
import json
import re
import time
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from commands import train_main
from kit import ROOT, write_frames
from offenders import assert_no_offenders, numbered_lines

from vsr.config import load_options
from vsr.data.sets.video import VideoTrainDataset
from vsr.engine.train import _train, train
from vsr.models.restoration import RestorationModel


def test_validating_on_frames_that_are_trained_on_is_refused(tiny: Path, clips: Path) -> None:
    overrides = [f"datasets.val.dataroot_gt={clips}/train/a", "datasets.val.frames=[4, 5]", "datasets.train.clips=[a]"]
    with pytest.raises(
        ValueError, match=r"datasets\.val: expected frames that datasets\.train does not hold, .*share 2"
    ):
        train(load_options(tiny, overrides))


def test_parts_of_one_clip_may_be_trained_and_validated_on(tiny: Path, clips: Path) -> None:
    train(
        load_options(
            tiny,
            [
                "train.total_iter=1",
                f"datasets.train.dataroot_gt={clips}/train/a",
                "datasets.train.frames=[0, 2]",
                f"datasets.val.dataroot_gt={clips}/train/a",
                "datasets.val.frames=[3, 5]",
            ],
        )
    )


@pytest.mark.parametrize(
    ("override", "text"),
    [
        ("datasets.train.type=VideoTestDataset", "datasets.train"),
        ("datasets.val.type=VideoTrainDataset", "datasets.val"),
    ],
)
def test_training_and_test_sets_cannot_be_exchanged(tiny: Path, override: str, text: str) -> None:
    extra = ["datasets.train.gt_size=null"] if "train.type" in override else ["datasets.val.gt_size=16"]
    with pytest.raises(ValueError, match=text):
        train(load_options(tiny, [override, *extra]))


def test_an_option_file_without_a_train_section_is_refused(tiny: Path) -> None:
    with pytest.raises(ValueError, match="train: expected"):
        train(load_options(tiny, ["train=null"]))


def test_too_little_memory_for_the_workers_of_validation_is_reported_before_the_first_step(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("LOCAL_WORLD_SIZE", str(1 << 60))  # so many processes share it
    with pytest.raises(ValueError, match=r"datasets\.val: num_worker_per_gpu: expected room in"):
        train(load_options(tiny, ["datasets.val.num_worker_per_gpu=1"]))
    assert not list(tmp_path.glob("experiments/tiny/models/*"))


@pytest.mark.fault
@pytest.mark.parametrize("workers", [0, 2])
def test_a_frame_that_cannot_be_read_ends_the_run_with_its_name(
    tiny: Path, clips: Path, workers: int, capsys: pytest.CaptureFixture[str]
) -> None:
    broken = clips / "train" / "a" / "0003.png"
    broken.write_bytes(broken.read_bytes()[:200])
    arguments = ["-opt", str(tiny), "--set", f"datasets.train.num_worker_per_gpu={workers}"]
    assert train_main(arguments) == 1
    error = capsys.readouterr().err
    assert "a/0003.png" in error
    assert "Traceback" not in error


@pytest.mark.fault
def test_a_diverged_run_stops_with_an_error(tiny: Path, capsys: pytest.CaptureFixture[str]) -> None:
    changes = ["train.max_bad_steps=2", "train.optim_g.lr=1e30", "train.scheduler=null", "train.pixel_opt.type=MSELoss"]
    assert train_main(["-opt", str(tiny), "--set", *changes]) == 1
    assert "train.max_bad_steps: 2" in capsys.readouterr().err


def test_clips_of_several_sizes_train_and_validate(tiny: Path, clips: Path) -> None:
    write_frames(clips / "train" / "large", 4, (40, 64), seed=9)
    write_frames(clips / "val" / "odd", 4, (33, 47), seed=9)  # not even a multiple of the scale
    train(load_options(tiny, ["train.total_iter=2"]))


def test_tensorboard_gets_scalars_and_pictures(tiny: Path, tmp_path: Path) -> None:
    from tensorboard.backend.event_processing.event_accumulator import EventAccumulator

    train(load_options(tiny, ["train.total_iter=4", "logger.use_tb_logger=true"]))
    events = EventAccumulator(str(tmp_path / "experiments" / "tiny" / "tb"), size_guidance={"scalars": 0})
    events.Reload()
    tags = events.Tags()
    assert {"train/pixel", "train/lr", "val/val/psnr"} <= set(tags["scalars"])
    assert [e.step for e in events.Scalars("train/pixel")] == [1, 2, 3, 4]
    assert np.isfinite([e.value for e in events.Scalars("val/val/psnr")]).all()
    picture = events.Images(next(tag for tag in tags["images"] if tag != "train/first batch"))[0]
    assert (picture.width, picture.height) == (3 * 48, 32)  # input, restored, ground truth side by side


def test_the_loop_logs_how_long_it_waits_for_data(tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    sample = VideoTrainDataset.__getitem__
    monkeypatch.setattr(VideoTrainDataset, "__getitem__", lambda *arguments: [time.sleep(0.05), sample(*arguments)][1])
    train(load_options(tiny, ["train.total_iter=2", "train.accumulate=2", "datasets.val="]))
    entries = list(map(json.loads, (tmp_path / "experiments/tiny/log.jsonl").read_text().splitlines()))
    assert len(entries) == 2
    assert all(0.2 <= entry["data_time"] < entry["time"] for entry in entries)  # two batches of two samples


def test_train_py_reaches_the_optimiser_in_six_calls_and_the_loop_fits_on_a_screen(
    tiny: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    stacks = []
    original = torch.optim.Adam.step

    def step(self: Any, *arguments: Any, **keywords: Any) -> Any:
        stacks.append([frame.function for frame in inspect.stack(context=0)])
        return original(self, *arguments, **keywords)

    monkeypatch.setattr(torch.optim.Adam, "step", step)
    assert train_main(["-opt", str(tiny), "--set", "train.total_iter=1"]) == 0
    calls = stacks[0][stacks[0].index("_update") : stacks[0].index("run") + 1]  # the run of vsr/cli/train.py
    assert calls == ["_update", "train_step", "_train", "train", "run"]
    assert all(len(inspect.getsourcelines(part)[0]) <= 60 for part in (_train, RestorationModel.train_step))


def test_the_engine_names_no_paper() -> None:
    lines = numbered_lines((ROOT / "vsr" / "engine").rglob("*.py"))
    found = [f"{where}: {line}" for where, line in lines if re.search("fma-?net|prediction", line, re.IGNORECASE)]
    assert_no_offenders("The engine names no paper", found)
