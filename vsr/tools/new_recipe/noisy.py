"""Write the option file of `vsr recipes new --noisy`, which learns to denoise a video from the video alone."""

import functools
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import NamedTuple

import torch
from torch import Tensor

from vsr.archs.merge_net import USUAL_NOISE, WINDOW, MergeNet
from vsr.config.schema import ArrayOptions
from vsr.data.files.picture_files import FLOAT_BYTES
from vsr.data.files.reading import Reading
from vsr.data.inspect.pairing.roles import TEST, VAL
from vsr.data.sample import as_tensor, to_float
from vsr.media.array_settings import range_text
from vsr.media.arrays import ArrayRules, Axes, to_unit_range
from vsr.media.colour import is_grey
from vsr.media.images import Frame
from vsr.models.support.neighbours import middle, moving_share, noise_between
from vsr.tools.new_recipe import option_file
from vsr.tools.new_recipe.items import Material
from vsr.tools.new_recipe.left_out import LeftOut
from vsr.tools.new_recipe.material import find_material
from vsr.tools.new_recipe.network import Chosen, Sizes, choose_network
from vsr.tools.new_recipe.noisy_split import UsualFrames, noisy_split
from vsr.tools.new_recipe.pair_sheet import neighbour_sheet, sheet_file
from vsr.tools.new_recipe.parts import fixed_folder
from vsr.tools.new_recipe.sections import Types, array_lines, dataset_lines, optimisation_lines, top_lines
from vsr.tools.new_recipe.split import Aside, divided, whole_test_set
from vsr.tools.new_recipe.taken import taken_lines, unused_lists
from vsr.tools.new_recipe.value_range import arrays_for
from vsr.utils.levels import three_bands
from vsr.utils.text import amount
from vsr.weights.build import build_network


class Settings(NamedTuple):
    """A new MergeNet, and how it trains. ``rate`` is Muon's learning rate."""

    num_feat: int
    num_block: int
    batch: int
    crop: int
    rate: float
    steps: int
    validations: int


ON_CPU = Settings(num_feat=48, num_block=1, batch=4, crop=48, rate=3e-3, steps=10_000, validations=5)
ON_GPU = Settings(num_feat=72, num_block=2, batch=8, crop=96, rate=2e-3, steps=20_000, validations=10)
SAMPLES = (9, 7, 5)  # their frames for MergeNet, from the best to the shortest
TARGETS = (4, 2)  # the frames by which a sample is longer than the window of any other network
MEASURED_SIDE = 256  # of the middle of the frames whose noise is measured
MOVING = 0.001  # the share of the picture below which a scene stands still
MANY_CLIPS = 20  # from this number, validation takes whole clips; of fewer, the training sees each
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
    # As few frames as fill a sample: each takes two passes and several flows. Their noise is new, so they need no gap.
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
    """Yield a warning if the list of `vsr data scan` drops frames. It looks for good GT, which this footage is not."""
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
    """Return a MergeNet for footage of which ``pictures`` are some frames, each followed by one shortly after it.

    Args:
        length: The frames of its clips.
        is_measured: Whether its values are intensities, as those of a microscope. A video may always come to move.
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
    samples = 3 if keeps_ends else 1  # in a clip: validation takes one, and should leave two thirds for training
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
    """Return the middles (n, c, h, w) of frames as a network gets them. Most grey videos are stored as YUV."""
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
