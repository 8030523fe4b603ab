"""Compare an earlier stage, as it was trained, with the options that now stand for it."""

import os
from dataclasses import replace

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.traits import keys_that_decide, trait_at
from vsr.engine.identities import code_changes
from vsr.processes import dist
from vsr.runs.checks import read_checks
from vsr.runs.code import named_entries
from vsr.runs.differences import Difference, differences, has_moved
from vsr.runs.folder import run_root
from vsr.runs.identity import TRAINING, Identity

BUDGET_KEYS = keys_that_decide("budget")


def stage_changes(trained: Identity, asked: Options) -> list[Difference]:
    """Return what a stage was trained with, but ``asked`` would not train it with. What is unknown is no change."""
    root = run_root(asked)
    expected = Identity(options=to_data(asked), edits=())
    found = min((differences(each, expected, TRAINING) for each in read_checks(root).versions(trained)), key=len)
    found = [replace(each, is_unchecked=_may_be_renamed(each)) for each in found if not is_the_same(each)]
    if dist.is_main():  # the others log nothing
        found += code_changes(root, trained, asked)
    return found


def _may_be_renamed(change: Difference) -> bool:
    """Return whether an option names a class or data that are gone, so that the new name may stand for the same."""
    if change.key == "model_type" or change.key.endswith(".type"):
        return change.before is not None and not named_entries(change.before)
    return change.key.startswith("datasets.train.") and has_moved(change)


def is_the_same(change: Difference) -> bool:
    """Return whether two values are spellings of one thing."""
    if change.affects in TRAINING and trait_at(change.key).compared == "as_applied":
        return True
    if change.key == "train.fraction":
        return (change.before or 1) == (change.now or 1)
    are_texts = isinstance(change.before, str) and isinstance(change.now, str)
    return are_texts and os.path.realpath(change.before) == os.path.realpath(change.now)


def described(changes: list[Difference]) -> str:
    """Return the changes in one line."""
    return "; ".join(map(str, changes))
