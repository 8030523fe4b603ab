"""Compare LQ with GT, and the views of stereo pairs, in samples of a data set; report faults and what to do."""

import itertools
import logging
import math
from collections import defaultdict
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from functools import lru_cache, partial
from typing import Any, NamedTuple

import numpy as np

from vsr.config import findings
from vsr.data.augment import Region
from vsr.data.files.index import indexes_of, parts_of
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.storage import Storage, middle
from vsr.data.inspect.pairing.faults import FIRST_PIXEL, SMEARED, SUBPIXEL, Fault, find_faults, row_faults
from vsr.media.images import Frame
from vsr.utils.text import some

log = logging.getLogger(__name__)

AT_START, AT_START_MOST = 12, 48  # pairs per set that a run compares: at first, and in total if they disagree
FEWEST = 3  # at least this many pairs must show a fault
SOME, HALF, NEARLY_ALL = 1 / 6, 0.5, 0.8  # shares of the compared pairs
ALIKE = 0.2  # two values of a fault count as equal within this many pixels, degrees or per cent
HALF_PIXEL = 0.45  # LQ pixels; two cameras displace only some pairs this far, but a wrong crop displaces all
PIXELS = 16e6  # a run skips pairs that need more decoded pixels than this
_ALIGN = "Make true pairs with: vsr data align LQ GT OUT"
_EXTRACT = "Extract the frames again with the right {}, or use: vsr data align LQ GT OUT"
_EXCHANGE = "Exchange dataroot_gt and dataroot_lq."
_ROWS = "the rows of the two views do not correspond: "
_RECTIFY = "Stereo networks compare only equal rows. Rectify the pairs, for example with OpenCV's stereoRectify"
FAULTS = {  # kind: (message, formatted with the fault's values; advice)
    "time": ("LQ is offset in time: frame n of GT is frame n{:+.0f} of LQ", _ALIGN),
    "shift": ("LQ is shifted against GT by x {:+.1f}, y {:+.1f} LQ pixels", _ALIGN),
    SMEARED: ("LQ is blurred, and shifted against GT by x {:+.1f}, y {:+.1f} LQ pixels", _ALIGN),
    FIRST_PIXEL: (
        "LQ is shifted: it keeps the first pixel of each block of GT, as DUF and UDM10's blur4 do, not its centre",
        "Weights that were trained on other LQ lose many dB. The published results for BD need dataroot_lq: null and "
        "degradations: [{type: BlurDown}].",
    ),
    SUBPIXEL: ("LQ is displaced against GT by {:.1f} LQ pixels", "`vsr data align LQ GT OUT` may make sharper pairs."),
    "scale": ("LQ has another scale: its content has {:.1f}% of the width and {:.1f}% of the height", _ALIGN),
    "rotation": ("LQ is rotated against GT by {:+.2f} degrees", _ALIGN),
    "red and blue": ("red and blue are exchanged between LQ and GT", "One was saved as BGR: write it again as RGB."),
    "limited range": ("LQ is paler than GT, as in limited range (16-235) against full", _EXTRACT.format("range")),
    "full range": ("GT is paler than LQ, as in limited range (16-235) against full", _EXTRACT.format("range")),
    "BT.601": ("the colour matrix differs, as if LQ were BT.709 read as BT.601", _EXTRACT.format("matrix")),
    "BT.709": ("the colour matrix differs, as if LQ were BT.601 read as BT.709", _EXTRACT.format("matrix")),
    "colour": (
        "LQ has other colours than GT: red {:+.0f}, green {:+.0f}, blue {:+.0f} levels, gain {:.2f}, gamma {:.2f}",
        "Unless the network is to learn this, remove it with: vsr data align LQ GT OUT",
    ),
    "GT with blur": ("LQ and GT are exchanged: a blur of LQ gives GT", _EXCHANGE),
    "GT with JPEG": ("LQ and GT are exchanged: JPEG compression of LQ gives GT", _EXCHANGE),
    "GT with noise": ("LQ and GT are exchanged: GT is LQ plus white noise", _EXCHANGE),
    "views": ("left and right are exchanged between LQ and GT", "Exchange the two views in one of them."),
    "crossed": ("disparities are negative", "Unless the cameras converge, exchange the views in LQ and GT."),
    "unrelated": ("LQ and GT show different pictures", f"Check that the roots belong together. {_ALIGN}"),
    "row offset": (
        _ROWS + "the right view is shifted by y {:+.1f} LQ pixels, {:+.1f} in GT",
        f"{_RECTIFY}; or cut these rows off the top of one view (+: the right one) and the bottom of the other.",
    ),
    "row rotation": (_ROWS + "the right view is rotated clockwise by {:+.2f} degrees", f"{_RECTIFY}."),
    "row scale": (_ROWS + "the right view's content has {:.1f}% of the left one's height", f"{_RECTIFY}."),
    "row keystone": (_ROWS + "they are {:.1f} LQ pixels apart in the corners, as if cameras converge", f"{_RECTIFY}."),
}  # fmt: skip


