"""Result tables as in papers: one row per run, with its cost, in LaTeX, Markdown or CSV."""

import csv
import io
import logging
import math
from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, Literal

import torch
from torch.utils.benchmark import Timer

from vsr.config import load_options
from vsr.inference.complexity import complexity, usual_size
from vsr.registry import NETWORKS
from vsr.reports.checks import caveats, differences, own_test, sources
from vsr.reports.markup import latex, markdown
from vsr.reports.results import BESIDE, decimals_of
from vsr.reports.runs import Run, definitions_of, higher_is_better, metrics_of
from vsr.utils.csv_names import to_cell
from vsr.utils.devices import device_name
from vsr.weights.load import build_network, for_inference

log = logging.getLogger(__name__)

Format = Literal["latex", "markdown", "csv"]
PARAMETERS, MACS, SPEED = "Params (M)", "MACs (G)", "Time (ms)"
SECONDS = 1.0  # for timing a network


@dataclass(frozen=True, kw_only=True)
class Row:
    """A row of the table: costs by column, and the total of each set and metric."""

    name: str
    costs: Mapping[str, float] = field(default_factory=dict)
    values: Mapping[tuple[str, str], float] = field(default_factory=dict)


@dataclass(frozen=True, kw_only=True)
class Table:
    """Rows, the columns in use, a caption that explains the numbers, and the columns that do not compare."""

    rows: Sequence[Row]
    costs: Sequence[str]
    metrics: Sequence[tuple[str, str]]
    higher: Mapping[str, bool]
    caption: Sequence[str]
    unranked: Collection[tuple[str, str]] = ()

    def text(self, kind: Format) -> str:
        """Return the table in one of three formats."""
        return {"latex": _latex, "markdown": _markdown, "csv": _csv}[kind](self)


def make_table(runs: Sequence[Run], *, size: Sequence[int] | None = None, device: torch.device | None = None) -> Table:
    """Make the table of several runs, with the unprocessed input if it was measured.

    Args:
        runs: Tests or training runs. For a training run the test of its weights is used, or else the newest validation.
        size: Height and width of the input for multiply-adds and time; None: the default of ``vsr info``.
        device: For measuring the time per frame; None: do not measure it.

    Raises:
        ValueError: No run has results.
    """
    tests = [replace(tested(run), validation={}, course={}) for run in runs]
    metrics = metrics_of(tests)
    if not metrics:
        raise ValueError(f"{runs[0].root}: expected measured sets (SET.csv), found none. Run `vsr test` first.")
    unranked, doubts = [pair for pair in metrics if differences(tests, *pair)], caveats(tests, metrics)
    doubts += [f"{run.name}: no results" for run in tests if not run.measured]
    for line in doubts:  # CSV has no caption
        log.warning("%s", line)
    rows, inputs, beside = [], "", ""
    for run in tests:
        costs, inputs, size = _costs(run, size, device, inputs)
        values = {(name, metric): part.totals[metric] for name, part in run.measured.items() for metric in part.totals}
        rows.append(Row(name=run.name, costs=costs, values=values))
    for part in (part for run in tests for part in run.measured.values() if part.baseline):
        beside = beside or part.beside
    if beside:
        baseline = {
            (name, metric): value
            for run in reversed(tests) for name, part in run.measured.items() if part.beside == beside
            for metric, value in part.baseline.items() if (name, metric) not in unranked
        }  # fmt: skip
        rows.insert(0, Row(name=beside, values=baseline))
    columns = [column for column in (PARAMETERS, MACS, SPEED) if any(column in row.costs for row in rows)]
    caption = definitions_of(tests, (metric for _, metric in metrics))
    caption += [f"{beside}: {BESIDE[beside]}"] if beside else []
    caption += [f"MACs{' and time' if SPEED in columns else ''}: per frame, input {inputs}"] if inputs else []
    if SPEED in columns and device is not None:
        caption.append(f"Time: median, batch 1, float32, {device_name(device)}, PyTorch {torch.__version__}")
    caption += [*sources(tests), *doubts]
    higher = {metric: higher_is_better(tests, metric) for _, metric in metrics}
    return Table(rows=rows, costs=columns, metrics=metrics, higher=higher, caption=caption, unranked=unranked)


def tested(run: Run) -> Run:
    """Return the test of a training run if there is one, else the run itself."""
    if not run.training:
        return run
    if test := own_test(run):
        return test
    step = next((part.step for part in run.measured.values()), None)
    if step is not None:
        log.warning("%s: no test found; the table shows its validation at step %d", run.root, step)
    return run


