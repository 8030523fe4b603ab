"""What a runner keeps, logs and compiles; and what validation does around it."""

import logging
import weakref
from pathlib import Path
from typing import Any

import pytest
import torch
import torch.nn.functional as F
from torch import Tensor

import vsr
from tests.inference.test_chunks import Numbers, Sums
from vsr.inference import Runner, Settings, Tiling
from vsr.inference.complexity import allocated_by
from vsr.inference.export import export_program
from vsr.registry import MODELS


def enlarged(x: Tensor) -> Tensor:
    return F.interpolate(x, scale_factor=4)


@pytest.mark.parametrize(
    ("settings", "copies"), [({}, 1), ({"precision": "bfloat16"}, 1), ({"self_ensemble": True}, 3)]
)
def test_a_photo_in_tiles_is_in_memory_once_and_is_not_held(settings: dict[str, Any], copies: int) -> None:
    runner, photo = Runner(enlarged, Settings(tiling=Tiling(32, 4), **settings)), torch.rand(3, 128, 128)
    assert allocated_by(lambda: next(runner.stream([photo])), photo.device) < (copies + 0.4) * 16 * photo.nbytes
    stream = runner.stream([photo])
    result = weakref.ref(next(stream)._base)
    assert result() is None


def test_the_self_ensemble_of_a_stereo_network_keeps_rows_and_swaps_mirrored_views() -> None:
    def network(pairs: Tensor) -> Tensor:  # the right view shows everything one pixel farther left
        assert torch.equal(pairs[:, :3].roll(-1, -1), pairs[:, 3:])
        return pairs

    network.kind, left = "stereo", torch.rand(1, 3, 4, 6)
    pair = torch.cat((left, left.roll(-1, -1)), 1)
    torch.testing.assert_close(vsr.restore(network, pair, self_ensemble=True), pair)


def test_the_plan_is_logged_once_and_does_not_depend_on_the_order_of_segments(caplog: pytest.LogCaptureFixture) -> None:
    network, clip = Sums(["backward", "forward"]), Numbers(140)
    runner = Runner(network, Settings())
    with caplog.at_level(logging.INFO, "vsr"):
        got = [list(runner.segment(clip, *span)) for span in ((0, 100), (100, 118))][1]
    fading, plan = caplog.messages
    assert fading.startswith("Sums: its features fade by 0.2 in each frame")
    assert plan == "frames of 1x1: restoring them whole, up to 60 at a time, 20 of them as context"
    torch.testing.assert_close(got, list(Runner(network, Settings()).segment(clip, 100, 118)), rtol=0, atol=0)


def test_planned_tiles_cover_a_frame_with_little_overlap(monkeypatch: pytest.MonkeyPatch) -> None:
    def network(x: Tensor) -> Tensor:
        pixels.append(x[0, 0].numel())
        return x.repeat(1, 50, 1, 1)[:, :3].clone()

    pixels, frame = list[int](), torch.rand(1, 3, 216, 384)
    monkeypatch.setattr("vsr.inference.plan.free_memory", lambda device: 40 * frame.nbytes)
    torch.testing.assert_close(vsr.restore(network, frame, tiling=Tiling(shrink=True)), frame)
    assert max(pixels) < 0.55 * 216 * 384
    assert sum(pixels[3:]) < 1.3 * 216 * 384  # after the measurement; tiles of half the width would take 2.7


@pytest.mark.parametrize(
    ("option", "compiled"),
    [
        ({"type": "MSRResNet", "num_feat": 4, "num_block": 1}, {"body.0"}),
        (
            {"type": "BasicVSR", "num_feat": 4, "num_block": 1},
            {"run_step", *(f"spynet.basic_module.{n}" for n in range(6))},
        ),
    ],
)
def test_compile_takes_the_blocks_that_training_takes(option: Any, compiled: set[str], monkeypatch: Any) -> None:
    monkeypatch.setattr(torch, "compile", lambda function, **_: function)
    network = vsr.build_network(option)
    twin = Runner(network, Settings(compile=True)).network
    assert {name for name, module in twin.named_modules() if "forward" in vars(module)} == compiled
    assert not any("forward" in vars(module) for module in network.modules())


@pytest.mark.slow
def test_compiled_blocks_run_and_are_compiled_once(monkeypatch: pytest.MonkeyPatch) -> None:
    graphs, compile_ = [], torch.compile
    backend = lambda graph, _: graphs.append(graph) or graph  # noqa: E731
    monkeypatch.setattr(torch, "compile", lambda *given, **more: compile_(*given, **more, backend=backend))
    network = vsr.build_network({"type": "EDVR", "num_feat": 8, "num_frame": 3, "num_reconstruct_block": 1})
    frames, counts = torch.rand(6, 3, 8, 8), []
    expected = vsr.restore(network, frames)
    for got, frame in zip(Runner(network, Settings(compile=True)).stream(frames), expected, strict=True):
        torch.testing.assert_close(got, frame)
        counts.append(len(graphs))
    assert 0 < counts[0] == counts[-1]


@pytest.mark.slow
def test_do_conv_is_folded_for_export() -> None:
    option = {"type": "NAFNet", "width": 4, "enc_blk_nums": [], "dec_blk_nums": []}
    plain, over = (vsr.build_network({**option, "depthwise": kind}) for kind in ("conv", "doconv"))
    assert export_program(over, (8, 8))[0].state_dict.keys() == plain.state_dict().keys()


def test_validation_leaves_the_ground_truth_and_whole_clips_as_they_were_loaded(
    tiny: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    options = vsr.load_options(tiny, ["network_g={type: BasicVSR, num_feat: 4, num_block: 0}", "scale=4"])
    model = MODELS.build({"type": "VideoModel"}, options=options, device=torch.device("cpu"), train=False)
    monkeypatch.setattr(
        "vsr.models.validation.inference_parts.to_device", lambda batch, device: pytest.fail(f"moved {list(batch)}")
    )
    lq, gt = (torch.zeros(1, 1, 3, side, side, dtype=torch.uint8).expand(-1, 2, -1, -1, -1) for side in (8, 32))
    assert len(model.validate([{"lq": lq, "gt": gt, "key": ["a"], "frames": [["0"], ["1"]]}])) == 2


def test_a_metric_without_a_value_for_a_frame_is_left_out(tiny: Path, caplog: pytest.LogCaptureFixture) -> None:
    model = MODELS.build(
        {"type": "VideoModel"}, options=vsr.load_options(tiny), device=torch.device("cpu"), train=False
    )
    model.metrics = {"niqe": vsr.interfaces.as_metric(lambda restored, target: float("nan"))}
    batch = {"lq": torch.zeros(1, 3, 8, 8), "gt": torch.zeros(1, 3, 8, 8), "key": ["black"]}
    [record] = model.validate([batch], restore=lambda given: given["lq"])
    assert record.metrics == {}
    assert "black: niqe is nan; the frame is excluded from its mean" in caplog.text
