"""Align two editions shot by shot. Each result is stored when it is complete, so a killed job continues."""

import codecs
import csv
import hashlib
import itertools
import json
import logging
import os
import shutil
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from dataclasses import asdict, dataclass
from pathlib import Path
from typing import Any

import numpy as np

from vsr.data.files.images import DiskStorage
from vsr.data.files.names import first_duplicate
from vsr.data.files.roots import Clip, absolute
from vsr.data.fingerprint import spread
from vsr.data.pairing.faults import SMALLEST
from vsr.data.pairing.geometry import UNRELATED, find_geometry, grey, levels, within
from vsr.media.images import Frame, image_size
from vsr.prepare.align.edition import Edition
from vsr.prepare.align.matching import FASTEST, SAMPLED, Match, Search, match_shot
from vsr.prepare.align.moving import Move
from vsr.prepare.jobs import target_folder
from vsr.prepare.outputs import quoted, write_image_once
from vsr.prepare.scan.cuts import AROUND, FLASH, find_cuts, thumbnail
from vsr.utils.csv_names import to_cell
from vsr.utils.files import atomic_write, take_place
from vsr.utils.parallel_map import map_ahead
from vsr.utils.progress import Progress
from vsr.utils.provenance import content_mark
from vsr.utils.text import some

log = logging.getLogger(__name__)

LONGEST = 250  # frames that are fitted together; longer shots are divided
SEARCHED = 1 << 14  # frames of GT that are searched for a shot, at most
THUMBNAIL = (96, 128)
KEPT, UNMATCHED, DIFFERS, SHORT, SURPLUS = "kept", "not found in GT", "differs", "too few in a row", "beyond --most"

# What became of some frames, as JSON: 'frames' has rows like those of pairs.csv. Shots that were found also have
# 'photo', 'scale', 'zoom', 'region', 'colour', 'match', and in 'examples' files with their captions.
Shot = dict[str, Any]


@dataclass(frozen=True)
class Settings:
    """The arguments of ``vsr data align``; see its help."""

    scale: int | None = None
    tolerance: float = 20
    min_frames: int = 7
    most: int | None = None
    photos: bool = False
    deinterlace: str = "auto"


def align(lq: str, gt: str, output: str, settings: Settings) -> list[Shot]:
    """Write pairs into ``output``/lq and /gt, and what became of each LQ frame into pairs.csv; return the shots.

    Args:
        lq, gt: Each a video, a folder of images, or a folder of such clips, which then belong together by name.

    Raises:
        ValueError, OSError: An argument is wrong, a file is damaged, or the output folder has other content.
    """
    for name, least in (("scale", 1), ("tolerance", 1), ("min_frames", 1), ("most", settings.min_frames)):
        if (value := getattr(settings, name)) is not None and not value >= least:
            raise ValueError(f"--{name}: expected {least} or more, got {value}.")
    if any(absolute(output).resolve().is_relative_to(absolute(root).resolve()) for root in (lq, gt)):
        raise ValueError(f"{output}: expected a folder outside LQ and GT, got one within. Choose another.")
    clips = _paired_clips(lq, gt)
    marks = {name: _mark([pair[side] for pair in clips.values()]) for side, name in enumerate(("LQ", "GT"))}
    with target_folder(output, {"command": "align", **marks, **asdict(settings)}) as root:
        shots = []
        for number, (name, pair) in enumerate(clips.items()):
            work = root / ".work" / str(number)
            shots += _stored(work.with_suffix(".json"), lambda: _Job(name, *pair, root, work, settings).run())  # noqa: B023
            shutil.rmtree(work, ignore_errors=True)
        for thumbnails in (root / ".work").glob("*.grey"):
            thumbnails.unlink()
        with atomic_write(root / "pairs.csv") as file:
            table = csv.writer(codecs.getwriter("utf-8")(file, "surrogateescape"), lineterminator="\n")
            table.writerow(("clip", "lq", "gt", "difference", "result"))
            rows = (row for shot in shots for row in shot["frames"])
            table.writerows((*map(to_cell, row[:3]), *row[3:]) for row in rows)
    return shots


