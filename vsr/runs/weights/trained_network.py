"""Compare the network that options describe with the one that a run's weights were trained in."""

import contextlib
import logging
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config import Options
from vsr.config.dump import is_within, to_data
from vsr.runs.differences import Difference, differences
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.origin import listed
from vsr.runs.record import TRAINING, Record, read_record
from vsr.runs.weights.noise_output import output_like
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)


def log_other_network(weights: Path, options: Options, keys: Sequence[str] = ("network_g",)) -> None:
    """Log it if the weights of a run were trained with other values of these options."""
    if is_of_run(weights) and (changes := changes_since_run(weights, options, keys)):
        log.info(
            "%s: was trained with %s, so these are not the run's results. Its own values are in its options.yml",
            weights, described(changes),
        )  # fmt: skip


@contextlib.contextmanager
def naming_other_network(weights: Path, options: Options) -> Iterator[None]:
    """If this block cannot load the weights of a run, name the options that differ, and not each tensor."""
    try:
        yield
    except ValueError as error:
        changes = changes_since_run(weights, options, ["network_g"]) if is_of_run(weights) else []
        if not changes:
            raise
        raise ValueError(
            f"{weights}: expected weights for network_g, got tensors of another shape or name: they were trained with "
            f"{described(changes)}. {_to_use_own_network(weights)}"
        ) from error


def refuse_other_arguments(weights: Path, options: Options) -> None:
    """Raise ValueError if the weights of a run get arguments of network_g that change its output."""
    if changes := changes_of_output(weights, options):
        raise ValueError(
            f"{weights}: expected weights for network_g, but they were trained with {described(changes)}. "
            f"{_to_use_own_network(weights)} To try other arguments on purpose, give them by --set."
        )


def _to_use_own_network(weights: Path) -> str:
    run = shlex.quote(str(root_of(weights)))
    return f"To use them in their own network, give --weights {run} in place of these options."


def changes_of_output(weights: Path, options: Options) -> list[Difference]:
    """Return how network_g differs from that of a run, if that is the known cause of another output on noise."""
    changes = changes_since_run(weights, options, ["network_g"])
    if not changes:
        return []
    root = root_of(weights)
    trained = replace(read_record(root), kept=())

    def differs(option: Any) -> bool:
        output = output_like(trained, root, options, option)
        return bool(output and differences(trained, Record(options={}, output=output)))

    # If the run's own arguments give another output, too, the code was edited: ``check_network`` reports that.
    return changes if differs(None) and not differs(trained.options["network_g"]) else []


def changes_since_run(weights: Path, options: Options, keys: Sequence[str]) -> list[Difference]:
    """Return the differences from the options that the run was trained with."""
    found = differences(replace(read_record(root_of(weights)), kept=()), Record(options=to_data(options)), TRAINING)
    changes = [each for each in found if is_within(each.key, keys)]
    changes = [each for each in changes if each.key.removeprefix("network_g.") not in PARTS_FROM]
    return [] if _differs_in_pooling(changes) else changes


def _differs_in_pooling(changes: Sequence[Difference]) -> bool:
    """Return whether one network is the form of the other with local pooling, which is made for the same weights."""
    types = next(((change.before, change.now) for change in changes if change.key == "network_g.type"), None)
    if types is None or len({str(name).removesuffix("Local") for name in types}) > 1:
        return False
    return all(change.key == "network_g.type" or None in (change.before, change.now) for change in changes)


def described(changes: Sequence[Difference]) -> str:
    """Return 'network_g.res_scale: 0.1 instead of 1'. Of two classes it names no argument."""
    of_class = [change for change in changes if change.key == "network_g.type"]
    if of_class:
        changes = [*of_class, *(change for change in changes if not change.key.startswith("network_g."))]
    values = [(change.key, listed(change.before) or "null", listed(change.now) or "null") for change in changes]
    return "; ".join(f"{key.removeprefix('extra.')}: {before} instead of {now}" for key, before, now in values)
