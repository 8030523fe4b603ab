"""Remarks on results, each in two wordings: for the author of the runs, and for the readers of a paper."""

import re
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Literal

from vsr.config.findings import Finding

_ACCEPTED: dict[Finding, str] = {
    "shifted_pairs": "misaligned image pairs",
    "exchanged_pairs": "pairs whose input and target appear exchanged",
    "misread_colours": "pairs with a confused colour range or matrix",
    "swapped_colours": "pairs with swapped colour channels",
    "unrelated_pairs": "pairs that show different scenes",
    "unrectified_views": "training on unrectified stereo pairs",
    "noisy_gt": "noisy ground truth",
    "lq_as_gt": "degraded images among the ground truth",
    "identical_pairs": "pairs whose input equals the target",
    "other_fingerprint": "data that differ from the reference copy",
    "no_split_list": "training data that include the test split",
    "validated_test_set": "validation on test data",
    "validated_training_clips": "validation on training data",
    "trained_test_set": "a test on data that the weights were trained on",
    "never_thawed": "parameters that stay frozen to the end of the training",
    "unused_parameters": "parameters without a gradient",
    "sharpened_twice": "ground truth that is sharpened twice",
    "unmoved_maps": "an augmentation that moves the images, but not their maps",
    "turned_lines": "line artefacts that are rotated into columns",
    "wrong_unit": "a setting far outside its usual range",
    "clamped_gt": "ground truth that the metrics clamp to the unit range",
    "missing_flow": "training without the flow loss",
    "unfitting_weights": "loaded weights that cover only a part of the network",
    "other_pooling": "another pooling in the test than in training",
    "random_frozen": "frozen random parameters",
    "loss_without_gradient": "a loss term without a gradient",
    "untrained_loss": "a loss with untrained parameters",
    "unsaved_layers": "trained layers that are not saved with the weights",
    "undirected_metric": "model selection by a metric of unstated direction",
    "other_batch": "another batch than the recipe's",
    "idle_steps": "training steps that change nothing",
    "long_average": "a weight average that spans more than a tenth of the training",
    "stale_stage": "an earlier stage that was trained otherwise than its file says",
    "fine_tuning_rate": "training from random weights at a fine-tuning learning rate",
    "copied_photos": "evaluation on copies of training images",
    "unused_range": "images outside the stated value range",
    "replaced_name": "a model class that replaces internals of vsr",
    "unused_forward": "another inference in evaluation than in training",
    "unapplied_option": "stated options that have no effect",
    "random_copy": "a copy of the network with random weights",
    "wrong_gradient": "a pooling gradient that is known to be computed wrongly",
    "edited_module": "code that is older than its stored copy",
    "left_out_code": "a training loop that omits parts of the original one",
    "shifted_frames": "results that are shifted in time against the ground truth",
}
# What the key of an obstacle in vsr.tools.comparing.same_training is about; the first match counts.
_ASPECTS = {
    r"pretrain_network_g": "initial weights",
    r"steps|total_iter|fraction|hours|early_stop": "length of training",
    r"\bcode\b": "implementation",
    r"datasets|files": "training data",
    r"": "training settings",
}


@dataclass(frozen=True)
class Note:
    """A remark on results.

    Args:
        text: The line for the author. It may name options, commands and files.
        printed: A clause for a paper, without options, commands or files. '': the paper need not mention the remark.
        about: The runs or variants to which the clause applies. If it is empty, the clause applies to the whole table.
        kind: Marks a remark to which a command reacts. 'other_length': the runs state different numbers of iterations,
            fractions or hours.
    """

    text: str
    printed: str = ""
    about: tuple[str, ...] = ()
    kind: Literal["other_length"] | None = None

    def __str__(self) -> str:
        return self.text


def accepted_in_words(findings: Iterable[Finding]) -> str:
    """Return a clause that names the findings of the option ``accept``."""
    return f"the setup knowingly allows {joined([_ACCEPTED.get(name, name.replace('_', ' ')) for name in findings])}"


def aspects(differences: Iterable[str]) -> str:
    """Summarise training differences for a paper: 'train.total_iter (a: 30; b: 2)' gives 'length of training'."""
    keys = [difference.partition(" (")[0] for difference in differences]
    found = (next(words for pattern, words in _ASPECTS.items() if re.search(pattern, key)) for key in keys)
    return joined(list(dict.fromkeys(found)))


def metric_title(metric: str) -> str:
    """Return a metric's name in the spelling of papers: 'PSNR left' for psnr_left."""
    first, _, rest = metric.partition("_")
    if first.lower() not in ("psnr", "ssim", "lpips", "dists", "niqe", "fid"):
        return metric
    return f"{first.upper()} {'Y' if rest == 'y' else rest}".strip()


def column_title(set_name: str, metric: str) -> str:
    """Return 'PSNR on REDS4'."""
    return f"{metric_title(metric)} on {set_title(set_name)}"


def set_title(set_name: str) -> str:
    """Return a set's name for use in a sentence. An unnamed set has its section's key, so val must be spelled out."""
    return {"val": "the validation set", "test": "the test set"}.get(set_name, set_name)


def joined(words: Sequence[str]) -> str:
    """Return 'a, b and c'."""
    return " and ".join(filter(None, (", ".join(words[:-1]), *words[-1:])))
