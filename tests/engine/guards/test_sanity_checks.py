"""Warnings of steps at rate 0, and of frozen random parameters."""

import re
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import torch
from torch import nn

from vsr.config import load_options
from vsr.engine.checks import check_frozen, check_rates, steps_at_rate_zero
from vsr.engine.train import train
from vsr.optim import build_schedule
from vsr.registry import MODELS, NETWORKS


@pytest.mark.parametrize(
    ("scheduler", "last", "expected"),
    [
        ({"type": "CosineAnnealingRestartLR", "periods": [10]}, 10, None),
        ({"type": "CosineAnnealingRestartLR", "periods": [10]}, 30, (11, 30)),
        ({"type": "CosineAnnealingRestartLR", "periods": [10, 10], "restart_weights": [1, 1]}, 20, None),
        ({"type": "CosineAnnealingRestartCyclicLR", "periods": [10]}, 11, (11, 11)),
        ({"type": "LinearLR", "total_iter": 30_000}, 30_002, (30_001, 30_002)),
        ({"type": "MultiStepRestartLR", "milestones": [], "restarts": [5, 9], "restart_weights": [0, 1]}, 20, (6, 9)),
        ({"type": "VibrateLR", "total_iter": 800}, 800, None),
    ],
)
def test_steps_at_rate_0_are_found(scheduler: dict[str, Any], last: int, expected: tuple[int, int] | None) -> None:
    assert steps_at_rate_zero(build_schedule(scheduler, 1e-3), 1, last) == expected


def test_a_run_logs_the_idle_steps_that_it_accepts(tiny, caplog):
    caplog.set_level("INFO", "vsr")
    idle = ["train.total_iter=2", "train.scheduler={type: LinearLR, total_iter: 1}", "datasets.val="]
    train(load_options(tiny, [*idle, "accept=[idle_steps, long_average]"]))
    assert "the learning rate is 0 in steps 2 to 2" in caplog.text


@pytest.mark.parametrize(
    ("scheduler", "expected"),
    [
        ("{type: TrueCosineAnnealingLR, T_max: 1}", "T_max: the schedule ends at step 1, .* is up to 0.001"),
        ("{type: OneCycleLR, total_iter: 2}", "total_iter: the schedule ends at step 2, .* stays at 4e-09"),
        ("{type: CosineAnnealingRestartLR, periods: [2], eta_min: 1e-7}", "periods: .* stays at 1e-07"),
        ("{type: TrueCosineAnnealingLR, T_max: 3}", None),
        ("{type: MultiStepLR, milestones: [1]}", None),
    ],
)
def test_a_schedule_that_ends_before_the_run_gets_a_warning(tiny, caplog, scheduler, expected):
    caplog.set_level("INFO", "vsr")
    changes = ["train.total_iter=3", "train.optim_g.lr=1e-3", "train.warmup_iter=-1", f"train.scheduler={scheduler}"]
    options = load_options(tiny, changes)
    rate = build_schedule(options.train.scheduler.as_option(), 1e-3)
    caplog.clear()
    check_rates(SimpleNamespace(options=options, rate=rate), 0, is_new=False)
    assert re.search(expected, caplog.text) if expected else not caplog.text


class Parts(nn.Module):
    def __init__(self, *, flow_path: str | None = None, fixed: bool = False) -> None:
        super().__init__()
        self.flow, self.body = nn.Linear(2, 2).requires_grad_(not fixed), nn.Linear(2, 2)
        self.projection = nn.Linear(2, 2).requires_grad_(False)
        self.constant = nn.Parameter(torch.ones(2), requires_grad=False)
        if flow_path:
            self.flow.load_state_dict({"weight": torch.eye(2), "bias": torch.ones(2)})


@pytest.mark.parametrize(
    ("overrides", "loaded", "warns"),
    [
        ([], "", False),
        (["train.freeze={parts: [flow]}"], "", True),
        (["train.freeze={parts: [flow]}"], "body", True),
        (["train.freeze={parts: [flow]}"], "flow", False),
        (["train.freeze={parts: [flow], until: 1}"], "", False),
        (["train.freeze={parts: [flow]}", "network_g.flow_path=flow.pth"], "", False),
        (["train.lr_mul={flow: 0}"], "", True),
        (["network_g.fixed=true"], "", True),
    ],
)
def test_frozen_parameters_that_are_random_cause_a_warning(
    tiny: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture,
    overrides: list[str], loaded: str, warns: bool,
) -> None:  # fmt: skip
    monkeypatch.setitem(NETWORKS._entries, "Parts", Parts)
    monkeypatch.setattr(Parts, "temporal", "clip", raising=False)
    options = load_options(tiny, ["network_g={type: Parts}", *overrides])
    model = MODELS.build({"type": "VideoModel"}, options=options, device=torch.device("cpu"))
    if loaded:
        model.network_g.get_submodule(loaded).reset_parameters()
    state = torch.get_rng_state()
    check_frozen(model, 0)
    assert torch.equal(torch.get_rng_state(), state)
    assert ("2 frozen tensors of network_g are random and untrained, in flow." in caplog.text) == warns
    assert ("network_g.flow_path" in caplog.text) == warns
