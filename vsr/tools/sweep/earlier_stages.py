"""Give each run of a sweep its earlier stages; runs that do not differ in a stage share it."""

import itertools
from collections.abc import Sequence
from dataclasses import replace

from vsr.config import Options, StageOptions
from vsr.config.dump import is_within, key_in, override
from vsr.config.effects import differences
from vsr.config.fields import Effect
from vsr.engine.all_stages import RecipeStage, read_stages
from vsr.engine.planning.scaling import recipe_steps
from vsr.runs.record import TRAINING
from vsr.tools.sweep.sweep_file import PlannedRun
from vsr.tools.sweep.sweep_run import SweepRun

BUDGET = ("fraction", "hours", "fit_batch")  # options of train that all stages take from the last one


def with_earlier_stages(
    run: SweepRun, planned: PlannedRun, last_stage_only: Sequence[str], known: list[SweepRun]
) -> SweepRun:
    """Return a run with its stages. ``known`` has the stages of the runs before it, and gets the new ones."""
    passed_on = [text for text in planned.overrides if not is_within(key_in(text), last_stage_only)]
    stages = read_stages(RecipeStage(planned.option_file, run.options), passed_on)
    if len(stages) == 1:
        return run
    all_steps = sum(recipe_steps(stage.options) for stage in stages)

    earlier = None
    for number, (stage, following) in enumerate(itertools.pairwise(stages), start=1):
        options = stage.options
        overrides = list(stage.overrides)
        if any(getattr(run.options.training, name) for name in BUDGET):
            overrides += [override(f"train.{name}", getattr(options.training, name)) for name in BUDGET]
        if overrides:  # else it is the run of its option file, and keeps that name
            options = replace(options, name=f"{run.options.name}_stage{number}")
            overrides.append(override("name", options.name))
        arguments = ["-opt", stage.file, "--set", *overrides] if overrides else ["-opt", stage.file]
        new = _with_share_of_hours(SweepRun(options, arguments, earlier=earlier, present=run.present), all_steps)

        earlier = next((other for other in known if _is_same_stage(other, new, following.options)), new)
        if earlier is new:
            known.append(new)
    return _with_share_of_hours(replace(run, earlier=earlier), all_steps)


def _with_share_of_hours(run: SweepRun, all_steps: int) -> SweepRun:
    """Give a stage the share of train.hours that it has of the recipe's steps."""
    train = run.options.training
    if train.hours is None:
        return run
    hours = float(f"{train.hours * recipe_steps(run.options) / all_steps:.6g}")
    options = replace(run.options, train=replace(train, hours=hours))
    return replace(run, options=options, arguments=[*run.arguments, override("train.hours", hours)])


def _is_same_stage(one: SweepRun, other: SweepRun, following: Options) -> bool:
    """Return whether two stages give the same weights to the stage that follows."""
    named = following.path.pretrain_network_g
    effects: list[Effect] = list(TRAINING)
    if isinstance(named, StageOptions) and named.weights == "best":
        effects.append("measurement")
    is_as_precise = one.options.training.precision == other.options.training.precision  # 'auto' differs from none
    return one.earlier is other.earlier and is_as_precise and not differences(one.options, other.options, effects)
