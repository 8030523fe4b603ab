"""Runs the tests that are marked ``cuda`` on the simulated GPU, which needs a separate process."""

import re
import subprocess
import sys

import pytest
import second_device
from kit import ROOT

OWN = ("gpu/test_parts_on_gpu.py", "gpu/test_metrics_on_gpu.py", "gpu/test_runs_on_gpu.py")
GRAPHS = ("gpu/test_graphs_on_gpu.py", "gpu/test_fast_restoring_on_gpu.py")
COMPILED = "ops/test_deform_conv_cuda.py"  # nvcc would build a kernel that cannot run here
OTHERS = [
    file
    for path in sorted((ROOT / "tests").rglob("test_*.py"))
    if "pytest.mark." + "cuda" in path.read_text("utf-8")
    and (file := path.relative_to(ROOT / "tests").as_posix()) not in (*OWN, *GRAPHS, COMPILED)
]


@pytest.mark.slow
@pytest.mark.skipif(bool(second_device.misfit()), reason=second_device.misfit())
@pytest.mark.parametrize(
    ("files", "kind", "least"),
    [
        (OWN[:2], "not long", 100),
        (OWN[2:], "not long", 8),
        (OWN[2:], "long", 7),
        (GRAPHS, "not long", 25),
        (GRAPHS, "long", 15),
        (OTHERS, "not long", 10),
    ],
    ids=["parts", "runs", "further runs", "graphs", "further graphs", "others"],
)
@pytest.mark.long_cases("further *")
def test_the_tests_for_gpus_pass_on_the_simulated_one(files, kind, least):
    command = [sys.executable, "-m", "pytest", "--simulated-gpu", "--tb=short", "-m", f"cuda and not slow and {kind}"]
    run = subprocess.run(
        [*command, *(f"tests/{file}" for file in files)], cwd=ROOT, capture_output=True, text=True, check=False
    )
    assert run.returncode == 0, run.stdout[-6000:] + run.stderr[-2000:]
    assert int(re.search(r"(\d+) passed", run.stdout)[1]) >= least
