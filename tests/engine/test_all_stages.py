"""``vsr train --all-stages``."""

import signal

import pytest
from commands import train_main
from kit import ROOT, history

from vsr.config import load_options
from vsr.config.packaged import recipe_names
from vsr.engine.all_stages import RecipeStage, read_stages
from vsr.engine.hours_to_steps import Timing
from vsr.models.restoration import RestorationModel
from vsr.runs.budget import read_budget


@pytest.fixture
def second(tiny):
    path = tiny.with_name("second.yml")
    path.write_text(
        f"base: tiny.yml\nname: second\npath: {{pretrain_network_g: {{stage: '{tiny}'}}}}\ntrain: {{total_iter: 16}}\n"
    )
    return path


def stages(file, *overrides):
    return [stage.options for stage in read_stages(RecipeStage(str(file), load_options(file, overrides)), overrides)]


def test_both_stages_train_in_another_root_and_a_finished_one_is_skipped(second, tmp_path):
    command = [
        "-opt",
        str(second),
        "--all-stages",
        "--fraction",
        "0.25",
        "--set",
        f"path.experiments_root={tmp_path}/x",
    ]
    assert train_main(command) == 0
    assert [max(history(tmp_path / "x" / name)) for name in ("tiny", "second")] == [2, 4]
    assert f"using {tmp_path / 'x/tiny/models/net_g_2.pth'}" in (tmp_path / "x/second/train.log").read_text()
    log = (tmp_path / "x/tiny/train.log").read_text()
    assert train_main([*command, "name=third"]) == 0
    assert max(history(tmp_path / "x/third")) == 4
    assert (tmp_path / "x/tiny/train.log").read_text() == log


def test_the_hours_are_shared_once_and_a_signal_stops_all_stages(second, tmp_path, monkeypatch):
    speeds = [Timing(step=550.0, validation=1.0, save=1.0, start=0.0)] * 2  # a third measurement would fail
    monkeypatch.setattr("vsr.engine.hours_to_steps.measure_speed", lambda *_: speeds.pop())
    command = ["-opt", str(second), "--all-stages", "--hours", "1"]
    runs = tmp_path / "experiments"
    step = RestorationModel.train_step
    with monkeypatch.context() as patch:
        patch.setattr(RestorationModel, "train_step", lambda *a: signal.raise_signal(signal.SIGTERM) or step(*a))
        assert train_main(command) == 0
    assert (list(history(runs / "tiny")), history(runs / "second")) == ([1], {})
    assert (runs / "second/PREEMPTED").exists()  # where the script for SLURM looks
    assert train_main(command) == 0
    assert [max(history(runs / name)) for name in ("tiny", "second")] == [2, 4]
    assert not (runs / "second/PREEMPTED").exists()
    assert read_budget(runs / "second").note().endswith("(train.hours: 1, for 2 stages together)")


def test_overrides_of_the_discriminator_stay_with_the_gan():
    overrides = ["name=mine", "train.optim_d.lr=1e-5", "train.losses.gan.loss_weight=0.1", "network_g.num_block=2"]
    first, gan = stages(ROOT / "options/train/RRDBNet/esrgan_x4_div2k.yml", *overrides, "train.fit_batch=true")
    assert (first.network_g.args["num_block"], first.train.fit_batch, first.train.optim_d) == (2, True, None)
    assert first.name != gan.name == "mine"


def test_a_chain_of_three_recipes_is_read_from_its_start():
    assert "train/EDVR/edvr_m_x2_reds" in recipe_names()
    chain = stages("train/EDVR/edvr_m_x2_reds", "train.hours=8")
    assert [(each.scale, each.network_g.args["with_tsa"]) for each in chain] == [(4, False), (4, True), (2, True)]
    assert all(each.train.hours == 8 for each in chain)


def test_stages_in_a_circle_are_refused(tiny):
    tiny.write_text(tiny.read_text().replace("path: {", f"path: {{pretrain_network_g: {{stage: '{tiny}'}}, "))
    with pytest.raises(ValueError, match="a run folder of its own for each stage"):
        stages(tiny)


@pytest.mark.slow
def test_a_finished_stage_of_another_kind_is_refused_and_kept(second, tmp_path, capsys):
    command = ["-opt", str(second), "--all-stages", "--fraction", "0.125"]
    assert train_main(command) == 0
    weights = tmp_path / "experiments/tiny/models/net_g_1.pth"
    before = weights.read_bytes()
    for change, text in {
        "train.fraction=0.25": "train.fraction was 0.125 and is 0.25 now",
        "network_g.width=4": "network_g.width was 8 and is 4 now",
        "manual_seed=4": "manual_seed was 3 and is 4 now",
        "train.losses.pixel.loss_weight=2": "train.losses.pixel.loss_weight was 1",
        "train.total_iter=24": "train.total_iter was 8 and is 24 now",
    }.items():
        capsys.readouterr()
        assert train_main([*command[:3], "--set", "train.fraction=0.125", "name=real", change]) == 1
        assert text in "".join(capsys.readouterr())
    assert weights.read_bytes() == before

    other_seed = [*command, "--set", "name=real", "manual_seed=4"]
    assert train_main([*other_seed, "--keep"]) == 0
    capsys.readouterr()
    assert train_main(other_seed) == 0  # the second stage has begun
    assert train_main([*other_seed, "train.optim_g.lr=0.5"]) == 1
    assert "expected earlier stages that fit" in "".join(capsys.readouterr())


@pytest.mark.slow
def test_a_stage_that_was_shortened_needs_the_flag_once(second, tiny):
    second.write_text(second.read_text().replace("total_iter: 16", "total_iter: 1"))
    command = ["-opt", str(second), "--all-stages"]
    assert train_main(["-opt", str(tiny), "--set", "train.total_iter=1"]) == 0
    assert train_main(command) == 1
    assert train_main([*command, "--keep"]) == 0
    assert train_main([*command, "--set", "name=real"]) == 0
