"""``differences``: how two runs differ, in the words of the options, and what each difference affects."""

import os
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PureWindowsPath
from typing import Any, Literal

from vsr.config import effects as of_options
from vsr.config.fields import EFFECTS, Effect
from vsr.config.traits import trait_at
from vsr.config.upgrade import PER_SAMPLE
from vsr.runs import probe
from vsr.runs.code import edited_definitions
from vsr.runs.identity import TRAINING, Identity
from vsr.runs.origin import Origin, listed
from vsr.utils.text import and_more

Part = Literal["options", "steps", "samples", "data", "code", "start", "teacher", "edits", "measured"]  # of an Identity

STARTING_WEIGHTS = "path.pretrain_network_g"

# The options on which the readings of a topic depend. Those of other topics depend on all.
_DEPENDS_ON = {
    probe.NETWORK: (
        "network_g",
        "datasets.train",
        "scale",
        "color",
        "model_type",
    ),  # the samples give the input's shape
    probe.SAMPLES: ("datasets.train", "scale", "color", "arrays"),
}


@dataclass(frozen=True, kw_only=True)
class Difference:
    """One thing in which two runs differ.

    Args:
        part: The field of ``Identity``.
        key: The key path of an option, or words around one: 'the data of datasets.train'.
        before, now: The values of the first and of the second run, as plain data; None: not set.
        words: What follows the key in a message, if the values would say nothing.
        of_code: Whether the difference lies in the code, of this run or of an earlier stage.
        is_unchecked: Whether that code was edited, and nothing shows whether it matters.
    """

    part: Part
    key: str
    before: Any
    now: Any
    affects: Effect
    words: str = ""
    of_code: bool = False
    is_unchecked: bool = False

    def __str__(self) -> str:
        if self.words:
            return f"{self.key} {self.words}"
        return f"{self.key} was {listed(self.before) or 'null'} and is {listed(self.now) or 'null'} now"


def differences(before: Identity, now: Identity, effects: Collection[Effect] = EFFECTS) -> list[Difference]:
    """Return the differences that have one of these effects. What either run has not recorded is no difference."""
    of_start = list(_of_start(before, now))
    of_data = list(_of_data(before, now))
    options = [_by_content(difference, before, now, of_start) for difference in _of_options(before, now)]
    options = [replace(each, affects="place") if _is_spelling(each, before, now) else each for each in options]
    found = [
        *options,
        *_of_numbers(before, now),
        *of_data,
        *_of_code(before, now, [*options, *of_data]),
        *of_start,
        *_of_edits(before, now),
        *_of_measurement(before, now),
    ]
    return [difference for difference in found if difference.affects in effects]


def _of_options(before: Identity, now: Identity) -> list[Difference]:
    found = []
    have_drop_path = all((run.options.get("network_g") or {}).get("drop_path_rate") for run in (before, now))
    for each in of_options.differences(before.options, now.options):
        if each.key == f"network_g.{PER_SAMPLE}" and not have_drop_path:  # it has no effect on one of them
            continue
        is_whole_set = each.key.startswith("datasets.") and each.key.count(".") == 1
        words = ("was removed" if each.now is None else "was added") if is_whole_set else ""
        found.append(Difference(part="options", words=words, **vars(each)))
    return found


def _by_content(option: Difference, before: Identity, now: Identity, of_start: list[Difference]) -> Difference:
    """Return the difference of an option; the path of the starting weights affects only what their content does."""
    if not option.key.startswith(STARTING_WEIGHTS) or before.start is None or now.start is None:
        return option
    if not of_start:
        return replace(option, affects="place")
    # Each seed may have a first stage of its own. Its best and its last weights are still two things.
    is_same_file = PureWindowsPath(str(option.before)).name == PureWindowsPath(str(option.now)).name
    if is_same_file and all(difference.affects == "seed" for difference in of_start):
        return replace(option, affects="seed")
    return option


def _is_spelling(option: Difference, before: Identity, now: Identity) -> bool:
    """Return whether an option only says where the same data or the same code are, or what they are called."""
    section, *path = option.key.split(".")
    if section == "imports":  # what the modules do is judged as code
        return True
    if section == "datasets" and len(path) > 1 and _is_moved(option, path[0], before, now):
        return True
    if section in ("network_g", "network_d", "train") and has_moved(option):  # such as the weights of a flow network
        return _agree(before.probe, now.probe, probe.STEP)
    if before.code == now.code:
        return False
    if option.affects == "measurement":
        return False  # measuring again costs little
    topic = next((each for each in _DEPENDS_ON if option.key.startswith(f"{each}.")), probe.STEP)
    if not _agree(before.probe, now.probe, topic):
        return False
    is_class = option.key in ("model_type", "basicsr") or option.key.endswith(".type")
    return is_class or _is_renamed_argument(option, before, now)  # last, because it walks through all options


