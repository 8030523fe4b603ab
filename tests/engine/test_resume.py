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
from vsr.engine.train import train

pytestmark = pytest.mark.fault


@pytest.mark.slow
@pytest.mark.fault
def test_other_rates_need_the_flag(tiny: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    plain = ["val.val_freq=null", "train.scheduler=null"]
    train(load_options(tiny, [*plain, "train.total_iter=4"]))
    arguments = ["-opt", str(tiny), "--set", *plain, "train.optim_g.lr=5e-4"]
    assert train_main([*arguments, "train.total_iter=8"]) == 1
    error = capsys.readouterr().err
    assert "train.optim_g.lr was 0.001 and is 0.0005 now" in error
    assert "--keep" in error
    root = tmp_path / "experiments" / "tiny"
    assert sorted(history(root)) == [1, 2, 3, 4]
    assert "lr: 0.001" in (root / "options.yml").read_text()  # as if it had not been tried
    assert train_main([*arguments, "train.total_iter=8", "--force"]) == 0
    assert "--keep: going on, although train.optim_g.lr was 0.001 and is 0.0005 now" in capsys.readouterr().err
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
    shared_out = ["val.val_freq=null", "datasets.train.batch_size_per_gpu=1"]
    train(load_options(tiny, [*shared_out, "train.accumulate=2", "train.total_iter=5"]))  # the same step needs no flag
    assert draws == [0, 8, 9]
    draws.clear()
    train(load_options(tiny, [*shared_out, "train.accumulate=3"]), keep=True)
    assert draws == [0, *range(10, 19)]
    assert "the number of samples per step was 2 and is 3 now" in caplog.text
    assert "datasets.train.batch_size_per_gpu was 2 and is 1 now" in caplog.text


def test_scaled_numbers_of_steps_do_not_change_unnoticed(tiny: Path) -> None:
    scaled = ["val.val_freq=null", "train.reference_batch=4", "train.scale_iterations=true", "train.total_iter=2"]
    train(load_options(tiny, scaled))  # 4 steps of 2 samples
    with pytest.raises(ValueError, match="the number of samples per step was 2 and is 4 now"):
        train(load_options(tiny, [*scaled, "train.total_iter=8", "datasets.train.batch_size_per_gpu=4"]))


@pytest.mark.slow
def test_a_changed_data_set_is_refused_with_the_names_of_its_files(tiny: Path, clips: Path) -> None:
    plain = ["val.val_freq=null"]
    train(load_options(tiny, [*plain, "train.total_iter=2"]))
    train(load_options(tiny, [*plain, "train.total_iter=3"]))
    longer = load_options(tiny, [*plain, "train.total_iter=4"])
    cv2.imwrite(str(clips / "train" / "a" / "0001.png"), np.zeros((32, 48, 3), np.uint8))
    with pytest.raises(ValueError, match=r"1 file is of another size \(gt/a/0001.png\)"):
        train(longer)
    shutil.rmtree(clips / "train" / "b")
    with pytest.raises(ValueError, match="6 samples now, 11 before; 5 files"):
        train(longer)
    train(longer, keep=True)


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
        train(load_options(tiny, ["val.val_freq=null", "network_g.width=12"]), keep=True)
    assert f"path.pretrain_network_g={weights} path.strict_load_g=false" in str(error.value)
    assert weights.is_file()
