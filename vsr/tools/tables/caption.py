"""The caption for a paper: what a table measures, how, and what limits its comparison, without vsr's own terms."""

import re
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

from vsr.tools.comparing.notes import Note, joined, metric_title, set_title
from vsr.tools.comparing.runs import Run
from vsr.tools.tables.ablation import CONFIDENCE, Ablation
from vsr.tools.tables.columns import Column, Columns
from vsr.utils.names import BEST_WEIGHTS
from vsr.utils.text import amount

MOST_WORDS = 50
MOST_SETS = 4  # the caption names at most this many sets; the table's header has them all
_COLOURS = {"RGB": "RGB", "Y": "Y channel"}
_USUAL = ("2-D window", "crop 0")  # parts of a definition that readers take for granted
_INFERENCE = {  # by the option in val
    "tile": "spatial tiles",
    "chunk": "temporal chunks",
    "self_ensemble": "self-ensemble",
    "flip_seq": "mirrored sequences",
    "center_frame_only": "only the centre frames",
}

Rows = Mapping[str, Sequence[Run]]  # the runs of each row, by its name


@dataclass(frozen=True, kw_only=True)
class Caption:
    """The sentences of a caption, without their full stops, and the most important first.

    Args:
        needed: Without these, the numbers cannot be read.
        limits: The reasons to doubt the comparison.
        optional: These are printed only if there is room.
    """

    needed: Sequence[str] = ()
    limits: Sequence[str] = ()
    optional: Sequence[str] = ()

    def fitted(self) -> tuple[list[str], list[str]]:
        """Return the sentences of a caption of at most MOST_WORDS words, and the notes that stand below the table."""
        caption = []
        notes = []
        room = MOST_WORDS
        for sentence in (*self.needed, *self.limits):
            if len(sentence.split()) <= room:
                caption.append(sentence)
                room -= len(sentence.split())
            else:
                notes.append(sentence)
        for sentence in () if notes else self.optional:
            if len(sentence.split()) <= room:
                caption.append(sentence)
                room -= len(sentence.split())
        return caption, notes


def measured(runs: Sequence[Run], columns: Sequence[Column], higher: Mapping[str, bool | None]) -> Iterator[str]:
    """Yield the sentences that name the metrics and the sets, and define the metrics."""
    definitions: dict[str, dict[str, None]] = {}  # the titles of the metrics, by their definition
    for set_name, metric in columns:
        for definition in dict.fromkeys(filter(None, (run.definition(set_name, metric) for run in runs))):
            definitions.setdefault(_defined(metric, definition), {})[metric_title(metric)] = None

    titles = [metric_title(metric) + " (lower is better)" * (higher[metric] is False) for metric in higher]
    sets = list(dict.fromkeys(set_title(set_name) for set_name, _ in columns))
    subject = f"{joined(titles)} on {joined(sets) if len(sets) <= MOST_SETS else amount(len(sets), 'set')}"
    shared = next((text for text, defined in definitions.items() if len(defined) == len(higher)), "")
    if shared and len(definitions) == 1:
        yield f"{subject} ({shared})"
        return
    yield subject
    yield from (f"{joined(list(defined))}: {text}" for text, defined in definitions.items() if text)


def _defined(metric: str, definition: str) -> str:
    """Return 'Y channel, 4-pixel border cropped' for 'SSIM, Y, 2-D window, crop 4'."""
    words = []
    for part in re.sub(r" \(\w+: .*\)", "", definition).split(", "):  # without the arguments of a user's metric
        if part in _USUAL or part.lower() in (metric.lower(), metric.lower().partition("_")[0]):
            continue
        crop = re.fullmatch(r"crop (\d+)", part)
        words.append(f"{crop[1]}-pixel border cropped" if crop else _COLOURS.get(part, part))
    return ", ".join(words)


