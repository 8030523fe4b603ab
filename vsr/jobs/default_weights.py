"""Choose the weights of a job that names none."""

import logging
from pathlib import Path

from vsr.interfaces import NetworkSpec
from vsr.jobs.found import is_one_file
from vsr.jobs.inputs import Inputs
from vsr.jobs.names import is_pattern
from vsr.jobs.origins import short_hash
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.work_folder import folder_beside

log = logging.getLogger(__name__)


def as_begun(default: str, inputs: Inputs) -> str:
    """Return the weights that vsr 0.4.0 or earlier has recorded for this job if it has begun, else ``default``."""
    if inputs.has_pipe:
        return default
    target = inputs.target(inputs.find(NetworkSpec()))
    results = ResultFolder(target.parent if is_one_file(target) else target)
    command = short_hash(([Path(name).name for name in inputs.names], target.name))  # the same after a move
    recorded = results.default_weights(command)
    if recorded is None or recorded == default:
        return default
    if target.exists() or folder_beside(target).exists() or is_pattern(target):
        log.info("this job has begun with %s; --weights %s --overwrite starts it again", recorded, default)
        return recorded
    results.forget_default_weights(command)
    return default
