"""Measure a model on validation or test sets: ``evaluate`` serves both, and returns ``Results`` to write."""

import logging
import sys
import time
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from contextlib import closing
from functools import cached_property
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import Dataset, Subset, default_collate
from tqdm import tqdm

from vsr import interfaces
from vsr.config import DatasetOptions, Options
from vsr.config.dump import to_data
from vsr.data.build import build_dataset
from vsr.data.files.clips import ClipSet
from vsr.data.fingerprint import fingerprint
from vsr.data.loading.loader import build_val_loader, share_of
from vsr.data.loading.workers import WatchedLoader
from vsr.engine.guards.hangs import HangWatch
from vsr.engine.guards.stopping import StopRequest
from vsr.inference import AHEAD, BEHIND
from vsr.interfaces import with_defaults
from vsr.media.images import to_8_bits, to_uint8, write_image
from vsr.models.restoration import Batch, OnFrame, RestorationModel
from vsr.models.restorer import Restorer
from vsr.processes import dist
from vsr.registry import METRICS
from vsr.reports.file_names import frame_file
from vsr.reports.origin import Origin, digest_of, listed
from vsr.reports.results import REFERENCES
from vsr.reports.summary import Results
from vsr.utils.memory import out_of_memory
from vsr.utils.records import Record
from vsr.utils.resize import imresize

log = logging.getLogger(__name__)

Item = TypeVar("Item")
SECONDS_BETWEEN_LINES = 60
METHOD = ("self_ensemble", "flip_seq", "center_frame_only", "tile", "chunk")  # options of val that change results
PLACES = ("dataroot", "meta_info", "io_backend", "cache_")  # arguments of data sets that only locate their content


