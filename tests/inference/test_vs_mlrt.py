"""The real vs-mlrt plays exports with the written script, and shows what vsr restores.

VSR_VAPOURSYNTH names a Python from 3.12 on with: pip install numpy vapoursynth vapoursynth-mlrt-ort vapoursynth-mlrt-ov
"""

import os
import subprocess
from pathlib import Path
from typing import Any

import numpy as np
import pytest
import torch
from kit import ROOT
from torch import Tensor

import vsr
from vsr.cli.main import main

PYTHON = os.environ.get("VSR_VAPOURSYNTH", "")
pytestmark = [
    pytest.mark.slow,
    pytest.mark.long,
    pytest.mark.skipif(not PYTHON, reason="set VSR_VAPOURSYNTH to a Python with vs-mlrt; this file says how"),
]
PLUGINS = ("ort", "ov")
NANO = {"type": "NanoVSR", "num_feat": 8, "num_blocks": 2}
EDVR = {"type": "EDVR", "num_feat": 8, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}
# The option of a network, which gets random weights, or the name of weights.
WEIGHTS: dict[str, Any] = {
    "TSPANv2": {"type": "TSPANv2", "dim": 8, "num_blocks": 2, "upscale": 2},
    "EDVR": EDVR,
    "NanoVSR": NANO,
    "builtin_x4": "builtin_x4",
    "images": {"type": "SRVGGNetCompact", "num_feat": 8, "num_conv": 1, "upscale": 2},
}


def exported(weights: Any, folder: Path, *flags: str) -> tuple[Path, Any]:
    """Run `vsr export`; return the script and the network."""
    if isinstance(weights, dict):
        torch.manual_seed(0)
        network = vsr.build_network(weights)
        for name, parameter in network.named_parameters():
            if "conv_offset" in name:  # else they are zero
                torch.nn.init.normal_(parameter, std=0.15)
        torch.save({"params": network.state_dict()}, weights := folder / "net.pth")
    model = folder / "it's 100% $frames für {me}.onnx"
    assert main(["export", str(weights), str(model), "--layout", "players", *flags]) == 0
    return model.with_suffix(".vpy"), vsr.load_network(weights)


def played(script: Path, frames: Tensor, plugin: str = "ort", *tag: str) -> Tensor:
    source, target = script.with_name("in.npy"), script.with_name("out.npy")
    np.save(source, frames.numpy())
    command = [PYTHON, "-I", ROOT / "tests/support/play_script.py", script, source, target, plugin, *tag]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return torch.from_numpy(np.load(target))


def assert_shows(script: Path, frames: Tensor, expected: Tensor, plugins: tuple[str, ...] = PLUGINS) -> None:
    for plugin in plugins:
        difference = (played(script, frames, plugin) - expected.clamp(0, 1)).abs().max().item()
        print(f"{plugin}: {len(frames)} frames differ by {difference:.1e}")  # noqa: T201
        assert difference < 1e-4


@pytest.mark.parametrize("name", WEIGHTS)
def test_both_plugins_show_what_vsr_restores(name: str, tmp_path: Path) -> None:
    script, network = exported(WEIGHTS[name], tmp_path)
    for shape in ((9, 3, 45, 70), (9 if network.temporal == "clip" else 2, 3, 64, 64)):
        frames = torch.rand(shape)
        assert_shows(script, frames, vsr.restore(network, frames, precision="float32"))


@torch.no_grad()
def test_a_clip_network_plays_any_length_in_overlapping_chunks(tmp_path: Path) -> None:
    script, network = exported(NANO, tmp_path, "--num_frame", "5")
    frames = torch.rand(10, 3, 20, 30)
    first, second, last = (network(frames[None, start : start + 5])[0] for start in (0, 3, 5))
    assert_shows(script, frames, torch.cat((first[:4], second[1:4], last[2:])))
    assert_shows(script, frames[:8], torch.cat((first[:4], second[1:])), ("ort",))
    assert_shows(script, frames[:2], network(frames[None, [0, 1, 1, 1, 1]])[0, :2], ("ort",))


def test_a_grey_network_shows_grey(tmp_path: Path) -> None:
    script, network = exported({**WEIGHTS["images"], "num_in_ch": 1, "num_out_ch": 1}, tmp_path)
    frames = torch.rand(2, 1, 20, 30)
    assert_shows(script, frames.expand(-1, 3, -1, -1), vsr.restore(network, frames, precision="float32"))


@pytest.mark.parametrize(("tag", "black", "white"), [("limited", 16, 235), ("full", 0, 255)])
def test_mpv_gets_the_result_in_the_range_of_its_input(tag: str, black: int, white: int, tmp_path: Path) -> None:
    script, _ = exported("builtin_x4", tmp_path)  # it keeps flat colours as they are
    for level in (black, 60, white):
        yuv = torch.tensor([level, 128, 128], dtype=torch.uint8).view(1, 3, 1, 1).expand(5, 3, 32, 32)
        assert played(script, yuv, "ort", tag)[:, 0].unique().tolist() == [level]


def test_float16_plays_yuv_with_the_matrix_of_the_input_in_mpv_and_that_of_the_new_size_elsewhere(
    tmp_path: Path,
) -> None:
    script, network = exported(NANO, tmp_path, "--precision", "float16", "--center_frame", "--num_frame", "3")
    yuv = torch.tensor([110, 100, 170], dtype=torch.uint8).view(1, 3, 1, 1).expand(3, 3, 8, 320)
    y, u, v = (110 - 16) / 219, (100 - 128) / 224, (170 - 128) / 224
    rgb = torch.tensor([y + 1.402 * v, y - 0.344136 * u - 0.714136 * v, y + 1.772 * u])  # BT.601
    r, g, b = vsr.restore(network, rgb.view(1, 3, 1, 1).expand(3, 3, 8, 320), precision="float32")[1].clamp(0, 1)

    def in_yuv(of_red: float, of_blue: float) -> Tensor:
        luma = of_red * r + (1 - of_red - of_blue) * g + of_blue * b
        blue, red = (b - luma) / (2 - 2 * of_blue), (r - luma) / (2 - 2 * of_red)
        return torch.stack((16 + 219 * luma, 128 + 224 * blue, 128 + 224 * red))

    assert (played(script, yuv)[1] - in_yuv(0.299, 0.114)).abs().max() < 1  # BT.601
    text = script.read_text(encoding="ascii").replace('IN_MPV = "video_in" in globals()', "IN_MPV = False")
    script.write_text(text.replace("padded = open_video()", "padded = video_in"), encoding="ascii")
    assert (played(script, yuv)[1] - in_yuv(0.2126, 0.0722)).abs().max() < 1  # BT.709
