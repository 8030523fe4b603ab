"""Pictures with both views must give the samples of the same views in separate files."""

import os

import numpy as np
import pytest
from differences import assert_identical
from stereo_pairs import made_pair, write_pair
from videos import write_video

from vsr.config.schema import Component, DatasetOptions, Options
from vsr.data.file_list import file_list
from vsr.data.fingerprint import fingerprint
from vsr.data.inspect.overlap import shared_frames
from vsr.data.sets.paired_stereo_image import PairedStereoImageDataset
from vsr.media.images import write_image
from vsr.tools.prepare.check import check_data
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.resize import imresize

PACK = {
    "side_by_side": lambda left, right: np.hstack((left, right)),
    "top_bottom": lambda left, right: np.vstack((left, right)),
    "cross_eyed": lambda left, right: np.hstack((right, left)),
}
PAIRS = {key: made_pair((24, 40), disparity=4, seed=seed) for seed, key in enumerate(("a", "b"))}


def write_sets(root, packing):
    for folder in ("gt", "lq"):
        (root / folder).mkdir()
    for key, views in PAIRS.items():
        write_pair(root / "apart", key, *views, scale=2)
        write_image(root / "gt" / f"{key}.png", PACK[packing](*views))
        write_image(root / "lq" / f"{key}.png", PACK[packing](*(imresize(view, 1 / 2) for view in views)))


def opened(gt, lq=None, **arguments):
    return PairedStereoImageDataset(dataroot_gt=gt and str(gt), dataroot_lq=lq and str(lq), scale=2, **arguments)


def assert_same_samples(packed, apart):
    assert len(packed) == len(apart)
    for index in range(len(apart)):
        item = (index, 3) if apart.is_train else index
        for entry in ("lq", "gt"):
            assert_identical({(item, entry): packed[item][entry]}, {(item, entry): apart[item][entry]})


@pytest.mark.parametrize("packing", PACK)
@pytest.mark.parametrize("lq", [None, "lq", "apart"], ids=["LQ made", "LQ packed", "LQ in two files"])
@pytest.mark.parametrize("arguments", [{}, {"gt_size": [8, 16], "random_offset": 2}, {"cache_data": True}], ids=str)
def test_packed_views_give_the_samples_of_separate_files(tmp_path, packing, lq, arguments):
    write_sets(tmp_path, packing)
    packed = opened(tmp_path / "gt", lq and tmp_path / lq, frame_packing=packing, **arguments)
    apart = opened(tmp_path / "apart", lq and tmp_path / "apart", **arguments)
    assert packed.keys == ["a", "b"]
    assert_same_samples(packed, apart)
    assert fingerprint(packed) == fingerprint(apart)


@pytest.mark.parametrize("root", ["gt.lmdb", "film.mkv"])
def test_lmdbs_and_videos_may_hold_both_views(tmp_path, root):
    write_sets(tmp_path, "side_by_side")
    if root == "gt.lmdb":
        make_lmdb(Recipe(str(tmp_path / "gt"), str(tmp_path / root)), workers=1)
    else:
        write_video(tmp_path / root, [np.hstack(views) for views in PAIRS.values()], codec="ffv1", pix_fmt="bgr0")
    packed = opened(tmp_path / root, frame_packing="side_by_side", gt_size=16)
    assert_same_samples(packed, opened(tmp_path / "apart", gt_size=16))


def test_the_files_of_packed_views_are_known(tmp_path):
    write_sets(tmp_path, "top_bottom")
    packed = opened(tmp_path / "gt", frame_packing="top_bottom")
    assert list(dict(file_list(packed))) == ["gt/a.png", "gt/b.png"]
    assert all(map(os.path.isfile, dict(file_list(packed)).values()))
    assert "same pixels" in shared_frames(packed, opened(tmp_path / "apart"))


def test_data_check_measures_the_views_and_not_their_picture(tmp_path):
    write_sets(tmp_path, "side_by_side")
    roots = {"dataroot_gt": str(tmp_path / "gt"), "dataroot_lq": str(tmp_path / "lq"), "frame_packing": "side_by_side"}
    sets = {"val": DatasetOptions(dataset=Component(type="PairedStereoImageDataset", args=roots))}
    options = Options(name="x", model_type="StereoModel", scale=2, datasets=sets, network_g=Component(type="NAFSSR"))
    [result] = check_data(options)
    assert (result.problems, result.images, result.gt, result.lq) == ([], 4, "24x40", "12x20")


def test_mistakes_with_packed_views_are_explained(tmp_path):
    write_sets(tmp_path, "side_by_side")
    with pytest.raises(ValueError, match="If each picture holds both views, a data set reads them with frame_packing"):
        opened(tmp_path / "gt")
    with pytest.raises(ValueError, match=r"frame_packing: expected pictures that hold both views, got .* a/hr0\.png"):
        opened(tmp_path / "apart", frame_packing="side_by_side")
    with pytest.raises(ValueError, match="frame_packing: expected side_by_side, top_bottom, cross_eyed, got 'sbs'"):
        opened(tmp_path / "gt", frame_packing="sbs")
    write_image(tmp_path / "gt" / "b.png", np.zeros((24, 81, 3), np.uint8))
    with pytest.raises(ValueError, match=r"b\.png: expected an even width for two views of one size"):
        opened(tmp_path / "gt", frame_packing="side_by_side")
    write_image(tmp_path / "gt" / "a.jpg", np.zeros((24, 80, 3), np.uint8))
    with pytest.raises(ValueError, match=r"expected one picture for each name, got a\.jpg and a\.png"):
        opened(tmp_path / "gt", frame_packing="side_by_side")