def means(runs: Sequence[Run], columns: Columns) -> Iterator[str]:
    """Yield a sentence if the mean of a set is not that of the clips beside it."""
    sets = {result.place.set_name for result in columns.results if result.place.clip}
    parts = (part for run in runs for name, part in run.measured.items() if name in sets)
    if any(part.records and part.records[0].pooled for part in parts):
        yield "The mean of a set is over all its frames"


def statistics(ablation: Ablation) -> Iterator[str]:
    """Yield the sentences that explain the means, the differences and the bold values."""
    counts = {len(variant.runs) for variant in ablation.variants}
    yield f"Mean ± standard deviation over {amount(max(counts), 'seed') if len(counts) == 1 else 'the seeds'}"
    if not any(score.difference for scores in ablation.scores for score in scores.values()):
        return
    uncorrected = "uncorrected " if len(ablation.variants) > 2 else ""
    baseline = ablation.variants[0].name
    yield f"Differences from {baseline} are paired by seed, with {uncorrected}{CONFIDENCE:.0%} confidence intervals"
    yield "Bold: a gain whose interval excludes zero"


def conditions(runs: Sequence[Run]) -> Iterator[Note]:
    """Yield what is unusual in how each run was trained or measured."""
    for run in runs:
        for clause in _conditions(run):
            yield Note("", clause, (run.name,))


def _conditions(run: Run) -> Iterator[str]:
    if run.restored_by:
        if is_shifted(run):
            yield "the frames appear shifted in time against the ground truth"
        return
    if run.trained.step and run.trained.cut_by:
        yield f"results are from step {run.trained.step:,}, before the planned end of training"
    if precision := mixed_precision(run):
        yield f"training used mixed precision ({precision})"
    part = next(iter(run.measured.values()), None)
    inference = part.origin.inference if part and part.origin else ""
    if methods := [words for option, words in _INFERENCE.items() if option in inference]:
        yield f"inference used {joined(methods)}"


def is_shifted(run: Run) -> bool:
    """Return whether a test has found the frames of another program to be shifted in time."""
    return "(shifted in" in run.restored_by


def origins(runs: Sequence[Run]) -> Iterator[Note]:
    """Yield where the values of each run come from."""
    for run in runs:
        part = next(iter(run.measured.values()), None)
        if run.restored_by:
            yield Note("", "another program restored the frames", (run.name,))
        elif not run.is_test:
            yield Note("", "results are from the last validation", (run.name,))
        elif part and part.checkpoint == BEST_WEIGHTS:
            yield Note("", "weights were selected on validation data", (run.name,))


def mixed_precision(run: Run) -> str | None:
    """Return the 16-bit dtype in which a run was trained; None for float32, or if it is unknown."""
    precision: str = (run.trained.record.options.get("train") or {}).get("precision", "float32")
    return None if precision == "float32" else precision


def sentences(notes: Sequence[Note], rows: Rows) -> list[str]:
    """Return a sentence for each clause of these notes. It names the rows that it applies to, unless these are all."""
    names: dict[str, list[str]] = {}
    for note in notes:
        if note.printed:
            names.setdefault(note.printed, []).extend(note.about)
    found = []
    for clause, about in names.items():
        labels = _labels(dict.fromkeys(about), rows)
        is_general = not labels or labels == list(rows)
        found.append(clause[0].upper() + clause[1:] if is_general else f"For {joined(labels)}, {clause}")
    return found


def _labels(about: Collection[str], rows: Rows) -> list[str]:
    """Return the rows that hold these runs or variants, and the names of those that have no row."""
    labels = []
    known = set(rows)
    for label, runs in rows.items():
        own_names = {label, *(run.membership.variant for run in runs if run.membership)}
        seeds = [str(run.seed) for run in runs if run.name in about]
        if any(name in about for name in own_names) or len(seeds) == len(runs) > 0:
            labels.append(label)
        elif seeds:
            labels.append(f"{label} (seed{'s' * (len(seeds) > 1)} {joined(seeds)})")
        known |= own_names | {run.name for run in runs}
    return [*labels, *(name for name in about if name not in known)]
