"""Compare two sets of options, and classify each difference by its effect. Both may be plain data or ``Options``."""

from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from typing import Any

from vsr.config.dump import to_data
from vsr.config.fields import EFFECTS, Effect
from vsr.config.schema import Options
from vsr.config.traits import Setting, top_level, trait_at
from vsr.utils.logins import without_logins

AnyOptions = Options | Mapping[str, Any]  # checked options, or plain data as ``to_data`` and options.yml have them


@dataclass(frozen=True, kw_only=True)
class Difference:
    """An option with two values, as plain data; None: not set. A section that only one side has is one difference."""

    key: str
    before: Any
    now: Any
    affects: Effect


def effect_of(key: str, options: AnyOptions | None = None) -> Effect:
    """Return what a change of a key path affects. ``options`` name the classes, whose arguments may declare that."""
    return trait_at(key, options).affects or "result"


def differences(before: AnyOptions, now: AnyOptions, effects: Collection[Effect] = EFFECTS) -> list[Difference]:
    """Return the options that differ and have one of these effects.

    A key that one side lacks counts as its default. If either side is empty, and so unknown, there are no differences.
    """
    if not before or not now:
        return []
    old, new = (to_data(each) if isinstance(each, Options) else each for each in (before, now))
    alike = {name for name in old if name in new and old[name] == new[name]}  # most sections are, and need no walk
    old, new = ({name: value for name, value in each.items() if name not in alike} for each in (old, new))
    found = _differences(_compared(old), _compared(new))
    return [difference for difference in found if difference.affects in effects]


def chosen_values(options: AnyOptions, effects: Collection[Effect] = EFFECTS) -> dict[str, Any]:
    """Return the values with these effects that are not the defaults, by sorted key path.

    Adding a new option to vsr does not change the result, so it is suitable for hashes and for grouping runs.
    """
    found = _chosen(_compared(options))
    values = {setting.key: _plain(setting.value) for setting in found if setting.trait.affects in effects}
    return dict(sorted(values.items()))


def _compared(options: AnyOptions) -> Setting:
    """Return options without their logins: runs store none, and a renewed password changes no run."""
    return top_level(without_logins(to_data(options)))


def _differences(before: Setting, now: Setting) -> Iterator[Difference]:
    if before.value == now.value:
        return
    if now.key == "train.precision" and now.value == "auto":  # a run stores its choice, and keeps it
        return
    old = _plain(before.value)
    new = _plain(now.value)
    if old == new:
        return
    if isinstance(old, dict) and isinstance(new, dict):
        names = list({**old, **new})
    elif _has_sections(old) and _has_sections(new) and len(old) == len(new):
        names = [str(index) for index in range(len(new))]
    else:
        yield Difference(key=now.key, before=old, now=new, affects=_effect(before, now))
        return
    for name in names:
        yield from _differences(before.child(name), now.child(name))


def _effect(before: Setting, now: Setting) -> Effect:
    """Return the more serious of the two effects. They can differ, because the two sides may have different classes."""
    return next(effect for effect in EFFECTS if effect in (before.trait.affects, now.trait.affects))


def _chosen(setting: Setting) -> Iterator[Setting]:
    default = _plain(setting.declared.default)
    value = _plain(setting.value)
    if value == default:
        return
    if not (isinstance(value, dict) or _has_sections(value)):
        yield setting
        return
    below = [each for child in setting.children() for each in _chosen(child)]
    if not below and default is None:  # a section that is switched on, with all its defaults
        yield replace(setting, value={})
    yield from below


def _has_sections(value: Any) -> bool:
    return isinstance(value, list) and any(isinstance(entry, dict) for entry in value)


def _plain(value: Any) -> Any:
    """Return a value as plain data in which tuples are lists, as they are after a round trip through a file."""
    if isinstance(value, list | tuple):
        return [_plain(entry) for entry in value]
    if isinstance(value, Mapping):
        return {key: _plain(entry) for key, entry in value.items()}
    return to_data(value)