class EvaluationSet:
    """One section of ``datasets``, with everything needed to measure a model on it.

    Args:
        key: Of the section, 'val' or 'test_2'.
        options: Of the run.
    """

    def __init__(self, key: str, options: Options) -> None:
        self.key, self.scale = key, options.scale
        self.section: DatasetOptions = options.datasets[key]
        self.name = self.section.name or key
        self.dataset: Any = build_dataset(
            self.section, scale=options.scale, seed=options.manual_seed, key=key, color=options.color
        )
        self.facts = with_defaults(self.dataset, interfaces.EvaluationSet)
        self.compare_bicubic = options.val.compare_bicubic
        self._measured: dict[str, list[Record]] = {}  # records of baselines, which never change

    @cached_property
    def fingerprint(self) -> str | None:
        """The fingerprint of the set's files, which takes minutes for large sets."""
        return fingerprint(self.dataset)

    def origin(self, model: RestorationModel, weights: str, revision: int = 0) -> Origin:
        """Return the origin of results on this set.

        Args:
            model: Which measures.
            weights: Digest of the measured weights.
            revision: Number of times that the set's files have changed during a run.
        """
        options, arguments = model.options, self.section.dataset.args
        val = to_data(options.val)
        method = {key: val[key] for name in METHOD if val[name] for key in (name, f"{name}_overlap") if key in val}
        made = {"scale": self.scale, "gt_downscale": arguments.get("gt_downscale"), "color": options.color}
        made |= {f"degradation {i}": stage for i, stage in enumerate(to_data(self.section.degradations), start=1)}
        content = {key: value for key, value in arguments.items() if not key.startswith(PLACES)}
        seed = options.manual_seed if self.section.degradations else None
        averaged = model.inference_network is model.network_ema
        return Origin(
            weights=weights,
            definitions={name: text + _arguments(options, name) for name, text in definitions(model, [self]).items()},
            totals=options.val.totals,
            data=self.fingerprint or "",
            lq=listed(made),
            method=listed(method),
            section=digest_of([self.section.dataset.type, content, len(self.dataset), seed, averaged, revision]),
        )

    def reference(self, model: RestorationModel) -> str | None:
        """Return the reference of disparity metrics, a key of ``results.REFERENCES``; None without such metrics."""
        measured = any(metric.of_pairs for metric in model.metrics.values())
        if not measured or not self.facts.has_gt:
            return None
        return "truth" if self.facts.has_disparity else "SGBM"

    @property
    def beside(self) -> str:
        """Return the kind of ``baseline``, a key of ``vsr.reports.results.BESIDE``."""
        if self.facts.baseline_frame is not None:
            return "copy"
        return "bicubic" if self.scale > 1 else "input"

    def measure(
        self,
        model: RestorationModel,
        on_frame: OnFrame | None = None,
        *,
        stop: StopRequest | None = None,
        restore: Callable[[Batch], Tensor] | None = None,
    ) -> list[Record]:
        """Restore and measure the whole set, split over the processes; every process returns all records.

        A process that is asked to stop skips the rest of its share. ``restore`` replaces the model's network.
        """
        watch, model.set_key = HangWatch(dist.patience()), self.key
        with closing(self._loader(model)) as loader:
            items = with_progress(watch.each(stop.until(loader) if stop else loader), self.name, self._frames(loader))
            lead, gaps = self._lead(model), self._after_gaps()
            return model.validate(items, restore=restore, on_frame=on_frame, lead=lead, after_gaps=gaps)

    def baseline(self, model: RestorationModel, *, stop: StopRequest | None = None) -> list[Record] | None:
        """Measure the input, upsampled if necessary, with the model's metrics; None if it should not be compared."""
        if not (self.compare_bicubic or model.compares_input):
            return None
        return self._measure_once("input", model, self.bicubic, stop)

    def baselines(self, model: RestorationModel, *, stop: StopRequest | None = None) -> dict[str, list[Record]]:
        """Measure the baselines that the model class defines, by name."""
        return {name: self._measure_once(name, model, how, stop) for name, how in model.baselines().items()}

    def _measure_once(
        self, name: str, model: RestorationModel, restore: Callable[[Batch], Tensor], stop: StopRequest | None
    ) -> list[Record]:
        if name in self._measured:
            return self._measured[name]
        records = self.measure(model, stop=stop, restore=restore)
        if stop is None or not stop.asked():
            self._measured[name] = records
        return records

    def try_one(self, model: RestorationModel) -> None:
        """Restore and measure the first sample, so that errors in the user's own code show before the first step."""
        model.set_key = self.key
        try:
            Restorer.validate(model, [default_collate([self.first_sample(model)])])  # a subclass may count validations
        except (RuntimeError, MemoryError) as error:
            if not out_of_memory(error):  # the first step reports that, with advice
                raise

    def check_memory(self, model: RestorationModel) -> None:
        """Raise ValueError if ``measure`` would find too little shared memory for its workers."""
        try:
            self._loader(model)
        except ValueError as error:
            raise ValueError(f"datasets.{self.key}: {error}") from error

    def _after_gaps(self) -> Collection[str]:
        clips = getattr(self.dataset, "clips", None)
        return clips.after_gaps() if isinstance(clips, ClipSet) else ()

    def first_sample(self, model: RestorationModel) -> Any:
        """Return the first sample as the model gets it; for a clip that is read frame by frame, one frame."""
        return self.dataset.frame(0, 0) if self._by_frame(model) else self.dataset[0]

    def _by_frame(self, model: RestorationModel) -> bool:
        """Return whether whole clips are read frame by frame, for a model that restores them that way."""
        return model.streams and hasattr(self.dataset, "frame") and not self.section.degradations

    def _frames(self, loader: WatchedLoader) -> int:
        """Return the number of frames in all items of a loader."""
        items = loader.items
        if isinstance(items, Subset) and hasattr(items.dataset, "frame"):
            return sum(self.dataset.clips.lengths[index] for index in items.indices)
        return len(loader)

    def _loader(self, model: RestorationModel) -> WatchedLoader:
        dataset, rank, world_size = self.dataset, dist.rank(), dist.world_size()
        if self._by_frame(model):
            dataset, rank, world_size = ClipFrames(dataset, share_of(len(dataset), rank, world_size)), 0, 1
        return build_val_loader(
            dataset,
            self.section,
            key=self.key,
            rank=rank,
            world_size=world_size,
            pin_memory=model.device.type == "cuda",
            lead=self._lead(model),
        )

    def _lead(self, model: RestorationModel) -> int:
        """Return how many frames before this process's share, from the same clip, the metrics need."""
        share = share_of(len(self.dataset), dist.rank(), dist.world_size())
        needed = max((2 if metric.start_clip else int(metric.follows) for metric in model.metrics.values()), default=0)
        if not needed or not share or share.start == 0 or not self.facts.consecutive:
            return 0
        clips = [key.rpartition("/")[0] for key in self.dataset.keys[max(0, share.start - needed) : share.start + 1]]
        return clips[:-1].count(clips[-1])

    def bicubic(self, batch: Batch, scale: int | None = None) -> Tensor:
        """Upsample a prepared batch of one by antialiased bicubic: (1, 3, H, W), (1, 6, H, W) or (1, t, 3, H, W)."""
        scale = self.scale if scale is None else scale
        lq = batch["lq"]
        if lq.dim() == 5 and "frames" not in batch:
            centre = lq.shape[1] // 2  # the target frame of a window, unless the next frame is predicted
            shown = self.facts.baseline_frame
            lq = lq[:, centre if shown is None else shown]
        frames = [imresize(frame, scale) if scale > 1 else frame for frame in lq.flatten(0, -4).cpu()]
        return torch.stack(frames).unflatten(0, lq.shape[:-3])

    def _samples(self, model: RestorationModel, key: str, *, alone: bool) -> Iterator[Any]:
        """Yield the item of a record; for a clip that is read frame by frame, the frame and its neighbours.

        Args:
            model: The model that restores.
            key: The record's.
            alone: The neighbours are not needed.
        """
        keys = self.dataset.keys
        if key in keys:
            yield self.dataset[keys.index(key)]
            return
        name, _, frame = key.rpartition("/")
        clip = keys.index(name)
        if not self._by_frame(model):
            yield self.dataset[clip]
            return
        found = self.dataset.clips.clips[clip]
        position = next(i for i in range(len(found)) if found.frame(i) == frame)
        before, after = (0, 0) if alone else (BEHIND, AHEAD)
        for i in range(max(0, position - before), min(len(found), position + after + 1)):
            yield self.dataset.frame(clip, i)

    def pictures(
        self, model: RestorationModel, key: str, restored: np.ndarray | None = None
    ) -> tuple[np.ndarray, np.ndarray, np.ndarray | None]:
        """Return the bicubically upsampled input, the restored frame and the ground truth of one record.

        Args:
            model: What restores.
            key: The record's, of an item or of a frame within a clip item.
            restored: The restored frame, if it is already there; None restores it again.

        Returns:
            Three uint8 (h, w, 3) RGB pictures; the last is None without ground truth. The views of a stereo pair
            are placed side by side.
        """
        name, model.set_key = key.rpartition("/")[2], self.key

        def names(batch: Batch) -> list[str]:
            return [each[0] for each in batch.get("frames", [[name]])]

        with torch.inference_mode():
            batches = (default_collate([sample]) for sample in self._samples(model, key, alone=restored is not None))
            found: Iterator[tuple[Batch, Tensor | None]] = ((batch, None) for batch in batches)
            if restored is None:
                model.inference_network.eval()
                found = model.restored(batches)
            batch, frames = next(pair for pair in found if name in names(pair[0]))
            frame = names(batch).index(name)
            batch = model.prepare(batch)

            def picture(images: Tensor) -> np.ndarray:
                return side_by_side(to_uint8(images.reshape(-1, *images.shape[-3:])[frame]))

            if frames is not None:
                restored = picture(frames)
            assert restored is not None
            target = picture(batch["gt"]) if "gt" in batch else None
            if "frames" in batch:  # upsample only the displayed frame of a clip
                batch["lq"] = batch["lq"][:, frame : frame + 1]
            before = self.bicubic(batch, model.enlarges)
            return side_by_side(to_uint8(before.reshape(before.shape[-3:]))), side_by_side(restored), target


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


