"""Recognise the results of an earlier job: a hash of the networks and options, and a record of the networks' code.

Results and segments on users' disks are named by the hash, so its value must not change between versions of vsr. The
code is recorded separately, so that --keep can resume a job after a network's code was edited.
"""

import functools
import json
import logging
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from typing import Any

import torch
from torch import Tensor, nn

from vsr import __version__
from vsr.inference import AnyNetwork
from vsr.inference.complexity import input_shapes
from vsr.inference.identity import NetworkIdentity, hash_parts, network_source
from vsr.inference.inputs import frames_first
from vsr.interfaces import example_extras, spec_of
from vsr.models.as_network import ModelAsNetwork
from vsr.ops.twins import with_weights
from vsr.runs.conflicts import described
from vsr.runs.differences import differences
from vsr.runs.origin import digest_of
from vsr.runs.output import Output, Reading
from vsr.runs.record import Record
from vsr.runs.weights.noise_output import attempt, reading_of
from vsr.utils.provenance import short_digest

log = logging.getLogger(__name__)

SIDE = 16  # side of the random test input in pixels, unless the network needs more
FRAMES = 3  # frames of the test input for a clip network

EXCERPT = "-excerpt"  # the suffix of the hash if only a part of the source is restored (--start, --duration)


class JobRecord:
    """Records the code and test outputs of a job's networks, to detect edits. The constructor runs the networks.

    Args:
        keep: Accept the results of an earlier job with the same hash, even if the networks differ.
    """

    def __init__(self, networks: Sequence[AnyNetwork], *, keep: bool) -> None:
        source: dict[str, str] = {}
        readings = {}
        for number, network in enumerate(networks):
            own = network_source(network)
            source |= {f"{label} of network {number + 1}" if number else label: own[label] for label in own}
            if reading := attempt(functools.partial(_reading, network)):
                readings[str(number)] = reading
        output = Output(readings=readings, device=_device_of(networks[0]).type)
        self._record = Record(options={}, source=source, version=__version__, output=output)
        self._edits: dict[str, str] = {}
        self.keep = keep
        self.has_model_class = any(isinstance(network, ModelAsNetwork) for network in networks)
        self.stored = self._record.to_json()
        self.digest = digest_of(self.stored)

    def edits(self, stored: Any) -> str:
        """Describe how the networks differ from the record ``stored`` of an earlier job; '' if they do not."""
        key = json.dumps(stored)
        if key not in self._edits:
            before = Record.from_json(stored)
            self._edits[key] = described(differences(before, self._record)) if before else ""
            if self._edits[key]:
                log.info("since an earlier job, %s", self._edits[key])
        return self._edits[key]


def _reading(network: AnyNetwork) -> Reading:
    """Return a network's float32 output for a random input. The network is not modified."""
    with torch.inference_mode(False):
        plain = frames_first(_plain_copy(network) if isinstance(network, nn.Module) else network)
        spec = spec_of(plain)
        side = spec.valid_side(SIDE)
        shape, *_ = input_shapes(plain, spec.fixed_size or (side, side), FRAMES)
        device = _device_of(plain)
        extras = example_extras(plain, torch.full(shape, 0.5, device=device))
        return reading_of(functools.partial(plain, **extras), {"0": shape}, device)


def _device_of(network: AnyNetwork) -> torch.device:
    parameters = network.parameters() if isinstance(network, nn.Module) else iter(())
    return next(parameters, torch.empty(0)).device


def _plain_copy(network: nn.Module) -> nn.Module:
    """Return a copy in eval mode without the user's hooks, which might count calls or run the original network."""
    network = getattr(network, "_orig_mod", network)  # unwrap torch.compile
    copy = with_weights(network, _in_float32).eval()
    for layer in copy.modules():
        vars(layer).pop("forward", None)
        for hooks in (layer._forward_pre_hooks, layer._forward_hooks):
            for key, hook in list(hooks.items()):
                if not type(hook).__module__.startswith("torch."):  # keep PyTorch's hooks, such as weight_norm's
                    del hooks[key]
    return copy


def _in_float32(weight: Tensor) -> Tensor:
    """Return a tensor in float32. Float32 parameters are shared; buffers are copied, as ``forward`` may change them."""
    dtype = torch.float32 if weight.is_floating_point() else weight.dtype
    return weight.detach().to(dtype, copy=not isinstance(weight, nn.Parameter))


@dataclass(frozen=True)
class JobHash:
    """Identifies everything besides the sources that affects a result.

    Args:
        value: The hash that is recorded with each new result.
        record: The record of the job's networks. It detects an edit of their code, which does not change ``value``.
    """

    value: str
    record: JobRecord | None = None

    @property
    def is_excerpt(self) -> bool:
        return EXCERPT in self.value

    def extended(self, word: object) -> "JobHash":
        """Return the hash of the same job with one more option."""
        return replace(self, value=f"{self.value} {word}")


def hash_job(networks: Sequence[NetworkIdentity], changed: Mapping[str, Any]) -> str:
    """Return the hash of a job.

    Args:
        networks: The identities of its networks, whose code does not count here.
        changed: The options that differ from their defaults. Adding an option to vsr thus changes no existing hash.
    """
    first, *further = (replace(each, code=hash_parts([])).digest for each in networks)
    options = {name: _normalized(value) for name, value in changed.items()}
    rest = json.dumps([further, options], sort_keys=True, default=str)
    ending = EXCERPT if changed.get("start") or changed.get("duration") else ""
    return short_digest(first.encode()) + short_digest(rest.encode()) + ending


def _normalized(value: Any) -> Any:
    """Convert an int to a float, so that 2 from Python and 2.0 from the command line give the same hash."""
    return float(value) if isinstance(value, int) else value
