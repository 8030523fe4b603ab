"""Write the stored outputs of vsr's networks, or the table by which restore jobs of released versions are recognised.

    python scripts/network_tables.py outputs NAME...     after you add a network, or change its output on purpose
    python scripts/network_tables.py released PYTHON...  needs the Git history; each PYTHON needs vsr's dependencies
    python scripts/network_tables.py examples            needs the Git history; after you change small_output.py

'outputs' runs the networks of these names in tests/golden/network_outputs.json, and stores their outputs there.
'released' writes vsr/_legacy/released_networks.json.xz. Run it only to add a version of Python, and name all versions.
'examples' runs the example networks of that table with the code of 0.3.0, and stores their outputs in it.
"""

import argparse
import importlib
import inspect
import json
import lzma
import os
import pkgutil
import platform
import re
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path
from types import FunctionType
from typing import Any

ROOT = Path(__file__).parents[1]
OUTPUTS = ROOT / "tests" / "golden" / "network_outputs.json"
TABLE = ROOT / "vsr" / "_legacy" / "released_networks.json.xz"
# The released commits that hashed bytecode. aead6a19 has the networks of 1c2027e9, which is 0.3.0.
RELEASES = ("8fece65b", "d0204c47", "606f4cdb", "1c2027e9")
SMALL_OUTPUT = Path("vsr", "weights", "small_output.py")
MOST_VALUES = 4  # that the table keeps of an attribute


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    tables = ("outputs", "released", "examples", "describe", "run")
    parser.add_argument("table", choices=tables, help="the script itself calls 'describe' and 'run' in a release")
    parser.add_argument("names", nargs="*", metavar="NAME", help="networks, or Python programs")
    arguments = parser.parse_args()
    if arguments.table == "describe":
        print(json.dumps({"python": platform.python_version(), "definitions": describe_release()}))
        return
    if arguments.table == "run":
        print(json.dumps(run_examples()))
        return
    if arguments.table == "examples":
        write_examples()
        return
    if not arguments.names:
        parser.error("expected at least one NAME")
    sys.path.insert(0, str(ROOT))  # vsr need not be installed
    if arguments.table == "outputs":
        write_outputs(arguments.names)
    else:
        write_released(arguments.names)


def write_outputs(names: list[str]) -> None:
    from vsr.registry import NETWORKS
    from vsr.weights.small_output import example_output

    examples = json.loads(OUTPUTS.read_text())
    if unknown := set(names) - {example["type"] for example in examples}:
        sys.exit(f"{OUTPUTS}: expected a line for {', '.join(unknown)}, got none. Add one with small arguments.")
    for example in examples:
        if example["type"] in names:
            example["output"] = example_output(NETWORKS.get(example["type"]), example["arguments"]).values
    OUTPUTS.write_text("[\n" + ",\n".join(map(json.dumps, examples)) + "\n]\n")


def write_released(pythons: list[str]) -> None:
    texts: dict[str, int] = {}  # each with its number
    releases = {}
    for commit in RELEASES:
        described = describe_commit(commit, pythons)
        releases[commit] = merged([each["definitions"] for each in described], texts)
    versions = [each["python"] for each in described]
    write_table(read_table() | {"pythons": versions, "texts": list(texts), "releases": releases})


def write_examples() -> None:
    table = read_table()
    with tempfile.TemporaryDirectory() as folder:
        check_out(RELEASES[-1], folder)
        shutil.copy(ROOT / SMALL_OUTPUT, folder / SMALL_OUTPUT)  # today's inputs for the released networks
        outputs = call_in(folder, sys.executable, "run")
    for example, output in zip(table["examples"], outputs, strict=True):
        example["output"] = output
    write_table(table)


def read_table() -> dict[str, Any]:
    return dict(json.loads(lzma.decompress(TABLE.read_bytes())))


def write_table(table: dict[str, Any]) -> None:
    TABLE.write_bytes(lzma.compress(json.dumps(table, separators=(",", ":")).encode(), preset=9 | lzma.PRESET_EXTREME))


def describe_commit(commit: str, pythons: list[str]) -> list[dict[str, Any]]:
    """Run 'describe' with the vsr of a commit, once for each Python."""
    with tempfile.TemporaryDirectory() as folder:
        check_out(commit, folder)
        return [call_in(folder, python, "describe") for python in pythons]


def check_out(commit: str, folder: str) -> None:
    subprocess.run(["git", "clone", "--quiet", "--shared", "--no-checkout", ROOT, folder], check=True)
    subprocess.run(["git", "checkout", "--quiet", commit, "--", "vsr"], cwd=folder, check=True)


def call_in(folder: str, python: str, command: str) -> Any:
    """Run a command of this script with the vsr in a folder, and return the JSON that it prints."""
    environment = os.environ | {"PYTHONPATH": folder}
    run = subprocess.run([python, __file__, command], env=environment, stdout=subprocess.PIPE, check=True)
    return json.loads(run.stdout)


def merged(by_python: list[dict[str, Any]], texts: dict[str, int]) -> dict[str, Any]:
    """Return the definitions of one release, in which a step of code has the number of a text for each Python."""
    definitions = {}
    for key, first in by_python[0].items():
        steps = []
        for same_steps in zip(*(each[key]["steps"] for each in by_python), strict=True):
            action, content = same_steps[0]
            if action == "code":
                content = [texts.setdefault(text, len(texts)) for _, text in same_steps]
            else:
                assert all(step == same_steps[0] for step in same_steps), f"{key}: the walk depends on Python's version"
            steps.append([action, content])
        # 'state' differs, but only in the names of local variables.
        assert all(each[key].get("values") == first.get("values") for each in by_python), f"{key}: so do its attributes"
        definitions[key] = first | {"steps": steps}
    return definitions


