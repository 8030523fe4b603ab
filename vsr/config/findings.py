"""Findings: problems that are known to make a result wrong. Each one stops a run, unless ``accept`` lists it."""

import contextlib
import logging
from collections.abc import Collection, Iterator
from dataclasses import dataclass
from typing import Literal

from vsr.processes.errors import SharedError

log = logging.getLogger(__name__)

# docs/refusals.md explains each one.
Finding = Literal[
    "shifted_pairs",
    "exchanged_pairs",
    "swapped_colours",
    "misread_colours",
    "unrelated_pairs",
    "identical_pairs",
    "lq_as_gt",
    "noisy_gt",
    "unrectified_views",
    "other_fingerprint",
    "no_split_list",
    "validated_test_set",
    "validated_training_clips",
    "trained_test_set",
    "copied_photos",
    "unused_range",
    "wrong_unit",
    "turned_lines",
    "sharpened_twice",
    "unmoved_maps",
    "clamped_gt",
    "missing_flow",
    "unfitting_weights",
    "other_pooling",
    "random_frozen",
    "never_thawed",
    "unused_parameters",
    "loss_without_gradient",
    "untrained_loss",
    "unsaved_layers",
    "undirected_metric",
    "other_batch",
    "idle_steps",
    "long_average",
    "fine_tuning_rate",
    "stale_stage",
    "unused_forward",
    "replaced_name",
    "unapplied_option",
    "random_copy",
    "wrong_gradient",
    "left_out_code",
    "edited_module",
    "shifted_frames",
]


class RefusalError(SharedError):
    """A finding that the options do not accept."""


@dataclass(frozen=True)
class _Rule:
    accepted: Collection[Finding]
    has_begun: bool
    harmless: Collection[Finding]


_rules: list[_Rule] = []  # a stack, because a callback of a training may start a test


@contextlib.contextmanager
def refusing(
    accepted: Collection[Finding], *, has_begun: bool = False, harmless: Collection[Finding] = ()
) -> Iterator[None]:
    """Let findings in this block stop the training or test. A resumed run (``has_begun``) only logs them.

    Args:
        harmless: The findings that do not affect this kind of work.
    """
    _rules.append(_Rule(accepted, has_begun, harmless))
    try:
        yield
    finally:
        _rules.pop()


def found(finding: Finding, text: str, *, is_new: bool = False) -> None:
    """Refuse a run because of a finding; ``text`` gives the cause and the remedy. Outside a run, only warn.

    Args:
        is_new: The finding comes from a change since the last start, so it also stops a resumed run.
    """
    if not _rules:
        log.warning("%s", text)
        return
    rule = _rules[-1]
    if finding in rule.harmless:
        return
    if finding in rule.accepted or (rule.has_begun and not is_new):
        log.info("%s: %s", "accepted" if finding in rule.accepted else "as when the run began", text)
        return
    names = ", ".join([*rule.accepted, finding])
    sentence = text if text.endswith((".", "?")) else f"{text}."
    raise RefusalError(f"{sentence} If that is meant, add to the options: accept: [{names}]")
