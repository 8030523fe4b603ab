"""Find REDS's zip archives and clips, however they were unpacked.

Source: Nah et al., NTIRE 2019 Challenge on Video Deblurring and Super-Resolution: Dataset and Study (CVPRW 2019).
"""

import logging
import re
from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path, PurePosixPath

from vsr.data.files.folders import walk
from vsr.media.images import IMAGE_SUFFIXES
from vsr.tools.prepare.downloads import Archive
from vsr.utils.archives import safe_unpack
from vsr.utils.text import some

log = logging.getLogger(__name__)

PAGE = "https://seungjunnah.github.io/Datasets/reds.html"
FRAMES = 100  # per clip
COUNTS = {"train": 240, "val": 30, "test": 30}  # number of clips
KINDS = ("sharp", "sharp_bicubic", "blur", "blur_bicubic", "blur_comp", "blur_jpeg")
SUBSETS = tuple(
    f"{split}_{kind}"
    for split in COUNTS
    for kind in KINDS
    if split != "test" or kind not in ("sharp", "blur_jpeg")  # test's ground truth is not public
)
REDS4 = ("000", "011", "015", "020")  # of train, used for testing since Wang et al., EDVR (CVPRW 2019)
SUPER_RESOLUTION = ("train_sharp", "train_sharp_bicubic", "val_sharp", "val_sharp_bicubic")

SERVERS = ("huggingface", "snu")  # the author's, and his earlier one at Seoul National University
_SIZES = {  # in bytes, where known
    "train_sharp": 34_261_573_976,
    "train_sharp_bicubic": 2_652_551_733,
    "val_sharp": 4_273_865_704,
    "val_sharp_bicubic": 330_490_885,
}
ARCHIVES = {
    subset: Archive(
        file=f"{subset}.zip",
        addresses={
            "huggingface": f"https://huggingface.co/datasets/snah/REDS/resolve/main/{subset}.zip",
            "snu": f"http://data.cv.snu.ac.kr:8008/webdav/dataset/REDS/{subset}.zip",
        },
        size=_SIZES.get(subset, 0),
        files=COUNTS[subset.partition("_")[0]] * FRAMES,
    )
    for subset in SUBSETS
}

_SUBSET = re.compile(rf"({'|'.join(sorted(SUBSETS, key=len, reverse=True))})(_part\d+)?")
_CLIP = re.compile(r"\d{3}")


@dataclass(frozen=True)
class Found:
    """A clip of a subset."""

    folder: Path  # current or future folder of its frames
    frames: int

    @property
    def complete(self) -> bool:
        return self.frames == FRAMES

    @property
    def is_in_reds4(self) -> bool:
        """Whether it lies in a folder named REDS4, like FMA-Net's rearranged copy of REDS."""
        return "REDS4" in map(str.upper, self.folder.parts)


@dataclass(frozen=True)
class Reds:
    folder: Path
    sets: Mapping[str, Mapping[str, Found]]  # the clips of each of its subfolders, such as train_sharp_bicubic/X4
    lmdbs: Mapping[str, Path]  # the LMDB of each of these subfolders


Clips = dict[str, dict[str, Found]]  # by subset and name; the clips of val and test are 000 ... 029


def clips_below(root: Path, *, skip: Path | None = None) -> Clips:
    """Find REDS's clips in a folder, with any nesting.

    A clip is a folder of images named by three digits, inside one with a subset's name. Clips 240 to 269 of train are
    assumed to be those of val, as is common. A folder of val with only the four clips of REDS4 holds those of train, as
    FMA-Net arranges them.

    Args:
        root: Folder to search; may be a subset's folder itself.
        skip: A subfolder that does not belong to the user.
    """
    found: list[tuple[str, str, Found]] = []
    for folder, images, _ in walk(root):
        if images and (skip is None or skip not in folder.parents):
            parts = (root.name, *folder.relative_to(root).parts)
            if (named := _named(parts)) is not None:
                found.append((*named, Found(folder, len(images))))
    return _best(_with_reds4_in_train(found))


def clips_in_archive(names: Iterable[str], folder: Path) -> Clips:
    """Return the clips of an archive that is, or will be, unpacked into ``folder``, from its list of files."""
    images = (path for path in map(PurePosixPath, names) if path.suffix.lower() in IMAGE_SUFFIXES)
    counts = Counter(path.parent for path in images if not any(part.startswith(".") for part in path.parts))
    found = [
        (*named, Found(folder / path, count))
        for path, count in counts.items()
        if (named := _named((folder.name, *path.parts))) is not None
    ]
    return _best(_with_reds4_in_train(found))


