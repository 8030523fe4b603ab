"""Blur stages against scipy, and against what a camera does."""

from typing import Any

import numpy as np
import pytest
import torch
from scipy import ndimage
from torch.nn import functional as F

from vsr.data.degradations import blur as blur_stages
from vsr.data.degradations.blur import USM, BlurDown, DUFDown, FrameAverage, GaussianBlur, RandomBlur, SincFilter
from vsr.data.degradations.filters import kernel_of, shaped_kernel

RNG = np.random.default_rng(0)


@pytest.fixture
def image() -> np.ndarray:
    return np.random.default_rng(1).uniform(0, 255, (64, 96, 3)).astype(np.float32)


def published_bd(image: np.ndarray, scale: int, sigma: float) -> np.ndarray:
    """BD in float64, pixel by pixel, as MATLAB has it: fspecial, imfilter with 'replicate', img(s/2 : s : end-s/2).

    imfilter's output at i is the sum of h(k) x(i + k - floor((n + 1) / 2)), k = 1 ... n. At odd scales n is odd,
    and imresize's 'nearest' takes the middle pixel. Source: the scripts of KAIR (Vimeo-90K, UDM10), TTVSR and IRCNN.
    """
    n = 2 * int(np.ceil(3 * sigma)) + (2 if scale % 2 == 0 else 1)
    steps = np.arange(n) - (n - 1) / 2
    kernel = np.exp(-(steps[:, None] ** 2 + steps**2) / (2 * sigma**2))
    kernel /= kernel.sum()
    first = scale // 2 if scale % 2 == 0 else scale // 2 + 1  # of 1, 2, 3 ...
    rows, columns = (range(first, side + 1, scale) for side in image.shape[:2])
    offsets = np.arange(1, n + 1) - (n + 1) // 2
    result = np.empty((len(rows), len(columns), 3))
    for y, row in enumerate(rows):
        for x, column in enumerate(columns):
            ys = np.clip(row + offsets, 1, image.shape[0]) - 1
            xs = np.clip(column + offsets, 1, image.shape[1]) - 1
            result[y, x] = np.einsum("ij,ijc->c", kernel, image[np.ix_(ys, xs)].astype(np.float64))
    return result


