"""Mix several training sets, each with its share of the samples."""

from collections.abc import Mapping
from typing import Annotated, Any, cast

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import Dataset

from vsr.config.schema import DatasetPart
from vsr.data.checks import RESERVED, check_seed
from vsr.data.loading.sampler import TrainSampler
from vsr.data.sample import Sample
from vsr.data.sample_arrays import Item, index_and_draw
from vsr.data.worker_status import prefixed
from vsr.interfaces import DataSet, with_defaults
from vsr.registry import DATASETS, parameters_of

PARTIAL_GT = "partial_gt"  # replaces the entry gt if only some parts have GT; it is black in parts without GT
_OWN = {"name": "", "weight": None, "degradations": ()}  # keys of a part that are not arguments of its data set


@DATASETS.register
class MixedDataset(Dataset[Sample]):
    """Mix of several training sets, whose samples must have the same shape. Each set's share of an epoch is
    proportional to the weight of that set.

    An item is ``dataset[index, draw]``, as in every training set. Each part gets a range of indices in proportion to
    its weight. The ranges are long enough that an epoch takes every sample of every part at least once. For example, a
    part with 100 samples and 250 indices gives each sample twice, and 50 more that are drawn from (seed, draw, index).
    Without weights the parts are concatenated, and an epoch takes each sample once.

    Args:
        datasets: The data sets to mix. Each entry has a ``type`` and the arguments of that type, and may have
            ``weight``, ``name`` and ``degradations``.
        label: Name of an entry that is added to each sample, such as task. It holds the position of the sample's data
            set in datasets, counted from 0. null: no entry is added. A mix of sets with and without GT requires a
            label. Its samples then have the entry partial_gt instead of gt, which is black if the set has no GT.
        scale: Upscaling factor of all the data sets: GT size / LQ size.
        seed: Random seed of the run.

    Raises:
        FileNotFoundError, ValueError: A part has failed (the message has its number), or the parts do not go together.
    """

    is_train = True

    def __init__(
        self,
        *,
        datasets: Annotated[list[Mapping[str, Any]], DatasetPart],
        label: str | None = None,
        scale: int,
        seed: int = 0,
    ) -> None:
        if not datasets:
            raise ValueError("datasets: expected at least one data set to mix, got none.")
        self.scale, self.seed = scale, check_seed(seed)
        self.label = label
        weights = [part.get("weight") for part in datasets]
        names = [str(part.get("name") or number) for number, part in enumerate(datasets)]
        if twice := next((name for name in names if names.count(name) > 1), None):
            raise ValueError(f"datasets: expected a unique name for each part, got '{twice}' twice. Rename one.")
        self.parts: dict[str, Any] = {}
        for number, (name, part) in enumerate(zip(names, datasets, strict=True)):
            with prefixed(f"datasets[{number}] ({part.get('type')})"):
                self.parts[name] = _built(part, scale=scale, seed=seed)
        self._sets = list(self.parts.values())
        self._views = {name: with_defaults(part, DataSet) for name, part in self.parts.items()}
        self._names = names
        lengths = [len(part) for part in self._sets]
        self.counts = _counts(lengths, weights)
        self._ends = np.cumsum(self.counts)
        if len(self) > TrainSampler.MAX_EPOCH:
            raise ValueError(
                f"datasets: expected an epoch of at most {TrainSampler.MAX_EPOCH} samples, got {len(self)}, from the "
                f"weights {weights} and lengths {lengths}. Raise the weight of the longest part."
            )
        self._black_gt: Tensor | None = None  # the dummy GT, if only some parts have GT
        self._compare_first_samples()
        self.sample_bytes = max(part.sample_bytes for part in self._views.values())

    def __len__(self) -> int:
        return int(self._ends[-1])

    @property
    def clip_names(self) -> list[str]:
        """The clips of all parts, each prefixed with its part's name."""
        return [f"{name}/{clip}" for name, part in self._views.items() for clip in part.clip_names]

    @property
    def gt_files(self) -> list[str]:
        return [file for part in self._views.values() for file in part.gt_files]

    def locate(self, index: int, draw: int) -> tuple[int, int]:
        """Return the number of the part to which an item belongs, and the item's number in it."""
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        number = int(np.searchsorted(self._ends, index, side="right"))
        place, length = index - int(self._ends[number]) + self.counts[number], len(self._sets[number])
        if place < self.counts[number] // length * length:
            return number, place % length
        # The 1 separates these random numbers from those of the sample, (seed, draw, index).
        return number, int(np.random.default_rng((1, self.seed, draw, index)).integers(length))

    def __getitem__(self, item: Item) -> Sample:
        index, draw = index_and_draw(item)
        number, inner = self.locate(index, draw)
        with prefixed(f"datasets[{number}]"):
            sample: Sample = self._sets[number][inner, draw]
        sample["key"] = f"{self._names[number]}/{sample['key']}"
        if self.label is not None:
            sample[self.label] = torch.tensor(number)  # type: ignore[literal-required]
        return self._with_partial_gt(sample)

    def _with_partial_gt(self, sample: Any) -> Sample:
        """Rename gt to partial_gt if some parts lack GT, so that no loss uses the black dummy GT by accident."""
        if self._black_gt is not None:
            sample[PARTIAL_GT] = sample.pop("gt", self._black_gt)
        return cast(Sample, sample)

    def _compare_first_samples(self) -> None:
        """Read one sample of each part, and check that all have the same shape, as batches require."""
        samples = []
        for number, part in enumerate(self._sets):
            with prefixed(f"datasets[{number}]"):
                samples.append(part[0, 0])
        gts = [sample["gt"] for sample in samples if "gt" in sample]
        if 0 < len(gts) < len(samples):
            if self.label is None:
                raise ValueError(
                    "label: expected a name, because only some parts have GT, got none. Set it, as in label: part. "
                    f"Your loss then reads batch['{PARTIAL_GT}'] for the parts with GT. Or give all parts GT."
                )
            self._black_gt = torch.zeros_like(gts[0])

        first = ""
        for number, (part, sample) in enumerate(zip(self._sets, map(self._with_partial_gt, samples), strict=True)):
            if self.label in (*RESERVED, *sample):
                raise ValueError(f"label: expected a name that no other entry has, got '{self.label}'. Rename it.")
            shape = ", ".join(
                f"{key} {tuple(value.shape)}" if isinstance(value, Tensor) else key
                for key, value in sorted(sample.items())
                if key != "key"
            )
            first = first or shape
            if shape != first:
                raise ValueError(
                    f"datasets[{number}] ({type(part).__name__}): expected samples like those of datasets[0], {first}, "
                    f"got {shape}. Use the same num_frame, gt_size, extra and kind of data set."
                )


