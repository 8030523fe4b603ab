"""Render the HTML pages in ``templates/``, with their line charts and their pictures under a slider.

Every value is escaped, so names from users cannot inject HTML. In the browser, ``chart.js`` draws a ``Chart``.
``slider.js`` moves a slider over a ``stage`` of stacked ``layer`` elements. The layer ``input`` is on its left.
"""

import base64
import dataclasses
import functools
import hashlib
import math
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import TYPE_CHECKING, Any, NamedTuple

from vsr.media.images import Frame
from vsr.media.photo_files import Photo, encode_photo
from vsr.utils.files import atomic_write

if TYPE_CHECKING:
    import jinja2


FOLDER = Path(__file__).parent

MOST_POINTS = 1000  # per line; longer lines are thinned by averaging neighbouring points
MOST_CLIPS = 48  # the borders of more clips would hide the lines

LARGEST_PNG = 1_000_000  # pixels; larger images are embedded as JPEG, a fifth of the size


def render(template: str, /, **values: object) -> bytes:
    """Return a page in UTF-8."""
    return b"".join(_pieces(template, values))


def write_html(path: Path, template: str, /, **values: object) -> None:
    """Write a page atomically. Values may be generators, so that not all pictures are in memory at once."""
    with atomic_write(path) as file:
        file.writelines(_pieces(template, values))


def _pieces(template: str, values: dict[str, object]) -> Iterator[bytes]:
    for piece in _environment().get_template(template).generate(values):
        yield piece.encode(errors="replace")  # the name of a file may be in another encoding


@functools.cache
def _environment() -> "jinja2.Environment":
    import jinja2  # slow to import

    environment = jinja2.Environment(
        loader=jinja2.FileSystemLoader(FOLDER / "templates"),
        autoescape=True,
        undefined=jinja2.StrictUndefined,
        trim_blocks=True,
        lstrip_blocks=True,
        keep_trailing_newline=True,
    )
    environment.policies["json.dumps_kwargs"] = {"separators": (",", ":")}
    environment.globals["assets"] = _assets
    environment.filters["base64"] = _base64
    environment.filters["sha256"] = lambda text: _base64(hashlib.sha256(text.encode()).digest())
    return environment


def _assets(*names: str) -> str:
    """Return scripts or style sheets of this package as one text."""
    return "".join((FOLDER / name).read_text(encoding="utf-8") for name in names)


def _base64(data: bytes) -> str:
    return base64.b64encode(data).decode()


class Band(NamedTuple):
    """The lower and the upper edge of an area around a line, at the same x."""

    low: Sequence[float | None]
    high: Sequence[float | None]


@dataclass(frozen=True)
class Line:
    """One curve of a chart.

    Args:
        x: The x values, in ascending order.
        y: The values. None or a value that is not finite interrupts the line.
        colour: Number of a colour; lines may share one.
        run: On the page of ``vsr compare``, the number of the run whose checkbox and time axis apply to the line.
        seeds: If the line is a mean, the numbers of its runs. Its time axis is the mean of theirs.
    """

    name: str
    x: Sequence[float]
    y: Sequence[float | None]
    colour: int = 0
    dashed: bool = False
    run: int | None = None
    band: Band | None = None
    seeds: Sequence[int] = ()

    def with_fewer_points(self) -> "Line":
        """Return the line and its band with at most MOST_POINTS, see ``thinned``."""
        x, y = thinned(self.x, self.y)
        band = Band(*(thinned(self.x, edge)[1] for edge in self.band)) if self.band else None
        return dataclasses.replace(self, x=x, y=y, band=band)


class Level(NamedTuple):
    """A named horizontal line, such as the PSNR of bicubic enlargement."""

    name: str
    value: float


class ClipStart(NamedTuple):
    name: str
    frame: int


