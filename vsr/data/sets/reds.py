"""REDS: 240 clips for training and 30 for validation, which BasicSR numbers from 240 to 269.

This file only chooses the clips. ``TrainClips.__getitem__`` in train_clips.py makes a sample: it draws the frames, the
crop and the flips, and reads them.
"""

import logging
from collections.abc import Callable, Collection, Mapping, Sequence
from functools import partial
from typing import Any, Literal

from vsr.data.augment import GtSize
from vsr.data.files.clips import ClipSet
from vsr.data.files.extras import ExtraOption
from vsr.data.sets.train_clips import TrainClips
from vsr.registry import DATASETS
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

PARTITIONS = {"REDS4": (0, 11, 15, 20), "official": tuple(range(240, 270))}  # numbers of the validation clips


def partition_filter(val_partition: str | None, *, take: bool) -> Callable[[str], bool] | None:
    """Return a function that says whether a set uses a clip; None without a partition, when it uses all.

    Args:
        take: Use only the validation clips. False: use all other clips.
    """
    if val_partition is None:
        return None
    if val_partition not in PARTITIONS:
        raise ValueError(f"val_partition: expected {', '.join(PARTITIONS)} or none, got {val_partition!r}.")
    val_clips = {f"{number:03d}" for number in PARTITIONS[val_partition]}  # 000011 is a clip of another data set
    return partial(_is_used, val_clips, take)  # no local function, which could not be sent to a spawned worker


def _is_used(val_clips: Collection[str], take: bool, clip: str) -> bool:
    last_folder = clip.rpartition("/")[2]
    is_val_clip = last_folder in val_clips
    return is_val_clip if take else not is_val_clip


class _REDS(TrainClips):
    """Clips of REDS, less those of a validation partition.

    The roots may be nested as the archives unpack (train_sharp/train/train_sharp/000): a clip is called by its last
    folder, so that ``exclude_clips`` and lists need no more than 000. Any number of clips and of frames will do.

    Args:
        val_partition: Validation clips to exclude from training: REDS4 (000, 011, 015, 020) or official (240 to 269,
            which are the official validation clips 000 to 029). null: no clip is excluded.
        test_mode: Use only the clips of val_partition instead of excluding them.
    """

    # The signature is the schema of the options, so it repeats those arguments of TrainClips that REDS takes.
    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int,
        gt_size: GtSize,
        val_partition: Literal["REDS4", "official"] | None = "REDS4",
        test_mode: bool = False,
        interval_list: list[int] = [1],  # noqa: B006 (never changed)
        random_reverse: bool = False,
        use_hflip: bool = True,
        use_rot: bool = True,
        meta_info_file: str | None = None,
        clips: list[str] | None = None,
        exclude_clips: list[str] | None = None,
        frames: list[int] | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        allow_gaps: bool = False,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        self._uses_clip = partition_filter(val_partition, take=test_mode)
        if test_mode and val_partition is None:
            raise ValueError("test_mode: expected val_partition with the clips to use, got none. Set it.")
        self.val_partition, self.test_mode = val_partition, test_mode
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, dataroot_flow=dataroot_flow, extra=extra, scale=scale,
            num_frame=num_frame, gt_size=gt_size, interval_list=interval_list, random_reverse=random_reverse,
            use_hflip=use_hflip, use_rot=use_rot, meta_info_file=meta_info_file, clips=clips,
            exclude_clips=exclude_clips, frames=frames, cache_data=cache_data, io_backend=io_backend,
            allow_gaps=allow_gaps, degradations=degradations, seed=seed,
        )  # fmt: skip

    def _clip_set(self, **arguments: Any) -> ClipSet:
        """Find the clips, name each after its last folder, and apply val_partition."""
        found = ClipSet(**arguments, depth=1, partition=self._uses_clip)
        if self.val_partition is not None and not self.test_mode:
            _log_lookalikes(found, PARTITIONS[self.val_partition])
        return found


@DATASETS.register
class REDSDataset(_REDS):
    """REDS training set for window networks, as in BasicSR's recipes for EDVR. A sample is a window of frames, with the
    GT of the centre frame.
    """

    window = True


@DATASETS.register
class REDSRecurrentDataset(_REDS):
    """REDS training set for recurrent networks, as in BasicSR's recipes for BasicVSR. A sample is a sequence of frames,
    with the GT of every frame.
    """

    window = False


def _log_lookalikes(found: ClipSet, val_numbers: Sequence[int]) -> None:
    """Log the training clips that have the number of a validation clip in another spelling, such as 11 or 000011."""
    names = [clip.name for clip in found.clips]
    lookalikes = [name for name in names if name.isdecimal() and int(name) in val_numbers]
    if lookalikes:
        log.info("val_partition: trains on %s: the clips of REDS have three digits", and_more(lookalikes))
