"""VMAF against FFmpeg's values: of clips, in validations that are split, and of pictures."""

from pathlib import Path
from typing import Any

import av.filter
import numpy as np
import pytest
import torch
from kit import run

from vsr import build_network, load_options, metrics
from vsr.engine.evaluation.methods import network_of
from vsr.engine.evaluation.sets import LoadedSet
from vsr.media.images import write_image
from vsr.processes import dist
from vsr.registry import MODELS, NETWORKS

pytestmark = pytest.mark.skipif("libvmaf" not in av.filter.filters_available, reason="this PyAV has no libvmaf")

SHIFTS = (0, 6, 7, 12, 12, 15)  # the motion to the next frame is sometimes less than that to the previous one
# By FFmpeg 7.0.2 with libvmaf 2.3.0, of the luma of ``clip()`` as yuv444p: -lavfi libvmaf=model=version=MODEL
FFMPEG = {
    False: [52.7799, 63.5141, 66.281, 49.2766, 49.2766, 84.9879],
    True: [47.88, 59.9852, 61.7027, 44.3904, 44.3904, 82.5551],
}
EQUAL = 97.428  # of equal pictures without motion


def clip(width: int = 64) -> list[tuple[np.ndarray, np.ndarray]]:
    """Frames of a moving pattern, (distorted, true), RGB."""
    y, x, c = np.ogrid[:56, :width, :3]
    true = [((x + s) ** 2 // 9 + y * y // 7 + (x + s) * y // 5 + 20 * c) % 256 for s in SHIFTS]
    return [(((frame + np.roll(frame, 1, 0)) // 48 * 24).astype(np.uint8), frame.astype(np.uint8)) for frame in true]


def values_of(frames: list[tuple[np.ndarray, np.ndarray]], **arguments: Any) -> list[float]:
    start = metrics.build({"type": "calculate_vmaf", **arguments}).start_clip
    assert start is not None
    measure = start()
    for pair in frames:
        measure.add(*pair)
    return measure.finish()


@pytest.mark.parametrize("neg", [False, True])
def test_the_frames_of_a_clip_have_ffmpegs_values(neg: bool) -> None:
    assert values_of(clip(), neg=neg) == pytest.approx(FFMPEG[neg], abs=0.01)


def test_a_picture_stands_still_in_every_format() -> None:
    metric, (restored, target) = metrics.build({"type": "calculate_vmaf"}), clip()[0]
    tensors = [torch.from_numpy(image).permute(2, 0, 1) / 255 for image in (restored, target)]
    assert metric.measure(restored, target) == pytest.approx(FFMPEG[False][0], abs=0.01)
    assert metric(restored[..., ::-1], target[..., ::-1]) == pytest.approx(FFMPEG[False][0], abs=0.01)
    assert metric(*tensors) == pytest.approx(FFMPEG[False][0], abs=0.05)
    assert metric(target[..., 0], target[..., 0]) == pytest.approx(EQUAL, abs=0.01)


def test_the_border_is_dropped_and_stereo_pairs_are_the_mean_of_their_views() -> None:
    restored, target = (np.pad(image, ((4, 4), (4, 4), (0, 0))) for image in clip()[0])
    pair = np.concatenate((restored, target), 2), np.concatenate((target, target), 2)
    assert values_of([pair], crop_border=4) == pytest.approx([(FFMPEG[False][0] + EQUAL) / 2], abs=0.01)


@pytest.mark.parametrize("width", [49, 80, 200, 321])
def test_widths_that_libvmaf_gets_wrong_are_avoided(width: int) -> None:
    black = np.zeros((48, width, 3), np.uint8)
    assert values_of([(black, black)]) == pytest.approx([EQUAL], abs=0.01)  # libvmaf 3.2.0 gives 40 to 80


def test_small_frames_and_a_pyav_without_libvmaf_are_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    with pytest.raises(ValueError, match="expected sides of 48 or more for VMAF, got 56x16"):
        values_of(clip(16))
    monkeypatch.setattr(av.filter, "filters_available", set())
    with pytest.raises(ValueError, match="expected a PyAV with the filter libvmaf"):
        metrics.build({"type": "calculate_vmaf"})


@pytest.fixture
def file(tmp_path: Path) -> Path:
    """An option file that tests a network without effect on two copies of ``clip()``."""
    for name in ("a", "b"):
        for number, pair in enumerate(clip()):
            for root, image in zip(("lq", "gt"), pair, strict=True):
                (tmp_path / root / name).mkdir(parents=True, exist_ok=True)
                write_image(tmp_path / root / name / f"{number}.png", image)
    network = {"type": "DnCNN", "in_nc": 3, "out_nc": 3, "nc": 1, "nb": 2}
    torch.save({name: 0 * value for name, value in build_network(network).state_dict().items()}, tmp_path / "w.pth")
    (tmp_path / "a.yml").write_text(f"""
name: a
accept: [shifted_pairs]
model_type: VideoModel
scale: 1
datasets:
  test:
    type: VideoRecurrentTestDataset
    dataroot_gt: {tmp_path}/gt
    dataroot_lq: {tmp_path}/lq
    num_worker_per_gpu: 0
network_g: {network}
path: {{pretrain_network_g: {tmp_path}/w.pth, results_root: {tmp_path}/results}}
val: {{metrics: {{vmaf: {{type: calculate_vmaf}}}}}}
""")
    return tmp_path / "a.yml"


class Middle(torch.nn.Module):
    """A window network without effect."""

    num_frame = 3

    def forward(self, x: torch.Tensor) -> torch.Tensor:
        return x[:, 1]


@pytest.mark.slow
@pytest.mark.parametrize("processes", [1, 3, 5, 14])
def test_a_clip_that_is_split_has_the_same_values(file: Path, processes: int, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setitem(NETWORKS._entries, "Middle", Middle)
    windows = ["datasets.test.type=VideoTestDataset", "datasets.test.num_frame=3", "network_g={type: Middle}"]
    options = load_options(file, windows)
    model = MODELS.build({"type": "VideoModel"}, options=options, device=torch.device("cpu"), train=False)
    part = LoadedSet("test", options)
    sent: list[list[Any]] = [[], []]  # by each process: its records, and its values of clips

    def gather(value: Any) -> list[Any]:
        sent.append(sent.pop(0))
        sent[-1].append(value)
        return sent[-1]

    monkeypatch.setattr(dist, "gather_json", gather)
    monkeypatch.setattr(dist, "wait_for_all", lambda: None)
    monkeypatch.setattr(dist, "world_size", lambda: processes)
    for rank in range(processes):  # one after the other; the last one gets what all have sent
        monkeypatch.setattr(dist, "rank", lambda rank=rank: rank)
        records = network_of(model).validate_on(part)
    assert [record.metrics["vmaf"] for record in records] == pytest.approx(2 * FFMPEG[False], abs=0.01)


@pytest.mark.slow
def test_two_processes_print_the_mean_with_its_definition(file: Path) -> None:
    status, output = run("test.py", "-opt", str(file), world=2)
    assert status == 0, output
    assert f"{np.mean(FFMPEG[False]):.1f}" in output
    assert "vmaf: VMAF, model vmaf_v0.6.1, Y, crop 0" in output
