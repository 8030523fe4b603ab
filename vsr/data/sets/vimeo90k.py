"""Vimeo-90K: septuplets, clips of seven frames im1 to im7 in folders 00001/0001."""

import logging
import os
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import numpy as np

from vsr.config import findings
from vsr.data.augment import GtSize
from vsr.data.files.clip_selection import NAMED, Partition
from vsr.data.files.clips import ClipSet
from vsr.data.files.extra_entries import ExtraOption
from vsr.data.files.index import ClipPair
from vsr.data.files.name_lists import list_lines
from vsr.data.files.part_names import whole_name
from vsr.data.files.problems import report
from vsr.data.files.roots import Roots, existing, list_roots, pair_roots
from vsr.data.sample_arrays import FLOW_BYTES, Item, SampleArrays, copied
from vsr.data.sets.base import build_degradations, lq_root
from vsr.data.sets.train_clips import TrainClips
from vsr.data.sets.video import TestClips
from vsr.data.worker_status import naming
from vsr.registry import DATASETS

log = logging.getLogger(__name__)

FRAMES = 7
CENTRE = 3  # the position of im4
LISTS = {True: "sep_trainlist.txt", False: "sep_testlist.txt"}  # in the archive; by whether the set is for training
OFFICIAL = {True: "meta_info_Vimeo90K_train_GT.txt", False: "meta_info_Vimeo90K_test_GT.txt"}  # BasicSR's versions
_SEPTUPLET = re.compile(r"\d{5}/\d{4}")


class _Vimeo90K(TrainClips):
    """Each septuplet gives one sample: its middle frames, cropped and flipped at random."""

    even_windows = True

    def _clip_set(self, **arguments: Any) -> ClipSet:
        return _septuplets(arguments, train=True, single_gt=CENTRE if self.window else None)

    def __len__(self) -> int:
        return len(self.file_index.clips)

    def _sequence(self, index: int, rng: np.random.Generator) -> tuple[ClipPair, list[int], int]:
        positions = middle_frames(self.num_frame)
        return self.file_index.clips[index], positions, CENTRE if self.window else positions[0]


@DATASETS.register
class Vimeo90KDataset(_Vimeo90K):
    """Vimeo-90K training set for window networks. A sample has the middle frames of a septuplet (a clip of seven
    frames), with the GT of the fourth frame, im4.

    The roots hold 00001/0001/im1.png ..., at any depth. GT may be all seven frames, or im4 alone as in BasicSR's LMDB.

    Args:
        num_frame: Number of frames in a window. 1 selects im4, 3 selects im3 to im5, 5 selects im2 to im6, and 7
            selects all frames. An even number selects one more frame before im4 than after im4.
        meta_info_file: Text file that lists the septuplets, in lines such as ``00001/0001 7 (h,w,c)``, or such as
            00001/0001 as in sep_trainlist.txt. null: vsr reads sep_trainlist.txt in the GT root or next to that root,
            and uses all septuplets if it finds neither this file nor sep_testlist.txt.
        random_reverse: Reverse the order of the frames of a sample with a probability of 0.5.
    """

    window = True

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int = 7,
        gt_size: GtSize,
        random_reverse: bool = False,
        use_hflip: bool = True,
        use_rot: bool = True,
        meta_info_file: str | None = None,
        clips: list[str] | None = None,
        exclude_clips: list[str] | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, dataroot_flow=dataroot_flow, scale=scale,
            num_frame=len(middle_frames(num_frame)), gt_size=gt_size, random_reverse=random_reverse,
            use_hflip=use_hflip, use_rot=use_rot, meta_info_file=meta_info_file, clips=clips,
            exclude_clips=exclude_clips, cache_data=cache_data, io_backend=io_backend,
            extra=extra, degradations=degradations, seed=seed,
        )  # fmt: skip


