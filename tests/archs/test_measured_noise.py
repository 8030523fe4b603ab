"""DRUNet and FDnCNN of spandrel get the noise level of each image. The expected level is the one that was added."""

import pytest
import skimage.data
import torch

from vsr.archs.from_spandrel import measure_noise

PHOTO = torch.from_numpy(skimage.data.chelsea()).permute(2, 0, 1)[None] / 255
LEVELS = (5, 15, 40)


def noisy(photo):
    levels = torch.tensor(LEVELS).view(-1, 1, 1, 1) / 255
    noise = torch.randn(len(LEVELS), *photo.shape[1:], generator=torch.Generator().manual_seed(0))
    return (photo + levels * noise).clamp(0, 1)


@pytest.mark.parametrize("channels", [1, 3])
def test_each_image_of_a_batch_has_its_own_level(channels):
    assert (255 * measure_noise(noisy(PHOTO[:, :channels]))).flatten().tolist() == pytest.approx(LEVELS, rel=0.12)


def test_black_bars_do_not_lower_the_level():
    images = noisy(PHOTO)
    images[..., :200, :] = 0
    assert (255 * measure_noise(images)).flatten().tolist() == pytest.approx(LEVELS, rel=0.12)


def test_fur_and_a_blank_image_are_no_noise():
    assert 255 * measure_noise(PHOTO) < 2
    assert measure_noise(torch.ones(1, 3, 8, 8)) == 0
