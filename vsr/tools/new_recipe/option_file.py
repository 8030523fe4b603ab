"""Write the option file for a task and the data in a folder."""

import contextlib
import itertools
import math
import os
import re
import shlex
import statistics
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path

import torch

from vsr.config.rules import plain_name
from vsr.data.files.roots import list_roots
from vsr.data.files.shots import scanned_line
from vsr.data.inspect.pairing.roles import TEST, TRAIN, VAL
from vsr.tools.new_recipe.items import Item, LeftOut, Material
from vsr.tools.new_recipe.layout import UnclearTruthError
from vsr.tools.new_recipe.material import find_material
from vsr.tools.new_recipe.network import (
    BUILT_IN,
    Chosen,
    Sizes,
    agrees_in_float16,
    changes_colours,
    choose_network,
    fitting_sizes,
    frames_for_stability,
)
from vsr.tools.new_recipe.parts import fixed_folder
from vsr.tools.new_recipe.sections import dataset_lines, top_lines, training_lines, types_for
from vsr.tools.new_recipe.split import (
    Aside,
    Split,
    decoded_bytes,
    divided,
    excerpts,
    frames_cache,
    room_for_frames,
    usable_items,
    whole_test_set,
)
from vsr.tools.new_recipe.taken import pair_sheet, sheet_file, taken_lines, unused_lists, without_held_out
from vsr.tools.new_recipe.tasks import LEARNED, SCALES, degradations_for
from vsr.utils.devices import device_name
from vsr.utils.files import atomic_write
from vsr.utils.memory import free_memory
from vsr.utils.own_files import record_own
from vsr.utils.precision import half_precision
from vsr.utils.progress import size_text
from vsr.utils.text import amount

LARGE = 800  # GT whose shorter side has at least this many pixels is halved, if LQ is generated from it
KEPT_SHARE = 0.75  # at least this share of the frames must lie in clips that are long enough for a sample
KEPT_IN_MEMORY = 0.2  # share of the free memory for pictures; up to two workers may copy them
CROPS_A_SIDE = 1.5  # an LMDB of tiles pays off if the side of the photos is at least this many crop sizes


def write_recipe(
    file: Path,
    *,
    data: str,
    task: str,
    device: torch.device,
    lq: str | None = None,
    weights: str | None = None,
    steps: int | None = None,
    kind: str | None = None,
    force: bool = False,
    new_network: bool = False,
) -> list[str]:
    """Write an option file and return a summary. Also write lists of photos or excerpts, and a preview of pairs.

    The help of ``vsr recipes new`` explains the arguments; ``weights`` is its --from.

    Raises:
        FileExistsError: A file exists.
        ValueError: The data or the weights do not suit the task.
    """
    check_request(file, steps, force=force)
    scale = SCALES[task]
    left_out = LeftOut()
    try:
        found = find_material(data, lq, left_out, kind=kind, scale=scale)
    except UnclearTruthError as error:
        raise ValueError(error.with_commands(file, task)) from error
    found = _with_fitting_pairs(found, task, left_out)
    top = fixed_folder(os.path.expanduser(data))
    for_training = without_held_out(top, found, file, left_out)
    follows_lists = for_training is not found[0]
    found[0] = for_training
    texts: dict[Path, list[str]] = {}  # the lines of each file
    found = with_lists_of_scenes(found, file, texts)
    photos = found[0].kind == "photos"
    notes = left_out.remarks
    recolours = weights is None and changes_colours(found[0])
    if recolours:
        notes.append("GT has another brightness or other colours than LQ, so a new network learns these, too")
    elif weights is None and not new_network and not photos and scale in BUILT_IN:
        weights = BUILT_IN[scale]
        notes.append(f"starts from the built-in weights {weights}; --new-network trains a larger network from scratch")
    on_cpu = device.type == "cpu"
    chosen = choose_network(scale, photos=photos, weights=weights, on_cpu=on_cpu, task=task, recolours=recolours)
    types = types_for(chosen, found[0])
    found = _halved_if_large(found, chosen)
    whole = found[0]
    given = {part.split: part for part in found}
    file_scale = scale * whole.arguments.get("gt_downscale", 1)  # GT file pixels per LQ pixel
    sizes = sample_sizes(whole, chosen, file_scale, _longest_sample(found), device)
    side = sizes.crop * file_scale
    frames = sizes.frames

    whole = excerpts_if_long(whole, side, frames, file, texts, left_out)
    split = divided(whole, given.get(VAL), side, frames, left_out, Aside())
    if TEST in given and given[TEST].scale is not None and types.val == "PhotoClipTestDataset":
        left_out.without_test(ValueError("a network for video cannot be tested on pairs of photos"))
    elif TEST in given:
        least_side = side if types.val == "PhotoClipTestDataset" else file_scale
        least_frames = frames if types.val == "FMANetTestDataset" else 1
        split = replace(split, test=whole_test_set(given[TEST], least_side, least_frames, left_out))
    if whole.kind == "photos":
        for name, part in split.sets.items():
            listing = file.with_name(f"{file.stem}_{name}.txt")
            part.arguments["meta_info_file"] = listing.as_posix()
            texts[listing] = [line for photo in part.items for line in _photo_lines(photo)]
    notes += decoding_notes(split)
    notes += _advice(found[0], chosen, task, frames)
    notes += _advice_for_many_photos(split.train, scale, side)
    in_float16 = trains_in_float16(chosen, device, notes)

    if steps is None:
        steps = _usual_steps(device, fine_tuning=weights is not None)
    in_memory = device.type != "cpu" and fits_into_memory(split.train, scale)
    little_gain = _little_gain(found[0], chosen)
    texts[file] = [
        first_line(task, device),
        *(f"# {line}" for line in little_gain),
        *top_lines(run_name(file), chosen, types, scale),
        *dataset_lines(split, types, sizes, task, in_memory=in_memory),
        *training_lines(chosen, steps, device, in_float16=in_float16),
    ]
    sheet = sheet_file(file, top)
    stages = degradations_for(task, video=types.model != "ImageModel")
    write_all(sheet, pair_sheet(split.sets, stages, scale), texts, force=force)
    return [
        *little_gain,
        found_line(split, guessed=kind is None and not Path(data).is_file()),
        *taken_lines(split),
        f"look at {sheet} before you train: it shows some pairs of GT and LQ",
        *left_out.lines(),
        *(() if follows_lists else unused_lists(top, found)),
        *dict.fromkeys(notes),
        size_line(chosen, steps, sizes, device),
    ]


