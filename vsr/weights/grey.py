"""Fold the weights of an RGB network into those of the same network for grey images."""

import math
from collections.abc import Mapping

import torch
from torch import Tensor, nn

from vsr.archs.blocks import LUMA
from vsr.interfaces import spec_of

UNSHUFFLED = (4, 16)  # channels that a grey image has after a pixel unshuffle


def folded_to_grey(network: nn.Module, weights: Mapping[str, Tensor]) -> tuple[dict[str, Tensor], list[str]]:
    """Return weights for a grey network, and the names of those that were made from weights for RGB.

    Layers that read the image add up their filters for red, green and blue, and those that write it return its luma.
    If only such layers differ, the network computes the luma of what the RGB network makes of a grey image.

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
    if any(own[name].shape[:2] != (1, 1) for name in reads if name in writes):  # another width, not other colours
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
    """Keep only the fused form of those convolutions of SPAN that differ: the widths of their branches differ too."""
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
