"""``Results``: the outcome of a validation or test on one set, from which all reports are written."""

import math
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from functools import cached_property
from typing import TYPE_CHECKING

from vsr.reports.results import (
    Row,
    decimals_of,
    format_alone,
    format_others,
    format_table,
    set_row,
)
from vsr.runs.origin import Origin
from vsr.utils.records import Record, totals

if TYPE_CHECKING:  # tables need no NumPy
    import numpy as np


@dataclass(frozen=True, kw_only=True)
class Example:
    """The pictures of one frame: uint8 (h, w, 3) RGB, all of one size."""

    label: str  # reason for showing it: 'best', 'median', 'worst'
    key: str
    metrics: Mapping[str, float]
    before: "np.ndarray"  # the input, enlarged to the size of the output
    after: "np.ndarray"
    target: "np.ndarray | None" = None

    def __post_init__(self) -> None:
        images = {"after": self.after, "before": self.before, "target": self.target}
        for name, image in images.items():
            if image is not None and (image.dtype != "uint8" or image.ndim != 3 or image.shape[2] != 3):
                raise ValueError(f"{name}: expected a uint8 image (h, w, 3), got {image.dtype} {image.shape}.")
            if image is not None and image.shape != self.after.shape:
                raise ValueError(
                    f"{name}: expected the size of the restored frame {self.after.shape}, got {image.shape}."
                )


def pick_examples(
    records: Sequence[Record], metric: str, higher_is_better: bool | None = True
) -> list[tuple[str, str]]:
    """Return the labels and keys of the best, the median and the worst frame, all distinct.

    Two frames are the best and the worst, one is the best. Without measurements, as without ground truth,
    or without a direction, the first, the middle and the last frame are returned.
    """
    measured = [r for r in records if not math.isnan(r.metrics.get(metric, math.nan))]
    if measured and higher_is_better is not None:
        labels = ("best", "median", "worst")
        ranked = sorted(measured, key=lambda r: r.metrics[metric], reverse=higher_is_better)
    else:
        labels = ("first", "middle", "last")
        ranked = list(records)
    if len(ranked) < 3:
        return [(label, r.key) for label, r in zip(labels[::2], ranked, strict=False)]
    return [(label, r.key) for label, r in zip(labels, (ranked[0], ranked[len(ranked) // 2], ranked[-1]), strict=True)]


@dataclass(frozen=True, kw_only=True)
class Results:
    """The measurements of one set, and how to read them.

    Args:
        baseline: Records of the unprocessed input; None: no comparison.
        beside: Kind of the baseline, a key of ``vsr.reports.results.BESIDE``.
        others: Records of more baselines, by name (``Restorer.baselines``).
        alone: Records of the network without neighbours, or without the other view; None: not measured.
        alone_means: What the network got then.
        reference: Reference of disparity metrics, a key of ``vsr.reports.results.REFERENCES``.
        definitions: Each metric's exact definition, by its name, in the order of the columns.
        higher_is_better: Whether higher values are better, by metric; None: the metric does not say; missing: True.
        seconds: The time per frame, to restore, measure and save it.
        examples: Pictures for the report.
        origin: The weights and the conditions of these values; only rank 0 knows it.
    """

    name: str
    records: Sequence[Record]
    baseline: Sequence[Record] | None = None
    beside: str = "bicubic"
    others: Mapping[str, Sequence[Record]] = field(default_factory=dict)
    alone: Sequence[Record] | None = None
    alone_means: str = ""
    reference: str | None = None
    definitions: Mapping[str, str] = field(default_factory=dict)
    higher_is_better: Mapping[str, bool | None] = field(default_factory=dict)
    seconds: float = 0.0
    examples: Sequence[Example] = ()
    origin: Origin | None = None

    @cached_property
    def totals(self) -> dict[str, float]:
        """The network's total of each metric."""
        return totals(self.records, self.definitions)

    @cached_property
    def totals_alone(self) -> dict[str, float]:
        """The totals of ``alone``; empty if it was not measured."""
        return totals(self.alone or (), self.definitions)

    @cached_property
    def baselines(self) -> dict[str, dict[str, float]]:
        """The totals of each baseline, by its name; 'input' is ``baseline``."""
        measured = {**({} if self.baseline is None else {"input": self.baseline}), **self.others}
        return {name: totals(records, self.definitions) for name, records in measured.items()}

    @property
    def lower(self) -> list[str]:
        """The metrics of which a lower value is better."""
        return [name for name, is_higher in self.higher_is_better.items() if is_higher is False]

    @cached_property
    def row(self) -> Row:
        """The totals as a row of a table of several sets."""
        return set_row(self.name, self.records, self.baseline, self.reference, self.lower)

    def line(self) -> str:
        """Return the totals in one line: 'REDS4: psnr 30.530 (bicubic 26.140)  ssim 0.8699 (bicubic 0.7292)'."""
        others = {self.beside: self.baselines.get("input", {}), "alone": self.totals_alone}
        parts = []
        for metric, total in self.totals.items():
            places = decimals_of([total])
            beside = ", ".join(f"{who} {its[metric]:.{places}f}" for who, its in others.items() if metric in its)
            parts.append(f"{metric} {total:.{places}f}" + (f" ({beside})" if beside else ""))
        return f"{self.name}: {'  '.join(parts) or 'nothing was measured'}"

    def table(self, *, explained: bool = True) -> str:
        """Return the table for the screen, and below it the other baselines and the comparison with ``alone``."""
        tables = [
            format_table(
                self.name, self.records, self.definitions, self.baseline, self.beside, self.lower, explained=explained
            )
        ]
        if others := {name: self.baselines[name] for name in self.others if self.baselines[name]}:
            tables.append(format_others(others, self.definitions))
        if self.alone is not None:
            tables.append(
                format_alone(self.name, self.records, self.definitions, self.alone, self.alone_means, self.lower)
            )
        return "\n\n".join(tables)
