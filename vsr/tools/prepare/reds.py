"""Prepare REDS for training: arrange the clips of val as 240 to 269 beside those of train; lists, LMDBs, option lines.

OUTPUT/unpacked/train_sharp/...                content of the zip archives
       train_sharp/000 ... 269                 links, or copies
       train_sharp_bicubic/X4/000 ... 269
       meta_info_REDS_GT.txt ...               BasicSR's lists
       sources.txt                             the source of each clip
       REDS4/GT/000 011 015 020                on request, as in BasicSR
       train_sharp_with_val.lmdb ...           on request
"""

import functools
import logging
import os
import shlex
import shutil
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from vsr.data.files.flow import default_flow_root
from vsr.data.files.roots import absolute, existing
from vsr.media.images import image_size
from vsr.tools.prepare.downloads import fetch_archives, refuse_file_as_root
from vsr.tools.prepare.jobs import images_in, run_jobs, target_folder
from vsr.tools.prepare.lmdb_writer import Recipe
from vsr.tools.prepare.outputs import first_faults, lmdb_of, quoted, write_lines
from vsr.tools.prepare.reds_files import (
    ARCHIVES,
    COUNTS,
    FRAMES,
    KINDS,
    PAGE,
    REDS4,
    SERVERS,
    SUBSETS,
    SUPER_RESOLUTION,
    Clips,
    Found,
    Reds,
    archives_below,
    clips_below,
    faults,
    unpack_missing,
)
from vsr.utils.disk_space import announce_need
from vsr.utils.files import way_to, write_once
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

OFFICIAL4 = ("240", "241", "246", "257")  # from val, by the new numbers; BasicSR's smaller validation set
OF_RECIPES = "datasets/REDS/prepared"


@dataclass(frozen=True)
class RedsOptions:
    """The arguments of ``vsr data prepare reds``; see its help. ``needed`` names subsets that must exist as well."""

    root: str
    output: str | None = None
    subsets: Sequence[str] = ()
    download: bool = False
    server: str = SERVERS[0]
    regroup: str = "links"
    reds4: bool = False
    lmdb: str | None = None
    allow_incomplete: bool = False
    needed: Sequence[str] = ()

    @property
    def folder(self) -> Path:
        return absolute(self.output or os.path.join(self.root, "prepared"))


def prepare_reds(options: RedsOptions, *, workers: int, dry_run: bool = False) -> Reds:
    """Download, unpack, verify and arrange REDS; call it again to continue an interrupted run.

    Raises:
        FileNotFoundError: The root, or REDS in it, is missing.
        ValueError: Clips or frames are missing, an archive is damaged or unsafe, sizes do not match, or the
            output folder has other content.
        OSError: A download failed, or the disk is full or read-only.
    """
    root = absolute(options.root)
    refuse_file_as_root(root)
    asked = options.subsets or (SUPER_RESOLUTION if options.download else ())
    recipe = {"data": "REDS", "root": way_to(root, options.folder), "regroup": options.regroup}
    with target_folder(options.folder, recipe, dry_run=True) as folder:
        if options.download and options.server == "snu":
            log.info("--server snu: the author of REDS no longer lists this server. If it fails, remove the flag")
        archives = [ARCHIVES[subset] for subset in asked]
        if options.download and not fetch_archives(archives, root, server=options.server, page=PAGE, dry_run=dry_run):
            return Reds(folder, {}, {})
        existing(str(root), "root")
        planned = _sets(root, options, asked, dry_run=True)  # everything must exist before anything is written
    with target_folder(options.folder, recipe, dry_run=dry_run) as folder:
        for name, found in planned.items():
            log.info("%s: %d clips", folder / name, len(found))
        _announce_copies(folder, planned, options)
        if dry_run:
            return Reds(folder, planned, {})
        sets = _sets(root, options, asked, dry_run=False)
        _check_sizes(sets)
        for name, found in sets.items():
            _place(folder / name, found, copy=options.regroup == "copy", workers=workers)
        if options.reds4:
            _place_reds4(folder, sets, copy=options.regroup == "copy", workers=workers)
        _write_lists(folder, sets)
        lmdbs = {name: _lmdb(folder, name, sets, options.lmdb, workers) for name in sets} if options.lmdb else {}
    return Reds(folder, sets, lmdbs)


# --- sources -------------------------------------------------------------------------------------


def _sets(root: Path, options: RedsOptions, asked: Sequence[str], *, dry_run: bool) -> dict[str, dict[str, Found]]:
    """Return the clips by their target folders; unpack archives if necessary, except in a dry run."""
    clips = _gather(root, options.folder, asked, dry_run=dry_run)
    named = {*(asked or clips), *options.needed}
    wanted = [subset for subset in SUBSETS if subset in named]  # train first, because clips of val are added to it
    clips = _verified({subset: clips[subset] for subset in wanted if subset in clips}, wanted, options, verbose=dry_run)
    return _arranged(clips, regroup=options.regroup != "none", verbose=dry_run)


