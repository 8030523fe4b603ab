"""Training sets store the frames of videos reduced, and quick to crop. The PNG files of test sets are the reference."""

import pickle
import shutil

import cv2
import numpy as np
import pytest
from videos import write_video

from vsr.data import build_dataset
from vsr.data.files.lmdb_encodings import Picture
from vsr.data.files.video_cache import frames_of_video
from vsr.data.files.video_decoding import PNG, for_crops
from vsr.data.fingerprint import fingerprint
from vsr.data.inspect.overlap import shared_frames
from vsr.utils.resize import imresize


def texture(height, width, seed=0):
    coarse = np.random.default_rng(seed).integers(256, size=(height // 6, width // 6, 3), dtype=np.uint8)
    return cv2.resize(coarse, (width, height), interpolation=cv2.INTER_CUBIC)


@pytest.fixture
def cache(tmp_path, monkeypatch):
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    monkeypatch.setenv("VSR_CACHE_GB", "0.001")  # so that the frames are compressed
    return tmp_path / "cache"


def film(path, pix_fmt="yuv420p"):
    write_video(path, [texture(102, 206, seed) for seed in range(6)], pix_fmt=pix_fmt)
    return path


def training_set(root, scale=2, **more):
    option = {"type": "VideoRecurrentTrainDataset", "dataroot_gt": str(root), "num_frame": 3, "gt_size": 16, **more}
    return build_dataset(option, scale=scale, seed=0, key="train")


@pytest.mark.parametrize(
    ("pix_fmt", "scale", "more"),
    [
        ("yuv420p", 2, {}),
        ("yuv420p", 2, {"gt_downscale": 2, "frames": [1, 4]}),
        ("yuv420p", 2, {"gt_downscale": 3, "cache_data": True}),
        ("yuv420p", 1, {"gt_downscale": 2, "degradations": [{"type": "Noise"}]}),
        ("yuv420p10le", 2, {"gt_downscale": 2}),
    ],
)
@pytest.mark.usefixtures("cache")
def test_samples_and_fingerprint_are_those_of_the_whole_frames(tmp_path, pix_fmt, scale, more):
    video = film(tmp_path / "film.mkv", pix_fmt)
    stored = training_set(video, scale, **more)
    reference = training_set(frames_of_video(video)[0], scale, **more)
    stored = pickle.loads(pickle.dumps(stored))  # as a worker gets it
    for draw in range(4):
        assert all(stored[draw, draw][name].equal(reference[draw, draw][name]) for name in ("lq", "gt"))
    assert fingerprint(stored) == fingerprint(reference)


def test_frames_that_vanish_during_a_run_are_stored_again(tmp_path, cache):
    dataset = training_set(film(tmp_path / "film.mkv"), gt_downscale=2)
    before = dataset[0, 0]["gt"]
    assert not list(cache.rglob("*.png"))
    dataset[5, 1]  # the reader keeps its last crop
    shutil.rmtree(cache)
    assert dataset[0, 0]["gt"].equal(before)


@pytest.mark.usefixtures("cache")
def test_frames_that_a_validation_set_shares_are_found(tmp_path):
    video = film(tmp_path / "film.mkv")
    option = {"type": "VideoRecurrentTestDataset", "dataroot_gt": str(video), "frames": [3, 5]}
    validation = build_dataset(option, scale=2, seed=0, key="val")
    shared = shared_frames(training_set(video, gt_downscale=2, frames=[0, 3]), validation)
    assert shared == f"1, such as {video}, frame 3"
    assert shared_frames(training_set(video, gt_downscale=2, frames=[0, 2]), validation) == ""


@pytest.mark.parametrize(("kind", "factor"), [("raw", 2), ("tiles", 2), ("png", 1)])
def test_a_frame_takes_no_more_space_than_its_png(kind, factor):
    bgr = texture(600, 960)
    if kind == "tiles":
        bgr[100:] = 0
    if kind == "png":
        bgr = np.tile(texture(12, 24), (50, 40, 1))  # a pattern, which only the PNG of the whole repeats well
    data = for_crops(bgr, factor, compress=True)
    picture = Picture(memoryview(data), "frame")
    assert picture.kind == kind
    assert len(data) <= len(cv2.imencode(".png", bgr, PNG)[1])
    assert np.array_equal(picture.read(), imresize(bgr, 1 / factor)[..., ::-1])
