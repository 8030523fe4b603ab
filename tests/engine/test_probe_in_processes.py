"""Only rank 0 probes a run, so the user's code must not wait for the other processes in the probe."""

import json

import pytest
from kit import run_in_processes

SCRIPT = """
import torch, vsr
from vsr.models import VideoModel
from vsr.registry import LOSSES, MODELS

@LOSSES.register
class SharedLoss(torch.nn.Module):
    def forward(self, restored, target):
        mean = target.mean()
        if torch.distributed.is_initialized():
            torch.distributed.all_reduce(mean)
        return (restored - target).abs().mean() / mean

@MODELS.register
class Own(VideoModel):
    pass

changes = dict(name="ours", train=dict(total_iter=2, pixel_opt=dict(type="SharedLoss")), dist=dict(timeout=60))
vsr.train({tiny!r}, changes)
vsr.train({tiny!r}, changes | dict(name="own", model_type="Own"))
"""


@pytest.mark.slow
@pytest.mark.posix
@pytest.mark.probes
def test_a_loss_that_exchanges_data_is_probed_as_in_one_process(tiny, tmp_path):
    run_in_processes(SCRIPT.format(tiny=str(tiny)), 2, tmp_path)
    ours, own = (json.loads((tmp_path / f"experiments/{name}/identity.json").read_text()) for name in ("ours", "own"))
    assert not ours["probe"]["unchecked"]
    assert own["probe"]["unchecked"] == {"the training step": "Own has trained in several processes"}
