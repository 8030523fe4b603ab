"""Trainings that record their samples and random numbers; a script for torchrun, with a folder as its argument.

All pictures are equal and are used whole. So whatever differs between two batches comes from random numbers.
"""

import random
import sys
from pathlib import Path

import numpy as np
import pytest
import torch
from runs_in_parts import interrupted
from torch import nn

from vsr.archs.blocks import DropPath
from vsr.config import load_options
from vsr.data.batch_augment import BatchAugment
from vsr.engine.train import train
from vsr.models.image import ImageModel
from vsr.processes import dist
from vsr.registry import BATCH_AUGMENTS, BLOCKS, MODELS, NETWORKS

DRAWS = 40  # of each mask; two masks of fair draws are equal once in 2**40

_record = {}  # of the run that is training: "first weights", and for each step the lists of its micro-batches by name
_of_step = None  # the entry of the step that is being taken


def _note(name, value):
    if _of_step is not None:  # the checks at the start of a run call the network, too
        _of_step.setdefault(name, []).append(value)


@MODELS.register
class RecordingModel(ImageModel):
    def train_step(self, batches, step):
        global _of_step
        _record.setdefault("first weights", self.network_g.first_weights)
        _of_step = _record[step] = {"samples": [list(batch["key"]) for batch in batches]}
        try:
            return super().train_step(batches, step)
        finally:
            _of_step = None


@BATCH_AUGMENTS.register
class RecordLQ(BatchAugment):
    prob = 1.0

    def __init__(self, *, name: str) -> None:
        self.name = name

    def apply(self, lq, gt, rng):
        _note(self.name, lq.clone())
        return lq, gt


@BATCH_AUGMENTS.register
class RecordNumbers(BatchAugment):
    prob = 1.0

    def apply(self, lq, gt, rng):
        _note("batch augmentation", torch.from_numpy(rng.random(DRAWS)))
        return lq, gt


@BLOCKS.register
class AddBias(nn.Module):
    """A block that always changes its input. A new NAFBlock returns it, as a dropped block does."""

    def __init__(self, *, channels: int) -> None:
        super().__init__()
        self.bias = nn.Parameter(1 + torch.rand(channels, 1, 1))

    def forward(self, x):
        return x + self.bias


@NETWORKS.register
class RecordingNet(nn.Module):
    """The body of NAFSSR with its drop path, beside the drop path of the transformers and PyTorch's dropout."""

    temporal, scale, size_multiple, min_size = "image", 2, 1, 1

    def __init__(self) -> None:
        super().__init__()
        self.nafssr = NETWORKS.build(
            {
                "type": "NAFNetSR", "up_scale": 2, "width": 2, "num_blks": DRAWS, "drop_path_rate": 0.5,
                "extraction_block": "AddBias",
            }
        )  # fmt: skip
        self.drop_path = DropPath(0.5)
        self.dropout = nn.Dropout(0.5)
        # Copied here, since the first step gives all processes the weights of rank 0.
        self.first_weights = {name: tensor.clone() for name, tensor in self.state_dict().items()}

    def forward(self, x):
        kept = []  # for each block, whether it has changed the first sample

        def note_if_kept(block, inputs, output):
            kept.append(not torch.equal(output[0], inputs[0][0]))

        hooks = [block.register_forward_hook(note_if_kept) for block in self.nafssr.body]
        restored = self.nafssr(x)
        for hook in hooks:
            hook.remove()
        _note("drop path of NAFSSR", torch.tensor(kept))
        _note("drop path", self.drop_path(torch.ones(DRAWS)))
        _note("dropout", self.dropout(torch.ones(DRAWS)))
        return restored


def _train_and_record(folder, name, *overrides, stop_before=None):
    """Train in ``folder``, and write what this process has recorded to ``NAME_RANK.pt``."""
    places = [f"datasets.train.dataroot_gt={folder / 'pictures'}", f"path.experiments_root={folder / 'experiments'}"]
    options = load_options(folder / "options.yml", [f"name={name}", *places, *overrides])
    _record.clear()
    _scramble_global_generators()
    if stop_before:
        interrupted(pytest.MonkeyPatch(), options, before=stop_before)
        _scramble_global_generators()
    train(options)
    torch.save(_record, folder / f"{name}_{dist.rank()}.pt")


def _scramble_global_generators():
    """Give each process and run another state, as new processes have; forks share that of their parent."""
    random.seed()
    np.random.seed()  # noqa: NPY002
    torch.seed()


def main():
    folder = Path(sys.argv[1])
    _train_and_record(folder, "first")
    _train_and_record(folder, "resumed", stop_before=3)
    _train_and_record(folder, "other_seed", "manual_seed=4")
    dist.shutdown()


if __name__ == "__main__":
    main()
