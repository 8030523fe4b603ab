"""Align two editions clip by clip, and write the table and the summary. A killed job continues."""

import codecs
import csv
import logging
import statistics
from collections import Counter
from collections.abc import Sequence
from dataclasses import asdict
from pathlib import Path

from vsr.data.files.images import DiskStorage
from vsr.data.files.names import first_duplicate
from vsr.data.files.roots import Clip, absolute
from vsr.data.inspect.pairing.aligned import BLENDED, KEPT, REJECTED_FOLDER, SHORT, AlignedShot, Fit
from vsr.data.inspect.pairing.roles import GT, LQ, role_of
from vsr.tools.prepare.align.clip import ClipAligner, read_or_make
from vsr.tools.prepare.align.edition import clips_digest
from vsr.tools.prepare.align.forecast import forecast
from vsr.tools.prepare.align.settings import Settings
from vsr.tools.prepare.jobs import target_folder
from vsr.tools.prepare.outputs import quoted
from vsr.utils.files import atomic_write
from vsr.utils.log_names import to_cell
from vsr.utils.text import amount, some
from vsr.utils.trash import remove, remove_tree

log = logging.getLogger(__name__)

WORK, TABLE, REPORT = ".work", "pairs.csv", "report.html"  # in the output folder


def align(lq: str, gt: str, output: str, settings: Settings) -> list[AlignedShot]:
    """Write pairs into ``output``/lq and /gt, and what became of each LQ frame into pairs.csv; return the shots.

    Args:
        lq, gt: Each a video, a folder of images, or a folder of such clips, which then belong together by name.

    Raises:
        ValueError, OSError: An argument is wrong, a file is damaged, the output folder has other content, or the disk
            is too small.
    """
    settings.check()
    real_output = absolute(output).resolve()
    if any(real_output.is_relative_to(absolute(root).resolve()) for root in (lq, gt)):
        raise ValueError(f"{output}: expected a folder outside LQ and GT, got one within. Choose another.")
    clips = _paired_clips(lq, gt)
    forecast(clips, settings).report(absolute(output))
    lq_clips, gt_clips = zip(*clips, strict=True)
    recipe = {"command": "align", "LQ": clips_digest(lq_clips), "GT": clips_digest(gt_clips), **asdict(settings)}
    images = {clip.folder / file: None for clip in (*lq_clips, *gt_clips) for file in clip.files}
    with target_folder(output, recipe, sources=images, byproducts=(WORK, TABLE, REPORT, REJECTED_FOLDER)) as root:
        shots = []
        for number, (lq_clip, gt_clip) in enumerate(clips):
            shots += _align_clip(lq_clip, gt_clip, root, root / WORK / str(number), settings)
        for thumbnails in (root / WORK).glob("*.grey"):
            remove(thumbnails)
        _write_table(root / TABLE, shots)
    return shots


def _paired_clips(lq_root: str, gt_root: str) -> list[tuple[Clip, Clip]]:
    lq = DiskStorage().clips(lq_root, "LQ")
    gt = DiskStorage().clips(gt_root, "GT")
    if role_of(absolute(gt_root).stem).side == LQ and role_of(absolute(lq_root).stem).side == GT:
        raise ValueError(
            f"{lq_root}, {gt_root}: expected LQ before GT, got names that say the opposite. Exchange the two "
            "arguments, or rename the editions."
        )
    if absolute(lq_root).resolve() == absolute(gt_root).resolve():
        raise ValueError(f"{gt_root}: expected two editions, got the same one as LQ and GT. Name the other one, too.")
    if len(gt) == 1:
        gt = dict.fromkeys(lq, *gt.values())
    if missing := [name for name in lq if name not in gt]:
        raise ValueError(
            f"{gt_root}: expected one clip, or one for each of LQ by name, got none for {some(missing)}. "
            "Rename them, or align two files at a time."
        )
    for clip in lq.values():
        if clip.files and (twice := first_duplicate(clip.files)):
            raise ValueError(f"{clip.folder}: expected one image for each name, got {twice}. Remove one of them.")
    return [(clip, gt[name]) for name, clip in lq.items()]


