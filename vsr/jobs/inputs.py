"""Find the videos, clips and photos among a user's files and folders, and name the result of each.

``Inputs`` holds the paths that the user has typed. ``Inputs.find`` returns a ``Found``, which lists the sources.
"""

import contextlib
import functools
import itertools
import logging
import os
import shlex
from collections import Counter
from collections.abc import Callable, Iterable
from dataclasses import dataclass, field
from pathlib import Path
from typing import NamedTuple, TypeVar

from vsr.data.files.folders import ArraySearch, Skipped, kind_of, noted, walk
from vsr.data.files.stereo_layouts import pairs_in
from vsr.interfaces import NetworkSpec
from vsr.jobs.names import (
    absolute,
    distinct,
    frame_names,
    is_pattern,
    is_pipe,
    lengthened,
    listed,
    matching,
    output_path,
)
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.picture_files import PictureFiles
from vsr.media.array_files import ARRAY_SUFFIXES, NPY, unread_array_format
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.image_decoding import more_suffixes
from vsr.media.images import UNREAD_IMAGE_SUFFIXES
from vsr.media.opening import is_animated
from vsr.media.photo_files import FORMATS
from vsr.utils.own_files import is_work_folder
from vsr.utils.text import amount

log = logging.getLogger(__name__)

ADDED = "_restored"  # appended to the input's name if no output is given
COMPARED = "_compared"  # appended to the name of a result for its comparison

_ANIMATED = (".gif", ".apng")  # these are read as videos

Item = TypeVar("Item")


@dataclass
class Found:
    """Inputs to restore.

    Args:
        root: Results are named after the sources' paths below this folder.
        named: The user named a single source, not a folder or pattern with several.
        videos: Video files, and array files that hold a clip.
        clips: Folders whose pictures are the frames of a clip.
        photos: Pictures, or stereo pairs of them, to restore one by one.
        notes, warnings: Lines for the log about inputs that are skipped or used otherwise.
    """

    root: Path
    named: bool
    videos: list[Path] = field(default_factory=list)
    clips: list[Path] = field(default_factory=list)
    photos: list[Path | tuple[Path, Path]] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    warnings: list[str] = field(default_factory=list)

    def __len__(self) -> int:
        return len(self.videos) + len(self.clips) + len(self.photos)

    def report(self) -> None:
        for line in self.warnings:
            log.warning("%s", line)
        for line in self.notes:
            log.info("%s", line)

    def files(self) -> list[Path]:
        """Return the videos, photos and views."""
        files = list(self.videos)
        for photo in self.photos:
            files += photo if isinstance(photo, tuple) else [photo]
        return files

    def skip(self, paths: Iterable[Path], reason: str) -> None:
        """Drop the sources among these files and below these folders, unless no other source would remain."""
        places = list(map(absolute, paths))

        def is_there(source: Path | tuple[Path, Path]) -> bool:
            return any(map((source[0] if isinstance(source, tuple) else source).is_relative_to, places))

        skipped = list(filter(is_there, [*self.videos, *self.clips, *self.photos]))
        if 0 < len(skipped) < len(self):
            self.videos = list(itertools.filterfalse(is_there, self.videos))
            self.clips = list(itertools.filterfalse(is_there, self.clips))
            self.photos = list(itertools.filterfalse(is_there, self.photos))
            self.notes.append(f"{listed(skipped)}: skipped as input, because {reason}")

    def default_output(self) -> Path:
        """Return the default location of results: beside the source."""
        if not self.named or self.clips:
            return lengthened(self.root, ADDED, keep_suffix=True)
        source = self.videos[0] if self.videos else self.photos[0]
        if isinstance(source, tuple):
            return self.root / f"pair{ADDED}"
        if is_pipe(source):
            return Path("-")
        # programs recognise an OME-TIFF by .ome before the suffix
        if self.videos and source.stem.lower().endswith(".ome"):
            return lengthened(source.with_suffix(""), ADDED + "".join(source.suffixes[-2:]))
        if self.videos:
            suffix = source.suffix if _keeps_suffix(source) else ".mp4"
        else:
            suffix = source.suffix if source.suffix.lower() in FORMATS else ".png"
        return lengthened(source, f"{ADDED}{suffix}")

    def check_output(self, output: Path) -> None:
        """Raise ValueError if vsr cannot write the output's format, or cannot make it from these inputs."""
        suffix = output.suffix.lower()
        if is_pipe(output):
            return
        if any(map(is_pipe, self.videos[:1])) and not is_clip_name(output):
            raise ValueError(
                f"{output}: expected '-', a pattern such as frames/%06d.png, or a name that ends in "
                f"{', '.join(CONTAINERS)}, for a piped video."
            )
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
        is_file = is_clip_name(output) or is_pipe(output) or is_array_result(source, output)
        if is_file and len(self) > 1:
            raise ValueError(f"{output}: expected a folder for {len(self)} results, got the name of one file.")
        if is_file or (self.named and source.is_dir()):
            return output
        if suffix in FORMATS and not output.is_dir():
            raise ValueError(
                f"{output}: expected a video, a folder, or a pattern for the frames such as "
                f"{output.with_name('%06d')}{suffix}, got the name of one picture."
            )
        if source.is_dir():
            return output / source.relative_to(self.root)
        return output / self._video_names[source]

    @functools.cached_property
    def _video_names(self) -> dict[Path, str]:
        """The name of each video's result. a.avi becomes a.avi.mp4, with a number if another video has that name."""
        videos = sorted(self.videos, key=lambda video: not _keeps_suffix(video))
        names = []
        for video in videos:
            name = video.relative_to(self.root)
            if not _keeps_suffix(name):
                name = lengthened(name, ".mp4", keep_suffix=True)
            names.append(name.as_posix())
        return dict(zip(videos, distinct(names), strict=True))


