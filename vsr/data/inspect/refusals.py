"""The data checks that training, testing and `vsr data check` run for each set. A check raises an error or logs.

To add a check:

1. Write a function ``(options, key, sets)`` like ``_only_truth``. It examines ``sets[key]``, and calls ``found`` with
   the name of its finding and a message. ``some_images`` of ``data/fingerprint.py`` gives it a sample of the files.
2. Add it to ``OF_ONE_SET`` if it looks only at the pictures of that set, and else to ``OF_THE_DATA``.
3. Add the name of the finding to ``Finding`` in ``config/findings.py``, and to docs/refusals.md. Then run
   ``python -m vsr.config``, which writes the reference of the options.

For a mere warning, call ``log.warning`` instead of ``found``, and skip step 3.
"""

import logging
from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Any

from vsr.config import Options
from vsr.config.doubtful import check_ema_decay, check_units
from vsr.config.dump import to_data
from vsr.config.findings import found
from vsr.config.sections.datasets import validation_keys
from vsr.config.traits import keys_that_decide
from vsr.data.build import dataset_of
from vsr.data.files.index import index_of, indexes_of, parts_of
from vsr.data.files.storage import glimpse
from vsr.data.fingerprint import has_deep_gt
from vsr.data.inspect.copies import copied_photo
from vsr.data.inspect.overlap import shared_frames
from vsr.data.inspect.pairing.bad_truth import OWN_LQ, has_own_lq, is_at, lq_among, noisy_truth
from vsr.data.inspect.pairing.report import check_pairs
from vsr.interfaces import EvaluationSet, with_defaults
from vsr.media.images import Frame
from vsr.processes.transfer import on_rank_0
from vsr.registry import LOSSES, MODELS, NETWORKS

log = logging.getLogger(__name__)

Sets = Mapping[str, Any]  # the data sets that a run or a test reads, by their keys
Check = Callable[[Options, str, Sets], None]  # checks the set with the given key


def _units(options: Options, key: str, sets: Sets) -> None:
    of_steps = [options.network_g, options.train] if key == "train" else []
    check_units(to_data([*of_steps, options.datasets[key]]), options.color, lambda: has_deep_gt(sets[key]))
    if key == "train" and options.train:
        check_ema_decay(options.training.ema_decay)


def _ldl(options: Options, key: str, sets: Sets) -> None:
    """Raise ValueError for BasicSR's ldl_opt. It names a pixel loss, but only BasicSR's models add LDL's weights."""
    loss = options.training.losses.get("ldl") if key == "train" and options.train else None
    if loss and loss.type in LOSSES.table and options.model_type in MODELS.table and options.basicsr is None:
        raise ValueError(
            "train.ldl_opt: expected a loss that vsr has, got that of LDL, which a map of artifacts weights. To train "
            "without it, add --set train.ldl_opt=null; to run BasicSR's own model class, add --basicsr FOLDER."
        )


def _untrained(options: Options, key: str, sets: Sets) -> None:
    """Refuse a validation or test set that shares frames with the training set, or has copies of its photos."""
    section = options.datasets[key]
    if key == "train" or "train" not in sets or section.allow_val_overlap:
        return
    if shared := shared_frames(sets["train"], sets[key]):
        advice = "Keep them in the folders of only one set"
        if keys := [each.rpartition(".")[2] for each in keys_that_decide("files", options)]:
            advice += f", or select others in datasets.train by {', '.join(keys)}"
        found(
            "trained_test_set" if section.test_only else "validated_training_clips",
            f"datasets.{key}: expected frames that datasets.train does not hold, but they share {shared}. {advice}",
        )
        return
    if not any(index.pictures for index in indexes_of(sets[key]).values()):
        return
    if copied := on_rank_0(lambda: copied_photo(sets["train"], sets[key])):
        found(
            "copied_photos",
            f"datasets.{key}: expected photos that datasets.train does not hold, but {copied}. Remove the copies from "
            f"one of the sets, or set allow_val_overlap: true for datasets.{key}",
        )