def check_request(file: Path, steps: int | None, *, force: bool) -> None:
    """Raise the errors that need no look at the data."""
    if steps is not None and steps < 1:
        raise ValueError(f"--steps: expected 1 or more, got {steps}.")
    _check_free(file, None, force=force)


def first_line(task: str, device: torch.device) -> str:
    return (
        f"# Written by vsr recipes new: {task}, sized for {device_name(device)}. `vsr options KEY` explains each key."
    )


def size_line(chosen: Chosen, steps: int, sizes: Sizes, device: torch.device) -> str:
    return f"{chosen.option['type']}, {steps} steps, batch {sizes.batch}, for {device_name(device)}"


def decoding_notes(split: Split) -> Iterator[str]:
    if size := split.decoded_bytes():
        yield f"training first decodes about {size_text(int(size))} of frames into {frames_cache()}"


def trains_in_float16(chosen: Chosen, device: torch.device, notes: list[str]) -> bool:
    """Return whether float16 is faster on a device and accurate for the network. If it is inaccurate, add a note."""
    if device.type != "cuda" or half_precision(device) != "float16":
        return False
    agrees = agrees_in_float16(chosen.with_weights(), device)
    if not agrees:
        notes.append("trains in float32, which is slower: on this GPU, a step in float16 gave other values")
    return agrees


def excerpts_if_long(
    whole: Material, side: int, frames: int, file: Path, texts: dict[Path, list[str]], left_out: LeftOut
) -> Material:
    """Return excerpts of videos whose frames do not fit into the cache, and add their list to ``texts``."""
    needed = decoded_bytes(usable_items(whole, side, frames, LeftOut()))
    if whole.kind != "videos" or needed <= (room := room_for_frames()):
        return whole
    listing = file.with_name(f"{file.stem}_excerpts.txt")
    parts = excerpts(usable_items(whole, side, frames, left_out), room, frames)
    left_out.remarks.append(
        f"all frames would take about {size_text(int(needed))}, so {listing} names {amount(len(parts), 'excerpt')} "
        "from all over the videos. For more, set $VSR_CACHE_GB to twice their size"
    )
    return _listed(whole, parts, listing, texts)


def with_lists_of_scenes(found: Sequence[Material], file: Path, texts: dict[Path, list[str]]) -> list[Material]:
    """Give each part whose scenes share a folder a list file that selects them. Add the lists to ``texts``."""
    parts = []
    for part in found:
        if part.has_scenes:
            name = "scenes" if part.split == TRAIN else f"{part.split}_scenes"
            part = _listed(part, part.items, file.with_name(f"{file.stem}_{name}.txt"), texts)
        parts.append(part)
    return parts


def _little_gain(whole: Material, chosen: Chosen) -> list[str]:
    """Return the opening warning if the pretrained weights were already trained on this task; else []."""
    if whole.scale is not None or chosen.weights not in BUILT_IN.values():
        return []
    return [
        f"this fine-tuning gains little (0.00 to 0.06 dB in our runs at x4): {chosen.weights} knows such damage",
        "`vsr restore` needs no training. A training pays with real pairs (--lq), or degradations like your material's",
    ]


