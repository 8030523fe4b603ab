"""`vsr restore --fast` on the simulated GPU: the trial, overflows, replays, the bus, and a stopped job."""

import logging
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
import torch.nn.functional as F
from differences import assert_identical
from test_contracts import build, named
from torch import nn
from videos import write_video

import vsr
from vsr.cli.main import main
from vsr.inference import Runner, Settings, Tiling, fast
from vsr.interfaces import RecurrentNetwork, WindowNetwork
from vsr.jobs.videos import frame_files, segments

pytestmark = pytest.mark.cuda
USUAL = ["BasicVSR", "BasicVSRPlusPlus", "EDVR", "NAFNet"]
HALF_ERROR = 1e-3  # of the networks below in float16, whose values are rounded to 1 / 2048


class Plain(nn.Module):
    """Returns its input; within, the values are ``gain`` times as large, and ``offset`` higher."""

    replayable = True
    scale = 1

    def __init__(self, gain: float = 1, offset: float = 0) -> None:
        super().__init__()
        self.weight = nn.Parameter(torch.eye(3)[..., None, None])
        self.gain, self.offset = gain, offset

    def within(self, x):
        return F.conv2d(x + self.offset, self.weight * self.gain**0.5) * self.gain**0.5

    def back(self, features):
        return F.conv2d(features, self.weight).float() / self.gain - self.offset

    def forward(self, x):
        return self.back(self.within(x))


class Windows(WindowNetwork):
    replayable = True
    num_frame = 3
    scale = 1

    def __init__(self, gain: float = 1) -> None:
        super().__init__()
        self.plain = Plain(gain)

    def extract(self, frames):
        return [self.plain.within(frames)]

    def reconstruct(self, pyramid, center):
        return self.plain.back(pyramid[0][:, 0]) / 4 + self.plain.back(pyramid[0][:, 2]) / 4 + center / 2


class Loop(RecurrentNetwork):
    """Its state is the frame before: so the state overflows before any result does."""

    replayable = True
    scale = 1

    def __init__(self, gain: float = 1) -> None:
        super().__init__()
        self.plain = Plain(gain)

    def update(self, branch, features, state, flow):
        own = self.plain.within(features["frame"])
        return {"before": own if state is None else state}, own

    def decode(self, features):
        return self.plain.back(features["before"]) / 8 + features["frame"] * 7 / 8


class Masked(Loop):
    replayable = True
    extra_inputs = ("mask",)

    def decode(self, features, mask):
        return super().decode(features) * mask


class Counting(Plain):
    """A replay would miss its count, and a trial must not change it."""

    calls = 0

    def forward(self, x):
        self.calls += 1
        return super().forward(x) + self.calls / 100


@pytest.fixture
def lines(caplog):
    """Return the lines of --fast so far."""
    caplog.set_level(logging.INFO)
    return lambda: [line for line in caplog.messages if line.startswith("--fast")]


def dark(frames: int, *, bright: int | None = None, side: int = 16):
    """Return noise below 0.5, which a gain of 2**17 leaves finite in float16; one frame may have a white pixel.

    A trial misses that pixel, as it takes the frames from an earlier one on, which has the most contrast.
    """
    clip = torch.rand(frames, 3, side, side, generator=torch.Generator().manual_seed(0)) * 0.49
    if bright is not None:
        clip[bright - fast.FRAMES] = clip[0, 0].gt(0.25) * 0.49
        clip[bright, :, 0, 0] = 1
    return clip


def write_frames(folder: Path, clip, dtype=np.uint8) -> Path:
    folder.mkdir()
    for number, frame in enumerate(clip):
        pixels = (frame.permute(1, 2, 0) * np.iinfo(dtype).max).round().numpy().astype(dtype)
        cv2.imwrite(str(folder / f"{number:03d}.png"), pixels)
    return folder


def read_frames(folder: Path):
    return np.stack([cv2.imread(str(file), cv2.IMREAD_UNCHANGED) for file in sorted(folder.glob("*.png"))])


# ---------------------------------------------------------------- half precision


