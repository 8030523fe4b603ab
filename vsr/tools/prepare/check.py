"""Check the data sets of an option file before a run, and report all problems instead of only the first.

For array files the report also has the bands, the type and the range of the values.
"""

import contextlib
import functools
import hashlib
import logging
import math
import os
from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any, NamedTuple

import numpy as np

from vsr.config.findings import refusing
from vsr.config.schema import Component, DatasetOptions, Options
from vsr.data.augment import crop_fits, crop_size
from vsr.data.build import dataset_of, section_of
from vsr.data.files.extra_entries import Extras
from vsr.data.files.folders import noted
from vsr.data.files.index import Row, parts_of
from vsr.data.files.picture_files import Source
from vsr.data.files.problems import collecting
from vsr.data.files.reading import Reading
from vsr.data.files.roots import holds_lmdb, list_roots
from vsr.data.files.storage import glimpse, strips
from vsr.data.fingerprint import check_fingerprint, fingerprint, images_of
from vsr.data.inspect.pairing.report import compare_pairs, compare_rows, describe
from vsr.data.inspect.refusals import OF_THE_DATA
from vsr.media.arrays import ArrayRules, Crop, count_outside, not_finite_text, outside_text, read_stored, spans_type
from vsr.media.image_decoding import decode_pixels
from vsr.media.images import Array, Frame, checked_header, read_bytes
from vsr.processes import logs
from vsr.utils.frame_indices import spread
from vsr.utils.parallel_map import map_files
from vsr.utils.progress import Progress
from vsr.utils.text import amount, some

DECODED = 64  # files of a set to decode, unless all are decoded; half as many if it has no LQ files
REACH = 4  # each GT frame is also compared with this many LQ frames before and after its own


@dataclass
class SetCheck:
    """The result for one data set.

    Args:
        key: Key of its section, such as 'train'.
        type: Type of the data set.
        storage: disk, lmdb or both.
        clips: Number of clips; None: the set has no clips.
        images: Number of images (GT and LQ count as one), or of frames in a set of clips.
        gt: Height x width of GT, 'N sizes' or 'none'.
        lq: The same for LQ; 'made' if it is made from GT.
        files: Number of the files of GT and LQ.
        decoded: Number of decoded files.
        fingerprint: See ``vsr.data.fingerprint``; None: the set cannot be read.
        problems: Errors that would stop a run or affect its result.
        notes: Unusual properties.
    """

    key: str
    type: str
    storage: str
    clips: int | None = None
    images: int = 0
    gt: str = "none"
    lq: str = "none"
    decoded: int = 0
    fingerprint: str | None = None
    problems: list[str] = field(default_factory=list)
    notes: list[str] = field(default_factory=list)
    files: int = 0

    @property
    def ok(self) -> bool:
        return not self.problems

    def problem(self, text: object) -> None:
        """Add a problem, unless the first problem's text already includes it."""
        if not any(str(text) in known for known in self.problems[:1]):
            self.problems.append(str(text))


def check_data(options: Options, *, full: bool = False) -> list[SetCheck]:
    """Read every data set of an option file, and run the checks of a training; errors are returned, not raised.

    ``full`` decodes all images instead of a sample.
    """
    with refusing(options.accept):
        checked = [_check_set(key, section, options, full=full) for key, section in options.datasets.items()]
        sets = {result.key: dataset for result, dataset in checked if dataset is not None}
        for result, _ in checked:
            for check in OF_THE_DATA if result.key in sets else ():
                with _reporting(result):
                    check(options, result.key, sets)
    return [result for result, _ in checked]


@contextlib.contextmanager
def _reporting(result: SetCheck) -> Iterator[None]:
    """Add the notes and the error of this block to a result."""
    prefix = f"datasets.{result.key}: "
    with noted() as notes:
        try:
            yield
        except (ValueError, OSError, ImportError) as error:
            result.problem(str(error).removeprefix(prefix).replace("\n", " "))
    result.notes += [note.replace(prefix, "", 1) for note in notes if note not in result.notes]


