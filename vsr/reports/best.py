"""The old path of ``vsr.runs.validations``."""

from vsr.runs.names import VALIDATION_STATE as STATE_FILE  # noqa: F401
from vsr.runs.validations import *  # noqa: F403
