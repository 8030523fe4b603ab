"""Compare two run records, and classify what each difference affects. This runs no network and reads no file.

Every comparison of runs, tests or restore jobs uses ``differences``; see docs/resume.md.
"""

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import PureWindowsPath
from typing import Any, Literal

from vsr.config import effects as option_effects
from vsr.config.dump import PER_SAMPLE
from vsr.config.fields import EFFECTS, Effect
from vsr.config.traits import trait_at
from vsr.runs.origin import listed
from vsr.runs.record import FOLDER, TRAINING, Record
from vsr.utils.source_files import OTHER_STATEMENTS, Source
from vsr.utils.text import and_more

Part = Literal["options", "steps", "samples", "data", "source", "output", "start", "teacher", "edits"]

STARTING_WEIGHTS = "path.pretrain_network_g"
EDITED_OUTPUT = "computes something else now"


@dataclass(frozen=True, kw_only=True)
class Difference:
    """One thing in which two records differ.

    Args:
        part: The part of the ``Record``.
        key: The key path of an option, or words around one: 'the content of datasets.train'.
        before, now: The values of the first and of the second record, as plain data; None: not set.
        words: The text that follows the key in a message, such as 'was edited', if the values are not informative.
        definitions: The classes and functions that were edited, in this run or in an earlier stage.
    """

    part: Part
    key: str
    affects: Effect
    before: Any = "one version"
    now: Any = "another"
    words: str = ""
    definitions: Sequence[str] = ()

    def __str__(self) -> str:
        if self.words:
            return f"{self.key} {self.words}"
        return f"{self.key} was {listed(self.before) or 'null'} and is {listed(self.now) or 'null'} now"


def differences(before: Record, now: Record, effects: Collection[Effect] = EFFECTS) -> list[Difference]:
    """Return the differences that have one of these effects. A field that either record lacks is ignored.

    If the user accepted changes by --keep, a record has several versions. For the training, the closest pair counts.
    """
    found = [each for each in _between(before, now) if each.affects in effects]
    if not (before.kept or now.kept):
        return found
    of_training = [effect for effect in effects if effect in TRAINING]
    of_versions = (differences(one, other, of_training) for one in before.versions for other in now.versions)
    return [*min(of_versions, key=len), *(each for each in found if each.affects not in TRAINING)]


def _between(before: Record, now: Record) -> list[Difference]:
    of_start = list(_of_start(before, now))
    options = [replace(each, affects=_effect(each, before, now, of_start)) for each in _of_options(before, now)]
    return [
        *options,
        *_of_numbers(before, now),
        *_of_data(before, now),
        *_of_source(before, now, options),
        *of_start,
        *_of_output(before, now, options),
        *_of_edits(before, now),
    ]


def _of_options(before: Record, now: Record) -> Iterator[Difference]:
    have_drop_path = all((run.options.get("network_g") or {}).get("drop_path_rate") for run in (before, now))
    for each in option_effects.differences(before.options, now.options):
        if each.key == f"network_g.{PER_SAMPLE}" and not have_drop_path:  # it has no effect on one of them
            continue
        if each.key == "train.fit_batch" and (each.before, each.now) == (False, None):  # a run keeps its value
            continue
        if each.key == "train.reference_batch_per_gpu" and _recipe_batch(before) == _recipe_batch(now):
            continue
        is_whole_set = each.key.startswith("datasets.") and each.key.count(".") == 1
        words = ("was removed" if each.now is None else "was added") if is_whole_set else ""
        yield Difference(part="options", words=words, **vars(each))


def _recipe_batch(run: Record) -> int | None:
    """Return the recipe's batch size per GPU. train.reference_batch_per_gpu holds it only if the run uses another."""
    own = ((run.options.get("datasets") or {}).get("train") or {}).get("batch_size_per_gpu")
    return (run.options.get("train") or {}).get("reference_batch_per_gpu") or own


def _effect(option: Difference, before: Record, now: Record, of_start: Sequence[Difference]) -> Effect:
    """Return what a changed option affects. A changed path affects only the 'place' if its content is the same."""
    if option.key.startswith(STARTING_WEIGHTS) and before.start and now.start:
        return _effect_of_start(option, of_start)
    # the code is compared instead
    if option.key == "imports" or (option.key == "basicsr" and option.before and option.now):
        return "place"
    return "place" if _has_moved(option, before, now) else option.affects


