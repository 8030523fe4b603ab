"""The counts on the simulated GPU, as a command."""

import subprocess
import sys

import pytest
import second_device
from kit import ROOT


@pytest.mark.slow
@pytest.mark.skipif(bool(second_device.misfit()), reason="the simulated device does not fit this PyTorch")
@pytest.mark.long
def test_a_network_that_runs_while_it_is_built_is_counted():
    command = [sys.executable, ROOT / "benchmarks" / "gpu_counts.py", "recipes", "NAFNet-32 step"]
    done = subprocess.run(command, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    assert done.stdout.startswith("ok    NAFNet-32 step: ")
