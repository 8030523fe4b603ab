"""Average the weights of checkpoints or runs, tensor by tensor. With factors, this is ESRGAN's network interpolation.

The weights must have a common origin: steps of one run, or fine-tunings of one checkpoint. The average of networks that
have started from different random weights restores nothing.

examples:
  vsr weights average experiments/a/models/net_g_{8,9,10}000.pth -o experiments/a/models/average.pth
  vsr weights average experiments/psnr experiments/gan --factors 0.2 0.8 -o between.pth
"""

import argparse
from pathlib import Path


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("weights", nargs="+", help="two or more checkpoints, run folders or published names")
    parser.add_argument("-o", "--output", required=True, type=Path, help="the .pth or .safetensors file to write")
    parser.add_argument(
        "--factors", nargs="+", type=float, metavar="FACTOR",
        help="one for each of the weights; vsr divides them by their sum. Default: equal factors",
    )  # fmt: skip
    parser.add_argument("--overwrite", action="store_true", help="replace an existing output, unless it is an input")


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs
    from vsr.tools.average import average

    logs.setup()
    average(given.weights, given.output.expanduser(), given.factors, overwrite=given.overwrite)
    print(f"wrote {given.output}")
    return 0