def is_array_result(source: Path, output: Path) -> bool:
    """Return whether an output names one array for all frames of a clip; a video only becomes .npy."""
    suffixes = ARRAY_SUFFIXES if source.is_dir() or source.suffix.lower() in ARRAY_SUFFIXES else (NPY,)
    return output.suffix.lower() in suffixes and not output.is_dir() and not is_pattern(output)


def is_clip_name(output: Path) -> bool:
    """Return whether an output names a video or a pattern of numbered frames."""
    return not output.is_dir() and (output.suffix.lower() in CONTAINERS or is_pattern(output))


def is_one_file(output: Path) -> bool:
    """Return whether an output names a video, a picture or numbered frames, and not a folder."""
    return not output.is_dir() and output.suffix.lower() in (*CONTAINERS, *FORMATS)


def _keeps_suffix(video: Path) -> bool:
    return video.suffix.lower() in (*CONTAINERS, *ARRAY_SUFFIXES)


class _Listing(NamedTuple):
    """The files directly in one folder."""

    folder: Path
    pictures: list[Path]
    videos: list[Path]
    gifs: list[Path]  # and .apng files


class Inputs:
    """The files, folders, patterns or pipe that a user has named, and the output. Each folder is listed once.

    Raises:
        ValueError: The name of the output is invalid.
    """

    def __init__(self, names: Iterable[str | Path], output: str | Path | None = None) -> None:
        self.names = list(names)
        self.output = None if output is None else output_path(output)
        self.has_pipe = any(map(is_pipe, [*self.names, self.output or ""]))
        self._listings = functools.cache(_list_folders)
        self._moves = functools.cache(_moves)
        self._files = PictureFiles()  # the reader that the last ``find`` got

    def has_videos(self) -> bool:
        """Return whether an input is a video, or frames become a video. Animations among photos do not count."""
        if self.has_pipe or (self.output is not None and is_clip_name(self.output)):
            return True
        files = [path for path in self._paths if not path.is_dir()]
        for folder in filter(Path.is_dir, self._paths):
            for listing in self._listings(folder, self._files):
                files += [*listing.pictures, *listing.videos, *listing.gifs]
        if any(kind_of(path) == "video" for path in files):
            return True
        return bool(files) and not any(map(self._is_still, files))

    def target(self, found: Found) -> Path:
        """Return the output, or the default one; raise ValueError if these inputs cannot be restored to it."""
        target = self.output or found.default_output()
        found.check_output(target)
        return target

    def find(self, spec: NetworkSpec, files: PictureFiles | None = None) -> Found:
        """Find the videos, clips and photos to restore with this network.

        An image network, or a network that ``takes_photos``, restores each picture separately. The pictures of a folder
        are a clip for other video networks, or if the output is a video or a pattern. A stereo network gets pairs.
        The search in folders and patterns skips the output, and files that vsr has written.

        Args:
            files: Decides which files are arrays.

        Raises:
            FileNotFoundError: A file does not exist, or there is nothing to restore.
            ValueError: For a stereo network, the pictures are not pairs, or the output lies among them.
        """
        self._files = files or PictureFiles()
        if self.has_pipe:
            if spec.is_stereo:
                raise ValueError(_stereo_advice(self._paths))
            return self._find_for_pipe()
        output = _Output(self.output)
        paths = output.without_results(self._paths)
        folders = [path for path in paths if path.is_dir()]
        named_files = [path for path in paths if not path.is_dir()]
        pictures = list(filter(self._is_still, named_files))

        is_one_folder = len(paths) == len(folders) == 1
        root = folders[0] if is_one_folder else Path(os.path.commonpath([path.parent for path in paths]))
        found = Found(root, named=len(paths) == 1)
        stills = set(pictures)
        found.videos += [path for path in named_files if path not in stills]
        if spec.is_stereo:
            self._add_pairs(found, pictures, folders)
        else:
            takes_photos = spec.takes_photos and not self._files.arrays.unbounded  # measured frames are a recording
            needs_clips = spec.temporal != "image" and not takes_photos
            as_clips = needs_clips or (self.output is not None and is_clip_name(self.output))
            _add_pictures(found, pictures, as_clips=as_clips)
            for folder in folders:
                self._add_folder(found, folder, output, as_clips=as_clips)

        found.videos = _without_repeats(found.videos, found.notes)
        found.clips = _without_repeats(found.clips, found.notes)
        found.photos = _without_repeats(found.photos, found.notes)
        if len(found.photos) > 1 and spec.takes_photos and spec.scale == 1:
            found.notes.append(
                "each picture is restored alone, as a photo. If they are frames, their neighbours would help: name "
                "the output by a pattern, such as restored/%06d.png"
            )
        if output.skipped:
            found.notes.append(f"{listed(output.skipped)}: skipped as input, because it is part of the output")
        if not len(found):
            found.report()
            raise FileNotFoundError(f"{', '.join(map(str, paths))}: expected videos or pictures, found none there.")
        return found

    @functools.cached_property
    def _paths(self) -> list[Path]:
        """The named files and folders, and those that match the patterns."""
        paths: list[Path] = []
        for name in self.names:
            paths += [Path(name)] if is_pipe(name) else matching(name)
        if not paths:
            raise FileNotFoundError("input: expected a video, pictures or a folder, got nothing.")
        return [path for path in paths if not is_work_folder(path.parent)] or paths

    def _is_still(self, path: Path) -> bool:
        return is_picture(path) and not self._moves(path) and not self._files.is_clip(path)

    def _find_for_pipe(self) -> Found:
        if len(self._paths) != 1:
            raise ValueError(f"a pipe holds one video, got {len(self._paths)} inputs. Name files instead.")
        [source] = self._paths
        if source.is_dir() and not is_pipe(source):
            return Found(source, named=True, clips=[source])
        return Found(source.parent, named=True, videos=[source])

    def _add_folder(self, found: Found, folder: Path, output: "_Output", *, as_clips: bool) -> None:
        """Add the videos below a folder, and its pictures as photos or as clips."""
        for listing in self._listings(folder, self._files):
            # A picture beside stacks is not a frame. It may be their projection, for example.
            has_stacks = any(video.suffix.lower() in ARRAY_SUFFIXES for video in listing.videos)
            if as_clips and not has_stacks and not all(map(self._moves, listing.pictures)):
                gifs = listing.gifs
                if (
                    gifs
                    and self.output is not None
                    and (is_clip_name(self.output) or is_array_result(folder, self.output))
                ):
                    found.notes.append(f"{listed(gifs)}: skipped, because the output holds only the frames")
                    gifs = []
                found.videos += output.outside([*listing.videos, *gifs], folder)
                found.clips += output.outside([listing.folder], folder)
            else:
                animations = filter(self._moves, listing.pictures)
                found.videos += output.outside(sorted([*listing.videos, *listing.gifs, *animations]), folder)
                found.photos += output.outside(list(itertools.filterfalse(self._moves, listing.pictures)), folder)
        found.named = found.named and found.clips == [folder] and len(found) == 1

    def _add_pairs(self, found: Found, pictures: list[Path], folders: list[Path]) -> None:
        """Add the stereo pairs: two named pictures, and those in folders."""
        if found.videos:
            raise ValueError(_stereo_advice(found.videos))
        if len(pictures) not in (0, 2):
            raise ValueError(f"input: expected a left and a right view, got {len(pictures)} pictures. Name a folder.")
        found.photos += itertools.pairwise(pictures)
        for folder in folders:
            if self.output is not None and folder.resolve() in self.output.resolve().parents:
                raise ValueError(
                    f"{self.output}: expected a folder outside {folder}: the results would be taken for more views."
                )
            listings = self._listings(folder, self._files)
            videos = [video for listing in listings for video in (*listing.videos, *listing.gifs)]
            if videos and not any(listing.pictures for listing in listings):
                raise ValueError(_stereo_advice(videos))
            if videos:
                found.warnings.append(f"{listed(videos)}: skipped, because the network restores stereo pairs")
            found.photos += pairs_in(folder)
        found.named = len(found) == 1 and not folders


