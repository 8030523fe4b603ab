"""Fast paths, which are faster implementations of methods: ``fast/NAME.py`` has those of ``vsr/archs/NAME.py``.

No network file imports this package. ``accelerate`` installs the fast paths. Each falls back to the original method if
a layer was changed, a hook is registered, or its result differs. See ``vsr.ops.fast_paths``.
"""

from vsr.ops.fast_paths import accelerate

__all__ = ["accelerate"]
