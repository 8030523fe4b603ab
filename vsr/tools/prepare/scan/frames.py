"""Measure every frame of a clip, in parts that are stored as soon as they are complete."""

import itertools
from collections import deque
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

import cv2
import numpy as np
from numpy.typing import NDArray

from vsr.data.files.roots import Clip
from vsr.data.files.storage import DiskStorage
from vsr.data.files.video_decoding import video_pictures
from vsr.media.images import Frame
from vsr.media.reader import DECODING, estimated_frames
from vsr.tools.prepare.scan.cuts import BLACK, CONTEXT, Thumbnail, find_cuts, find_dissolves, thumbnail
from vsr.utils.files import atomic_write, file_version
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark, short_digest

VERSION = 2  # version of the measurements; stored parts of other versions are not used
PART = 1000  # frames
STILL = 8  # a frame is frozen after this many repetitions; animation holds a drawing for up to four frames
SAME_PIXEL, SAME_MEAN = 6, 0.3  # a codec changes a repeated frame by up to these levels: per pixel, and on average
SAME_PREVIEW = 3  # the limit per pixel for the frame's preview
COMPARED = 360  # the check for repeated frames compares at least this many rows
PREVIEW = 128  # width of the pictures for the contact sheet
EVERY = 8  # the contact sheet stores a picture every this many frames
MEASURES = np.dtype([
    ("size", "i4", 2),  # height, width
    ("bars", "i4", (2, 2)),  # black pixels at the top and bottom, left and right
    ("black", "?"),
    ("flat", "?"),
    ("contrast", "f4"),  # standard deviation of the grey levels
    ("sharpness", "f4"),  # about 1 / width of the strongest edges, in pixels
    ("cut", "?"),  # the frame begins a shot
    ("dissolve", "?"),
    ("still", "?"),  # it equals the STILL frames before it
    ("sign", "u1", (4, 4)),  # a tiny copy, to find shots that occur twice
])  # fmt: skip
Frames = NDArray[Any]  # of MEASURES


@dataclass
class _Look:
    """The MEASURES that are computed from a single frame, and its thumbnail and preview."""

    size: tuple[int, int]
    bars: tuple[tuple[int, int], tuple[int, int]]
    black: bool
    flat: bool
    contrast: float
    sharpness: float
    thumbnail: Thumbnail
    preview: NDArray[Any]
    still: bool = False


class _Compared(NamedTuple):
    """Two small copies of a frame, which are compared to distinguish a frozen picture from a static shot."""

    preview: NDArray[Any]
    pixels: NDArray[Any]

    def repeats(self, other: "_Compared") -> bool:
        return (
            (self.preview.shape, self.pixels.shape) == (other.preview.shape, other.pixels.shape)
            and cv2.norm(self.preview, other.preview, cv2.NORM_INF) <= SAME_PREVIEW
            and cv2.norm(self.pixels, other.pixels, cv2.NORM_INF) <= SAME_PIXEL
            and cv2.norm(self.pixels, other.pixels, cv2.NORM_L1) <= SAME_MEAN * self.pixels.size
        )


class Measured(NamedTuple):
    """A clip and the folder with its measures.

    Args:
        deinterlace: See ``frames_of_video``.
    """

    clip: Clip
    folder: Path
    deinterlace: str | None

    @classmethod
    def below(cls, folder: Path, clip: Clip, deinterlace: str | None) -> "Measured":
        """Return the Measured of a clip. Its subfolder is named by a hash of all that affects the measurements."""
        versions = [(file, file_version(clip.folder / file)) for file in clip.files]
        content = content_mark(clip.folder) if clip.is_video else versions
        key = repr((VERSION, DECODING, PART, deinterlace, clip.name, content))
        return cls(clip, folder / short_digest(key.encode()), deinterlace)

    def parts(self) -> list[Path]:
        return list(itertools.takewhile(Path.exists, (self.folder / f"{n}.npz" for n in itertools.count())))

    def frames(self) -> Frames:
        """Return the MEASURES of all frames."""
        return np.concatenate([_read(part, "frames")[0] for part in self.parts()])

    def previews(self) -> Iterator[tuple[int, bytes]]:
        """Yield the positions of some frames, in order, each with a small JPEG file."""
        for part in self.parts():
            shown, ends, data = _read(part, "shown", "ends", "data")
            yield from zip(shown.tolist(), map(bytes, np.split(data, ends)), strict=False)

    def measure(self) -> str:
        """Measure and store the missing parts; return the clip's error, or ''. The last part has under PART frames."""
        parts = self.parts()
        if parts and len(_read(parts[-1], "frames")[0]) < PART:
            return ""
        done = len(parts) * PART
        before = min(done, CONTEXT)
        looks = _looks(self._pictures(done - before))
        held: list[_Look] = []  # a part, with its context before and after it
        try:
            total = len(self.clip.files) or estimated_frames(self.clip.folder)
            progress = Progress(self.clip.name, total or None, unit="frames", done=done - before)
            for number in itertools.count(len(parts)):
                for look in itertools.islice(looks, before + PART + CONTEXT - len(held)):
                    held.append(look)
                    progress.step()
                self._store(number, held, before)
                if len(held) < before + PART:
                    break
                held = held[before + PART - CONTEXT :]
                before = CONTEXT
        except ValueError as error:
            return str(error)
        return ""

    def _pictures(self, first: int) -> Iterator[Frame]:
        """Yield the frames from ``first`` on as data sets read them, but uint8 and BGR."""
        if self.clip.is_video:
            yield from video_pictures(self.clip.folder, first, None, False, self.deinterlace)
        for image in map_ahead(DiskStorage().read, map(self.clip.path, range(first, len(self.clip.files)))):
            levels = image if image.dtype == np.uint8 else cv2.convertScaleAbs(image, alpha=1 / 257)
            yield np.asarray(cv2.cvtColor(levels, cv2.COLOR_RGB2BGR), np.uint8)

    def _store(self, number: int, looks: Sequence[_Look], before: int) -> None:
        """Write a part. ``looks`` also holds context: ``before`` frames before the part, and some frames after it."""
        thumbnails = [look.thumbnail for look in looks]
        cuts = set(find_cuts(thumbnails))
        dissolves = find_dissolves(thumbnails)
        own = range(before, min(len(looks), before + PART))
        frames = np.zeros(len(own), MEASURES)
        for frame, at in zip(frames, own, strict=True):
            for name in ("size", "bars", "black", "flat", "contrast", "sharpness", "still"):
                frame[name] = getattr(looks[at], name)
            frame["cut"] = at in cuts
            frame["dissolve"] = dissolves[at]
            frame["sign"] = cv2.resize(thumbnails[at], (4, 4), interpolation=cv2.INTER_AREA)
        shown = [at for at in own if (at - before) % EVERY == 0 or at in cuts or at + 1 in cuts]
        files = [cv2.imencode(".jpg", looks[at].preview, [cv2.IMWRITE_JPEG_QUALITY, 80])[1].tobytes() for at in shown]
        self.folder.mkdir(parents=True, exist_ok=True)
        with atomic_write(self.folder / f"{number}.npz") as file:
            np.savez(
                file,
                frames=frames,
                shown=np.array(shown, int) + number * PART - before,
                ends=np.cumsum([len(jpeg) for jpeg in files], dtype=int),
                data=np.frombuffer(b"".join(files), np.uint8),
            )


