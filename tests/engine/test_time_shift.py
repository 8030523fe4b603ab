"""vsr test --restored: frames that are shifted in time get a warning, and each rival gets its own results."""

import shutil

import cv2
import numpy as np
import pytest
import torch
import yaml

from vsr.cli.main import main
from vsr.engine.evaluation.restored_frames import ShiftWatch
from vsr.media.images import write_image

SCENE = cv2.GaussianBlur(np.random.default_rng(0).random((48, 120, 3), np.float32), (0, 0), 1.5)


def pan(position):
    return SCENE[:, 20 + position : 84 + position]


def shifts(gt, restored):
    """Return what is found if the frames are restored poorly: blurred, noisy and too dark."""
    rng = np.random.default_rng(1)
    watch = ShiftWatch()
    for number, (truth, frame) in enumerate(zip(gt, restored, strict=True)):
        poor = cv2.GaussianBlur(frame, (0, 0), 1) + rng.normal(-0.05, 0.01, frame.shape)
        watch.add(f"clip/{number}", *(torch.tensor(each).permute(2, 0, 1) for each in (poor, truth)))
    return watch.shifts()


@pytest.mark.parametrize("late", [1, 3, -1, -2])
def test_the_shift_of_a_pan_is_found(late):
    assert shifts(map(pan, range(10)), [pan(t - late) for t in range(10)]) == {"clip": late}


def test_a_shift_is_found_where_gt_repeats_each_frame():
    assert shifts([pan(t // 2) for t in range(12)], [pan((t - 1) // 2) for t in range(12)]) == {"clip": 1}


@pytest.mark.parametrize("kind", ["pan", "still", "fade", "black"])
def test_frames_in_time_raise_no_alarm(kind):
    frame = {
        "pan": pan,
        "still": lambda _: pan(0),
        "fade": lambda t: pan(0) * (t + 5) / 15,
        "black": lambda _: 0 * pan(0),
    }
    frames = [frame[kind](t) for t in range(10)]
    assert shifts(frames, frames) == {}


def test_a_still_scene_with_grain_raises_no_alarm():
    rng = np.random.default_rng(2)
    assert shifts([pan(0) + rng.normal(0, 0.03, pan(0).shape) for _ in range(10)], [pan(0)] * 10) == {}


@pytest.mark.slow
def test_rivals_with_equal_folder_names_keep_their_results_and_the_late_one_is_named(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    for folder, late in {"gt": 0, "vrt/results": 0, "rvrt/results": 1, "a/out": 0, "b/out": 0}.items():
        (tmp_path / folder / "x").mkdir(parents=True)
        for t in range(5):
            write_image(tmp_path / folder / "x" / f"{t}.png", (255 * pan(max(t - late, 0))).astype(np.uint8))
    test_set = {"name": "Set", "type": "VideoRecurrentTestDataset", "dataroot_gt": "gt", "num_worker_per_gpu": 0}
    options = {"name": "own", "model_type": "VideoModel", "scale": 2, "datasets": {"test": test_set}}
    options["val"] = {"metrics": {"ssim": {"type": "calculate_ssim"}}}
    (tmp_path / "rival.yml").write_text(yaml.safe_dump(options), encoding="utf-8")

    assert main(["test", "-opt", "rival.yml", "--restored", "rvrt/results"]) == 1
    assert "accept: [shifted_frames]" in capsys.readouterr().err
    shutil.rmtree("results")
    for folder in ("vrt/results", "rvrt/results", "a/out", "b/out", "b/out", "a/out"):
        accepted = ["--set", "accept=[shifted_frames]"] if folder == "rvrt/results" else []
        assert main(["test", "-opt", "rival.yml", "--restored", folder, *accepted]) == 0
        printed = "".join(capsys.readouterr())
        assert ("Set/x is 1 frame late" in printed) == (folder == "rvrt/results")
    names = {path.name for path in (tmp_path / "results").iterdir() if "archived" not in path.name}
    assert names == {"vrt_results", "rvrt_results", "out", "b_out"}
    assert main(["table", "results/vrt_results", "results/rvrt_results"]) == 0
    assert "from rvrt/results (shifted in time: Set/x is 1 frame late)" in capsys.readouterr().out
