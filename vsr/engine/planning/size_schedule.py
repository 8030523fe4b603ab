"""Sizes by step: the phases of ``datasets.train.schedule``, or of Restormer's keys for progressive training."""

import itertools
import logging
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from torch import Tensor

from vsr.config import Component, DatasetOptions, Options
from vsr.config.schema import ScheduleEntry
from vsr.data.build import dataset_of
from vsr.data.sample import collated
from vsr.engine.planning.reference_batch import recipe_batch, samples_a_step
from vsr.utils.torch_private import tree_leaves

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Phase:
    """The steps ``first`` to ``last``, whose batches have one shape.

    Args:
        section: datasets.train with the sizes of these steps.
        crop: Height and width of GT, if the schedule sets them.
        samples: The total batch size of a step, over all processes and gradient accumulation.
        recipe_batch: The batch size per GPU whose gradient a step reproduces. ``section`` may use another batch size.
    """

    first: int
    last: int
    section: DatasetOptions
    crop: tuple[int, int] | None
    samples: int = 1
    recipe_batch: int = 1

    @property
    def batches(self) -> int:
        """The number of batches in a step, over all processes."""
        return self.samples // self.section.batch_size_per_gpu

    def with_batch(self, size: int) -> "Phase":
        """Return the phase with the same samples per step in batches of ``size``."""
        return replace(self, section=replace(self.section, batch_size_per_gpu=size))

    def batch_of(self, sample: Mapping[str, Any], size: int | None = None) -> Any:
        """Return a batch of copies of a sample, by default of the phase's size."""
        return collated([sample] * (size or self.section.batch_size_per_gpu))

    def dataset(self, options: Options, *, cached: bool = True) -> Any:
        """Build the training set of this phase. With ``cached=False``, cache_data is turned off."""
        section = self.section
        if not cached:
            section = _with_arguments(section, {"cache_data": False})
        dataset = dataset_of(options, "train", section)
        if self.crop is None:
            return dataset
        from vsr.data.wrappers import CroppedDataset  # few runs need it

        return CroppedDataset(dataset, self.crop, options.scale, options.manual_seed)

    def values(self, sample: Mapping[str, Any]) -> int:
        """Return the number of LQ values in a batch of such samples: a measure of the memory of a step."""
        return self.section.batch_size_per_gpu * values_of(sample, "lq")

    def describe_step(self, sample: Mapping[str, Any]) -> str:
        """Return a key that is equal for phases whose steps need the same memory, whatever their step numbers."""
        return f"{self.samples} samples of {values_of(sample, 'lq')} values"

    def describe(self, sample: Mapping[str, Any]) -> str:
        """Return the steps and the shape of a batch of such samples, for the log."""
        shapes = {
            name: (self.section.batch_size_per_gpu, *sample[name].shape) for name in ("lq", "gt") if name in sample
        }
        of = " and ".join(f"{name} {'x'.join(map(str, shape))}" for name, shape in shapes.items())
        of = of or f"{self.section.batch_size_per_gpu} samples"  # a model class may take other entries
        return f"steps {self.first} to {self.last}: batches of {of}"


def values_of(sample: Mapping[str, Any], name: str) -> int:
    """Return the number of values in an entry of a sample, or in its largest tensor if it lacks that entry."""
    if isinstance(sample.get(name), Tensor):
        return int(sample[name].numel())
    return max((leaf.numel() for leaf in tree_leaves(dict(sample)) if isinstance(leaf, Tensor)), default=1)


def phases_of(options: Options) -> list[Phase]:
    """Return the phases that a run reaches, in order; without a schedule there is one."""
    section = replace(options.datasets["train"], batch_size_per_gpu=recipe_batch(options))
    total = options.training.total_iter
    phases = [Phase(1, total, section, None)]
    for entry in sorted([*section.schedule.values(), *_progressive(section)], key=lambda entry: entry.from_step):
        if entry.from_step > total:
            break
        crop = phases[-1].crop  # an entry without gt_size keeps the one before it
        if isinstance(entry.gt_size, int):
            crop = (entry.gt_size, entry.gt_size)
        elif entry.gt_size is not None:
            crop = (entry.gt_size[0], entry.gt_size[1])
        section = _with_arguments(section, {"gt_size": crop, "num_frame": entry.num_frame})
        section = replace(section, batch_size_per_gpu=entry.batch_size_per_gpu or section.batch_size_per_gpu)
        phases[-1] = replace(phases[-1], last=entry.from_step - 1)
        phases.append(Phase(entry.from_step, total, section, crop))
    return [_with_samples(phase, options) for phase in phases if phase.first <= phase.last]


def _with_samples(phase: Phase, options: Options) -> Phase:
    """Scale the samples per step with the phase's batch size in the recipe, and apply the user's batch size."""
    batch = phase.section.batch_size_per_gpu
    first_batch = recipe_batch(options)
    samples = max(1, samples_a_step(options) * batch // first_batch)
    phase = replace(phase, samples=samples, recipe_batch=min(batch, samples))
    stated = options.datasets["train"].batch_size_per_gpu
    if batch == first_batch:
        return phase.with_batch(stated)
    return phase.with_batch(min(batch, stated)) if stated < first_batch else phase


def _progressive(section: DatasetOptions) -> list[ScheduleEntry]:
    """Translate Restormer's keys. Its loop crops each batch, so gt_size and batch_size_per_gpu are upper limits."""

    def limited(key: str, values: list[int], name: str, limit: int | None) -> list[int | None]:
        if limit and values and max(values) > limit:
            log.info("datasets.train.%s: limited to %s, %d, as in Restormer", key, name, limit)
        return [min(value, limit or value) for value in values] or [None] * len(section.iters)

    largest = section.dataset.args.get("gt_size")
    if isinstance(largest, list):
        largest = min(largest)
    elif largest == "whole":
        largest = None
    sizes = limited("gt_sizes", section.gt_sizes, "gt_size", largest)
    batches = limited("mini_batch_sizes", section.mini_batch_sizes, "batch_size_per_gpu", section.batch_size_per_gpu)
    return [
        ScheduleEntry(from_step=first, gt_size=size, batch_size_per_gpu=batch)
        for first, size, batch in zip(itertools.accumulate(section.iters, initial=1), sizes, batches, strict=False)
    ]


def _with_arguments(section: DatasetOptions, values: Mapping[str, Any]) -> DatasetOptions:
    """Replace those arguments that a data set, or the parts of a mix, already have; None replaces nothing."""

    def changed(args: Mapping[str, Any]) -> dict[str, Any]:
        new = {key: value for key, value in values.items() if value is not None and args.get(key) is not None}
        if "gt_size" in new:
            # If gt_size is one number, pass a square that contains the crop. A user's set may take only squares, and
            # existing runs must resume exactly.
            new["gt_size"] = max(new["gt_size"]) if isinstance(args["gt_size"], int) else list(new["gt_size"])
        if args["type"] == "MixedDataset":
            new["datasets"] = [changed(part) for part in args["datasets"]]
        return {**args, **new}

    args = changed(section.dataset.as_option())
    return replace(section, dataset=Component(type=args.pop("type"), args=args))
