"""Find the pairs in downloaded stereo data sets."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.data.files.disparity import DISPARITY_SUFFIXES
from vsr.data.files.folders import is_litter
from vsr.data.files.name_lists import read_image_list
from vsr.data.files.names import pick
from vsr.data.files.roots import existing, in_order, stem
from vsr.data.files.stereo_layouts import MARKS, in_two_folders
from vsr.data.inspect.pairing.roles import GT, LQ, role_of
from vsr.media.image_headers import PNG
from vsr.media.images import image_size
from vsr.tools.prepare.jobs import images_in
from vsr.utils.parallel_map import map_files
from vsr.utils.text import some

log = logging.getLogger(__name__)

KITTI = {"kitti2012": ("colored_0", "colored_1"), "kitti2015": ("image_2", "image_3")}
# Disparity folders, by preference: of points visible in both views, then of all points in the left view.
KITTI_DISPARITY = ("disp_noc", "disp_noc_0", "disp_occ", "disp_occ_0")
FIRST_MOMENT = "_10"  # of the two frames of each KITTI scene; the second is _11
_NAMED = 3  # files listed in a message


@dataclass(frozen=True)
class StereoFiles:
    """The two views of a pair."""

    name: str
    left: Path
    right: Path
    size: tuple[int, int]  # (height, width) of each view
    disparity: Path | None = None  # file of the left view's true disparity, or None


def find_marked(root: str | Path, argument: str = "root") -> list[StereoFiles]:
    """Find pairs by the suffixes of their files' names (see MARKS), in a folder or its direct subfolders.

    The views may also lie in one folder each, such as left and right: see ``vsr.data.files.stereo_layouts``. If each
    scene has a folder, its other images are ignored. Its disparity is the first existing file of disp0.pfm, .npy and
    .png. A PNG with 8 bits or colours is only a visualisation, and does not count. If no file name in the root shows
    the view, consecutive files in name order are pairs, as in iPASSR. Folders that are named like LQ are skipped.

    Raises:
        FileNotFoundError: The folder does not exist.
        ValueError: A view has no partner, the number of files is odd, or a pair's sizes differ; the message lists the
            files.
    """
    folder = existing(str(root), argument)
    if not folder.is_dir():
        raise ValueError(f"{argument}: expected a folder, got the file '{root}'.")
    flat = _images(folder)
    if flat:
        named = [name for name in flat if any(stem(name).endswith(mark) for marks in MARKS for mark in marks)]
        if not named:
            return _with_sizes(_neighbours(folder, flat))
        if len(named) < len(flat):
            others = list(in_order(list(set(flat) - set(named))))
            raise ValueError(
                f"{folder}: expected names that end with one of {_marks_text()}, as {named[0]}, got {_some(others)}. "
                "Move the files away, or rename them."
            )
        return _with_sizes(_complete(folder, flat, strict=True))
    pairs: dict[str, tuple[Path, Path]] = {}
    truths: dict[str, list[Path]] = {}  # possible locations
    scenes = _without_lq(folder, subfolders(folder), argument)
    if len(scenes) == 1 and (role := role_of(scenes[0])).side == GT and role.is_only_a_role:  # NTIRE's HR beside LR_x4
        return find_marked(folder / scenes[0], argument)
    images = {scene: inside for scene in scenes if (inside := _images(folder / scene))}
    if two := in_two_folders(images, str(folder)):
        return _with_sizes({name: (folder / two[name][0], folder / two[name][1]) for name in in_order(list(two))})
    for scene, names in images.items():
        found = _complete(folder / scene, names, strict=False)
        for name, files in found.items():
            pairs[f"{scene}_{name}" if name else scene] = files
        if list(found) == [""]:
            maps = [folder / scene / f"disp0{suffix}" for suffix in DISPARITY_SUFFIXES]
            truths[scene] = [path for path in maps if path.is_file() and not _is_picture(path)]
    if not pairs:
        raise ValueError(
            f"{argument}: expected images of stereo pairs in '{root}' or in folders in it, named with one of "
            f"{_marks_text()}, got none. Check the path."
        )
    used = {left.parent.name for left, _ in pairs.values()}
    if others := [scene for scene in scenes if scene not in used]:
        log.info("%s: skipped %d folders without a pair: %s", folder, len(others), _some(others))
    return _with_sizes(pairs, truths)


def holds_only_lq(folder: Path) -> bool:
    """Return whether all data of a folder lie in subfolders that are named like LQ, as in a contest's test set."""
    inside = subfolders(folder)
    return bool(inside) and not _images(folder) and all(map(_is_lq, inside))