def summary(shots: Sequence[Shot], output: str) -> list[str]:
    """Return lines about the result and for an option file; raise ValueError if there are no pairs."""
    rows, root = [row for shot in shots for row in shot["frames"]], absolute(output)
    results, lengths = Counter(row[4] for row in rows), Counter(row[0] for row in rows if row[4] == KEPT)
    counts = ", ".join(f"{result}: {count}" for result, count in results.most_common())
    if not lengths:
        raise ValueError(
            f"{output}: expected pairs, got none ({counts}). Look at {root / 'report.html'}; check that LQ and GT show "
            "the same, or change --tolerance, --min_frames or --photos."
        )
    found = [shot for shot in shots if "scale" in shot]
    if (enlarged := found[0]["scale"] / np.median([shot["zoom"] for shot in found])) > 1.2:
        log.warning("GT was enlarged %.1f times, so it is soft. Lower --scale, or exchange LQ and GT", enlarged)
    photos = any(shot["photo"] for shot in found)
    kind = "PairedImageDataset" if photos else "VideoRecurrentTrainDataset  # for windows VideoTrainDataset"
    return [
        f"{len(rows)} LQ {'images' if photos else 'frames'}; {counts}. Look at {root / 'report.html'}",
        "For the option file:",
        f"scale: {found[0]['scale']}",
        "datasets:",
        "  train:",
        f"    type: {kind}",
        f"    dataroot_gt: {quoted(root / 'gt')}",
        f"    dataroot_lq: {quoted(root / 'lq')}",
        f"    gt_size: {found[0]['scale'] * min(64, *(min(shot['region'][2:]) // 8 * 8 for shot in found))}",
        *([] if photos else [f"    num_frame: {min(15, *lengths.values())}"]),
    ]


def _paired_clips(lq_root: str, gt_root: str) -> dict[str, tuple[Clip, Clip]]:
    lq, gt = DiskStorage().clips(lq_root, "LQ"), DiskStorage().clips(gt_root, "GT")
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
    return {name: (clip, gt[name]) for name, clip in lq.items()}


def _mark(clips: Sequence[Clip]) -> str:
    """Return a digest of the names of clips and frames, and of some of their content."""
    files = [(clip.name, clip.files, [clip.folder / name for name in spread(clip.files or [""], 16)]) for clip in clips]
    text = json.dumps([(name, names, list(map(content_mark, paths))) for name, names, paths in files])
    return f"content {hashlib.sha256(text.encode()).hexdigest()[:12]}"


def _stored(file: Path, make: Callable[[], Any]) -> Any:
    """Return the JSON value in a file; make and write it first if an earlier run has not."""
    if not file.exists():
        text = json.dumps(make())
        with atomic_write(file, "w") as out:
            out.write(text)
    return json.loads(file.read_text(encoding="utf-8"))


