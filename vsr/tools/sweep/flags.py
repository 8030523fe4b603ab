"""The flags of ``vsr sweep`` that change its runs. They are stored, so that ``vsr table`` finds the same runs."""

import json
from collections.abc import Sequence
from dataclasses import asdict, dataclass, replace
from pathlib import Path

from vsr.utils.files import atomic_write, format_of, read_json
from vsr.utils.logins import without_logins

FORMAT = 1


@dataclass(frozen=True, kw_only=True)
class Flags:
    """What the command adds to a sweep file.

    Args:
        overrides: The overrides for all runs, as arguments of ``--set``.
        all_stages: Train the earlier stages of each run, too.
    """

    overrides: Sequence[str] = ()
    all_stages: bool = False

    def arguments(self) -> list[str]:
        """Return the arguments of ``vsr sweep`` that repeat these flags."""
        arguments = ["--all-stages"] if self.all_stages else []
        if self.overrides:
            arguments += ["--set", *self.overrides]
        return arguments

    def without_logins(self) -> "Flags":
        """Return the flags as they are stored."""
        return replace(self, overrides=tuple(map(without_logins, self.overrides)))


NO_FLAGS = Flags()


def store_flags(sweep_file: Path, flags: Flags) -> None:
    """Write the flags beside a sweep file; a sweep without flags has no such file."""
    flags = flags.without_logins()
    path = _flags_file(sweep_file)
    if flags.arguments() == stored_flags(sweep_file).arguments():
        return
    if not flags.arguments():
        path.unlink(missing_ok=True)
        return
    with atomic_write(path, "w") as file:
        json.dump({"format": FORMAT, **asdict(flags)}, file, indent=1)


def stored_flags(sweep_file: Path) -> Flags:
    """Return the flags with which a sweep was last started."""
    stored = read_json(_flags_file(sweep_file), dict)
    format_of(stored, FORMAT, _flags_file(sweep_file))
    overrides = stored.get("overrides")
    if not isinstance(overrides, list):
        return NO_FLAGS
    return Flags(overrides=tuple(map(str, overrides)), all_stages=stored.get("all_stages") is True)


def _flags_file(sweep_file: Path) -> Path:
    return sweep_file.with_suffix(".flags.json")
