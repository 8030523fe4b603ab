"""Read FMA-Net's official checkpoints: one file for each of its two networks, trained on BGR frames."""

import re
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Any

from torch import Tensor

# Entry with a network's tensors -> prefix of the network in vsr's FMANet.
NET_D, NET_R = "model_D_state_dict", "model_R_state_dict"
_PREFIXES = {NET_D: "degradation_learning_network.", NET_R: "restoration_network."}
_FILES = ("model_D_best.pt", "model_R_best.pt")
# Layers with colour channels: the tensor, the axis, and the positions of the three colours of a frame. -6 and -3:
# f_conv3 gets flows, followed by a warped frame and the centre frame.
_COLOURS: tuple[tuple[str, int, tuple[int, ...]], ...] = (
    ("degradation_learning_network.feature_extractor.0.weight", 1, (0,)),
    ("degradation_learning_network.a_conv.2.weight", 0, (0,)),
    ("degradation_learning_network.a_conv.2.bias", 0, (0,)),
    ("restoration_network.feature_extractor.0.weight", 1, (0,)),
    ("restoration_network.f_conv3.0.weight", 1, (-6, -3)),
    ("restoration_network.a_conv.2.weight", 0, (0,)),
    ("restoration_network.a_conv.2.bias", 0, (0,)),
    ("restoration_network.res_conv2.weight", 0, (0,)),
    ("restoration_network.res_conv2.bias", 0, (0,)),
)


def parts_beside(path: Path) -> list[Path]:
    """Return the files that ``read_parts`` may read in addition to ``path``."""
    return [path / name for name in _FILES] if path.is_dir() else [_net_d(path)]


def _net_d(path: Path) -> Path:
    return path.with_name(re.sub(r"_R(?=[_.])", "_D", path.name, count=1))


def read_parts(path: Path, read: Callable[[Path], dict[Any, Any]]) -> list[dict[Any, Any]]:
    """Return the contents of all files that belong to ``path``: one, or two for FMA-Net.

    Args:
        path: A file, or a folder with model_D_best.pt and, for stage 2, model_R_best.pt. A file of Net^R needs
            the file of Net^D beside it, such as model_R_best.pt and model_D_best.pt.

    Raises:
        FileNotFoundError: The folder has no such files, or only a file of Net^R.
    """
    if path.is_dir():
        files = [path / name for name in _FILES if (path / name).is_file()]
        if not files or files[0].name != _FILES[0]:
            raise FileNotFoundError(
                f"{path}: expected a checkpoint, or a folder with FMA-Net's {_FILES[0]} and, for stage 2, {_FILES[1]}; "
                "found neither. Name a file."
            )
        return [read(file) for file in files]
    content = read(path)
    if NET_R not in content or NET_D in content:
        return [content]
    beside = _net_d(path)
    if beside == path or not beside.is_file():
        raise FileNotFoundError(
            f"{path}: expected Net^D's checkpoint beside that of FMA-Net's Net^R, found no {beside.name}. "
            "Put both into one folder."
        )
    return [read(beside), content]


def is_official(content: Mapping[Any, Any]) -> bool:
    return any(isinstance(content.get(entry), dict) for entry in _PREFIXES)


def join(parts: list[dict[Any, Any]], name: Callable[[str], str]) -> dict[str, Tensor]:
    """Return the tensors of FMANet from the result of ``read_parts``; ``name`` removes the prefixes of wrappers."""
    return {
        prefix + name(str(key)): value
        for entry, prefix in _PREFIXES.items()
        for content in parts
        if isinstance(content.get(entry), dict)
        for key, value in content[entry].items()
    }


def red_first(weights: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Convert FMANet's tensors, trained on BGR, to those of a network for RGB."""
    turned = dict(weights)
    for name, axis, places in _COLOURS:
        if name in turned:
            order = list(range(turned[name].shape[axis]))
            for place in places:
                first = place % len(order)
                order[first : first + 3] = order[first : first + 3][::-1]
            turned[name] = turned[name].index_select(axis, turned[name].new_tensor(order).long())
    return turned
