"""Find the clips of a data set's roots, pair GT with LQ by name, and select clips and frames by lists and options.

All clips that are too short are reported in one message.
"""

import json
import logging
import re
from collections import defaultdict
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import TYPE_CHECKING, TypeVar

from vsr.data.files.folders import note_change
from vsr.data.files.names import keyed_as, log_left_out, paired_names, pick, same_names, spelled_as, unpaired
from vsr.data.files.part_names import nested_name, whole_name
from vsr.data.files.problems import reported
from vsr.data.files.roots import Clip, RootPair, existing, in_order, stem
from vsr.data.files.storage import Storage
from vsr.utils.text import and_more

if TYPE_CHECKING:
    from vsr.data.files.shots import Shot


log = logging.getLogger(__name__)

Value = TypeVar("Value")

_CUT_FRAME = re.compile(r"\d+(_s\d{3,})")


NAMED = 200  # a message names at most this many clips, and counts the rest
OMIT = "exclude them by exclude_clips"


@dataclass(frozen=True)
class Partition:
    """One part of a published split, such as train or val.

    Attributes:
        option: The option that selects it, for messages.
        uses: Returns whether a clip, given by its name in the data set, belongs to this partition.
        advice: The advice in the error message if the partition has no clips.
    """

    option: str
    uses: Callable[[str], bool]
    advice: str


@dataclass(frozen=True)
class SelectedClip:
    """The GT and LQ of a clip (its ``versions``), not opened yet, and what meta_info_file states about it.

    Attributes:
        count: Use only this many frames from the start. None: use all frames.
        first_frame: Start at the frame with this number in its name. None: start at the first frame.
        shots: The shots of the clip to use. Empty: use the whole clip.
    """

    name: str
    gt: Clip | None
    lq: Clip | None
    count: int | None
    first_frame: int | None
    shots: Sequence["Shot"]

    @property
    def versions(self) -> list[Clip]:
        return [clip for clip in (self.gt, self.lq) if clip is not None]


@dataclass
class _Listing:
    """The content of meta_info_file, by the names of clips; ``counts`` has every clip that it names."""

    counts: dict[str, int | None] = field(default_factory=dict)
    first_frames: dict[str, int] = field(default_factory=dict)
    shots: dict[str, list["Shot"]] = field(default_factory=dict)


