"""Single images without ground truth: photographs and frames to restore without measuring."""

import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, Literal

from vsr.data.files.clips import Deinterlace
from vsr.data.files.extra_entries import ExtraOption, ExtraRoot, Extras
from vsr.data.files.folders import Skipped, kind_of, unpack_hint, walk
from vsr.data.files.index import Index, Pictures, Side
from vsr.data.files.listing import even_if_own
from vsr.data.files.name_lists import check_suffixes_listed, read_image_list
from vsr.data.files.names import first_duplicate, log_left_out, pick
from vsr.data.files.pairs import PairReader
from vsr.data.files.reading import require_rgb
from vsr.data.files.roots import Clip, existing, in_order, stem
from vsr.data.files.storage import DiskStorage, open_storage
from vsr.data.files.video_cache import frames_of_video, reserve_videos
from vsr.data.grey import studio_luma_array
from vsr.data.sample_arrays import Item, SampleArrays, copied, index_and_draw
from vsr.data.sets.base import CHECKED_AT_START, IndexedSet
from vsr.data.worker_status import naming
from vsr.media.images import IMAGE_SUFFIXES, VIDEO_SUFFIXES
from vsr.registry import DATASETS
from vsr.utils.disk_space import spread


@DATASETS.register
class SingleImageDataset(IndexedSet):
    """Test set of LQ images without GT. A test restores and saves the images, and computes no metric that needs GT.

    Args:
        dataroot_lq: Folder that holds images and videos at any depth; each frame of a video counts as an image. It may
            also be a single image or video, or an LMDB if io_backend has the type lmdb.
        extra: Further entries of each sample, such as {mask: datasets/masks}. Each name maps to a folder or LMDB that
            has a picture or an array (.npy) for each image.
        color: y: use only the Y channel (luma of BT.601 in studio range), as in PairedImageDataset.
        meta_info_file: Text file that lists the images to use, in lines of the form ``name (h,w,c)``. The frames of a
            video have names such as ``video/00000000.png``.
        io_backend: How the images are stored. {type: disk}: as files. {type: lmdb}: in an LMDB.
        deinterlace: How video files are deinterlaced: auto, off, frames, fields or film, as in `vsr restore`. null:
            videos that are marked as interlaced are deinterlaced, and each frame gives one picture.

    Raises:
        FileNotFoundError: the root or the list is missing.
        ValueError: there is no image, two have one name, or an image cannot be read.
    """

    is_train = False

    def __init__(
        self,
        *,
        dataroot_lq: str,
        extra: ExtraOption | None = None,
        color: Literal["y"] | None = None,
        meta_info_file: str | None = None,
        io_backend: Mapping[str, Any] | None = None,
        deinterlace: Deinterlace | None = None,
    ) -> None:
        if color:
            require_rgb("color", "luma (y)")
        self.color = color
        storage = open_storage(io_backend)
        self.reader = PairReader(storage=storage, scale=1)
        root = existing(dataroot_lq, "dataroot_lq")

        def find() -> tuple[dict[str, str], list[str]]:
            if storage.is_lmdb(dataroot_lq):
                files = {name: os.path.join(root, name) for name in storage.images(dataroot_lq, "dataroot_lq")}
            else:
                files = _files(root, storage.disk, deinterlace)
            if meta_info_file is None:
                return files, list(files)
            listed = read_image_list(meta_info_file, files, roots=[dataroot_lq])
            names = pick(listed, files, f"meta_info_file {meta_info_file}")
            log_left_out(f"meta_info_file {meta_info_file}", files, names, "images")
            check_suffixes_listed(meta_info_file, names, files)
            return files, names

        files, names = even_if_own(find, by_name=meta_info_file is not None)
        if twice := first_duplicate(names):
            raise ValueError(
                f"dataroot_lq {dataroot_lq}: expected one image for each name, got {twice}. Rename one of them."
            )
        self.keys = [stem(name) for name in names]
        self._paths = [files[name] for name in names]  # the frames of videos lie in the cache, not below the root
        self.file_index = Index(self.reader, pictures=[Pictures("", self.keys, None, Side("", self._paths))])
        sizes = [self.file_index.pair(index).size for index in spread(range(len(self)), CHECKED_AT_START)]
        self.extras = Extras(extra, self._extra_files, self.file_index)
        pixel_bytes = (4 if color else self.reader.lq_bytes) + self.extras.bytes_per_lq_pixel
        self.sample_bytes = pixel_bytes * max(height * width for height, width in sizes)

    @property
    def gt_files(self) -> list[str]:
        """The file of every item; there is no ground truth."""
        return [os.path.realpath(path) for path in self._paths]

    def sample_arrays(self, item: Item) -> SampleArrays:
        index, _ = index_and_draw(item, is_train=False)
        key = self.keys[index]
        with naming(key):
            lq = copied(self.reader.lq(self.file_index.pair(index)))
            return {"lq": studio_luma_array(lq) if self.color else lq, "key": key, **self.extras.of_image(index)}

    def _extra_files(self, roots: Sequence[ExtraRoot]) -> list[Clip]:
        [root] = roots
        return [Clip("", root.path, (file,)) for file in root.of_images(self.keys)]


def _files(root: Path, storage: DiskStorage, deinterlace: Deinterlace | None) -> dict[str, str]:
    """Return the images below a root, or the root itself, by relative path, including frames of videos."""
    if root.is_file():
        clip = storage.clip_of(root.stem, root)
        if clip.files:
            return _frames(clip, deinterlace)
        kind = kind_of(root) or storage.is_array(str(root))
        if not kind:
            raise ValueError(
                f"dataroot_lq: expected a folder, an image or a video, got the file '{root}'.{unpack_hint(root)}"
            )
        return _frames(clip, deinterlace) if kind == "video" else {root.name: str(root)}
    found: dict[str, str] = {}
    skipped, clips = Skipped(root), list[Clip]()
    for folder, images, videos in walk(root, every_kind=True, skipped=skipped, arrays=storage.arrays):
        found |= {(folder / name).relative_to(root).as_posix(): str(folder / name) for name in images}
        files = [folder / name for name in videos]
        clips += [storage.clip_of(file.relative_to(root).with_suffix("").as_posix(), file) for file in files]
    reserve_videos([clip.folder for clip in clips if clip.is_video], deinterlace=deinterlace)
    for clip in clips:
        found |= _frames(clip, deinterlace)
    if not found:
        raise ValueError(
            f"dataroot_lq: expected images ({' '.join(IMAGE_SUFFIXES)}) or videos ({' '.join(VIDEO_SUFFIXES)}) in "
            f"'{root}', got none.{skipped.reasons()}"
        )
    return {name: found[name] for name in in_order(list(found))}


def _frames(clip: Clip, deinterlace: Deinterlace | None) -> dict[str, str]:
    """Return the frames of a video or a clip array."""
    folder, names = clip.folder, clip.files
    if clip.is_video:
        folder, names = frames_of_video(clip.folder, deinterlace=deinterlace)
    return {f"{clip.name}/{name}": str(folder / name) for name in names}
