"""Test sets stay out of the training in every form. The names are those of the projects' own preparation scripts."""

import pickle

import cv2
import lmdb
import numpy as np
import pytest

from vsr import load_options
from vsr.data.inspect.overlap import shared_frames
from vsr.data.sets.prediction_clips import hash_partition, split_by_scene
from vsr.media.images import write_image
from vsr.registry import DATASETS
from vsr.tools.prepare.check import check_data
from vsr.tools.prepare.stereo_sets import prepare_stereo
from vsr.tools.prepare.subimages import Grid, extract_subimages

CLIPS = ("000", "001", "011", "240")
SEPTUPLETS = ("00001/0001", "00001/0002", "00002/0001")


def noise(seed, size=(8, 8)):
    return np.random.default_rng(seed).integers(0, 256, (*size, 3), dtype=np.uint8)


def named(names, size=(8, 8)):
    return {name: noise(seed, size) for seed, name in enumerate(names)}


def reds(form, clips=CLIPS):
    return named(form.format(clip, frame, part) for clip in clips for frame in range(3) for part in (1, 2))


def as_files(root, pictures, suffix=".png"):
    for name, picture in pictures.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        write_image(root / f"{name}{suffix}", picture)
    return str(root)


def put(root, values):
    with lmdb.open(str(root), map_size=2**22) as database, database.begin(write=True) as transaction:
        for key, value in values.items():
            transaction.put(key.encode(), value)


def as_png_lmdb(root, pictures):
    """Write the LMDB of BasicSR and of OpenMMLab."""
    put(root, {key: cv2.imencode(".png", picture[..., ::-1])[1].tobytes() for key, picture in pictures.items()})
    (root / "meta_info.txt").write_text("".join(f"{key}.png (8,8,3) 1\n" for key in pictures))
    return str(root)


def as_raw_lmdb(root, pictures, listed=None):
    """Write the LMDB of the first EDVR."""
    put(root, {key: picture[..., ::-1].tobytes() for key, picture in pictures.items()})
    height, width, _ = next(iter(pictures.values())).shape
    meta = {"resolution": f"3_{height}_{width}", "keys": listed or list(pictures)}
    (root / "meta_info.pkl").write_bytes(pickle.dumps(meta, protocol=3))
    return str(root)


def build(kind, root, **arguments):
    crop = {} if "Test" in kind else {"gt_size": 4}
    return DATASETS.build({"type": kind, "dataroot_gt": root, "scale": 2, "num_frame": 3, **crop, **arguments})


@pytest.mark.parametrize(
    ("store", "form"),
    [
        (as_files, "train/{0}_s{2:03}/{1:08}"),
        (as_files, "{0}/{1:08}_s{2:03}"),
        (as_files, "{0}_{1:08}"),
        (as_png_lmdb, "{0}/{1:08}"),
        (as_png_lmdb, "{0}_{1:08}"),
        (as_png_lmdb, "{0}_s{2:03}/{1:08}"),
        (as_png_lmdb, "{0}_s{2:03}_{1:08}"),
        (as_raw_lmdb, "{0}_s{2:03}_{1:08}"),
        (as_raw_lmdb, "{0}_{1:08}_s{2:03}"),
    ],
)
def test_a_partition_of_reds_holds_however_it_is_stored_or_cut(tmp_path, store, form):
    pictures = reds(form)
    root = store(tmp_path / "gt", pictures)
    parts = ("_s001", "_s002") if "_s" in form else ("",)
    for partition, left in {"REDS4": ("001", "240"), "official": ("000", "001", "011")}.items():
        for kind, more in {"REDSRecurrentDataset": {}, "FMANetDataset": {"dataroot_lq": root, "scale": 1}}.items():
            dataset = build(kind, root, val_partition=partition, **more)
            assert dataset.clip_names == [clip + part for clip in left for part in parts]
    taken = build("REDSDataset", root, test_mode=True).clips
    assert [clip.name for clip in taken.clips] == [clip + part for clip in ("000", "011") for part in parts]
    frames = [taken.storage.read(taken.clips[-1].gt.path(frame)) for frame in range(3)]
    assert np.array_equal(frames, [pictures[form.format("011", frame, 2)] for frame in range(3)])


