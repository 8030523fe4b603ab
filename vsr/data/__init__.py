"""Data: sets/ has the data sets, files/ finds their images, degradations/ makes LQ, loading/ makes batches.

build.py builds the data sets of an option file; augment.py crops and flips; sample.py defines a sample.
"""

from vsr.data.build import build_dataset
from vsr.data.degradations.in_memory import degrade
from vsr.data.loading.epochs import build_loader
from vsr.data.loading.loader import build_train_loader, build_val_loader
from vsr.data.loading.sampler import TrainSampler
from vsr.data.sample import to_device

__all__ = [
    "TrainSampler",
    "build_dataset",
    "build_loader",
    "build_train_loader",
    "build_val_loader",
    "degrade",
    "to_device",
]
