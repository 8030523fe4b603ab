"""train.cuda_graph and train.fast where they need no GPU."""

import json
import logging
import runpy

from kit import ROOT, assert_same_run

from vsr.cli.main import main
from vsr.config import load_options
from vsr.config.effects import differences
from vsr.engine.planning.kept_options import how_to_keep
from vsr.engine.train import train
from vsr.ops.graph_rules import RELEASED
from vsr.runs.differences import Difference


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


def test_a_run_that_was_begun_with_fast_names_that_flag_if_it_is_forgotten():
    change = Difference(part="options", key="train.precision", affects="result", before="bfloat16", now="float32")
    assert how_to_keep([change], {"train": {"fast": True, "precision": "bfloat16"}}).endswith("add: --fast")


def test_a_table_names_the_runs_that_were_trained_in_half_precision(tiny, tmp_path, capsys):
    for name, precision in (("full", "float32"), ("half", "bfloat16")):
        train(load_options(tiny, [f"train.precision={precision}", f"name={name}", "train.total_iter=1"]))
    capsys.readouterr()
    assert main(["table", *(str(tmp_path / "experiments" / name) for name in ("full", "half"))]) == 0
    assert "For half, training used mixed precision (bfloat16)" in capsys.readouterr().out
