"""Further entries of samples: from folders and LMDBs, and from degradations."""

import logging
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from vsr.data import build_dataset, to_device
from vsr.data.loading.loader import items_of, read_item
from vsr.data.sample import collated
from vsr.registry import BATCH_AUGMENTS

FRAMES = [f"im{number}" for number in range(1, 8)]
CLIPS = ["00001/0001", "00001/0002"]
NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "noise_range": [5, 50], "clip": False, "extra": "sigma"}


def save(path, pixels):
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".npy":
        np.save(path, pixels)
    else:
        cv2.imwrite(str(path), pixels[..., ::-1] if pixels.ndim == 3 else pixels)


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """Random pairs, with the red of LQ as ``mask``, GT as ``guide``, and LQ / 2 twice as the array ``events``."""
    root, rng = tmp_path_factory.mktemp("extras"), np.random.default_rng(0)
    for number, clip in enumerate(CLIPS):
        save(root / f"level/{clip}.npy", np.float64(number + 0.5))
        for position, frame in enumerate(FRAMES):
            gt = rng.integers(0, 256, (24, 32, 3), np.uint8)
            lq = rng.integers(0, 256, (12, 16, 3), np.uint8)
            for name, pixels in {"gt": gt, "lq": lq, "guide": gt, "mask": lq[..., 0]}.items():
                save(root / f"{name}/{clip}/{frame}.png", pixels)
            save(root / f"events/{clip}/{frame}.npy", np.dstack([lq, lq]) / 2)
            save(root / f"time/{clip}/{frame}.npy", np.int64(position))
    return root


def build(root, kind, *extras, key="train", scale=2, **arguments):
    section = {"type": kind, "dataroot_gt": str(root / "gt"), "dataroot_lq": str(root / "lq")}
    section["extra"] = {name: str(root / name) for name in extras}
    return build_dataset(section | arguments, scale=scale, seed=0, key=key)


def assert_maps_follow(sample):
    assert torch.equal(sample["mask"], sample["lq"][..., :1, :, :])
    assert torch.equal(sample["events"], torch.cat([sample["lq"]] * 2, -3) / 2)
    guide = sample["guide"]
    assert torch.equal(guide[len(guide) // 2] if guide.dim() > sample["gt"].dim() else guide, sample["gt"])


@pytest.mark.parametrize("gt_size", [8, [8, 16], "whole"])
@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        ("PairedImageDataset", {}),
        ("VideoTrainDataset", {"num_frame": 3, "random_reverse": True, "interval_list": [1, 2]}),
        ("VideoRecurrentTrainDataset", {"num_frame": 4, "random_reverse": True, "cache_data": True}),
        ("REDSDataset", {"num_frame": 3}),
        ("Vimeo90KDataset", {}),
        ("Vimeo90KRecurrentDataset", {"flip_sequence": True}),
    ],
)
def test_maps_are_cropped_flipped_and_reversed_with_their_images(root, kind, arguments, gt_size):
    dataset = build(root, kind, "mask", "guide", "events", gt_size=gt_size, **arguments)
    samples = [dataset[draw % len(dataset), draw] for draw in range(6)]
    for sample in samples:
        assert_maps_follow(sample)
        assert sum(value.nbytes for value in sample.values() if torch.is_tensor(value)) == dataset.sample_bytes
    batch = to_device(collated(samples))
    assert torch.equal(batch["mask"], batch["lq"][..., :1, :, :])
    assert batch["gt"].shape[-2:] == {"8": (8, 8), "[8, 16]": (8, 16), "whole": (24, 32)}[str(gt_size)]


@pytest.mark.parametrize(
    ("kind", "arguments"),
    [
        ("PairedImageDataset", {}),
        ("VideoTestDataset", {"num_frame": 5}),
        ("VideoRecurrentTestDataset", {"frames": [2, 5]}),
        ("VideoTestVimeo90KDataset", {}),
    ],
)
def test_test_sets_have_whole_maps_for_the_frames_of_their_windows(root, kind, arguments):
    dataset = build(root, kind, "mask", "guide", "events", key="val", **arguments)
    checked_at_start = [read_item(dataset, item) for item in items_of(dataset, 0, 1)]
    for sample in [dataset[0], *checked_at_start]:
        assert_maps_follow(sample)


