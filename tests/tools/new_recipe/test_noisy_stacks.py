"""`vsr recipes new --noisy` on recordings: stacks, the range of their values, and frames for validation with noise."""

import os
import re
from pathlib import Path

import av
import cv2
import microscope_files as files
import numpy as np
import pytest
import tifffile
import torch

import vsr
from vsr.cli.main import main
from vsr.config import load_options
from vsr.data.build import dataset_of
from vsr.data.files import video_cache
from vsr.media.source import VideoSource
from vsr.tools.new_recipe import forecast, noisy, split
from vsr.tools.new_recipe.noisy import robust_range
from vsr.weights.trained_with import TrainedWith

SIDE = 32
BEAD = 60000
CELLS = cv2.resize(np.random.default_rng(0).uniform(0, 1, (4, 4)), (SIDE, SIDE))  # from 0 to 1


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setattr(noisy, "ON_CPU", noisy.ON_CPU._replace(num_feat=4, num_block=1, batch=1, crop=SIDE))
    for module in (split, video_cache):
        monkeypatch.setattr(module, "cache_root", lambda: tmp_path / "cache")


def recording(count=12, *, channels=1, noise=40, seed=0):
    """Return (t, c, h, w): cells of 200 to 500 counts, and a bead."""
    frames = np.random.default_rng(seed).normal(200 + 300 * CELLS, noise, (count, channels, SIDE, SIDE))
    frames[..., 2:5, 2:5] = BEAD
    return frames.round().astype(np.uint16)


def photons(count=12):
    return np.random.default_rng(0).poisson(0.05 + CELLS, (count, 1, SIDE, SIDE)).astype(np.uint8)


def write_frames(folder, frames, suffix=".png"):
    Path(folder).mkdir(parents=True)
    for number, frame in enumerate(frames):
        cv2.imwrite(f"{folder}/{number:03d}{suffix}", frame[0])


def new(data, **more):
    """Write mine.yml; return what was printed, and its options."""
    printed = noisy.write_noisy_recipe(Path("mine.yml"), data=data, device=torch.device("cpu"), force=True, **more)
    return "\n".join(printed), load_options("mine.yml")


def unchanging(options):
    """Return a network that returns its input, with the settings that the weights of these options would have."""
    network = torch.nn.Identity()
    network.channels = options.network_g.args.get("num_in_ch", 3)
    network.kind, network.scale = "restoration", 1
    network.array_settings = TrainedWith.from_text(TrainedWith.of(options).entries().popitem()[1]).arrays
    return network


def in_counts(sample, options):
    low, high = options.arrays.range
    return low + (high - low) * sample["lq"].numpy()


# --- stacks --------------------------------------------------------------------------------------


@pytest.mark.parametrize("channels", [1, 2])
@pytest.mark.parametrize("write", [files.fiji, files.scanimage])
def test_a_stack_reaches_the_network_and_comes_back_with_all_its_values(write, channels):
    frames = recording(channels=channels).clip(max=30000)
    write("a.tif", frames)
    printed, options = new("a.tif")
    assert "found stacks" in printed
    assert (options.color, options.network_g.args["num_in_ch"]) == ({1: "gray", 2: "bands"}[channels], channels)
    np.testing.assert_allclose(in_counts(dataset_of(options, "val")[2], options), frames[-5:], atol=0.01)

    vsr.restore(unchanging(options), "a.tif")
    assert tifffile.imread("a_restored.tif").dtype == tifffile.imread("a.tif").dtype
    np.testing.assert_array_equal(tifffile.imread("a_restored.tif"), frames.squeeze())


@pytest.mark.parametrize(
    "write",
    [
        lambda path, frames: files.fiji(path, frames, time="Z"),
        lambda path, frames: tifffile.imwrite(path, frames[:, 0]),
        lambda path, frames: tifffile.imwrite(path, frames[:, 0, :, :8]),  # its shape could be (h, w, c)
        lambda path, frames: cv2.imwritemulti(path, list(frames[:, 0])),
        lambda path, frames: cv2.imwritemulti(path, list(frames[:, 0, ..., None].repeat(3, 3))),
    ],
    ids=["slices", "tifffile", "narrow", "pages", "RGB pages"],
)
def test_unmarked_axes_are_asked_for_once_and_the_weights_keep_the_answer(write):
    Path("rec").mkdir()
    write("rec/a.tif", recording())
    with pytest.raises(ValueError, match=r"a\.tif: expected a stack that marks .* got 12 slices .* add --axes thw"):
        new("rec")
    _, options = new("rec", axes="thw")
    assert len(dataset_of(options, "train")) == 7
    vsr.restore(unchanging(options), "rec", "out")
    np.testing.assert_allclose(tifffile.imread("out/a.tif"), tifffile.imread("rec/a.tif"), atol=0.01)


