"""Restore videos, frames, photos and stereo pairs from files to files."""

import functools
import inspect
import logging
from collections import deque
from collections.abc import Iterable, Iterator, Mapping, Sequence
from functools import partial
from pathlib import Path
from typing import Any, TypedDict, Unpack, overload

from torch import Tensor

from vsr.engine.reports.comparison import page_of_clips, page_of_photos
from vsr.engine.reports.side_by_side import compare_frames
from vsr.inference import AnyNetwork
from vsr.inference.arrays import Settings
from vsr.inference.arrays import restore as restore_frames
from vsr.interfaces import Array, temporal_of
from vsr.jobs.clips import restore_clip, segments_of
from vsr.jobs.extras import Extras
from vsr.jobs.frame_files import FrameFolder, FrameSequence, sequence_names
from vsr.jobs.frame_video import FrameVideo
from vsr.jobs.inputs import COMPARED, Found, find_inputs
from vsr.jobs.names import is_pattern, output_path
from vsr.jobs.origins import file_id, file_ids
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photo_channels import Alpha, check_outscale
from vsr.jobs.photos import FATAL, Outcome, fingerprint, restore_photos
from vsr.jobs.video import VideoJob, remove_joined_parts, scale_of
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import FORMATS, QUALITY, format_of
from vsr.media.source import VideoSource
from vsr.models.weights.find import find_weights
from vsr.models.weights.load import load_network
from vsr.processes import dist
from vsr.utils.devices import choose_device

log = logging.getLogger(__name__)

RATE = 25.0  # frames a second of a video that is made of pictures
_OF_PHOTOS = ("tiling", "self_ensemble", "device", "precision")


class FileOptions(TypedDict, total=False):
    """Options for writing results; each kind of result uses those that apply to it.

    ``outscale``: size of a result by that of its source; the network's scale without it. ``hdr``: of videos, see
    ``VideoSource``. ``codec``, ``crf``, ``pix_fmt``, ``lossless``: of videos, see ``plan_output``.
    ``fps``: of a video that is made of pictures. ``alpha``: of photos, see ``restore_photo``. ``quality``: of JPEG and
    WebP, 1 to 100. ``overwrite``: see ``ResultFolder``. ``compare``: write a page that compares the results
    with bicubic enlargement, and of a video a second video.
    """

    outscale: float | None
    hdr: str
    codec: str | None
    crf: int | None
    pix_fmt: str | None
    lossless: bool
    fps: float | None
    alpha: Alpha
    quality: int
    overwrite: bool
    compare: bool


@overload
def restore(
    network: AnyNetwork | str | Path, frames: str | Path, output: str | Path | None = None, **options: Any
) -> Outcome: ...
@overload
def restore(  # type: ignore[overload-overlap]  # an array could be iterated over, too
    network: AnyNetwork | str | Path, frames: Array, **options: Unpack[Settings]
) -> Array: ...
@overload
def restore(network: AnyNetwork | str | Path, frames: Tensor, **options: Unpack[Settings]) -> Tensor: ...
@overload
def restore(network: AnyNetwork | str | Path, frames: Iterable[Any], **options: Unpack[Settings]) -> Iterator[Any]: ...
def restore(network: Any, frames: Any, output: Any = None, **options: Any) -> Any:
    if isinstance(network, str | Path):
        network = load_network(find_weights(network), device=choose_device(options.get("device")))
    if not isinstance(frames, str | Path):
        if output is not None:
            raise ValueError(f"output: expected none for frames in memory, got {output}. Name the input's file, too.")
        return restore_frames(network, frames, **options)
    how = {name: options.pop(name) for name in list(options) if name not in FileOptions.__annotations__}
    return restore_files(network, [frames], output, how=how, **options)


restore.__doc__ = f"""{restore_frames.__doc__}
    The network may be a name, as for `vsr restore --weights`. Frames may be a file, a folder or a pattern; then results
    go to ``output``, and ``restore_files`` is called, with its options.
    """
_first, _second, *_others = inspect.signature(restore_frames).parameters.values()
_output = inspect.Parameter("output", inspect.Parameter.POSITIONAL_OR_KEYWORD, default=None)
restore.__signature__ = inspect.Signature([_first, _second, _output, *_others])  # type: ignore[attr-defined]


