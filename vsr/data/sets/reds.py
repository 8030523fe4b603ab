"""REDS: 240 clips for training and 30 for validation, which BasicSR numbers from 240 to 269.

This file only chooses the clips. ``TrainClips.sample_arrays`` in train_clips.py makes a sample: it draws frames, the
crop and the flips, and reads them.
"""

import logging
import re
from collections import defaultdict
from collections.abc import Collection, Mapping, Sequence
from functools import partial
from typing import Any, Literal

from vsr.data.augment import GtSize
from vsr.data.files.clip_selection import Partition
from vsr.data.files.clips import ClipSet
from vsr.data.files.extra_entries import ExtraOption
from vsr.data.files.index import ClipPair
from vsr.data.files.part_names import source_name
from vsr.data.sets.train_clips import TrainClips
from vsr.registry import DATASETS
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

# The validation clips. They have three digits: 000011 is a clip of another data set.
PARTITIONS = {"REDS4": ("000", "011", "015", "020"), "official": tuple(map(str, range(240, 270)))}

_FRAME = re.compile(r"(?<!\d)\d{8}(?!\d)")  # in the name of a frame of REDS
_NUMBER_AND_ENDING = re.compile(r"(\d{3})(\D.*)")
_VAL_ARCHIVE = re.compile(r"/val_(sharp|blur)[^/]*(/X4[^/]*)?/0[012]\d[^/]*$")  # the clips 000 to 029 of val


def reds_partition(val_partition: str | None, *, take: bool) -> Partition | None:
    """Return the clips that a set uses, or None (all clips) without val_partition. Sub-images count as their clip.

    Args:
        take: Use only the validation clips. False: use all other clips.
    """
    if val_partition is None:
        return None
    if val_partition not in PARTITIONS:
        raise ValueError(f"val_partition: expected {', '.join(PARTITIONS)} or none, got {val_partition!r}.")
    uses = partial(_is_used, PARTITIONS[val_partition], take)
    return Partition("val_partition", uses, "Check their names, or set val_partition: null.")


def _is_used(val_clips: Collection[str], take: bool, clip: str) -> bool:
    last_folder = clip.rpartition("/")[2]
    is_val_clip = source_name(last_folder) in val_clips
    return is_val_clip if take else not is_val_clip


def reds_clips(arguments: Mapping[str, Any], val_partition: str | None, *, take: bool) -> ClipSet:
    """Find the clips, name each after its last folder, and apply val_partition; see ``reds_partition``.

    Raises:
        ValueError: The training clips still include validation clips, under names that the partition does not match.
    """
    found = ClipSet(**arguments, depth=1, partition=reds_partition(val_partition, take=take))
    if val_partition is None or take:
        return found
    if missed := _missed(found.clips, val_partition):
        raise ValueError(
            f"val_partition: expected to exclude the clips of {val_partition}, got them under other names: "
            f"{and_more(missed)}. Name them in exclude_clips. If they are not of REDS, set val_partition: null."
        )
    _log_lookalikes(found, PARTITIONS[val_partition])
    return found


def _missed(clips: Sequence[ClipPair], val_partition: str) -> list[str]:
    """Return REDS clips that seem to be validation clips under another name, as 000-1, 000/left or val_sharp/007."""
    val_clips = PARTITIONS[val_partition]
    of_reds = [clip for clip in clips if _FRAME.search(clip.main.files[0])]
    flat_starts = tuple(f"{name}_0000" for name in val_clips)  # 011_00000007, in one of several folders
    by_ending = defaultdict(list)
    missed = set()
    for clip in of_reds:
        folders = f"{clip.name}/{clip.main.name}".split("/")  # the label of the root, and the path below it
        is_in_val_archive = val_partition == "official" and _VAL_ARCHIVE.search(clip.main.folder.as_posix())
        has_flat_frames = any(file.startswith(flat_starts) for file in clip.main.files)
        if is_in_val_archive or has_flat_frames or any(source_name(folder) in val_clips for folder in folders):
            missed.add(clip.name)
        if match := _NUMBER_AND_ENDING.fullmatch(folders[-1]):
            by_ending[match[2]].append((match[1], clip.name))
    # A suffix that several clips share comes from a script. The user's own clips, 000_beach and 001_city, share none.
    missed |= {name for alike in by_ending.values() if len(alike) > 1 for number, name in alike if number in val_clips}
    return [clip.name for clip in of_reds if clip.name in missed]


class _REDS(TrainClips):
    """Clips of REDS, without the clips of a validation partition.

    The roots may be nested as the archives unpack (train_sharp/train/train_sharp/000). A clip is named after its last
    folder, so ``exclude_clips`` and lists only need 000. The set accepts any number of clips and frames.

    Args:
        val_partition: Validation clips to exclude from training: REDS4 (000, 011, 015, 020) or official (240 to 269,
            which are the official validation clips 000 to 029). Their sub-images, such as 000_s001, are excluded,
            too. null: no clip is excluded.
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
        return reds_clips(arguments, self.val_partition, take=self.test_mode)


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


def _log_lookalikes(found: ClipSet, val_clips: Collection[str]) -> None:
    """Log the training clips that have the number of a validation clip in another spelling, such as 11 or 000011."""
    names = [clip.name for clip in found.clips]
    lookalikes = [name for name in names if name.isdecimal() and f"{int(name):03d}" in val_clips]
    if lookalikes:
        log.info("val_partition: trains on %s: the clips of REDS have three digits", and_more(lookalikes))
