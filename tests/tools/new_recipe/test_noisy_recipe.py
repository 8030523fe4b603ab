"""`vsr recipes new --noisy`: the file has no GT, suits short and grey footage, and other data get a clear answer."""

from pathlib import Path

import cv2
import numpy as np
import pytest
import tifffile
import torch
from edited_film import pan
from noisy_clips import scene, with_noise
from videos import write_video

from vsr import build_network
from vsr.cli.main import main
from vsr.config import load_options
from vsr.data.build import build_dataset
from vsr.data.files import video_cache
from vsr.data.inspect.overlap import shared_frames
from vsr.tools.new_recipe import forecast, noisy, split
from vsr.tools.new_recipe.option_file import write_recipe
from vsr.tools.prepare.scan.folder import scan, scan_folder

CPU = torch.device("cpu")
COMMAND = ["recipes", "new", "mine.yml", "--data", "clip", "--noisy"]


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(noisy, "ON_CPU", noisy.ON_CPU._replace(num_feat=4, num_block=1, batch=1, crop=32))
    for module in (split, video_cache):  # not by VSR_CACHE, which would compile the kernels again
        monkeypatch.setattr(module, "cache_root", lambda: tmp_path / "cache")


def write(folder, pictures):
    Path(folder).mkdir(parents=True)
    for number, picture in enumerate(pictures):
        cv2.imwrite(f"{folder}/{number:03d}.png", picture)


def weights(option):
    torch.save({"params": build_network(option).state_dict()}, "start.pth")
    return "start.pth"


def new(data, **more):
    """Write mine.yml; return what was printed, its options, and its sets for training and validation."""
    printed = "\n".join(noisy.write_noisy_recipe(Path("mine.yml"), data=data, device=CPU, **more))
    options = load_options("mine.yml")
    train, val = (build_dataset(options.datasets[key], scale=1, seed=0, key=key) for key in ("train", "val"))
    assert "gt" not in train[0]
    assert "gt" not in val[0]
    assert not shared_frames(train, val)
    assert "GT" not in printed
    return printed, options, train, val


def test_one_video_gives_a_file_without_gt_degradations_or_psnr():
    write_video(Path("noisy.mp4").absolute(), pan(0, 30))
    printed, options, train, val = new("noisy.mp4")
    assert (options.model_type, options.val.best.metric) == ("NoisyVideoModel", "neighbour_error")
    assert (len(train), len(val), train.num_frame, val.num_frame) == (21, 9, 9, 9)
    assert "training: 1 clip, 21 noisy frames of noisy.mp4" in printed
    assert "warning" not in printed
    assert "scan" not in printed
    text = Path("mine.yml").read_text(encoding="utf-8")
    assert [each.dataset.args["dataroot_gt"] for each in options.datasets.values()] == [None, None]
    assert [word for word in ("gt_downscale", "degradations", "psnr", "color") if word in text] == []


def test_the_picture_has_the_colours_of_a_video():
    write_video(Path("red.mp4").absolute(), [np.full((48, 64, 3), (200, 0, 0), np.uint8)] * 10)
    new("red.mp4")
    assert cv2.imread("mine_frames.png")[100, 100] == pytest.approx((0, 0, 200), abs=4)  # BGR


@pytest.mark.parametrize(("frames", "window", "sample"), [(10, 9, 5), (15, 13, 5), (21, 13, 7)])
def test_a_burst_gets_shorter_samples(frames, window, sample):
    write("clip", pan(0, frames))
    printed, options, train, val = new("clip")
    assert (build_network(options.network_g.as_option()).num_frame, train.num_frame) == (window, sample)
    assert (len(train), len(val)) == (frames - sample, sample)
    assert f"a sample has {sample} frames instead of 9" in printed
    assert options.datasets["train"].dataset.args["cache_data"]


@pytest.mark.parametrize(("speed", "far_motion"), [(0, False), (5, True)])
def test_the_network_gets_the_noise_and_the_motion_of_a_stack(speed, far_motion):
    counts = with_noise(1000 * scene(12, (speed, 0), side=96)[:, 0], sigma=50)
    tifffile.imwrite("stack.tif", counts.numpy(), imagej=True, metadata={"axes": "TYX"})
    noisy.write_noisy_recipe(Path("mine.yml"), data="stack.tif", device=CPU)
    options = load_options("mine.yml")
    low, high = options.arrays.range
    assert options.network_g.args["noise"][0] * (high - low) == pytest.approx(50, rel=0.3)
    assert options.network_g.args.get("far_motion", True) == far_motion
    assert options.network_g.args.get("keep_detail", False) == far_motion


def test_too_few_frames_are_refused():
    write("clip", pan(0, 9))
    with pytest.raises(ValueError, match="expected one clip of 10 frames or several of 5 for --noisy, got 9 frames"):
        new("clip")


def test_every_one_of_a_few_clips_is_trained_on_whatever_its_name():
    names = ["a", "b", "c", "input", "noisy"]
    for seed, name in enumerate(names):
        write(f"clips/{name}", pan(seed, 10))
    _, _, train, val = new("clips")
    assert (train.clip_names, len(val.clip_names)) == (names, 4)