def _align_clip(lq: Clip, gt: Clip, root: Path, work: Path, settings: Settings) -> list[AlignedShot]:
    """Align a clip unless an earlier run has; its folder of work is then replaced by one file."""

    def run() -> object:
        return [shot.to_json() for shot in ClipAligner(lq, gt, root, work, settings).run()]

    stored = read_or_make(work.with_suffix(".json"), run)
    remove_tree(work, ignore_errors=True)
    return [AlignedShot.from_json(shot) for shot in stored]


def _write_table(path: Path, shots: Sequence[AlignedShot]) -> None:
    with atomic_write(path) as file:
        table = csv.writer(codecs.getwriter("utf-8")(file, "surrogateescape"), lineterminator="\n")
        table.writerow(("clip", "lq", "gt", "difference", "result"))
        for shot in shots:
            for row in shot.rows:
                table.writerow((to_cell(row.clip), to_cell(row.lq), to_cell(row.gt), row.difference, row.result))


def summary(shots: Sequence[AlignedShot], output: str) -> list[str]:
    """Return lines about the result and for an option file; raise ValueError if there are no pairs."""
    root = absolute(output)
    rows = [row for shot in shots for row in shot.rows]
    results = Counter(row.result for row in rows)
    clip_lengths = Counter(row.clip for row in rows if row.result == KEPT)
    counts = ", ".join(f"{result}: {count}" for result, count in results.most_common())
    if results[BLENDED] and results[SHORT]:
        log.info(
            "LQ has blended frames, as after a change of frame rate. A lower --min_frames keeps the short runs of "
            "unmixed frames between them"
        )
    if not clip_lengths:
        raise ValueError(
            f"{output}: expected pairs, got none ({counts}). Look at {root / REPORT}; check that LQ and GT show "
            "the same, or change --tolerance, --min_frames or --photos."
        )
    fits = [shot.fit for shot in shots if shot.fit is not None]
    _log_peculiarities(fits, list(clip_lengths), root)
    scale = fits[0].scale
    are_photos = any(fit.is_photo for fit in fits)
    smallest_side = min(min(fit.region.height, fit.region.width) for fit in fits)
    noun, kind = "frames", "VideoRecurrentTrainDataset  # for windows VideoTrainDataset"
    if are_photos:
        noun, kind = "images", "PairedImageDataset"
    lines = [
        f"{len(rows)} LQ {noun}; {counts}. Look at {root / REPORT}",
        "For the option file:",
        f"scale: {scale}",
        "datasets:",
        "  train:",
        f"    type: {kind}",
        f"    dataroot_gt: {quoted(root / 'gt')}",
        f"    dataroot_lq: {quoted(root / 'lq')}",
        f"    gt_size: {scale * min(64, smallest_side // 8 * 8)}",
    ]
    if not are_photos:
        lines.append(f"    num_frame: {min(15, *clip_lengths.values())}")
    return lines


def _log_peculiarities(fits: Sequence[Fit], clips: Sequence[str], root: Path) -> None:
    enlargement = fits[0].scale / statistics.median(zoom for fit in fits for zoom in fit.zoom)
    if enlargement > 1.2:
        log.info("GT was enlarged %.1f times, so it is soft. Lower --scale, or exchange LQ and GT", enlargement)
    if logos := sum(fit.had_logo for fit in fits):
        log.info("cropped away a logo or text that only one edition has, in %s", amount(logos, "shot"))
    if removed := [clip for clip in clips if not all((root / side / clip).is_dir() for side in ("lq", "gt"))]:
        log.warning(
            "%s: no longer has %s of an earlier run: %s. To get them again, remove the folder", root,
            amount(len(removed), "clip"), some(removed),
        )  # fmt: skip
