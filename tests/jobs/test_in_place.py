"""No job reads a file that it has replaced: work in place is right, or is refused before a file changes."""

import shutil
from pathlib import Path

import numpy as np
import pytest
from doubling import Doubled, DoubledClip, level_of, photo
from file_jobs import restore_files
from videos import counting, write_video


class Masked(Doubled):
    extra_inputs = ("mask",)

    def forward(self, x, mask):
        return super().forward(x * mask)


class Stereo(Doubled):
    kind = "stereo"
    channels = 6


@pytest.fixture(autouse=True)
def _files(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)
    for name in ("tree/a/1.png", "tree/a/2.png", "tree/b/1.png", "tree/b/2.png"):
        photo(tmp_path / name, 200)


def levels():
    return [level_of(path) for path in sorted(Path("tree").glob("[ab]/*.png"))]


def contents():
    return {path: path.read_bytes() for path in Path().rglob("*") if path.is_file()}


def refused(network, inputs, output, reason, **options):
    before = contents()
    with pytest.raises(ValueError, match=reason):
        restore_files(network, inputs, output, overwrite=True, **options)
    assert contents() == before


@pytest.mark.parametrize(
    ("given", "output", "options"),
    [
        ("tree/a", "tree/a", {}),
        ("tree/a", "tree/a", {"duration": 0.04}),
        ("tree/a", "tree/a/%d.png", {}),
        ("tree/a/*.png", "tree/a/%d.png", {}),
        ("tree", "tree", {}),
    ],
)
def test_frames_are_not_restored_in_place(given, output, options):
    refused(DoubledClip(), [given], output, "not restored in place", outscale=1, **options)


def test_videos_and_arrays_are_not_restored_in_place(tmp_path):
    np.save("clip.npy", np.zeros((2, 8, 8, 3), np.uint8))
    for clip in ("clip.npy", write_video(tmp_path / "in.mp4", counting(2))):
        refused(Doubled(), [clip], clip, "not restored in place")
    refused(DoubledClip(), ["tree/a"], "tree/a/all.tif", "would be a frame")


@pytest.mark.posix
def test_links_do_not_hide_work_in_place():
    Path("linked").mkdir()
    Path("linked/1.png").symlink_to("../tree/a/1.png")
    refused(DoubledClip(), ["linked"], "tree/a", "got an input file")
    Path("tree/latest").symlink_to("a")
    refused(DoubledClip(), ["tree/a"], "tree/latest", "not restored in place")
    refused(Doubled(), ["tree"], "tree", "a link among the inputs")


def test_a_photo_that_is_read_again_is_not_replaced():
    refused(Doubled(), ["tree"], "tree", "--compare needs it", compare=True)
    refused(Stereo(), ["tree/a/1.png", "tree/a/2.png"], "tree/a", "the other view")
    refused(Masked(), ["tree/a"], "tree/a", "an extra input", mask="tree/a")


@pytest.mark.parametrize("output", ["tree/b", "tree/b/%d.png"])
def test_no_result_replaces_an_extra_input(output):
    refused(Masked(), ["tree/a"], output, "got an input file", mask="tree/b")


@pytest.mark.parametrize(("first", "second"), [("tree", "tree"), ("tree", "tree/a"), ("tree/a", "tree")])
def test_photos_in_place_are_restored_once_whichever_folder_is_named(first, second):
    restore_files(Doubled(weight=0.5), [first], first, overwrite=True)
    photo(Path("tree/a/2.png"), 200)  # as after a stop
    refused(Doubled(weight=0.25), [second], second, "restored in place with other weights")
    assert not restore_files(Doubled(weight=0.5), [second], second, overwrite=True).failed
    assert levels() == [100] * 4


def test_a_photo_that_a_second_process_has_replaced_is_not_restored_again(monkeypatch):
    monkeypatch.setattr("vsr.jobs.photos.files.map_ahead", map)

    def second():
        restore_files(Doubled(weight=0.5), ["tree"], "tree", overwrite=True)

    network = Doubled(weight=0.5, events={1: second})
    assert len(restore_files(network, ["tree"], "tree", overwrite=True).finished) == 4
    assert levels() == [100] * 4


def test_results_of_other_sources_may_be_restored_further_in_place():
    shutil.move("tree", "originals")
    restore_files(Doubled(weight=0.5), ["originals"], "tree")
    for _ in range(2):
        restore_files(Doubled(weight=0.25), ["tree"], "tree", overwrite=True)
    assert levels() == [25] * 4