def test_a_mix_has_the_entries_of_its_parts_and_refuses_a_part_without_them(root):
    part = {"type": "PairedImageDataset", "dataroot_gt": str(root / "gt"), "gt_size": 8}
    guided = {**part, "extra": {"guide": str(root / "guide")}}
    sample = build_dataset({"type": "MixedDataset", "datasets": [guided, guided]}, scale=2, seed=0, key="train")[20, 1]
    assert torch.equal(sample["guide"], sample["gt"])
    with pytest.raises(ValueError, match=r"datasets\[1\].*guide.*same num_frame, gt_size, extra"):
        build_dataset({"type": "MixedDataset", "datasets": [guided, part]}, scale=2, seed=0, key="train")


def test_numbers_keep_their_values_one_for_a_clip_or_one_for_each_frame(root):
    sample = build(root, "Vimeo90KRecurrentDataset", "level", "time", gt_size=8, num_frame=3, flip_sequence=True)[1, 0]
    assert torch.equal(sample["level"], torch.tensor(1.5))
    assert torch.equal(sample["time"], torch.tensor([2.0, 3, 4, 4, 3, 2]).view(6, 1, 1, 1))
    assert torch.equal(build(root, "PairedImageDataset", "time", gt_size=8)[3, 0]["time"], torch.tensor(3.0))


def test_one_map_serves_all_frames_of_its_clip(root, tmp_path):
    for clip in CLIPS:
        save(tmp_path / f"{clip}.png", cv2.imread(str(root / f"mask/{clip}/im1.png"), cv2.IMREAD_GRAYSCALE))
    sample = build(root, "Vimeo90KRecurrentDataset", gt_size=8, extra={"mask": str(tmp_path)})[1, 5]
    assert torch.equal(sample["mask"], sample["lq"][:1, :1].expand(7, -1, -1, -1))


@pytest.mark.parametrize("arguments", [{"gt_size": 8, "gt_downscale": 2}, {"gt_size": 28, "enlarge_small": True}])
def test_maps_of_gt_are_reduced_and_stretched_with_it(root, arguments):
    sample = build(root, "PairedImageDataset", "guide", dataroot_lq=None, **arguments)[2, 3]
    assert torch.equal(sample["guide"], sample["gt"])


def test_small_pairs_are_mirrored_with_their_maps(root):
    dataset = build(root, "PairedImageDataset", "mask", "guide", "events", gt_size=32, enlarge_small=True)
    assert_maps_follow(dataset[0, 1])
    dataset.use_hflip = dataset.use_rot = False
    lq = cv2.imread(str(root / "lq/00001/0001/im1.png"))
    mirrored = cv2.copyMakeBorder(lq, 0, 4, 0, 0, cv2.BORDER_REFLECT)  # as NAFNet's padding
    np.testing.assert_array_equal(dataset[0, 0]["lq"].permute(1, 2, 0), mirrored[..., ::-1])


def test_maps_move_with_the_layers_of_a_clip_of_photos(root):
    section = {"type": "PhotoClipRecurrentDataset", "dataroot_gt": str(root / "gt"), "num_frame": 3, "cut_prob": 0.5}
    section |= {"gt_size": [8, 16], "extra": {name: str(root / name) for name in ("guide", "events", "time")}}
    dataset = build_dataset(section, scale=2, seed=0, key="train")
    for draw in range(4):
        sample = dataset[draw, draw]
        assert (sample["guide"].int() - sample["gt"].int()).abs().max() <= 1  # channel by channel, other rounding
        assert sample["events"].shape == (3, 6, 4, 8)
        assert sample["time"] == draw


def test_maps_of_stereo_pairs_follow_the_swapped_and_shifted_views(tmp_path):
    rng = np.random.default_rng(0)
    for side in (0, 1):
        view = rng.integers(0, 256, (16, 24, 3), np.uint8)
        save(tmp_path / f"gt/a/hr{side}.png", view)
        save(tmp_path / f"guide/a/hr{side}.png", view)
        save(tmp_path / f"gt/a/total{side}.npy", view.sum(2))
    section = {"type": "PairedStereoImageDataset", "dataroot_gt": str(tmp_path / "gt"), "gt_size": [8, 12]}
    section |= {"flip_RGB": True, "random_offset": 2}
    section["extra"] = {"guide": str(tmp_path / "guide"), "total": str(tmp_path / "gt")}
    dataset = build_dataset(section, scale=2, seed=0, key="train")
    for draw in range(8):
        sample = dataset[0, draw]
        assert torch.equal(sample["guide"], sample["gt"])
        assert torch.equal(sample["total"], sample["gt"].unflatten(0, (2, 3)).sum(1).float())


