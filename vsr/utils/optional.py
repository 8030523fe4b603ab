"""Import optional packages, or explain what to install."""

import contextlib
import importlib
import importlib.metadata
import re
import sys
import types
from collections.abc import Iterator
from types import ModuleType
from typing import Any

import torch

# Raised by packages that were built for another torch, NumPy or protobuf
_BROKEN = (ImportError, RuntimeError, AttributeError, OSError, TypeError, ValueError)
_WITHOUT_TENSORFLOW = "tensorboard.compat.notf"  # if this module exists, TensorBoard does not import TensorFlow


def require(module: str, wanted_by: str, install: str) -> ModuleType:
    """Import a module of an optional package.

    Args:
        wanted_by: The option or class that needs it, for the error message.
        install: Requirement for pip, such as 'torchmetrics>=1.8'.

    Raises:
        ImportError: The module is missing, cannot be imported, or is older than ``install`` allows.
    """
    try:
        imported = importlib.import_module(module)
    except _BROKEN as error:
        raise ImportError(
            f"{wanted_by}: needs the package {module.split('.')[0]}, which cannot be imported ({_first_line(error)}). "
            f"pip install '{install}' {_this_torch()}"
        ) from error
    package, _, least = install.partition(">=")
    if least and (found := installed_version(package)) and _numbers(found) < _numbers(least):
        raise ImportError(
            f"{wanted_by}: expected {package} {least} or newer, got {found}. pip install '{install}' {_this_torch()}"
        )
    return imported


@contextlib.contextmanager
def may_be_too_old(package: str) -> Iterator[None]:
    """Advise an upgrade if the block, or the decorated function, uses a name or argument that ``package`` lacks."""
    try:
        yield
    except (TypeError, AttributeError) as error:
        advice = f"{package} {installed_version(package)} may be too old: pip install -U {package}"
        raise ImportError(f"{_first_line(error).rstrip('.')}. {advice}") from error


def require_torchvision(wanted_by: str) -> ModuleType:
    """Import torchvision; if that fails, raise ImportError with the command that lets pip choose one for this torch."""
    try:
        return importlib.import_module("torchvision")
    except _BROKEN as error:
        version = installed_version("torchvision")
        found = f"got {version}, which cannot be imported ({_first_line(error)})" if version else "found none"
        raise ImportError(
            f"{wanted_by}: expected a torchvision for torch {torch.__version__}, {found}. "
            f"pip install -U torchvision {_this_torch()}, with the --index-url that torch came from, if any"
        ) from error


def installed_version(package: str) -> str:
    """Return the installed version; '' if it is unknown."""
    try:
        return importlib.metadata.version(package)
    except importlib.metadata.PackageNotFoundError:
        return ""


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)]


def _this_torch() -> str:
    """Return the requirement that keeps pip from installing another torch."""
    return f"torch=={torch.__version__.partition('+')[0]}"


def _first_line(error: Exception) -> str:
    return (str(error) or type(error).__name__).splitlines()[0]


def summary_writer_class() -> Any:
    """Return PyTorch's ``SummaryWriter``; the first call takes seconds.

    This keeps TensorBoard from importing an installed TensorFlow, as on Colab. Once TensorFlow 2.20 is loaded,
    importing Triton 3.7 crashes the process, and PyTorch imports Triton with the first optimiser or compiled function.
    """
    if "tensorflow" not in sys.modules:
        sys.modules.setdefault(_WITHOUT_TENSORFLOW, types.ModuleType(_WITHOUT_TENSORFLOW))
    from torch.utils.tensorboard import SummaryWriter

    return SummaryWriter
