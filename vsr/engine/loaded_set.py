"""The data of a validation or test set, and how it is loaded. ``vsr.engine.evaluate`` measures a model on it."""

from collections.abc import Collection, Sequence
from functools import cached_property
from typing import Any

from torch.utils.data import Dataset, Subset

from vsr import interfaces
from vsr.config import DatasetOptions, Options
from vsr.data.build import build_dataset
from vsr.data.files.clips import ClipSet
from vsr.data.fingerprint import fingerprint
from vsr.data.loading.loader import build_val_loader, share_of
from vsr.data.loading.workers import WatchedLoader
from vsr.interfaces import with_defaults
from vsr.models.restoration import RestorationModel
from vsr.processes import dist


class LoadedSet:
    """The data set of one section of ``datasets``.

    Args:
        key: Of the section, 'val' or 'test_2'.
        options: Of the run.
    """

    def __init__(self, key: str, options: Options) -> None:
        self.key = key
        self.scale = options.scale
        self.colours = 1 if options.color == "gray" else 3
        self.section: DatasetOptions = options.datasets[key]
        self.name = self.section.name or key
        self.dataset: Any = build_dataset(
            self.section, scale=options.scale, seed=options.manual_seed, key=key, color=options.color
        )
        self.facts = with_defaults(self.dataset, interfaces.EvaluationSet)
        self.compare_bicubic = options.val.compare_bicubic
        self.methods_checked = False  # see ``warn_of_unapplied_methods``

    def first_sample(self, model: RestorationModel) -> Any:
        """Return the first sample as the model gets it; for a clip that is read frame by frame, one frame."""
        if self.reads_by_frame(model):
            return self.dataset.frame(0, 0)
        return self.dataset[0]

    def reads_by_frame(self, model: RestorationModel) -> bool:
        """Return whether whole clips are read frame by frame, for a model that restores them that way."""
        return model.streams and hasattr(self.dataset, "frame") and not self.section.degradations

    def loader(self, model: RestorationModel, lead: int) -> WatchedLoader:
        """Return the loader of this process's share, and of the ``lead`` samples before it."""
        dataset = self.dataset
        rank = dist.rank()
        world_size = dist.world_size()
        if self.reads_by_frame(model):  # the processes share out clips, and each loads all frames of its own
            dataset = ClipFrames(dataset, share_of(len(dataset), rank, world_size))
            rank, world_size = 0, 1
        return build_val_loader(
            dataset,
            self.section,
            key=self.key,
            rank=rank,
            world_size=world_size,
            pin_memory=model.device.type == "cuda",
            lead=lead,
        )

    def after_gaps(self) -> Collection[str]:
        """Return the keys of the frames whose predecessors are missing."""
        clips = getattr(self.dataset, "clips", None)
        return clips.after_gaps() if isinstance(clips, ClipSet) else ()

    def count_frames(self, loader: WatchedLoader) -> int:
        """Return the number of frames in all samples of a loader."""
        samples = loader.items
        if isinstance(samples, Subset) and hasattr(samples.dataset, "frame"):
            return sum(self.dataset.clips.lengths[index] for index in samples.indices)
        return len(loader)

    @cached_property
    def fingerprint(self) -> str | None:
        """The fingerprint of the set's files, which takes minutes for large sets."""
        return fingerprint(self.dataset)

    def reference(self, model: RestorationModel) -> str | None:
        """Return the reference of disparity metrics, a key of ``results.REFERENCES``; None without such metrics."""
        measures_disparity = any(metric.of_pairs for metric in model.metrics.values())
        if not measures_disparity or not self.facts.has_gt:
            return None
        return "truth" if self.facts.has_disparity else "SGBM"

    @property
    def beside(self) -> str:
        """Return the kind of ``baseline``, a key of ``vsr.reports.results.BESIDE``."""
        if self.facts.baseline_frame is not None:
            return "copy"
        return "bicubic" if self.scale > 1 else "input"


class ClipFrames(Dataset[Any]):
    """The frames of several whole clips, in order, each as a clip of one frame."""

    def __init__(self, dataset: Any, clips: Sequence[int]) -> None:
        self.dataset = dataset
        self.places = [(clip, frame) for clip in clips for frame in range(dataset.clips.lengths[clip])]
        self.sample_bytes = dataset.sample_bytes // max(dataset.clips.lengths)

    def __len__(self) -> int:
        return len(self.places)

    def __getitem__(self, index: int) -> Any:
        return self.dataset.frame(*self.places[index])
