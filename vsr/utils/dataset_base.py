"""Choose the base class of the data sets, so that a command that only reads NumPy arrays need not import PyTorch."""

import sys

_is_spared = False


def spare_pytorch() -> None:
    """Make data sets that are imported later derive from ``object``. Use only in a command without a DataLoader."""
    global _is_spared
    _is_spared = True


def dataset_base() -> type:
    """Return PyTorch's ``Dataset``, or ``object`` if ``spare_pytorch`` was called and torch is not imported yet."""
    if _is_spared and "torch" not in sys.modules:
        return object
    from torch.utils.data import Dataset

    return Dataset
