"""Result tables as in papers: one row per run, or per variant of an ablation, with its cost."""

import logging
import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from decimal import Decimal
from pathlib import Path
from typing import TYPE_CHECKING, Any

from vsr.config.reader import plain, read_as_written, read_file
from vsr.config.traits import top_level
from vsr.reports.measured import Cost, Measured
from vsr.reports.results import BESIDE
from vsr.tools.comparing.checks import caveats, own_test, sources, unranked_columns
from vsr.tools.comparing.comparable import of_task, telling_pairs
from vsr.tools.comparing.notes import Note, joined
from vsr.tools.comparing.runs import Run, definitions_of, higher_is_better, metrics_of
from vsr.tools.tables.ablation import (
    Ablation,
    Variant,
    compare_variants,
    had_equal_time,
    have_earlier_stage,
    variants_of,
    with_columns,
)
from vsr.tools.tables.caption import Caption, conditions, is_shifted, means, measured, origins, sentences, statistics
from vsr.tools.tables.columns import HOURS, MACS, PARAMETERS, SPEED, Choice, Column, Columns, choose_columns, clips_of
from vsr.tools.tables.table_text import Row, Table, ablation_table
from vsr.utils.text import and_more

if TYPE_CHECKING:
    import torch


log = logging.getLogger(__name__)

EXAMPLE = "EDVR: {source: 'Wang et al. 2019, table 1', REDS4: {psnr: 31.09, ssim: 0.88}}"
QUOTED_COSTS = {"params_m": PARAMETERS, "macs_g": MACS}


def make_table(
    runs: Sequence[Run],
    *,
    size: Sequence[int] | None = None,
    device: "torch.device | None" = None,
    variants: Sequence[Variant] | None = None,
    quoted: Path | None = None,
    left_out: Sequence[Note] = (),
    choice: Choice | None = None,
    methods: bool = False,
    transpose: bool = False,
) -> Table:
    """Make the table of several runs, with the unprocessed input if it was measured.

    Args:
        runs: Tests or training runs. For a training run the test of its weights is used, or else the newest validation.
        size: Height and width of the input for multiply-adds and time; None: the default of ``vsr info``.
        device: The device for measuring the time per frame; None: do not measure it.
        variants: The variants of these runs, the baseline first; empty: a row for each run. None: runs that differ only
            in their seed share a row.
        quoted: A file with rows from papers, see ``read_quoted``.
        left_out: A note for each run of a sweep that is not among ``runs``.
        choice: The columns; None: all costs, and each metric on each set.
        methods: The rows are different methods, not an ablation: their schedules may differ, and means are ranked.
        transpose: Give each method a column instead of a row.

    Raises:
        ValueError: No run has results, or a chosen column is unknown.
    """
    choice = choice or Choice()
    if variants is None:
        variants = variants_of(runs)
    compared = _of_variants(variants, methods=methods) if variants else _of_runs(runs, methods=methods)
    is_ablation = bool(variants) and not methods
    shown = compared.runs
    everything = metrics_of(shown)
    if not everything and variants:
        raise ValueError(f"{runs[0].root}: expected finished runs with results, found none. Let them finish first.")
    if not everything:
        raise ValueError(f"{runs[0].root}: expected measured sets (SET.csv), found none. Run `vsr test` first.")

    columns = choose_columns(choice, shown, everything, is_ablation=is_ablation)
    if SPEED in (*columns.before, *columns.after) and choice.names and device is None:
        raise ValueError("--columns time: expected --device, on which the time is measured, got none. Add it.")
    metrics = list(dict.fromkeys(column for sets in columns.sources.values() for column in sets))
    higher = {metric: higher_is_better(shown, metric) for _, metric in metrics}
    unranked = unranked_columns(shown, metrics)

    costs = _Costs(size, device, wanted={*columns.before, *columns.after})
    rows = _rows(compared, columns, costs, is_ablation=is_ablation)
    if quoted is not None:
        rows = [*_quoted_rows(quoted, shown, everything, columns), *rows]
    pairs = telling_pairs(shown) if unranked else []
    unprocessed = _input_row(shown, columns, other_tasks=[column for column in unranked if of_task(pairs, *column)])

    doubts = [*left_out, *caveats(shown, metrics, compare=not is_ablation), *compared.doubts, *map(Note, costs.remarks)]
    needed = [*measured(shown, metrics, higher), *means(shown, columns), *compared.method, *costs.printed()]
    unusual = sentences(list(conditions(shown)), compared.rows)
    if had_equal_time(shown):
        unusual.append("All runs had the same training time")
    needed += unusual
    if HOURS in costs.wanted and any(HOURS in row.costs for row in rows) and have_earlier_stage(shown):
        needed.append("The training time is that of the last stage")
    optional = sentences(list(origins(shown)), compared.rows)
    details = [*definitions_of(shown, higher), *costs.details(), *compared.details, *unusual]
    if unprocessed:
        rows.insert(0, unprocessed)
        details.append(f"{unprocessed.name}: {BESIDE[unprocessed.name]}")
        optional += details[-1:] if unprocessed.name == "copy" else []  # readers know the others
    return Table(
        rows=rows,
        columns=columns,
        higher=higher,
        caption=Caption(needed=needed, limits=sentences(doubts, compared.rows), optional=optional),
        details=details,
        doubts=list(dict.fromkeys(map(str, doubts))),
        unranked={column for column, sets in columns.sources.items() if any(each in unranked for each in sets)},
        has_other_lengths=any(doubt.kind == "other_length" for doubt in doubts),
        methods_in="columns" if transpose else None if choice == Choice() else "rows",
    )