def _advice(whole: Material, chosen: Chosen, task: str, frames: int) -> Iterator[str]:
    """Yield what a user should know about the data for training, and about the network that was chosen for them."""
    root = whole.arguments["dataroot_gt"]
    if whole.kind != "photos" and not whole.has_shots and isinstance(root, str):
        scan = f"vsr data scan {shlex.quote(root.removesuffix('.lmdb'))}"
        yield f"if the clips have cuts or bars, run `{scan}`, and this command again with --force"
    if whole.scale is None:
        yield f"the network learns to undo {LEARNED[task]}"
    if task == "denoise" and whole.scale is None:
        yield (
            f"takes the {'photos' if whole.kind == 'photos' else 'frames'} as clean, and adds noise to them. If you "
            "have only noisy video, add --noisy: the network then learns from the video alone"
        )
    if chosen.option["type"] == "LKVSR" and changes_colours(whole):
        yield "warning: GT has another brightness or other colours than LQ, which LKVSR cannot learn. Remove --from"
    needed = frames_for_stability(chosen.network)
    if frames < needed:
        yield (
            f"warning: the clips allow samples of only {amount(frames, 'frame')}, on which {chosen.option['type']} may "
            f"become unstable in long videos. It needs several clips of {needed} frames, or one of {3 * needed}"
        )


def _advice_for_many_photos(train: Material, scale: int, side: int) -> Iterator[str]:
    """Yield advice to use an LMDB of tiles if large photos do not fit into RAM, as each crop decodes a whole photo."""
    if train.kind != "photos" or fits_into_memory(train, scale) or _usual_side(train) < CROPS_A_SIDE * side:
        return
    given = filter(None, (train.arguments["dataroot_gt"], train.arguments["dataroot_lq"]))
    roots = [root for option in given for root in list_roots(option)]
    if not any(root.endswith(".lmdb") for root in roots):
        yield (
            "the photos do not fit into RAM, so a GPU would wait while they are decoded. "
            f"`vsr data lmdb {shlex.join(roots)} --encoding tiles` makes them quick to read. Then add .lmdb to the "
            "dataroots in datasets.train, and set io_backend: {type: lmdb} there"
        )


def _check_free(path: Path, content: bytes | None, *, force: bool) -> None:
    """Raise FileExistsError if a file would be overwritten. The same content, from an interrupted call, is allowed."""
    if path.is_dir() or (path.exists() and not force and path.read_bytes() != content):
        raise FileExistsError(f"{path}: expected no such file, found one. Choose another name, or add --force.")


def write_all(sheet: Path, picture: bytes, texts: Mapping[Path, Sequence[str]], *, force: bool) -> None:
    """Write all files before renaming any, so that a full disk does not leave a mix of old and new files."""
    contents = {sheet: picture}
    contents |= {path: "".join(f"{line}\n" for line in lines).encode() for path, lines in texts.items()}
    for path, content in contents.items():
        _check_free(path, content, force=force)
    with contextlib.ExitStack() as stack:
        for path, content in reversed(contents.items()):  # the option file is renamed last
            path.parent.mkdir(parents=True, exist_ok=True)
            file = stack.enter_context(atomic_write(path))
            file.write(content)
            file.flush()
    if not sheet.name.startswith("."):
        record_own(sheet)  # so that a later search for data in this folder skips the sheet


def _with_fitting_pairs(found: Sequence[Material], task: str, left_out: LeftOut) -> list[Material]:
    """Apply ``_check_pairs``; return the parts without a test set that fails it."""
    needed = [part for part in found if part.split != TEST]
    _check_pairs(needed, task)
    try:
        _check_pairs(found, task)
    except ValueError as error:
        left_out.without_test(error)
        return needed
    return list(found)


def _check_pairs(found: Sequence[Material], task: str) -> None:
    """Raise ValueError unless all pairs have the scale of the task, and validation can get its LQ."""
    train = found[0]
    val = found[-1]
    if train.scale is not None and val.scale is None:
        raise ValueError(
            f"--data: expected pairs for validation as for training, got only {val.arguments['dataroot_gt']}. Give it "
            f"the folders gt and lq, or name the folder for training alone."
        )
    for part in found:
        if part.scale in (None, SCALES[task]):
            continue
        advice = "Make such pairs with `vsr data align LQ GT OUT --scale N`"
        if tasks := [name for name, scale in SCALES.items() if scale == part.scale]:
            advice = f"Choose --task {' or '.join(tasks)}"
        elif part.scale is not None and part.scale < 1:
            advice = "GT is smaller than LQ: exchange them"
        raise ValueError(f"--task: expected pairs of scale {SCALES[task]} for {task}, got {part.scale:.3g}. {advice}.")


