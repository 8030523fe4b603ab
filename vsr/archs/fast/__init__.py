"""What makes the networks fast: ``fast/NAME.py`` has the fast paths of ``vsr/archs/NAME.py``.

No network file imports this package. ``accelerate`` puts the fast paths on, and each steps back by itself if a layer, a
hook or the source differs from what it replaces: see ``vsr.ops.fusion``.
"""

from vsr.ops.fusion import accelerate

__all__ = ["accelerate"]
