"""`vsr data check`, and the checks at the start of a run, on arrays."""

import logging
import shutil
import tracemalloc

import cv2
import numpy as np
import pytest
import tifffile
import torch

from vsr import load_options
from vsr.cli.main import main
from vsr.data.build import build_dataset, dataset_of
from vsr.data.files import storage
from vsr.data.fingerprint import fingerprint
from vsr.data.inspect.overlap import shared_frames
from vsr.data.inspect.pairing.report import check_pairs
from vsr.data.inventory import compare_inventories, inventory
from vsr.data.wrappers import completed
from vsr.tools.prepare.check import check_data
from vsr.utils.resize import imresize

OPTIONS = """
name: bands
model_type: ImageModel
scale: 2
color: bands
datasets:
  train: {type: PairedImageDataset, dataroot_gt: gt, dataroot_lq: lq, gt_size: 16, batch_size_per_gpu: 1}
  val: {type: PairedImageDataset, dataroot_gt: val}
network_g: {type: MSRResNet, num_in_ch: 5, num_out_ch: 5, num_feat: 4, num_block: 1, upscale: 2}
"""


def scene(seed, side=64):
    """Return five smooth bands with values from 0.1 to 0.12."""
    coarse = np.random.default_rng(seed).random((5, 12, 12), np.float32)
    return 0.1 + 0.02 * np.dstack([cv2.resize(band, (side, side)) for band in coarse])


def save_pair(name, gt):
    np.save(f"gt/{name}.npy", gt)
    np.save(f"lq/{name}.npy", imresize(gt, 0.5))


