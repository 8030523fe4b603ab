"""The one check before any mean, verdict or bold value. Tables, pages and the summaries of sweeps all use it.

The seeds of a row are the same experiment. Rows differ only in what the user has varied, and were measured on the same
task in the same way. Each function returns the differences in words, such as 'train.total_iter (a: 30; b: 2)'.
"""

from collections import defaultdict
from collections.abc import Callable, Hashable, Sequence
from functools import partial

from vsr.tools.comparing.runs import Run, metrics_of
from vsr.tools.comparing.same_measurement import method_obstacles, task_obstacles
from vsr.tools.comparing.same_training import Obstacle, training_obstacles
from vsr.utils.text import and_more, natural_key

Pairs = Sequence[tuple[Run, Run]]
MOST_VALUES = 6  # that are named for one difference


def of_training(pairs: Pairs, *, same_row: bool = False) -> list[str]:
    """Return in what the training of these pairs differs; with ``same_row`` the user has varied only the seed."""
    return _described(pairs, partial(training_obstacles, same_row=same_row))


def of_task(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return what differs between these pairs in the set or the metric, so that even their input scores otherwise."""
    return _described(pairs, partial(task_obstacles, set_name=set_name, metric=metric))


def of_measurement(pairs: Pairs, set_name: str, metric: str) -> list[str]:
    """Return ``of_task``, and what differs between these pairs in their way to restore."""
    methods = _described(pairs, partial(method_obstacles, set_name=set_name, metric=metric))
    return [*of_task(pairs, set_name, metric), *methods]


def telling_pairs(runs: Sequence[Run], others: Sequence[Run] = ()) -> list[tuple[Run, Run]]:
    """Return the pairs that show all differences among ``runs``, or else between these and ``others``.

    Comparing each run with the first is not enough: less may be known of that one, or another option may explain why it
    differs. Comparing all pairs takes minutes for a large search. So a pair is of a kind, which is the facts that each
    run has and those in which they differ. Each run is compared once for each kind of pair that it is part of.
    """
    everyone = [*runs, *others]
    rows = _numbered_facts(everyone)
    # A set of runs is a number with one bit for each run, so that one operation compares a run with all the others.
    with_facts = _runs_by_value([tuple(map(bool, row)) for row in rows])
    with_value = [_runs_by_value(column) for column in zip(*rows, strict=True)]
    firsts = (1 << len(runs)) - 1
    seconds = (1 << len(everyone)) - 1 - firsts if others else firsts

    pairs = set()
    for number, row in enumerate(rows):
        partners = (seconds if number < len(runs) else firsts) & ~(1 << number)
        kinds = [partners & each for each in with_facts.values()]
        earlier = (1 << number) - 1
        for alike in (earlier, *(by_value[value] for by_value, value in zip(with_value, row, strict=True))):
            kinds = [part for kind in kinds for part in (kind & alike, kind & ~alike) if part]
        for kind in kinds:
            first = (kind & -kind).bit_length() - 1  # the lowest bit
            pairs.add((min(number, first), max(number, first)))
    return [(everyone[one], everyone[other]) for one, other in sorted(pairs)]


def _runs_by_value(values: Sequence[Hashable]) -> dict[Hashable, int]:
    """Return for each value the bits of the runs that have it."""
    found: dict[Hashable, int] = defaultdict(int)
    for number, value in enumerate(values):
        found[value] |= 1 << number
    return found


def _numbered_facts(runs: Sequence[Run]) -> list[tuple[int, ...]]:
    """Return a number for each run and fact: equal for equal values, 0 if unknown. Facts that vary alike are one."""
    columns = set()
    for key in {key for run in runs for key in run.facts}:
        numbers: dict[str | None, int] = {None: 0}
        columns.add(tuple(numbers.setdefault(run.facts.get(key), len(numbers)) for run in runs))
    return list(zip(*columns, strict=True))


def mixed_seeds(runs: Sequence[Run]) -> list[str]:
    """Return why the seeds of a variant are not one experiment; empty if they are."""
    pairs = telling_pairs(runs)
    found = of_training(pairs, same_row=True)
    for column in metrics_of(runs):
        found += of_measurement(pairs, *column)
    return list(dict.fromkeys(found))


def _described(pairs: Pairs, find: Callable[[Run, Run], Sequence[Obstacle]]) -> list[str]:
    values: dict[str, dict[str, str]] = {}  # by key, and by the name of a run
    for one, other in pairs:
        for obstacle in find(one, other):
            of_key = values.setdefault(obstacle.key, {})
            of_key.setdefault(one.name, obstacle.one)
            of_key.setdefault(other.name, obstacle.other)

    described = []
    for key, of_key in values.items():
        names: dict[str, list[str]] = {}  # by their value
        for name, value in of_key.items():
            names.setdefault(value, []).append(name)
        by_value = [f"{and_more(sorted(each, key=natural_key), 3)}: {value}" for value, each in names.items()]
        if len(by_value) > MOST_VALUES:
            by_value[MOST_VALUES:] = [f"and {len(by_value) - MOST_VALUES} more"]
        described.append(f"{key} ({'; '.join(by_value)})")
    return described
