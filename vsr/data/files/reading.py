"""How data sets read their files: the options ``color`` and ``arrays``, which hold for a whole option file.

``build_dataset`` sets them with ``reading_as``. Storages and degradations read them from a context variable when they
are built, so that no data set class has to pass them on, not even a user's subclass.
"""

from collections.abc import Sequence
from contextlib import AbstractContextManager
from contextvars import ContextVar
from dataclasses import dataclass, field
from typing import TYPE_CHECKING

from vsr.config.schema import ArrayOptions
from vsr.data.files.listing import setting

if TYPE_CHECKING:
    from vsr.media.arrays import ArrayRules


@dataclass(frozen=True)
class Reading:
    """The options ``color`` and ``arrays``, and the names of the entries of ``extra`` that are flows."""

    color: str = "rgb"
    arrays: ArrayOptions = field(default_factory=ArrayOptions)
    flows: tuple[str, ...] = ()

    @property
    def keeps_bands(self) -> bool:
        return self.color == "bands"

    @property
    def scales_pictures(self) -> bool:
        """Whether the range applies to ordinary pictures and videos, and not only to arrays."""
        return self.keeps_bands or self.arrays.unbounded

    def rules(self, *, of_lq: bool = False) -> "ArrayRules":
        """Return how the arrays of GT, or those of LQ, become pictures."""
        from vsr.media.arrays import ArrayRules  # ordinary pictures need none of it

        arrays = self.arrays
        name = "lq_range" if of_lq and arrays.lq_range is not None else "range"
        ends = getattr(arrays, name)
        stated = None if ends is None else tuple(ends)
        return ArrayRules(
            stated, arrays.axes, arrays.clip, arrays.unbounded, arrays.floats, range_option=f"arrays.{name}"
        )


_current: ContextVar[Reading | None] = ContextVar("reading", default=None)


def current_reading() -> Reading:
    """Return the options that ``reading_as`` has set. Outside ``reading_as``, return the default, which is RGB."""
    return _current.get() or Reading()


def reading_as(
    color: str = "rgb", arrays: ArrayOptions | None = None, flows: Sequence[str] = ()
) -> AbstractContextManager[Reading]:
    """Let the data sets and degradations that are built in this block use these options."""
    return setting(_current, Reading(color, arrays or ArrayOptions(), tuple(flows)))


def require_rgb(option: str, what: str, advice: str = "Remove it") -> None:
    """Raise ValueError if something that needs RGB is built with color: bands."""
    if current_reading().keeps_bands:
        raise ValueError(
            f"{option}: expected no {what} with color: bands, as it needs RGB. {advice}, or set color: rgb for data "
            "with three bands."
        )