def _stereo_advice(videos: list[Path]) -> str:
    """Return the error for videos that were given to a stereo network, with commands that convert them to pairs."""
    is_pair = len(videos) == 2 and all(map(Path.is_file, videos))
    left, right = (shlex.quote(str(video)) for video in videos) if is_pair else ("LEFT_VIDEO", "RIGHT_VIDEO")
    return (
        f"{listed(videos)}: expected pairs of pictures for a stereo network, got {amount(len(videos), 'video')}. Save "
        "the frames of each view in a folder, and run this command again with views as its only input:\n"
        "  mkdir -p views/left views/right\n"
        f"  ffmpeg -i {left} views/left/%06d.png\n"
        f"  ffmpeg -i {right} views/right/%06d.png"
    )


def _add_pictures(found: Found, pictures: list[Path], *, as_clips: bool) -> None:
    """Add pictures that were named one by one, or by a pattern."""
    could_be_a_clip = as_clips and len(pictures) > 1
    if could_be_a_clip and _fill_a_folder(pictures):
        found.clips.append(pictures[0].parent)  # clip/*.png means the clip
        return
    found.photos += pictures
    if could_be_a_clip:
        found.warnings.append(f"{listed(pictures)}: restored one by one. For a clip, name the folder of its frames")


def _without_repeats(sources: list[Item], notes: list[str]) -> list[Item]:
    repeated = [source for source, count in Counter(sources).items() if count > 1]
    if repeated:
        notes.append(f"{listed(repeated)}: named more than once, restored once")
    return list(dict.fromkeys(sources))


