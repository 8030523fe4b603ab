"""``vsr.restore``: restore frames in memory, or files by the job that ``vsr restore`` runs.

Frames in memory get the same result as their files would. NumPy arrays are scaled by the training's value range, and a
number that is given for an extra input is expanded to a map.
"""

import functools
import itertools
import logging
import os
from collections.abc import Callable, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, cast, overload

import numpy as np
import torch
from torch import Tensor

from vsr.inference import AnyNetwork, Precision, Settings, Tiling
from vsr.inference import restore as restore_frames
from vsr.inference.settings import speed_settings
from vsr.interfaces import Array, spec_of
from vsr.interfaces.network_spec import extra_inputs_of
from vsr.jobs.extra_inputs import checked_numbers_for_maps
from vsr.jobs.inputs import Inputs
from vsr.jobs.job import Outcome, RestoreJob
from vsr.jobs.options import FileOptions, check_units
from vsr.jobs.predicting import OF_PREDICTION, Predictor, predict_frames, predicts
from vsr.jobs.run import run_job
from vsr.media.array_settings import SAMPLED, ArraySettings
from vsr.media.array_writing import from_unit_range, result_type
from vsr.media.arrays import MOST_COLOURS, counting_clipped, to_unit_range
from vsr.models.as_network import load_to_restore
from vsr.ops import library
from vsr.runs.weights.find import weights_to_hand_out
from vsr.utils.devices import choose_device
from vsr.utils.frame_indices import spread
from vsr.utils.levels import in_unit_range

log = logging.getLogger(__name__)

NetworkOrName = AnyNetwork | str | os.PathLike[str]
Check = Callable[..., None]

OF_ARRAYS = ("range", "lq_range", "axes", "clip")  # the keywords of ``restore`` for NumPy arrays


