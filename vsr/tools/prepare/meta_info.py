"""Make lists of images and clips in BasicSR's two formats, reading only headers.

NAME.png (height,width,3)              for images: PairedImageDataset, SingleImageDataset
CLIP number_of_frames (height,width,3)  for clips: the video data sets
"""

import os
from collections.abc import Sequence
from functools import partial
from pathlib import Path

from vsr.data.files.folders import noted
from vsr.data.files.name_lists import check_list_names
from vsr.data.files.roots import Clip, existing
from vsr.data.files.storage import Storage, open_storage
from vsr.data.files.video_decoding import COUNTED, check_count, open_video
from vsr.utils.files import atomic_write
from vsr.utils.parallel_map import map_files


def meta_info(root: str, *, kind: str = "auto", first: int = 0, every: int = 1) -> list[str]:
    """Return the lines of the list of a folder, a video, or an LMDB.

    The help of ``vsr data lists`` explains the arguments. Grey images count as 3 channels, as vsr returns them so.

    Raises:
        FileNotFoundError: The root does not exist.
        ValueError: It is empty, a header cannot be read, or the frames of a clip have different sizes.
    """
    if first < 0 or every < 1:
        raise ValueError(f"every: expected first 0 or more and every 1 or more, got {first} and {every}.")
    path = existing(root, "root")
    storage = open_storage(None)
    if kind == "auto":
        kind = _kind(storage, root, path)
    if kind == "clips":
        if (first, every) != (0, 1):
            raise ValueError("every: expected a list of images (kind: images), got one of clips. Remove it.")
        clips = storage.clips(root, "root")
        check_list_names(clips, root)
        return [_clip_line(clip, storage) for clip in clips.values()]
    names = storage.images(root, "root")
    check_list_names(names, root)
    if (first, every) != (0, 1):
        names = _every(names, first, every)
        if not names:
            raise ValueError(f"first: expected less than the number of images in a folder, got {first}. Lower it.")
    shapes = map_files(partial(_shape, storage), [os.path.join(path, name) for name in names])
    return ["{} ({},{},{})".format(name, *shape) for name, shape in zip(names, shapes, strict=True)]


def _shape(storage: Storage, path: str) -> tuple[int, int, int]:
    """Return (height, width, channels); an ordinary picture counts as RGB."""
    header = storage.source(path).header if storage.is_array(path) else None
    return (*storage.size(path), 3) if header is None else (*header.size, header.bands)


def _kind(storage: Storage, root: str, path: Path) -> str:
    """Return 'images' or 'clips', depending on the location of the images."""
    if path.is_file():
        return "clips"
    try:
        with noted():  # stay silent; the later search for the list reports the skipped files
            names = storage.images(root, "root")
    except ValueError:  # no images, so there are videos or nothing, which clips() reports
        return "clips"
    return "clips" if all("/" in name for name in names) else "images"


def _every(names: Sequence[str], first: int, every: int) -> list[str]:
    folders: dict[str, list[str]] = {}
    for name in names:
        folders.setdefault(os.path.dirname(name), []).append(name)
    return [name for files in folders.values() for name in files[first::every]]


def _clip_line(clip: Clip, storage: Storage) -> str:
    if clip.is_video:
        count, (height, width) = _video(clip.folder)
        return f"{clip.name} {count} ({height},{width},3)"
    paths = [clip.path(index) for index in range(len(clip.files))]
    shapes = list(map_files(partial(_shape, storage), paths))
    for path, shape in zip(paths, shapes, strict=True):
        if shape[:2] != shapes[0][:2]:
            raise ValueError(
                f"{path}: expected {shapes[0][0]}x{shapes[0][1]} like the first frame of its clip, got "
                f"{shape[0]}x{shape[1]}. The frames of a clip must have one size."
            )
    return "{} {} ({},{},{})".format(clip.name, len(paths), *shapes[0])


def _video(path: Path) -> tuple[int, tuple[int, int]]:
    """Return a video's number of frames, from its header if that is exact, and their (height, width)."""
    with open_video(path) as (frames, expected):
        frame = next(frames, None)
        if frame is None:
            check_count(path, 0, expected)
        assert frame is not None
        height, width = frame.shape[:2]
        count = expected if path.suffix.lower() in COUNTED else 1 + sum(1 for _ in frames)
    return count, (height, width)


def write_meta_info(lines: Sequence[str], path: Path) -> None:
    """Write a list; keep an identical existing one, and raise FileExistsError for a different one."""
    text = "".join(f"{line}\n" for line in lines)
    if path.exists():
        if path.is_file() and path.read_bytes() == text.encode():
            return
        raise FileExistsError(
            f"{path}: expected no such file, or an identical list, got another. Remove it, or choose another name."
        )
    path.parent.mkdir(parents=True, exist_ok=True)
    with atomic_write(path, "w") as file:
        file.write(text)
