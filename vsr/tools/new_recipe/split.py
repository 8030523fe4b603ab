"""Divide material into data for training and for validation, and take excerpts of videos that are too long."""

import os
import posixpath
import shutil
from collections import Counter, defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from vsr.data.files.cache_leases import size_limit
from vsr.data.files.part_names import source_name, whole_name
from vsr.data.files.roots import stem
from vsr.data.inspect.pairing.roles import TEST, TRAIN, VAL
from vsr.tools.new_recipe.items import Item, LeftOut, Material
from vsr.tools.new_recipe.kinds import is_sub_image
from vsr.tools.prepare.scan.cuts import CUT, difference, thumbnail
from vsr.tools.prepare.stereo_sets import PATCH
from vsr.utils.files import cache_root
from vsr.utils.progress import size_text

VAL_CLIPS, VAL_PHOTOS, VAL_FRAMES = 4, 10, 20  # at most
GAP = 5  # unused frames between the training frames and the validation frames of one clip
EXCERPT = 40  # frames
USUAL_ROOM = 32e9  # bytes for decoded frames unless $VSR_CACHE_GB is set; the frames of REDS take about as much
TRIED_SHOTS = 12  # at most this many shots have their ends decoded in the search for validation shots


class Aside(NamedTuple):
    """What to keep aside for validation.

    Attributes:
        frames: The maximum number of validation frames per clip.
        gap: Unused frames between the training frames and the validation frames of one clip.
        prefers_ends: Keep the ends of the clips aside even if whole clips would cost little.
        skipped: Unused frames at the clip's end, after the validation frames. If validation takes whole clips, these
            frames are skipped at the start instead.
        unfit: The names of clips on which not to validate.
    """

    frames: int = VAL_FRAMES
    gap: int = GAP
    prefers_ends: bool = False
    skipped: int = 0
    unfit: frozenset[str] = frozenset()


@dataclass(frozen=True)
class Split:
    """The data for training, validation and test.

    Attributes:
        val_frames: Frames of each clip that validation uses.
        shares_clips: Validation uses the last frames of clips whose other frames are trained on.
        test: The user's test set, with all its frames.
        unused: The frames of each shared clip that no set uses.
    """

    train: Material
    val: Material
    val_frames: int = 1
    shares_clips: bool = False
    test: Material | None = None
    unused: int = 0

    @property
    def sets(self) -> dict[str, Material]:
        """The data by TRAIN, VAL and, if there is one, TEST."""
        return {TRAIN: self.train, VAL: self.val} | ({TEST: self.test} if self.test else {})

    @property
    def validates_on_test(self) -> bool:
        """Whether validation uses clips or photos of the test set."""
        if self.test is None or self.test.arguments["dataroot_gt"] != self.val.arguments["dataroot_gt"]:
            return False
        return not {item.name for item in self.val.items}.isdisjoint(item.name for item in self.test.items)

    def frames_of(self, key: str) -> int:
        """Return the number of frames that one of the ``sets`` uses."""
        items = self.sets[key].items
        if key == VAL:
            return self.val_frames * len(items)
        kept_aside = (self.val_frames + self.unused) * len(items) if key == TRAIN and self.shares_clips else 0
        return _frames(items) - kept_aside

    def decoded_bytes(self) -> float:
        """Return the approximate size of the frames of videos that training will decode."""
        size = decoded_bytes([*self.train.items, *(self.test.items if self.test else ())])
        if not self.shares_clips:
            size += sum(self.val_frames * item.frame_bytes for item in self.val.items)
        return size


def usable_items(material: Material, side: int, num_frame: int, left_out: LeftOut) -> list[Item]:
    """Return the items that fit a sample of ``side`` pixels in the GT files and, for clips, ``num_frame`` frames."""
    items = []
    for item in material.items:
        if min(item.size) < side:
            left_out.add(material.noun, f"smaller than the crops of {side}x{side} pixels", [item.name])
        elif material.kind != "photos" and item.frames < num_frame:
            left_out.add(material.noun, f"shorter than a sample of {num_frame} frames", [item.name])
        else:
            items.append(item)
    return items


