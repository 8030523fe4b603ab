"""Write the option file of `vsr recipes new --noisy`, which learns to denoise a video from the video alone."""

import functools
import itertools
import math
import os
import statistics
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import cv2
import numpy as np
import torch
from torch import Tensor

from vsr.archs.merge_net import USUAL_NOISE, WINDOW, MergeNet
from vsr.config.schema import ArrayOptions
from vsr.data.files.picture_files import FLOAT_BYTES
from vsr.data.files.reading import Reading
from vsr.data.inspect.pairing.bad_truth import noise_level
from vsr.data.inspect.pairing.roles import TEST, VAL
from vsr.data.sample import as_tensor, to_float
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.array_settings import range_text
from vsr.media.arrays import ArrayRules, Axes, to_unit_range
from vsr.media.colour import is_grey
from vsr.media.images import Frame
from vsr.models.systems.noisy_targets import middle, moving_share, noise_between
from vsr.tools.new_recipe import option_file
from vsr.tools.new_recipe.items import Item, LeftOut, Material
from vsr.tools.new_recipe.material import find_material
from vsr.tools.new_recipe.network import Chosen, Sizes, choose_network
from vsr.tools.new_recipe.parts import fixed_folder
from vsr.tools.new_recipe.sections import Types, array_lines, dataset_lines, optimisation_lines, top_lines
from vsr.tools.new_recipe.split import Aside, Split, divided, whole_test_set
from vsr.tools.new_recipe.taken import neighbour_sheet, sheet_file, taken_lines, unused_lists
from vsr.tools.prepare.jobs import middle_of
from vsr.utils.frame_indices import spread
from vsr.utils.levels import three_bands
from vsr.utils.text import amount
from vsr.weights.build import build_network


class Settings(NamedTuple):
    """The size of a new MergeNet, and its training settings. ``rate`` is Muon's learning rate."""

    num_feat: int
    num_block: int
    batch: int
    crop: int
    rate: float
    steps: int
    validations: int


ON_CPU = Settings(num_feat=48, num_block=1, batch=4, crop=48, rate=3e-3, steps=10_000, validations=5)
ON_GPU = Settings(num_feat=72, num_block=2, batch=8, crop=96, rate=2e-3, steps=20_000, validations=10)
SAMPLES = (9, 7, 5)  # frames per sample for MergeNet, in order of preference
TARGETS = (4, 2)  # for other networks, a sample has this many frames more than the window
MEASURED_SIDE = 256  # side of the centre crop in which the noise is measured
MOVING = 0.001  # a scene is static if less than this share of the picture moves
MANY_CLIPS = 20  # with this many clips or more, validation takes whole clips; with fewer, it takes their ends
TYPES = Types("VideoTrainDataset", "VideoTestDataset", "NoisyVideoModel")