@pytest.mark.parametrize("scale", [2, 3, 4])
def test_bd_equals_the_published_matlab_scripts(image: np.ndarray, scale: int) -> None:
    image = image[:48, :60]
    got = BlurDown(sigma=1.6).apply(image, None, RNG, (48 // scale, 60 // scale))
    np.testing.assert_allclose(got, published_bd(image, scale, 1.6), atol=1e-3)


def test_bd_at_x4_has_12_taps_about_the_middle_of_each_block() -> None:
    blur = BlurDown().blur(4)
    assert (len(blur.taps), blur.first, blur.mirrored) == (12, -4, False)  # -4 ... 7, whose middle is that of 0 ... 3
    np.testing.assert_allclose(blur.taps[6] / blur.taps[5], 1)
    np.testing.assert_allclose(blur.taps[7] / blur.taps[6], np.exp(-(1.5**2 - 0.5**2) / (2 * 1.6**2)))
    image = np.zeros((4, 8, 3), np.float32)
    image[:, 4:] = 100  # beyond the border stands the last pixel: a step has no echo
    low = BlurDown().apply(image, None, RNG, (1, 2))[0, :, 0]
    assert low[0] + low[1] == pytest.approx(100, abs=1e-3)


def test_dufs_form_is_scipys_gaussian_and_every_fourth_pixel(image: np.ndarray) -> None:
    expected = ndimage.gaussian_filter(image.astype(np.float64), (1.6, 1.6, 0), mode="mirror", truncate=4)[::4, ::4]
    np.testing.assert_allclose(DUFDown().apply(image, None, RNG, (16, 24)), expected, atol=1e-3)


@pytest.mark.parametrize("scale", [2, 3, 4])
def test_dufs_form_is_the_strided_convolution_of_duf(image: np.ndarray, scale: int) -> None:
    """Padding of 6 + 2 scale by reflection, stride scale, two outputs cut off at each side."""
    image = image[: 60 // scale * scale, :96]
    kernel = torch.from_numpy(shaped_kernel("iso", 13, sigma=(0.4 * scale, 0.4 * scale)))
    x = torch.from_numpy(image).permute(2, 0, 1)[:, None]
    x = F.conv2d(F.pad(x, (6 + 2 * scale,) * 4, "reflect"), kernel[None, None], stride=scale)[:, 0, 2:-2, 2:-2]
    size = image.shape[0] // scale, 96 // scale
    got = DUFDown().apply(image, None, RNG, size)
    np.testing.assert_allclose(got, x.permute(1, 2, 0).numpy()[: size[0], : size[1]], atol=1e-3)


def test_complete_options_of_earlier_runs_keep_their_data_with_a_note(
    image: np.ndarray, caplog: pytest.LogCaptureFixture
) -> None:
    caplog.set_level("INFO")
    blur_stages._log_duf.cache_clear()
    stage = BlurDown(sigma=None, kernel_size=13)  # as an options.yml has it whose option file said BlurDown alone
    np.testing.assert_array_equal(stage.apply(image, None, RNG, (16, 24)), DUFDown().apply(image, None, RNG, (16, 24)))
    assert [record.getMessage().split(". ")[-1] for record in caplog.records] == [
        "Remove kernel_size for BD, or set type: DUFDown to keep this form"
    ]


def test_bd_refuses_an_image_that_is_no_multiple_of_lq(image: np.ndarray) -> None:
    with pytest.raises(ValueError, match=r"BlurDown: expected .* a multiple of LQ's 15x24, got 64x96"):
        BlurDown().apply(image, None, RNG, (15, 24))


def test_the_gaussian_blur_draws_its_width_from_the_range(image: np.ndarray) -> None:
    stage = GaussianBlur(sigma=[0.5, 2.5])
    drawn = [stage.draw(RNG) for _ in range(300)]
    assert 0.5 <= min(drawn) < 0.6
    assert 2.4 < max(drawn) <= 2.5
    expected = ndimage.gaussian_filter(image.astype(np.float64), (2.0, 2.0, 0), mode="mirror", truncate=4)
    np.testing.assert_allclose(stage.apply(image, 2.0, RNG, (1, 1)), expected, atol=1e-3)
    assert stage.reach(4) == 10


def test_random_blur_draws_kernels_of_its_settings() -> None:
    rng = np.random.default_rng(0)
    only_sinc, no_sinc = (
        RandomBlur(sinc_prob=1.0),
        RandomBlur(sinc_prob=0.0, blur_sigma=[2.0, 2.0], kernel_list=["iso"], kernel_prob=[1]),
    )
    assert all(kernel_of(only_sinc.draw(rng)).min() < 0 for _ in range(20))  # it rings
    for _ in range(20):
        kernel = kernel_of(no_sinc.draw(rng))
        np.testing.assert_allclose(kernel, shaped_kernel("iso", len(kernel), sigma=(2.0, 2.0)), atol=1e-7)
    assert no_sinc.reach(4) == 10


def test_the_sinc_stage_keeps_a_flat_image_and_overshoots_at_an_edge() -> None:
    flat, edge = np.full((40, 40, 3), 90, np.float32), np.full((40, 40, 3), 50, np.float32)
    edge[:, 20:] = 200
    stage = SincFilter()
    kernel = stage.draw(np.random.default_rng(0))
    np.testing.assert_allclose(stage.apply(flat, kernel, RNG, (1, 1)), flat, atol=1e-2)
    assert stage.apply(edge, kernel, RNG, (1, 1)).max() > 205


def test_frames_are_averaged_in_linear_light() -> None:
    frames = [np.full((3, 2, 2), value, np.uint8) for value in (0, 255, 0)]
    assert FrameAverage(num_frame=3).average(frames)[0, 0, 0] == pytest.approx(85)
    assert FrameAverage(num_frame=3, gamma=2.2).average(frames)[0, 0, 0] == pytest.approx(255 * (1 / 3) ** (1 / 2.2))


def test_the_unsharp_mask_follows_its_definition() -> None:
    y, x = np.mgrid[:80, :90]
    image = np.repeat((120 + 60 * ((x // 15 + y // 20) % 2))[..., None], 3, 2).astype(np.float32)
    sigma = 0.3 * ((51 - 1) * 0.5 - 1) + 0.8

    def blur(values: np.ndarray) -> np.ndarray:
        return ndimage.gaussian_filter(values.astype(np.float64), (sigma, sigma, 0), mode="mirror", radius=25)

    residual = image - blur(image)
    mask = blur(np.abs(residual) > 10)
    expected = mask * np.clip(image + 0.5 * residual, 0, 255) + (1 - mask) * image
    np.testing.assert_allclose(USM().apply(image, None, RNG, (1, 1)), expected, atol=1e-2)
    assert np.abs(expected - image).max() > 10


def test_the_unsharp_mask_leaves_a_flat_image(image: np.ndarray) -> None:
    flat = np.full((60, 60, 3), 77, np.float32)
    np.testing.assert_allclose(USM().apply(flat, None, RNG, (1, 1)), flat, atol=1e-3)


@pytest.mark.parametrize(
    ("make", "message"),
    [
        (lambda: GaussianBlur(sigma=[0, 1]), "sigma: expected more than 0, got 0"),
        (lambda: GaussianBlur(sigma=[2, 1]), r"sigma: expected \[min, max\], got \[2, 1\]"),
        (lambda: GaussianBlur(sigma=[1, 2, 3]), r"sigma: expected \[min, max\]"),
        (lambda: GaussianBlur(sigma=[1, 2], kernel_size=4), "kernel_size: expected .*odd.*1.*, got 4"),
        (lambda: GaussianBlur(sigma=[1, 2], prob=2), "prob: expected a probability, 0 to 1, got 2"),
        (lambda: BlurDown(sigma=-1), "sigma: expected more than 0"),
        (lambda: BlurDown(kernel_size=0), "kernel_size: expected 1 or more, got 0"),
        (lambda: BlurDown(kernel_size=12).blur(3), "kernel_size: expected an odd number at scale 3, got 12"),
        (lambda: DUFDown(kernel_size=12), "kernel_size: expected .*odd.*1.*, got 12"),
        (lambda: RandomBlur(kernel_list=["isotropic"], kernel_prob=[1]), "kernel_list: expected kinds among iso"),
        (lambda: RandomBlur(kernel_list=["iso"]), r"kernel_prob: expected 1 shares of 0 or more \(kernel_list\)"),
        (lambda: RandomBlur(kernel_prob=[0] * 6), "kernel_prob: expected 6 shares"),
        (lambda: RandomBlur(betag_range=[0, 1]), "betag_range: expected more than 0"),
        (lambda: FrameAverage(num_frame=4), "num_frame: expected .*odd.*1.*, got 4"),
        (lambda: FrameAverage(num_frame=3, gamma=0), "gamma: expected more than 0"),
        (lambda: SincFilter(kernel_size=0), "kernel_size: expected an odd number"),
        (lambda: USM(threshold=-1), "threshold: expected 0 or more"),
    ],
)
def test_wrong_settings_are_refused(make: Any, message: str) -> None:
    with pytest.raises(ValueError, match=message):
        make()
