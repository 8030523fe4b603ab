"""SPAN: official keys and outputs, and the convolutions that are fused for evaluation."""

import copy

import pytest
import torch
from golden.verify import build, check_outputs, manifest, model_ids, state_of

from vsr.archs.span import SPAN, Conv3XC
from vsr.ops import accelerate


@pytest.mark.parametrize("model_id", model_ids("span"))
def test_keys_and_outputs_are_the_official_ones(model_id: str) -> None:
    network = build(model_id)  # whose files hold any eval_conv: it counts for nothing
    assert [list(entry) for entry in state_of(network)] == manifest(model_id)["state_dict"]
    assert sum(p.numel() for p in network.parameters()) == manifest(model_id)["num_params"]
    check_outputs(network, model_id)


def unfused(conv, x):
    return conv.conv(torch.nn.functional.pad(x, (1, 1, 1, 1))) + conv.sk(x)


def test_the_fused_convolution_gives_what_the_four_give() -> None:
    torch.manual_seed(0)
    conv = Conv3XC(3, 5)
    x = torch.randn(2, 3, 6, 7)
    torch.testing.assert_close(conv.eval()(x), unfused(conv, x), rtol=1e-5, atol=1e-6)


def test_the_four_get_their_gradients_through_the_fused_convolution() -> None:
    torch.manual_seed(0)
    conv = Conv3XC(3, 5)
    x, grad = torch.randn(2, 3, 16, 17), torch.randn(2, 5, 16, 17)
    expected = unfused(conv, x)
    got, wanted = ((y, *torch.autograd.grad(y, list(conv.parameters()), grad)) for y in (conv(x), expected))
    torch.testing.assert_close(got, wanted, rtol=1e-4, atol=1e-4)
    torch.testing.assert_close(conv.eval()(x), expected, rtol=1e-5, atol=5e-6)


def test_it_follows_the_weights_that_are_trained() -> None:
    torch.manual_seed(0)
    network = SPAN(feature_channels=4, upscale=2)
    average = copy.deepcopy(network).requires_grad_(False)  # as a run has it, in eval mode from its first validation on
    x = torch.rand(1, 3, 5, 6)
    average.eval()(x)
    optimizer = torch.optim.SGD(network.parameters(), lr=1e-6)
    network(x).square().mean().backward()
    optimizer.step()
    for old, new in zip(average.parameters(), network.parameters(), strict=True):
        old.lerp_(new, 0.5)
    average.eval()
    trained = copy.deepcopy(average).train()
    torch.testing.assert_close(average(x), trained(x), rtol=1e-4, atol=1e-4)
    fused = {name: value for name, value in network.state_dict().items() if "eval_conv" in name}
    other = SPAN(feature_channels=4, upscale=2).eval()
    other.load_state_dict(network.state_dict() | dict.fromkeys(fused, torch.tensor(0.0)) | fused)
    assert torch.equal(other(x), network.eval()(x))


def test_without_norm_it_sees_pixels_as_they_are_and_its_file_has_the_mark() -> None:
    torch.manual_seed(0)
    plain = SPAN(feature_channels=4, upscale=2, norm=False).eval()
    same = SPAN(feature_channels=4, upscale=2, img_range=1.0, rgb_mean=[0.0]).eval()
    assert plain.state_dict().keys() - same.state_dict().keys() == {"no_norm"}
    same.load_state_dict(plain.state_dict(), strict=False)
    x = torch.rand(1, 3, 5, 6)
    assert torch.equal(plain(x), same(x))


def test_evaluation_never_runs_stale_weights() -> None:
    torch.manual_seed(0)
    conv, x = accelerate(Conv3XC(3, 5)).eval(), torch.randn(1, 3, 16, 17)
    with torch.no_grad():
        conv(x)
        conv.sk.weight.data.mul_(3)  # as BasicSR averages weights: no version counts it
        torch.testing.assert_close(conv(x), unfused(conv, x), rtol=1e-5, atol=1e-5)
    conv(x).sum().backward()
    assert conv.sk.weight.grad.any()


def test_an_activation_between_the_three_convolutions_runs() -> None:
    conv, x = accelerate(Conv3XC(3, 5)).eval(), torch.randn(1, 3, 6, 7)
    conv.conv.insert(1, torch.nn.ReLU())
    torch.testing.assert_close(conv(x), unfused(conv, x))
    assert "conv.2.weight" in conv.state_dict()


def test_a_file_with_only_the_folded_convolutions_restores_and_fine_tunes() -> None:
    torch.manual_seed(0)
    full, slim = (SPAN(feature_channels=4, upscale=2, norm=False) for _ in range(2))
    slim.load_state_dict({k: v for k, v in full.state_dict().items() if ".sk." not in k and ".conv." not in k})
    x = torch.rand(1, 3, 5, 6)
    expected = full.eval()(x)
    torch.testing.assert_close(slim.eval()(x), expected)
    torch.testing.assert_close(slim.train()(x), expected)
    slim(x).square().mean().backward()
    torch.optim.SGD(slim.parameters(), lr=0.1).step()
    assert not torch.equal(slim.conv_1.fused()[0], full.conv_1.fused()[0])
    assert slim.eval()(x).square().mean() < expected.square().mean()
