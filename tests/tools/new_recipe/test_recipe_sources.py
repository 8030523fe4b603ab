"""`vsr recipes new` keeps all parts and sizes of a photo on one side of its split, and takes patterns with brackets."""

from pathlib import Path

import cv2
import numpy as np
import pytest

from vsr.tools.new_recipe.items import LeftOut
from vsr.tools.new_recipe.layout import in_all_folders
from vsr.tools.new_recipe.material import find_material
from vsr.tools.new_recipe.split import Aside, divided
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.utils.patterns import expand, fixed_folder

SIDE = 32


@pytest.fixture(autouse=True)
def _here(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def photo(seed, height=64, width=96):
    coarse = np.random.default_rng(seed).integers(30, 226, size=(5, 7, 3), dtype=np.uint8)
    return cv2.resize(coarse, (width, height), interpolation=cv2.INTER_CUBIC)


def save(name, picture):
    Path(name).parent.mkdir(parents=True, exist_ok=True)
    cv2.imwrite(name, picture)


def cut(name, picture, side=SIDE):
    """Write overlapping sub-images, named as by BasicSR's extract_subimages.py."""
    for part in range(4):
        left = part * side // 16
        save(name.format(f"_s{part + 1:03d}"), picture[:side, left : left + side])


def sizes(seed):
    """Return the copies of Real-ESRGAN's generate_multiscale_DF2K.py by the ends of their names."""
    return {f"T{number}": photo(seed, side, side * 3 // 2) for number, side in enumerate((96, 64, 48, 40))}


def sub_images(seed):
    cut(f"data/{seed:04d}{{}}.png", photo(seed))


def scales(seed):
    for mark, picture in sizes(seed).items():
        save(f"data/{seed:04d}{mark}.png", picture)


def sub_images_of_scales(seed):
    for mark, picture in sizes(seed).items():
        cut(f"data/{seed:04d}{mark}{{}}.png", picture)


def in_two_folders(seed):
    save(f"data/whole/{seed:04d}.png", photo(seed))
    cut(f"data/parts/{seed:04d}{{}}.png", photo(seed))


def a_folder_each(seed):
    cut(f"data/{seed:04d}/image{{}}.png", photo(seed))


def resolutions(seed):
    for scale in (2, 3, 4):
        save(f"data/{seed:04d}x{scale}.png", photo(seed, 144 // scale, 192 // scale))


def sub_clips(seed):
    for frame in range(3):
        cut(f"data/{seed:04d}{{}}/{frame:08d}.png", photo(seed)[frame:])


def split_of(data, lq=None):
    [material] = find_material(data, lq, LeftOut())
    split = divided(material, None, SIDE, 3 if material.kind == "frames" else 1, LeftOut(), Aside())
    return [[item.name for item in part.items] for part in (split.train, split.val)]


def numbers(names):
    return {name.removeprefix("whole/").removeprefix("parts/")[:4] for name in names}


@pytest.mark.parametrize(
    "write", [sub_images, scales, sub_images_of_scales, in_two_folders, a_folder_each, resolutions, sub_clips]
)
def test_all_parts_and_sizes_of_a_source_fall_on_one_side(write):
    for seed in range(6):
        write(seed)
    train, val = split_of("data")
    assert (len(numbers(train)), len(numbers(val))) == (5, 1)
    assert len(train) == 5 * len(val)


def test_pairs_of_sub_images_in_lmdbs_fall_on_one_side():
    pytest.importorskip("lmdb")
    for seed in range(4):
        cut(f"gt/{seed:04d}{{}}.png", photo(seed))
        cut(f"lq/{seed:04d}{{}}.png", photo(seed, 32, 48), SIDE // 2)
    for root in ("gt", "lq"):
        make_lmdb(Recipe(root, f"{root}.lmdb", "png"), workers=1)
    train, val = split_of("gt.lmdb", "lq.lmdb")
    assert (len(numbers(train)), len(numbers(val)), len(val)) == (3, 1, 4)


def test_the_parts_of_a_single_photo_are_refused():
    sub_images(0)
    with pytest.raises(ValueError, match="only sub-images or sizes of 0000"):
        split_of("data")


def test_stereo_patches_are_refused_as_their_names_show_no_source():
    for patch in range(4):
        for view in (0, 1):
            save(f"data/{patch:06d}/hr{view}.png", photo(patch, 60, 180))
            save(f"data/{patch:06d}/lr{view}.png", photo(patch, 30, 90))
    with pytest.raises(ValueError, match="got stereo patches"):
        split_of("data/*/hr*.png", "data/*/lr*.png")


@pytest.mark.parametrize("name", ["data/face_s{0:03d}.png", "data/{1}/IMG_{0:04d}.png"])
def test_photos_that_only_resemble_parts_by_their_names_are_split_one_by_one(name):
    for seed in range(6):
        save(name.format(seed, "ab"[seed % 2], seed // 2), photo(seed))
    train, val = split_of("data")
    assert (len(train), len(val)) == (5, 1)


@pytest.mark.parametrize("top", ["Holiday [2019]", "Holiday [[]2019]"])
def test_patterns_pair_photos_in_a_folder_with_brackets(top):
    for seed in range(3):
        save(f"Holiday [2019]/[a] {seed}_long.png", photo(seed))
        save(f"Holiday [2019]/dark [x]/{seed}.png", photo(seed) // 4)
    for lq in (f"{top}/dark [x]/*.png", "Holiday [2019]/dark [x]"):
        [material] = find_material(f"{top}/[a] *_long.png", lq, LeftOut())
        assert [(item.name, *item.partners) for item in material.items] == [
            (f"[a] {seed}_long.png", f"{seed}.png") for seed in range(3)
        ]


def test_a_pattern_that_vsr_prints_for_a_folder_with_brackets_can_be_typed():
    for seed in range(2):
        for frame in range(3):
            save(f"Holiday [2019]/{seed}/rgb/{frame}.png", photo(seed)[frame : frame + 48])
    printed = in_all_folders(Path("Holiday [2019]"), Path("Holiday [2019]/0/rgb"))
    [material] = find_material(printed, None, LeftOut())
    assert material.arguments["dataroot_gt"] == ["Holiday [2019]/0/rgb", "Holiday [2019]/1/rgb"]


def test_brackets_are_a_set_of_characters_where_no_name_has_them():
    for name in ("1", "2", "3"):
        save(f"a [12]/{name}.png", photo(0))
    assert expand("a [12]/[12].png") == [Path("a [12]/1.png"), Path("a [12]/2.png")]
    assert fixed_folder("a [12]/[12].png") == Path("a [12]")
