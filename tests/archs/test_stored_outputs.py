"""A tidying of a network must be harmless: the network gives its stored output, and released versions' jobs continue.

tests/golden/network_outputs.json has small networks. 'output' is from scripts/network_tables.py. 'digests' is what
``identity_of`` of released commits returned for the network with a ``state_dict`` of zeros, by commit and Python.
"""

import json
from pathlib import Path

import pytest

from vsr._legacy.released_networks import read_table, released_digests
from vsr.registry import NETWORKS
from vsr.runs.probe import FORWARD, Reading
from vsr.weights.small_output import example_output

EXAMPLES = json.loads((Path(__file__).parents[1] / "golden" / "network_outputs.json").read_text())
each_example = pytest.mark.parametrize("example", EXAMPLES, ids=[example["type"] for example in EXAMPLES])


def test_each_network_has_an_example():
    assert {example["type"] for example in EXAMPLES} == NETWORKS.table.keys()


@each_example
def test_the_output_is_the_stored_one(example):
    output = example_output(NETWORKS.get(example["type"]), example["arguments"])
    advice = f"If you meant to change it, run: python scripts/network_tables.py outputs {example['type']}"
    assert output.agrees_with(Reading(example["output"], FORWARD)), advice


@each_example
def test_the_digests_of_released_versions_are_known(example):
    network = NETWORKS.build({"type": example["type"], **example["arguments"]})
    for tensor in network.state_dict().values():
        tensor.zero_()
    known = {digest for (digest,) in released_digests([network])}
    assert [version for version, digest in example.get("digests", {}).items() if digest not in known] == []


def test_the_table_has_each_supported_python():
    assert {version.rpartition(".")[0] for version in read_table().pythons} == {"3.11", "3.12", "3.13", "3.14"}
