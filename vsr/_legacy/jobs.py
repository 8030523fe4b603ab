"""The entry points that earlier versions had in ``vsr.jobs``, as calls of today's. vsr uses none of them."""

import contextlib
import copy
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from types import MappingProxyType
from typing import Any

from torch import Tensor

from vsr.inference import AnyNetwork
from vsr.interfaces import Features, RecurrentNetwork, spec_of
from vsr.jobs.chain import Chain
from vsr.jobs.clip_files import restore_source
from vsr.jobs.clips import restore_segments, segments_of
from vsr.jobs.default_weights import choose_weights
from vsr.jobs.excerpts import Clip, cut_excerpt
from vsr.jobs.forecast import Space
from vsr.jobs.inputs import Found, Inputs
from vsr.jobs.job import RestoreJob, leading_spec
from vsr.jobs.mixing import bicubic_share, mix_with_bicubic
from vsr.jobs.options import FileOptions
from vsr.jobs.output_folder import ResultFolder
from vsr.jobs.photo_channels import PhotoRestorer
from vsr.jobs.run import report_unused_options, restore_files
from vsr.jobs.video import Segments
from vsr.media.encoding.writer import plan_output
from vsr.media.pictures import Picture
from vsr.media.source import VideoSource
from vsr.reports.pages.comparison import Frames

Keywords = Mapping[str, Any]


class VideoJob:
    """Restores a video file; ``vsr.jobs.run.restore_files`` does that, too."""

    def __init__(
        self,
        network: AnyNetwork,
        source: VideoSource,
        target: Path,
        *,
        made_by: str,
        scale: float = 1,
        encoding: Keywords = MappingProxyType({}),
        results: ResultFolder | None = None,
        wait: bool = True,
        **how: Any,
    ) -> None:
        self.network = network
        self.source = source
        self.plan = plan_output(source, target, scale=scale, **encoding)
        self.segments = Segments(self.plan, made_by, results=results, wait=wait)
        self._job = RestoreJob.of(network, **how)

    def run(self) -> bool:
        chain = Chain(self._job.networks, self._job.settings)
        return restore_segments(chain, self.source, self.segments, (self.plan.height, self.plan.width))


class _OldSink:
    """Completes an object with ``has``, ``free`` and ``write`` to a ``Sink``."""

    def __init__(self, target: Any, name: str, bits: int, features: Path | None, space: Any) -> None:
        self.has = target.has
        self.free = target.free
        self.write = target.write
        self.name = name
        self.bits = bits
        self.features = features
        self.space = space or (lambda *_: None)

    @contextlib.contextmanager
    def running(self) -> Iterator[None]:
        yield

    def finish(self, segments: Sequence[range]) -> bool:
        return all(map(self.has, segments))


def restore_clip(
    network: AnyNetwork,
    source: Frames,
    target: Any,
    *,
    name: str,
    bits: int = 8,
    size: tuple[int, int],
    exact: Path | None = None,
    space: Callable[[Sequence[Picture], int], Space] | None = None,
    **how: Any,
) -> list[range]:
    job = RestoreJob.of(network, exact=exact is not None, **how)
    restore_segments(Chain(job.networks, job.settings), source, _OldSink(target, name, bits, exact, space), size)
    return segments_of(source.frames)


def restore_clip_file(
    network: AnyNetwork,
    source: Path,
    target: Path,
    made_by: str,
    how: Keywords,
    options: Keywords,
    *,
    wait: bool = True,
    results: ResultFolder | None = None,
) -> bool:
    job = RestoreJob.of(network, **how, **options)
    results = results or ResultFolder(target.parent, made_by, overwrite=job.options.overwrite)
    return restore_source(job, source, target, results, wait=wait)


def restore_pipe(
    network: AnyNetwork, inputs: Sequence[str | Path], output: Path, how: Keywords, options: Keywords
) -> tuple[Path, Path]:
    return restore_files(network, inputs, output, how=how, **options).finished[0]


def for_job(default: str, inputs: Sequence[str], output: str | None, *, insist: bool = False) -> str:
    choice = choose_weights(default, Inputs(inputs, output), insist=insist)
    choice.record()
    return choice.name


def mixed_for(source: Path, network: AnyNetwork) -> AnyNetwork:
    share = bicubic_share(source, network)
    if not share or not isinstance(network, RecurrentNetwork):
        return network

    class Mixing(type(network)):  # type: ignore[misc]
        def decode(self, features: Features) -> Tensor:
            [restored] = super().decode(features)
            return mix_with_bicubic(restored, features["frame"][0], share)[None]

    mixing = copy.copy(network)
    mixing.__class__ = Mixing
    return mixing


def leading(networks: Sequence[Any]) -> Any:
    specs = list(map(spec_of, networks))
    return networks[specs.index(leading_spec(specs))]


def check_file_options(options: Keywords) -> FileOptions:
    return FileOptions(**{name: value for name, value in options.items() if name != "then"})


def check_options(network: AnyNetwork, options: Keywords, *, views: int = 1) -> None:
    PhotoRestorer(RestoreJob.of(network, **options), views=views)


def report_unused(network: AnyNetwork, found: Found, target: Path, options: Keywords) -> None:
    report_unused_options(RestoreJob.of(network, **options), found, target)


def is_excerpt(options: Keywords) -> bool:
    return bool(options.get("start") or options.get("duration"))


def encoding_of(options: Keywords, size: tuple[int, int]) -> dict[str, Any]:
    return check_file_options(options).encoding(*size)


def excerpt(clip: Clip, options: Keywords) -> Clip:
    return cut_excerpt(clip, check_file_options(options))


def find_inputs(network: object, inputs: Iterable[str | Path], output: str | Path | None = None) -> Found:
    found = Inputs(inputs, output).find(spec_of(network))
    found.report()
    return found
