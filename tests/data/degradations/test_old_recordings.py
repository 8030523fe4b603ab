"""Interlacing, telecine, tape and the codecs of archives, by what they must leave of made-up clips."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest

from vsr.cli.main import main
from vsr.config.findings import refusing
from vsr.data.degradations.archives import AnalogTape, Interlace, Telecine
from vsr.data.degradations.pipeline import Degradations
from vsr.data.degradations.video_compression import DV, MPEG2, WebVideo
from vsr.media.images import read_image, write_image
from vsr.registry import DATASETS


def numbered(count: int) -> list[np.ndarray]:
    """Frames of 6 x 4 pixels whose value is 10 times their position."""
    return [np.full((6, 4, 3), 10 * i, np.float32) for i in range(count)]


def lines(frames: list[np.ndarray]) -> list[list[float]]:
    """The first four lines of each frame, as positions of frames."""
    return [[float(line.mean()) / 10 for line in frame[:4]] for frame in frames]


def test_interlaced_frames_have_every_other_line_of_the_next_frame() -> None:
    stage = Interlace()
    assert lines(stage.apply_clip(numbered(3), ("weave", 0), (1, 1))) == [[0, 1, 0, 1], [1, 2, 1, 2], [2, 1, 2, 1]]
    assert lines(stage.apply_clip(numbered(2), ("weave", 1), (1, 1))) == [[1, 0, 1, 0], [0, 1, 0, 1]]
    assert lines(stage.apply_clip(numbered(2), ("blend", 0), (1, 1))) == [[0.5] * 4] * 2
    assert lines(stage.apply_clip(numbered(1), ("weave", 0), (1, 1))) == [[0] * 4]


@pytest.mark.parametrize(("first", "expected"), [(0, [0, 0, 2, 2, 4]), (1, [1, 1, 3, 3, 4])])
def test_missing_lines_are_made_from_one_field(first: int, expected: list[int]) -> None:
    image = np.repeat(np.arange(5, dtype=np.float32)[:, None, None], 3, 2)
    (doubled,) = Interlace().apply_clip([image], ("double", first), (1, 1))
    assert doubled[:, 0, 0].tolist() == expected


def test_pulldown_weaves_two_of_five_frames_and_repeats_show_a_frame_twice() -> None:
    stage = Telecine()
    assert lines(stage.apply_clip(numbered(6), (0, 0), (1, 1))) == [
        [0] * 4, [1] * 4, [1, 3, 1, 3], [3, 4, 3, 4], [4] * 4, [5] * 4
    ]  # fmt: skip
    assert [frame[0] for frame in lines(stage.apply_clip(numbered(6), (3, 0), (1, 1)))] == [0, 1, 1, 3, 4, 4]
    assert [frame[0] for frame in lines(stage.apply_clip(numbered(4), (2, 1), (1, 1)))] == [0, 1, 1, 3]
    drawn = [stage.draw(np.random.default_rng(seed))[0] for seed in range(200)]
    assert 70 < drawn.count(0) < 130
    assert {every for every in drawn if every} <= set(range(2, 13))


def tape(**ranges: Any) -> AnalogTape:
    """A perfect tape but for what is given."""
    nothing = {name: [0, 0] for name in ("chroma_shift", "noise", "jitter", "dropouts")}
    return AnalogTape(**{"luma_blur": [0.1, 0.1], "chroma_blur": [0.1, 0.1]} | nothing | ranges)


def recorded(stage: AnalogTape, image: np.ndarray, seed: int = 0) -> np.ndarray:
    rng = np.random.default_rng(seed)
    return stage.apply(image.copy(), stage.draw(rng), rng, (1, 1))


def test_a_tape_moves_and_blurs_colour_but_not_brightness() -> None:
    bars = np.full((40, 60, 3), 100, np.float32)
    bars[:, 30:] = [182, 65, 83]  # another colour; luma 0.299 R + 0.587 G + 0.114 B is 102
    luma = np.array([0.299, 0.587, 0.114])
    moved = recorded(tape(chroma_shift=[6, 6]), bars)
    assert moved[20, 33, 0] == pytest.approx(100, abs=4)
    assert moved[20, 39, 0] == pytest.approx(182, abs=4)
    bled = recorded(tape(chroma_blur=[4, 4]), bars)
    assert 110 < bled[20, 27, 0] < 140
    for image in (moved, bled):
        assert np.abs(image @ luma - bars @ luma).max() < 1.5


def test_noise_of_a_tape_lies_along_its_lines_and_is_new_in_each_frame() -> None:
    grey = np.full((200, 300, 3), 128, np.float32)
    one, two = (recorded(tape(noise=[10, 10]), grey, seed).mean(2) - 128 for seed in (0, 1))
    assert 7 < one.std() < 14
    along = np.corrcoef(one[:, :-1].ravel(), one[:, 1:].ravel())[0, 1]
    down = np.corrcoef(one[:-1].ravel(), one[1:].ravel())[0, 1]
    assert along > 0.7 > 0.3 > down
    assert abs(np.corrcoef(one.ravel(), two.ravel())[0, 1]) < 0.1


def test_lines_jitter_and_dropouts_are_bright_streaks() -> None:
    edge = np.full((200, 60, 3), 50, np.float32)
    edge[:, 30:] = 200
    starts = recorded(tape(jitter=[1, 1]), edge)[..., 0].sum(1) / 150  # pixels of the bright part
    assert 0.6 < starts.std() < 1.4
    streaks = recorded(tape(dropouts=[5, 5]), np.full((200, 300, 3), 60, np.float32))[..., 0] > 100
    assert 2 <= streaks.any(1).sum() <= 40
    assert streaks.mean() < 0.05


@pytest.mark.parametrize(
    ("stage", "better", "worse"), [(MPEG2(), 2, 20), (WebVideo(), (("libx264", 18), 1.0, ("libx264", 20)), None)]
)
def test_codecs_of_archives_keep_size_and_order(stage: Any, better: Any, worse: Any) -> None:
    y, x = np.mgrid[:46, :70]
    images = [np.repeat((127 + 100 * np.sin((x + 3 * i) / 5) * np.cos(y / 4))[..., None], 3, 2) for i in range(5)]
    images = [image.astype(np.float32) for image in images]
    worse = worse or (("libx264", 30), 0.5, ("libx264", 38))
    good, bad = (np.stack(stage.apply_clip(list(images), drawn, (1, 1))) for drawn in (better, worse))
    assert good.shape == (5, 46, 70, 3)
    assert 1.5 * np.abs(good - images).mean() < np.abs(bad - images).mean()
    for i in range(5):
        assert np.argmin([np.abs(good[i] - image).mean() for image in images]) == i


@pytest.mark.parametrize("ntsc", [False, True])
@pytest.mark.parametrize("size", [(50, 70), (600, 90)])
def test_dv_gives_back_each_frame_of_any_size(size: tuple[int, int], ntsc: bool) -> None:
    y, x = np.mgrid[: size[0], : size[1]]
    images = [np.repeat((127 + 90 * np.sin((x + 9 * i + y) / 15))[..., None], 3, 2) for i in range(3)]
    images = [image.astype(np.float32) for image in images]
    out = DV().apply_clip(list(images), ntsc, (1, 1))
    assert all(frame.shape == (*size, 3) for frame in out)
    assert np.abs(np.stack(out) - images).mean() < 2.5


def test_lines_stay_lines_in_training(tmp_path: Path) -> None:
    (tmp_path / "a").mkdir()
    for i in range(3):
        write_image(tmp_path / "a" / f"{i}.png", np.full((64, 64, 3), 80 * i, np.uint8))
    option = {"type": "VideoRecurrentTrainDataset", "dataroot_gt": str(tmp_path), "num_frame": 2, "gt_size": 64}
    option |= {"scale": 2, "degradations": [{"type": "Resize"}, {"type": "Interlace", "method": ["weave"]}]}
    with refusing([]), pytest.raises(ValueError, match=r"lines would become columns.* accept: \[turned_lines\]"):
        DATASETS.build(option)
    with refusing(["turned_lines"]):
        assert DATASETS.build(option)[0, 0]["lq"].shape == (2, 3, 32, 32)
    lq = DATASETS.build({**option, "use_rot": False})[0, 0]["lq"]
    assert sorted(np.unique(lq[0, 0].numpy())) == [0, 80]
    assert (lq[0, 0] == lq[0, 0, :, :1]).all()
    assert Degradations([{"type": "JPEG"}], scale=2).of_lines == ""


def test_a_contact_sheet_has_a_row_for_each_stage(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    (tmp_path / "a").mkdir()
    for i in range(4):
        write_image(tmp_path / "a" / f"{i}.png", np.full((64, 80, 3), 60 * i, np.uint8))
    output = tmp_path / "sheet.png"
    command = ["data", "degrade", str(tmp_path / "a"), "--output", str(output), "--stages"]
    assert main([*command, "AnalogTape", "{type: Interlace, method: [weave]}"]) == 0
    sheet = read_image(output)
    row = sheet.shape[0] // 3
    assert sheet.shape[0] == 3 * (24 + 3 * 96)
    assert set(np.unique(sheet[2 * row + 24 :, sheet.shape[1] // 2])) == {0, 60}  # the first detail: two frames
    assert main([*command, "Interlaced"]) == 1
    assert "unknown degradation 'Interlaced'. Did you mean 'Interlace'?" in capsys.readouterr().err
    with pytest.raises(SystemExit):
        main(["data", "degrade", str(tmp_path / "a")])
    assert "expected --stages or -opt" in capsys.readouterr().err


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: Interlace(method=["bob"]), "method: expected some of weave, double, blend, got"),
        (lambda: Telecine(repeat_every=[1, 4]), "repeat_every: expected 2 or more, got 1"),
        (lambda: AnalogTape(noise=[-1, 4]), "noise: expected 0 or more, got -1"),
        (lambda: MPEG2(quantiser=[0, 4]), "quantiser: expected 1 or more, got 0"),
        (lambda: WebVideo(resize_range=[0.5, 2]), "resize_range: expected 1 or less, got 2"),
    ],
)
def test_wrong_settings_are_refused(make: Any, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        make()