def restore_files(
    network: AnyNetwork,
    inputs: Iterable[str | Path],
    output: str | Path | None = None,
    *,
    how: Mapping[str, Any] | None = None,
    **options: Unpack[FileOptions],
) -> Outcome:
    """Restore videos, folders of frames, photos or stereo pairs.

    A job that was stopped is continued by the same call, and several processes share the work.

    Args:
        network: See ``vsr.restore``.
        inputs: See ``find_inputs``.
        output: A folder, or the file of a single result; a pattern such as 'out/%06d.png' for the frames of a video.
            None: beside the input, with '_restored' in its name.
        how: tiling, self_ensemble, device, precision: see ``vsr.restore``; for clips also what ``restore_part`` takes,
            where exact is true or false.
        options: See ``FileOptions``.

    Returns:
        The restored sources, and the failed ones with their errors. The error of a single source is raised.

    Raises:
        FileNotFoundError, ValueError: there is nothing to restore, a file would be overwritten, or options are wrong.
    """
    how = how or {}
    check_outscale(options.get("outscale"))
    target = None if output is None else output_path(output)
    found = find_inputs(network, inputs, target)
    target = target or found.default_output()
    found.check_output(target)
    clips = [(source, found.result(source, target)) for source in (*found.videos, *found.clips)]
    _report_unused(network, found, [result for _, result in clips], target, how, options)
    outcome = _restore_photos(network, found, target, how, options) if found.photos else Outcome()
    written = {key: value for key, value in options.items() if key not in ("overwrite", "compare")}
    made_by, read = fingerprint(network, {**how, **written}) if clips else "", file_ids(found.videos)
    folder = functools.cache(
        partial(ResultFolder, made_by=made_by, overwrite=options.get("overwrite", False), inputs=read)
    )
    # A clip on which other processes still work goes to the end of the queue: only there it is waited for.
    queue = deque((source, result, len(clips) == 1) for source, result in clips)
    while queue:
        source, result, wait = queue.popleft()
        try:
            if restore_clip_file(
                network, source, result, made_by, how, options, wait=wait, results=folder(result.parent)
            ):
                outcome.finished.append((source, result))
            elif wait:
                raise ValueError(f"{result}: was moved or changed during the job. The same command restores it again.")
            else:
                queue.append((source, result, True))
        except (ValueError, RuntimeError, OSError) as error:
            if len(found) == 1 or (isinstance(error, OSError) and error.errno in FATAL):
                raise
            log.error("%s", error if str(source) in str(error) else f"{source}: {error}")
            outcome.failed[source] = str(error)
    return outcome


def _report_unused(
    network: AnyNetwork, found: Found, clips: Sequence[Path], target: Path, how: Mapping[str, Any], options: FileOptions
) -> None:
    """Log the options that affect no result of this job."""
    to_video = any(result.suffix.lower() in CONTAINERS for result in clips)
    pictures = (
        [target] if target.suffix.lower() in FORMATS else [path for path in found.photos if isinstance(path, Path)]
    )
    lossy = any(path.suffix.lower() in FORMATS and format_of(path).name in ("JPEG", "WEBP") for path in pictures)
    uses = {  # option: its default, whether it is used, and for what
        **dict.fromkeys(("codec", "crf", "pix_fmt"), (None, to_video, "results that are videos")),
        "lossless": (False, to_video, "results that are videos"),
        "fps": (None, to_video and bool(found.clips), "videos made from pictures"),
        "hdr": ("bt709", bool(found.videos), "videos"),
        "alpha": ("network", bool(found.photos), "photos"),
        "quality": (QUALITY, lossy or not (pictures or to_video), "JPEG and WebP"),
        "exact": (False, bool(clips) and temporal_of(network) == "clip", "recurrent networks on clips"),
    }
    for name, (default, used, purpose) in uses.items():
        if not used and {**how, **options}.get(name, default) != default:
            log.warning("--%s is ignored: it is for %s", name.replace("_", "-"), purpose)


