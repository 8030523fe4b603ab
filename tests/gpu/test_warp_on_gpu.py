"""Warping on a device whose grid_sample lacks modes, as on Apple's GPUs with older versions of PyTorch."""

import pytest
import torch
import torch.nn.functional as F

from vsr.ops import warp

pytestmark = pytest.mark.cuda


def test_the_cpu_warps_where_the_device_cannot(gpu, monkeypatch):
    x, flow = torch.rand(1, 3, 6, 7), torch.randn(1, 2, 6, 7, requires_grad=True)
    expected = warp.flow_warp(x, flow, "bicubic", "border")
    sample = F.grid_sample

    def only_on_cpu(image, *arguments):
        if image.is_cuda:
            raise RuntimeError("MPS: Unsupported Bicubic interpolation")
        return sample(image, *arguments)

    monkeypatch.setattr(F, "grid_sample", only_on_cpu)
    monkeypatch.setattr(torch.ops.aten, "grid_sampler_2d", only_on_cpu)
    monkeypatch.setattr(warp, "INCOMPLETE", ("cuda",))
    monkeypatch.setattr(warp, "_can_sample", warp._can_sample.__wrapped__)
    found = warp.flow_warp(x.cuda(), flow.cuda(), "bicubic", "border")
    assert found.is_cuda
    torch.testing.assert_close(found.cpu(), expected)
    torch.testing.assert_close(*(torch.autograd.grad(out.sum(), flow) for out in (found, expected)))
