"""Choose the weights of a job that names none: the default ones, or the built-in ones if these cannot be fetched."""

import logging
from dataclasses import dataclass
from pathlib import Path

from vsr.interfaces import NetworkSpec
from vsr.jobs.inputs import Inputs, is_one_file
from vsr.jobs.names import is_pattern
from vsr.jobs.origins import short_hash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.work_folder import folder_beside
from vsr.weights.find import fetch_if_missing

log = logging.getLogger(__name__)

BUILT_IN = "builtin_x4"


@dataclass
class WeightsChoice:
    """The weights of a job, which the same command uses again.

    Args:
        results: The folder that still has to record the choice; None: nothing is to be recorded.
        command: Identifies the inputs and the output in that record.
    """

    name: str
    results: ResultFolder | None = None
    command: str = ""

    def record(self) -> None:
        if self.results is not None:
            self.results.record_default_weights(self.command, self.name)
            self.results = None


def available(default: str) -> str:
    """Return the name ``default`` after fetching these weights; if that fails, the name of the built-in ones."""
    try:
        fetch_if_missing(default)
    except (RuntimeError, OSError) as error:
        log.debug("%s: %s", default, error)
        log.warning(
            "%s could not be fetched (`vsr weights get %s` shows why): using the small built-in weights %s",
            default, default, BUILT_IN,
        )  # fmt: skip
        return BUILT_IN
    return default


def choose_weights(default: str, inputs: Inputs, *, insist: bool = False) -> WeightsChoice:
    """Return the weights with which this job has begun, or else the ``available`` ones.

    Other weights would make it another job, although the user only repeats the command. With ``insist`` the user
    has named the default weights: they replace those in the record.
    """
    if inputs.has_pipe:
        return WeightsChoice(default if insist else available(default))
    target = inputs.target(inputs.find(NetworkSpec()))
    results = ResultFolder(target.parent if is_one_file(target) else target)
    command = short_hash(([Path(name).name for name in inputs.names], target.name))  # the same after a move
    recorded = results.default_weights(command)
    if insist:
        return WeightsChoice(default, results if recorded not in (None, default) else None, command)
    has_begun = target.exists() or folder_beside(target).exists() or is_pattern(target)
    if recorded and has_begun:
        if recorded != default:
            log.info("this job has begun with %s; --weights %s --overwrite starts it again", recorded, default)
        return WeightsChoice(recorded)
    name = available(default)
    return WeightsChoice(name, results if name != recorded else None, command)
