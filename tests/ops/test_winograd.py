"""Convolutions by Winograd's filtering: the compiled kernels against plain convolutions, forwards and backwards."""

import os

import pytest
import torch
import torch.nn.functional as F
from torch import nn
from torch.library import opcheck
from torch.utils.flop_counter import FlopCounterMode

from vsr.ops import library, winograd

compiled = pytest.mark.skipif(
    os.environ.get("VSR_OPS") == "off" or not library.load("cpu", "winograd_conv"), reason="no compiled CPU kernels"
)
# batch, inputs, outputs, height, width, side of the kernel: parts of tiles, of vectors and of blocks of a kernel
SHAPES = [(2, 8, 16, 9, 14, 3), (1, 19, 5, 4, 4, 3), (1, 3, 40, 1, 7, 3), (3, 16, 2, 13, 6, 7), (1, 5, 33, 50, 41, 5)]


def pictures(shape: tuple[int, ...]) -> list[torch.Tensor]:
    """Input, weight, bias and a picture to add, in float64."""
    b, c, k, h, w, side = shape
    rng = torch.Generator().manual_seed(0)
    sizes = ((b, c, h, w), (k, c, side, side), (k,), (b, k, h, w))
    return [torch.randn(size, generator=rng, dtype=torch.float64).requires_grad_() for size in sizes]


@compiled
@pytest.mark.parametrize("shape", SHAPES)
@pytest.mark.parametrize("slope", [0.0, 0.1, None])  # None: a picture is added instead
def test_results_and_gradients_are_those_of_a_plain_convolution(shape: tuple[int, ...], slope: float | None) -> None:
    check_shape(shape, slope)


