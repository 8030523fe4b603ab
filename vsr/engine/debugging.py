"""Short trial runs: ``vsr train --debug``, ``--overfit`` and ``--profile``. They never resume. Start at ``try_out``.

Each of these trials is an ordinary run of ``train``, in a folder of its own. This file derives its options. Its
``Watch`` does the rest: ``DebugWatch`` is in ``watch.py``, the others in ``overfitting.py`` and ``profiling.py``.
"""

import itertools
import logging
import math
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from pathlib import Path
from typing import Any

from vsr.config import Component, DatasetOptions, Options, StageOptions, load_options
from vsr.config.sections.datasets import validation_keys
from vsr.config.sections.val import BestOptions
from vsr.engine.building import BuiltRun
from vsr.engine.overfitting import OVERFIT_LINES, OverfitWatch
from vsr.engine.planning.reference_batch import fits_batch, stated_batch
from vsr.engine.profiling import ProfileWatch, profiled_steps
from vsr.engine.run_folder import flag_of
from vsr.engine.train import Outcome, train
from vsr.engine.watch import DEBUG_SAMPLES, DebugWatch, Watch
from vsr.processes import dist, logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import DATASETS
from vsr.reports.tracking.log import TrainLog
from vsr.runs.folder import newest_weights, run_root
from vsr.utils import names
from vsr.utils.text import amount

log = logging.getLogger(__name__)

DEBUG, OVERFIT, PROFILE = "--debug", "--overfit", "--profile"

DEBUG_STEPS = 16
DEBUG_EVERY = 8  # steps between validations and checkpoints, as in BasicSR
DEBUG_FRAMES = 10  # validation clips are cut to this many frames

OVERFIT_STEPS = 500  # the minimum number of steps
OVERFIT_ROUNDS = 100  # the minimum number of passes over the batches
OVERFIT_WARMUP = 0.05  # the fraction of the steps that is warm-up


@dataclass(frozen=True)
class Trial:
    """What a flag asks for.

    Args:
        flag: DEBUG, OVERFIT or PROFILE.
        batches: The number of batches of OVERFIT.
        keeps_length: OVERFIT takes the steps of train.total_iter.
    """

    flag: str
    batches: int = 1
    keeps_length: bool = False


def try_out(stages: Sequence[Options], trial: Trial) -> Outcome:
    """Run a trial of each stage. Each trial starts from the weights of the previous stage's trial."""
    device = dist.init(stages[-1].dist.timeout)
    earlier = None
    for stated in stages:
        options = _apart(stated, trial.flag, follows_trial=earlier is not None)
        watch: Callable[[BuiltRun, TrainLog], Watch]
        if trial.flag == DEBUG:
            options = _for_debug(options)
            watch = partial(DebugWatch, stated=stated)
        elif trial.flag == OVERFIT:
            options = _for_overfit(options, trial)
            watch = partial(OverfitWatch, stated=stated, batches=trial.batches)
        else:
            steps, real_steps = profiled_steps(options.datasets["train"], device)
            options = _for_profile(options, steps)
            watch = partial(ProfileWatch, real_steps=real_steps)
        if train(options, earlier_stage=earlier, trial=trial.flag, watch=watch) is Outcome.STOPPED:
            return Outcome.STOPPED
        earlier = options
    return Outcome.FINISHED


def renamed(options: Options, flag: str) -> Options:
    """Return the options with the name of the trial: debug_NAME, or debug_NAME_2 if that folder is of another run."""
    keeps_name = flag == DEBUG and options.name.startswith("debug")  # as in BasicSR
    first = options.name if keeps_name else f"{flag.removeprefix('--')}_{options.name}"
    candidates = itertools.chain([first], (f"{first}_{number}" for number in itertools.count(2)))
    name = next(name for name in candidates if _is_free(Path(options.path.experiments_root, name), flag))
    if name != first:
        log.info("%s: takes the name %s, as it has not made the folder %s", flag, name, first)
    return replace(options, name=name)


def _is_free(root: Path, flag: str) -> bool:
    return not root.exists() or flag_of(root) == flag


def _apart(options: Options, flag: str, *, follows_trial: bool) -> Options:
    """Return the options of a new run that shares neither a folder, nor a state, nor a tracker with the real one."""
    options = replace(
        options,
        name=on_rank_0(lambda: renamed(options, flag).name),
        path=replace(options.path, resume_state=None),
        logger=replace(options.logger, visdom=None, wandb=None, mlflow=None, trackio=None),
        val=replace(options.val, val_at=[], early_stop=None),
    )
    named = options.path.pretrain_network_g
    if not isinstance(named, StageOptions):
        return options
    if follows_trial:  # the earlier trial may have no best weights
        return replace(options, path=replace(options.path, pretrain_network_g=replace(named, weights="last")))
    if on_rank_0(lambda: _has_weights(named)):
        return replace(options, accept=[*options.accept, "stale_stage"])
    log.info("%s: starts from random weights, as the stage %s has none yet", flag, named.stage)
    path = replace(options.path, pretrain_network_g=None)
    return replace(options, path=path, accept=[*options.accept, "random_frozen"])