def _check_set(key: str, section: DatasetOptions, options: Options, *, full: bool) -> tuple[SetCheck, Any]:
    """Return the result, and the data set; None if it cannot be built."""
    arguments = section.dataset.args
    result = SetCheck(key, section.dataset.type, _storage(section))
    expected = section.fingerprint
    section = replace(section, fingerprint=None)  # it is compared below, after the other checks
    if "cache_data" in arguments:  # decoding happens later, and may fail
        component = Component(type=section.dataset.type, args={**arguments, "cache_data": False})
        section = replace(section, dataset=component)
    dataset, images = None, None
    with _reporting(result):
        try:
            dataset = dataset_of(options, key, section)
            images = images_of(dataset)
        except TypeError as error:
            result.notes.append(f"{error} The set could be built; its images were not checked.")
    if not result.ok:
        with _reporting(result):
            images = _faulty_images(section, result, options)
    if images:
        _check_images(images, section, result, options, full=full)
    if dataset is not None and result.ok:
        with _reporting(result):
            result.fingerprint = fingerprint(dataset)
            check_fingerprint(result.fingerprint, expected, key)
    if dataset is not None and images:
        _check_extras(dataset, result, full=full)
        _note_pairs(dataset, result, full=full)
    return result, dataset


def _faulty_images(section: DatasetOptions, result: SetCheck, options: Options) -> list[Row]:
    """Build a failed data set again to collect all its problems; return the rows of its index that have files."""
    images = []
    for name, part in _parts(section).items():
        # Ignore errors here. They repeat the known error, or follow from the files that were dropped.
        with collecting() as found, logs.muted(logging.WARNING), contextlib.suppress(Exception):
            dataset_of(options, result.key, part)
        for problem in dict.fromkeys(found.problems):
            result.problem(problem)
        for index in found.indexes[:1]:  # a second index would be for the sharp LQ
            if any(clip.main.numbered for clip in index.clips):  # each frame of a video would repeat its problem
                continue
            images += [row._replace(key=f"{name}/{row.key}") if name else row for row in index.rows() if row.files]
    return images


def _parts(section: DatasetOptions) -> dict[str, DatasetOptions]:
    """Return the sections of a mix's parts by name, as ``parts_of`` returns the data sets."""
    parts = section.dataset.args.get("datasets")
    if not isinstance(parts, list):
        return {"": section}
    found = {}
    for number, part in enumerate(parts):
        alone = section_of({key: value for key, value in part.items() if key != "weight"})
        found[str(part.get("name") or number)] = alone
    return found


def _check_extras(dataset: Any, result: SetCheck, *, full: bool) -> None:
    """Read a sample of the files of the option ``extra``, or all."""
    for part in parts_of(dataset).values():
        extras = getattr(part, "extras", None)
        for extra in extras if isinstance(extras, Extras) else ():
            places = [(item, position) for item, clip in enumerate(extra.files) for position in range(len(clip.files))]
            chosen = places if full else list(spread(places, DECODED))
            what = f"datasets.{result.key}: reading extra.{extra.name}"
            for answer in _in_threads(lambda place: _or_error(extra.read, *place), chosen, what):  # noqa: B023
                if isinstance(answer, str):
                    result.problem(answer)
            result.notes.append(f"extra.{extra.name}: read {len(chosen)} of {len(places)} files")


def _note_pairs(dataset: Any, result: SetCheck, *, full: bool) -> None:
    """Compare LQ with GT in some pairs, or in all, and add notes. Only the checks of ``OF_THE_DATA`` add problems."""
    count = None if full else DECODED // 2
    for pairs, verdict in (
        (compare_pairs(dataset, count, reach=REACH), "LQ matches GT"),
        (compare_rows(dataset, count), "the rows of the two views correspond"),
    ):
        progress = Progress(f"datasets.{result.key}: comparing", None, unit="pairs")
        compared = []
        for pair in pairs:
            compared.append(pair)
            progress.step()
        if compared:
            result.notes += describe(compared) or [f"{verdict} in all {len(compared)} compared pairs"]


def _storage(section: DatasetOptions) -> str:
    """Return the storage of the roots: disk, lmdb or both."""
    roots: list[str] = []
    for part in _parts(section).values():
        for name, given in part.dataset.args.items():
            if name.startswith("dataroot") and given and name not in ("dataroot_flow", "dataroot_disparity"):
                roots += list_roots(given)
    kinds = {holds_lmdb(os.path.expanduser(root)) for root in roots}
    if len(kinds) > 1:
        return "both"
    return "lmdb" if True in kinds else "disk"


# --- the images of a set -------------------------------------------------------------------------


