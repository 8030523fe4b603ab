"""Networks of the package spandrel from training to export. It needs the package, and a torchvision that fits torch."""

import json
import shutil
from pathlib import Path
from typing import Any

import pytest
import torch
from commands import run_test_main as run_test
from commands import train_main
from differences import assert_identical
from kit import write_frames

import vsr
from vsr.archs import from_spandrel
from vsr.inference.export import export_program

# Tiny ones that double the sides of an image; the other arguments are the published ones.
TINY: dict[str, dict[str, Any]] = {
    "ATD": {
        "upscale": 2, "embed_dim": 16, "depths": [2], "num_heads": [2], "window_size": 8, "category_size": 32,
        "num_tokens": 8, "reducted_dim": 4,
    },
    "CRAFT": {"upscale": 2, "embed_dim": 24, "depths": [2], "num_heads": [2]},
    "DAT": {"upscale": 2, "embed_dim": 16, "depth": [2], "num_heads": [2], "split_size": [8, 8]},
    "DRCT": {"upscale": 2, "embed_dim": 24, "depths": [6], "num_heads": [2], "window_size": 8, "gc": 8},
    "MoSR": {"upscale": 2, "dim": 16, "n_block": 2},
    "OmniSR": {"up_scale": 2, "num_feat": 16, "res_num": 1},
    "RGT": {"upscale": 2, "embed_dim": 16, "depth": [2], "num_heads": [2], "split_size": [8, 8]},
    "RealPLKSR": {"upscaling_factor": 2, "dim": 16, "n_blocks": 2, "kernel_size": 5},
    "SAFMN": {"upscaling_factor": 2, "dim": 16, "n_blocks": 2},
    "Swin2SR": {"upscale": 2, "embed_dim": 16, "depths": [2], "num_heads": [2]},
}  # fmt: skip


@pytest.mark.slow
@pytest.mark.parametrize("arch", TINY)
def test_a_network_of_spandrel_trains_resumes_tests_and_exports(arch: str, tmp_path: Path) -> None:
    try:
        spandrel = from_spandrel.library()
    except ValueError as error:
        pytest.skip(f"needs spandrel and torchvision: {error}")
    write_frames(tmp_path / "photos", 2, (64, 64), seed=1)
    photos = {"type": "PairedImageDataset", "dataroot_gt": str(tmp_path / "photos"), "num_worker_per_gpu": 0}
    common = {
        "name": "run", "model_type": "ImageModel", "scale": 2, "manual_seed": 1, "imports": ["vsr.archs.from_spandrel"],
        "network_g": {"type": "Spandrel", "arch": arch, "arguments": TINY[arch]},
    }  # fmt: skip
    training = {
        **common,
        "datasets": {"train": {**photos, "gt_size": 32, "batch_size_per_gpu": 2}},
        "train": {
            "total_iter": 20,
            "pixel_opt": {"type": "L1Loss"},
            "optim_g": {"type": "Adam", "lr": 1e-3},
            "ema_decay": 0.9,
        },
        "logger": {"print_freq": 5, "save_checkpoint_freq": 10, "use_tb_logger": False},
    }
    (tmp_path / "train.yml").write_text(json.dumps(training))
    weights = {}
    for run, lengths in (("whole", [20]), ("resumed", [10, 20])):
        for length in lengths:
            places = [f"path.experiments_root={tmp_path / run}", f"train.total_iter={length}"]
            assert train_main(["-opt", str(tmp_path / "train.yml"), "--set", *places]) == 0
        weights[run] = tmp_path / run / "run" / "models" / "net_g_20.pth"
    whole, resumed = (torch.load(path, weights_only=True) for path in weights.values())
    assert whole.keys() == resumed.keys() == {"params", "params_ema"}
    for entry, tensors in whole.items():
        assert_identical(resumed[entry], tensors)

    shared = shutil.copy(weights["whole"], tmp_path / "2x_shared.pth")  # away from the options of its run
    testing = {
        **common,
        "datasets": {"test": photos},
        "path": {"pretrain_network_g": str(shared), "results_root": str(tmp_path / "results")},
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
    }
    (tmp_path / "test.yml").write_text(json.dumps(testing))
    assert run_test(["-opt", str(tmp_path / "test.yml")]) == 0
    assert len(list((tmp_path / "results").rglob("*.csv"))) > 0

    network = vsr.load_network(shared)
    x = torch.rand(1, 3, 16, 32)
    with torch.no_grad():
        restored = network(x).clamp(0, 1)
    torch.testing.assert_close(restored, spandrel.ModelLoader().load_from_file(shared)(x), rtol=0, atol=1e-5)
    program, _ = export_program(network, (16, 32))
    torch.testing.assert_close(program.module()(x).clamp(0, 1), restored, rtol=0, atol=1e-5)