def _has_weights(named: StageOptions) -> bool:
    with logs.muted(logging.WARNING):
        root = run_root(load_options(named.stage, kind="train"))
    return newest_weights(root / names.MODELS) is not None


def _lasting(options: Options, steps: int, *, log_every: int, save_every: int) -> Options:
    """Return the options of a run of ``steps`` steps. The warm-up, the milestones and the like are scaled with it."""
    fraction = steps / options.training.total_iter

    def in_recipe(interval: int) -> int:
        return max(interval, round(interval / fraction))

    return replace(
        options,
        train=replace(options.training, fraction=None if fraction == 1 else fraction, hours=None),
        val=replace(options.val, val_freq=in_recipe(save_every) if validation_keys(options.datasets) else None),
        logger=replace(options.logger, print_freq=in_recipe(log_every), save_checkpoint_freq=in_recipe(save_every)),
    )


def _plain(options: Options, accumulate: int) -> Options:
    """Return options whose steps are quick to start and can be stopped in a debugger.

    A step accumulates ``accumulate`` batches per process, whatever the recipe's total batch size is.
    """
    fits = fits_batch(options)  # if the real run divides its batch to fit into the memory, so does this one
    options = _with_training(options, accumulate=accumulate, scale_iterations=False, compile=False, cuda_graph=False)
    samples = stated_batch(options) * dist.world_size()
    options = _with_training(
        options, fit_batch=fits, reference_batch=samples if fits else None, reference_batch_per_gpu=None
    )
    return replace(
        options, datasets={key: replace(each, num_worker_per_gpu=0) for key, each in options.datasets.items()}
    )


def _steady(options: Options) -> Options:
    """Return the options of a run without validation, all of whose steps are alike.

    Every step uses the crop and batch size of the recipe's first step, and trains the parameters of its last step.
    """
    section = options.datasets["train"]
    section = replace(
        section,
        schedule={name: entry for name, entry in section.schedule.items() if entry.from_step == 1},
        iters=[options.training.total_iter] if section.iters else [],
        gt_sizes=section.gt_sizes[:1],
        mini_batch_sizes=section.mini_batch_sizes[:1],
    )
    val = replace(options.val, metrics={}, protocol=None, best=BestOptions(), compare_alone=False, weights="raw")
    freeze = options.training.freeze
    options = _with_training(options, freeze=freeze if freeze and freeze.until is None else None, net_d_init_iters=0)
    return replace(options, datasets={"train": section}, val=val)


def _with_training(options: Options, **changes: Any) -> Options:
    return replace(options, train=replace(options.training, **changes))


def _for_debug(options: Options) -> Options:
    steps = min(DEBUG_STEPS, options.training.total_iter)
    options = _lasting(_plain(options, options.training.accumulate), steps, log_every=1, save_every=DEBUG_EVERY)
    log.info(
        "%s: %s in one process, without workers or compiling; it validates on %d samples of each set",
        DEBUG, amount(steps, "step"), DEBUG_SAMPLES,
    )  # fmt: skip
    return replace(
        options,
        datasets={key: each if key == "train" else _with_short_clips(each) for key, each in options.datasets.items()},
        val=replace(options.val, crop_frames=0),
        find_unused_parameters=True,  # ``DebugWatch`` names all of them at the end
    )


def _with_short_clips(section: DatasetOptions) -> DatasetOptions:
    """Return a validation set of whole clips with only their first frames; any other set as it is."""
    args = section.dataset.args
    if "frames" not in args or not hasattr(DATASETS.get(section.dataset.type), "frame"):
        return section
    first, last = args["frames"] or (0, -1)
    if args.get("num_frame", -1) > 0:
        changed = {"num_frame": min(args["num_frame"], DEBUG_FRAMES)}
    elif first >= 0 and (last == -1 or last >= first + DEBUG_FRAMES):
        changed = {"frames": [first, first + DEBUG_FRAMES - 1]}  # type: ignore[dict-item]
    else:
        return section
    return replace(section, dataset=replace(section.dataset, args={**args, **changed}), fingerprint=None)


def _for_overfit(options: Options, trial: Trial) -> Options:
    total = options.training.total_iter
    steps = total if trial.keeps_length else max(OVERFIT_STEPS, OVERFIT_ROUNDS * trial.batches)
    options = _with_training(_steady(_plain(options, 1)), warmup_iter=round(OVERFIT_WARMUP * total) or -1)
    if options.training.scheduler and not options.has_foreign_code:  # restarts would hide the trend of the curve
        options = _with_training(options, scheduler=Component(type="WarmupStableDecayLR", args={}))
    log.info(
        "%s: %s on the first %s of each process. For another length, add --set train.total_iter=STEPS",
        OVERFIT, amount(steps, "step"), "batch" if trial.batches == 1 else f"{trial.batches} batches",
    )  # fmt: skip
    return _lasting(options, steps, log_every=math.ceil(steps / OVERFIT_LINES), save_every=steps)


def _for_profile(options: Options, steps: int) -> Options:
    fits = fits_batch(options)
    options = _steady(options)
    if options.training.scale_iterations:  # it would multiply the steps
        options = _with_training(options, scale_iterations=False, fit_batch=fits)
    return _lasting(options, steps, log_every=steps, save_every=steps)
