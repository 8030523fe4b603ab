"""Detect an edit of vsr's own networks that changes the results of a job.

Their code is no part of a job's hash. So a job also records a probe: what its networks give for two small inputs.
"""

import functools
import logging
from collections import defaultdict
from collections.abc import Mapping, Sequence
from typing import Any, Self, TypedDict

from torch import nn

from vsr.inference import AnyNetwork
from vsr.inference.contents import Contents, built_in_class, hash_parts, is_built_in, without_numbers
from vsr.runs.probe import FORWARD, Reading
from vsr.utils.provenance import short_digest
from vsr.utils.tensor_bytes import tensor_bytes
from vsr.weights.small_output import small_output

log = logging.getLogger(__name__)


class StoredProbe(TypedDict):
    code: str  # a hash of all bytecode, attributes and buffers; while it stays the same, nothing else is compared
    attributes: dict[str, str]  # hashes of those of vsr's layers, as a small input does not show all of them
    outputs: list[list[float]] | None  # None: a network has failed on the small input


class JobProbe:
    """Compares the networks of a job with those of a recorded job that has the same hash."""

    def __init__(self, contents: "_AllContents") -> None:
        self.code = hash_parts([*contents.architecture, *contents.code])
        self._attributes = {name: short_digest(str(values).encode()) for name, values in contents.attributes.items()}
        self._networks = contents.roots
        self._verdicts = {self.code: True}  # by the 'code' of stored probes

    @classmethod
    def of(cls, networks: Sequence[AnyNetwork]) -> Self | None:
        """Return the probe of a job's networks; None if they contain no code of vsr's networks."""
        contents = _AllContents()
        for network in networks:
            contents.visit(network)
        return cls(contents) if contents.has_built_in_code else None

    def stored(self) -> StoredProbe:
        """Return the probe as plain data. The first call runs the networks."""
        return StoredProbe(code=self.code, attributes=self._attributes, outputs=self._outputs)

    def agrees_with(self, stored: StoredProbe | None) -> bool:
        """Return whether the networks compute what they did for a stored probe; False if nothing shows that."""
        if stored is None:
            return False
        try:
            code = stored["code"]
            if code not in self._verdicts:
                self._verdicts[code] = self._compare(stored)
        except (AttributeError, KeyError, TypeError):  # the record is damaged
            return False
        return self._verdicts[code]

    def _compare(self, stored: StoredProbe) -> bool:
        # An attribute that was added or removed is no difference.
        for name in sorted(self._attributes.keys() & stored["attributes"].keys()):
            if self._attributes[name] != stored["attributes"][name]:
                log.info("not using the earlier results, because %s of the network has changed", name)
                return False
        if not self._outputs or not stored["outputs"]:
            log.info("not using the earlier results, because the network was edited and vsr cannot check the effect")
            return False
        if len(self._outputs) != len(stored["outputs"]) or not all(map(_agree, self._outputs, stored["outputs"])):
            log.info("not using the earlier results, because the network was edited and gives another output")
            return False
        log.info("the network was edited, but gives the same output for small inputs, so the earlier results count")
        return True

    @functools.cached_property
    def _outputs(self) -> list[list[float]] | None:
        try:
            return [list(small_output(network).values) for network in self._networks]
        except Exception as error:  # a user's code may raise anything
            log.debug("could not probe the network: %r", error)
            return None


class _AllContents(Contents):
    """Also collects the attributes of vsr's layers, by their places: the names of their classes may change."""

    def __init__(self) -> None:
        super().__init__()
        self.attributes: dict[str, list[str]] = defaultdict(list)
        self.has_built_in_code = False

    def counts(self, module: str) -> bool:
        self.has_built_in_code |= is_built_in(module)
        return super().counts(module)

    def visit_layers(self, layers: Mapping[str, nn.Module]) -> None:
        super().visit_layers(layers)
        for path, layer in layers.items():
            if unsaved := _unsaved_buffers(layer):
                self.architecture.append(hash_parts(content for _, _, content in tensor_bytes(unsaved)))
            if built_in_class(type(layer)) is None:
                continue
            for name, value in self.attributes_of(layer).items():
                if _is_setting(value):
                    place = f"{without_numbers(path)}.{name}".lstrip(".")
                    self.attributes[place].append(self.describe(value))


def _unsaved_buffers(layer: nn.Module) -> dict[str, Any]:
    """Return the buffers that ``state_dict`` lacks, and so the job's hash, such as EDSR's mean colour."""
    return {name: layer._buffers.get(name) for name in sorted(layer._non_persistent_buffers_set)}


def _is_setting(value: Any) -> bool:
    if isinstance(value, list | tuple):
        return all(map(_is_setting, value))
    return value is None or isinstance(value, int | float | str)


def _agree(one: Sequence[float], other: Sequence[float]) -> bool:
    return Reading(one, FORWARD).agrees_with(Reading(other, FORWARD))
