"""Prepare Vimeo-90K's septuplets for training: verify them; make lists, LR frames, LMDBs and option lines.

    OUTPUT/unpacked/vimeo_septuplet/sequences/00001/0001/im1.png   content of the zip archive
           vimeo_septuplet_matlabLRx4/sequences/00001/0001/im1.png  LR by antialiased bicubic reduction, on request
           vimeo_septuplet_BDLRx4/sequences/...                     LR by blur and subsampling (BD), on request
           meta_info_Vimeo90K_train_GT.txt ...                      BasicSR's lists
           vimeo90k_train_GT_only4th.lmdb ...                       on request

Source: Xue et al., Video Enhancement with Task-Oriented Flow (IJCV 2019).
"""

import logging
import os
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from itertools import groupby, islice
from pathlib import Path

import numpy as np

from vsr.data.degradations.blur import BlurDown, DUFDown
from vsr.data.degradations.filters import reduced_blocks
from vsr.data.files.lmdb_reader import LmdbStorage
from vsr.data.files.roots import absolute, existing
from vsr.media.images import Frame, image_size, read_image
from vsr.tools.prepare.downloads import Archive, fetch_archives, refuse_file_as_root
from vsr.tools.prepare.jobs import announce_images, run_jobs, target_folder
from vsr.tools.prepare.lmdb_writer import Recipe
from vsr.tools.prepare.outputs import first_faults, lmdb_of, quoted, write_image_once, write_lines
from vsr.utils.archives import safe_unpack
from vsr.utils.files import read_text, way_to
from vsr.utils.resize import imresize

log = logging.getLogger(__name__)

PAGE = "http://toflow.csail.mit.edu"
ARCHIVE = Archive("vimeo_septuplet.zip", {"csail": "http://data.csail.mit.edu/tofu/dataset/vimeo_septuplet.zip"})

LISTS = {  # the archive's lists, and third-party subsets of its test list by the speed of motion
    "train": ("sep_trainlist.txt",),
    "test": ("sep_testlist.txt",),
    "test_fast": ("fast_testset.txt", "sep_fast_testset.txt"),
    "test_medium": ("medium_testset.txt", "sep_medium_testset.txt"),
    "test_slow": ("slow_testset.txt", "sep_slow_testset.txt"),
}
FRAMES = 7  # of a septuplet
_FILES = [f"im{i}.png" for i in range(1, FRAMES + 1)]

LR = {"bicubic": "matlabLR", "bd": "BDLR", "duf": "DUFLR"}  # common names of the folders


@dataclass(frozen=True)
class VimeoOptions:
    """The arguments of ``vsr data prepare vimeo90k``; see its help."""

    root: str
    output: str | None = None
    download: bool = False
    lr: Sequence[str] = ()
    scale: int = 4
    lmdb: str | None = None
    lmdb_gt: str = "im4"
    allow_incomplete: bool = False

    def __post_init__(self) -> None:
        if self.scale < 2:
            raise ValueError(f"scale: expected 2 or more, got {self.scale}.")

    @property
    def folder(self) -> Path:
        return absolute(self.output or os.path.join(self.root, "prepared"))


@dataclass(frozen=True)
class Vimeo:
    """Prepared Vimeo-90K.

    Args:
        sequences: Root of the septuplets.
        lists: The septuplets of each list: train, test, test_fast ...
        lr: Root of the LR frames of each kind.
        lmdbs: LMDBs of the training septuplets, for 'gt' and each kind of LR.
    """

    folder: Path
    sequences: Path
    lists: Mapping[str, Sequence[str]]
    scale: int
    lr: Mapping[str, Path] = field(default_factory=dict)
    lmdbs: Mapping[str, Path] = field(default_factory=dict)


