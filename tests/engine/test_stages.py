"""Chains of option files: each run starts from what the one before it has left."""

import contextlib
from dataclasses import replace
from pathlib import Path

import pytest
from differences import assert_identical
from edits import edit_window_net

from vsr.config import load_options
from vsr.config.findings import refusing
from vsr.engine.stages import check_stage, for_test, starting_weights, trained_weights
from vsr.engine.test import test as run_test
from vsr.engine.train import Outcome, train
from vsr.runs.budget import Budget, write_budget
from vsr.runs.weights.load import read_weights

STILL = ["train.optim_g.lr=0.0", "train.scheduler=null", "train.total_iter=1"]


def second(tiny: Path, *overrides: str) -> list[str]:
    return ["name=second", f"path.pretrain_network_g={{stage: {tiny}}}", *overrides]


def test_the_second_stage_starts_from_the_weights_of_the_first(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny))
    train(load_options(tiny, second(tiny, *STILL)))
    first = read_weights(tmp_path / "experiments/tiny/models/net_g_8.pth")
    assert_identical(read_weights(tmp_path / "experiments/second/models/net_g_1.pth"), first)
    written = load_options(tmp_path / "experiments/second/options.yml")
    assert written == load_options(tiny, second(tiny, *STILL))


def test_the_best_weights_may_be_asked_for(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny))
    options = load_options(tiny, ["name=second", f"path.pretrain_network_g={{stage: {tiny}, weights: best}}"])
    assert starting_weights(options) == str(tmp_path / "experiments/tiny/models/net_g_best.pth")
    assert for_test(replace(options, train=None)).path.pretrain_network_g == starting_weights(options)


@pytest.mark.slow
def test_a_second_stage_with_saved_states_does_not_need_the_first(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny))
    train(load_options(tiny, second(tiny, "train.total_iter=4")))
    (tmp_path / "experiments/tiny").rename(tmp_path / "gone")
    train(load_options(tiny, second(tiny)))
    assert (tmp_path / "experiments/second/models/net_g_8.pth").is_file()


@pytest.mark.slow
def test_testing_the_second_stage_uses_its_own_weights(tiny: Path, tmp_path: Path) -> None:
    train(load_options(tiny))
    train(load_options(tiny, second(tiny)))
    run_test(load_options(tiny, second(tiny)))
    tested = load_options(tmp_path / "results/second/options.yml").path.pretrain_network_g
    assert tested == trained_weights(load_options(tiny, second(tiny)))
    assert "second" in str(tested)


def test_a_stage_that_has_not_run_or_not_ended_is_named_with_what_to_do(
    tiny: Path, tmp_path: Path, caplog: pytest.LogCaptureFixture
) -> None:
    with pytest.raises(FileNotFoundError, match=r"found none\. Run that stage first: train\.py -opt"):
        starting_weights(load_options(tiny, second(tiny)))
    train(load_options(tiny, ["train.total_iter=4", "accept=[long_average]"]))
    assert "net_g_4.pth" in str(starting_weights(load_options(tiny, second(tiny))))
    write_budget(tmp_path / "experiments/tiny", Budget(recipe_steps=8, steps=8))  # as if it was stopped after step 4
    with pytest.raises(ValueError, match=r"step 8, found step 4"):
        starting_weights(load_options(tiny, second(tiny)))
    best = load_options(tiny, ["name=second", f"path.pretrain_network_g={{stage: {tiny}, weights: best}}"])
    assert "net_g_best.pth" in str(starting_weights(best))
    assert "step 8, found step 4" in caplog.text
    with pytest.raises(ValueError, match=r"step 8, found step 4.*\[stale_stage\]"):
        train(best)


def test_a_stage_of_the_same_name_is_refused(tiny: Path) -> None:
    with pytest.raises(ValueError, match="expected the option file of another run"):
        starting_weights(load_options(tiny, [f"path.pretrain_network_g={{stage: {tiny}}}"]))


def test_mistakes_in_the_stage_are_reported_like_others(tiny: Path) -> None:
    with pytest.raises(ValueError, match=r"path\.pretrain_network_g\.stgae: unknown key\. Did you mean 'stage'"):
        load_options(tiny, ["path.pretrain_network_g={stgae: x.yml}"])
    with pytest.raises(ValueError, match="expected text or a mapping with stage, weights or null, got 3"):
        load_options(tiny, ["path.pretrain_network_g=3"])


def test_a_stage_that_was_not_trained_as_its_file_says_is_refused(tiny, tmp_path, monkeypatch):
    tiny.write_text(tiny.read_text().replace("total_iter: 8", "total_iter: 1"))
    train(load_options(tiny))
    options = load_options(tiny, second(tiny))  # it keeps what the first stage was trained with
    with refusing([]):
        check_stage(options, [])

    edit_window_net(monkeypatch)
    tiny.write_text(tiny.read_text().replace("manual_seed: 3", "manual_seed: 4"))
    with pytest.raises(ValueError, match=r"was 3 and is 4 now; the code of tiny_networks\.WindowNet.*\[stale_stage\]"):
        train(options, overrides=[])
    (tmp_path / "experiments/tiny/identity.json").unlink()  # as in earlier versions
    with pytest.raises(ValueError, match=r"manual_seed was 3 and is 4 now\. Train both"):
        train(options, overrides=[])
    assert train(replace(options, accept=["stale_stage"])) is Outcome.FINISHED


SHORTER = ["train.total_iter=2", "train.optim_g.lr=0.01"]


@pytest.mark.parametrize(
    ("of_first", "of_second", "cause"),
    [
        (SHORTER, [], "train.total_iter was 2 and is 8"),
        (SHORTER, SHORTER[:1], "train.optim_g.lr was 0.01"),
        (SHORTER, [*SHORTER, "train.ema_decay=0"], None),
        (["train.fraction=0.25"], [], "train.fraction was 0.25"),
        (["train.fraction=0.25"], ["train.fraction=0.5"], "train.fraction was 0.25"),
        (["train.fraction=0.5"], ["train.fraction=0.25"], None),  # a longer first stage does no harm
        (["train.total_iter=9", "train.scheduler.periods=[9]"], [], None),
        (["train.fit_batch=true", "datasets.train.batch_size_per_gpu=1", "train.accumulate=2"], [], None),
    ],
)
def test_a_stage_may_have_the_overrides_of_the_next_one(tiny, of_first, of_second, cause):
    train(load_options(tiny, [*of_first, "datasets.val=null"]))
    overrides = second(tiny, *of_second)
    with refusing([]), pytest.raises(ValueError, match=cause) if cause else contextlib.nullcontext():
        check_stage(load_options(tiny, overrides), overrides)
    with refusing([]), pytest.raises(ValueError, match=cause) if cause else contextlib.nullcontext():
        check_stage(load_options(tiny, overrides), None)  # a program has loaded the options itself
