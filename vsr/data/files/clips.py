"""Open the clips that the options select, and pair the frames of GT with those of LQ."""

import logging
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

import numpy as np

from vsr.data.augment import crop_fits
from vsr.data.checks import check_roots
from vsr.data.files.affixes import log_pairs
from vsr.data.files.clip_selection import (
    FoundClips,
    Partition,
    SelectedClip,
    note_early_ends,
    require_frames,
    require_used,
    used_range,
)
from vsr.data.files.folders import note_change
from vsr.data.files.index import ClipPair, Index, Pictures, Side, index_of
from vsr.data.files.listing import even_if_own, is_quick_start, takes_own_files, without_garbage_collection
from vsr.data.files.names import (
    check_template,
    each_once,
    gap_lines,
    gaps,
    keyed_as,
    log_left_out,
    paired_names,
    same_names,
    unpaired,
)
from vsr.data.files.pairs import Bars, PairReader
from vsr.data.files.problems import collected, report, reported
from vsr.data.files.roots import Clip, Roots, pair_roots, stem
from vsr.data.files.scenes import doubtful_times, note_on_rule, scenes_of_clip
from vsr.data.files.storage import open_storage
from vsr.data.files.video_cache import (
    StoredVideo,
    frame_size,
    frames_folder,
    frames_of_video,
    list_frames,
    reserve_videos,
)
from vsr.utils.disk_space import spread
from vsr.utils.progress import Progress
from vsr.utils.text import amount, and_more, some

if TYPE_CHECKING:
    from vsr.data.files.shots import Shot

log = logging.getLogger(__name__)

SEEK = 1000  # seeking is faster than decoding if more than this many frames are skipped
SIZED = 100  # the start of a run reads the sizes of only this many clips, if they are all equal
Deinterlace = Literal["auto", "off", "frames", "fields", "film"]  # see vsr.media.interlacing


