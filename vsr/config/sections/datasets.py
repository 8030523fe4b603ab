"""The sections ``datasets`` and ``arrays`` of an option file."""

# ruff: noqa: RUF009 (option() makes a dataclass field, as field() does)

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Literal

from vsr.config.fields import REQUIRED, Component, Trait, component, option

# These arguments mean the same in every data set, as in BasicSR. So their traits also apply to users' classes.
_OF_DATA_SETS = {
    **dict.fromkeys(("cache_*", "io_backend"), Trait(affects="speed", locates="unrecorded")),
    **dict.fromkeys(("dataroot", "dataroot_gt", "dataroot_lq"), Trait(locates="recorded")),
    **dict.fromkeys(("clips", "exclude_clips", "val_partition", "frames"), Trait(decides="files")),
    "meta_info_file": Trait(locates="recorded", decides="files"),
    **dict.fromkeys(("gt_size", "use_hflip", "use_rot"), Trait(decides="crops")),
    **dict.fromkeys(("dataroot*", "meta_info*", "io_backend*"), Trait(locates="unrecorded")),
    # Tables do not compare these. They only say how the network is fed, or the results record their effect.
    **dict.fromkeys(("type", "num_frame", "input_size", "padding", "with_flow", "extra"), Trait(compared="never")),
    **dict.fromkeys(("gt_downscale", "filename_tmpl"), Trait(compared="never")),
}


@dataclass(frozen=True, kw_only=True)
class DatasetPart:
    """One of the data sets that a MixedDataset draws from. All other keys are arguments of that data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Degradations that make LQ from GT. They are applied in the order of this list.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list)
    # Prefix of the keys (names) of this part's samples. Empty: the number of the part.
    name: str = option("", "logs")
    # How often samples are drawn from this part, relative to the weights of the other parts. If the weight is null for
    # all parts, each part is drawn in proportion to its length.
    weight: float | None = option(None, "result", above=0)


@dataclass(frozen=True, kw_only=True)
class ScheduleEntry:
    """One phase of progressive training. A size that is null keeps its value from the phase before."""

    # First step (iteration) of this phase.
    from_step: int = option(REQUIRED, "result", least=1, steps="next")
    # Patch size in GT pixels: the side of a square crop, or [height, width].
    gt_size: int | list[int] | None = option(None, "result", least=1)
    # Number of frames in a training clip.
    num_frame: int | None = option(None, "result", least=1)
    # Batch size of each process (GPU).
    batch_size_per_gpu: int | None = option(None, "result", least=1)


@dataclass(frozen=True, kw_only=True)
class DatasetOptions:
    """One data set and its loader. All other keys are arguments of the data set."""

    dataset: Component = component("DATASETS", "result", rest=True, keys=_OF_DATA_SETS)
    # Degradations that make LQ from GT. They are applied in the order of this list.
    degradations: list[Component] = component("DEGRADATIONS", "result", default=list, compared="never")
    # Name of the data set in logs, results and TensorBoard. Empty: the key of this section.
    name: str = option("", "measurement", compared="never")
    # Use this set only in `vsr test`. Training does not validate on it, and does not select the best weights by it.
    test_only: bool = option(False, "measurement")
    # Allow that this set shares frames or photos with the training, or with another set.
    allow_val_overlap: bool = option(False, "logs")
    # Train or test without this validation or test set, with a warning, if its dataroot does not exist.
    skip_if_missing: bool = option(False, "place")
    # Expected fingerprint of the images, as `vsr data check` prints it. vsr refuses images with another
    # fingerprint. null: no check.
    fingerprint: str | None = option(None, "logs")
    # Batch size of each process (GPU). For validation, see val.batch_size.
    batch_size_per_gpu: int = option(1, "result", least=1, decides="batch")
    # Progressive training: phases of the run with another patch size, clip length or batch size. You choose the names
    # of the phases: {large: {from_step: 100001, gt_size: 256}}.
    schedule: Mapping[str, ScheduleEntry] = option(dict, "result", decides="batch")
    # Progressive training with Restormer's keys: the number of steps (iterations) in each phase.
    iters: list[int] = option(list, "result", least=1, steps="count", decides="batch")
    # With iters: the patch size of each phase. gt_size is the upper limit.
    gt_sizes: list[int] = option(list, "result", least=1)
    # With iters: the batch size of each phase. batch_size_per_gpu is the upper limit.
    mini_batch_sizes: list[int] = option(list, "result", least=1, decides="batch")
    # Number of data loader workers of each process (GPU). auto: as many as the cores and the memory of the machine
    # allow. 0: the training process loads the data itself. null: 2. With auto or null, a validation or test set that
    # only reads files takes no workers for samples below 128 kB, as reading them is quicker than handing them over.
    num_worker_per_gpu: int | Literal["auto"] | None = option(None, "speed", least=0)
    # Number of times that an epoch repeats the data set.
    dataset_enlarge_ratio: int = option(1, "result", least=1)
    # Number of batches that each worker loads in advance (prefetches).
    num_prefetch_queue: int = option(2, "speed", least=1)
    # How worker processes start. null: the fastest method that is safe on this system.
    worker_start_method: Literal["fork", "forkserver", "spawn"] | None = option(None, "speed")
    # Seconds to wait for a batch from a worker. After this time the run stops with an error.
    timeout: float = option(300.0, "speed", above=0)
    # What happens if a training sample cannot be read. stop: the run stops. skip: the run draws another sample.
    on_bad_sample: Literal["stop", "skip"] = option("stop", "result")
    # Number of unreadable samples that on_bad_sample: skip allows. One more unreadable sample stops the run.
    max_bad_samples: int = option(100, "result", least=0)


def validation_keys(datasets: Mapping[str, DatasetOptions]) -> list[str]:
    """Return the keys of the sets that training validates on."""
    return [key for key, section in datasets.items() if key != "train" and not section.test_only]


@dataclass(frozen=True, kw_only=True)
class ArrayOptions:
    """How the data sets and `vsr restore` read and write arrays: .npy files, and TIFF files with any bands."""

    # Value range of the files, as [low, high]: vsr maps low to 0 and high to 1. null: uint8 and uint16 use the full
    # range of their type, and values of all other types must lie in [0, 1].
    range: list[float] | None = option(None, "result")
    # Value range of the LQ files, if it differs from that of the GT files. null: the same as range.
    lq_range: list[float] | None = option(None, "result")
    # Order of the axes of an image. In a clip, the axis of the frames comes first. thw: a stack of grey frames is a
    # clip, even if a TIFF file calls its pages slices, or more than four channels.
    # null: hwc, or the order that a TIFF file states.
    axes: Literal["hwc", "chw", "thw"] | None = option(None, "result")
    # Clip values outside the range, such as hot pixels, to its ends, and log their number. false: such a value is an
    # error.
    clip: bool = option(False, "result")
    # The values are measurements, and the range only sets their scale. Values outside it, such as a bright bead, reach
    # the network and the result unclipped. The range then applies to pictures and videos, too.
    unbounded: bool = option(False, "result")
    # With unbounded: save results as float32, so that rounding does not undo the gain on few counts. `vsr restore`
    # then saves pictures as TIFF. false: a result has the type of its input.
    floats: bool = option(False, "result")
