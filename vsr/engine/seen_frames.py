"""Refuse a test set with frames that the weights were trained on, in their own run or in an earlier stage.

If the training set still matches the run's record, it is built again and compared with the test set frame by frame.
Otherwise only the recorded files are compared, because the folder's current content proves nothing about the run.
"""

import logging
import os
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import torch

from vsr.config import Options
from vsr.config.dump import flatten
from vsr.config.findings import found, refusing
from vsr.config.sections.datasets import validation_keys
from vsr.data.build import build_dataset
from vsr.data.files.listing import quick_start
from vsr.data.files.scenes import splitting_scenes
from vsr.data.inspect.overlap import recorded_frames, shared_frames
from vsr.data.inventory import Content, content_of, inventory
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.records import data_record, record_of_state
from vsr.processes import logs
from vsr.processes.transfer import on_rank_0
from vsr.registry import DATASETS
from vsr.runs.checkpoints import step_of
from vsr.runs.folder import by_step, is_of_run, root_of
from vsr.runs.places import Place
from vsr.runs.record import Record, read_record
from vsr.utils import names
from vsr.utils.seeds import keeping_random_state

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class _Training:
    """A period in which the weights were trained on one training set.

    Args:
        root: The run folder. For an earlier stage, it may be gone or belong to another run now.
        title: The run, for messages.
    """

    record: Record
    root: Path
    title: str

    @property
    def section(self) -> Mapping[str, Any]:
        return (self.record.options.get("datasets") or {}).get("train") or {}

    @property
    def lists_files(self) -> bool:
        """Whether the training set lists its files. If not, no overlap can be found, and the set is not built."""
        recorded = self.record.data.get("train")
        return bool(recorded.sized) if recorded else self.section.get("type") in DATASETS.table


def check_unseen(options: Options, weights: Path, test_sets: Sequence[LoadedSet]) -> None:
    """Refuse a test set that shares frames with the training of these weights. All processes call it."""
    accepts_validation = "validated_training_clips" in options.accept
    exempt = validation_keys(options.datasets) if accepts_validation else ()
    measured = {
        each.key: each.dataset
        for each in test_sets
        if each.facts.has_gt and not each.section.allow_val_overlap and each.key not in exempt
    }
    with_copies = "copied_photos" not in options.accept
    if text := on_rank_0(lambda: _first_seen(weights, measured, with_copies=with_copies)):
        found("trained_test_set", text)


def _first_seen(weights: Path, sets: Mapping[str, Any], *, with_copies: bool) -> str:
    """Return the message for the first of these sets that the weights were trained on; '' if there is none."""
    trainings = _trainings(weights) if sets else ()
    for training in (each for each in trainings if each.lists_files):
        for key, shared in _shared(training, sets, with_copies=with_copies):
            if shared:
                return (
                    f"datasets.{key}: expected frames that the weights were not trained on, but this set and "
                    f"datasets.train of {training.title} share {shared}. Test on frames that the run has held out, "
                    "or train again without these"
                )
    return ""


def _shared(training: _Training, sets: Mapping[str, Any], *, with_copies: bool) -> Iterator[tuple[str, str]]:
    """Yield the key of each set, and what it shares with a training, in words."""
    train_set = _unchanged_set(training)
    if train_set is None:
        content = _recorded_content(training)
        known = "only a sample of them is compared" if content else "they are not compared"
        log.info("%s: the data of this run have moved or changed, so %s with the test", training.root, known)
        limits_frames = any("frames" in key.split(".") or "meta_info" in key for key, _ in flatten(training.section))
        if content:
            for key, test_set in sets.items():
                yield key, recorded_frames(content, test_set, has_whole_videos=not limits_frames)
        return

    from vsr.data.inspect.copies import copied_photo

    for key, test_set in sets.items():
        yield key, shared_frames(train_set, test_set)
        if with_copies and (copied := copied_photo(train_set, test_set)):
            yield key, f"a photo: {copied}"


# --- the trainings of a checkpoint ---------------------------------------------------------------


def _trainings(weights: Path) -> Iterator[_Training]:
    """Yield all that a checkpoint was trained on, its own run first; nothing if it lies in no run folder."""
    if not is_of_run(weights):
        weights = weights.resolve()  # a link into a run folder
    if not is_of_run(weights):
        return
    root = root_of(weights)
    record = read_record(root)
    yield from _until(_Training(record, root, f"the run {root}"), step_of(weights))
    while record.start and record.start.run:
        step = record.start.cut_at
        before = record.start.run
        root = _root_of_start(before, record, root)
        record = before
        yield from _until(_Training(record, root, f"{root.name}, the run that they have started from,"), step)


