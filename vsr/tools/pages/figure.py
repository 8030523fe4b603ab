"""The figure of a paper: one frame with a box, and the enlarged crop of each method with its PSNR.

Below each crop, the figure can show its error against the ground truth, and its temporal profile. The profile stacks
the middle row of the box from successive frames, so flicker appears as horizontal stripes.
"""

import logging
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

import cv2
import numpy as np
from matplotlib import rc_context
from matplotlib.axes import Axes
from matplotlib.cm import ScalarMappable
from matplotlib.colors import Normalize
from matplotlib.figure import Figure
from matplotlib.patches import Rectangle

from vsr.data.augment import Region
from vsr.media.images import Frame
from vsr.reports.results import decimals_of
from vsr.tools.comparing.checks import differences
from vsr.tools.comparing.comparable import of_measurement, telling_pairs
from vsr.tools.comparing.runs import Run, frames_of, metrics_of, worst_frames
from vsr.tools.pages.originals import originals
from vsr.tools.pages.pictures import saved_picture, shown_picture
from vsr.tools.prepare.contact_sheet import largest_square
from vsr.utils.files import atomic_write
from vsr.utils.own_files import record_own
from vsr.utils.records import Record
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

WIDTH = 7.0  # inches: the two columns of a page
GAP = 0.04  # inches between pictures
LABEL = 0.30  # inches below a picture, for two lines
FONT_SIZE = 7.5
MOST_IN_ONE_ROW = 3  # more crops than this are set in two rows
MOST_STACKS_IN_ONE_ROW = 7  # the same limit if the crops have error maps or profiles below them
MARGIN = 0.14  # inches on the right, for the names of those rows
PROFILE_FRAMES = 100  # at most, around the shown frame
PROFILE_HEIGHT = 0.6  # relative to the height of a crop
ERROR_COLOURS = "inferno"
ERROR_PERCENTILE = 99.5  # this percentile of the errors gets the brightest colour, so outliers do not darken the maps
INPUT = "input"
TRUTH = "ground truth"

CREATOR = "vsr compare"  # in the metadata of both files; only such files are replaced
METADATA = {"png": {"Software": CREATOR}, "pdf": {"Creator": CREATOR, "CreationDate": None}}
DPI = 300
# Publishers refuse Type 3 fonts. A $ in a name stays text, whatever the user's matplotlibrc says.
STYLE = {"pdf.fonttype": 42, "text.parse_math": False, "text.usetex": False, "axes.formatter.use_mathtext": False}


@dataclass(frozen=True)
class Panel:
    """What the figure shows of a method.

    Args:
        picture: The whole frame (h, w, 3).
        value: The metric of the frame, as text.
        source: The run that has restored it, INPUT or TRUTH.
        error: The mean absolute error of the channels within the box (h, w), in levels of 8 bits.
        profile: The middle line of the box in successive frames (t, w, 3).
    """

    name: str
    picture: Frame
    value: str = ""
    source: Run | str = TRUTH
    error: np.ndarray | None = None
    profile: Frame | None = None


def write_figure(
    path: Path,
    runs: Sequence[Run],
    *,
    frame: str | None = None,
    box: Sequence[int] | None = None,
    error_map: bool = False,
    temporal_profile: bool = False,
) -> list[Path]:
    """Write the figure as PNG and PDF, and return both files.

    Args:
        path: The path of either file.
        frame: 'KEY' or 'SET/KEY'; None: the frame of the first set with the median value.
        box: Left, top, width and height of the enlarged region, in pixels of the output; None: the most detailed one.

    Raises:
        ValueError: The frame or the box does not exist, a run has not saved the frame, or another file is in the way;
            the error map has no ground truth, or the frame for the profile is not part of a clip.
    """
    figure_files(path)  # refuses before the frames are read
    set_name, key = _choose_frame(runs, frame)
    panels = _panels(runs, set_name, key)
    whole = panels[-1].picture  # the ground truth, if there is one
    region = _checked_box(box, whole) if box else _most_detailed(whole)
    log.info("figure: --frame %s/%s --box %d %d %d %d; values are those of the whole frame",
             set_name, key, region.left, region.top, region.width, region.height)  # fmt: skip
    if error_map:
        panels = _with_errors(panels, region)
    if temporal_profile:
        panels = _with_profiles(panels, runs, set_name, _frames_around(runs, set_name, key), region)
    return save_figure(path, lambda: _draw(Panel(key, whole, set_name), panels, region))


