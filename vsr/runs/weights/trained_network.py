"""Compare today's network with the one in which the weights of a run were trained.

The options may give it other arguments, or its code may have been edited since. ``check_network`` refuses the weights
if an edit has changed what the network computes.
"""

import contextlib
import logging
import shlex
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr import __version__
from vsr.config import Options
from vsr.config.dump import is_within, to_data
from vsr.runs.conflicts import described, edits_before_test, lines_of
from vsr.runs.differences import Difference, differences
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.origin import listed
from vsr.runs.own_code import can_run, is_in_use
from vsr.runs.record import TRAINING, Record, read_record
from vsr.runs.source import files_of_run, restoring_source
from vsr.runs.weights.noise_output import output_like
from vsr.utils import names
from vsr.utils.command import with_flag
from vsr.weights.trained_with import PARTS_FROM

log = logging.getLogger(__name__)


def log_other_network(weights: Path, options: Options, keys: Sequence[str] = ("network_g",)) -> None:
    """Log it if the weights of a run were trained with other values of these options."""
    if is_of_run(weights) and (changes := changes_since_run(weights, options, keys)):
        log.info(
            "%s: was trained with %s, so these are not the run's results. Its own values are in its options.yml",
            weights, trained_values(changes),
        )  # fmt: skip


@contextlib.contextmanager
def naming_other_network(weights: Path, options: Options) -> Iterator[None]:
    """If a run's weights fail to load in this block, report the differing options instead of every tensor."""
    try:
        yield
    except ValueError as error:
        changes = changes_since_run(weights, options, ["network_g"]) if is_of_run(weights) else []
        if not changes:
            raise
        raise ValueError(
            f"{weights}: expected weights for network_g, got tensors of another shape or name: they were trained with "
            f"{trained_values(changes)}. {_to_use_own_network(weights)}"
        ) from error


def refuse_other_arguments(weights: Path, options: Options) -> None:
    """Raise ValueError if the weights of a run get arguments of network_g that change its output."""
    if changes := changes_of_output(weights, options):
        raise ValueError(
            f"{weights}: expected weights for network_g, but they were trained with {trained_values(changes)}. "
            f"{_to_use_own_network(weights)} To try other arguments on purpose, give them by --set."
        )


def _to_use_own_network(weights: Path) -> str:
    run = shlex.quote(str(root_of(weights)))
    return f"To use them in their own network, give --weights {run} in place of these options."


def changes_of_output(weights: Path, options: Options) -> list[Difference]:
    """Return the options of network_g that differ from the run's, but only if they change the output on noise."""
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
    """Return whether the only change is local pooling, as from NAFNet to NAFNetLocal, which share their weights."""
    types = next(((change.before, change.now) for change in changes if change.key == "network_g.type"), None)
    if types is None or len({str(name).removesuffix("Local") for name in types}) > 1:
        return False
    return all(change.key == "network_g.type" or None in (change.before, change.now) for change in changes)


def trained_values(changes: Sequence[Difference]) -> str:
    """Return a text like 'network_g.res_scale: 0.1 instead of 1'. If the class differs, its arguments are omitted."""
    of_class = [change for change in changes if change.key == "network_g.type"]
    if of_class:
        changes = [*of_class, *(change for change in changes if not change.key.startswith("network_g."))]
    values = [(change.key, listed(change.before) or "null", listed(change.now) or "null") for change in changes]
    return "; ".join(f"{key.removeprefix('extra.')}: {before} instead of {now}" for key, before, now in values)


class EditedNetworkError(ValueError):
    """The network's code changed since the training. ``cause`` is the message without the hint to use --keep."""

    def __init__(self, cause: str) -> None:
        self.cause = cause
        super().__init__(f"{cause}\nTo use the weights in the edited network: {with_flag('--keep')}")


def check_network(weights: Path, options: Options, *, keep: bool) -> list[Difference]:
    """Compare the network with that of the run of these weights; return the differences that ``keep`` accepts.

    Raises:
        EditedNetworkError: The network's output differs from the stored one. An edit that keeps it is only logged.
    """
    if not is_of_run(weights):
        return []
    root = root_of(weights)
    trained = read_record(root)
    changes = _of_output(replace(trained, kept=()), root, options)  # ignore versions accepted after the training
    files = files_of_run(options)
    now = Record(options={}, source=restoring_source(options, files), version=__version__)
    edits = edits_before_test(now, trained)
    lines = lines_of([*edits, *(changes or ())], root, files)

    if changes and not keep:
        if not lines:
            advice = "Give it the class, and the values of variables, that it had."
        elif can_run(root) and not is_in_use(root):
            run = shlex.quote(str(root))
            advice = f"To use the run's own code, name the run in place of your options: --weights {run}, or -opt {run}"
            advice += f"/{names.OPTIONS}"
        else:
            advice = f"Its files are in {root / names.SOURCE}."
        raise EditedNetworkError(
            f"{weights}: expected the network that they were trained in, but {described(changes)}.{lines}\n{advice}"
        )
    if changes:
        log.info("--keep: %s: these are not the run's results, as %s%s", weights, described(changes), lines)
    elif edits and changes is None:
        log.warning("%s: %s since the training, and vsr cannot check the effect%s", weights, described(edits), lines)
    elif edits:
        log.info("%s: %s since the training. The network's output is as it was%s", weights, described(edits), lines)
    return changes or []


def _of_output(trained: Record, root: Path, options: Options) -> list[Difference] | None:
    """Return how the output differs from the stored one; None: unknown."""
    stated = to_data(options.network_g)
    of_run = trained.options.get("network_g") or stated
    # A test may set other arguments on purpose, and the class or an argument may have been renamed since the run.
    found = None
    for option in [of_run] if of_run == stated else [of_run, stated]:
        if output := output_like(trained, root, options, option):
            found = differences(trained, Record(options={}, output=output))
            if not found:
                break
    return found
