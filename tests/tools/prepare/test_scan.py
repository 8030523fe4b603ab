"""`vsr data scan` on films that are put together here, so that every boundary is known."""

import itertools
import re
from pathlib import Path

import cv2
import numpy as np
import pytest
from edited_film import BAR, HEIGHT, WIDTH, pan, with_bars
from videos import write_video

from vsr.cli.main import main
from vsr.data.files.shots import read_shots
from vsr.data.sets.video import VideoRecurrentTestDataset
from vsr.tools.prepare.scan import frames as measuring
from vsr.tools.prepare.scan.cuts import find_cuts, find_dissolves, thumbnail
from vsr.tools.prepare.scan.folder import scan


@pytest.fixture(autouse=True)
def _cache(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))


def write(folder: Path, frames: list[np.ndarray]) -> Path:
    folder.mkdir(parents=True)
    for number, frame in enumerate(frames):
        cv2.imwrite(str(folder / f"{number:03d}.png"), frame)
    return folder


def stretches(folder: Path) -> list[tuple[int, int, str]]:
    """Return first frame, last frame and the reason for dropping them, of each line of a scan's list."""
    found = re.findall(
        r"frames (\d+)-(\d+) rows \S+ columns \S+(?: # (\w+))?", (folder / "shots.txt").read_text("utf-8")
    )
    return [(int(first), int(last), reason) for first, last, reason in found]


def test_cuts_and_jumps_are_found_but_not_flashes_or_fast_motion() -> None:
    one, fast = pan(0, 60), pan(1, 12, speed=5)
    one[5:7] = [cv2.convertScaleAbs(frame, alpha=2, beta=90) for frame in one[5:7]]
    frames = with_bars([*one[:12], *fast, *one[12:24], *one[50:]])
    assert find_cuts(list(map(thumbnail, frames))) == [12, 24, 36]
    assert find_cuts([]) == find_cuts([thumbnail(frames[0])]) == []


def test_a_dissolve_is_found_and_a_cut_is_none() -> None:
    one, other = pan(0, 1)[0], pan(1, 1)[0]
    mixed = [cv2.addWeighted(one, 1 - share, other, share, 0) for share in np.arange(1, 8) / 8]
    found = find_dissolves(list(map(thumbnail, [*[one] * 12, *mixed, *[other] * 12, *[one] * 12])))
    assert found[12:19].all()
    assert not found[:4].any()
    assert not found[27:].any()


def test_each_kind_of_unfit_frames_is_dropped(tmp_path: Path) -> None:
    first, second = pan(0, 22), pan(1, 30)
    first[14:] = [(frame * (1 - (i + 1) / 9)).astype(np.uint8) for i, frame in enumerate(first[14:])]
    second[10:20] = [cv2.GaussianBlur(frame, (0, 0), 2) for frame in second[10:20]]
    frozen = [*pan(2, 5), *[pan(2, 5)[-1]] * 10]
    black, grey = [0 * first[0]] * 3, [0 * first[0] + 128] * 3
    clip = write(tmp_path / "film", [*first, *black, *second, *grey, *frozen, *pan(3, 10), *pan(4, 9), *pan(3, 10)])
    scan(str(clip), tmp_path / "scan")
    assert stretches(tmp_path / "scan") == [
        (0, 12, ""), (13, 20, "fade"), (21, 24, "black"), (25, 34, ""), (35, 44, "blurred"), (45, 54, ""),
        (55, 57, "flat"), (58, 62, ""), (63, 72, "repeated"), (73, 82, ""), (83, 91, ""), (92, 101, "repeated"),
    ]  # fmt: skip
    scan(str(clip), tmp_path / "scan", keep=("blurred", "repeated"))
    assert {reason for *_, reason in stretches(tmp_path / "scan")} == {"", "fade", "black", "flat"}


def test_the_command_finds_the_bars_of_each_shot_under_subtitles(tmp_path: Path, capsys: pytest.CaptureFixture) -> None:
    wide = with_bars(pan(0, 10))
    for frame in wide:
        frame[-8:-4, 40:56] = 255
    narrow = [np.pad(cv2.resize(f, (WIDTH - 32, HEIGHT + 2 * BAR)), ((0, 0), (16, 16), (0, 0))) for f in pan(1, 10)]
    video = write_video(tmp_path / "<b> 100% é#.mp4", wide + narrow, options={"crf": "12"})
    assert main(["data", "scan", str(video), "--workers", "0"]) == 0
    assert "2 shots, 2 with bars: 20 of 20 frames" in capsys.readouterr().out
    folder = tmp_path / f"{video.stem}_scan"
    shots = read_shots(str(folder / "shots.txt"), [video.stem])[video.stem]
    assert [shot.region for shot in shots] == [(BAR + 2, 0, HEIGHT - 4, WIDTH), (0, 18, HEIGHT + 2 * BAR, WIDTH - 36)]
    sheet = (folder / "sheet.html").read_text("utf-8")
    assert "<b>" not in sheet
    assert "&lt;b&gt; 100% é#@10: frames 10-19" in sheet
    assert sheet.count("<img") >= 4


