"""`vsr data check` with further entries of samples, oblong crops, suffixes on both sides and grey images."""

from pathlib import Path

import cv2
import pytest
import yaml
from edited_film import pan

from vsr.config import load_options
from vsr.tools.prepare.check import check_data


@pytest.fixture(params=["PairedImageDataset", "VideoRecurrentTrainDataset"])
def problems(request, tmp_path, monkeypatch):
    """Return a function that checks grey pairs of 64x96 pixels with masks."""
    monkeypatch.chdir(tmp_path)
    for number, frame in enumerate(pan(0, 40)):
        grey = frame[..., 0]
        small = cv2.resize(grey, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA)
        for root, suffix, image in (("gt", "HR", grey), ("lq", "LR", small), ("masks", "mask", small)):
            Path(root, "a").mkdir(parents=True, exist_ok=True)
            cv2.imwrite(f"{root}/a/{number:02d}_{suffix}.png", image)

    def check(**changes):
        train = {"type": request.param, "dataroot_gt": "gt", "dataroot_lq": "lq", "extra": {"mask": "masks"}}
        train |= {"gt_size": [32, 80], "batch_size_per_gpu": 1} | changes
        if "Video" in request.param:
            train["num_frame"] = 3
        network = {"type": "SRVGGNetCompact", "upscale": 2, "num_in_ch": 1, "num_out_ch": 1}
        options = {"name": "a", "scale": 2, "color": "gray", "datasets": {"train": train}, "network_g": network}
        options["model_type"] = "VideoModel" if "Video" in request.param else "ImageModel"
        options["train"] = {"total_iter": 1, "pixel_opt": {"type": "L1Loss"}, "optim_g": {"type": "Adam", "lr": 0.1}}
        Path("a.yml").write_text(yaml.safe_dump(options))
        (result,) = check_data(load_options("a.yml"))
        return result.problems

    return check


@pytest.mark.long_except("Video*")
def test_good_data_have_no_problem(problems):
    assert problems() == []


@pytest.mark.long_except("Video*")
def test_a_damaged_mask_is_named(problems):
    Path("masks/a/01_mask.png").write_bytes(b"no image")
    (problem,) = problems()
    assert "01_mask.png" in problem


def test_a_missing_partner_is_the_only_file_that_is_named(problems):
    Path("lq/a/39_LR.png").unlink()
    assert all("39_" in problem for problem in problems())


def test_a_crop_that_is_too_high_is_reported(problems):
    assert any("gt_size" in problem for problem in problems(gt_size=[96, 96]))
