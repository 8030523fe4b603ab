"""Find the stacks and other arrays among noisy footage, and ask for their axes where the files do not mark them."""

import contextlib
import dataclasses
import os
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from vsr.config.schema import ArrayOptions
from vsr.data.files.folders import ArraySearch, noted, walk
from vsr.data.files.picture_files import holds_array
from vsr.data.files.reading import Reading
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.arrays import MOST_COLOURS, ArrayHeader, ArrayRules, Axes, ShapeError, array_header, check_one_channel
from vsr.tools.new_recipe.left_out import LeftOut
from vsr.tools.new_recipe.parts import Part
from vsr.utils.frame_indices import spread

OPENED = 8  # files of a folder that show whether it has stacks; it may have a million frames


def with_stacks(part: Part, axes: Axes | None, left_out: LeftOut) -> tuple[Part, Reading | None]:
    """Return a part that a data set can open, and how to read its values unchanged; None if it has no arrays.

    A data set takes no pictures beside its clips. So if there are some, such as a projection, each stack is a root.

    Raises:
        ShapeError: A file is a volume, or does not mark its axes.
        ValueError: The only file is damaged.
    """
    rules = ArrayRules(axes=axes, unbounded=True, axes_option="--axes")
    headers: dict[Path, ArrayHeader] = {}
    errors: dict[Path, ValueError] = {}
    beside_stacks = []
    for files in _files_by_folder(part):
        found = dict(_headers(list(spread(files, OPENED)), rules, errors))
        if any(header.frames for header in found.values()):
            found = dict(_headers(files, rules, errors))
            beside_stacks += [file for file in files if file not in found or not found[file].frames]
        else:
            check_one_channel(files[0].parent, sorted(file.name for file in files))
        headers |= found
    if part.gt[0] in errors:
        raise errors[part.gt[0]]
    if not headers:
        return part, None

    stacks = [file for file, header in headers.items() if header.frames]
    if stacks and (beside_stacks or part.photos):
        for file in beside_stacks:
            left_out.add("file", str(errors.get(file, "it is no stack, but lies beside stacks")), [str(file)])
        part = Part(stacks, split=part.split)
    has_bands = headers[next(iter(stacks or headers))].bands not in (1, 3)
    return part, Reading("bands" if has_bands else "rgb", ArrayOptions(axes=axes, unbounded=True))


def _files_by_folder(part: Part) -> list[list[Path]]:
    """Return the pictures and arrays of a part, with paths as the user has spelled their beginnings."""
    files = [file if part.gt[0].is_absolute() else Path(os.path.relpath(file)) for file in part.photos]
    all_arrays = ArraySearch(beside_pictures=False, is_clip=lambda _: False)
    for root in () if part.photos else part.gt:
        if root.is_file():
            files.append(root)
            continue
        with noted():  # the search for the data themselves reports what it skips
            files += [folder / name for folder, names, _ in walk(root, arrays=all_arrays) for name in names]
    by_folder = defaultdict(list)
    for file in files:
        by_folder[file.parent].append(file)
    return list(by_folder.values())


def _headers(
    files: list[Path], rules: ArrayRules, errors: dict[Path, ValueError]
) -> Iterator[tuple[Path, ArrayHeader]]:
    """Yield the headers of the files that are no ordinary pictures; add damaged files to ``errors``."""
    for file in files:
        if file.suffix.lower() not in ARRAY_SUFFIXES:
            continue
        if rules.axes is None:
            _ask_if_unmarked(file, rules)
        try:
            header = array_header(file, rules)
        except ShapeError:
            raise
        except ValueError as error:
            errors[file] = error
            continue
        if header.frames or holds_array(str(file), as_stored=False):
            yield file, header


def _ask_if_unmarked(file: Path, rules: ArrayRules) -> None:
    """Raise ShapeError if the pages of a file could be frames, but are not marked as time."""
    with contextlib.suppress(ValueError):
        header = array_header(file, rules)
        is_marked = "T" in header.tiff_axes or not header.tiff_axes  # a .npy file (t, h, w, c) is a clip
        is_picture = header.frames is None and header.bands <= MOST_COLOURS
        if is_marked or is_picture:
            return
    try:
        frames = array_header(file, dataclasses.replace(rules, axes="thw")).frames
    except ValueError:  # reported with the user's own rules
        return
    if frames:
        raise ShapeError(
            f"{file}: expected a stack that marks its axis of time, got {frames} slices or pages. If each of them is "
            "the next frame in time, add --axes thw. If channels or planes take turns, mark them in Fiji, with Image > "
            "Hyperstacks > Stack to Hyperstack. The slices of a volume cannot be denoised, as each shows another scene."
        )
