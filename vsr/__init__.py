"""vsr: a config-driven training framework for video, stereo and image restoration.

To learn how a network is trained, read an option file, ``engine/train.py``, ``models/restoration.py`` and the file of
the network. The docstring of each package says what lives there, what it may import, and which file to read first.

**The framework** runs training and testing.

- ``archs/``, ``losses/``, ``metrics/``, ``optim/``: the networks, losses, metrics, optimisers and schedules.
- ``data/``: the data sets, their augmentation and degradations, and the loaders.
- ``models/``: the model classes, which compute the losses of a step and update the network.
- ``engine/``: the training loop, validation, testing and resuming.
- ``inference/``: run a network on tiles, windows and clips.
- ``ops/``: operators that PyTorch lacks, such as the deformable convolution.
- ``config/``, ``registry.py``: read an option file, and find the class that a ``type`` names.
- ``interfaces/``: the interfaces that your network, data set, loss or metric implements.

**The support packages** handle files, logs and communication for the framework.

- ``media/``, ``weights/``: read and write images, arrays and videos; read and download checkpoints.
- ``runs/``, ``reports/``: the folder, record and status of a run; the logs and results of a training or a test.
- ``processes/``, ``utils/``: several processes and machines; files, locks, devices and text.

**The top layer** is what users call. The framework and the support packages never import it.

- ``api/``: ``vsr.train``, ``vsr.test`` and what they return.
- ``jobs/``: ``vsr restore``, which restores videos and photos. To add an output format, read ``jobs/clip_outputs.py``.
- ``compat/``: run code that was written for BasicSR. The registry loads it if an option file names a fork.
- ``tools/``: prepare data, sweep, compare, publish, and examine the installation.
- ``cli/``: the command ``vsr``, with one module for each subcommand.

``pyproject.toml`` has the order of the layers, and ``lint-imports`` checks it.
"""

import importlib
import os
import sys
from typing import TYPE_CHECKING, Any

__version__ = "0.6.0.dev0"

if TYPE_CHECKING:
    from vsr.api.calls import load_run as load_run
    from vsr.api.calls import test as test
    from vsr.api.calls import train as train
    from vsr.api.results import TestResult as TestResult
    from vsr.api.results import TrainResult as TrainResult
    from vsr.config import load_options as load_options
    from vsr.data.build import build_dataset as build_dataset
    from vsr.engine.validating.callback import Validated as Validated
    from vsr.inference.complexity import complexity as complexity
    from vsr.jobs.from_python import restore as restore
    from vsr.models.build import build_model as build_model
    from vsr.runs.weights.load import load_network as load_network
    from vsr.weights.build import build_network as build_network
    from vsr.weights.build import list_networks as list_networks

# PyTorch reads this variable at import. Operators that Apple's GPUs lack then run on the CPU.
if sys.platform == "darwin":
    os.environ.setdefault("PYTORCH_ENABLE_MPS_FALLBACK", "1")
# Imported at first use, so that `import vsr` is fast.
_LAZY = {
    "train": "vsr.api.calls",
    "test": "vsr.api.calls",
    "load_run": "vsr.api.calls",
    "TrainResult": "vsr.api.results",
    "TestResult": "vsr.api.results",
    "Validated": "vsr.engine.validating.callback",
    "load_options": "vsr.config",
    "build_network": "vsr.weights.build",
    "build_dataset": "vsr.data.build",
    "build_model": "vsr.models.build",
    "load_network": "vsr.runs.weights.load",
    "list_networks": "vsr.weights.build",
    "restore": "vsr.jobs.from_python",
    "complexity": "vsr.inference.complexity",
}
_SUBPACKAGES = frozenset(
    [
        "api",
        "archs",
        "compat",
        "config",
        "data",
        "engine",
        "inference",
        "interfaces",
        "jobs",
        "losses",
        "metrics",
        "models",
        "media",
        "ops",
        "optim",
        "processes",
        "registry",
        "reports",
        "runs",
        "tools",
        "utils",
        "weights",
    ]
)
__all__ = [
    "TestResult",
    "TrainResult",
    "Validated",
    "__version__",
    "build_dataset",
    "build_model",
    "build_network",
    "complexity",
    "list_networks",
    "load_network",
    "load_options",
    "load_run",
    "restore",
    "test",
    "train",
]


def __getattr__(name: str) -> Any:
    if name in _LAZY:
        return getattr(importlib.import_module(_LAZY[name]), name)
    if name in _SUBPACKAGES:
        return importlib.import_module(f"vsr.{name}")
    raise AttributeError(f"module 'vsr' has no attribute '{name}'. Its functions and classes: {', '.join(_LAZY)}")


def __dir__() -> list[str]:
    return sorted({*__all__, *_SUBPACKAGES})
