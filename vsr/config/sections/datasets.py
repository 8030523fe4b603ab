"""The sections ``datasets`` and ``arrays`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, option

# These arguments mean the same in every data set, as in BasicSR; so they also hold for users' classes.
_OF_DATA_SETS = dict.fromkeys(("cache_*", "io_backend"), Trait(affects="speed"))


@dataclass(frozen=True, kw_only=True)
class DatasetPart:
    """One of the data sets that a MixedDataset draws from. All other keys are arguments of that data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Applied to GT in this order to make LQ.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list)
    # Prefix of the sample keys; empty: the number of the part.
    name: str = option("", "logs")
    # Probability of drawing from this part, relative to the weights of the others. null (for all parts): their lengths.
    weight: float | None = option(None, "result", above=0)


@dataclass(frozen=True, kw_only=True)
class ScheduleEntry:
    """The sizes of training batches from a step on. A size that is null stays as it was before this step."""

    # First step with these sizes.
    from_step: int = option(REQUIRED, "result", least=1, steps="next")
    # Side of the crops, or [height, width], in GT pixels.
    gt_size: int | list[int] | None = option(None, "result", least=1)
    # Frames of a clip.
    num_frame: int | None = option(None, "result", least=1)
    # Samples per process and batch.
    batch_size_per_gpu: int | None = option(None, "result", least=1)


@dataclass(frozen=True, kw_only=True)
class DatasetOptions:
    """One data set and its loader. All other keys are arguments of the data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Applied to GT in this order to make LQ.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list)
    # Name in logs, results and TensorBoard; empty: the key of this section.
    name: str = option("", "measurement")
    # Only `vsr test` measures this set: training does not validate on it, and does not select weights by it.
    test_only: bool = option(False, "measurement")
    # Expected fingerprint of the images, as `vsr data check` prints it; other images cause a warning. null: no check.
    fingerprint: str | None = option(None, "logs")
    # Samples per process and batch; validation always uses 1.
    batch_size_per_gpu: int = option(1, "result", least=1)
    # Training: stages with other sizes, by any names: {large: {from_step: 100001, gt_size: 256}}.
    schedule: Mapping[str, ScheduleEntry] = option(dict, "result")
    # Restormer's form of a schedule: the steps of each stage.
    iters: list[int] = option(list, "result", least=1, steps="count")
    # With iters: gt_size of each stage, at most gt_size.
    gt_sizes: list[int] = option(list, "result", least=1)
    # With iters: each batch, at most batch_size_per_gpu.
    mini_batch_sizes: list[int] = option(list, "result", least=1)
    # Loader workers per process; 0: load in the training process itself.
    num_worker_per_gpu: int = option(2, "speed", least=0)
    # Number of times that an epoch repeats the data set.
    dataset_enlarge_ratio: int = option(1, "result", least=1)
    # Batches that each worker loads in advance.
    num_prefetch_queue: int = option(2, "speed", least=1)
    # How worker processes start. null: the fastest method that is safe on this system.
    worker_start_method: Literal["fork", "forkserver", "spawn"] | None = option(None, "speed")
    # Seconds to wait for a batch from a worker before the run stops with an error.
    timeout: float = option(300.0, "speed", above=0)
    # Training samples that cannot be read: stop the run, or skip them and draw others.
    on_bad_sample: Literal["stop", "skip"] = option("stop", "result")
    # Unreadable samples that on_bad_sample: skip tolerates; one more stops the run.
    max_bad_samples: int = option(100, "result", least=0)


def validation_keys(datasets: Mapping[str, DatasetOptions]) -> list[str]:
    """Return the keys of the sets that training validates on."""
    return [key for key, section in datasets.items() if key != "train" and not section.test_only]


@dataclass(frozen=True, kw_only=True)
class ArrayOptions:
    """How the data sets and `vsr restore` read and write arrays: .npy files, and TIFF files of any bands."""

    # The values in the files that become 0 and 1: [low, high]. null: uint8 and uint16 span their type, and all other
    # values must lie in [0, 1].
    range: list[float] | None = option(None, "result")
    # The same for LQ, if it differs from GT; null: as range.
    lq_range: list[float] | None = option(None, "result")
    # Order of the axes of a picture; a clip has the frames in front. null: hwc, or the order that a TIFF file states.
    axes: Literal["hwc", "chw"] | None = option(None, "result")