@pytest.fixture(autouse=True)
def _data(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    for folder in ("gt", "lq", "val"):
        (tmp_path / folder).mkdir()
    (tmp_path / "a.yml").write_text(OPTIONS)
    for number in range(3):
        save_pair(number, scene(number))
    np.save("val/v.npy", scene(9))


def options(*overrides):
    return load_options("a.yml", list(overrides))


def test_good_arrays_pass_with_their_bands_type_and_range():
    train, val = check_data(options())
    assert (train.problems, val.problems) == ([], [])
    low, high = scene(9).min(), scene(9).max()
    found = f"GT: 5 bands of float32, values from {low:.6g} to {high:.6g} in 1 decoded image"
    assert val.notes == [f"{found}; [0, 1] becomes [0, 1]"]
    assert train.notes[2:] == ["LQ matches GT in all 3 compared pairs"]
    assert train.fingerprint.startswith("v1-3-64x64x5-32x32x5-")


def test_every_bad_file_is_named():
    holes = scene(0)
    holes[:2, 0, 0] = np.nan
    np.save("gt/0.npy", holes)
    np.save("gt/1.npy", scene(1)[..., :4])
    np.save("lq/2.npy", np.linspace(-20, 300, 32 * 32 * 5).reshape(32, 32, 5).astype(np.int16))
    train, _ = check_data(options())
    problems, notes = "\n".join(train.problems), "\n".join(train.notes)
    assert "0.npy: expected finite values, got 2 that are NaN" in problems
    assert "1.npy: expected 5 bands like" in problems
    assert "2.npy: expected values in [0, 1], got int16 from -20 to 300" in problems
    assert len(train.problems) == 3
    assert "Set arrays.range to [-20, 300] or wider" in notes


def test_a_shift_is_found_in_faint_bands():
    for number in range(3):
        np.save(f"lq/{number}.npy", imresize(np.roll(scene(number), 4, 1), 0.5))
    [problem] = check_data(options())[0].problems
    assert problem.startswith("the pairs do not match: LQ is shifted against GT by x +")


def test_the_fingerprint_depends_on_the_values_and_not_on_their_form(monkeypatch):
    before = fingerprint(dataset_of(options(), "val"))
    shutil.move("val/v.npy", "v.npy")
    tifffile.imwrite("val/v.tif", scene(9).transpose(2, 0, 1), photometric="minisblack", planarconfig="separate")
    monkeypatch.setattr(storage, "PART_BYTES", 10_000)
    assert fingerprint(dataset_of(options(), "val")) == before
    assert fingerprint(dataset_of(options("arrays.range=[0, 2]"), "val")) != before


@pytest.mark.parametrize("order", ["C", "F"])
def test_a_copy_of_a_training_array_is_found_under_any_name(order):
    assert not shared_frames(dataset_of(options(), "train"), dataset_of(options(), "val"))
    np.save("val/copy.npy", np.asarray(scene(1), order=order))
    assert "copy.npy has the same pixels as" in shared_frames(
        dataset_of(options(), "train"), dataset_of(options(), "val")
    )


@pytest.mark.slow
def test_neither_the_start_nor_a_crop_holds_a_large_array(monkeypatch, caplog):
    monkeypatch.setattr(storage, "PART_BYTES", 100_000)
    large = scene(0, 1024)
    save_pair(0, large)
    np.save("val/0.npy", large[::-1])
    loaded = options()
    tracemalloc.start()
    train, val = dataset_of(loaded, "train"), dataset_of(loaded, "val")
    with caplog.at_level(logging.WARNING):
        check_pairs("train", train)
    assert not shared_frames(train, val)
    assert fingerprint(train)
    assert train[0, 0]["gt"].shape == (5, 16, 16)
    made = dataset_of(options("datasets.train.dataroot_lq=null", "datasets.train.gt_downscale=2"), "train")
    assert made[0, 0]["lq"].shape == (5, 8, 8)
    _, peak = tracemalloc.get_traced_memory()
    tracemalloc.stop()
    assert peak < large.nbytes / 5
    assert not [record for record in caplog.records if record.levelno >= logging.WARNING]


def test_a_sample_with_nan_is_replaced_on_request():
    np.save("gt/0.npy", np.full((64, 64, 5), np.nan))
    sample = dataset_of(options("datasets.train.on_bad_sample=skip"), "train")[0, 0]
    assert sample["key"] != "0"
    assert "0.npy: expected finite values" in sample["replaced"]


def test_a_resumed_run_notices_a_changed_clip_array():
    def clips():
        section = {"type": "VideoRecurrentTestDataset", "dataroot_gt": "clip.npy"}
        return inventory(build_dataset(section, scale=2, seed=0, key="val", color="bands"))

    np.save("clip.npy", np.zeros((2, 8, 8, 5), np.float32))
    before = clips()
    np.save("clip.npy", np.zeros((2, 8, 8, 4), np.float32))
    assert compare_inventories(before, clips()) == "1 file is of another size (gt/clip)"


def test_big_endian_float64_of_an_own_set_becomes_float32():
    image = scene(0).transpose(2, 0, 1)
    sample = completed([{"lq": image.astype(">f8"), "gt": image.astype(">f8")}], seed=0, train=False)[0]
    np.testing.assert_array_equal(sample["lq"], image)
    assert sample["lq"].dtype == sample["gt"].dtype == torch.float32


def test_the_contact_sheet_shows_the_chosen_bands():
    np.save("clip.npy", np.broadcast_to([0, 0.2, 0.4, 0.6, 0.8], (3, 32, 32, 5)))
    changes = [
        "val.show_bands=[4, 1, 3]",
        "datasets.train.dataroot_lq=null",
        "datasets.train.degradations=[{type: Resize}]",
    ]
    assert main(["data", "degrade", "clip.npy", "-opt", "a.yml", "--set", *changes]) == 0
    assert cv2.imread("degraded.png")[-100, 100, ::-1].tolist() == [204, 51, 153]


def test_lists_and_flows_are_made_of_clip_arrays(tmp_path):
    first = 40 * scene(0) - 3.9
    (tmp_path / "clips").mkdir()
    np.save("clips/a.npy", np.stack([np.roll(first, 2 * number, 1) for number in range(3)]))
    assert main(["data", "lists", "clips"]) == 0
    assert (tmp_path / "meta_info_clips.txt").read_text() == "a 3 (64,64,5)\n"
    assert main(["data", "flow", "clips", "--workers", "1"]) == 0
    flow = np.load("clips_flow/a/00000001_00000002.npy")
    np.testing.assert_allclose(np.median(flow, (0, 1)), [2, 0], atol=0.2)


def test_the_comparison_with_lmdbs_is_refused(capsys):
    assert main(["data", "speed", "-opt", "a.yml"]) == 1
    assert "no LMDB to compare with" in capsys.readouterr().err