def _until(run: _Training, step: int | None) -> Iterator[_Training]:
    """Yield the run once for each training set that it had until ``step``. A resume with --keep can change the set."""
    changes = sorted({edit.step for edit in run.record.edits or () if "datasets.train" in edit.text})
    stored = by_step(run.root / names.STATES) if changes else {}
    for first, last in zip([0, *changes], [*changes, None], strict=True):
        if step is not None and step <= first:
            return
        if last is None:
            yield run
        elif steps := [each for each in stored if first < each <= last]:
            yield replace(run, record=record_of_state(_state(stored[max(steps)])))


def _root_of_start(start: Record, later: Record, later_root: Path) -> Path:
    """Return the folder of the run ``start``, from whose weights the run ``later`` started."""
    working_folder = _working_folders(later, later_root)[0]
    named = (later.options.get("path") or {}).get("pretrain_network_g")
    if isinstance(named, str) and (root := Place.of(working_folder / os.path.expanduser(named)).root):
        return root
    return working_folder / _experiments_root(start) / str(start.options.get("name"))


def _working_folders(record: Record, root: Path) -> list[Path]:
    """Return a run's likely working directories: the folder above its experiments_root, and the current one."""
    stated = Path(_experiments_root(record)).parts
    is_in_project = bool(stated) and root.parent.parts[-len(stated) :] == stated and not os.path.isabs(stated[0])
    project = [root.parents[len(stated)]] if is_in_project else []
    return list(dict.fromkeys([*project, Path.cwd()]))


def _experiments_root(record: Record) -> str:
    return str((record.options.get("path") or {}).get("experiments_root", ""))


# --- what is known of a training set -------------------------------------------------------------


def _unchanged_set(training: _Training) -> Any:
    """Build the training set again; None if that fails, or if its files are not the recorded ones."""
    recorded = training.record.data.get("train")
    for folder in _working_folders(training.record, training.root):
        try:
            # Mute warnings about the set, since the run has already reported them.
            with logs.muted(logging.WARNING), refusing((), has_begun=True), keeping_random_state(), quick_start():
                dataset = _build(training, folder)
                now = data_record(inventory(dataset))
        except Exception as error:  # a user's class raises anything
            log.debug("%s: its training set cannot be built in %s: %s", training.root, folder, error)
            continue
        # Ignore the number of samples: it can change between the phases of a training while the files stay the same.
        if recorded is None or recorded.has_same_content(replace(now, samples=recorded.samples)):
            return dataset
    return None


def _build(training: _Training, folder: Path) -> Any:
    """Build a training set from the options alone: the run's ``imports`` and its fork are not loaded for this."""
    options = training.record.options
    with splitting_scenes(options.get("split_scenes", "auto")):
        return build_dataset(
            {**_for_listing(training.section, folder), "fingerprint": None},
            scale=options["scale"],
            seed=0,
            key="train",
            color=options.get("color", "rgb"),
            arrays=options.get("arrays"),
        )


def _for_listing(value: Any, folder: Path, key: str = "") -> Any:
    """Return the options of a set without cache_data, and with relative paths that begin at ``folder``."""
    if isinstance(value, Mapping):
        return {name: _for_listing(entry, folder, str(name)) for name, entry in value.items()}
    if isinstance(value, list):
        return [_for_listing(entry, folder, key) for entry in value]
    if key == "cache_data":
        return False
    is_path = isinstance(value, str) and key.startswith(("dataroot", "meta_info_file"))
    return os.path.join(folder, os.path.expanduser(value)) if is_path and folder != Path.cwd() else value


def _recorded_content(training: _Training) -> Content | None:
    """Return the training set's files from the newest training state that used this set; None if there is none."""
    recorded = training.record.data.get("train")
    for _, path in sorted(by_step(training.root / names.STATES).items(), reverse=True) if recorded else ():
        stored = _state(path).get("data", {}).get("train")
        if stored and data_record(stored) == recorded:
            return content_of(stored)
    return None


def _state(path: Path) -> Mapping[str, Any]:
    """Return a training state without reading its tensors; empty if it is damaged."""
    try:
        state: Mapping[str, Any] = torch.load(path, map_location="cpu", weights_only=True, mmap=True)
    except Exception as error:  # torch.load raises many kinds
        log.debug("%s: cannot be read: %s", path, error)
        return {}
    return state
