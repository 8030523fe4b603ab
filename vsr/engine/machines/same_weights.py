"""Find the weights of this process that differ from those of rank 0."""

import logging
import math
from collections.abc import Sequence

import torch
from torch import Tensor, nn

from vsr.models.restoration import RestorationModel
from vsr.models.support import parallel
from vsr.processes import dist, logs
from vsr.processes.transfer import broadcast_state
from vsr.utils.seeds import seeded
from vsr.utils.text import amount, some
from vsr.weights.load import build_network

TOLERANCE = 1e-5  # of a tensor's norm: another processor may round the initial weights differently

Checksum = Sequence[float]


def weight_differences(model: RestorationModel) -> list[str]:
    """Describe each network or loss of a model whose tensors differ from rank 0's. All processes call it."""
    own = {option: _checksums(module) for option, module in _modules(model).items()}
    first = dist.broadcast_json(own)
    found = []
    has_unseeded = False
    for option, checksums in own.items():
        names = _differing(first.get(option, {}), checksums)
        if names and model.trains and option in model.trained_networks():
            unseeded = _unseeded(model, option)
            has_unseeded = has_unseeded or bool(unseeded)
            names = [name for name in names if name not in unseeded]
        if names:
            found.append(
                f"{option} has loaded other weights than on rank 0: {amount(len(names), 'tensor')} ({some(names)})"
            )
    # The first step gives all processes the parameters of rank 0, but not their average.
    if dist.any_process(has_unseeded) and model.network_ema is not None:
        model.network_ema.load_state_dict(broadcast_state(model.network_ema.state_dict()))
    return found


def checksum(tensor: Tensor) -> Checksum:
    """Return the checksum of the finite values of a tensor."""
    values: Checksum = parallel.checksum(tensor.nan_to_num(0, 0, 0)).tolist()
    return values


def are_close(first: Checksum, own: Checksum, tolerance: float) -> bool:
    """Return whether two checksums differ by at most ``tolerance`` times the norm."""
    return all(math.isclose(a, b, abs_tol=tolerance * first[0]) for a, b in zip(first, own, strict=True))


def _modules(model: RestorationModel) -> dict[str, nn.Module]:
    """Return all that may have read weights from a file, by its key in the options."""
    if not model.trains:
        return {"network_g": model.network_g}
    modules = model.trained_networks()
    if model.frozen_teacher is not None:
        modules["train.teacher"] = model.frozen_teacher.network
    return modules | {f"train.losses.{name}": loss for name, loss in model.criteria.items()}


def _checksums(module: nn.Module) -> dict[str, Checksum]:
    tensors = [*module.named_parameters(), *module.named_buffers()]
    return {name: checksum(tensor) for name, tensor in tensors if _has_values(tensor)}


def _has_values(tensor: Tensor) -> bool:
    return not nn.parameter.is_lazy(tensor) and not tensor.is_meta and tensor.layout == torch.strided


def _differing(first: dict[str, Checksum], own: dict[str, Checksum]) -> list[str]:
    names = {**first, **own}
    return [
        name
        for name in names
        if name not in first or name not in own or not are_close(first[name], own[name], TOLERANCE)
    ]


def _unseeded(model: RestorationModel, option: str) -> list[str]:
    """Return the tensors of a network that manual_seed does not fix, for example since NumPy draws them."""
    component = model.options.network_d if option == "network_d" else model.options.network_g
    assert component is not None, "the model trains it"
    builds = []
    for seed in range(2):
        with seeded(seed), logs.muted(logging.WARNING):
            torch.default_generator.manual_seed(model.options.manual_seed)
            builds.append(_checksums(build_network(component.as_option())))
    return _differing(*builds)
