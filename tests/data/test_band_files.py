"""Data sets read arrays and pictures with any bands. Expected values are the arrays that the tests save."""

import logging
import pickle

import cv2
import numpy as np
import pytest
import tifffile
import torch

from vsr.data import build_dataset
from vsr.data.fingerprint import sources_of
from vsr.data.sample import collated
from vsr.utils.resize import imresize

PAIRS = {"type": "PairedImageDataset", "dataroot_gt": "gt", "dataroot_lq": "lq"}
GT_ONLY = {"type": "PairedImageDataset", "dataroot_gt": "gt"}
UNFLIPPED = {"gt_size": 8, "use_hflip": False, "use_rot": False}


@pytest.fixture(autouse=True)
def _in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("gt", "lq"):
        (tmp_path / folder).mkdir()


def values(*shape, seed=0):
    return np.random.default_rng(seed).random(shape, np.float32)


def save(path, array):
    if path.endswith(".npy"):
        np.save(path, array)
    elif path.endswith(".tif"):
        tifffile.imwrite(path, array, photometric="minisblack", planarconfig="contig" if array.ndim > 2 else None)
    else:
        cv2.imwrite(path, array)
    return array


def built(section, *, scale=1, color="bands", **arrays):
    key = "train" if "gt_size" in section or section.get("partition") == "train" else "val"
    return build_dataset(section, scale=scale, seed=0, key=key, color=color, arrays=arrays)


def hwc(tensor):
    return np.moveaxis(tensor.numpy(), -3, -1)


def corner_of(crop, whole):
    [(top, left)] = np.argwhere((whole == crop[0, 0]).all(-1))
    return top, left


@pytest.mark.parametrize("suffix", [".npy", ".tif"])
@pytest.mark.parametrize("cache_data", [False, True])
def test_pairs_keep_their_bands_and_floats(suffix, cache_data):
    gt, lq = save(f"gt/a{suffix}", values(32, 40, 3)), save(f"lq/a{suffix}", values(16, 20, 5, seed=1))
    whole = built(PAIRS | {"cache_data": cache_data}, scale=2)
    np.testing.assert_array_equal(hwc(whole[0]["gt"]), gt)
    np.testing.assert_array_equal(hwc(whole[0]["lq"]), lq)
    assert whole.sample_bytes == gt.nbytes + lq.nbytes

    crops = pickle.loads(pickle.dumps(built(PAIRS | UNFLIPPED | {"cache_data": cache_data}, scale=2)))  # as workers do
    sample = crops[0, 3]
    top, left = corner_of(hwc(sample["lq"]), lq)
    np.testing.assert_array_equal(hwc(sample["gt"]), gt[2 * top : 2 * top + 8, 2 * left : 2 * left + 8])


@pytest.mark.parametrize("bands", [1, 2, 4, 130])
def test_large_flipped_crops_have_the_values_of_the_file(bands):
    gt = save("gt/a.npy", values(132, 132, bands))
    save("lq/a.npy", gt)
    forms = [np.rot90(side, turns) for side in (gt, gt[::-1]) for turns in range(4)]
    for draw in range(3):
        crop = hwc(built(PAIRS | {"gt_size": 132})[0, draw]["gt"])
        assert any(np.array_equal(crop, form) for form in forms)


def test_lq_is_made_from_floats_without_rounding():
    gt = save("gt/a.npy", values(32, 32, 5))
    small = imresize(gt, 0.5)
    np.testing.assert_array_equal(hwc(built(GT_ONLY, scale=2)[0]["lq"]), small)
    crop = hwc(built(GT_ONLY | UNFLIPPED, scale=2)[0, 1]["lq"])
    top, left = corner_of(crop, small)
    np.testing.assert_array_equal(crop, small[top : top + 4, left : left + 4])


def test_each_side_has_its_range_also_below_one_root():
    save("gt/a.npy", np.full((8, 8, 2), -500, np.int16))
    save("gt/b.npy", np.full((8, 8, 4), 3.0))
    with open("pairs.txt", "w") as file:
        file.write("a.npy, b.npy")
    section = PAIRS | {"dataroot_lq": "gt", "meta_info_file": "pairs.txt"}
    sample = built(section, range=[-1000, 1000], lq_range=[0, 4])[0]
    assert (sample["gt"].unique().tolist(), sample["lq"].unique().tolist()) == ([0.25], [0.75])
    with pytest.raises(ValueError, match=r"b\.npy: expected values in \[0, 2\].*arrays\.lq_range"):
        built(section, range=[-1000, 1000], lq_range=[0, 2])[0]