class Proof(NamedTuple):
    """The kinds of faults that make a finding, and the share of the compared pairs that must have one of them."""

    kinds: Sequence[str]
    share: float


# The other kinds also occur in valid pairs, as from two cameras, low light or nearest-neighbour downscaling.
PROOFS: Mapping[findings.Finding, Proof] = {
    "unrelated_pairs": Proof(("unrelated",), SOME),
    "shifted_pairs": Proof(("time", "shift", "scale", "rotation"), NEARLY_ALL),
    "exchanged_pairs": Proof(("GT with blur", "GT with JPEG", "GT with noise", "views"), HALF),
    "swapped_colours": Proof(("red and blue",), HALF),  # these do not show in pale pictures
    "misread_colours": Proof(("limited range", "full range", "BT.601", "BT.709"), HALF),
    "unrectified_views": Proof(("row offset", "row rotation", "row scale", "row keystone"), NEARLY_ALL),
}
# The other faults need RGB.
OF_ANY_BANDS = (*PROOFS["shifted_pairs"].kinds, SMEARED, FIRST_PIXEL, SUBPIXEL, "views", "crossed", "unrelated")


class Compared(NamedTuple):
    """The faults of a pair that could be judged."""

    name: str
    faults: Sequence[Fault]


def compare_pairs(dataset: Any, count: int | None, *, reach: int = 1, pixels: float = np.inf) -> Iterator[Compared]:
    """Yield the results for ``count`` pairs from all over each part of a data set; None: for all pairs.

    Only files are compared: LQ that is made from GT, and data sets that do not list their files, yield nothing. Pairs
    that cannot be read are skipped, as reading samples reports them.

    Args:
        reach: See ``find_faults``.
        pixels: Skip pairs for which more pixels would have to be decoded.
    """
    for index in indexes_of(dataset).values():
        if not index.has_pairs:
            continue

        # Each LQ frame is also compared as a neighbour of the pairs beside it, but decoded only once.
        read_lq = lru_cache(2 * reach + 2)(index.reader.lq_storage.read)
        faults_of = partial(pair_faults, index.reader, read_lq, reach=reach, pixels=pixels)
        for item in _scattered(len(index), count):
            try:
                if index.clips:
                    clip, at = index.locate(item)
                    at = len(clip) // 2 if clip.main.files[0] == clip.main.files[-1] else at  # GT of the centre only
                    faults = faults_of(lambda i: [clip.pair(i)], at, len(clip))  # noqa: B023
                    key = clip.key(at)
                else:
                    faults = faults_of(index.pairs, item, len(index))
                    key = str(index.pair(item).lq)
                if faults is not None:
                    yield Compared(key, faults)
            except (ValueError, OSError) as error:
                log.debug("pair %d was not compared: %s", item, error)


def compare_rows(dataset: Any, count: int | None, *, pixels: float = np.inf) -> Iterator[Compared]:
    """Yield whether the rows of the two views correspond, for stereo pairs that are chosen as in ``compare_pairs``."""
    for index in indexes_of(dataset).values():
        if index.views == 1:
            continue

        for item in _scattered(len(index), count):
            try:
                left, right = index.pairs(item)
                faults = view_faults(index.reader, left, right, pixels)
                if faults is not None:
                    yield Compared(index.key(item), faults)
            except (ValueError, OSError) as error:
                log.debug("the views of pair %d were not compared: %s", item, error)


def _scattered(length: int, count: int | None) -> Sequence[int]:
    """Return ``count`` indices, ordered so that every prefix of the list is spread over the whole length."""
    if count is None:
        return range(length)
    # Twice as many draws hit nearly all places of a small set.
    drawn = (int((0.5 + 0.618034 * number) % 1 * length) for number in range(2 * count))
    return list(dict.fromkeys(itertools.chain(drawn, range(min(count, length)))))[:count]