def _read(part: Path, *names: str) -> list[NDArray[Any]]:
    with np.load(part) as arrays:
        return [arrays[name] for name in names]


def _looks(pictures: Iterable[Frame]) -> Iterator[_Look]:
    """Measure consecutive frames in threads, and mark those that repeat the STILL frames before them."""
    recent = deque[_Compared](maxlen=STILL)
    for look, pixels in map_ahead(lambda picture: (_look(picture), _some_pixels(picture)), pictures):
        frame = _Compared(look.preview, pixels)
        look.still = len(recent) == STILL and all(map(frame.repeats, recent))
        recent.append(frame)
        yield look


def _some_pixels(picture: Frame) -> NDArray[Any]:
    """Return a smaller grey copy. Pixels are skipped, not averaged, so that noise and small motion remain."""
    height, width = picture.shape[:2]
    step = max(1, height // COMPARED)
    smaller = cv2.resize(picture, (max(1, width // step), height // step), interpolation=cv2.INTER_NEAREST)
    return cv2.cvtColor(smaller, cv2.COLOR_BGR2GRAY)


def _look(picture: Frame) -> _Look:
    grey = cv2.cvtColor(picture, cv2.COLOR_BGR2GRAY)
    height, width = grey.shape
    step = max(1, min(height, width) // 128)  # every step-th row and column is measured, at its full resolution
    rows = np.ascontiguousarray(grey[::step])
    columns = cv2.transpose(np.ascontiguousarray(grey[:, ::step]))
    top, bottom = _bars(columns)
    left, right = _bars(rows)
    rows = rows[:, left : width - right or None]
    columns = columns[:, top : height - bottom or None]
    inner = grey[top : height - bottom : step, left : width - right : step]
    only_bars = inner.size == 0
    counted = grey if only_bars else inner
    share_of_level = np.bincount(counted.ravel(), minlength=256) / counted.size
    preview_step = max(1, step // 2)
    preview_size = (PREVIEW, max(1, round(PREVIEW * height / width)))
    preview = cv2.resize(picture[::preview_step, ::preview_step], preview_size, interpolation=cv2.INTER_AREA)
    return _Look(
        size=(height, width),
        bars=((top, bottom), (left, right)),
        black=only_bars or bool(np.count_nonzero(rows > BLACK) < 0.02 * rows.size),
        flat=bool(np.convolve(share_of_level, np.ones(9)).max() > 0.98),  # nearly all pixels within 9 levels
        contrast=float(rows.std()) if rows.size else 0.0,
        sharpness=min(_sharpness(rows), _sharpness(columns)),
        thumbnail=thumbnail(preview),
        preview=preview,
    )


def _bars(lines: NDArray[Any]) -> tuple[int, int]:
    """Return the width of the black bars at both ends of grey lines (n, length); logos and subtitles do not count."""
    level = min(float(np.median(lines[:, end])) for end in (0, -1))
    if level > BLACK:
        return 0, 0
    lit = np.flatnonzero(np.count_nonzero(lines > level + 8, axis=0) > len(lines) / 5)
    return (int(lit[0]), lines.shape[1] - 1 - int(lit[-1])) if len(lit) else (lines.shape[1] // 2,) * 2


def _sharpness(lines: NDArray[Any]) -> float:
    """Return the ratio of the largest change over 1 pixel to that over 16 pixels, for grey lines (n, length)."""
    if lines.shape[1] <= 16:
        return 1.0
    near, far = (cv2.absdiff(lines[:, gap:], lines[:, :-gap]).max(1).sum() for gap in (1, 16))
    return float(near / max(1, far))
