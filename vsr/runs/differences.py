"""``differences``: how two runs differ, in the words of the options, and what each difference affects."""

from collections.abc import Collection, Iterator
from dataclasses import dataclass, replace
from pathlib import PureWindowsPath
from typing import Any, Literal

from vsr.config import effects as of_options
from vsr.config.fields import EFFECTS, Effect
from vsr.runs.code import edited_definitions
from vsr.runs.identity import TRAINING, DataRecord, Identity
from vsr.runs.origin import Origin, digest_of, listed
from vsr.utils.text import and_more

Part = Literal["options", "steps", "samples", "data", "code", "start", "teacher", "edits", "measured"]  # of an Identity

STARTING_WEIGHTS = "path.pretrain_network_g"


@dataclass(frozen=True, kw_only=True)
class Difference:
    """One thing in which two runs differ.

    Args:
        part: The field of ``Identity``.
        key: The key path of an option, or words around one: 'the data of datasets.train'.
        before, now: The values of the first and of the second run, as plain data; None: not set.
    """

    part: Part
    key: str
    before: Any
    now: Any
    affects: Effect

    def __str__(self) -> str:
        return f"{self.key} was {listed(self.before) or 'null'} and is {listed(self.now) or 'null'} now"


def differences(before: Identity, now: Identity, effects: Collection[Effect] = EFFECTS) -> list[Difference]:
    """Return the differences that have one of these effects. What either run has not recorded is no difference."""
    options = _of_options(before, now)
    of_start = list(_of_start(before, now))
    found = [
        *(_by_content(difference, before, now, of_start) for difference in options),
        *_of_numbers(before, now),
        *_of_data(before, now),
        *_of_code(before, now, options),
        *of_start,
        *_of_edits(before, now),
        *_of_measurement(before, now),
    ]
    return [difference for difference in found if difference.affects in effects]


def _of_options(before: Identity, now: Identity) -> list[Difference]:
    found = of_options.differences(before.options, now.options)
    return [
        Difference(part="options", key=each.key, before=each.before, now=each.now, affects=each.affects)
        for each in found
    ]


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
        if old.sized != new.sized:  # their sizes cannot be compared
            old = replace(old, sized=new.sized, sizes=new.sizes)
        if old != new:
            effect: Effect = "result" if key == "train" else "measurement"
            words = f"the content of datasets.{key}"
            yield Difference(part="data", key=words, before=_data_text(old), now=_data_text(new), affects=effect)


def _data_text(record: DataRecord) -> str:
    return f"{record.samples:,} samples (files {digest_of([record.names, record.sizes])})"


def _of_code(before: Identity, now: Identity, options: list[Difference]) -> Iterator[Difference]:
    same_options = not any(option.key.startswith(("network_g", "model_type")) for option in options)
    if edited := edited_definitions(before.code, now.code, same_options=same_options):
        key = f"the code of network_g ({and_more(edited, 4)})"
        yield Difference(part="code", key=key, before=digest_of(before.code), now=digest_of(now.code), affects="result")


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