def check_shape(shape: tuple[int, ...], slope: float | None) -> None:
    """Compare outputs and gradients with those of PyTorch's convolution in float64."""
    exact = pictures(shape)
    single = [value.detach().float().requires_grad_() for value in exact]
    expected = F.conv2d(*exact[:3], padding=shape[-1] // 2)
    expected = expected + exact[3] if slope is None else F.leaky_relu(expected, slope)
    chosen = {"add": single[3]} if slope is None else {"slope": slope}
    out = winograd.conv2d(*single[:3], **chosen)
    grad = torch.randn(out.shape, generator=torch.Generator().manual_seed(1))
    out.backward(grad)
    expected.backward(grad.double())
    for got, wanted in [(out, expected), *((a.grad, b.grad) for a, b in zip(single, exact, strict=True))]:
        if wanted is not None:
            assert (got - wanted).abs().max() < 5e-6 * max(1, wanted.abs().max().item())


@compiled
def test_a_gradient_penalty_has_the_gradients_of_a_plain_convolution() -> None:
    found = []
    for convolve in (lambda *a: winograd.conv2d(*a, slope=0.1), lambda *a: F.leaky_relu(F.conv2d(*a, padding=1), 0.1)):
        values = [value.detach().float().requires_grad_() for value in pictures((1, 3, 4, 6, 5, 3))[:3]]
        gradients = torch.autograd.grad(convolve(*values).square().sum(), values, create_graph=True)
        found.append(torch.autograd.grad(sum(g.square().sum() for g in gradients), values))
    torch.testing.assert_close(*found, rtol=1e-4, atol=1e-2)  # of values of some 1e5


@compiled
def test_an_image_gives_the_same_bits_in_any_batch_and_with_any_number_of_threads() -> None:
    x, weight = torch.randn(3, 8, 21, 22), torch.randn(8, 8, 3, 3)
    together, threads = winograd.conv2d(x, weight, None), torch.get_num_threads()
    try:
        torch.set_num_threads(3 - min(threads, 2))
        assert torch.equal(winograd.conv2d(x[1:2], weight, None), together[1:2])
    finally:
        torch.set_num_threads(threads)


@pytest.mark.slow
def test_the_ops_keep_the_rules_of_pytorch() -> None:
    x, weight, bias, add = (value.detach().float() for value in pictures((1, 3, 4, 5, 6, 3)))
    last = [picture.permute(0, 2, 3, 1).contiguous() for picture in (x, add)]
    opcheck(winograd.conv_op, (last[0], weight.requires_grad_(), bias, None, 0.1))
    opcheck(winograd.conv_op, (last[0].requires_grad_(), weight, None, last[1], 1.0))
    opcheck(winograd.weight_gradient_op, (last[0].detach(), last[1], 3))


def test_the_layer_is_a_plain_convolution_for_unsupported_inputs() -> None:
    layer = winograd.Conv2d(4, 4, 3, padding=1)
    plain = nn.Conv2d(4, 4, 3, padding=1)
    plain.load_state_dict(layer.state_dict())
    small, x = torch.randn(1, 4, 5, 5), torch.randn(1, 4, 40, 40)
    assert not winograd.usable(small, layer.weight)
    assert not winograd.usable(x.double(), layer.weight.double())
    assert torch.equal(layer(small, slope=0.0), F.relu(plain(small)))
    assert torch.equal(layer(small, add=small), small + plain(small))
    with torch.autocast("cpu", torch.bfloat16):
        assert layer(x).dtype == torch.bfloat16
    torch.testing.assert_close(layer(x), plain(x), rtol=1e-4, atol=1e-5)


@pytest.mark.parametrize(("factor", "slope"), [(2, 0.1), (3, 1.0)])
def test_the_layer_shuffles_pixels_as_pytorch_does(factor: int, slope: float) -> None:
    torch.manual_seed(0)
    layer, x = winograd.Conv2d(4, 3 * factor**2, 3, padding=1), torch.randn(2, 4, 16, 19, requires_grad=True)
    layer.channels_last = True
    out = layer(x, slope, shuffle=factor)
    expected = F.leaky_relu(F.pixel_shuffle(F.conv2d(x, layer.weight, layer.bias, padding=1), factor), slope)
    grad = torch.randn(out.shape)
    got, wanted = ((y, *torch.autograd.grad(y, (x, *layer.parameters()), grad)) for y in (out, expected))
    torch.testing.assert_close(got, wanted, rtol=1e-4, atol=2e-4)


def test_flop_counters_and_function_transforms_see_a_plain_convolution() -> None:
    layer, x = winograd.Conv2d(4, 5, 3, padding=1), torch.randn(1, 4, 20, 20, requires_grad=True)
    with FlopCounterMode(display=False) as counter:
        layer(x)
    assert counter.get_total_flops() == 2 * 20 * 20 * 4 * 5 * 9
    torch.testing.assert_close(torch.func.grad(lambda x: layer(x).sum())(x), torch.autograd.grad(layer(x).sum(), x)[0])


@pytest.mark.parametrize(
    "settings",
    [
        {"padding": 2, "dilation": 2},
        {"padding": 1, "padding_mode": "circular"},
        {"padding": 1, "stride": 2},
        {"padding": 1, "groups": 2},
        {"padding": 0},
        {"padding": (1, 2)},
        {"padding": "same", "kernel_size": (3, 5)},
        {"padding": 2, "kernel_size": 4},
    ],
    ids=str,
)
def test_the_layer_computes_what_its_settings_say(settings: dict[str, object]) -> None:
    plain, x = nn.Conv2d(4, 4, **{"kernel_size": 3} | settings), torch.randn(1, 4, 20, 20)
    layer = winograd.Conv2d(4, 4, 3, padding=1)
    layer.channels_last = True
    layer(x)
    vars(layer).update(vars(plain))  # also after its first call
    assert torch.equal(layer(x), plain(x))


def test_the_layer_follows_a_parametrization_and_a_subclass() -> None:
    class Doubled(winograd.Conv2d):
        def _conv_forward(self, x, weight, bias):
            return super()._conv_forward(x, 2 * weight, bias)

    x = torch.randn(1, 4, 20, 20).to(memory_format=torch.channels_last)
    layer = Doubled(4, 4, 3, padding=1)
    assert torch.equal(layer(x), F.conv2d(x, 2 * layer.weight, layer.bias, padding=1))
    layer = winograd.Conv2d(4, 4, 3, padding=1)
    nn.utils.parametrize.register_parametrization(layer, "weight", nn.Tanh())
    assert torch.equal(layer(x), F.conv2d(x, layer.weight, layer.bias, padding=1))
