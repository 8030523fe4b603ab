"""What makes the networks fast: ``fast/NAME.py`` has the fast paths of ``vsr/archs/NAME.py``.

No network file imports this package. ``accelerate`` puts the fast paths on, and each steps back by itself if a layer, a
hook or the result differs from what it replaces: see ``vsr.ops.fast_paths``.
"""

from vsr.ops.fast_paths import accelerate

__all__ = ["accelerate"]
