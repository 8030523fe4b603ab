"""One validation or test set: its batches, the rules by which its frames are measured, and its files.

``LoadedSet`` is the set. ``check_picture_sizes`` refuses a picture that would not fit into memory, before it is read.
``SetProgress`` shows how far a pass over the set has come.
"""

import itertools
import logging
import math
import sys
import time
from collections.abc import Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from functools import cached_property
from typing import Any, TypeVar

import numpy as np
import torch
from torch.utils.data import Dataset, Subset, default_collate
from tqdm import tqdm

from vsr import interfaces
from vsr.config import DatasetOptions, Options
from vsr.config.sections.datasets import validation_keys
from vsr.data.build import dataset_of
from vsr.data.files.clips import clips_of
from vsr.data.files.picture_files import FLOAT_BYTES, Source
from vsr.data.files.reading import Reading
from vsr.data.files.storage import middle
from vsr.data.fingerprint import Sources, fingerprint, some_images, sources_of
from vsr.data.grey import GreyDataset
from vsr.data.loading.loader import build_val_loader, share_of
from vsr.data.loading.workers import WatchedLoader
from vsr.engine.guards.stopping import StopRequest
from vsr.interfaces import with_defaults
from vsr.media.array_settings import SAMPLED, ArraySettings, check_values
from vsr.media.arrays import Crop, read_array
from vsr.media.tiff_marks import TiffMarks, marks_of_picture
from vsr.metrics.rounding import Rounding, rounding_of
from vsr.models.restoration import RestorationModel
from vsr.models.validation.inference_parts import Batch, SetRules, on_set
from vsr.processes import dist
from vsr.reports.saved_frames import reading_of_results, source_for_result
from vsr.utils.frame_indices import spread
from vsr.utils.memory import free_memory
from vsr.utils.progress import duration_text, size_text
from vsr.utils.records import Record
from vsr.utils.seeds import seeded
from vsr.utils.text import amount
from vsr.weights.model_class import replaces

log = logging.getLogger(__name__)

# Estimated bytes of RAM per value of a restored image. They lie a little below the measured peaks of a tiled validation
# with PSNR: 13.4 without GT, 16.6 with 8-bit GT, and 34.3 with 16-bit GT.
BYTES_PER_VALUE = 13
BYTES_WITH_DEEP_GT = 28
MEASURED = 300  # the sizes of this many images or clips of a set are checked

Item = TypeVar("Item")
SECONDS_BETWEEN_LINES = 20