class FoundClips:
    """The clips of all roots, by their names in the data set.

    Args:
        depth: A clip is named after this many folders at the end of its path; None: after its path in the root.

    Attributes:
        renamed: The names (GT, LQ) of paired clips that differ.
    """

    def __init__(self, roots: Sequence[RootPair], storage: Storage, depth: int | None) -> None:
        self._roots, self._storage, self._depth = roots, storage, depth
        self.gt: dict[str, Clip] = {}
        self.lq: dict[str, Clip] = {}
        self.renamed: list[tuple[str, str]] = []
        for pair in roots:
            gt, lq = self._in_roots(pair)
            self.gt |= gt
            self.lq |= self._named_like(keyed_as(lq, gt), gt)

    @property
    def names(self) -> Mapping[str, Clip]:
        """The clips whose names the data set uses: those of GT, or those of LQ if there is no GT."""
        return self.gt or self.lq

    def select(
        self,
        meta_info_file: str | None,
        clips: Sequence[str] | None,
        exclude_clips: Sequence[str] | None,
        partition: Partition | None,
    ) -> list[SelectedClip]:
        """Return the clips that the options of a data set select, in natural order; see ``ClipSet``."""
        listing = _Listing() if meta_info_file is None else self._read_list(meta_info_file)
        if partition is not None:
            self._keep_partition(partition)
            listing.counts = {name: count for name, count in listing.counts.items() if partition.uses(name)}
        parts = self._parts()
        counts = _for_parts(self._by_full_names(listing.counts), parts, self.names)
        first_frames = _for_parts(self._by_full_names(listing.first_frames), parts, self.names)
        shots = self._by_full_names(listing.shots)
        known = dict.fromkeys([*self.names, *(shot.name(clip) for clip in shots for shot in shots[clip])])
        clips = self._full_names(clips, known)
        if clips is not None:
            clips = list(_for_parts(dict.fromkeys(clips), parts, known))
        if exclude_clips is not None:  # also exclude a clip's sub-images if the whole clip exists, too
            cut = [part for name in exclude_clips for part in parts.get(name, ())]
            exclude_clips = self._full_names(exclude_clips, known) or []
            exclude_clips = [*_for_parts(dict.fromkeys(exclude_clips), parts, known), *cut]
        if shots:  # clips and exclude_clips may name shots; below, only clip names are used
            from vsr.data.files.shots import check_unchanged, selected_shots

            shots = selected_shots(shots, self.names, clips, exclude_clips)
            clips = [name for name in shots if name in self.names]
            exclude_clips = None

        names = _selected_names(list(self.names), counts, meta_info_file, clips, exclude_clips)
        if self.gt and self.lq:
            has_selection = bool(counts or clips or exclude_clips)  # then only the selected clips must match
            lq_names = self.lq.keys() & names if has_selection else set(self.lq)
            gt_folders = ((name, self.gt[name].folder) for name in names)
            lq_folders = ((name, self.lq[name].folder) for name in sorted(lq_names))
            same_names(names, lq_names, "clips", details=unpaired(gt_folders, lq_folders, "clip"))
        selected = [
            SelectedClip(
                name,
                self.gt.get(name),
                self.lq.get(name),
                counts.get(name),
                first_frames.get(name),
                shots.get(name, ()),
            )
            for name in names
        ]
        if shots and meta_info_file is not None:
            check_unchanged(meta_info_file, [version for clip in selected for version in clip.versions])
        return selected

    def _in_roots(self, roots: RootPair) -> tuple[dict[str, Clip], dict[str, Clip]]:
        """Return the clips of GT and of LQ in a pair of roots."""
        gt = self._in_root(roots.gt, roots.argument("dataroot_gt"))
        lq = self._in_root(roots.lq, roots.argument("dataroot_lq"))
        if _is_clip(roots.gt, gt) and _is_clip(roots.lq, lq):  # sharp.mp4 and blurred.mp4 need no common name
            lq = dict(zip(gt, lq.values(), strict=True))
        name_is_label = bool(roots.label) and _is_clip(roots.gt or roots.lq, gt or lq)  # avoids label/label

        def labelled(clips: Mapping[str, Clip]) -> dict[str, Clip]:
            if name_is_label:
                return dict(zip([roots.label], clips.values(), strict=False))
            return {roots.name(name): clip for name, clip in clips.items()}

        return labelled(gt), labelled(lq)

    def _in_root(self, root: str | None, argument: str) -> dict[str, Clip]:
        clips: dict[str, Clip] = {}
        with reported():
            if root is not None:
                clips = self._storage.clips(root, argument)
        if self._depth == 1:
            clips = _regrouped(clips)
        return clips if self._depth is None else _by_last_folders(clips, self._depth, argument)

    def _named_like(self, lq: dict[str, Clip], gt: Mapping[str, Clip]) -> dict[str, Clip]:
        """Rename the LQ clips after their GT clips, if all names differ by affixes, such as a_sharp and a_blur."""
        if not gt or not lq or not lq.keys().isdisjoint(gt):
            return lq
        gt_names = dict(zip(paired_names(list(gt), lq), gt, strict=True))
        self.renamed += [(gt_names[name], name) for name in lq if name in gt_names]
        return {gt_names.get(name, name): clip for name, clip in lq.items()}

    def _read_list(self, path: str) -> _Listing:
        from vsr.data.files.name_lists import read_clip_list, read_first_frames
        from vsr.data.files.shots import read_shots

        folders = [roots.gt or roots.lq for roots in self._roots]
        # A list may name a clip as the data set does, or by its path in one of several roots.
        known = {*self.names, *(roots.below(name) for roots in self._roots for name in self.names)}
        if shots := read_shots(path, known, roots=folders):
            return _Listing(counts=dict.fromkeys(shots), shots=shots)
        return _Listing(read_clip_list(path, known, roots=folders), read_first_frames(path, known))

    def _keep_partition(self, partition: Partition) -> None:
        log_left_out(partition.option, self.names, list(filter(partition.uses, self.names)), "clips")
        self.gt = {name: clip for name, clip in self.gt.items() if partition.uses(name)}
        self.lq = {name: clip for name, clip in self.lq.items() if partition.uses(name)}
        if not self.names:
            raise ValueError(f"{partition.option}: expected clips of this partition, got none. {partition.advice}")

    def _parts(self) -> dict[str, list[str]]:
        """Map the name of each whole clip, with and without its root's label, to the clips of its sub-images."""
        parts = defaultdict(list)
        for name in self.names:
            if (whole := whole_name(name)) != name:
                for short in {whole, *(whole_name(roots.below(name)) for roots in self._roots)}:
                    parts[short].append(name)
        return dict(parts)

    def _in_each_root(self, name: str, known: Collection[str]) -> list[str]:
        """Expand a clip name to 'label/name' for each root that has the clip. Return any other name unchanged."""
        labelled = [roots.name(name) for roots in self._roots if roots.name(name) in known]
        return labelled if labelled and name not in known else [name]

    def _full_names(self, names: Iterable[str] | None, known: Collection[str]) -> list[str] | None:
        if names is None:
            return None
        if not self._roots[0].label:
            return list(names)
        full_names = (full for name in spelled_as(names, known) for full in self._in_each_root(name, known))
        return list(dict.fromkeys(full_names))

    def _by_full_names(self, values: Mapping[str, Value]) -> dict[str, Value]:
        spelled = keyed_as(values, self.names)
        full = {full: value for name, value in spelled.items() for full in self._in_each_root(name, self.names)}
        return keyed_as(full, self.names)