def test_an_lmdb_gives_the_same_maps_as_its_folder(root, tmp_path):
    lmdb = pytest.importorskip("lmdb")
    from vsr.data.files.lmdb_encodings import encode

    with lmdb.open(str(tmp_path / "mask.lmdb")) as database, database.begin(write=True) as transaction:
        for file in (root / "mask").rglob("*.png"):
            key = file.relative_to(root / "mask").with_suffix("").as_posix()
            transaction.put(key.encode(), encode(cv2.imread(str(file)), "raw"))
    extra = {"mask": str(tmp_path / "mask.lmdb")}
    sample = build(root, "VideoTrainDataset", num_frame=3, gt_size=8, extra=extra)[9, 2]
    assert torch.equal(sample["mask"], sample["lq"][:, :1])


def test_files_may_have_a_suffix_of_their_own(root, tmp_path, caplog):
    for file in (root / "mask").rglob("*.png"):
        save(tmp_path / file.parent.relative_to(root / "mask") / f"{file.stem}_m.png", cv2.imread(str(file)))
    with caplog.at_level(logging.INFO):
        sample = build(root, "PairedImageDataset", key="val", extra={"mask": str(tmp_path)})[8]
    assert torch.equal(sample["mask"], sample["lq"][:1])
    assert "00001/0001/im1 with 00001/0001/im1_m.png" in caplog.text


@pytest.mark.parametrize(
    ("file", "content", "message"),
    [
        ("mask/00001/0002/im3.png", None, r"extra.mask: expected a file for each frame of clip '00001/0002'.*: im3\."),
        ("mask/00001/0002/im3.png", np.zeros((11, 16), np.uint8), r"im3.png: expected the size of its LQ, 12x16"),
        ("mask/00001/0002/im3.png", np.eye(3, dtype=np.uint8)[np.zeros((12, 16), int)], "im3.png: expected a grey"),
        ("events/00001/0002/im3.npy", np.zeros((12, 16, 2)), "im3.npy: expected 6 channels"),
        ("events/00001/0002/im3.npy", np.array([{}]), "im3.npy: expected an array of numbers"),
        ("time/00001/0002/im3.npy", np.zeros(2), r"im3.npy: expected the shape of .*im1.npy, \(\), got \(2,\)"),
    ],
)
def test_a_missing_or_unfit_file_is_named(root, tmp_path, file, content, message):
    name = file.partition("/")[0]
    shutil.copytree(root / name, tmp_path / name)
    (tmp_path / file).unlink()
    if content is not None:
        save(tmp_path / file, content)

    def read_every_frame():
        dataset = build(root, "VideoRecurrentTestDataset", key="val", extra={name: str(tmp_path / name)})
        return [read_item(dataset, item) for item in items_of(dataset, 0, 1)]

    with pytest.raises(ValueError, match=message):
        read_every_frame()


def test_arrays_beside_pictures_of_the_same_names_are_refused(root, tmp_path):
    for name in ("gt", "events"):
        shutil.copytree(root / name, tmp_path, dirs_exist_ok=True)
    with pytest.raises(ValueError, match=r"got pictures and arrays \(.npy\) of the same names"):
        build(root, "PairedImageDataset", gt_size=8, extra={"events": str(tmp_path)})


def test_names_of_vsr_and_names_with_two_sources_are_refused(root):
    with pytest.raises(ValueError, match=r"extra: expected the name of an argument of the network.*got 'lq'"):
        build(root, "PairedImageDataset", "lq", gt_size=8)
    with pytest.raises(ValueError, match=r"extra\.mask: expected one source"):
        build(root, "PairedImageDataset", "mask", gt_size=8, dataroot_lq=None, degradations=[NOISE | {"extra": "mask"}])
    with pytest.raises(ValueError, match="got 'sigma' twice"):
        build(root, "PairedImageDataset", gt_size=8, dataroot_lq=None, degradations=[NOISE, NOISE])


# --- what degradations drew -----------------------------------------------------------------------


def assert_sigma_is_that_of_the_noise(batch):
    measured = (batch["lq"] - batch["gt"]).std((-3, -2, -1))
    assert batch["sigma"].shape == (*batch["lq"].shape[:-3], 1, *batch["lq"].shape[-2:])
    torch.testing.assert_close(batch["sigma"].mean((-3, -2, -1)), measured, rtol=0.15, atol=1e-6)


