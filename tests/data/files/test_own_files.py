"""No search for data takes what vsr has written, unless the user names it."""

import os
import shutil
from pathlib import Path

import cv2
import numpy as np
import pytest

from vsr.data.file_list import _files_below
from vsr.data.files.clips import ClipSet
from vsr.data.files.folders import kind_of
from vsr.data.files.storage import DiskStorage
from vsr.data.sets.paired_image import PairedImageDataset
from vsr.data.sets.single_image import SingleImageDataset
from vsr.jobs.job_hash import JobHash
from vsr.jobs.output_folder import ResultFolder
from vsr.tools.new_recipe.items import LeftOut
from vsr.tools.new_recipe.material import find_material
from vsr.tools.new_recipe.option_file import write_all
from vsr.tools.new_recipe.taken import _entries
from vsr.tools.prepare.jobs import target_folder
from vsr.tools.prepare.lmdb_sources import find_sources
from vsr.utils.own_files import without_own
from vsr.utils.patterns import expand

OWN = ["a.png", "b.png"]


def png(level=0, suffix=".png"):
    return cv2.imencode(suffix, np.full((16, 16, 3), level, np.uint8))[1].tobytes()


def put(*names):
    for name in map(Path, names):
        name.parent.mkdir(parents=True, exist_ok=True)
        name.write_bytes(png())


def restore(source, folder, name, content=None):
    """Write a result and its record, as `vsr restore` does."""
    results = ResultFolder(folder, JobHash("job"), overwrite=True, in_place=True)
    results.write(name, content or png(9), [Path(source).absolute()])


def images(root="data"):
    return DiskStorage().images(root, "dataroot_gt")