def _selected_names(
    known: Sequence[str],
    listed: Collection[str],
    meta_info_file: str | None,
    clips: Sequence[str] | None,
    exclude: Sequence[str] | None,
) -> list[str]:
    """Return the names selected by the meta file, ``clips`` and ``exclude_clips``, in the order of ``known``."""
    chosen = set(known)
    names = dict.fromkeys(known)  # keeps the order for messages
    if listed:
        chosen &= set(pick(list(listed), names, f"meta_info_file {meta_info_file}"))
        log_left_out(f"meta_info_file {meta_info_file}", known, chosen, "clips")
    if clips is not None:
        asked = pick(clips, names, "clips")
        if unlisted := [name for name in asked if name not in chosen]:
            log.info("clips: %s are left out, as they are not in %s", and_more(unlisted), meta_info_file)
        chosen &= set(asked)
    if exclude is not None:
        chosen -= set(pick(exclude, names, "exclude_clips"))
    if not chosen:
        raise ValueError("clips: expected at least one clip, but meta_info_file, clips and exclude_clips leave none.")
    return [name for name in known if name in chosen]


def _for_parts(
    values: Mapping[str, Value], parts: Mapping[str, Sequence[str]], known: Collection[str]
) -> dict[str, Value]:
    """Return ``values`` by clip name. A clip that exists only as sub-images passes its value to each sub-image."""
    return {
        clip: value for name, value in values.items() for clip in ([name] if name in known else parts.get(name, [name]))
    }


def _regrouped(found: Mapping[str, Clip]) -> dict[str, Clip]:
    """Split folders that mix several clips of REDS into these clips, by the names of the frames.

    The frames 000/00000007_s002, as ``vsr data subimages`` cuts them, form the clip 000_s002. The frames 000_00000007
    in a single folder, as NAFNet arranges them, form the clip 000.
    """

    def clip_of(folder: str, file: str) -> str:
        flat_clip, _, frame = nested_name(stem(file)).rpartition("/")
        cut = _CUT_FRAME.fullmatch(frame)
        return (flat_clip if flat_clip and len(found) == 1 else folder) + (cut[1] if cut else "")

    clips: dict[str, Clip] = {}
    for name, clip in found.items():
        if clip.is_video or clip_of(name, clip.files[0]) == name:
            clips[name] = clip
            continue
        groups = defaultdict(list)
        for file in clip.files:
            groups[clip_of(name, file)].append(file)
        clips |= {own: replace(clip, name=own, files=tuple(files)) for own, files in groups.items()}
    return clips if clips.keys() == found.keys() else {name: clips[name] for name in in_order(list(clips))}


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