@dataclass(frozen=True, kw_only=True)
class _Compared:
    """The runs of a table, and the texts about them.

    Args:
        runs: The runs or tests whose values are shown.
        rows: The runs of each row, by the row's name.
        ablations: The means over seeds: of all variants together, or of each method alone. Empty: a row for each run.
        method: Sentences for the caption.
        details: Lines for the author.
    """

    runs: Sequence[Run]
    rows: Mapping[str, Sequence[Run]]
    ablations: Sequence[Ablation] = ()
    method: Sequence[str] = ()
    details: Sequence[str] = ()
    doubts: Sequence[Note] = ()


def _of_runs(runs: Sequence[Run], *, methods: bool) -> _Compared:
    tested = [(own_test(run) or run) if run.training else run for run in runs]
    shown = [replace(run, validation={}, course={}, is_method=methods) for run in tested]
    steps = {run.root: part.step for run in shown if run.training for part in run.measured.values() if part.step}
    if steps:
        untested = [f"{root} (step {step})" for root, step in steps.items()]
        log.info("no test found; the table shows the newest validation of %s", and_more(untested, 3))
    doubts = [Note(f"{run.name}: no results") for run in shown if not run.measured]
    doubts += map(Note, sources([run for run in shown if is_shifted(run)]))
    return _Compared(runs=shown, rows={run.name: [run] for run in shown}, details=sources(shown), doubts=doubts)


def _of_variants(variants: Sequence[Variant], *, methods: bool) -> _Compared:
    if methods:
        variants = [replace(each, runs=[replace(run, is_method=True) for run in each.runs]) for each in variants]
    ablations = [compare_variants([variant]) for variant in variants] if methods else [compare_variants(variants)]
    counted = [variant for ablation in ablations for variant in ablation.variants]
    compared = _Compared(
        runs=[run for variant in counted for run in variant.runs],
        rows={variant.name: variant.runs for variant in counted},
        ablations=ablations,
        doubts=[doubt for ablation in ablations for doubt in ablation.doubts],
    )
    if methods:
        averaged = [variant for variant in counted if len(variant.runs) > 1]
        seeds = [Note("", f"values are means over {len(each.runs)} seeds", (each.name,)) for each in averaged]
        return replace(compared, method=sentences(seeds, compared.rows))
    (ablation,) = ablations
    return replace(compared, method=list(statistics(ablation)), details=[*ablation.method, *ablation.verdicts()])


