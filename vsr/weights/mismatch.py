"""Compare the tensors of a checkpoint with those of a network, and explain the differences."""

import difflib
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

import torch
from torch import Tensor, nn

from vsr.utils.text import and_more

_GUIDED = "pcd_align.flow_guided"  # the buffer that marks a flow-guided EDVR
_ENLARGING = re.compile(r"upsampl|upconv|conv_up|subpixels|^up\.")  # layers that depend on the scale
_LARGE_SHARE = 0.25  # of the values of a network


@dataclass(frozen=True, kw_only=True)
class Mismatch:
    """The differences between a network and a checkpoint.

    Args:
        network: The name of its class.
        own, weights: The tensors of the network, and those of the checkpoint.
        fitting: Names that both have, with the same shape.
        unlike: Names that both have, with other shapes.
        missing: Names that only the network has.
        unexpected: Names that only the checkpoint has.
    """

    network: str
    own: Mapping[str, Tensor]
    weights: Mapping[str, Tensor]
    fitting: list[str]
    unlike: list[str]
    missing: list[str]
    unexpected: list[str]

    @property
    def exists(self) -> bool:
        return bool(self.unlike or self.missing or self.unexpected)

    def is_next_stage(self) -> bool:
        """Return whether the network differs as the stages of recipes do: by its scale, or by whole parts.

        Another width, another number of blocks and another network do not count.
        """
        missing = _without_enlarging(self.missing)
        unexpected = _without_enlarging(self.unexpected)
        if _without_enlarging(self.unlike) or self._differs_in_guidance():
            return False
        loaded_kinds = set(map(_without_numbers, self.fitting))
        if any(_without_numbers(name) in loaded_kinds for name in (*missing, *unexpected)):
            return False
        own = {name: self.own[name] for name in _without_enlarging(self.own)}
        weights = {name: self.weights[name] for name in _without_enlarging(self.weights)}
        return min(_share(missing, own), _share(unexpected, weights)) < _LARGE_SHARE

    def is_other_network(self) -> bool:
        """Return whether most tensors have another shape, as with another width; another scale changes only few."""
        return len(self.unlike) > len(self.fitting)

    def describe_stage(self) -> str:
        """Return the parts that a stage adds and drops."""
        lines = []
        if new := _parts([*self.missing, *self.unlike]):
            lines.append(f"New in this stage: {and_more(new)}.")
        if dropped := [part for part in _parts(self.unexpected) if part not in new]:
            lines.append(f"No longer used: {and_more(dropped)}.")
        return " ".join(lines)

    def report(self) -> str:
        """Return all differences, for an error or a warning."""
        lines = [f"expected the {len(self.own)} tensors of {self.network}, got {len(self.weights)}."]
        if len(self.missing) > len(self.own) // 2 and (held := _held(self.weights)) not in (None, self.network):
            lines.append(f"The file has {held}.")
        if self._differs_in_guidance():
            trained = str(_GUIDED in self.weights).lower()
            lines.append(
                f"The checkpoint was trained with flow_guided: {trained}, and aligns WRONGLY with the other value."
            )
        if self.missing:
            lines.append(f"{len(self.missing)} missing: {and_more(self.missing)}.")
        if self.unexpected:
            lines.append(f"{len(self.unexpected)} unexpected: {and_more(self.unexpected)}.")
            if close := difflib.get_close_matches(self.unexpected[0], self.missing, n=1, cutoff=0.6):
                lines.append(f"Is '{self.unexpected[0]}' the network's '{close[0]}'?")
        if self.unlike:
            shapes = [
                f"{name} {tuple(self.weights[name].shape)} instead of {tuple(self.own[name].shape)}"
                for name in self.unlike
            ]
            lines.append(f"{len(self.unlike)} of another shape: {and_more(shapes)}.")
        return " ".join(lines)

    def _differs_in_guidance(self) -> bool:
        both_align = any(name.startswith("pcd_align.") for name in (*self.fitting, *self.unlike))
        return both_align and (_GUIDED in self.own) != (_GUIDED in self.weights)


def compare(network: nn.Module, weights: Mapping[str, Tensor]) -> Mismatch:
    """Compare a network with tensors that have vsr's names."""
    own = network.state_dict()
    shared = [name for name in own if name in weights]
    # Ignore scalars that belong to the trainer, such as the number of averaged steps.
    # TorchScript also stores non-persistent buffers.
    passing = {name: buffer for name, buffer in network.named_buffers() if name not in own}
    unexpected = [
        name
        for name, value in weights.items()
        if name not in own and ("." in name or value.dim()) and not _is_same(value, passing.get(name))
    ]
    return Mismatch(
        network=type(network).__name__,
        own=own,
        weights=weights,
        fitting=[name for name in shared if own[name].shape == weights[name].shape],
        unlike=[name for name in shared if own[name].shape != weights[name].shape],
        missing=[name for name in own if name not in weights],
        unexpected=unexpected,
    )


def random_share(network: nn.Module, loaded: Collection[str]) -> str:
    """Return the end of a sentence about the parameters that keep their initial values; '' if there are none."""
    parameters = dict(network.named_parameters())
    share = 100 * _share([name for name in parameters if name not in loaded], parameters)
    if not share:
        return ""
    return f": {share:.3g}% of the parameters stay RANDOM"


def _share(names: Iterable[str], tensors: Mapping[str, Tensor]) -> float:
    """Return the share of all values that the tensors of these names have."""
    total = sum(value.numel() for value in tensors.values())
    return sum(tensors[name].numel() for name in names) / max(total, 1)


def _without_enlarging(names: Iterable[str]) -> list[str]:
    return [name for name in names if not _ENLARGING.search(name)]


def _without_numbers(name: str) -> str:
    """Return a name that is equal for all blocks of a sequence."""
    return re.sub(r"(?<![^.])\d+(?![^.])", "", name)


def _parts(names: Iterable[str]) -> list[str]:
    """Return the outermost modules of these tensors."""
    return list(dict.fromkeys(name.partition(".")[0] for name in names))


def _is_same(value: Tensor, buffer: Tensor | None) -> bool:
    if buffer is None or value.shape != buffer.shape:
        return False
    return buffer.is_meta or torch.allclose(value.to(buffer), buffer)


def _held(weights: Mapping[str, Tensor]) -> str | None:
    """Return the network type of a checkpoint, or None if it cannot be detected."""
    from vsr.weights.detect import deduce_option  # only here: weights that fit need no detection

    try:
        return str(deduce_option({name: tuple(value.shape) for name, value in weights.items()})[0]["type"])
    except ValueError:
        return None
