"""Convert downloaded GoPro (deblurring) and SIDD (denoising) into the layout of NAFNet's option files.

    ROOT/train/sharp_crops  ROOT/train/blur_crops    crops of the training images of GoPro, 512x512 at step 256
    ROOT/test/target        ROOT/test/input          its test images, as links
    ROOT/train/gt_crops     ROOT/train/input_crops   crops of the photographs of SIDD Medium, 512x512 at step 384
    ROOT/val/gt_crops       ROOT/val/input_crops     its validation blocks, 256x256

GoPro: Nah et al., Deep Multi-scale Convolutional Neural Network for Dynamic Scene Deblurring, CVPR 2017.
SIDD: Abdelhamed et al., A High-Quality Denoising Dataset for Smartphone Cameras, CVPR 2018.
"""

import functools
import os
import re
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import asdict
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from vsr.data.augment import Region
from vsr.data.files.folders import walk
from vsr.data.files.names import first_duplicate
from vsr.data.files.roots import absolute, stem
from vsr.media.images import image_size
from vsr.tools.prepare.downloads import NOT_UNPACKED, opened
from vsr.tools.prepare.jobs import images_in, run_jobs, target_folder
from vsr.tools.prepare.lmdb_writer import Recipe, make_lmdb
from vsr.tools.prepare.outputs import Work, write_image_once
from vsr.tools.prepare.subimages import Cut, Grid, Output, plan_cuts, write_cuts
from vsr.utils.files import link_or_copy, way_to, write_once
from vsr.utils.provenance import FOLDER_RECORD
from vsr.utils.text import natural_key, some

GOPRO_PAIRS = {"train": 2103, "test": 1111}  # in the official set
SIDD_PAIRS = 320  # in SIDD Medium
SIDD_BLOCKS = ("ValidationGtBlocksSrgb", "ValidationNoisyBlocksSrgb")  # names of .mat files and of their arrays

_NOISY, _CLEAN = (re.compile(rf"_{kind}(?=_|$)", re.IGNORECASE) for kind in ("NOISY", "GT"))


class ImagePair(NamedTuple):
    """The high-quality and low-quality file of an image."""

    gt: Path
    lq: Path


# --- sources -------------------------------------------------------------------------------------


def _folders(sources: Sequence[Path]) -> Iterator[tuple[Path, Path]]:
    """Yield each source with each folder in it, in natural order, except hidden ones and those that vsr has made."""
    for source in sources:
        made: set[Path] = set()
        folders = (folder for folder, _, _ in walk(source))
        for folder in sorted(folders, key=lambda path: list(map(natural_key, path.parts))):
            if folder.parent in made or (folder / FOLDER_RECORD).is_file():
                made.add(folder)
            else:
                yield source, folder


def _none_below(sources: Sequence[Path], expected: str) -> ValueError:
    where = ", ".join(map(str, sources)) or "an unpacked archive"
    return ValueError(f"source: expected {expected} below {where}, got none. Check the path.")


def _images(folder: Path) -> dict[str, Path]:
    """Return the images of one folder by their names without suffix."""
    names = images_in(folder)
    if twice := first_duplicate(names):
        raise ValueError(f"{folder}: expected one image for each name, got {twice}. Remove one.")
    return {stem(name): folder / name for name in names}


def _partners(sharp: Path, blurred: Path) -> dict[str, ImagePair]:
    """Pair the images of two folders by name; raise ValueError if one has no partner."""
    gt = _images(sharp)
    lq = _images(blurred)
    for here, there, folder, other in ((gt, lq, blurred, sharp), (lq, gt, sharp, blurred)):
        if missing := [name for name in here if name not in there]:
            raise ValueError(
                f"{folder}: expected the images of {other}, but {len(missing)} are missing "
                f"({some(missing)}). Download it again, or complete it."
            )
    return {name: ImagePair(gt[name], lq[name]) for name in gt}


# --- GoPro ---------------------------------------------------------------------------------------


class GoPro(NamedTuple):
    """The pairs of a split by name, and its clip folders, or its folders input and target."""

    pairs: dict[str, ImagePair]
    folders: set[Path]


