"""Walk the table "What each type can do" of docs/datasets.md: build and read every cell."""

from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from differences import assert_identical
from kit import ROOT
from videos import write_video

from vsr.data import build_dataset, to_device
from vsr.media.images import write_image
from vsr.registry import DATASETS, parameters_of
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb

SIZE = (32, 48)
SHIFT = 2  # GT pixels by which the scene moves to the left in each frame
CLIPS = {"clips": ["00001/0001"], "stereo": ["left", "right"]}
NOISE = {"type": "Noise", "gaussian_noise_prob": 1, "noise_range": [8, 8], "gray_noise_prob": 0, "extra": "sigma"}


def read_table() -> dict[str, dict[str, str]]:
    section = (ROOT / "docs/datasets.md").read_text(encoding="utf-8").split("## What each type can do")[1]
    lines = section.strip().split("\n\n")[0].splitlines()
    header, _, *rows = ([cell.strip(" `") for cell in line.strip("|").split("|")] for line in lines)
    return {name: dict(zip(header[1:], cells, strict=True)) for name, *cells in rows}


TABLE = read_table()
MOVING_MNIST = TABLE.pop("MovingMNISTDataset")  # it reads no pictures, so the checks below do not apply


@pytest.fixture(scope="module")
def root(tmp_path_factory):
    """The same pans over a texture as pictures, as arrays of five bands, as lossless videos and as LMDBs."""
    root = tmp_path_factory.mktemp("abilities")
    coarse = np.random.default_rng(0).integers(60, 200, (8, 18, 3), np.uint8)
    scene = cv2.resize(coarse, (SIZE[1] + 8 * SHIFT, SIZE[0]), interpolation=cv2.INTER_CUBIC)
    for layout, names in CLIPS.items():
        for view, name in enumerate(names):
            frames = [np.ascontiguousarray(scene[:, SHIFT * (i + view) :][:, : SIZE[1]]) for i in range(7)]
            for kind in ("pictures", "bands", "video"):
                (root / layout / kind / name).mkdir(parents=True)
            for i, frame in enumerate(frames):
                write_image(root / f"{layout}/pictures/{name}/im{i + 1}.png", frame)
                np.save(root / f"{layout}/bands/{name}/im{i + 1}.npy", frame[..., [0, 1, 2, 0, 1]] / np.float32(255))
            (root / layout / "video" / name).rmdir()
            write_video(root / f"{layout}/video/{name}.mkv", frames, codec="ffv1", pix_fmt="bgr0")
        make_lmdb(Recipe(str(root / layout / "pictures"), str(root / layout / "pictures.lmdb")), workers=1)
    (root / "flow/00001/0001").mkdir(parents=True)
    for i, j in np.ndindex(7, 7):
        flow = np.full((SIZE[0] // 2, SIZE[1] // 2, 2), (SHIFT / 2 * (i - j), 0), np.float32)
        np.save(root / f"flow/00001/0001/im{i + 1}_im{j + 1}.npy", flow)
    (root / "list.csv").write_text("00001/0001\n")
    return root


def folder_of(root: Path, name: str, kind: str) -> str:
    return str(root / ("stereo" if "PairedStereo" in name else "clips") / kind)


def sample_of(root: Path, name: str, kind: str = "pictures", color: str = "rgb", **arguments):
    """Return the first sample of a type of data set, in floats. Each type gets those usual arguments that it knows."""
    inner = "VideoTrainDataset" if name == "MixedDataset" else name
    known = parameters_of(DATASETS.get(inner))
    usual = {"num_frame": 3, "gt_size": 24, "use_hflip": False, "use_vflip": False, "use_rot": False}
    usual |= {"speed_range": [2, 2], "still_prob": 0, "disparity_range": [0, 4], "val_partition": None}
    if "partition" in known:
        usual |= {"partition": "train", "input_size": 3, "frame_interval": 1, "H": 16, "W": 24}
        usual["meta_info_file"] = str(root / "list.csv")
    if "FMANet" in name:  # it makes no LQ by itself
        usual["degradations"] = [{"type": "Resize"}]
    section = {key: value for key, value in usual.items() if key in known}
    section[next(key for key in known if key.startswith("dataroot"))] = folder_of(root, name, kind)
    section |= {"type": inner, **arguments}
    if name == "MixedDataset":
        section = {"type": name, "datasets": [section]}
    is_train = "Test" not in name and "Single" not in name
    dataset = build_dataset(section, scale=2, seed=0, key="train" if is_train else "val", color=color)
    sample = dataset[(0, 0) if is_train else 0]
    assert sum(value.nbytes for value in sample.values() if torch.is_tensor(value)) <= dataset.sample_bytes
    return to_device(sample)


def images_of(sample):
    return [sample[entry] for entry in ("lq", "gt") if entry in sample]


def check_degradations(root, name, cell):
    noisy = sample_of(root, name, degradations=[{"type": "Resize"}, NOISE])
    clean = sample_of(root, name, degradations=[{"type": "Resize"}])
    assert torch.equal(noisy["gt"], clean["gt"])
    assert float((noisy["lq"] - clean["lq"]).std()) == pytest.approx(8 / 255, rel=0.15)
    assert noisy["sigma"].unique().tolist() == pytest.approx([8 / 255])


def check_extra(root, name, cell):
    sample = sample_of(root, name, extra={"guide": folder_of(root, name, "pictures")})
    guide = sample["guide"]
    same = sample["lq"] if guide.shape == sample["lq"].shape else sample["gt"]
    centre = guide[len(guide) // 2] if guide.dim() > same.dim() else guide
    torch.testing.assert_close(centre, same, atol=1.01 / 255, rtol=0)  # clips of photos round each channel by itself


def check_flow(root, name, cell):
    option = {"with_flow": True} if cell == "with_flow" else {"dataroot_flow": str(root / "flow")}
    sample = sample_of(root, name, **option)
    flow = sample["flow"]
    assert flow.shape[-3:] == (2, *sample["lq"].shape[-2:])
    to_next = flow[0, 0] if flow.dim() == 5 else flow[-1] if flow.dim() == 4 else flow
    assert float(to_next.norm(dim=0).median()) == pytest.approx(SHIFT / 2, rel=0.3)


def check_grey(root, name, cell):
    for grey, rgb in zip(*(images_of(sample_of(root, name, color=color)) for color in ("gray", "rgb")), strict=True):
        luma = (rgb.unflatten(-3, (-1, 3)) * torch.tensor([0.299, 0.587, 0.114])[:, None, None]).sum(-3)
        torch.testing.assert_close(grey, luma, atol=0.6 / 255, rtol=0)


def check_bands(root, name, cell):
    for bands, rgb in zip(
        images_of(sample_of(root, name, "bands", "bands")), images_of(sample_of(root, name)), strict=True
    ):
        expected = rgb.unflatten(-3, (-1, 3))[..., [0, 1, 2, 0, 1], :, :].flatten(-4, -3)
        torch.testing.assert_close(bands, expected, atol=2 / 255, rtol=0)  # floats are not rounded on the way


def check_same_as_pictures(root, name, kind):
    assert_identical(list(images_of(sample_of(root, name, kind))), list(images_of(sample_of(root, name))))


CHECKS = {
    "degradations": check_degradations,
    "extra": check_extra,
    "flow": check_flow,
    "grey": check_grey,
    "bands": check_bands,
    "LMDB": lambda root, name, cell: check_same_as_pictures(root, name, "pictures.lmdb"),
    "video": lambda root, name, cell: check_same_as_pictures(root, name, "video"),
}
REFUSALS = {
    "degradations": "degradations: expected none, .* makes no LQ",
    "extra": "extra",
    "flow": "dataroot_flow",
    "bands": "expected no set of stereo pairs with color: bands.* PairedImageDataset",
}


def test_the_table_has_every_type_and_every_ability():
    assert sorted([*TABLE, "MovingMNISTDataset"]) == sorted(DATASETS.table)
    assert all(list(row) == list(CHECKS) for row in (*TABLE.values(), MOVING_MNIST))


def test_moving_mnist_has_no_argument_for_what_the_table_denies():
    assert [ability for ability, cell in MOVING_MNIST.items() if cell != "no"] == ["grey"]
    arguments = set(parameters_of(DATASETS.get("MovingMNISTDataset")))
    assert not arguments & {"degradations", "extra", "with_flow", "dataroot_flow", "io_backend"}


@pytest.mark.parametrize(("name", "ability"), [(name, ability) for name, row in TABLE.items() for ability in row])
def test_a_type_does_what_the_table_says_or_refuses_it(root, name, ability):
    cell = TABLE[name][ability]
    if cell.startswith("no:"):
        with pytest.raises(ValueError, match=REFUSALS[ability]):
            CHECKS[ability](root, name, cell)
    else:
        assert cell in ("yes", "in its parts", "dataroot_flow", "with_flow")
        CHECKS[ability](root, name, cell)


@pytest.mark.parametrize("below", ["", "patches.npy"])
def test_a_stack_of_pictures_in_one_array_is_a_set_of_images(tmp_path, below):
    stack = np.random.default_rng(0).random((3, 8, 10, 5), np.float32)
    np.save(tmp_path / "patches.npy", stack)
    section = {"type": "PairedImageDataset", "dataroot_gt": str(tmp_path / below)}
    dataset = build_dataset(section, scale=2, seed=0, key="val", color="bands")
    assert dataset.keys == [f"patches/{number:08d}" for number in range(3)]
    np.testing.assert_array_equal(dataset[2]["gt"].permute(1, 2, 0), stack[2])
