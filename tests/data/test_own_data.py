"""The data that people bring: names with affixes, several LQ, strips, luma; and advice that can be followed."""

import json
import logging
import re
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from vsr import load_options
from vsr.data import build_dataset
from vsr.data.files.affixes import find_affixes, several_lq
from vsr.data.inventory import compare_inventories, inventory
from vsr.data.loading.loader import items_of, read_item
from vsr.engine.planning.size_schedule import phases_of
from vsr.registry import DATASETS, parameters_of


@pytest.fixture(autouse=True)
def in_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def write(pattern, names, size=(16, 16)):
    """Write an image for each name; its blue is the number of the name."""
    for number, name in enumerate(names):
        pixels = np.random.default_rng(number).integers(0, 256, (*size, 3), np.uint8)
        pixels[..., 0] = number
        path = Path(f"{pattern.format(name)}.png")
        path.parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(str(path), pixels)


def build(kind="PairedImageDataset", key="val", scale=1, color="rgb", /, **arguments):
    section = {"type": kind, "dataroot_gt": "gt", "dataroot_lq": "lq", **arguments}
    return build_dataset({k: v for k, v in section.items() if v is not None}, scale=scale, seed=0, key=key, color=color)


# --- pairs ----------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("gt", "lq"),
    [
        ("baby_HR bird_HR", "baby_LR bird_LR"),
        ("baby_HR_x2 body_HR_x2", "baby_LR_x2 body_LR_x2"),
        ("baby body", "babyx4 bodyx4"),
        ("babyHR birdHR", "babyLR birdLR"),
        ("0001 0011", "0001x4 0011x4"),
        ("gt_001 gt_002", "blur_001 blur_002"),
        ("norain-1 norain-2", "rain-1 rain-2"),
        ("a/sharp_1_x1 b/sharp_2_x1", "a/soft_1_x4 b/soft_2_x4"),
        ("bird_HR", "bird_LR"),
    ],
)
def test_names_with_affixes_are_paired(gt, lq):
    affixes = find_affixes(gt.split(), lq.split()[::-1])
    assert [affixes.lq_name(name) for name in gt.split()] == lq.split()


@pytest.mark.parametrize(
    ("gt", "lq"),
    [
        ("001 002", "011 012"),
        ("1 2", "10 20"),
        ("cat bat", "cow bow"),
        ("img_1", "img_2"),
        ("0001", "0002"),
        ("cat", "car"),
        ("a/1 a/2", "b/1 b/2"),
    ],
)
def test_names_that_are_only_alike_are_not_paired(gt, lq):
    affixes = find_affixes(gt.split(), lq.split())
    assert [affixes.lq_name(name) for name in gt.split()] == gt.split()


def test_the_log_shows_three_pairs_and_a_missing_file_is_named_with_its_affix(caplog):
    write("gt/{}_HR", "abcde")
    write("lq/{}_LR", "abcde")
    with caplog.at_level(logging.INFO):
        dataset = build()
    assert "a_HR.png with a_LR.png, c_HR.png with c_LR.png, e_HR.png with e_LR.png" in caplog.text
    assert all(torch.equal(sample["lq"], sample["gt"]) for sample in dataset)
    Path("lq/d_LR.png").unlink()
    with pytest.raises(ValueError, match=r"1 of GT are missing in LQ \(d_LR\)\. Complete"):
        build()


def test_one_gt_has_several_lq_in_one_folder_unless_that_is_ambiguous():
    write("gt/{}_gt", ["1", "11"])
    write("lq/{}_0.8", ["1", "11"])
    write("lq/{}_rain", ["1", "11"])
    dataset = build()
    assert dataset.keys == ["1_0.8", "1_rain", "11_0.8", "11_rain"]
    assert all(torch.equal(sample["lq"], sample["gt"]) for sample in dataset)
    assert not several_lq(["1", "1_1"], ["1_2", "1_1_1", "1_1_2"])
    assert not several_lq(["1", "2"], ["1", "1 (copy)", "2"])


@pytest.mark.parametrize(("kind", "keys"), [("PairedImageDataset", "a/0 a/1"), ("VideoRecurrentTestDataset", "a")])
def test_one_root_of_gt_goes_with_several_of_lq(kind, keys):
    for root in ("gt", "fog", "rain"):
        write(root + "/a/{}", "01")
    dataset = build(kind, dataroot_lq=["fog", "rain"])
    assert dataset.keys == [f"{root}/{key}" for root in ("fog", "rain") for key in keys.split()]