@pytest.mark.parametrize(
    ("network", "taken", "error"),
    [
        (Plain(), "takes float16, and CUDA graphs for calls that repeat", HALF_ERROR),
        (Plain(offset=20), "no half precision, because it fails or changes the result in a trial", 0),
        (Plain(gain=2**20), "no half precision, because it fails or changes the result in a trial", 0),
    ],
    ids=["harmless", "coarse", "overflowing"],
)
def test_a_trial_decides_and_one_line_says_so(network, taken, error, gpu, lines):
    clip = dark(3) * 2
    difference = vsr.restore(network, clip, device="cuda", fast=True) - vsr.restore(network, clip, device="cuda")
    assert difference.abs().max() <= error
    assert bool(difference.any()) == bool(error)
    [line] = lines()
    assert taken in line


def test_bfloat16_serves_a_network_that_always_overflows_in_float16(gpu, lines):
    class Residual(Plain):
        def forward(self, x):
            return x + super().forward(x) / 100

    clip = dark(2)
    restored = vsr.restore(Residual(2**20), clip, device="cuda", fast=True)
    torch.testing.assert_close(restored, 1.01 * clip, rtol=0, atol=1e-4)
    assert "takes bfloat16" in lines()[0]


def test_black_frames_prove_nothing(gpu, lines):
    clip = torch.cat([torch.zeros(2, 3, 16, 16), dark(2)])
    network = Plain(offset=20)
    assert_identical(vsr.restore(network, clip, device="cuda", fast=True), vsr.restore(network, clip, device="cuda"))
    assert ["too flat" in line for line in lines()] == [True, False]


def test_the_trial_finds_the_part_that_shows_something(gpu, lines, monkeypatch):
    monkeypatch.setattr(fast, "SIDE", 8)
    clip = torch.zeros(12, 3, 24, 24)
    clip[-1, :, 16:, 8:16] = dark(1, side=8)
    vsr.restore(Loop(), clip, device="cuda", fast=True)
    assert "takes float16" in lines()[0]


def test_a_stated_precision_and_16_bits_are_kept(gpu, lines, tmp_path):
    clip = dark(2)
    assert_identical(vsr.restore(Plain(), clip, device="cuda", fast=True, precision="float32"), clip)
    source = write_frames(tmp_path / "in", 2 * clip, np.uint16)
    deep = read_frames(source)
    assert np.array_equal(vsr.restore(Plain(), deep, device="cuda", fast=True), deep)
    vsr.restore(Plain(), source / "000.png", tmp_path / "photo.png", device="cuda", fast=True)
    assert np.array_equal(cv2.imread(str(tmp_path / "photo.png"), cv2.IMREAD_UNCHANGED), deep[0])
    for name, is_fast in (("fast", True), ("usual", False)):
        vsr.restore(Windows(), source, tmp_path / name, device="cuda", fast=is_fast, padding="replicate")
    assert np.array_equal(read_frames(tmp_path / "fast"), read_frames(tmp_path / "usual"))
    assert ["more than 8 bits" in line for line in lines()] == [False, True, True, True]


@pytest.mark.parametrize(("tile", "bright"), [(0, 10), (0, 11), (0, 12), (0, 19), (12, 11)])  # 11 ends a chunk
@pytest.mark.parametrize("kind", [Plain, Windows, Loop])
def test_an_overflow_spoils_no_frame(kind, tile, bright, gpu, lines):
    network, clip = kind(2**17), dark(20, bright=bright)
    how = {"device": "cuda", "tile": tile, "tile_overlap": 4, "chunk": 12, "chunk_overlap": 0}
    expected = vsr.restore(network, clip, **how)
    restored = vsr.restore(network, clip, fast=True, **how)
    torch.testing.assert_close(restored, expected, rtol=0, atol=HALF_ERROR)
    assert (restored[:9] != expected[:9]).any()
    assert_identical(restored[bright + 2 :], expected[bright + 2 :])
    assert ["has overflowed in float16" in line for line in lines()] == [False, True]


