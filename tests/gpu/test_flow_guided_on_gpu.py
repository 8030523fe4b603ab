"""EDVR with flow_guided on the simulated GPU: the values of the CPU, and no waits."""

import copy

import pytest
import torch

from vsr.archs.edvr import EDVR
from vsr.ops import accelerated

pytestmark = pytest.mark.cuda


@pytest.mark.parametrize("dtype", [torch.float16, torch.bfloat16])
def test_a_guided_step_gives_the_values_of_the_cpu_without_waiting(gpu, dtype):
    torch.manual_seed(0)
    small = {"num_feat": 8, "num_frame": 3, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}
    network, x = EDVR(**small, flow_guided=True), torch.rand(1, 3, 3, 16, 16)
    on_gpu, uploaded = accelerated(copy.deepcopy(network).cuda()), x.cuda()
    with gpu.counting() as counts:
        with torch.autocast("cuda", dtype):
            out = on_gpu(uploaded)
        out.float().mean().backward()
    assert not counts.waits
    assert all(parameter.grad.isfinite().all() for parameter in on_gpu.parameters())
    torch.testing.assert_close(out.float().cpu(), network(x), atol=0.02, rtol=0)