class _Output:
    """Filters the output's own files out of the inputs, and collects them in ``skipped``."""

    def __init__(self, output: str | Path | None) -> None:
        self._path = None if output is None else Path(os.path.realpath(output))
        self._real = functools.cache(lambda folder: Path(os.path.realpath(folder)))
        self._records = functools.cache(ResultFolder)
        self.skipped: list[Path] = []

    def without_results(self, named: list[Path]) -> list[Path]:
        """Drop the output and its results from a pattern's matches. Keep them all if the job restores in place."""
        if all(map(self._contains, named)):
            return named
        return self._without(named, lambda path: self._contains(path) and self._is_result(path))

    def outside(self, paths: list[Path], folder: Path) -> list[Path]:
        """Return the paths that are outside the output. Return all if ``folder``, which holds them, is inside it."""
        return paths if self._contains(folder) else self._without(paths, self._contains)

    def _without(self, paths: list[Path], test: Callable[[Path], bool]) -> list[Path]:
        found = dict.fromkeys(filter(test, paths))
        self.skipped += found
        return [path for path in paths if path not in found]

    def _contains(self, path: Path) -> bool:
        if self._path is None:
            return False
        real = self._resolved(path)
        compared = real.parent == self._path.parent and real.stem.startswith(f"{self._path.stem}{COMPARED}")
        return real.is_relative_to(self._path) or (compared and self._is_result(path))

    def _is_result(self, path: Path) -> bool:
        real = self._resolved(path)
        folders = [folder for folder in real.parents if folder in (real.parent, self._path)]
        is_recorded = (self._records(folder).knows(real.relative_to(folder).as_posix()) for folder in folders)
        return real == self._path or any(is_recorded)

    def _resolved(self, path: Path) -> Path:
        return self._real(path) if path.is_dir() else self._real(path.parent) / path.name


