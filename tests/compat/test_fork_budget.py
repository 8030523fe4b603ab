"""A budget with a model class that builds its own schedulers."""

import pytest
from kit import history
from test_forks import OF_COPY, lab  # noqa: F401  (fixture)

from vsr.config import load_options
from vsr.engine.planning.plan import as_planned
from vsr.engine.train import train

SHORT = [*OF_COPY, "datasets.val=null", "train.total_iter=8", "train.fraction=0.5"]


def test_its_own_scheduler_runs_through_the_whole_recipe(lab):  # noqa: F811
    train(load_options("lab.yml", SHORT))
    assert [entry["lr"] for entry in history(lab).values()] == [0.01 / 4**n for n in range(4)]  # it halves each step


def test_known_keys_of_steps_follow_and_others_are_named(lab, caplog):  # noqa: F811
    options = load_options("lab.yml", [*SHORT, "train.fix_flow=6", "train.gan_start_iter=4"])
    assert as_planned(options).extra["train"]["fix_flow"] == 3
    train(options)
    assert "extra.train.gan_start_iter: unchanged" in caplog.text


def test_fit_batch_is_refused_for_its_own_step(lab):  # noqa: F811
    with pytest.raises(ValueError, match=r"train\.fit_batch: expected false for HATModel"):
        train(load_options("lab.yml", [*SHORT, "train.fit_batch=true"]))
