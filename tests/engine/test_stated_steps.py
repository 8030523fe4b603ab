"""A stated batch is taken or refused, and all parameters that a run is to train get a step."""

import functools
import logging
import sys
from dataclasses import replace

import pytest
import torch
from kit import history
from tiny_networks import WindowNet

import vsr
from vsr.config import load_options
from vsr.config.findings import refusing
from vsr.engine.checks import check_in_advance
from vsr.engine.planning.reference_batch import check_stated_batch, report_batch, samples_a_step
from vsr.registry import MODELS
from vsr.tools.sweep.checking import check_runs
from vsr.tools.sweep.sweep import read_sweep

BATCH = "datasets.train.batch_size_per_gpu"
BRIEF = {"train.total_iter": 2, "train.scheduler": None, "datasets.val": None}
OF_FOUR = {**BRIEF, "train.reference_batch": 4}


def samples_of(run):
    return history(run.folder)[1]["samples"]


@pytest.mark.parametrize(("larger", "got"), [({BATCH: 8}, "8"), ({"train.accumulate": 4}, "2 x 4")])
def test_a_batch_above_the_total_is_refused_and_taken_if_accepted(tiny, larger, got):
    with pytest.raises(ValueError, match=rf"at most the 4 samples .* got {got}.*reference_batch: 8.*\[other_batch\]"):
        vsr.train(tiny, OF_FOUR | larger)
    assert samples_of(vsr.train(tiny, OF_FOUR | larger | {"accept": ["other_batch"]})) == 8


def test_a_smaller_batch_keeps_the_total_and_a_resume_does_not_swallow_a_larger_one(tiny):
    assert samples_of(vsr.train(tiny, OF_FOUR | {BATCH: 1})) == 4
    with pytest.raises(ValueError, match="at most the 4 samples"):
        vsr.train(tiny, OF_FOUR | {BATCH: 8, "train.total_iter": 3})


def test_a_run_that_began_with_a_reduced_batch_continues(tiny):
    options = load_options(tiny, OF_FOUR | {BATCH: 8})
    with refusing([], has_begun=True):
        check_stated_batch(options, {"datasets": {"train": {"batch_size_per_gpu": 8}}, "train": {"accumulate": 1}})
    assert samples_a_step(options) == 4


@pytest.mark.parametrize(
    ("overrides", "processes", "reduced"),
    [({BATCH: 4}, 2, "4 x 2 processes"), ({BATCH: 8, "train.fit_batch": True}, 1, "8"), ({BATCH: 2}, 2, None)],
)
def test_fitting_says_when_it_reduces_a_batch(tiny, caplog, monkeypatch, overrides, processes, reduced):
    monkeypatch.setattr("vsr.processes.dist.world_size", lambda: processes)
    options = load_options(tiny, OF_FOUR | overrides)
    caplog.clear()
    with refusing([]), caplog.at_level(logging.WARNING):
        check_stated_batch(options)
        report_batch(options)
    assert f"{BATCH}: {reduced} is reduced" in caplog.text if reduced else not caplog.text


@pytest.mark.parametrize(
    ("variants", "common", "refusal"),
    [
        (f"grid: {{{BATCH}: [2, 4]}}", "", "got 4 samples per step in both"),
        (f"grid: {{{BATCH}: [4, 8]}}", "fit_batch: true", "got 4 samples per step in both"),
        ("grid: {train.accumulate: [1, 2], train.optim_g.lr: [1e-3, 1e-4]}", "", "got 4 samples per step in both"),
        ("grid: {train.reference_batch: [4, 8]}", "fit_batch: false", "got 2 samples per step in both"),
        (f"runs: [{{}}, {{{BATCH}: 8, network_g.width: 4}}]", "", "at most the 4 samples"),
        (f"grid: {{{BATCH}: [2, 4, 8]}}", "fit_batch: false", None),
        ("grid: {train.reference_batch: [2, 4, 8]}", "", None),
        (f"runs: [{{}}, {{{BATCH}: 1, train.accumulate: 2}}]", "", None),
        (f"runs: [{{}}, {{{BATCH}: 1, network_g.width: 16}}]", "", None),  # for the memory of a larger network
    ],
)
def test_variants_with_other_batches_must_take_other_samples(tiny, tmp_path, variants, common, refusal):
    (tmp_path / "four.yml").write_text(f"base: {tiny.name}\ntrain: {{reference_batch: 4, {common}}}")
    (tmp_path / "sweep.yml").write_text(f"opt: {tmp_path}/four.yml\n{variants}")
    runs = read_sweep(tmp_path / "sweep.yml", with_code=False)
    if refusal is None:
        check_runs(runs, fresh=False)
        return
    with pytest.raises(ValueError, match=refusal):
        check_runs(runs, fresh=False)
    with pytest.raises(ValueError, match=refusal):  # as `--only`
        check_runs(runs[1:2], fresh=False, others=runs)


