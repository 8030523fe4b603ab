"""Read the tensors of a network from a checkpoint of any framework."""

import logging
from pathlib import Path
from typing import Any

from torch import Tensor

from vsr.weights import fmanet_weights
from vsr.weights.channel_order import expects_bgr
from vsr.weights.files import read_file
from vsr.weights.key_maps import red_first, unwrap
from vsr.weights.layouts import as_mapping, describe_state, find_discriminator, find_network, get_entry

log = logging.getLogger(__name__)


def read_network(
    path: Path,
    param_key: str | None = None,
    *,
    averaged: bool = True,
    bgr: bool | None = None,
    foreign_bgr: bool | None = None,
) -> dict[str, Tensor]:
    """Return the tensors of a checkpoint by their names in the file.

    The file is read without running code in it (``weights_only``). The prefixes of
    DataParallel and torch.compile are removed; ``fill`` translates the names of other frameworks.

    Args:
        path: A checkpoint, or the folder with FMA-Net's two files.
        param_key: The entry to read, such as 'params_ema'; None: the first existing one of params_ema, params,
            state_dict, else the whole file.
        averaged: Prefer params_ema to params if there is no ``param_key``.
        bgr: See ``vsr.load_network``.
        foreign_bgr: Replaces a ``bgr`` of None, unless vsr has written the file.
    """
    content, *others = fmanet_weights.read_parts(path, _read)
    official = param_key is None and fmanet_weights.is_official(content)
    if official:
        content = fmanet_weights.join([content, *others], unwrap)
    if param_key == "params_ema" and "params_ema" not in content and "params" in content:  # as in BasicSR
        log.info("%s: has no entry params_ema; using params", path)
        param_key = "params"
    chosen = content if param_key is None else get_entry(content, param_key)
    if chosen is None:
        found = ", ".join(sorted(map(str, content))[:5])
        raise ValueError(
            f"{path}: expected the entry '{param_key}' (path.param_key_g), found {found}. "
            "Remove param_key_g to use the default."
        )
    network = find_network(chosen, averaged=averaged)
    if network is None:
        if state := describe_state(content):
            raise ValueError(f"{path}: expected weights, got {state[0]}. Use {state[1]} instead.")
        raise ValueError(
            f"{path}: expected a dict of tensors, or one under params_ema, params or state_dict, "
            f"got {', '.join(map(str, list(content)[:5])) or 'an empty dict'}. Is this a checkpoint of a network? "
            "Then name its entry: path.param_key_g, or param_key."
        )
    entry = ".".join(filter(None, (param_key, network[0])))
    log.info("weights: %s%s", path, f", entry '{entry}'" if entry else "")
    weights = {unwrap(name): value for name, value in network[1].items()}
    if bgr is None and official:
        bgr = foreign_bgr is not False
    elif bgr is None:
        bgr = expects_bgr(path, content, weights, foreign_bgr)
    if bgr:
        weights = red_first(weights)
        log.info("%s: converted from BGR, on which it was trained, to RGB", path)
    return weights


def read_discriminator(path: Path, param_key: str | None = None) -> dict[str, Tensor]:
    """Return the tensors of a discriminator: from a file of its own, or from one that also has the generator."""
    content = _read(path) if path.is_file() else {}
    found = find_discriminator(content if param_key is None else get_entry(content, param_key))
    if found is None:
        return read_network(path, param_key)
    log.info("weights: %s, entry '%s'", path, found[0])
    return {unwrap(name): value for name, value in found[1].items()}


def _read(path: Path) -> dict[Any, Any]:
    content = read_file(path)
    parts = as_mapping(content)
    if parts is None:
        raise ValueError(
            f"{path}: expected a dict of tensors, got {type(content).__name__}. Save the network's state_dict."
        )
    return dict(parts)
