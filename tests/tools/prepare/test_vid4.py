"""vsr data prepare vid4, on a Vid4 of two tiny clips."""

import functools
import http.server
import shutil
from pathlib import Path

import numpy as np
import pytest
from servers import serving, without_proxy

from vsr.cli.main import run_command
from vsr.data import build_dataset, degrade
from vsr.media.images import read_image, write_image
from vsr.tools.prepare import vid4
from vsr.tools.prepare.vid4 import Clip, prepare_vid4
from vsr.utils.files import sha256

SMALL = {"calendar": Clip(11, (16, 24)), "walk": Clip(2, (12, 24))}
REAL = dict(vid4.CLIPS)


@pytest.fixture(autouse=True)
def small(tmp_path, monkeypatch):
    monkeypatch.setattr(vid4, "CLIPS", SMALL)
    monkeypatch.chdir(tmp_path)


def frame(clip, number, seed=0):
    return np.random.default_rng((seed, len(clip), number)).integers(256, size=(*SMALL[clip].size, 3), dtype=np.uint8)


def write(pattern, seed=0, step=1):
    for clip, (frames, _) in SMALL.items():
        for number in range(frames):
            path = Path(pattern.format(clip=clip, Clip=clip.title(), n=number + 1))
            path.parent.mkdir(parents=True, exist_ok=True)
            write_image(path, frame(clip, number, seed)[::step, ::step].copy())


def assert_complete(root="Vid4"):
    for folder, stage in (("BIx4", "Resize"), ("BDx4", "BlurDown")):
        roots = {"dataroot_gt": f"{root}/GT", "dataroot_lq": f"{root}/{folder}"}
        clips = build_dataset({"type": "VideoRecurrentTestDataset", **roots}, scale=4, seed=0, key="test")
        for index, clip in enumerate(SMALL):
            gt, lq = (clips[index][name].permute(0, 2, 3, 1).numpy() for name in ("gt", "lq"))
            assert np.array_equal(gt, [frame(clip, number) for number in range(SMALL[clip].frames)])
            made = degrade(frame(clip, 1), [{"type": stage}], scale=4)["lq"]
            assert np.abs(lq[1].astype(int) - made).max() <= 1


def test_the_download_has_a_checksum_for_each_frame():
    assert {name: len(set(digests)) for name, digests in vid4.DIGESTS.items()} == {
        name: clip.frames for name, clip in REAL.items()
    }
    assert sum(clip.frames for clip in REAL.values()) == 171


@pytest.mark.parametrize(
    ("gt", "restored", "lq"),
    [
        ("Vid4/GT/{clip}/{n:08d}.png", None, "Vid4/BIx4/{clip}/{n:08d}.png"),  # BasicSR, mmagic
        ("inputs/G/{clip}/Frame {n:03d}.png", "results/52L/G/{clip}/Frame{n:03d}.png", None),  # DUF
        ("vid4/{clip}/truth/{n:03d}.png", "vid4/{clip}/bicubic/{n:03d}.png", "vid4/{clip}/blur4/{n:03d}.png"),
        ("{Clip}/{n}.bmp", None, None),  # 10 comes after 9
    ],
)
@pytest.mark.parametrize("packed", [False, True])
def test_the_ground_truth_is_found_in_each_layout(gt, restored, lq, packed):
    write(f"copy/{gt}")
    if restored:
        write(f"copy/{restored}", seed=1)
    if lq:
        write(f"copy/{lq}", step=4)
    source = shutil.make_archive("packed", "zip", "copy") if packed else "copy"

    assert run_command("data prepare vid4", [source, "--root", "Vid4", "--workers", "0"]) == 0
    assert_complete()
    assert read_image("Vid4/GT/calendar/00000010.png").tolist() == frame("calendar", 10).tolist()


def test_a_stopped_run_continues_from_the_copy_in_its_root():
    write("Vid4/{clip}/{n:03d}.png")
    prepare_vid4(None, "Vid4", fetch=False, workers=0)
    Path("Vid4/GT/calendar/00000003.png").unlink()
    shutil.rmtree("Vid4/BDx4/walk")

    prepare_vid4(None, "Vid4", fetch=False, workers=0)
    assert_complete()


def test_folders_of_the_user_are_kept_and_the_missing_one_is_added():
    write("Vid4/GT/{clip}/{n:04d}.png")
    write("Vid4/BIx4/{clip}/{n:04d}.png", step=4)
    before = {path: path.read_bytes() for path in Path("Vid4").rglob("*") if path.is_file()}

    prepare_vid4(None, "Vid4", fetch=False, workers=0)
    assert {path: path.read_bytes() for path in before} == before
    assert sorted(path.name for path in Path("Vid4/BDx4/walk").iterdir()) == ["0001.png", "0002.png"]

    Path("Vid4/BIx4/walk/0002.png").unlink()
    with pytest.raises(ValueError, match=r"BIx4.walk: expected 2 frames of 3x6, got 1 files"):
        prepare_vid4(None, "Vid4", fetch=False, workers=0)


def test_a_copy_that_is_incomplete_or_ambiguous_is_refused_before_anything_is_written():
    write("copy/a/{clip}/{n}.png")
    write("copy/b/{clip}/{n}.png", seed=1)
    with pytest.raises(ValueError, match="expected one folder with the ground truth of calendar"):
        prepare_vid4("copy", "Vid4", fetch=False, workers=0)
    Path("copy/a/walk/2.png").unlink()
    with pytest.raises(ValueError, match="expected the 2 frames of walk, got 1"):
        prepare_vid4("copy/a", "Vid4", fetch=False, workers=0)
    with pytest.raises(FileNotFoundError, match="add --download"):
        prepare_vid4(None, "Vid4", fetch=False, workers=0)
    prepare_vid4("copy/b", "Vid4", fetch=False, workers=0, dry_run=True)
    assert not Path("Vid4").exists()


def test_the_download_verifies_each_frame_and_continues(monkeypatch):
    write("server/{clip}/Frame {n:03d}.png")
    digests = {clip: [sha256(file)[:16] for file in sorted(Path("server", clip).iterdir())] for clip in SMALL}
    monkeypatch.setattr(vid4, "DIGESTS", digests)
    monkeypatch.setattr(vid4, "DIGITS", dict.fromkeys(SMALL, 3))
    without_proxy(monkeypatch)
    asked = []

    class Handler(http.server.SimpleHTTPRequestHandler):
        def log_message(self, *_):
            asked.append(self.path)

    server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), functools.partial(Handler, directory="server"))
    with serving(server) as address:
        monkeypatch.setattr(vid4, "ADDRESS", address)
        write_image("server/walk/Frame 002.png", frame("walk", 1, seed=1))
        with pytest.raises(ValueError, match="SHA-256"):
            prepare_vid4(None, "Vid4", fetch=True, workers=0)
        assert not Path("Vid4/GT").exists()

        write_image("server/walk/Frame 002.png", frame("walk", 1))
        asked.clear()
        prepare_vid4(None, "Vid4", fetch=True, workers=0)
    assert asked == ["/walk/Frame%20002.png"]
    assert_complete()