def _gather(root: Path, folder: Path, asked: Sequence[str], *, dry_run: bool) -> Clips:
    """Find the clips in the root; unpack the archives of incomplete subsets."""
    clips = clips_below(root, skip=folder)
    archives = {subset: files for subset, files in archives_below(root).items() if not asked or subset in asked}
    unpacked = folder / "unpacked"
    clips = unpack_missing(clips, archives, unpacked, dry_run=dry_run)
    if unpacked.is_dir():  # the archives may have been removed since then
        for subset, found in clips_below(unpacked).items():
            clips[subset] = dict(sorted({**found, **clips.get(subset, {})}.items()))
    if not clips:
        raise FileNotFoundError(
            f"root: expected REDS in '{root}', as zip archives such as train_sharp.zip or unpacked as "
            f"train_sharp/000/00000000.png, got neither. Download the archives from {PAGE} into it, or add --download."
        )
    missing = [name for name in SUPER_RESOLUTION if name not in clips and not asked]
    if missing and dry_run:
        log.info("missing: %s", ", ".join(f"{name} ({name}.zip)" for name in missing))
    return clips


def _verified(clips: Clips, wanted: Iterable[str], options: RedsOptions, *, verbose: bool) -> Clips:
    """Return the clips to use; raise ValueError if others are missing, unless that is allowed."""
    wrong = faults(clips, wanted)
    if wrong and not options.allow_incomplete:
        raise ValueError(
            f"root: expected all of REDS's {', '.join(wanted)} in '{options.root}', but {first_faults(wrong)}. "
            "Add the archives, or unpack them again, or use the complete clips with --allow_incomplete."
        )
    for line in wrong if verbose else ():
        log.info("%s", line)
    usable: Clips = {}
    for split in COUNTS:  # all kinds of LQ must have the same clips, with the same frames
        kinds = {subset: found for subset, found in clips.items() if subset.startswith(f"{split}_")}
        lengths = [{(name, clip.frames) for name, clip in found.items()} for found in kinds.values()]
        common = dict(set.intersection(*lengths)) if kinds else {}
        names = {name for name, frames in common.items() if frames == FRAMES} or set(common)
        if verbose and (others := sorted({name for found in kinds.values() for name in found} - names)):
            log.info("%s: %d incomplete clips are left out: %s", split, len(others), and_more(others))
        if names:
            usable |= {subset: {name: found[name] for name in sorted(names)} for subset, found in kinds.items()}
    if not usable:
        raise ValueError(
            f"root: expected clips with equally many frames in {', '.join(wanted)} of '{options.root}', got none. "
            f"{wrong[0]}."
        )
    return usable


def _arranged(clips: Clips, *, regroup: bool, verbose: bool) -> dict[str, dict[str, Found]]:
    """Return the clips by target folder, with their new names."""
    kinds = {
        split: {subset.removeprefix(f"{split}_") for subset in clips if subset.startswith(split)} for split in COUNTS
    }
    lacking = sorted(kinds["train"] - kinds["val"])
    if regroup and kinds["val"] and lacking and verbose:
        log.info("val is kept separate: %s is missing", ", ".join(f"val_{kind}" for kind in lacking))
    sets: dict[str, dict[str, Found]] = {}
    for subset, found in clips.items():
        split, _, kind = subset.partition("_")
        below = "/X4" if kind.endswith("bicubic") else ""
        if split == "val" and regroup and not lacking and kind in kinds["train"]:
            sets[f"train_{kind}{below}"] |= {f"{COUNTS['train'] + int(name):03d}": clip for name, clip in found.items()}
        else:
            sets[f"{subset}{below}"] = dict(found)
    return sets


def _check_sizes(sets: Mapping[str, Mapping[str, Found]]) -> None:
    """Raise ValueError unless the LQ frames of a clip have a quarter of the sides of its GT, or the same size."""
    for name, found in sets.items():
        split, _, kind = name.partition("/")[0].partition("_")
        sharp = sets.get(f"{split}_sharp")
        if sharp is None or kind == "sharp":
            continue
        scale = 4 if kind.endswith("bicubic") else 1
        for clip in found.keys() & sharp.keys():
            low, high = (_size(where[clip]) for where in (found, sharp))
            if high != (scale * low[0], scale * low[1]):
                raise ValueError(
                    f"{found[clip].folder}: expected frames of 1/{scale} of the sides in {sharp[clip].folder}, "
                    f"{high[0]}x{high[1]}, got {low[0]}x{low[1]}. One of them belongs to another data set."
                )


