import copy

import pytest
import torch
from torch import nn

from vsr.ops import gate, library


@pytest.fixture(autouse=True)
def kernel():
    if not library.load("cpu", "gated_depthwise"):
        pytest.skip("no compiled kernels")


def depthwise(channels, **options):
    torch.manual_seed(0)
    return nn.Conv2d(channels, channels, 3, groups=channels, **{"padding": 1, **options})


def plain(conv, x):
    first, second = conv(x).chunk(2, 1)
    return nn.functional.gelu(first) * second


def with_gradients(function, conv, x, *, second=False):
    leaves = x.detach().requires_grad_(), *conv.parameters()
    out = function(conv, leaves[0])
    grads = torch.autograd.grad(out.square().sum(), leaves, create_graph=second)
    return [out, *grads, *(torch.autograd.grad(grads[0].square().sum(), leaves) if second else ())]


@pytest.mark.parametrize("shape", [(1, 32, 1, 1), (2, 34, 5, 1), (3, 62, 1, 4), (2, 254, 7, 9)])
@pytest.mark.parametrize("bias", [False, True])
@pytest.mark.parametrize("second", [False, True])
def test_the_kernel_agrees_with_pytorch_in_float64(shape, bias, second):
    assert gate._usable(depthwise(shape[1]), torch.zeros(shape))
    check_gate(shape, bias, second)


def check_gate(shape, bias=True, second=False):
    conv, x = depthwise(shape[1], bias=bias), 4 * torch.randn(shape)
    expected = with_gradients(plain, copy.deepcopy(conv).double(), x.double(), second=second)
    for got, want in zip(with_gradients(gate.gated_depthwise, conv, x, second=second), expected, strict=True):
        assert (got - want).abs().max() <= 2e-6 * want.abs().max()


def test_large_values_stay_finite_and_nan_reaches_its_neighbours():
    conv, x = depthwise(32), 1e6 * torch.randn(1, 32, 5, 5)
    x[0, 3, 2, 2] = torch.nan
    assert torch.equal(gate.gated_depthwise(conv, x).isfinite(), plain(conv, x).isfinite())


@pytest.mark.parametrize(
    ("channels", "options"), [(30, {}), (32, {"padding_mode": "reflect"}), (32, {"padding": 2, "dilation": 2})]
)
def test_other_convolutions_run_in_pytorch(channels, options):
    conv, x = depthwise(channels, **options), torch.randn(1, channels, 6, 6)
    assert torch.equal(gate.gated_depthwise(conv, x), plain(conv, x))


def test_the_kernel_refuses_taps_of_another_size():
    with pytest.raises(RuntimeError, match="weights do not fit"):
        gate.gate_op(torch.zeros(1, 2, 2, 32), torch.zeros(9, 32))


def test_results_do_not_depend_on_the_threads():
    conv, x, before, results = depthwise(34), torch.randn(2, 34, 7, 5), torch.get_num_threads(), []
    try:
        for threads in (1, 3):
            torch.set_num_threads(threads)
            results.append(with_gradients(gate.gated_depthwise, conv, x))
    finally:
        torch.set_num_threads(before)
    torch.testing.assert_close(*results, atol=0, rtol=0)