class LoadedSet:
    """A validation or test set, built from the section of ``datasets`` with this ``key``, such as 'val'."""

    def __init__(self, key: str, options: Options) -> None:
        self.key = key
        self.scale = options.scale
        self.options = options
        self.section: DatasetOptions = options.datasets[key]
        self.name = self.section.name or key
        self.dataset: Any = dataset_of(options, key)
        check_picture_sizes(self.dataset, key, scale=self.scale, colours=1 if options.color == "gray" else 3)
        self.facts = with_defaults(self.dataset, interfaces.EvaluationSet)
        self.results_reading = reading_of_results(options.color, options.arrays)
        self.progress = SetProgress()
        self.fixed_records: dict[str, list[Record]] = {}  # cached results of the baselines, by name
        self.has_noted_bands = False  # see ``baselines_of``
        self.methods_checked = False  # see ``warn_of_unapplied_methods``
        self.most_samples: int | None = None  # with --debug, only this many samples are measured
        self._rounding: Rounding | None = None
        self.left_out = self._cropped_frames(options.val.crop_frames)

    def rules(self, model: RestorationModel) -> SetRules:
        """Return how the frames are measured."""
        with on_set(model, SetRules(key=self.key)):  # a model class may arrange the samples of each set in another way
            return SetRules(key=self.key, rounding=self.rounding(model), left_out=self.left_out)

    @contextmanager
    def batches(
        self, model: RestorationModel, title: str, *, stop: StopRequest | None = None, lead: int = 0
    ) -> Iterator[Iterator[Batch]]:
        """Load this process's share, and the ``lead`` samples before it, in batches of one, under the set's rules.

        Args:
            title: Names this pass in the display of the progress.
            stop: Ends the batches when this process is asked to stop.
        """
        with on_set(model, self.rules(model)), closing(self.loader(model, lead)) as loader:
            batches: Iterable[Batch] = loader if stop is None else stop.until(loader)
            batches = dist.while_others_answer(batches)
            yield self.progress.of(batches, title, self.count_frames(loader))

    def lead(self, model: RestorationModel) -> int:
        """Return how many frames before this process's share, from the same clip, the metrics need."""
        share = share_of(len(self.dataset), dist.rank(), dist.world_size())
        needed = max(map(_frames_before, model.metrics.values()), default=0)
        has_samples_before = len(share) > 0 and share.start > 0
        if not (needed and has_samples_before and self.facts.consecutive):
            return 0
        keys = self.dataset.keys[max(0, share.start - needed) : share.start + 1]  # with the first of the share
        clips = [key.rpartition("/")[0] for key in keys]
        own_clip = clips.pop()
        return clips.count(own_clip)

    def check_memory(self, model: RestorationModel) -> None:
        """Raise ValueError if ``batches`` would find too little shared memory for its workers."""
        try:
            self.loader(model, self.lead(model))
        except ValueError as error:
            raise ValueError(f"datasets.{self.key}: {error}") from error

    def first_sample(self, model: RestorationModel) -> Any:
        """Return the first sample as the model gets it; for a clip that is read frame by frame, one frame."""
        if self.reads_by_frame(model):
            return self.dataset.frame(0, 0)
        return self.dataset[0]

    def rounding(self, model: RestorationModel) -> Rounding:
        """Return whether the frames are measured in 8 bits, which the depth of GT decides."""
        if self._rounding is None:
            with seeded(0):  # a user's data set may draw from the global random numbers
                self._rounding = self._find_rounding(model)
        return self._rounding

    def share_rounding(self, model: RestorationModel) -> None:
        """After a pass, share among all ranks which bit depths of GT occurred, since a set may mix them."""
        rounding = self.rounding(model)
        rounding.some_rounded = dist.any_process(rounding.some_rounded)
        rounding.some_unrounded = dist.any_process(rounding.some_unrounded)

    def _find_rounding(self, model: RestorationModel) -> Rounding:
        if model.validates_itself:
            return Rounding("rounded")
        if self.options.arrays.unbounded:
            return Rounding("unbounded")
        if self.section.dataset.args.get("color") == "y" and not self._has_arrays:  # BasicSR rounds this luma
            return Rounding("rounded")
        dataset = self.dataset.dataset if isinstance(self.dataset, GreyDataset) else self.dataset
        samples = (model.arranged(default_collate([sample])) for sample in self._samples(dataset, model))
        first = next(samples)
        entry = "gt" if "gt" in first else "lq"  # without GT, it only decides how frames are saved
        found = rounding_of(batch[entry] for batch in itertools.chain([first], samples))
        becomes_grey = dataset is not self.dataset and first[entry].shape[-3] in (3, 6)
        if becomes_grey and first[entry].is_floating_point() and found.floats != "unrounded":
            return Rounding("rounded")  # the luma of 8-bit RGB has fractions, but grey files are rounded
        return found if entry == "gt" else Rounding(found.floats)

    def _samples(self, dataset: Any, model: RestorationModel) -> Iterator[Any]:
        """Yield each sample. For clips, yield single frames, which is faster, unless the model may need whole clips."""
        has_frames = hasattr(dataset, "frame") and clips_of(dataset) is not None
        if has_frames and not self.section.degradations and not replaces(model, "arranged"):
            dataset = ClipFrames(dataset, range(len(dataset)))
        for index in range(len(dataset)):
            yield dataset[index]

    def compares_input(self, model: RestorationModel) -> bool:
        """Return whether LQ can be measured against GT. With ``color: bands``, both need the same number of bands."""
        if not model.of_bands:
            return True
        sample = self.first_sample(model)
        return "gt" in sample and sample["gt"].shape[-3] == sample["lq"].shape[-3]

    def reads_by_frame(self, model: RestorationModel) -> bool:
        """Return whether whole clips are read frame by frame, for a model that restores them that way."""
        return model.streams and hasattr(self.dataset, "frame") and not self.section.degradations

    def loader(self, model: RestorationModel, lead: int) -> WatchedLoader:
        """Return the loader of this process's share, and of the ``lead`` samples before it."""
        dataset = self.dataset
        rank = dist.rank()
        world_size = dist.world_size()
        count = min(len(dataset), self.most_samples or len(dataset))
        if self.reads_by_frame(model):  # the processes share out clips, and each loads all frames of its own
            dataset = ClipFrames(dataset, share_of(count, rank, world_size))
            rank, world_size = 0, 1
        elif count < len(dataset):
            dataset = Subset(dataset, range(count))
        return build_val_loader(
            dataset,
            self.section,
            key=self.key,
            rank=rank,
            world_size=world_size,
            pin_memory=model.device.type == "cuda",
            lead=lead,
        )

    def measured_part(self) -> str:
        """Describe which part of the frames of its clips is measured; '': all."""
        arguments = self.section.dataset.args
        clips = clips_of(self.dataset)
        limits = [f"frames: {arguments['frames']}"] if arguments.get("frames") else []
        if clips is None:
            return f"only a part of each clip, by {limits[0]}" if limits else ""
        used = len(clips) - len(self.left_out)
        if used >= clips.stored_frames:
            return ""
        if hasattr(self.dataset, "frame") and arguments.get("num_frame", -1) > 0:
            limits.append(f"num_frame: {arguments['num_frame']}")
        if self.left_out:
            limits.append(f"val.crop_frames: {self.options.val.crop_frames}")
        cause = " and ".join(limits) or "meta_info_file"
        return f"only {used} of the {clips.stored_frames} frames of its clips; the rest is left out by {cause}"

    def after_gaps(self) -> Collection[str]:
        """Return the keys of the frames whose predecessors are missing."""
        clips = clips_of(self.dataset)
        return clips.after_gaps() if clips is not None else ()

    def _cropped_frames(self, count: int) -> frozenset[str]:
        """Return the keys of the first and last ``count`` frames of each clip; raise ValueError if that leaves none."""
        if not count:
            return frozenset()
        cropped = []
        for clip, keys in self._frames_by_clip().items():
            if len(keys) <= 2 * count:
                raise ValueError(
                    f"val.crop_frames: expected clips of more than {2 * count} frames, got {len(keys)} in {clip} of "
                    f"datasets.{self.key}. Lower it, or remove the clip from the set."
                )
            cropped += [*keys[:count], *keys[-count:]]
        return frozenset(cropped)

    def _frames_by_clip(self) -> dict[str, list[str]]:
        """Return the keys of the frames of each clip, for val.crop_frames."""
        clips = clips_of(self.dataset)
        if clips is not None:
            return {clip.name: [clip.key(index) for index in range(len(clip))] for clip in clips.clips}

        with seeded(0):  # a user's data set may draw from the global random numbers
            first = self.dataset[0]
            if "frames" in first:
                samples = (self.dataset[index] for index in range(len(self.dataset)))
                return {each["key"]: [f"{each['key']}/{frame}" for frame in each["frames"]] for each in samples}
        if first["lq"].dim() != 4 or "interval" in first:
            raise ValueError(
                f"val.crop_frames: expected 0 for datasets.{self.key}, whose samples are not the frames of clips, got "
                f"{self.options.val.crop_frames}. Remove it."
            )
        by_clip: dict[str, list[str]] = {}
        for key in self.dataset.keys:
            by_clip.setdefault(key.rpartition("/")[0], []).append(key)
        return by_clip

    def count_frames(self, loader: WatchedLoader) -> int:
        """Return the number of frames in all samples of a loader."""
        samples = loader.items
        if isinstance(samples, Subset) and hasattr(samples.dataset, "frame"):
            return sum(self.dataset.clips.lengths[index] for index in samples.indices)
        frames_per_sample: int = getattr(self.dataset, "frames_ahead", 1)
        return len(loader) * frames_per_sample

    @cached_property
    def fingerprint(self) -> str | None:
        """The fingerprint of the set's files, which takes minutes for large sets."""
        return fingerprint(self.dataset)

    def source(self, key: str) -> Source | None:
        """Return the file whose format a restored frame is saved in: its GT file, or else its LQ file."""
        sources = self._sources.get(key) or next(iter(self._sources.values()), None)  # some sets name their own keys
        if sources is None:
            return None
        return sources.gt or (source_for_result(sources.lq, self.results_reading) if sources.lq else None)

    def marks(self, key: str, height: int, width: int) -> TiffMarks | None:
        """Return the georeferencing and calibration for a restored frame of this size, if its TIFF source has them."""
        sources = self._sources.get(key) or self._sources.get(key.rpartition("/")[0])  # several frames are predicted
        files = [source for source in reversed(sources or ()) if source]  # GT first
        of_files = (file.header.marks if file.header else marks_of_picture(file.path) for file in files)
        marks = next((marks for marks in of_files if marks and marks.is_stated), None)
        if marks is None and files and files[0].header:  # a resolution alone is no reason to save a picture as TIFF
            marks = files[0].header.marks
        if marks is None or not (marks.is_stated or marks.resolution):
            return None
        is_cut = 0 <= marks.size[0] - height < self.scale and 0 <= marks.size[1] - width < self.scale
        return marks.cropped(height, width) if is_cut else marks  # GT is cut to a multiple of the scale

    @property
    def applied_range(self) -> Sequence[float] | None:
        """arrays.range, if it maps the values of this set's files."""
        stated = self.options.arrays.range
        if stated is None or not self._sources:
            return None
        return stated if self.results_reading.scales_pictures or self._has_arrays else None

    def check_units(self, trained: ArraySettings) -> None:
        """Raise ValueError if arrays are read with the range of a training, but their values are far from it."""
        if trained.input_rules.range is None:
            return
        of_lq = any(sources.lq for sources in self._sources.values())
        rules = Reading(self.options.color, self.options.arrays).rules(of_lq=of_lq)
        if rules.range != (trained.input_rules if of_lq else trained.result_rules).range:
            return
        files = spread([sources.lq or sources.gt for sources in self._sources.values()], SAMPLED)
        arrays = [(file, file.header) for file in files if file and file.header]
        if not arrays:
            return
        pictures = (
            read_array(file.path, rules, frame=file.frame, crop=Crop(*middle(header.size, FLOAT_BYTES * header.bands)))
            for file, header in arrays
        )
        dtype = np.result_type(*(header.dtype for _, header in arrays))
        # Allow flat data, as the training set may be faint, too, and an option file cannot confirm its range.
        check_values(pictures, f"datasets.{self.key}", rules, dtype, may_be_flat=True)

    @cached_property
    def _has_arrays(self) -> bool:
        """Whether files of GT, or without GT those of LQ, are read as arrays."""
        files = (sources.gt or sources.lq for sources in self._sources.values())
        return any(file is not None and file.header is not None for file in files)

    @cached_property
    def _sources(self) -> dict[str, Sources]:
        return sources_of(self.dataset)

    def reference(self, model: RestorationModel) -> str | None:
        """Return the reference of disparity metrics, a key of ``results.REFERENCES``; None without such metrics."""
        measures_disparity = any(metric.of_pairs for metric in model.metrics.values())
        if not measures_disparity or not self.facts.has_gt:
            return None
        return "truth" if self.facts.has_disparity else "SGBM"

    @property
    def baseline_kind(self) -> str:
        """Return the kind of ``baseline``, a key of ``vsr.reports.results.BESIDE``."""
        if self.facts.baseline_frame is not None:
            return "copy"
        return "bicubic" if self.scale > 1 else "input"


