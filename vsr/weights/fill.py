"""Copy tensors into a network, and explain any mismatch.

``fill`` copies them. ``compare`` lists the differences between a checkpoint and a network. ``folded_to_grey`` converts
the weights of an RGB network for the same network with grey images.
"""

import difflib
import logging
import math
import re
from collections.abc import Collection, Iterable, Mapping
from dataclasses import dataclass

import torch
from torch import Tensor, nn

from vsr.archs.blocks import LUMA
from vsr.config import findings
from vsr.interfaces import spec_of
from vsr.registry import Option
from vsr.utils.memory import on_meta
from vsr.utils.text import and_more
from vsr.weights.build import build_network

log = logging.getLogger(__name__)


_GUIDED = "pcd_align.flow_guided"  # the buffer that marks a flow-guided EDVR
_ENLARGING = re.compile(r"upsampl|upconv|conv_up|subpixels|^up\.")  # layers that depend on the scale
_LARGE_SHARE = 0.25  # fraction of all tensor elements of a network


UNSHUFFLED = (4, 16)  # channels that a grey image has after a pixel unshuffle


def fill(
    network: nn.Module,
    weights: Mapping[str, Tensor],
    *,
    source: str,
    strict: bool = True,
    fold_rgb: bool = False,
    is_stage: bool = False,
    must_fit: bool = False,
    option: str = "network_g",
    only_check: bool = False,
) -> dict[str, Tensor]:
    """Copy ``weights`` into ``network``; return those that were loaded, by the network's names.

    Args:
        weights: The tensors, as returned by ``read_weights``; names of another framework are translated if that
            increases the number of matches.
        source: Name of the file, for messages.
        strict: Raise an error for any difference in names or shapes. Otherwise matching tensors are loaded, and
            the others are logged.
        fold_rgb: Let a grey network start from the weights of its RGB form, see ``folded_to_grey``.
        is_stage: The weights come from an earlier training stage, so new parts and another scale cause no warning.
        must_fit: Even without ``strict``, refuse any other mismatch that leaves parameters randomly initialised.
        option: 'network_g' or 'network_d', for messages.
        only_check: Copy nothing.

    Raises:
        ValueError: There is a difference and ``strict`` is set, or nothing matches.
    """
    own = network.state_dict()
    if weights.keys() != own.keys():
        weights = in_own_names(weights, source, own.keys())
    if fold_rgb:
        weights, folded = folded_to_grey(network, weights)
        if folded:
            log.info("%s: weights for RGB were folded into those of a grey network: %s", source, and_more(folded))
    mismatch = compare(network, weights)
    fitting = {name: weights[name] for name in mismatch.fitting}
    if mismatch.exists:
        left = random_share(network, fitting)
        if strict or not fitting:
            advice = f", or path.strict_load_{option[-1]}: false to load what matches{left}" if fitting else ""
            raise ValueError(
                f"{source}: {mismatch.report()} Set {option} (options) to the network of the checkpoint{advice}."
            )
        loaded = f"{source}: {len(fitting)} of {len(own)} tensors loaded"
        if is_stage and mismatch.is_next_stage():
            log.info("%s. %s", loaded, mismatch.describe_stage())
        elif (must_fit and left) or mismatch.is_other_network():
            findings.found("unfitting_weights", f"{loaded}{left}. {mismatch.report()} Give {option} their network")
        else:  # the options allow partial loading
            log.info("%s%s. %s", loaded, left, mismatch.report())
    # Buffers may contain infinite values by design, such as attention masks.
    wrong = [name for name, value in fitting.items() if not _finite(value)]
    broken = [name for name in wrong if own[name].is_meta or _finite(own[name])]
    if broken:
        report = f"expected finite weights, got NaN or infinite values in {len(broken)} tensors: {and_more(broken)}."
        if strict:
            raise ValueError(f"{source}: {report} Use a checkpoint of an earlier step, or download the file again.")
        left = random_share(network, own.keys() - broken)
        findings.found("unfitting_weights", f"{source}: {report} They are not loaded{left}. Use an earlier checkpoint")
    fitting = {name: value for name, value in fitting.items() if name not in broken}
    if not only_check:
        network.load_state_dict(fitting, strict=False)
    return fitting


def fitting_option(option: Option, weights: Mapping[str, Tensor], source: str) -> dict[str, Tensor]:
    """Return ``weights`` by the names of the network of ``option``; raise ValueError unless all match."""
    with on_meta():
        network = build_network(option)
    return fill(network, weights, source=source, only_check=True)


def fits_as_stage(network: nn.Module, weights: Mapping[str, Tensor]) -> bool:
    """Return whether ``weights`` fit ``network``, except for its scale or whole parts, as between training stages."""
    weights = in_own_names(weights, "the checkpoint", network.state_dict().keys())
    mismatch = compare(network, folded_to_grey(network, weights)[0])
    return not mismatch.exists or mismatch.is_next_stage()


def _finite(value: Tensor) -> bool:
    """Return whether all values are finite, using the extremes: ten times faster than checking each value."""
    if not value.is_floating_point() or not value.numel():
        return True
    value = value.float() if value.itemsize == 1 else value  # 8-bit types do not support aminmax
    return all(math.isfinite(extreme) for extreme in torch.aminmax(value.detach()))


