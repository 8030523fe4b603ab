"""Every kind of network gets its extra inputs and gives its further outputs as in a direct call, however it is run."""

from typing import Any

import numpy as np
import pytest
import torch
import torch.nn.functional as F
from inferring import infer
from torch import Tensor, nn

import vsr
from vsr.inference import RunMode, Runner, Settings, Tiling, describe_network, restore
from vsr.inference.complexity import complexity
from vsr.inference.restore import stacked
from vsr.interfaces import Network, RecurrentNetwork, WindowNetwork, outputs_of
from vsr.utils.frame_indices import generate_frame_indices

FRAMES, HEIGHT, WIDTH = 7, 18, 26  # no multiples of 4, so that all is padded


def enlarged(x: Tensor) -> Tensor:
    return x.repeat_interleave(2, -1).repeat_interleave(2, -2)


def outputs(mixed: Tensor, guide: Tensor, sigma: Tensor) -> dict[str, Tensor]:
    """Pixel by pixel, so that neither tiles nor flips change the result unless an input is out of place."""
    restored = enlarged(mixed) * guide + sigma.view(-1, 1, 1, 1)
    return {"restored": restored, "attention": mixed[:, :1].sin(), "coarse": F.avg_pool2d(mixed, 2)}


class Stated:
    extra_inputs = ("mask", "guide", "sigma")  # of the size of LQ, of that of GT, and a number
    scale = 2
    size_multiple = 4

    def example_inputs(self, x: Tensor) -> dict[str, Tensor]:
        return {"guide": enlarged(x), "sigma": x.new_full((len(x),), 0.1)}


class Image(Stated, Network):
    def forward(self, x, mask, guide, sigma):
        return outputs(x * mask, guide, sigma)