def _costs(
    run: Run, size: Sequence[int] | None, device: torch.device | None, inputs: str
) -> tuple[dict[str, float], str, Sequence[int] | None]:
    """Return parameters, multiply-adds and time per frame, the input's description, and its size for the next run."""
    try:
        option = load_options(run.root / "options.yml").network_g.as_option()
        with torch.device("meta"):
            size = size or usual_size(NETWORKS.build(option))
        cost = complexity(option, size)
        costs = {PARAMETERS: cost.parameters / 1e6, MACS: cost.macs / cost.frames / 1e9}
        if device is not None:
            costs[SPEED] = 1000 * _seconds(option, cost.inputs, device) / cost.frames
    except (ValueError, OSError, ImportError, RuntimeError) as error:
        log.warning("%s: could not count parameters and multiply-adds: %s", run.root, error)
        return {}, inputs, size
    return costs, inputs or "x".join(map(str, size)), size


def _seconds(option: Mapping[str, Any], shapes: Sequence[Sequence[int]], device: torch.device) -> float:
    """Return the median time of a forward pass on random input."""
    network = for_inference(build_network(option).to(device))
    inputs = [torch.rand(tuple(shape), device=device) for shape in shapes]
    with torch.inference_mode():
        timer = Timer("network(*inputs)", globals={"network": network, "inputs": inputs})
        timer.timeit(1)
        return float(timer.blocked_autorange(min_run_time=SECONDS).median)


def _cells(table: Table, best: str, second: str) -> list[list[str]]:
    """Return the values of each row as text; ``best`` and ``second`` format the two best of a column."""
    columns = []
    for cost in table.costs:
        places = 2 if cost == PARAMETERS else 1
        columns.append([f"{row.costs[cost]:.{places}f}" if cost in row.costs else "-" for row in table.rows])
    for pair in table.metrics:
        known = [row.values[pair] for row in table.rows if pair in row.values]
        places = 4 if decimals_of(known) == 4 else 2
        texts = [f"{row.values[pair]:.{places}f}" if pair in row.values else "-" for row in table.rows]
        shown = {float(text) for text in texts if text != "-"}
        order = sorted(filter(math.isfinite, shown), reverse=table.higher[pair[1]])
        marks = dict(zip(order, (best, second), strict=False)) if len(order) > 1 and pair not in table.unranked else {}
        columns.append([marks.get(float(t), "{}").format(t) if t != "-" else t for t in texts])
    return [list(line) for line in zip(*columns, strict=True)]


def _latex(table: Table) -> str:
    sets = list(dict.fromkeys(name for name, _ in table.metrics))
    spans, rules, column = [], [], 2 + len(table.costs)
    for name in sets:
        width = sum(other == name for other, _ in table.metrics)
        spans.append(rf"\multicolumn{{{width}}}{{c}}{{{latex(name)}}}")
        rules.append(rf"\cmidrule(lr){{{column}-{column + width - 1}}}")
        column += width
    blank = " & " * (1 + len(table.costs))
    names = ["Method", *map(latex, table.costs), *(latex(_title(metric)) for _, metric in table.metrics)]
    lines = [
        r"% \usepackage{booktabs}", r"\begin{table}", r"  \centering",
        rf"  \caption{{{latex('. '.join(table.caption))}.}}",
        rf"  \begin{{tabular}}{{l{'r' * (len(table.costs) + len(table.metrics))}}}", r"    \toprule",
        rf"    {blank}{' & '.join(spans)} \\", f"    {' '.join(rules)}",
        rf"    {' & '.join(names)} \\", r"    \midrule",
    ]  # fmt: skip
    for row, cells in zip(table.rows, _cells(table, r"\textbf{{{}}}", r"\underline{{{}}}"), strict=True):
        lines.append(rf"    {' & '.join([latex(row.name), *cells])} \\")
    return "\n".join([*lines, r"    \bottomrule", r"  \end{tabular}", r"\end{table}"])


def _markdown(table: Table) -> str:
    head = ["method", *table.costs, *(f"{name} {_title(metric)}" for name, metric in table.metrics)]
    lines = [[markdown(cell) for cell in head], ["---", *["---:"] * (len(head) - 1)]]
    for row, cells in zip(table.rows, _cells(table, "**{}**", "{}"), strict=True):
        lines.append([markdown(row.name), *cells])
    caption = [f"{markdown(text)}.  " for text in table.caption]
    return "\n".join([*(f"| {' | '.join(line)} |" for line in lines), "", *caption])


def _csv(table: Table) -> str:
    """Return the table as CSV, with all digits and without the caption."""
    file = io.StringIO()
    writer = csv.writer(file, lineterminator="\n")
    writer.writerow(["method", *table.costs, *(to_cell(f"{name} {metric}") for name, metric in table.metrics)])
    for row in table.rows:
        costs = [row.costs.get(cost, "") for cost in table.costs]
        writer.writerow([to_cell(row.name), *costs, *(row.values.get(pair, "") for pair in table.metrics)])
    return file.getvalue().rstrip("\n")


def _title(metric: str) -> str:
    """Return a metric's name in the spelling of papers."""
    return metric.upper() if metric.lower() in ("psnr", "ssim", "lpips", "dists", "niqe", "fid") else metric
