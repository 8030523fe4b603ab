"""vsr: a config-driven training framework for video, stereo and image restoration.

The package has three parts. To learn how a network is trained and tested, read only the first.

**The framework** computes a training and a test.

- ``archs/``: the networks.
- ``data/``: the data sets, their augmentation and degradations, and the loaders.
- ``models/``: the model classes, which compute the losses of a step and update the network.
- ``losses/``, ``metrics/``, ``optim/``: the losses, the metrics, the optimisers and the learning rate schedules.
- ``engine/``: the training loop (``train.py``), validation, testing and resuming.
- ``inference/``, ``propagation.py``: run a network on tiles, windows and clips; the loop of recurrent networks.
- ``ops/``: operators that PyTorch lacks, such as the deformable convolution.
- ``config/``, ``registry.py``: read an option file, and find the class that a ``type`` names.
- ``interfaces.py``, ``network_spec.py``, ``network_io.py``: what vsr asks of your network, data set, loss or metric.
- ``__init__.py``, ``calls.py``, ``results.py``: ``vsr.train``, ``vsr.test`` and the other calls from Python.

**The support** reads, writes and communicates for the framework and the tools.

- ``media/``: read and write images, arrays and videos.
- ``weights/``: find, download and load checkpoints.
- ``runs/``: the files of a run folder, and the status and identity of a run.
- ``reports/``: the logs of a training, and the results of validations and tests.
- ``processes/``: work in several processes and on several machines.
- ``utils/``: files, locks, devices and text.
- ``torch_private.py``, ``plain_trees.py``: the private names of PyTorch that vsr uses, and their substitutes.
- ``guesses.py``, ``py.typed``: hints for a wrong name in Python; the mark for type checkers.

**The tools** build on the framework. The framework and its support do not import them, with a few exceptions.

- ``cli/``, ``__main__.py``: the command ``vsr``, with one module for each subcommand.
- ``jobs/``: ``vsr restore``, which restores videos and photos.
- ``prepare/``: ``vsr data``, which prepares and checks data sets.
- ``engine/sweeps/``: ``vsr sweep``, which trains variants and seeds.
- ``reports/pages/``: the HTML pages of ``vsr compare``, ``vsr watch`` and a test.
- ``reports/tables/``, ``reports/publish.py``: ``vsr table`` and ``vsr publish``, which compare and share results.
- ``compat/``: run code that was written for BasicSR.
- ``doctor.py``, ``info.py``, ``recipes.py``: describe the installation, a network and the recipes.

``tests/test_package_parts.py`` checks this list and the imports, and gives the reason for each exception.
"""

import importlib
import os
import sys
from typing import TYPE_CHECKING, Any

__version__ = "0.5.0.dev0"

if TYPE_CHECKING:
    from vsr.calls import load_run as load_run
    from vsr.calls import test as test
    from vsr.calls import train as train
    from vsr.config import load_options as load_options
    from vsr.data.build import build_dataset as build_dataset
    from vsr.engine.validating.callback import Validated as Validated
    from vsr.inference.complexity import complexity as complexity
    from vsr.jobs.run import restore as restore
    from vsr.models.support.build import build_model as build_model
    from vsr.results import TestResult as TestResult
    from vsr.results import TrainResult as TrainResult
    from vsr.weights.build import build_network as build_network
    from vsr.weights.load import list_networks as list_networks
    from vsr.weights.load import load_network as load_network

if sys.platform == "darwin":  # read when torch is imported: operators that Apple's GPUs lack then run on the CPU
    os.environ.setdefault("PYTORCH_ENABLE_MPS_FALLBACK", "1")
# Imported at first use, so that `import vsr` is fast.
_LAZY = {
    "train": "vsr.calls",
    "test": "vsr.calls",
    "load_run": "vsr.calls",
    "TrainResult": "vsr.results",
    "TestResult": "vsr.results",
    "Validated": "vsr.engine.validating.callback",
    "load_options": "vsr.config",
    "build_network": "vsr.weights.build",
    "build_dataset": "vsr.data.build",
    "build_model": "vsr.models.support.build",
    "load_network": "vsr.weights.load",
    "list_networks": "vsr.weights.load",
    "restore": "vsr.jobs.run",
    "complexity": "vsr.inference.complexity",
}
_SUBPACKAGES = frozenset(
    [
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
        "prepare",
        "processes",
        "registry",
        "reports",
        "runs",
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
    from vsr.guesses import OF_VSR, hint_for

    advice = hint_for(name, OF_VSR) or f" Its functions and classes: {', '.join(_LAZY)}"
    raise AttributeError(f"module 'vsr' has no attribute '{name}'.{advice}")


def __dir__() -> list[str]:
    return sorted({*__all__, *_SUBPACKAGES})
