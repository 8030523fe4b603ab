"""A job of ``vsr restore``: its networks, their inference settings, and the options for the files."""

import dataclasses
import errno
import functools
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any, Self

from vsr.inference import AnyNetwork, NetworkDescriptor, Settings, describe_network
from vsr.interfaces import NetworkSpec, name_of
from vsr.jobs.extra_inputs import ExtraInputs
from vsr.jobs.feed import Feed, Trial
from vsr.jobs.job_hash import JobHash, JobRecord, hash_job
from vsr.jobs.options import FileOptions, stated_bands
from vsr.jobs.picture_files import PictureFiles, holds_bands
from vsr.jobs.predicting import Predictor, predicts
from vsr.media.array_files import ARRAY_SUFFIXES, NPY
from vsr.media.array_settings import ArraySettings
from vsr.media.photo_files import FORMATS
from vsr.media.tiff_marks import TIFF_SUFFIXES
from vsr.processes.errors import users_error, users_traceback
from vsr.utils.text import amount

log = logging.getLogger(__name__)

SETTINGS = tuple(field.name for field in dataclasses.fields(Settings))
OPTIONS = tuple(field.name for field in dataclasses.fields(FileOptions))

# The settings and options that affect a result beyond rounding
_PHOTO_SETTINGS = ("self_ensemble", "precision", "half")
_CLIP_SETTINGS = (*_PHOTO_SETTINGS, "padding", "chunk", "chunk_overlap", "ahead", "behind", "exact")
_SIZE = ("outscale", "height", "width")
_CLIP_OPTIONS = (*_SIZE, "start", "duration", "hdr", "deinterlace", "codec", "crf", "pix_fmt", "lossless", "fps")
# 'clip' is left out: for bounded values it only turns an error into a result, and changes no other result.
_ARRAY_SETTINGS = ("bands", "range", "lq_range", "axes", "unbounded", "floats")
_PHOTO_OPTIONS = (*_SIZE, "alpha", "quality")
FATAL = (errno.ENOSPC, errno.EDQUOT, errno.EROFS)  # errors that would affect all other results


