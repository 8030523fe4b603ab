"""The page of ``vsr restore --compare``: restored photos or frames under a slider, against bicubic enlargement."""

from collections.abc import Iterable, Iterator, Sequence
from pathlib import Path
from typing import Protocol

import cv2
import numpy as np

from vsr.engine.reports.report_page import END_OF_PAGE, HINT, Layer, figure, start_page
from vsr.engine.reports.side_by_side import enlarge
from vsr.media.images import Frame
from vsr.media.photo_files import Photo, Pixels, over_white, read_photo, to_8_bits
from vsr.utils.files import atomic_write

MOST = 8  # pictures on a page
LARGEST = (2000, 1500)  # pixels, width and height; larger pictures are cropped


class Frames(Protocol):
    """A video or a folder of frames."""

    frames: int

    def read(self, first: int, stop: int) -> Iterator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``."""


def compare_photos(page: str | Path, photos: Sequence[tuple[Path, Path]]) -> None:
    """Write a page with up to 8 of the photos, evenly spread.

    Args:
        page: The HTML file, self-contained.
        photos: Files of a photo and of the restored one.
    """
    _write(Path(page), page_of_photos(photos))


def page_of_photos(photos: Sequence[tuple[Path, Path]]) -> bytes:
    """Return the page of ``compare_photos``."""
    chosen = [photos[number] for number in spread(len(photos))]
    figures = (_figure(before.name, read_photo(before), read_photo(after)) for before, after in chosen)
    return _page(figures, len(photos), "photos")


def compare_clips(page: str | Path, name: str, before: Frames, after: Frames) -> None:
    """Write a page with 8 frames of a clip, including the first, a middle and the last one.

    Args:
        page: The HTML file, self-contained.
        name: Of the clip.
        before, after: The clip and the restored one.
    """
    _write(Path(page), page_of_clips(name, before, after))


def page_of_clips(name: str, before: Frames, after: Frames) -> bytes:
    """Return the page of ``compare_clips``."""
    frames = (
        _figure(
            f"{name}, frame {number + 1}", *(Photo(next(clip.read(number, number + 1))) for clip in (before, after))
        )
        for number in spread(min(before.frames, after.frames))
    )
    return _page(frames, before.frames, "frames")


def spread(count: int, most: int = MOST) -> list[int]:
    """Return up to ``most`` numbers below ``count``, evenly spread from the first to the last."""
    return sorted({round(number) for number in np.linspace(0, count - 1, min(count, most))})


def _page(figures: Iterable[str], count: int, kind: str) -> bytes:
    shown = f"{MOST} of {count} {kind}. " if count > MOST else ""
    hint = f'<p class="faint">{shown}Left of the slider: the input, enlarged bicubically.</p>\n{HINT}'
    text = "".join([start_page("Restored and bicubic"), hint, *figures, END_OF_PAGE])
    return text.encode(errors="replace")  # the name of a file may be in another encoding


def _write(page: Path, data: bytes) -> None:
    with atomic_write(page) as file:
        file.write(data)


def _figure(name: str, before: Photo, after: Photo) -> str:
    small, large = _colours(before), _colours(after)
    text = " \N{RIGHTWARDS ARROW} ".join(f"{pixels.shape[1]}x{pixels.shape[0]}" for pixels in (small, large))
    part = detailed_part(small, large.shape[0] / small.shape[0])
    if part != (slice(0, small.shape[0]), slice(0, small.shape[1])):
        text += ", the part with the finest detail"
        scales = [large.shape[axis] / small.shape[axis] for axis in range(2)]
        large = large[tuple(slice(round(s.start * k), round(s.stop * k)) for s, k in zip(part, scales, strict=True))]
        small = small[part]
    return figure(
        "", name, text,
        [Layer("restored", "restored", large, after.icc_profile),
         Layer("input", "bicubic", enlarge(small, *large.shape[:2]), before.icc_profile)],
    )  # fmt: skip


def _colours(photo: Photo) -> Frame:
    """Return a photo as uint8 (h, w, 3), on a white background."""
    pixels = to_8_bits(over_white(photo.pixels) if photo.has_alpha else photo.pixels)
    return pixels if pixels.shape[2] == 3 else pixels.repeat(3, 2)


def detailed_part(image: Frame, scale: float) -> tuple[slice, slice]:
    """Return the rows and columns with the most detail that fit on the page when enlarged; all if they fit."""
    height, width = image.shape[:2]
    columns, rows = (
        min(side, max(1, round(most / scale))) for side, most in zip((width, height), LARGEST, strict=True)
    )
    if (rows, columns) == (height, width):
        return slice(0, height), slice(0, width)
    detail = np.abs(cv2.Laplacian(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), cv2.CV_32F))
    total = cv2.integral(detail)
    sums = total[rows:, columns:] - total[:-rows, columns:] - total[rows:, :-columns] + total[:-rows, :-columns]
    top, left = (int(place) for place in np.unravel_index(sums.argmax(), sums.shape))
    return slice(top, top + rows), slice(left, left + columns)
