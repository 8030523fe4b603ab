"""Find the tensors of a network in a checkpoint's content, whichever program wrote it."""

from collections.abc import Iterator, Mapping
from typing import Any, TypeGuard

from torch import Tensor

from vsr.weights.files import Unread
from vsr.weights.key_maps import unwrap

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


def find_network(content: Any, *, averaged: bool = True, depth: int = 4) -> tuple[str, dict[str, Tensor]] | None:
    """Return the entry of ``read_file``'s result with a network ('' for the whole), and its tensors by name.

    Numbers, texts and everything else between the tensors is dropped.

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
    if not any("." in name for name in tensors):  # for example a generator's state, beside a network in another entry
        inside = [found for entry in parts if (found := within(entry)) and any("." in name for name in found[1])]
        if inside:
            return inside[0] if len(inside) == 1 else None
    return ("", tensors) if tensors else None


def find_discriminator(content: Any, depth: int = 3) -> tuple[str, dict[str, Tensor]] | None:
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
        if 0 < len(own) < len(tensors):  # a discriminator alone may call its layers so
            return entry, own
    for entry in _TRAINED:
        if found := find_discriminator(parts.get(entry), depth - 1):
            return f"{entry}.{found[0]}", found[1]
    return None


def get_entry(content: Any, entry: str) -> Any:
    """Return the entry with a name such as 'params_ema', or with a path such as 'model.network_g'; None if missing."""
    parts = as_mapping(content) or {}
    if entry in parts:
        return parts[entry]
    first, _, rest = entry.partition(".")
    return get_entry(parts[first], rest) if rest and first in parts else None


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
