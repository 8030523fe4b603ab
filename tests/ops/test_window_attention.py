"""Window attention: the definition against a loop over pixels, and the compiled kernel against the definition."""

import itertools
import os

import pytest
import torch

from vsr.ops import library
from vsr.ops.window_attention import attention_op, definition, projection, window_attention

compiled = pytest.mark.skipif(
    os.environ.get("VSR_OPS") == "off" or not library.load("cpu", "window_attention"), reason="no compiled CPU kernels"
)
# batch, height, width, frames of queries and of keys, heads, their channels, size, shift, margin
WINDOWS = [
    (2, 4, 6, 1, 1, 2, 3, 2, 0, 0),
    (1, 14, 7, 1, 1, 3, 10, 7, 3, 0),
    (2, 4, 8, 3, 3, 2, 20, 4, 2, 0),
    (1, 6, 9, 1, 3, 1, 37, 3, 1, 0),
    (2, 8, 12, 1, 1, 2, 30, 4, 0, 1),
    (1, 1, 1, 1, 1, 1, 1, 1, 0, 2),
]


def inputs(case):
    """Return q, k, v and the bias in float64, and the other arguments."""
    b, h, w, t, u, heads, depth, size, shift, margin = case
    rng = torch.Generator().manual_seed(0)
    shapes = [(b, h, w, frames, heads * depth) for frames in (t, u, u)]
    shapes.append((heads, size**2 * t, (size + 2 * margin) ** 2 * u))
    tensors = [torch.randn(shape, generator=rng, dtype=torch.float64).requires_grad_() for shape in shapes]
    return tensors, (size, shift, margin, 0.4)


def in_float32(tensors):
    return [tensor.detach().float().requires_grad_() for tensor in tensors]


@pytest.mark.parametrize("case", WINDOWS)
@torch.no_grad()
def test_a_pixel_attends_to_its_window_and_not_across_the_border(case):
    (q, k, v, bias), (size, shift, margin, scale) = inputs(case)
    _, h, w, t, u, heads, depth = case[:7]
    out = definition(q, k, v, bias, size, shift, margin, scale)
    k, v = (torch.nn.functional.pad(x, (0, 0, 0, 0, *[size + margin] * 4)) for x in (k, v))
    side = size + 2 * margin
    for y, x in itertools.product(range(h), range(w)):
        row, column = (y - shift) % size, (x - shift) % size
        around = [part[:, y - row + size :, x - column + size :][:, :side, :side] for part in (k, v)]
        keys, values = (part.reshape(-1, side * side * u, heads, depth) for part in around)
        logits = torch.einsum("bthd,bnhd->bhtn", q[:, y, x].unflatten(2, (heads, depth)), keys) * scale
        logits += bias.unflatten(1, (size, size, t))[:, row, column]
        if not margin:
            logits[..., keys[0, :, 0, 0] == 0] = -torch.inf  # outside the image
        torch.testing.assert_close(out[:, y, x], torch.einsum("bhtn,bnhd->bthd", logits.softmax(3), values).flatten(2))


def check_windows(case):
    exact, settings = inputs(case)
    single = in_float32(exact)
    out, expected = attention_op(*single, *settings), definition(*exact, *settings)
    grad = torch.randn(out.shape, generator=torch.Generator().manual_seed(1))
    gradients = torch.autograd.grad(out, single, grad), torch.autograd.grad(expected, exact, grad.double())
    for got, wanted in [(out, expected), *zip(*gradients, strict=True)]:
        assert (got - wanted).abs().max() < 5e-6 * max(1, wanted.abs().max().item())


@compiled
@pytest.mark.parametrize("case", WINDOWS)
def test_the_kernel_has_the_results_and_gradients_of_the_definition(case):
    check_windows(case)


@compiled
def test_strides_and_threads_change_no_bit():
    tensors, settings = inputs(WINDOWS[4])
    q, k, v, bias = in_float32(tensors)
    expected, threads = attention_op(q, k, v, bias, *settings), torch.get_num_threads()
    transposed = q.transpose(1, 2).contiguous().transpose(1, 2)
    try:
        torch.set_num_threads(3)
        out = attention_op(transposed, *torch.cat((k, v), 4).chunk(2, 4), bias, *settings)
        gradients = torch.autograd.grad(out.sum(), (q, k, v))
    finally:
        torch.set_num_threads(threads)
    assert torch.equal(out, expected)
    torch.testing.assert_close(gradients, torch.autograd.grad(expected.sum(), (q, k, v)), rtol=0, atol=0)


@compiled
@torch.no_grad()
def test_large_logits_stay_finite_and_nan_stays_in_its_window():
    tensors, settings = inputs(WINDOWS[0])
    q, k, v, bias = in_float32(tensors)
    k[0, 0, 0] = torch.nan
    out = attention_op(1e12 * q, k, v, bias, *settings)
    assert out[0, :2, :2].isnan().all()
    assert out.isnan().sum() == out[0, :2, :2].numel()
    torch.testing.assert_close(out[1], definition(1e12 * q, k, v, bias, *settings)[1])


@compiled
def test_a_gradient_penalty_has_the_gradients_of_the_definition():
    tensors, settings = inputs(WINDOWS[0])
    found = []
    for attend, values in ((attention_op, in_float32(tensors)), (definition, in_float32(tensors))):
        gradients = torch.autograd.grad(attend(*values, *settings).square().sum(), values, create_graph=True)
        found.append(torch.autograd.grad(sum(g.square().sum() for g in gradients), values))
    torch.testing.assert_close(*found, rtol=1e-4, atol=1e-3)


@compiled
@pytest.mark.parametrize(
    ("settings", "part"), [((4, 0, 0), "multiples"), ((2, 2, 0), "shift"), ((2, 1, 1), "not both"), ((2, 0, 1), "bias")]
)
def test_the_kernel_refuses_windows_that_do_not_fit(settings, part):
    with pytest.raises(RuntimeError, match=part):
        attention_op(*in_float32(inputs(WINDOWS[0])[0]), *settings, 1.0)


def test_autocast_and_dropout_have_their_effect():
    torch.manual_seed(0)
    x, bias = torch.randn(1, 4, 4, 6), torch.randn(2, 4, 4, requires_grad=True)
    project = projection(torch.nn.Linear(6, 18))
    expected = window_attention(x, project, bias, 2, shift=1)
    with torch.autocast("cpu", torch.bfloat16):
        torch.testing.assert_close(
            window_attention(x, project, bias, 2, shift=1), expected.bfloat16(), atol=0.03, rtol=0
        )
    assert not torch.allclose(window_attention(x, project, bias, 2, shift=1, dropout=0.5), expected, atol=0.1)