def describe(compared: Sequence[Compared]) -> list[str]:
    """Return a line for each kind of fault, with its typical values, its pairs and what to do."""
    by_kind: dict[str, list[tuple[str, Fault]]] = defaultdict(list)
    for pair in compared:
        for fault in pair.faults:
            by_kind[fault.kind].append((pair.name, fault))
    lines = []
    for kind, found in sorted(by_kind.items(), key=lambda item: -len(item[1])):
        values = np.array([fault.values for _, fault in found])
        typical = values[np.abs(values - np.median(values, 0)).sum(1).argmin()]
        text, advice = FAULTS[kind]
        names = some(sorted(name for name, _ in found))
        lines.append(f"{text.format(*typical)} ({len(found)} of {len(compared)} compared pairs: {names}). {advice}")
    return lines


def check_pairs(key: str, dataset: Any) -> None:
    """Compare some pairs of ``datasets.<key>``, and refuse the faults that enough of them prove; see ``PROOFS``."""
    # A network cannot learn from misaligned rows, but testing on them is valid.
    comparisons = (compare_pairs, compare_rows) if key == "train" else (compare_pairs,)
    for part, compare in itertools.product(parts_of(dataset).values(), comparisons):
        try:
            pairs = compare(part, AT_START_MOST, pixels=PIXELS)
            compared = list(itertools.islice(pairs, AT_START))
            if _leave_doubt(compared):
                compared += pairs
        except Exception as error:  # a check must not stop a run that could train
            log.info("datasets.%s: could not compare LQ with GT: %r. The run continues", key, error)
            continue
        for finding, of_kinds in _proven(compared):
            findings.found(finding, f"datasets.{key}: the pairs do not match: {' '.join(describe(of_kinds))}")
        if key != "train" and _mostly_first_pixel(compared):
            log.info("datasets.%s: %s. %s", key, *FAULTS[FIRST_PIXEL])


def _leave_doubt(compared: Sequence[Compared]) -> bool:
    """Return whether some of the pairs, but not all, have a fault that can lead to a refusal."""
    kinds = [kind for proof in PROOFS.values() for kind in proof.kinds]
    return 0 < _faulty(_with_faults(compared, [*kinds, SMEARED])) < len(compared)


def _proven(compared: Sequence[Compared]) -> Iterator[tuple[findings.Finding, list[Compared]]]:
    """Yield each finding that the pairs prove, and the pairs with only the faults of that finding."""
    for finding, (kinds, share) in PROOFS.items():
        if finding == "unrelated_pairs" and _faulty(_with_faults(compared, kinds)):
            kinds = (*kinds, "time")  # if names are off by one, all but the last pair show as 'time'
        if finding == "shifted_pairs" and all(map(_is_displaced, compared)):
            kinds = (*kinds, SUBPIXEL)
        is_proven = _faulty(_with_faults(compared, kinds)) >= max(FEWEST, share * len(compared))
        if finding == "shifted_pairs":
            # Two cameras or camera shake displace each pair differently. A wrong crop or a time offset is constant.
            kinds = (*kinds, SMEARED)
            is_proven |= _most_alike(_with_faults(compared, kinds)) >= max(FEWEST, SOME * len(compared))
        if is_proven:
            yield finding, _with_faults(compared, kinds)
            compared = _with_faults(compared, FAULTS.keys() - kinds)


def _faulty(compared: Sequence[Compared]) -> int:
    return sum(bool(pair.faults) for pair in compared)


def _most_alike(compared: Sequence[Compared]) -> int:
    """Return the largest number of pairs that have the same fault with about the same values."""
    faults = [fault for pair in compared for fault in pair.faults]

    def are_alike(one: Fault, other: Fault) -> bool:
        return one.kind == other.kind and np.allclose(one.values, other.values, rtol=0, atol=ALIKE)

    return max((sum(are_alike(one, other) for other in faults) for one in faults), default=0)


def _is_displaced(pair: Compared) -> bool:
    """Return whether a pair is displaced by half a pixel or more, but by less than a whole one."""
    return any(fault.kind == SUBPIXEL and fault.values[0] > HALF_PIXEL for fault in pair.faults)


def _with_faults(compared: Sequence[Compared], kinds: Collection[str]) -> list[Compared]:
    """Return the pairs with only their faults of these kinds."""
    return [pair._replace(faults=[fault for fault in pair.faults if fault.kind in kinds]) for pair in compared]


def keeps_first_pixel(dataset: Any) -> bool:
    """Return whether the LQ files of a data set keep the first pixel of each block of GT, not its centre."""
    return _mostly_first_pixel(list(compare_pairs(dataset, FEWEST, pixels=PIXELS)))


def _mostly_first_pixel(compared: Sequence[Compared]) -> bool:
    return 2 * sum(Fault(FIRST_PIXEL) in pair.faults for pair in compared) > len(compared)