def test_clips_and_their_frames_are_paired_by_affixes_and_a_list_of_kair_names_the_first_frame():
    for clip in ("beach", "street"):
        write(f"gt/{clip}_sharp/{{}}", ["047", "048", "049"])
        write(f"lq/{clip}_blur/{{}}_lq", ["047", "048", "049"])
    Path("clips.txt").write_text("street_sharp 2 (16,16,3) 048\n")
    [sample] = build("VideoRecurrentTestDataset", meta_info_file="clips.txt")
    assert sample["frames"] == ["048", "049"]
    assert torch.equal(sample["lq"], sample["gt"])


# --- sizes and colours ----------------------------------------------------------------------------


@pytest.mark.parametrize("gt_size", [[8, 32], "whole"])
def test_strips_are_flipped_but_never_transposed(gt_size):
    write("gt/{}", "a", (8, 32))
    dataset = build("PairedImageDataset", "train", 2, dataroot_lq=None, gt_size=gt_size)
    whole = build("PairedImageDataset", "val", 2, dataroot_lq=None)[0]["gt"]
    flipped = {whole.flip(axes).numpy().tobytes() for axes in ((), (1,), (2,), (1, 2))}
    assert {dataset[0, draw]["gt"].numpy().tobytes() for draw in range(30)} == flipped


def test_a_schedule_crops_strips_to_its_own_oblong_sizes():
    write("gt/{}", "a", (8, 32))
    options = {
        "name": "strips",
        "model_type": "ImageModel",
        "scale": 2,
        "datasets": {"train": {"type": "PairedImageDataset", "dataroot_gt": "gt", "gt_size": [4, 8]}},
        "network_g": {"type": "MSRResNet", "upscale": 2},
        "train": {"total_iter": 2, "optim_g": {"type": "Adam", "lr": 0.1}, "pixel_opt": {"type": "L1Loss"}},
    }
    options["datasets"]["train"]["schedule"] = {"wide": {"from_step": 2, "gt_size": [8, 24]}}
    Path("strips.yml").write_text(json.dumps(options))
    loaded = load_options("strips.yml")
    assert [phase.dataset(loaded)[0, 0]["gt"].shape[1:] for phase in phases_of(loaded)] == [(4, 8), (8, 24)]


def test_color_y_is_matlabs_luma_and_grey_pairs_have_a_channel_for_each_view():
    write("gt/a/hr{}", "01")
    rgb = build("PairedImageDataset", "val", 2, dataroot_lq=None)[0]
    luma = build("PairedImageDataset", "val", 2, "gray", dataroot_lq=None, color="y")[0]
    for name in ("lq", "gt"):
        red, green, blue = rgb[name] / 255
        torch.testing.assert_close(luma[name][0], (16 + 65.481 * red + 128.553 * green + 24.966 * blue) / 255)
    pair = build("PairedStereoImageDataset", "val", 2, "gray", dataroot_lq=None)[0]["gt"]
    views = [cv2.cvtColor(cv2.imread(f"gt/a/hr{side}.png"), cv2.COLOR_BGR2GRAY) for side in (0, 1)]
    np.testing.assert_allclose(pair, views, atol=1)


def test_a_damaged_frame_late_in_a_validation_set_is_found_with_its_name():
    write("gt/a/{}", "0123")
    file = Path("gt/a/3.png")
    file.write_bytes(file.read_bytes()[:-30])
    dataset = build("VideoRecurrentTestDataset", "val", 2, dataroot_lq=None)
    with pytest.raises(ValueError, match=r"sample a/3: .*3\.png: expected a complete image"):
        [read_item(dataset, item) for item in items_of(dataset, 0, 1)]


def test_a_resumed_run_notices_a_changed_mask():
    for root in ("gt", "lq", "masks"):
        write(root + "/{}", "ab")
    before = inventory(build(extra={"mask": "masks"}))
    cv2.imwrite("masks/b.png", np.zeros((16, 16, 3), np.uint8))
    assert "extra/mask/b.png" in compare_inventories(before, inventory(build(extra={"mask": "masks"})))


