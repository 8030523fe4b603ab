"""Show results beside their bicubic or Lanczos upscaled input, for ``vsr restore --compare`` and ``--preview``.

A comparison is a web page with sliders. A video also gets a second video that shows input and result side by side.
"""

import contextlib
import dataclasses
import itertools
import logging
import math
import os
from collections.abc import Callable, Container, Iterable, Iterator, Mapping, Sequence
from fractions import Fraction
from pathlib import Path
from typing import NamedTuple
from urllib.parse import quote

import cv2
import numpy as np
import torch
from PIL import Image
from torch.nn import functional as F

from vsr.jobs.chain import Frames
from vsr.jobs.job_hash import JobHash
from vsr.jobs.names import lengthened
from vsr.jobs.output_folder import ResultFolder, short_hash
from vsr.media.encoding.pipes import write_stream
from vsr.media.images import Frame, to_8_bits
from vsr.media.photo_files import Photo, Pixels, over_white
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.reports.pages.rendering import Figure, Layer, render
from vsr.utils.files import way_to
from vsr.utils.frame_indices import spread

log = logging.getLogger(__name__)

MOST = 8  # pictures on a page
LARGEST = (2000, 1500)  # pixels, width and height; larger pictures are cropped

WIDEST = 3840  # pixels; maximum width of a comparison, for players
LINE = 2  # pixels; width of the line between the halves
HIGHEST = 2160  # pixels; maximum height of a preview
PLAIN = "Lanczos"  # the label of the enlarged input in a preview
NAMES = ("bicubic", "restored")


class ComparisonFiles:
    """The files NAME.html and NAME.mp4. If files of another job or program have these names, a number is added.

    Args:
        beside: The file or folder after which they are named.
        ending: Appended to its name.
        jobs: The jobs whose results they show.
        source: The clip, or the folder of the photos. Only its path is hashed, so a preview need not read a whole film.
        inputs, overwrite: See ``ResultFolder``.
    """

    def __init__(
        self,
        beside: Path,
        ending: str,
        jobs: Iterable[JobHash],
        source: Path,
        *,
        inputs: Container[object],
        overwrite: bool,
    ) -> None:
        first = lengthened(beside, f"{ending}.html")
        shown = short_hash(([job.value for job in jobs], way_to(source, first.parent)))
        self._results = ResultFolder(first.parent, JobHash(f"{ending} {shown}"), overwrite=overwrite, inputs=inputs)
        self._results.create()
        for number in itertools.chain([""], (f"_{number}" for number in itertools.count(2))):
            self.page = lengthened(beside, f"{ending}{number}.html")
            self.video = self.page.with_suffix(".mp4")
            with contextlib.suppress(ValueError):
                self._results.check([self.page.name, self.video.name], ())
                break
        if self.page != first:
            log.info("%s: kept, because another job or program wrote it or its video", first)

    def write_page(self, data: bytes) -> Path:
        self._results.write(self.page.name, data)
        return self.page

    def write_video(self, source: VideoSource, frames: Iterator[Picture], pixel_aspect: Fraction | None) -> Path:
        """Write a frame for each frame of the source, with its sound; see ``plan_output``."""
        first = next(frames)
        write_stream(
            _without_tags(source),
            itertools.chain([first], frames),
            self.video,
            size=(first.shape[1], first.shape[0]),
            pixel_aspect=pixel_aspect,
            record=lambda _: self._results.record(self.video.name, ()),
        )
        return self.video


def _without_tags(source: VideoSource) -> VideoSource:
    """Return the source with only its frames and sound, so that a shared video does not reveal a location.

    Cameras store the location in many ways: in tags of the file and of its tracks, in subtitles, and in a cover.
    """
    sound = [
        dataclasses.replace(track, metadata={key: text for key, text in track.metadata.items() if key == "language"})
        for track in source.tracks
        if track.kind == "audio"
    ]
    return source.but(tracks=tuple(sound), chapters=[], metadata={}, track_metadata={})


def page_of_photos(photos: Sequence[tuple[Path, Path]], read: Callable[[Path, Path], tuple[Photo, Photo]]) -> bytes:
    """Return a self-contained page with up to 8 of the photos, evenly spread.

    Args:
        photos: The files of each photo and of its result.
        read: Returns the pictures in two such files.
    """
    chosen = spread(photos, MOST)
    figures = (_figure(before.name, *read(before, after)) for before, after in chosen)
    return render("restored.html", figures=figures, count=len(photos), most=MOST, kind="photos")


def page_of_clips(name: str, before: Frames, after: Frames) -> bytes:
    """Return a self-contained page with 8 frames of a clip, including the first, a middle and the last one."""
    frames = (
        _figure(
            f"{name}, frame {number + 1}", *(Photo(next(clip.read(number, number + 1))) for clip in (before, after))
        )
        for number in spread(range(min(before.frames, after.frames)), MOST)
    )
    return render("restored.html", figures=frames, count=before.frames, most=MOST, kind="frames")


class Shot(NamedTuple):
    """A frame or photo of a preview. ``panels`` maps each label, including ``PLAIN``, to its picture."""

    name: str
    text: str
    panels: Mapping[str, Frame]

    def figures(self) -> Iterator[Figure]:
        """Yield a figure for each result, with a slider that compares it with the Lanczos upscaling."""
        plain = Layer("input", PLAIN, self.panels[PLAIN])
        for label, picture in self.panels.items():
            if label != PLAIN:
                yield Figure(label, self.text, [Layer("restored", label, picture), plain])


