"""Muon against PyTorch's own, and with what a run does to an optimiser."""

import copy

import pytest
import torch
from differences import assert_identical
from kit import assert_same_run, run_in_processes
from torch import nn

from vsr.optim import build_optimizer, load_by_name, state_by_name, take_step


def network():
    torch.manual_seed(0)
    return nn.Sequential(nn.Conv2d(3, 40, 3), nn.Conv2d(40, 40, 3, groups=40), nn.Conv2d(40, 4, 1), nn.Linear(4, 6))


def muon(net, lr_mul=None, **arguments):
    return build_optimizer({"type": "Muon", "lr": 0.01, **arguments}, net.named_parameters(), lr_mul or {})


def step(net, optimizer, seed, *, bad=False):
    optimizer.zero_grad()
    device = next(net.parameters()).device
    images = torch.rand(2, 3, 8, 8, generator=torch.Generator().manual_seed(seed)).to(device)
    (net(images).square().mean() * (torch.nan if bad else 1)).backward()
    take_step(optimizer, torch.full((), float(bad), device=device))


@pytest.mark.skipif(not hasattr(torch.optim, "Muon"), reason="needs PyTorch 2.9")
def test_the_updates_are_those_of_pytorchs_muon_and_adamw():
    net = network()
    start = {name: value.detach().clone() for name, value in net.named_parameters()}
    matrices = ("0.weight", "2.weight", "3.weight")  # not the depthwise convolution
    twins = {name: nn.Parameter((v.flatten(1) if name in matrices else v).clone()) for name, v in start.items()}
    others = [value for name, value in twins.items() if name not in matrices]
    optimizers = [
        muon(net, weight_decay=0.1),
        torch.optim.Muon([twins[name] for name in matrices], 0.01, 0.1, adjust_lr_fn="match_rms_adamw"),
        torch.optim.AdamW(others, 0.01, betas=(0.9, 0.99), weight_decay=0.1),
    ]
    for _ in range(3):
        for name, parameter in net.named_parameters():
            parameter.grad = torch.randn_like(parameter)
            twins[name].grad = parameter.grad.reshape(twins[name].shape).clone()
        for optimizer in optimizers:
            optimizer.step()
    for name, parameter in net.named_parameters():
        expected = twins[name].reshape(parameter.shape) - start[name]
        error = (parameter - start[name] - expected).norm() / expected.norm()
        assert error < (0.04 if name in matrices else 1e-4), name  # PyTorch orthogonalises in bfloat16


def test_skipped_steps_and_a_resume_change_nothing():
    plain = network()
    optimizer = muon(plain)
    for seed in range(3):
        step(plain, optimizer, seed)
    net = network()
    optimizer = muon(net)
    step(net, optimizer, 9, bad=True)
    step(net, optimizer, 0)
    step(net, optimizer, 9, bad=True)
    state = copy.deepcopy(state_by_name(optimizer, net.named_parameters()))
    optimizer = muon(net)
    load_by_name(optimizer, net.named_parameters(), state)
    step(net, optimizer, 1)
    step(net, optimizer, 2)
    assert_identical(net.state_dict(), plain.state_dict())


def test_a_layer_that_stops_getting_a_gradient_comes_to_rest():
    """Behind a dead ReLU the momentum decays through every magnitude, also those whose squares float32 cannot hold."""
    net = network()
    optimizer = muon(net, momentum=0.5)
    step(net, optimizer, 0)
    optimizer.zero_grad(set_to_none=False)
    for _ in range(70):
        optimizer.step()
    rested = copy.deepcopy(net[0])
    for _ in range(100):
        optimizer.step()
    assert all(parameter.isfinite().all() for parameter in net.parameters())
    torch.testing.assert_close(net[0].weight, rested.weight)


def test_lr_mul_freezing_and_adamw_parts_apply():
    plain, net, start = network(), network(), network()
    net[1].requires_grad_(False)
    optimizer = muon(net, {"0.": 0.5}, adamw_parts="3.")
    step(plain, muon(plain), 0)
    step(net, optimizer, 0)
    torch.testing.assert_close(net[0].weight - start[0].weight, (plain[0].weight - start[0].weight) / 2)
    assert_identical(net[1].state_dict(), start[1].state_dict())
    assert net[1].weight not in optimizer.state
    assert "exp_avg" in optimizer.state[net[3].weight]


def test_channels_last_gives_the_same_weights():
    plain, net = network(), network().to(memory_format=torch.channels_last)
    step(plain, muon(plain), 0)
    step(net, muon(net), 0)
    torch.testing.assert_close(net[0].weight, plain[0].weight, atol=1e-4, rtol=0)


def test_a_state_of_adam_is_refused():
    net = network()
    adam = build_optimizer({"type": "Adam", "lr": 0.01}, net.named_parameters(), {})
    step(net, adam, 0)
    with pytest.raises(ValueError, match="also needs momentum_buffer"):
        load_by_name(muon(net), net.named_parameters(), state_by_name(adam, net.named_parameters()))


@pytest.mark.slow
@pytest.mark.long
def test_two_processes_keep_equal_weights_and_resume_exactly(tiny, tmp_path):
    code = f"""
from vsr.config import load_options
from vsr.engine.train import train
from vsr.processes import dist

muon = ["train.optim_g={{type: Muon, lr: 1e-2}}", "train.fit_batch=true", "train.reference_batch=8"]
frozen = ["train.freeze={{parts: first, until: 6}}", "accept=[random_frozen, never_thawed]"]
for more in (["name=whole"], ["name=parts", "train.total_iter=4"], ["name=parts"]):
    train(load_options({str(tiny)!r}, [*muon, *frozen, *more]))  # a run compares its processes
dist.shutdown()
"""
    run_in_processes(code, 2, tmp_path)
    assert_same_run(tmp_path / "experiments/whole", tmp_path / "experiments/parts", 8)


def test_muon_parts_take_the_first_convolution_of_a_grey_network():
    net = nn.Sequential(nn.Conv2d(1, 4, 3), nn.PReLU(4), nn.Conv2d(4, 4, 3))
    assert muon(net).matrices == {net[2].weight}
    assert muon(net, muon_parts="0.").matrices == {net[0].weight, net[2].weight}
    assert muon(net, muon_parts="0.", adamw_parts="0.").matrices == {net[2].weight}
    with pytest.raises(ValueError, match="muon_parts: expected a part"):
        muon(net, muon_parts="1.")
