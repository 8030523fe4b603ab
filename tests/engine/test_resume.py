"""Resuming after something was changed: refused, or reported and done exactly."""

import shutil
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest
import torch
from commands import train_main
from kit import history

from vsr.config import load_options
from vsr.data.sets.video import VideoTrainDataset
from vsr.engine.resume import changed_rates
from vsr.engine.train import train

pytestmark = pytest.mark.fault
CONSTANT = {"lr_g": 1e-3, "lr_d": None, "scheduler": None, "warmup_iter": -1, "lr_mul": {}, "samples": 4}
STEPS = {"type": "MultiStepLR", "milestones": [100, 200], "gamma": 0.5}


@pytest.mark.parametrize(
    ("change", "text"),
    [
        ({}, None),
        ({"samples": 8}, None),
        ({"lr_g": 2e-3}, "the rate of network_g in step 51 was 0.001 and is 0.002 now"),
        ({"scheduler": STEPS}, "the rate of network_g in step 101 was 0.001 and is 0.0005 now"),
        ({"scheduler": {**STEPS, "milestones": [40, 45], "gamma": 1.0}}, None),
        ({"warmup_iter": 50}, None),  # that time is over
        ({"warmup_iter": 60}, "the rate of network_g in step 51 was 0.001 and is 0.00085 now"),
        ({"lr_mul": {"spynet": 0.25}}, r"train.lr_mul was {} and is {'spynet': 0.25} now"),
        ({"lr_mul": {"first": 1.0, "last": 1.0}}, None),  # groups with names, at the rates that all had
        ({"lr_d": 1e-4}, None),  # it had none
    ],
)
def test_only_changes_of_future_rates_are_reported(change: dict[str, Any], text: str | None) -> None:
    assert changed_rates(CONSTANT, {**CONSTANT, **change}, range(51, 301)) == text


def test_the_discriminators_rate_counts_too() -> None:
    before = {**CONSTANT, "lr_d": 1e-4}
    found = changed_rates(before, {**before, "lr_d": 2e-4}, range(1, 2))
    assert found == "the rate of network_d in step 1 was 0.0001 and is 0.0002 now"


def test_a_removed_schedule_is_reported() -> None:
    found = changed_rates({**CONSTANT, "scheduler": {"type": "MyLR"}}, CONSTANT, range(1, 2))
    assert found is not None
    assert "can no longer be built" in found
    assert "MyLR" in found


@pytest.mark.slow
@pytest.mark.fault
def test_other_rates_need_force(tiny: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    plain = ["val.val_freq=null", "train.scheduler=null"]
    train(load_options(tiny, [*plain, "train.total_iter=4"]))
    arguments = ["-opt", str(tiny), "--set", *plain, "train.optim_g.lr=5e-4"]
    assert train_main([*arguments, "train.total_iter=8"]) == 1
    error = capsys.readouterr().err
    assert "4.state: expected the learning rates that the run has begun with" in error
    assert "the rate of network_g in step 5 was 0.001 and is 0.0005 now" in error
    assert "--force" in error
    root = tmp_path / "experiments" / "tiny"
    assert sorted(history(root)) == [1, 2, 3, 4]
    assert "lr: 0.001" in (root / "options.yml").read_text()  # as if it had not been tried
    assert train_main([*arguments, "train.total_iter=8", "--force"]) == 0
    assert "--force: the rate of network_g in step 5 was 0.001 and is 0.0005 now" in capsys.readouterr().err
    assert [history(root)[step]["lr"] for step in (4, 5, 8)] == [1e-3, 5e-4, 5e-4]
    assert train_main([*arguments, "train.total_iter=10"]) == 0  # these are its rates now
    assert train_main(["-opt", str(tiny), "--set", *plain, "train.total_iter=10"]) == 1  # no step is left
    assert "train.optim_g.lr was 0.0005 and is 0.001 now" in capsys.readouterr().err


@pytest.mark.fault
def test_another_batch_and_accumulation_repeat_and_lose_no_sample(
    tiny: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    draws: list[int] = []
    original = VideoTrainDataset.__getitem__

    def noted(self: VideoTrainDataset, item: tuple[int, int]) -> Any:
        draws.append(item[1])
        return original(self, item)

    monkeypatch.setattr(VideoTrainDataset, "__getitem__", noted)
    train(load_options(tiny, ["val.val_freq=null", "train.total_iter=4"]))
    assert draws == [0, *range(8)]  # the first one is looked at before the start
    draws.clear()
    train(load_options(tiny, ["val.val_freq=null", "datasets.train.batch_size_per_gpu=1", "train.accumulate=3"]))
    assert draws == [0, *range(8, 20)]
    assert "a step takes 3 samples now, and took 2 before" in caplog.text
    assert "datasets.train.batch_size_per_gpu was 2 and is 1 now" in caplog.text


def test_scaled_numbers_of_steps_do_not_change_unnoticed(tiny: Path) -> None:
    scaled = ["val.val_freq=null", "train.reference_batch=4", "train.scale_iterations=true", "train.total_iter=2"]
    train(load_options(tiny, scaled))  # 4 steps of 2 samples
    with pytest.raises(ValueError, match=r"in step 5 was .* and is .*with scale_iterations the number of processes"):
        train(load_options(tiny, [*scaled, "train.total_iter=8", "datasets.train.batch_size_per_gpu=4"]))


@pytest.mark.slow
def test_a_changed_data_set_is_reported_with_the_consequences(
    tiny: Path, clips: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    plain = ["val.val_freq=null"]
    train(load_options(tiny, [*plain, "train.total_iter=2"]))
    train(load_options(tiny, [*plain, "train.total_iter=3"]))
    assert "the data of" not in caplog.text
    shutil.rmtree(clips / "train" / "b")
    (clips / "val" / "c" / "0004.png").unlink()
    train(load_options(tiny, [*plain, "train.total_iter=4"]))
    # 6 frames of a and 5 of b; three steps of two samples were taken.
    assert "the data of datasets.train differ from the state's: 6 samples now, 11 before; 5 files" in caplog.text
    assert "continues with sample 6 of a new order" in caplog.text
    assert "the data of datasets.val differ from the state's: 8 samples now, 9 before; 1 file is" in caplog.text
    caplog.clear()
    cv2.imwrite(str(clips / "train" / "a" / "0001.png"), np.zeros((32, 48, 3), np.uint8))
    train(load_options(tiny, [*plain, "train.total_iter=5"]))
    assert "1 file is of another size (gt/a/0001.png)" in caplog.text


def test_a_state_of_an_earlier_version_without_an_inventory_resumes(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    save = torch.save

    def without_data(content: dict[str, Any], file: Any) -> None:
        save({key: value for key, value in content.items() if key not in ("format", "data", "resumed_from")}, file)

    with monkeypatch.context() as patch:
        patch.setattr(torch, "save", without_data)
        train(load_options(tiny, ["val.val_freq=null", "train.total_iter=2"]))
    train(load_options(tiny, ["val.val_freq=null", "train.total_iter=3"]))
    assert sorted(history(tmp_path / "experiments" / "tiny")) == [1, 2, 3]


def test_another_network_is_refused_with_the_way_to_use_the_weights(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny, ["val.val_freq=null", "train.total_iter=2"]))
    weights = tmp_path / "experiments" / "tiny" / "models" / "net_g_2.pth"
    with pytest.raises(ValueError, match="network_g: expected the network that the run was trained with") as error:
        train(load_options(tiny, ["val.val_freq=null", "network_g.width=12"]))
    assert f"path.pretrain_network_g={weights} path.strict_load_g=false" in str(error.value)
    assert weights.is_file()