def _with_reds4_in_train(found: Sequence[tuple[str, str, Found]]) -> Iterator[tuple[str, str, Found]]:
    """Yield (subset, name, clip). The REDS4 clips that FMA-Net's layout moves to val are assigned to train again."""
    names_in = defaultdict(set)
    for _, _, clip in found:
        names_in[clip.folder.parent].add(clip.folder.name)
    for subset, name, clip in found:
        beside = names_in[clip.folder.parent]
        is_moved = beside == set(REDS4) or (beside < set(REDS4) and clip.is_in_reds4)
        yield subset.replace("val_", "train_") if is_moved else subset, name, clip


def _named(parts: Sequence[str]) -> tuple[str, str] | None:
    """Return (subset, clip) of a folder, or None if it is not a clip."""
    if not _CLIP.fullmatch(parts[-1]):
        return None
    subset = next((match[1] for part in reversed(parts[:-1]) if (match := _SUBSET.fullmatch(part))), None)
    if subset is None:
        return None
    split, _, kind = subset.partition("_")
    number = int(parts[-1])
    if split == "train" and number >= COUNTS["train"]:
        return f"val_{kind}", f"{number - COUNTS['train']:03d}"
    return subset, parts[-1]


def _best(found: Iterable[tuple[str, str, Found]]) -> Clips:
    """If there are several folders for a clip, choose a complete one, outside REDS4, and nearest to the root."""

    def rank(entry: tuple[str, str, Found]) -> tuple[bool, bool, int, Path]:
        *_, clip = entry
        return not clip.complete, clip.is_in_reds4, len(clip.folder.parts), clip.folder

    clips: Clips = {}
    for subset, name, clip in sorted(found, key=rank):
        first = clips.setdefault(subset, {}).setdefault(name, clip)
        if first is not clip:
            log.debug("%s/%s: using %s, not %s", subset, name, first.folder, clip.folder)
    return {subset: dict(sorted(clips[subset].items())) for subset in SUBSETS if subset in clips}


def archives_below(root: Path) -> dict[str, list[Path]]:
    """Return the zip archives in a folder and its direct subfolders, by the subset in their names."""
    found: dict[str, list[Path]] = {}
    for path in sorted([*root.glob("*.zip"), *root.glob("*/*.zip")]):
        if match := _SUBSET.fullmatch(path.stem):
            found.setdefault(match[1], []).append(path)
    return found


def unpack_missing(clips: Clips, archives: Mapping[str, Sequence[Path]], folder: Path, *, dry_run: bool) -> Clips:
    """Unpack the archives of incomplete subsets, each into a separate folder; return ``clips`` with their clips."""
    result = dict(clips)
    for subset, files in archives.items():
        split = subset.partition("_")[0]
        have = clips.get(subset, {})
        if sum(clip.complete for clip in have.values()) >= COUNTS[split]:
            continue
        for file in files:
            names = safe_unpack(file, folder / file.stem, dry_run=dry_run, announce=dry_run)  # a dry pass comes first
            for name, unpacked in clips_in_archive(names, folder / file.stem).items():
                both = {**unpacked, **{k: clip for k, clip in result.get(name, {}).items() if clip.complete}}
                result[name] = dict(sorted(both.items()))
    return {subset: result[subset] for subset in SUBSETS if subset in result}


def faults(clips: Clips, subsets: Iterable[str]) -> list[str]:
    """Describe what is missing in the subsets: clips or frames, with the name of the archive that has them."""
    wrong = []
    for subset in subsets:
        have = clips.get(subset, {})
        count = COUNTS[subset.partition("_")[0]]
        missing = [name for i in range(count) if (name := f"{i:03d}") not in have]
        if missing:
            what = f"{len(missing)} of {count} clips are missing ({some(missing, 5)})" if have else "is missing"
            wrong.append(f"{subset}: {what}; they are in {subset}.zip")
        wrong += [
            f"{clip.folder}: expected {FRAMES} frames, got {clip.frames}; they are in {subset}.zip"
            for clip in have.values()
            if not clip.complete
        ]
    return wrong
