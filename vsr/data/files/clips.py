"""Find the clips and frames selected by the options, and pair GT with LQ."""

import logging
import os
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from typing import Any, Literal

import numpy as np

from vsr.data.augment import holds
from vsr.data.files.affixes import log_pairs
from vsr.data.files.images import Clip, RootPair, Roots, existing, open_storage, pair_roots, stem
from vsr.data.files.name_lists import read_first_frames
from vsr.data.files.names import (
    check_template,
    first_duplicate,
    gaps,
    log_left_out,
    paired_names,
    pick,
    read_clip_list,
    same_names,
)
from vsr.data.files.pairs import Bars, Pair, PairReader
from vsr.data.files.pairs import ClipPair as ClipPair
from vsr.data.files.short_clips import require_frames, require_used
from vsr.data.files.shots import Shot, check_unchanged, read_shots, selected_shots, shot_names
from vsr.data.files.spelling import keyed_as, spelled_as
from vsr.data.files.video_cache import frames_of_video, list_frames, reserve_videos
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

SEEK = 1000  # unused frames of a video from which seeking is faster than decoding them
Deinterlace = Literal["auto", "off", "frames", "fields", "film"]  # see vsr.media.interlacing


class ClipSet:
    """The clips of a video data set. For the arguments see the data sets in vsr.data.sets.video.

    Args:
        depth: A clip is named after this many folders at the end of its path; None: after its path
            relative to the root.
        single_gt: Allow GT clips of one frame, which belongs to the LQ frame at this position; None: do not allow them.
        partition: Returns whether a clip belongs to the set; other clips are ignored even if lists name them.
        most: Use at most this many frames of each clip, from the first; None: all.

    Attributes:
        videos: The video file of each folder with decoded frames.

    Raises:
        FileNotFoundError: A root or the meta_info_file is missing.
        ValueError: A root has no clip, LQ and GT do not match, a name is unknown ...
    """

    def __init__(
        self,
        *,
        dataroot_gt: Roots | None,
        dataroot_lq: Roots | None,
        scale: int,
        gt_downscale: int,
        filename_tmpl: str,
        meta_info_file: str | None,
        clips: Sequence[str] | None,
        exclude_clips: Sequence[str] | None,
        frames: Sequence[int] | None,
        io_backend: Mapping[str, Any] | None,
        exact: bool,
        keep: int = 1,
        depth: int | None = None,
        single_gt: int | None = None,
        partition: Callable[[str], bool] | None = None,
        allow_gaps: bool = False,
        most: int | None = None,
        deinterlace: Deinterlace | None = None,
    ) -> None:
        check_roots(dataroot_gt, dataroot_lq, scale)
        self.storage, self.depth = open_storage(io_backend), depth
        self.reader = PairReader(storage=self.storage, scale=scale, gt_downscale=gt_downscale, exact=exact, keep=keep)
        self._tmpl, self._single_gt, self._allow_gaps = check_template(filename_tmpl), single_gt, allow_gaps
        self._most, self._deinterlace = most, deinterlace
        self._unlike: list[tuple[str, str]] = []  # paired clips and frames whose names differ, for the log
        gt: dict[str, Clip] = {}
        lq: dict[str, Clip] = {}
        self.roots = pair_roots(dataroot_gt, dataroot_lq)
        for roots in self.roots:
            one, other = self._found(roots, depth)
            gt |= one
            lq |= self._named_like(keyed_as(other, one), one)
        counts: dict[str, int | None] = {}
        shots: dict[str, list[Shot]] = {}
        firsts: dict[str, int] = {}
        if meta_info_file is not None:
            folders, known = [roots.gt or roots.lq for roots in self.roots], self._known(gt or lq)
            shots = read_shots(meta_info_file, known, roots=folders)
            counts = dict.fromkeys(shots) or read_clip_list(meta_info_file, known, roots=folders)
            firsts = keyed_as(self._with_labels(read_first_frames(meta_info_file, known), gt or lq), gt or lq)
        if partition is not None:
            log_left_out("val_partition", gt or lq, list(filter(partition, gt or lq)), "clips")
            gt, lq, counts = ({n: names[n] for n in names if partition(n)} for names in (gt, lq, counts))  # type: ignore[assignment]
            if not gt and not lq:
                raise ValueError(
                    "val_partition: expected clips of this partition, got none. Check their names, or test_mode."
                )
        counts, shots = (keyed_as(self._with_labels(names, gt or lq), gt or lq) for names in (counts, shots))
        named = dict.fromkeys([*(gt or lq), *shot_names(shots)])
        clips, exclude_clips = (self._with_labels(names, named) for names in (clips, exclude_clips))
        if shots:
            shots = selected_shots(shots, gt or lq, clips, exclude_clips)
            clips, exclude_clips = [name for name in shots if name in (gt or lq)], None
        names = _selected(list(gt or lq), counts, meta_info_file, clips, exclude_clips)
        if gt and lq:
            chosen = set(names) if counts or clips or exclude_clips else set(lq)  # only selected clips must match
            same_names(names, chosen & set(lq), "clips")
        if shots and meta_info_file is not None:
            check_unchanged(meta_info_file, [side[name] for side in (gt, lq) for name in names if name in side])
        self.videos = self.reader.videos
        self._look_ahead(names, gt, lq, counts, None if shots else frames)
        self.clips: list[ClipPair] = []
        for name in names:
            part = bool(shots) or any(limit is not None for limit in (counts.get(name), frames, most))
            whole = self._paired(name, gt.get(name), lq.get(name), part=part)
            if name in firsts:
                whole = _from_frame(whole, firsts[name])
            if shots:
                self.clips += self._shots(whole, shots[name], frames)
            else:
                self.clips.append(self._clip(whole, used_range(name, len(whole), counts.get(name), frames), part=part))
        self._count()
        if self._unlike:
            log_pairs("dataroot_lq", self._unlike)
        if cut := [name for name in names if 0 < (counts.get(name) or 0) < len((lq.get(name) or gt[name]).files)]:
            log.info("meta_info_file %s: lists only the first frames of the clips %s", meta_info_file, and_more(cut))

    def _look_ahead(
        self,
        names: Sequence[str],
        gt: Mapping[str, Clip],
        lq: Mapping[str, Clip],
        counts: Mapping[str, int | None],
        frames: Sequence[int] | None,
    ) -> None:
        """Check the lengths of all clips and reserve cache for all videos, before any of them is decoded."""
        videos = [clips[name].folder for clips in (gt, lq) for name in names if name in clips and clips[name].is_video]
        reserve_videos(
            videos, whole=not counts and frames is None and self._most is None, deinterlace=self._deinterlace
        )
        counted = (lq, gt) if self._single_gt is not None else (gt, lq)  # GT may have one frame per clip
        found = {name: next(clips[name] for clips in counted if name in clips) for name in names}
        require_used({name: len(clip.files) for name, clip in found.items() if not clip.is_video}, counts, frames)

    def _found(self, roots: RootPair, depth: int | None) -> tuple[dict[str, Clip], dict[str, Clip]]:
        """Find the clips of a pair of roots, by their names in the set: those of GT and of LQ."""
        found = []
        for root, argument in ((roots.gt, "dataroot_gt"), (roots.lq, "dataroot_lq")):
            argument = roots.argument(argument)
            clips = self.storage.clips(root, argument) if root is not None else {}
            found.append(clips if depth is None else _by_last_folders(clips, depth, argument))
        gt, lq = found
        if _is_clip(roots.gt, gt) and _is_clip(roots.lq, lq):  # sharp.mp4 and blurred.mp4 need no common name
            lq = {name: next(iter(lq.values())) for name in gt}
        if roots.label and _is_clip(roots.gt or roots.lq, gt or lq):  # the clip's name would only repeat the root's
            gt, lq = (dict(zip([roots.label], clips.values(), strict=False)) for clips in (gt, lq))
            return gt, lq
        return {roots.name(name): clip for name, clip in gt.items()}, {roots.name(n): clip for n, clip in lq.items()}

    def _named_like(self, lq: dict[str, Clip], gt: Mapping[str, Clip]) -> dict[str, Clip]:
        """Return the LQ clips by the names of their GT, if all names differ by affixes: a_sharp and a_blur."""
        if not gt or not lq or not lq.keys().isdisjoint(gt):
            return lq
        gt_names = dict(zip(paired_names(list(gt), lq), gt, strict=True))
        self._unlike += [(gt_names[name], name) for name in lq if name in gt_names]
        return {gt_names.get(name, name): clip for name, clip in lq.items()}

    def _known(self, names: Collection[str]) -> set[str]:
        """Return the names that lists may use for the clips: those in the set, and those relative to their roots."""
        return {*names, *(roots.below(name) for roots in self.roots for name in names)}

    def _with_labels(self, names: Any, known: Collection[str]) -> Any:
        """Expand the relative name of a clip to the clips with this name in each of several roots."""
        if names is None or len(self.roots) == 1:
            return names
        names = keyed_as(names, known) if isinstance(names, dict) else spelled_as(names, known)
        full: dict[str, Any] = {}
        for name in names:
            below = [roots.name(name) for roots in self.roots if roots.name(name) in known]
            given = names[name] if isinstance(names, dict) else None
            full |= dict.fromkeys([name] if name in known or not below else below, given)
        return full if isinstance(names, dict) else list(full)

    def __len__(self) -> int:
        """Return the total number of frames."""
        return int(self._ends[-1])

    def locate(self, index: int) -> tuple[ClipPair, int]:
        """Return the clip of frame number ``index`` of the set, and the frame's position in it."""
        if not 0 <= index < len(self):
            raise IndexError(f"index: expected 0 to {len(self) - 1}, got {index}.")
        number = int(np.searchsorted(self._ends, index, side="right"))
        return self.clips[number], index - int(self._ends[number]) + self.lengths[number]

    def files(self) -> list[str]:
        """Return the GT file of every frame, or its LQ file without GT; links to folders are resolved."""
        folders = [(os.path.realpath(clip.main.folder), clip.main.files) for clip in self.clips]
        return [os.path.join(folder, file) for folder, files in folders for file in files]

    def named_pairs(self) -> list[tuple[str, Pair]]:
        """Return each frame's key and its files."""
        return [(clip.key(i), clip.pair(i)) for clip in self.clips for i in range(len(clip))]

    def after_gaps(self) -> set[str]:
        """Return the keys of frames after a gap (with allow_gaps)."""
        found = set()
        for clip in self.clips:
            files = (clip.lq or clip.main).files
            resumed = {after for _, after, _ in gaps(files)}
            found |= {clip.key(position) for position, file in enumerate(files) if file in resumed}
        return found

    def preload(self, *, with_gt: bool) -> None:
        """Keep all frames in memory; see ``PairReader.preload``."""
        pairs = [(clip.pair(i), with_gt) for clip in self.clips for i in range(len(clip))]
        self.reader.preload(pairs, where=f"{len(self.clips)} clips")

    def require(self, needed: int, what: str) -> None:
        """Raise an error that names every clip with fewer than ``needed`` frames; see short_clips.py."""
        require_frames({clip.name: len(clip) for clip in self.clips}, needed, what)

    def drop_shots(self, needed: int, crop: int | tuple[int, int] | None = None) -> None:
        """Drop the shots with fewer than ``needed`` frames or too small for an LQ crop, unless that leaves none."""
        size = (crop, crop) if isinstance(crop, int) else crop
        if fit := [clip for clip in self.clips if not clip.source or (len(clip) >= needed and holds(clip.size, size))]:
            found, used = ([clip.name for clip in clips] for clips in (self.clips, fit))
            log_left_out("num_frame, gt_size", found, used, "shots, which are too short or too small")
            self.clips = fit
            self._count()

    def shorten(self, count: int) -> None:
        """Restrict each clip to its first ``count`` frames."""
        self.clips = [clip.cut(slice(0, count)) for clip in self.clips]
        self._count()

    def _count(self) -> None:
        if not self.clips:
            raise ValueError("frames: expected [first, last] within one of the shots, but all are shorter. Lower it.")
        self.lengths = [len(clip) for clip in self.clips]
        self._ends = np.cumsum(self.lengths)

    def _paired(self, name: str, gt: Clip | None, lq: Clip | None, *, part: bool) -> ClipPair:
        """Match the frames of a clip's two versions; its size is not known yet."""
        gt, lq = (self._opened(clip, part=part) if clip is not None else None for clip in (gt, lq))
        for clip in (gt, lq):
            if clip is not None and (twice := first_duplicate(clip.files)):
                raise ValueError(f"{clip.folder}: expected one image for each name, got {twice}. Remove one of them.")
        if gt is not None and lq is not None:
            if self._single_gt is not None and len(gt.files) == 1 < len(lq.files):
                gt = self._spread(name, gt, lq)
            else:
                lq = self._matched(name, gt, lq)
        return ClipPair(name, gt, lq, (0, 0))

    def _clip(self, whole: ClipPair, used: slice, *, part: bool) -> ClipPair:
        """Return the used frames of a clip, with their size."""
        clip = self._cut(whole, used)
        if part:
            self._decode([clip])
        return replace(clip, size=self.reader.pair(*clip.pair(0)[:2]).size)

    def _shots(self, whole: ClipPair, shots: Sequence[Shot], frames: Sequence[int] | None) -> list[ClipPair]:
        """Return the shots of a clip, without their bars; ``frames`` selects of each those that it has."""
        for shot in shots:
            shot.check_length(whole.name, len(whole))
        used = [(shot, part) for shot in shots if (part := shot.used(frames))]
        clips = [self._cut(whole, slice(part.start, part.stop)) for _, part in used]
        self._decode(clips)
        for number, ((shot, _), clip) in enumerate(zip(used, clips, strict=True)):
            shot.check_size(whole.name, self.storage.size(clip.main.path(0)))
            size = self.reader.pair(*clip.pair(0)[:2]).size
            top, left, height, width = shot.region_in(size)
            bars = Bars(size, top, left) if (height, width) != size else None
            clips[number] = ClipPair(shot.name(whole.name), clip.gt, clip.lq, (height, width), bars, whole.name)
        return clips

    def _cut(self, whole: ClipPair, used: slice) -> ClipPair:
        """Return some frames of a clip; raise ValueError for a gap in them."""
        clip_pair = whole.cut(slice(used.start, used.stop if self._most is None else used.start + self._most))
        if not self._allow_gaps and (missing := gaps((clip_pair.lq or clip_pair.main).files)):
            before, after, lost = missing[0]
            more = f"; {len(missing)} gaps in total" if len(missing) > 1 else ""
            raise ValueError(
                f"{clip_pair.main.folder}: expected frames without a gap, but {after} follows {before}: {lost} missing"
                f"{more}. Complete the clip, exclude it (exclude_clips), or set allow_gaps: true."
            )
        return clip_pair

    def _opened(self, clip: Clip, *, part: bool) -> Clip:
        """Return a clip with the names of its frames; a video is decoded for this unless only a part is used."""
        if not clip.is_video:
            return clip
        folder, files = (list_frames if part else frames_of_video)(clip.folder, deinterlace=self._deinterlace)
        self.videos[folder] = clip.folder
        return Clip(clip.name, folder, files, numbered=True)

    def _decode(self, parts: Sequence[ClipPair]) -> None:
        """Decode the frames of videos that these parts of one clip use."""
        for clips in ([part.gt for part in parts if part.gt], [part.lq for part in parts if part.lq]):
            if clips and (video := self.videos.get(clips[0].folder)):
                numbers = np.unique([int(stem(file)) for clip in clips for file in clip.files])
                for near in np.split(numbers, np.flatnonzero(np.diff(numbers) > SEEK) + 1):
                    only = set(near.tolist())
                    frames_of_video(video, min(only), max(only), deinterlace=self._deinterlace, only=only)

    def _spread(self, name: str, gt: Clip, lq: Clip) -> Clip:
        """Expand a GT clip of one frame to the length of LQ; only the frame's own position is ever read."""
        assert self._single_gt is not None
        own = stem(lq.files[min(self._single_gt, len(lq.files) - 1)])
        if own != self._tmpl.format(stem(gt.files[0])):
            raise ValueError(
                f"clip '{name}': expected all frames of GT or the one of {own}, got {gt.files[0]} in "
                f"{self.reader.shown(gt.folder)}. "
                "Complete the folder."
            )
        return replace(gt, files=gt.files * len(lq.files))

    def _matched(self, name: str, gt: Clip, lq: Clip) -> Clip:
        """Return the LQ clip with its files in the order of GT's."""
        if gt.numbered or lq.numbered:  # frames of a video have no names
            if len(gt.files) != len(lq.files):
                raise ValueError(
                    f"clip '{name}': expected as many frames in LQ as in GT, got {len(lq.files)} in "
                    f"{self.reader.shown(lq.folder)} and {len(gt.files)} in {self.reader.shown(gt.folder)}. "
                    "Complete the shorter one, or make pairs of them with vsr data align."
                )
            return lq
        if gt.files == lq.files and self._tmpl == "{}":
            return replace(lq, files=gt.files)  # share one list of names to save memory
        gt_names = [stem(file) for file in gt.files]
        by_stem = {stem(file): file for file in lq.files}
        wanted = paired_names(gt_names, by_stem, self._tmpl)
        by_stem = keyed_as(by_stem, wanted)
        hint = ""
        if by_stem.keys().isdisjoint(wanted):
            hint = "Give the frames the same names." if self._tmpl == "{}" else "Correct filename_tmpl, or remove it."
        same_names(wanted, by_stem, f"frames of clip '{name}'", hint)
        files = tuple(by_stem[want] for want in wanted)
        if self._tmpl == "{}" and wanted != gt_names:
            self._unlike += [(f"{name}/{gt.files[i]}", files[i]) for i in (0, len(files) // 2, -1)]
        return replace(lq, files=files)


# --- arguments of all sets of clips and images ---------------------------------------------------


def check_roots(dataroot_gt: Roots | None, dataroot_lq: Roots | None, scale: int) -> None:
    """Raise ValueError unless the roots determine the source of GT and LQ."""
    if dataroot_gt is None and dataroot_lq is None:
        raise ValueError("dataroot_gt: expected this or dataroot_lq, got neither. Set the folder of the data.")
    if dataroot_lq is None and scale == 1:
        raise ValueError(
            "dataroot_lq: expected a folder at scale 1, got none. LQ is only made from GT if it is smaller."
        )


def check_seed(seed: int) -> int:
    if seed < 0:
        raise ValueError(f"seed: expected 0 or more, got {seed}.")
    return seed


def _selected(
    known: Sequence[str],
    listed: Collection[str],
    meta_info_file: str | None,
    clips: Sequence[str] | None,
    exclude: Sequence[str] | None,
) -> list[str]:
    """Return the names selected by the meta file, ``clips`` and ``exclude_clips``, in the order of ``known``."""
    chosen, names = set(known), dict.fromkeys(known)  # the dict keeps the order for messages
    if listed:
        chosen &= set(pick(list(listed), names, f"meta_info_file {meta_info_file}"))
        log_left_out(f"meta_info_file {meta_info_file}", known, chosen, "clips")
    if clips is not None:
        asked = pick(clips, names, "clips")
        if unlisted := [name for name in asked if name not in chosen]:
            log.warning("clips: %s are left out, as they are not in %s", and_more(unlisted), meta_info_file)
        chosen &= set(asked)
    if exclude is not None:
        chosen -= set(pick(exclude, names, "exclude_clips"))
    if not chosen:
        raise ValueError("clips: expected at least one clip, but meta_info_file, clips and exclude_clips leave none.")
    return [name for name in known if name in chosen]


def used_range(name: str, total: int, count: int | None, frames: Sequence[int] | None) -> slice:
    """Return the range of frames selected by the meta file's count and ``frames`` [first, last]."""
    if count is not None:
        if not 1 <= count <= total:
            raise ValueError(
                f"meta_info_file: clip '{name}': expected {count} frames, found {total}. Correct the line."
            )
        total = count
    if frames is None:
        return slice(0, total)
    if len(frames) != 2:
        raise ValueError(f"frames: expected [first, last], got {list(frames)}.")
    first, last = (position + total if position < 0 else position for position in frames)
    if not 0 <= first <= last < total:
        raise ValueError(
            f"frames: expected [first, last] within the {total} frames of clip '{name}' "
            f"(0 to {total - 1}; -1 is the last), got {list(frames)}."
        )
    return slice(first, last + 1)


def _from_frame(clip: ClipPair, first: int) -> ClipPair:
    """Return a clip from the frame with this number on, as the lists of KAIR name it."""
    for position in range(len(clip)):
        if clip.frame(position).isdecimal() and int(clip.frame(position)) == first:
            return clip.cut(slice(position, None))
    raise ValueError(
        f"meta_info_file: clip '{clip.name}': expected a frame with the number {first}, its first in the list, got "
        f"frames from {clip.frame(0)} on. Correct the line, or write it as 'folder n (h,w,c)'."
    )


def _by_last_folders(found: Mapping[str, Clip], depth: int, argument: str) -> dict[str, Clip]:
    """Name clips by the last ``depth`` folders of their paths, independent of an archive's nesting."""
    named: dict[str, Clip] = {}
    for name, clip in found.items():
        short = "/".join(name.split("/")[-depth:])
        if short in named:
            raise ValueError(
                f"{argument}: expected one clip for each name, got {named[short].folder} and {clip.folder}. "
                "Set the folder with clips of one kind."
            )
        named[short] = clip
    return named


def _is_clip(root: str | None, found: Mapping[str, Clip]) -> bool:
    """Return whether a root is itself its only clip."""
    return root is not None and [clip.folder for clip in found.values()] == [existing(root, "")]