def evaluate(
    model: RestorationModel,
    sets: Sequence[EvaluationSet],
    on_frame: Callable[[EvaluationSet], OnFrame | None],
    *,
    stop: StopRequest | None = None,
) -> Iterator[tuple[EvaluationSet, Results]]:
    """Measure a model and its baselines on each set, and summarise the results.

    Args:
        model: To measure; every process calls this alike.
        sets: To measure it on.
        on_frame: Returns the function that is called with every restored frame of a set.
        stop: Ends this early if a process is asked to stop; an incomplete set is not yielded.

    Yields:
        Each set with its results as soon as they are complete, so that they can be written before the next one.
    """
    defined = definitions(model, sets)
    higher = {name: higher_is_better(model.options, model, name) for name in model.metrics}
    for part in sets:
        began = time.perf_counter()
        records = part.measure(model, on_frame(part), stop=stop)
        seconds = (time.perf_counter() - began) / max(len(records), 1) * dist.world_size()
        baseline, others = part.baseline(model, stop=stop), part.baselines(model, stop=stop)
        if stop is not None and stop.asked():
            return
        yield (
            part,
            Results(
                name=part.name,
                records=records,
                baseline=baseline,
                beside=part.beside,
                others=others,
                reference=part.reference(model),
                definitions=defined,
                higher_is_better=higher,
                seconds=seconds,
            ),
        )