class Stereo(Stated, Network):
    kind = "stereo"

    def forward(self, x, mask, guide, sigma):
        masked = x * mask.repeat_interleave(3 * 2 // mask.shape[1], 1)
        result = outputs(masked + 0.5 * masked.roll(3, 1), guide, sigma)
        return {**result, "attention": masked[:, ::3].sin()}


class Window(Stated, WindowNetwork):
    num_frame = 3

    def extract(self, frames, mask, sigma):
        return [frames * mask + sigma.view(-1, 1, 1, 1)]

    def reconstruct(self, pyramid, center, guide, sigma):
        return outputs(pyramid[0][:, 0] + 2 * pyramid[0][:, 2] + center, guide[:, 1] + guide[:, 0], sigma)


class CalledWindow(Window):
    def forward(self, x, mask, guide, sigma):
        return super().forward(x, mask=mask, guide=guide, sigma=sigma)


class Recurrent(Stated, RecurrentNetwork):
    def encode(self, frame, mask):
        return {"masked": frame * mask}

    def update(self, branch, features, state, flow, mask):
        state = features["masked"] if state is None else features["masked"] + state * (1 - mask)
        return {"state": state}, state

    def decode(self, features, guide, sigma):
        return outputs(features["state"], guide, sigma)


class CalledClip(Stated, Network):
    temporal = "clip"

    def forward(self, x, mask, guide, sigma):
        masked = x * mask
        of_frames = [outputs(masked[:, max(0, i - 1)] + masked[:, i], guide[:, i], sigma) for i in range(x.shape[1])]
        return {name: torch.stack([frame[name] for frame in of_frames], 1) for name in of_frames[0]}


KINDS = [Image, Stereo, Window, CalledWindow, Recurrent, CalledClip]
WAYS = {
    "whole": {},
    "tiles": {"tiling": Tiling(16, 4)},
    "chunks": {"chunk": 4, "chunk_overlap": 2},
    "self-ensemble": {"self_ensemble": True},
    "all": {"tiling": Tiling(20, 4), "chunk": 5, "chunk_overlap": 2, "self_ensemble": True},
}


def video(kind: type) -> tuple[Tensor, dict[str, Any]]:
    views = 2 if kind is Stereo else 1
    generator = torch.Generator().manual_seed(0)
    frames = torch.rand(FRAMES, 3 * views, HEIGHT, WIDTH, generator=generator)
    mask = torch.rand(FRAMES, views, HEIGHT, WIDTH, generator=generator)
    guide = torch.rand(FRAMES, 3 * views, 2 * HEIGHT, 2 * WIDTH, generator=generator)
    return frames, {"mask": mask, "guide": guide, "sigma": 0.25}


def called(network: Network, frames: Tensor, extras: dict[str, Any]) -> dict[str, Tensor]:
    """Return the outputs (t, c, h, w) of one direct call."""
    index: Any = slice(None)
    if network.temporal == "window":
        index = torch.tensor([generate_frame_indices(i, FRAMES, 3, "reflection_circle") for i in range(FRAMES)])
    elif network.temporal == "clip":
        index = None
    x = frames[index]
    sigma = torch.full((len(x),), extras["sigma"])
    result = outputs_of(network(x, mask=extras["mask"][index], guide=extras["guide"][index], sigma=sigma))
    return {name: output[0] if index is None else output for name, output in result.items()}


@pytest.mark.parametrize("way", WAYS)
@pytest.mark.parametrize("kind", KINDS)
def test_each_output_equals_that_of_a_direct_call(kind: type, way: str) -> None:
    network = kind()
    frames, extras = video(kind)
    for name, expected in called(network, frames, extras).items():
        runner = Runner(network, Settings(output=name, **WAYS[way]))
        torch.testing.assert_close(stacked(runner, frames, extras), expected, msg=lambda text, n=name: f"{n}: {text}")


def test_extra_inputs_do_not_cost_the_shortcuts() -> None:
    modes = [describe_network(kind()).mode for kind in (Window, CalledWindow, Recurrent, CalledClip)]
    assert modes == [RunMode.CACHED_WINDOWS, RunMode.CALLED, RunMode.LOOP, RunMode.CALLED]


@pytest.mark.parametrize("kind", [Image, Window, Recurrent])
def test_batches_in_tiles_equal_a_direct_call(kind: type) -> None:
    network = kind()
    frames, extras = video(kind)
    index = torch.tensor([0, 3]) if kind is Image else torch.tensor([[0, 1, 2], [3, 4, 5]])
    batch = {"mask": extras["mask"][index], "guide": extras["guide"][index], "sigma": torch.tensor([0.1, 0.7])}
    expected = network(frames[index], **batch)["restored"]
    runner = Runner(network, Settings(tiling=Tiling(16, 4), self_ensemble=True))
    torch.testing.assert_close(runner.run(frames[index], extras=batch), expected)
    torch.testing.assert_close(infer(network, frames[index], tile=16, tile_overlap=4, **batch), expected)


def test_equal_frames_with_other_masks_are_extracted_again() -> None:
    network = Window()
    frames, extras = video(Window)
    runner = Runner(network, Settings())
    for first in (0, 3):
        batch = {name: extras[name][None, first : first + 3] for name in ("mask", "guide")} | {"sigma": torch.ones(1)}
        x = frames[None, :3]
        torch.testing.assert_close(runner.run(x, extras=batch), network(x, **batch)["restored"])


@pytest.mark.parametrize("kind", [Image, Window, Recurrent])
def test_iterators_lists_bytes_and_arrays_are_extra_inputs_too(kind: type) -> None:
    network = kind()
    frames, extras = video(kind)
    mask = (255 * extras["mask"]).to(torch.uint8)
    expected = called(network, frames, {**extras, "mask": mask / 255})["restored"]
    lazily = vsr.restore(network, iter(frames), mask=iter(mask), guide=list(extras["guide"]), sigma=torch.tensor(0.25))
    torch.testing.assert_close(torch.stack(list(lazily)), expected)
    guide = extras["guide"].permute(0, 2, 3, 1).numpy()
    array = vsr.restore(network, frames.permute(0, 2, 3, 1).numpy(), mask=mask[:, 0].numpy(), guide=guide, sigma=0.25)
    np.testing.assert_allclose(array, expected.permute(0, 2, 3, 1), rtol=1e-5, atol=1e-6)


def test_one_image_serves_all_frames_and_a_number_may_differ_for_each() -> None:
    frames, extras = video(Image)
    mask, sigma = extras["mask"][0], torch.linspace(0, 1, FRAMES)
    restored = restore(Image(), frames, mask=mask, guide=extras["guide"], sigma=sigma, tile=16, tile_overlap=4)
    torch.testing.assert_close(restored, Image()(frames, mask, extras["guide"], sigma)["restored"])


def test_a_kernel_of_the_size_of_a_tile_and_a_text_pass_through() -> None:
    def network(x: Tensor, kernel: Tensor, task: str) -> Tensor:
        assert torch.equal(kernel, given)
        assert task == "deblur"
        return x

    given = torch.rand(1, 8, 8)
    restore(network, torch.rand(2, 3, 12, 12), kernel=given, task="deblur", tile=8, tile_overlap=2, self_ensemble=True)


@pytest.mark.parametrize("kind", [Image, Recurrent])
def test_the_plan_measures_a_network_with_its_extra_inputs(kind: type, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("vsr.inference.plan.free_memory", lambda device: 6_000_000)
    x, mask, guide = torch.rand(1, 3, 160, 240), torch.rand(1, 1, 160, 240), torch.rand(1, 3, 320, 480)
    tiling = Tiling(shrink=True)
    restored = restore(kind(), x, mask=mask, guide=guide, sigma=0.5, tiling=tiling)
    assert 0 < tiling.tile < 240
    torch.testing.assert_close(restored, restore(kind(), x, mask=mask, guide=guide, sigma=0.5))


def test_extra_inputs_that_are_missing_unknown_or_too_short_are_named() -> None:
    frames, extras = video(Window)
    with pytest.raises(ValueError, match="guide: expected this extra input for Window, got none"):
        restore(Window(), frames, mask=extras["mask"], sigma=0.1)
    with pytest.raises(TypeError, match="unexpected keyword argument 'tiles'"):
        restore(Window(), frames, **extras, tiles=4)
    with pytest.raises(ValueError, match="mask: expected 7 frames like the video, got 6"):
        restore(Window(), frames, **{**extras, "mask": extras["mask"][1:]})
    with pytest.raises(ValueError, match="mask: expected an entry for frame 6"):
        restore(Window(), frames, **{**extras, "mask": iter(extras["mask"][1:])})
    with pytest.raises(ValueError, match="output: expected one that the network returns, 'restored' or 'attention'"):
        stacked(Runner(Window(), Settings(output="depth")), frames, extras)


@pytest.mark.parametrize("kind", [Window, Recurrent])
def test_an_extra_input_that_no_step_takes_is_refused(kind: type) -> None:
    network = kind()
    network.extra_inputs = (*network.extra_inputs, "events")
    frames, extras = video(kind)
    with pytest.raises(TypeError, match="events: expected an argument of this name in one of"):
        restore(network, frames, **extras, events=extras["mask"])


class Stages(Network):
    """Takes a fourth channel and an optional noise level, and returns a list."""

    num_in_ch = 4
    extra_inputs = ("sigma",)

    def __init__(self) -> None:
        super().__init__()
        self.conv = nn.Conv2d(5, 3, 1)

    def forward(self, x, sigma=None):
        sigma = torch.zeros_like(x[:, :1]) if sigma is None else sigma
        return [F.avg_pool2d(x, 2), self.conv(torch.cat((x, sigma), 1))]


def test_a_default_a_fourth_channel_and_a_list_need_no_wrapper() -> None:
    network, frames = Stages(), torch.rand(2, 4, 8, 8)
    assert describe_network(network).required_extras == ()
    torch.testing.assert_close(restore(network, frames), network(frames)[-1])
    torch.testing.assert_close(stacked(Runner(network, Settings(output="output_0")), frames), network(frames)[0])


def test_costs_are_counted_with_examples_and_with_values_if_a_network_reads_them() -> None:
    class Deciding(Stages):
        def forward(self, x, sigma):
            return super().forward(x, sigma if sigma.mean().item() > 0 else None)

    for network in (Stages(), Deciding()):
        cost = complexity(network, (8, 8), memory=True)
        assert (cost.output, cost.macs) == ((1, 3, 8, 8), 8 * 8 * 5 * 3)
    assert complexity(Recurrent(), (8, 8)).output == (1, 5, 3, 16, 16)
