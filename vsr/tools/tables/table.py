"""Result tables as in papers: one row per run, or per variant of an ablation, with its cost."""

import logging
from collections.abc import Collection, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.config.traits import top_level
from vsr.reports.measured import Cost
from vsr.reports.results import BESIDE
from vsr.tools.comparing.checks import caveats, differences, own_test, sources
from vsr.tools.comparing.comparable import of_task, telling_pairs
from vsr.tools.comparing.notes import Note, joined
from vsr.tools.comparing.runs import Run, definitions_of, higher_is_better, metrics_of
from vsr.tools.tables.ablation import Ablation, Column, compare_variants, had_equal_time, have_earlier_stage
from vsr.tools.tables.caption import measured, mixed_precision, origins, sentences, statistics
from vsr.tools.tables.quoted import read_quoted
from vsr.tools.tables.table_text import MACS, PARAMETERS, SPEED, Row, Table, ablation_table
from vsr.tools.tables.variants import Variant, variants_of
from vsr.utils.text import and_more

if TYPE_CHECKING:  # a table of stored results needs no PyTorch
    import torch

log = logging.getLogger(__name__)


def make_table(
    runs: Sequence[Run],
    *,
    size: Sequence[int] | None = None,
    device: "torch.device | None" = None,
    variants: Sequence[Variant] | None = None,
    quoted: Path | None = None,
    left_out: Sequence[Note] = (),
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

    Raises:
        ValueError: No run has results.
    """
    if variants is None:
        variants = variants_of(runs)
    costs = _Costs(size, device)
    if variants:
        ablation = compare_variants(variants)
        shown = [run for variant in ablation.variants for run in variant.runs]
        rows = _variant_rows(ablation, costs)
        runs_of_rows = {variant.name: variant.runs for variant in ablation.variants}
        notes = [*ablation.method, *ablation.verdicts()]
        method = list(statistics(ablation))
        doubts = list(ablation.doubts)
    else:
        shown = [replace(tested(run), validation={}, course={}) for run in runs]
        rows = [_run_row(run, costs) for run in shown]
        runs_of_rows = {run.name: [run] for run in shown}
        notes = sources(shown)
        if had_equal_time(shown):
            notes.append("The runs had the same time, not the same steps")
        method = ["Each value is from a single run"]
        doubts = [Note(f"{run.name}: no results") for run in shown if not run.measured]

    in_half = [Note("", f"training used {half}", (run.name,)) for run in shown if (half := mixed_precision(run))]
    notes += sentences(in_half, runs_of_rows)

    metrics = _by_set(metrics_of(shown))
    if not metrics and variants:
        raise ValueError(f"{runs[0].root}: expected finished runs with results, found none. Let them finish first.")
    if not metrics:
        raise ValueError(f"{runs[0].root}: expected measured sets (SET.csv), found none. Run `vsr test` first.")
    unranked = [column for column in metrics if differences(shown, *column)]
    doubts = [*left_out, *caveats(shown, metrics, compare=not variants), *doubts, *map(Note, costs.remarks)]
    for doubt in doubts:  # CSV has no caption. The table withholds what they put in doubt
        log.info("%s", doubt)

    higher = {metric: higher_is_better(shown, metric) for _, metric in metrics}
    caption = definitions_of(shown, higher)
    printed = [*measured(shown, metrics, higher), *method, *sentences([*origins(shown), *doubts], runs_of_rows)]
    if had_equal_time(shown):
        printed.append("All runs had the same training time")
    if quoted is not None:
        from_papers = read_quoted(quoted, metrics)
        rows = [*from_papers, *rows]
        notes += [f"{row.name}: quoted from {row.source}, not measured here" for row in from_papers]
        printed += [f"The values of {row.name} are quoted from {row.source}" for row in from_papers]
    other_tasks = [column for column in unranked if of_task(telling_pairs(shown), *column)]
    if unprocessed := _input_row(shown, other_tasks):
        rows.insert(0, unprocessed)
        caption.append(f"{unprocessed.name}: {BESIDE[unprocessed.name]}")
        printed.append(f"The reference \u201c{unprocessed.name}\u201d is {BESIDE[unprocessed.name]}")
    printed += costs.printed()
    if any(row.hours for row in rows) and have_earlier_stage(shown):
        printed.append("The training time is that of the last stage")
    return Table(
        rows=rows,
        costs=[column for column in (PARAMETERS, MACS, SPEED) if any(column in row.costs for row in rows)],
        metrics=metrics,
        higher=higher,
        caption=[*caption, *costs.caption(), *notes, *map(str, doubts)],
        paper_caption=printed,
        unranked=unranked,
    )


def tested(run: Run) -> Run:
    """Return the test of a training run if there is one, else the run itself."""
    if not run.training:
        return run
    if test := own_test(run):
        return test
    step = next((part.step for part in run.measured.values()), None)
    if step is not None:
        log.info("%s: no test found; the table shows its validation at step %d", run.root, step)
    return run


@dataclass
class _Costs:
    """Collects the costs of all rows.

    Args:
        asked: The input size for all rows; None: a prediction network has its own, and the others that of the first.
        sizes: The names of the counted rows, by their input size.
    """

    asked: Sequence[int] | None
    device: "torch.device | None"
    usual: Sequence[int] | None = None
    sizes: dict[tuple[int, int], list[str]] = field(default_factory=dict)
    remarks: list[str] = field(default_factory=list)
    timed_on: str = ""  # the name of the device

    def of(self, run: Run, row: str) -> dict[str, float]:
        if run.restored_by:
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
        """Return the cost of the network as it is built now, and the column of its time if that is asked for."""
        from vsr.tools.tables.row_costs import row_cost, seconds_per_frame
        from vsr.utils.devices import device_name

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

    def caption(self) -> list[str]:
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
        if not self.sizes:
            return []
        sizes = joined(self._inputs("\N{MULTIPLICATION SIGN}"))
        found = [f"Multiply-accumulate operations (MACs) are per frame, at an input size of {sizes}"]
        if self.timed_on:
            found.append(f"Time is the median per frame on {self.timed_on}, at batch size 1 in float32")
        return found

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


def _run_row(run: Run, costs: _Costs) -> Row:
    values = {(name, metric): total for name, part in run.measured.items() for metric, total in part.totals.items()}
    return Row(name=run.name, costs=costs.of(run, run.name), values=values, hours=run.training_hours)


def _variant_rows(ablation: Ablation, costs: _Costs) -> list[Row]:
    rows = []
    for variant, row in zip(ablation.variants, ablation_table(ablation).rows, strict=True):
        rows.append(replace(row, costs=costs.of(variant.runs[0], row.name)) if variant.runs else row)
    return rows


def _input_row(runs: Sequence[Run], unranked: Collection[Column]) -> Row | None:
    """Return the values of the unprocessed input, from the first run that has each; None if no run measured it."""
    parts = [(name, part) for run in runs for name, part in run.measured.items() if part.baseline]
    if not parts:
        return None
    beside = parts[0][1].beside
    values: dict[Column, float] = {}
    for name, part in parts:
        for metric, value in part.baseline.items():
            if part.beside == beside and (name, metric) not in unranked:
                values.setdefault((name, metric), value)
    return Row(name=beside, values=values)


def _by_set(columns: Sequence[Column]) -> list[Column]:
    """Put the columns of each set side by side, as they share a heading."""
    sets = [set_name for set_name, _ in columns]
    return sorted(columns, key=lambda column: sets.index(column[0]))
