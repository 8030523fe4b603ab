"""Choose the weights of a job that names none: the default ones, or the built-in ones if these cannot be fetched."""

import logging
from collections.abc import Sequence
from pathlib import Path

from vsr.interfaces import Network
from vsr.jobs.inputs import find_inputs, is_one_file
from vsr.jobs.names import is_pattern, is_pipe, output_path
from vsr.jobs.origins import short_hash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.work_folder import folder_beside
from vsr.weights.find import fetch_if_missing

log = logging.getLogger(__name__)

BUILT_IN = "builtin_x4"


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


def for_job(default: str, inputs: Sequence[str], output: str | None, *, insist: bool = False) -> str:
    """Return the weights with which this job has begun, or else the ``available`` ones, and record them.

    Other weights would restore everything again, although the user only repeats the command. With ``insist`` the user
    has named the default weights: they replace those in the record.
    """
    if any(map(is_pipe, [*inputs, output or ""])):
        return default if insist else available(default)
    named = None if output is None else output_path(output)
    found = find_inputs(Network(), inputs, named)
    target = named or found.default_output()
    found.check_output(target)
    results = ResultFolder(target.parent if is_one_file(target) else target, "")
    job = short_hash(([Path(name).name for name in inputs], target.name))  # the same after their folder has moved
    recorded = results.default_weights(job)
    if recorded and not insist and (target.exists() or folder_beside(target).exists() or is_pattern(target)):
        if recorded != default:
            log.info("this job has begun with the weights %s; --weights %s starts it again", recorded, default)
        return recorded
    name = default if insist else available(default)
    if name != recorded and (recorded or not insist):
        results.record_default_weights(job, name)
    return name