def _usual_side(material: Material) -> int:
    return statistics.median_low(min(item.size) for item in material.items)


def _halved_if_large(found: list[Material], chosen: Chosen) -> list[Material]:
    """Add ``gt_downscale`` where LQ is made from large GT."""
    whole = found[0]
    moves_photos = whole.kind == "photos" and chosen.spec.temporal != "image"  # PhotoClipDataset downscales by itself
    if whole.scale is not None or _usual_side(whole) < LARGE or moves_photos:
        return found
    return [part.using(part.items, gt_downscale=2) if part.scale is None else part for part in found]


def sample_sizes(whole: Material, chosen: Chosen, file_scale: int, frames: int, device: torch.device) -> Sizes:
    """Return sizes of samples that suit the data and the device, with at most ``frames`` frames."""
    side = _usual_side(whole) // file_scale
    if whole.has_shots:
        side -= 1  # a black bar may end in the middle of an LQ pixel
    return fitting_sizes(chosen.network, device, side=side, frames=frames, usual=chosen.sizes, on_clips=chosen.on_clips)


def _longest_sample(found: Sequence[Material]) -> int:
    """Return the most frames that a sample of a clip network may have. With several clips, it may be a whole clip."""
    train = found[0]
    given_val = [part for part in found if part.split == VAL]
    if train.kind == "photos":
        return sys.maxsize
    lengths = main_lengths(train)
    third = lengths[0] // 3  # a single clip must also hold a sample for validation
    longest = third if len(lengths) == 1 else lengths[-1]
    return min([longest, *(max(item.frames for item in val.items) for val in given_val)])


def main_lengths(material: Material) -> list[int]:
    """Return the lengths of the longest clips, which together hold KEPT_SHARE of the frames; the longest first."""
    lengths = sorted((item.frames for item in material.items), reverse=True)
    wanted = KEPT_SHARE * sum(lengths)
    kept = next(count for count, frames in enumerate(itertools.accumulate(lengths), 1) if frames >= wanted)
    return lengths[:kept]


def _usual_steps(device: torch.device, *, fine_tuning: bool) -> int:
    steps = 10_000 if fine_tuning else 100_000
    return steps // 10 if device.type == "cpu" else steps


def run_name(file: Path) -> str:
    """Return the name of the file, or a similar one if that cannot be the name of a run's folder."""
    if plain_name(file.stem):
        return file.stem
    name = re.sub(r"[^\w-]+", "_", file.stem).strip("_-")[:40]
    return name if plain_name(name) else f"run_{name}".rstrip("_")


def _photo_lines(photo: Item) -> list[str]:
    if photo.partners:
        return [f"{photo.name}, {partner}" for partner in photo.partners]
    return [f"{photo.name} ({photo.size[0]},{photo.size[1]},3)"]


def _listed(material: Material, items: Sequence[Item], listing: Path, texts: dict[Path, list[str]]) -> Material:
    """Return material with these shots, which a new list selects; add the list to ``texts``."""
    shots = [item.footage for item in items]
    clips = {clip.name: clip for clip, _ in shots}
    texts[listing] = [
        "# Shots for meta_info_file, chosen by vsr recipes new.",
        *(shot.line(clip.name) for clip, shot in shots),
        *(scanned_line(clip, listing.parent) for clip in clips.values()),
    ]
    return replace(material.using(items, meta_info_file=listing.as_posix()), unusable=())


def found_line(split: Split, *, guessed: bool) -> str:
    train = split.train
    found = train.kind if train.scale is None else f"pairs of {train.kind}"
    if guessed and train.kind == "frames":
        found += " (if they are photos, add --kind photos)"
    if guessed and train.kind == "photos":
        found += " (if they are frames, add --kind frames)"
    line = f"found {found}; {amount(len(train.items), train.noun)} for training"
    if not split.shares_clips:
        return f"{line}, and {len(split.val.items)} for validation"
    line += f"; validation takes {amount(split.val_frames, 'frame')} from the"
    clips = amount(len(split.val.items), train.noun)
    if split.val.arguments["frames"][0] < 0:
        return f"{line} end of {clips}"
    return f"{line} beginning of {clips}, because the last frames lack noise or show nothing"


def fits_into_memory(material: Material, scale: int, pixel_bytes: int | None = None) -> bool:
    """Return whether to cache the decoded images in RAM. Otherwise a GPU waits while each is decoded for one crop."""
    if material.kind == "videos":  # the cache of decoded videos is just as fast
        return False
    pixels = sum(item.frames * math.prod(item.size) for item in material.items)
    of_gt = pixels * (pixel_bytes or material.storage.pixel_bytes) / material.arguments.get("gt_downscale", 1) ** 2
    return bool(of_gt * (1 + 1 / scale**2) <= KEPT_IN_MEMORY * free_memory(torch.device("cpu")))
