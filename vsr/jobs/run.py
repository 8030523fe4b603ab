"""Restore videos, frames, photos and stereo pairs from files to files."""

import functools
import inspect
import logging
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, Unpack, overload

from torch import Tensor

from vsr.inference import AnyNetwork, Keywords, Settings, Tiling
from vsr.inference import restore as restore_frames
from vsr.interfaces import Array
from vsr.jobs.clip_files import restore_clip_file as restore_clip_file
from vsr.jobs.extras import Extras
from vsr.jobs.inputs import COMPARED, Found, find_inputs, leading
from vsr.jobs.names import is_pipe, output_path
from vsr.jobs.options import FileOptions, check_file_options, fingerprint, report_unused
from vsr.jobs.origins import file_ids
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photo_channels import PhotoOptions
from vsr.jobs.photos import FATAL, Outcome, restore_photos
from vsr.jobs.pipes import restore_pipe
from vsr.processes import dist
from vsr.reports.comparison import page_of_photos
from vsr.utils.devices import choose_device
from vsr.weights.find import find_weights
from vsr.weights.load import load_network

log = logging.getLogger(__name__)


@overload
def restore(
    network: AnyNetwork | str | Path, frames: str | Path, output: str | Path | None = None, **options: Any
) -> Outcome: ...
@overload
def restore(  # type: ignore[overload-overlap]  # an array could be iterated over, too
    network: AnyNetwork | str | Path, frames: Array, **options: Unpack[Keywords]
) -> Array: ...
@overload
def restore(network: AnyNetwork | str | Path, frames: Tensor, **options: Unpack[Keywords]) -> Tensor: ...
@overload
def restore(network: AnyNetwork | str | Path, frames: Iterable[Any], **options: Unpack[Keywords]) -> Iterator[Any]: ...
def restore(network: Any, frames: Any, output: Any = None, **options: Any) -> Any:
    given, network = network, _loaded(network, options.get("device"))
    if not isinstance(frames, str | Path):
        if output is not None:
            raise ValueError(f"output: expected none for frames in memory, got {output}. Name the input's file, too.")
        return restore_frames(network, frames, **options)
    how = {name: options.pop(name) for name in list(options) if name not in FileOptions.__annotations__}
    if tiles := {name.removeprefix("tile_"): how.pop(name) for name in ("tile", "tile_overlap") if name in how}:
        how["tiling"] = Tiling(**tiles, shrink=True)
    then = options.get("then", ())
    options["then"] = [
        _loaded(each, how.get("device")) for each in (then if isinstance(then, list | tuple) else [then])
    ]
    if given is not network:
        options["weights"] = given
    return restore_files(network, [frames], output, how=how, **options)


def _loaded(network: AnyNetwork | str | Path, device: Any) -> AnyNetwork:
    return (
        load_network(find_weights(network), device=choose_device(device))
        if isinstance(network, str | Path)
        else network
    )


restore.__doc__ = f"""{restore_frames.__doc__}
    The network, and for files those in ``then``, may be a name, as for `vsr restore --weights`. Frames may be a
    file, a folder or a pattern; then results go to ``output``, and ``restore_files`` is called, with its options.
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
        inputs: See ``find_inputs``; '-': a video from the standard input.
        output: A folder, or the file of a single result; a pattern such as 'out/%06d.png' for the frames of a video.
            '-': y4m to the standard output. None: beside the input, with '_restored' in its name.
        how: See ``Settings``.

    Returns:
        The restored sources, and the failed ones with their errors. The error of a single source is raised.

    Raises:
        FileNotFoundError, ValueError: there is nothing to restore, a file would be overwritten, or options are wrong.
    """
    how, inputs = how or {}, list(inputs)
    Settings(**how)  # checks them
    check_file_options(options)
    target = None if output is None else output_path(output)
    if any(map(is_pipe, [*inputs, target or ""])):
        return Outcome([restore_pipe(network, inputs, target or Path("-"), how, options)])
    found = find_inputs(leading([network, *options.get("then", ())]), inputs, target)
    target = target or found.default_output()
    found.check_output(target)
    report_unused(network, found, target, {**how, **options})
    outcome = _restore_photos(network, found, target, how, options) if found.photos else Outcome()
    if found.videos or found.clips:
        _restore_clips(network, found, target, how, options, outcome)
    return outcome


def _restore_photos(
    network: AnyNetwork, found: Found, target: Path, how: Mapping[str, Any], options: FileOptions
) -> Outcome:
    given = {"alpha": "network", "outscale": None, **how, **options}  # results are known by these two, even if unset
    used: dict[str, Any] = {name: given[name] for name in (*PhotoOptions.__annotations__, "quality") if name in given}
    overwrite = options.get("overwrite", False)
    outcome = restore_photos(network, found.photos, target, root=found.root, overwrite=overwrite, **used)
    if options.get("compare") and outcome.finished and dist.is_main():
        place = Extras(target, COMPARED, found.files(), overwrite)
        log.info("comparison: %s", place.write_page(page_of_photos(outcome.finished)))
    return outcome


def _restore_clips(
    network: AnyNetwork, found: Found, target: Path, how: Mapping[str, Any], options: FileOptions, outcome: Outcome
) -> None:
    """Restore the videos and folders of frames, and add them to the outcome."""
    sources, made_by = [*found.videos, *found.clips], fingerprint(network, {**how, **options})
    overwrite, inputs = options.get("overwrite", False), file_ids(found.videos)
    folder = functools.cache(lambda path: ResultFolder(path, made_by, overwrite=overwrite, inputs=inputs))
    # A clip on which other processes still work goes to the end of the queue: only there it is waited for.
    queue = deque((source, found.result(source, target), len(sources) == 1) for source in sources)
    while queue:
        source, result, wait = queue.popleft()
        try:
            results = folder(result.parent)
            if restore_clip_file(network, source, result, made_by, how, options, wait=wait, results=results):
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