# --- reading the pictures to compare ------------------------------------------------------------------


def pair_faults(
    reader: PairReader,
    read_lq: Callable[[str], Frame],
    views: Callable[[int], Sequence[Pair]],
    index: int,
    length: int,
    *,
    reach: int,
    pixels: float,
) -> list[Fault] | None:
    """Run ``find_faults`` on item ``index`` of ``length`` items. ``views`` returns the views of an item."""
    pair, *right = views(index)
    factor = reader.scale * reader.gt_downscale
    if pair.gt is None or pair.lq in (None, pair.gt):
        return None
    pictures = PairPictures(reader, pair, read_lq)
    if pictures.area * (factor**2 + 1 + 2 * reach) > pixels:
        return None

    def read(side: Callable[[Pair], Frame], offset: int) -> Frame | None:
        other = views(index + offset)[0] if 0 <= index + offset < length else None
        return None if other is None or other.size != pair.size else side(other)

    other_view = pictures.lq(right[0]) if right else None
    faults = find_faults(partial(read, pictures.lq), partial(read, pictures.gt), other_view, reach=reach)
    if faults is None or not reader.storage.keeps_bands:
        return faults
    if len(pictures.bands) > 1 and any(fault.kind == "unrelated" for fault in faults):
        return None  # other bands, such as radar for a photo, need not look alike
    return [fault for fault in faults if fault.kind in OF_ANY_BANDS]


def view_faults(reader: PairReader, left: Pair, right: Pair, pixels: float) -> list[Fault] | None:
    """Compare the rows of the LQ views, which the network gets. Use GT if LQ has no files, or too little detail."""
    pictures = PairPictures(reader, left, reader.lq_storage.read)
    for file, read, factor in ((left.lq, pictures.lq, 1), (left.gt, pictures.gt, reader.scale)):
        if file is None or 2 * pictures.area * factor**2 > pixels:
            continue
        views = read(left), read(right)
        faults = row_faults(*views, lq_height=len(views[0]) // factor, scale=reader.scale)
        if faults is not None:
            return faults
    return None


class PairPictures:
    """Reads LQ and GT files that have the same size as ``pair``. For large arrays, it reads only the middle.

    Args:
        read_lq: Returns a whole picture of LQ, given its path.

    Attributes:
        area: LQ pixels that are compared.
        bands: The numbers of bands of the files that were read.
    """

    def __init__(self, reader: PairReader, pair: Pair, read_lq: Callable[[str], Frame]) -> None:
        self._reader = reader
        self._read_lq = read_lq
        self._factor = reader.scale * reader.gt_downscale
        whole, _ = pair.in_whole()
        self._part = Region(0, 0, *whole.size)
        self.area = math.prod(pair.size)
        self._has_arrays = reader.storage.is_array(str(pair.gt)) or reader.lq_storage.is_array(str(pair.lq))
        if self._has_arrays:
            self._part = middle(whole.size, max(reader.gt_bytes * self._factor**2, reader.lq_bytes))
            self.area = self._part.height * self._part.width
        self.bands: set[int] = set()

    def lq(self, pair: Pair) -> Frame:
        return self._read(self._reader.lq_storage, self._read_lq, str(pair.lq), self._part)

    def gt(self, pair: Pair) -> Frame:
        storage = self._reader.storage
        return self._read(storage, storage.read, str(pair.gt), self._part.scaled(self._factor))

    def _read(self, storage: Storage, read_whole: Callable[[str], Frame], path: str, region: Region) -> Frame:
        if self._has_arrays:
            height, width = storage.size(path)  # with gt_downscale a file may end within the last LQ pixel
            rows, columns = min(region.height, height - region.top), min(region.width, width - region.left)
            frame = storage.read(path, Region(region.top, region.left, rows, columns))
        else:
            frame = read_whole(path)[: region.height, : region.width]  # GT of test sets may be a little larger
        self.bands.add(frame.shape[2])
        return _brightness(frame) if storage.keeps_bands else _in_integers(frame)


def _in_integers(frame: Frame) -> Frame:
    """Convert floats in [0, 1] to uint16, and return integers unchanged."""
    return np.rint(65535 * frame.clip(0, 1)).astype(np.uint16) if frame.dtype.kind == "f" else frame


def _brightness(frame: Frame) -> Frame:
    """Return the mean of the bands as a grey RGB picture of full contrast: data often fill little of their range."""
    mean = frame.mean(2, np.float32, keepdims=True)
    deviation = max(float(mean.std()), 1e-12)
    return _in_integers(0.5 + (mean - mean.mean()) / (6 * deviation)).repeat(3, 2)
