"""Restore videos, frames, photos and stereo pairs from files to files."""

import inspect
import logging
import shutil
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, TypedDict, Unpack, overload

from torch import Tensor

from vsr.engine.reports.comparison import compare_clips, compare_photos
from vsr.inference.arrays import Settings
from vsr.inference.arrays import restore as restore_frames
from vsr.inference.tiles import Restorer
from vsr.interfaces import Array
from vsr.jobs.clips import restore_clip
from vsr.jobs.frame_files import FrameFolder, FrameSequence, clip_identity
from vsr.jobs.frame_video import FrameVideo
from vsr.jobs.inputs import find_inputs
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photo_channels import Alpha, check_outscale
from vsr.jobs.photos import Outcome, fingerprint, restore_photos
from vsr.jobs.video import VideoJob, compare_videos, folder_beside, remove_joined_parts, scale_of
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.photo_files import QUALITY
from vsr.media.source import VideoSource
from vsr.models.weights.find import find_weights
from vsr.models.weights.load import load_network
from vsr.processes import dist
from vsr.utils.devices import choose_device

log = logging.getLogger(__name__)

COMPARED = "_compared"  # in the names of comparisons
RATE = 25.0  # frames a second of a video that is made of pictures
_OF_PHOTOS = ("tiling", "self_ensemble", "device", "precision")


class FileOptions(TypedDict, total=False):
    """Options for writing results; each kind of result uses those that apply to it.

    ``outscale``: size of a result by that of its source; the network's scale without it. ``hdr``: of videos, see
    ``VideoSource``. ``codec``, ``crf``, ``pix_fmt``, ``lossless``: of videos, see ``plan_output``.
    ``fps``: of a video that is made of pictures. ``alpha``: of photos, see ``restore_photo``. ``quality``: of JPEG and
    WebP, 1 to 100. ``overwrite``: replace files that vsr did not write. ``compare``: write a page that compares the
    results with bicubic enlargement, and of a video a second video.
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
    network: Restorer | str | Path, frames: str | Path, output: str | Path | None = None, **options: Any
) -> Outcome: ...
@overload
def restore(  # type: ignore[overload-overlap]  # an array could be iterated over, too
    network: Restorer | str | Path, frames: Array, **options: Unpack[Settings]
) -> Array: ...
@overload
def restore(network: Restorer | str | Path, frames: Tensor, **options: Unpack[Settings]) -> Tensor: ...
@overload
def restore(network: Restorer | str | Path, frames: Iterable[Any], **options: Unpack[Settings]) -> Iterator[Any]: ...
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
    network: Restorer,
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
    found = find_inputs(network, inputs, output)
    target = Path(output) if output is not None else found.default_output()
    found.check_output(target)
    outcome = Outcome()
    if found.photos:
        some = restore_photos(
            network, found.photos, target, quality=options.get("quality", QUALITY),
            overwrite=options.get("overwrite", False), alpha=options.get("alpha", "network"),
            outscale=options.get("outscale"), root=found.root, **{key: how[key] for key in _OF_PHOTOS if key in how},
        )  # fmt: skip
        outcome.finished += some.finished
        outcome.failed |= some.failed
        if options.get("compare") and some.finished and dist.is_main():
            page = target.with_name(f"{target.stem}{COMPARED}.html")
            compare_photos(page, some.finished)
            log.info("comparison: %s", page)
    clips = [(source, found.result(source, target)) for source in (*found.videos, *found.clips)]
    written = {key: value for key, value in options.items() if key not in ("overwrite", "compare")}
    made_by = fingerprint(network, {**how, **written}) if clips else ""
    # A clip on which other processes still work goes to the end of the queue: only there it is waited for.
    queue = deque((source, result, len(clips) == 1) for source, result in clips)
    while queue:
        source, result, wait = queue.popleft()
        try:
            if restore_clip_file(network, source, result, made_by, how, options, wait=wait):
                outcome.finished.append((source, result))
            else:
                queue.append((source, result, True))
        except (ValueError, RuntimeError) as error:
            if len(found) == 1:
                raise
            log.error("%s", error if str(source) in str(error) else f"{source}: {error}")
            outcome.failed[source] = str(error)
    return outcome


def restore_clip_file(
    network: Restorer,
    source: Path,
    target: Path,
    made_by: str,
    how: Mapping[str, Any],
    options: FileOptions,
    *,
    wait: bool = True,
) -> bool:
    """Restore a video or a folder of frames to a video, or to pictures if the target is not a video.

    Returns:
        Whether the result is complete. Without ``wait``, other processes may still work on it.
    """
    is_video = target.suffix.lower() in CONTAINERS
    if is_video == source.is_dir():  # from video to video and from frames to frames, the records identify the source
        made_by = f"{made_by} {clip_identity(source)}"
    results = ResultFolder(target.parent, made_by, overwrite=options.get("overwrite", False)) if is_video else None
    done = results is not None and results.has(target.name, [source])
    if done:
        log.info("%s was already restored in the same way", target)
        remove_joined_parts(target)
        if not options.get("compare"):
            return True
    clip: VideoSource | FrameFolder
    fps = options.get("fps")
    if not source.is_dir():
        if fps is not None:
            log.warning("%s: keeps its own timing; --fps is for videos made from pictures", source)
        clip = VideoSource(source, hdr=options.get("hdr", "bt709"))
    elif is_video:
        clip = FrameVideo(source, RATE if fps is None else fps)
    else:
        clip = FrameFolder(source)
    scale = options.get("outscale") or scale_of(network)
    if results is None:
        done = _to_pictures(network, clip, target, made_by, scale, how, options, wait=wait)
    elif isinstance(clip, VideoSource) and not done:
        results.check([target.name], [source])
        results.create()
        encoding = {key: value for key, value in options.items() if key in ("codec", "crf", "pix_fmt", "lossless")}
        done = VideoJob(
            network, clip, target, made_by=made_by, scale=scale, encoding=encoding, results=results, wait=wait, **how
        ).run()
    if done and options.get("compare") and dist.is_main():
        restored = VideoSource(target) if is_video else FrameFolder(target if target.is_dir() else target.parent)
        page = target.with_name(f"{source.stem if '%' in target.name else target.stem}{COMPARED}.html")
        compare_clips(page, source.name, clip, restored)
        log.info("comparison: %s", page)
        if isinstance(clip, VideoSource):
            compare_videos(clip, restored, page.with_suffix(".mp4"))
            log.info("comparison: %s", page.with_suffix(".mp4"))
    return done


def _to_pictures(
    network: Restorer,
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
        target, clip if isinstance(clip, FrameFolder) else clip.frames, made_by,
        quality=options.get("quality", QUALITY), overwrite=options.get("overwrite", False), wait=wait,
    )  # fmt: skip
    size = round(clip.height * scale), round(clip.width * scale)
    bits = pictures.bits if clip.bits > 8 else 8
    features = folder_beside(target) / f"{made_by} {clip_identity(clip.path)}" if how.get("exact") else None
    parts = restore_clip(network, clip, pictures, name=str(target), bits=bits, size=size, **{**how, "exact": features})
    complete = all(map(pictures.has, parts))
    if complete and features:
        shutil.rmtree(folder_beside(target), ignore_errors=True)
    return complete
