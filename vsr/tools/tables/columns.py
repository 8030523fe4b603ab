"""Choose the columns of a table: costs, and the metrics on sets, on their clips, and as a mean of these."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from statistics import fmean

from vsr.reports.results import metric_names
from vsr.tools.comparing.notes import joined, metric_title
from vsr.tools.comparing.runs import Run
from vsr.utils.records import Record, by_clip, totals
from vsr.utils.text import and_more, natural_key

log = logging.getLogger(__name__)

Column = tuple[str, str]  # the names of a place, such as a set, and of a metric
PARAMETERS = "Params (M)"
MACS = "MACs (G)"
SPEED = "Time (ms)"
HOURS = "Training (h)"
COSTS = {"params": PARAMETERS, "macs": MACS, "time": SPEED, "training": HOURS}  # by their name in --columns
MEAN = "Mean"


@dataclass(frozen=True, kw_only=True)
class Choice:
    """The flags ``--columns``, ``--per-clip`` and ``--mean``."""

    names: Sequence[str] = ()
    per_clip: bool = False
    mean: bool = False


@dataclass(frozen=True)
class Place:
    """Where a metric is measured: on a set, on one of its clips, or as the mean of other places."""

    set_name: str = ""
    clip: str = ""
    mean_of: tuple["Place", ...] = ()

    @property
    def name(self) -> str:
        """'REDS4', 'REDS4/000', or 'mean of Set5 and Set14'."""
        if self.mean_of:
            return f"mean of {joined([place.name for place in self.mean_of])}"
        return f"{self.set_name}/{self.clip}" if self.clip else self.set_name

    @property
    def sets(self) -> list[str]:
        """The names of the sets that its values come from."""
        return [place.set_name for place in self.mean_of or [self]]


@dataclass(frozen=True)
class ResultColumn:
    """A column with one metric, or with several as in '30.53/0.8699'. Neighbours share their ``heading``."""

    place: Place
    metrics: tuple[str, ...]
    heading: str
    title: str

    @property
    def columns(self) -> list[Column]:
        """The key of each number of a cell."""
        return [(self.place.name, metric) for metric in self.metrics]


@dataclass(frozen=True)
class Columns:
    """The results, and the costs that stand before and after them."""

    results: Sequence[ResultColumn]
    before: Sequence[str] = (PARAMETERS, MACS, SPEED)
    after: Sequence[str] = (HOURS,)

    @property
    def sources(self) -> dict[Column, list[Column]]:
        """For each number of a row, the sets and the metric that it comes from."""
        return {
            (result.place.name, metric): [(set_name, metric) for set_name in result.place.sets]
            for result in self.results
            for metric in result.metrics
        }

    @property
    def means(self) -> dict[Column, list[Column]]:
        """Map each column that is a mean over places to the columns that it averages."""
        return {
            (result.place.name, metric): [(place.name, metric) for place in result.place.mean_of]
            for result in self.results
            for metric in result.metrics
            if result.place.mean_of
        }

    def values(self, known: Mapping[Column, float], records: Mapping[str, Sequence[Record]]) -> dict[Column, float]:
        """Return the ``known`` values of a row, with those of the clips and the means that these columns show.

        Args:
            records: The values of each frame, by set.
        """
        values = dict(known)
        places = [place for result in self.results for place in result.place.mean_of or [result.place]]
        for set_name in {place.set_name for place in places if place.clip}:
            for clip, frames in by_clip(record for record in records.get(set_name, ()) if record.clip).items():
                name = Place(set_name, clip).name
                values |= {(name, metric): value for metric, value in totals(frames, metric_names(frames)).items()}
        for mean, parts in self.means.items():
            if all(part in values for part in parts):
                values[mean] = fmean(values[part] for part in parts)
        return values

    def of_run(self, run: Run) -> dict[Column, float]:
        """Return the newest values of a run for these columns."""
        measured = {column for sets in self.sources.values() for column in sets}
        known = {column: part.totals[column[1]] for column in measured if (part := run.latest(*column))}
        return self.values(known, {name: part.records for name, part in run.measured.items()})


def usual_columns(measured: Sequence[Column]) -> Columns:
    """Return a column for each set and metric; those of a set stand side by side."""
    sets = list(dict.fromkeys(set_name for set_name, _ in measured))
    by_set = sorted(measured, key=lambda column: sets.index(column[0]))
    return Columns([ResultColumn(Place(name), (metric,), name, metric_title(metric)) for name, metric in by_set])


def clips_of(runs: Sequence[Run], set_name: str) -> list[Place]:
    """Return the clips of a set that any run was measured on; a set of single images has none."""
    records = (record for run in runs if set_name in run.measured for record in run.measured[set_name].records)
    return [Place(set_name, clip) for clip in sorted({record.clip for record in records} - {""}, key=natural_key)]


def choose_columns(choice: Choice, runs: Sequence[Run], measured: Sequence[Column], *, is_ablation: bool) -> Columns:
    """Return the columns that the user asks for.

    Args:
        measured: Each set and metric of the runs.
        is_ablation: Each value is shown with its confidence interval, so each metric needs its own cell.

    Raises:
        ValueError: A name is unknown, or the chosen metrics were not measured on the chosen sets.
    """
    if choice == Choice():
        return usual_columns(measured)
    sets = [Place(name) for name in dict.fromkeys(set_name for set_name, _ in measured)]
    metrics = list(dict.fromkeys(metric for _, metric in measured))
    clips = {place: clips_of(runs, place.set_name) for place in sets}
    named = _read_names(choice.names, metrics, [*sets, *(clip for place in sets for clip in clips[place])])

    places = named.places or sets
    cells = named.cells or [(metric,) for metric in metrics]
    if choice.per_clip and not named.cells and not is_ablation:
        cells = _psnr_with_ssim(metrics)
    if is_ablation and any(len(cell) > 1 for cell in cells):
        log.info("--columns: each metric of an ablation has its own column and interval; --methods joins their means")
        cells = [(metric,) for cell in cells for metric in cell]

    mean = [Place(mean_of=tuple(places))] if choice.mean and len(places) > 1 else []
    if choice.per_clip:
        places = [each for place in places for each in (*clips.get(place, ()), place)]
    has_clips = any(place.clip for place in places)
    if choice.per_clip and not has_clips:
        log.info("ignored: --per-clip, as these sets have no clips")
    if choice.mean and not mean and not has_clips:
        log.info("ignored: --mean, as the table has only one set")

    arranged = _arranged(list(dict.fromkeys([*places, *mean])), cells)
    results = [
        result
        for result in arranged
        if all((set_name, metric) in measured for set_name in result.place.sets for metric in result.metrics)
    ]
    if not results:
        known = ", ".join(f"{metric} on {set_name}" for set_name, metric in measured)
        raise ValueError(f"--columns: expected some of {known}, got {' '.join(choice.names)}. Choose others.")
    return Columns(results, named.before, named.after) if choice.names else Columns(results)


@dataclass(frozen=True)
class _Named:
    """The words of ``--columns``, by their kind."""

    before: list[str]
    after: list[str]
    places: list[Place]
    cells: list[tuple[str, ...]]


def _read_names(names: Sequence[str], metrics: Sequence[str], places: Sequence[Place]) -> _Named:
    """Sort the words into metrics, places and costs, ignoring case. A clip may be named without its set."""
    by_spelling = {metric.lower(): metric for metric in metrics}
    named = _Named([], [], [], [])
    for word in dict.fromkeys(name.lower() for name in names):
        parts = [word] if word in by_spelling else word.split("/")
        if all(part in by_spelling for part in parts):
            named.cells.append(tuple(by_spelling[part] for part in parts))
        elif found := [place for place in places if word in (place.name.lower(), place.clip.lower() or None)]:
            named.places.extend(place for place in found if place not in named.places)
        elif word in COSTS:
            (named.after if named.cells or named.places else named.before).append(COSTS[word])
        else:
            raise ValueError(
                f"--columns: expected a metric ({', '.join(metrics)}), metrics joined by a slash, a set or a clip "
                f"({and_more([place.name for place in places], 8)}), or a cost ({', '.join(COSTS)}), got {word}."
            )
    return named


def _psnr_with_ssim(metrics: Sequence[str]) -> list[tuple[str, ...]]:
    """Return the cells of the usual table by clip: psnr shares one with ssim, and psnr_y with ssim_y."""
    partners = {metric: metric.replace("psnr", "ssim") for metric in metrics if "psnr" in metric}
    partners = {metric: partner for metric, partner in partners.items() if partner in metrics}
    firsts = [metric for metric in metrics if metric not in partners.values()]
    return [(metric, partners[metric]) if metric in partners else (metric,) for metric in firsts]


def _arranged(places: Sequence[Place], cells: Sequence[tuple[str, ...]]) -> list[ResultColumn]:
    """Return a column for each place and cell, in the order and under the headings that papers use."""
    titles = {cell: "/".join(map(metric_title, cell)) for cell in cells}
    with_clips = {place.set_name for place in places if place.clip}
    if with_clips:  # a set spans its clips and their mean
        results = []
        for set_name in dict.fromkeys(place.set_name for place in places):
            heading = set_name or "All"
            for cell in cells:
                for place in (place for place in places if place.set_name == set_name):
                    if set_name in with_clips or place.mean_of:
                        above = heading if len(cells) == 1 else f"{heading} {titles[cell]}"
                        results.append(ResultColumn(place, cell, above, place.clip or MEAN))
                    else:
                        results.append(ResultColumn(place, cell, heading, titles[cell]))
        return results
    if any(len(cell) > 1 for cell in cells):  # 'PSNR/SSIM' spans the sets
        return [ResultColumn(place, cell, titles[cell], place.set_name or MEAN) for cell in cells for place in places]
    return [ResultColumn(place, cell, place.set_name or MEAN, titles[cell]) for place in places for cell in cells]