def _unvalidated(options: Options, key: str, sets: Sets) -> None:
    """Refuse a set with test_only that shares frames with a validation set."""
    section = options.datasets[key]
    if not section.test_only or section.allow_val_overlap or "train" not in sets:
        return
    for val_key in validation_keys(options.datasets):
        is_checked = val_key in sets and not options.datasets[val_key].allow_val_overlap
        if is_checked and (shared := shared_frames(sets[val_key], sets[key])):
            found(
                "validated_test_set",
                f"datasets.{key}: has test_only, but the run validates on its frames: it and datasets.{val_key} "
                f"share {shared}. Validate on other frames, or set allow_val_overlap: true for datasets.{key}",
            )


def _held_out(options: Options, key: str, sets: Sets) -> None:
    """Check the test_only sets for overlap before training. Training does not read them, so they may be missing."""
    unread = [name for name, section in options.datasets.items() if section.test_only and name not in sets]
    for test_key in unread if key == "train" else ():
        try:
            with_test = {**sets, test_key: dataset_of(options, test_key)}
        except (ValueError, OSError) as error:
            log.info("%s. Training does not need datasets.%s, but `vsr test` will", str(error).rstrip("."), test_key)
            continue
        _untrained(options, test_key, with_test)
        _unvalidated(options, test_key, with_test)


def _own_lq(options: Options, key: str, sets: Sets) -> None:
    # The user's own network may be an autoencoder, and their model class may degrade the samples.
    is_ours = options.network_g.type in NETWORKS.table and options.model_type in MODELS.table
    if options.scale != 1 or not is_ours:
        return
    if has_own_lq(options, key, sets[key]):
        advice = "Let dataroot_lq name the degraded files, or replace it by degradations"
        found("identical_pairs", f"datasets.{key}: {OWN_LQ}. {advice}")


def _pairs(options: Options, key: str, sets: Sets) -> None:
    on_rank_0(lambda: check_pairs(key, sets[key]))


def _clean_truth(options: Options, key: str, sets: Sets) -> None:
    """Refuse noisy GT in the training of a denoiser."""
    if key != "train" or options.scale != 1:
        return
    if text := on_rank_0(lambda: noisy_truth(options, key, sets[key])):
        found("noisy_gt", f"datasets.train: {text}")


def _only_truth(options: Options, key: str, sets: Sets) -> None:
    """Refuse a training set whose dataroot_gt also holds the LQ files."""
    for part in parts_of(sets[key]).values() if key == "train" else ():
        if text := _lq_among_truth(part):
            advice = "Name the two in dataroot_gt and dataroot_lq, or let `vsr recipes new` find the pairs"
            found("lq_as_gt", f"datasets.train: expected only GT in dataroot_gt, but {text}. {advice}")


OF_ONE_SET: tuple[Check, ...] = (_own_lq, _pairs, _clean_truth, _only_truth)  # look only at the pictures of one set
OF_THE_DATA: tuple[Check, ...] = (_units, _ldl, _untrained, _unvalidated, _held_out, *OF_ONE_SET)


def check_sets(options: Options, sets: Sets, checks: Sequence[Check] = OF_THE_DATA) -> None:
    for check in checks:
        for key in sets:
            check(options, key, sets)


def _lq_among_truth(part: Any) -> str:
    """Return ``lq_among`` for the GT of a single data set, such as one part of a MixedDataset."""
    index = index_of(part)
    if index is None:
        return ""
    if index.clips:
        folders = [clip.source or clip.name for clip in index.clips]
        files = (f"{clip.name}/{file}" for clip in index.clips for file in clip.main.files)
    else:
        keys = with_defaults(part, EvaluationSet, keys=()).keys
        folders = [key.rpartition("/")[0] for key in keys]
        files = (f"{key}.png" for key in keys)

    def pictures(path: str) -> Iterator[Frame]:
        return (glimpse(row.reader.storage, row.gt) for row in index.rows() if row.gt and is_at(row.key, path))

    return lq_among(folders, files, pictures)