def _size(clip: Found) -> tuple[int, int]:
    return image_size(clip.folder / images_in(clip.folder)[0])


# --- output --------------------------------------------------------------------------------------


def _announce_copies(folder: Path, sets: Mapping[str, Mapping[str, Found]], options: RedsOptions) -> None:
    """Log the space for copies of the frames, and for LMDBs of about their size. Links need none."""
    asked = {"copies": options.regroup == "copy", "LMDBs": options.lmdb is not None}
    kinds = [kind for kind, is_asked in asked.items() if is_asked]
    clips = [clip for found in sets.values() for clip in found.values()]
    if kinds and all(clip.folder.is_dir() for clip in clips):
        size = sum(clip.frames * (clip.folder / images_in(clip.folder)[0]).stat().st_size for clip in clips)
        files = sum(clip.frames for clip in clips) if asked["copies"] else 0
        announce_need(folder, len(kinds) * size, " and ".join(kinds), files=files)
    else:
        for kind in kinds:
            log.info("%s: the %s need about as much space as the unpacked frames", folder, kind)


def _place(target: Path, clips: Mapping[str, Found], *, copy: bool, workers: int) -> None:
    """Add clips to a folder as links or copies."""
    target.mkdir(parents=True, exist_ok=True)
    if copy:
        jobs = [(clip.folder, target / name) for name, clip in clips.items()]
        run_jobs(_copy_clip, jobs, workers=workers, what=str(target), unit="clips")
        return
    for name, clip in clips.items():
        goal = Path(way_to(clip.folder, target))  # Windows cannot follow a link whose target has forward slashes
        link = target / name
        if link.is_symlink():
            if link.readlink() == goal:
                continue
            link.unlink()  # Windows cannot rename one link to a folder over another
        try:
            link.symlink_to(goal, target_is_directory=True)
        except OSError as error:
            raise OSError(
                error.errno, f"{link}: links cannot be created here: {error.strerror}. Use --regroup copy for copies"
            ) from error


def _copy_clip(job: tuple[Path, Path]) -> None:
    source, target = job
    for name in images_in(source):
        write_once(target / name, functools.partial(shutil.copyfile, source / name))


def _place_reds4(folder: Path, sets: Mapping[str, Mapping[str, Found]], *, copy: bool, workers: int) -> None:
    for name, clips in sets.items():
        split, _, kind = name.partition("/")[0].partition("_")
        if split == "train" and all(clip in clips for clip in REDS4):
            target = folder / "REDS4" / ("GT" if kind == "sharp" else kind)
            _place(target, {clip: clips[clip] for clip in REDS4}, copy=copy, workers=workers)
        elif split == "train":
            log.info("%s: not added to the folder REDS4, which needs the clips %s", name, ", ".join(REDS4))


def _write_lists(folder: Path, sets: Mapping[str, Mapping[str, Found]]) -> None:
    """Write BasicSR's lists of clips, and the source of each clip."""
    sources = ((f"{name}/{clip}", found.folder) for name, clips in sets.items() for clip, found in clips.items())
    write_lines(folder / "sources.txt", [f"{name}\t{way_to(source, folder)}" for name, source in sources])
    train, val = (_main(sets, split) for split in ("train", "val"))
    lines = {clip: _line(clip, found) for clip, found in train.items()}
    for name, chosen in (("REDS", tuple(lines)), ("REDS4_test", REDS4), ("REDSofficial4_test", OFFICIAL4)):
        if chosen and all(clip in lines for clip in chosen):
            write_lines(folder / f"meta_info_{name}_GT.txt", [lines[clip] for clip in chosen])
    official = [line for clip, line in lines.items() if int(clip) >= COUNTS["train"]]
    official = official or [_line(clip, found) for clip, found in val.items()]
    if official:
        write_lines(folder / "meta_info_REDSval_official_test_GT.txt", official)


def _main(sets: Mapping[str, Mapping[str, Found]], split: str) -> Mapping[str, Found]:
    """Return the clips of a split: of the sharp frames, or of the first existing kind."""
    return next((sets[name] for kind in KINDS for name in sets if name.split("/")[0] == f"{split}_{kind}"), {})


def _line(name: str, clip: Found) -> str:
    height, width = _size(clip)
    return f"{name} {clip.frames} ({height},{width},3)"


