"""Window networks whose features are computed once a frame."""

import weakref
from collections.abc import Iterator, Sequence

import pytest
import torch
from inferring import infer
from torch import Tensor, nn

from vsr.archs.edvr import EDVR
from vsr.inference import restore
from vsr.inference.shortcuts import FeatureCache, extracts_once
from vsr.interfaces import WindowNetwork

SMALL = {"num_feat": 8, "num_frame": 3, "deformable_groups": 2, "num_extract_block": 1, "num_reconstruct_block": 1}


class Counting(WindowNetwork):
    """A window network that knows how many frames it extracted: the sum of a window's features."""

    temporal, num_frame, num_in_ch, center_frame_idx, scale = "window", 5, 3, 2, 1

    def __init__(self) -> None:
        super().__init__()
        self.extracted = 0
        self.alive: weakref.WeakSet[Tensor] = weakref.WeakSet()

    def extract(self, frames: Tensor) -> list[Tensor]:
        self.extracted += len(frames)
        features = [2 * frames, 3 * frames]
        self.alive.update(features)
        return features

    def reconstruct(self, pyramid: Sequence[Tensor], center: Tensor) -> Tensor:
        return pyramid[0].sum(1) + pyramid[1].amax(1) + center


def plain(network: nn.Module, clip: Tensor) -> Tensor:
    """The network's output if its feature extraction is hidden, so that nothing is reused."""

    class Plain(nn.Module):
        temporal, scale = "window", getattr(network, "scale", 1)
        num_frame = network.num_frame
        size_multiple = getattr(network, "size_multiple", 1)

        def forward(self, x: Tensor) -> Tensor:
            return network(x)

    return restore(Plain(), clip)


def test_every_frame_is_extracted_once_and_the_result_is_the_same() -> None:
    clip = torch.rand(12, 3, 4, 4)
    network = Counting()
    expected = plain(network, clip)
    network.extracted = 0
    torch.testing.assert_close(restore(network, clip), expected)
    assert network.extracted == 12


@pytest.mark.parametrize("size", [(8, 12), (7, 9)])
def test_edvr_restores_the_same_video(size: tuple[int, int]) -> None:
    torch.manual_seed(0)
    network = EDVR(**SMALL).eval()
    for parameter in network.parameters():
        nn.init.normal_(parameter, std=0.1)
    clip = torch.rand(6, 3, *size)
    torch.testing.assert_close(restore(network, clip), plain(network, clip), rtol=1e-4, atol=1e-5)


@pytest.mark.parametrize("options", [{"tile": 4, "tile_overlap": 2}, {"self_ensemble": True}])
def test_tiles_and_views_of_frames_are_computed_again(options: dict) -> None:
    network = Counting()
    views = 8 if "self_ensemble" in options else 9  # 3 x 3 tiles at 2 pixels' distance
    restore(network, torch.rand(5, 3, 8, 8), **options)
    assert network.extracted == 5 * 5 * views


def test_only_the_features_of_one_window_and_of_the_next_are_held() -> None:
    network = Counting()

    def frames() -> Iterator[Tensor]:
        for i in range(30):
            yield torch.full((3, 4, 4), i / 64)

    for i, _ in enumerate(restore(network, frames())):
        assert len(network.alive) <= 2 * 5, i
    assert i == 29


def test_frames_without_keys_are_recognised_by_their_pixels() -> None:
    network, clip = Counting(), torch.rand(1, 7, 3, 4, 4)
    cache = FeatureCache(network)
    results = [cache(clip[:, i : i + 5]) for i in range(3)]
    assert network.extracted == 7
    torch.testing.assert_close(results, [network(clip[:, i : i + 5]) for i in range(3)])


def test_frames_that_changed_are_not_taken_for_those_before() -> None:
    network = Counting()
    called = FeatureCache(network)
    window = torch.rand(1, 5, 3, 4, 4)
    called(window)
    window[0, 2, 0, 0, 0] += 1  # in the memory where the first window was
    torch.testing.assert_close(called(window), network(window))
    other = torch.rand(1, 5, 3, 6, 4)
    torch.testing.assert_close(called(other), network(other))


def test_several_windows_at_once_go_to_the_network_as_they_are() -> None:
    network, windows = Counting(), torch.rand(2, 5, 3, 4, 4)
    torch.testing.assert_close(FeatureCache(network)(windows), network(windows))


def test_input_that_edvr_refuses_is_refused() -> None:
    called = FeatureCache(EDVR(**SMALL).eval())
    for shape in ((1, 5, 3, 8, 8), (1, 3, 1, 8, 8)):
        with pytest.raises(ValueError, match=r"x: expected \(b, 3, 3, h, w\), got"):
            infer(called, torch.rand(shape))


def test_features_are_not_cached_if_extract_mixes_the_frames() -> None:
    class Mixing(Counting):
        def extract(self, frames: Tensor) -> list[Tensor]:
            return super().extract(frames - frames.mean(0))

    assert extracts_once(Counting())
    assert not extracts_once(Mixing())