@dataclass
class _Costs:
    """Collects the costs of all rows.

    Args:
        asked: The input size for all rows. If it is None, a prediction network uses its own size, and all other
            networks use the size of the first of them.
        wanted: The costs that the table shows.
        sizes: The names of the counted rows, by their input size.
    """

    asked: Sequence[int] | None
    device: "torch.device | None"
    wanted: Collection[str]
    usual: Sequence[int] | None = None
    sizes: dict[tuple[int, int], list[str]] = field(default_factory=dict)
    remarks: list[str] = field(default_factory=list)
    timed_on: str = ""  # the name of the device

    def of(self, run: Run, row: str) -> dict[str, float]:
        if run.restored_by or not any(cost in self.wanted for cost in (PARAMETERS, MACS, SPEED)):
            return {}
        own = own_size(run)
        size = self.asked or own or self.usual
        is_stored = run.cost and run.cost.size and tuple(size or run.cost.size) == run.cost.size
        cost, costs = (run.cost, {}) if is_stored and self.device is None else self._measured(run, size)
        if cost is None:
            return {}
        costs[PARAMETERS] = cost.parameters / 1e6
        if cost.macs is not None and cost.size is not None:
            costs[MACS] = cost.macs / 1e9
            self.sizes.setdefault(cost.size, []).append(row)
            if own is None:
                self.usual = cost.size
        return costs

    def _measured(self, run: Run, size: Sequence[int] | None) -> tuple[Cost | None, dict[str, float]]:
        """Return the cost of the network, and the column of its time if that is asked for."""
        from vsr.tools.tables.row_costs import code_of_row, row_cost, seconds_per_frame
        from vsr.utils.devices import device_name

        with code_of_row(run):
            found = row_cost(run, size)
            if found.remark:
                self.remarks.append(found.remark)
            if self.device is None or found.cost is None or found.option is None:
                return found.cost, {}
            try:
                seconds = seconds_per_frame(found.option, found.cost.size, self.device)
            except (ValueError, RuntimeError) as error:  # such as too little memory
                log.warning("%s: could not measure the time: %s", run.root, error)
                return found.cost, {}
        self.timed_on = device_name(self.device)
        return found.cost, {SPEED: 1000 * seconds}

    def details(self) -> list[str]:
        """Return the lines for the author."""
        if not self.sizes:
            return []
        per_frame = f"per frame, input {'; '.join(self._inputs())}"
        if not self.timed_on:
            return [f"MACs: {per_frame}"]
        import torch

        return [
            f"MACs and time: {per_frame}",
            f"Time: median, batch 1, float32, {self.timed_on}, PyTorch {torch.__version__}",
        ]

    def printed(self) -> list[str]:
        """Return the sentences for a paper."""
        timed = [f"time ({self.timed_on}, batch 1, float32)"] if self.timed_on and SPEED in self.wanted else []
        subject = joined(["MACs"] * (MACS in self.wanted) + timed)
        if not self.sizes or not subject:
            return []
        sizes = joined(self._inputs("\N{MULTIPLICATION SIGN}"))
        return [f"{subject[0].upper()}{subject[1:]} per frame, for an input of {sizes}"]

    def _inputs(self, times: str = "x") -> list[str]:
        """Return each input size, with its rows if there are several."""
        inputs = [f"{height}{times}{width}" for height, width in self.sizes]
        if len(inputs) == 1:
            return inputs
        return [f"{text} for {and_more(names)}" for text, names in zip(inputs, self.sizes.values(), strict=True)]


def own_size(run: Run) -> tuple[int, int] | None:
    """Return the height and width that a prediction network was trained or tested for; None for other networks."""
    if "Prediction" not in str(run.options.get("model_type")):
        return None
    for section in top_level(run.options).child("datasets").children():
        height, width = (section.child(side).value for side in "HW")
        if type(height) is int and type(width) is int and min(height, width) > 0:
            return height, width
    return None


def _rows(compared: _Compared, columns: Columns, costs: _Costs, *, is_ablation: bool) -> list[Row]:
    rows = []
    for run in () if compared.ablations else compared.runs:
        hours = {} if (known := run.training_hours) is None else {HOURS: known}
        rows.append(Row(name=run.name, costs=costs.of(run, run.name) | hours, values=columns.of_run(run)))
    for ablation in compared.ablations:
        for variant, row in zip(ablation.variants, ablation_table(with_columns(ablation, columns)).rows, strict=True):
            of_network = costs.of(variant.runs[0], row.name) if variant.runs else {}
            rows.append(replace(row, costs={**of_network, **row.costs}, seeds=row.seeds if is_ablation else None))
    return rows


