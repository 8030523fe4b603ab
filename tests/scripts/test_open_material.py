"""The scripts that prepare the material of the built-in weights, on a small repository instead of their sources."""

import importlib
import json
import runpy
import subprocess
import sys

import cv2
import numpy as np
import pytest
import skimage.data
from kit import ROOT
from PIL import Image
from videos import counting, write_video

SCRIPT = ROOT / "scripts" / "open_material"


@pytest.fixture
def prepare(tmp_path, monkeypatch):
    """Return the script's main function, with all sources in one repository that needs no download."""
    files = tmp_path / "files"
    photo = Image.fromarray(skimage.data.chelsea())
    for name in ("coco/free.jpg", "coco/closed.jpg", "others/cat.jpg", "others/cat.png"):
        (files / name).parent.mkdir(parents=True, exist_ok=True)
        photo.save(files / name)
    entries = [{"file_name": "free.jpg", "license": 4}, {"file_name": "closed.jpg", "license": 2}]
    (files / "coco/instances.json").write_text(json.dumps({"images": entries}), encoding="utf-8")
    write_video(files / "others/clip.mp4", counting(3))
    git = ["git", "-C", files, "-c", "user.name=test", "-c", "user.email=test@example.com", "-c", "commit.gpgsign=no"]
    for command in (["init", "-q"], ["add", "."], ["commit", "-qm", "Add files"]):
        subprocess.run([*git, *command], check=True)
    subprocess.run([*git, "clone", "-q", "--bare", ".", tmp_path / "datasets/open_sources/copy"], check=True)

    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(SCRIPT)
    monkeypatch.setattr(sys, "argv", ["open_material"])
    sources = importlib.import_module("open_sources")
    others = sources.Source("copy", "HEAD", "others")
    for name in ("OPEN_IMAGES", "GB82", "BUDGIE", "PEOPLE"):
        monkeypatch.setattr(sources, name, others)
    monkeypatch.setattr(sources, "SINTEL", [others])
    monkeypatch.setattr(sources, "COCO", sources.Source("copy", "HEAD", "coco"))
    return runpy.run_path(str(SCRIPT / "prepare.py"))["main"]


@pytest.mark.slow
def test_it_takes_only_the_free_photos_moves_the_camera_and_keeps_its_result(prepare, tmp_path, capsys):
    prepare()
    folder = tmp_path / "datasets/open"
    photos = sorted(file.stem for file in (folder / "photos").iterdir())
    assert photos == ["budgie_cat", "coco_free", "gb82_cat", "open_images_cat"]
    assert len({file.read_bytes() for file in (folder / "drawings").iterdir()}) == len(photos)
    of_a_still = [np.asarray(Image.open(file)) for file in sorted((folder / "footage/sintel_0_00").iterdir())]
    assert np.shape(of_a_still) == (24, 192, 320, 3)
    assert not np.array_equal(of_a_still[0], of_a_still[1])

    with pytest.raises(SystemExit):
        prepare()
    assert "exists. Remove it" in capsys.readouterr().err


def contents(folder):
    return {file: file.read_bytes() for file in folder.rglob("*") if file.is_file()}


@pytest.mark.slow
@pytest.mark.long
def test_the_compressed_clips_show_the_frames_of_their_gt_also_after_a_stop(prepare, tmp_path, monkeypatch, capsys):
    encode = importlib.import_module("encode").main  # by its name, so that its processes can import it
    with pytest.raises(SystemExit):
        encode()
    assert "prepare.py first" in capsys.readouterr().err

    prepare()
    for photo in (tmp_path / "datasets/open/photos").iterdir():  # some were reduced below the size of a clip
        Image.fromarray(skimage.data.chelsea()).save(photo)
    monkeypatch.setattr(sys, "argv", ["encode", "--clips", "2"])
    encode()
    folder = tmp_path / "datasets/open_encoded"
    frames = sorted((folder / "gt").glob("*/*.png"))
    assert len(frames) == 2 * 26
    for frame in frames:
        for scale in (2, 4):
            reduced = np.asarray(Image.open(frame).reduce(scale))
            lq = np.asarray(Image.open(folder / f"x{scale}" / frame.parent.name / frame.name))
            assert 20 < cv2.PSNR(lq, reduced) < 60

    with pytest.raises(SystemExit):
        encode()
    assert "exists. Remove it" in capsys.readouterr().err

    uninterrupted, first_written = contents(folder), frames[0].stat().st_mtime_ns
    (folder / "gt/0001/25.png").write_bytes(b"")  # as a stop in the last file leaves it
    (folder / "gt/0001").rename(folder / "0001.part")
    folder.rename(tmp_path / "datasets/open_encoded.part")
    encode()
    assert contents(folder) == uninterrupted
    assert frames[0].stat().st_mtime_ns == first_written


def test_the_compressed_clips_teach_no_shift_of_colours(monkeypatch):
    monkeypatch.syspath_prepend(SCRIPT)
    in_colours_of = runpy.run_path(str(SCRIPT / "encode.py"))["in_colours_of"]
    truth = np.full((2, 3, 192, 192), 100, np.uint8)
    compressed = truth[..., ::2, ::2].copy()
    compressed[1, 2, ::4] += 1  # a quarter of a level, in one channel of one frame
    colours = in_colours_of([compressed], truth, seed=0).mean((2, 3))
    np.testing.assert_allclose(colours, [[100, 100, 100], [100, 100, 100.25]], atol=0.01)
