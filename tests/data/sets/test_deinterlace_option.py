"""Data sets pass their option ``deinterlace`` to the videos."""

import typing
from pathlib import Path
from typing import Any

import pytest
from videos import counting, write_video

from vsr.data.files.clips import Deinterlace
from vsr.media.interlacing import DEINTERLACE_MODES
from vsr.registry import DATASETS

CLIPS = {"dataroot_gt": "a.mp4", "dataroot_lq": "a.mp4", "scale": 1}
SETS: dict[str, dict[str, Any]] = {
    "VideoTrainDataset": {**CLIPS, "num_frame": 1, "gt_size": 8},
    "VideoTestDataset": {**CLIPS, "num_frame": 1, "frames": [0, -1]},
    "VideoRecurrentTestDataset": CLIPS,
    "FMANetDataset": {**CLIPS, "dataroot_lq_sharp": "a.mp4", "gt_size": 8},
    "FMANetTestDataset": CLIPS,
    "SingleImageDataset": {"dataroot_lq": "a.mp4"},
    "NextFrameDataset": {"dataroot": "a.mp4", "partition": "val", "input_size": 1, "frame_interval": 1,
                         "frames": [0, -1]},
}  # fmt: skip


def test_the_option_has_the_modes_of_videos() -> None:
    assert typing.get_args(Deinterlace) == DEINTERLACE_MODES


@pytest.mark.parametrize("kind", SETS)
def test_fields_give_twice_the_frames(kind: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("VSR_CACHE", str(tmp_path / "cache"))
    write_video(Path("a.mp4"), counting(4))
    for mode, frames in ((None, 4), ("fields", 8)):
        dataset = DATASETS.build({"type": kind, **SETS[kind], "deinterlace": mode})
        assert len(dataset.gt_files) == frames
        assert dataset[len(dataset) - 1]["lq"].isfinite().all()
