"""The range of a metric comes from GT or an argument, and ``score`` gives the values of a test."""

import math

import numpy as np
import pytest
import torch

import vsr
from vsr.media.images import read_image
from vsr.metrics import calculate_psnr, calculate_ssim, score

TRUTH = np.linspace(0, 1, 24 * 24 * 3).reshape(24, 24, 3)
TWENTY_DB = TRUTH + 0.1  # an error of a tenth of white everywhere; it exceeds white


def test_a_result_that_overshoots_keeps_the_range_of_its_gt():
    assert calculate_psnr(255 * TWENTY_DB, 255 * TRUTH) == pytest.approx(20)
    clamped = TWENTY_DB.clip(0, 1)
    assert calculate_psnr(TWENTY_DB, TRUTH) == pytest.approx(-10 * math.log10(np.mean((clamped - TRUTH) ** 2)))
    assert calculate_ssim(TWENTY_DB, TRUTH) == pytest.approx(calculate_ssim(255 * clamped, 255 * TRUTH))


def test_uint16_has_the_peak_of_its_type():
    truth = np.full((8, 8, 3), 1000, np.uint16)
    assert calculate_psnr(truth + 257, truth) == pytest.approx(20 * math.log10(255))


def test_dark_floats_of_whole_levels_are_in_0_to_255():
    truth = np.rint(5 * TRUTH)
    assert calculate_psnr(truth + 1, truth) == pytest.approx(20 * math.log10(255))


@pytest.mark.parametrize(
    ("restored", "truth", "white"),
    [
        (TRUTH, TWENTY_DB, 1),  # the result in the place of GT
        (2 * TWENTY_DB - 1, 2 * TRUTH - 1, 2),
        (4095 * TWENTY_DB, 4095 * TRUTH, 4095),
        (0 * TRUTH + 25.5, 0 * TRUTH, 255),
        (torch.tensor(255 * TWENTY_DB).permute(2, 0, 1), torch.tensor(255 * TRUTH).permute(2, 0, 1), 255),
    ],
)
def test_an_ambiguous_range_needs_the_argument(restored, truth, white):
    with pytest.raises(ValueError, match="data_range"):
        calculate_psnr(restored, truth)
    assert calculate_psnr(restored, truth, data_range=white) == pytest.approx(20, abs=1e-4)


@pytest.mark.parametrize("other", [np.uint8(255 * TRUTH), np.uint16(65535 * TRUTH), 255 * TRUTH])
def test_images_of_two_ranges_are_refused(other):
    for pair in ((TRUTH, other), (other, TRUTH)):
        with pytest.raises(ValueError, match="restored: expected the range of the target"):
            calculate_psnr(*pair)


def test_score_gives_the_values_of_a_test_in_every_form(tiny, clips):
    metrics = {
        "psnr": {"type": "calculate_psnr", "test_y_channel": True},
        "ssim": {"type": "calculate_ssim", "crop_border": 2, "test_y_channel": True},
    }
    run = vsr.train(tiny, {"train.total_iter": 1})
    tested = vsr.test(run, {"val.metrics": metrics})
    dataset = vsr.build_dataset(run.options.datasets["val"], scale=2, seed=0, key="val")
    clip = dataset.keys[0].partition("/")[0]
    samples = [dataset[i] for i, key in enumerate(dataset.keys) if key.startswith(f"{clip}/")]
    lq = torch.stack([sample["lq"][1] for sample in samples])
    gt = np.stack([read_image(path) for path in sorted((clips / "val" / clip).iterdir())])
    records = [record.metrics for record in tested.records["val"] if record.clip == clip]
    of_clip = pytest.approx({name: np.mean([values[name] for values in records]) for name in metrics}, abs=1e-3)

    network = vsr.load_network(run)
    tensor = vsr.restore(network, lq, padding="replicate")
    floats = tensor.permute(0, 2, 3, 1).numpy()
    assert score(tensor, gt, metrics) == of_clip
    assert score(floats, gt / 255, metrics) == of_clip
    assert score(vsr.restore(network, iter(lq), padding="replicate"), iter(gt), metrics) == of_clip
    assert score(floats[0], gt[0], metrics) == pytest.approx(records[0], abs=1e-3)


def test_score_clamps_and_measures_16_bits_unrounded():
    truth = np.full((16, 16, 3), 65535, np.uint16)
    assert score(np.full((16, 16, 3), 1.2), truth)["psnr"] == math.inf
    assert score(truth - 1, truth)["psnr"] == pytest.approx(20 * math.log10(65535))


@pytest.mark.parametrize(
    ("restored", "truth", "cause"),
    [
        ([TRUTH] * 2, [TRUTH] * 3, "only 2 in restored"),
        (255 * TRUTH, TRUTH, r"restored: expected floats in the range \[0, 1\]"),
        (TRUTH, 255 * TRUTH, r"gt: expected floats in the range \[0, 1\]"),
        (TRUTH[:12], TRUTH, "one size"),
        ([], [], "got none"),
    ],
)
def test_score_refuses_what_does_not_fit(restored, truth, cause):
    with pytest.raises(ValueError, match=cause):
        score(restored, truth)
