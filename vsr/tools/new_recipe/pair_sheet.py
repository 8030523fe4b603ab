"""Draw a few pairs of GT and LQ of a new option file, or a few of its noisy frames, with their paths."""

import os
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import yaml

from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.roots import Clip, absolute
from vsr.data.inspect.pairing.bad_truth import reduced
from vsr.data.inspect.pairing.roles import TEST, TRAIN, VAL
from vsr.media.arrays import ArrayRules, to_unit_range
from vsr.media.images import Frame
from vsr.tools.new_recipe.items import Item, Material
from vsr.tools.prepare.contact_sheet import title_bar
from vsr.utils.frame_indices import spread
from vsr.utils.levels import three_bands

ROWS = {TRAIN: 4, VAL: 1, TEST: 1}
HEIGHT, WIDTH = 180, 320  # of a whole picture on the sheet; its middle follows as a square
HALF = WIDTH + HEIGHT + 30  # with a gap
ZOOM = 2  # of that middle, in pixels of GT
DEGRADED = 720  # side of the part of a large picture from which LQ is made
CHARACTERS = 60  # of a path that fit above a picture


class _Shown(NamedTuple):
    path: str
    picture: Frame


def sheet_file(option_file: Path, data: Path, content: str = "pairs") -> Path:
    """Return where the sheet belongs. Within the data it is hidden, or it would become one of them."""
    is_in_data = absolute(option_file).is_relative_to(absolute(data))
    return option_file.with_name(f"{'.' * is_in_data}{option_file.stem}_{content}.png")


def pair_sheet(sets: Mapping[str, Material], stages: Sequence[str], scale: int) -> bytes:
    """Return a PNG with GT on the left and LQ on the right.

    Args:
        sets: The data sets by the keys of ROWS.
        stages: The degradations for sets without LQ files, as lines of YAML.
    """

    def halves(title: str, material: Material, item: Item) -> tuple[Frame, Frame]:
        gt, lq = _pair(material, item)
        if lq is None:
            gt, lq = _degraded(gt, stages, scale, material.arguments.get("gt_downscale", 1))
        return _half(f"{title} GT", gt, HEIGHT // ZOOM), _half("LQ", lq, HEIGHT // ZOOM // scale)

    return _sheet(sets, halves)


def neighbour_sheet(sets: Mapping[str, Material], rules: ArrayRules) -> bytes:
    """Return a PNG with a noisy frame on the left and the next one on the right, whose noise should differ."""

    def halves(title: str, material: Material, item: Item) -> tuple[Frame, Frame]:
        clip, shot = item.footage
        first, last = material.arguments.get("frames", (0, -1))
        used = range(item.frames)[first : last + 1 or None]
        middle = used[len(used) // 2]
        pictures = material.stored_frames(item, slice(middle, middle + 2))
        frame, following = (
            _Shown(_name(clip, at), three_bands(to_unit_range(picture, clip.folder, rules)))
            for at, picture in zip(shot.frames[middle:], pictures, strict=False)
        )
        return _half(title, frame, HEIGHT // ZOOM), _half("next", following, HEIGHT // ZOOM)

    return _sheet(sets, halves)


def _sheet(sets: Mapping[str, Material], halves: Callable[[str, Material, Item], tuple[Frame, Frame]]) -> bytes:
    rows = []
    for title, material in sets.items():
        for item in spread(material.items, ROWS[title]):
            try:
                rows.append(np.concatenate(halves(title, material, item), 1))
            except ValueError as error:  # a damaged file, which `vsr data check` reports, too
                rows.append(title_bar(f"{title}: {error}", 2 * HALF))
    return cv2.imencode(".png", np.concatenate(rows)[..., ::-1])[1].tobytes()


def _pair(material: Material, item: Item) -> tuple[_Shown, _Shown | None]:
    """Return the GT of an item, and its LQ if that has a file; of a clip the middle frame."""
    arguments = material.arguments

    def photo(root: str, name: str) -> _Shown:
        return _Shown(os.path.join(root, name), material.storage.read(str(absolute(root) / name)))

    if item.clip is None or item.shot is None:
        lq = photo(arguments["dataroot_lq"], item.partners[0]) if item.partners else None
        return photo(arguments["dataroot_gt"], item.name), lq
    middle = item.shot.frames[len(item.shot.frames) // 2]
    return _frame(material, item.clip, middle), _frame(material, item.lq_clip, middle) if item.lq_clip else None


def _frame(material: Material, clip: Clip, position: int) -> _Shown:
    return _Shown(_name(clip, position), material.picture(clip, position))


def _name(clip: Clip, position: int) -> str:
    return f"{clip.folder}, frame {position}" if clip.is_video or clip.numbered else clip.path(position)


def _degraded(gt: _Shown, stages: Sequence[str], scale: int, gt_downscale: int) -> tuple[_Shown, _Shown]:
    """Return GT as the data set reduces it, and an LQ that the degradations make from it."""
    picture = reduced(gt.picture, gt_downscale)
    height, width = (min(side, DEGRADED) // scale for side in picture.shape[:2])
    picture = _middle(picture, height * scale, width * scale)
    planes = np.ascontiguousarray(picture.transpose(2, 0, 1))
    degradations = Degradations([yaml.safe_load(stage) for stage in stages], scale=scale)
    name = os.path.basename(gt.path)
    [made] = degradations.degrade_whole(lambda *_: planes, [[name]], (height, width), name, [name])
    return _Shown(gt.path, picture), _Shown("made from GT", made.lq.transpose(1, 2, 0))


def _middle(picture: Frame, height: int, width: int) -> Frame:
    top = max(0, (picture.shape[0] - height) // 2)
    left = max(0, (picture.shape[1] - width) // 2)
    return picture[top : top + height, left : left + width]


def _half(label: str, shown: _Shown, detail: int) -> Frame:
    """Return a picture and its middle of ``detail`` pixels, below the end of its path."""
    picture = (shown.picture >> 8).astype(np.uint8) if shown.picture.dtype == np.uint16 else shown.picture
    factor = min(HEIGHT / picture.shape[0], WIDTH / picture.shape[1])
    height, width = (max(1, int(side * factor)) for side in picture.shape[:2])
    canvas = np.full((HEIGHT, HALF, 3), 32, np.uint8)
    canvas[:height, :width] = cv2.resize(picture, (width, height), interpolation=cv2.INTER_AREA)
    side = min(detail, *picture.shape[:2])
    canvas[:, WIDTH : WIDTH + HEIGHT] = cv2.resize(
        _middle(picture, side, side), (HEIGHT, HEIGHT), interpolation=cv2.INTER_NEAREST
    )
    path = shown.path.removeprefix(os.getcwd() + os.sep)
    room = CHARACTERS - len(label)
    path = path if len(path) <= room else f"...{path[3 - room :]}"
    return np.concatenate((title_bar(f"{label}: {path}", canvas.shape[1]), canvas))