def _restore_photos(
    network: AnyNetwork, found: Found, target: Path, how: Mapping[str, Any], options: FileOptions
) -> Outcome:
    outcome = restore_photos(
        network, found.photos, target, quality=options.get("quality", QUALITY),
        overwrite=options.get("overwrite", False), alpha=options.get("alpha", "network"),
        outscale=options.get("outscale"), root=found.root, **{key: how[key] for key in _OF_PHOTOS if key in how},
    )  # fmt: skip
    if options.get("compare") and outcome.finished and dist.is_main():
        place = Extras(target, COMPARED, [source for source, _ in outcome.finished], options.get("overwrite", False))
        log.info("comparison: %s", place.write_page(page_of_photos(outcome.finished)))
    return outcome


def restore_clip_file(
    network: AnyNetwork,
    source: Path,
    target: Path,
    made_by: str,
    how: Mapping[str, Any],
    options: FileOptions,
    *,
    wait: bool = True,
    results: ResultFolder | None = None,
) -> bool:
    """Restore a video or a folder of frames to a video, or to pictures if the target is not a video.

    Args:
        results: The target's folder, if several videos share it.

    Returns:
        Whether the result is complete. Without ``wait``, other processes may still work on it.
    """
    is_video = target.suffix.lower() in CONTAINERS and not target.is_dir()
    results = results or ResultFolder(target.parent, made_by, overwrite=options.get("overwrite", False))
    done = is_video and results.has(target.name, [source])
    if done:
        log.info("%s was already restored in the same way; delete it to restore it again", target)
        remove_joined_parts(target, results.origin(source))
        if not options.get("compare"):
            return True
    elif is_video:
        results.check([target.name], [source])
        if results.is_outdated(target.name, [source]):
            log.warning("%s: replacing the result of an earlier content of %s", target, source)
        results.create()
    clip = _open_clip(source, options, as_video=is_video)
    scale = options.get("outscale") or scale_of(network)
    if not is_video:
        done = _to_pictures(network, clip, target, made_by, scale, how, options, wait=wait)
    elif isinstance(clip, VideoSource) and not done:
        encoding = {key: value for key, value in options.items() if key in ("codec", "crf", "pix_fmt", "lossless")}
        done = VideoJob(
            network, clip, target, made_by=made_by, scale=scale, encoding=encoding, results=results, wait=wait, **how
        ).run()
    if done and options.get("compare") and dist.is_main():
        _compare_clip(clip, target, options)
    return done


def _open_clip(source: Path, options: FileOptions, *, as_video: bool) -> VideoSource | FrameFolder:
    if not source.is_dir():
        return VideoSource(source, hdr=options.get("hdr", "bt709"))
    fps = options.get("fps")
    return FrameVideo(source, RATE if fps is None else fps) if as_video else FrameFolder(source)


def _compare_clip(clip: VideoSource | FrameFolder, target: Path, options: FileOptions) -> None:
    restored: VideoSource | FrameFolder
    if target.is_file():
        restored = VideoSource(target)
    else:
        restored = FrameFolder(
            *sequence_names(target, clip.names if isinstance(clip, FrameFolder) else None, clip.frames)
        )
    named = target.with_name(clip.path.name) if is_pattern(target) else target
    place = Extras(named, COMPARED, [clip.path], options.get("overwrite", False))
    log.info("comparison: %s", place.write_page(page_of_clips(clip.path.name, clip, restored)))
    if isinstance(clip, VideoSource):
        log.info("comparison: %s", place.write_video(clip, compare_frames(clip.read(), restored.read())))


def _to_pictures(
    network: AnyNetwork,
    clip: VideoSource | FrameFolder,
    target: Path,
    made_by: str,
    scale: float,
    how: Mapping[str, Any],
    options: FileOptions,
    *,
    wait: bool,
) -> bool:
    pictures = FrameSequence(
        target, clip, made_by, quality=options.get("quality", QUALITY), overwrite=options.get("overwrite", False),
        wait=wait,
    )  # fmt: skip
    if scale != 1 and len(segments_of(clip.frames)) > 1 and file_id(target) == file_id(clip.path):
        raise ValueError(f"{target}: expected another folder than the input, whose frames later segments still need.")
    size = round(clip.height * scale), round(clip.width * scale)
    bits = pictures.bits if clip.bits > 8 else 8
    features = pictures.work.path / "features" if how.get("exact") else None
    restore_clip(network, clip, pictures, name=str(target), bits=bits, size=size, **{**how, "exact": features})
    return pictures.exists(range(clip.frames))
