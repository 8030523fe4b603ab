"""The network of every recipe has an output for noise, and rounding is no change to it."""

import pytest
import torch
from test_option_files import RUNS, place, reduced, save_pretrained, tree  # noqa: F401  (fixtures)

from vsr.config import load_options
from vsr.data.build import dataset_of
from vsr.engine.records import input_shapes
from vsr.models.build import build_model
from vsr.runs.weights.noise_output import output_of

TRAININGS = [file for file in RUNS if "/test/" not in file]
CPU = torch.device("cpu")


@pytest.mark.slow
@pytest.mark.long_except("*nafssr_t_x4*")
@pytest.mark.parametrize("file", TRAININGS)
def test_other_kernels_give_the_same_output(file, place):  # noqa: F811
    options = load_options(file, reduced(load_options(file)))
    save_pretrained(options)
    inputs = input_shapes(build_model(options, CPU, train=False), dataset_of(options, "train")[0, 0])
    first = output_of(options.network_g.as_option(), inputs, CPU, None)
    with torch.backends.mkldnn.flags(enabled=False):
        second = output_of(options.network_g.as_option(), inputs, CPU, None)
    assert not first.differs_from(second)
