"""Find the clips or photos of a folder that a data set can use, and record why it cannot use the others."""

import contextlib
import os
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import islice
from pathlib import Path
from typing import Any

from vsr.config.schema import ArrayOptions
from vsr.data.augment import Region
from vsr.data.files.clip_selection import FoundClips
from vsr.data.files.folders import ArraySearch, noted, walk
from vsr.data.files.name_lists import check_list_names, list_lines
from vsr.data.files.names import each_once, first_duplicate, gaps
from vsr.data.files.picture_files import holds_array
from vsr.data.files.reading import Reading
from vsr.data.files.roots import Clip, Roots, absolute, existing, holds_lmdb, pair_roots
from vsr.data.files.scenes import doubtful_times, scene_ranges
from vsr.data.files.shots import Shot, check_unchanged, read_shots
from vsr.data.files.storage import RootStorage, Storage
from vsr.data.files.video_cache import BYTES_A_DEEP_PIXEL, BYTES_A_PIXEL, video_length
from vsr.data.inspect.pairing.roles import TEST, VAL, pairs_among
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.arrays import MOST_COLOURS, ArrayHeader, ArrayRules, Axes, ShapeError, array_header, check_one_channel
from vsr.media.reader import is_deep
from vsr.tools.new_recipe.items import Item, LeftOut, Material, Size, picture_at
from vsr.tools.new_recipe.kinds import Guess, content_of, guess_kind, used_as_gt
from vsr.tools.new_recipe.layout import find_noisy_parts, find_parts
from vsr.tools.new_recipe.parts import (
    Part,
    common_folder,
    given_partners,
    is_pattern,
    named_by_clips,
    partners_by_name,
    partners_by_root,
    parts_by_patterns,
    starts_of,
)
from vsr.tools.new_recipe.versions import check_pool
from vsr.tools.prepare.scan.folder import DEINTERLACE, LIST, scan_folder
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_files
from vsr.utils.provenance import FolderRecord
from vsr.utils.text import some

OF_ARRAYS = (
    "Arrays, such as files with further bands, need an option file with color: bands or the section arrays: "
    "write it as docs/bands.md shows. To denoise a recording without clean frames, add --noisy"
)
_OF_AN_ARRAY = re.compile(r"in grey or RGB, got [^.]*(bands|values|pages|12 bits)")  # why it is no picture


def find_material(
    data: str,
    lq: str | None,
    left_out: LeftOut,
    *,
    kind: str | None = None,
    scale: int | None = None,
    noisy: bool = False,
    axes: Axes | None = None,
) -> list[Material]:
    """Return the usable data in a video, a folder or an LMDB, with one Material for each split that is found.

    Args:
        data, lq: Paths, or patterns such as data/*/rgb.
        left_out: Collects what cannot be used.
        kind: See ``guess_kind``; None: guess.
        scale: The scale of the task. It selects one of several LQ folders.
        noisy: The data are not GT, so folders with names such as noisy or input are used without a warning. The data
            may be stacks or other arrays, for which ``axes`` is the option arrays.axes.

    Raises:
        FileNotFoundError: It does not exist.
        ValueError: It has no usable videos or images, its layout is ambiguous, or its scan is outdated.
    """
    for given, argument in ((data, "--data"), (lq, "--lq")):
        if given is not None and not is_pattern(given):
            existing(given, argument)
    data = os.path.expanduser(data)
    lq = lq and os.path.expanduser(lq)

    def has_scale(gt_root: Path, lq_root: Path) -> bool:
        return scale is None or _usual_scale([(_first_size(gt_root), _first_size(lq_root))]) == scale

    if is_pattern(data) or is_pattern(lq):
        parts = parts_by_patterns(data, lq, left_out)
    elif noisy:
        parts = find_noisy_parts(data, left_out)
    else:
        parts = find_parts(data, lq, has_scale, left_out)
    found: list[Material] = []
    for part in named_by_clips(parts):
        if found and found[-1].split == VAL and part.gt == parts[1].gt:  # validation uses the test set
            found.append(replace(found[-1], split=TEST))
            continue
        try:
            usable, reading = with_stacks(part, axes, left_out) if noisy else (part, None)
            found.append(replace(_material(usable, kind, left_out, reading, noisy=noisy), split=part.split))
        except ValueError as error:
            if part.split != TEST:
                raise
            left_out.without_test(error)
        kind = found[0].kind.replace("stacks", "frames")  # val and test must be of the same kind as train
    return found