@dataclass(frozen=True)
class RestoreJob:
    """The networks, settings and options of one call of ``vsr restore``.

    Args:
        networks: The networks in series. Each restores the result of the previous network.

    Attributes:
        files: Reads the pictures and arrays, and encodes their results.
        extras: The extra inputs of the networks.

    Raises:
        FileNotFoundError, ValueError: An extra input is missing or unknown, or a range is invalid.
    """

    networks: Sequence[NetworkDescriptor]
    settings: Settings
    options: FileOptions
    files: PictureFiles = dataclasses.field(init=False)
    extras: ExtraInputs = dataclasses.field(init=False)

    @classmethod
    def of(
        cls,
        network: AnyNetwork,
        settings: Settings | None = None,
        *,
        then: Iterable[AnyNetwork] = (),
        **keywords: Any,
    ) -> Self:
        """Return the job for keywords that are fields of ``FileOptions`` or of ``Settings``, or extra inputs."""
        networks = [describe_network(each) for each in (network, *then)]
        extra_names = {name for each in networks for name in each.spec.extra_inputs}.difference(SETTINGS, OPTIONS)
        if extras := {name: keywords.pop(name) for name in sorted(extra_names & keywords.keys())}:
            keywords["extra"] = {**(keywords.get("extra") or {}), **extras}
        changes = {name: value for name, value in keywords.items() if name in SETTINGS}
        options = {name: value for name, value in keywords.items() if name not in SETTINGS}
        settings = dataclasses.replace(settings or Settings(), **changes)
        return cls(networks, settings, FileOptions(**options))

    def __post_init__(self) -> None:
        networks = [each.network for each in self.networks]
        object.__setattr__(self, "files", PictureFiles(self.options.array_settings(networks)))
        if self.files.arrays.unbounded:
            object.__setattr__(self, "settings", dataclasses.replace(self.settings, unbounded=True))
        object.__setattr__(self, "extras", ExtraInputs(self.options.extra or {}, self.networks))

    @functools.cached_property
    def predictor(self) -> Predictor | None:
        """The first network, if it predicts the frames after a clip."""
        network = self.networks[0].network
        if not predicts(network):
            return None
        return Predictor(network, self.settings, self.options.frames_ahead, self.options.frame_interval)

    def bands_for(self, source: Path, bands: int | None, *, is_photo: bool = False) -> int | None:
        """Return ``Feed.bands`` for a source with this many bands. ``bands`` is None for ordinary pictures.

        Without ``color: bands`` in training, a network gets arrays like ordinary pictures: one band counts as grey.

        Raises:
            ValueError: The first network takes another number of bands.
        """
        first = self.networks[0]
        if self.files.arrays.bands:
            bands = bands or 3  # a video has three
        else:
            takes = first.spec.input_channels // (2 if first.spec.is_stereo else 1)
            restores_each_band = takes == 1 and (is_photo or bands == 3)
            if bands is None or (takes == 3 and bands in (1, 3)) or restores_each_band:
                return None
        wanted = stated_bands(first.network) or bands
        if wanted != bands:
            raise ValueError(
                f"{source}: expected {amount(wanted, 'band')}, as {name_of(first.network)} takes, got {bands}. "
                "Use weights for these data."
            )
        return bands

    def result_suffix(self, source: Path) -> str:
        """Return '.npy' or '.tif' if the source's own format cannot hold its result; else ''."""
        is_picture = source.suffix.lower() in FORMATS and source.suffix.lower() not in ARRAY_SUFFIXES
        if is_picture and self.files.arrays.floats and self.files.takes_range(source):
            return TIFF_SUFFIXES[0]
        if not is_picture or not self.files.arrays.bands or self.options.extra:
            return ""
        try:
            like = self.files.read(source).array
            assert like is not None
            bands = Trial.of(self.networks, Feed(bands=like.bands)).bands
        except (ValueError, OSError, RuntimeError):  # reported when the picture is restored
            return ""
        return "" if holds_bands(source, bands) and self.files.keeps_values(source, like) else NPY

    @property
    def leading_spec(self) -> NetworkSpec:
        """The spec that decides whether the inputs are pairs, clips or photos; see ``leading_spec``."""
        if self.predictor:
            return dataclasses.replace(self.predictor.spec, temporal="window", takes_photos=False)
        return leading_spec(network.spec for network in self.networks)

    @functools.cached_property
    def clip_hash(self) -> JobHash:
        """The hash of restored videos and frames."""
        return self._hash(_changed(self.settings, _CLIP_SETTINGS) | _changed(self.options, _CLIP_OPTIONS))

    @functools.cached_property
    def photo_hash(self) -> JobHash:
        """The hash of restored photos."""
        return self._hash(_changed(self.settings, _PHOTO_SETTINGS) | _changed(self.options, _PHOTO_OPTIONS))

    def _hash(self, changed: dict[str, Any]) -> JobHash:
        of_inputs = _changed(self.files.arrays, _ARRAY_SETTINGS)
        if self.files.arrays.unbounded and self.files.arrays.clip:
            of_inputs["clip"] = True
        if predictor := self.predictor:
            counts = predictor.frames_ahead, predictor.interval
            of_inputs["prediction"] = [predictor.trained.test_type, predictor.trained.size, *counts]
        if self.options.extra:
            of_inputs["extra"] = self.extras.identity
        return JobHash(hash_job([each.identity for each in self.networks], changed | of_inputs), self._record)

    @functools.cached_property
    def _record(self) -> JobRecord:
        return JobRecord([each.network for each in self.networks], keep=self.options.keep)


def leading_spec(specs: Iterable[NetworkSpec]) -> NetworkSpec:
    """Return the first spec of a stereo network, else of a video network, else the first one."""
    return max(specs, key=lambda spec: (spec.is_stereo, spec.temporal != "image"))


def _changed(record: Settings | FileOptions | ArraySettings, names: Iterable[str]) -> dict[str, Any]:
    """Return the fields that are not at their default."""
    defaults = type(record)()
    return {name: getattr(record, name) for name in names if getattr(record, name) != getattr(defaults, name)}


@dataclass
class Outcome:
    """The outcome of a job.

    Args:
        finished: Source and result of each restored photo or clip, including those of an earlier run.
        failed: Maps each failed source to its error. If there are any, the command exits with status 1.
    """

    finished: list[tuple[Path, Path]] = field(default_factory=list)
    failed: dict[Path, str] = field(default_factory=dict)

    def fail(self, source: Path, error: Exception) -> None:
        """Note and log the error of one source."""
        is_new = str(error) not in self.failed.values()  # log a bug's traceback once, not for every source
        if is_new and (own := users_error(error)):
            log.error("%s", users_traceback(own))
        self.failed[source] = str(error)
        log.error("%s", error if str(source) in str(error) else f"{source}: {error}")
