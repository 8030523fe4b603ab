"""`import vsr` is light, and what it promises is there."""

import json
import subprocess
import sys

import pytest
from kit import ROOT

import vsr


def modules_after(*steps: str) -> list[set[str]]:
    """Return the top-level modules that one new process has loaded after each step, a line of code."""
    report = "print(json.dumps([name.partition('.')[0] for name in sys.modules]))"
    code = "\n".join(["import json, sys", *(f"{step}\n{report}" for step in steps)])
    run = subprocess.run([sys.executable, "-c", code], capture_output=True, text=True, check=True, cwd=ROOT)
    return [set(json.loads(line)) for line in run.stdout.splitlines()]


@pytest.mark.slow
def test_importing_vsr_loads_nothing_heavy_and_its_packages_need_no_import_of_their_own() -> None:
    heavy = {"cv2", "av", "lmdb", "tensorboard", "skimage", "torchvision", "PIL", "scipy", "matplotlib"}
    light, packages, used = modules_after(
        "import vsr",
        "vsr.config, vsr.registry, vsr.ops, vsr.archs",
        "vsr.ops.modulated_deform_conv2d, vsr.losses.build, vsr.metrics.build, vsr.optim.build_schedule",
    )
    assert light & (heavy | {"torch"}) == set()
    assert packages & heavy == set()
    assert "torch" in used


@pytest.mark.parametrize("name", vsr.__all__)
def test_every_public_name_is_there(name: str) -> None:
    assert getattr(vsr, name) is not None


def test_an_unknown_name_is_an_attribute_error() -> None:
    with pytest.raises(AttributeError, match="no attribute 'nonsense'"):
        vsr.nonsense  # noqa: B018
