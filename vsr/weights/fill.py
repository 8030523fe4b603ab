"""Copy tensors into a network, and explain any mismatch."""

import logging
import math
from collections.abc import Collection, Mapping

import torch
from torch import Tensor, nn

from vsr.config import findings
from vsr.registry import Option
from vsr.utils.memory import on_meta
from vsr.utils.text import and_more
from vsr.weights.build import build_network
from vsr.weights.grey import folded_to_grey
from vsr.weights.mismatch import compare, random_share

log = logging.getLogger(__name__)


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
        is_stage: The weights are from an earlier stage, so further parts and another scale cause no warning.
        must_fit: Refuse any other difference that leaves parameters random, although ``strict`` is not set.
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
        else:  # the options ask for what matches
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
    """Return whether ``weights`` fit ``network``, but for its scale and for whole parts, as between stages."""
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
    """Return ``weights`` by vsr's names, unless that reduces the number of ``wanted`` names."""
    from vsr.weights.key_maps import translate  # only here: the weights that vsr has saved need no translation

    translated, what = translate(weights)
    if not what or len(translated.keys() & wanted) < len(weights.keys() & wanted):
        return weights
    log.info("%s: translated %s", source, what)
    return translated
