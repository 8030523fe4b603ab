"""Frames and networks that do not fit each other: what is refused, when, and with which way out."""

import itertools
from collections.abc import Iterator
from typing import Any

import pytest
import torch
from torch import Tensor, nn

import vsr
from vsr.inference import restore

SMALL = {
    "MSRResNet": {"num_feat": 4, "num_block": 1},
    "RRDBNet": {"num_feat": 4, "num_block": 1, "num_grow_ch": 2},
    "SwinIR": {"depths": [2], "embed_dim": 8, "num_heads": [2], "window_size": 4},
    "NAFNet": {"width": 4, "enc_blk_nums": [1], "middle_blk_num": 1, "dec_blk_nums": [1]},
    "VGGStyleDiscriminator": {"num_feat": 4, "input_size": 128},
    "UNetDiscriminatorSN": {"num_feat": 4},
}


def build(name: str, **arguments: Any) -> nn.Module:
    return vsr.build_network({"type": name, **SMALL.get(name, {}), **arguments})


@pytest.mark.parametrize(
    ("frames", "advice"),
    [
        (torch.full((2, 3, 8, 8), 255.0), "got up to 255. Divide the frames by 255, or pass uint8"),
        (torch.full((2, 3, 8, 8), 2.1), "Divide the frames by 255"),
        (torch.full((2, 3, 8, 8), 40000.0), "Divide the frames by 65535"),
        (torch.full((2, 3, 8, 8), 200), r"Convert it: frame.to\(torch.uint8\)"),
        (torch.full((2, 3, 8, 8), 40000).to(torch.uint16), "frame.float.. / 65535"),
        (torch.ones(2, 3, 8, 8, dtype=torch.bool), "Convert it: frame.float"),
        (torch.rand(2, 8, 8, 3), r"expected 3 channels, .* got 8. They seem to be \(h, w, c\)"),
        (torch.rand(2, 4, 8, 8), r"expected 3 channels, .* got 4. Remove the others"),
    ],
)
def test_frames_in_another_form_are_refused_with_the_way_to_convert_them(frames: Any, advice: str) -> None:
    with pytest.raises(ValueError, match=f"frames: .*{advice}"):
        list(restore(build("MSRResNet"), frames))


def test_a_slight_overshoot_passes() -> None:
    assert restore(nn.Identity(), torch.full((1, 3, 4, 4), 1.9)).max() == pytest.approx(1.9)


def test_a_stream_that_begins_in_black_is_refused_at_its_first_bright_frame() -> None:
    read = 0

    def frames() -> Iterator[Tensor]:
        nonlocal read
        for read in itertools.count():
            yield torch.full((3, 4, 4), 0.0 if read < 5 else 80.0)

    restored = restore(nn.Identity(), frames())
    assert len(list(itertools.islice(restored, 5))) == 5
    with pytest.raises(ValueError, match="frame 5: expected values in"):
        next(restored)
    assert read == 5  # the stream is read once, and no farther


@pytest.mark.parametrize(
    ("name", "arguments", "channels"),
    [
        (
            "RRDBNet",
            {"num_in_ch": 1, "num_out_ch": 1},
            "1 channel, as RRDBNet takes .num_in_ch., got 3",
        ),
        ("SwinIR", {"in_chans": 4}, "4 channels, as SwinIR takes .in_chans., got 3"),
        ("NAFNet", {"img_channel": 1}, "1 channel, as NAFNet takes .img_channel., got 3"),
    ],
)
def test_a_wrong_number_of_channels_is_reported_with_the_expected_one(
    name: str, arguments: dict[str, int], channels: str
) -> None:
    network = build(name, **arguments)
    with pytest.raises(ValueError, match=f"frames: expected {channels}"):
        restore(network, torch.rand(1, 3, 8, 8))
    count = next(iter(arguments.values()))
    assert restore(network, torch.rand(1, count, 8, 8)).shape[1] == count


class Flow(nn.Module):
    """As RAFT: of two images."""

    def forward(self, first: Tensor, second: Tensor) -> Tensor:
        return (first - second)[:, :2]


class Classifier(nn.Module):
    """As VGG: a number for each class."""

    def forward(self, x: Tensor) -> Tensor:
        return x.mean((2, 3))


@pytest.mark.parametrize(
    ("network", "message"),
    [
        (lambda: build("VGGStyleDiscriminator"), "a discriminator. Take the weights of network_g"),
        (lambda: build("UNetDiscriminatorSN"), "a discriminator"),
        (lambda: build("SpyNet"), "an optical flow network"),
        (lambda: build("MemoryPrediction"), "predicts frames"),
        (Flow, "Flow, which needs first and second"),
        (Classifier, "Does it restore images"),
        (lambda: "net_g_8.pth", r"got str. Load it: vsr.load_network"),
    ],
)
def test_networks_that_do_not_restore_are_refused(network: Any, message: str) -> None:
    with pytest.raises(ValueError, match=f"network: expected .*{message}"):
        restore(network(), torch.rand(1, 3, 128, 128))


@pytest.mark.cuda
@pytest.mark.skipif(not torch.cuda.is_available(), reason="needs a GPU")
def test_frames_on_a_gpu_are_refused_without_waiting_for_each() -> None:
    clip = torch.zeros(6, 3, 4, 4, device="cuda")
    clip[3] = 255
    with pytest.raises(ValueError, match="frame 3: expected values in"):
        list(restore(nn.Identity(), iter(clip)))