class ClipSet(Index):
    """The index of a video data set. For the arguments see the data sets in vsr.data.sets.video.

    Args:
        depth: A clip is named after this many folders at the end of its path; None: after its path
            relative to the root.
        single_gt: Allow GT clips of one frame, which belongs to the LQ frame at this position; None: do not allow them.
        partition: The part of a split that the set uses. Other clips are ignored even if lists name them.
        most: Use at most this many frames of each clip, from the first; None: all.
        for_crops: Cache the frames of videos in a form that is fast to crop in training; see ``StoredVideo``.
        lq_kind: The term for the set's LQ in messages, such as 'an LQ'.

    Attributes:
        stored_frames: The total number of frames in the selected clips, before options limit them.
        sized_clips: The clips whose sizes were read. At the start of a run, a large, uniform set reads only a sample.

    Raises:
        FileNotFoundError: A root or the meta_info_file is missing.
        ValueError: A root has no clip, LQ and GT do not match, a name is unknown ...
    """

    of_clips = True

    @without_garbage_collection()
    def __init__(
        self,
        *,
        dataroot_gt: Roots | None,
        dataroot_lq: Roots | None,
        scale: int,
        gt_downscale: int = 1,
        filename_tmpl: str = "{}",
        meta_info_file: str | None,
        clips: Sequence[str] | None,
        exclude_clips: Sequence[str] | None,
        frames: Sequence[int] | None = None,
        io_backend: Mapping[str, Any] | None,
        exact: bool,
        keep: int = 1,
        depth: int | None = None,
        single_gt: int | None = None,
        partition: Partition | None = None,
        allow_gaps: bool = False,
        most: int | None = None,
        deinterlace: Deinterlace | None = None,
        root_name_level: int = 0,
        for_crops: bool = False,
        lq_kind: str = "an LQ",
    ) -> None:
        check_roots(dataroot_gt, dataroot_lq, scale)
        self.storage = open_storage(io_backend)
        self.depth = depth
        super().__init__(
            PairReader(storage=self.storage, scale=scale, gt_downscale=gt_downscale, exact=exact, keep=keep)
        )
        self._lq_kind = lq_kind
        self._tmpl = check_template(filename_tmpl)
        self._single_gt = single_gt
        self._allow_gaps = allow_gaps
        self._most = most
        self._deinterlace = deinterlace
        self._for_crops = for_crops and not self.storage.scales_pictures  # the range applies before gt_downscale
        self.roots = pair_roots(dataroot_gt, dataroot_lq, root_name_level)
        found, selected = self._select(meta_info_file, clips, exclude_clips, partition)
        self._unlike = found.renamed  # paired clips and frames whose names differ, for the log
        self._look_ahead(selected, frames, is_listed=meta_info_file is not None)
        self.stored_frames = 0
        self._doubts: list[str] = []  # notes about folders that may have several scenes
        self._by_other_rule: list[str] = []  # notes about folders that split_scenes splits differently
        self._ending_early: list[str] = []  # clips that end before the range of the option frames
        for clip in selected:
            with reported():
                self.clips += self._open(clip, frames)
        if not self.clips:
            raise ValueError("frames: expected [first, last] within one of the shots, but all are shorter. Lower it.")
        self._count()
        self._read_sizes()
        if self._doubts:
            others = f" (also {amount(len(self._doubts) - 1, 'other folder')})" if len(self._doubts) > 1 else ""
            note_change(f"{self._doubts[0]}{others}. allow_gaps: true ends this note")
        if self._by_other_rule:
            note_change(self._by_other_rule[0])
        note_early_ends(self._ending_early, frames)
        if self._unlike:
            log_pairs("dataroot_lq", self._unlike)
        shortened = [clip.name for clip in selected if clip.count and clip.count < len(clip.versions[-1].files)]
        if shortened:
            log.info(
                "meta_info_file %s: lists only the first frames of the clips %s", meta_info_file, and_more(shortened)
            )

    def _select(
        self,
        meta_info_file: str | None,
        clips: Sequence[str] | None,
        exclude_clips: Sequence[str] | None,
        partition: Partition | None,
    ) -> tuple[FoundClips, list[SelectedClip]]:
        is_chosen = meta_info_file is not None or clips is not None

        def select() -> tuple[FoundClips, list[SelectedClip], bool]:
            found = FoundClips(self.roots, self.storage, self.depth)
            return found, found.select(meta_info_file, clips, exclude_clips, partition), takes_own_files()

        found, selected, has_own = even_if_own(select, by_name=is_chosen or bool(exclude_clips))
        if has_own and not is_chosen:  # exclude_clips may name a file that vsr wrote; its other files stay skipped
            of_user = FoundClips(self.roots, self.storage, self.depth).names
            selected = [clip for clip in selected if clip.name in of_user]
        return found, selected

    def _look_ahead(self, selected: Sequence[SelectedClip], frames: Sequence[int] | None, *, is_listed: bool) -> None:
        """Check the lengths of all clips and reserve cache for all videos, before any of them is decoded."""
        videos = [version.folder for clip in selected for version in clip.versions if version.is_video]
        uses_all_frames = not is_listed and frames is None and self._most is None
        self._factors: dict[Path, int] = {}  # the downscaling factor of each video that is cached for crops
        if self._for_crops:
            gt_videos = [clip.gt.folder for clip in selected if clip.gt and clip.gt.is_video]
            self._factors = dict.fromkeys(videos, 1) | dict.fromkeys(gt_videos, self.reader.gt_downscale)
        reserve_videos(videos, whole=uses_all_frames, deinterlace=self._deinterlace, factors=self._factors)
        lengths = {}
        for clip in selected:
            counted = clip.versions[0] if self._single_gt is None else clip.versions[-1]  # GT may have a single frame
            if not counted.is_video and not clip.shots:
                lengths[clip.name] = len(counted.files)
        with reported():
            require_used(lengths, {clip.name: clip.count for clip in selected}, frames)

    def _open(self, clip: SelectedClip, frames: Sequence[int] | None) -> list[ClipPair]:
        """Return the used frames of a clip, or its shots."""
        is_part = bool(clip.shots) or any(limit is not None for limit in (clip.count, frames, self._most))
        whole = self._paired(clip.name, clip.gt, clip.lq, part=is_part)
        if whole is None:
            return []
        self.stored_frames += sum(len(shot.frames) for shot in clip.shots) or len(whole)
        if clip.first_frame is not None:
            whole = _from_frame(whole, clip.first_frame)
        if clip.shots:
            return self._shots(whole, clip.shots, frames)
        used = used_range(clip.name, len(whole), clip.count, frames)
        if frames is not None and frames[-1] >= used.stop:
            self._ending_early.append(clip.name)
        if not self._allow_gaps:
            if note := note_on_rule(whole.main.files):
                self._by_other_rule.append(f"{whole.main.folder}: {note}")
            if scenes := scenes_of_clip(whole.main.files):
                return self._scenes(whole, scenes, used)
            if doubt := doubtful_times(whole.main.files):
                self._doubts.append(f"{whole.main.folder}: {doubt}")
        return [self._clip(whole, used, part=is_part)]

    def _scenes(self, whole: ClipPair, scenes: Sequence[range], used: slice) -> list[ClipPair]:
        """Split a folder with several scenes into one shot per scene, and keep only the ``used`` frames."""
        firsts = some([whole.main.files[scene.start] for scene in scenes])
        note_change(
            f"{whole.main.folder}: the names show {len(scenes)} scenes, which begin with {firsts}. Each is a clip; "
            "allow_gaps: true joins them",
        )
        shots = []
        for scene in scenes:
            start, stop = max(scene.start, used.start), min(scene.stop, used.stop)
            if start < stop:
                shot = self._clip(whole, slice(start, stop), part=False)
                shots.append(replace(shot, name=f"{whole.name}@{scene.start}", source=whole.name))
        return shots

    def root_of(self, clip: ClipPair) -> tuple[int, str]:
        """Return the index of a clip's root, and the clip's path in that root. For a shot, use its source clip."""
        name = clip.source or clip.name
        labels = [roots.label for roots in self.roots]
        first_folder = name.partition("/")[0]
        number = labels.index(first_folder) if first_folder in labels else 0
        return number, self.roots[number].below(name)

    def after_gaps(self) -> set[str]:
        """Return the keys of frames after a gap (with allow_gaps)."""
        found = set()
        for clip in self.clips:
            files = (clip.lq or clip.main).files
            resumed = {after for _, after, _ in gaps(files)}
            found |= {clip.key(position) for position, file in enumerate(files) if file in resumed}
        return found

    def require(self, needed: int, what: str, crop: tuple[int, int] | None = None) -> None:
        """Drop the shots with fewer than ``needed`` frames or too small for an LQ crop, unless that leaves none.

        Then ``report`` the clips that are too short; ``what`` names the options that need the frames.
        """
        fit = []
        for clip in self.clips:
            is_shot = bool(clip.source)
            if not is_shot or (len(clip) >= needed and crop_fits(clip.size, crop)):
                fit.append(clip)
        if 0 < len(fit) < len(self.clips):
            names = [clip.name for clip in self.clips]
            fit_names = [clip.name for clip in fit]
            log_left_out("num_frame, gt_size", names, fit_names, "shots, which are too short or too small")
            self.clips = self.sized_clips = fit
            self._count()
        with reported():
            require_frames({clip.name: len(clip) for clip in self.clips}, needed, what)

    def _read_sizes(self) -> None:
        """Read the sizes of the clips from their headers, which raises ValueError if GT and LQ do not match."""
        self.sized_clips = self.clips
        if collected():  # `vsr data check` reads the headers of all frames itself
            return
        some_clips = list(spread(self.clips, SIZED))
        if is_quick_start() and len({clip.size for clip in some_clips}) == 1:
            self.sized_clips = some_clips
            return
        progress = Progress("reading the sizes of clips", len(self.clips), unit="clips")
        for clip in self.clips:
            _ = clip.size
            progress.step()

    def _paired(self, name: str, gt: Clip | None, lq: Clip | None, *, part: bool) -> ClipPair | None:
        """Pair the GT and LQ frames of a clip. Return None if frames without a partner were reported."""
        gt = self._opened(gt, part=part) if gt is not None else None
        lq = self._opened(lq, part=part) if lq is not None else None
        if gt is not None and lq is not None:
            has_one_gt_frame = len(gt.files) == 1 and len(lq.files) > 1
            if self._single_gt is not None and has_one_gt_frame:
                gt = self._repeated(name, gt, lq)
            elif (lq := self._matched(name, gt, lq)) is None:
                return None
        return ClipPair(name, gt, lq, self.reader)

    def _clip(self, whole: ClipPair, used: slice, *, part: bool) -> ClipPair:
        """Return the used frames of a clip, decoded if they are a ``part`` of a video."""
        clip = self._cut(whole, used)
        if part:
            self._decode([clip])
        return clip

    def _shots(self, whole: ClipPair, shots: Sequence["Shot"], frames: Sequence[int] | None) -> list[ClipPair]:
        """Return the shots of a clip without their black bars, each limited to the range ``frames``."""
        for shot in shots:
            shot.check_length(whole.name, len(whole))
        parts: dict[Shot, ClipPair] = {}
        for shot in shots:
            if used := shot.used(frames):
                parts[shot] = self._cut(whole, slice(used.start, used.stop))
        self._decode(list(parts.values()))
        return [self._without_bars(shot, part) for shot, part in parts.items()]

    def _without_bars(self, shot: "Shot", clip: ClipPair) -> ClipPair:
        shot.check_size(clip.name, (self.storage if clip.gt else self.reader.lq_storage).size(clip.main.path(0)))
        region = shot.region_in(clip.size)
        size = region.height, region.width
        bars = None if size == clip.size else Bars(clip.size, region.top, region.left)
        return ClipPair(shot.name(clip.name), clip.gt, clip.lq, size, bars, source=clip.name)

    def _cut(self, whole: ClipPair, used: slice) -> ClipPair:
        """Return some frames of a clip; raise ValueError for a gap in them."""
        if self._most is not None:
            used = slice(used.start, used.start + self._most)
        clip_pair = whole.cut(used)
        if self._allow_gaps:
            return clip_pair
        missing = gaps((clip_pair.lq or clip_pair.main).files)
        if missing:
            before, after, lost = missing[0]
            more = f"; {len(missing)} gaps in total" if len(missing) > 1 else ""
            error = ValueError(
                f"{clip_pair.main.folder}: expected frames without a gap, but {after} follows {before}: {lost} missing"
                f"{more}. Complete the clip, exclude it (exclude_clips), or set allow_gaps: true."
            )
            report(error, (line for version in (clip_pair.gt, clip_pair.lq) if version for line in gap_lines(version)))
        return clip_pair

    def _opened(self, clip: Clip, *, part: bool) -> Clip:
        """Return a clip with the names of its frames. A video is decoded here, unless only a ``part`` is used."""
        if not clip.is_video:
            files = tuple(each_once(clip.files, clip.folder))
            return clip if files is clip.files else replace(clip, files=files)
        video = clip.folder
        folder = frames_folder(video, self._deinterlace)
        if folder not in self.reader.videos and video in self._factors:
            self._store(video, folder)
        self.reader.videos[folder] = video
        if part:
            _, files = list_frames(video, deinterlace=self._deinterlace)
        else:
            _, stored = frames_of_video(video, deinterlace=self._deinterlace, factor=self._factor_of(folder))
            files = tuple(f"{stem(file)}.png" for file in stored)
        return Clip(clip.name, folder, files, numbered=True)

    def _store(self, video: Path, folder: Path) -> None:
        """Make the storage read the frames of ``folder`` from the cached copy that is quick to crop."""
        factor = self._factors[video]
        self.storage.disk.videos[str(folder)] = StoredVideo(
            video=video,
            deinterlace=self._deinterlace,
            folder=frames_folder(video, self._deinterlace, factor),
            factor=factor,
            size=frame_size(video, deinterlace=self._deinterlace),
        )

    def _factor_of(self, folder: Path) -> int | None:
        stored = self.storage.disk.videos.get(str(folder))
        return stored.factor if stored else None

    def _decode(self, parts: Sequence[ClipPair]) -> None:
        """Decode the frames of videos that these parts of one clip use."""
        for clips in ([part.gt for part in parts if part.gt], [part.lq for part in parts if part.lq]):
            if clips and (video := self.reader.videos.get(clips[0].folder)):
                numbers = np.unique([int(stem(file)) for clip in clips for file in clip.files])
                factor = self._factor_of(clips[0].folder)
                for near in np.split(numbers, np.flatnonzero(np.diff(numbers) > SEEK) + 1):
                    only = set(near.tolist())
                    frames_of_video(
                        video, min(only), max(only), deinterlace=self._deinterlace, only=only, factor=factor
                    )

    def _repeated(self, name: str, gt: Clip, lq: Clip) -> Clip:
        """Repeat a single GT frame to the length of LQ. It is only ever read at its true position."""
        assert self._single_gt is not None
        own = stem(lq.files[min(self._single_gt, len(lq.files) - 1)])
        if own != self._tmpl.format(stem(gt.files[0])):
            raise ValueError(
                f"clip '{name}': expected all frames of GT or the one of {own}, got {gt.files[0]} in "
                f"{self.reader.shown(gt.folder)}. "
                "Complete the folder."
            )
        return replace(gt, files=gt.files * len(lq.files))

    def _matched(self, name: str, gt: Clip, lq: Clip) -> Clip | None:
        """Return the LQ clip with its files in GT's order, or None if its frames do not match those of GT."""
        if gt.numbered or lq.numbered:  # frames of a video have no names
            if len(gt.files) != len(lq.files):
                raise ValueError(
                    f"clip '{name}': expected as many frames in LQ as in GT, got {len(lq.files)} in "
                    f"{self.reader.shown(lq.folder)} and {len(gt.files)} in {self.reader.shown(gt.folder)}. "
                    "Complete the shorter one, or make pairs of them with vsr data align."
                )
            return lq
        if gt.files == lq.files and self._tmpl == "{}":
            return Clip(lq.name, lq.folder, gt.files)  # share one list of names to save memory
        gt_names = [stem(file) for file in gt.files]
        by_stem = {stem(file): file for file in lq.files}
        wanted = paired_names(gt_names, by_stem, self._tmpl)
        by_stem = keyed_as(by_stem, wanted)
        hint = ""
        if by_stem.keys().isdisjoint(wanted):
            hint = "Give the frames the same names." if self._tmpl == "{}" else "Correct filename_tmpl, or remove it."
        details = self._unpaired(name, gt, lq, wanted, by_stem)
        if not same_names(wanted, by_stem, f"frames of clip '{name}'", hint, details):
            surplus = sorted(by_stem.keys() - wanted)
            gt_side = Side.below(gt.folder, [*gt.files, *[""] * len(surplus)])
            lq_side = Side.below(lq.folder, [by_stem.get(frame, "") for frame in (*wanted, *surplus)])
            keys = [f"{name}/{frame}" for frame in (*gt_names, *surplus)]
            self.pictures.append(Pictures("", keys, gt_side, lq_side))  # it is no clip, but its files are checked
            return None
        files = tuple(by_stem[want] for want in wanted)
        if self._tmpl == "{}" and wanted != gt_names:
            self._unlike += [(f"{name}/{gt.files[i]}", files[i]) for i in (0, len(files) // 2, -1)]
        return replace(lq, files=files)

    def _unpaired(self, name: str, gt: Clip, lq: Clip, wanted: list[str], found: Mapping[str, str]) -> Iterator[str]:
        """Yield a line for each frame without a partner, and for each gap in GT or LQ."""
        gt_paths = ((f"{name}/{frame}", gt.path(position)) for position, frame in enumerate(wanted))
        lq_paths = ((f"{name}/{frame}", lq.folder / file) for frame, file in found.items())
        yield from unpaired(gt_paths, lq_paths, lq_kind=self._lq_kind)
        if not self._allow_gaps:
            yield from (*gap_lines(gt), *gap_lines(lq))


def clips_of(dataset: object) -> ClipSet | None:
    """Return the data set's index if it is a ``ClipSet``, whose samples are stored frames of clips; else None."""
    index = index_of(dataset)
    return index if isinstance(index, ClipSet) else None


def _from_frame(clip: ClipPair, first: int) -> ClipPair:
    """Return the part of a clip that starts at the frame numbered ``first``. KAIR's lists give this number."""
    for position in range(len(clip)):
        if clip.frame(position).isdecimal() and int(clip.frame(position)) == first:
            return clip.cut(slice(position, None))
    raise ValueError(
        f"meta_info_file: clip '{clip.name}': expected a frame with the number {first}, its first in the list, got "
        f"frames from {clip.frame(0)} on. Correct the line, or write it as 'folder n (h,w,c)'."
    )