@overload
def restore(network: NetworkOrName, frames: str | Path, output: str | Path | None = None, **more: Any) -> Outcome: ...
@overload  # an array could be iterated over, too
def restore(network: NetworkOrName, frames: Array, **more: Any) -> Array: ...  # type: ignore[overload-overlap]
@overload
def restore(network: NetworkOrName, frames: Tensor, **more: Any) -> Tensor: ...
@overload
def restore(network: NetworkOrName, frames: Iterable[Any], **more: Any) -> Iterator[Any]: ...
@library.job()
def restore(
    network: NetworkOrName,
    frames: Any,
    output: str | Path | None = None,
    *,
    padding: str = "reflection_circle",
    chunk: int = 0,
    chunk_overlap: int = 6,
    tile: int = 0,
    tile_overlap: int = 16,
    self_ensemble: bool = False,
    tiling: Tiling | None = None,
    device: torch.device | str | None = None,
    precision: Precision | None = None,
    fast: bool = False,
    **more: Any,
) -> Any:
    """Restore every frame of a video, in order: frames in memory, or from files to files.

    The network's attribute ``temporal`` determines its input: an 'image' network gets single frames, a 'window' network
    the ``num_frame`` frames around each frame, a 'clip' network all frames at once. It runs in eval mode.

    A prediction network reads the last frames, and returns the frames that follow them. The keywords ``frames_ahead``
    and ``frame_interval`` override the values from its training.

    Args:
        network: The network, any function with the same signature, the result of ``vsr.train``, or weights as for
            `vsr restore --weights`.
        frames: A tensor (t, 3, h, w) or an iterable of (3, h, w): RGB, floating point in [0, 1] or uint8. Or numpy
            arrays: (t, h, w, 3), an image (h, w, 3), or an iterable of images. Or a file, a folder or a pattern.
        output: For files: a folder, the file of a single result, or a pattern such as 'out/%06d.png' for the frames of
            a video. '-': y4m to the standard output. None: beside the input, with '_restored' in its name.
        padding: How to fill windows beyond the clip's ends, see ``generate_frame_indices``.
        chunk: Frames that a clip network gets at a time. 0: all frames of an input in memory; for a file, all that fit.
        chunk_overlap: The number of frames that neighbouring chunks share, for an input in memory.
        tile: Side, in input pixels, of the tiles in which frames are restored; 0: whole frames.
        tile_overlap: Overlap of neighbouring tiles in input pixels.
        self_ensemble: Average over the 8 flips and rotations, at 8 times the cost.
        tiling: Instead of tile and tile_overlap: tiles that shrink if memory is insufficient.
        device: Device to compute on; a copy of a module runs there. None: that of the network's parameters.
        precision: 'float32', 'tf32' (GPUs only), 'bfloat16', 'float16', or 'auto': the fastest with a loss below
            0.01 dB. None: float32.
        fast: As `vsr restore --fast`. On a GPU, use CUDA graphs. Without ``precision``, also use half precision if a
            test shows that it does not harm an 8-bit result.
        more: Further keywords. For frames in memory, these are the network's ``extra_inputs``, such as ``mask=...``. A
            number is expanded to a map if a degradation's ``extra`` supplied that input in training. For files, these
            are the options of `vsr restore`, and extra inputs as paths or numbers. ``then`` also takes names of
            weights. NumPy arrays are treated like array files, and ``range``, ``lq_range``, ``axes`` and ``clip``
            override the training's settings.

    Returns:
        (t, 3, s*h, s*w), or an iterator of (3, s*h, s*w): floating point, not clamped, on the frames' device. For
        arrays: an array, or an iterator of arrays, of the same type. For files: their ``Outcome``.
        ``vsr.inference.restore`` has the details.

    Raises:
        ValueError: The network does not restore images, a frame has another type or shape, an extra input is missing,
            or an option is invalid.
    """
    flags = {"keep": more.get("keep", False), "bare": more.pop("bare", False)}
    loaded = _load_if_name(network, device, flags)
    if not isinstance(frames, str | Path):
        more.pop("keep", None)
        if output is not None:
            raise ValueError(f"output: expected none for frames in memory, got {output}. Name the input's file, too.")
        of_arrays = {name: more.pop(name) for name in OF_ARRAYS if name in more and name not in extra_inputs_of(loaded)}
        options = FileOptions(**of_arrays)
        options.log_other_ranges([loaded])
        arrays = options.array_settings([loaded])
        check = functools.partial(check_units, name="frames", options=options, networks=[loaded])
        numbers = checked_numbers_for_maps(loaded, more)
        if predicts(loaded):
            if tile or tiling or self_ensemble:
                raise ValueError(
                    "tile, self_ensemble: expected neither for a network that predicts frames. Remove them."
                )
            if fast:
                log.info("--fast is ignored: it is for networks that restore")
            counts = (more.pop(name, None) for name in OF_PREDICTION)
            predictor = Predictor(loaded, Settings(device=device, precision=precision or "float32"), *counts)
            predicting = functools.partial(predict_frames, predictor, **more)
            return _with_file_values(predicting, frames, arrays, predictor.frames_ahead, check=check)
        if arrays.input_rules.range is not None or arrays.unbounded:  # measured values have more than 8 bits
            precision = precision or "float32"
        restoring = functools.partial(
            restore_frames, loaded, padding=padding, chunk=chunk, chunk_overlap=chunk_overlap, tile=tile,
            tile_overlap=tile_overlap, self_ensemble=self_ensemble, tiling=tiling, device=device, precision=precision,
            fast=fast, **more,
        )  # fmt: skip
        if numbers:
            views = 2 if spec_of(loaded).is_stereo else 1
            restoring = functools.partial(_with_maps, restoring, numbers, views)
        return _with_file_values(restoring, frames, arrays, check=check)
    settings = Settings(
        padding=padding,
        chunk=chunk,
        chunk_overlap=chunk_overlap,
        tiling=tiling or Tiling(tile, tile_overlap, shrink=True),
        self_ensemble=self_ensemble,
        device=device,
        **speed_settings(precision, fast=fast),
    )
    then = more.pop("then", ())
    if not isinstance(then, list | tuple):
        then = [then]
    if loaded is not network:
        more["weights"] = network if isinstance(network, str) else Path(cast(Path, network))
    job = RestoreJob.of(loaded, settings, then=[_load_if_name(further, device, flags) for further in then], **more)
    return run_job(job, Inputs([frames], output))