def _is_lq(name: str) -> bool:
    return role_of(name).side == LQ


def _without_lq(folder: Path, names: Sequence[str], argument: str) -> list[str]:
    """Return the subfolders that are not named like LQ, because every pair that is found is used as GT."""
    lq = list(filter(_is_lq, names))
    if holds_only_lq(folder):
        raise ValueError(f"{argument}: expected GT in '{folder}', got only {some(lq)}, named like LQ. Name the GT.")
    if lq:
        log.info("%s: skipped %s, named like LQ: vsr makes LQ from GT", folder, some(lq))
    return [name for name in names if name not in lq]


def find_kitti(root: str | Path, which: str, names_file: str | None = None) -> list[StereoFiles]:
    """Find the pairs of KITTI 2012 or 2015: the first frame of each scene, NNNNNN_10.png.

    KITTI has disparities only for its training images; the first existing folder in KITTI_DISPARITY is used.

    Args:
        root: The folder with colored_0 and colored_1 (2012) or image_2 and image_3 (2015), or its parent with the
            subfolder ``testing``.
        which: A key of KITTI.
        names_file: A text file with the scenes to use, one per line: 000003, 000003_10 or 000003_10.png.
    """
    top = existing(str(root), "root")
    views = KITTI[which]
    folder = next((base for base in (top, top / "testing") if any((base / view).is_dir() for view in views)), None)
    if folder is None:
        raise ValueError(
            f"root: expected the folders {views[0]} and {views[1]} of {which} in '{root}' or in its testing, "
            "got neither. Check the path."
        )
    found: dict[str, dict[str, Path]] = {}
    for view in views:
        names = _images(folder / view) if (folder / view).is_dir() else []
        for name in names:
            if stem(name).endswith(FIRST_MOMENT):
                found.setdefault(stem(name).removesuffix(FIRST_MOMENT), {})[view] = folder / view / name
    if not found:
        raise ValueError(f"root: expected images NNNNNN{FIRST_MOMENT}.png in '{folder / views[0]}', got none.")
    wanted = list(found)
    if names_file is not None:
        known = {f"{name}{end}": name for name in found for end in ("", FIRST_MOMENT)}
        listed = dict.fromkeys(known.get(name, name) for name in read_image_list(names_file, known, argument="list"))
        wanted = pick(list(listed), dict.fromkeys(found), f"list {names_file}")
    _check_partners(folder, [next(iter(found[name].values())) for name in wanted if len(found[name]) < 2])
    truths = {name: [folder / kind / f"{name}{FIRST_MOMENT}.png" for kind in KITTI_DISPARITY] for name in wanted}
    return _with_sizes({name: (found[name][views[0]], found[name][views[1]]) for name in wanted}, truths)


def subfolders(folder: Path) -> tuple[str, ...]:
    """Return the names of the folders in a folder, in order, without hidden ones and those of the system."""
    names = [entry.name for entry in folder.iterdir() if entry.is_dir()]
    return in_order([name for name in names if not name.startswith(".") and not is_litter(name)])


def without_wrapping(folder: Path) -> Path:
    """Descend through the single wrapper folders of an unpacked archive, such as Flickr1024/, to the data."""
    while not _images(folder) and len(inside := subfolders(folder)) == 1 and not _images(folder / inside[0]):
        if inside[0].lower() in ("testing", "training") or (folder / inside[0]).is_symlink():
            break
        folder /= inside[0]
    return folder


