"""One edition, a video or a folder of images: its frames by number, and their thumbnails."""

import contextlib
import itertools
import json
from collections.abc import Iterator, Sequence
from pathlib import Path

import numpy as np

from vsr.data.augment import Region
from vsr.data.files.roots import Clip, stem
from vsr.data.inspect.pairing.fitting import Size, grey, levels, resized, smooth
from vsr.media.images import Array, Frame, read_image
from vsr.media.source import VideoSource
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark, short_digest

_SEEK = 16  # for a gap of more frames than this, seek instead of decoding the frames between
_BLACK = 32  # highest grey level of a black bar


def clips_digest(clips: Sequence[Clip]) -> str:
    """Return a digest of the names of clips and frames, and of some of their content."""
    facts = []
    for clip in clips:
        files = [clip.folder] if clip.is_video else [clip.folder / name for name in spread(clip.files, 16)]
        facts.append((clip.name, clip.files, [content_mark(file) for file in files]))
    return f"content {short_digest(json.dumps(facts).encode())[:12]}"


class Edition:
    """The frames of a clip. Their thumbnails are kept in a file, so that memory does not grow with a film."""

    def __init__(self, clip: Clip, deinterlace: str) -> None:
        self.clip = clip
        self._video = VideoSource(clip.folder, deinterlace=deinterlace) if clip.is_video else None

    def __len__(self) -> int:
        return self._video.frames if self._video else len(self.clip.files)

    def name(self, number: int) -> str:
        return f"{number:08d}" if self._video else stem(self.clip.files[number])

    def frames(self, numbers: Sequence[int]) -> Iterator[Frame]:
        """Yield the frames with these numbers, which must be sorted and may repeat."""
        if self._video is None:
            yield from map_ahead(lambda number: read_image(self.clip.path(number), most_bits=16), numbers)
            return
        for run in np.split(np.array(numbers, int), np.flatnonzero(np.diff(numbers) > _SEEK) + 1):
            counts = np.bincount(run - run[0])  # how often each frame from the first on is wanted
            with contextlib.closing(self._video.read(int(run[0]), int(run[-1]) + 1)) as frames:
                for frame, count in zip(frames, counts, strict=True):
                    yield from itertools.repeat(frame, count)

    def index(self, size: Size, path: Path) -> None:
        """Store the thumbnails that an earlier run has not stored."""

        def thumbnail(frame: Frame) -> bytes:  # without aliasing, which would differ between the editions
            double = smooth(grey(levels(frame, (2 * size[0], 2 * size[1]))))
            return bytes(np.rint(resized(double, size)).astype(np.uint8).data)

        self.size, self._file = size, path
        area = size[0] * size[1]
        with path.open("ab") as file:
            done = file.tell() // area
            file.truncate(done * area)  # a killed run may have left an incomplete thumbnail
            if done >= len(self):
                return
            progress = Progress(f"reading {self.clip.folder}", len(self), unit="frames", done=done)
            for data in map_ahead(thumbnail, self.frames(range(done, len(self)))):
                file.write(data)
                progress.step()

    def thumbnails(self, first: int, count: int = 1) -> Array:
        """Return up to ``count`` grey thumbnails from number ``first`` on, float32 (n, h, w)."""
        area = self.size[0] * self.size[1]
        values = np.fromfile(self._file, np.uint8, count * area, offset=first * area)
        return values.reshape(-1, *self.size).astype(np.float32)


def inside_bars(pictures: Sequence[Array] | Array, margin: int) -> Region:
    """Return the part of grey pictures within their black bars, and ``margin`` pixels away from these."""
    mean = np.mean(pictures, 0)
    top, bottom, left, right = (_bar(lines, margin) for lines in (mean, mean[::-1], mean.T, mean.T[::-1]))
    return Region(top, left, mean.shape[0] - top - bottom, mean.shape[1] - left - right)


def _bar(lines: Array, margin: int) -> int:
    """Return the height of a black bar in the first lines, plus the margin. Unlike a dark scene, a bar has an edge."""
    usual, bright = np.quantile(lines[: len(lines) // 3], (0.5, 0.9), axis=1)
    black_level = min(bright[0] + 3 + bright[-1] / 8, _BLACK)  # allow for ringing from the picture into the bar
    bar = int(np.argmax(bright > black_level))
    ends_at_an_edge = usual[bar : bar + 3].max() > usual[max(0, bar - 3)] + 4
    return bar + margin if bar and ends_at_an_edge else 0


def masked(pictures: Array, region: Region) -> Array:
    """Return grey pictures (n, h, w) with NaN outside a region."""
    result = np.full_like(pictures, np.nan)
    region.of(result)[...] = region.of(pictures)
    return result
