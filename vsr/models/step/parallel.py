"""Keep the networks of the training processes equal: average their gradients, share statistics, compare weights."""

import contextlib
from collections.abc import Iterator
from typing import Any

import torch
from torch import Tensor, nn
from torch import distributed as torch_dist
from torch.nn.parallel import DistributedDataParallel

from vsr.config import Options
from vsr.processes import dist
from vsr.utils import torch_private
from vsr.utils.text import some

TOLERANCE = 1e-5  # relative to a tensor's norm, because different GPU models may round an update differently


def finds_unused(options: Options) -> bool:
    """Return whether the options allow parameters without a gradient, by BasicSR's key or by ``accept``."""
    return options.find_unused_parameters or "unused_parameters" in options.accept


def parallel(network: nn.Module, device: torch.device, *, find_unused: bool = False) -> DistributedDataParallel:
    """Wrap a network on ``device`` so that each backward pass averages its gradients over all processes."""
    devices = [device.index] if device.type == "cuda" else None
    wrapper = DistributedDataParallel(network, device_ids=devices, find_unused_parameters=find_unused)
    if device.type == "cpu" and dist.world_size() > 2:
        wrapper.register_comm_hook(None, _average_in_float64)
    return wrapper


def _average_in_float64(
    _: None,
    bucket: torch_dist.GradBucket,  # type: ignore[name-defined]  # DDP checks this annotation
) -> torch.futures.Future[Tensor]:
    """Average gradients in float64, so that the float32 result does not depend on the order of the sum.

    The order depends on a gradient's place in its bucket, and DDP rebuilds the buckets after its first step. So the
    first step of a resumed run would round differently. With two processes the order cannot matter.
    """
    gradients = bucket.buffer()
    count = dist.world_size()
    work: Any = torch_dist.all_reduce(gradients.double(), async_op=True)
    return work.get_future().then(lambda total: gradients.copy_(total.value()[0] / count))


def averaging(network: nn.Module, *, now: bool) -> contextlib.AbstractContextManager[None]:
    """Return DDP's ``no_sync``, for gradient accumulation, unless the gradients are to be averaged ``now``."""
    if now or not isinstance(network, DistributedDataParallel):
        return contextlib.nullcontext()
    return network.no_sync()


@contextlib.contextmanager
def averaging_afterwards(network: nn.Module, *, now: bool) -> Iterator[None]:
    """Like ``averaging``, but the block may bypass the wrapper: it may call the network itself, or its layers.

    The exchange does not overlap with the backward pass.
    """
    with averaging(network, now=False):
        yield
    if now and isinstance(network, DistributedDataParallel):
        exchange(network, find_unused=network.find_unused_parameters)


def exchange(network: nn.Module, *, find_unused: bool = False) -> None:
    """Average the gradients and broadcast the buffers after the backward passes of a step, as DDP would."""
    if dist.world_size() > 1:
        _average_gradients(network, find_unused=find_unused)
        share_buffers(network)


def _average_gradients(network: nn.Module, *, find_unused: bool) -> None:
    parameters = [parameter for parameter in network.parameters() if parameter.requires_grad]
    if find_unused:  # another process may have used a parameter that this one has not
        used_here = torch.tensor([float(parameter.grad is not None) for parameter in parameters])
        used = dist.mean(used_here.to(parameters[0].device)).tolist()
        for parameter, share in zip(parameters, used, strict=True):
            if share and parameter.grad is None:
                parameter.grad = torch.zeros_like(parameter)
    gradients = [parameter.grad for parameter in parameters if parameter.grad is not None]
    for group in _by_dtype(gradients):
        _copy_from_flat(group, dist.mean(_flatten(group)))


@torch.no_grad()
def share_buffers(network: nn.Module) -> None:
    """Give every process the saved buffers of rank 0, such as the running statistics of batch norms."""
    if dist.world_size() == 1:
        return
    buffers = [
        buffer
        for module in network.modules()
        for name, buffer in module.named_buffers(recurse=False)
        if name not in module._non_persistent_buffers_set
    ]
    share(buffers)


@torch.no_grad()
def share(tensors: list[Tensor]) -> None:
    """Give these tensors the values that they have on rank 0."""
    for group in _by_dtype(tensors):
        flat = _flatten(group)
        torch_dist.broadcast(flat, src=0)
        _copy_from_flat(group, flat)


def _by_dtype(tensors: list[Tensor]) -> list[list[Tensor]]:
    groups: dict[torch.dtype, list[Tensor]] = {}
    for tensor in tensors:
        groups.setdefault(tensor.dtype, []).append(tensor)
    return list(groups.values())


def _flatten(tensors: list[Tensor]) -> Tensor:
    return torch.cat([tensor.reshape(-1) for tensor in tensors])


def _copy_from_flat(tensors: list[Tensor], flat: Tensor) -> None:
    parts = flat.split([tensor.numel() for tensor in tensors])
    torch_private.foreach_copy_(tensors, [part.view(tensor.shape) for part, tensor in zip(parts, tensors, strict=True)])


@torch.no_grad()
def check_equal_weights(network: nn.Module, option: str, step: int) -> None:
    """Raise ValueError on all processes if their parameters of the network ``option`` differ. Waits for the device."""
    parameters = dict(network.named_parameters())
    if dist.world_size() == 1 or not parameters:
        return
    checksums = torch.stack([checksum(parameter) for parameter in parameters.values()])
    of_ranks = torch.tensor(dist.gather_json(checksums.tolist()), dtype=torch.float64)  # (rank, parameter, 2)
    distance = (of_ranks - of_ranks[0]).abs().amax((0, 2))
    differs = distance > TOLERANCE * of_ranks[0, :, 0]  # false for NaN, which the guard against divergence reports
    names = [name for name, wrong in zip(parameters, differs.tolist(), strict=True) if wrong]
    if names:
        raise ValueError(
            f"{option}: expected the same weights in all processes after step {step}, got {len(names)} tensors that "
            f"differ: {some(names)}. Each process would train its own network. A model class must leave the backward "
            "pass to super().train_step, or call self.net_g if it is written for BasicSR; and it must not change "
            "weights by the data of one process."
        )


def checksum(tensor: Tensor) -> Tensor:
    """Return the norm of a tensor, and a sum that depends on the order of its values."""
    values = tensor.detach()
    values = (torch.view_as_real(values) if values.is_complex() else values).flatten().double()
    pattern = torch.arange(len(values), dtype=torch.float64, device=values.device).cos()
    return torch.stack((values.norm(), values @ pattern))


@contextlib.contextmanager
def computing_alone(model: Any) -> Iterator[None]:
    """Run a model without DDP and without torch.compile in this block, and restore its buffers afterwards."""
    networks = [(model, model.network_g)]
    if model.adversary:
        networks.append((model.adversary, model.adversary.network))
    kept = [(buffer, buffer.clone()) for _, network in networks for buffer in network.buffers()]
    wrapped = [(owner, owner.parallel) for owner, _ in networks]
    for owner, network in networks:
        owner.parallel = network
    try:
        with model.uncompiled():
            yield
    finally:
        for owner, wrapper in wrapped:
            owner.parallel = wrapper
        for buffer, before in kept:
            buffer.copy_(before)
        model.offsets.forget()
