"""The old path of ``vsr.runs.origin``."""

from vsr.runs.origin import *  # noqa: F403
