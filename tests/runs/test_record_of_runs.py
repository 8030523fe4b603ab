"""What training records of a run, how two runs differ, and when a run is finished."""

import json
import shutil
from dataclasses import replace

import pytest
from edits import edit_window_net

from vsr.config import load_options
from vsr.engine.records import record_of_state
from vsr.engine.stages import is_finished
from vsr.engine.test import test as run_test
from vsr.engine.train import train
from vsr.inference.runner import Runner
from vsr.runs.differences import differences
from vsr.runs.folder import run_root
from vsr.runs.record import DataRecord, Edit, Record, Start, read_record
from vsr.tools.comparing.checks import sources
from vsr.tools.comparing.runs import read_compared, read_runs
from vsr.tools.sweep.sweep import SweepRun
from vsr.tools.tables.ablation import variants_of

SHORT = ["train.total_iter=1", "val.metrics.ssim=null", "val.compare_bicubic=false"]
WEIGHTY = ("rates", "result", "length", "measurement")


def trained(tiny, *overrides, keep=False):
    options = load_options(tiny, [*SHORT, *overrides])
    train(options, keep=keep)
    return run_root(options)


def found(before, now, effects=WEIGHTY):
    return {difference.key: difference.affects for difference in differences(before, now, effects)}


def test_unknown_parts_differ_from_nothing():
    data = {"train": DataRecord(samples=9, names="a", sized=9, sizes="b")}
    known = Record(options={"scale": 2}, steps=5, samples=2, data=data, source={"a.B": "1"}, start=Start(digest="c"))
    known = replace(known, edits=(Edit(3, "scale was 4 and is 2 now"),), teacher="d")
    assert differences(known, Record(options={})) == differences(Record(options={}), known) == []
    assert Record.from_json(json.loads(json.dumps(known.to_json()))) == known
    assert Record.from_json({"steps": 5}) is None
    slow_drive = {"train": DataRecord(samples=9, names="a", sized=4, sizes="e")}
    assert differences(known, replace(known, data=slow_drive)) == []
    other_sizes = {"train": DataRecord(samples=9, names="a", sized=9, sizes="e")}
    assert found(known, replace(known, data=other_sizes)) == {"the content of datasets.train": "result"}


def test_a_key_that_a_state_lacks_counts_as_its_default():
    before = record_of_state({"options": "train: {total_iter: 8}"})
    assert differences(before, Record(options={"train": {"total_iter": 8, "accumulate": 1}})) == []
    (change,) = differences(before, Record(options={"train": {"total_iter": 8, "accumulate": 4}}))
    assert str(change) == "train.accumulate was 1 and is 4 now"


def test_starting_weights_differ_as_the_runs_that_trained_them():
    def second_stage(folder, digest, **first):
        options = {"path": {"pretrain_network_g": f"{folder}/models/net_g_best.pth"}}
        return Record(options=options, start=Start(digest=digest, run=Record(options={"scale": 4, **first})))

    one = second_stage("a", "1")
    assert found(one, second_stage("moved", "1")) == {}
    assert found(one, second_stage("b", "2", manual_seed=7)) == {}
    assert found(one, second_stage("a", "2")) == {"the digest of path.pretrain_network_g": "result"}
    assert found(one, second_stage("a", "2", scale=2)) == {"in the run of path.pretrain_network_g, scale": "result"}


@pytest.mark.slow
def test_seeds_that_differ_in_their_workers_form_one_variant_and_so_do_their_tests(tiny, tmp_path):
    runs = [(f"name=plain_s{seed}", f"manual_seed={seed}") for seed in range(3)]
    roots = [trained(tiny, *run, f"datasets.train.num_worker_per_gpu={int(run is runs[2])}") for run in runs]
    (roots[0] / "identity.json").unlink()  # as in an earlier version
    other = trained(tiny, "name=other", "train.ema_decay=0.5")
    assert [len(variant.runs) for variant in variants_of(read_runs([*roots, other]))] == [3, 1]
    for run in runs:
        run_test(load_options(tiny, [*SHORT, *run]))
    assert [len(variant.runs) for variant in variants_of(read_runs(sorted(tmp_path.glob("results/*"))))] == [3]


@pytest.mark.slow
def test_an_edit_counts_from_the_first_step_that_is_trained_with_it(tiny, monkeypatch):
    root = trained(tiny)
    first = read_record(root)
    assert (first.steps, first.samples, first.edits, first.data["train"].samples) == (1, 2, (), 11)
    edit_window_net(monkeypatch)

    trained(tiny, "train.ema_decay=0.5", "val.metrics.psnr.crop_border=1", keep=True)  # it only validates
    assert set(found(first, read_record(root)).values()) == {"measurement"}
    shown = read_compared(root)  # by tables and pages
    assert (shown.option("train.ema_decay"), shown.option("val.metrics.psnr.crop_border")) == ("0.9", "1")
    assert (shown.record.source, shown.record.edits) == (first.source, ())

    trained(tiny, "train.total_iter=2")
    now = read_record(root)
    assert now.source != first.source
    assert {edit.step for edit in now.edits} == {1}
    assert "the code of tiny_networks.WindowNet was edited" in now.overruled


@pytest.mark.slow
def test_tiles_that_a_lack_of_memory_has_forced_are_recorded(tiny, monkeypatch):
    begin = Runner.__init__

    def short_of_memory(self, network, settings):
        settings.tiling.tile = 20
        begin(self, network, settings)

    monkeypatch.setattr(Runner, "__init__", short_of_memory)
    tiled = trained(tiny, "name=tiled")
    assert sources([read_compared(tiled)])[0].endswith("tiles of 20 pixels by val.auto_tile")


@pytest.mark.slow
def test_stages_sweeps_and_tables_agree_on_whether_a_run_is_finished(tiny):
    root = trained(tiny)
    options = load_options(tiny, SHORT)

    def answers():
        return {is_finished(options), SweepRun(options, []).finished(), read_compared(root).finished}

    assert answers() == {True}
    for lost in ("validation.json", "training_states/1.json"):  # killed while validating, or while saving
        (root / lost).rename(root / "aside")
        assert answers() == {False}
        (root / "aside").rename(root / lost)
    shutil.rmtree(root / "training_states")  # to save space
    assert answers() == {True}
    wider = load_options(tiny, [*SHORT, "network_g.width=4", "datasets.train.num_worker_per_gpu=1"])
    assert list(map(str, SweepRun(wider, []).conflicts())) == ["network_g.width was 8 and is 4 now"]