def _lmdb(folder: Path, name: str, sets: Mapping[str, Mapping[str, Found]], encoding: str, workers: int) -> Path:
    """Build the LMDB of a folder of clips, with BasicSR's name for it."""
    regrouped = any(int(clip) >= COUNTS["train"] for clip in sets[name])
    target = folder / f"{name.partition('/')[0]}{'_with_val' if regrouped else ''}.lmdb"
    recipe = Recipe(str(folder / name), str(target), encoding)
    return lmdb_of(recipe, sum(clip.frames for clip in sets[name].values()), workers=workers)


# --- the lines for option files -----------------------------------------------------------------------

SECTIONS = "option_lines.txt"
_BLURRED, _CLEAR = "train_blur_bicubic/X4", "train_sharp_bicubic/X4"  # FMA-Net's LQ, and the frames for its flow


def write_option_lines(reds: Reds, flow: Path | None) -> Iterator[str]:
    """Write ``option_lines`` into the prepared folder; yield what the user does next."""
    yield f"prepared {', '.join(reds.sets)} in {reds.folder}"
    if flow is not None and _BLURRED not in reds.sets:
        yield "FMA-Net also needs train_blur_bicubic.zip and val_blur_bicubic.zip: add them, and run this again"
    if text := option_lines(reds, flow):
        write_lines(reds.folder / SECTIONS, text.splitlines())
        if reds.folder == absolute(OF_RECIPES) and not reds.lmdbs:
            yield "the recipes read this folder"
        else:
            yield f"the recipes read the files in {OF_RECIPES}; for these, copy lines from {reds.folder / SECTIONS}"


def option_lines(reds: Reds, flow: Path | None = None) -> str:
    """Return the data sets for an option file: a pair for each kind of LQ, and FMA-Net's with the root ``flow``."""
    if "train_sharp" not in reds.sets:
        return ""
    kinds: list[str | None] = [name for name in reds.sets if name.startswith("train_") and name != "train_sharp"]
    parts = [_pair(reds, name, flow) for name in kinds or [None]]
    if _BLURRED in reds.sets and _CLEAR in reds.sets:
        parts.append(_of_fmanet(reds, flow))
    return "\n".join(parts)


def _of_fmanet(reds: Reds, flow: Path | None) -> str:
    """Return the lines for FMA-Net: blurred and sharp LQ frames, and the flow of the latter."""
    roots = [*_roots(reds, dataroot_gt="train_sharp", dataroot_lq=_BLURRED), _backend(reds), "    val_partition: REDS4"]
    lines = ["# FMA-Net, see options/train/FMANet", "scale: 4", "datasets:", "  train:", "    type: FMANetDataset"]
    lines += [*roots, *_roots(reds, dataroot_lq_sharp=_CLEAR)]
    if flow is not None:
        lines.append(f"    dataroot_flow: {quoted(flow)}")
    else:
        clear = reds.folder / _CLEAR
        lines.append(
            "    find_flow: true # compute it during training; or once, with this command, and then use the line below:"
        )
        lines.append(f"    # vsr data flow {shlex.quote(str(clear))}")
        lines.append(f"    # dataroot_flow: {quoted(default_flow_root(clear))}")
    if all(clip in reds.sets["train_sharp"] for clip in REDS4):
        lines += ["  val:", "    type: FMANetTestDataset", *roots]
        lines.append("    gt_frames: all # for stage 1; remove it for stage 2")
    return "\n".join(lines) + "\n"


def _pair(reds: Reds, lq: str | None, flow: Path | None) -> str:
    """Return the lines for training and for validation on REDS4 with one kind of LQ frames."""
    low = lq is None or "bicubic" in lq
    roots = {"dataroot_gt": "train_sharp", **({"dataroot_lq": lq} if lq is not None else {})}
    lines = [*_roots(reds, **roots), _backend(reds)]
    parts = [f"# {lq or 'LQ is made from GT'}", f"scale: {4 if low else 1}", "datasets:", "  train:"]
    parts += ["    type: REDSDataset", *lines, f"    meta_info_file: {quoted(reds.folder / 'meta_info_REDS_GT.txt')}"]
    parts += ["    val_partition: REDS4"]
    if flow is not None and low:
        parts += [f"    dataroot_flow: {quoted(flow)}"]
    if all(clip in reds.sets["train_sharp"] for clip in REDS4):
        parts += ["  val:", "    type: VideoTestDataset", *lines]
        parts += [f"    meta_info_file: {quoted(reds.folder / 'meta_info_REDS4_test_GT.txt')}"]
    return "\n".join(parts) + "\n"


def _roots(reds: Reds, **names: str) -> list[str]:
    return [f"    {key}: {quoted(reds.lmdbs.get(name, reds.folder / name))}" for key, name in names.items()]


def _backend(reds: Reds) -> str:
    return f"    io_backend: {{type: {'lmdb' if reds.lmdbs else 'disk'}}}"
