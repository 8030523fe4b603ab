"""Data sets with a list of shots. Expected pixels are cut from the frames with NumPy."""

from pathlib import Path
from typing import Any

import numpy as np
import pytest
from edited_film import BAR, HEIGHT, WIDTH, pan, with_bars
from videos import write_video

from vsr.data.files.name_lists import read_clip_list
from vsr.data.sets.video import VideoRecurrentTestDataset, VideoRecurrentTrainDataset, VideoTestDataset
from vsr.utils.resize import imresize

FRAMES = with_bars([*pan(0, 8), *pan(1, 2), *pan(2, 4), *pan(3, 6)])


def line(first: int, last: int, total: int = 20) -> str:
    return f"my film {total} (88,{WIDTH},3) frames {first}-{last} rows {BAR}-{BAR + HEIGHT - 1} columns 3-{WIDTH - 1}\n"


@pytest.fixture
def film(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict[str, Any]:
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    video = write_video(tmp_path / "my film.mkv", FRAMES, codec="ffv1", pix_fmt="bgr0")
    (tmp_path / "shots.txt").write_text(f"# note\n{line(0, 7)}{line(8, 9)}# {line(10, 13)}{line(14, 19)[:-1]} # mine")
    return {"dataroot_gt": str(video), "meta_info_file": str(tmp_path / "shots.txt"), "scale": 2}


def pixels(tensor: Any) -> np.ndarray:
    return np.moveaxis(tensor.numpy(), -3, -1)


@pytest.mark.parametrize("more", [{}, {"cache_data": True}, {"degradations": [{"type": "Resize"}]}])
def test_training_samples_stay_within_one_shot_and_its_picture(film: dict[str, Any], more: dict[str, Any]) -> None:
    dataset = VideoRecurrentTrainDataset(**film, **more, num_frame=3, gt_size=56, use_hflip=False, use_rot=False)
    assert dataset.clip_names == ["my film@0", "my film@14"]  # the shot of two frames is too short
    for index in range(len(dataset)):
        sample = dataset[index]
        first, gt = int(sample["key"][-2:]), pixels(sample["gt"])
        assert first in (*range(6), *range(14, 18))
        whole = np.stack(FRAMES[first : first + 3])
        places = ((y, x) for y in range(BAR, BAR + 9, 2) for x in range(4, 41, 2))
        y, x = next((y, x) for y, x in places if np.array_equal(whole[:, y : y + 56, x : x + 56], gt))
        inner = imresize(whole[0], 0.5)[y // 2 + 2 : y // 2 + 26, x // 2 + 2 : x // 2 + 26]
        assert np.abs(pixels(sample["lq"])[0, 2:-2, 2:-2].astype(int) - inner).max() <= 1


def test_validation_windows_stay_within_one_shot(film: dict[str, Any]) -> None:
    dataset = VideoTestDataset(**film, num_frame=3, padding="replicate", exclude_clips=["my film@8"])
    last = dataset[7]
    assert last["key"] == "my film@0/00000007"
    assert np.array_equal(pixels(last["gt"]), FRAMES[7][BAR:-BAR, 4:])
    assert np.array_equal(pixels(last["lq"]), [imresize(FRAMES[i], 0.5)[BAR // 2 : -BAR // 2, 2:] for i in (6, 7, 7)])


def test_only_the_selected_frames_of_shots_are_decoded(film: dict[str, Any], tmp_path: Path) -> None:
    dataset = VideoRecurrentTestDataset(**film, clips=["my film"], frames=[0, 2])
    assert dataset.clips.lengths == [3, 2, 3]
    assert sorted(int(file.stem) for file in (tmp_path / "cache").rglob("*.png")) == [0, 1, 2, 8, 9, 14, 15, 16]
    assert VideoRecurrentTestDataset(**film, clips=["my film@14"]).keys == ["my film@14"]
    assert read_clip_list(film["meta_info_file"], ["my film"]) == {"my film": 20}


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (line(0, 20), r"shots.txt:1: expected 'clip n .* with ranges within"),
        (line(0, 5) + "other\n", "shots.txt:2: expected"),
        (line(0, 5) + line(5, 9), "expected each frame once, got my film@5 within my film@0"),
        (line(0, 5, total=40), "expected 40 frames, found 20. Scan it again"),
        (line(0, 5).replace("my film", "my flim"), "Did you mean 'my film'"),
        (f"# {line(0, 5)}", "got only comments"),
    ],
)
def test_a_wrong_list_is_refused(film: dict[str, Any], text: str, message: str) -> None:
    Path(film["meta_info_file"]).write_text(text)
    with pytest.raises(ValueError, match=message):
        VideoRecurrentTestDataset(**film)


def test_the_bars_of_a_resized_film_are_cropped_where_they_are_now(film: dict[str, Any]) -> None:
    small = [imresize(frame, 0.75) for frame in FRAMES]
    write_video(Path(film["dataroot_gt"]), small, codec="ffv1", pix_fmt="bgr0")
    gt = pixels(VideoRecurrentTestDataset(**film)[0]["gt"])
    assert np.array_equal(gt[0], small[0][10:56, 4:])  # rows 9 to 56, within whole LQ pixels


def test_a_list_is_refused_for_a_film_of_other_proportions(film: dict[str, Any]) -> None:
    write_video(Path(film["dataroot_gt"]), [frame[BAR:-BAR].copy() for frame in FRAMES], codec="ffv1", pix_fmt="bgr0")
    with pytest.raises(ValueError, match=r"expected frames of 88x96, .* found 64x96\. Scan it again"):
        VideoRecurrentTestDataset(**film)


@pytest.mark.parametrize("start", ["my film 20 (88,96)", "my film 20", "my film"])
def test_a_typed_shot_without_its_shape_is_refused(film: dict[str, Any], start: str) -> None:
    Path(film["meta_info_file"]).write_text(f"{start} frames 2-5 rows 8-39 columns 0-63\n")
    with pytest.raises(ValueError, match=r"shots\.txt:1: expected 'clip n \(h,w,c\) frames"):
        VideoRecurrentTestDataset(**film)