def prepare_vimeo90k(options: VimeoOptions, *, workers: int, dry_run: bool = False) -> Vimeo:
    """Download, unpack and verify the septuplets, and make the requested outputs; call it again to continue.

    Raises:
        FileNotFoundError: The root, or Vimeo-90K in it, is missing.
        ValueError: Frames are missing, the archive is damaged or unsafe, or the output folder has other content.
        OSError: The download failed, or the disk is full or read-only.
    """
    root = absolute(options.root)
    refuse_file_as_root(root)
    recipe = {"data": "Vimeo-90K", "root": way_to(root, options.folder), "scale": options.scale}
    with target_folder(options.folder, recipe, dry_run=True) as folder:
        only_planned = dry_run and not (root / ARCHIVE.file).is_file()
        if options.download and not fetch_archives([ARCHIVE], root, server="csail", page=PAGE, dry_run=only_planned):
            return Vimeo(folder, folder / "unpacked", {}, options.scale)
        existing(str(root), "root")
        _sequences(root, folder, dry_run=True, announce=True)  # the data must exist before anything is written
    with target_folder(options.folder, recipe, dry_run=dry_run) as folder:
        sequences = _sequences(root, folder, dry_run=dry_run)
        if sequences is None:  # in a dry run, before the archive is unpacked
            return Vimeo(folder, folder / "unpacked", {}, options.scale)
        lists = _lists(sequences, root)
        sizes = _verified(sequences, lists, options, workers)
        lists = {name: [septuplet for septuplet in lists[name] if septuplet in sizes] for name in lists}
        for name, septuplets in lists.items():
            log.info("%s: %d septuplets", name, len(septuplets))
        lr = {
            kind: folder / f"vimeo_septuplet_{LR[kind]}x{options.scale}" / "sequences"
            for kind in dict.fromkeys(options.lr)
        }
        for kind, target in lr.items():
            check_kind(sequences, target, folder / lmdb_name(kind, options.scale), kind, options.scale, sizes)
            pixels = FRAMES * sum(height * width for height, width in sizes.values()) // options.scale**2
            firsts = [sequences / name / "im1.png" for name in sizes]
            announce_images(target, firsts, images=FRAMES * len(sizes), pixels=pixels)
        made = Vimeo(folder, sequences, lists, options.scale, lr)
        if dry_run:
            return made
        for name, septuplets in lists.items():
            lines = [f"{each} {FRAMES} ({sizes[each][0]},{sizes[each][1]},3)" for each in septuplets]
            write_lines(folder / f"meta_info_Vimeo90K_{name}_GT.txt", lines)
        for kind, target in lr.items():
            jobs = [(sequences / name, target / name, kind, options.scale) for name in sizes]
            run_jobs(_reduce, jobs, workers=workers, what=str(target), unit="septuplets")
        return replace(made, lmdbs=_lmdbs(made, options, workers))


# --- sources -------------------------------------------------------------------------------------


def _sequences(root: Path, folder: Path, *, dry_run: bool, announce: bool = False) -> Path | None:
    """Return the folder sequences, unpacking the archive if necessary; None if a dry run would have to unpack it."""
    found = _find(root)
    if found is not None:
        return found
    archive = root / ARCHIVE.file
    if archive.is_file():
        safe_unpack(archive, folder / "unpacked", dry_run=dry_run, announce=announce)
        if dry_run:
            return None
    found = _find(folder / "unpacked")
    if found is None:
        raise FileNotFoundError(
            f"root: expected Vimeo-90K in '{root}', as {ARCHIVE.file} or unpacked, with sep_trainlist.txt beside the "
            f"folder sequences, got neither. Download the archive from {PAGE} into it, or add --download."
        )
    return found


def _find(root: Path) -> Path | None:
    """Return a folder ``sequences`` with one of the archive's lists beside it, at most two levels down."""
    for pattern in ("", "*/", "*/*/"):
        for sequences in sorted(root.glob(f"{pattern}sequences")):
            lists = (file for name in ("train", "test") for file in LISTS[name])
            if sequences.is_dir() and any((sequences.parent / file).is_file() for file in lists):
                return sequences
    return None


def _lists(sequences: Path, root: Path) -> dict[str, list[str]]:
    """Read the existing lists, with lines such as 00001/0001."""
    lists = {}
    for name, files in LISTS.items():
        places = (folder / file_name for folder in (sequences.parent, root) for file_name in files)
        file = next(filter(Path.is_file, places), None)
        if file is None:
            continue
        lines = [line.strip() for line in read_text(file).split("\n")]
        for number, line in enumerate(lines, start=1):
            parts = line.split("/")
            if line and (len(parts) != 2 or not all(part.isdecimal() for part in parts)):
                raise ValueError(f"{file}:{number}: expected a line such as 00001/0001, got '{line[:100]}'.")
        lists[name] = sorted({line for line in lines if line})
        if not lists[name]:
            raise ValueError(f"{file}: expected lines such as 00001/0001, got an empty file.")
    return lists


