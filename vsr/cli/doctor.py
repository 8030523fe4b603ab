"""Print the installed packages and devices, and which implementation each operator uses, with its speed and accuracy.

    vsr doctor
    vsr doctor --json > machine.json
    vsr doctor --gpu                    in a checkout: build, test and measure vsr on this GPU, in under nine minutes

The exit status is 1 if an implementation that vsr would use fails or differs from its reference, or if VSR_OPS=require
cannot be satisfied. With --gpu, the exit status is 1 if one of the checks fails. A GPU kernel that fails causes only a
warning, because vsr then uses another implementation.
"""

import argparse
import json
import logging


def add_arguments(parser: argparse.ArgumentParser) -> None:
    form = parser.add_mutually_exclusive_group()
    form.add_argument("--json", action="store_true", help="print JSON")
    form.add_argument("--gpu", action="store_true", help="run benchmarks/gpu.py, which writes to results/gpu")


def run(given: argparse.Namespace) -> int:
    from vsr.ops import library
    from vsr.tools import doctor

    logging.basicConfig(level=logging.INFO, format="%(message)s")
    library.mode()  # raises an error if VSR_OPS has an unknown value
    if given.gpu:
        return doctor.measure_gpu()
    report = doctor.examination()
    print(json.dumps(report, indent=1) if given.json else doctor.text(report))
    return 1 if report["problems"] else 0