def test_clips_of_a_partition_under_other_names_are_refused_and_own_clips_are_not(tmp_path):
    root = as_files(tmp_path / "cut", reds("{0}-{2}/{1:08}"))
    with pytest.raises(ValueError, match=r"clips of REDS4, got them under other names: 000-1, 000-2, 011-1, 011-2\."):
        build("REDSDataset", root)
    assert len(build("REDSDataset", root, exclude_clips=["000-1", "000-2", "011-1", "011-2"]).clip_names) == 4
    with pytest.raises(ValueError, match=r"clips of official, got them under other names: 007\."):
        build("REDSDataset", as_files(tmp_path / "val_sharp", reds("{0}/{1:08}", ["007"])), val_partition="official")
    with pytest.raises(ValueError, match=r"under other names: part1, part2\."):
        build("REDSDataset", as_files(tmp_path / "flat", reds("part{2}/{0}_{1:08}")), allow_gaps=True)
    own = ["000_beach", "001", "011_city", "clip_015", "clip_020"]
    assert build("REDSDataset", as_files(tmp_path / "own", reds("{0}/{1:08}", own))).clip_names == own


def test_the_name_of_a_clip_selects_its_sub_images(tmp_path):
    cut = as_files(tmp_path / "cut", reds("{0}_s{2:03}/{1:08}", ["a", "b"]))
    whole = as_files(tmp_path / "whole", reds("{0}/{1:08}", ["a", "b"]))
    (tmp_path / "list.txt").write_text("b 3 (8,8,3)\n")
    for option in ({"exclude_clips": ["a"]}, {"clips": ["b"]}, {"meta_info_file": str(tmp_path / "list.txt")}):
        assert build("VideoTrainDataset", cut, **option).clip_names == ["b_s001", "b_s002"]
    both = build("VideoTrainDataset", [cut, whole], exclude_clips=["a"])
    assert both.clip_names == ["cut/b_s001", "cut/b_s002", "whole/b"]


def test_sub_images_of_a_clip_to_predict_share_its_partition():
    assert all(hash_partition(f"{clip}_s002") == hash_partition(str(clip)) for clip in range(30))
    names = [f"S{subject}_Box_(C{camera})_s00{part}" for subject in range(3) for camera in (1, 2) for part in (1, 2)]
    assert [len({name[:2] for name in side}) for side in split_by_scene(names).values()] == [1, 1, 1]


def septuplets(form="{}/im{}"):
    return named(form.format(name, frame) for name in SEPTUPLETS for frame in range(1, 8))


def test_the_lists_of_vimeo_hold_for_sub_images_lmdbs_and_any_roots(tmp_path):
    archive = tmp_path / "vimeo_septuplet"
    whole = as_files(archive / "sequences", septuplets())
    cut = as_files(archive / "cut", septuplets("{}_s001/im{}"))
    (archive / "sep_trainlist.txt").write_text("00001/0001\n00002/0001\n")
    (archive / "sep_testlist.txt").write_text("00001/0002\n")
    flat = {name.replace("/im", "_").replace("/", "_"): picture for name, picture in septuplets().items()}
    beside = as_png_lmdb(tmp_path / "all.lmdb", flat)
    assert build("Vimeo90KDataset", cut).clip_names == ["00001/0001_s001", "00002/0001_s001"]
    assert build("Vimeo90KDataset", beside).clip_names == ["00001/0001", "00002/0001"]
    assert build("VideoTestVimeo90KDataset", beside).clip_names == ["00001/0002"]
    expected = ["sequences/00001/0001", "sequences/00002/0001", "cut/00001/0001_s001", "cut/00002/0001_s001"]
    assert build("Vimeo90KDataset", [whole, cut]).clip_names == expected
    (archive / "sep_trainlist.txt").unlink()
    assert build("Vimeo90KDataset", whole).clip_names == ["00001/0001", "00002/0001"]


