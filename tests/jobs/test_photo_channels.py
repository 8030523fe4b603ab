"""Photos keep what they are on their way through a network; the networks here enlarge by repeating pixels."""

import numpy as np
import pytest
import torch
from torch import Tensor, nn

from vsr.jobs.feed import Feed
from vsr.jobs.job import RestoreJob
from vsr.jobs.photos.channels import PhotoRestorer, resize, restore_photo
from vsr.media.photo_files import Photo
from vsr.utils.resize import imresize


class Repeating(nn.Module):
    """Doubles the size; remembers what it was given."""

    scale = 2

    def __init__(self, channels: int = 3, kind: str = "restoration") -> None:
        super().__init__()
        self.num_in_ch, self.kind, self.seen = channels, kind, []

    def forward(self, x: Tensor) -> Tensor:
        assert x.shape[1] == self.num_in_ch * (2 if self.kind == "stereo" else 1)
        self.seen.append(x)
        return x.repeat_interleave(2, -1).repeat_interleave(2, -2)


def doubled(pixels: np.ndarray) -> np.ndarray:
    return pixels.repeat(2, 0).repeat(2, 1)


@pytest.mark.parametrize("wanted", [1, 3])
@pytest.mark.parametrize("channels", [1, 2, 3, 4])
@pytest.mark.parametrize("kind", [np.uint8, np.uint16])
def test_every_level_of_every_channel_survives(kind: type, channels: int, wanted: int) -> None:
    pixels = np.random.default_rng(0).integers(1, np.iinfo(kind).max, (6, 5, channels), kind, endpoint=True)
    photo = Photo(pixels, b"profile", b"exif", (72.0, 72.0))
    result = restore_photo(Repeating(wanted), photo)
    np.testing.assert_array_equal(result.pixels, doubled(pixels))
    assert result.pixels.dtype == kind
    assert (result.icc_profile, result.exif, result.dpi) == (b"profile", b"exif", (72.0, 72.0))


def test_alpha_is_enlarged_bicubically_if_wanted_and_opaque_alpha_is_free() -> None:
    pixels = np.full((4, 4, 4), 200, np.uint8)
    pixels[:2, :, 3] = 1
    network = Repeating()
    result = restore_photo(network, Photo(pixels), alpha="bicubic")
    assert len(network.seen) == 1
    assert len(np.unique(result.pixels[..., 3])) > 2  # a soft edge, where the network makes a hard one
    pixels[..., 3] = 255
    assert restore_photo(network, Photo(pixels)).pixels[..., 3].min() == 255
    assert len(network.seen) == 2


def test_opaque_and_invisible_pixels_stay_so() -> None:
    pixels = np.full((4, 8, 4), 255, np.uint8)
    pixels[:, 4:, 3] = 0
    alpha = restore_photo(lambda x: 0.9 * x + 0.05, Photo(pixels)).pixels[..., 3]
    np.testing.assert_array_equal(alpha, [[255, 255, 255, 242, 13, 0, 0, 0]] * 4)


def test_colours_of_invisible_pixels_do_not_reach_the_network() -> None:
    pixels = np.zeros((9, 9, 4), np.uint8)
    pixels[3:6, 3:6] = 240, 120, 60, 255
    network = Repeating()
    restore_photo(network, Photo(pixels))
    expected = torch.tensor([240, 120, 60]).view(3, 1, 1).expand(3, 9, 9) / 255
    np.testing.assert_allclose(network.seen[0][0], expected, atol=1e-6)


def test_another_scale_is_reached_by_antialiased_resizing() -> None:
    pixels = np.random.default_rng(1).integers(0, 256, (20, 30, 3), np.uint8)
    result = restore_photo(Repeating(), Photo(pixels), outscale=1.5).pixels
    assert result.shape == (30, 45, 3)
    expected = imresize(doubled(pixels), 0.75).astype(int)
    assert abs(result[4:-4, 4:-4] - expected[4:-4, 4:-4]).max() <= 1  # borders are continued otherwise


def test_resizing_is_the_bicubic_of_the_field() -> None:
    image = torch.rand(1, 3, 12, 10)
    inner = (..., slice(12, -12), slice(12, -12))
    np.testing.assert_allclose(resize(image, 48, 40)[inner], imresize(image, 4)[inner], atol=1e-5)


def restore_pair(network, left, right, **options):
    return PhotoRestorer(RestoreJob.of(network, **options), views=2)([Photo(left), Photo(right)], Feed())


def test_a_pair_passes_a_stereo_network_together_and_others_one_by_one() -> None:
    left, right = (np.random.default_rng(i).integers(0, 256, (4, 6, 3), np.uint8) for i in range(2))
    for network in (Repeating(kind="stereo"), Repeating()):
        for together in (False, True):
            results = restore_pair(network, left, right, self_ensemble=together)
            np.testing.assert_array_equal(results[0].pixels, doubled(left))
            np.testing.assert_array_equal(results[1].pixels, doubled(right))
    with pytest.raises(ValueError, match="takes pairs"):
        restore_photo(Repeating(kind="stereo"), Photo(left))
    with pytest.raises(ValueError, match="4x6x3 and 4x5x3"):
        restore_pair(Repeating(kind="stereo"), left, right[:, 1:])


def test_values_that_are_not_finite_and_wrong_options_are_refused() -> None:
    photo = Photo(np.zeros((4, 4, 3), np.uint8))
    with pytest.raises(ValueError, match="NaN"):
        restore_photo(lambda x: x / 0, photo)
    with pytest.raises(ValueError, match="alpha: expected network or bicubic, got 'none'"):
        restore_photo(Repeating(), photo, alpha="none")
    with pytest.raises(ValueError, match="outscale"):
        restore_photo(Repeating(), photo, outscale=0)
