"""Compare LQ with GT, and the views of stereo pairs, in samples of a data set; report faults and what to do."""

import itertools
import logging
import time
from collections import Counter, defaultdict
from collections.abc import Collection, Iterator, Mapping, Sequence
from typing import Any, NamedTuple

import numpy as np

from vsr.config import findings
from vsr.data.files.index import indexes_of, parts_of
from vsr.utils.text import some

log = logging.getLogger(__name__)

AT_START, AT_START_MOST = 3, 12  # pairs of a set that a run compares, and if one of them has a fault
SECONDS = 0.3  # of processor time, after which a run compares no further pair of a set without faults
HALF_PIXEL = 0.45  # LQ pixels; two cameras displace some pairs so far, a wrong crop displaces all
PIXELS = 16e6  # that a run decodes for one pair, at most
FIRST_PIXEL = "first pixel"  # a kind of LQ, which is a fault only for weights that were trained on another
SUBPIXEL = "subpixel"  # a displacement that two cameras leave, however well they are aligned
_ALIGN = "Make true pairs with: vsr data align LQ GT OUT"
_EXTRACT = "Extract the frames again with the right {}, or use: vsr data align LQ GT OUT"
_EXCHANGE = "Exchange dataroot_gt and dataroot_lq, unless this is intended."
_ROWS = "the rows of the two views do not correspond: "
_RECTIFY = "Stereo networks compare only equal rows. Rectify the pairs, for example with OpenCV's stereoRectify"
FAULTS = {  # what was found, with the values of the fault, and what to do
    "time": ("LQ is offset in time: frame n of GT is frame n{:+.0f} of LQ", _ALIGN),
    "shift": ("LQ is shifted against GT by x {:+.1f}, y {:+.1f} LQ pixels", _ALIGN),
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
    "sharper": ("LQ and GT seem to be exchanged: LQ is sharper than GT", _EXCHANGE),
    "cleaner": ("LQ and GT seem to be exchanged: GT has noise or blocks that LQ has not", _EXCHANGE),
    "views": ("left and right are exchanged between LQ and GT", "Exchange the two views in one of them."),
    "crossed": ("left and right seem to be exchanged: disparities are negative", "Exchange the views in LQ and GT."),
    "unrelated": ("LQ and GT show different pictures", f"Check that the roots belong together. {_ALIGN}"),
    "row offset": (
        _ROWS + "the right view is shifted by y {:+.1f} LQ pixels, {:+.1f} in GT",
        f"{_RECTIFY}; or cut these rows off the top of one view (+: the right one) and the bottom of the other.",
    ),
    "row rotation": (_ROWS + "the right view is rotated clockwise by {:+.2f} degrees", f"{_RECTIFY}."),
    "row scale": (_ROWS + "the right view's content has {:.1f}% of the left one's height", f"{_RECTIFY}."),
    "row keystone": (_ROWS + "they are {:.1f} LQ pixels apart in the corners, as if cameras converge", f"{_RECTIFY}."),
}  # fmt: skip
# The faults that no training is meant to learn, unlike other colours.
FINDINGS: Mapping[findings.Finding, Sequence[str]] = {
    "unrelated_pairs": ("unrelated",),
    "shifted_pairs": ("time", "shift", "scale", "rotation"),
    "exchanged_pairs": ("sharper", "cleaner", "views"),
    "swapped_colours": ("red and blue",),
}
# Healthy pairs have these: those of two cameras, of low light, of a reduction by nearest neighbours.
HARMLESS = ("colour", SUBPIXEL, FIRST_PIXEL)
# The other faults need RGB.
OF_ANY_BANDS = ("time", "shift", FIRST_PIXEL, SUBPIXEL, "scale", "rotation", "views", "crossed", "unrelated")


class Fault(NamedTuple):
    """A kind of fault (see ``FAULTS``), and the numbers that describe it."""

    kind: str
    values: tuple[float, ...] = ()


class Compared(NamedTuple):
    """The faults of a pair that could be judged; ``clip`` is its clip or its part of a mix, or ''."""

    clip: str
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
    for name, index in indexes_of(dataset).items():
        if not index.has_pairs:
            continue
        from vsr.data.inspect.pairing.pictures import pair_faults

        for item in _scattered(len(index), count):
            try:
                if index.clips:
                    clip, at = index.locate(item)
                    at = len(clip) // 2 if clip.main.files[0] == clip.main.files[-1] else at  # GT of the centre only
                    faults = pair_faults(index.reader, lambda i: [clip.pair(i)], at, len(clip), reach, pixels)  # noqa: B023
                    group = name + clip.name
                    key = clip.key(at)
                else:
                    faults = pair_faults(index.reader, index.pairs, item, len(index), reach, pixels)
                    group = name
                    key = str(index.pair(item).lq)
                if faults is not None:
                    yield Compared(group, key, faults)
            except (ValueError, OSError) as error:
                log.debug("pair %d was not compared: %s", item, error)