def _effect_of_start(option: Difference, of_start: Sequence[Difference]) -> Effect:
    is_same_file = PureWindowsPath(str(option.before)).name == PureWindowsPath(str(option.now)).name
    if option.key == f"{STARTING_WEIGHTS}.weights":  # a stage's best and last weights differ
        return option.affects
    if not of_start:
        return "place"
    if is_same_file and all(difference.affects == "seed" for difference in of_start):  # each seed has its first stage
        return "seed"
    return option.affects


def _has_moved(option: Difference, before: Record, now: Record) -> bool:
    """Return whether a changed path option still points to the same content."""
    old = before.paths.get(option.key)
    new = now.paths.get(option.key)
    if None in (option.before, option.now) or (old and new and old != new):
        return False
    if old and new and old != FOLDER:
        return True
    section, key, *_ = [*option.key.split("."), ""]
    if section != "datasets" or key not in before.data or key not in now.data:
        return False
    is_path = bool(old or new) or trait_at(option.key, now.options).locates == "recorded"
    return is_path and before.data[key].has_files and before.data[key].has_same_content(now.data[key])


def _of_numbers(before: Record, now: Record) -> Iterator[Difference]:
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


def _of_data(before: Record, now: Record) -> Iterator[Difference]:
    for name, new in now.data.items():
        old = before.data.get(name, new)
        if old.has_same_content(new):
            continue
        is_remade = (old.samples, old.names) == (new.samples, new.names)
        yield Difference(
            part="data",
            key=f"the content of datasets.{name}",
            before=str(old),
            now=str(new),
            affects="result" if name == "train" else "measurement",
            words="has changed under the same file names" if is_remade else f"has changed from {old} to {new}",
        )


def _of_source(before: Record, now: Record, options: Sequence[Difference]) -> Iterator[Difference]:
    is_same_vsr = before.version == now.version != ""
    compared: list[tuple[Effect, Source | None, Source | None]] = [
        ("result", before.source, now.source),
        ("measurement", before.measuring, now.measuring),
    ]
    for effect, old, new in compared:
        if old is None or new is None:
            continue
        edited = [label for label in new if old.get(label, new[label]) != new[label]]
        # Other options lead to other definitions, and so may another version of vsr.
        has_other_options = any(each.affects in ("rates", effect) for each in options)
        if is_same_vsr and not has_other_options and bool(before.options) == bool(now.options):
            edited += _only_in(new, old)
            edited += [label for label in _only_in(old, new) if label.endswith(OTHER_STATEMENTS)]
        if not is_same_vsr:  # the output shows whether an update has changed the network
            edited = [label for label in edited if not label.startswith("vsr.")]
        if edited:
            key = f"the code of {and_more(edited, 4)}"
            yield Difference(part="source", key=key, affects=effect, words="was edited", definitions=edited)


def _only_in(one: Mapping[str, str], other: Mapping[str, str]) -> list[str]:
    """Return the definitions that ``other`` lacks. They are matched by hash, so a renamed file makes no difference."""
    known = set(other.values())
    return [label for label, digest in one.items() if label not in other and digest not in known]


def _of_output(before: Record, now: Record, options: Sequence[Difference]) -> Iterator[Difference]:
    is_other_network = any(each.key.startswith("network_g") and each.affects in TRAINING for each in options)
    if before.output and now.output and not is_other_network and before.output.differs_from(now.output):
        yield Difference(part="output", key="the code of network_g", affects="result", words=EDITED_OUTPUT)


def _of_start(before: Record, now: Record) -> Iterator[Difference]:
    """Yield the differences between the runs that trained the initial weights, or else between the weights' hashes."""
    old = before.start
    new = now.start
    if old is None or new is None or old.digest == new.digest != "":
        return
    causes = differences(old.run, new.run, TRAINING) if old.run and new.run else []
    for cause in causes:
        effect: Effect = "seed" if cause.affects == "seed" else "result"
        yield replace(cause, part="start", key=f"in the run of {STARTING_WEIGHTS}, {cause.key}", affects=effect)
    if not causes and old.digest and new.digest:
        key = f"the digest of {STARTING_WEIGHTS}"
        yield Difference(part="start", key=key, before=old.digest, now=new.digest, affects="result")


def _of_edits(before: Record, now: Record) -> Iterator[Difference]:
    if before.edits is None or now.edits is None:
        return
    old = _edits_text(before)
    new = _edits_text(now)
    if old != new:
        yield Difference(part="edits", key="what was changed during the run", before=old, now=new, affects="result")


def _edits_text(record: Record) -> str:
    """Return the edits that the user has not accepted, such as a schedule that was stretched half-way."""
    texts = [f"after step {edit.step} {edit.text}" for edit in record.edits or () if edit.text not in record.overruled]
    return f"({'; '.join(texts)})" if texts else "nothing"
