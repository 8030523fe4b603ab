"""Weights as people share them, made small: `vsr restore` opens each of them without more than its path."""

from collections.abc import Callable
from pathlib import Path
from typing import Any

import cv2
import numpy as np
import pytest
import torch
from kit import write_frames
from test_layouts import Tensors, esrgan_2018, other, put
from torch import nn

import vsr
from vsr.cli.main import main
from vsr.processes import logs
from vsr.runs.weights.describe import describe_use

SMALL = {"type": "RRDBNet", "num_feat": 8, "num_block": 1, "num_grow_ch": 4}


def esrgan_plus(weights: Tensors) -> Tensors:
    """The names of ESRGAN+, whose 1x1 convolutions are no sequences of layers."""
    return {name.replace("conv1x1.0.", "conv1x1."): value for name, value in esrgan_2018(weights, 2).items()}


def esrgan_2019(weights: Tensors) -> Tensors:
    """The names of ESRGAN's code of 2019 and of BSRGAN."""
    parts = {"conv_body": "trunk_conv", "body": "RRDB_trunk", "conv_up1": "upconv1", "conv_up2": "upconv2"}
    parts["conv_hr"] = "HRconv"
    renamed = {}
    for name, value in weights.items():
        part, _, rest = name.partition(".")
        renamed[f"{parts.get(part, part)}.{rest.replace('rdb', 'RDB')}"] = value
    return renamed


def write_torchscript(network: nn.Module, path: Path) -> None:
    if not hasattr(torch.jit, "trace"):
        pytest.skip("this PyTorch writes no TorchScript")
    torch.jit.trace(network, torch.rand(1, 3, 8, 8), check_trace=False).save(path)


def write_safetensors(network: nn.Module, path: Path) -> None:
    pytest.importorskip("safetensors.torch").save_file(network.state_dict(), path)


# The file, the network that it is of beside SMALL, and what it holds, or what writes it.
SHARED: dict[str, tuple[str, dict[str, Any], Callable[..., Any]]] = {
    "ESRGAN of 2018, x1": ("1x.pth", {"scale": 1, "unshuffle": False}, lambda w: esrgan_2018(w, 0)),
    "ESRGAN of 2018, x2": ("2x.pth", {"scale": 2, "unshuffle": False}, lambda w: esrgan_2018(w, 1)),
    "ESRGAN of 2018, x4": ("4x.pth", {}, lambda w: esrgan_2018(w, 2)),
    "ESRGAN of 2018, x8": ("8x.pth", {"scale": 8}, lambda w: esrgan_2018(w, 3)),
    "ESRGAN+": ("nESRGANplus.pth", {"plus": True}, esrgan_plus),
    "ESRGAN of 2019, BSRGAN": ("BSRGAN.pth", {}, esrgan_2019),
    "BasicSR": ("net_g_latest.pth", {}, lambda w: {"params": w}),
    "Real-ESRGAN": ("RealESRGAN_x2plus.pth", {"scale": 2}, lambda w: {"params": other(w), "params_ema": w}),
    "neosr, traiNNer-redux": ("net_g_ema.pth", {}, lambda w: {"params-ema": w}),
    "mmagic": ("iter_3.pth", {}, lambda w: {
        "meta": {"iter": 3, "cfg": "model = dict()"}, "optimizer": {"state": {}},
        "state_dict": {**put("generator.", w), "discriminator.conv.weight": torch.zeros(1)},
    }),
    "Lightning": ("last.ckpt", {}, lambda w: {
        "epoch": 3, "global_step": 9, "pytorch-lightning_version": "2.5", "hyper_parameters": {"lr": 1e-4},
        "state_dict": {**put("net_g.", w), "net_d.conv.weight": torch.zeros(1)},
    }),
    "a training loop": ("best.pt", {}, lambda w: {"epoch": 3, "model_state_dict": w, "optimizer": {}}),
    "DataParallel": ("model.pth.tar", {}, lambda w: {"state_dict": put("module.", w), "best_psnr": 31.2}),
    "numbers beside the tensors": ("G.pth", {}, lambda w: {**w, "epoch": 3, "psnr": torch.tensor(31.2)}),
    "safetensors": ("4x.safetensors", {}, write_safetensors),
    "a pickled network": ("model.pt", {}, torch.save),
    "TorchScript": ("model.torchscript", {}, write_torchscript),
}  # fmt: skip


@pytest.mark.parametrize("layout", SHARED)
@pytest.mark.filterwarnings("ignore:`torch.jit:DeprecationWarning", "ignore::torch.jit.TracerWarning")
def test_a_shared_file_restores_a_photo_by_one_command(
    layout: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(logs, "setup", lambda: None)  # it would take the log from the tests that follow
    torch.manual_seed(0)
    file, arguments, content = SHARED[layout]
    network = vsr.build_network({**SMALL, **arguments}).eval()
    nn.init.constant_(network.conv_last.bias, 0.5)  # or most of what it returns is black
    path = tmp_path / file
    if "path" in content.__annotations__ or content is torch.save:
        content(network, path)
    else:
        torch.save(content(network.state_dict()), path)
    write_frames(tmp_path / "photos", 1, (12, 16), seed=0)
    photo, restored = tmp_path / "photos" / "0000.png", tmp_path / "restored.png"

    # A CPU with AMX would choose bfloat16.
    assert main(["restore", str(photo), str(restored), "--weights", str(path), "--precision", "float32"]) == 0

    pixels = torch.from_numpy(cv2.imread(str(photo))[..., ::-1].copy()).movedim(-1, 0)[None] / 255
    with torch.no_grad():
        expected = (255 * network(pixels)[0].clamp(0, 1)).movedim(0, -1).numpy()
    found = cv2.imread(str(restored))[..., ::-1].astype(float)
    assert found.std() > 1
    assert np.abs(found - expected).max() < 0.51
    assert describe_use(path)[-1] == f"vsr restore INPUT --weights {path}"
