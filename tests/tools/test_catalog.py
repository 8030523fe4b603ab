"""The tables in docs/networks.md: they are current and consistent, and what they call checked has evidence."""

import json
import re
from pathlib import Path

import pytest
from kit import ROOT

from vsr.registry import NETWORKS
from vsr.tools import info, recipes
from vsr.tools.catalog import CATALOG, COMPARED_WITH, File
from vsr.weights.published import TABLE

PAGE = ROOT / "docs" / "networks.md"
ENTRIES = [entry for entries in CATALOG.values() for entry in entries]
RENEW = "run vsr info --write"


@pytest.mark.slow
def test_the_table_is_current_but_for_its_costs(monkeypatch):
    def without_costs(option):  # counting them takes a minute
        kind = getattr(NETWORKS.get(option["type"]), "kind", "restoration")
        return {"kind": kind, "parameters": "?", "GMACs a frame": "?"}

    committed = re.sub(r"\| [\d,]+ \| \d+\.\d{3} \|", "| ? | ? |", PAGE.read_text(encoding="utf-8"))
    monkeypatch.setattr(info, "row", without_costs)
    assert committed == info.page(), RENEW


@pytest.mark.slow
@pytest.mark.long
def test_the_table_is_current():
    assert PAGE.read_text(encoding="utf-8") == info.page(), RENEW


@pytest.mark.slow
def test_every_network_has_a_row():
    listed = {info.network_of(entry)["type"] for entry in ENTRIES}
    missing = set(NETWORKS.table) - listed
    variants = {name for name in missing if name.startswith("EDVR_") or name == "MemoryEDVR"}  # these share one row
    assert missing == variants, "add an entry to vsr/tools/catalog.py"


@pytest.mark.slow
def test_the_recipes_and_the_weights_of_a_row_belong_together():
    for entry in ENTRIES:
        network = info.network_of(entry)["type"].removesuffix("Local")
        if isinstance(entry.weights, str):
            assert TABLE[entry.weights].network == network, entry
        if not entry.test:
            continue
        trained = recipes.load(info.recipe_path(entry.train))
        tested = recipes.load(info.recipe_path(entry.test))
        assert trained.network_g.type.removesuffix("Local") == network, entry
        assert trained.scale == tested.scale, entry
        if entry.weights:  # the published result is that of these weights
            file = entry.weights.name if isinstance(entry.weights, File) else TABLE[entry.weights].file
            assert Path(tested.path.pretrain_network_g).name in (Path(file).name, entry.weights), entry


def test_outputs_are_called_the_same_only_where_a_golden_has_them():
    ports = {"XPixelGroup/BasicSR": "BasicSR", "open-mmlab/mmagic": "mmagic"}
    found = {"FMANet": "the authors' code"}  # its goldens have a folder and a format of their own
    assert (ROOT / "tests/golden/fmanet/full_official_8x12.npz").is_file()
    for path in (ROOT / "tests/golden/models").glob("*.json"):
        golden = json.loads(path.read_text(encoding="utf-8"))
        found[golden["arch"]] = ports.get(golden["source"]["repo"], "the authors' code")
    assert found == COMPARED_WITH


def test_weights_are_called_run_only_if_the_benchmarks_name_them():
    benchmarks = "".join((ROOT / "benchmarks" / name).read_text("utf-8") for name in ("RESULTS.md", "tables.py"))
    run = {entry.weights for entry in ENTRIES if entry.weights_were_run}
    unnamed = {name for name in run if name not in benchmarks}
    assert not unnamed


def test_a_page_without_its_marks_is_refused(tmp_path, monkeypatch):
    (tmp_path / "networks.md").write_text(f"# Networks\n{info.BEGIN}\nText by hand.\n", encoding="utf-8")
    monkeypatch.setattr(info, "docs_page", lambda name: tmp_path / name)
    with pytest.raises(ValueError, match="Put them back around the table"):
        info.page()