# The functions below run with the vsr of a release, and use its walk over a network.


def run_examples() -> list[list[float]]:
    from vsr.weights.small_output import example_output

    examples = read_table()["examples"]
    return [list(example_output(pkgutil.resolve_name(each["network"]), each["arguments"]).values) for each in examples]


def describe_release() -> dict[str, dict[str, Any]]:
    """Return the fields of ``vsr._legacy.released_networks.Definition`` for all that vsr.archs defines."""
    import vsr.archs

    waiting = []
    for found in pkgutil.iter_modules(vsr.archs.__path__):
        module = importlib.import_module(f"vsr.archs.{found.name}")
        waiting += filter(is_definition, vars(module).values())
    definitions: dict[str, dict[str, Any]] = {}
    while waiting:
        value = waiting.pop()
        if key_of(value) in definitions:
            continue
        recorder = new_recorder()
        definitions[key_of(value)] = describe_definition(value, recorder)
        waiting += recorder.visited
    add_examples(definitions)
    return dict(sorted(definitions.items()))


def key_of(definition: Any) -> str:
    return f"{definition.__module__}:{definition.__qualname__}"


def is_definition(value: Any) -> bool:
    """Return whether a value is a class or a function of vsr.archs whose name is unique."""
    if isinstance(value, FunctionType):
        module = value.__globals__.get("__name__", "")
    else:
        module = value.__module__ if isinstance(value, type) else ""
    return module.startswith("vsr.archs.") and "vsr.archs.fast." not in module and "<" not in value.__qualname__


def new_recorder() -> Any:
    """Return a walk that notes its steps, and does not enter other definitions."""
    from torch.utils.weak import WeakIdKeyDictionary

    identity = importlib.import_module("vsr.inference.identity")

    class Recorder(identity._Contents):  # type: ignore[name-defined, misc]
        def __init__(self) -> None:
            super().__init__()
            self.visited: list[Any] = []
            self._steps: list[list[str]] = []

        def steps(self) -> list[list[str]]:
            assert not self.architecture, "a step cannot hold this text"
            if self.code:
                self._steps.append(["code", "\n".join(self.code)])
                self.code.clear()
            return self._steps

        def visit(self, value: Any) -> None:
            if is_definition(value):
                self.steps().append(["visit", key_of(value)])
                self.visited.append(value)
            else:
                super().visit(value)

        def _describe(self, value: Any, depth: int = 0) -> str:
            if isinstance(value, WeakIdKeyDictionary):
                return "WeakIdKeyDictionary"
            return str(super()._describe(value, depth))

    return Recorder()


def describe_definition(value: Any, recorder: Any) -> dict[str, Any]:
    from vsr.registry import parameters_of

    identity = importlib.import_module("vsr.inference.identity")
    # The releases took vsr.archs.fastdvdnet for a fast path, so its code did not count.
    is_counted = identity._is_network_code(value.__module__)
    if isinstance(value, FunctionType):
        recorder._visit_function(value)
        return {"steps": recorder.steps()}

    if is_counted:
        members = {name: member for name, member in vars(value).items() if name[:2] != "__" or name == "__call__"}
        recorder.code.append(recorder._describe(members))
    bases = list(filter(is_definition, value.__mro__))
    methods = [inspect.unwrap(each) for base in bases for each in vars(base).values() if inspect.isfunction(each)]
    return {
        "steps": recorder.steps(),
        "bases": list(map(key_of, bases)),
        "arguments": list(parameters_of(value)) if hasattr(value, "forward") else [],
        "assigned": sorted({name for method in methods for name in identity._changed_by(method)}),
        "state": sorted(identity._state_of(value)),
        "values": {},
        "layers": {},
    }


def add_examples(definitions: dict[str, dict[str, Any]]) -> None:
    """Add the attributes and the layers that each class has in the example networks."""
    from vsr.registry import NETWORKS

    for example in json.loads(OUTPUTS.read_text()):
        try:
            network = NETWORKS.build({"type": example["type"], **example["arguments"]})
        except (ValueError, KeyError):  # a later release has added the network, or an argument
            continue
        for layer in network.modules():
            if is_definition(type(layer)):
                add_values(layer, definitions[key_of(type(layer))])
                add_layers(layer, "", definitions[key_of(type(layer))])


def add_values(layer: Any, definition: dict[str, Any]) -> None:
    for name, value in vars(layer).items():
        if name not in definition["assigned"] or name in definition["state"]:
            continue
        recorder = new_recorder()
        text = recorder._describe(value, 2)  # the depth at which the walk meets an attribute
        if recorder.architecture or any(action == "code" for action, _ in recorder.steps()):  # such as a lambda
            continue
        values = definition["values"].setdefault(name, [])
        if [text, recorder.steps()] not in values and len(values) < MOST_VALUES:
            values.append([text, recorder.steps()])


def add_layers(layer: Any, prefix: str, definition: dict[str, Any]) -> None:
    for name, child in layer.named_children():
        place = prefix + re.sub(r"^\d+$", "#", name)
        if not is_definition(type(child)):
            add_layers(child, f"{place}.", definition)
        elif key_of(type(child)) not in definition["layers"].setdefault(place, []):
            definition["layers"][place].append(key_of(type(child)))


if __name__ == "__main__":
    main()
