"""Restore a video that comes from a pipe or goes into one, in one pass and without segments on disk."""

import contextlib
import functools
import itertools
import logging
import os
import sys
import tempfile
from collections.abc import Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, BinaryIO, Literal

from vsr.inference import AnyNetwork, Settings
from vsr.jobs import clips
from vsr.jobs.chain import AHEAD, Chain, SomeFrames
from vsr.jobs.clip_files import excerpt, open_clip, result_size
from vsr.jobs.forecast import Forecast
from vsr.jobs.mixing import mixed_for
from vsr.jobs.names import is_pipe, lengthened, matching
from vsr.jobs.options import FileOptions, encoding_of
from vsr.jobs.output_folder import ResultFolder
from vsr.media.encoding.encoders import CONTAINERS
from vsr.media.encoding.pipes import PipeSource, write_stream
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.processes import dist
from vsr.utils.background import handing_over
from vsr.utils.files import cache_root, take_place
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

_WINDOW = 16  # frames on each side; more than any window network reads


def restore_pipe(
    network: AnyNetwork, inputs: Sequence[str | Path], output: Path, how: Mapping[str, Any], options: FileOptions
) -> tuple[Path, Path]:
    """Restore one video, of which the input or the output is a pipe; return the two.

    The frames equal those of a job with files. A stopped job cannot be continued.

    Raises:
        ValueError: There are several inputs or processes, or an option needs files.
    """
    sources = [path for text in inputs for path in ([Path(text)] if is_pipe(text) else matching(text))]
    _check(sources, output, {**how, **options})
    [source], networks = sources, [network, *options.get("then", ())]
    results = ResultFolder(output.parent, "", overwrite=options.get("overwrite", False))
    if not is_pipe(output):
        results.check([output.name], ())
        results.create()
    with contextlib.ExitStack() as stack:
        clip: VideoSource
        segments: Iterator[tuple[VideoSource | SomeFrames, range]]
        if is_pipe(source):
            stream, hdr = stack.enter_context(_opened(source, "rb")), options.get("hdr", "bt709")
            clip = PipeSource(stream, hdr=hdr, deinterlace=options.get("deinterlace", "auto"))
            segments, total = _segments_of_pipe(clip, how, options), None
        else:
            video = excerpt(open_clip(source, options, as_video=True), options)
            assert isinstance(video, VideoSource)
            clip, segments, total = video, ((video, each) for each in clips.segments_of(video.frames)), video.frames
            networks[0] = network if how.get("exact") else mixed_for(source, network)
        features = None
        if how.get("exact"):
            cache_root().mkdir(parents=True, exist_ok=True)
            features = Path(stack.enter_context(tempfile.TemporaryDirectory(prefix="features.", dir=cache_root())))
        unfinished = lengthened(output, f".unfinished-{os.getpid()}{output.suffix}")
        target = stack.enter_context(_opened(output, "wb")) if is_pipe(output) else unfinished
        size, chain = result_size(clip, networks, options, step=2), Chain(networks, **how)
        bits = 16 if clip.bits > 8 or "p1" in (options.get("pix_fmt") or "") else 8  # as in yuv420p10le
        take = functools.partial(write_stream, clip, target=target, **encoding_of(options, size))
        name = "standard output" if str(output) == "-" else str(output)
        forecast, progress = Forecast(name, chain, total, total), Progress(name, total, unit="frames")
        with handing_over(take, AHEAD, "writing") as write:
            for frames, each in segments:
                for picture in chain.pictures(frames, each, size, bits=bits, features=features, report=progress.step):
                    write(forecast.see(picture))
                forecast.log()
        progress.end()
    if not is_pipe(output):  # it gets no record: the next pipe may hold another video
        try:
            results.check([output.name], ())
        except ValueError as error:
            raise ValueError(f"{output}: has appeared during the job. The whole result is {unfinished}.") from error
        take_place(unfinished, output)
    return source, output


def _check(sources: Sequence[Path], output: Path, options: Mapping[str, Any]) -> None:
    if len(sources) != 1 or dist.world_size() > 1:
        found = f"{len(sources)} inputs" if len(sources) != 1 else "several processes"
        raise ValueError(f"a pipe holds one video of one process, got {found}. Name files instead.")
    if not is_pipe(output) and output.suffix.lower() not in CONTAINERS:
        raise ValueError(f"{output}: expected '-', or a name that ends in {', '.join(CONTAINERS)}, for a piped video.")
    if options.get("compare") or (options.get("exact") and is_pipe(sources[0])):
        name = "compare" if options.get("compare") else "exact"
        raise ValueError(f"--{name}: expected files, which can be read twice, got a pipe. Remove it, or name files.")
    if is_pipe(sources[0]) and options.get("fps"):
        log.warning("--fps is ignored: it is for videos made from pictures")


@contextlib.contextmanager
def _opened(pipe: Path, mode: Literal["rb", "wb"]) -> Iterator[BinaryIO]:
    """Yield a named pipe, or for '-' the standard input or output."""
    if str(pipe) != "-":
        with pipe.open(mode) as file:
            yield file
        return
    stream = sys.stdin if mode == "rb" else sys.stdout
    if stream.isatty():
        example = "ffmpeg -i in.avi -f yuv4mpegpipe - | vsr restore - - | ffmpeg -i - out.mp4"
        raise ValueError(f"-: expected a pipe, got a terminal. For example: {example}")
    yield stream.buffer


def _segments_of_pipe(
    pipe: VideoSource, how: Mapping[str, Any], options: FileOptions
) -> Iterator[tuple[SomeFrames, range]]:
    """Yield each segment of a pipe within as many frames around it as the networks read."""
    settings = Settings(**how)
    context = (1 + len(options.get("then", ()))) * max(settings.ahead, settings.behind, _WINDOW)
    start, duration = options.get("start") or 0, options.get("duration")
    stop = round((start + duration) * pipe.rate) if duration else None
    pictures, held, first = itertools.islice(pipe.read(), round(start * pipe.rate), stop), list[Picture](), 0
    while len(held := [*held, *itertools.islice(pictures, first + clips.SEGMENT + context - len(held))]) > first:
        end = min(first + clips.SEGMENT, len(held))
        yield SomeFrames(len(held), functools.partial(itertools.islice, held)), range(first, end)
        held, first = held[max(0, end - context) :], min(end, context)