def _built(part: Mapping[str, Any], *, scale: int, seed: int) -> Any:
    option = {key: value for key, value in part.items() if key not in _OWN}
    stages = list(part.get("degradations") or ())
    dataset = DATASETS.build(option, scale=scale, seed=seed, degradations=stages)
    if stages and "degradations" not in parameters_of(type(dataset)):
        raise ValueError(
            f"degradations: expected none, got {len(stages)}: {option['type']} makes no LQ. "
            "Remove them; train.batch_augment has Degrade, which degrades batches on the device."
        )
    if not with_defaults(dataset, DataSet, is_train=False).is_train:
        advice = "Set gt_size." if "gt_size" in parameters_of(type(dataset)) else "Change the type."
        raise ValueError(f"expected a training set (random samples), got a test set. {advice}")
    return dataset


def _counts(lengths: list[int], weights: list[float | None]) -> list[int]:
    """Return the number of samples per epoch from each part: every part is used completely, short ones repeatedly."""
    if all(weight is None for weight in weights):
        return lengths
    given = [weight for weight in weights if weight is not None]
    if len(given) < len(weights) or min(given) <= 0:
        raise ValueError(f"weight: expected a number above 0 for each part, or none for all, got {weights}.")
    unit = max(length / weight for length, weight in zip(lengths, given, strict=True))
    return [max(length, round(weight * unit)) for length, weight in zip(lengths, given, strict=True)]
