"""The pages of ``vsr restore --compare`` and ``--preview``: results under a slider, against plain enlargement."""

import os
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from html import escape
from pathlib import Path
from typing import NamedTuple, Protocol
from urllib.parse import quote

import cv2
import numpy as np

from vsr.media.images import Frame, to_8_bits
from vsr.media.photo_files import Photo, Pixels, over_white, read_photo
from vsr.reports.pages.report_page import END_OF_PAGE, start_page
from vsr.reports.pages.side_by_side import PLAIN, enlarge
from vsr.reports.pages.slider import HINT, Layer, figure

MOST = 8  # pictures on a page
LARGEST = (2000, 1500)  # pixels, width and height; larger pictures are cropped


class Frames(Protocol):
    """A video or a folder of frames."""

    frames: int

    def read(self, first: int, stop: int) -> Iterator[Pixels]:
        """Yield the frames from number ``first`` up to ``stop``."""


def _read_both(before: Path, after: Path) -> tuple[Photo, Photo]:
    return read_photo(before), read_photo(after, limit=False)


def page_of_photos(
    photos: Sequence[tuple[Path, Path]], read: Callable[[Path, Path], tuple[Photo, Photo]] = _read_both
) -> bytes:
    """Return a self-contained page with up to 8 of the photos, evenly spread.

    Args:
        photos: The files of each photo and of its result.
        read: Returns the pictures in two such files.
    """
    chosen = [photos[number] for number in spread(len(photos))]
    figures = (_figure(before.name, *read(before, after)) for before, after in chosen)
    return _page(figures, len(photos), "photos")


def page_of_clips(name: str, before: Frames, after: Frames) -> bytes:
    """Return a self-contained page with 8 frames of a clip, including the first, a middle and the last one."""
    frames = (
        _figure(
            f"{name}, frame {number + 1}", *(Photo(next(clip.read(number, number + 1))) for clip in (before, after))
        )
        for number in spread(min(before.frames, after.frames))
    )
    return _page(frames, before.frames, "frames")


class Shot(NamedTuple):
    """A frame or photo of a preview: its name, a text, and its pictures by their labels, with that of ``PLAIN``."""

    name: str
    text: str
    panels: Mapping[str, Frame]


def page_of_preview(
    name: str, shots: Sequence[Shot], video: str = "", times: Mapping[str, tuple[str, str]] | None = None
) -> bytes:
    """Return a page with each result of each shot against Lanczos.

    Args:
        video: The name of a video beside the page.
        times: The time for one frame and for the whole video, by label.
    """
    style = "video { display: block; max-width: 100%; margin: 0 0 1rem; }"
    parts = [start_page(f"Preview of {name}", style=style, media="'self' file:" if video else "")]
    if video:
        parts.append(f'<video src="{quote(os.fsencode(video))}" controls loop muted autoplay playsinline></video>\n')
    if times:
        rows = "".join(f"<tr><td>{escape(label)}<td>{one}<td>{whole}\n" for label, (one, whole) in times.items())
        head = "<thead><tr><th>weights<th>one frame<th>whole video</thead>"
        parts.append(f'<div class="wide"><table>{head}\n{rows}</table></div>\n')
    parts += [f'<p class="faint">Left of each slider: the input, enlarged with {PLAIN}.</p>\n', HINT]
    for shot in shots:
        parts.append(f"<h2>{escape(shot.name)}</h2>\n")
        plain = Layer("input", PLAIN, shot.panels[PLAIN])
        restored = {label: picture for label, picture in shot.panels.items() if label != PLAIN}
        parts += [
            figure("", label, shot.text, [Layer("restored", label, restored[label]), plain]) for label in restored
        ]
    return "".join([*parts, END_OF_PAGE]).encode(errors="replace")


def spread(count: int, most: int = MOST) -> list[int]:
    """Return up to ``most`` numbers below ``count``, evenly spread from the first to the last."""
    return sorted({round(number) for number in np.linspace(0, count - 1, min(count, most))})


def _page(figures: Iterable[str], count: int, kind: str) -> bytes:
    shown = f"{MOST} of {count} {kind}. " if count > MOST else ""
    hint = f'<p class="faint">{shown}Left of the slider: the input, enlarged bicubically.</p>\n{HINT}'
    text = "".join([start_page("Restored and bicubic"), hint, *figures, END_OF_PAGE])
    return text.encode(errors="replace")  # the name of a file may be in another encoding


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


def detailed_part(image: Frame, scale: float, largest: tuple[int, int] = LARGEST) -> tuple[slice, slice]:
    """Return the rows and columns with the most detail that fit into a width and height when enlarged."""
    height, width = image.shape[:2]
    columns, rows = (
        min(side, max(1, round(most / scale))) for side, most in zip((width, height), largest, strict=True)
    )
    if (rows, columns) == (height, width):
        return slice(0, height), slice(0, width)
    detail = np.abs(cv2.Laplacian(cv2.cvtColor(image, cv2.COLOR_RGB2GRAY), cv2.CV_32F))
    total = cv2.integral(detail)
    sums = total[rows:, columns:] - total[:-rows, columns:] - total[rows:, :-columns] + total[:-rows, :-columns]
    top, left = (int(place) for place in np.unravel_index(sums.argmax(), sums.shape))
    return slice(top, top + rows), slice(left, left + columns)