def compare_rows(dataset: Any, count: int | None, *, pixels: float = np.inf) -> Iterator[Compared]:
    """Yield whether the rows of the two views correspond, for stereo pairs that are chosen as in ``compare_pairs``."""
    for name, index in indexes_of(dataset).items():
        if index.views == 1:
            continue
        from vsr.data.inspect.pairing.pictures import view_faults

        for item in _scattered(len(index), count):
            try:
                left, right = index.pairs(item)
                faults = view_faults(index.reader, left, right, pixels)
                if faults is not None:
                    yield Compared(name, index.key(item), faults)
            except (ValueError, OSError) as error:
                log.debug("the views of pair %d were not compared: %s", item, error)


def _scattered(length: int, count: int | None) -> Sequence[int]:
    """Return ``count`` indices, in an order of which every beginning is spread over the whole length."""
    if count is None or count >= length:
        return range(length)
    return list(dict.fromkeys(int((0.5 + 0.618034 * number) % 1 * length) for number in range(count)))


def describe(compared: Sequence[Compared], accepted: Collection[findings.Finding] = ()) -> tuple[list[str], list[str]]:
    """Return warnings, of the faults of a quarter of the pairs or of most of a clip, and notes on the others."""
    harmless = {*HARMLESS, *(kind for finding in accepted for kind in FINDINGS.get(finding, ()))}
    by_kind: dict[str, list[tuple[Compared, Fault]]] = defaultdict(list)
    for pair in compared:
        for fault in pair.faults:
            by_kind[fault.kind].append((pair, fault))
    warnings: list[str] = []
    notes: list[str] = []
    in_clip = Counter(pair.clip for pair in compared)
    for kind, found in sorted(by_kind.items(), key=lambda item: -len(item[1])):
        values = np.array([fault.values for _, fault in found])
        typical = values[np.abs(values - np.median(values, 0)).sum(1).argmin()]
        text, advice = FAULTS[kind]
        names = some([pair.name for pair, _ in found])
        share = 0.75 if kind == "crossed" else 0.25  # cameras that converge give negative disparities, too
        clips = Counter(pair.clip for pair, _ in found if pair.clip)
        common = len(found) >= max(min(2, len(compared)), share * len(compared))
        common = common or any(count > max(1, in_clip[clip] / 2) for clip, count in clips.items())
        line = f"{text.format(*typical)} ({len(found)} of {len(compared)} compared pairs: {names}). {advice}"
        (warnings if common and kind not in harmless else notes).append(line)
    return warnings, notes


def check_pairs(key: str, dataset: Any) -> None:
    """Compare a few pairs of ``datasets.<key>``. Refuse a fault that half of them have; a rarer one is a suspicion."""
    begun = time.process_time()
    for part, compare in itertools.product(parts_of(dataset).values(), (compare_pairs, compare_rows)):
        try:
            compared = _first_few(compare(part, AT_START_MOST, pixels=PIXELS), begun)
        except Exception as error:  # a check must not stop a run that could train
            log.info("datasets.%s: could not compare LQ with GT: %r. The run continues", key, error)
            continue
        kinds_of = dict(FINDINGS)
        if any(Fault("unrelated") in pair.faults for pair in compared):
            kinds_of["unrelated_pairs"] = ("unrelated", "time")  # of names that are off by one, the last has no partner
        if all(map(_is_displaced, compared)):
            kinds_of["shifted_pairs"] = (*FINDINGS["shifted_pairs"], SUBPIXEL)
        for finding, kinds in kinds_of.items():
            of_kinds = _with_faults(compared, kinds)
            if sum(bool(pair.faults) for pair in of_kinds) >= max(2, len(compared) / 2):
                lines = itertools.chain(*describe(of_kinds))
                findings.found(finding, f"datasets.{key}: the pairs do not match: {' '.join(lines)}")
                compared = _with_faults(compared, FAULTS.keys() - kinds)
        warnings, notes = describe(compared)
        for warning in warnings:
            log.warning("datasets.%s: %s", key, warning)
        for note in notes:
            log.info("datasets.%s: %s", key, note)


def _is_displaced(pair: Compared) -> bool:
    """Return whether a pair is displaced by half a pixel or more, but by less than a whole one."""
    return any(fault.kind == SUBPIXEL and fault.values[0] > HALF_PIXEL for fault in pair.faults)


def _with_faults(compared: Sequence[Compared], kinds: Collection[str]) -> list[Compared]:
    """Return the pairs with only their faults of these kinds."""
    return [pair._replace(faults=[fault for fault in pair.faults if fault.kind in kinds]) for pair in compared]


def keeps_first_pixel(dataset: Any) -> bool:
    """Return whether the LQ files of a data set keep the first pixel of each block of GT, not its centre."""
    compared = list(compare_pairs(dataset, AT_START, pixels=PIXELS))
    return 2 * sum(Fault(FIRST_PIXEL) in pair.faults for pair in compared) > len(compared)


def _first_few(pairs: Iterator[Compared], begun: float) -> list[Compared]:
    """Take as many results as the start of a run has time for; ``begun`` is the processor time of the first."""
    compared = []
    for pair in pairs:
        compared.append(pair)
        is_faulty = any(fault.kind not in HARMLESS for each in compared for fault in each.faults)
        is_faulty = is_faulty or all(map(_is_displaced, compared))
        enough = len(compared) >= AT_START or time.process_time() - begun > SECONDS
        if enough and not is_faulty:  # a fault needs confirmation
            break
    return compared
