"""A network that runs only on a GPU is checked there, by its stored output."""

from pathlib import Path

import pytest
from researcher import HARMFUL, HARMLESS, edit
from researcher_lab import lab, one_run  # noqa: F401  (fixtures)

from vsr.runs.record import read_record

pytestmark = [pytest.mark.cuda, pytest.mark.slow]
ROOT = Path("experiments/plain_seed=0")


def test_an_edit_of_a_network_that_needs_cuda_is_noticed(one_run, gpu):  # noqa: F811
    edit("own_net.py", "        features =", "        assert x.is_cuda\n        features =")
    one_run.sweep()
    assert read_record(ROOT).output.device == "cuda"
    assert one_run.sweep() == []
    HARMLESS["new switch"]()
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 0
    HARMFUL["helper"][0]()
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 1
    assert "computes something else now" in one_run.text