def _verified(
    sequences: Path, lists: Mapping[str, Sequence[str]], options: VimeoOptions, workers: int
) -> dict[str, tuple[int, int]]:
    """Return (height, width) of every septuplet; raise ValueError if frames are missing, unless that is allowed."""
    names = sorted({name for septuplets in lists.values() for name in septuplets})
    jobs = [(sequences, list(group)) for _, group in groupby(names, lambda name: name.partition("/")[0])]
    sizes: dict[str, tuple[int, int]] = {}
    wrong: list[str] = []
    for found, faults in run_jobs(_look, jobs, workers=workers, what="verified", unit="folders"):
        sizes |= found
        wrong += faults
    if wrong and not options.allow_incomplete:
        raise ValueError(
            f"root: expected all {len(names)} septuplets of the lists in '{sequences}', but {first_faults(wrong)}. "
            f"Unpack {ARCHIVE.file} again, or skip these with --allow_incomplete."
        )
    for line in wrong:
        log.info("skipped: %s", line)
    if not sizes:
        raise ValueError(f"root: expected complete septuplets in '{sequences}', got none.")
    return sizes


def _look(job: tuple[Path, list[str]]) -> tuple[dict[str, tuple[int, int]], list[str]]:
    """Return the sizes of valid septuplets, and the errors of others."""
    sequences, names = job
    sizes = {}
    faults = []
    for name in names:
        missing = [file for file in _FILES if not _has_content(sequences / name / file)]
        if missing:
            faults.append(f"{name} lacks {', '.join(missing)}")
        else:
            sizes[name] = image_size(sequences / name / "im1.png")
    return sizes, faults


def _has_content(path: Path) -> bool:
    return path.is_file() and path.stat().st_size > 0


# --- output --------------------------------------------------------------------------------------


def _reduce(job: tuple[Path, Path, str, int]) -> None:
    """Make the LR frames of a septuplet."""
    source, target, kind, scale = job
    for file in _FILES:
        if not (target / file).exists():
            low = reduced(read_image(source / file), kind, scale, str(source / file))
            write_image_once(target / file, low)


def _lmdbs(made: Vimeo, options: VimeoOptions, workers: int) -> dict[str, Path]:
    """Build the LMDBs of the training septuplets with BasicSR's names: one for GT, and one for each kind of LR."""
    if options.lmdb is None or "train" not in made.lists:
        return {}
    septuplets = made.lists["train"]
    every = made.folder / "meta_info_Vimeo90K_train_GT.txt"
    fourth = made.folder / "only4th.txt"
    write_lines(fourth, [f"{septuplet}/im4" for septuplet in septuplets])
    alone = options.lmdb_gt == "im4"
    of_gt = made.folder / f"vimeo90k_train_GT_{'only4th' if alone else 'all'}.lmdb"
    wanted = {"gt": (made.sequences, of_gt, fourth if alone else every)}
    for kind, root in made.lr.items():
        wanted[kind] = (root, made.folder / lmdb_name(kind, made.scale), every)
    lmdbs = {}
    for kind, (root, target, only) in wanted.items():
        recipe = Recipe(str(root), str(target), options.lmdb, only=str(only))
        lmdbs[kind] = lmdb_of(recipe, len(septuplets) * (1 if only == fourth else FRAMES), workers=workers)
    return lmdbs


# --- lines for option files ----------------------------------------------------------------------


def option_lines(made: Vimeo) -> str:
    """Return the data sets for an option file, one pair for each kind of LR frames."""
    kinds: list[str | None] = list(made.lr)
    return "\n".join(_pair(made, kind) for kind in kinds or [None])


