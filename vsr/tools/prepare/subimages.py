"""Cut large images into overlapping parts, as in the scripts of BasicSR and NAFNet, so that crops are read faster.

The parts of NAME.png are NAME_s001.png, NAME_s002.png ... row by row from the top, as files or in an LMDB. A side that
is shorter than a part stays whole, so no image is lost.
"""

import contextlib
import functools
import logging
import math
import os
import posixpath
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
from PIL import Image

from vsr.data.augment import Region
from vsr.data.files.names import check_template, each_once
from vsr.data.files.roots import existing, stem
from vsr.data.files.storage import DiskStorage
from vsr.data.inspect.pairing.bad_truth import check_before_cutting
from vsr.media.images import Frame, image_size, read_image
from vsr.tools.prepare.jobs import announce_images, target_folder
from vsr.tools.prepare.lmdb_sources import ImageToStore, Shared, Sources
from vsr.tools.prepare.outputs import Work
from vsr.utils.files import way_to
from vsr.utils.parallel_map import map_files
from vsr.utils.provenance import FOLDER_RECORD
from vsr.utils.text import and_more

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Grid:
    """The positions of the cuts, in pixels of the image with the highest resolution.

    Args:
        crop_size: Side of a part.
        step: Distance between parts.
        thresh_size: The last part of a row or column, which is aligned to the border, is skipped if it would add at
            most this many new pixels.
    """

    crop_size: int
    step: int
    thresh_size: int = 0

    def __post_init__(self) -> None:
        for name, value in asdict(self).items():
            if value < (least := 0 if name == "thresh_size" else 1):
                raise ValueError(f"{name}: expected {least} or more, got {value}.")
        if self.step > self.crop_size:
            raise ValueError(
                f"step: expected {self.crop_size} (crop_size) or less, got {self.step}. "
                "Otherwise pixels between the parts would be lost."
            )

    def starts(self, length: int) -> list[int]:
        """Return the start of each part in a row or column of ``length`` pixels."""
        found = list(range(0, max(0, length - self.crop_size) + 1, self.step))
        if length - (found[-1] + self.crop_size) > self.thresh_size:
            found.append(length - self.crop_size)
        return found

    def regions(self, height: int, width: int) -> list[Region]:
        """Return the parts of an image; they are smaller than crop_size only where the image is."""
        size = min(height, self.crop_size), min(width, self.crop_size)
        return [Region(top, left, *size) for top in self.starts(height) for left in self.starts(width)]


class Cut(NamedTuple):
    """One image and its parts.

    Args:
        parts: The parts to cut out, by name: the path relative to the output folder, without suffix.
        size: (height, width) to which the image is reduced first; None: its own.
    """

    path: Path
    parts: Mapping[str, Region]
    size: tuple[int, int] | None = None

    def images(self) -> Iterator[ImageToStore]:
        whole = Shared(self._read)
        for name, region in self.parts.items():
            yield ImageToStore(name, self.path, cut=(whole, region))

    def _read(self) -> Frame:
        image = read_image(self.path, most_bits=16)
        if self.size is None:
            return image
        # By Pillow, as in Real-ESRGAN: OpenCV's Lanczos does not antialias.
        return np.asarray(Image.fromarray(image).resize(self.size[::-1], Image.Resampling.LANCZOS))


