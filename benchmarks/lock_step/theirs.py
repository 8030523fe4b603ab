"""Run one process of the authors' training script on the first weights and the batches that vsr has recorded.

``__main__.py`` starts this module in the work folder. The authors' networks, losses, optimisers, schedules, loops and
validations run as published. Patches let that code run on a CPU, feed it, record it, and on request make it take one of
vsr's choices.
"""

import argparse
import sys
from pathlib import Path

from torch import Tensor, nn

from benchmarks.lock_step.follower import Follower
from benchmarks.lock_step.recipes import RECIPES
from benchmarks.lock_step.their_basicsr import follow_basicsr, follow_nafnet
from benchmarks.lock_step.their_fmanet import follow_fmanet
from benchmarks.lock_step.trace import Trace, in_float64

PROGRAMS = {"basicsr": follow_basicsr, "nafnet": follow_nafnet, "fmanet": follow_fmanet}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("key", choices=RECIPES)
    parser.add_argument("--adopt", nargs="*", default=[])
    parser.add_argument("--rank", type=int, required=True)
    for name in ("checkout", "leader", "output"):
        parser.add_argument(f"--{name}", type=Path, required=True)
    arguments = parser.parse_args()

    follower = Follower(
        key=arguments.key,
        adopted=arguments.adopt,
        checkout=arguments.checkout.resolve(),
        leader=Trace.load(arguments.leader),
        rank=arguments.rank,
    )
    sys.path.insert(0, str(follower.checkout))
    Tensor.cuda = nn.Module.cuda = lambda self, *_, **__: self
    with in_float64():
        PROGRAMS[follower.recipe.program](follower)
    if follower.rank == 0:  # which holds the mean loss of all processes
        follower.trace.save(arguments.output)


if __name__ == "__main__":
    main()