def _first_size(root: Path) -> Size:
    storage = RootStorage()
    clip = next(iter(storage.clips(str(root), "--data").values()))
    height, width = picture_at(storage, clip, 0, None).shape[:2]
    return height, width


def _option(roots: Sequence[Path]) -> Roots | None:
    """Return roots as the value of dataroot_gt or dataroot_lq."""
    paths = [root.as_posix() for root in roots]
    return paths if len(paths) > 1 else next(iter(paths), None)


def _shown(roots: Sequence[Path]) -> str:
    return some([root.as_posix() for root in roots])


def _material(part: Part, kind: str | None, left_out: LeftOut, reading: Reading | None, *, noisy: bool) -> Material:
    storage = RootStorage(reading=reading)  # it finds array files only if ``reading`` is given
    content = content_of(part, storage)
    guess = guess_kind(part, content, storage, "frames" if reading else kind, noisy=noisy)
    check_pool(part, used_as_gt(part, content, guess), storage, are_photos=guess.kind == "photos")
    if guess.kind == "photos":
        left_out.add(
            "video", "--kind videos trains on them instead of the photos", (video.name for video in guess.videos)
        )
        has_chosen_files = bool(part.photos) or guess.has_named_pairs
        material = replace(_photos(storage, part, guess, left_out), has_chosen_files=has_chosen_files, roots=part.gt)
    else:
        material = _clips(storage, part, guess, left_out)
    if not material.items:
        reasons = "; ".join(left_out.lines())
        if _OF_AN_ARRAY.search(reasons):
            reasons = f"{reasons.replace('. Convert it first', '')}. {OF_ARRAYS}"
        raise ValueError(f"--data: expected usable {guess.kind} in {_shown(part.gt)}, got none: {reasons}.")
    return material


def _usual_scale(sizes: Iterable[tuple[Size, Size]]) -> float | None:
    """Return the most frequent ratio of the sizes (GT, LQ), as a whole number if it is nearly one."""
    ratios = (max(gt) / max(lq) for gt, lq in sizes)
    counts = Counter(round(ratio) if abs(ratio - round(ratio)) <= 0.05 else round(ratio, 2) for ratio in ratios)
    return max(counts, key=counts.__getitem__, default=None)


def _has_scale(gt: Size, lq: Size, scale: float | None) -> bool:
    """Return whether a pair can be trained on. A scale that is no whole number is refused later, for all pairs."""
    return not isinstance(scale, int) or scale < 1 or gt == (scale * lq[0], scale * lq[1])


def _other_size(scale: float | None) -> str:
    return f"GT is not exactly {scale} times as large as LQ. `vsr data align` makes such pairs"


# --- photos --------------------------------------------------------------------------------------


def _photos(storage: Storage, part: Part, guess: Guess, left_out: LeftOut) -> Material:
    """Return the photos, named by their paths below the common folder of all roots, as a meta info file lists them."""
    gt = common_folder(part.gt)
    sizes = _photo_sizes(storage, part.gt, "--data", part, left_out)
    if part.lq:
        lq = common_folder(part.lq)
        of_lq = Part(part.lq, photos={path: () for paths in part.photos.values() for path in paths})
        lq_sizes = _photo_sizes(storage, part.lq, "--lq", of_lq, left_out)
        partners = (given_partners if part.photos else partners_by_root)(part, sizes, lq_sizes)
    elif guess.has_named_pairs:
        lq, lq_sizes, partners = gt, sizes, pairs_among(sizes)
    else:
        items = [Item(name, 1, size) for name, size in sizes.items()]
        return Material("photos", items, {"dataroot_gt": gt.as_posix(), "dataroot_lq": None}, None, storage)
    arguments = {"dataroot_gt": gt.as_posix(), "dataroot_lq": lq.as_posix()}
    paired = {*partners, *(partner for names in partners.values() for partner in names)}
    left_out.add("photo", f"no name in {arguments['dataroot_lq']} matches", (n for n in sizes if n not in paired))
    if part.lq:
        left_out.add("photo", f"no name in {gt.as_posix()} matches", (name for name in lq_sizes if name not in paired))
    scale = _usual_scale((sizes[name], lq_sizes[names[0]]) for name, names in partners.items())
    items = []
    for name, names in partners.items():
        if all(_has_scale(sizes[name], lq_sizes[partner], scale) for partner in names):
            items.append(Item(name, 1, sizes[name], partners=tuple(names)))
        else:
            left_out.add("photo", _other_size(scale), [name])
    return Material("photos", items, arguments, scale, storage)


