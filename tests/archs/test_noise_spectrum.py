"""The measured noise of MergeNet with keep_detail. The noise is known, so Wiener's formula gives the values."""

import pytest
import torch
import torch.nn.functional as F
from noisy_clips import SIGMA, with_noise, write_run

import vsr
from vsr.archs.noise_spectrum import NoiseSpectrum
from vsr.config import load_options
from vsr.inference import Runner
from vsr.models import build_model
from vsr.models.systems.noisy_targets import targets_of, with_detail

SHAPE = (2, 3, 96, 96)
GREY = torch.full(SHAPE, 0.5)


@pytest.fixture(autouse=True)
def _seed():
    torch.manual_seed(0)


def measured(noise=1, picture=GREY, detail=0):
    """Return the spectrum of frames that differ by ``detail``, and by noise of this standard deviation in each."""
    spectrum = NoiseSpectrum(3)
    for _ in range(8):
        spectrum.measure(2**0.5 * noise * torch.randn(SHAPE) + detail, picture, picture[:, :1] > 0)
    return spectrum


def kept_share(spectrum, difference, picture=GREY):
    return float((spectrum.excess(difference, picture) * difference).sum() / difference.square().sum())


def leaves(length=5, side=64):
    """Return clean frames (t, 3, side, side) whose lower half has strong, fine detail that is new in each frame."""
    clean = torch.full((length, 3, side, side), 0.5)
    clean[..., side // 2 :, :] += 3 * SIGMA * torch.randn(length, 1, side // 2, side)
    return clean


def test_noise_has_no_excess_and_detail_keeps_wieners_share():
    mostly_detail = 3 * torch.randn(2, 1, 96, 96) * (torch.arange(96) >= 36)
    spectrum = measured(detail=mostly_detail)
    assert spectrum.excess(torch.randn(SHAPE), GREY).square().mean() < 0.02

    detail = torch.randn(2, 1, 96, 96)  # in all three channels: three times the noise's variance in the brightness
    found = spectrum.excess(detail + torch.randn(SHAPE), GREY)
    assert float((found * detail).mean()) == pytest.approx(3 / (3 + 1), abs=0.06)


def test_each_brightness_has_its_own_noise():
    is_bright = (torch.arange(2) == 1).reshape(2, 1, 1, 1).expand(SHAPE)
    spectrum = measured(torch.where(is_bright, 3, 1), torch.where(is_bright, 0.9, 0.1))
    difference = 3**0.5 * torch.randn(2, 1, 96, 96).expand(SHAPE)  # as strong as the bright noise
    assert kept_share(spectrum, difference, GREY + 0.4) < 0.15
    assert kept_share(spectrum, difference, GREY - 0.4) > 0.8


def test_the_stronger_noise_of_another_clip_is_not_taken_for_detail():
    assert kept_share(measured(), 3 * torch.randn(SHAPE)) < 0.15


def test_colourful_detail_is_not_taken_for_stronger_noise():
    in_colour = 2 * torch.randn(SHAPE)  # with the noise, each colour has 5 times the variance of that alone
    difference = in_colour + 4 * torch.randn(2, 1, 96, 96) + torch.randn(SHAPE)
    found = measured().excess(difference, GREY)
    red_minus_blue = [each[:, 0] - each[:, 2] for each in (found, difference)]
    assert red_minus_blue[0].std() / red_minus_blue[1].std() == pytest.approx(4 / 5, abs=0.08)


def test_uneven_noise_as_a_codec_leaves_it_widens_the_margin_and_detail_does_not():
    strength = F.interpolate(torch.rand(2, 1, 4, 4), scale_factor=24)
    assert measured(2 * strength).margin() > 3
    assert measured().margin() < 1.3
    assert measured(detail=3 * strength * torch.randn(2, 1, 96, 96)).margin() < 1.1


def test_black_frames_measure_nothing_and_then_nothing_is_put_back():
    spectrum = measured(0, 0 * GREY)
    assert not spectrum.excess(torch.randn(SHAPE), GREY).any()


def test_grey_frames_that_are_stored_as_rgb_are_measured():
    spectrum = measured(0, detail=2**0.5 * torch.randn(2, 1, 96, 96))
    assert spectrum.typical.isfinite().all()
    assert kept_share(spectrum, 3 * torch.randn(2, 1, 96, 96).expand(SHAPE)) > 0.8


def test_targets_get_the_detail_of_the_centre_frame_but_not_its_noise():
    clean = leaves(side=96)
    sample = with_noise(clean)[None]
    targets = with_detail(targets_of(sample, 3), sample[:, 2], NoiseSpectrum(3), unit=1.0)
    errors = targets.residual(clean[2:3])
    assert errors[..., 56:88, 8:88].std() < 1.5 * SIGMA  # the neighbours themselves are 4.4 times the noise away
    of_the_noisy_centre = targets.residual(sample[:, 2])[..., 8:32, 8:88]
    assert of_the_noisy_centre.std() > 1.15 * SIGMA  # 1.41 between two frames, and 0 for a copy


def test_a_misaligned_target_keeps_its_low_weight():
    """At full weight, the noise that comes with the detail would teach the network to keep noise."""
    sample = with_noise(leaves(side=96))[None]
    targets = with_detail(targets_of(sample, 3), sample[:, 2], NoiseSpectrum(3), unit=1.0)
    of_leaves, of_the_still_half = targets.trust[..., 56:88, 8:88], targets.trust[..., 8:32, 8:88]
    assert of_leaves.mean() < of_the_still_half.mean() / 2


@pytest.mark.slow
def test_after_one_step_unaligned_detail_is_no_worse_than_the_input(tmp_path):
    clean = leaves()
    noisy = with_noise(clean)
    errors = {}
    for keeps in (False, True):
        network = f"network_g={{type: MergeNet, num_feat: 4, num_block: 0, num_frame: 5, keep_detail: {keeps}}}"
        options = load_options(write_run(tmp_path / str(keeps)), [network, "train.optim_g.lr=1e-4"])
        model = build_model(options, torch.device("cpu"), train=True)
        model.train_step([{"lq": noisy[None]}], 1)
        with torch.no_grad():
            errors[keeps] = model.network_g.eval()(noisy[None])[0] - clean[2]
    assert errors[False][:, 32:].std() > 2 * SIGMA
    assert errors[True][:, 32:].std() < SIGMA
    assert errors[True][:, :20].std() < 0.6 * SIGMA


def test_the_validation_prefers_a_result_that_keeps_unaligned_detail(tmp_path, monkeypatch):
    options = load_options(write_run(tmp_path), ["network_g={type: MergeNet, num_feat: 4, keep_detail: true}"])
    model = build_model(options, torch.device("cpu"), train=False)
    clean = leaves(side=96)

    def error_of(result):
        monkeypatch.setattr(Runner, "run", lambda *_: result)
        return model.own_values(result, {"lq": with_noise(clean)[None]})["neighbour_error"]

    assert error_of(clean[2:3]) < 0.7 * error_of(torch.full_like(clean[2:3], 0.5))


def test_the_smallest_frames_and_half_precision_work():
    network = vsr.build_network({"type": "MergeNet", "num_feat": 4, "keep_detail": True}).eval()
    network.spectrum = measured()
    frames = with_noise(torch.full((1, 3, 3, 4, 4), 0.5))
    with torch.no_grad():
        torch.testing.assert_close(
            network.bfloat16()(frames.bfloat16()).float(), network.float()(frames), atol=SIGMA, rtol=0
        )
