"""Refuse data whose GT is unclear, with a command for each likely reading."""

import glob
import shlex
from collections.abc import Sequence
from pathlib import Path
from typing import NamedTuple

from vsr.tools.new_recipe.tasks import SCALES


class Reading(NamedTuple):
    """One way to use the data: what it means, and the values of --data and --lq.

    Args:
        scale: GT size / LQ size; None: unknown, or there is no LQ.
    """

    meaning: str
    data: str
    lq: str | None = None
    scale: float | None = None


class UnclearTruthError(ValueError):
    """The data do not show which of them are GT.

    Args:
        problem: 'expected ..., got ...'.
        seen: A line for each folder in question.
    """

    def __init__(self, problem: str, seen: Sequence[str], readings: Sequence[Reading]) -> None:
        super().__init__("\n  ".join([f"--data: {problem}:", *seen]))
        self.readings = readings

    def with_commands(self, file: Path, task: str) -> str:
        """Return the message, followed by the command for each reading that a task can train on."""
        lines = [str(self), "Say what is GT, or move it into a folder of its own:"]
        for reading in self.readings:
            fits = reading.scale is None or abs(reading.scale - SCALES[task]) < 0.05
            own_task = task if fits else f"x{reading.scale:.2g}"
            if own_task in SCALES:
                words = ["vsr", "recipes", "new", file.as_posix(), "--task", own_task, "--data", reading.data]
                words += ["--lq", reading.lq] if reading.lq else []
                lines += [f"  if {reading.meaning}:", f"    {shlex.join(words)}"]
        return "\n".join(lines)


def in_all_folders(top: Path, path: Path, name_pattern: str = "") -> str:
    """Return a pattern for a path below ``top``, and for all of its name and depth: data/*/rgb for data/a/rgb.

    Args:
        name_pattern: Replaces the last name of the path.
    """
    *between, name = path.relative_to(top).parts
    last = name_pattern or glob.escape(name)
    found = [each.relative_to(top).parts for each in top.glob("/".join([*["*"] * len(between), last]))]
    if len(found) == 1 and not name_pattern:
        return path.as_posix()
    varies = [len({parts[depth] for parts in found}) > 1 for depth in range(len(between))]
    folders = ["*" if is_any else glob.escape(own) for own, is_any in zip(between, varies, strict=True)]
    return Path(glob.escape(top.as_posix()), *folders, last).as_posix()
