"""The one check before any mean, verdict or bold value. Tables, pages and the summaries of sweeps all use it.

The seeds of a row are the same experiment. Rows differ only in what the user has varied, and were measured on the same
task in the same way. Each function returns the differences in words, such as 'train.total_iter (a: 30; b: 2)'.
"""

import itertools
from collections.abc import Callable, Sequence
from functools import partial

from vsr.tools.comparing.runs import Run, metrics_of
from vsr.tools.comparing.same_measurement import method_obstacles, task_obstacles
from vsr.tools.comparing.same_training import Obstacle, training_obstacles
from vsr.utils.text import and_more

Pairs = Sequence[tuple[Run, Run]]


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


def all_pairs(runs: Sequence[Run]) -> list[tuple[Run, Run]]:
    """Return every pair: two runs may differ although both agree with a third, of which less is known."""
    return list(itertools.combinations(runs, 2))


def mixed_seeds(runs: Sequence[Run]) -> list[str]:
    """Return why the seeds of a variant are not one experiment; empty if they are."""
    pairs = all_pairs(runs)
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
        by_value = "; ".join(f"{and_more(each, 3)}: {value}" for value, each in names.items())
        described.append(f"{key} ({by_value})")
    return described
