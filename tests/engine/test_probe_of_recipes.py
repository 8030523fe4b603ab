"""The probe covers every family of recipes, and rounding is no change to it."""

import pytest
import torch
from test_option_files import RUNS, place, reduced, save_pretrained, tree  # noqa: F401  (fixtures)

from vsr.config import load_options
from vsr.config.sections.datasets import validation_keys
from vsr.data.build import dataset_of
from vsr.engine.probing.prober import Prober
from vsr.engine.probing.training import input_shapes
from vsr.runs import probe
from vsr.weights.load import build_network
from vsr.weights.network_probe import seeded_readings

TRAININGS = [file for file in RUNS if "/test/" not in file]


def probes(options):
    prober = Prober()
    wanted = probe.Basis(code="", steps=2)
    return prober.training(options, wanted), prober.measuring(options, validation_keys(options.datasets), wanted)


@pytest.mark.slow
@pytest.mark.long_except("*nafssr_t_x4*")
@pytest.mark.parametrize("file", TRAININGS)
def test_a_recipe_is_probed_wholly_and_alike_by_other_kernels_and_threads(file, place):  # noqa: F811
    options = load_options(file, reduced(load_options(file)))
    save_pretrained(options)
    first = probes(options)
    assert [each.unchecked for each in first] == [{}, {}]
    assert {probe.SAMPLES, probe.NETWORK, probe.SCHEDULE, probe.OPTIMIZER, probe.STEP} <= set(first[0].readings)
    network = build_network(options.network_g.as_option())
    inputs = input_shapes(network, dataset_of(options, "train")[0, 0], options.scale)
    assert seeded_readings(network, inputs)  # as a training reads it, without the model class
    torch.set_num_threads(2)
    torch.backends.mkldnn.enabled = False
    try:
        second = probes(options)
    finally:
        torch.set_num_threads(1)
        torch.backends.mkldnn.enabled = True
    for one, other in zip(first, second, strict=True):
        assert probe.changed_topics(one.readings, other.readings) == []
