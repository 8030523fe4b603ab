from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch

from vsr.data.degradations.blur import USM
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.media.images import read_image, write_image
from vsr.utils.resize import imresize


@pytest.fixture
def roots(write_clip: Any) -> dict[str, str]:
    """Coordinate images img2 and img10 and more/a, GT 32x48 and LQ 8x12 named with x4."""
    gt, lq = write_clip("gt", names=["img2", "img10"]), write_clip("lq", names=["img2x4", "img10x4"], size=(8, 12))
    write_clip("gt", "more", names=["a"])
    write_clip("lq", "more", names=["ax4"], size=(8, 12), suffix=".bmp")
    return {"dataroot_gt": str(gt), "dataroot_lq": str(lq)}


def test_images_are_paired_by_name(roots: dict[str, str]) -> None:
    dataset = PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4")
    assert dataset.keys == ["img2", "img10", "more/a"]
    assert not dataset.is_train
    for index, frame in enumerate([0, 1, 0]):
        sample = dataset[index]
        assert sample["key"] == dataset.keys[index]
        assert sample["lq"].shape == (3, 8, 12)
        assert sample["gt"].shape == (3, 32, 48)
        assert int(sample["lq"][2, 0, 0]) == int(sample["gt"][2, 0, 0]) == frame
    assert dataset.gt_files[2] == str(Path(roots["dataroot_gt"]) / "more" / "a.png")


def test_a_template_that_does_not_match_lists_the_missing_names(roots: dict[str, str]) -> None:
    missing = r"3 of GT are missing in LQ \(img2x2, img10x2, more/ax2\); 3 of LQ are missing in GT"
    with pytest.raises(ValueError, match=rf"{missing} .*Correct filename_tmpl, or remove it"):
        PairedImageDataset(**roots, scale=4, filename_tmpl="{}x2")