def test_damaged_weights_still_fail(gpu, tmp_path):
    with pytest.raises(ValueError, match="expected finite values"):
        vsr.restore(Windows(torch.inf), write_frames(tmp_path / "in", dark(3)), device="cuda", fast=True)


# ---------------------------------------------------------------- replays


@pytest.mark.parametrize(
    "name", [pytest.param(name, marks=() if name in USUAL else pytest.mark.long) for name in named("restoration")]
)
def test_replays_give_the_eager_frames(name, gpu, lines, monkeypatch):
    monkeypatch.setattr(fast, "EAGER_CALLS", 1)
    network = build(name).cuda()
    clip = dark(8, side=16)
    how = {"chunk": 4, "chunk_overlap": 3} if not isinstance(network, RecurrentNetwork) else {}
    expected = vsr.restore(network, clip, **how)
    with gpu.counting() as counts:
        restored = vsr.restore(network, clip, fast=True, precision="float32", **how)
    assert_identical(restored, expected)
    assert lines()[0].endswith("takes float32, and CUDA graphs for calls that repeat")
    waits = name == "MIAVSR"  # its masks decide how many pixels it computes
    assert ["continues without a CUDA graph" in line for line in lines()[1:]] == [True] * waits
    assert waits or counts.launches["graph"] >= 2


@pytest.mark.parametrize("kind", [Plain, Windows, Loop, Masked])
@pytest.mark.parametrize("how", [{}, {"tile": 12, "tile_overlap": 4}], ids=["whole", "tiles"])
def test_only_long_jobs_replay_also_in_half_precision(kind, how, gpu, monkeypatch):
    def restore(frames):
        extras = {"mask": dark(frames)[:, :1] + 0.5} if kind is Masked else {}
        with gpu.counting() as counts:
            return vsr.restore(kind(), dark(frames), device="cuda", fast=True, **how, **extras), counts.launches

    assert not restore(2)[1]["graph"]
    replayed, launches = restore(16)
    assert launches["graph"] >= 6
    monkeypatch.setattr(fast, "EAGER_CALLS", 1000)
    assert_identical(replayed, restore(16)[0])


def test_a_users_class_stays_eager_and_keeps_its_count(gpu, lines):
    clip = dark(12)
    restored = vsr.restore(Counting(), clip, device="cuda", fast=True)
    torch.testing.assert_close(restored, clip + torch.arange(1, 13).view(-1, 1, 1, 1) / 100)
    [line] = lines()
    assert "no half precision, because its result depends on earlier calls" in line
    assert "no CUDA graph, because a replay would skip the code of Counting" in line


def test_a_network_that_waits_goes_on_eagerly_and_other_threads_may_wait(gpu, lines):
    modes = set()

    class Waiting(Plain):
        replayable = True

        def forward(self, x):
            modes.add(torch.cuda.get_sync_debug_mode())
            return super().forward(x) * x.max().item()

    clip = dark(12)
    restored = vsr.restore(Waiting(), clip, device="cuda", fast=True, precision="float32")
    assert_identical(restored, vsr.restore(Waiting(), clip, device="cuda"))
    assert "continues without a CUDA graph" in lines()[-1]
    assert modes == {0}


def test_the_graphs_give_their_memory_up_before_the_tiles_shrink(gpu, lines):
    runner = Runner(Plain().cuda(), Settings(fast=True, tiling=Tiling(shrink=True)))
    list(runner.stream(dark(12)))
    runner._planner.shrink_after_oom(torch.OutOfMemoryError(), dark(1, side=256))
    assert runner.tiling.tile == 0
    assert "the memory does not suffice" in lines()[-1]
    runner._planner.shrink_after_oom(torch.OutOfMemoryError(), dark(1, side=256))
    assert runner.tiling.tile == 128


# ---------------------------------------------------------------- jobs