@pytest.mark.slow
def test_an_interrupted_scan_continues_with_the_same_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    video = write_video(tmp_path / "film.mp4", [*pan(0, 20), *pan(1, 9), *pan(2, 31)], options={"g": "8"})
    scan(str(video), tmp_path / "whole")
    monkeypatch.setattr(measuring, "PART", 20)
    monkeypatch.setattr(measuring, "CONTEXT", 12)
    pictures, starts = measuring.video_pictures, []

    def interrupted(path: Path, first: int, *others: object) -> object:
        starts.append(first)
        yield from itertools.islice(pictures(path, first, *others), 58)
        if not first:
            raise KeyboardInterrupt

    monkeypatch.setattr(measuring, "video_pictures", interrupted)
    with pytest.raises(KeyboardInterrupt):
        scan(str(video), tmp_path / "parts")
    for _ in range(2):
        scan(str(video), tmp_path / "parts")
    assert starts == [0, 40 - 12]
    assert stretches(tmp_path / "parts") == stretches(tmp_path / "whole") == [(0, 19, ""), (20, 28, ""), (29, 59, "")]


def test_a_damaged_clip_is_left_out_and_missing_frames_are_a_cut(
    tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    (write(tmp_path / "all" / "frames", pan(0, 9)) / "004.png").unlink()
    (tmp_path / "all" / "broken.mp4").write_bytes(b"no video")
    scan(str(tmp_path / "all"), tmp_path / "scan")
    assert stretches(tmp_path / "scan") == [(0, 3, ""), (4, 7, "")]
    assert "broken.mp4: expected a video" in caplog.text
    with pytest.raises(ValueError, match="expected a video"):
        scan(str(tmp_path / "all" / "broken.mp4"), tmp_path / "other")


def test_an_edited_list_and_other_files_are_kept(tmp_path: Path) -> None:
    clip = str(write(tmp_path / "film", pan(0, 3)))
    scan(clip, tmp_path / "scan")
    (tmp_path / "scan" / "shots.txt").write_text("mine")
    scan(clip, tmp_path / "scan")
    assert (tmp_path / "scan" / "shots.txt").read_text() == "mine"
    with pytest.raises(ValueError, match="expected a new or empty folder"):
        scan(clip, tmp_path)


@pytest.mark.parametrize("name", ["holiday ", " holiday", "#1", "a # b"])
def test_the_list_works_for_odd_names(tmp_path: Path, name: str) -> None:
    (tmp_path / "gt").mkdir()
    write_video(tmp_path / "gt" / f"{name}.mp4", pan(0, 3))
    scan(str(tmp_path / "gt"), tmp_path / "scan")
    found = VideoRecurrentTestDataset(
        dataroot_gt=str(tmp_path / "gt"), scale=2, meta_info_file=f"{tmp_path}/scan/shots.txt"
    )
    assert found.keys == [f"{name}@0"]


def test_a_list_is_refused_when_the_scanned_film_has_changed_but_fits_its_other_versions(tmp_path: Path) -> None:
    film = write_video(tmp_path / "film.mp4", [*pan(0, 4), *pan(1, 6)])
    scan(str(film), tmp_path / "scan")
    arguments = {"scale": 2, "meta_info_file": str(tmp_path / "scan" / "shots.txt")}
    frames = write(tmp_path / "other" / "film", [*pan(0, 4), *pan(1, 6)])
    assert VideoRecurrentTestDataset(dataroot_gt=str(frames), **arguments).keys == ["film@0", "film@4"]
    write_video(film, [*pan(0, 6), *pan(1, 4)])
    with pytest.raises(ValueError, match=r"film\.mp4 as it was scanned, but it has changed since\. Scan it again"):
        VideoRecurrentTestDataset(dataroot_gt=str(film), **arguments)
    scan(str(film), tmp_path / "scan")
    assert VideoRecurrentTestDataset(dataroot_gt=str(film), **arguments).keys == ["film@0", "film@6"]


def test_a_flapping_wing_is_no_cut() -> None:
    background, frames = cv2.GaussianBlur(pan(0, 1)[0], (0, 0), 2), []
    # The wing beats between two places, and then between two others.
    for angle in 4 * [0, 40] + 4 * [180, 220]:
        frames.append(cv2.ellipse(background.copy(), (48, 32), (30, 10), angle, 0, 90, (250, 250, 250), -1))
    assert find_cuts(list(map(thumbnail, frames))) == []


def test_quiet_shots_of_a_fixed_camera_are_not_repeated(tmp_path: Path) -> None:
    scene = cv2.resize(pan(0, 1)[0], (512, 320), interpolation=cv2.INTER_NEAREST)
    for clip in range(2):
        frames = [scene.copy() for _ in range(12)]
        for number, frame in enumerate(frames):
            frame[100 + 50 * clip, 200 + number] += 20  # an insect
        write(tmp_path / "all" / str(clip), frames)
    scan(str(tmp_path / "all"), tmp_path / "scan")
    assert stretches(tmp_path / "scan") == [(0, 11, ""), (0, 11, "")]