@pytest.fixture(autouse=True)
def _footage(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    put("data/a.png", "data/b.png")


@pytest.mark.parametrize("mark", [".id", "training_states/1.state", "log.jsonl", "measured.json", "model.safetensors"])
def test_folders_of_runs_tests_and_publications_are_skipped_under_any_name(mark):
    put("data/x/y/options.yml", f"data/x/y/{mark}", "data/x/y/visualization/val/1.png")
    assert images() == OWN
    assert list(_files_below(os.path.abspath("data"))) == OWN
    assert images("data/x/y") == ["visualization/val/1.png"]


def test_folders_that_are_only_named_like_those_of_vsr_are_data():
    names = ["a_restored.png", "experiments/x/visualization/1.png", "my_pictures/1.png", "results/x/1.png"]
    put(*(f"data/{name}" for name in names), "data/results/x/options.yml", "data/my.html")
    assert images() == sorted(OWN + names)


def test_the_other_pictures_that_vsr_writes_are_skipped():
    put(f"data/cache/frames/film-{'0' * 16}-2/00000000.png", f"data/mlruns/1/{'a' * 32}/artifacts/images/val.png")
    put(f"data/out.mp4.parts/{'0' * 16}/0.png", "data/page.html", f"data/page_pictures/{'f' * 24}.png")
    write_all(Path("data/mine_pairs.png"), png(), {}, force=False)
    with target_folder("data/cut", {"made_of": ".."}):
        put("data/cut/a_s001.png")
    assert images() == OWN
    assert images("data/cut") == ["a_s001.png"]


def test_results_beside_and_below_the_footage_are_skipped_also_in_a_copy():
    restore("data/a.png", "data", "a2.png")
    for name in OWN:
        restore(f"data/{name}", "data/out", f"deep/{name}")
    shutil.copytree("data", "copy", copy_function=shutil.copyfile)
    assert images() == images("copy") == list(_files_below(os.path.abspath("data"))) == OWN
    assert images("data/out") == ["deep/a.png", "deep/b.png"]


def test_a_file_that_the_user_has_put_in_place_of_a_result_is_data_even_if_it_has_its_size():
    restore("data/a.png", "data", "c.bmp", png(9, ".bmp"))
    Path("data/c.bmp").write_bytes(png(10, ".bmp"))
    os.utime("data/c.bmp", (1, 1))
    assert images() == [*OWN, "c.bmp"]


def test_photos_and_frames_that_were_restored_in_place_are_data():
    put("data/clip/0.png", "data/clip/1.png")
    restore("data/a.png", "data", "a.png")
    restore("data/clip", "data/clip", "0.png")
    restore("data/clip", "data/clip", "film.mp4")
    assert images() == [*OWN, "clip/0.png", "clip/1.png"]
    assert list(DiskStorage().clips("data/clip", "dataroot_gt")) == ["clip"]


def test_results_of_other_sources_are_skipped_among_footage_and_used_in_a_folder_of_results():
    put("teacher/own.png")
    for name in OWN:
        restore(f"data/{name}", "teacher", name)
    restore("teacher/a.png", "teacher", "again.png")
    restore("teacher/own.png", "data", "stray.png")
    assert images() == OWN
    assert images("teacher") == [*OWN, "own.png"]


def test_a_root_with_nothing_but_runs_says_how_to_use_them():
    put("results/x/options.yml", "results/x/.id", "results/x/visualization/1.png")
    with pytest.raises(ValueError, match=r"skipped what vsr has written: x\. To use that as data, name it as the root"):
        images("results")


def test_a_list_of_images_may_name_a_result():
    restore("data/a.png", "data", "c.png")
    restore("data/b.png", "data", "d.png")
    Path("list.txt").write_text("a.png\nc.png\n")
    assert PairedImageDataset(dataroot_gt="data", scale=2, meta_info_file="list.txt").keys == ["a", "c"]
    assert SingleImageDataset(dataroot_lq="data", meta_info_file="list.txt").keys == ["a", "c"]
    assert find_sources("data", only="list.txt").images == ("a.png", "c.png")


@pytest.mark.parametrize(
    ("clips", "exclude", "expected"), [(None, None, ["a"]), (["a", "b"], None, ["a", "b"]), (None, ["b"], ["a"])]
)
def test_the_options_of_clips_may_name_a_result(clips, exclude, expected):
    put("clips/a/0.png")
    for name in "bc":
        restore("clips/a", f"clips/{name}", "0.png")
    unused = dict.fromkeys(["dataroot_lq", "meta_info_file", "frames", "io_backend"])
    found = ClipSet(
        dataroot_gt="clips", scale=2, gt_downscale=1, filename_tmpl="{}", clips=clips, exclude_clips=exclude,
        exact=False, **unused,
    )  # fmt: skip
    assert [clip.name for clip in found.clips] == expected


@pytest.mark.parametrize(
    ("pattern", "expected"),
    [("*.png", OWN), ("*_2.png", ["a_2.png"]), ("*", [*OWN, "clip"]), ("*/*/*.png", ["clip/x/0.png"])],
)
def test_a_pattern_skips_results_unless_it_matches_nothing_else(pattern, expected):
    put("data/clip/x/0.png", "data/run/options.yml", "data/run/.id", "data/run/visualization/0.png")
    restore("data/a.png", "data", "a_2.png")
    restore("data/clip/x", "data/out/x", "0.png")
    found = without_own(expand(f"data/{pattern}"), Path("data"), kind_of)
    assert found == [Path("data", name) for name in expected]


def test_recipes_new_pairs_results_that_the_user_has_put_into_the_folder_gt():
    shutil.copytree("data", "pairs/lq")
    for name in OWN:
        restore(f"pairs/lq/{name}", "pairs/gt", name)
        restore(f"pairs/lq/{name}", "pairs/lq_restored", name)
    [material] = find_material("pairs", None, LeftOut(), kind="photos")
    assert material.arguments == {"dataroot_gt": "pairs/gt", "dataroot_lq": "pairs/lq"}


def test_the_tables_of_a_run_are_no_lists_of_a_split():
    put("data/val.csv", "data/run/options.yml", "data/run/log.jsonl", "data/run/validation/val.csv")
    assert [path for path in _entries(Path("data"), 10) if path.suffix == ".csv"] == [Path("data/val.csv")]
