"""Print what a checkpoint file contains (weights of which network, a training state ...) and how to use it.

examples:
  vsr weights info experiments/edvr/models/net_g_best.pth
  vsr weights info experiments/edvr              a run folder: the weights that commands take from it
  vsr weights info basicvsr_reds4                published weights: their source, size and licence
"""

import argparse


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument(
        "files", nargs="+", metavar="FILE",
        help="a checkpoint of any program, a run folder or the name of published weights",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    from pathlib import Path

    from vsr.runs.weights.describe import describe_file, describe_use
    from vsr.runs.weights.find import find_weights
    from vsr.weights.published import TABLE
    from vsr.weights.zoo import describe_published

    for name in given.files:
        if name in TABLE and not Path(name).exists():
            print(describe_published(name))
            continue
        file = find_weights(name)
        content = describe_file(file)
        print(f"{file}: {content}", *describe_use(file, content), sep="\n  ")
    return 0