def test_gt_that_is_degraded_at_scale_1_does_not_get_the_range_of_lq():
    save("gt/a.npy", np.full((8, 8, 2), 50.0))
    section = GT_ONLY | {"degradations": [{"type": "GaussianBlur", "sigma": [1, 1]}], "cache_data": True}
    np.testing.assert_allclose(built(section, range=[0, 100], lq_range=[0, 1])[0]["lq"], 0.5, atol=1e-6)


@pytest.mark.parametrize(("name", "bands"), [("a.png", 1), ("a.png", 3), ("a.png", 4), ("a.bmp", 1), ("a.tif", 3)])
def test_ordinary_pictures_have_their_own_channels(name, bands):
    picture = np.random.default_rng(0).integers(0, 256, (24, 24, bands), np.uint8)
    cv2.imwrite(f"gt/{name}", picture)  # its TIFF has LZW, which tifffile lacks
    expected = picture[..., [2, 1, 0, 3][:bands]] if bands > 1 else picture
    np.testing.assert_array_equal(hwc(built(GT_ONLY, scale=2)[0]["gt"]), expected)
    crop = hwc(built(GT_ONLY | UNFLIPPED, scale=2)[0, 1]["gt"])
    windows = np.lib.stride_tricks.sliding_window_view(expected, crop.shape)
    assert (windows == crop).all((-3, -2, -1)).any()


def test_the_range_holds_for_twelve_bits_in_a_png():
    save("gt/a.png", np.full((8, 8), 4095, np.uint16))
    assert built(GT_ONLY, scale=2, range=[0, 4095])[0]["gt"].unique().tolist() == [1.0]


@pytest.mark.parametrize("name", ["b.npy", "b.png"])
def test_a_file_with_other_bands_is_named_before_the_run(name):
    save("gt/a.npy", values(8, 8, 5))
    save(f"gt/{name}", np.zeros((8, 8, 4), np.uint8))
    with pytest.raises(ValueError, match=rf"{name}: expected 5 bands like .*a\.npy, got 4"):
        built(GT_ONLY, scale=2)


@pytest.mark.parametrize("suffix", [".npy", ".tif"])
def test_arrays_of_one_or_three_bands_are_rgb_or_grey(suffix):
    grey, colour = save(f"gt/a{suffix}", values(8, 8)), save(f"gt/b{suffix}", values(8, 8, 3))
    rgb = built(GT_ONLY, scale=2, color="rgb")
    np.testing.assert_array_equal(hwc(rgb[0]["gt"]), np.dstack([grey] * 3))
    np.testing.assert_array_equal(hwc(rgb[1]["gt"]), colour)
    np.testing.assert_allclose(built(GT_ONLY, scale=2, color="gray")[0]["gt"][0], grey, atol=2e-7)


@pytest.mark.parametrize("name", ["a.npy", "a.tif", "a.png"])
def test_other_bands_with_rgb_get_the_advice_to_set_color(name):
    save(f"gt/{name}", np.zeros((8, 8, 4), np.uint8))
    with pytest.raises(ValueError, match=rf"{name}: .* [sS]et color: bands"):
        built(GT_ONLY, scale=2, color="rgb")


def test_ordinary_and_float_tiffs_share_an_rgb_set():
    save("gt/a.tif", np.full((8, 8), 51, np.uint8))
    save("gt/b.tif", np.full((8, 8), 0.2, np.float32))
    dataset = built(GT_ONLY, scale=2, color="rgb")
    torch.testing.assert_close(collated([dataset[0], dataset[1]])["gt"], torch.full((2, 3, 8, 8), 0.2))


@pytest.mark.parametrize("name", ["a.png", "a.pgm"])
def test_a_stray_array_does_not_change_a_set_of_pictures(name, caplog):
    save(f"gt/{name}", np.zeros((8, 8), np.uint8))
    save("gt/a.npy", values(8, 8, 3))
    save("gt/mean.npy", values(3))
    with caplog.at_level(logging.INFO):
        assert built(GT_ONLY, scale=2, color="rgb").keys == ["a"]
    assert "skipped 2 files (.npy 2)" in caplog.text
    assert built({"type": "SingleImageDataset", "dataroot_lq": "gt"}, color="rgb").keys == ["a"]


