"""Expected values are the distortions that the tests apply themselves."""

import csv
import shutil
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import cv2
import numpy as np
import pytest
import yaml
from killing import tree
from scenes import halved, moved, shot, to_bytes, write_folder
from videos import write_video

from vsr.cli.main import main
from vsr.media.images import read_image, write_image
from vsr.registry import DATASETS
from vsr.tools.prepare.align import clip
from vsr.tools.prepare.align.clip import Settings
from vsr.tools.prepare.align.job import align


def rows(out: Path) -> list[dict[str, str]]:
    with (out / "pairs.csv").open(encoding="utf-8") as file:
        return sorted(csv.DictReader(file), key=lambda row: row["lq"])


def printed_set(text: str) -> Any:
    options = yaml.safe_load(text.partition("For the option file:")[2])
    return DATASETS.build(options["datasets"]["train"], scale=options["scale"])


@pytest.mark.slow
def test_two_editions_become_true_pairs(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    film = [frame for seed in range(3) for frame in shot(seed, 16, 144, 192)]
    partners = [2, 3, 4, 5, 5, 6, 7, 9, 10, 11, 12, 13, *range(32, 48, 2)]  # one twice, one dropped, a shot left out

    def edition(frame: np.ndarray) -> np.ndarray:
        narrow = cv2.resize(moved(frame, 3.3, -1.4, 1.1), (160, 144), interpolation=cv2.INTER_LANCZOS4)
        return to_bytes(255 * (narrow / 255) ** 1.15 * (0.95, 1, 0.9) + 5)

    true = [np.pad(edition(film[number]), ((16, 16), (0, 0), (0, 0))) for number in partners]
    lq, out = (
        [*map(halved, true), *[halved(np.pad(shot(9, 1, 144, 160)[0], ((16, 16), (0, 0), (0, 0))))] * 4],
        tmp_path / "out",
    )
    cv2.putText(lq[11], "WORD", (15, 70), cv2.FONT_HERSHEY_SIMPLEX, 0.4, (255, 255, 255), 2)
    gt = write_video(tmp_path / "blu ray: 100%.mkv", film, codec="ffv1", pix_fmt="bgr0")
    assert main(["data", "align", write_folder(tmp_path / "<é>", lq), str(gt), str(out)]) == 0

    found = rows(out)
    assert [row["result"] == "kept" for row in found] == [at != 11 for at in range(20)] + 4 * [False]
    for at, row in enumerate(found[:20]):
        if at != 11:
            assert int(row["gt"]) == partners[at]
            one, other = (read_image(out / side / row["clip"] / f"{at:08d}.png") for side in ("lq", "gt"))
            np.testing.assert_array_equal(one, lq[at][10:-10])
            assert np.abs(other.astype(float) - true[at][20:-20]).mean() < 1
    dataset = printed_set(capsys.readouterr().out)
    assert (dataset.clip_names, dataset[0, 0]["gt"].shape) == (["<é>_000000", "<é>_000012"], (8, 3, 128, 128))
    page = (out / "report.html").read_text(encoding="utf-8")
    assert ("&lt;é&gt;_000012" in page, "<é>" in page, "not found in GT: " in page) == (True, False, True)


@pytest.mark.slow
def test_photos_are_found_by_what_they_show(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    photos = [shot(seed, 1, 144, 192 + 16 * seed)[0] for seed in range(3)]
    true = [moved(photos[at], 4, -3, 1.25, degrees=2 * at) for at in (2, 0, 1)]
    roots = write_folder(tmp_path / "lq", map(halved, true)), write_folder(tmp_path / "gt", photos)
    assert main(["data", "align", *roots, str(tmp_path / "out"), "--scale", "2"]) == 0
    assert [(row["gt"], row["result"]) for row in rows(tmp_path / "out")] == [
        ("002", "kept"),
        ("000", "kept"),
        ("001", "kept"),
    ]
    for at, expected in enumerate(true):
        assert np.abs(read_image(tmp_path / "out/gt/lq" / f"{at:03d}.png").astype(float) - expected).mean() < 1
    assert len(printed_set(capsys.readouterr().out)) == 3


def test_gt_that_only_needs_a_crop_keeps_its_pixels_and_its_16_bits(tmp_path: Path) -> None:
    gt = shot(0, 1, 144, 192)[0] * np.uint16(257)
    roots = write_folder(tmp_path / "lq", [halved(gt[7:135, 5:165])]), write_folder(tmp_path / "gt", [gt])
    align(*roots, str(tmp_path / "out"), Settings())
    np.testing.assert_array_equal(read_image(tmp_path / "out/gt/lq/000.png", most_bits=16), gt[7:135, 5:165])


@pytest.mark.slow
def test_an_interrupted_job_continues_with_the_same_result(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    film = [*shot(0, 12), *shot(1, 12)]
    lq = [halved(moved(frame, 2, 1, 1.05)) for frame in film[1:]]
    roots, settings = (write_folder(tmp_path / "lq", lq), write_folder(tmp_path / "gt", film)), Settings(most=8)
    align(*roots, str(tmp_path / "whole"), settings)
    moves, take_place = [], clip.take_place

    def interrupted(new: Path, path: Path) -> None:
        moves.append(path)
        if len(moves) == 21:  # within the second shot
            raise KeyboardInterrupt
        take_place(new, path)

    monkeypatch.setattr(clip, "take_place", interrupted)
    with pytest.raises(KeyboardInterrupt):
        align(*roots, str(tmp_path / "out"), settings)
    with (tmp_path / "out/.work/0/lq.grey").open("rb+") as file:
        file.truncate(10000)  # as after a kill while the thumbnails were written
    align(*roots, str(tmp_path / "out"), settings)
    assert len(moves) == 21 + 16  # the first shot is not made again
    assert tree(tmp_path / "out") == tree(tmp_path / "whole")
    assert [row["result"] for row in rows(tmp_path / "out")].count("beyond --most") == 23 - 16


def test_torn_lines_at_the_bottom_of_a_tape_are_cropped(tmp_path: Path) -> None:
    gt = shot(0, 1, 144, 192)[0]
    lq = np.concatenate([gt[:-5], 255 - gt[-5:]])
    (found,) = align(
        write_folder(tmp_path / "lq", [lq]), write_folder(tmp_path / "gt", [gt]), str(tmp_path / "out"), Settings()
    )
    assert found.rows[0].result == "kept"
    assert found.fit.region == pytest.approx([0, 0, 137, 192], abs=2)


def test_a_frame_that_gt_lacks_is_rejected_and_divides_the_clip() -> None:
    pairs = [clip.Partners(*pair) for pair in enumerate([0, 1, 2, 2, 4, 5, 50])]
    runs = clip.find_runs(pairs, [3, 3, 3, 6, 3, 3, 3], 7 * [False], tolerance=25)
    assert runs == [("kept", [0, 1, 2]), ("differs", [3]), ("kept", [4, 5]), ("kept", [6])]


def test_bad_input_is_refused_and_nothing_is_overwritten(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    lq, gt = write_folder(tmp_path / "lq", shot(0)[:1]), write_folder(tmp_path / "gt", shot(1)[:1])
    out, mine = str(tmp_path / "out"), shutil.copytree(lq, tmp_path / "mine")

    def refused(text: str, *arguments: str) -> None:
        assert main(["data", "align", *arguments]) == 1
        assert text in capsys.readouterr().err

    refused("--scale: expected 1 or more, got 0", lq, gt, out, "--scale", "0")
    refused("--scale: expected a factor near 1.0", lq, gt, out, "--scale", "1080")
    refused("expected LQ before GT, got names that say the opposite", gt, lq, out)
    refused("expected a folder outside LQ and GT", lq, gt, f"{gt}/pairs")
    refused("got one with other files", lq, gt, str(mine))
    refused("expected pairs, got none (not found in GT: 1)", lq, gt, out)
    write_image(tmp_path / "gt/000.png", shot(0)[0])
    assert main(["data", "align", lq, gt, out]) == 0  # a run without pairs does not reserve its folder
    write_image(tmp_path / "gt/000.png", shot(2)[0])
    refused("started with the same arguments, but it has GT: content", lq, gt, out)
    assert tree(mine) == tree(Path(lq))


@pytest.mark.slow
def test_blended_frames_are_rejected(tmp_path: Path) -> None:
    film = shot(0, 10)
    lq = [halved(frame) for frame in film[:9]]
    for number, weight in ((3, 0.3), (4, 0.4), (5, 0.45)):
        lq[number] = halved(cv2.addWeighted(film[number], 1 - weight, film[number + 1], weight, 0))
    roots = write_folder(tmp_path / "lq", lq), write_folder(tmp_path / "gt", film)
    align(*roots, str(tmp_path / "out"), Settings(min_frames=3, tolerance=100))
    assert [row["result"] for row in rows(tmp_path / "out")] == 3 * ["kept"] + 3 * ["blended"] + 3 * ["kept"]


@pytest.mark.parametrize("opacity", [1, 0.3])
def test_a_logo_is_cropped_away(tmp_path: Path, opacity: float) -> None:
    gt = shot(0, 1, 144, 192)[0]
    lq = gt.copy()
    lq[10:22, 145:175] = (1 - opacity) * lq[10:22, 145:175] + opacity * 255
    roots = write_folder(tmp_path / "lq", [lq]), write_folder(tmp_path / "gt", [gt])
    (found,) = align(*roots, str(tmp_path / "out"), Settings())
    assert (found.rows[0].result, found.fit.had_logo) == ("kept", True)
    assert 22 <= found.fit.region.top <= 32
    np.testing.assert_array_equal(read_image(tmp_path / "out/lq/lq/000.png"), gt[found.fit.region.top :])


def test_a_job_that_cannot_fit_on_the_disk_is_refused_before_any_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    roots = write_folder(tmp_path / "lq", shot(0)[:1]), write_folder(tmp_path / "gt", shot(0)[:1])
    monkeypatch.setattr(shutil, "disk_usage", lambda _: SimpleNamespace(free=100))
    with pytest.raises(OSError, match=r"expected room for about .* --most 30"):
        align(*roots, str(tmp_path / "out"), Settings())
    assert not (tmp_path / "out").exists()
