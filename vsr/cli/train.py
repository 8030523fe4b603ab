"""Train a network with an option file. The same command continues an interrupted run.

examples:
  vsr train -opt demo/edvr_bunny_x4
  vsr train -opt train/EDVR/edvr_m_x4_reds --all-stages --hours 8 --fit-batch
  vsr train -opt my_idea.yml --debug
  torchrun --standalone --nproc_per_node=8 -m vsr train -opt options/train/EDVR/edvr_m_x4_reds.yml
"""

import argparse
import logging
import time
from typing import TYPE_CHECKING

from vsr.cli.arguments import add_launch
from vsr.cli.main import importing

if TYPE_CHECKING:
    from vsr.config import Options

log = logging.getLogger(__name__)


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_launch(parser)
    parser.add_argument("--fresh", action="store_true", help="start over; the earlier run's folder is archived")
    parser.add_argument(
        "--keep", "--force", action="store_true",
        help="go on with the run of this name, or its earlier stage, although it was trained in another way",
    )  # fmt: skip
    budget = parser.add_mutually_exclusive_group()
    budget.add_argument("--fraction", type=float, help="shorten or stretch the recipe by this factor (train.fraction)")
    budget.add_argument(
        "--hours", type=float, help="shorten or stretch the recipe so that it takes this many hours (train.hours)"
    )
    parser.add_argument(
        "--fit-batch", action="store_true",
        help="fit the recipe's batch into the VRAM of your GPUs by gradient accumulation (train.fit_batch)",
    )  # fmt: skip
    parser.add_argument(
        "--fast", action="store_true",
        help="take all that your GPU and the network can use: a CUDA graph, compiled blocks, channels-last and "
        "bfloat16 (train.fast)",
    )  # fmt: skip
    parser.add_argument(
        "--all-stages", action="store_true",
        help="first train the earlier stages that are not finished; all stages share the budget of --hours or "
        "--fraction",
    )  # fmt: skip
    parser.add_argument(
        "--finish", action="store_true",
        help="for a run with WarmupStableDecayLR: begin the decay of the learning rate now, and then finish the run",
    )  # fmt: skip
    parser.add_argument("--where", action="store_true", help="validate the options, print the run folder and exit")
    trial = parser.add_mutually_exclusive_group()
    trial.add_argument(
        "--debug", action="store_true",
        help="take a few steps in one process, as the run debug_NAME: show the network's blocks, a batch, and "
        "parameters without a gradient",
    )  # fmt: skip
    trial.add_argument(
        "--overfit", type=int, metavar="N",
        help="train on the same N batches, as the run overfit_NAME: measure them, and draw the curves",
    )  # fmt: skip
    trial.add_argument(
        "--profile", action="store_true",
        help="take a few steps, as the run profile_NAME: show where time and memory go, and write PyTorch's trace",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    began = time.monotonic()  # the imports count towards --hours
    if given.finish and (given.fresh or given.all_stages):
        raise argparse.ArgumentError(None, "--finish ends one run that has begun: remove --fresh and --all-stages")
    if given.overfit is not None and given.overfit < 1:
        raise argparse.ArgumentError(None, f"--overfit: expected 1 or more batches, got {given.overfit}")
    flag = _flag_of_trial(given)
    if given.finish and flag:
        raise argparse.ArgumentError(None, f"--finish ends one run that has begun: remove {flag}")
    given.overrides = [*given.overrides, *overrides_of_flags(given)]
    with importing():
        from vsr.cli import launch
        from vsr.engine.planning.early_finish import request_finish
        from vsr.engine.train import train
        from vsr.utils.torch_private import import_compiler

    if given.where:
        return launch.print_folder(given, flag)
    with launch.reporting(resumes=not flag) as outcome:
        options = launch.load(given)
        if given.finish and request_finish(options):
            log.info("%s is training in another process, which now begins the decay, and then finishes", options.name)
            return 0
        with importing():
            import_compiler()
        if flag:
            _try_out(given, options, flag)
        elif given.all_stages:
            from vsr.engine.all_stages import RecipeStage, read_stages, train_all_stages

            stages = read_stages(RecipeStage(given.opt, options), given.overrides)
            train_all_stages(stages, fresh=given.fresh, keep=given.keep, began=began)
        else:
            train(options, fresh=given.fresh, keep=given.keep, began=began, overrides=given.overrides)
    return outcome.status


def _flag_of_trial(given: argparse.Namespace) -> str:
    """Return '--debug', '--overfit' or '--profile'; '' for a real run."""
    return next((f"--{name}" for name in ("debug", "overfit", "profile") if getattr(given, name)), "")


def _try_out(given: argparse.Namespace, options: "Options", flag: str) -> None:
    from vsr.config.dump import key_in
    from vsr.engine.all_stages import RecipeStage, read_stages
    from vsr.engine.debugging import Trial, try_out
    from vsr.processes.launcher import continue_alone

    if given.debug and not continue_alone():
        return
    last = RecipeStage(given.opt, options)
    stages = read_stages(last, given.overrides) if given.all_stages else [last]
    sets_length = "train.total_iter" in map(key_in, given.overrides)
    try_out([stage.options for stage in stages], Trial(flag, batches=given.overfit or 1, keeps_length=sets_length))


def overrides_of_flags(given: argparse.Namespace) -> list[str]:
    """Return the overrides for --fit-batch, --fast, --hours and --fraction. The last two replace the file's budget."""
    from vsr.config.from_python import budget_overrides

    fitting = ["train.fit_batch=true"] if given.fit_batch else []
    fast = ["train.fast=true"] if given.fast else []
    return [*fitting, *fast, *budget_overrides(given.hours, given.fraction)]
