"""Memory formats of parameters, gradients and moments: the fused optimisers read all of them as they lie in memory."""

import copy
from pathlib import Path
from typing import Any

import pytest
import torch
from differences import assert_identical
from test_restoration import batch, make_model

from vsr.models.restoration import RestorationModel

OPTIMIZERS = [
    "{type: Adam, lr: 1e-3, amsgrad: true}",
    "{type: AdamW, lr: 1e-3}",
    "{type: SGD, lr: 1e-3, momentum: 0.9}",
]
GAN = (
    "network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 4}",
    "train.losses.gan={type: GANLoss, gan_type: vanilla}",
)
LAST, FIRST = "train.channels_last=true", "train.channels_last=false"


def build(tiny: Path, optimizer: str, *more: str) -> RestorationModel:
    return make_model(tiny, f"train.optim_g={optimizer}", "train.precision=float32", *more)


def strides(tensor: torch.Tensor) -> list[int]:
    """Of the sides above 1: the others do not matter, to the kernels on GPUs neither."""
    return [stride for size, stride in zip(tensor.shape, tensor.stride(), strict=True) if size > 1]


def moments(optimizer: torch.optim.Optimizer) -> list[tuple[torch.nn.Parameter, dict[str, torch.Tensor]]]:
    """Return each parameter with what its optimiser keeps of its shape."""
    kept = [(p, {k: v for k, v in state.items() if v.shape == p.shape}) for p, state in optimizer.state.items()]
    assert kept
    assert all(values for _, values in kept)
    return kept


def check_equal_strides(model: RestorationModel) -> None:
    for optimizer in (model.optimizer, *([model.adversary.optimizer] if model.adversary else [])):
        for parameter, values in moments(optimizer):
            for value in (*values.values(), *([parameter.grad] if parameter.grad is not None else [])):
                assert strides(value) == strides(parameter)
    for average, parameter in zip(model.network_ema.parameters(), model.network_g.parameters(), strict=True):
        assert strides(average) == strides(parameter)


@pytest.mark.parametrize("optimizer", OPTIMIZERS)
@pytest.mark.parametrize("layout", [FIRST, LAST])
def test_a_first_step_finds_equal_strides_as_gpus_demand(tiny: Path, optimizer: str, layout: str) -> None:
    """The fused kernels for GPUs raise unless parameters, gradients and moments have the same strides."""
    model = build(tiny, optimizer, layout, f"train.optim_d={optimizer}", *GAN)
    if "momentum" in optimizer:
        check_equal_strides(model)  # SGD's buffers are there before the first step
    model.train_step([batch()], 1)
    check_equal_strides(model)
    weight = next(p for p in model.network_g.parameters() if p.dim() == 4 and min(p.shape) > 1)
    assert weight.is_contiguous(memory_format=torch.channels_last) == (layout == LAST)


def trained(tiny: Path, optimizer: str, layout: str) -> tuple[RestorationModel, dict[str, Any]]:
    model = build(tiny, optimizer, layout, f"train.optim_d={optimizer}", *GAN)
    for step in (1, 2):
        model.train_step([batch(step)], step)
    return model, copy.deepcopy(model.state_dict())


@pytest.mark.parametrize("optimizer", OPTIMIZERS)
@pytest.mark.parametrize(("before", "after"), [(FIRST, LAST), (LAST, FIRST), (LAST, LAST)])
def test_a_run_continues_in_another_memory_format(tiny: Path, optimizer: str, before: str, after: str) -> None:
    model, state = trained(tiny, optimizer, before)
    other = build(tiny, optimizer, after, f"train.optim_d={optimizer}", *GAN)
    other.load_state_dict(state, "here")
    check_equal_strides(other)
    pairs = [(model.optimizer, other.optimizer), (model.adversary.optimizer, other.adversary.optimizer)]
    for one, two in pairs:
        for (parameter, mine), (same, theirs) in zip(moments(one), moments(two), strict=True):
            assert torch.equal(parameter, same)
            assert_identical(mine, theirs)
            parameter.grad = torch.randn(parameter.shape, generator=torch.Generator().manual_seed(0))
            parameter.grad = torch.empty_like(parameter).copy_(parameter.grad)
            same.grad = torch.empty_like(same).copy_(parameter.grad)
        one.found_inf = two.found_inf = torch.zeros(())
        for group in (*one.param_groups, *two.param_groups):
            group["lr"] = 1e-3  # as train_step sets it
        one.step()
        two.step()
        for (parameter, _), (same, _) in zip(moments(one), moments(two), strict=True):
            assert torch.equal(parameter, same)


