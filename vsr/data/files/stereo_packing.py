"""Read the two views of a stereo pair from one picture. Each has a path like a file in a folder: '0001.png/left'."""

from typing import Literal, TypeAlias, get_args

from vsr.data.augment import Region
from vsr.data.files.images import RootStorage
from vsr.data.files.picture_files import Source, file_and_side
from vsr.media.images import Frame
from vsr.utils.text import require_known

# side_by_side and top_bottom begin with the left view; cross_eyed is side by side, and begins with the right one.
FramePacking: TypeAlias = Literal["side_by_side", "top_bottom", "cross_eyed"]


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
    """Adds packed views to a storage that has opened no root yet; its own images are read as before."""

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