@pytest.mark.parametrize("dtype", [np.uint8, np.uint16])
def test_frames_cross_the_bus_as_integers_while_the_next_one_is_computed(dtype, gpu, tmp_path, monkeypatch):
    crossing, computed_at_waits = [], []
    copy, wait = gpu._copy, gpu.wait

    def see_copy(op, args, kwargs, to_device):
        source = args[op is torch.ops.aten.copy_.default]
        if source.is_cuda != to_device and 20 in source.shape and source.dim() == 3:
            crossing.append(
                (source.dtype.is_floating_point, torch.cuda.current_stream() is torch.cuda.default_stream())
            )
        return copy(op, args, kwargs, to_device)

    def see_wait(why="synchronize"):
        computed_at_waits.append(counts.launches["nan_to_num_"])  # one for each rounded frame
        wait(why)

    source = write_frames(tmp_path / "in", dark(4, side=20), dtype)
    monkeypatch.setattr(gpu, "_copy", see_copy)
    monkeypatch.setattr(gpu, "wait", see_wait)
    with gpu.counting() as counts:
        vsr.restore(Windows(), source, tmp_path / "out", device="cuda", fast=True, precision="float32")
    assert crossing == [(False, False)] * 8
    assert min(filter(None, computed_at_waits)) == 2


@pytest.mark.parametrize("kind", [Windows, Loop])
def test_a_stopped_job_ends_with_the_frames_of_one_that_was_not(kind, gpu, tmp_path, monkeypatch, lines):
    monkeypatch.setattr(segments, "SEGMENT", 10)
    source = write_frames(tmp_path / "in", dark(30, bright=17))
    settings = {"device": "cuda", "ahead": 1, "behind": 1}
    vsr.restore(kind(2**17), source, tmp_path / "whole", fast=True, **settings)
    assert ["has overflowed" in line for line in lines()] == [False, True]

    write = frame_files.FrameSequence.write

    def stopping(self, segment, frames):
        if segment.start == 20:
            raise KeyboardInterrupt
        write(self, segment, frames)

    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(frame_files.FrameSequence, "write", stopping)
        vsr.restore(kind(2**17), source, tmp_path / "stopped", fast=True, **settings)
    with pytest.raises(ValueError, match="--overwrite"):
        vsr.restore(kind(2**17), source, tmp_path / "stopped", **settings)
    vsr.restore(kind(2**17), source, tmp_path / "stopped", fast=True, **settings)
    assert np.array_equal(read_frames(tmp_path / "stopped"), read_frames(tmp_path / "whole"))


@pytest.mark.parametrize(
    ("flags", "taken", "levels"),
    [
        ([], "takes float16, and CUDA graphs", 1),
        (["--exact"], "no half precision, because --exact", 0),
        (["--device", "cpu"], "takes nothing, because the device is cpu", 0),
    ],
)
def test_the_command_restores_with_shipped_weights(flags, taken, levels, gpu, tmp_path, capsys, caplog):
    caplog.set_level(logging.INFO)
    frames = F.interpolate(510 * dark(3, side=4), 16, mode="bilinear").byte().permute(0, 2, 3, 1).contiguous()
    source = write_video(tmp_path / "in.mp4", list(frames.numpy()))
    command = ["restore", "--weights", "builtin_live_x2", *flags, str(source)]
    assert main([*command, str(tmp_path / "usual/%03d.png")]) == 0
    assert main([*command, str(tmp_path / "fast/%03d.png"), "--fast"]) == 0
    assert taken in caplog.text + capsys.readouterr().err
    assert np.abs(read_frames(tmp_path / "fast").astype(int) - read_frames(tmp_path / "usual")).max() <= levels


def test_a_chain_with_a_self_ensemble_overflows_in_its_first_network(gpu, tmp_path, lines):
    source = write_frames(tmp_path / "in", dark(12, bright=9))
    how = {"then": [Loop()], "self_ensemble": True, "device": "cuda"}
    vsr.restore(Windows(2**17), source, tmp_path / "usual", **how)
    vsr.restore(Windows(2**17), source, tmp_path / "fast", fast=True, **how)
    assert np.abs(read_frames(tmp_path / "fast").astype(int) - read_frames(tmp_path / "usual")).max() <= 1
    assert [line.split()[1:3] for line in lines()] == [["Windows", "takes"], ["Windows", "has"], ["Loop", "takes"]]
