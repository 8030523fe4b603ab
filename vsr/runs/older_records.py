"""Read a record that vsr 0.4.0 or earlier has stored. Parts of it lay in other files then."""

from collections.abc import Mapping
from pathlib import Path
from typing import Any

from vsr.runs.folder import is_test
from vsr.runs.output import TRAINED
from vsr.utils import names
from vsr.utils.files import format_of, read_json

FORMAT = 3
_UNKNOWN = ("steps", "samples", "start", "teacher", "edits")
NO_RECORD: Mapping[str, Any] = {"options": "{}", "data": {}, **dict.fromkeys(_UNKNOWN)}

_OF_DATA = ("samples", "names", "sized", "sizes", "named")


def upgraded(content: Mapping[str, Any], root: Path | None) -> Mapping[str, Any]:
    """Return a stored record in today's format. ``root`` is the folder that holds it; None: a state or a record."""
    if format_of(content, FORMAT, names.RECORD) == FORMAT:
        return content
    checks = read_json(root / names.CHECKS, dict) if root else {}
    measuring = read_json((root if is_test(root) else root / names.VALIDATION) / names.PROBE, dict) if root else {}
    data = {**content["data"], **measuring.get("data", {})}
    source = content.get("definitions")
    kept = checks.get("accepted", [])

    overruled = list(checks.get("overruled", ()))
    if not overruled and source is not None and any(each.get("definitions") != source for each in kept):
        overruled.append("the code was edited, in which a short trial found no effect")
    if measuring.get("edited_network") or measuring.get("edits", {}).get("changed"):
        overruled.append("the code of network_g computes something else now")

    return {
        **content,
        "data": {key: {name: record[name] for name in _OF_DATA if name in record} for key, record in data.items()},
        "paths": {},
        "source": source,
        "measuring": measuring.get("code", source),
        "version": "",
        "output": _output(content.get("network") or content.get("probe")),
        "overruled": overruled,
        "kept": kept,
        "retrained": bool(checks.get("retrained")),
    }


def _output(probe: Mapping[str, Any] | None) -> dict[str, Any] | None:
    """Return the readings of a probe that are still taken in the same way."""
    if not probe:
        return None
    of_network = probe["readings"].get("network_g", {})
    readings = {name: reading["values"] for name, reading in of_network.items() if name.startswith(TRAINED)}
    if not readings:
        return None
    return {"readings": readings, "device": probe["basis"].get("device", "cpu"), "inputs": probe["inputs"]}