# --- the frames of a clip, and clips that are too short -----------------------------------------------


def used_range(name: str, total: int, count: int | None, frames: Sequence[int] | None) -> slice:
    """Return the frames that the meta file's ``count`` and ``frames`` [first, last] select. last is clamped."""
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
    last = min(last, total - 1)
    if not 0 <= first <= last:
        raise ValueError(
            f"frames: expected [first, last] that begins within the {total} frames of clip '{name}' "
            f"(0 to {total - 1}; -1 is the last), got {list(frames)}."
        )
    return slice(first, last + 1)


def require_frames(
    lengths: Mapping[str, int], needed: int, what: str, *, change: str = "Lower num_frame", omit: str = OMIT
) -> None:
    """Raise ValueError if clips have fewer than ``needed`` frames, listing them in the format of exclude_clips.

    Args:
        what: The options that require it, such as 'num_frame 5'.
        change: Advice other than excluding clips.
        omit: Advice on how to exclude several clips.
    """
    short = {name: length for name, length in lengths.items() if length < needed}
    if not short:
        return
    least, most = min(short.values()), max(short.values())
    if len(short) == 1:
        raise ValueError(
            f"clip '{next(iter(short))}': expected {needed} or more frames for {what}, got {least}. "
            f"Add it to exclude_clips, or {change[0].lower()}{change[1:]}."
        )
    got = f"{least}" if least == most else f"{least} to {most}"
    if len(short) == len(lengths):
        longest = next(name for name, length in short.items() if length == most)
        raise ValueError(
            f"clips: expected {needed} or more frames for {what}, all {len(short)} clips have fewer: {got}; "
            f"'{longest}' is the longest. {change}."
        )
    raise ValueError(
        f"clips: expected {needed} or more frames for {what}, {len(short)} of {len(lengths)} clips have fewer: {got}. "
        f"{change}, or {omit}: {listed(short)}"
    )


def require_used(
    lengths: Mapping[str, int], counts: Mapping[str, int | None], frames: Sequence[int] | None, *, omit: str = OMIT
) -> None:
    """Raise ValueError if several clips have fewer frames than a list or the option ``frames`` requires.

    A single clip is reported later, with more details.

    Args:
        counts: Number of frames in meta_info_file, by clip.
        frames: [first, last] frame to use of each clip; None: all.
    """
    wrong = [name for name, length in lengths.items() if (counts.get(name) or 0) > length]
    if len(wrong) > 1:
        raise ValueError(
            f"meta_info_file: expected no more frames than exist, {len(wrong)} of {len(lengths)} clips have fewer "
            f"than listed. Complete them, or correct the list: {listed(wrong)}"
        )
    if frames is None or len(frames) != 2:
        return
    used = {name: counts.get(name) or length for name, length in lengths.items()}
    first, last = frames
    needed = max(first + 1, -first, -last)  # the range may end beyond a clip
    if sum(length < needed for length in used.values()) > 1:
        require_frames(used, needed, f"frames {list(frames)}", change="Change frames", omit=omit)


def note_early_ends(names: Collection[str], frames: Sequence[int] | None) -> None:
    """Log the clips that end before the last frame of the option ``frames``."""
    if names:
        note_change(f"frames {frames}: these clips are shorter, and are used to their end: {and_more(names)}")


def listed(names: Collection[str], most: int = NAMED) -> str:
    """Return up to ``most`` names as a YAML list, quoting names such as 001."""
    quoted = [json.dumps(name, ensure_ascii=False) for name in list(names)[:most]]
    return f"[{', '.join(quoted)}]" + (f" and {len(names) - most} more" if len(names) > most else "")