def _choose_frame(runs: Sequence[Run], frame: str | None) -> tuple[str, str]:
    """Return the name of a set and the key of a frame in it."""
    sets = list(dict.fromkeys(name for run in runs for name in run.measured))
    frames = [(name, key) for name in sets for key in frames_of(runs, name)]
    if not frames:
        raise ValueError(f"{runs[0].root}: expected measured frames, found none. Run `vsr test` first.")
    if frame is None:
        ordered = worst_frames(runs, sets[0], _metric(runs, sets[0]))
        return (sets[0], ordered[len(ordered) // 2]) if ordered else frames[0]
    found = [(name, key) for name, key in frames if frame in (key, f"{name}/{key}")]
    if len(found) != 1:
        known = and_more(["/".join(each) for each in found or frames], 5)
        raise ValueError(f"--frame: expected one of {known}, got {frame}.")
    return found[0]


def _metric(runs: Sequence[Run], set_name: str) -> str:
    """Return the name of the PSNR on a set, or else of its first metric."""
    metrics = [metric for name, metric in metrics_of(runs) if name == set_name]
    with_psnr = [metric for metric in metrics if "psnr" in metric.lower()]
    return next(iter(with_psnr or metrics), "")


def _panels(runs: Sequence[Run], set_name: str, key: str) -> list[Panel]:
    """Return the enlarged input, each run's frame, and the ground truth, as far as the data set is available."""
    metric = _metric(runs, set_name)
    if found := differences(runs, set_name, metric):
        log.info("%s on %s: not comparable, the runs differ in %s", metric, set_name, ", ".join(found))
    if of_measurement(telling_pairs(runs), set_name, metric):  # a figure has no caption for a caveat
        log.info("figure: has no values, as they were measured in different ways")
        metric = ""
    panels = [_restored(run, set_name, key, metric) for run in runs]
    height, width = panels[0].picture.shape[:2]
    for panel in panels:
        if panel.picture.shape[:2] != (height, width):
            got = f"{panel.picture.shape[1]}x{panel.picture.shape[0]}"
            raise ValueError(f"{panel.name}: expected {key} in {width}x{height} as {runs[0].name} has it, got {got}.")

    pictures = originals(runs, set_name, [key], (height, width), _in_colour)
    if INPUT in pictures:
        part = max((run.measured[set_name] for run in runs), key=lambda part: len(part.baseline_records))
        name = "bicubic" if part.beside == "bicubic" else "input"
        panels.insert(0, Panel(name, pictures[INPUT][key], _value(part.baseline_records, key, metric), INPUT))
    if TRUTH in pictures:
        panels.append(Panel("GT", pictures[TRUTH][key]))
    return panels


def _in_colour(picture: Frame) -> Frame:
    return picture if picture.shape[2] == 3 else picture.repeat(3, axis=2)


def _restored(run: Run, set_name: str, key: str, metric: str) -> Panel:
    picture = _saved_frames(run, set_name)(key)
    return Panel(run.name, picture, _value(run.measured[set_name].records, key, metric), run)


def _saved_frames(run: Run, set_name: str) -> Callable[[str], Frame]:
    """Return a function that reads, by their keys, the saved frames that belong to the run's newest values."""
    part = run.measured.get(set_name)
    folders = run.pictures(set_name)
    folder = (folders.get(None) or folders.get(part.step)) if part else None
    suffix = run.option("val.suffix")

    def read(key: str) -> Frame:
        file = saved_picture(folder, suffix, key) if folder else None
        if file is None:
            raise ValueError(
                f"{run.root}: expected the saved frame {key} of {set_name}, found none. Name the folder of its test, "
                "which `vsr test --set val.save_img=true` writes."
            )
        return _in_colour(shown_picture(run, file))

    return read


def _with_errors(panels: Sequence[Panel], box: Region) -> list[Panel]:
    *methods, truth = panels
    if truth.source != TRUTH:
        raise ValueError("--error-map: expected the ground truth, found none. Run this where the set is at hand.")
    target = _crop(truth.picture, box).astype(np.float32)
    return [*(replace(each, error=np.abs(_crop(each.picture, box) - target).mean(axis=2)) for each in methods), truth]


def _frames_around(runs: Sequence[Run], set_name: str, key: str) -> list[str]:
    """Return up to PROFILE_FRAMES successive frames of the clip of this frame."""
    clip_of = {record.key: record.clip for run in runs for record in run.measured[set_name].records}
    clip = clip_of.get(key)
    keys = [each for each in frames_of(runs, set_name) if clip and clip_of.get(each) == clip]
    if len(keys) < 2:
        raise ValueError(
            f"--temporal-profile: expected a frame of a clip with several measured frames, got {set_name}/{key}. "
            "Choose another with --frame, or remove the flag."
        )
    first = max(0, min(keys.index(key) - PROFILE_FRAMES // 2, len(keys) - PROFILE_FRAMES))
    return keys[first : first + PROFILE_FRAMES]


def _with_profiles(
    panels: Sequence[Panel], runs: Sequence[Run], set_name: str, keys: Sequence[str], box: Region
) -> list[Panel]:
    def line_of(picture: Frame) -> Frame:
        return _in_colour(_crop(picture, box))[box.height // 2].copy()  # a view would keep the whole frame

    log.info("figure: the profile shows line %d of %s to %s", box.top + box.height // 2, keys[0], keys[-1])
    height, width = panels[0].picture.shape[:2]
    has_originals = any(isinstance(panel.source, str) for panel in panels)
    of_originals = originals(runs, set_name, keys, (height, width), line_of) if has_originals else {}
    found = []
    for panel in panels:
        if isinstance(panel.source, str):
            lines = list(of_originals.get(panel.source, {}).values())
        else:
            lines = list(map(line_of, map(_saved_frames(panel.source, set_name), keys)))
        found.append(replace(panel, profile=np.stack(lines) if lines else None))
    return found


def _crop(picture: Frame, box: Region) -> Frame:
    return picture[box.top : box.bottom, box.left : box.right]


def _value(records: Sequence[Record], key: str, metric: str) -> str:
    value = next((record.metrics.get(metric) for record in records if record.key == key), None)
    if value is None:
        return ""
    if "psnr" in metric.lower():
        return f"{value:.2f} dB"
    return f"{metric} {value:.{decimals_of([value])}f}"


def _most_detailed(picture: Frame) -> Region:
    """Return the square of a quarter of the short side in which the picture has the most fine detail."""
    detail = np.abs(cv2.Laplacian(picture.mean(axis=2), cv2.CV_64F))
    return largest_square(detail, max(1, min(detail.shape) // 4))


def _checked_box(box: Sequence[int], picture: Frame) -> Region:
    left, top, width, height = box
    region = Region(top, left, height, width)
    whole = Region(0, 0, *picture.shape[:2])
    if min(width, height) < 1 or not whole.contains(region):
        raise ValueError(
            f"--box: expected LEFT TOP WIDTH HEIGHT within the frame of {whole.width}x{whole.height}, "
            f"got {left} {top} {width} {height}."
        )
    return region


class _Sheet:
    """A figure on which pictures are placed in inches, from its top left corner."""

    def __init__(self, height: float) -> None:
        self.figure = Figure((WIDTH, height))
        self._height = height

    def axes(self, left: float, top: float, width: float, height: float) -> Axes:
        bottom = self._height - top - height
        return self.figure.add_axes((left / WIDTH, bottom / self._height, width / WIDTH, height / self._height))

    def picture(self, pixels: np.ndarray, left: float, top: float, width: float, height: float) -> Axes:
        axes = self.axes(left, top, width, height)
        axes.imshow(pixels, interpolation="none", aspect="auto")  # the PDF embeds the pixels unchanged
        axes.set_axis_off()
        return axes

    def label(self, panel: Panel, left: float, top: float, width: float) -> None:
        """Write a name and a value below a picture, small enough for its width."""
        place = ((left + width / 2) / WIDTH, 1 - (top + GAP) / self._height)
        label = self.figure.text(*place, f"{panel.name}\n{panel.value}", ha="center", va="top", size=FONT_SIZE)
        text_width = label.get_window_extent().width / self.figure.dpi
        label.set_fontsize(FONT_SIZE * min(1.0, width / text_width))

    def row_name(self, text: str, top: float, height: float) -> None:
        place = (1 - MARGIN / 2 / WIDTH, 1 - (top + height / 2) / self._height)
        self.figure.text(*place, text, ha="center", va="center", rotation=-90, size=FONT_SIZE - 1)

    def colour_bar(self, colours: ScalarMappable, left: float, top: float, width: float, height: float) -> None:
        axes = self.axes(left + 0.2 * width, top + 0.1 * height, 0.15 * width, 0.8 * height)
        self.figure.colorbar(colours, cax=axes, ticks=[0, colours.get_clim()[1]])
        axes.tick_params(labelsize=FONT_SIZE - 1, length=2)


def _draw(whole: Panel, panels: Sequence[Panel], box: Region) -> Figure:
    """Draw the frame on the left, as high as the rows of crops on its right. All lengths are in inches."""
    errors = [panel.error for panel in panels if panel.error is not None]
    has_profiles = any(panel.profile is not None for panel in panels)
    tiles = [1.0] + [1.0] * bool(errors) + [PROFILE_HEIGHT] * has_profiles  # of one method, in heights of a crop
    is_stacked = len(tiles) > 1
    rows = 1 if len(panels) <= (MOST_STACKS_IN_ONE_ROW if is_stacked else MOST_IN_ONE_ROW) else 2
    columns = math.ceil(len(panels) / rows)
    frame_aspect = whole.picture.shape[1] / whole.picture.shape[0]
    crop_aspect = box.width / box.height
    # The frame is as high as the tiles and the space between them; with the crops and the gaps it fills WIDTH.
    between = (rows - 1) * LABEL + rows * (len(tiles) - 1) * GAP
    room = WIDTH - MARGIN * is_stacked - columns * GAP - frame_aspect * between
    crop_height = room / (rows * sum(tiles) * frame_aspect + columns * crop_aspect)
    crop_width = crop_height * crop_aspect
    profile_height = crop_height * PROFILE_HEIGHT
    stack_height = sum(tiles) * crop_height + (len(tiles) - 1) * GAP
    frame_height = rows * stack_height + (rows - 1) * LABEL
    frame_width = frame_height * frame_aspect

    sheet = _Sheet(frame_height + LABEL)
    _mark_box(sheet.picture(whole.picture, 0, 0, frame_width, frame_height), box, with_line=has_profiles)
    sheet.label(whole, 0, frame_height, frame_width)
    largest = max(1, math.ceil(np.percentile(errors, ERROR_PERCENTILE))) if errors else 1
    colours = ScalarMappable(Normalize(0, largest), ERROR_COLOURS)  # one scale for all methods
    for number, panel in enumerate(panels):
        row, column = divmod(number, columns)
        left = frame_width + GAP + column * (crop_width + GAP)
        top = row * (stack_height + LABEL)
        error_top = top + crop_height + GAP
        profile_top = top + stack_height - profile_height
        sheet.picture(_crop(panel.picture, box), left, top, crop_width, crop_height)
        if panel.error is not None:
            sheet.picture(colours.to_rgba(panel.error, bytes=True), left, error_top, crop_width, crop_height)
        elif errors:  # the ground truth has no error
            sheet.colour_bar(colours, left, error_top, crop_width, crop_height)
        if panel.profile is not None:
            sheet.picture(panel.profile, left, profile_top, crop_width, profile_height)
        sheet.label(panel, left, top + stack_height, crop_width)
        if column == 0 and errors:
            sheet.row_name("error", error_top, crop_height)
        if column == 0 and has_profiles:
            sheet.row_name("time \N{RIGHTWARDS ARROW}", profile_top, profile_height)
    return sheet.figure


def _mark_box(axes: Axes, box: Region, *, with_line: bool) -> None:
    """Draw the box on the frame, and the row of pixels that the temporal profile shows."""
    left, top = box.left - 0.5, box.top - 0.5  # whole numbers are the centres of pixels
    axes.add_patch(Rectangle((left, top), box.width, box.height, fill=False, edgecolor="red", linewidth=1))
    if with_line:
        middle = box.top + box.height // 2
        axes.plot([left, left + box.width], [middle, middle], color="yellow", linewidth=0.8, scalex=False, scaley=False)


def figure_files(path: Path) -> dict[str, Path]:
    """Return the PNG and the PDF by their format, given the path of either.

    Raises:
        ValueError: Another file is in the way.
    """
    stem = path.with_suffix("") if path.suffix.lower() in (".png", ".pdf") else path
    files = {kind: stem.with_name(f"{stem.name}.{kind}") for kind in METADATA}
    for file in files.values():
        if file.exists() and not (file.is_file() and CREATOR.encode() in file.read_bytes()):
            raise ValueError(f"{file}: expected a new file or an earlier figure, got something else. Name another one.")
    return files


def save_figure(path: Path, draw: Callable[[], Figure]) -> list[Path]:
    """Write the figure that ``draw`` returns to the files of ``figure_files``, and return these."""
    files = figure_files(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    with rc_context(STYLE):  # type: ignore[arg-type]
        figure = draw()
        for kind, file in files.items():
            with atomic_write(file) as out:
                figure.savefig(out, format=kind, dpi=DPI, metadata=METADATA[kind])
    record_own(files["png"])
    return list(files.values())