@pytest.mark.parametrize("container", [list, set])
def test_the_first_edvrs_lmdbs_of_vimeo_give_the_samples_of_the_files(tmp_path, container):
    gt = septuplets()
    lq = {name: np.ascontiguousarray(picture[::2, ::2]) for name, picture in gt.items()}
    listed = container(name.replace("/", "_") for name in reversed(SEPTUPLETS))

    def stored(folder, pictures, frames="1234567"):
        keys = {
            name.replace("/im", "_").replace("/", "_"): each for name, each in pictures.items() if name[-1] in frames
        }
        return as_raw_lmdb(tmp_path / folder, keys, listed)

    files = as_files(tmp_path / "gt", gt), as_files(tmp_path / "lq", lq)
    centres, all_gt, all_lq = stored("im4.lmdb", gt, "4"), stored("gt.lmdb", gt), stored("lq.lmdb", lq)
    kinds = {"Vimeo90KDataset": centres, "VideoTestVimeo90KDataset": centres, "Vimeo90KRecurrentDataset": all_gt}
    for kind, root in kinds.items():
        ours, expected = build(kind, root, dataroot_lq=all_lq), build(kind, files[0], dataroot_lq=files[1])
        assert len(ours) == 3
        assert ours[2]["key"] == expected[2]["key"]
        item = 2 if "Test" in kind else (2, 0)
        assert all(np.array_equal(ours[item][name], expected[item][name]) for name in ("gt", "lq"))


def test_the_test_scenes_of_middlebury_give_no_training_patches(tmp_path):
    scenes = ("Aloe", "Cloth2", "Piano-perfect")
    root = as_files(tmp_path / "all", named([f"{scene}/im{view}" for scene in scenes for view in (0, 1)], (160, 400)))
    prepare_stereo("middlebury", root, str(tmp_path), train=True, scales=[2])
    assert len(list(tmp_path.glob("patches_x2/*/hr0.png"))) == 1  # an LQ of 40x100 holds one patch of 30x90


def images(root, **arguments):
    return DATASETS.build({"type": "PairedImageDataset", "dataroot_gt": str(root), "scale": 2, **arguments})


def test_sub_images_of_a_validation_picture_are_found_by_their_pixels(tmp_path):
    photos = named(["0001", "0002"], (32, 48))
    extract_subimages([as_files(tmp_path / "hr", photos)], grid=Grid(16, 8))

    def parts(*names):
        (tmp_path / "list.txt").write_text("\n".join(names))
        return images(tmp_path / "hr_sub", meta_info_file=str(tmp_path / "list.txt"))

    val = images(as_files(tmp_path / "val", {"0002": photos["0002"]}))
    assert "0002_s007.png there" in shared_frames(parts("0001_s001", "0002_s007"), val)
    assert "0002_s007.png overlaps" in shared_frames(val, parts("0002_s007"))
    assert "0001_s002.png overlaps" in shared_frames(parts("0001_s001", "0002_s002"), parts("0001_s002"))
    assert not shared_frames(parts("0001_s001", "0001_s002"), parts("0002_s001"))
    unrelated = images(as_files(tmp_path / "other", {"0001": noise(7, (32, 48)), "0002": noise(8, (32, 48))}))
    assert not shared_frames(images(tmp_path / "hr_sub"), unrelated)


def test_sub_images_that_were_saved_as_jpeg_again_are_found(tmp_path):
    photo = cv2.resize(noise(0, (4, 6)), (96, 64), interpolation=cv2.INTER_CUBIC)
    val = images(as_files(tmp_path / "val", {"a": photo}, ".jpg"))
    cut = images(as_files(tmp_path / "cut", {"a_s002": photo[:48, 21:69].copy()}, ".jpg"))
    other = images(as_files(tmp_path / "other", {"a_s002": photo[::-1][:48, 21:69].copy()}, ".jpg"))
    assert shared_frames(cut, val)
    assert not shared_frames(other, val)


def test_the_check_finds_sub_images_of_a_validation_clip(tmp_path):
    frames = named([f"walk/{frame}" for frame in range(3)], (16, 32))
    whole = as_files(tmp_path / "whole", frames)
    cut = as_files(
        tmp_path / "cut", {name.replace("/", "_s002/"): frame[:, 16:].copy() for name, frame in frames.items()}
    )
    (tmp_path / "a.yml").write_text(f"""
name: a
model_type: VideoModel
scale: 2
datasets:
  train: {{type: VideoTrainDataset, dataroot_gt: {cut}, num_frame: 3, gt_size: 8, batch_size_per_gpu: 1}}
  val: {{type: VideoTestDataset, dataroot_gt: {whole}, num_frame: 3}}
network_g: {{type: EDVR, num_frame: 3}}
train: {{total_iter: 1, losses: {{pixel: {{type: L1Loss}}}}, optim_g: {{type: Adam, lr: 0.001}}}}
""")
    train, val = check_data(load_options(tmp_path / "a.yml"))
    assert train.ok
    assert "walk_s002" in val.problems[0]
