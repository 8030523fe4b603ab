"""The arguments of ``vsr data align``."""

from dataclasses import dataclass

LARGEST_SCALE = 4  # that is chosen by default: most networks, and `vsr recipes new`, have no larger one


@dataclass(frozen=True)
class Settings:
    """The arguments of ``vsr data align``; see its help."""

    scale: int | None = None
    tolerance: float = 20
    min_frames: int = 7
    most: int | None = None
    photos: bool = False
    deinterlace: str = "auto"

    def check(self) -> None:
        """Raise ValueError for a number that is out of range."""
        least_values = {"scale": 1, "tolerance": 1, "min_frames": 1, "most": self.min_frames}
        for name, least in least_values.items():
            value = getattr(self, name)
            if value is not None and not value >= least:  # NaN is refused, too
                raise ValueError(f"--{name}: expected {least} or more, got {value}.")


def default_scale(zoom: float) -> int:
    """Return the largest scale at which GT is hardly enlarged, for ``zoom`` GT pixels per LQ pixel."""
    return min(LARGEST_SCALE, max(1, int(zoom + 0.25)))
