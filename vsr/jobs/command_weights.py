"""Handling of weights that only the command needs: the default weights of a resumed job, and --pooling.

--pooling lets a network average over the whole picture ('plain'), or over a window around each pixel ('local').
"""

import logging
from collections.abc import Mapping, Sequence
from pathlib import Path

from torch import nn

from vsr.archs.local import LocalAvgPool2d, localize
from vsr.config import Options
from vsr.config.dump import to_data
from vsr.interfaces import NetworkSpec, spec_of
from vsr.jobs.inputs import Inputs, is_one_file
from vsr.jobs.names import is_pattern
from vsr.jobs.output_folder import ResultFolder, short_hash
from vsr.jobs.videos.segments import folder_beside
from vsr.runs.folder import read_options

log = logging.getLogger(__name__)

USUAL_CROP = (256, 256)  # the training crop of the published NAFNets


def as_begun(default: str, inputs: Inputs) -> str:
    """Return the default weights with which vsr 0.4.0 or earlier began this job, or else ``default``."""
    if inputs.has_pipe:
        return default
    target = inputs.target(inputs.find(NetworkSpec()))
    results = ResultFolder(target.parent if is_one_file(target) else target)
    # Use only the names, so that the hash stays the same if the files are moved.
    command = short_hash(([Path(name).name for name in inputs.names], target.name))
    recorded = results.default_weights(command)
    if recorded is None or recorded == default:
        return default
    if target.exists() or folder_beside(target).exists() or is_pattern(target):
        log.info("this job has begun with %s; --weights %s --overwrite starts it again", recorded, default)
        return recorded
    results.forget_default_weights(command)
    return default


def set_pooling(networks: Mapping[str, nn.Module], pooling: str, crops: Mapping[str, Sequence[int]]) -> None:
    """Switch the average pooling of the networks between global and local, in place.

    Args:
        networks: The networks by the names of their weights.
        pooling: 'local' or 'plain'.
        crops: The size of each network's inputs in its training, see ``training_crop``.

    Raises:
        ValueError: None of the networks has such a pooling.
    """
    if not any(_is_plain(layer) or _is_local(layer) for each in networks.values() for layer in each.modules()):
        found = " and ".join(type(network).__name__ for network in networks.values())
        raise ValueError(f"--pooling: expected a network with average pooling, such as NAFNet, got {found}. Remove it.")
    for name, network in networks.items():
        if pooling == "plain":
            for path in [path for path, layer in network.named_modules() if _is_local(layer)]:
                network.set_submodule(path, nn.AdaptiveAvgPool2d(1))
        elif any(map(_is_plain, network.modules())):
            spec = spec_of(network)
            height, width = map(spec.valid_side, crops[name])
            frames = () if spec.temporal == "image" else (spec.num_frame or 2,)
            localize(network, (1, *frames, spec.input_channels, height, width))
            log.info("%s: pools locally, over 1.5 times a training crop of %dx%d", name, width, height)


def training_crop(weights: Path, options: Options | None) -> Sequence[int]:
    """Return the LQ training crop (height, width) from ``options``, else from the weights' run, else ``USUAL_CROP``."""
    stated = to_data(options) if options and options.train else read_options(weights.parent.parent)
    section = (stated.get("datasets") or {}).get("train") or {}
    size = section.get("gt_size") or [section.get("gt_size_h"), section.get("gt_size_w")]
    sides = size if isinstance(size, list) else [size, size]
    if not all(isinstance(side, int) for side in sides):  # such as 'whole'
        return USUAL_CROP
    return [side // stated.get("scale", 1) for side in sides]


def _is_plain(layer: nn.Module) -> bool:
    return isinstance(layer, nn.AdaptiveAvgPool2d) and layer.output_size in (1, (1, 1))


def _is_local(layer: nn.Module) -> bool:
    return isinstance(layer, LocalAvgPool2d)
