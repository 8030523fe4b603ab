"""FastDVDnet: the official outputs, and the forms of its noise level."""

import pytest
import torch
from golden.verify import check_official

import vsr
from vsr.archs import FastDVDnet


def small(**arguments):
    torch.manual_seed(0)
    return FastDVDnet(num_feat=4, num_frame_feat=2, **arguments).eval()


def test_it_has_the_official_keys_and_outputs():
    check_official("fastdvdnet")


@pytest.mark.parametrize("shape", [(), (2,), (2, 1, 1, 1), (2, 5, 1, 1, 1), (2, 1, 8, 12), (2, 5, 1, 8, 12)])
def test_every_form_of_one_noise_level_gives_the_same_result(shape):
    network, x = small(), torch.rand(2, 5, 3, 8, 12)
    expected = network(x, 0.2)
    torch.testing.assert_close(network(x, noise_map=torch.full(shape, 0.2)), expected)
    assert not torch.allclose(network(x, 0.1), expected)


def test_without_a_noise_map_it_takes_the_default_level():
    network, x = small(default_noise=51), torch.rand(1, 5, 3, 8, 8)
    torch.testing.assert_close(network(x), network(x, 0.2))


def test_a_map_of_another_size_is_refused():
    with pytest.raises(ValueError, match=r"noise_map: expected a number or maps \(b, 1, 8, 8\), got \(1, 3, 8, 8\)"):
        small()(torch.rand(1, 5, 3, 8, 8), torch.rand(1, 3, 8, 8))


def test_a_file_of_the_authors_format_restores_a_clip_with_a_noise_level(tmp_path):
    network, clip = small(), torch.rand(5, 3, 8, 12)
    torch.save({f"module.{name}": value for name, value in network.state_dict().items()}, tmp_path / "model.pth")
    restored = vsr.restore(vsr.load_network(tmp_path / "model.pth"), clip, noise_map=0.2)
    torch.testing.assert_close(restored[2], network(clip[None], 0.2)[0], rtol=1e-4, atol=1e-4)