def test_a_folder_that_is_named_like_clean_frames_gets_a_warning():
    for name in ("frames", "gt"):
        write(f"clips/{name}", pan(0, 10))
    assert "warning: takes gt as noisy footage" in new("clips")[0]


def test_a_given_split_is_followed():
    for seed, name in enumerate(("train/a", "val/b", "test/c", "other/d")):
        write(f"clips/{name}", pan(seed, 9))
    printed, options, train, val = new("clips")
    assert (train.clip_names, val.clip_names, train.num_frame) == (["a"], ["b"], 9)
    assert options.datasets["test"].dataset.args["dataroot_lq"] == "clips/test"
    assert "left out 1 folder (other)" in printed


@pytest.mark.parametrize("stored", ["as YUV", "with 16 bits"])
def test_grey_footage_gets_a_grey_network(stored):
    grey = [picture[..., 0] for picture in pan(0, 10)]
    if stored == "as YUV":
        data = write_video(Path("clip.mp4").absolute(), [np.dstack([picture] * 3) for picture in grey]).name
    else:
        write(data := "clip", [picture.astype(np.uint16) * 200 for picture in grey])
    _, options, _, _ = new(data)
    assert (options.color, options.network_g.args["num_in_ch"]) == ("gray", 1)


def test_a_black_frame_does_not_make_footage_grey():
    pictures = list(pan(0, 11))
    pictures[5] = np.zeros_like(pictures[5])
    write("clip", pictures)
    assert new("clip", kind="frames")[1].color != "gray"


def test_frames_that_a_scan_drops_are_reported():
    pictures = list(pan(0, 30))
    write("clip", [*pictures, *[np.zeros_like(pictures[0])] * 10])
    scan("clip", scan_folder("clip"))
    printed, _, train, val = new("clip", kind="frames")
    assert f"leaves out {40 - len(train) - len(val)} of 40 frames" in printed


def test_weights_of_an_image_network_get_samples_of_five_frames():
    write("clip", pan(0, 15))
    start = weights({"type": "SRVGGNetCompact", "num_feat": 4, "num_conv": 1, "upscale": 1})
    _, options, train, _ = new("clip", weights=start)
    assert (options.network_g.type, train.num_frame) == ("SRVGGNetCompact", 5)
    assert options.path.pretrain_network_g.endswith("start.pth")


@pytest.mark.parametrize(
    ("option", "message"),
    [
        ({"type": "LKVSR", "num_feat": 4, "num_block": 1, "scale": 2}, "--from: expected scale 1"),
        ({"type": "RecurrentLKVSR", "num_feat": 16, "num_block": 1, "scale": 1}, "--from: .* middle frame of a window"),
    ],
)
def test_other_weights_are_refused(option, message):
    write("clip", pan(0, 10))
    with pytest.raises(ValueError, match=message):
        new("clip", weights=weights(option))


def test_photos_are_refused_with_the_reason():
    write("photos", [pan(seed, 1)[0] for seed in range(10)])
    with pytest.raises(ValueError, match=r"got photos in photos\. .* same scene with other noise.* --kind frames"):
        new("photos")


def test_pairs_are_refused():
    for side in ("gt", "lq"):
        write(f"pairs/{side}/a", pan(0, 2))
    with pytest.raises(ValueError, match=r"got the pairs pairs/gt and pairs/lq\. .* or give --data pairs/lq"):
        new("pairs")


@pytest.mark.parametrize(
    ("words", "message"),
    [(["--task", "x4"], "--task: expected denoise"), (["--task", "denoise", "--lq", "a"], "--lq: expected no pairs")],
)
def test_another_task_and_lq_are_refused(words, message, capsys):
    assert main([*COMMAND, *words]) != 0
    assert message in capsys.readouterr().err


def test_without_the_flag_denoise_says_that_it_takes_the_frames_as_clean():
    write("clip", pan(0, 20))
    start = weights({"type": "LKVSR", "num_feat": 4, "num_block": 1, "scale": 1})
    lines = write_recipe(Path("mine.yml"), data="clip", task="denoise", device=CPU, weights=start)
    assert any("takes the frames as clean" in line and "--noisy" in line for line in lines)


@pytest.mark.slow
@pytest.mark.usefixtures("measured_memory")
def test_the_file_is_checked_trained_tested_and_restores_without_a_word_of_psnr(monkeypatch, capsys):
    monkeypatch.setattr(forecast, "TRIAL", 0.1)
    write("clip", [picture[:32, :32] for picture in pan(0, 10)])
    assert main([*COMMAND, "--task", "denoise", "--kind", "frames", "--steps", "2"]) == 0
    assert main(["data", "check", "-opt", "mine.yml"]) == 0
    assert main(["train", "-opt", "mine.yml"]) == 0
    assert main(["test", "-opt", "mine.yml"]) == 0
    assert main(["table", "experiments/mine"]) == 0
    assert main(["restore", "clip", "restored", "--weights", "experiments/mine"]) == 0
    assert len(list(Path("restored").glob("*.png"))) == 10
    printed = "".join(capsys.readouterr()).replace(str(Path.cwd()), "")
    assert "it will train for about" in printed
    assert "neighbour_error" in printed
    assert "psnr" not in printed.lower()