def has_moved(option: Difference) -> bool:
    """Return whether an option has named a path that is gone, and now names one that exists."""
    are_texts = isinstance(option.before, str) and isinstance(option.now, str)
    return are_texts and os.path.exists(option.now) and not os.path.exists(option.before)


def _is_moved(option: Difference, key: str, before: Identity, now: Identity) -> bool:
    old = before.data.get(key)
    new = now.data.get(key)
    if not (old and new and old.has_same_content(new)) or None in (option.before, option.now):
        return False
    is_recorded = trait_at(option.key, now.options).locates == "recorded"
    if key == "train" and all(each.probe and probe.SAMPLES in each.probe.readings for each in (before, now)):
        # The user's own set may list no files, and its path may have any name.
        is_path = isinstance(option.now, str) and ("/" in f"{option.before}{option.now}" or os.path.exists(option.now))
        return (is_path or is_recorded) and _agree(before.probe, now.probe, probe.SAMPLES)
    return bool(old.sized) and is_recorded


def _is_renamed_argument(option: Difference, before: Identity, now: Identity) -> bool:
    """Return whether an argument of a class is gone; or is new, with its default or the value of one that is gone."""
    *path, name = option.key.split(".")
    old = _section(before.options, path)
    new = _section(now.options, path)
    if "type" not in old or "type" not in new:
        return False
    if name in old:
        return name not in new
    gone = [value for key, value in old.items() if key not in new]
    chosen = of_options.chosen_values(now.options)
    return option.now in gone or not any(f"{key}.".startswith(f"{option.key}.") for key in chosen)


def _section(options: Any, path: Sequence[str]) -> Mapping[str, Any]:
    for name in path:
        if isinstance(options, list) and name.isdecimal() and int(name) < len(options):
            options = options[int(name)]
        else:
            options = options.get(name) if isinstance(options, Mapping) else None
    return options if isinstance(options, Mapping) else {}


def _agree(before: probe.Probe | None, now: probe.Probe | None, topic: str) -> bool:
    """Return whether both probes have readings of a topic, and these are equal. The step stands for all topics."""
    if before is None or now is None or topic not in before.readings or topic not in now.readings:
        return False
    changed = probe.changed_topics(before.readings, now.readings)
    return not changed if topic == probe.STEP else topic not in changed


def _of_numbers(before: Identity, now: Identity) -> Iterator[Difference]:
    compared: list[tuple[Part, str, Effect]] = [
        ("steps", "the last step", "length"),
        ("samples", "the number of samples per step", "result"),
        ("teacher", "the digest of train.teacher.weights", "result"),
    ]
    for part, key, effect in compared:
        old = getattr(before, part)
        new = getattr(now, part)
        if None not in (old, new) and old != new:
            yield Difference(part=part, key=key, before=old, now=new, affects=effect)


def _of_data(before: Identity, now: Identity) -> Iterator[Difference]:
    for key, new in now.data.items():
        old = before.data.get(key, new)
        if not old.has_same_content(new):
            effect: Effect = "result" if key == "train" else "measurement"
            found = Difference(
                part="data", key=f"the content of datasets.{key}", before=str(old), now=str(new), affects=effect
            )
            is_remade = (old.samples, old.names) == (new.samples, new.names)
            yield replace(found, words="has changed under the same file names") if is_remade else found


def _of_code(before: Identity, now: Identity, others: Sequence[Difference]) -> Iterator[Difference]:
    """Yield what the code computes in another way; or else its edits, unless the probes show them to be harmless."""
    keys = [each.key.removeprefix("the content of ") for each in others if each.affects in ("rates", "result")]
    keys = [key for key in keys if not key.startswith("path.")]  # a probe loads no starting weights
    topics = [*_changed_topics(before.probe, now.probe), *_changed_topics(before.network, now.network)]
    changed = [each for each in dict.fromkeys(topics) if not any(k.startswith(_DEPENDS_ON.get(each, "")) for k in keys)]
    for topic in probe.causes(changed):
        yield changed_code(topic)
    if changed:
        return

    unchecked = "these runs cannot show whether that matters"
    if before.probe and now.probe:
        if lacking := {**before.probe.unchecked, **now.probe.unchecked}:
            unchecked = "{} cannot be checked ({})".format(*next(iter(lacking.items())))
        elif before.probe.basis.is_taken_like(now.probe.basis) and not keys:
            return
    elif now.probe:
        unchecked = "cannot be checked, as no sweep had probed the run before the edit"
    edited = edited_definitions(before.code or {}, now.code or {}, same_options=not keys)
    if edited:
        yield unchecked_edit(edited, unchecked)


