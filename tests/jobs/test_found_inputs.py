"""Folders and patterns give the user's videos, photos and GIFs, and nothing that vsr has written."""

from pathlib import Path

import numpy as np
import pytest
from doubling import Doubled, DoubledClip, frames_of, photo
from file_jobs import preview, restore_files
from PIL import Image
from videos import counting, write_video


@pytest.fixture(autouse=True)
def _in_a_folder_with_brackets(monkeypatch, tmp_path):
    (tmp_path / "Holiday [2019]").mkdir()
    monkeypatch.chdir(tmp_path / "Holiday [2019]")


def sources(given, output="../out", network=None):
    outcome = restore_files(network or Doubled(), [given], output)
    assert not outcome.failed
    return sorted(source.relative_to(Path.cwd()).as_posix() for source, _ in outcome.finished)


def gif(name, count):
    first, *others = (Image.fromarray(np.full((16, 16, 3), 40 * number, np.uint8)) for number in range(count))
    first.save(name, "GIF", save_all=True, append_images=others, duration=100)


def run_folder():
    photo(Path("run/visualization/1.png"))
    gif("run/curve.gif", 1)
    for name in ("options.yml", "log.jsonl"):
        Path("run", name).touch()


@pytest.mark.parametrize("given", [".", "*", "**/*.[mp][pn][4g]"])
@pytest.mark.long_except(".", "[*]")
def test_runs_and_results_beside_the_footage_are_no_inputs(given):
    video = write_video(Path("a.mp4"), counting(2))
    restore_files(Doubled(), [video], compare=True)
    restore_files(Doubled(), [video], "frames/%d.png")
    restore_files(Doubled(), [photo(Path("b.png"))])
    preview({"mine": Doubled()}, [video])
    photo(Path("mine_restored.png"))
    run_folder()
    assert sources(given) == ["a.mp4", "b.png", "mine_restored.png"]


@pytest.mark.parametrize("given", ["first", "first/*.png", "first/b.png"])
def test_results_that_the_user_names_are_inputs(given):
    restore_files(Doubled(), [photo(Path("b.png"))], "first")
    assert sources(given) == ["first/b.png"]


@pytest.mark.parametrize("given", ["clip", "clip/*.png"])
def test_a_result_beside_frames_is_no_frame(given):
    first, _ = (photo(Path("clip", name)) for name in ("1.png", "2.png"))
    restore_files(Doubled(), [first], outscale=1)
    restore_files(DoubledClip(), [given], "out.mp4")
    assert len(frames_of("out.mp4")) == 2


@pytest.mark.parametrize("network", [Doubled, DoubledClip])
def test_the_gifs_of_a_folder_are_restored_as_videos(network, caplog):
    gif("a.gif", 3)
    gif("STILL.GIF", 1)
    run_folder()
    assert sources(".", network=network()) == ["STILL.GIF", "a.gif"]
    assert [len(frames_of(f"../out/{name}.mp4")) for name in ("a.gif", "STILL.GIF")] == [3, 1]
    assert "does not read" not in caplog.text


def test_a_gif_is_restored_beside_a_photo_of_its_name_but_is_no_frame():
    gif("a.gif", 3)
    photo(Path("a.png"))
    assert sources(".") == ["a.gif", "a.png"]
    assert sources(".", "../clip.mp4") == ["."]


@pytest.mark.parametrize("given", ["clip [HD]/*.png", "clip [HD]/[12].png", "../Holiday [2019]/*/[0-9].png"])
def test_a_pattern_works_in_a_folder_with_brackets(given):
    restore_files(Doubled(), [write_video(Path("a.mp4"), counting(2))], "clip [HD]/%d.png")
    assert sources(given) == ["clip [HD]/1.png", "clip [HD]/2.png"]
