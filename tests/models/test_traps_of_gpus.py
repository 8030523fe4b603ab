"""Faults and costs of PyTorch on CUDA that vsr avoids or reports. The CPU stands in for the GPU."""

import contextlib
import functools
from types import SimpleNamespace

import pytest
import torch
import torch.nn.functional as F
from torch.utils._python_dispatch import TorchDispatchMode

import vsr
from vsr.archs.matching_flow import shifted_copies
from vsr.config.findings import RefusalError, refusing
from vsr.models.step.algorithms import attention_kernels
from vsr.ops import deform_choice, deform_trial, pooling


@pytest.mark.parametrize(
    ("pool", "channels_last", "is_wrong"),
    [(F.avg_pool2d, True, True), (F.avg_pool2d, False, False), (pooling.padded_avg_pool, True, False)],
)
def test_a_padded_pooling_in_channels_last_format_is_refused(tiny, monkeypatch, pool, channels_last, is_wrong):
    monkeypatch.setattr(pooling, "is_affected", lambda device: True)
    layout = torch.channels_last if channels_last else torch.contiguous_format
    model = vsr.build_model(tiny, "cpu")
    for layer in (model.network_g.first, model.network_g.last):
        layer.register_forward_hook(lambda _, __, out: pool(out.contiguous(memory_format=layout), 3, 1, 1))
    batch = {"lq": torch.rand(2, 3, 3, 8, 8), "gt": torch.rand(2, 3, 16, 16)}
    refusal = pytest.raises(RefusalError, match="wrong_gradient") if is_wrong else contextlib.nullcontext()
    with refusing([]), refusal:
        assert model.train_step([batch], 1)["total"] > 0


@pytest.mark.slow
def test_a_compiled_block_does_not_hide_that_pooling(tiny, monkeypatch):
    monkeypatch.setattr(pooling, "is_affected", lambda device: True)
    monkeypatch.setattr(torch, "compile", functools.partial(torch.compile, backend="aot_eager"))
    model = vsr.build_model(vsr.load_options(tiny, ["train.compile=true"]), "cpu")
    last = torch.channels_last
    model.network_g.drop = torch.nn.Dropout2d(0)
    model.network_g.drop.forward = lambda x: F.avg_pool2d(x.contiguous(memory_format=last), 3, 1, 1)
    model.network_g.checkpointed = ()  # so the whole network is one block
    with refusing([]), pytest.raises(RefusalError, match="wrong_gradient"):
        model.train_step([{"lq": torch.rand(2, 3, 3, 8, 8), "gt": torch.rand(2, 3, 16, 16)}], 1)


@pytest.mark.parametrize(("stream", "taken"), [("default", "torchvision"), ("of a capture", "definition")])
def test_torchvision_convolves_only_on_the_default_stream(stream, taken, monkeypatch):
    names = ["torchvision", "definition"]
    implementations = {name: deform_trial.Implementation(lambda x, name=name: name, None) for name in names}
    monkeypatch.setattr(deform_choice, "IMPLEMENTATIONS", implementations)
    monkeypatch.setattr(deform_choice, "rankings", lambda device: {("forward", "float16"): names})
    monkeypatch.setattr(deform_choice.library, "mode", lambda: "auto")
    monkeypatch.setattr(torch.cuda, "current_stream", lambda device: stream)
    monkeypatch.setattr(torch.cuda, "default_stream", lambda device: "default")
    assert deform_choice.forward(SimpleNamespace(dtype=torch.float16, device=torch.device("cuda"))) == taken


@pytest.mark.parametrize("channels", [1, 4])
def test_the_safe_pooling_gives_the_values_and_gradients_of_the_plain_one(monkeypatch, channels):
    monkeypatch.setattr(pooling, "is_affected", lambda device: True)
    x = torch.rand(2, 5, 6, channels).permute(0, 3, 1, 2).requires_grad_()
    plain, safe = F.avg_pool2d(x, 3, 2, 1), pooling.padded_avg_pool(x, 3, 2, 1)
    pooling.on_wrong_gradient(safe, lambda: pytest.fail("the pooling still has channels-last format"))
    torch.testing.assert_close(safe, plain)
    torch.testing.assert_close(*(torch.autograd.grad(out.square().sum(), x) for out in (safe, plain)))


@pytest.mark.parametrize(
    ("deterministic", "device", "fused"), [(True, "cuda", False), (False, "cuda", True), (True, "cpu", True)]
)
def test_deterministic_training_on_a_gpu_has_no_fused_attention(tiny, deterministic, device, fused):
    options = vsr.load_options(tiny, {"train.deterministic": deterministic}).train
    cuda = torch.backends.cuda
    kernels = (cuda.flash_sdp_enabled, cuda.mem_efficient_sdp_enabled, cuda.cudnn_sdp_enabled)
    with attention_kernels(options, torch.device(device)):
        assert [enabled() for enabled in kernels] == [fused] * 3
    assert all(enabled() for enabled in kernels)


@pytest.mark.parametrize(("rows", "columns"), [(2, 2), (0, 7), (0, 0)])
def test_shifted_copies_are_those_of_unfold(rows, columns):
    image = torch.rand(3, 1, 4, 6)
    expected = F.unfold(image, (2 * rows + 1, 2 * columns + 1), padding=(rows, columns)).unflatten(2, (4, 6))
    assert torch.equal(shifted_copies(image, rows, columns), expected)


def test_guided_nafssr_has_no_operator_that_cuda_launches_for_each_sample():
    called = []

    class Recording(TorchDispatchMode):
        def __torch_dispatch__(self, function, types, args=(), kwargs=None):
            called.append(function.__name__)
            return function(*args, **(kwargs or {}))

    network = vsr.build_network({"type": "GuidedNAFSSR", "width": 8, "num_blks": 1, "fusion_after": [0]})
    with Recording():
        network(torch.rand(2, 6, 8, 24)).sum().backward()
    assert any(name.startswith("unfold") for name in called)
    assert not [name for name in called if name.startswith(("im2col", "col2im"))]