def validation_sets(options: Options) -> list[LoadedSet]:
    """Return the sets that a training validates on."""
    return [LoadedSet(key, options) for key in validation_keys(options.datasets)]


def check_first_samples(model: RestorationModel, sets: Iterable[LoadedSet]) -> None:
    """Raise ValueError unless the model accepts the first sample of each set."""
    for each in sets:
        model.check_sample(each.first_sample(model), f"datasets.{each.key}", train=False)


def _frames_before(metric: interfaces.Metric) -> int:
    """Return how many preceding frames a metric needs. ``ClipValues`` explains why clip metrics need two."""
    if metric.start_clip:
        return 2
    return 1 if metric.follows else 0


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


def check_picture_sizes(dataset: Any, key: str, *, scale: int, colours: int) -> None:
    """Raise ValueError if the memory cannot hold the largest picture of a set. It reads only some headers."""
    try:
        images = some_images(dataset, MEASURED)
    except (TypeError, ValueError, OSError):  # it lists no files; damaged ones are reported when they are read
        return
    largest = max(images, key=lambda image: math.prod(image.pair.size), default=None)
    if largest is None:
        return
    height, width = (side * scale for side in largest.pair.size)
    path = largest.files[0]
    header = largest.storage_of(path).source(path).header
    bands = header.bands if header else colours
    has_deep_gt = largest.pair.gt is not None and header is not None and header.bits > 8
    need = height * width * bands * (BYTES_WITH_DEEP_GT if has_deep_gt else BYTES_PER_VALUE)
    free = free_memory(torch.device("cpu"))
    if need > free:
        raise ValueError(
            f"datasets.{key}: {path}: expected memory for its result of {width}x{height} pixels with "
            f"{amount(bands, 'band')}, at least {size_text(need)}, got {size_text(free)}. Metrics need a whole "
            "picture, even with val.tile: cut it into parts, or remove it from the set."
        )