def _changed_topics(before: probe.Probe | None, now: probe.Probe | None) -> list[str]:
    """Return the topics that differ, as far as two probes compare. With one basis they differ only by chance."""
    if before is None or now is None or before.basis == now.basis:
        return []
    changed = probe.changed_topics(before.readings, now.readings)
    if before.basis.is_taken_like(now.basis):
        return changed
    is_same_input = before.basis.device == now.basis.device and before.inputs == now.inputs
    return [probe.NETWORK] if probe.NETWORK in changed and is_same_input else []


def unprobed_edits(before: probe.Probe, now: probe.Probe, *, same_options: bool) -> list[str]:
    """Return the definitions that were edited between two measurements, unless their readings cover everything."""
    is_covered = all(each.readings and not each.unchecked for each in (before, now))
    if before.basis.code == now.basis.code or (is_covered and before.basis.is_taken_like(now.basis)):
        return []
    return edited_definitions(before.code or {}, now.code or {}, same_options=same_options)


def changed_code(topic: str) -> Difference:
    """Return the difference of a topic whose readings have changed."""
    return code_difference(f"the code of {topic}", "computes something else now")


def code_difference(key: str, words: str) -> Difference:
    """Return a difference in the code of training. Its values are the changed lines, which a message adds."""
    return Difference(
        part="code", key=key, before="one version", now="another", affects="result", words=words, of_code=True
    )


def unchecked_edit(definitions: Sequence[str], why: str) -> Difference:
    """Return the difference of edited definitions whose effect is unknown."""
    found = code_difference(f"the code of {and_more(definitions, 4)}", f"was edited, and {why}")
    return replace(found, is_unchecked=True)


def _of_start(before: Identity, now: Identity) -> Iterator[Difference]:
    """Yield how the runs differ that have trained the starting weights; if that is unknown, that the weights do."""
    old = before.start
    new = now.start
    if old is None or new is None or old.digest == new.digest:
        return
    causes = differences(old.run, new.run, TRAINING) if old.run and new.run else []
    for cause in causes:
        effect: Effect = "seed" if cause.affects == "seed" else "result"
        yield replace(cause, part="start", key=f"in the run of {STARTING_WEIGHTS}, {cause.key}", affects=effect)
    if not causes:
        key = f"the digest of {STARTING_WEIGHTS}"
        yield Difference(part="start", key=key, before=old.digest, now=new.digest, affects="result")


def _of_edits(before: Identity, now: Identity) -> Iterator[Difference]:
    if before.edits is None or now.edits is None or list(before.edits) == list(now.edits):
        return
    key = "what was changed during the run"
    yield Difference(part="edits", key=key, before=_edits_text(before), now=_edits_text(now), affects="result")


def _edits_text(identity: Identity) -> str:
    texts = [f"after step {edit.step} {edit.text}" for edit in identity.edits or ()]
    return f"({'; '.join(texts)})" if texts else "nothing"


def _of_measurement(before: Identity, now: Identity) -> Iterator[Difference]:
    for name, origin in now.measured.items():
        earlier = _aspects(before.measured.get(name, origin))
        for aspect, new in _aspects(origin).items():
            old = earlier.get(aspect)
            if None not in (old, new) and old != new:
                yield Difference(part="measured", key=f"{aspect} on {name}", before=old, now=new, affects="measurement")


def _aspects(origin: Origin) -> dict[str, Any]:
    """Return how a set was measured; None: unknown. ``Origin.section`` is left out: it holds the seed."""
    return {
        **{f"the definition of val.metrics.{name}": text for name, text in origin.definitions.items()},
        "val.totals": origin.totals,
        "the fingerprint of the files": origin.data or None,
        "the making of LQ": origin.lq or None,
        "the method of inference": origin.method or "plain",
        "the tile size that val.auto_tile chose": "none" if origin.auto_tile == 0 else origin.auto_tile,
    }
