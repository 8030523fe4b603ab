"""List and scale the options that count training steps. Each such option declares that in ``Trait.steps``."""

import dataclasses
import re
from collections.abc import Callable, Mapping
from dataclasses import replace
from fractions import Fraction
from typing import Any

from vsr.config.check import table_named
from vsr.config.fields import Component, Steps, key_of
from vsr.config.schema import Options
from vsr.config.traits import Setting, top_level, walk

# Scaling adds this key to a scheduler's arguments. Its value is [steps of the run, steps of the recipe], and only their
# ratio counts. The key is not a Python identifier, so it cannot clash with a real argument.
STRETCH = "train.budget"

Interval = Callable[[str, int], int]  # (key path, steps in the recipe) -> steps in the run

_SCHEDULER = ("train", "scheduler")
_LIKE_STEPS = re.compile(r"(^|_)(iters?|iterations?|steps?|milestones?)(_|$)")
_MAY_COUNT_STEPS = ("extra.", "train.losses.", "train.optim_g.", "train.optim_d.", "train.batch_augment.")


def step_options(options: Options) -> list[Setting]:
    """Return each number in the options that counts steps; a list gives one for each entry ('val.val_at.0')."""
    return [setting for setting in walk(top_level(options)) if setting.trait.steps and setting.is_number]


def unscaled_keys(options: Options) -> list[str]:
    """Return the keys of users' classes whose names suggest a number of steps, but which declare no trait."""
    keys = []
    for setting in walk(top_level(options)):
        is_silent = setting.declared.trait is None and setting.trait.steps is None
        has_value = setting.value is not None and not isinstance(setting.value, Mapping | Component)
        # The scheduler of a class for BasicSR is stretched as a whole.
        is_of_users = setting.key.startswith(_MAY_COUNT_STEPS) and not setting.key.startswith("extra.train.scheduler.")
        if is_silent and has_value and is_of_users and _LIKE_STEPS.search(setting.path[-1]):
            keys.append(setting.key)
    return keys


def scale_count(value: Any, factor: float) -> Any:
    """Multiply a number of steps, or a list of them. None, 0 and -1 stay: they mean 'at once' or 'never'."""
    if isinstance(value, list | tuple):
        return [scale_count(entry, factor) for entry in value]
    if value is None or value <= 0:
        return value
    return max(1, round(value * factor))


def scale_steps(
    options: Options, factor: float, *, interval: Interval | None = None, stretch_curve: bool = False
) -> Options:
    """Return the options of a training run with all numbers of steps multiplied, and a schedule that follows them.

    Args:
        options: Options with a section train. They may have been scaled before.
        factor: The factor on the numbers of steps. 0.5 halves the run.
        interval: Returns the new number of steps between logs, saves and validations. None: these intervals are kept.
        stretch_curve: Keep the arguments of the schedule, and stretch its time axis instead. This preserves the curve
            even in very short runs. A schedule with arguments of unknown meaning is always stretched.
    """

    def scaled(setting: Setting) -> Any:
        is_schedule = setting.path == _SCHEDULER and setting.value is not None
        if is_schedule and not _ends_with_run(setting.value) and (stretch_curve or not _is_understood(setting)):
            return _stretched(setting.value, _ratio(options, factor, in_steps=stretch_curve))
        if not (setting.is_number and setting.trait.steps):
            return _with_entries(setting, scaled)
        if setting.trait.steps == "interval" and interval and setting.value > 0:
            return interval(setting.key, setting.value)
        return _scale(setting.value, setting.trait.steps, factor)

    result: Options = scaled(top_level(options))
    return result


def _scale(value: int, kind: Steps, factor: float) -> Any:
    if kind in ("fixed", "interval"):
        return value
    if kind == "next":
        return scale_count(value - 1, factor) + 1
    if kind == "first":
        return max(scale_count(value, factor), min(value, 2))
    return scale_count(value, factor)


def _is_built_in(scheduler: Component) -> bool:
    return scheduler.type in table_named("SCHEDULERS").table


def _ends_with_run(scheduler: Component) -> bool:
    """Return whether a schedule is vsr's WarmupStableDecayLR, which takes the last step of the run."""
    return scheduler.type == "WarmupStableDecayLR" and _is_built_in(scheduler)


def _is_understood(scheduler: Setting) -> bool:
    """Return whether scaling the arguments of a schedule scales its curve."""
    if STRETCH in scheduler.value.args:
        return False
    annotated = [argument.trait for argument in scheduler.declared_keys.values() if argument.trait]
    if _is_built_in(scheduler.value) or any(trait.steps for trait in annotated):
        return True
    # The class declares no traits. Only the usual names are known, and any other integer may count steps, too.
    numbers = [setting for setting in walk(scheduler) if setting.is_number]
    is_doubtful = any(not each.trait.steps and each.value > 1 and each.value % 1 == 0 for each in numbers)
    return any(each.trait.steps for each in numbers) and not is_doubtful


def _ratio(options: Options, factor: float, *, in_steps: bool) -> tuple[int, int]:
    """Return the factor as two integers. They depend on total_iter, which may be raised, only with ``in_steps``."""
    if in_steps and options.train is not None:
        return scale_count(options.train.total_iter, factor), options.train.total_iter
    return Fraction(factor).limit_denominator().as_integer_ratio()


def _stretched(scheduler: Component, ratio: tuple[int, int]) -> Component:
    steps, recipe_steps = scheduler.args.get(STRETCH, (1, 1))
    return replace(scheduler, args={**scheduler.args, STRETCH: [steps * ratio[0], recipe_steps * ratio[1]]})


def _with_entries(setting: Setting, convert: Callable[[Setting], Any]) -> Any:
    """Return the value of a setting with each entry converted; the same object if none changes."""
    changes = {}
    for child in setting.children():
        value = convert(child)
        if value is not child.value:
            changes[child.path[-1]] = value
    return _replaced(setting.value, changes) if changes else setting.value


def _replaced(value: Any, changes: Mapping[str, Any]) -> Any:
    """Return a section, component, mapping or list with other values for some of its keys."""
    if isinstance(value, Component):
        return replace(value, args=_replaced(value.args, changes))
    if isinstance(value, Mapping):
        return {key: changes.get(str(key), entry) for key, entry in value.items()}
    if isinstance(value, list | tuple):
        return type(value)(changes.get(str(index), entry) for index, entry in enumerate(value))
    fields = {}
    for field in dataclasses.fields(value):
        if field.metadata.get("rest"):
            fields[field.name] = _replaced(getattr(value, field.name), changes)
        elif key_of(field) in changes:
            fields[field.name] = changes[key_of(field)]
    return replace(value, **fields)