class SetProgress:
    """Shows rank 0's progress on a set. The timer between log lines spans all passes, as each may be short."""

    def __init__(self) -> None:
        self.begin()

    def begin(self) -> None:
        """Begin the passes of one validation or test."""
        self._last_line = time.perf_counter()

    def of(self, items: Iterable[Item], title: str, count: int) -> Iterator[Item]:
        """Yield the batches of one pass, which have ``count`` frames in all."""
        shows_bar = dist.is_main() and sys.stderr.isatty()
        logs_lines = dist.is_main() and not shows_bar
        began = time.perf_counter()
        done = 0
        with tqdm(total=count, desc=title, unit="frame", leave=False, disable=not shows_bar, dynamic_ncols=True) as bar:
            for item in items:
                yield item
                frames = _frames_in(item)
                done += frames
                bar.update(frames)
                now = time.perf_counter()
                if logs_lines and now - self._last_line >= SECONDS_BETWEEN_LINES:
                    self._last_line = now
                    seconds_left = (now - began) / done * (count - done)
                    log.info("%s: %d of %d frames, about %s left", title, done, count, duration_text(seconds_left))


def _frames_in(batch: object) -> int:
    if isinstance(batch, Mapping) and "frames" in batch:  # a whole clip
        return len(batch["frames"])
    return 1