@pytest.mark.parametrize("data", ["rec", "rec/trial_*.tif"])
def test_a_projection_beside_the_stacks_is_left_out(data):
    Path("rec").mkdir()
    for number in range(2):
        files.fiji(f"rec/trial_{number}.tif", recording(seed=number))
    tifffile.imwrite("rec/trial_mean.tif", recording().mean(0, dtype=np.float32)[0])
    printed, options = new(data)
    assert "left out 1 file (rec/trial_mean.tif)" in printed
    assert len(dataset_of(options, "train").clip_names) == 2
    network = vsr.build_network(options.network_g.as_option())
    network.array_settings = unchanging(options).array_settings
    assert len(vsr.restore(network, "rec", "out").finished) == 3


def test_a_truncated_stack_is_named_as_such():
    Path("rec").mkdir()
    for name in "ab":
        files.fiji(f"rec/{name}.tif", recording())
    os.truncate("rec/b.tif", 9000)
    with pytest.raises(ValueError, match=r"rec/b\.tif: .* truncated"):
        new("rec/b.tif")
    assert re.search(r"left out 1 file \(rec/b\.tif\): .* truncated", new("rec")[0])


# --- the range -----------------------------------------------------------------------------------


@pytest.mark.parametrize(("gain", "offset"), [(1, 0), (1, 30000), (1e-3, -0.3), (1e-9, 0)])
def test_the_range_is_that_of_the_cells_and_not_of_a_bead_or_dead_pixels(gain, offset):
    frames = gain * recording(noise=10) + float(offset)
    frames[..., 9, 9:14] = offset - gain * BEAD
    low, high = ((end - offset) / gain for end in robust_range(list(frames)))
    assert (low, high) == (pytest.approx(200, abs=30), pytest.approx(500, abs=40))


def test_a_stack_with_nan_in_each_frame_is_refused_at_once():
    frames = recording().astype(np.float32)
    frames[..., 0] = np.nan
    files.fiji("a.tif", frames)
    with pytest.raises(ValueError, match=r"a\.tif, frame 0: expected finite values"):
        new("a.tif")


def test_the_range_of_rare_photons_is_not_empty():
    assert robust_range([np.random.default_rng(0).poisson(0.0005, (200, 200))]) == (0, 1)


@pytest.mark.parametrize("suffix", [".png", ".tif"])
def test_dim_frames_get_a_range_and_keep_their_format(suffix):
    write_frames("rec", frames := recording(), suffix)
    printed, options = new("rec")
    assert "warning" not in printed
    np.testing.assert_allclose(in_counts(dataset_of(options, "val")[2], options), frames[-5:], atol=0.01)
    vsr.restore(unchanging(options), "rec", "out")
    np.testing.assert_array_equal(cv2.imread(f"out/003{suffix}", cv2.IMREAD_UNCHANGED), frames[3, 0])
    np.testing.assert_array_equal(vsr.restore(unchanging(options), frames[:, 0]), frames[:, 0])


def test_measured_frames_are_a_clip_even_for_a_network_that_takes_photos():
    write_frames("rec", recording())
    _, options = new("rec")
    network = vsr.build_network({"type": "LKVSR", "num_feat": 4, "num_block": 1, "scale": 1, "num_in_ch": 1})
    network.array_settings = unchanging(options).array_settings
    assert len(vsr.restore(network, "rec", "out").finished) == 1


def test_frames_that_span_their_bits_get_no_range_and_their_noise_makes_them_no_photos():
    write_frames("rec", recording().clip(max=600) * np.uint16(100))
    new("rec")
    assert "arrays" not in Path("mine.yml").read_text(encoding="utf-8")


@pytest.mark.parametrize("is_stack", [True, False])
def test_the_result_of_single_photons_is_not_rounded(is_stack):
    data = "a.tif" if is_stack else "rec"
    (files.fiji if is_stack else write_frames)(data, photons())
    network = unchanging(new(data, kind="frames")[1])
    network.forward = lambda frames: frames / 4
    vsr.restore(network, data, "out")
    result = tifffile.imread("out/a.tif")[3] if is_stack else tifffile.imread("out/003.tif")
    np.testing.assert_allclose(result, photons()[3, 0] / 4, atol=1e-6)


def test_a_dim_video_of_16_bits_gets_a_range_and_no_lossy_result():
    frames = recording()
    with av.open("a.mkv", "w") as file:
        stream = file.add_stream("ffv1", rate=25, width=SIDE, height=SIDE, pix_fmt="gray16le")
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame[0], "gray16le")))
        file.mux(stream.encode())
    _, options = new("a.mkv")
    np.testing.assert_allclose(in_counts(dataset_of(options, "val")[2], options), frames[-5:], atol=1)
    assert dataset_of(options, "train")[0]["lq"].median() == pytest.approx(0.5, abs=0.2)

    network = unchanging(options)
    network.forward = lambda frames: frames + 0.5
    vsr.restore(network, "a.mkv")
    half = (options.arrays.range[1] - options.arrays.range[0]) / 2
    restored = np.stack(list(VideoSource("a_restored.mkv").read()))
    np.testing.assert_allclose(restored[..., 0], frames[:, 0] + half, atol=1)
    with pytest.raises(ValueError, match=r"a\.mp4: expected a name that ends in \.mkv"):
        vsr.restore(network, "a.mkv", "a.mp4")


# --- frames for validation -----------------------------------------------------------------------


