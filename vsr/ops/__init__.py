"""Operators that PyTorch lacks: defined in PyTorch, with optional compiled kernels for CPUs and NVIDIA GPUs.

- Operators: read ``deform_conv.py`` first. ``warp.py``, ``dynamic_filter.py`` and ``window_attention.py`` are others.
- Compiled kernels: ``library.py`` finds, caches and loads them, and ``build.py`` compiles them.
- Fast paths (faster implementations of a module's methods): ``fast_paths.py`` installs them, ``replaceable.py`` and
  ``comparison.py`` check that they give the same results, and ``twins.py`` keeps the user's network unchanged.
- ``graph_rules.py`` decides which code a CUDA graph may replay.

The package may import ``processes``, ``interfaces``, ``utils`` and ``registry``.
"""

from vsr.ops.deform_conv import modulated_deform_conv2d
from vsr.ops.fast_paths import accelerate
from vsr.ops.twins import accelerated, synchronized
from vsr.ops.winograd import Conv2d

__all__ = ["Conv2d", "accelerate", "accelerated", "modulated_deform_conv2d", "synchronized"]