def frozen(until):
    first = next(iter(WindowNet(num_frame=3, width=8).state_dict()))
    return {"train.freeze": {"parts": [first], "until": until}, "accept": ["random_frozen"]}


def test_parameters_that_would_never_thaw_are_refused(tiny):
    with pytest.raises(ValueError, match=r"last one, 2, got 3, .* never train the frozen .*, never_thawed\]"):
        vsr.train(tiny, BRIEF | frozen(3))
    assert vsr.train(tiny, BRIEF | frozen(2)).step == 2

    accepted = {"name": "meant", "accept": ["random_frozen", "never_thawed"]}
    vsr.train(tiny, BRIEF | frozen(9) | accepted)
    assert vsr.train(tiny, BRIEF | frozen(9) | {"name": "meant", "train.total_iter": 3}).step == 3  # as it began


def test_a_recipe_is_shortened_by_a_fraction_and_not_by_its_steps():
    for healthy in ({}, {"train.fraction": 1e-5}, {"train.hours": 1}, {"train.total_iter": 9, "train.freeze": None}):
        check_in_advance(load_options("train/EDVR/edvr_m_x4_reds", healthy))
    with pytest.raises(ValueError, match=r"last one, 1000, got 50000"):
        check_in_advance(load_options("train/EDVR/edvr_m_x4_reds", {"train.total_iter": 1000}))


def test_the_class_of_a_fork_would_never_thaw_either(tiny):
    options = load_options(tiny)
    check_in_advance(replace(options, extra={"train": {"fix_flow": 8}}))
    with pytest.raises(ValueError, match=r"train\.fix_flow: expected a step up to the last one, 8, got 9"):
        check_in_advance(replace(options, extra={"train": {"fix_flow": 9}}))


def test_a_later_stage_is_refused_before_the_first_one_trains(tiny, tmp_path):
    later = tmp_path / "later.yml"
    later.write_text(
        f"base: {tiny.name}\nname: later\npath: {{pretrain_network_g: {{stage: {tiny}}}}}\n"
        f"train: {{freeze: {frozen(5)['train.freeze']}}}"
    )
    with pytest.raises(ValueError, match=r"later: train\.freeze\.until"):
        vsr.train(later, BRIEF, all_stages=True)
    assert not (tmp_path / "experiments/tiny/models").exists()


def test_unused_parameters_train_once_they_are_accepted(tiny, monkeypatch):
    plain = vsr.train(tiny, BRIEF, name="plain")
    init = WindowNet.__init__

    @functools.wraps(init)
    def with_spare(network, **arguments):
        init(network, **arguments)
        network.spare = torch.nn.Parameter(torch.ones(1))

    monkeypatch.setattr(WindowNet, "__init__", with_spare)
    with pytest.raises(ValueError, match=r"got none for 1: spare.* accept: \[unused_parameters\]"):
        vsr.train(tiny, BRIEF)
    run = vsr.train(tiny, BRIEF | {"accept": ["unused_parameters"]})
    trained, expected = (torch.load(each.weights, weights_only=True)["params"] for each in (run, plain))
    assert trained.pop("spare") == 1
    torch.testing.assert_close(trained, expected, rtol=0, atol=0)


OWN_LOSSES = """
from vsr.models import VideoModel
from vsr.registry import MODELS

@MODELS.register
class Replacing(VideoModel):
    def losses(self, outputs, batch, step):
        return {"own": (outputs["restored"] - batch["gt"]).abs().mean()}
"""


def test_stated_losses_that_a_model_class_cannot_reach_are_refused(tiny, tmp_path, monkeypatch):
    (tmp_path / "replacing_lab.py").write_text(OWN_LOSSES)
    monkeypatch.syspath_prepend(tmp_path)
    own = BRIEF | {"imports": ["tiny_networks", "replacing_lab"], "model_type": "Replacing"}
    try:
        with pytest.raises(ValueError, match=r"pixel would not be computed.*train\.losses: null.*unapplied_option"):
            vsr.train(tiny, own)
        assert vsr.train(tiny, own | {"train.losses": None}).step == 2
    finally:
        MODELS.remove("Replacing")
        del sys.modules["replacing_lab"]


def test_a_cosine_that_would_rise_again_is_refused(tiny):
    cosine = BRIEF | {"train.total_iter": 4, "train.scheduler": {"type": "TrueCosineAnnealingLR", "T_max": 2}}
    with pytest.raises(ValueError, match=r"ends at step 2, .* rises again.*\[idle_steps\]"):
        vsr.train(tiny, cosine)
    assert vsr.train(tiny, cosine | {"train.scheduler.T_max": 4}).step == 4
