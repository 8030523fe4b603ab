"""The tables of names, and what they say when a name is wrong."""

import importlib
import subprocess
import sys
from pathlib import Path

import pytest

import vsr.registry
from vsr.registry import NETWORKS, Registry

TABLES = {name: table for name, table in vars(vsr.registry).items() if isinstance(table, Registry)}


def Thing(*, size: int = 1, scale: int = 0) -> tuple[int, int]:
    return size, scale


@pytest.mark.parametrize("table", sorted(TABLES))
def test_every_name_of_a_table_is_registered_by_its_module(table: str) -> None:
    for name in TABLES[table].table:
        assert TABLES[table].get(name).__name__ == name


@pytest.mark.slow
def test_one_name_imports_one_network() -> None:
    code = "import sys; from vsr.registry import NETWORKS; NETWORKS.get('MSRResNet'); print(*sys.modules)"
    run = subprocess.run(
        [sys.executable, "-c", code], cwd=Path(__file__).parent.parent, capture_output=True, text=True, check=True
    )
    loaded = run.stdout.split()
    assert "vsr.archs.msrresnet" in loaded
    assert "vsr.archs.edvr" not in loaded


def test_an_unknown_name_is_answered_with_the_nearest_and_with_all() -> None:
    with pytest.raises(ValueError, match=r"unknown network 'EDRV'\. Did you mean 'EDVR'\? Known: .*EDVR, .*MSRResNet"):
        NETWORKS.get("EDRV")


def test_a_name_is_registered_once_and_again_only_by_itself() -> None:
    things = Registry("thing", {})
    assert things.register(Thing) is Thing
    things.register(Thing)

    def other() -> None: ...

    other.__name__ = "Thing"
    with pytest.raises(ValueError, match="thing 'Thing' is registered twice: in test_registry and in test_registry"):
        things.register(other)
    assert things.get("Thing") is Thing


CELL = """
from vsr.registry import {table}

@{table}.register
class Renewed:
    version = {version}
"""


@pytest.mark.parametrize("table", sorted(TABLES))
def test_a_notebook_cell_run_twice_replaces_its_class(table: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(TABLES[table], "_entries", dict(TABLES[table]._entries))
    cells = {"__name__": "__main__"}  # IPython runs every cell as a part of this module
    for version in (1, 2):
        exec(CELL.format(table=table, version=version), cells)
        assert TABLES[table].get("Renewed").version == version
    with pytest.raises(ValueError, match="'Renewed' is registered twice: in __main__ and in elsewhere"):
        exec(CELL.format(table=table, version=3), {"__name__": "elsewhere"})


def test_a_reloaded_module_replaces_its_classes(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(NETWORKS, "_entries", dict(NETWORKS._entries))
    monkeypatch.syspath_prepend(str(tmp_path))
    (tmp_path / "renewed_lab.py").write_text(CELL.format(table="NETWORKS", version=1))
    module = importlib.import_module("renewed_lab")
    (tmp_path / "renewed_lab.py").write_text(CELL.format(table="NETWORKS", version=22))  # another size: compiled anew
    importlib.reload(module)
    assert NETWORKS.get("Renewed").version == 22


@pytest.mark.parametrize("is_imported", [False, True])
def test_a_users_class_replaces_a_built_in_one_of_its_name(is_imported, monkeypatch, caplog) -> None:
    def define(module):
        return networks.register(type("EDVR", (), {"__module__": module}))

    caplog.set_level("INFO", logger="vsr")
    networks = Registry("network", {"EDVR": "built_in"})
    monkeypatch.setattr(importlib, "import_module", define)
    if is_imported:
        networks.get("EDVR")
    mine = define("lab")
    assert (networks.get("EDVR"), networks.replaced["EDVR"].__module__) == (mine, "built_in")
    assert caplog.messages == ["network 'EDVR' of lab replaces the built-in one"]
    with pytest.raises(ValueError, match="registered twice: in lab and in other_lab"):
        define("other_lab")


def test_build_passes_the_context_that_is_accepted_and_not_set() -> None:
    things = Registry("thing", {})
    things.register(Thing)
    assert things.build({"type": "Thing", "size": 3}, scale=4, seed=9) == (3, 4)
    assert things.build({"type": "Thing", "scale": 2}, scale=4) == (1, 2)


@pytest.mark.parametrize(
    ("option", "text"),
    [
        ({}, "thing: expected a 'type', got None"),
        ({"type": "Thing", "sise": 2}, "Thing: 'sise' is not an argument of this thing. Did you mean 'size'?"),
    ],
)
def test_a_wrong_option_is_refused_by_name(option: dict[str, object], text: str) -> None:
    things = Registry("thing", {})
    things.register(Thing)
    with pytest.raises(ValueError, match=text.replace("?", r"\?")):
        things.build(option)


def test_a_decorator_may_have_brackets() -> None:
    things = Registry("thing", {})
    assert things.register()(Thing) is Thing
    assert things.get("Thing") is Thing


def test_arguments_that_a_class_passes_on_are_those_of_its_base_class() -> None:
    class Base:
        def __init__(self, *, size: int, scale: int = 1) -> None:
            self.made = size, scale

    class Larger(Base):
        def __init__(self, *, more: int = 1, **kwargs: int) -> None:
            super().__init__(size=9, **kwargs)
            self.more = more

    class Open:
        def __init__(self, **kwargs: int) -> None:
            self.made = kwargs

    things = Registry("thing", {})
    for kind in (Base, Larger, Open):
        things.register(kind)
    assert things.build({"type": "Larger", "more": 2}, scale=4).made == (9, 4)
    with pytest.raises(ValueError, match="Larger: 'scal' is not an argument of this thing"):
        things.build({"type": "Larger", "scal": 3})
    assert things.build({"type": "Open", "any": 3}).made == {"any": 3}
