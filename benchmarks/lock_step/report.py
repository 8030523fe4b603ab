"""Compare two traces, and write the table and the picture."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from matplotlib.axes import Axes
from matplotlib.figure import Figure

from benchmarks.lock_step.recipes import CHOICES, RECIPES
from benchmarks.lock_step.trace import Trace, largest_difference

GOAL = 1e-8  # the largest difference of any weight in float64
PSNR_GOAL = 1e-4  # dB; BasicSR sums its metrics in float32
ROUNDING = 1e-17  # where the picture draws a difference of 0
COLUMNS = 5  # recipes in a row of the picture


@dataclass(frozen=True, kw_only=True)
class Comparison:
    """A run of vsr beside one of the authors' program.

    Args:
        key: Of the recipe.
        adopted: The choices of vsr that the authors' program has taken.
        weights: The largest difference of any weight, by step.
        ema: The same for the last moving average; None if the recipe has none.
        moved: The largest change of a weight in the authors' run.
        psnr: The difference in the last validation; None if the authors' program reports no PSNR.
    """

    key: str
    adopted: Sequence[str]
    our_losses: Sequence[float]
    their_summary: Mapping[str, Any]
    weights: Mapping[int, float]
    ema: float | None
    moved: float
    psnr: float | None

    @classmethod
    def of(cls, key: str, adopted: Sequence[str], ours: Trace, theirs: Trace) -> "Comparison":
        last = len(theirs.losses)
        return cls(
            key=key,
            adopted=adopted,
            our_losses=ours.losses,
            their_summary=theirs.summary(),
            weights={step: largest_difference(ours.weights[step], theirs.weights[step]) for step in ours.weights},
            ema=largest_difference(ours.ema, theirs.ema) if ours.ema or theirs.ema else None,
            moved=largest_difference(theirs.weights[0], theirs.weights[last]),
            psnr=None if theirs.psnr is None else abs(ours.psnr - theirs.psnr),
        )

    @property
    def title(self) -> str:
        return RECIPES[self.key].title

    @property
    def their_losses(self) -> Sequence[float]:
        return self.their_summary["losses"]

    @property
    def is_unexplained(self) -> bool:
        """Whether the weights or the PSNR differ although nothing is known that would make them."""
        recipe = RECIPES[self.key]
        if recipe.float32 or len(self.adopted) < len(recipe.choices):
            return False
        have_equal_weights = all(difference <= GOAL for difference in (*self.weights.values(), self.ema or 0))
        return not (have_equal_weights and (self.psnr or 0) <= PSNR_GOAL)

    def row(self) -> str:
        pairs = zip(self.our_losses, self.their_losses, strict=True)
        loss = max(abs(ours / theirs - 1) for ours, theirs in pairs)
        differences = (loss, max(self.weights.values()), self.ema, self.psnr)
        numbers = ["-" if value is None else f"{value:.0e}" for value in differences]
        cells = [self.title, ", ".join(self.adopted) or "-", *numbers, f"{self.moved:.2g}"]
        return f"| {' | '.join(cells)} |"


def table(comparisons: Sequence[Comparison], commits: Mapping[str, str]) -> str:
    """Return the largest differences in Markdown, with the authors' commits and the meaning of the choices."""
    adopted = {choice for each in comparisons for choice in each.adopted}
    lines = [
        f"The authors' programs: {', '.join(f'{name} {commit}' for name, commit in commits.items())}.",
        "",
        "| recipe | the authors' program takes vsr's | loss, relative | weights | EMA | PSNR, dB | weights moved by |",
        "|---|---|---:|---:|---:|---:|---:|",
        *(each.row() for each in comparisons),
        "",
        *(f"- **{choice}:** in vsr, {meaning}." for choice, meaning in CHOICES.items() if choice in adopted),
    ]
    return "\n".join(lines).rstrip() + "\n"


def draw(comparisons: Sequence[Comparison], path: Path) -> None:
    """Draw both sides' losses of each recipe, and below them how far the weights are apart."""
    groups: dict[str, list[Comparison]] = {}  # a recipe with its variants
    for each in comparisons:
        groups.setdefault(RECIPES[each.key].ours, []).append(each)
    columns = min(COLUMNS, len(groups))
    rows = math.ceil(len(groups) / columns)
    figure = Figure(figsize=(3.4 * columns, 5.2 * rows), layout="constrained")
    grid = figure.add_gridspec(2 * rows, columns)
    for index, group in enumerate(groups.values()):
        row, column = divmod(index, columns)
        above = figure.add_subplot(grid[2 * row, column])
        below = figure.add_subplot(grid[2 * row + 1, column], sharex=above)
        _draw_losses(above, group[0])
        _draw_differences(below, group)
        if column == 0:
            above.set_ylabel("loss")
            below.set_ylabel("largest difference of a weight")
    figure.savefig(path, dpi=80)


def _draw_losses(axes: Axes, comparison: Comparison) -> None:
    steps = range(1, len(comparison.our_losses) + 1)
    label = ", with ".join(["authors", *comparison.adopted])
    axes.plot(steps, comparison.their_losses, color="0.75", linewidth=3.5, label=label)
    axes.plot(steps, comparison.our_losses, color="C0", linewidth=1, label="vsr")
    axes.set_title(comparison.title)
    axes.legend(fontsize=8)


def _draw_differences(axes: Axes, group: Sequence[Comparison]) -> None:
    for each in group:
        variant = each.title.removeprefix(group[0].title).removeprefix(", ")
        label = variant or ", ".join(each.adopted) or "as published"
        differences = [max(value, ROUNDING) for value in each.weights.values()]
        axes.semilogy(list(each.weights), differences, label=label)
    axes.axhline(GOAL, color="0.5", linestyle=":", linewidth=1)
    axes.set(ylim=(ROUNDING / 2, 1e4), yticks=[1e-16, 1e-12, 1e-8, 1e-4, 1], xlabel="step")
    axes.legend(fontsize=8, loc="upper center", ncols=2, columnspacing=0.8, handlelength=1.2, frameon=False)
