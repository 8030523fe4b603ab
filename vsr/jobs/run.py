"""Restore videos, frames, photos and stereo pairs from files to files."""

import dataclasses
import functools
import logging
import os
from collections import deque
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Any, cast, overload

import torch
from torch import Tensor

from vsr.inference import AnyNetwork, Precision, Settings, Tiling
from vsr.inference import restore as restore_frames
from vsr.inference.settings import speed_settings
from vsr.interfaces import Array, spec_of
from vsr.interfaces.network_spec import extra_inputs_of
from vsr.jobs.clip_files import restore_source
from vsr.jobs.comparison import page_of_photos
from vsr.jobs.extra_levels import checked_numbers_for_maps, with_maps
from vsr.jobs.extras import Extras
from vsr.jobs.file_values import OF_ARRAYS, check_units, with_file_values
from vsr.jobs.found import COMPARED, Found
from vsr.jobs.in_place import refuse_clips_in_place
from vsr.jobs.inputs import Inputs
from vsr.jobs.job import RestoreJob
from vsr.jobs.mixing import shares_of
from vsr.jobs.names import frame_names, is_pipe, listed
from vsr.jobs.options import FileOptions
from vsr.jobs.origins import InputFiles
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photos import FATAL, Outcome, restore_photo_files
from vsr.jobs.predicting import Predictor, predict_frames, predicts
from vsr.media.array_files import ARRAY_SUFFIXES
from vsr.media.array_settings import range_text
from vsr.media.arrays import counting_clipped
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import FORMATS, format_of
from vsr.models.support.as_network import load_to_restore
from vsr.ops import library
from vsr.processes import dist
from vsr.runs.weights.find import weights_to_hand_out
from vsr.utils.devices import choose_device

log = logging.getLogger(__name__)

OF_PREDICTION = ("frames_ahead", "frame_interval")  # the keywords of ``restore`` for a network that predicts
NetworkOrName = AnyNetwork | str | os.PathLike[str]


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

    A network for frame prediction reads the last frames, and the result holds the frames that follow them. The keywords
    ``frames_ahead`` and ``frame_interval`` replace those of its training.

    Args:
        network: The network, any function with the same signature, the result of ``vsr.train``, or weights as for
            `vsr restore --weights`.
        frames: A tensor (t, 3, h, w) or an iterable of (3, h, w): RGB, floating point in [0, 1] or uint8. Or numpy
            arrays: (t, h, w, 3), an image (h, w, 3), or an iterable of images. Or a file, a folder or a pattern.
        output: For files: a folder, the file of a single result, or a pattern such as 'out/%06d.png' for the frames of
            a video. '-': y4m to the standard output. None: beside the input, with '_restored' in its name.
        padding: How to fill windows beyond the clip's ends, see ``generate_frame_indices``.
        chunk: Frames that a clip network gets at a time. 0: all frames in memory; of a file, as many as fit.
        chunk_overlap: Frames in memory that neighbouring chunks share.
        tile: Side, in input pixels, of the tiles in which frames are restored; 0: whole frames.
        tile_overlap: Overlap of neighbouring tiles in input pixels.
        self_ensemble: Average over the 8 flips and rotations, at 8 times the cost.
        tiling: Instead of tile and tile_overlap: tiles that shrink if memory is insufficient.
        device: Device to compute on; a copy of a module runs there. None: that of the network's parameters.
        precision: 'float32', 'tf32' (GPUs only), 'bfloat16', 'float16', or 'auto': the fastest with a loss below
            0.01 dB. None: float32.
        fast: As `vsr restore --fast`: on a GPU, CUDA graphs; and half precision where a trial shows it harmless for a
            result of 8 bits, unless ``precision`` names one.
        more: Further arguments. For frames in memory, the network's ``extra_inputs``, such as ``mask=...``; a number
            fills a map if the run got one from the ``extra`` of a degradation. For files, the options of
            `vsr restore`, and extra inputs as paths or numbers; the networks in ``then`` may be names, too. NumPy
            arrays hold the values of files: ``range``, ``lq_range``, ``axes`` and ``clip`` replace those of the run.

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
            return with_file_values(predicting, frames, arrays, predictor.frames_ahead, check=check)
        if arrays.input_rules.range is not None or arrays.unbounded:  # measured values have more than 8 bits
            precision = precision or "float32"
        restoring = functools.partial(
            restore_frames, loaded, padding=padding, chunk=chunk, chunk_overlap=chunk_overlap, tile=tile,
            tile_overlap=tile_overlap, self_ensemble=self_ensemble, tiling=tiling, device=device, precision=precision,
            fast=fast, **more,
        )  # fmt: skip
        if numbers:
            views = 2 if spec_of(loaded).is_stereo else 1
            restoring = functools.partial(with_maps, restoring, numbers, views)
        return with_file_values(restoring, frames, arrays, check=check)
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


