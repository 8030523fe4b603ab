"""A twin has the fast paths, shares the weights, and leaves its network as it is."""

import torch
from torch import Tensor, nn

from vsr.ops import Conv2d, accelerated, synchronized


class Remembering(nn.Module):
    def __init__(self) -> None:
        super().__init__()
        self.body = nn.Sequential(nn.Conv2d(3, 4, 3, padding=1), nn.BatchNorm2d(4), nn.ReLU())
        self.gain = 1.0

    def forward(self, x: Tensor) -> Tensor:
        self.features = self.body(x)
        return self.gain * self.features


def test_the_network_keeps_its_classes_and_attributes():
    network = Remembering()
    before = [(type(layer), dict(vars(layer))) for layer in network.modules()]
    twin = accelerated(network).eval()
    assert type(twin.body[0]) is Conv2d
    assert [(type(layer), vars(layer)) for layer in network.modules()] == before


def test_training_the_twin_trains_the_network_also_after_a_change_of_type():
    network = Remembering()
    twin = accelerated(network)
    network.double()
    twin(torch.rand(2, 3, 8, 8).double()).sum().backward()
    assert all(parameter.grad is not None for parameter in network.parameters())
    assert network.body[1].num_batches_tracked == 1
    assert network.body[1].running_mean.any()


def test_a_synchronized_twin_follows_mode_attributes_and_layers_and_hands_back_what_it_keeps():
    network = Remembering()
    twin = accelerated(network)
    network.eval()
    network.gain = 3.0
    network.body[2] = nn.Tanh()
    x = torch.rand(2, 3, 8, 8)
    with synchronized(twin, network):
        found = twin(x)
    torch.testing.assert_close(3 * network.features, found)
    torch.testing.assert_close(found, network(x))
    assert type(network.body[0]) is nn.Conv2d


def test_what_is_set_on_the_layers_of_a_synchronized_twin_lasts():
    network = Remembering()
    twin = accelerated(network)
    with synchronized(twin, network):
        twin.body[1].momentum = 0.5
        twin.body[2] = nn.Tanh()
    with synchronized(twin, network):
        for each in (twin, network):
            assert each.body[1].momentum == 0.5
            assert isinstance(each.body[2], nn.Tanh)


def test_a_hook_gets_the_layer_that_it_was_put_on():
    network = Remembering()
    seen = []
    network.body[0].register_forward_hook(lambda layer, *_: seen.append(layer))
    accelerated(network)(torch.rand(2, 3, 8, 8))
    assert seen == [network.body[0]]
    assert type(network.body[0]) is nn.Conv2d


def test_a_layer_in_two_places_stays_one():
    conv = nn.Conv2d(3, 3, 1)
    twin = accelerated(nn.Sequential(conv, conv))
    assert twin[0] is twin[1]
