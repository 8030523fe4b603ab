"""Find the videos, clips and photos among a user's files and folders, and the output path of each result."""

import glob
import os
from collections.abc import Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

from vsr.data.files.folders import kind_of, walk
from vsr.data.files.stereo_layouts import pairs_in
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.images import UNREAD_IMAGE_SUFFIXES
from vsr.media.photo_files import FORMATS
from vsr.media.pillow_formats import more_suffixes

ADDED = "_restored"  # appended to the input's name if no output is given
_ANIMATED = (".gif", ".apng")  # these are read as videos


@dataclass
class Found:
    """Inputs to restore.

    Args:
        root: Results are named after the sources' paths below this folder.
        named: The user named a single source, not a folder or pattern with several.
        videos: Video files.
        clips: Folders whose pictures are the frames of a clip.
        photos: Pictures, or stereo pairs of them, to restore one by one.
    """

    root: Path
    named: bool
    videos: list[Path] = field(default_factory=list)
    clips: list[Path] = field(default_factory=list)
    photos: list[Path | tuple[Path, Path]] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.videos) + len(self.clips) + len(self.photos)

    def default_output(self) -> Path:
        """Return the default location of results: beside the source."""
        if not self.named or self.clips:
            return self.root.with_name(f"{self.root.name}{ADDED}")
        source = self.videos[0] if self.videos else self.photos[0]
        if isinstance(source, tuple):
            return self.root / f"pair{ADDED}"
        known, other = (CONTAINERS, ".mp4") if self.videos else (FORMATS, ".png")
        suffix = source.suffix if source.suffix.lower() in known else other
        return source.with_name(f"{source.stem}{ADDED}{suffix}")

    def check_output(self, output: Path) -> None:
        """Raise ValueError if the output has the name of a file that vsr cannot write, or not from these inputs."""
        suffix = output.suffix.lower()
        if output.is_dir():
            return
        if self.photos and suffix in CONTAINERS:
            raise ValueError(f"{output}: expected a folder or a picture for restored photos, got the name of a video.")
        if suffix not in (*CONTAINERS, *FORMATS) and (kind_of(output) or suffix in UNREAD_IMAGE_SUFFIXES):
            known = ", ".join(FORMATS if self.photos else CONTAINERS)
            raise ValueError(f"{output}: expected a folder, or a name that ends in {known}, got '{output.suffix}'.")

    def result(self, source: Path, output: Path) -> Path:
        """Return the file or the folder to which a video or clip is restored.

        Raises:
            ValueError: The output is one file, but there are several sources.
        """
        suffix = output.suffix.lower()
        is_file = _is_clip(output)
        if is_file and len(self) > 1:
            raise ValueError(f"{output}: expected a folder for {len(self)} results, got the name of one file.")
        if is_file or (self.named and source.is_dir()):
            return output
        if suffix in FORMATS and not output.is_dir():
            raise ValueError(
                f"{output}: expected a video, a folder, or a pattern for the frames such as "
                f"{output.with_name('%06d')}{suffix}, got the name of one picture."
            )
        below = source.relative_to(self.root)
        if source.is_dir():
            return output / below
        return output / (below if source.suffix.lower() in CONTAINERS else below.with_name(f"{below.name}.mp4"))


def find_inputs(network: Any, inputs: Iterable[str | Path], output: str | Path | None = None) -> Found:
    """Return the inputs for a network among files, folders and patterns.

    An image network restores each picture separately. For a video network, or if the output is a video or a pattern,
    the pictures of a folder are a clip; for a stereo network they are pairs.

    Raises:
        FileNotFoundError: A file does not exist, or there is nothing to restore.
        ValueError: The pictures are no pairs, but the network restores stereo pairs.
    """
    given = [path for text in inputs for path in _matching(text)]
    if not given:
        raise FileNotFoundError("input: expected a video, pictures or a folder, got nothing.")
    stereo = with_defaults(network, Network).kind == "stereo"
    clips = not stereo and (temporal_of(network) != "image" or (output is not None and _is_clip(Path(output))))
    files = [path for path in given if not path.is_dir()]
    pictures = [path for path in files if is_picture(path)]
    whole = given[0] if len(given) == 1 and given[0].is_dir() else None
    root = whole or Path(os.path.commonpath([path.parent for path in given]))
    found = Found(root, named=len(given) == 1 or (stereo and len(pictures) == 2))
    found.videos += [path for path in files if path not in pictures]
    if stereo and pictures:
        if len(pictures) != 2:
            raise ValueError(f"input: expected a left and a right view, got {len(pictures)} pictures. Name a folder.")
        found.photos.append((pictures[0], pictures[1]))
    elif clips and len(pictures) > 1 and _fill_a_folder(pictures):
        found.clips.append(pictures[0].parent)  # clip/*.png means the clip
    else:
        found.photos += pictures
    for folder in (path for path in given if path.is_dir()):
        if stereo:
            found.photos += pairs_in(folder)
            continue
        for place, images, videos in walk(folder, every_kind=True, more_images=more_suffixes()):
            found.videos += [place / name for name in sorted(videos)]
            if clips and images:
                found.clips.append(place)
                found.named = found.named and place == folder
            else:
                found.photos += [place / name for name in sorted(images)]
        found.named = found.named and found.clips == [folder] and len(found) == 1
    if not len(found):
        raise FileNotFoundError(f"{', '.join(map(str, given))}: expected videos or pictures, found none there.")
    return found


def is_picture(path: str | Path) -> bool:
    """Return whether a file is a photo by its suffix, including formats that only other programs read."""
    suffix = Path(path).suffix.lower()
    return kind_of(path) == "image" or (suffix in UNREAD_IMAGE_SUFFIXES and suffix not in _ANIMATED)


def _is_clip(output: Path) -> bool:
    """Return whether the name of an output is that of a video or of numbered frames."""
    return not output.is_dir() and (output.suffix.lower() in CONTAINERS or "%" in output.name)


def has_videos(inputs: Iterable[str | Path]) -> bool:
    """Return whether there is a video among files, folders and patterns."""
    given = [path for text in inputs for path in _matching(text)]
    files = [path for path in given if path.is_file()]
    return any(not is_picture(path) for path in files) or any(
        videos
        for folder in given
        if folder.is_dir()
        for _, _, videos in walk(folder, every_kind=True, more_images=more_suffixes())
    )


def _matching(text: str | Path) -> list[Path]:
    """Return the path, or the files that match it as a pattern (the shell of Windows does not expand patterns)."""
    path = Path(os.path.abspath(text))
    if path.exists():
        return [path]
    if files := sorted(glob.glob(str(path), recursive=True)):
        return [Path(file) for file in files]
    raise FileNotFoundError(f"{text}: expected a video, a picture or a folder, found nothing there.")


def _fill_a_folder(pictures: list[Path]) -> bool:
    """Return whether these are all pictures of one folder."""
    folder = pictures[0].parent
    return {path.name for path in pictures} == {name for name in os.listdir(folder) if kind_of(name) == "image"}
