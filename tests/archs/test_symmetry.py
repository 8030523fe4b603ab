"""Symmetric convolutions: mirroring the input mirrors the output, before and after training."""

import copy
import io

import pytest
import torch
import torch.nn.functional as F
from torch import nn

from vsr.archs.symmetry import Places, Vectors, keep_symmetric, make_symmetric, symmetric_part
from vsr.ops.twins import with_weights

TURNS = {"columns": lambda x: x.flip(-1), "rows": lambda x: x.flip(-2), "quarter": lambda x: x.rot90(1, (-2, -1))}


def slopes(picture):
    return torch.cat(torch.gradient(picture, dim=(3, 2)), 1)


def train(layers, channels):
    optimizer = torch.optim.AdamW(layers.parameters(), lr=0.02)
    for _ in range(3):
        optimizer.zero_grad()
        out = layers(torch.randn(2, channels, 6, 5))
        F.mse_loss(out, torch.randn_like(out)).backward()
        optimizer.step()


@pytest.mark.parametrize("turn", TURNS.values(), ids=TURNS)
@pytest.mark.parametrize("side", [1, 2, 3, 4])
def test_trained_layers_turn_their_places_with_the_picture(side, turn):
    torch.manual_seed(0)
    channels = 2 * side**2
    layers = nn.Sequential(nn.Conv2d(3, channels, 3, padding=1), nn.ReLU(), nn.Conv2d(channels, channels, 5, padding=2))
    make_symmetric(layers, [Places(1), Vectors(2)], [Places(channels, side)])
    before = layers[0].weight.clone()
    train(layers, 3)

    def enlarged(picture):
        return F.pixel_shuffle(layers(torch.cat((picture, slopes(picture)), 1)), side)

    picture = torch.randn(1, 1, 7, 9)
    torch.testing.assert_close(enlarged(turn(picture)), turn(enlarged(picture)))
    assert not torch.allclose(layers[0].weight, before)


@pytest.mark.parametrize("turn", TURNS.values(), ids=TURNS)
def test_vectors_turn_like_the_slopes_of_a_picture(turn):
    torch.manual_seed(0)
    layer = nn.Conv2d(1, 2, 3, padding=1)
    make_symmetric(layer, [Places(1)], [Vectors(2)])
    train(layer, 1)

    def along_slopes(picture):
        return (layer(picture) * slopes(picture)).sum(1)

    picture = torch.randn(1, 1, 7, 9)
    assert along_slopes(picture).any()
    torch.testing.assert_close(along_slopes(turn(picture)), turn(along_slopes(picture)))


def test_a_gradient_is_the_mean_of_those_of_all_eight_turned_samples():
    torch.manual_seed(0)
    tied, plain = nn.Conv2d(3, 4, 3, padding=1), nn.Conv2d(3, 4, 3, padding=1)
    make_symmetric(tied, [Places(3)], [Places(4, 2)])
    plain.load_state_dict(tied.state_dict())
    lq, gt = torch.randn(1, 3, 6, 6), torch.randn(1, 1, 12, 12)

    def all_eight(x):
        return torch.cat([side.rot90(quarters, (2, 3)) for side in (x, x.mT) for quarters in range(4)])

    F.mse_loss(F.pixel_shuffle(tied(lq), 2), gt).backward()
    F.mse_loss(F.pixel_shuffle(plain(all_eight(lq)), 2), all_eight(gt)).backward()
    torch.testing.assert_close(tied.weight.grad, plain.weight.grad)
    torch.testing.assert_close(tied.bias.grad, plain.bias.grad)


def test_the_weights_start_about_as_large_as_those_of_a_plain_layer():
    torch.manual_seed(0)
    layer, features = nn.Conv2d(32, 32, 3), [Places(32, 4)]
    before = layer.weight.std().item()
    make_symmetric(layer, features, features)
    assert layer.weight.std().item() == pytest.approx(before, rel=0.1)
    torch.testing.assert_close(symmetric_part(layer.weight, features, features), layer.weight)


def saved_and_loaded(layer):
    torch.save(layer, file := io.BytesIO())
    file.seek(0)
    return torch.load(file, weights_only=False)


@pytest.mark.filterwarnings("error")
@pytest.mark.parametrize("copied", [copy.deepcopy, saved_and_loaded, lambda layer: with_weights(layer, lambda x: x)])
def test_a_copy_stays_symmetric_with_one_hook(copied):
    layer, features = nn.Conv2d(4, 4, 3), [Places(4, 2)]
    make_symmetric(layer, features, features)
    layer = copied(layer)
    keep_symmetric(layer)
    train(layer, 4)
    torch.testing.assert_close(symmetric_part(layer.weight, features, features), layer.weight)
    assert len(layer.weight._backward_hooks) == 1


def test_a_frozen_copy_gets_its_hooks_when_it_trains_again():
    layer = nn.Conv2d(1, 1, 3)
    make_symmetric(layer, [Places(1)], [Places(1)])
    layer = copy.deepcopy(layer.requires_grad_(False))
    keep_symmetric(layer)
    keep_symmetric(layer.requires_grad_())
    train(layer, 1)
    torch.testing.assert_close(layer.weight, layer.weight.mT.flip(-1))


@pytest.mark.parametrize("layer", [nn.Conv2d(5, 4, 3), nn.Conv2d(4, 8, 3), nn.Conv2d(4, 4, 3, groups=2)])
def test_a_layer_with_other_channels_is_refused(layer):
    with pytest.raises(ValueError, match="expected a convolution from 4 to 4 channels without groups, got Conv2d"):
        make_symmetric(layer, [Places(2), Vectors(2)], [Places(4, 2)])
