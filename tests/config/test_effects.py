"""What a change of an option affects, also in the stored options of earlier versions."""

from typing import Annotated

import pytest

import vsr.registry
from vsr.config import Trait
from vsr.config.dump import to_data
from vsr.config.effects import Difference, chosen_values, differences, effect_of
from vsr.config.traits import trait_at


@pytest.mark.parametrize(
    ("key", "effect"),
    [
        ("name", "place"),
        ("path.results_root", "place"),
        ("path.pretrain_network_g.stage", "result"),
        ("manual_seed", "seed"),
        ("train.total_iter", "length"),
        ("train.optim_g.lr", "rates"),
        ("train.optim_g.betas", "result"),
        ("train.scheduler.periods.0", "rates"),
        ("train.compile", "speed"),
        ("datasets.train.num_worker_per_gpu", "speed"),
        ("datasets.train.cache_data", "speed"),
        ("datasets.train.gt_size", "result"),
        ("datasets.val_2", "measurement"),
        ("datasets.val_2.dataroot_gt", "measurement"),
        ("datasets.val_2.cache_data", "speed"),
        ("val.metrics.psnr.crop_border", "measurement"),
        ("logger.of_another_version", "logs"),
        ("of_another_version.key", "result"),
    ],
)
def test_every_key_path_has_an_effect(key, effect):
    assert effect_of(key) == effect


def test_the_start_and_the_discriminator_belong_to_one_stage():
    own = ["name", "path.bgr_g", "path.pretrain_network_g.stage", "network_d.type", "train.optim_d.lr"]
    own += ["train.net_d_reg_every", "train.gp_weight"]
    shared = ["path.experiments_root", "train.optim_g.lr", "network_g.num_feat", "datasets.train.name"]
    assert [key for key in own + shared if trait_at(key).per_stage] == own


def test_differences_are_chosen_by_their_effects(case):
    before = case.load()
    now = case.load(case.good, "datasets.train.num_worker_per_gpu=7", "train.clip_grad.norm=2")
    assert differences(before, before) == []
    assert [each.key for each in differences(before, now, ["speed"])] == ["datasets.train.num_worker_per_gpu"]
    whole_section = Difference(key="train.clip_grad", before=None, now={"norm": 2.0, "value": None}, affects="result")
    assert differences(before, now, ["result", "rates"]) == [whole_section]


@pytest.mark.parametrize(
    ("section", "key", "default", "other"),
    [("train", "accumulate", 1, 4), ("network_g", "num_feat", 64, 8), ("logger", "keep_last", 5, 9)],
)
def test_a_key_that_an_earlier_version_lacks_counts_as_its_default(case, section, key, default, other):
    unchanged = case.load(case.good, f"{section}.{key}={default}")
    stored = to_data(unchanged)
    del stored[section][key]
    assert differences(stored, unchanged) == []
    assert chosen_values(stored) == chosen_values(unchanged)

    changed = case.load(case.good, f"{section}.{key}={other}")
    assert [(each.before, each.now) for each in differences(stored, changed)] == [(default, other)]
    assert chosen_values(changed) == {**chosen_values(stored), f"{section}.{key}": other}


def test_a_section_that_an_earlier_version_lacks_counts_as_its_default(case):
    stored = to_data(case.load())
    del stored["train"]["offset_watch"], stored["arrays"]
    assert differences(stored, case.load()) == []
    assert [each.key for each in differences(stored, case.load(case.good, "train.offset_watch=null"))] == [
        "train.offset_watch"
    ]


def test_a_section_that_is_switched_on_with_its_defaults_is_a_choice(case):
    frozen = case.load(case.good, "train.freeze={}")
    assert chosen_values(frozen) == {**chosen_values(case.load()), "train.freeze": {}}


def test_the_arguments_of_an_unknown_class_are_compared_as_they_are():
    before = {"network_g": {"type": "Gone", "depth": 3, "use_checkpoint": False}}
    now = {"network_g": {"type": "Gone", "depth": 3, "use_checkpoint": True, "gate": True}}
    found = {each.key: each.affects for each in differences(before, now)}
    assert found == {"network_g.use_checkpoint": "speed", "network_g.gate": "result"}


def test_options_that_were_not_stored_differ_from_none(case):
    assert differences({}, case.load()) == []


def test_a_class_says_that_an_argument_affects_only_the_speed(case):
    @vsr.registry.NETWORKS.register
    def Threaded(*, threads: Annotated[int, Trait(affects="speed")] = 1, depth: int = 2):
        pass

    before = case.load(case.good, "network_g={type: Threaded}")
    now = case.load(case.good, "network_g={type: Threaded, threads: 4, depth: 3}")
    found = {each.key: each.affects for each in differences(to_data(before), now)}
    assert found == {"network_g.threads": "speed", "network_g.depth": "result"}
