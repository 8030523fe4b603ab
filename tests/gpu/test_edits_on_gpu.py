"""A network that runs only on a GPU is checked there: by its stored output, and by the probe of a sweep."""

import subprocess
from pathlib import Path

import pytest
import second_device
from researcher import HARMFUL, HARMLESS, edit
from researcher_lab import lab, one_run  # noqa: F401  (fixtures)

from vsr.engine.probing import child
from vsr.runs.identity import read_identity

pytestmark = [pytest.mark.cuda, pytest.mark.slow]
ROOT = Path("experiments/plain_seed=0")


def test_an_edit_of_a_network_that_needs_cuda_is_noticed(one_run, gpu, monkeypatch):  # noqa: F811
    def on_simulated_gpu(command, **more):
        return subprocess.Popen([command[0], second_device.__file__, child.__file__, command[-1]], **more)

    monkeypatch.setattr(child, "Popen", on_simulated_gpu)
    edit("own_net.py", "        features =", "        assert x.is_cuda\n        features =")
    one_run.sweep()
    trained = read_identity(ROOT)
    assert [probe.basis.device for probe in (trained.probe, trained.network, trained.measuring)] == ["cuda"] * 3
    assert trained.probe.unchecked == trained.measuring.unchecked == {}
    HARMLESS["new switch"]()
    assert one_run.sweep() == []
    HARMFUL["helper"][0]()
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 0
    assert "was trained with other code" in one_run.text