def _photo_sizes(
    storage: Storage, roots: Sequence[Path], argument: str, part: Part, left_out: LeftOut
) -> dict[str, Size]:
    """Return the size of each image whose header can be read, by its path in the common folder of the roots."""
    path = existing(str(common_folder(roots)), argument)
    starts = zip(starts_of(roots), roots, strict=True)
    names = [start + name for start, root in starts for name in storage.images(str(root), argument)]
    names = [name for name in names if not part.skips(path / name)]
    check_list_names(names, _shown(roots))
    each_once(names, _shown(roots))

    def size_or_error(name: str) -> Size | ValueError:
        try:
            return storage.size(os.path.join(path, name))
        except ValueError as error:
            return error

    sizes = {}
    for name, size in zip(names, map_files(size_or_error, names), strict=True):
        if isinstance(size, ValueError):
            left_out.add("photo", str(size), [name])
        else:
            sizes[name] = size
    return sizes


# --- clips ---------------------------------------------------------------------------------------


@dataclass(frozen=True)
class _Scan:
    """The result of ``vsr data scan`` for a root."""

    file: Path
    shots: Mapping[str, Sequence[Shot]]
    deinterlace: str | None


@dataclass(frozen=True)
class _Version:
    """The GT or the LQ of a clip. ``frame_bytes`` is as in ``Item``. ``scenes`` has the size of each scene, if any."""

    clip: Clip
    frames: int
    size: Size
    frame_bytes: float
    scenes: Mapping[range, Size] = field(default_factory=dict)


def _clips(storage: Storage, part: Part, guess: Guess, left_out: LeftOut) -> Material:
    gt, lq = _shown(part.gt), _shown(part.lq)
    if guess.videos and not guess.photo_folders.isdisjoint(map(absolute, part.gt)):
        raise ValueError(
            f"--data: expected videos or photos in {gt}, got both. Add --kind photos; or move the photos into a folder "
            "of their own, to train on the videos."
        )
    arguments: dict[str, Any] = {"dataroot_gt": _option(part.gt), "dataroot_lq": _option(part.lq)}
    arguments["root_name_level"] = part.name_level or None
    clips, lq_clips = _found_clips(storage, part)
    scan = _read_scan(gt, clips, left_out) if len(part.gt) == 1 else None
    if scan is not None:
        shown = scan.file if os.path.isabs(gt) else Path(os.path.relpath(scan.file))
        arguments |= {"meta_info_file": shown.as_posix(), "deinterlace": scan.deinterlace}

    versions: dict[str, list[_Version]] = {}  # GT, and LQ if there is one
    for name, clip in clips.items():
        if part.skips(clip.folder):  # the search for the layout has reported it
            continue
        if clip.folder in guess.photo_folders:
            reason = "named or sized like photos. --kind photos trains on photos, --kind frames takes them as frames"
            left_out.add("folder", reason, [name])
        elif scan is not None and name not in scan.shots:
            left_out.add("clip", f"no shot in {scan.file}. After adding clips, run `vsr data scan` again", [name])
        elif lq and name not in lq_clips:
            left_out.add("clip", f"no name in {lq} matches", [name])
        else:
            try:
                versions[name] = _versions(storage, clip, lq_clips.get(name), scan)
            except ValueError as error:
                left_out.add("clip", str(error), [name])
    doubts = (f"warning: {name}: {doubt}" for name in versions if (doubt := doubtful_times(clips[name].files)))
    left_out.remarks += islice(doubts, 1) if scan is None else ()
    unpaired_lq = [name for name in lq_clips if name not in clips]
    left_out.add("clip", f"no name in {gt} matches", unpaired_lq)

    scale = _usual_scale((found[0].size, found[1].size) for found in versions.values()) if lq else None
    items: list[Item] = []
    for name, found in versions.items():
        if _has_scale(found[0].size, found[-1].size, scale):
            items += _items(name, found, scan)
        else:
            left_out.add("clip", _other_size(scale), [name])
    used = {item.clip.name for item in items if item.clip}
    unusable = [name for name in (scan.shots if scan else clips) if name not in used]
    kind = "stacks" if any(clips[name].numbered for name in used) else "frames"
    if any(clips[name].is_video for name in used):
        kind = "videos"
    has_scenes = scan is None and any(item.clip and item.name != item.clip.name for item in items)
    return Material(kind, items, arguments, scale, storage, unusable, bool(unpaired_lq), has_scenes)