def find_gopro(sources: Sequence[Path], *, gamma: bool = False) -> dict[str, GoPro]:
    """Find GoPro in folders, at any depth, in one of its two layouts.

    GOPRO_Large has ``train/CLIP/{blur,blur_gamma,sharp}/FRAME.png``, which becomes CLIP-FRAME; MPRNet's and NAFNet's
    copies have ``train/input/CLIP-FRAME.png`` and ``train/target/...``.

    Args:
        gamma: Use the folder blur_gamma, whose frames were averaged with a camera's response curve. The default is
            blur, on which all successors of MPRNet are evaluated.

    Returns:
        The splits that exist, 'train' and 'test'.

    Raises:
        ValueError: Nothing was found, an image has no partner, or a split was found twice.
    """
    found: dict[str, GoPro] = {}
    blur = "blur_gamma" if gamma else "blur"
    for source, folder in _folders(sources):
        clip = (folder / "sharp").is_dir() and ((folder / "blur").is_dir() or (folder / "blur_gamma").is_dir())
        flat = (folder / "input").is_dir() and (folder / "target").is_dir()
        if not clip and not flat:
            continue
        split, name = _split(folder, source)
        gt_root = folder / ("sharp" if clip else "target")
        lq_root = folder / (blur if clip else "input")
        if (gt_root / FOLDER_RECORD).is_file():  # links made by an earlier run
            continue
        if gamma and not (clip and lq_root.is_dir()):
            raise ValueError(f"gamma: expected a folder blur_gamma in {folder}, got none. Remove --gamma.")
        if not lq_root.is_dir():
            raise ValueError(f"{folder}: expected a folder blur beside sharp, got none. Or set --gamma.")
        prefix = f"{name}-" if name else ""
        pairs = {prefix + key: pair for key, pair in _partners(gt_root, lq_root).items()}
        there = found.setdefault(split, GoPro({}, set()))
        if twice := next((key for key in pairs if key in there.pairs), None):
            raise ValueError(
                f"{pairs[twice].gt}: expected each image once, got {there.pairs[twice].gt} as well. "
                "Name the folder of only one of them as the source."
            )
        there.pairs.update(pairs)
        there.folders.add(folder.parent if clip else folder)
    found = {split: found[split] for split in GOPRO_PAIRS if split in found and found[split].pairs}
    if not found:
        raise _none_below(sources, "train/CLIP/{blur,sharp} or train/{input,target} with images")
    return found


def _split(folder: Path, source: Path) -> tuple[str, str]:
    """Return the split of a folder, and its path relative to the split's folder."""
    parts = (source.name, *folder.relative_to(source).parts)
    for at in range(len(parts) - 1, -1, -1):
        if parts[at].lower() in GOPRO_PAIRS:
            return parts[at].lower(), "-".join(parts[at + 1 :])
    raise ValueError(f"{folder}: expected a parent folder train or test, got neither. Move it into one.")


def gopro_crops(root: str | Path) -> list[Path]:
    """Return the folders of the sharp and the blurred training crops."""
    return [absolute(root) / "train" / name for name in ("sharp_crops", "blur_crops")]


def prepare_gopro(
    sources: Sequence[str], root: str | Path, *, grid: Grid, gamma: bool = False, **how: Any
) -> list[str]:
    """Run ``vsr data prepare gopro``; return lines that describe the result. ``how`` has the arguments of ``Work``."""
    work = Work(**how)
    root = absolute(root)
    folders = opened(sources, root, dry_run=work.dry_run)
    if work.dry_run and not folders:
        return [NOT_UNPACKED]
    lines = []
    made_with = {"gamma": True} if gamma else {}
    for split, found in find_gopro(folders, gamma=gamma).items():
        if len(found.pairs) != GOPRO_PAIRS[split]:
            lines.append(f"note: {split} has {len(found.pairs)} pairs; the official set has {GOPRO_PAIRS[split]}")
        common = Path(os.path.commonpath(found.folders))
        if split == "train":
            plan = plan_cuts(found.pairs, grid)
            outputs = [Output(cuts, place, common) for cuts, place in zip(plan, gopro_crops(root), strict=True)]
            lines += write_cuts(outputs, asdict(grid) | made_with, work)
            continue
        for number, name in enumerate(("target", "input")):
            files = {key: pair[number] for key, pair in found.pairs.items()}
            lines.append(_whole_images(files, root / "test" / name, common, made_with, work))
    return lines


def _whole_images(files: Mapping[str, Path], target: Path, source: Path, made_with: dict[str, bool], work: Work) -> str:
    """Create a folder of links to images, unless they are already there, or an LMDB of them."""
    if work.lmdb is not None:
        cuts = [Cut(path, {name: Region(0, 0, *image_size(path))}) for name, path in files.items()]
        write_cuts([Output(cuts, target, source)], {"whole": True, **made_with}, work)
        return f"{target}.lmdb: {len(files)} images{work.planned}"
    if {path.parent for path in files.values()} == {target}:
        return f"{target}: {len(files)} images, as downloaded"
    with target_folder(target, {"links_to": way_to(source, target), **made_with}, dry_run=work.dry_run) as folder:
        if not work.dry_run:
            for name, path in files.items():
                write_once(folder / f"{name}{path.suffix}", functools.partial(_link, place=way_to(path, folder)))
    return f"{target}: {len(files)} links{work.planned}"


def _link(link: Path, place: str) -> None:
    link.unlink(missing_ok=True)  # left by a killed run
    link_or_copy(link, place)


# --- SIDD ----------------------------------------------------------------------------------------


