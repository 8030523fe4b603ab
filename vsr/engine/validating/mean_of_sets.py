"""The mean of several validation sets, as the results of one more set; val.best.set may select by it."""

from collections.abc import Sequence
from dataclasses import replace

from vsr.reports.summary import Results
from vsr.runs.origin import Origin
from vsr.utils.records import Record


def name_of_mean(names: Sequence[str]) -> str:
    """Return the name of the mean of these sets in the logs; for one set its own name."""
    return names[0] if len(names) == 1 else f"mean({', '.join(names)})"


def mean_of_sets(found: Sequence[Results]) -> Results:
    """Return the mean of the totals of sets, for the metrics that all of them have."""
    totals = [results.totals for results in found]
    shared = [metric for metric in totals[0] if all(metric in of_set for of_set in totals)]
    means = {metric: sum(of_set[metric] for of_set in totals) / len(totals) for metric in shared}
    name = name_of_mean([results.name for results in found])
    origins = [results.origin for results in found if results.origin]  # only rank 0 knows them
    return Results(
        name=name,
        records=[Record(name, means)],
        definitions=found[0].definitions,
        higher_is_better=found[0].higher_is_better,
        origin=_joined(origins) if origins else None,
    )


def _joined(origins: Sequence[Origin]) -> Origin:
    """Return an origin in which the definition of a metric changes if it does on any of the sets."""
    first = origins[0]
    definitions = {metric: " ".join(origin.definition(metric) for origin in origins) for metric in first.definitions}
    return replace(first, definitions=definitions)