def _images(folder: Path) -> list[str]:
    return [name for name in images_in(folder) if (folder / name).is_file()]


def _is_picture(path: Path) -> bool:
    """Return whether a file is a PNG, but not in 16-bit grey."""
    with path.open("rb") as file:
        head = file.read(26)
    return len(head) == 26 and head.startswith(PNG) and (head[24], head[25]) != (16, 0)


def _complete(folder: Path, names: Sequence[str], *, strict: bool) -> dict[str, tuple[Path, Path]]:
    """Return the pairs among the images of one folder, by their names without the marks.

    With ``strict`` every image must belong to a pair. Otherwise the first entry of MARKS that gives a complete pair is
    used.
    """
    alone: list[Path] = []
    pairs: dict[str, tuple[Path, Path]] = {}
    for marks in MARKS:
        views: dict[str, list[list[str]]] = {}
        for name in names:
            for side, mark in enumerate(marks):
                if stem(name).endswith(mark):
                    base = stem(name).removesuffix(mark).rstrip("_-")
                    views.setdefault(base, [[], []])[side].append(name)
        for base, (left, right) in views.items():
            if max(len(left), len(right)) > 1:
                twice = (left if len(left) > 1 else right)[:2]
                raise ValueError(f"{folder}: expected one image for each view, got {' and '.join(twice)}. Remove one.")
            if left and right:
                pairs.setdefault(base, (folder / left[0], folder / right[0]))
            elif strict or not pairs:
                alone.append(folder / (left or right)[0])
        if pairs and not strict:
            return pairs
    paired = {path for pair in pairs.values() for path in pair}
    _check_partners(folder, [path for path in alone if path not in paired])
    return {name: pairs[name] for name in in_order(list(pairs))}


def _check_partners(folder: Path, alone: Sequence[Path]) -> None:
    if alone:
        raise ValueError(
            f"{folder}: expected a left and a right view of every pair, got one without the other: "
            f"{_some([str(path.relative_to(folder)) for path in alone])}. Complete or remove them."
        )


def _neighbours(folder: Path, names: Sequence[str]) -> dict[str, tuple[Path, Path]]:
    if len(names) % 2:
        raise ValueError(
            f"{folder}: expected an even number of files, left and right views in turn, got {len(names)}, "
            f"from {names[0]} to {names[-1]}. Rename them to NAME_L and NAME_R to find the single one."
        )
    pairs = zip(names[::2], names[1::2], strict=True)
    return {stem(left): (folder / left, folder / right) for left, right in pairs}


def _with_sizes(
    pairs: Mapping[str, tuple[Path, Path]], truths: Mapping[str, Sequence[Path]] | None = None
) -> list[StereoFiles]:
    """Read all headers; raise ValueError if two views of a pair differ in size.

    The first existing file in ``truths`` is the pair's disparity.
    """
    sizes = list(map_files(image_size, (path for pair in pairs.values() for path in pair)))
    found = []
    wrong = []
    for (name, (left, right)), size, other in zip(pairs.items(), sizes[::2], sizes[1::2], strict=True):
        disparity = next(filter(Path.is_file, (truths or {}).get(name, ())), None)
        found.append(StereoFiles(name, left, right, size, disparity))
        if size != other:
            wrong.append(f"{left} {size[0]}x{size[1]} and {right.name} {other[0]}x{other[1]}")
    if wrong:
        raise ValueError(
            f"expected the two views of a pair to have one size, got {'; '.join(wrong[:_NAMED])}"
            f"{'; ...' if len(wrong) > _NAMED else ''}. Download them again, or move them away."
        )
    return found


def _some(names: Sequence[str]) -> str:
    return f"{some(names, _NAMED)} ({len(names)} in total)"


def _marks_text() -> str:
    return ", ".join("/".join(marks) for marks in MARKS)
