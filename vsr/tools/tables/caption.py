"""The caption for a paper: what a table measures, how, and what limits its comparison, without vsr's own terms."""

import re
from collections.abc import Iterator, Mapping, Sequence

from vsr.tools.comparing.notes import Note, joined, metric_title, set_title
from vsr.tools.comparing.runs import Run
from vsr.tools.tables.ablation import Ablation, Column
from vsr.tools.tables.intervals import CONFIDENCE
from vsr.utils.names import BEST_WEIGHTS

_COLOURS = {"RGB": "on RGB", "Y": "on the luma channel"}
_INFERENCE = {  # by the option in val
    "tile": "spatial tiles",
    "chunk": "temporal chunks",
    "self_ensemble": "self-ensemble",
    "flip_seq": "mirrored sequences",
    "center_frame_only": "only the centre frames",
}

Rows = Mapping[str, Sequence[Run]]  # the runs of each row, by its name


def measured(runs: Sequence[Run], columns: Sequence[Column], higher: Mapping[str, bool | None]) -> Iterator[str]:
    """Yield the sentences that name the metrics and the sets, and define the metrics."""
    directions = []
    for is_higher, remark in ((True, " (higher is better)"), (False, " (lower is better)"), (None, "")):
        if titles := [metric_title(metric) for metric in higher if higher[metric] == is_higher]:
            directions.append(joined(titles) + remark)
    sets = dict.fromkeys(set_title(set_name) for set_name, _ in columns)
    yield f"{joined(directions)} on {joined(list(sets))}"

    by_manner: dict[str, dict[str, None]] = {}
    for set_name, metric in columns:
        for definition in filter(None, (run.definition(set_name, metric) for run in runs)):
            subject, manner = _defined(metric_title(metric), definition)
            by_manner.setdefault(manner, {})[subject] = None
    for manner, subjects in by_manner.items():
        yield f"{joined(list(subjects))} {'is' if len(subjects) == 1 else 'are'} computed {manner}"


def _defined(title: str, definition: str) -> tuple[str, str]:
    """Return 'SSIM (2-D window)' and 'on RGB without cropping borders' for 'SSIM, RGB, 2-D window, crop 0'."""
    manner = []
    details = []
    for part in re.sub(r" \(\w+: .*\)", "", definition).split(", "):  # without the arguments of a user's metric
        if part in _COLOURS:
            manner.append(_COLOURS[part])
        elif part == "crop 0":
            manner.append("without cropping borders")
        elif crop := re.fullmatch(r"crop (\d+)", part):
            manner.append(f"after cropping a {crop[1]}-pixel border")
        elif part.lower() != title.lower():
            details.append(part)
    subject = f"{title} ({', '.join(details)})" if details else title
    return subject, " ".join(manner) or "on the restored frames"


def statistics(ablation: Ablation) -> Iterator[str]:
    """Yield the sentences that explain the means, the differences and the bold values."""
    counts = {len(variant.runs) for variant in ablation.variants}
    seeds = f"{max(counts)} seeds" if len(counts) == 1 else "the stated number of seeds"
    yield f"Values are the mean ± standard deviation over {seeds}"
    if not any(score.difference for scores in ablation.scores for score in scores.values()):
        return
    uncorrected = ", not corrected for multiple comparisons" if len(ablation.variants) > 2 else ""
    yield (
        f"Below each mean is its difference from {ablation.variants[0].name}, paired by seed, with the "
        f"{CONFIDENCE:.0%} confidence interval (Student's t{uncorrected})"
    )
    yield "Bold marks an improvement whose interval excludes zero"


def origins(runs: Sequence[Run]) -> Iterator[Note]:
    """Yield how long each run has trained, which of its weights were measured, and how."""
    for run in runs:
        for clause in _origin(run):
            yield Note("", clause, (run.name,))


def _origin(run: Run) -> Iterator[str]:
    if run.restored_by:
        shift = ", and appear shifted in time against the ground truth" if "(shifted in" in run.restored_by else ""
        yield f"the frames were restored by another program{shift}"
        return
    if run.trained.step and run.trained.cut_by:
        yield f"results are from step {run.trained.step:,}, before the planned end of training"
    elif run.trained.step and not run.budget_note:  # whose note has the steps
        yield f"training took {run.trained.step:,} steps"
    if precision := mixed_precision(run):
        yield f"training used mixed precision ({precision})"
    part = next(iter(run.measured.values()), None)
    if not run.is_test:
        yield "results are from the last validation"
    elif part and part.checkpoint == BEST_WEIGHTS:
        yield "the weights were selected on the validation data"
    inference = part.origin.inference if part and part.origin else ""
    if methods := [words for option, words in _INFERENCE.items() if option in inference]:
        yield f"inference used {joined(methods)}"


def mixed_precision(run: Run) -> str | None:
    """Return the type of 16 bits in which the weights of a run were trained; None for float32, or if it is unknown."""
    precision: str = (run.trained.record.options.get("train") or {}).get("precision", "float32")
    return None if precision == "float32" else precision


def sentences(notes: Sequence[Note], rows: Rows) -> list[str]:
    """Return a sentence for each clause of these notes, which names the rows unless it is true of all."""
    names: dict[str, list[str]] = {}
    for note in notes:
        if note.printed:
            names.setdefault(note.printed, []).extend(note.about)
    found = []
    for clause, about in names.items():
        labels = _labels(about, rows)
        is_general = not labels or labels == list(rows)
        found.append(clause[0].upper() + clause[1:] if is_general else f"For {joined(labels)}, {clause}")
    return found


def _labels(about: Sequence[str], rows: Rows) -> list[str]:
    """Return the rows that hold these runs or variants, and the names of those that have no row."""
    labels = []
    known = set(rows)
    for label, runs in rows.items():
        own_names = {label, *(run.membership.variant for run in runs if run.membership)}
        seeds = [str(run.seed) for run in runs if run.name in about]
        if own_names.intersection(about) or len(seeds) == len(runs) > 0:
            labels.append(label)
        elif seeds:
            labels.append(f"{label} (seed{'s' * (len(seeds) > 1)} {joined(seeds)})")
        known |= own_names | {run.name for run in runs}
    return [*labels, *(name for name in dict.fromkeys(about) if name not in known)]