def _found_clips(storage: Storage, part: Part) -> tuple[dict[str, Clip], dict[str, Clip]]:
    """Return the clips of GT and of LQ, with the names that a data set gives them."""
    try:
        found = FoundClips(pair_roots(_option(part.gt), _option(part.lq), part.name_level), storage, depth=None)
    except ValueError as error:
        raise ValueError(str(error).replace("dataroot_gt", "--data", 1).replace("dataroot_lq", "--lq", 1)) from error
    return {name: replace(clip, name=name) for name, clip in found.gt.items()}, found.lq


def _read_scan(root: str, clips: Mapping[str, Clip], left_out: LeftOut) -> _Scan | None:
    """Return the scan beside a root, if there is one; raise ValueError if it no longer fits."""
    folder = scan_folder(root)
    file = folder / LIST
    if not file.is_file():
        return None
    path = existing(root, "--data")
    scanned = FolderRecord(folder).read().get("recipe", {}).get("scan", path.name)
    if scanned != path.name and not holds_lmdb(path):  # film.mp4 and film.mkv have one folder
        left_out.add("list", f"it is the scan of {scanned}", [str(file)])
        return None
    shots = read_shots(str(file), clips)
    if missing := [name for name in shots if name not in clips]:
        raise ValueError(
            f"{file}: expected clips of {root}, got {some(missing)}, which it does not have. Run `vsr data scan` "
            "again; if you have edited the list, remove their lines."
        )
    check_unchanged(str(file), clips.values())
    stated = [line for _, line in list_lines(str(file), "--data") if line.startswith(DEINTERLACE)]
    return _Scan(file, shots, stated[0].removeprefix(DEINTERLACE) if stated else None)


def _versions(storage: Storage, gt: Clip, lq: Clip | None, scan: _Scan | None) -> list[_Version]:
    """Measure GT and, if there is one, LQ; raise ValueError with the reason for which a data set would refuse them."""
    versions = [_version(storage, clip, scan) for clip in (gt, lq) if clip is not None]
    if versions[0].frames != versions[-1].frames:
        raise ValueError("GT and LQ have different numbers of frames. `vsr data align` makes pairs of them")
    if lq is not None and lq.files and len(partners_by_name(gt.files, lq.files)) < len(gt.files):
        raise ValueError(f"the frames of GT and LQ have different names, such as {gt.files[0]} and {lq.files[0]}")
    return versions


def _version(storage: Storage, clip: Clip, scan: _Scan | None) -> _Version:
    deinterlace = scan.deinterlace if scan else None
    if clip.is_video:
        frames = video_length(clip.folder, deinterlace=deinterlace)
        height, width = picture_at(storage, clip, 0, deinterlace).shape[:2]  # the header's size ignores rotation
        pixel_bytes = BYTES_A_DEEP_PIXEL if is_deep(clip.folder) else BYTES_A_PIXEL
        return _Version(clip, frames, (height, width), height * width * pixel_bytes)
    if clip.numbered:  # a stack, whose frames have one size
        return _Version(clip, len(clip.files), storage.size(clip.path(0)), 0)
    if twice := first_duplicate(clip.files):
        raise ValueError(f"two images have one name: {twice}")
    if scan is None and gaps(clip.files):
        raise ValueError("frames are missing. `vsr data scan` divides clips at their gaps")
    sizes = list(map_files(storage.size, map(clip.path, range(len(clip.files)))))
    scenes = [] if scan else scene_ranges(clip.files)
    if any(len(set(sizes[scene.start : scene.stop])) > 1 for scene in scenes or [range(len(sizes))]):
        raise ValueError("the frames have different sizes")
    return _Version(clip, len(clip.files), sizes[0], 0, {scene: sizes[scene.start] for scene in scenes})


def _items(name: str, versions: Sequence[_Version], scan: _Scan | None) -> list[Item]:
    """Return a clip as one item, or the shots that a scan or the names of its frames show."""
    gt = versions[0]
    lq = versions[1].clip if len(versions) > 1 else None
    frame_bytes = sum(version.frame_bytes for version in versions)
    if gt.scenes:
        shots = [Shot(gt.frames, size, scene, Region(0, 0, *size)) for scene, size in gt.scenes.items()]
        return [Item(shot.name(name), len(shot.frames), shot.size, gt.clip, shot, lq) for shot in shots]
    if scan is None:
        whole = Shot(gt.frames, gt.size, range(gt.frames), Region(0, 0, *gt.size))
        return [Item(name, gt.frames, gt.size, gt.clip, whole, lq, frame_bytes=frame_bytes)]
    items = []
    for shot in scan.shots[name]:
        shot.check_length(name, gt.frames)
        shot.check_size(name, gt.size)
        region = shot.region_in(gt.size)
        size = region.height, region.width
        items.append(Item(shot.name(name), len(shot.frames), size, gt.clip, shot, lq, frame_bytes=frame_bytes))
    return items