@pytest.mark.parametrize(("name", "advice"), [("a.nii.gz", "nibabel"), ("a.dcm", "pydicom"), ("a.h5", "h5py")])
def test_other_formats_get_the_way_to_convert_them(name, advice, tmp_path):
    (tmp_path / "gt" / name).write_bytes(b"x")
    for root in ("gt", f"gt/{name}"):
        with pytest.raises(ValueError, match=advice):
            built(GT_ONLY | {"dataroot_gt": root}, scale=2)


def test_an_lmdb_is_refused_with_bands(tmp_path):
    (tmp_path / "gt" / "data.mdb").touch()
    with pytest.raises(ValueError, match="expected files with color: bands, got the LMDB 'gt'"):
        built(GT_ONLY, scale=2)


# --- clips ---------------------------------------------------------------------------------------


@pytest.mark.parametrize("suffix", [".npy", ".tif"])
def test_an_array_with_four_axes_is_a_clip_and_pairs_with_a_folder_of_frames(suffix, tmp_path):
    gt, lq = save(f"gt/a{suffix}", values(5, 16, 16, 4)), values(5, 8, 8, 2, seed=1)
    (tmp_path / "lq/a").mkdir()
    for number, frame in enumerate(lq):
        save(f"lq/a/{number}{suffix}", frame)
    clips = built(PAIRS | {"type": "VideoRecurrentTestDataset", "frames": [1, 3]}, scale=2)
    np.testing.assert_array_equal(hwc(clips[0]["gt"]), gt[1:4])
    np.testing.assert_array_equal(hwc(clips[0]["lq"]), lq[1:4])
    source = sources_of(clips)["a/00000002"]
    assert (source.gt.path, source.gt.frame, source.lq.header.bands) == (str(tmp_path / f"gt/a{suffix}"), 2, 2)

    sample = built(PAIRS | UNFLIPPED | {"type": "VideoTrainDataset", "num_frame": 3}, scale=2)[2, 0]
    top, left = corner_of(hwc(sample["lq"][1]), lq[2])
    np.testing.assert_array_equal(hwc(sample["lq"]), lq[1:4, top : top + 4, left : left + 4])
    np.testing.assert_array_equal(hwc(sample["gt"]), gt[2, 2 * top : 2 * top + 8, 2 * left : 2 * left + 8])


def test_a_clip_array_may_be_the_root_and_have_its_channels_first():
    clip = save("gt/a.npy", values(3, 2, 8, 10))
    section = {"type": "VideoRecurrentTestDataset", "dataroot_lq": "gt/a.npy"}
    np.testing.assert_array_equal(built(section, axes="chw")[0]["lq"], clip)
    singles = built(section | {"type": "SingleImageDataset"}, axes="chw")
    assert singles.keys == ["a/00000000", "a/00000001", "a/00000002"]
    for root in ("gt/a.npy", "gt"):
        with pytest.raises(ValueError, match=r"a\.npy: .*arrays\.axes"):
            built(section | {"dataroot_lq": root})


def test_rgb_frames_saved_with_an_axis_of_one_stay_the_frames_of_one_clip():
    for number in range(2):
        tifffile.imwrite(f"gt/{number}.tif", np.zeros((1, 8, 8, 3), np.uint8), photometric="rgb")
    assert built({"type": "VideoRecurrentTestDataset", "dataroot_lq": "gt"}, color="rgb").keys == ["gt"]


def test_frames_of_different_types_are_stacked_as_floats():
    save("gt/0.npy", np.full((8, 8, 2), 51, np.uint8))
    save("gt/1.npy", np.full((8, 8, 2), 0.2))
    lq = built({"type": "VideoRecurrentTestDataset", "dataroot_lq": "gt"})[0]["lq"]
    torch.testing.assert_close(lq, torch.full((2, 2, 8, 8), 0.2))


@pytest.mark.parametrize("bands", [1, 6])
def test_prediction_reduces_all_bands(bands):
    clip = save("gt/a.npy", values(4, 24, 24, bands))
    section = {"type": "NextFrameDataset", "dataroot": "gt", "partition": "val", "input_size": 2, "frame_interval": 1}
    dataset = built(section | {"W": 12, "H": 12, "with_flow": True})
    means = clip.reshape(4, 12, 2, 12, 2, bands).mean((2, 4))
    np.testing.assert_allclose(hwc(dataset[1]["lq"]), means[1:3], atol=1e-6)
    np.testing.assert_allclose(hwc(dataset[1]["gt"]), means[3], atol=1e-6)
    assert dataset.sample_bytes == sum(dataset[1][name].nbytes for name in ("lq", "gt", "flow"))
