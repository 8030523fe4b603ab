"""Run main.py of FMA-Net."""

import configparser
import shutil
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch.optim.lr_scheduler import MultiStepLR

from benchmarks.lock_step import material
from benchmarks.lock_step.follower import RUNS, Follower, patch, run_name
from benchmarks.lock_step.trace import parameters_of

THEIR_EPOCHS = 400
EPOCHS = 40  # the fewest at which their milestones are whole epochs
SETS = Path("dataset/REDS4")  # as their file names it


def follow_fmanet(follower: Follower) -> None:
    """Train one stage of FMA-Net."""
    import data
    import model
    import utils

    import train

    @patch(MultiStepLR, "__init__")  # their milestones are in the code
    def _(init: Any, schedule: MultiStepLR, optimizer: Any, milestones: list[int], **keywords: Any) -> None:
        init(schedule, optimizer, [epoch * EPOCHS // THEIR_EPOCHS for epoch in milestones], **keywords)

    @patch(model.FMANet, "__init__")
    def _(init: Any, network: Any, config: Any) -> None:
        init(network, config)
        follower.as_vsr_built_it(network)

    @patch(data, "get_dataset")
    def _(loader_of: Any, config: Any, type: str) -> Any:
        return _Epoch(follower) if type == "train" else loader_of(config, type)

    _record(follower, train.Trainer, utils)
    if "moments" in follower.adopted:
        _take_new_moments(train.Trainer)
    if "halving" in follower.adopted:
        _take_halving(train.Trainer)
    _copy_validation_set()
    follower.run_script("main.py", "--train", "--config_path", str(_write_config(follower)))


class _Epoch:
    """vsr's batches in the place of their loader: BGR, and with the channels before the frames."""

    def __init__(self, follower: Follower) -> None:
        self.follower = follower

    def __len__(self) -> int:
        return self.follower.steps // EPOCHS

    def __iter__(self) -> Iterator[list[Tensor]]:
        for _ in range(len(self)):
            batch = self.follower.next_batch()
            pictures = [batch[name].flip(2) for name in ("lq", "gt_frames", "lq_sharp")]
            yield [frames.transpose(1, 2) for frames in (*pictures, batch["flow"])]


def _record(follower: Follower, trainer_class: type, utils: Any) -> None:
    networks = []

    @patch(trainer_class, "train")
    def _(train_epoch: Any, trainer: Any, *arguments: Any) -> int:
        networks[:] = [trainer.model]
        follower.before_step(lambda: parameters_of(trainer.model))
        return train_epoch(trainer, *arguments)

    @patch(utils.Train_Report, "update")
    def _(update: Any, report: Any, *losses: float) -> None:
        if networks[0].training:
            follower.trace.add_step(losses[-1], lambda: parameters_of(networks[0]), follower.steps)
        update(report, *losses)

    @patch(utils, "RGB_PSNR")  # as published, their validation fails: it passes arrays to this code for tensors
    def _(psnr: Any, restored: Any, truth: Any) -> float:
        return psnr(torch.as_tensor(restored), torch.as_tensor(truth))

    @patch(trainer_class, "validate")
    def _(validate: Any, trainer: Any, *arguments: Any) -> float:
        psnr = validate(trainer, *arguments)
        if trainer.config.stage == 1:  # in stage 2 they add the PSNR to the wrong list, and return 0
            follower.trace.psnr = float(psnr)
        return psnr


def _write_config(follower: Follower) -> Path:
    shrink = follower.recipe.shrink
    results = RUNS / follower.name
    if follower.recipe.after:  # stage 2 looks for stage 1 in its own folder
        shutil.copytree(RUNS / run_name(follower.recipe.after, ()), results, dirs_exist_ok=True)
    changes = {
        "training": {
            "stage": 2 if follower.recipe.after else 1,
            "num_epochs": EPOCHS,
            "nThreads": 0,
            "save_dir": results,
            "save_train_img": False,
        },
        "network": {key.split(".")[1]: value for key, value in shrink.items() if key.startswith("network_g.")},
        "validation": {"val_period": EPOCHS},
    }
    config = configparser.ConfigParser()
    config.read(follower.checkout / follower.recipe.theirs)
    config.read_dict(changes)
    path = RUNS / f"{follower.name}.cfg"
    with path.open("w", encoding="utf-8") as file:
        config.write(file)
    return path


def _copy_validation_set() -> None:
    for kind in ("sharp", "sharp_bicubic/X4", "blur_bicubic/X4", "flow_bicubic/X4"):
        archive = "val_" + kind.removesuffix("/X4")
        for clip in material.REDS4:
            source = material.REDS / f"train_{kind}" / clip
            shutil.copytree(source, SETS / archive / "val" / f"val_{kind}" / clip, dirs_exist_ok=True)


# ---------------------------------------------------------------- vsr's choices


def _take_new_moments(trainer_class: type) -> None:
    @patch(trainer_class, "load_best_stage1_model")
    def _(load: Any, trainer: Any) -> None:
        load(trainer)
        trainer.optimizer_D.state.clear()


def _take_halving(trainer_class: type) -> None:
    """Their schedule of Net^D is past its milestones after stage 1, and that of Net^R is never advanced."""

    @patch(trainer_class, "load_best_stage1_model")
    def _(load: Any, trainer: Any) -> None:
        load(trainer)
        trainer.halving_D = MultiStepLR(trainer.optimizer_D, [], gamma=trainer.scheduler_R.gamma)
        trainer.halving_D.milestones = trainer.scheduler_R.milestones

    @patch(trainer_class, "train")
    def _(train_epoch: Any, trainer: Any, *arguments: Any) -> int:
        step = train_epoch(trainer, *arguments)
        trainer.halving_D.step()
        trainer.scheduler_R.step()
        return step
