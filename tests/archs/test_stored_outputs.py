"""A tidying of a network must be harmless: the network gives its stored output.

tests/golden/network_outputs.json has small networks. 'output' is from scripts/network_tables.py.
"""

import json
from pathlib import Path

import pytest
from example_outputs import EXAMPLE_TOLERANCES, example_output

from vsr.registry import NETWORKS
from vsr.runs.output import ROUNDING, agree

EXAMPLES = json.loads((Path(__file__).parents[1] / "golden" / "network_outputs.json").read_text())
each_example = pytest.mark.parametrize("example", EXAMPLES, ids=[example["type"] for example in EXAMPLES])


def test_each_network_has_an_example():
    assert {example["type"] for example in EXAMPLES} == NETWORKS.table.keys()


@each_example
def test_the_output_is_the_stored_one(example):
    output = example_output(NETWORKS.get(example["type"]), example["arguments"])
    advice = f"If you meant to change it, run: python scripts/network_tables.py {example['type']}"
    assert agree(output, example["output"], EXAMPLE_TOLERANCES.get(example["type"], ROUNDING)), advice
