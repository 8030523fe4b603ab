"""OneCycleLR, compared with PyTorch's."""

import pytest
import torch

from vsr.optim import build_schedule


@pytest.mark.parametrize(("steps", "arguments"), [(50, {}), (17, {"pct_start": 0.4, "div_factor": 10})])
def test_the_rates_of_one_cycle_are_those_of_pytorch(steps, arguments):
    optimizer = torch.optim.SGD([torch.zeros(1, requires_grad=True)])
    reference = torch.optim.lr_scheduler.OneCycleLR(optimizer, 1e-3, total_steps=steps, **arguments)
    schedule = build_schedule({"type": "OneCycleLR", "total_iter": steps, **arguments}, 1e-3)
    for step in range(1, steps + 1):
        assert schedule(step) == pytest.approx(optimizer.param_groups[0]["lr"], rel=1e-9)
        optimizer.step()
        reference.step()
    assert schedule(steps + 5) == schedule(steps)