def with_progress(items: Iterable[Item], name: str, count: int) -> Iterator[Item]:
    """Yield items of ``count`` frames, and show rank 0's progress on the screen: a bar, or a line a minute."""
    shown = dist.is_main() and sys.stderr.isatty()
    began = last = time.perf_counter()
    done = 0
    with tqdm(total=count, desc=name, unit="frame", leave=False, disable=not shown, dynamic_ncols=True) as bar:
        for item in items:
            yield item
            frames = len(item.get("frames", " ")) if isinstance(item, Mapping) else 1
            done += frames
            bar.update(frames)
            now = time.perf_counter()
            if dist.is_main() and not shown and now - last >= SECONDS_BETWEEN_LINES:
                last = now
                each = (now - began) / done
                log.info("%s: %d of %d frames, about %.0f s left", name, done, count, each * (count - done))


def definitions(model: RestorationModel, sets: Sequence[EvaluationSet]) -> Mapping[str, str]:
    """Return each metric's exact definition on these sets, by its name in ``val.metrics``."""
    known: dict[str, list[str]] = {}  # the names of the sets by their reference
    for part in sets:
        if (reference := part.reference(model)) is not None:
            known.setdefault(REFERENCES[reference], []).append(part.name)
    where = {text: "" if len(known) == 1 else f" on {', '.join(names)}" for text, names in known.items()}
    by = "; ".join(f"by {text}{on}" for text, on in where.items())
    return {
        name: f"{metric.definition}; {by}" if metric.of_pairs and by else metric.definition
        for name, metric in model.metrics.items()
    }


def _arguments(options: Options, name: str) -> str:
    """Return the arguments of a user's own metric, whose definition may not mention them."""
    option = options.val.metrics[name].metric if name in options.val.metrics else None
    return f" ({listed(option.args)})" if option and option.args and option.type not in METRICS.table else ""


def higher_is_better(options: Options, model: RestorationModel, name: str) -> bool:
    """Return whether a higher value is better, from ``val.metrics.<name>.better`` or else from the metric."""
    stated = options.val.metrics[name].better if name in options.val.metrics else None
    return bool(model.metrics[name].higher_is_better) if stated is None else stated == "higher"


def side_by_side(image: np.ndarray) -> np.ndarray:
    """Return a picture as uint8 (h, w, 3); the views of a stereo pair (h, w, 6) as one (h, 2w, 3), left one first."""
    image = to_8_bits(image.repeat(3, axis=2) if image.shape[2] == 1 else image)
    return image if image.shape[2] == 3 else np.concatenate([image[..., :3], image[..., 3:]], axis=1)


def frame_writer(root: Path, suffix: str | None) -> OnFrame:
    """Return a function that writes a frame below ``root`` under its key; of a stereo pair KEY_L and KEY_R."""

    def write(key: str, image: np.ndarray) -> None:
        views = {key: image} if image.shape[2] != 6 else {f"{key}_L": image[..., :3], f"{key}_R": image[..., 3:]}
        for name, view in views.items():
            path = frame_file(root, suffix, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            write_image(path, view)

    return write


told = with_progress  # its name in version 0.1.0
