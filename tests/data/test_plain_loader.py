"""Training sets in a plain ``torch.utils.data.DataLoader``, without vsr's sampler."""

from pathlib import Path
from typing import Any

import pytest
import torch
from torch.utils.data import DataLoader

from vsr.config.schema import Component, DatasetOptions
from vsr.data import build_dataset

SETS = {
    "VideoTrainDataset": {"num_frame": 3},
    "VideoRecurrentTrainDataset": {"num_frame": 2},
    "PairedImageDataset": {},
    "MixedDataset": None,
}


@pytest.mark.parametrize("bad", ["stop", "skip"])
@pytest.mark.parametrize("kind", SETS)
def test_a_number_alone_draws_from_the_generator_of_torch(clips: Path, kind: str, bad: Any) -> None:
    part = {"dataroot_gt": str(clips / "train"), "gt_size": 16}
    arguments = part | (SETS[kind] or {})
    if kind == "MixedDataset":
        arguments = {"datasets": [{"type": "PairedImageDataset", **part}]}
    section = DatasetOptions(dataset=Component(type=kind, args=arguments), on_bad_sample=bad)
    dataset = build_dataset(section, scale=2, seed=3, key="train")
    torch.manual_seed(0)
    batches = list(DataLoader(dataset, batch_size=4, shuffle=True))
    assert sum(len(batch["key"]) for batch in batches) == len(dataset) == 11  # frames 6 + 5 of the two clips

    def crops(seed):
        torch.manual_seed(seed)
        return [dataset[0]["lq"].numpy().tobytes() for _ in range(8)]

    assert crops(1) == crops(1)
    assert len(set(crops(1))) > 4
