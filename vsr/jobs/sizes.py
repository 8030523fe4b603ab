"""The size of a result: by the network's scale, by ``outscale``, or by a height and a width."""

from dataclasses import dataclass
from fractions import Fraction

LOOKS_LIKE_A_HEIGHT = 100  # an outscale from here on


@dataclass(frozen=True)
class Size:
    """The size that the user asks for; without any field, that of the network's output.

    Args:
        outscale: Size of the result / size of the source.
        height, width: The size in pixels. The picture keeps its shape: with both it is as large as fits into them.

    Raises:
        ValueError: A value is not above 0, or ``outscale`` is combined with a side.
    """

    outscale: float | None = None
    height: int | None = None
    width: int | None = None

    def __post_init__(self) -> None:
        if self.outscale is not None and not 0 < self.outscale < float("inf"):
            raise ValueError(f"outscale: expected a number above 0, got {self.outscale}.")
        for name, side in (("height", self.height), ("width", self.width)):
            if side is not None and not (isinstance(side, int) and side > 0):
                raise ValueError(f"{name}: expected a number of pixels above 0, got {side}.")
            if side is not None and self.outscale is not None:
                raise ValueError(f"{name}: expected it or outscale, got both. Remove one.")

    @property
    def pixel_aspect(self) -> Fraction | None:
        """That of the result: 1 if a side is given; None: that of the source."""
        return Fraction(1) if self.height or self.width else None

    def of_result(
        self, height: int, width: int, scale: float, *, pixel_aspect: Fraction = Fraction(1), step: int = 1
    ) -> tuple[int, int]:
        """Return the height and width of the result of a source with these sides.

        Args:
            scale: The scale of the network.
            pixel_aspect: Width / height of a pixel of the source.
            step: A side that follows from a given one is a multiple of it.
        """
        shape = width * pixel_aspect / height

        def rounded(side: Fraction, most: int | None) -> int:
            nearest = max(step, round(side / step) * step)
            return min(nearest, most or nearest)

        is_too_wide = self.height and self.width and self.height * shape > self.width
        if self.height and not is_too_wide:
            return self.height, rounded(self.height * shape, self.width)
        if self.width:
            return rounded(self.width / shape, self.height), self.width
        factor = self.outscale or scale
        return max(1, round(height * factor)), max(1, round(width * factor))

    def smaller_advice(self) -> str:
        """Return a sentence on how to get a smaller result."""
        if self.outscale is not None and self.outscale >= LOOKS_LIKE_A_HEIGHT:
            return f"--outscale is a factor; for a height of {self.outscale:g} pixels use --height {self.outscale:g}"
        return "Choose a smaller size with --outscale, --height or --width"
