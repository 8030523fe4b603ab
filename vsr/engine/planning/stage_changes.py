"""Compare an earlier stage, as it was trained, with the options that now stand for it."""

import logging
import os

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.processes import logs
from vsr.runs.code import Code, code_of
from vsr.runs.differences import Difference, differences
from vsr.runs.identity import TRAINING, Identity
from vsr.weights.load import build_network

log = logging.getLogger(__name__)

BUDGET_KEYS = ("train.fraction", "train.hours")
# They say where code and files are, or how a batch is split. The code and the earlier stages are compared by content.
_INDIRECT = ("imports", "basicsr", "train.fit_batch", "path.pretrain_network_g.stage")


def stage_changes(trained: Identity, asked: Options) -> list[Difference]:
    """Return what a stage was trained with, but ``asked`` would not train it with. What is unknown is no change."""
    expected = Identity(options=to_data(asked), code=written_code(asked) if trained.code else {}, edits=())
    return [change for change in differences(trained, expected, TRAINING) if not _is_the_same(change)]


def _is_the_same(change: Difference) -> bool:
    """Return whether two values are spellings of one thing."""
    if change.key in _INDIRECT:
        return True
    if change.key == "train.fraction":
        return (change.before or 1) == (change.now or 1)
    are_texts = isinstance(change.before, str) and isinstance(change.now, str)
    return are_texts and os.path.realpath(change.before) == os.path.realpath(change.now)


def written_code(options: Options) -> Code:
    """Return the code of the network that the options build today; empty if it cannot be built."""
    for device in ("meta", "cpu"):  # a constructor may need the values of its tensors
        try:
            with logs.muted(logging.WARNING), torch.random.fork_rng(devices=[]), torch.device(device):
                return code_of(build_network(options.network_g.as_option()))
        except Exception as error:  # the user's own code; a stage needs only its weights
            log.debug("the network of %s cannot be built on %s: %r", options.name, device, error)
    return {}


def described(changes: list[Difference]) -> str:
    """Return the changes in one line."""
    return "; ".join(map(str, changes))
