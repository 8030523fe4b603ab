"""A run that BasicSR has begun continues in vsr. A plain loop of PyTorch writes its files, and is the reference."""

import copy
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch
from kit import history

import vsr
from vsr.config import load_options
from vsr.engine.train import train

OPTIONS = """
name: mine
model_type: SRModel
scale: 2
datasets:
  train:
    {type: PairedImageDataset, dataroot_gt: gt, dataroot_lq: lq, gt_size: 16, use_hflip: false, use_rot: false,
     num_worker_per_gpu: 0}
network_g: {type: MSRResNet, num_feat: 4, num_block: 1, upscale: 2}
train:
  total_iter: 3
  ema_decay: 0.5
  optim_g: {type: Adam, lr: 1e-2}
  scheduler: {type: MultiStepLR, milestones: [1, 2], gamma: 0.5}
  pixel_opt: {type: L1Loss}
logger: {print_freq: 1, save_checkpoint_freq: 1, keep_last: 2, use_tb_logger: false}
"""
RUN = Path("experiments/mine")


@pytest.fixture
def third_step(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> dict:
    """Write the files of two steps as BasicSR does; return the checkpoint of its third step."""
    monkeypatch.chdir(tmp_path)
    Path("mine.yml").write_text(OPTIONS, encoding="utf-8")
    images = {}
    for folder, side in (("gt", 16), ("lq", 8)):  # a single pair of the size of the crop: all batches are the same
        Path(folder).mkdir()
        image = np.random.default_rng(side).integers(256, size=(side, side, 3), dtype=np.uint8)
        cv2.imwrite(f"{folder}/a.png", image[..., ::-1])
        images[folder] = torch.from_numpy(image).permute(2, 0, 1)[None] / 255
    network = vsr.build_network({"type": "MSRResNet", "num_feat": 4, "num_block": 1, "upscale": 2}).train()
    average = copy.deepcopy(network).requires_grad_(False)
    adam = torch.optim.Adam(network.parameters(), 1e-2)
    schedule = torch.optim.lr_scheduler.MultiStepLR(adam, [1, 2], 0.5)
    (RUN / "models").mkdir(parents=True)
    (RUN / "training_states").mkdir()
    for step in (1, 2, 3):
        if step > 1:
            schedule.step()
        adam.zero_grad()
        (network(images["lq"]) - images["gt"]).abs().mean().backward()
        adam.step()
        for kept, parameter in zip(average.parameters(), network.parameters(), strict=True):
            kept.lerp_(parameter.detach(), 0.5)
        weights = {"params": network.state_dict(), "params_ema": average.state_dict()}
        if step < 3:
            state = {"epoch": step, "iter": step, "optimizers": [adam.state_dict()]}
            torch.save(state | {"schedulers": [schedule.state_dict()]}, RUN / f"training_states/{step}.state")
            torch.save(weights, RUN / f"models/net_g_{step}.pth")
    return weights


def files() -> dict[Path, bytes]:
    return {path: path.read_bytes() for path in RUN.rglob("*") if path.is_file()}


def test_the_next_step_is_basicsrs_and_its_files_stay(third_step: dict) -> None:
    before = files()
    train(load_options("mine.yml"))
    torch.testing.assert_close(torch.load(RUN / "models/net_g_3.pth"), third_step)
    train(load_options("mine.yml", ["train.total_iter=6", "train.on_divergence.action=roll_back"]), keep=True)
    assert list(history(RUN)) == [3, 4, 5, 6]
    assert before.items() <= files().items()
    assert sorted(path.stem for path in RUN.glob("training_states/*.state")) == ["1", "2", "5", "6"]


def test_a_named_state_starts_a_run_of_another_name(third_step: dict) -> None:
    before = files()
    changes = ["name=other", f"path.resume_state={RUN}/training_states/1.state"]
    for _ in range(2):  # the same command again finds the run's own state
        train(load_options("mine.yml", changes))
    torch.testing.assert_close(torch.load("experiments/other/models/net_g_3.pth"), third_step)
    assert files() == before


def test_a_state_that_basicsr_did_not_finish_is_skipped(third_step: dict) -> None:
    state = RUN / "training_states/2.state"
    state.write_bytes(state.read_bytes()[:500])
    weights = (RUN / "models/net_g_2.pth").read_bytes()
    train(load_options("mine.yml"))
    torch.testing.assert_close(torch.load(RUN / "models/net_g_3.pth"), third_step)
    assert weights in files().values()


@pytest.mark.parametrize(
    ("change", "message"),
    [
        (f"path.resume_state={RUN}/training_states/1.state", "expected the newest state in .* or none"),
        ("network_g.num_feat=8", "expected an optimiser of BasicSR for the 12 parameters of MSRResNet"),
    ],
)
def test_what_does_not_fit_the_run_is_refused(third_step: dict, change: str, message: str) -> None:
    before = files()
    with pytest.raises(ValueError, match=message):
        train(load_options("mine.yml", [change]))
    assert before.items() <= files().items()