def test_an_older_state_of_sgd_and_channels_last_is_read_as_it_lies_in_memory(tiny: Path) -> None:
    """Such buffers were made before the weights changed their format: they were filled in the order of the weights'
    memory, and their strides are those of the other format.
    """
    model, state = trained(tiny, OPTIMIZERS[2], LAST)
    for network, optimizer in (
        (state["network_g"], state["optimizer"]),
        (state["adversary"]["network"], state["adversary"]["optimizer"]),
    ):
        names = optimizer.get("names") or [name for name, _ in model.adversary.network.named_parameters()]
        for i, moment in optimizer["state"].items():
            shape, laid = network[names[i]].shape, moment["momentum_buffer"]
            moment["momentum_buffer"] = laid.as_strided(shape, torch.empty(shape).stride())
    for layout in (FIRST, LAST):
        other = build(tiny, OPTIMIZERS[2], layout, f"train.optim_d={OPTIMIZERS[2]}", *GAN)
        other.load_state_dict(state, "here")
        for one, two in ((model.optimizer, other.optimizer), (model.adversary.optimizer, other.adversary.optimizer)):
            for (_, mine), (_, theirs) in zip(moments(one), moments(two), strict=True):
                assert torch.equal(mine["momentum_buffer"], theirs["momentum_buffer"])


ADAM, AMSGRAD = "{type: Adam, lr: 1e-3}", OPTIMIZERS[0]
MOMENTUM, PLAIN = OPTIMIZERS[2], "{type: SGD, lr: 1e-3}"


@pytest.mark.parametrize(
    ("then", "now", "missing"),
    [
        (ADAM, MOMENTUM, "momentum_buffer"),
        (MOMENTUM, ADAM, "step, exp_avg, exp_avg_sq"),
        (ADAM, AMSGRAD, "max_exp_avg_sq"),
    ],
)
@pytest.mark.parametrize("option", ["train.optim_g", "train.optim_d"])
def test_a_state_of_another_optimiser_is_refused(tiny: Path, then: str, now: str, missing: str, option: str) -> None:
    model = build(tiny, ADAM, *GAN, f"train.optim_d={ADAM}", f"{option}={then}")
    model.train_step([batch()], 1)
    other = build(tiny, ADAM, *GAN, f"train.optim_d={ADAM}", f"{option}={now}")
    with pytest.raises(ValueError, match=rf"here: {option}: expected the optimiser .* also needs {missing}\. Change"):
        other.load_state_dict(model.state_dict(), "here")


@pytest.mark.parametrize(
    ("then", "now", "kept"),
    [
        (PLAIN, MOMENTUM, {"momentum_buffer"}),
        (MOMENTUM, PLAIN, set()),
        (AMSGRAD, "{type: AdamW, lr: 1e-3}", {"step", "exp_avg", "exp_avg_sq"}),
    ],
)
def test_a_state_with_more_than_the_optimiser_needs_is_loaded(tiny: Path, then: str, now: str, kept: set[str]) -> None:
    model = build(tiny, then)
    model.train_step([batch()], 1)
    other = build(tiny, now)
    other.load_state_dict(model.state_dict(), "here")
    other.train_step([batch(1)], 2)
    assert {key for state in other.optimizer.state.values() for key in state} == kept


def test_momentum_that_is_added_starts_at_zero(tiny: Path) -> None:
    model = build(tiny, PLAIN)
    model.train_step([batch()], 1)
    other = build(tiny, MOMENTUM)
    other.load_state_dict(model.state_dict(), "here")
    assert all(not values["momentum_buffer"].any() for _, values in moments(other.optimizer))
