"""Name the results of ``vsr test --restored`` after the place of the frames."""

import itertools
from pathlib import Path

from vsr.config import Options
from vsr.reports.measured import read_about
from vsr.runs.origin import digest_of


def place_digest(restored: Path) -> str:
    """Return the digest that is stored with the results, where a network's have that of its weights."""
    return digest_of(str(restored.resolve()))


def place_name(restored: Path) -> str:
    """Return the last two parts of the path, such as 'vrt/results': many programs share the last one."""
    return "/".join(_parts(restored.resolve())[-2:])


def results_name(restored: Path, options: Options) -> str:
    """Return the name of the folder for the results; those of a network or of other frames stay in place.

    It is the name of the frames' folder or video, after as many folders above it as it takes to differ.
    """
    place = restored.resolve()
    parts = _parts(place.with_suffix("") if place.is_file() else place)
    names = ["_".join(parts[-count:]) for count in range(1, len(parts) + 1)]
    if names[0] == "results" and len(names) > 1:  # results/results would name no program
        del names[0]
    numbered = (f"{names[0]}_{number}" for number in itertools.count(2))
    root = Path(options.path.results_root)
    for name in itertools.chain(names, numbered):
        is_of_network = (root / name).exists() and not read_about(root / name).get("restored_by")
        chosen = f"{name}_restored" if is_of_network or name == options.name else name
        if not _has_other_results(root / chosen, place_digest(restored)):
            return chosen
    raise AssertionError("the numbers do not end")


def _parts(place: Path) -> tuple[str, ...]:
    """Return the parts of an absolute path without its root or drive."""
    return place.parts[1:] or ("restored",)


def _has_other_results(folder: Path, digest: str) -> bool:
    origins = read_about(folder).get("origins")
    if not isinstance(origins, dict):
        return False
    return any(isinstance(origin, dict) and origin.get("weights") != digest for origin in origins.values())