# --- stacks and other arrays among noisy footage ---------------------------------------------------

OPENED = 8  # files opened per folder to detect stacks; a folder may have a million frames


def with_stacks(part: Part, axes: Axes | None, left_out: LeftOut) -> tuple[Part, Reading | None]:
    """Return a part that a data set can open, and the Reading that keeps its values (None if it has no arrays).

    A data set does not accept single pictures beside its clips. If there are some, such as a projection of a stack,
    each stack becomes a root of its own.

    Raises:
        ShapeError: A file is a volume, or does not mark its axes.
        ValueError: The only file is damaged.
    """
    rules = ArrayRules(axes=axes, unbounded=True, axes_option="--axes")
    headers: dict[Path, ArrayHeader] = {}
    errors: dict[Path, ValueError] = {}
    beside_stacks = []
    for files in _files_by_folder(part):
        found = dict(_headers(list(spread(files, OPENED)), rules, errors))
        if any(header.frames for header in found.values()):
            found = dict(_headers(files, rules, errors))
            beside_stacks += [file for file in files if file not in found or not found[file].frames]
        else:
            check_one_channel(files[0].parent, sorted(file.name for file in files))
        headers |= found
    if part.gt[0] in errors:
        raise errors[part.gt[0]]
    if not headers:
        return part, None

    stacks = [file for file, header in headers.items() if header.frames]
    if stacks and (beside_stacks or part.photos):
        for file in beside_stacks:
            left_out.add("file", str(errors.get(file, "it is no stack, but lies beside stacks")), [str(file)])
        part = Part(stacks, split=part.split)
    has_bands = headers[next(iter(stacks or headers))].bands not in (1, 3)
    return part, Reading("bands" if has_bands else "rgb", ArrayOptions(axes=axes, unbounded=True))


def _files_by_folder(part: Part) -> list[list[Path]]:
    """Return the image and array files of a part, by folder. The paths are relative if the user's path was."""
    files = [file if part.gt[0].is_absolute() else Path(os.path.relpath(file)) for file in part.photos]
    all_arrays = ArraySearch(beside_pictures=False, is_clip=lambda _: False)
    for root in () if part.photos else part.gt:
        if root.is_file():
            files.append(root)
            continue
        with noted():  # stay silent; the later search for the data reports the skipped files
            files += [folder / name for folder, names, _ in walk(root, arrays=all_arrays) for name in names]
    by_folder = defaultdict(list)
    for file in files:
        by_folder[file.parent].append(file)
    return list(by_folder.values())


def _headers(
    files: list[Path], rules: ArrayRules, errors: dict[Path, ValueError]
) -> Iterator[tuple[Path, ArrayHeader]]:
    """Yield the headers of the files that are no ordinary pictures; add damaged files to ``errors``."""
    for file in files:
        if file.suffix.lower() not in ARRAY_SUFFIXES:
            continue
        if rules.axes is None:
            _ask_if_unmarked(file, rules)
        try:
            header = array_header(file, rules)
        except ShapeError:
            raise
        except ValueError as error:
            errors[file] = error
            continue
        if header.frames or holds_array(str(file), as_stored=False):
            yield file, header


def _ask_if_unmarked(file: Path, rules: ArrayRules) -> None:
    """Raise ShapeError if the pages of a file could be frames, but are not marked as time."""
    with contextlib.suppress(ValueError):
        header = array_header(file, rules)
        is_marked = "T" in header.tiff_axes or not header.tiff_axes  # a .npy file (t, h, w, c) is a clip
        is_picture = header.frames is None and header.bands <= MOST_COLOURS
        if is_marked or is_picture:
            return
    try:
        frames = array_header(file, replace(rules, axes="thw")).frames
    except ValueError:  # the caller reports the error, with the user's own rules
        return
    if frames:
        raise ShapeError(
            f"{file}: expected a stack that marks its axis of time, got {frames} slices or pages. If each of them is "
            "the next frame in time, add --axes thw. If channels or planes take turns, mark them in Fiji, with Image > "
            "Hyperstacks > Stack to Hyperstack. The slices of a volume cannot be denoised, as each shows another scene."
        )
