"""Align two editions clip by clip, and write the table and the summary. A killed job can be resumed.

Before it starts, the disk space and the time are estimated from the headers of the files.
"""

import codecs
import csv
import logging
import math
import statistics
from collections import Counter
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path

from vsr.data.files.names import each_once
from vsr.data.files.roots import Clip, absolute
from vsr.data.files.storage import DiskStorage
from vsr.data.files.video_cache import BYTES_A_PIXEL
from vsr.data.inspect.pairing.aligned import BLENDED, KEPT, REJECTED_FOLDER, SHORT, AlignedShot, Fit
from vsr.data.inspect.pairing.faults import SMALLEST
from vsr.data.inspect.pairing.roles import GT, LQ, role_of
from vsr.media.images import image_size
from vsr.media.reader import read_header
from vsr.tools.prepare.align.clip import ClipAligner, Settings, default_scale, read_or_make
from vsr.tools.prepare.align.edition import clips_digest
from vsr.tools.prepare.jobs import no_room, target_folder
from vsr.tools.prepare.outputs import quoted
from vsr.utils.disk_space import free_bytes, lack_of_files
from vsr.utils.files import atomic_write
from vsr.utils.log_names import to_cell
from vsr.utils.progress import duration_text, size_text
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
        each_once(clip.files, clip.folder)
    return [(clip, gt[name]) for name, clip in lq.items()]


def _align_clip(lq: Clip, gt: Clip, root: Path, work: Path, settings: Settings) -> list[AlignedShot]:
    """Align a clip unless an earlier run has done so. Then replace its work folder by one JSON file."""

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


# --- disk space and time ------------------------------------------------------------------------------

USUAL_SHOT = 100  # frames; the cuts are not known yet
SECONDS_A_PAIR, SECONDS_A_MEGAPIXEL = 0.05, 0.2  # of processor time on one core: for each pair, and for its GT
MOST_ENLARGED = 8  # --scale may enlarge GT by at most this factor
HOPELESS = 3  # refuse a job if its estimate exceeds the free space by this factor; cartoons need only a third
_ADVICE = "--most 30 writes only the first 30 frames of each shot"


@dataclass(frozen=True)
class Forecast:
    pairs: int
    bytes: int
    core_seconds: float

    def report(self, output: Path) -> None:
        """Log the forecast; raise OSError if a new job cannot fit on the disk."""
        free = free_bytes(output)
        is_new = not (output / "gt").exists()  # a stopped job has written an unknown part
        if is_new and self.bytes > HOPELESS * free:
            raise no_room(output, self.bytes, free, f"Choose another disk; or {_ADVICE}", " of pairs")
        log.info(
            "up to %d pairs: about %s on the disk, and %s of processor time",
            self.pairs, size_text(self.bytes), duration_text(self.core_seconds),
        )  # fmt: skip
        if is_new and self.bytes > free:
            log.warning("%s: only %s are free. %s", output, size_text(free), _ADVICE)
        elif is_new and (lack := lack_of_files(output, 2 * self.pairs)):
            log.warning("%s: each pair takes two files, but %s. %s", output, lack, _ADVICE)
        elif is_new and self.core_seconds > 3600:
            log.info("%s", _ADVICE)


def forecast(clips: Iterable[tuple[Clip, Clip]], settings: Settings) -> Forecast:
    """Return the forecast for pairs of clips (LQ, GT); raise ValueError if one cannot be read or is too small."""
    pairs = size = seconds = 0.0
    for lq, gt in clips:
        frames, (height, width) = _frames_and_size(lq)
        if min(height, width) < SMALLEST:
            raise ValueError(f"{lq.folder}: expected {SMALLEST} pixels a side or more, got {height}x{width}.")
        gt_pixels = math.prod(_frames_and_size(gt)[1])
        zoom = math.sqrt(gt_pixels / (height * width))
        scale = settings.scale or default_scale(zoom)
        if scale > MOST_ENLARGED * max(1, zoom):
            raise ValueError(
                f"--scale: expected a factor near {zoom:.1f}, the size of GT over that of LQ, got {scale}. It is no "
                "height: lower it, or leave it out."
            )
        written = float(frames)
        if settings.most and not settings.photos:
            written = min(frames, settings.most * math.ceil(frames / USUAL_SHOT))
        pairs += written
        size += written * height * width * (1 + scale**2) * BYTES_A_PIXEL
        seconds += written * (SECONDS_A_PAIR + SECONDS_A_MEGAPIXEL * gt_pixels / 1e6)
    return Forecast(int(pairs), int(size), seconds)


def _frames_and_size(clip: Clip) -> tuple[int, tuple[int, int]]:
    if clip.is_video:
        header = read_header(clip.folder)
        return header.estimated, (header.height, header.width)
    return len(clip.files), image_size(clip.path(0), most_bits=16)
