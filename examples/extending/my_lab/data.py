"""A training set and a test set."""

from pathlib import Path

import numpy as np
import torch

from vsr.data.sample import Sample
from vsr.interfaces import EvaluationSet, TrainingSet
from vsr.registry import DATASETS


def read_pair(file: Path) -> tuple[torch.Tensor, torch.Tensor]:
    """Return LQ and GT, uint8 (3, h, w), of dataroot/lq/NAME.npy and dataroot/gt/NAME.npy, each (h, w, 3)."""
    lq, gt = (np.load(file.parent.parent / part / file.name) for part in ("lq", "gt"))
    return torch.from_numpy(lq).permute(2, 0, 1), torch.from_numpy(gt).permute(2, 0, 1)


@DATASETS.register
class ArrayTrainDataset(TrainingSet):
    """Random crops of pairs of arrays.

    Args:
        dataroot: Folder with lq/ and gt/.
        gt_size: Side of a crop of GT, pixels.
        scale: GT size / LQ size, from the option file.
        seed: Of the run.
    """

    def __init__(self, *, dataroot: str, gt_size: int, scale: int, seed: int = 0) -> None:
        self.files = sorted(Path(dataroot, "gt").glob("*.npy"))
        self.size, self.scale, self.seed = gt_size // scale, scale, seed

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, item: tuple[int, int]) -> Sample:
        index, draw = item
        rng = np.random.default_rng((self.seed, draw, index))  # so a resumed run sees the same crops
        lq, gt = read_pair(self.files[index])
        top, left = (int(rng.integers(side - self.size + 1)) for side in lq.shape[1:])
        lq = lq[:, top : top + self.size, left : left + self.size]
        top, left, size = (self.scale * n for n in (top, left, self.size))
        return Sample(lq=lq, gt=gt[:, top : top + size, left : left + size], key=self.files[index].stem)


@DATASETS.register
class ArrayTestDataset(EvaluationSet):
    """Whole pairs of arrays.

    Args:
        dataroot: Folder with lq/ and gt/.
    """

    def __init__(self, *, dataroot: str) -> None:
        self.files = sorted(Path(dataroot, "gt").glob("*.npy"))
        self.keys = [file.stem for file in self.files]

    def __len__(self) -> int:
        return len(self.files)

    def __getitem__(self, item: int) -> Sample:
        lq, gt = read_pair(self.files[item])
        return Sample(lq=lq, gt=gt, key=self.keys[item])
