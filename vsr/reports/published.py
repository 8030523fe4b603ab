"""Put the published results of a recipe beside the results of a test."""

import re
from collections.abc import Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from vsr.config.published import PublishedResult, as_published, published
from vsr.config.published_match import Match
from vsr.config.schema import ValOptions
from vsr.data.files.index import Index, index_of
from vsr.reports.results import Results, decimals_of, lay_out
from vsr.utils.text import amount, and_more

# Programs agree on the PSNR of bicubic upsampling within this many dB, if the data and the protocol are the same.
SAME_BICUBIC = 0.05
OTHER_DATA = 0.3  # dB; copies of a set differ by less
LEVELS = 4  # of the folders above a frame, in which one may name the part of its data set
_PART = re.compile(r"(train(ing)?|test(ing)?|(?P<val>val(id|idation)?))($|[_.])", re.IGNORECASE)


def with_data(match: Match, results: Results) -> Match:
    """Return the match without its published results if a test has measured other data than the published set."""
    if not match.results:
        return match
    stated = published().sets[match.results[0].set]
    found = [each.casefold() for each in dict.fromkeys(record.clip or record.key for record in results.records)]
    missing = [name for name in stated.names if not any(re.search(name, each) for each in found)]
    if len(results.records) != stated.count:
        here = f"this one has {len(results.records)}"
    elif missing:
        here = f"this one lacks {_listed(missing)}. If your files are these, give them the names"
    elif not any(stated.measured in definition for definition in results.definitions.values()):
        here = "this one is another"
    else:
        return match
    details = _listed(stated.names) or stated.measured
    there = amount(stated.count, stated.unit) + f" ({details})" * bool(details)
    return _withheld(match, f"The published set has {there}, and {here}")


def with_part(match: Match, dataset: Any) -> Match:
    """Return the match without its published results if GT lies in the validation part, and the published set does not.

    That part of REDS has clips with the names of REDS4, and that of Flickr1024 as many pairs as its test.
    """
    stated = published().sets[match.results[0].set] if match.results else None
    index = index_of(dataset)
    if stated is None or not stated.part or index is None:
        return match
    folder = Path(index.gt_files()[0]).parent
    parts = (found for name in reversed(folder.parts[-LEVELS:]) if (found := _PART.match(name)))
    nearest = next(parts, None)
    if nearest is None or not nearest["val"]:
        return match
    if index.clips and _has_only(folder.parent, stated.names, index):  # FMA-Net moves REDS4 into val_sharp
        return match
    return _withheld(match, f"The published set is from {stated.part}, and this one from {nearest.string}")


def _has_only(root: Path, names: Sequence[str], index: Index) -> bool:
    """Return whether a folder or an LMDB holds no other clips than these, as far as it can be listed."""
    try:
        return set(index.reader.storage.clips(str(root), "dataroot_gt")) <= set(names)
    except (ValueError, OSError):
        return True


def with_bicubic(match: Match, totals: Mapping[str, float]) -> Match:
    """Return the match without its published results if the ``totals`` of bicubic upsampling show other pictures."""
    for result in match.bicubic:
        for metric, value in result.values.items():
            if abs(totals.get(metric, value) - value) > OTHER_DATA:
                values = f"{as_published(value)} on the published set, and {totals[metric]:.2f} here"
                return _withheld(match, f"Bicubic has {metric} {values}")
    return match


def with_shifted_lq(match: Match) -> Match:
    """Return the match without its published results, for LQ that keeps the first pixel of each block."""
    return _withheld(match, "The published LQ is centred on each block of GT, and this LQ is shifted")


def _withheld(match: Match, reason: str) -> Match:
    copy = published().sets[match.results[0].set].copy
    text = f"these are not the published data. {reason}" + f". Take {copy}" * bool(copy)
    return replace(match, results=(), bicubic=(), other_data=text)


def _listed(names: Sequence[str]) -> str:
    return ", ".join(name.partition("|")[0] for name in names)


def format_published(name: str, match: Match, totals: Mapping[str, float], notes: Sequence[str]) -> str:
    """Return a table of the published results beside a test's ``totals`` on the set ``name``; or why none apply."""
    if match.changed:
        changed = and_more(match.changed, 3)
        return f"{name}: the published results of {match.recipe} do not apply, as this test differs in {changed}"
    if match.other_data:
        return f"{name}: the published results of {match.recipe} do not apply, as {match.other_data}"
    rows = [("", "here", "published", "difference")]
    origins = [""]
    for result in match.results:
        for metric, value in result.values.items():
            if metric in totals:
                rows.append((metric, *_compared(totals[metric], value)))
                origins.append(f"  {result.source} ({result.protocol})")
    table = [line + origin for line, origin in zip(lay_out(list(zip(*rows, strict=True))), origins, strict=True)]
    return "\n".join([f"{name}, beside the published results of {match.recipe}", *table, *notes])


def published_fact(name: str, match: Match, totals: Mapping[str, float], notes: Sequence[str]) -> str:
    """Return the same as one line, for the report; '' if the options are not those of the recipe."""
    if match.other_data:
        return format_published(name, match, totals, notes)
    parts = []
    for result in match.results:
        for metric, value in result.values.items():
            if metric in totals:
                _, stated, difference = _compared(totals[metric], value)
                parts.append(f"{metric} {stated} by {result.source}, here {difference}")
    return f"{name}: {'; '.join([*parts, *notes])}" if parts else ""


def _compared(here: float, stated: float) -> tuple[str, str, str]:
    places = decimals_of([here, stated])
    return f"{here:.{places}f}", as_published(stated), f"{here - stated:+.{places}f}"


def notes_on_conditions(match: Match, val: ValOptions, *, auto_tile: bool) -> list[str]:
    """Return what else explains a difference: other weights, and options that trade exactness for memory or time."""
    notes = []
    if match.weights:
        notes.append(
            f"the published results are those of {match.weights}; this test has other weights, or another name for them"
        )
    used = {
        "val.tile": val.tile,
        "val.auto_tile": auto_tile,
        "val.chunk": val.chunk,
        "val.precision": val.precision != "float32",
    }
    if any(used.values()):
        keys = ", ".join(key for key, is_used in used.items() if is_used)
        notes.append(f"this test has used {keys}, which can change the values")
    return notes


def notes_on_bicubic(results: Sequence[PublishedResult], totals: Mapping[str, float]) -> list[str]:
    """Return whether the test's ``totals`` of bicubic upsampling are the published ones."""
    notes = []
    for result in results:
        for metric, value in result.values.items():
            if metric not in totals:
                continue
            is_same = abs(totals[metric] - value) <= SAME_BICUBIC
            verdict = "they agree" if is_same else "the data or the protocol differ, so the results do not compare"
            notes.append(
                f"bicubic has {metric} {totals[metric]:.3f} here, and {as_published(value)} as published: {verdict}"
            )
    return notes
