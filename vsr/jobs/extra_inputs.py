"""``vsr restore --extra NAME=PATH``: the inputs that a network takes besides the frames, such as masks or noise levels.

``ExtraValues`` reads their files as the data sets do: pictures become [0, 1], and arrays keep their values.
``ExtraInputs`` checks what the user has given, and finds the values of each source. The functions at the end refuse a
level in the wrong unit, such as a noise level of 30 where the network was trained with 30 / 255.
"""

import functools
import itertools
import logging
import math
import os
import posixpath
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass
from numbers import Real
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.data.files.affixes import Affixes, find_affixes
from vsr.data.files.extra_entries import layouts_of
from vsr.data.files.folders import walk
from vsr.inference import NetworkDescriptor
from vsr.interfaces import Array, name_of
from vsr.interfaces.network_spec import FLOW
from vsr.jobs.feed import Extra, ExtraFrames, Feed, Trial, of_pair
from vsr.jobs.inputs import is_picture
from vsr.jobs.names import absolute
from vsr.jobs.output_folder import short_hash
from vsr.jobs.picture_files import PictureFiles
from vsr.media.array_files import NPY
from vsr.media.arrays import ArrayRules, array_header, open_array, stored_frames
from vsr.media.colour import is_grey
from vsr.media.images import read_image
from vsr.media.opening import is_animated
from vsr.media.source import VideoSource
from vsr.registry import DEGRADATIONS
from vsr.runs.folder import read_options
from vsr.runs.weights.load import checkpoint_of
from vsr.utils.files import sha256
from vsr.utils.frame_indices import spread
from vsr.utils.text import natural_key, some

log = logging.getLogger(__name__)

CHECKED = 8  # evenly spaced pictures whose pixels decide whether all are grey
_BANDS_LAST = ArrayRules(axes="hwc")

_OF_NOISE = "the standard deviation of the noise / 255"
# Maps the type of a degradation to the meaning of its ``extra`` value.
_MEANINGS = {"Noise": _OF_NOISE, "JPEG": "1 - quality / 100", "VideoCompression": "the CRF / 51"}


