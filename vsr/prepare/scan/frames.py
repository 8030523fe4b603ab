"""Measure every frame of a clip, in parts that are stored as soon as they are complete."""

import hashlib
import itertools
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import cv2
import numpy as np
from numpy.typing import NDArray

from vsr.data.files.images import Clip, DiskStorage
from vsr.data.files.video_cache import video_pictures
from vsr.media.images import Frame
from vsr.media.reader import DECODING, estimated_frames
from vsr.prepare.scan.cuts import BLACK, CONTEXT, Thumbnail, find_cuts, find_dissolves, thumbnail
from vsr.utils.files import atomic_write, file_version
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark

VERSION = 1  # of the measures; parts of other versions are not used
PART = 1000  # frames
STILL = 8  # repetitions of a frame from which they count; animation holds its drawings for up to four frames
PREVIEW, EVERY = 128, 8  # width of the pictures for the contact sheet, and their distance in frames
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


class _Look(NamedTuple):
    """The first entries of MEASURES for a frame, and its small copies."""

    measures: tuple[Any, ...]
    thumbnail: Thumbnail
    preview: NDArray[Any]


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
        """Choose a subfolder by everything that affects the measures."""
        files = [(file, file_version(clip.folder / file)) for file in clip.files] or content_mark(clip.folder)
        key = repr((VERSION, DECODING, PART, deinterlace, clip.name, files))
        return cls(clip, folder / hashlib.sha256(key.encode()).hexdigest()[:16], deinterlace)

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
        """Store the missing parts, of which the last has fewer than PART frames; return an error of the clip, or ''."""
        parts = self.parts()
        if parts and len(_read(parts[-1], "frames")[0]) < PART:
            return ""
        done = len(parts) * PART
        before = min(done, CONTEXT)
        looks, held = map_ahead(_look, self._pictures(done - before)), list[_Look]()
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
                held, before = held[before + PART - CONTEXT :], CONTEXT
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
        """Write a part; ``looks`` has ``before`` frames before it, and some after it."""
        small = [look.thumbnail for look in looks]
        cuts, dissolves = set(find_cuts(small)), find_dissolves(small)
        own = range(before, min(len(looks), before + PART))
        signs = (cv2.resize(small[i], (4, 4), interpolation=cv2.INTER_AREA) for i in own)
        frames = [
            (*looks[i].measures, i in cuts, dissolves[i], _is_still(looks, i), sign)
            for i, sign in zip(own, signs, strict=True)
        ]
        shown = [i for i in own if (i - before) % EVERY == 0 or i in cuts or i + 1 in cuts]
        files = [cv2.imencode(".jpg", looks[i].preview, [cv2.IMWRITE_JPEG_QUALITY, 80])[1].tobytes() for i in shown]
        self.folder.mkdir(parents=True, exist_ok=True)
        with atomic_write(self.folder / f"{number}.npz") as file:
            np.savez(
                file, frames=np.array(frames, MEASURES), shown=np.array(shown, int) + number * PART - before,
                ends=np.cumsum(list(map(len, files)), dtype=int), data=np.frombuffer(b"".join(files), np.uint8),
            )  # fmt: skip


def _read(part: Path, *names: str) -> list[NDArray[Any]]:
    with np.load(part) as arrays:
        return [arrays[name] for name in names]


def _look(picture: Frame) -> _Look:
    grey = cv2.cvtColor(picture, cv2.COLOR_BGR2GRAY)
    height, width = grey.shape
    step = max(1, min(height, width) // 128)
    across, down = np.ascontiguousarray(grey[::step]), cv2.transpose(np.ascontiguousarray(grey[:, ::step]))
    (top, bottom), (left, right) = bars = _bars(down), _bars(across)
    across, down = across[:, left : width - right or None], down[:, top : height - bottom or None]
    inner = grey[top : height - bottom : step, left : width - right : step]
    shares = np.bincount((inner if inner.size else grey).ravel(), minlength=256) / (inner.size or grey.size)
    black = np.count_nonzero(across > BLACK) < 0.02 * across.size or not inner.size  # or nothing but bars
    flat = np.convolve(shares, np.ones(9)).max() > 0.98
    measures = (grey.shape, bars, black, flat, across.std() if across.size else 0, min(map(_sharpness, (across, down))))
    size = (PREVIEW, max(1, round(PREVIEW * height / width)))
    preview = cv2.resize(picture[:: max(1, step // 2), :: max(1, step // 2)], size, interpolation=cv2.INTER_AREA)
    return _Look(measures, thumbnail(preview), preview)


def _bars(lines: NDArray[Any]) -> tuple[int, int]:
    """Return the width of the black bars at both ends of grey lines (n, length); logos and subtitles do not count."""
    level = min(float(np.median(lines[:, end])) for end in (0, -1))
    if level > BLACK:
        return 0, 0
    lit = np.flatnonzero(np.count_nonzero(lines > level + 8, axis=0) > len(lines) / 5)
    return (int(lit[0]), lines.shape[1] - 1 - int(lit[-1])) if len(lit) else (lines.shape[1] // 2,) * 2


def _sharpness(lines: NDArray[Any]) -> float:
    """Return the largest change within one pixel, relative to that within 16, as a mean over grey lines (n, length)."""
    if lines.shape[1] <= 16:
        return 1.0
    near, far = (cv2.absdiff(lines[:, gap:], lines[:, :-gap]).max(1).sum() for gap in (1, 16))
    return float(near / max(1, far))


def _is_still(looks: Sequence[_Look], at: int) -> bool:
    picture = looks[at].preview
    earlier = (look.preview for look in looks[at - STILL : at])
    return at >= STILL and all(o.shape == picture.shape and cv2.norm(o, picture, cv2.NORM_INF) <= 3 for o in earlier)
