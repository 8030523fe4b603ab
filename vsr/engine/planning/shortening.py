"""``as_planned`` is in ``plan.py`` now."""

from vsr.engine.planning.plan import as_planned

__all__ = ["as_planned"]