def plan_cuts(images: Mapping[str, Sequence[Path]], grid: Grid) -> list[list[Cut]]:
    """Determine the parts to cut out of images in several resolutions, so that the parts match.

    Only headers are read.

    Args:
        images: The files of each image, by its name; the first has the highest resolution, the others an integer
            fraction of it. If its size is not a multiple, the remaining pixels are dropped, as in BasicSR's data sets.
        grid: Positions of the cuts, in pixels of the first.

    Returns:
        For each resolution the cuts, in the order of ``images``.

    Raises:
        ValueError: The sizes do not match, or all images are smaller than a part.
    """
    paths = [path for files in images.values() for path in files]
    sizes = dict(zip(paths, map_files(functools.partial(image_size, most_bits=16), paths), strict=True))
    scales: list[int] = []
    plan: list[list[Cut]] = []
    small: dict[str, int] = {}  # the shorter side of each image that is below crop_size
    for name, files in images.items():
        found = [_scale(files[0], sizes[files[0]], file, sizes[file]) for file in files]
        if not scales:
            scales = found
            plan = [[] for _ in files]
            _check_scales(grid, scales)
        for file, scale, wanted in zip(files, found, scales, strict=True):
            if scale != wanted:
                raise ValueError(
                    f"{file}: expected 1/{wanted} of the size of {files[0]}, like the images before it, got 1/{scale} "
                    f"({_by(sizes[file])} for {_by(sizes[files[0]])}). Check that the folders belong together."
                )
        multiple = math.lcm(*scales)
        height, width = (side // multiple * multiple for side in sizes[files[0]])
        if min(height, width) < grid.crop_size:
            small[name] = min(height, width)
        regions = grid.regions(height, width)
        for cuts, file, scale in zip(plan, files, scales, strict=True):
            parts = {
                f"{name}_s{number:03d}": Region(*(value // scale for value in region))
                for number, region in enumerate(regions, start=1)
            }
            cuts.append(Cut(file, parts))
    if small and len(small) == len(images):
        raise ValueError(
            f"crop_size: expected at most {max(small.values())}, the shorter side of the largest image, got "
            f"{grid.crop_size}: none of the {len(images)} images ({and_more(small)}) can be cut. Lower it."
        )
    if small:
        log.info(
            "%d of %d images are below crop_size %d, and so are their parts: %s. A gt_size above %d needs "
            "enlarge_small: true", len(small), len(images), grid.crop_size, and_more(small), min(small.values()),
        )  # fmt: skip
    return plan


def reduced_cuts(name: str, path: Path, grid: Grid) -> list[Cut]:
    """Return the cuts of an image at Real-ESRGAN's further sizes, NAMET0 to NAMET3, if these are large enough."""
    size = image_size(path)
    sizes = [(int(size[0] * factor), int(size[1] * factor)) for factor in (0.75, 0.5, 1 / 3)]
    sizes.append((size[0] * grid.crop_size // min(size), size[1] * grid.crop_size // min(size)))
    return [
        Cut(path, {f"{name}T{i}_s{n:03d}": region for n, region in enumerate(grid.regions(*small), start=1)}, small)
        for i, small in enumerate(sizes)
        if grid.crop_size <= min(small) < min(size)
    ]


def _check_scales(grid: Grid, scales: Sequence[int]) -> None:
    for scale in scales:
        for name, value in (("crop_size", grid.crop_size), ("step", grid.step)):
            if value % scale:
                raise ValueError(
                    f"{name}: expected a multiple of the scale {scale}, got {value}. "
                    f"Use {-(-value // math.lcm(*scales)) * math.lcm(*scales)}."
                )


def _scale(first: Path, size: tuple[int, int], file: Path, small: tuple[int, int]) -> int:
    """Return how many times larger ``size`` is than ``small``, ignoring a remainder below one pixel of ``small``."""
    scale = size[0] // small[0]
    if scale < 1 or any(side // scale != part for side, part in zip(size, small, strict=True)):
        raise ValueError(
            f"{file}: expected an integer fraction of the size of {first}, {_by(size)}, got {_by(small)}. "
            "Check that the folders belong together."
        )
    return scale


def _by(size: tuple[int, int]) -> str:
    return f"{size[0]}x{size[1]}"


# --- folders of images in several resolutions ----------------------------------------------------


def extract_subimages(
    roots: Sequence[str],
    targets: Sequence[str] | None = None,
    *,
    grid: Grid,
    filename_tmpl: str | None = None,
    multiscale: bool = False,
    **how: Any,
) -> list[str]:
    """Cut all images of a folder, and of folders with lower resolutions, into matching parts; return a line for each.

    Args:
        roots: The folders, highest resolution first; images are found at any depth.
        targets: Output folder for each; None: the root's name with _sub.
        filename_tmpl: Template for the names in other roots, without suffix, where {} is the name in the first; None:
            {}, or the name followed by x and the scale, as in DIV2K, whichever fits. The parts get the names of the
            first root.
        multiscale: Also cut each image at smaller sizes; see ``reduced_cuts``.
        how: The arguments of ``Work``.

    Raises:
        FileNotFoundError: A root does not exist.
        ValueError: There are no images, or names or sizes do not match; errors of ``write_cuts``.
    """
    work = Work(**how)
    if multiscale and (len(roots) > 1 or work.lmdb):
        raise ValueError("multiscale: expected one folder and no LMDB. Remove --lq, or run vsr data lmdb afterwards.")
    if filename_tmpl is not None:
        check_template(filename_tmpl)
    folders = [existing(root, "root") for root in roots]
    places = [Path(os.path.expanduser(target)) for target in targets or [f"{folder}_sub" for folder in folders]]
    found = [_images(folder, places) for folder in folders]
    check_before_cutting(folders[0], [name + path.suffix for name, path in found[0].items()], keeps_names=True)
    ends = {name[-2:] for name in found[0]}
    mark = ends.pop() if len(roots) == 1 and len(ends) == 1 and ends <= {"x2", "x3", "x4", "x8"} else ""
    images = {name.removesuffix(mark): [path] for name, path in found[0].items()}  # as in BasicSR, 0001x4 becomes 0001
    for folder, others in zip(folders[1:], found[1:], strict=True):
        tmpl = filename_tmpl or _template(images, others)
        wanted = {name: posixpath.join(os.path.dirname(name), tmpl.format(os.path.basename(name))) for name in images}
        missing = [file for file in wanted.values() if file not in others]
        if missing or len(others) > len(wanted):
            extra = sorted(others.keys() - set(wanted.values()))
            raise ValueError(
                f"{folder}: expected the {len(wanted)} images of {folders[0]}, named '{tmpl}', got {len(others)}: "
                f"missing: {', '.join(missing[:3]) or 'none'}; without a partner: {', '.join(extra[:3]) or 'none'}. "
                "Complete the folders, or set --filename_tmpl."
            )
        for name, file in wanted.items():
            images[name].append(others[file])
    if len(set(folders)) < len(folders):
        raise ValueError(f"root: expected different folders, got {', '.join(map(str, folders))}.")
    plan = plan_cuts(images, grid)
    settings = asdict(grid)
    if multiscale:
        settings["multiscale"] = True
        plan[0] += [cut for name, (path,) in images.items() for cut in reduced_cuts(name, path, grid)]
    outputs = [Output(*output) for output in zip(plan, places, folders, strict=True)]
    return write_cuts(outputs, settings, work)


def _images(root: Path, targets: Sequence[Path]) -> dict[str, Path]:
    """Return a folder's images by their relative paths without suffix. Skip the output folders inside it."""
    inside = tuple(f"{way_to(target, root)}/" for target in targets if (target / FOLDER_RECORD).is_file())
    names = [name for name in DiskStorage().images(str(root), "root") if not name.startswith(inside)]
    return {stem(name): root / name for name in each_once(names, root)}


def _template(images: Mapping[str, Sequence[Path]], others: Mapping[str, Path]) -> str:
    """Return the template for the names in another resolution: unchanged, or followed by x and the scale."""
    name = next(iter(images))
    if name in others:
        return "{}"
    for other in others:
        if match := re.fullmatch(re.escape(name) + r"(x\d+)", other):
            return "{}" + match[1]
    return "{}"


# --- writing -------------------------------------------------------------------------------------


class Output(NamedTuple):
    """The cuts of the images in ``source``, and their output folder. For an LMDB, ``target`` lacks the .lmdb."""

    cuts: Sequence[Cut]
    target: Path
    source: Path

    def line(self, work: Work) -> str:
        """Describe the result or the plan."""
        count = sum(len(cut.parts) for cut in self.cuts)
        images = len({cut.path for cut in self.cuts})
        return f"{self.target}{'.lmdb' if work.lmdb else ''}: {count} parts of {images} images{work.planned}"


def write_cuts(outputs: Sequence[Output], settings: Mapping[str, Any], work: Work) -> list[str]:
    """Cut images, and write the parts as PNG files into folders, or directly into LMDBs; return a line for each output.

    Args:
        settings: The values that determine the parts, such as those of their grid.

    Raises:
        ValueError: A target was started with other arguments or has other content; or an image is damaged, or has an
            alpha channel.
        FileExistsError: An LMDB exists that was made differently.
        OSError: The disk is full.
    """
    for cuts, target, _ in outputs:
        parts = [region for cut in cuts for region in cut.parts.values()]
        pixels = sum(region.height * region.width for region in parts)
        announce_images(target, [cut.path for cut in cuts], images=len(parts), pixels=pixels, lmdb=work.lmdb)
    if work.lmdb is None:
        _write_files(outputs, settings, work)
    else:
        for cuts, target, source in outputs:
            if not work.dry_run or os.path.exists(f"{target}.lmdb"):  # an existing one is only checked
                sources = Sources(Path(os.path.realpath(source)), made=[cut.images for cut in cuts])
                work.write_lmdb(sources, target, settings)
    return [output.line(work) for output in outputs]


def _write_files(outputs: Sequence[Output], settings: Mapping[str, Any], work: Work) -> None:
    jobs = []
    with contextlib.ExitStack() as stack:  # lock all folders before writing to the first
        for cuts, target, source in outputs:
            recipe = {"made_of": way_to(source, target), **settings}
            files = [cut.path for cut in cuts if cut.size is None]
            folder = stack.enter_context(target_folder(target, recipe, sources=files, dry_run=work.dry_run))
            jobs += [(cut.images, folder) for cut in cuts]
        work.write_files(jobs, "cutting", "images")