def _list_folders(root: Path, files: PictureFiles) -> list[_Listing]:
    """List a folder and all below it, except what vsr has written."""
    arrays = ArraySearch(beside_pictures=files.arrays.bands, is_clip=files.is_clip)
    skipped = Skipped(root)
    with noted():  # the search would report GIFs as unreadable, since no data set takes them
        folders = list(walk(root, every_kind=True, more_images=more_suffixes(), skipped=skipped, arrays=arrays))
    has_gifs = sum(skipped.kinds.pop(suffix, 0) for suffix in _ANIMATED) > 0
    skipped.report()
    own = set(skipped.own)
    listings = []
    for folder, images, videos in folders:
        pictures = [folder / name for name in sorted(images)]
        gifs = _gifs_in(folder) if has_gifs and str(folder) not in own else []
        listings.append(_Listing(folder, pictures, sorted(folder / name for name in videos), gifs))
    return listings


def _gifs_in(folder: Path) -> list[Path]:
    visible = (path for path in folder.iterdir() if not path.name.startswith("."))
    return sorted(path for path in visible if path.suffix.lower() in _ANIMATED and not path.is_dir())


def is_picture(path: str | Path) -> bool:
    """Return whether a file is a photo by its suffix, including formats that only other programs read."""
    suffix = Path(path).suffix.lower()
    is_unread = bool(unread_array_format(path)) or (suffix in UNREAD_IMAGE_SUFFIXES and suffix not in _ANIMATED)
    return kind_of(path) == "image" or is_unread


def _moves(picture: Path) -> bool:
    with contextlib.suppress(OSError):  # a read error is reported later, without stopping the other inputs
        return is_animated(picture)
    return False


def _fill_a_folder(pictures: list[Path]) -> bool:
    """Return whether these pictures are the complete set of frames in one folder."""
    with contextlib.suppress(ValueError):  # formats such as HEIC cannot be frames
        return {path.name for path in pictures} == set(frame_names(pictures[0].parent))
    return False
