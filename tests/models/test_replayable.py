"""train.cuda_graph and train.fast where they need no GPU."""

import json
import logging
import runpy

from kit import ROOT, assert_same_run

from vsr.config import load_options
from vsr.config.effects import differences
from vsr.engine.train import train
from vsr.ops.replayable import RELEASED


def test_the_files_that_may_be_replayed_are_marked_as_they_are():
    now = runpy.run_path(str(ROOT / "scripts/mark_replayable.py"))["digests"]()
    marked = json.loads(RELEASED.read_text(encoding="utf-8"))
    edited = sorted(name for name in now.keys() | marked.keys() if now.get(name) != marked.get(name))
    assert not edited, "if these do the same in every training step, run: python scripts/mark_replayable.py"


def test_fast_takes_nothing_on_a_cpu_and_says_so(tiny, tmp_path, caplog):
    caplog.set_level(logging.INFO)
    for name in ("false", "true"):
        train(load_options(tiny, [f"train.fast={name}", f"name=fast_{name}", "train.total_iter=4"]))
    assert_same_run(tmp_path / "experiments/fast_false", tmp_path / "experiments/fast_true", 4)
    assert "train.fast: takes float32; no CUDA graph, because the device is cpu" in caplog.messages


def test_a_stored_precision_is_what_fast_asks_for_but_not_the_other_way_round(tiny):
    stored, asked = (load_options(tiny, [setting]) for setting in ("train.precision=bfloat16", "train.fast=true"))
    assert not differences(stored, asked, ["result"])
    assert [each.key for each in differences(asked, stored, ["result"])] == ["train.precision"]