@counting_clipped()
def run_job(job: RestoreJob, inputs: Inputs) -> Outcome:
    """Restore all inputs. The same job continues after a stop, and several processes share the work.

    Return the restored sources, and the failed ones with their errors. The error of a single source is raised.
    """
    if inputs.has_pipe:
        _check_for_pipe(job, inputs)
    if job.predictor:
        _check_for_prediction(job, inputs)
    found = inputs.find(job.leading_spec, job.files)
    found.skip(job.extras.paths.values(), "it is an extra input")
    found.report()
    library.announce_parts(len(found))
    target = inputs.target(found)
    report_unused_options(job, found, target)
    job.options.log_other_ranges([each.network for each in job.networks])
    _log_unused_range(job, found)

    results = {source: found.result(source, target) for source in (*found.videos, *found.clips)}
    refuse_clips_in_place(results)
    read = InputFiles([*found.files(), *found.clips, *job.extras.files])
    overwrite = job.options.overwrite

    outcome = Outcome()
    if found.photos:
        outcome = restore_photo_files(job, found.photos, target, root=found.root, inputs=read)
        if job.options.compare and outcome.finished and dist.is_main():
            place = Extras(target, COMPARED, [job.photo_hash], found.root, inputs=read, overwrite=overwrite)
            log.info("comparison: %s", place.write_page(page_of_photos(outcome.finished, job.files.shown_pair)))

    folders: dict[Path, ResultFolder] = {}
    # A clip on which other processes still work goes to the end of the queue: only there it is waited for.
    queue = deque((source, result, len(results) == 1) for source, result in results.items())
    while queue:
        source, result, wait = queue.popleft()
        if result.parent not in folders:
            folders[result.parent] = ResultFolder(result.parent, job.clip_hash, overwrite=overwrite, inputs=read)
        try:
            if restore_source(job, source, result, folders[result.parent], found, wait=wait):
                outcome.finished.append((source, result))
            elif wait:
                raise ValueError(f"{result}: was moved or changed during the job. The same command restores it again.")
            else:
                queue.append((source, result, True))
        except (ValueError, RuntimeError, OSError) as error:
            if len(found) == 1 or (isinstance(error, OSError) and error.errno in FATAL):
                raise
            outcome.fail(source, error)
    return outcome


def _is_recurrent(job: RestoreJob) -> bool:
    return any(network.spec.temporal == "clip" for network in job.networks)


def _check_for_pipe(job: RestoreJob, inputs: Inputs) -> None:
    """Raise ValueError for what a pipe cannot do: be shared, or be read twice."""
    if dist.world_size() > 1:
        raise ValueError("a pipe holds one video of one process, got several processes. Name files instead.")
    message = "{}: expected files, which can be read twice, got a pipe. Remove it, or name files."
    if job.options.compare:
        raise ValueError(message.format("--compare"))
    if job.settings.exact and _is_recurrent(job) and any(map(is_pipe, inputs.names)):
        raise ValueError(message.format("--exact"))


def _check_for_prediction(job: RestoreJob, inputs: Inputs) -> None:
    if any(map(is_pipe, inputs.names)):
        raise ValueError("input: expected a file for a network that predicts frames, got a pipe. Name a file.")
    if job.options.compare:
        raise ValueError(
            "--compare: expected a network that restores, got one that predicts frames, which have no input to compare "
            "with. Remove it; `vsr test` compares predictions with the true frames."
        )


def _has_values(job: RestoreJob, path: Path) -> bool:
    """Return whether a range applies to a file. Arrays are known by their names, so that none is opened for this."""
    return job.files.arrays.unbounded or path.suffix.lower() in ARRAY_SUFFIXES or job.files.takes_range(path)


def _log_unused_range(job: RestoreJob, found: Found) -> None:
    """Log the inputs whose black and white stand for the ends of the range that the network was trained with."""
    if FileOptions().array_settings([job.networks[0].network]).input_rules.range is None:
        return
    first_frames = [clip / name for clip in found.clips for name in frame_names(clip)[:1]]
    if others := [source for source in (*found.files(), *first_frames) if not _has_values(job, source)]:
        ends = range_text(job.files.arrays.input_rules.range)
        log.info("%s: black and white stand for the ends of the range %s", listed(others), ends)


def report_unused_options(job: RestoreJob, found: Found, target: Path) -> None:
    """Log the options that affect no result of a job."""
    clip_results = [found.result(source, target) for source in (*found.videos, *found.clips)]
    writes_video = any(is_pipe(result) or result.suffix.lower() in CONTAINERS for result in clip_results)
    pictures = [target] if target.suffix.lower() in FORMATS else found.files()
    writes_lossy = any(path.suffix.lower() in FORMATS and format_of(path).name in ("JPEG", "WEBP") for path in pictures)
    keeps_frame_formats = bool(found.clips) and not writes_video and target.suffix.lower() not in FORMATS
    is_adapted = _is_recurrent(job) or shares_of(job.networks[0].network) is not None
    has_arrays = job.files.arrays.bands or any(_has_values(job, path) for path in found.files())
    uses = [  # options, whether they are used, and for what
        (("codec", "crf", "pix_fmt", "lossless"), writes_video, "results that are videos"),
        (("start", "duration"), bool(clip_results), "videos and folders of frames"),
        (("fps",), bool(found.clips) and (writes_video or job.options.is_excerpt), "videos made from pictures"),
        (("hdr", "deinterlace"), bool(found.videos), "videos"),
        (("alpha",), bool(found.photos), "photos"),
        (("quality",), writes_lossy or keeps_frame_formats, "JPEG and WebP"),
        (("range", "lq_range", "axes", "clip"), bool(found.clips) or has_arrays, "arrays"),
        (OF_PREDICTION, job.predictor is not None, "networks that predict frames"),
        (("tile", "self_ensemble", "fast"), job.predictor is None or len(job.networks) > 1, "networks that restore"),
        (("exact",), bool(clip_results) and is_adapted, "recurrent networks on clips"),
    ]
    settings = job.settings
    tile = settings.tiling.tile if settings.tiling else 0
    given = {**dataclasses.asdict(job.options), "exact": settings.exact, "tile": tile}
    given |= {"self_ensemble": settings.self_ensemble, "fast": settings.fast}
    defaults = {**dataclasses.asdict(FileOptions()), "exact": False, "tile": 0, "self_ensemble": False, "fast": False}
    for names, is_used, purpose in uses:
        for name in names:
            if not is_used and given[name] != defaults[name]:
                log.warning("--%s is ignored: it is for %s", name.replace("_", "-"), purpose)