@dataclass(frozen=True)
class Chart:
    """Lines over a common axis.

    Args:
        unit: What x counts, in the singular.
        noisy: The page offers smoothing and a logarithmic scale.
        labels: The names of x = 0, 1, 2 ..., such as the keys of frames.
        clips: The clip boundaries. They are marked and labelled, and the lines are interrupted at them.
    """

    title: str
    lines: Sequence[Line]
    unit: str = "step"
    level: Level | None = None
    noisy: bool = False
    labels: Sequence[str] = ()
    clips: Sequence[ClipStart] = ()

    @property
    def has_values(self) -> bool:
        """Whether any value is finite; pages skip other charts."""
        return any(y is not None and math.isfinite(y) for line in self.lines for y in line.y)

    def data(self) -> dict[str, Any]:
        """Return the chart as ``chart.js`` reads it."""
        return {**vars(self), "lines": list(map(_data_of, self.lines))}


def clip_starts(clips: Sequence[str]) -> list[ClipStart]:
    """Return where clips begin, given the clip of each frame; nothing for a single clip, or for very many."""
    starts = [ClipStart(clip, i) for i, clip in enumerate(clips) if i == 0 or clip != clips[i - 1]]
    return starts if 1 < len(starts) <= MOST_CLIPS else []


def thinned(xs: Sequence[float], ys: Sequence[float | None]) -> tuple[list[float], list[float | None]]:
    """Reduce a line to at most MOST_POINTS by averaging groups of points. Each mean lies at its group's last x."""
    size = max(math.ceil(len(xs) / MOST_POINTS), 1)
    parts = [slice(start, start + size) for start in range(0, len(xs), size)]
    means = []
    for part in parts:
        known = [y for y in ys[part] if y is not None and math.isfinite(y)]
        means.append(_shown(math.fsum(known) / len(known)) if known else None)
    return [xs[part][-1] for part in parts], means


def with_fewer_points(chart: Chart) -> Chart:
    """Return the chart with ``thinned`` lines and a note in its title. A chart with short lines is returned as is."""
    size = math.ceil(max(len(line.x) for line in chart.lines) / MOST_POINTS)
    if size <= 1:
        return chart
    lines = [line.with_fewer_points() for line in chart.lines]
    return dataclasses.replace(chart, title=f"{chart.title} (means of {size})", lines=lines, labels=())


def _data_of(line: Line) -> dict[str, Any]:
    band = [list(map(_shown, edge)) for edge in line.band or ()]
    return {**vars(line), "x": list(line.x), "y": list(map(_shown, line.y)), "band": band}


def _shown(value: float | None) -> float | None:
    """Round a value to the digits that a curve can show; JSON has no NaN and no infinity."""
    return float(f"{value:.6g}") if value is not None and math.isfinite(value) else None


class Layer(NamedTuple):
    """One of the stacked pictures under a slider.

    Args:
        kind: 'input' is left of the slider, and 'restored' is right of it. The reader can switch the right side to
            'truth'.
        name: Label on the page.
        image: RGB; all layers of a figure have the same size.
        icc_profile: Colour profile; None: sRGB.
    """

    kind: str
    name: str
    image: Frame
    icc_profile: bytes | None = None

    @property
    def format(self) -> str:
        return "png" if self.image.shape[0] * self.image.shape[1] < LARGEST_PNG else "jpeg"

    def encoded(self) -> bytes:
        """Return the picture as a file of its format; JPEG has no chroma subsampling."""
        return encode_photo(f"layer.{self.format}", Photo(self.image, self.icc_profile))


class Figure(NamedTuple):
    """Pictures under a slider, with a caption: a label in bold, a name, and a text in grey."""

    name: str
    text: str
    layers: Sequence[Layer]
    label: str = ""

    @property
    def shown_width(self) -> int:
        """The width on the page: small pictures are enlarged by integer factors."""
        height, width = self.layers[0].image.shape[:2]
        return width * max(1, min(1280 // width, 800 // height))