def write_noisy_recipe(
    file: Path,
    *,
    data: str,
    device: torch.device,
    weights: str | None = None,
    steps: int | None = None,
    kind: str | None = None,
    axes: Axes | None = None,
    force: bool = False,
) -> list[str]:
    """Write an option file for NoisyVideoModel, and return a summary; see ``option_file.write_recipe``."""
    option_file.check_request(file, steps, force=force)
    left_out = LeftOut()
    notes = left_out.remarks
    found = find_material(data, None, left_out, kind=kind, noisy=True, axes=axes)
    _check_clips(found[0], data)
    notes += _frames_outside_the_scan(found[0])
    texts: dict[Path, list[str]] = {}  # the lines of each file
    found = option_file.with_lists_of_scenes(found, file, texts)
    whole = found[0]
    given = {part.split: part for part in found}

    usual = UsualFrames(whole, SAMPLES[0])
    arrays = arrays_for(whole, usual.frames, axes)
    notes += _notes_on_values(arrays)
    rules = Reading(arrays=arrays).rules()
    pictures = _pictures(usual.frames, rules)

    settings = ON_CPU if device.type == "cpu" else ON_GPU
    steps = steps or settings.steps
    keeps_ends = VAL not in given and len(whole.items) < MANY_CLIPS
    if weights:
        chosen = _from_weights(weights, pictures.shape[1], notes)
    else:
        length = option_file.main_lengths(whole)[-1]
        chosen = new_network(settings, pictures, length, notes, is_measured=arrays.unbounded)
    frames = _sample_length(chosen, whole, given.get(VAL), notes, keeps_ends=keeps_ends)
    chosen = chosen._replace(sizes=Sizes(settings.batch, frames, settings.crop))
    sizes = option_file.sample_sizes(whole, chosen, 1, frames, device)._replace(frames=frames)
    whole = option_file.excerpts_if_long(whole, sizes.crop, frames, file, texts, left_out)
    # Validate on one sample's frames only, because each frame costs two passes and several flows. No gap to the
    # training frames is needed, because each frame has new noise.
    aside = Aside(frames, gap=0, prefers_ends=len(whole.items) < MANY_CLIPS)
    split = noisy_split(functools.partial(divided, whole, given.get(VAL), sizes.crop, frames), aside, usual, left_out)
    if TEST in given:
        split = replace(split, test=whole_test_set(given[TEST], 1, frames, left_out))
    notes += option_file.decoding_notes(split)

    in_float16 = option_file.trains_in_float16(chosen, device, notes)
    pixel_bytes = FLOAT_BYTES * max(3, pictures.shape[1]) if arrays.range else None
    in_memory = option_file.fits_into_memory(split.train, 1, pixel_bytes)
    texts[file] = [
        option_file.first_line("denoise --noisy", device),
        *top_lines(option_file.run_name(file), chosen, TYPES, 1),
        *array_lines(arrays),
        *dataset_lines(split, TYPES, sizes, "denoise", in_memory=in_memory),
        "\ntrain: # the model class has the loss: the difference from the aligned neighbouring frames",
        f"  total_iter: {steps}",
        *optimisation_lines(chosen, steps, device, in_float16=in_float16),
        *_validation_lines(max(1, steps // settings.validations)),
    ]
    top = fixed_folder(os.path.expanduser(data))
    sheet = sheet_file(file, top, "frames")
    option_file.write_all(sheet, neighbour_sheet(split.sets, rules), texts, force=force)
    return [
        option_file.found_line(split, guessed=False),
        *taken_lines(split, noisy=True),
        f"look at {sheet}: the network learns to remove the noise that differs from one frame to the next",
        *left_out.lines(),
        *unused_lists(top, found),
        *dict.fromkeys(notes),
        option_file.size_line(chosen, steps, sizes, device),
    ]


def _check_clips(whole: Material, data: str) -> None:
    if whole.scale is not None:
        raise ValueError(
            f"--data: expected only noisy footage for --noisy, got pairs in {data}. They teach more: remove --noisy."
        )
    if whole.kind == "photos":
        raise ValueError(
            f"--data: expected videos or frames for --noisy, got photos in {data}. The network learns from frames that "
            "show the same scene with other noise, and a photo has none. If the images are frames or a burst, name "
            "their folder and add --kind frames."
        )


def _frames_outside_the_scan(whole: Material) -> Iterator[str]:
    """Yield a warning if the list of `vsr data scan` drops frames. The scan selects good GT, which is not needed."""
    totals = {item.clip.name: item.shot.total for item in whole.items if item.clip and item.shot}
    total = sum(totals.values())
    if whole.has_shots and (dropped := total - sum(item.frames for item in whole.items)) > 0:
        yield (
            f"warning: {whole.arguments['meta_info_file']} leaves out {dropped} of {total} frames. Cuts, bars and dark "
            "frames do no harm with --noisy: to train on all frames, rename that list, and run this command again"
        )


def _notes_on_values(arrays: ArrayOptions) -> Iterator[str]:
    if arrays.range:
        ends = range_text(tuple(arrays.range))
        results = "results are float32 in the same units" if arrays.floats else "results have the same units"
        yield f"the usual values lie in {ends}, which the weights keep as their range; none is clipped, and {results}"


def _sample_length(chosen: Chosen, whole: Material, val: Material | None, notes: list[str], *, keeps_ends: bool) -> int:
    """Return the frames of a sample; add to ``notes`` if the footage is too short for the best number."""
    choices: Sequence[int] = SAMPLES
    if not isinstance(chosen.network, MergeNet):
        choices = [(chosen.spec.num_frame or 1) + targets for targets in TARGETS]
    length = _fitting_length(choices, whole, val, keeps_ends=keeps_ends)
    if length != choices[0]:
        notes.append(
            f"the footage is short, so a sample has {length} frames instead of {choices[0]}. Longer footage gives a "
            "better result"
        )
    return length


def new_network(settings: Settings, pictures: Tensor, length: int, notes: list[str], *, is_measured: bool) -> Chosen:
    """Return a MergeNet that suits the footage. ``pictures`` alternates between a frame and a slightly later frame.

    Args:
        length: The number of frames in a clip of the footage.
        is_measured: Whether the values are measured intensities, as from a microscope. Only such footage can count as
            static, because an ordinary video may start to move at any time.
    """
    option = {"type": "MergeNet", "num_feat": settings.num_feat, "num_block": settings.num_block}
    if length < WINDOW:
        option["num_frame"] = max(3, length if length % 2 else length - 1)
    if (channels := pictures.shape[1]) != 3:
        option["num_in_ch"] = channels
    if channels == 1:
        notes.append("the footage is grey, so the network has one channel")
    frames, later = pictures[::2], pictures[1::2]
    noise = noise_between(frames, later)
    option["noise"] = [float(f"{level:.2g}") for level in noise.tolist()]
    unit = noise[:, None, None] / USUAL_NOISE
    if is_measured and moving_share(frames / unit, later / unit) < MOVING:
        option["far_motion"] = False
        notes.append("the scene stands nearly still, so the network follows only small motion (far_motion: false)")
    else:
        option["keep_detail"] = True
    return Chosen(build_network(option), option, weights=None, rate=settings.rate)


def _from_weights(weights: str, channels: int, notes: list[str]) -> Chosen:
    """Return the network of a checkpoint; raise ValueError unless NoisyVideoModel can train it."""
    chosen = choose_network(1, photos=False, weights=weights)
    spec = chosen.spec
    window = spec.num_frame or 1
    restores_the_middle = window % 2 == 1 and spec.center_frame_idx in (None, window // 2)
    if spec.temporal == "clip" or spec.model_type or not restores_the_middle:
        raise ValueError(
            "--from: expected a network that restores an image or the middle frame of a window for --noisy, got "
            f"{chosen.option['type']}. The network must not see the frames that it learns from. Remove --from."
        )
    if channels not in (1, 3, spec.input_channels):
        raise ValueError(f"--from: expected grey or RGB footage for these weights, got {channels} channels. Remove it.")
    if spec.input_channels == 1 and channels == 3:
        notes.append(f"{weights} has one channel, so it trains on the brightness of the footage")
    return chosen


def _fitting_length(choices: Sequence[int], whole: Material, val: Material | None, *, keeps_ends: bool) -> int:
    """Return the first of the choices that most of the footage is long enough for; raise ValueError if none is."""
    length = option_file.main_lengths(whole)[-1]
    longest_val = max(item.frames for item in val.items) if val else length
    shortest = choices[-1]
    samples = 3 if keeps_ends else 1  # per clip: validation takes one sample, and training should keep two
    for choice in choices:
        if choice <= min(length // samples, longest_val):
            return choice
    is_single = val is None and len(whole.items) == 1
    if shortest <= min(length // 2 if is_single else length, longest_val):
        return shortest
    raise ValueError(
        f"--data: expected one clip of {2 * shortest} frames or several of {shortest} for --noisy, got "
        f"{amount(min(length, longest_val), 'frame')}. Training and validation each need a sample. Add more frames."
    )


def _pictures(frames: Sequence[Frame], rules: ArrayRules) -> Tensor:
    """Return centre crops (n, c, h, w) as network input. Grey videos, which are mostly stored as YUV, get c = 1."""
    height, width = (min(MEASURED_SIDE, *(frame.shape[axis] for frame in frames)) for axis in (0, 1))
    values = [to_unit_range(frame, "--data", rules) for frame in frames]
    pictures = torch.stack([middle(to_float(as_tensor(each).permute(2, 0, 1)), height, width) for each in values])
    is_stored_grey = pictures.shape[1] == 3 and all(is_grey(three_bands(each)) for each in values)
    return pictures.mean(1, keepdim=True) if is_stored_grey else pictures


def _validation_lines(every: int) -> Iterator[str]:
    yield f"""
val:
  val_freq: {every}
  save_img: true
  best: {{metric: neighbour_error}} # needs no clean frames; lower is better
logger: {{print_freq: {min(100, every)}, save_checkpoint_freq: {every}}}"""


# --- the range of the values -----------------------------------------------------------------------

MOST_VALUES = 100_000  # at most this many values of each frame are sampled
BULK = 0.9  # the spread is this quantile of the distances from the median
OUTLIER = 8  # a value this many spreads from the median is an outlier, such as a bead or a hot pixel
TAIL = 0.001  # the share of the values, without outliers, that lies beyond each end of the range
DIM = 1 / 8  # pictures that use less than this share of their type's range get the option arrays.range
# If the noise is below this many counts, the results are stored as floats. Rounding them would cost over 0.1 dB,
# assuming that a quarter of the noise remains.
FINE_NOISE = 8


def arrays_for(whole: Material, frames: Sequence[Frame], axes: Axes | None) -> ArrayOptions:
    """Return the section arrays for the footage. ``frames`` are some of its frames, with their stored values.

    Ordinary videos and pictures get no range. A range clips nothing, so a bead or a brief event keeps its value.
    """
    if whole.is_lmdb:
        return ArrayOptions(axes=axes)
    low, high = robust_range(frames)
    clips = [item.footage[0] for item in whole.items]
    has_arrays = any(not clip.is_video and clip.files[0].lower().endswith(ARRAY_SUFFIXES) for clip in clips)
    has_videos = any(clip.is_video for clip in clips)
    if all(frame.dtype == np.uint8 for frame in frames):
        are_counts = high < DIM * 255 and not has_videos
        has_colours = any((frame != frame[..., :1]).any() for frame in frames if frame.shape[2] == 3)
        is_measured = are_counts or (has_arrays and not has_colours)
    else:
        is_measured = has_arrays or high - low < DIM * 65535
    if not is_measured:
        return ArrayOptions(axes=axes)

    noise = statistics.median(noise_level(frame.astype(np.float32)) / 255 for frame in frames)
    floats = noise < FINE_NOISE and not has_videos
    return ArrayOptions(range=[low, high], axes=axes, unbounded=True, floats=floats)


def robust_range(frames: Sequence[Frame]) -> tuple[float, float]:
    """Return round numbers between which nearly all values lie, apart from outliers."""
    generator = np.random.default_rng(0)
    values = np.concatenate([generator.choice(frame.ravel(), min(frame.size, MOST_VALUES)) for frame in frames])
    values = values.astype(np.float64)
    median = float(np.median(values))
    distances = np.abs(values - median)
    if not distances.any():
        return median, median + 1
    # Ignore the values that equal the median, because most pixels are 0 when single photons are counted.
    spread = float(np.quantile(distances[distances > 0], BULK, method="lower"))
    low, high = np.quantile(values[distances <= OUTLIER * spread], [TAIL, 1 - TAIL]).tolist()
    high = max(high, low + spread)
    digits = 1 - math.floor(math.log10(high - low))  # keep two significant digits of the range's width
    return round(low, digits), round(high, digits)


# --- frames for validation: no black ending, title or closed shutter -------------------------------

WINDOWS = 8  # number of samples, spread over the footage, that define a typical frame
BLOCK = 8  # side in pixels
MOST_SIDE = 512  # side of the centre crop that is examined in each frame
TYPICAL = 0.75  # this quantile of the samples' values counts as the typical value
WEAK_NOISE = 1 / 3  # a block has no noise if it changes by less than this share of the typical change
ENOUGH_BLOCKS = 0.6  # a frame needs this fraction of the typical share of noisy blocks
FAINT_SCENE = 0.02  # a frame shows no scene if it has less than this share of the typical scene variance
MOST_UNFIT = 24  # after this many clips are rejected, other frames are tried


class _Change(NamedTuple):
    """How a frame differs from the next one.

    Attributes:
        noise: For each block, the RMS of the Laplacian of the two frames' difference.
        scene: The covariance of the two downsampled frames. Independent noise does not contribute to it.
        has_scene: Whether ``scene`` exceeds the noise of the downsampled frames.
    """

    noise: np.ndarray
    scene: float
    has_scene: bool


class UsualFrames:
    """Samples from all over the footage, with which frames for validation are compared.

    Attributes:
        frames: Two frames of each sample that are close in time, with the values of their files.

    Raises:
        ValueError: No sample can be read, for example because each has NaN.
    """

    def __init__(self, whole: Material, length: int) -> None:
        starts = [(item, start) for item in whole.items for start in range(0, max(1, item.frames - length + 1), length)]
        self.frames: list[Frame] = []
        windows, errors = [], []
        for item, start in spread(starts, WINDOWS):
            try:
                frames = list(whole.stored_frames(item, slice(start, start + length)))
            except ValueError as error:  # a damaged file, which `vsr data check` reports
                errors.append(error)
                continue
            self.frames += [frames[0], frames[:3][-1]]  # not the next one, whose noise a codec may have copied
            windows.append(_changes(frames))
        if not windows:
            raise errors[0]

        changes = list(itertools.chain(*windows))
        noise = np.concatenate([[], *(change.noise for change in changes)])
        self._least_noise = WEAK_NOISE * _usual(noise)
        self._least_share = ENOUGH_BLOCKS * _usual([self._share(change) for change in changes])
        scenes = [change.scene for change in changes if change.has_scene]
        shows_scenes = 4 * len(scenes) > len(changes)  # in strong noise, an empty frame cannot be detected
        self._least_scene = FAINT_SCENE * _usual(scenes) if shows_scenes else -np.inf
        # A video may repeat frames throughout.
        self._least_fit = _usual([self._fit(window) for window in windows])

    def suit(self, material: Material, item: Item) -> bool:
        """Return whether the frames that a validation set takes of an item are like the usual ones."""
        first, last = material.arguments["frames"]
        try:
            frames = list(material.stored_frames(item, slice(first, last + 1 or None)))
        except ValueError:  # a damaged file, which the training reports
            return True
        is_blank = any((frame == frame[0, 0]).all() for frame in frames)  # most clips may have blank frames at one end
        return not is_blank and self._fit(_changes(frames)) >= self._least_fit

    def _share(self, change: _Change) -> float:
        return float(np.mean(change.noise > self._least_noise))

    def _fit(self, changes: Sequence[_Change]) -> float:
        """Return the share of the changes that have noise and a scene."""
        fit = [self._share(change) >= self._least_share and change.scene >= self._least_scene for change in changes]
        return sum(fit) / max(1, len(fit))


def noisy_split(
    divide: Callable[[LeftOut, Aside], Split], aside: Aside, usual: UsualFrames, left_out: LeftOut
) -> Split:
    """Return the first split whose validation frames have typical noise and content.

    Other clips and the other end of the clips are tried first, because skipping frames takes them from the training.
    """
    plain = divide(LeftOut(), aside)
    longest = max(item.frames for material in plain.sets.values() for item in material.items)
    for skipped, arranged in itertools.product(_distances(longest), (_as_it_is, _mirrored)):
        tried = aside._replace(skipped=skipped)
        while len(tried.unfit) < MOST_UNFIT:
            try:
                val = arranged(divide(LeftOut(), tried)).val
            except ValueError:  # no clip is left
                break
            unfit = {item.name for item in val.items if not usual.suit(val, item)}
            if not unfit:
                if skipped:
                    left_out.remarks.append(f"validation skips {skipped} frames that lack noise or show nothing")
                return arranged(divide(left_out, tried))
            tried = tried._replace(unfit=tried.unfit | unfit)
    left_out.remarks.append("the frames for validation lack noise or show nothing, and no others can be spared")
    return divide(left_out, aside)


def _as_it_is(split: Split) -> Split:
    return split


def _mirrored(split: Split) -> Split:
    """Return a split that counts its frames from the other end of the clips."""

    def mirrored(material: Material) -> Material:
        first, last = material.arguments["frames"]
        return material.using(material.items, frames=[-1 - last, -1 - first])

    return replace(split, train=mirrored(split.train) if split.shares_clips else split.train, val=mirrored(split.val))


def _distances(frames: int) -> Iterator[int]:
    """Yield numbers of frames to skip, in growing steps: the credits of a film have thousands."""
    distance = 0
    while distance < frames:
        yield distance
        distance += max(3, distance // 4)


def _usual(values: Sequence[float] | np.ndarray) -> float:
    """Return the TYPICAL quantile of the positive values, or 0. It stays typical if half of the footage is dark."""
    positive = np.extract(np.greater(values, 0), values)
    return float(np.quantile(positive, TYPICAL, method="lower")) if positive.size else 0.0


def _changes(frames: Sequence[Frame]) -> list[_Change]:
    return list(itertools.starmap(_change, itertools.pairwise(map(_grey_middle, frames))))


def _grey_middle(frame: Frame) -> np.ndarray:
    return np.asarray(middle_of(frame, MOST_SIDE, MOST_SIDE).mean(2, dtype=np.float64))


def _change(one: np.ndarray, other: np.ndarray) -> _Change:
    detail = cv2.Laplacian(one - other, -1)  # this high-pass filter suppresses fades and slow motion
    first, second = (blocks - blocks.mean() for blocks in map(_block_means, (one, other)))
    scene = float(np.mean(first * second))
    return _Change(np.sqrt(_block_means(detail**2)), scene, has_scene=scene > np.var(first - second))


def _block_means(values: np.ndarray) -> np.ndarray:
    height, width = (max(1, side // BLOCK) for side in values.shape)
    return cv2.resize(values, (width, height), interpolation=cv2.INTER_AREA).ravel()