def test_with_gt_size_it_is_a_training_set(roots: dict[str, str]) -> None:
    dataset = PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4", gt_size=16, seed=3)
    assert dataset.is_train
    crops = set()
    for draw in range(40):
        sample = dataset[1, draw]
        lq, gt = sample["lq"].int(), sample["gt"].int()
        assert (lq.shape, gt.shape) == ((3, 4, 4), (3, 16, 16))
        assert torch.equal(gt[:2, ::4, ::4].minimum(gt[:2, 3::4, 3::4]) // 4, lq[:2])
        assert torch.equal(dataset[1, draw]["lq"], sample["lq"])
        crops.add(sample["lq"].numpy().tobytes())
    assert len(crops) > 30


def test_a_test_set_has_no_draws(roots: dict[str, str]) -> None:
    test_set = PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4")
    with pytest.raises(TypeError, match=r"expected a number, got \(0, 1\)"):
        test_set[0, 1]


def test_lq_is_made_from_gt_cropped_to_a_multiple_of_the_scale(textured: Path) -> None:
    dataset = PairedImageDataset(dataroot_gt=str(textured), scale=4)
    gt = read_image(textured / "a" / "2.png")[:40, :56]
    sample = dataset[2]
    np.testing.assert_array_equal(sample["gt"].permute(1, 2, 0), gt)
    np.testing.assert_array_equal(sample["lq"].permute(1, 2, 0), imresize(gt, 1 / 4))


def test_images_may_have_different_sizes_in_a_training_batch(tmp_path: Path) -> None:
    for name, size in {"a": (20, 30), "b": (40, 22)}.items():
        write_image(tmp_path / f"{name}.png", np.zeros((*size, 3), np.uint8))
    dataset = PairedImageDataset(dataroot_gt=str(tmp_path), scale=2, gt_size=20)
    assert torch.stack([dataset[index, 0]["gt"] for index in range(2)]).shape == (2, 3, 20, 20)
    whole = PairedImageDataset(dataroot_gt=str(tmp_path), scale=2)
    assert [tuple(whole[index]["lq"].shape) for index in range(2)] == [(3, 10, 15), (3, 20, 11)]
    assert whole.sample_bytes == whole[1]["lq"].numel() + whole[1]["gt"].numel()


@pytest.mark.parametrize("train", [False, True])
def test_cached_images_give_the_same_samples(textured: Path, train: bool) -> None:
    arguments = {"dataroot_gt": str(textured), "scale": 3, "gt_size": 12 if train else None}
    plain, cached = PairedImageDataset(**arguments), PairedImageDataset(**arguments, cache_data=True)
    for index in range(4):
        item: Any = (index, 5) if train else index
        assert torch.equal(plain[item]["lq"], cached[item]["lq"])
        assert torch.equal(plain[item]["gt"], cached[item]["gt"])


def test_a_list_chooses_images(roots: dict[str, str], tmp_path: Path) -> None:
    (tmp_path / "meta.txt").write_text("more/a.png (32,48,3)\nimg2.png (32,48,3)\n")
    arguments = {**roots, "scale": 4, "filename_tmpl": "{}x4", "meta_info_file": str(tmp_path / "meta.txt")}
    assert PairedImageDataset(**arguments).keys == ["more/a", "img2"]
    (tmp_path / "meta.txt").write_text("img3.png (32,48,3)\n")
    with pytest.raises(ValueError, match=r"meta.txt: expected .*, got 'img3.png'. Did you mean 'img"):
        PairedImageDataset(**arguments)


def test_lq_alone_can_be_tested_on_but_not_trained_on(roots: dict[str, str]) -> None:
    dataset = PairedImageDataset(dataroot_lq=roots["dataroot_lq"], scale=4)
    assert dataset.keys == ["img2x4", "img10x4", "more/ax4"]
    assert sorted(dataset[0]) == ["key", "lq"]
    assert sorted(PairedImageDataset(dataroot_lq=roots["dataroot_lq"], scale=4, gt_size=16)[0, 0]) == ["key", "lq"]


def test_an_image_smaller_than_the_crop_is_refused_at_the_start(roots: dict[str, str]) -> None:
    with pytest.raises(ValueError, match=r"gt/img2.png: expected an image of gt_size 36 or more, got 32x48"):
        PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4", gt_size=36)


def test_a_pair_of_other_sizes_is_refused_at_the_start(roots: dict[str, str]) -> None:
    write_image(Path(roots["dataroot_lq"]) / "more" / "ax4.bmp", np.zeros((8, 13, 3), np.uint8))
    with pytest.raises(ValueError, match=r"gt/more/a.png: expected a GT of 4 x 8x13 \(scale x LQ\), got 32x48"):
        PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4")


def test_two_images_of_one_name_are_refused(roots: dict[str, str], write_clip: Any) -> None:
    write_clip("gt", names=["img2"], suffix=".jpg")
    with pytest.raises(ValueError, match=r"expected one .*, got img2\.\w+ and img2\.\w+"):
        PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4")


def test_a_broken_image_names_the_sample_and_the_file(roots: dict[str, str]) -> None:
    dataset = PairedImageDataset(**roots, scale=4, filename_tmpl="{}x4")
    path = Path(roots["dataroot_gt"]) / "more" / "a.png"
    path.write_bytes(path.read_bytes()[:-12])  # its last chunk
    with pytest.raises(ValueError, match=r"^sample more/a: .*gt/more/a\.png"):
        dataset[2]


def test_a_list_of_pairs_needs_no_names_in_common(roots: dict[str, str], tmp_path: Path) -> None:
    """Lines ``gt, lq`` of Real-ESRGAN."""
    (tmp_path / "pairs.txt").write_text("more/a.png, more/ax4.bmp\nimg2.png, img10x4.png\n")
    dataset = PairedImageDataset(**roots, scale=4, meta_info_file=str(tmp_path / "pairs.txt"))
    assert dataset.keys == ["more/a", "img2"]
    assert [int(dataset[1][kind][2, 0, 0]) for kind in ("gt", "lq")] == [0, 1]  # frame numbers
    (tmp_path / "pairs.txt").write_text("img2.png, img2x4.png\nimg2.png, img10x4.png\n")
    assert PairedImageDataset(**roots, scale=4, meta_info_file=str(tmp_path / "pairs.txt")).keys == [
        "img2x4",
        "img10x4",
    ]
    assert len(PairedImageDataset(**roots, scale=4, gt_size=16, meta_info_file=str(tmp_path / "pairs.txt"))) == 2


def test_usm_beside_lq_sharpens_gt_alone(tmp_path: Path) -> None:
    rng = np.random.default_rng(0)
    gt, lq = (rng.integers(0, 256, (side, side, 3), dtype=np.uint8) for side in (192, 48))
    for kind, image in (("gt", gt), ("lq", lq)):
        (tmp_path / kind).mkdir()
        write_image(tmp_path / kind / "0.png", image)
    roots = {f"dataroot_{kind}": str(tmp_path / kind) for kind in ("gt", "lq")}
    dataset = PairedImageDataset(
        **roots, scale=4, gt_size=16, use_hflip=False, use_rot=False, degradations=[{"type": "USM"}]
    )
    sharp = np.rint(USM().sharpened(gt.astype(np.float32))).clip(0, 255)
    places = []
    for draw in range(5):
        crop = {kind: dataset[0, draw][kind].permute(1, 2, 0).numpy() for kind in ("gt", "lq")}
        windows = np.lib.stride_tricks.sliding_window_view(lq, (4, 4, 3))[:, :, 0]
        top, left = np.argwhere((windows == crop["lq"]).all((2, 3, 4)))[0]
        assert np.abs(crop["gt"] - sharp[4 * top :, 4 * left :][:16, :16]).max() <= 1
        assert np.abs(crop["gt"] - gt[4 * top :, 4 * left :][:16, :16].astype(int)).max() > 10
        places.append((top, left))
    assert len(set(places)) > 1
    with pytest.raises(ValueError, match="degradations: expected a dataroot_gt to make LQ from, and no dataroot_lq"):
        PairedImageDataset(**roots, scale=4, gt_size=16, degradations=[{"type": "USM", "gt": False}])