@pytest.mark.parametrize(
    "stage",
    [
        NOISE,
        NOISE | {"vary": True, "prob": 0.5},
        NOISE | {"drift": 200},
        {"type": "Shuffle", "groups": [[NOISE], [{"type": "Resize"}]]},
    ],
)
def test_noise_hands_on_its_level_in_training_validation_and_on_the_device(root, stage):
    arguments = {"dataroot_lq": None, "degradations": [stage], "scale": 1}
    clips = build(root, "VideoRecurrentTrainDataset", num_frame=4, gt_size=24, **arguments)
    batch = to_device(collated([clips[0, draw] for draw in range(3)]))
    assert_sigma_is_that_of_the_noise(batch)
    assert_sigma_is_that_of_the_noise(to_device(build(root, "PairedImageDataset", key="val", **arguments)[1]))
    assert_sigma_is_that_of_the_noise(to_device(build(root, "VideoRecurrentTestDataset", key="val", **arguments)[1]))
    degrade = BATCH_AUGMENTS.build({"type": "Degrade", "stages": [stage]})
    assert degrade.adds == ("sigma",)
    assert_sigma_is_that_of_the_noise(degrade.apply_to_batch(batch, np.random.default_rng(0)))


def test_a_frame_has_one_level_in_all_windows(root):
    stages = [NOISE | {"vary": True}]
    windows = build(root, "VideoTestDataset", key="val", num_frame=3, dataroot_lq=None, degradations=stages)
    first, second = windows[2]["sigma"], windows[3]["sigma"]
    assert torch.equal(first[1:], second[:-1])
    assert first[0, 0, 0, 0] != first[1, 0, 0, 0]


@pytest.mark.parametrize(
    ("stage", "value"),
    [
        ({"type": "JPEG", "jpeg_range": [30, 30]}, 0.7),
        ({"type": "GaussianBlur", "sigma": [1.5, 1.5]}, 1.5),
        ({"type": "VideoCompression", "crf_range": [17, 17]}, 1 / 3),
    ],
)
def test_handing_on_a_value_does_not_change_lq(root, stage, value):
    plain, with_value = (
        build(root, "VideoTrainDataset", num_frame=3, gt_size=8, dataroot_lq=None, degradations=[stage | more])[3, 1]
        for more in ({}, {"extra": "strength"})
    )
    assert torch.equal(plain["lq"], with_value["lq"])
    torch.testing.assert_close(with_value["strength"], torch.full((3, 1, 4, 4), value))


@pytest.mark.parametrize(("channels", "further"), [(1, 0), (2, 0), (3, 1), (1, 2)])
def test_degrade_on_the_device_takes_grey_and_keeps_further_channels_of_lq(channels, further):
    gt = torch.full((2, channels, 48, 48), 0.5)
    lq = torch.cat([gt, torch.rand(2, further, 48, 48)], 1)
    degrade = BATCH_AUGMENTS.build({"type": "Degrade", "stages": [NOISE | {"noise_range": [25, 25]}]})
    made, _ = degrade.apply(lq, gt, np.random.default_rng(0))
    assert torch.equal(made[:, channels:], lq[:, channels:])
    assert float(made[:, :channels].std()) == pytest.approx(25 / 255, rel=0.05)


# --- collation ------------------------------------------------------------------------------------


def test_any_entry_of_an_own_data_set_survives_collation():
    def sample(number, mask):
        depth = np.arange(4.0).reshape(1, 2, 2)[..., ::-1]  # torch refuses such a flipped view
        return {"key": str(number), "mask": mask, "depth": depth, "sigma": number / 2, "file": Path("a"), "note": None}

    batch = collated([sample(0, torch.tensor([255], dtype=torch.uint8)), sample(1, torch.tensor([0.5]))])
    assert batch["mask"].tolist() == [[1.0], [0.5]]
    assert batch["depth"][1].tolist() == [[[1, 0], [3, 2]]]
    assert batch["sigma"].tolist() == [0, 0.5]
    assert batch["file"] == [Path("a")] * 2
    assert batch["note"] == [None, None]


def test_samples_that_cannot_share_a_batch_are_named():
    first = {"key": "a", "lq": torch.zeros(3, 4, 4)}
    with pytest.raises(ValueError, match=r"sample b: expected lq of the shape \(3, 4, 4\) like sample a"):
        collated([first, {"key": "b", "lq": torch.zeros(3, 4, 5)}])
    with pytest.raises(ValueError, match="sample b: expected the entry 'lq' like sample a"):
        collated([first, {"key": "b"}])
