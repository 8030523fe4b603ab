"""What ``vsr restore`` does with each input: its networks, how they run, and the options for the files."""

import dataclasses
import functools
import logging
from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from typing import Any, Self

from vsr.inference import AnyNetwork, NetworkDescriptor, Settings, describe_network
from vsr.interfaces import NetworkSpec, name_of
from vsr.jobs.default_weights import WeightsChoice
from vsr.jobs.job_hash import JobHash, earlier_hashes, hash_job
from vsr.jobs.options import FileOptions

log = logging.getLogger(__name__)

SETTINGS = tuple(field.name for field in dataclasses.fields(Settings))
OPTIONS = tuple(field.name for field in dataclasses.fields(FileOptions))

# The settings and options that affect a result beyond rounding
_CLIP_SETTINGS = ("padding", "chunk", "chunk_overlap", "ahead", "behind", "exact", "self_ensemble", "precision")
_PHOTO_SETTINGS = ("self_ensemble", "precision")
_SIZE = ("outscale", "height", "width")
_CLIP_OPTIONS = (*_SIZE, "start", "duration", "hdr", "deinterlace", "codec", "crf", "pix_fmt", "lossless", "fps")
_PHOTO_OPTIONS = (*_SIZE, "alpha", "quality")


@dataclass(frozen=True)
class RestoreJob:
    """The networks, settings and options of one call of ``vsr restore``.

    Args:
        networks: Each restores the result of the one before.
        named: The options that the caller has named, also at their default: earlier hashes depend on that.
        choice: How the weights were chosen, if they are default ones or their fall-back.

    Raises:
        ValueError: A network needs an extra input, which files do not have.
    """

    networks: Sequence[NetworkDescriptor]
    settings: Settings
    options: FileOptions
    named: Sequence[str] = ()
    choice: WeightsChoice | None = None

    @classmethod
    def of(
        cls,
        network: AnyNetwork,
        settings: Settings | None = None,
        *,
        then: Iterable[AnyNetwork] = (),
        choice: WeightsChoice | None = None,
        **keywords: Any,
    ) -> Self:
        """Return the job for keywords that are fields of ``FileOptions`` or of ``Settings``."""
        networks = [describe_network(each) for each in (network, *then)]
        for name in keywords:
            if name not in SETTINGS and name in networks[0].spec.extra_inputs:
                raise ValueError(f"{name}: expected frames in memory for an extra input, got files. Pass a tensor.")
        changes = {name: value for name, value in keywords.items() if name in SETTINGS}
        options = {name: value for name, value in keywords.items() if name not in SETTINGS}
        settings = dataclasses.replace(settings or Settings(), **changes)
        return cls(networks, settings, FileOptions(**options), tuple(options), choice)

    def __post_init__(self) -> None:
        for network in self.networks:
            name = name_of(network.network)
            if network.required_extras:
                missing = ", ".join(network.required_extras)
                raise ValueError(
                    f"{name}: expected a default for its extra input {missing}, which files do not have. Give it one "
                    f"in forward, or call vsr.restore(network, frames, {network.required_extras[0]}=...) with tensors."
                )
            if network.spec.extra_inputs:
                log.info("%s runs with the default of its extra input %s", name, ", ".join(network.spec.extra_inputs))

    @property
    def leading_spec(self) -> NetworkSpec:
        """That of the network that decides what the inputs are: one for pairs or clips, if there is one."""
        return leading_spec(network.spec for network in self.networks)

    def begin(self) -> None:
        """Note that an input has proved readable, and that work on it begins."""
        if self.choice:
            self.choice.record()

    @functools.cached_property
    def clip_hash(self) -> JobHash:
        """The hash of restored videos and frames."""
        settings = _changed(self.settings, _CLIP_SETTINGS)
        return self._hash(
            changed=settings | _changed(self.options, _CLIP_OPTIONS),
            named=settings | _values(self.options, self.named),
            perhaps_named=_values(self.settings, _CLIP_SETTINGS),
        )

    @functools.cached_property
    def photo_hash(self) -> JobHash:
        """The hash of restored photos."""
        changed = _changed(self.settings, _PHOTO_SETTINGS) | _changed(self.options, _PHOTO_OPTIONS)
        return self._hash(
            changed=changed,
            named=changed | {"quality": self.options.quality},
            perhaps_named=_values(self.settings, _PHOTO_SETTINGS) | _values(self.options, ("alpha", "outscale")),
        )

    def _hash(self, changed: dict[str, Any], named: dict[str, Any], perhaps_named: dict[str, Any]) -> JobHash:
        earlier = earlier_hashes([each.network for each in self.networks], named, perhaps_named)
        is_fallback = self.choice is not None and self.choice.is_fallback
        return JobHash(hash_job(self.networks, changed), earlier, is_fallback)


def leading_spec(specs: Iterable[NetworkSpec]) -> NetworkSpec:
    """Return the first spec of a stereo network, else of a video network, else the first one."""
    return max(specs, key=lambda spec: (spec.is_stereo, spec.temporal != "image"))


def _values(record: Settings | FileOptions, names: Iterable[str]) -> dict[str, Any]:
    return {name: getattr(record, name) for name in names}


def _changed(record: Settings | FileOptions, names: Iterable[str]) -> dict[str, Any]:
    """Return the fields that are not at their default."""
    defaults = type(record)()
    return {name: value for name, value in _values(record, names).items() if value != getattr(defaults, name)}
