"""Let the sets of single images and of stereo pairs read video files and clip arrays: each frame is an image."""

import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from vsr.data.augment import Region
from vsr.data.files.folders import kind_of
from vsr.data.files.images import DiskStorage, RootStorage, open_storage
from vsr.data.files.listing import quick_start
from vsr.data.files.picture_files import Source
from vsr.data.files.reading import Reading, current_reading
from vsr.data.files.roots import existing, in_order
from vsr.data.files.video_cache import frames_of_video, reserve_videos
from vsr.media.images import Frame


class VideosAsImages(DiskStorage):
    """Lists the frames of a root that has videos and no images as if each video were a folder: 'a/00000000.png'."""

    def __init__(self, reading: Reading) -> None:
        super().__init__(reading)
        self._decoded: dict[str, Path] = {}  # where the frames are, by the folder that a video stands for

    def images(self, root: str, argument: str) -> list[str]:
        path = existing(root, argument)
        with quick_start():  # the two share one listing
            if not self._has_only_videos(path):
                return super().images(root, argument)
        clips = self.clips(root, argument).values()
        reserve_videos([clip.folder for clip in clips if clip.is_video])
        found = []
        for clip in clips:
            folder, frames = frames_of_video(clip.folder) if clip.is_video else (clip.folder, clip.files)
            self._decoded[str(path / clip.name)] = folder
            found += [f"{clip.name}/{frame}" for frame in frames]
        return list(in_order(found))

    def read(self, path: str, region: Region | None = None) -> Frame:
        return super().read(self._stored(path), region)

    def size(self, path: str) -> tuple[int, int]:
        return super().size(self._stored(path))

    def has_fast_crops(self, path: str) -> bool:
        return super().has_fast_crops(self._stored(path))

    def source(self, path: str) -> Source:
        return super().source(self._stored(path))

    def _has_only_videos(self, root: Path) -> bool:
        if root.is_file():
            return kind_of(root) == "video" or bool(self.clip_of("", root).files)
        images, skipped = self._images_in(root)
        return bool(skipped.videos) and not images

    def _stored(self, path: str) -> str:
        if not self._decoded:
            return path
        folder, name = os.path.split(os.path.normpath(path))
        return os.path.join(self._decoded[folder], name) if folder in self._decoded else path


def open_image_storage(io_backend: Mapping[str, Any] | None) -> RootStorage:
    """Return the storage of ``open_storage``, which also takes the frames of videos as images."""
    storage = open_storage(io_backend)
    storage.disk = VideosAsImages(current_reading())
    return storage
