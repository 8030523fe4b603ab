"""spread_degradations: the clips of a test set cover the range of the degradations, without its mild end."""

import numpy as np
import pytest
import torch

from vsr.media.images import write_image
from vsr.registry import DATASETS

NOISE = {"type": "Noise", "prob": 0.9, "noise_range": [0, 20], "gaussian_noise_prob": 1}
SETS = [
    {"type": "VideoRecurrentTestDataset"},
    {"type": "VideoTestDataset", "num_frame": 1},
    {"type": "FMANetTestDataset", "num_frame": 1},
    {"type": "PairedImageDataset"},
    {"type": "PhotoClipTestDataset", "num_frame": 2, "gt_size": 32},
]


def grey_set(root, names, **arguments):
    for name in names:
        (root / name).mkdir(parents=True, exist_ok=True)
        write_image(root / name / "0.png", np.full((48, 48, 3), 128, np.uint8))
    shared = {"dataroot_gt": str(root), "scale": 1, "degradations": [NOISE], "spread_degradations": True}
    return DATASETS.build(shared | arguments)


def sigmas(dataset):
    return [float(dataset[index]["lq"].float().std()) for index in range(len(dataset))]


@pytest.mark.parametrize("option", SETS, ids=lambda option: option["type"])
def test_four_samples_go_from_mild_to_strong(tmp_path, option):
    found = sigmas(grey_set(tmp_path, "abcd", **option))
    assert found == sorted(found)
    assert 3 < found[0] < 10
    assert found[-1] > 15


@pytest.mark.parametrize("name", ["clip0", "other"])
def test_a_single_clip_gets_a_middle_strength_whatever_its_name(tmp_path, name):
    assert sigmas(grey_set(tmp_path, [name], **SETS[0])) == [pytest.approx(12, abs=3.5)]


def test_no_image_of_a_large_set_stays_clean_and_each_build_gives_the_same(tmp_path):
    first, second = (grey_set(tmp_path, map(str, range(40)), type="PairedImageDataset") for _ in range(2))
    assert min(sigmas(first)) > 2
    assert torch.equal(first[7]["lq"], second[7]["lq"])


@pytest.mark.parametrize(
    ("arguments", "got"), [({"gt_size": 16}, "a training set"), ({"degradations": [], "scale": 2}, "no degradations")]
)
def test_it_is_refused_where_it_would_do_nothing(tmp_path, arguments, got):
    with pytest.raises(ValueError, match=f"spread_degradations: expected a test set with degradations, got {got}"):
        grey_set(tmp_path, "a", type="PairedImageDataset", **arguments)