def divided(
    whole: Material, given_val: Material | None, side: int, num_frame: int, left_out: LeftOut, aside: Aside
) -> Split:
    """Return the data for training and for validation, without those that are too small or too short.

    Args:
        given_val: The user's data for validation; None: keep some of ``whole`` aside.
        side: The side of the training crops, in pixels of the GT files.
        num_frame: Frames of a training sample.

    Raises:
        ValueError: There is too little data for both.
    """
    train = usable = usable_items(whole, side, num_frame, left_out)
    last_frames = 0  # validation frames at the end of each clip; 0 if validation takes whole clips
    unused = aside.gap + aside.skipped

    def fit(items: Sequence[Item]) -> list[Item]:
        fewest_frames = aside.skipped + num_frame if aside.skipped else 0  # a photo has one
        return [item for item in items if item.name not in aside.unfit and item.frames >= fewest_frames]

    if given_val is not None:
        val = fit(usable_items(given_val, side, num_frame, left_out))
    else:
        val = _whole_sources(whole, train, aside.unfit)
        longest = max((item.frames for item in train), default=0)
        count = max(num_frame, min(aside.frames, longest // 5))
        long = [item for item in train if item.frames >= count + unused + num_frame]
        whole_clips_cost_much = 3 * _frames(val) > _frames(train)
        if long and (aside.prefers_ends or whole_clips_cost_much):
            short = [item.name for item in train if item.frames < count + unused + num_frame]
            left_out.add(whole.noun, f"too short to keep {count} frames aside for validation", short)
            train = long
            val = _spread(fit(long), VAL_CLIPS)
            last_frames = count
        else:
            kept_aside = {item.name for item in val}
            train = [item for item in train if item.name not in kept_aside]
            val = fit(val)
    if not train or not val:
        wanted = f"several clips of {num_frame} frames, or one of {2 * num_frame + aside.gap},"
        if whole.kind == "photos":
            wanted = "two photos"
        advice = "Add more data"
        if whole.kind == "frames":
            advice = "If the images are photos, add --kind photos; else add more data"
        reasons = "".join(f" It {line}." for line in left_out.lines())
        raise ValueError(f"--data: expected {wanted} of at least {side}x{side} pixels, got less. {advice}.{reasons}")
    if whole.kind == "photos":
        return Split(whole.using(train), (given_val or whole).using(val))
    training = _training_clips(whole, usable, train)
    validation = _validation_clips(given_val or whole, val)
    if last_frames:
        training = training.using(train, frames=[0, -last_frames - unused - 1])
        validation = validation.using(val, frames=[-last_frames - aside.skipped, -1 - aside.skipped])
        return Split(training, validation, last_frames, shares_clips=True, unused=unused)
    val_frames = min(aside.frames, *(item.frames - aside.skipped for item in val))
    return Split(training, validation.using(val, frames=[aside.skipped, aside.skipped + val_frames - 1]), val_frames)


def whole_test_set(test: Material, side: int, num_frame: int, left_out: LeftOut) -> Material | None:
    """Return a test set with all frames of the items that the network can take; None if that leaves none.

    Args:
        side, num_frame: The minimum size and length of an item.
    """
    items = usable_items(test, side, num_frame, left_out)
    needed = decoded_bytes(items)
    if needed and needed > room_for_frames():
        left_out.without_test(ValueError(f"its videos take {size_text(int(needed))}. Raise $VSR_CACHE_GB"))
        return None
    if not items:
        return None
    return test.using(items) if test.kind == "photos" else _validation_clips(test, items)


def _training_clips(whole: Material, usable: Sequence[Item], train: Sequence[Item]) -> Material:
    """Return material with the arguments that select the clips for training."""
    used = {item.name for item in train}
    # Data sets drop shots that are too short or too small themselves, and a film may have thousands.
    found = usable if whole.has_shots else whole.items
    excluded = [*whole.unusable, *(item.name for item in found if item.name not in used)]
    if whole.has_unpaired_lq and not excluded:  # without a selection, a data set requires GT for all LQ
        return whole.using(train, clips=sorted(used))
    return whole.using(train, exclude_clips=sorted(excluded))


def _validation_clips(material: Material, val: Sequence[Item]) -> Material:
    if len(val) == len(material.items) and not material.unusable and not material.has_unpaired_lq:
        return material.using(val)
    return material.using(val, clips=[item.name for item in val])


def _frames(items: Sequence[Item]) -> int:
    return sum(item.frames for item in items)


def _whole_sources(material: Material, items: Sequence[Item], unfit: frozenset[str]) -> list[Item]:
    """Choose photos or clips for validation, each with all its parts and sizes."""
    sources = by_source(material, items)
    groups = {group[0].name: group for group in sources if unfit.isdisjoint(item.name for item in group)}
    choose = _single_photos if material.kind == "photos" else _short_clips
    return [item for first in choose(material, [group[0] for group in groups.values()]) for item in groups[first.name]]


def _short_clips(material: Material, clips: Sequence[Item]) -> list[Item]:
    """Choose validation clips from the shorter half of the clips, because validation uses only their first frames."""
    count = max(1, min(VAL_CLIPS, len(clips) // 5))
    by_length = sorted(clips, key=lambda item: (item.frames < VAL_FRAMES, item.frames))
    shorter = sorted(by_length[: -(-len(clips) // 2)], key=lambda item: item.name)
    if material.has_shots:
        for candidates in (shorter, clips):
            tried = _spread(candidates, TRIED_SHOTS)
            if scenes := [item for item in tried if _is_whole_scene(material, item)]:
                return _spread(scenes, count)
    return _spread(shorter, count)


def _is_whole_scene(material: Material, item: Item) -> bool:
    """Return whether the shots just before and after a shot show something else.

    A jump, a few dropped frames or a false cut leave pieces of one scene. Validating on one of them would measure what
    the network was trained on.
    """
    clip, shot = item.footage
    boundaries = []
    for other in material.items:
        if other.clip is clip and other.shot is not None:
            if 0 <= shot.frames.start - other.shot.frames.stop <= EXCERPT:
                boundaries.append((other.shot.frames[-1], shot.frames[0]))
            if 0 <= other.shot.frames.start - shot.frames.stop <= EXCERPT:
                boundaries.append((shot.frames[-1], other.shot.frames[0]))
    for positions in boundaries:
        pictures = (material.picture(clip, at) for at in positions)
        if difference(*map(thumbnail, pictures)) < CUT:
            return False
    return True


def _spread(items: Sequence[Item], count: int) -> list[Item]:
    """Return up to ``count`` evenly spaced items. Avoid the first and the last, which are titles in a film."""
    count = min(count, len(items))
    return [items[(2 * i + 1) * len(items) // (2 * count)] for i in range(count)]


def _single_photos(material: Material, photos: Sequence[Item]) -> list[Item]:
    """Choose validation photos. Prefer those with a unique file size, which cannot have a copy in the training set."""
    files = [Path(material.arguments["dataroot_gt"], photo.name) for photo in photos]
    sizes = [file.stat().st_size if file.is_file() else 0 for file in files]
    counts = Counter(sizes)
    single = [photo for photo, size in zip(photos, sizes, strict=True) if counts[size] == 1]
    return _spread(single or photos, max(1, min(VAL_PHOTOS, len(photos) // 10)))


# --- videos that are too long --------------------------------------------------------------------


def frames_cache() -> Path:
    return cache_root() / "frames"


def room_for_frames() -> float:
    """Return the bytes that the decoded frames of one option file may take: other runs share the cache and the disk."""
    cache = frames_cache()
    cache.mkdir(parents=True, exist_ok=True)
    room = min(size_limit(cache), shutil.disk_usage(cache).free) / 2
    return room if os.environ.get("VSR_CACHE_GB") else min(room, USUAL_ROOM)


def decoded_bytes(items: Sequence[Item]) -> float:
    return sum(item.frames * item.frame_bytes for item in items)


def excerpts(items: Sequence[Item], room: float, num_frame: int) -> list[Item]:
    """Return at least two evenly spaced parts of the videos that take up to ``room`` bytes, and all other clips."""
    videos = [item for item in items if item.frame_bytes]
    frames_that_fit = int(room / max(item.frame_bytes for item in videos))
    length = max(num_frame, min(EXCERPT, frames_that_fit // 5))
    parts = [part for item in videos for part in _parts(item, length)]
    count = max(2, int(len(parts) * room / decoded_bytes(parts)))
    chosen = _spread(parts, count)
    while count > 2 and decoded_bytes(chosen) > room:  # videos may differ in size
        count -= 1 + count // 50
        chosen = _spread(parts, count)
    return [*chosen, *(_parts(item, item.frames)[0] for item in items if not item.frame_bytes)]


def _parts(item: Item, length: int) -> list[Item]:
    """Divide a clip or a shot into shots of ``length`` frames; a shorter one stays whole."""
    clip, whole = item.footage
    parts = []
    for start in range(0, max(1, item.frames - length + 1), length):
        shot = whole._replace(frames=whole.frames[start : start + length])
        parts.append(replace(item, name=shot.name(clip.name), frames=len(shot.frames), shot=shot))
    return parts


# --- sub-images and sizes of one source share pixels, so they stay together ------------------------

_OWN_VALIDATION = "Move them into a folder train, and put other pictures into a folder val beside it"


def by_source(material: Material, items: Sequence[Item]) -> list[list[Item]]:
    """Group the items by their source, such as the sub-images of one photo. Most groups have one item.

    Raises:
        ValueError: The photos cannot be divided: all are parts of one, or nothing shows their sources.
    """
    are_photos = material.kind == "photos"
    if are_photos and items and all(map(_is_stereo_patch, items)):
        raise ValueError(
            "--data: expected whole pictures, got stereo patches, which overlap and whose names show no source. "
            f"{_OWN_VALIDATION}."
        )
    names = [item.clip.name if item.clip else stem(item.name) for item in items]
    sources = _across_folders(names)
    if len(set(sources)) == 1:  # only the folders tell them apart: a/image_s001, b/image_s001
        sources = list(map(source_name, names))
    has_one_source = len(set(sources)) == 1 < len(set(names))
    if has_one_source and _are_numbered(names, items):
        sources = names
    elif has_one_source and are_photos:
        raise ValueError(
            f"--data: expected parts of several photos, got only sub-images or sizes of {sources[0]}, which overlap. "
            f"{_OWN_VALIDATION}."
        )
    members = defaultdict(set)
    for source, name in zip(sources, names, strict=True):
        members[source].add(name)
    groups = defaultdict(list)
    for source, item in zip(sources, items, strict=True):
        has_parts = len(members[source]) > 1
        groups[source, "" if has_parts else item.name].append(item)  # the shots of a whole clip stay apart
    return list(groups.values())


def _across_folders(names: Sequence[str]) -> list[str]:
    """Return each name's source. HR/0001 and HR_sub/0001_s001 share the source 0001, but a/0001 and b/0001 differ."""
    lasts = [posixpath.basename(name) for name in names]
    with_parts = {source_name(last) for last in lasts if source_name(last) != last}
    return [
        source_name(last) if source_name(last) in with_parts else source_name(name)
        for name, last in zip(names, lasts, strict=True)
    ]


def _are_numbered(names: Sequence[str], items: Sequence[Item]) -> bool:
    """Return whether _s001, _s002 ... number whole photos or clips, such as one of each subject."""
    have_numbers = all(whole_name(name) != name for name in names)
    return have_numbers and not any(is_sub_image(name, item.size) for name, item in zip(names, items, strict=True))


def _is_stereo_patch(photo: Item) -> bool:
    is_view = posixpath.basename(stem(photo.name)) in ("hr0", "hr1")
    return is_view and photo.size in [(scale * PATCH[0], scale * PATCH[1]) for scale in (2, 3, 4)]