# --- advice ---------------------------------------------------------------------------------------

CLIP_SETS = [name for name in DATASETS.table if "exclude_clips" in parameters_of(DATASETS.get(name))]
OPTIONS = {key for name in DATASETS.table for key in parameters_of(DATASETS.get(name)) if "_" in key}
FAULTS = {
    "gap": lambda: [Path(f"{root}/1/1/im3.png").unlink() for root in ("gt", "lq")],
    "short": lambda: [Path(f"{root}/1/1/im{n}.png").unlink() for root in ("gt", "lq") for n in range(2, 8)],
    "other names": lambda: [
        file.rename(file.with_stem(f"{file.stem[-1]}0")) for file in list(Path("lq").rglob("*.png"))
    ],
    "missing frame": lambda: Path("lq/1/1/im7.png").unlink(),
    "tiny": lambda: write("gt/1/1/im{}", "1234567", (1, 1)),
    "other clips": lambda: Path("lq/1/1").rename("lq/1/7"),
}


@pytest.mark.parametrize("fault", FAULTS)
def test_messages_of_sets_of_clips_only_name_options_of_their_class(fault):
    for clip in ("1/1", "1/2"):
        write(f"gt/{clip}/im{{}}", "1234567")
        write(f"lq/{clip}/im{{}}", "1234567", (8, 8))
    FAULTS[fault]()
    for kind in CLIP_SETS:
        known = parameters_of(DATASETS.get(kind))
        arguments = {"num_frame": 5} | ({"gt_size": 8} if "gt_size" in known else {})
        with pytest.raises(ValueError, match="expected") as refused:
            build(kind, "train" if "gt_size" in known else "val", 2, **arguments)
        advice = str(refused.value).rpartition(". ")[2]
        assert OPTIONS.intersection(re.findall(r"\w+", advice)) <= set(known), (kind, advice)


def followed(advice, change, *positional, **arguments):
    """Return the data set that works with ``change``, after it was refused with this advice."""
    with pytest.raises(ValueError, match=advice):
        build(*positional, **arguments)
    return build(*positional, **arguments | change)


def test_following_the_advice_helps():
    for root in ("gt", "lq"):
        write(root + "/{}", "a")
        write(root + "/{}", "b", (8, 16))
    train = ("PairedImageDataset", "train")
    assert followed("set enlarge_small: true", {"enlarge_small": True}, *train, gt_size=12)[1, 0]["gt"].shape[1] == 12
    assert followed("set gt_size: whole", {"gt_size": "whole"}, *train)[1, 0]["gt"].shape == (3, 8, 16)
    followed("Set batch_size_per_gpu: 1", {"batch_size_per_gpu": 1}, *train, gt_size="whole", batch_size_per_gpu=2)
    followed("Remove gt_size", {"gt_size": None}, gt_size=8)
    followed(r"Remove degradations\.", {"degradations": None}, dataroot_gt=None, degradations=[{"type": "JPEG"}])
    stage = {"type": "VideoCompression", "codec": ["mpeg4"]}
    with_bitrate = {"degradations": [stage | {"bitrate": [100000, 1000000]}]}
    assert followed(r"Set bitrate: \[100000, 1000000\]", with_bitrate, dataroot_lq=None, degradations=[stage])[0]
    write("other/{}", ["cat"])
    write("other/{}", ["dog"], (8, 16))
    Path("pairs.txt").write_text("a.png, cat.png\nb.png, dog.png\n")
    assert len(followed("with lines `gt, lq`", {"meta_info_file": "pairs.txt"}, dataroot_lq="other")) == 2


@pytest.mark.parametrize(
    ("file", "advice"),
    [
        ("a_64x64.yuv", "ffmpeg -f rawvideo"),
        ("frames.zip", "Unpack them"),
        ("a.r3d", r"1 file \(.r3d 1\), which vsr does not read"),
    ],
)
def test_a_folder_of_unreadable_files_is_not_called_a_wrong_path(file, advice):
    Path("gt").mkdir()
    Path("gt", file).write_bytes(b"0" * 100)
    for kind in ("PairedImageDataset", "VideoRecurrentTestDataset"):
        with pytest.raises(ValueError, match=advice) as refused:
            build(kind, "val", 2, dataroot_lq=None)
        assert "Check the path" not in str(refused.value)