def _quoted_rows(path: Path, runs: Sequence[Run], measured: Sequence[Column], columns: Columns) -> list[Row]:
    """Return the rows of ``--quote``, which may have values that these columns do not show."""
    of_clips = [(clip.name, metric) for set_name, metric in measured for clip in clips_of(runs, set_name)]
    rows = []
    for row in read_quoted(path, [*measured, *of_clips]):
        places = dict(row.places)
        for mean, parts in columns.means.items():  # a mean gets no more decimal places than its parts
            places[mean] = min(row.places.get(part, 0) for part in parts)
        rows.append(replace(row, values=columns.values(row.values, {}), places=places))
    return rows


def _input_row(runs: Sequence[Run], columns: Columns, other_tasks: Collection[Column]) -> Row | None:
    """Return the values of the unprocessed input, from the first run that has each; None if no run measured it.

    Args:
        other_tasks: The sets and metrics in which the runs differ so that even the input's score differs.
    """
    parts = [(name, part) for run in runs for name, part in run.measured.items() if part.baseline]
    if not parts:
        return None
    beside = parts[0][1].beside
    firsts: dict[Column, Measured] = {}
    for name, part in parts:
        for metric in part.baseline if part.beside == beside else ():
            firsts.setdefault((name, metric), part)
    totals = {column: part.baseline[column[1]] for column, part in firsts.items()}
    values = columns.values(totals, {name: part.baseline_records for (name, _), part in firsts.items()})
    shown = [column for column, sets in columns.sources.items() if not any(each in other_tasks for each in sets)]
    return Row(name=beside, values={column: values[column] for column in shown if column in values})


def read_quoted(path: Path, columns: Sequence[Column]) -> list[Row]:
    """Read a YAML file with an entry for each method: its ``source``, its costs, and its values by set and metric.

    Args:
        columns: The measured sets and clips, such as 'REDS4/000', with their metrics. Any other value is an error, as
            it is likely to be misspelled.

    Raises:
        ValueError, FileNotFoundError: The file has another form, or does not exist.
    """
    rows = []
    entries = plain(read_file(path))
    written = read_as_written(path)
    for name, entry in entries.items():
        where = f"{path}: {name}"
        if not isinstance(entry, Mapping) or not entry.get("source"):
            raise ValueError(f"{where}: expected a source and values, got {entry!r}. For example: {EXAMPLE}")
        texts = written.get(name, {})
        costs = {
            column: _number(entry[key], texts.get(key), f"{where}.{key}")
            for key, column in QUOTED_COSTS.items()
            if key in entry
        }
        sets = {key: value for key, value in entry.items() if key != "source" and key not in QUOTED_COSTS}
        values = _quoted_values(sets, texts, columns, where)
        places: dict[Column | str, int] = {cost: _places(number) for cost, number in costs.items()}
        places |= {column: _places(number) for column, number in values.items()}
        rows.append(
            Row(
                name=str(name),
                costs={cost: float(number) for cost, number in costs.items()},
                values={column: float(number) for column, number in values.items()},
                source=str(entry["source"]),
                places=places,
            )
        )
    return rows


def _quoted_values(
    sets: Mapping[str, Any], texts: Mapping[str, Any], columns: Sequence[Column], where: str
) -> dict[Column, Decimal]:
    by_spelling = {(set_name.lower(), metric.lower()): (set_name, metric) for set_name, metric in columns}
    values = {}
    for set_name, metrics in sets.items():
        if not isinstance(metrics, Mapping):
            expected = f"source, {', '.join(QUOTED_COSTS)} or a set with its metrics"
            raise ValueError(f"{where}: expected {expected}, got {set_name}: {metrics!r}. For example: {EXAMPLE}")
        for metric, value in metrics.items():
            column = by_spelling.get((str(set_name).lower(), str(metric).lower()))
            if column is None:
                known = and_more([".".join(each) for each in columns], 12)
                raise ValueError(f"{where}: expected one of {known}, got {set_name}.{metric}. Rename or remove it.")
            values[column] = _number(value, texts.get(set_name, {}).get(metric), f"{where}.{set_name}.{metric}")
    return values


def _number(value: Any, text: str | None, where: str) -> Decimal:
    """Return a number with the digits of its ``text`` in the file. ``text`` is None for a value from a YAML merge."""
    if type(value) not in (int, float) or not math.isfinite(value):
        raise ValueError(f"{where}: expected a number, got {value!r}.")
    return Decimal(text if text and type(value) is float else str(value))


def _places(number: Decimal) -> int:
    return len(f"{number:f}".partition(".")[2])