def _load_if_name(network: NetworkOrName, device: torch.device | str | None, flags: dict[str, Any]) -> AnyNetwork:
    if isinstance(network, str | os.PathLike):
        return load_to_restore(weights_to_hand_out(network), device=choose_device(device), **flags)
    return network


def _with_file_values(
    restore: Callable[[Any], Any], frames: Any, settings: ArraySettings, count: int | None = None, *, check: Check
) -> Any:
    """Scale NumPy frames to [0, 1], channels last, call ``restore``, and convert back. Tensors pass unchanged.

    Args:
        count: The number of frames that ``restore`` returns; None: as many as it gets.
        check: A function like ``check_units``. It gets a few frames in [0, 1] and their ``dtype`` before restoring.
    """
    has_effect = settings.input_rules.range is not None or settings.axes in ("chw", "thw") or settings.clip
    if isinstance(frames, Tensor) or not has_effect:
        return restore(frames)
    if not isinstance(frames, np.ndarray):
        return _each_array(restore, frames, settings, check)
    if frames.ndim not in (2, 3, 4) or not frames.size:
        return restore(frames)  # which explains the error
    takes_stacks = settings.axes == "thw" or (settings.unbounded and not settings.bands and settings.axes is None)
    is_clip = frames.ndim == 4 or (takes_stacks and frames.ndim == 3 and frames.shape[-1] > MOST_COLOURS)
    clip = frames if is_clip else frames[None]
    restored = np.empty(0)
    results = _each_array(restore, clip, settings, check)  # only single frames are held as floats
    for number, frame in enumerate(results):
        if number == 0:
            restored = np.empty((count or len(clip), *frame.shape), frame.dtype)
        restored[number] = frame
    return restored if is_clip else restored[0]


def _each_array(
    restore: Callable[[Any], Any], frames: Iterable[Any], settings: ArraySettings, check: Check
) -> Iterator[Any]:
    rest = iter(frames)
    first = next(rest, None)
    all_frames = itertools.chain(() if first is None else [first], rest)
    if not isinstance(first, np.ndarray):
        yield from restore(all_frames)
        return
    has_channels_first = settings.axes == "chw"
    dtype = result_type(first.dtype.newbyteorder("="), settings.input_rules, settings.result_rules)

    def to_picture(number: int, values: Array) -> Array:
        if has_channels_first and values.ndim == 3:
            values = values.transpose(1, 2, 0)
        native = values.astype(values.dtype.newbyteorder("="), copy=False)
        mapped = to_unit_range(native, f"frames[{number}]", settings.input_rules)
        return in_unit_range(mapped).astype(np.float32, copy=False)

    with counting_clipped():
        known = frames if isinstance(frames, np.ndarray | list | tuple) else [first]
        check((to_picture(number, known[number]) for number in spread(range(len(known)), SAMPLED)), dtype=first.dtype)
        for picture in restore(itertools.starmap(to_picture, enumerate(all_frames))):
            if not np.isfinite(picture).all():
                raise ValueError("network: expected finite values, got NaN or infinite ones. Use precision float32.")
            values = from_unit_range(picture, dtype, settings.result_rules)
            yield values.transpose(2, 0, 1) if has_channels_first and values.ndim == 3 else values


def _with_maps(restore: Callable[..., Any], numbers: Mapping[str, float], channels: int, frames: Any) -> Any:
    """Call ``restore`` on frames in memory, with a map of their size for each number."""
    first = frames
    if not isinstance(frames, Tensor | np.ndarray):
        rest = iter(frames)
        first = next(rest, None)
        frames = itertools.chain(() if first is None else [first], rest)
    shape = getattr(first, "shape", ())  # ``restore`` raises the error if this is not a frame
    has_channels_last = isinstance(first, np.ndarray) and first.ndim > 2
    size = shape[-3:-1] if has_channels_last else shape[-2:]
    maps = {name: torch.full((channels, *size), number) for name, number in numbers.items()}
    return restore(frames, **maps)
