"""The frames of a video as a training reads them: already reduced by gt_downscale, and quick to crop."""

import mmap
import os
from dataclasses import dataclass
from pathlib import Path

import cv2
import numpy as np

from vsr.data.augment import Region
from vsr.data.files.lmdb_encodings import Picture
from vsr.data.files.roots import stem
from vsr.data.files.video_cache import read_cached
from vsr.data.files.video_decoding import FOR_CROPS, video_pictures
from vsr.data.worker_status import note_file
from vsr.media.images import Frame
from vsr.utils.drives import read_again


@dataclass(frozen=True, kw_only=True)
class StoredVideo:
    """A video in the cache, in the form of ``frames_of_video`` with a factor.

    Its frames keep the paths of their PNG files, which need not exist: so all sets name a frame in the same way.

    Args:
        folder: The folder of the stored frames.
        factor: By which they are reduced.
        size: (height, width) of the video's own frames.
    """

    video: Path
    deinterlace: str | None
    folder: Path
    factor: int
    size: tuple[int, int]

    def reduced(self, path: str, region: Region | None = None) -> Frame:
        """Return a frame (h, w, 3) as it is stored, or a part of it."""
        file = os.path.join(self.folder, stem(os.path.basename(path)) + FOR_CROPS)
        note_file(file)
        return read_again(lambda: read_cached(lambda: _read(file, region), file), file)

    def original(self, path: str, region: Region | None = None) -> Frame:
        """Return a frame at its own size. If it is stored reduced, this seeks in the video, which only suits checks."""
        if self.factor == 1:
            return self.reduced(path, region)
        number = int(stem(os.path.basename(path)))
        [bgr] = video_pictures(self.video, number, number, True, self.deinterlace)
        top, left, height, width = region or (0, 0, *self.size)
        return np.ascontiguousarray(bgr[top : top + height, left : left + width, ::-1])


def _read(file: str, region: Region | None) -> Frame:
    with open(file, "rb") as stream:
        if not os.fstat(stream.fileno()).st_size:
            raise ValueError(f"{file}: expected a frame, got an empty file. Delete its folder: vsr decodes it again.")
        # The drive reads only the part of a map that the crop touches. It is closed with its last view.
        data = memoryview(mmap.mmap(stream.fileno(), 0, access=mmap.ACCESS_READ))
    picture = Picture(data, file)
    pixels = picture.read(region)
    if picture.kind != "raw":
        return pixels
    return cv2.merge([pixels[..., channel] for channel in range(3)])  # type: ignore[return-value]
