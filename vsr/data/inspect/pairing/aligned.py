"""The results of ``vsr data align``: what became of each frame, and how each shot was fitted."""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

from vsr.data.augment import Region

# The results of a frame, as pairs.csv names them.
KEPT = "kept"
UNMATCHED = "not found in GT"
DIFFERS = "differs"
BLENDED = "blended"
SHORT = "too few in a row"
SURPLUS = "beyond --most"

REJECTED_FOLDER = "rejected"


class Row(NamedTuple):
    """A line of pairs.csv.

    Attributes:
        clip: The clip of the output if the frame is kept, else that of LQ.
        lq, gt: The names of the frames; gt is '' if none was found.
        difference: The largest local difference, in levels of 255; None if the frames were not compared.
    """

    clip: str
    lq: str
    gt: str
    difference: float | None
    result: str

    def to_json(self) -> list[Any]:
        return [self.clip, self.lq, self.gt, "" if self.difference is None else self.difference, self.result]

    @classmethod
    def from_json(cls, stored: Sequence[Any]) -> "Row":
        clip, lq, gt, difference, result = stored
        return cls(clip, lq, gt, None if difference == "" else difference, result)


class Example(NamedTuple):
    """A pair for the report: the files FOLDER/lq/NAME.png and FOLDER/gt/NAME.png in the output."""

    folder: str  # '' or REJECTED_FOLDER
    name: str
    row: Row


@dataclass(frozen=True)
class Fit:
    """The transformation that aligned GT with LQ.

    Attributes:
        scale: GT size / LQ size of the written pairs.
        zoom: Pixels of the original GT per LQ pixel, in width and height.
        region: The part of LQ that was written.
        colour_change: The mean change of the colours, in levels.
        is_photo: The frame was aligned by itself, with perspective.
        had_logo: The region excludes a logo or another overlay that only LQ or only GT shows in most frames.
    """

    scale: int
    zoom: tuple[float, float]
    region: Region
    colour_change: float
    is_photo: bool
    had_logo: bool = False


@dataclass(frozen=True)
class AlignedShot:
    """Some frames of LQ, with their fit if they were found in GT. ``to_json`` gives the form in OUT/.work."""

    rows: Sequence[Row]
    fit: Fit | None = None
    examples: Sequence[Example] = ()

    def to_json(self) -> dict[str, Any]:
        stored: dict[str, Any] = {"frames": [row.to_json() for row in self.rows]}
        if self.fit is not None:
            stored["examples"] = [[folder, name, row.to_json()] for folder, name, row in self.examples]
            stored["scale"] = self.fit.scale
            stored["zoom"] = self.fit.zoom
            stored["region"] = self.fit.region
            stored["colour"] = self.fit.colour_change
            stored["photo"] = self.fit.is_photo
            if self.fit.had_logo:
                stored["logo"] = True
        return stored

    @classmethod
    def from_json(cls, stored: Mapping[str, Any]) -> "AlignedShot":
        rows = [Row.from_json(row) for row in stored["frames"]]
        if "scale" not in stored:
            return cls(rows)
        fit = Fit(
            scale=stored["scale"],
            zoom=tuple(stored["zoom"]),
            region=Region(*stored["region"]),
            colour_change=stored["colour"],
            is_photo=stored["photo"],
            had_logo=stored.get("logo", False),
        )
        examples = [Example(folder, name, Row.from_json(row)) for folder, name, row in stored["examples"]]
        return cls(rows, fit, examples)