def page_of_preview(
    name: str, shots: Sequence[Shot], video: str = "", times: Mapping[str, tuple[str, str]] | None = None
) -> bytes:
    """Return a page with each result of each shot against Lanczos.

    Args:
        video: The name of a video beside the page.
        times: The time for one frame and for the whole video, by label.
    """
    return render("preview.html", name=name, shots=shots, video=quote(os.fsencode(video)), times=times, plain=PLAIN)


def _figure(name: str, before: Photo, after: Photo) -> Figure:
    small, large = _colours(before), _colours(after)
    text = " \N{RIGHTWARDS ARROW} ".join(f"{pixels.shape[1]}x{pixels.shape[0]}" for pixels in (small, large))
    part = detailed_part(small, large.shape[0] / small.shape[0])
    if part != (slice(0, small.shape[0]), slice(0, small.shape[1])):
        text += ", the part with the finest detail"
        scales = [large.shape[axis] / small.shape[axis] for axis in range(2)]
        large = large[tuple(slice(round(s.start * k), round(s.stop * k)) for s, k in zip(part, scales, strict=True))]
        small = small[part]
    restored = Layer("restored", "restored", large, after.icc_profile)
    bicubic = Layer("input", "bicubic", enlarge(small, *large.shape[:2]), before.icc_profile)
    return Figure(name, text, [restored, bicubic])


def _colours(photo: Photo) -> Frame:
    """Return a photo as uint8 (h, w, 3), on a white background."""
    pixels = to_8_bits(over_white(photo.pixels) if photo.has_alpha else photo.pixels)
    return pixels if pixels.shape[2] == 3 else pixels.repeat(3, 2)


def detailed_part(image: Frame, scale: float, largest: tuple[int, int] = LARGEST) -> tuple[slice, slice]:
    """Return the rows and columns of the most detailed crop that fits ``largest`` (width, height) at ``scale``."""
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


def enlarge(picture: Pixels, height: int, width: int) -> Frame:
    """Resize a picture (h, w, c), uint8 or uint16, to uint8 of another size with the bicubic kernel."""
    planes = torch.tensor(to_8_bits(picture)).permute(2, 0, 1)[None]
    return F.interpolate(planes, (height, width), mode="bicubic", antialias=True)[0].permute(1, 2, 0).numpy()


def side_by_side(before: Pixels, after: Pixels) -> Frame:
    """Return one frame with the enlarged input on the left and the restored frame on the right.

    If this would be wider than 3840 pixels, both halves show the same centre part of the frame.

    Args:
        before: (h, w, 3) in RGB, uint8 or uint16.
        after: The same format, in any size.
    """
    height, width = after.shape[:2]
    shown = min(width, (WIDEST - LINE) // 2)
    part = slice((width - shown) // 2, (width - shown) // 2 + shown)
    result = np.full((height, 2 * shown + LINE, 3), 255, np.uint8)
    for left, picture, name in zip(
        (0, shown + LINE), (enlarge(before, height, width), to_8_bits(after)), NAMES, strict=True
    ):
        result[:, left : left + shown] = picture[:, part]
        _label(result, name, left)
    return result


def lanczos(picture: Pixels, height: int, width: int) -> Frame:
    """Resize a picture (h, w, 3), uint8 or uint16, to uint8 of another size with the Lanczos kernel."""
    return np.asarray(Image.fromarray(to_8_bits(picture)).resize((width, height), Image.Resampling.LANCZOS))


def largest_panel(count: int) -> tuple[int, int]:
    """Return the largest (height, width) at which ``grid`` fits ``count`` pictures into 3840x2160."""
    rows, columns = _layout(count)
    return (HIGHEST + LINE) // rows - LINE, (WIDEST + LINE) // columns - LINE


def grid(panels: Mapping[str, Frame]) -> Frame:
    """Arrange labelled pictures of one size in a grid, and pad it to an even height and width."""
    (rows, columns), (height, width) = _layout(len(panels)), next(iter(panels.values())).shape[:2]
    sides = rows * (height + LINE) - LINE, columns * (width + LINE) - LINE
    result = np.zeros((*(side + side % 2 for side in sides), 3), np.uint8)
    for number, (name, picture) in enumerate(panels.items()):
        top, left = number // columns * (height + LINE), number % columns * (width + LINE)
        labelled = picture.copy()
        _label(labelled, name.encode("ascii", "replace").decode(), 0)  # OpenCV's font has no other characters
        result[top : top + height, left : left + width] = labelled
    return result


def _layout(count: int) -> tuple[int, int]:
    columns = math.ceil(math.sqrt(count))
    return math.ceil(count / columns), columns


def _label(frame: Frame, text: str, left: int) -> None:
    """Write a label into the lower left corner of a half, white with a black outline."""
    size = frame.shape[0] / 720
    x, y = left + round(16 * size), frame.shape[0] - round(20 * size)
    line = max(1, round(2 * size))
    outline = [(dx, dy, 0) for dx in (-line, 0, line) for dy in (-line, 0, line)]  # thicker text is wider in OpenCV 5
    for dx, dy, level in (*outline, (0, 0, 255)):
        cv2.putText(frame, text, (x + dx, y + dy), cv2.FONT_HERSHEY_SIMPLEX, size, (level,) * 3, line, cv2.LINE_AA)