def in_own_names(weights: Mapping[str, Tensor], source: str, wanted: Collection[str] = ()) -> Mapping[str, Tensor]:
    """Translate the keys of ``weights`` to vsr's names, unless fewer of them would then match ``wanted``."""
    from vsr.weights.key_maps import translate  # only here: the weights that vsr has saved need no translation

    translated, what = translate(weights)
    if not what or len(translated.keys() & wanted) < len(weights.keys() & wanted):
        return weights
    log.info("%s: translated %s", source, what)
    return translated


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
        """Return whether only the scale differs, or whole parts were added or removed, as between training stages.

        A different width, number of blocks or architecture gives False.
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
    """Return a suffix such as ': 12% of the parameters stay RANDOM'; '' if all parameters were loaded."""
    parameters = dict(network.named_parameters())
    share = 100 * _share([name for name in parameters if name not in loaded], parameters)
    if not share:
        return ""
    return f": {share:.3g}% of the parameters stay RANDOM"


def _share(names: Iterable[str], tensors: Mapping[str, Tensor]) -> float:
    """Return the fraction of all tensor elements that belong to the named tensors."""
    total = sum(value.numel() for value in tensors.values())
    return sum(tensors[name].numel() for name in names) / max(total, 1)


def _without_enlarging(names: Iterable[str]) -> list[str]:
    return [name for name in names if not _ENLARGING.search(name)]


def _without_numbers(name: str) -> str:
    """Remove the indices from a name, so that 'body.0.conv' and 'body.1.conv' become equal."""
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


def folded_to_grey(network: nn.Module, weights: Mapping[str, Tensor]) -> tuple[dict[str, Tensor], list[str]]:
    """Return weights for a grey network, and the names of those that were made from weights for RGB.

    Input layers sum their filters for red, green and blue. Output layers are combined so that they produce the luma.
    If only such layers differ, the result equals the luma of the RGB network's output for the same grey image.

    Nothing is folded unless the network takes one channel, and the weights are those of its RGB form.
    """
    spec = spec_of(network)
    own = network.state_dict()
    given = _without_branches(weights, own)
    unlike = [name for name in given if name in own and given[name].shape != own[name].shape]
    reads = [name for name in unlike if given[name].shape[1:2] != own[name].shape[1:2]]
    writes = [name for name in unlike if given[name].shape[:1] != own[name].shape[:1]]
    takes_grey = any(weight.dim() >= 4 and weight.shape[1] == 1 for weight in own.values())
    if spec.channels is not None:
        takes_grey = spec.channels == (2 if spec.is_stereo else 1)
    if not (takes_grey and reads and (writes or spec.kind == "discriminator")):
        return dict(weights), []
    # the width differs, not the number of colours
    if any(own[name].shape[:2] != (1, 1) for name in reads if name in writes):
        return dict(weights), []
    folded = {}
    for name in unlike:
        weight = given[name]
        if name in reads:
            weight = _summed_inputs(weight, own[name].shape[1], spec.num_frame)
        if name in writes:
            weight = _luma_of_outputs(weight, len(own[name]))
        if weight.shape == own[name].shape:
            folded[name] = weight
    from vsr.archs.span import with_branches  # only here: an error in that file must not stop other networks

    return with_branches(given | folded), list(folded)


def _without_branches(weights: Mapping[str, Tensor], own: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """For SPAN's convolutions whose shape differs, keep only the fused weights. Their branches differ in width, too."""
    fused = "eval_conv.weight"
    unlike = [
        name for name in own if name.endswith(fused) and name in weights and weights[name].shape != own[name].shape
    ]
    branches = tuple(name.removesuffix(fused) + branch for name in unlike for branch in ("conv.", "sk."))
    return {name: weight for name, weight in weights.items() if not name.startswith(branches)}


def _summed_inputs(weight: Tensor, wanted: int, num_frame: int | None) -> Tensor:
    """Reduce axis 1 of a convolution's weight to ``wanted`` channels; return it as it is if its layout is unknown."""
    if weight.dim() < 4:
        return weight
    channels = weight.shape[1]
    if channels == wanted + 2:  # the image, then features or a noise map
        return torch.cat((weight[:, :3].sum(1, keepdim=True), weight[:, 3:]), 1)
    if channels == wanted + 4:  # two images, then features
        return torch.cat((weight[:, :6].unflatten(1, (2, 3)).sum(2), weight[:, 6:]), 1)
    if channels == 3 * wanted and wanted == num_frame:  # frame after frame
        return weight.unflatten(1, (wanted, 3)).sum(2)
    if channels == 3 * wanted and wanted in UNSHUFFLED:  # colour after colour
        return weight.unflatten(1, (3, wanted)).sum(1)
    return weight


def _luma_of_outputs(weight: Tensor, wanted: int) -> Tensor:
    """Reduce axis 0 of a weight or bias to one channel, or to its s x s parts before a pixel shuffle."""
    if weight.dim() == 0 or len(weight) != 3 * wanted or math.isqrt(wanted) ** 2 != wanted:
        return weight
    red, green, blue = weight.chunk(3)
    return LUMA[0] * red + LUMA[1] * green + LUMA[2] * blue
