"""Build the index of a data set of stereo pairs: find the views below GT and LQ, and match their pairs by name.

If one picture holds both views, each has a path like a file in a folder: '0001.png/left'.
"""

from collections.abc import Mapping
from dataclasses import replace
from typing import Literal, TypeAlias, get_args

from vsr.data.augment import Region
from vsr.data.files.index import Index, Pictures, Side
from vsr.data.files.listing import even_if_own, without_garbage_collection
from vsr.data.files.name_lists import read_image_list
from vsr.data.files.names import log_left_out, pick, same_names, unpaired
from vsr.data.files.pairs import PairReader
from vsr.data.files.picture_files import Source, file_and_side
from vsr.data.files.problems import reported
from vsr.data.files.roots import absolute, existing
from vsr.data.files.stereo_layouts import Views, find_views
from vsr.data.files.storage import RootStorage, Storage
from vsr.media.images import Frame
from vsr.utils.text import require_known

GT, LQ = "dataroot_gt", "dataroot_lq"
VIEWS = {GT: ("hr0", "hr1"), LQ: ("lr0", "lr1")}  # left, right


# side_by_side and top_bottom begin with the left view; cross_eyed is side by side, and begins with the right one.
FramePacking: TypeAlias = Literal["side_by_side", "top_bottom", "cross_eyed"]


@without_garbage_collection()
def index_of_views(
    gt: str | None, lq: str | None, reader: PairReader, meta_info_file: str | None, *, is_degraded: bool
) -> Index:
    """Return the stereo pairs below the roots; for the arguments see ``PairedStereoImageDataset``."""
    roots = {argument: root for argument, root in ((GT, gt), (LQ, lq)) if root is not None}

    def find() -> tuple[dict[str, Views], list[str]]:
        found = _views(roots, reader.storage, is_degraded=is_degraded)
        return found, _chosen_keys(found, roots, meta_info_file) if found else []

    found, keys = even_if_own(find, by_name=meta_info_file is not None)
    sides = {name: Side.below(absolute(roots[name]), replace(views, keys=keys)) for name, views in found.items()}
    return Index(reader, pictures=[Pictures("", keys, sides.get(GT), sides.get(LQ))], views=2)


def _views(roots: Mapping[str, str], storage: Storage, *, is_degraded: bool) -> dict[str, Views]:
    """Find the views below each root. ``roots`` and the result have the keys dataroot_gt and dataroot_lq."""
    packed = isinstance(storage, PackedViews)
    found: dict[str, Views] = {}
    images: dict[object, list[str]] = {}  # by folder, to list it once: patches have the same root for GT and LQ
    for argument, root in roots.items():
        with reported():
            folder = existing(root, argument)
            if folder not in images:
                images[folder] = storage.images(root, argument)
            official = VIEWS[GT if is_degraded else argument]  # at scale 1 GT stands in for LQ
            views = find_views(images[folder], official, argument, root, packed=packed)
            found[argument] = views.spelled_as(found[GT].keys if GT in found else [])
    examples = [views.of(views.keys[0]) for views in found.values() if views.keys]
    if packed and examples and all(file_and_side(left)[1] is None for left, _ in examples):
        raise ValueError(
            f"frame_packing: expected pictures that hold both views, got a file for each view, such as "
            f"{' and '.join(examples[0])}. Remove it."
        )
    return found


def _chosen_keys(found: Mapping[str, Views], roots: Mapping[str, str], meta_info_file: str | None) -> list[str]:
    """Return the names of the pairs to use, which GT and LQ must both have."""
    keys = found[GT if GT in found else LQ].keys
    if meta_info_file is not None:
        known = dict.fromkeys(keys)
        keys = pick(read_image_list(meta_info_file, known), known, f"meta_info_file {meta_info_file}")
        log_left_out(f"meta_info_file {meta_info_file}", known, keys, "pairs")
    if len(found) == 1:
        return keys
    lq_keys = found[LQ].keys
    if meta_info_file is not None:  # then LQ may have more pairs
        chosen = set(keys)
        lq_keys = [key for key in lq_keys if key in chosen]
    gt_paths = ((key, absolute(roots[GT]) / found[GT].of(key)[0]) for key in keys)
    lq_paths = ((key, absolute(roots[LQ]) / found[LQ].of(key)[0]) for key in lq_keys)
    hint = "Complete the folders, or select by meta_info_file."
    if same_names(keys, lq_keys, "pairs", hint, unpaired(gt_paths, lq_paths, "pair")):
        return keys
    return sorted(set(keys) & set(lq_keys))


def view_region(packing: FramePacking, size: tuple[int, int], side: int, file: str) -> Region:
    """Return where a picture of (height, width) has its left (0) or right (1) view."""
    height, width = size
    is_stacked = packing == "top_bottom"
    if (height if is_stacked else width) % 2:
        raise ValueError(
            f"{file}: expected an even {'height' if is_stacked else 'width'} for two views of one size "
            f"({packing}), got {height}x{width}. Remove the line between the views, or a border."
        )
    if is_stacked:
        return Region(side * height // 2, 0, height // 2, width)
    half = 1 - side if packing == "cross_eyed" else side
    return Region(0, half * width // 2, height, width // 2)


class PackedViews(RootStorage):
    """Reads the two views of pictures that hold both, and other images as usual. Wrap ``storage`` before any use."""

    def __init__(self, storage: RootStorage, packing: FramePacking) -> None:
        require_known("frame_packing", get_args(FramePacking), packing)
        super().__init__(expects_lmdb=storage.expects_lmdb)
        self.keeps_bands, self.disk = storage.keeps_bands, storage.disk
        self._packing = packing
        self._last: tuple[str, Frame] | None = None  # the other view is read next

    def has_fast_crops(self, path: str) -> bool:
        return super().has_fast_crops(file_and_side(path)[0])

    def is_array(self, path: str) -> bool:
        return super().is_array(file_and_side(path)[0])

    def source(self, path: str) -> Source:
        return super().source(file_and_side(path)[0])

    def size(self, path: str) -> tuple[int, int]:
        file, side = file_and_side(path)
        size = super().size(file)
        return size if side is None else view_region(self._packing, size, side, file)[2:]

    def read(self, path: str, region: Region | None = None) -> Frame:
        file, side = file_and_side(path)
        if side is None:
            return super().read(path, region)
        if region is None:
            both = self._whole(file)
            top, left, height, width = view_region(self._packing, both.shape[:2], side, file)
            return both[top : top + height, left : left + width]
        view = view_region(self._packing, super().size(file), side, file)
        return super().read(file, region._replace(top=view.top + region.top, left=view.left + region.left))

    def _whole(self, file: str) -> Frame:
        last = self._last  # another thread may replace it
        if last is None or last[0] != file:
            last = self._last = file, super().read(file)
        return last[1]
