"""Everything public in version 0.1.0 is there with the same signature, default and flag."""

import importlib.util
import os
import subprocess
import sys
from pathlib import Path

from vsr.utils.cores import processors

ROOT = Path(__file__).parents[2]
RECORDED = (Path(__file__).parent / "surface.txt").read_text(encoding="utf-8").splitlines()
CHANGED = {  # and why this breaks no user code
    "type DEGRADATIONS BlurDown argument kernel_size (by name) = 13",  # made data that published weights do not expect
    "flag scripts/prepare_vimeo90k.py --lr nargs=+ default=[] choices=['bicubic', 'bd']",  # there are more choices now
    # the same flags have further spellings: --opt, --force_yml
    "flag scripts/bench_loader.py -opt nargs=None default=None choices=None",
    "flag scripts/bench_loader.py --set nargs=+ default=[] choices=None",
    "flag scripts/check_data.py --set nargs=+ default=[] choices=None",
    "flag python -m vsr.info -opt nargs=None default=None choices=None",
}


def moved(line: str) -> bool:
    """Tell whether a line names a module that is still imported by that name."""
    kind, _, name = line.partition(" ")
    return kind == "module" and importlib.util.find_spec(name) is not None


def on_this_machine(line: str) -> str:
    """The default of ``--workers`` is the number of cores, and the record is from a machine with two."""
    return line.replace("--workers nargs=None default=2 ", f"--workers nargs=None default={processors()} ")


def test_every_public_name_still_exists() -> None:
    script = Path(__file__).parent / "surface.py"
    environment = {**os.environ, "PYTHONPATH": str(ROOT), "VSR_OPS": "off"}
    run = subprocess.run([sys.executable, script], env=environment, text=True, capture_output=True, check=True)
    present = set(run.stdout.splitlines())
    expected = map(on_this_machine, RECORDED)
    assert [line for line in expected if line not in present | CHANGED and not moved(line)] == []