def footage(count, seed=0):
    return np.random.default_rng(seed).normal(40 + 150 * CELLS, 15, (count, 1, SIDE, SIDE)).clip(0, 255)


ENDINGS = {
    "black": np.zeros((12, 1, SIDE, SIDE)),
    "frozen": footage(1, seed=1).repeat(12, 0),
    "title": np.stack([np.roll(np.pad(255 * np.eye(8), (0, SIDE - 8)), step, 0)[None] for step in range(12)]),
    "shutter": np.random.default_rng(1).normal(40, 15, (12, 1, SIDE, SIDE)).clip(0, 255),
}


@pytest.mark.parametrize("ending", [*ENDINGS, None])
def test_validation_takes_the_beginning_if_the_end_lacks_noise_or_a_scene(ending):
    write_frames("rec", np.concatenate([footage(40), ENDINGS.get(ending, footage(12, seed=2))]).astype(np.uint8))
    printed, options = new("rec", kind="frames")
    train, val = (options.datasets[key].dataset.args["frames"] for key in ("train", "val"))
    assert (train, val) == (([9, -1], [0, 8]) if ending else ([0, -10], [-9, -1]))
    assert f"takes 9 frames from the {'beginning of 1 clip, because' if ending else 'end of 1 clip'}" in printed


def test_validation_skips_frames_if_both_ends_are_black():
    write_frames("rec", np.concatenate([ENDINGS["black"], footage(40), ENDINGS["black"]]).astype(np.uint8))
    printed, options = new("rec", kind="frames")
    train, val = (options.datasets[key].dataset.args["frames"] for key in ("train", "val"))
    assert (train, val) == ([0, -22], [-21, -13])
    assert "validation skips 12 frames" in printed


def test_validation_takes_other_clips_than_those_that_end_in_black():
    write_frames("rec/a", np.concatenate([footage(18), ENDINGS["black"]]).astype(np.uint8))
    write_frames("rec/b", footage(30, seed=1).astype(np.uint8))
    _, options = new("rec", kind="frames")
    assert dataset_of(options, "val").clip_names == ["b"]
    assert len(dataset_of(options, "train")) == 2 * 21


def test_whole_clips_for_validation_skip_the_black_with_which_all_begin():
    Path("rec").mkdir()
    for number in range(noisy.MANY_CLIPS):
        files.fiji(f"rec/{number}.tif", np.concatenate([0 * recording(6), recording(9, seed=number)]))
    assert new("rec")[1].datasets["val"].dataset.args["frames"] == [-9, -1]


def test_a_given_validation_set_skips_its_black_beginning():
    write_frames("rec/train/a", footage(12).astype(np.uint8))
    write_frames("rec/val/b", np.concatenate([ENDINGS["black"], footage(12, seed=1)]).astype(np.uint8))
    assert new("rec", kind="frames")[1].datasets["val"].dataset.args["frames"] == [-9, -1]


@pytest.mark.slow
@pytest.mark.usefixtures("measured_memory")
def test_the_commands_take_a_recording_of_micro_manager_and_keep_its_bead(monkeypatch):
    monkeypatch.setattr(forecast, "TRIAL", 0.1)
    Path("rec").mkdir()
    paths = files.micro_manager("rec", recording(24, channels=2, noise=3), first_pages=23)
    assert main(["recipes", "new", "mine.yml", "--data", "rec", "--task", "denoise", "--noisy", "--steps", "2"]) == 0
    assert main(["data", "check", "-opt", "mine.yml"]) == 0
    assert main(["train", "-opt", "mine.yml"]) == 0
    assert main(["test", "-opt", "mine.yml"]) == 0
    assert main(["restore", "rec", "out", "--weights", "experiments/mine", "--compare"]) == 0
    restored = tifffile.imread(Path("out", paths[0].name))
    tested = tifffile.imread(min(Path("results").rglob("*.tif")))
    assert (restored.shape, restored.dtype, tested.dtype) == ((12, 2, SIDE, SIDE), np.float32, np.float32)
    assert (restored[..., 3, 3].mean(), tested[..., 3, 3].mean()) == pytest.approx((BEAD, BEAD), rel=0.02)


@pytest.mark.slow
@pytest.mark.long
def test_a_test_takes_the_range_from_the_weights_and_measures_beyond_it():
    for name, frames in {"noisy": recording(), "clean": recording(noise=0) + np.uint16(100)}.items():
        Path(name).mkdir()
        files.fiji(f"{name}/a.tif", frames)
    _, options = new("noisy", steps=1)
    vsr.train("mine.yml")
    changes = ["arrays=null", "datasets.val.dataroot_gt=clean", "val.metrics={psnr: {type: calculate_psnr}}"]
    psnr = vsr.test("mine.yml", changes).metrics["val"]["psnr"]

    saved = np.stack([tifffile.imread(path) for path in sorted(Path("results").rglob("*.tif"))]).astype(float)
    squared = np.mean((saved - tifffile.imread("clean/a.tif")[-5:]) ** 2, (1, 2))
    low, high = options.arrays.range
    assert saved.max() > 0.9 * BEAD
    assert psnr == pytest.approx(np.mean(10 * np.log10((high - low) ** 2 / squared)), abs=0.01)