def _pair(made: Vimeo, kind: str | None) -> str:
    lines = [f"# {f'LR: {kind}' if kind else 'LQ is made from GT'}", f"scale: {made.scale}", "datasets:"]
    for phase, name, dataset in (
        ("train", "train", "Vimeo90KDataset"),
        ("val", "test", "VideoTestVimeo90KDataset"),
    ):
        if name not in made.lists:
            continue
        lmdbs = made.lmdbs if phase == "train" and (kind is None or kind in made.lmdbs) else {}
        lines += [f"  {phase}:", f"    type: {dataset}"]
        lines += [f"    dataroot_gt: {quoted(lmdbs.get('gt', made.sequences))}"]
        if kind is not None:
            lines += [f"    dataroot_lq: {quoted(lmdbs.get(kind, made.lr[kind]))}"]
        lines += [f"    meta_info_file: {quoted(made.folder / f'meta_info_Vimeo90K_{name}_GT.txt')}"]
        lines += [f"    io_backend: {{type: {'lmdb' if lmdbs else 'disk'}}}"]
    return "\n".join(lines) + "\n"


# --- the kinds of LR frames ---------------------------------------------------------------------------

_BLURS = {"bd": BlurDown(), "duf": DUFDown()}
_COMPARED = 20  # existing frames to check


def reduced(image: Frame, kind: str, scale: int, name: str) -> Frame:
    """Return a downscaled uint8 image (h, w, 3), whose sides must be multiples of ``scale``; ``name`` is for errors.

    Kinds: bicubic is antialiased, like MATLAB's imresize; bd is like ``BlurDown``, and duf like ``DUFDown``.
    """
    if image.shape[0] % scale or image.shape[1] % scale:
        raise ValueError(
            f"{name}: expected sides that are multiples of the scale {scale}, got {image.shape[0]}x{image.shape[1]}."
        )
    if kind == "bicubic":
        return imresize(image, 1 / scale)
    blurred = reduced_blocks(image.astype(np.float32), scale, _BLURS[kind].blur(scale))
    return np.rint(blurred).clip(0, 255).astype(np.uint8)


def lmdb_name(kind: str, scale: int) -> str:
    """Return the name of the LMDB with all seven frames; for bicubic x4 it is BasicSR's."""
    prefix = LR[kind].removesuffix("LR").removeprefix("matlab")
    return f"vimeo90k_train_{prefix}LR7frames{'' if scale == 4 else f'_x{scale}'}.lmdb"


def check_kind(sequences: Path, frames: Path, lmdb: Path, kind: str, scale: int, names: Iterable[str]) -> None:
    """Raise ValueError if existing LR frames are of another ``kind``, as one folder must not mix two.

    The septuplets ``names`` have their GT in ``sequences``, and their LR in ``frames`` or ``lmdb``, if these exist.
    """
    if kind not in _BLURS:
        return
    names = list(names)
    for place, found in ((frames.parent, _of_folder(frames, names)), (lmdb, _of_lmdb(lmdb, names))):
        pairs = ((read_image(sequences / name), low) for name, low in islice(found, _COMPARED))
        far = _distances(pairs, scale, tuple(_BLURS))
        nearest = min(far, key=lambda each: far[each])
        if far[kind] > far[nearest]:
            way = f"Rename it to {place.name.replace(LR[kind], LR[nearest])}, which --lr {nearest} continues"
            raise ValueError(
                f"{place}: expected LR frames of the kind '{kind}', got '{nearest}'. "
                f"{'Give it another name' if place == lmdb else way}, or remove it; then run this command again."
            )


def _distances(pairs: Iterable[tuple[Frame, Frame]], scale: int, kinds: Sequence[str]) -> dict[str, float]:
    """Return the mean difference between the LR of (GT, LR) pairs and that of each kind, in levels; 0 without pairs."""
    found: dict[str, list[float]] = {kind: [] for kind in kinds}
    for gt, low in pairs:
        for kind, levels in found.items():
            levels.append(float(np.abs(reduced(gt, kind, scale, "gt").astype(np.int16) - low).mean()))
    return {kind: sum(levels) / max(1, len(levels)) for kind, levels in found.items()}


def _of_folder(frames: Path, names: Iterable[str]) -> Iterator[tuple[str, Frame]]:
    if frames.is_dir():
        for name in names:
            if (path := frames / name / "im1.png").is_file():
                yield f"{name}/im1.png", read_image(path)


def _of_lmdb(lmdb: Path, names: Iterable[str]) -> Iterator[tuple[str, Frame]]:
    if lmdb.is_dir():
        storage = LmdbStorage()
        held = set(storage.images(str(lmdb), "lmdb"))
        for name in names:
            if f"{name}/im1.png" in held:
                yield f"{name}/im1.png", storage.read(os.path.join(lmdb, name, "im1.png"))
