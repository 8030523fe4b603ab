"""The comparison of several runs for a terminal."""

from collections.abc import Sequence
from dataclasses import replace

from vsr.reports.results import lay_out
from vsr.tools.comparing.checks import caveats, ranked
from vsr.tools.comparing.runs import Run, definitions_of, different_options, metrics_of
from vsr.tools.tables.ablation import compare_variants
from vsr.tools.tables.table_text import ablation_table, shown_columns
from vsr.tools.tables.variants import Variant, variants_of
from vsr.utils.text import aligned

NONE = "-"
LINE_WIDTH = 120  # up to which the options of all runs stand side by side


def compare_text(runs: Sequence[Run]) -> str:
    """Return the best value of each metric with its step, the metrics' definitions, and the options that differ.

    For runs with several seeds it ends with the comparison of their variants, and no run is marked as the best.
    """
    variants = variants_of(runs)
    metrics = metrics_of(runs)
    columns = [["run", *(run.name for run in runs)], ["step", *(_progress(run) for run in runs)]]
    for name, metric in metrics:
        found, best, places = ranked(runs, name, metric)
        if variants:
            best = None
        values = [f"{own[0]:.{places}f}{'*' if own[0] == best else ' '}" if own else f"{NONE} " for own in found]
        columns.append([f"{metric} ", *values])
        columns.append([name, *("" if own is None or own[1] is None else f"at {own[1]}" for own in found)])
    starred = len(runs) > 1 and any(cell.endswith("*") for column in columns[2::2] for cell in column)
    lines = [*lay_out(columns), *(["*: the best"] if starred else [])]
    lines += definitions_of(runs, (metric for _, metric in metrics))
    lines += map(str, caveats(runs, metrics, compare=not variants))
    if len(runs) > 1:
        # The seeds of a variant have the same options.
        firsts = [replace(variant.runs[0], name=variant.name) for variant in variants]
        lines += ["", *_options(firsts or runs, with_seed=not variants)]
    if variants:
        lines += ["", *_variants(variants)]
    return "\n".join(lines)


def _variants(variants: Sequence[Variant]) -> list[str]:
    ablation = compare_variants(variants)
    table = ablation_table(ablation)
    columns = [["variant", *(row.name for row in table.rows)]]
    for column in shown_columns(table):
        columns.append([f"{column.set_name} {column.title}".strip(), *(cell.text for cell in column.cells)])
    return [*lay_out(columns), *table.caption, *map(str, ablation.doubts)]


def _progress(run: Run) -> str:
    return NONE if run.step is None else f"{run.step}/{run.total}" if run.total else str(run.step)


def _options(runs: Sequence[Run], *, with_seed: bool) -> list[str]:
    rows = [(key, values) for key, values in different_options(runs) if with_seed or key != "manual_seed"]
    if not rows:
        return ["options: no difference"]
    cells = [(key, *(value or NONE for value in values)) for key, values in rows]
    table = aligned([("options that differ", *(run.name for run in runs)), *cells])
    if max(map(len, table)) <= LINE_WIDTH:
        return table
    lines = []
    for key, values in rows:
        lines.append(key)
        table = aligned([(run.name, value or NONE) for run, value in zip(runs, values, strict=True)])
        lines += [f"  {line}" for line in table]
    return ["options that differ", *lines]
