"""The old path of ``vsr.runs.budget``."""

from vsr.runs.budget import *  # noqa: F403
