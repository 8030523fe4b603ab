"""Import TensorBoard without TensorFlow."""

import sys
import types
from typing import Any

_WITHOUT_TENSORFLOW = "tensorboard.compat.notf"  # TensorBoard takes its own file functions if this module exists


def summary_writer_class() -> Any:
    """Return PyTorch's ``SummaryWriter``; the first call takes seconds.

    TensorBoard would load an installed TensorFlow, as on Colab. After TensorFlow 2.20, an import of Triton 3.7 crashes
    the process, and PyTorch imports Triton with the first optimiser or compiled function.
    """
    if "tensorflow" not in sys.modules:
        sys.modules.setdefault(_WITHOUT_TENSORFLOW, types.ModuleType(_WITHOUT_TENSORFLOW))
    from torch.utils.tensorboard import SummaryWriter

    return SummaryWriter
