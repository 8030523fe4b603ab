"""Read the tensors of a network from a checkpoint of any framework.

Each framework stores them under different keys, which ``find_network`` searches. The official code of NAFSSR and
FMA-Net trains on BGR, and vsr always uses RGB, so ``read_network`` swaps the colour channels of such weights.
"""

import logging
import re
import shlex
from collections import OrderedDict
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, TypeGuard

from torch import Tensor

from vsr.weights import fmanet_weights
from vsr.weights.files import Unread, is_safetensors, is_written_by_vsr, read_file
from vsr.weights.key_maps import can_turn_colours, red_first, unwrap

log = logging.getLogger(__name__)


_PUBLISHED = re.compile(r"NAFSSR-[TSBL]_[24]x")  # NAFNet's names of its stereo networks; copies add "(1)" or so
_OF_NAFNET = re.compile(r"net_g_(latest|\d+)\b")  # the checkpoint names of NAFNet's training code


# Entries with a network in various frameworks, averaged weights first. OpenMMLab writes the averaged weights to
# state_dict, and the trained ones to ema_state_dict.
_AVERAGED = (
    "params_ema", "params-ema", "state_dict_ema", "model_ema", "ema_model", "network_ema", "net_g_ema", "g_ema", "ema",
)  # fmt: skip
_TRAINED = (
    "params", "state_dict", "model_state_dict", "network_g", "net_g", "netG", "generator", "G", "g", "model", "net",
    "network", "module", "weights", "ema_state_dict",
)  # fmt: skip
# Entries with a discriminator, or prefixes of its tensors in the state_dict of a whole trainer.
_DISCRIMINATOR = ("discriminator", "net_d", "netD", "network_d", "params_d", "adversary")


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
        foreign_bgr: Used if ``bgr`` is None, but only for a file that vsr has not written.
    """
    content, *others = fmanet_weights.read_parts(path, _read)
    official = param_key is None and fmanet_weights.is_official(content)
    if official:
        content = fmanet_weights.join([content, *others], unwrap)
    if param_key == "params_ema" and "params_ema" not in content and "params" in content:  # as in BasicSR
        log.info("%s: has no entry params_ema; using params", path)
        param_key = "params"
    chosen = content if param_key is None else _get_entry(content, param_key)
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
        bgr = _expects_bgr(path, content, weights, foreign_bgr)
    if bgr:
        weights = red_first(weights)
        log.info("%s: converted from BGR, on which it was trained, to RGB", path)
    return weights


def read_discriminator(path: Path, param_key: str | None = None) -> dict[str, Tensor]:
    """Return the tensors of a discriminator: from a file of its own, or from one that also has the generator."""
    content = _read(path) if path.is_file() else {}
    found = _find_discriminator(content if param_key is None else _get_entry(content, param_key))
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


def _expects_bgr(path: Path, content: Mapping[Any, Any], weights: Mapping[str, Tensor], stated: bool | None) -> bool:
    """Return whether a checkpoint was trained on BGR; warn if that is likely, but unknown.

    Args:
        content, weights: The whole content of the file, and the tensors of its network.
        stated: path.bgr_g. It describes starting weights, so it does not apply to the files that vsr writes.
    """
    if stated is None and not can_turn_colours(weights):
        return False
    if is_written_by_vsr(path, content):
        if stated:
            log.info("%s: path.bgr_g is ignored, as vsr has written this file; it expects RGB", path)
        return False
    if stated is not None:
        return stated
    is_fmanet = "intro.weight" not in weights
    if not is_fmanet and _PUBLISHED.search(path.name) and not is_safetensors(path):
        return True
    is_stereo = any(".fusion." in name for name in weights)  # NAFNet's code reads single images as RGB
    has_state_dict = isinstance(content.get("params"), OrderedDict)  # a vsr file that was saved again has a plain dict
    if not is_fmanet and is_stereo and has_state_dict and _OF_NAFNET.match(path.name):
        return True
    if is_fmanet or is_stereo:
        log.warning(
            "%s: assumed to expect RGB, but the code of %s trains on BGR: then red and blue are exchanged. State the "
            "order by path.bgr_g: true or false, or once for all commands: vsr weights convert %s NEW.pth --bgr "
            "(or --rgb)",
            path, "FMA-Net" if is_fmanet else "NAFSSR", shlex.quote(str(path)),
        )  # fmt: skip
    return False


def find_network(content: Any, *, averaged: bool = True, depth: int = 4) -> tuple[str, dict[str, Tensor]] | None:
    """Find the network in the result of ``read_file``. Return its key path ('' for the top level) and its tensors.

    Numbers, strings and all other values that are not tensors are dropped.

    Args:
        averaged: Prefer averaged weights to the trained ones.
        depth: Number of nested levels to search.

    Returns:
        None if there is no network, or several under names that do not show which one to use.
    """
    parts = as_mapping(content)
    if parts is None or depth == 0:
        return None

    def within(entry: Any) -> tuple[str, dict[str, Tensor]] | None:
        found = find_network(parts[entry], averaged=averaged, depth=depth - 1)
        return found and (".".join(filter(None, (str(entry), found[0]))), found[1])

    for entry in (*_AVERAGED, *_TRAINED) if averaged else (*_TRAINED, *_AVERAGED):
        if entry in parts and (found := within(entry)):
            return found
    tensors = {str(name): value for name, value in parts.items() if isinstance(value, Tensor)}
    # top-level tensors without dots, such as an RNG state, may sit beside the network
    if not any("." in name for name in tensors):
        inside = [found for entry in parts if (found := within(entry)) and any("." in name for name in found[1])]
        if inside:
            return inside[0] if len(inside) == 1 else None
    return ("", tensors) if tensors else None


def _find_discriminator(content: Any, depth: int = 3) -> tuple[str, dict[str, Tensor]] | None:
    """Return the entry and the tensors of a discriminator that is stored beside its generator; None without one."""
    parts = as_mapping(content)
    if parts is None or depth == 0:
        return None
    tensors = {unwrap(str(name)): value for name, value in parts.items() if isinstance(value, Tensor)}
    for entry in _DISCRIMINATOR:
        if found := find_network(parts.get(entry)):
            return entry, found[1]
        prefix = f"{entry}."
        own = {name.removeprefix(prefix): value for name, value in tensors.items() if name.startswith(prefix)}
        # if all tensors have the prefix, it is part of a discriminator's own layer names
        if 0 < len(own) < len(tensors):
            return entry, own
    for entry in _TRAINED:
        if found := _find_discriminator(parts.get(entry), depth - 1):
            return f"{entry}.{found[0]}", found[1]
    return None


def _get_entry(content: Any, entry: str) -> Any:
    """Return the entry with a name such as 'params_ema', or with a path such as 'model.network_g'; None if missing."""
    parts = as_mapping(content) or {}
    if entry in parts:
        return parts[entry]
    first, _, rest = entry.partition(".")
    return _get_entry(parts[first], rest) if rest and first in parts else None


def describe_state(content: Any) -> tuple[str, str] | None:
    """Describe a training state without weights, and name the file to use instead; None if it is something else."""
    parts = as_mapping(content) or {}
    if "optimizers" in parts and "schedulers" in parts:  # BasicSR, and neosr and traiNNer, which are based on it
        step = parts.get("iter")
        name = f"net_g_{step if isinstance(step, int) else '*'}.pth"  # as BasicSR names it
        return "a training state of BasicSR, which has no weights", f"the run's models/{name}"
    if "param_groups" in parts and "state" in parts:
        return "the state of an optimiser, which has no weights", "the file of the network beside it (KAIR's *_G.pth)"
    return None


def as_mapping(value: Any) -> Mapping[Any, Any] | None:
    """Return a dict unchanged, and the state_dict of a network that was saved as an object or as TorchScript."""
    if isinstance(value, Mapping):
        return value
    return dict(_state_of(value)) if _is_module(value) else None


def _is_module(value: Any) -> TypeGuard[Unread]:
    return (
        isinstance(value, Unread)
        and isinstance(value.state, dict)
        and not {"_modules", "training"}.isdisjoint(value.state)
    )


def _state_of(module: Unread, prefix: str = "") -> Iterator[tuple[str, Tensor]]:
    """Yield the entries of ``nn.Module.state_dict``; for TorchScript including non-persistent buffers."""
    state = module.state
    if "_modules" not in state:
        state = {"_parameters": state, "_modules": state}
    passing = state.get("_non_persistent_buffers_set", ())
    own = {**state.get("_parameters", {}), **{k: v for k, v in state.get("_buffers", {}).items() if k not in passing}}
    yield from ((prefix + name, value) for name, value in own.items() if isinstance(value, Tensor))
    for name, part in state["_modules"].items():
        if _is_module(part):
            yield from _state_of(part, f"{prefix}{name}.")