@dataclass
class ExtraValues:
    """The entries of an extra input for one clip, or for the photos of one folder.

    Attributes:
        name: The flag and the file or folder, for messages.
        count: The number of entries; None: a single entry applies to all frames.
        stored: ``stored(first, stop)`` yields these entries. Pictures are RGB (h, w, 3) of uint8 or uint16, and arrays
            are float32 of any shape.
    """

    name: str
    count: int | None
    stored: Callable[[int, int], Iterator[Array]]

    @classmethod
    def of_files(cls, name: str, files: Sequence[Path]) -> "ExtraValues":
        return cls(name, len(files), lambda first, stop: map(_read_file, files[first:stop]))

    @classmethod
    def of_file(cls, name: str, path: Path) -> "ExtraValues":
        """Open a video, an array of frames, or one picture or array."""
        if PictureFiles().is_clip(path):
            frames = array_header(path, _BANDS_LAST).frames
            return cls(name, frames, functools.partial(_read_frames, path))
        if is_picture(path) and not is_animated(path):
            return cls(name, None, lambda *_: iter([_read_file(path)]))
        video = VideoSource(path)
        return cls(name, video.frames, video.read)

    def for_frames(self, size: tuple[int, int], factors: Collection[int], *, first: int = 0, of_clips: bool) -> Extra:
        """Return the extra input for frames of this size, from entry ``first`` on.

        Args:
            factors: The sizes that a map may have, relative to the frames.
            of_clips: The network takes several frames at once.
        """
        sample = next(self.stored(first, first + 1))
        factor, _ = self._as_map(sample, size, factors)
        model = self._tensor(sample, size, factors)
        if self.count is None:
            return model[None] if factor is None else ExtraFrames.repeating(model, factor)

        def read(start: int, stop: int) -> Iterator[Tensor]:
            if stop > (self.count or 0):  # only a pipe's length has not been checked yet
                raise ValueError(f"{self.name}: expected an entry for each frame, got only {self.count}. Add the rest.")
            for number, stored in enumerate(self.stored(start, stop), start):
                entry = self._tensor(stored, size, factors)
                if entry.shape != model.shape:
                    raise ValueError(
                        f"{self.name}: expected the shape {tuple(model.shape)} for every frame, got "
                        f"{tuple(entry.shape)} for frame {number + 1}. Make the file again."
                    )
                yield entry.reshape(1, 1, 1) if of_clips and entry.numel() == 1 else entry

        return ExtraFrames(read, factor).starting_at(first)

    @functools.cached_property
    def _is_grey(self) -> bool:
        """Whether the pictures are grey. The pixels decide, since grey pictures are often stored as RGB or YUV."""
        entries = (next(self.stored(number, number + 1)) for number in spread(range(self.count or 1), CHECKED))
        return all(is_grey(entry) for entry in entries if _is_picture(entry))

    def _tensor(self, stored: Array, size: tuple[int, int], factors: Collection[int]) -> Tensor:
        _, value = self._as_map(stored, size, factors)
        if _is_picture(stored) and self._is_grey:
            if not is_grey(stored):
                raise ValueError(f"{self.name}: expected only grey pictures, got one with colours. Make it grey.")
            value = value[1:2]  # green has the smallest rounding error after a conversion from YUV
        return torch.from_numpy(np.array(value, order="C"))

    def _as_map(self, stored: Array, size: tuple[int, int], factors: Collection[int]) -> tuple[int | None, Array]:
        """Return (factor, planes (c, h, w)) for a map of ``factor`` times the frame size; else (None, ``stored``)."""
        height, width = size
        for planes in [stored.transpose(2, 0, 1)] if _is_picture(stored) else layouts_of(stored):
            for factor in factors:
                if (planes.shape[1] // factor, planes.shape[2] // factor) == size:  # GT may have a few more pixels
                    return factor, planes[:, : factor * height, : factor * width]
        if _is_picture(stored):
            sizes = " or ".join(f"{factor * width}x{factor * height}" for factor in factors)
            raise ValueError(
                f"{self.name}: expected the size of the input or of its result, {sizes}, got {stored.shape[1]}x"
                f"{stored.shape[0]}. Resize it; save what is no map, such as a kernel, as {NPY}."
            )
        return None, stored


def _is_picture(stored: Array) -> bool:
    return stored.dtype != np.float32


def _read_file(path: Path) -> Array:
    if not PictureFiles().is_array(path):
        return read_image(path, most_bits=16)
    with open_array(path) as file:
        if file.dtype.kind not in "buif" or 0 in file.shape:
            raise ValueError(f"{path}: expected an array of real numbers, got {file.dtype} {file.shape}. Convert it.")
        return _as_floats(file.read([slice(0, length) for length in file.shape]), path)


def _read_frames(path: Path, first: int, stop: int) -> Iterator[Array]:
    return (_as_floats(frame, path) for frame in stored_frames(path, _BANDS_LAST, range(first, stop)))


def _as_floats(values: Array, path: Path) -> Array:
    floats = np.array(values, np.float32)
    if not np.isfinite(floats).all():
        raise ValueError(f"{path}: expected finite values, got NaN or infinite ones. Replace them.")
    return floats


class ExtraFolder:
    """The pictures, arrays and videos below a folder, by their relative paths without suffix."""

    def __init__(self, name: str, root: Path) -> None:
        self.name = f"--extra {name}={root}"
        self.files: dict[str, Path] = {}
        self._folders: dict[str, dict[str, Path]] = defaultdict(dict)  # the files of each folder by their stems
        for folder, images, videos in walk(root, every_kind=True, more_images=[NPY]):
            below = folder.relative_to(root).as_posix()
            for file in sorted([*images, *videos], key=natural_key):
                stem = os.path.splitext(file)[0]
                if other := self._folders[below].get(stem):
                    raise ValueError(f"{self.name}: expected one file for each name, got {other} and {file}.")
                self._folders[below][stem] = self.files[posixpath.normpath(f"{below}/{stem}")] = folder / file
        if not self.files:
            raise ValueError(f"{self.name}: expected pictures, arrays or videos, got none. Check the path.")

    def values(self, clip_names: Sequence[str], frames: Sequence[str] | None) -> ExtraValues:
        """Return the values of a clip: a folder with a file for each frame, or one file of the clip's name.

        Args:
            clip_names: The names to try for the clip, in order; '.' is the folder itself.
            frames: The names of its frames, without suffix; None: they have none, and are matched in order.
        """
        missing: list[str] = []
        for clip_name in clip_names:
            files = self._folders.get(clip_name)
            if files and frames is None:
                return ExtraValues.of_files(self.name, list(files.values()))
            if files and frames is not None:
                affixes = Affixes() if files.keys() >= set(frames) else find_affixes(frames, files)
                wanted = [affixes.lq_name(frame) for frame in frames]
                if files.keys() >= set(wanted):
                    return ExtraValues.of_files(self.name, [files[stem] for stem in wanted])
                missing = missing or [stem for stem in wanted if stem not in files]
            if clip_name in self.files:
                return ExtraValues.of_file(f"{self.name}: {self.files[clip_name].name}", self.files[clip_name])
        if missing:
            raise ValueError(
                f"{self.name}: expected a file for each picture, got none for {len(missing)}: {some(missing)}. "
                "Add them, with the names of the pictures."
            )
        own_name = next(name for name in clip_names if name != ".")
        raise ValueError(
            f"{self.name}: expected a folder '{own_name}' with a file for each frame, or a picture, an array or a "
            "video of that name, got neither. Add it."
        )


class ExtraInputs:
    """The extra inputs that a user has given, by name: numbers, files and folders.

    Raises:
        FileNotFoundError, ValueError: An input does not exist or no network takes it, or a required input is missing.
    """

    def __init__(self, given: Mapping[str, object], networks: Sequence[NetworkDescriptor]) -> None:
        self._networks = networks
        self._levels = {name: meaning for each in networks for name, meaning in levels_of(each.network).items()}
        _check_names(given, networks)
        self.numbers: dict[str, float] = {}
        self.paths: dict[str, Path] = {}
        for name, value in given.items():
            if (number := _as_number(name, value)) is not None:
                check_level(name, number, self._levels)
                self.numbers[name] = number
            else:
                self.paths[name] = _as_path(name, value)
        self._folders = {name: ExtraFolder(name, path) for name, path in self.paths.items() if path.is_dir()}
        self._as_maps: Sequence[str] | None = None  # names of the numbers to pass as maps; None: not tried yet

    @property
    def files(self) -> list[Path]:
        """The named files, and those in the named folders."""
        named = [path for name, path in self.paths.items() if name not in self._folders]
        return [*named, *(file for folder in self._folders.values() for file in folder.files.values())]

    @functools.cached_property
    def identity(self) -> dict[str, float | str]:
        """The numbers, and a hash of the content of each file or folder. Moving the files does not change it."""
        identity: dict[str, float | str] = dict(self.numbers)
        for name, path in self.paths.items():
            files = self._folders[name].files if name in self._folders else {"": path}
            identity[name] = short_hash(sorted((stem, sha256(file)) for stem, file in files.items()))
        return identity

    def values(
        self, source: Path, root: Path, frames: Sequence[str] | None, *, alone: bool = True
    ) -> dict[str, ExtraValues]:
        """Return the values of all inputs that are files, for a video, an array of frames or a folder of pictures.

        Args:
            root: The folder of all sources.
            frames: The file names of the pictures; None for a video or an array.
            alone: Whether this is the only source, so that its files may lie directly in a folder.
        """
        below = absolute(source).relative_to(absolute(root))
        if frames is None:
            below = below.with_suffix("")
        clip_names = [(absolute(root).name / below).as_posix(), below.as_posix(), *["."] * alone]
        if below.parts:  # prefer the name below the root
            clip_names[:2] = clip_names[1::-1]
        stems = None if frames is None else [os.path.splitext(frame)[0] for frame in frames]
        return {
            name: self._folders[name].values(clip_names, stems)
            if name in self._folders
            else ExtraValues.of_file(f"--extra {name}={path}", path)
            for name, path in self.paths.items()
        }

    def of_files(self, values: Mapping[str, ExtraValues], size: tuple[int, int], *, first: int = 0) -> dict[str, Extra]:
        """Return the extra inputs for frames of this size. The first frame gets entry ``first`` of the values."""
        extras: dict[str, Extra] = {}
        for name, of_name in values.items():
            if name in self._levels:
                check_level(name, next(of_name.stored(first, first + 1)), self._levels)
            of_clips = any(net.spec.temporal != "image" for net in self._networks if name in net.spec.extra_inputs)
            extras[name] = of_name.for_frames(size, self._factors(name), first=first, of_clips=of_clips)
        return extras

    def with_numbers(self, feed: Feed) -> Feed:
        """Add the numbers to a feed: each as a tensor (1,), or as a constant map if the network needs a map."""
        if self._as_maps is None:
            choices = (itertools.combinations(self.numbers, count) for count in range(len(self.numbers) + 1))
            running = (choice for choice in itertools.chain(*choices) if self._runs(feed, choice))
            self._as_maps = next(running, ()) if self.numbers else ()
            for name in self._as_maps:
                log.info("--extra %s: the network takes a map; it is filled with %g", name, self.numbers[name])
        return self._with_numbers(feed, self._as_maps)

    def _runs(self, feed: Feed, as_maps: Sequence[str]) -> bool:
        try:
            Trial.of(self._networks, self._with_numbers(feed, as_maps), in_tiles=True)
        except (RuntimeError, ValueError, IndexError, AssertionError):  # if no form runs, the job reports the error
            return False
        return True

    def _with_numbers(self, feed: Feed, as_maps: Sequence[str]) -> Feed:
        extras = dict(feed.extras)
        for name, number in self.numbers.items():
            extras[name] = torch.tensor([number])
            if name in as_maps:
                factor = self._factors(name)[0]
                channels = 2 if self._networks[0].spec.is_stereo else 1
                filled = torch.tensor(number).expand(channels, *(factor * side for side in feed.size))
                extras[name] = ExtraFrames.repeating(filled, factor)
        return Feed(feed.size, feed.bands, extras)

    def _factors(self, name: str) -> list[int]:
        """Return the sizes that this input's map may have, as multiples of the source: the LQ and GT of its network."""
        number = next(i for i, network in enumerate(self._networks) if name in network.spec.extra_inputs)
        before = math.prod(network.spec.scale or 1 for network in self._networks[:number])
        scale = self._networks[number].spec.scale
        return sorted({before, *(before * own for own in ([scale] if scale else range(2, 9)))})


class PhotoExtras:
    """The extra inputs of photos. The photos of one folder count as frames, in the order of their numbers.

    Args:
        root: The folder of all photos; None: their common parent.

    Raises:
        ValueError: A photo has no file.
    """

    def __init__(self, extras: ExtraInputs, photos: Sequence[Path], root: str | Path | None) -> None:
        self._extras = extras
        # Maps each photo to the values of its folder, and to its index in that folder.
        self._places: dict[Path, tuple[dict[str, ExtraValues], int]] = {}
        folders: dict[Path, list[Path]] = defaultdict(list)
        for photo in dict.fromkeys(photos if extras.paths else ()):
            folders[absolute(photo).parent].append(photo)
        for folder, members in folders.items():
            members.sort(key=lambda photo: natural_key(photo.name))
            root = root or os.path.commonpath(list(folders))
            values = extras.values(folder, Path(root), [photo.name for photo in members], alone=len(folders) == 1)
            check_count(values, len(members), folder)
            self._places |= {photo: (values, number) for number, photo in enumerate(members)}

    def feed(self, views: Sequence[Path], size: tuple[int, int], bands: int | None) -> Feed:
        """Return the feed of a photo, or of the views of a pair, whose maps are stacked along the channels."""
        of_views = []
        for view in views:
            values, number = self._places.get(view, ({}, 0))
            of_views.append(self._extras.of_files(values, size, first=number))
        extras = {name: of_pair([of_view[name] for of_view in of_views]) for name in of_views[0]}
        return self._extras.with_numbers(Feed(size, bands, extras))


def check_count(values: Mapping[str, ExtraValues], count: int, source: Path) -> None:
    """Raise ValueError unless the values have an entry for each of the frames of a source, or one for all."""
    for of_name in values.values():
        if of_name.count not in (None, count):
            raise ValueError(
                f"{of_name.name}: expected {count} frames like {source}, got {of_name.count}. Give one for each frame, "
                "also for an excerpt, or one picture for all."
            )


def _check_names(given: Mapping[str, object], networks: Sequence[NetworkDescriptor]) -> None:
    known = [name for network in networks for name in network.spec.extra_inputs]
    for name in given:
        takers = [network for network in networks if name in network.spec.extra_inputs]
        if not takers:
            expected = f"one of {', '.join(known)}" if known else f"none, as {name_of(networks[0].network)} has none"
            raise ValueError(f"--extra: expected {expected}, got '{name}'. See extra_inputs of the network.")
        if name == FLOW and any(network.spec.temporal != "image" for network in takers):
            raise ValueError(
                f"--extra: expected an input with one entry for each frame, got '{FLOW}', which lies between frames. "
                "Use `vsr test` with dataroot_flow, which saves the restored frames."
            )
    for network in networks:
        network_name = name_of(network.network)
        if missing := [name for name in network.required_extras if name not in given]:
            raise ValueError(
                f"{network_name}: expected its extra input {', '.join(missing)}, got none. Add --extra "
                f"{missing[0]}=PATH, with a folder, a video, a picture or a number; or give it a default in forward."
            )
        if defaults := [name for name in network.spec.extra_inputs if name not in given]:
            log.info("%s runs with the default of its extra input %s", network_name, ", ".join(defaults))


def _as_number(name: str, value: object) -> float | None:
    """Return ``value`` as a float, or None if it is not a number. A string counts only if no file has that name."""
    if isinstance(value, str) and not os.path.exists(value):
        try:
            value = float(value)
        except ValueError:
            return None
    if not isinstance(value, Real):
        return None
    if not math.isfinite(value):
        raise ValueError(f"--extra {name}: expected a finite number, got {value}.")
    return float(value)


def _as_path(name: str, value: object) -> Path:
    if not isinstance(value, str | Path):
        raise ValueError(
            f"{name}: expected a path or a number, got {type(value).__name__}. Tensors go with frames in memory."
        )
    path = Path(value if os.path.exists(value) else os.path.expanduser(value))
    if not str(value) or not (path.is_dir() or path.is_file()):
        raise FileNotFoundError(
            f"--extra {name}={value}: expected a folder, a video, a picture or a number, found nothing there."
        )
    return path


def levels_of(network: object) -> dict[str, str]:
    """Return the meaning of each extra input that is known to lie between 0 and 1, by its name."""
    return _levels(network, _stages_with_extra(network))


def _levels(network: object, stages: Sequence[Mapping[str, Any]]) -> dict[str, str]:
    is_fastdvdnet = any(kind.__module__ == "vsr.archs.fastdvdnet" for kind in type(network).__mro__)
    levels = {"noise_map": _OF_NOISE} if is_fastdvdnet else {}
    for stage in stages:
        meaning = _MEANINGS.get(str(stage["type"]))
        is_poisson = stage.get("gaussian_noise_prob") == 0  # the scale of Poisson noise may exceed 1
        if meaning and not is_poisson:
            levels[stage["extra"]] = meaning
    return levels


def checked_numbers_for_maps(network: object, extras: Mapping[str, Any]) -> dict[str, float]:
    """Check the noise and quality levels in ``extras``. Return the numbers that the network got as maps in training.

    Raises:
        ValueError: See ``check_level``.
    """
    if not extras:
        return {}
    stages = _stages_with_extra(network)
    levels = _levels(network, stages)
    for name, value in extras.items():
        check_level(name, value, levels)
    maps = {stage["extra"] for stage in stages}
    return {name: float(value) for name, value in extras.items() if name in maps and isinstance(value, Real)}


def _stages_with_extra(network: object) -> list[Mapping[str, Any]]:
    """Return the degradations with an ``extra`` in a loaded network's training options, which are read from disk."""
    checkpoint = checkpoint_of(network)
    if not checkpoint:
        return []
    trained = read_options(checkpoint.parent) or read_options(checkpoint.parent.parent)  # published, or of a run
    return list(_stages_in([(trained.get("datasets") or {}).get("train"), trained.get("train")]))


def _stages_in(part: Any) -> Iterator[Mapping[str, Any]]:
    if isinstance(part, Mapping):
        if str(part.get("type")) in DEGRADATIONS.table and isinstance(part.get("extra"), str):
            yield part
        part = list(part.values())
    if isinstance(part, list):
        for entry in part:
            yield from _stages_in(entry)


def check_level(name: str, value: object, levels: Mapping[str, str]) -> None:
    """Raise ValueError if an extra input in ``levels`` has a value above 1. Integer pictures are not checked."""
    if name not in levels:
        return
    if (isinstance(value, Tensor) and value.is_floating_point() and value.numel()) or (
        isinstance(value, np.ndarray) and value.dtype.kind == "f" and value.size
    ):
        value = value.max().item()
    if not isinstance(value, Real) or float(value) <= 1:
        return
    level = float(value)
    advice = f"For {level:g} of 255, give {level / 255:.4f}." if levels[name] == _OF_NOISE else "Convert it."
    raise ValueError(f"{name}: expected a value from 0 to 1, {levels[name]}, got {level:g}. {advice}")
