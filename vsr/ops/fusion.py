"""The old name of ``vsr.ops.fast_paths``."""

from vsr.ops.fast_paths import accelerate as accelerate
from vsr.ops.fast_paths import is_hooked as is_hooked