@DATASETS.register
class Vimeo90KRecurrentDataset(_Vimeo90K):
    """Vimeo-90K training set for recurrent networks. A sample is a septuplet (a clip of seven frames), with the GT of
    every frame.

    Args:
        num_frame: Number of frames in a sample. -1 or 7 selects all frames, and a smaller number selects the middle
            frames.
        flip_sequence: Append the same frames in reverse order, as in the training of BasicVSR. A sample then has 14
            frames instead of 7.

    The other arguments are those of ``Vimeo90KDataset``.
    """

    window = False

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str],
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int = -1,
        gt_size: GtSize,
        flip_sequence: bool = False,
        random_reverse: bool = False,
        use_hflip: bool = True,
        use_rot: bool = True,
        meta_info_file: str | None = None,
        clips: list[str] | None = None,
        exclude_clips: list[str] | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
        seed: int = 0,
    ) -> None:
        super().__init__(
            dataroot_gt=dataroot_gt, dataroot_lq=dataroot_lq, dataroot_flow=dataroot_flow, scale=scale,
            num_frame=FRAMES if num_frame == -1 else len(middle_frames(num_frame)), gt_size=gt_size,
            random_reverse=random_reverse, use_hflip=use_hflip, use_rot=use_rot, meta_info_file=meta_info_file,
            clips=clips, exclude_clips=exclude_clips, cache_data=cache_data, io_backend=io_backend,
            extra=extra, degradations=degradations, seed=seed,
        )  # fmt: skip
        self.flip_sequence = flip_sequence
        if flip_sequence:
            self.extras.require_order("flip_sequence", "false")
            self.sample_bytes *= 2
            self.sample_bytes += 2 * FLOW_BYTES * self._area if self.flows else 0  # the two flows at the turning point

    def sample_arrays(self, item: Item) -> SampleArrays:
        sample = super().sample_arrays(item)
        if not self.flip_sequence:
            return sample
        if "flow" in sample:
            from vsr.data.sample import as_tensor  # imports PyTorch
            from vsr.interfaces.network_io import flow_there_and_back

            sample["flow"] = flow_there_and_back(as_tensor(sample["flow"])).numpy()
        of_frames = ["lq", "gt", *self._drawn_names, *(extra.name for extra in self.extras if extra.per_frame)]
        for name in sample.keys() & of_frames:
            sample[name] = np.concatenate([sample[name], sample[name][::-1]])
        return sample


@DATASETS.register
class VideoTestVimeo90KDataset(TestClips):
    """Vimeo-90K test set. A sample has the middle frames of a septuplet, with the GT of the fourth frame, im4.

    Args:
        dataroot_flow: Root of the optical flows, as in VideoTrainDataset. It must hold the flows from im4 to the other
            frames of the window.
        num_frame: Number of frames in a window, as in ``Vimeo90KDataset``.
        meta_info_file: Text file that lists the septuplets, as in ``Vimeo90KDataset``. The default file is
            sep_testlist.txt.
        dataroot_gt, dataroot_lq: Same meaning as in VideoTestDataset.
        extra, scale, clips, exclude_clips, cache_data, io_backend, degradations: Same meaning as in VideoTrainDataset.
    """

    def __init__(
        self,
        *,
        dataroot_gt: str | list[str] | None = None,
        dataroot_lq: str | list[str] | None = None,
        dataroot_flow: str | list[str] | None = None,
        extra: ExtraOption | None = None,
        scale: int,
        num_frame: int = 7,
        meta_info_file: str | None = None,
        clips: list[str] | None = None,
        exclude_clips: list[str] | None = None,
        cache_data: bool = False,
        io_backend: Mapping[str, Any] | None = None,
        degradations: Sequence[Mapping[str, Any]] = (),
    ) -> None:
        dataroot_lq = lq_root(degradations, scale, dataroot_gt, dataroot_lq)
        made = build_degradations(degradations, scale)
        arguments = {
            "dataroot_gt": dataroot_gt, "dataroot_lq": dataroot_lq, "scale": scale, "meta_info_file": meta_info_file,
            "clips": clips, "exclude_clips": exclude_clips, "io_backend": io_backend, "exact": False,
        }  # fmt: skip
        self.num_frame = len(middle_frames(num_frame))
        found = _septuplets(arguments, train=False, single_gt=CENTRE)
        super().__init__(found, made, extra, cache_data=cache_data, dataroot_flow=dataroot_flow)
        self.sample_bytes = num_frame * (self._lq_bytes + self._flow_bytes) + self._gt_bytes

    def __len__(self) -> int:
        return len(self.file_index.clips)

    @property
    def keys(self) -> list[str]:
        """The key of every item."""
        return [f"{name}/im{CENTRE + 1}" for name in self.clip_names]

    @property
    def gt_files(self) -> list[str]:
        """The file of every item."""
        return [os.path.realpath(clip.main.path(CENTRE)) for clip in self.file_index.clips]

    def sample_arrays(self, index: int) -> SampleArrays:
        clip = self.file_index.clips[index]
        key = f"{clip.name}/im{CENTRE + 1}"
        with naming(key):
            sample = self._window(clip, CENTRE, middle_frames(self.num_frame), key)
            if self.has_gt:
                sample["gt"] = copied(self._gt(clip.pair(CENTRE)))
        return sample


