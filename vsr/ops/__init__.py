"""Operators that PyTorch lacks: defined in PyTorch, with optional compiled kernels for CPUs and NVIDIA GPUs.

Read ``deform_conv.py`` first; ``library.py`` loads the kernels. The package may import ``processes``, ``interfaces``,
``utils`` and ``registry``.
"""

from vsr.ops.deform_conv import modulated_deform_conv2d
from vsr.ops.fast_paths import accelerate
from vsr.ops.twins import accelerated, synchronized
from vsr.ops.winograd import Conv2d

__all__ = ["Conv2d", "accelerate", "accelerated", "modulated_deform_conv2d", "synchronized"]