def _check_images(
    images: Sequence[Row], section: DatasetOptions, result: SetCheck, options: Options, *, full: bool
) -> None:
    """Read all headers and decode a sample."""
    sizes = _check_sizes(images, section, result, options.scale)
    chosen = images if full else list(spread(images, max(1, DECODED // 2)))
    chosen = [image for image in chosen if all(path in sizes for path in image.files)]
    reading = Reading(options.color, options.arrays)
    looks = list(_in_threads(functools.partial(_look, reading), chosen, f"datasets.{result.key}: decoding"))
    _check_values(
        [image for image in images if all(path in sizes for path in image.files)], chosen, looks, reading, result
    )
    digests: dict[bytes, str] = {}
    duplicates: list[str] = []
    grey: list[str] = []
    flat: list[str] = []
    for image, look in zip(chosen, looks, strict=True):
        result.decoded += len(image.files) - len(look.faults)
        for fault in look.faults:
            result.problem(fault)
        if look.faults:
            continue
        first = digests.setdefault(look.digest, image.key)
        if first != image.key:
            duplicates.append(f"{image.key} = {first}")
        for names, applies in ((grey, look.grey), (flat, look.flat)):
            if applies:
                names.append(image.key)
    for names, text in (
        (grey, "are grey; they are read as three equal channels"),
        (flat, "have a single colour"),
        (duplicates, "have the same pixels as another image of the set"),
    ):
        if names:
            result.notes.append(f"{len(names)} of {len(chosen)} decoded images {text}: {some(names)}")


def _check_values(
    images: Sequence[Row], chosen: Sequence[Row], looks: Sequence["_Look"], reading: Reading, result: SetCheck
) -> None:
    """Describe the values of the arrays. One bad value stops a run, so also read files beyond the ``chosen`` ones."""
    decoded = {image.key for image in chosen}
    for side in ("GT", "LQ"):
        rules = reading.rules(of_lq=side == "LQ")
        found = [look.values[side] for look in looks if side in look.values]
        if not found:
            continue
        is_fit = not any(values.fault for values in found)  # after a fault, read no more: all files may have it
        others = (image for image in images if is_fit and image.key not in decoded)
        files = (
            (image.storage_of(path), path) for image in others for path in image.files if _side(image, path) == side
        )
        sources = (storage.source(path) for storage, path in files if storage.is_array(path) or reading.keeps_bands)
        to_read, is_complete = within_budget(sources, rules)
        read = functools.partial(_or_error, values_of, rules=rules)
        for values in _in_threads(read, to_read, f"datasets.{result.key}: values"):
            if isinstance(values, Values):
                found.append(values)
            if fault := values.fault if isinstance(values, Values) else values:
                result.problem(fault)
        result.notes.append(describe_values(side, found, rules))
        if not is_complete:
            result.notes.append(f"{side}: the values of the other images were not checked; --full reads all files")


def _side(image: Row, path: str) -> str:
    return "GT" if path == image.gt else "LQ"


def _check_sizes(
    images: Sequence[Row], section: DatasetOptions, result: SetCheck, scale: int
) -> dict[str, tuple[int, int]]:
    """Compare the sizes in the headers; return them by file, without files that cannot be read."""
    result.images = len(images)
    result.files = sum(len(image.files) for image in images)
    sizes: dict[str, tuple[int, int]] = {}
    arguments = section.dataset.args
    gt_size = None if arguments.get("enlarge_small") else arguments.get("gt_size")
    crop = crop_size(gt_size, 1) if gt_size else None
    found: tuple[Counter[str], ...] = Counter(), Counter(), Counter()  # of GT, LQ, sharp LQ
    by_clip: dict[str, dict[str, list[str]]] = defaultdict(lambda: defaultdict(list))
    small = []
    _headers(images[0])  # read it before the threads start, because it sets the expected number of bands
    for image, answers in zip(images, _in_threads(_headers, images, f"datasets.{result.key}: headers"), strict=True):
        for answer in answers:
            if isinstance(answer, str):
                result.problem(answer)
        gt, lq, sharp = answers
        for path, answer, counter in zip(image.paths, answers, found, strict=True):
            if path is not None and isinstance(answer, tuple):
                sizes[path] = answer
                counter[_by(answer)] += 1
        if isinstance(gt, str) or isinstance(lq, str) or (gt is None and lq is None):
            continue
        try:
            size = image.reader.fitted(image.gt, image.lq, gt, lq).size
            if isinstance(sharp, tuple) and sharp != size:
                result.problem(
                    f"{image.files[-1]}: expected LQ of {_by(size)}, like the blurred frame, got {_by(sharp)}."
                )
            if image.in_clip:
                by_clip[os.path.dirname(image.key)][_by(size)].append(os.path.basename(image.key))
        except ValueError as error:
            result.problem(error)
        downscale = image.reader.gt_downscale
        if gt and not crop_fits((gt[0] // downscale, gt[1] // downscale), crop):
            small.append(f"{image.reader.shown(image.gt)} ({_by(gt)})")
    if small:
        result.problem(f"{len(small)} images are smaller than gt_size {gt_size}: {some(small)}")
    result.gt, result.lq = map(_size_text, found[:2])
    if found[0] and not found[1] and (scale > 1 or section.degradations):
        result.lq = "made"
    if by_clip:
        _check_clips(by_clip, result)
    return sizes


def _check_clips(by_clip: Mapping[str, Mapping[str, Sequence[str]]], result: SetCheck) -> None:
    """Report clips whose frames differ in size, and the lengths of the clips."""
    for clip, frames in by_clip.items():
        if len(frames) > 1:
            text = ", ".join(f"{size} ({len(names)}, such as {names[0]})" for size, names in frames.items())
            result.problem(f"clip '{clip}': expected frames of one size, got in LQ {text}.")
    lengths = Counter(sum(map(len, frames.values())) for frames in by_clip.values())
    result.clips = len(by_clip)
    usual = ", ".join(f"{length} in {amount(clips, 'clip')}" for length, clips in sorted(lengths.items())[:5])
    result.notes.append(f"frames per clip: {usual}{', ...' if len(lengths) > 5 else ''}")


class Values(NamedTuple):
    """Statistics of the stored values of a file, before they are mapped to [0, 1].

    Args:
        low, high: The range of the finite values; infinite if there is none.
        outside: The number of finite values outside the range that is mapped to [0, 1].
        fault: Why a data set cannot use the values; '': it can.
    """

    bands: int
    dtype: str
    low: float
    high: float
    not_finite: int
    outside: int
    fault: str


@dataclass
class _Look:
    digest: bytes = b""
    grey: bool = False
    flat: bool = False
    values: dict[str, Values] = field(default_factory=dict)  # of the arrays of 'GT' and 'LQ'
    faults: list[str] = field(default_factory=list)


def _headers(image: Row) -> tuple[tuple[int, int] | str | None, ...]:
    """Return the sizes of GT, LQ and sharp LQ: None if there is no file, a message if it cannot be read."""
    return tuple(path and _or_error(image.storage_of(path).size, path) for path in image.paths)


def _or_error(read: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
    """Return what a function reads, or the message of its error."""
    try:
        return read(*arguments, **named)
    except (ValueError, OSError) as error:
        return str(error)


def _look(reading: Reading, image: Row) -> _Look:
    frames: list[Frame] = []
    look = _Look()
    for path in image.files:
        storage, side = image.storage_of(path), _side(image, path)
        try:
            if storage.is_array(path) or reading.keeps_bands:
                look.values[side] = values_of(storage.source(path), reading.rules(of_lq=side == "LQ"))
                if fault := look.values[side].fault:
                    look.faults.append(fault)
                    continue
            video = storage.video_of(path)  # reading a video's frames at full size would need a seek for each
            frames.append(video.reduced(path) if video else glimpse(storage, path))
        except (ValueError, OSError) as error:
            look.faults.append(str(error))
    if look.faults:
        return look
    first = np.ascontiguousarray(frames[0])
    look.digest = hashlib.blake2b(str(first.shape).encode() + first.tobytes(), digest_size=16).digest()
    look.grey = reading.color == "rgb" and any(bool((f == f[..., :1]).all()) for f in frames)
    look.flat = any(f.min() == f.max() for f in frames)
    return look


def _in_threads(function: Callable[[Any], Any], images: Sequence[Any], what: str) -> Iterable[Any]:
    """Yield ``function`` of all images, in order, and log the progress."""
    progress = Progress(what, len(images))
    for answer in map_files(function, images):
        progress.step()
        yield answer


def _size_text(found: Counter[str]) -> str:
    return f"{len(found)} sizes" if len(found) > 1 else next(iter(found), "none")


def _by(size: tuple[int, int]) -> str:
    return f"{size[0]}x{size[1]}"


# --- the values of array files ------------------------------------------------------------------------

CHECKED_BYTES = 1 << 31  # per set, read at most this much of GT and of LQ, besides the decoded sample


def values_of(source: Source, rules: ArrayRules) -> Values:
    """Read a whole image, strip by strip; raise ValueError or OSError if it cannot be read."""
    low, high, not_finite, outside, size = math.inf, -math.inf, 0, 0, 0
    for strip in _stored(source, rules):
        finite = strip[np.isfinite(strip)] if strip.dtype.kind == "f" else strip
        size += strip.size
        not_finite += strip.size - finite.size
        outside += count_outside(finite, rules)
        if finite.size:
            low, high = min(low, finite.min().item()), max(high, finite.max().item())
    name = source.path if source.frame is None else f"{source.path}, frame {source.frame}"
    fault = ""
    if not_finite:
        fault = f"{not_finite_text(name, not_finite, rules)}."
    elif outside and not (rules.clip or rules.unbounded):
        no_data = source.header.marks.no_data if source.header else None
        fault = outside_text(name, strip.dtype, (low, high), outside, size, rules, no_data)
    return Values(strip.shape[2], strip.dtype.name, low, high, not_finite, outside, fault)


def within_budget(sources: Iterable[Source], rules: ArrayRules) -> tuple[list[Source], bool]:
    """Return the first images that may hold invalid values, up to CHECKED_BYTES, and whether all of them fitted."""
    chosen: list[Source] = []
    left = CHECKED_BYTES
    for source in sources:
        if size := _bytes_to_check(source, rules):
            left -= size
            if left < 0:
                return chosen, False
            chosen.append(source)
    return chosen, True


def _bytes_to_check(source: Source, rules: ArrayRules) -> int:
    """Return the bytes to read to check an image's values; 0 if its dtype cannot hold an invalid value."""
    header = source.header
    if header is None:  # an ordinary picture, with color: bands
        return 0 if rules.range is None else os.path.getsize(source.path)
    return 0 if spans_type(header.dtype, rules) else math.prod(header.size) * header.bands * header.dtype.itemsize


def _stored(source: Source, rules: ArrayRules) -> Iterator[Array]:
    if source.header is None:
        data = read_bytes(source.path)
        yield decode_pixels(data, source.path, checked_header(data, source.path, most_bits=16))
        return
    for strip in strips(source.header.size, source.header.bands * source.header.dtype.itemsize):
        yield read_stored(source.path, rules, frame=source.frame, crop=Crop(*strip))


def describe_values(side: str, found: Sequence[Values], rules: ArrayRules) -> str:
    """Sum up the files of GT or LQ, and advise a range if some of their values lie outside the present one."""
    bands = " or ".join(amount(count, "band") for count in sorted({values.bands for values in found}))
    types = sorted({values.dtype for values in found})
    low, high = min(values.low for values in found), max(values.high for values in found)
    span = f"values from {low:.6g} to {high:.6g}" if low <= high else "no finite value"
    text = f"{side}: {bands} of {' and '.join(types)}, {span} in {amount(len(found), 'decoded image')}"
    if not_finite := sum(values.not_finite for values in found):
        text += f", and {not_finite} NaN or infinite"
    ranges = dict.fromkeys("[{:.6g}, {:.6g}]".format(*rules.range_of(np.dtype(name))) for name in types)
    text += f"; {' and '.join(ranges)} becomes [0, 1]"
    outside = sum(values.outside for values in found)
    if outside and rules.clip:
        images = sum(values.outside > 0 for values in found)
        text += f". arrays.clip changes {amount(outside, 'value')} in {amount(images, 'image')}"
    elif outside and rules.unbounded:
        text += f". arrays.unbounded keeps {amount(outside, 'value')} outside"
    elif outside and rules.range is not None:
        wider = math.floor(min(low, rules.range[0])), math.ceil(max(high, rules.range[1]))
        text += (
            f", which leaves {amount(outside, 'value')} outside. For outliers set {rules.clip_option}; else set "
            f"{rules.range_option} to {list(wider)} or wider"
        )
    elif outside:
        text += f". Set {rules.range_option} to [{math.floor(low)}, {math.ceil(high)}] or wider"
    return text