def middle_frames(num_frame: int) -> list[int]:
    """Return the positions in a septuplet of a window of ``num_frame`` frames. Source: BasicSR."""
    if not 1 <= num_frame <= FRAMES:
        raise ValueError(f"num_frame: expected 1 to {FRAMES}, the frames of a septuplet, got {num_frame}.")
    first = (FRAMES + 2 - num_frame) // 2 - 1
    return list(range(first, first + num_frame))


def _septuplets(arguments: dict[str, Any], *, train: bool, single_gt: int | None) -> ClipSet:
    """Find the septuplets, restricted to the archive's own list if it exists; reject clips of other lengths."""
    arguments["meta_info_file"] = _list(
        arguments["meta_info_file"], arguments["dataroot_gt"] or arguments["dataroot_lq"], train=train
    )
    if arguments["meta_info_file"] is None:
        arguments["partition"] = _official_split(arguments["dataroot_gt"], arguments["dataroot_lq"], train=train)
    arguments["allow_gaps"] = True  # a missing frame is reported below, with advice that these sets can follow
    found = ClipSet(**arguments, depth=2, single_gt=single_gt)
    other = [clip for clip in found.clips if len(clip) != FRAMES]
    if other:
        named = "; ".join(f"clip '{clip.name}' has {len(clip)}" for clip in other[:NAMED])
        general = "VideoTrainDataset" if single_gt is not None else "VideoRecurrentTrainDataset"
        general = general if train else "VideoTestDataset"
        first = found.reader.shown(other[0].main.folder)
        error = ValueError(
            f"{first}: expected the {FRAMES} frames of a septuplet in each clip, got other numbers in "
            f"{len(other)} of {len(found.clips)}: {named}{'; ...' if len(other) > NAMED else ''}. Complete them, "
            f"or use {general} for clips of other lengths."
        )
        report(error)
    return found


def _list(given: str | None, roots: Roots | None, *, train: bool) -> str | None:
    """Return the list to use: the given one, or else the archive's, in the root or its parent folder.

    If ``given`` names one of BasicSR's official lists, and that file is missing, use the archive's equivalent list.
    """
    if given is not None and (Path(given).name != OFFICIAL[train] or os.path.exists(os.path.expanduser(given))):
        return given
    folders: list[Path] = []
    if roots is not None and len(list_roots(roots)) == 1:
        root = existing(list_roots(roots)[0], "dataroot_gt")
        folders = [root, root.parent]
    own = next((folder / LISTS[train] for folder in folders if (folder / LISTS[train]).is_file()), None)
    if own is not None:
        log.info("meta_info_file: using the septuplets in %s", own)
        return str(own)
    return given


def _official_split(gt: Roots | None, lq: Roots | None, *, train: bool) -> Partition | None:
    """Return the train or test partition for roots that no single list describes; None if no list is found.

    This covers several roots, a root above or beside vimeo_septuplet, and a root with only the other partition's list.
    """
    lists: dict[str, tuple[set[str], bool]] = {}  # root label -> (septuplets, whether they are this partition)
    for roots in pair_roots(gt, lq) if gt or lq else ():
        root = existing(str(roots.gt or roots.lq), roots.argument("dataroot_gt" if roots.gt else "dataroot_lq"))
        folders = [above / name for above in (root, root.parent) for name in ("", "vimeo_septuplet")]
        files = (folder / LISTS[side] for side in (train, not train) for folder in folders)
        if file := next(filter(os.path.isfile, files), None):
            listed = {line for _, line in list_lines(str(file), "meta_info_file")}
            lists[roots.label] = listed, file.name == LISTS[train]
    if not lists:
        findings.found(
            "no_split_list",
            f"meta_info_file: found no {LISTS[train]} in or beside the root, so the set would have all septuplets, of "
            "training and test alike. Copy that list there, or name a list in meta_info_file",
        )
        return None

    def uses(name: str) -> bool:
        label, _, septuplet = ("", "", name) if "" in lists else name.partition("/")
        septuplet = whole_name(septuplet)
        if label not in lists or not _SEPTUPLET.fullmatch(septuplet):  # the user's own clips
            return True
        listed, is_this_side = lists[label]
        return (septuplet in listed) == is_this_side

    return Partition(LISTS[train], uses, "Name the septuplets to use in meta_info_file.")
