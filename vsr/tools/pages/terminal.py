"""The comparison of several runs for a terminal."""

from collections.abc import Sequence
from dataclasses import replace

from vsr.config.effects import effect_of
from vsr.config.fields import Effect
from vsr.reports.results import lay_out
from vsr.runs.record import TRAINING
from vsr.tools.comparing.checks import caveats, ranked
from vsr.tools.comparing.runs import Run, definitions_of, different_options, metrics_of
from vsr.tools.comparing.same_training import NETWORK
from vsr.tools.tables.ablation import Variant, compare_variants, variants_of
from vsr.tools.tables.table_text import ablation_table, shown_columns
from vsr.utils.text import aligned, and_more

NONE = "-"
LINE_WIDTH = 120  # the options of all runs are printed side by side if they fit into this width
MOST_OPTIONS = 10  # more differing options would not fit on a screen
CHANGE_RESULTS: tuple[Effect, ...] = (*TRAINING, "measurement")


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
        columns.append([column.full_title, *(cell.text for cell in column.cells)])
    return [*lay_out(columns), *table.details, *map(str, ablation.doubts)]


def _progress(run: Run) -> str:
    if run.step is None:
        return NONE
    return f"{run.step}/{run.total}" if run.total else str(run.step)


def _options(runs: Sequence[Run], *, with_seed: bool) -> list[str]:
    """Return a line for each option that differs and affects the results. The network's options come first."""
    effects = [effect for effect in CHANGE_RESULTS if with_seed or effect != "seed"]
    differing = different_options(runs, effects)
    other_classes = [key.removesuffix("type") for key, _ in differing if key.endswith(".type")]
    rows = []
    for key, values in differing:
        options = next(run.options for run, value in zip(runs, values, strict=True) if value)
        is_stated_once = len(set(filter(None, values))) == 1
        comes_with_class = is_stated_once and key.startswith(tuple(other_classes)) and not key.endswith(".type")
        if effect_of(key, options) in effects and not comes_with_class:
            rows.append((key, values))
    if not rows:
        return ["options: no difference that changes results"]
    rows.sort(key=lambda row: (not row[0].startswith(NETWORK), not all(row[1])))

    shown = [(key, *(value or NONE for value in values)) for key, values in rows[:MOST_OPTIONS]]
    lines = aligned([("options that differ", *(run.name for run in runs)), *shown])
    if max(map(len, lines)) > LINE_WIDTH:
        lines = aligned([("options that differ", ""), *((key, _by_value(runs, values)) for key, *values in shown)])
        lines = [line if len(line) <= LINE_WIDTH else f"{line[: LINE_WIDTH - 3]}..." for line in lines]
    if len(rows) > MOST_OPTIONS:
        lines.append(f"and {len(rows) - MOST_OPTIONS} more; the page of `vsr compare` lists all")
    return lines


def _by_value(runs: Sequence[Run], values: Sequence[str]) -> str:
    """Return 'a, b: 64; c: 128'."""
    names: dict[str, list[str]] = {}
    for run, value in zip(runs, values, strict=True):
        names.setdefault(value, []).append(run.name)
    return "; ".join(f"{and_more(each, 2)}: {value}" for value, each in names.items())
