"""Compare an earlier stage, as it was trained, with the options that now stand for it."""

import os

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.engine.probing.prober import Prober
from vsr.processes import dist
from vsr.runs.code import present_code, vsr_digest
from vsr.runs.differences import Difference, differences, unchecked_edit
from vsr.runs.identity import TRAINING, Identity
from vsr.weights.load import build_network
from vsr.weights.network_probe import old_edits

BUDGET_KEYS = ("train.fraction", "train.hours")
# They say where code and files are, or how a batch is split. The code and the earlier stages are compared by content.
_INDIRECT = ("basicsr", "train.fit_batch", "path.pretrain_network_g.stage")


def stage_changes(trained: Identity, asked: Options) -> list[Difference]:
    """Return what a stage was trained with, but ``asked`` would not train it with. What is unknown is no change."""
    expected = Identity(options=to_data(asked), edits=())
    if dist.is_main() and trained.code is not None and _may_differ(trained, asked):  # the others log nothing
        expected = Prober().asked(asked, [trained])
    found = [change for change in differences(trained, expected, TRAINING) if not _is_the_same(change)]
    if trained.old_code and (edited := old_edits(trained, asked, build_network)):
        found.append(unchecked_edit(edited, "an earlier version has trained it, without a probe"))
    return found


def _may_differ(trained: Identity, asked: Options) -> bool:
    """Return whether a probe has anything to judge: other code, or options that may only be spelled in another way."""
    if trained.code != present_code(asked) or (trained.probe and trained.probe.basis.vsr != vsr_digest()):
        return True
    changes = differences(trained, Identity(options=to_data(asked)), TRAINING)
    return any(change.key.startswith("datasets.train.") for change in changes)


def _is_the_same(change: Difference) -> bool:
    """Return whether two values are spellings of one thing."""
    if change.key in _INDIRECT:
        return True
    if change.key == "train.fraction":
        return (change.before or 1) == (change.now or 1)
    are_texts = isinstance(change.before, str) and isinstance(change.now, str)
    return are_texts and os.path.realpath(change.before) == os.path.realpath(change.now)


def described(changes: list[Difference]) -> str:
    """Return the changes in one line."""
    return "; ".join(map(str, changes))
