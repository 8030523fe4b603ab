"""Refuse the weights of a run to a network that no longer computes what it did in that run."""

import logging
import shlex
from dataclasses import replace
from pathlib import Path

from vsr import __version__
from vsr.config import Options
from vsr.config.dump import to_data
from vsr.runs.conflicts import described, edits_before_test, lines_of
from vsr.runs.differences import Difference, differences
from vsr.runs.folder import is_of_run, root_of
from vsr.runs.own_code import can_run, is_in_use
from vsr.runs.record import Record, read_record
from vsr.runs.source import files_of_run, restoring_source
from vsr.runs.weights.noise_output import output_like
from vsr.utils import names
from vsr.utils.command import with_flag

log = logging.getLogger(__name__)


class EditedNetworkError(ValueError):
    """Weights were refused; ``cause`` is the message without the way to go on."""

    def __init__(self, cause: str) -> None:
        self.cause = cause
        super().__init__(f"{cause}\nTo use the weights in the edited network: {with_flag('--keep')}")


def check_network(weights: Path, options: Options, *, keep: bool) -> list[Difference]:
    """Compare the network with that of the run of these weights; return the differences that ``keep`` accepts.

    Raises:
        EditedNetworkError: Its output is not the stored one. An edit of the text alone is only logged.
    """
    if not is_of_run(weights):
        return []
    root = root_of(weights)
    trained = read_record(root)
    changes = _of_output(replace(trained, kept=()), root, options)  # these weights were trained in no later version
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