class _Job:
    """Aligns one clip of LQ with one of GT."""

    def __init__(self, name: str, lq: Clip, gt: Clip, root: Path, work: Path, settings: Settings) -> None:
        work.mkdir(parents=True, exist_ok=True)
        self.name, self.root, self.work, self.settings = name, root, work, settings
        self.lq, self.gt = Edition(lq, settings.deinterlace), Edition(gt, "auto")
        height, width = next(self.lq.frames([0])).shape[:2]
        if min(height, width) < SMALLEST:
            raise ValueError(f"{lq.folder}: expected {SMALLEST} pixels a side or more, got {height}x{width}.")
        size = min(height, THUMBNAIL[0]), min(width, THUMBNAIL[1])
        self.lq.index(size, work / "lq.grey")
        self.gt.index(size, work.parent / f"{_mark([gt])} {size}.grey")  # several clips of LQ may use it
        sizes = ({image_size(clip.folder / file, most_bits=16) for file in clip.files} for clip in (lq, gt))
        self.photos = settings.photos or any(len(each) > 1 for each in sizes)
        self.cuts = [] if self.photos else _stored(work / "cuts.json", self._cuts)
        self.photos |= not lq.is_video and len(self.cuts) >= (len(self.lq) - 1) / 2
        self.search = Search(self.gt, 1 if self.photos else -(-len(self.gt) // SEARCHED))
        self.numbers = {self.gt.name(at): at for at in range(len(gt.files))}
        self.last: Match | None = None
        self.progress = Progress(f"aligning {lq.folder}", len(self.lq), unit="frames")

    def run(self) -> list[Shot]:
        bounds = range(len(self.lq) + 1) if self.photos else [0, *self.cuts, len(self.lq)]
        shots: list[Shot] = []
        for first, stop in itertools.pairwise(bounds):
            for part in np.array_split(range(first, stop), -(-(stop - first) // LONGEST)):
                shots += self._shots(part.tolist())
            self.progress.others(stop)
        self.progress.end()
        return shots

    def _cuts(self) -> list[int]:
        cuts, progress = [], Progress(f"finding cuts in {self.lq.clip.folder}", len(self.lq), unit="frames")
        for first in range(0, len(self.lq), LONGEST):
            start = max(0, first - AROUND - FLASH)
            found = find_cuts(list(map(thumbnail, self.lq.thumbnails(start, LONGEST + 2 * (AROUND + FLASH)))))
            cuts += [start + at for at in found if first <= start + at < first + LONGEST]
            progress.step(min(LONGEST, len(self.lq) - first))
        return cuts

    def _shots(self, numbers: list[int]) -> Iterator[Shot]:
        """Yield the results for some frames; those that are not found with the others get a search of their own."""
        shot = _stored(self.work / f"{numbers[0]}-{numbers[-1]}.json", lambda: self._shot(numbers))
        partners = [-1] * len(numbers)
        if "match" in shot:
            partners, geometry, error = shot.pop("match")
            self.last = Match(partners, np.array(geometry), error)
            yield shot
        lost = [number for number, partner in zip(numbers, partners, strict=True) if partner < 0]
        ends = [len(lost) // 2] if lost == numbers else np.flatnonzero(np.diff(lost) > 1) + 1
        runs = [run.tolist() for run in np.split(np.array(lost, int), ends) if len(run)]
        for run in runs:
            if len(run) >= max(2, self.settings.min_frames):
                yield from self._shots(run)
            else:
                self.progress.step(len(run))
                yield {"frames": [(self.name, self.lq.name(number), "", "", UNMATCHED) for number in run]}

    def _shot(self, numbers: list[int]) -> Shot:
        thumbnails = self.lq.thumbnails(numbers[0], len(numbers))
        match = self._photo(numbers[0]) if self.photos else match_shot(thumbnails, self.gt, self.search, self.last)
        if match is None or max(match.partners) < 0:
            return {}
        found = [pair for pair in zip(numbers, match.partners, strict=True) if pair[1] >= 0]
        pairs = found[: self.settings.most]
        move = Move(self._frames(list(spread(pairs, SAMPLED))), match.geometry, self._scale, perspective=self.photos)
        if min(move.region[2:]) < SMALLEST:
            return {}
        shot = self._write(pairs, move)
        self.progress.step(len(found) - len(pairs))
        shot["frames"] += [(self.name, self.lq.name(a), self.gt.name(b), "", SURPLUS) for a, b in found[len(pairs) :]]
        facts = {"scale": move.scale, "zoom": move.zoom.tolist(), "region": move.region, "colour": move.colour_change}
        return shot | facts | {"photo": self.photos, "match": (match.partners, move.geometry.tolist(), match.error)}

    def _photo(self, number: int) -> Match | None:
        """Find a photo in GT: under its own name, or else by what it shows."""
        lq, *_ = (grey(levels(frame, within(frame.shape, 512))) for frame in self.lq.frames([number]))
        named = [(at, np.eye(3))] if (at := self.numbers.get(self.lq.name(number))) is not None else []
        found = []
        for at, start in itertools.chain(named, self.search.places(self.lq.thumbnails(number)[0], 0)):
            gt, *_ = (grey(levels(frame, within(frame.shape, 1024))) for frame in self.gt.frames([at]))
            found.append(Match([at], *find_geometry(lq, gt, start, perspective=True)))
            if found[-1].error < UNRELATED / 3:
                break
        return min((match for match in found if match.error < UNRELATED), key=lambda match: match.error, default=None)

    def _frames(self, pairs: Sequence[tuple[int, int]]) -> Iterator[tuple[Frame, Frame]]:
        return zip(self.lq.frames([lq for lq, _ in pairs]), self.gt.frames([gt for _, gt in pairs]), strict=True)

    def _scale(self, zoom: float) -> int:
        """Return the scale of all pairs; by default the largest at which the first shot is hardly enlarged."""
        return self.settings.scale or int(_stored(self.work.parent / "scale.json", lambda: max(1, int(zoom + 0.25))))

    def _write(self, pairs: Sequence[tuple[int, int]], move: Move) -> Shot:
        """Write all pairs aside, and move those that agree into the output, as clips without gaps."""
        aside = self.work / "frames"
        shutil.rmtree(aside, ignore_errors=True)

        def write(item: tuple[int, tuple[Frame, Frame]]) -> float:
            lq, gt, difference = move.pair(*item[1])
            write_image_once(aside / f"lq{item[0]}.png", lq)
            write_image_once(aside / f"gt{item[0]}.png", gt)
            return difference

        def place(at: int, folder: str, name: str) -> str:
            for side in ("lq", "gt"):
                path = self.root / folder.format(side) / f"{name}.png"
                path.parent.mkdir(parents=True, exist_ok=True)
                take_place(aside / f"{side}{at}.png", path)
            return name

        differences = []
        for difference in map_ahead(write, enumerate(self._frames(pairs)), threads=min(8, os.cpu_count() or 1)):
            differences.append(difference)
            self.progress.step()
        rows, files = [], {}
        for result, run in _runs(pairs, differences, self.settings.tolerance):
            result = SHORT if result == KEPT and len(run) < self.settings.min_frames and not self.photos else result
            clip = self.name if self.photos or result != KEPT else f"{self.name}_{pairs[run[0]][0]:06d}"
            for at in run:
                lq, gt = self.lq.name(pairs[at][0]), self.gt.name(pairs[at][1])
                rows.append((clip, lq, gt, round(differences[at], 1), result))
                if result == KEPT:
                    files[at] = place(at, "{}", f"{clip}/{lq if self.photos else f'{pairs[at][0]:08d}'}")
        examples = [("", files[at], rows[at]) for at in sorted(files, key=differences.__getitem__)[-1:]]
        if rows[at := int(np.argmax(differences))][4] == DIFFERS:
            examples.append(("rejected", place(at, "rejected/{}", f"{self.name}/{rows[at][1]}"), rows[at]))
        return {"frames": rows, "examples": examples}


def _runs(
    pairs: Sequence[tuple[int, int]], differences: Sequence[float], tolerance: float
) -> list[tuple[str, list[int]]]:
    """Divide the positions of pairs into runs without a jump that are all kept, or all differ."""
    runs: list[tuple[str, list[int]]] = []
    for at, (lq, gt) in enumerate(pairs):
        near = range(max(0, at - 4), min(len(pairs), at + 5))
        usual = float(np.median([differences[other] for other in near]))
        twin = min(differences[other] for other in near if pairs[other][1] == gt)  # if GT lacks a frame, one is wrong
        result = KEPT if differences[at] <= min(tolerance, 2 * usual + 2, 1.5 * twin + 0.5) else DIFFERS
        if not at or runs[-1][0] != result or lq != pairs[at - 1][0] + 1 or gt > pairs[at - 1][1] + 2 * FASTEST:
            runs.append((result, []))
        runs[-1][1].append(at)
    return runs