def find_sidd(sources: Sequence[Path]) -> dict[str, ImagePair]:
    """Find SIDD's pairs ``*_NOISY_*.PNG`` and ``*_GT_*.PNG`` in folders, named as in NAFNet: without ``_NOISY``."""
    pairs: dict[str, ImagePair] = {}
    for _, folder in _folders(sources):
        images = _images(folder)
        noisy = {_NOISY.sub("", name): path for name, path in images.items() if _NOISY.search(name)}
        clean = {_CLEAN.sub("", name): path for name, path in images.items() if _CLEAN.search(name)}
        for here, there, kind in ((noisy, clean, "_GT_"), (clean, noisy, "_NOISY_")):
            if alone := [path for name, path in here.items() if name not in there]:
                raise ValueError(f"{alone[0]}: expected its {kind} partner beside it, got none. Download it again.")
        for name, path in noisy.items():
            if name in pairs:
                raise ValueError(f"{path}: expected a unique name, got that of {pairs[name].lq}. Rename one.")
            pairs[name] = ImagePair(clean[name], path)
    if not pairs:
        raise _none_below(sources, "images *_NOISY_*.PNG and *_GT_*.PNG")
    return pairs


def find_blocks(sources: Sequence[Path]) -> tuple[Path, Path] | None:
    """Return SIDD's two .mat files of validation blocks, clean and noisy; None if both are missing."""
    found: dict[str, Path] = {}
    for _, folder in _folders(sources):
        found |= {name: folder / f"{name}.mat" for name in SIDD_BLOCKS if (folder / f"{name}.mat").is_file()}
    if not found:
        return None
    if missing := [name for name in SIDD_BLOCKS if name not in found]:
        raise ValueError(f"source: expected {missing[0]}.mat beside the other .mat file, got none. Download it.")
    return found[SIDD_BLOCKS[0]], found[SIDD_BLOCKS[1]]


def read_blocks(path: Path) -> npt.NDArray[np.uint8]:
    """Return the blocks (image, block, h, w, 3) RGB in one of SIDD's .mat files."""
    import scipy.io  # slow, and only needed here; already required by scikit-image

    try:
        blocks = scipy.io.loadmat(str(path), variable_names=[path.stem]).get(path.stem)
    except Exception as error:  # scipy raises many kinds for damaged files
        raise ValueError(
            f"{path}: expected a complete .mat file (version 5), but scipy cannot read it: "
            f"{type(error).__name__}: {error}. Download it again."
        ) from error
    if not isinstance(blocks, np.ndarray) or blocks.dtype != np.uint8 or blocks.ndim != 5 or blocks.shape[4] != 3:
        got = f"{blocks.dtype} {blocks.shape}" if isinstance(blocks, np.ndarray) else "none"
        raise ValueError(f"{path}: expected an array {path.stem}, uint8 (image, block, h, w, 3), got {got}.")
    return blocks


def write_blocks(folder: Path, path: Path) -> int:
    """Write the blocks of a .mat file as PNG files IMAGE_BLOCK.png, counted from 1; return their number."""
    blocks = read_blocks(path)
    for image, row in enumerate(blocks, start=1):
        for number, block in enumerate(row, start=1):
            write_image_once(folder / f"{image:04d}_{number:02d}.png", block)
    return blocks.shape[0] * blocks.shape[1]


def prepare_sidd(sources: Sequence[str], root: str | Path, *, grid: Grid, **how: Any) -> list[str]:
    """Run ``vsr data prepare sidd``, in the way of ``prepare_gopro``; the validation blocks need both .mat files."""
    work = Work(**how)
    root = absolute(root)
    folders = opened(sources, root, dry_run=work.dry_run)
    if work.dry_run and not folders:
        return [NOT_UNPACKED]
    pairs = find_sidd(folders)
    blocks = find_blocks(folders)
    lines = []
    if len(pairs) != SIDD_PAIRS:
        lines.append(f"note: train has {len(pairs)} pairs; SIDD Medium has {SIDD_PAIRS}")
    common = Path(os.path.commonpath([pair.lq.parent.parent for pair in pairs.values()]))  # the folder Data
    places = (root / "train" / "gt_crops", root / "train" / "input_crops")
    outputs = [Output(cuts, place, common) for cuts, place in zip(plan_cuts(pairs, grid), places, strict=True)]
    lines += write_cuts(outputs, asdict(grid), work)
    if blocks is None:
        lines.append(f"note: no validation blocks: {' and '.join(f'{name}.mat' for name in SIDD_BLOCKS)} are missing")
        return lines
    for name, path in zip(("gt_crops", "input_crops"), blocks, strict=True):
        lines.append(_blocks(path, root / "val" / name, work))
    return lines


def _blocks(path: Path, target: Path, work: Work) -> str:
    """Write the blocks of a .mat file as PNG files, and if LMDBs are asked for, also one of them."""
    with target_folder(target, {"made_of": way_to(path, target)}, sources=[path], dry_run=work.dry_run) as folder:
        if work.dry_run:
            return f"{target}: the blocks of {path.name} (planned)"
        (count,) = run_jobs(functools.partial(write_blocks, folder), [path], workers=0, what=path.name, unit="files")
    if work.lmdb is None:
        return f"{target}: {count} blocks"
    made = make_lmdb(Recipe(str(target), f"{target}.lmdb", work.lmdb), workers=max(1, work.workers), resume=True)
    return f"{made}: {count} blocks"
