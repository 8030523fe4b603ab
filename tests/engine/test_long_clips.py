"""The length of a clip does not matter to the memory: parts are restored, and whole clips are tested frame by frame."""

from collections.abc import Iterator
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
import torch.nn.functional as F
from kit import write_frames
from torch import Tensor

from tests.models.test_video_model import BASICVSR, EDVR
from vsr.archs.head import OutputLayers
from vsr.archs.spynet import SpyNet
from vsr.config import load_options
from vsr.data.sets.video import VideoRecurrentTestDataset
from vsr.engine.evaluation import sets
from vsr.engine.evaluation.frame_pictures import pictures_of
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.inference import restore_segment
from vsr.inference.complexity import allocated_by
from vsr.inference.recurrent import RunawayWatch
from vsr.jobs.videos.segments import segments_of
from vsr.models.video import VideoModel
from vsr.runs.weights.load import build_network


@pytest.fixture
def read(monkeypatch: pytest.MonkeyPatch) -> list[Any]:
    """The items read from the set: (clip, frame), or a clip's number."""
    found: list[Any] = []
    frame, item = VideoRecurrentTestDataset.frame, VideoRecurrentTestDataset.__getitem__
    monkeypatch.setattr(
        VideoRecurrentTestDataset, "frame", lambda self, *place: (found.append(place), frame(self, *place))[1]
    )
    monkeypatch.setattr(
        VideoRecurrentTestDataset, "__getitem__", lambda self, index: (found.append(index), item(self, index))[1]
    )
    return found


def build(tiny: Path, clips: Path, network: str, *overrides: str) -> tuple[LoadedSet, VideoModel]:
    options = load_options(
        tiny,
        [
            f"network_g={network}",
            "scale=4",
            f"datasets.val={{type: VideoRecurrentTestDataset, dataroot_gt: {clips}/val, num_worker_per_gpu: 0}}",
            *overrides,
        ],
    )
    return LoadedSet("val", options), VideoModel(options=options, device=torch.device("cpu"), train=False)


def measure(tiny: Path, clips: Path, network: str, *overrides: str) -> tuple[LoadedSet, VideoModel, Any, Any]:
    (part, model), frames = build(tiny, clips, network, *overrides), dict[str, np.ndarray]()
    return part, model, network_of(model).validate_on(part, frames.__setitem__), frames


@pytest.mark.parametrize(("network", "chunk"), [(EDVR, 0), (BASICVSR, 100)])
def test_frame_by_frame_the_results_are_the_same(
    tiny: Path, clips: Path, network: str, chunk: int, read: list[Any], monkeypatch: pytest.MonkeyPatch
) -> None:
    counts: list[int] = []  # the frames that the progress is shown of
    monkeypatch.setattr(sets.SetProgress, "of", lambda _, items, name, count: (counts.append(count), items)[1])
    part, model, records, frames = measure(tiny, clips, network, f"val.chunk={chunk}")
    each_frame = [(clip, i) for clip, length in enumerate(part.dataset.clips.lengths) for i in range(length)]
    assert read == [(0, 0), *each_frame]  # the depth of the first frame decides the rounding
    read.clear()
    key = records[2].key
    pictures = pictures_of(part, model, key, frames[key])
    assert read == [(0, 2)]
    again = pictures_of(part, model, key)  # restored once more, from the frames around it
    read.clear()
    monkeypatch.setattr(VideoModel, "streams", False)
    part, model, expected, whole = measure(tiny, clips, network)
    assert read == [(0, 0), 0, 1]
    assert counts == [len(records)] * 2
    assert [record.key for record in records] == [record.key for record in expected]
    for one, other in zip(records, expected, strict=True):
        assert one.metrics == pytest.approx(other.metrics, abs=1e-4)
        assert abs(frames[one.key].astype(int) - whole[one.key]).max() <= 1
    for one, other, third in zip(pictures, pictures_of(part, model, key, whole[key]), again, strict=True):
        assert abs(one.astype(int) - other).max() <= 1
        assert abs(one.astype(int) - third).max() <= 1


@pytest.mark.slow
def test_a_clip_is_read_as_a_whole_where_the_network_gets_it_as_a_whole(
    tiny: Path, clips: Path, read: list[Any]
) -> None:
    measure(tiny, clips, BASICVSR)
    measure(tiny, clips, BASICVSR, "val.chunk=4", "val.chunk_overlap=2", "val.flip_seq=true")
    assert read == [(0, 0), 0, 1] * 2  # the depth of the first frame decides the rounding


class Noise:
    """A clip whose frames are made when they are read."""

    def __init__(self, frames: int) -> None:
        self.frames = frames

    def __len__(self) -> int:
        return self.frames

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        return (torch.rand(3, 8, 8) for _ in range(first, stop))


@pytest.fixture
def cheap(monkeypatch: pytest.MonkeyPatch) -> None:
    """Skip the optical flow, which takes most of the time and keeps no features, and the upsampler, the next one."""
    monkeypatch.setattr(
        SpyNet, "along", lambda self, x: x.new_zeros(2, len(x), x.shape[1] - 1, 2, *x.shape[3:]).unbind()
    )
    monkeypatch.setattr(OutputLayers, "upsample", lambda self, x: F.interpolate(x[:, :3], scale_factor=4))
    # Such a result may look like a runaway, and the second look at it takes the memory of three frames.
    monkeypatch.setattr(RunawayWatch, "_has_run_away", lambda *_: False)


@pytest.mark.slow
@pytest.mark.usefixtures("cheap")
@pytest.mark.parametrize(
    "network",
    [
        {"type": "BasicVSR", "num_feat": 64, "num_block": 1},
        pytest.param({"type": "BasicVSRPlusPlus", "mid_channels": 16, "num_blocks": 1}, marks=pytest.mark.long),
        pytest.param({"type": "IconVSR", "num_feat": 64, "num_block": 1}, marks=pytest.mark.long),
        pytest.param(
            {"type": "EDVR", "num_feat": 16, "num_extract_block": 1, "num_reconstruct_block": 1, "with_tsa": False},
            marks=pytest.mark.long,
        ),
    ],
    ids=lambda network: network["type"],
)
def test_160_frames_take_as_much_memory_as_40(network: dict[str, Any]) -> None:
    built = build_network(network)

    def restore(frames: int) -> None:
        for part in segments_of(frames):
            for _ in restore_segment(built, Noise(frames), part.start, part.stop):
                pass

    short, long = (allocated_by(lambda frames=frames: restore(frames), torch.device("cpu")) for frames in (40, 160))
    assert long <= 1.05 * short


@pytest.mark.slow
@pytest.mark.usefixtures("cheap")
@pytest.mark.parametrize(
    "network", [pytest.param(EDVR, marks=pytest.mark.long), BASICVSR], ids=lambda network: network[7:15].strip(",")
)
def test_measuring_160_frames_takes_as_much_memory_as_40(tiny: Path, tmp_path: Path, network: str) -> None:
    def peak(frames: int) -> int:
        write_frames(tmp_path / f"{frames}/val/a", frames, (32, 32), seed=0)
        options = ("val.chunk=20", "val.metrics={psnr: {type: calculate_psnr}}")
        part, model = build(tiny, tmp_path / f"{frames}", network, *options)
        return allocated_by(lambda: network_of(model).validate_on(part), torch.device("cpu"))

    peak(21)  # the first use of a fast path compares it with the written code, which takes memory once
    assert peak(160) <= 1.05 * peak(40)
