"""Sweeps that are changed after they have run, sweeps of all stages, and the flags of the command."""

import csv
import importlib
import json
import random
import shutil
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import torch

from vsr.cli.main import main, run_command
from vsr.registry import NETWORKS
from vsr.runs.budget import Budget, read_budget, write_budget
from vsr.tools.sweep import processes, slurm, sweep
from vsr.tools.sweep.flags import Flags
from vsr.tools.sweep.sweep_run import numbered

LAB = """
from torch import nn
from vsr.registry import NETWORKS

@NETWORKS.register
class SweptNet(nn.Module):
    def __init__(self, *, gain: float = 1.0, width: int = 4):
        super().__init__()
        self.gain = gain
        self.body = nn.Sequential(nn.Conv2d(3, width, 1), nn.Conv2d(width, 3, 1))

    def forward(self, x):
        x = nn.functional.interpolate(x, scale_factor=2.0)
        return x + self.gain * self.body(x)
"""
OPTIONS = """
name: run
model_type: ImageModel
scale: 2
imports: [swept_lab]
datasets:
  train: {type: PairedImageDataset, dataroot_gt: train, gt_size: 16, batch_size_per_gpu: 1, num_worker_per_gpu: 0}
  val: {name: V, type: PairedImageDataset, dataroot_gt: val, num_worker_per_gpu: 0}
network_g: {type: SweptNet}
train: {total_iter: 2, optim_g: {type: Adam, lr: 1.0e-2}, losses: {pixel: {type: L1Loss}}}
val: {metrics: {psnr: {type: calculate_psnr, crop_border: 0}}}
logger: {use_tb_logger: false}
"""
SECOND_STAGE = "base: x.yml\nname: two\npath: {pretrain_network_g: {stage: x.yml}}\n"


def write(name, text):
    Path(name).write_text(text, encoding="utf-8")


def edit(name, old, new):
    text = Path(name).read_text(encoding="utf-8")
    assert old in text
    write(name, text.replace(old, new))


def photo(name, seed):
    Path(name).parent.mkdir(exist_ok=True)
    small = np.random.default_rng(seed).integers(256, size=(6, 6, 3), dtype=np.uint8)
    cv2.imwrite(name, cv2.resize(small, (32, 32)))


def forget_network():
    """Let the next command import the network again, as a new process would."""
    sys.modules.pop("swept_lab", None)
    if "SweptNet" in NETWORKS.names():
        NETWORKS.remove("SweptNet")
    importlib.invalidate_caches()


def edit_network():
    edit("swept_lab.py", "return x + ", "return 0.9 * x + ")
    forget_network()


@pytest.fixture
def done(tmp_path, monkeypatch):
    """Enter a folder with data, a network and option files; return the names of the runs that sweeps train or test."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    photo("train/a.png", 0)
    photo("val/a.png", 1)
    write("swept_lab.py", LAB)
    write("x.yml", OPTIONS)
    write("two.yml", SECOND_STAGE)
    names = []

    def execute_here(job):
        names.append(f"test {job.run.root.name}" if job.is_test else job.run.root.name)
        return sweep.Ended("", None, run_command("test" if job.is_test else "train", job.arguments))

    monkeypatch.setattr(sweep, "_execute", execute_here)
    monkeypatch.setattr(sweep, "gpu_names", list)
    monkeypatch.setattr("vsr.cli.compare.show", lambda *_, **__: None)  # the page takes longer than these runs
    yield names
    forget_network()


def run_sweep(done, *flags):
    """Run the sweep; return what it has trained and tested."""
    done.clear()
    assert main(["sweep", "s.yml", *flags]) == 0
    return list(done)


def weights_of(run):
    return torch.load(run.root / "models/net_g_latest.pth", weights_only=True)["params"]


def test_named_runs_take_the_values_of_a_grid_and_keep_their_spelling(done):
    write("s.yml", "opt: x.yml\ngrid: {network_g.width: [2, 3]}\nruns: [{name: 1.10}, {name: b}]\nseeds: [0]\n")
    assert [run.options.name for run in sweep.read_sweep(Path("s.yml"))] == [
        "1.10_width=2_seed=0", "b_width=2_seed=0", "1.10_width=3_seed=0", "b_width=3_seed=0",
    ]  # fmt: skip
    write("s.yml", "opt: x.yml\nruns: [{name: 1.1}, {name: 1.10}]\nseeds: [0]\nbaseline: 1.10\n")
    found = [(run.membership.variant, run.membership.baseline) for run in sweep.read_sweep(Path("s.yml"))]
    assert found == [("1.1", False), ("1.10", True)]


@pytest.mark.parametrize("argument", ["network_g.width=5", "network_g={type: SweptNet}", "manual_seed=1"])
def test_the_command_cannot_set_what_the_file_varies(done, argument):
    write("s.yml", "opt: x.yml\ngrid: {network_g.width: [2, 3]}\nseeds: [0]\n")
    with pytest.raises(ValueError, match="which the file varies"):
        sweep.read_sweep(Path("s.yml"), Flags(overrides=[argument]))


@pytest.mark.slow
def test_named_variants_keep_their_runs_and_archived_folders_never_count(done):
    write("s.yml", "opt: x.yml\nruns: [{name: a}]\nseeds: [0]\n")
    run_sweep(done)
    Path("experiments/a_seed=0").rename("experiments/kept")
    write("s.yml", "opt: x.yml\nruns: [{name: b}, {name: a}]\nseeds: [0]\n")
    assert run_sweep(done) == ["b_seed=0"]
    edit("s.yml", "name: b", "name: c")
    assert run_sweep(done) == []
    Path("experiments/kept").rename("experiments/a_seed=0_archived_20240101_120000")
    assert run_sweep(done) == ["a_seed=0"]


@pytest.mark.slow
def test_a_folder_that_another_variant_has_taken_is_not_trained_in(done):
    write("s.yml", "opt: x.yml\nruns: [{}, {network_g.gain: 0.5}]\n")
    run_sweep(done)
    edit("x.yml", "type: SweptNet", "type: SweptNet, gain: 2.0")
    edit("s.yml", "0.5", "1.0")
    assert run_sweep(done) == ["run_2"]
    assert run_sweep(done) == []


@pytest.mark.slow
def test_new_validation_data_are_measured_once(done):
    write("s.yml", "opt: x.yml\nruns: [{name: a}]\n")
    run_sweep(done)
    photo("val/b.png", 5)
    assert "datasets.val has changed" in sweep.counted_runs(Path("s.yml"))[1][0].text
    assert [run_sweep(done), run_sweep(done)] == [["a"], []]


@pytest.mark.slow
@pytest.mark.long
def test_each_width_gets_a_first_stage_that_its_rates_share(done, capsys):
    grid = "{network_g.width: [2, 3], train.optim_g.lr: [1e-3, 2e-3]}"
    write("s.yml", f"opt: two.yml\ngrid: {grid}\nseeds: [7]\n")
    assert main(["sweep", "s.yml"]) == 1
    assert "vsr sweep --all-stages" in capsys.readouterr().err
    edit("s.yml", "seeds:", "all_stages: true\nlast_stage_only: [train.optim_g.lr]\nseeds:")
    assert ["stage1" in name for name in run_sweep(done)] == [True, False, False] * 2
    for run in sweep.read_sweep(Path("s.yml")):
        assert len(weights_of(run.earlier)["body.0.bias"]) == run.options.network_g.args["width"]
        assert (run.earlier.options.manual_seed, run.earlier.options.train.optim_g.args["lr"]) == (7, 0.01)

    first, second = sorted(Path("experiments").glob("*_stage1"))
    first.rename("experiments/moved")
    shutil.rmtree(second)
    assert run_sweep(done) == []
    write("two.yml", f"{SECOND_STAGE}train: {{total_iter: 2}}\n")
    edit("x.yml", "total_iter: 2", "total_iter: 3")
    assert main(["sweep", "s.yml"]) == 1
    assert "in the run of path.pretrain_network_g, train.total_iter was 2 and is 3 now" in capsys.readouterr().err


def test_slurm_submits_the_first_stages_before_the_second_ones(done, monkeypatch):
    write("s.yml", "opt: two.yml\nruns: [{name: a}, {name: b}]\nseeds: [0, 1]\n")
    seen = []
    monkeypatch.setattr(slurm, "_sbatch", lambda *job: seen.append(job) or str(len(seen)))
    assert main(["sweep", "s.yml", "--all-stages", "--fraction", "0.5", "--test", "--slurm="]) == 0
    assert [arguments[:-1] for arguments, *_ in seen] == [
        ["--array=5-6"], ["--array=1-4", "--dependency=afterany:1"], ["--dependency=afterany:2"],
    ]  # fmt: skip
    assert "--all-stages --set train.hours=null train.fraction=0.5 --test --only" in seen[0][1]


@pytest.mark.skipif(sys.platform == "win32", reason="the stand-in for a run is a shell command")
def test_on_several_gpus_a_run_waits_for_its_stage_and_is_skipped_if_that_fails(done, monkeypatch):
    write("s.yml", "opt: two.yml\nall_stages: true\nruns: [{name: a}, {name: b, network_g.width: 2}]\nseeds: [0]\n")
    # The last two arguments of a second stage are its name and its stage; the last one of a first stage is its name.
    script = 'for last; do :; done; echo "${last##*=experiments/}" >> started; [ "$last" != name=a_seed=0_stage1 ]'
    monkeypatch.setattr(sweep, "TRAIN", ("sh", "-c", script, "sh"))
    monkeypatch.setattr(sweep, "gpu_names", lambda: ["0", "1", "2"])
    monkeypatch.setattr(processes, "_choose", lambda usable, ours: [gpu for gpu in usable if gpu not in ours])
    runs = sweep.read_sweep(Path("s.yml"))
    monkeypatch.setattr(sweep.SweepRun, "has_work", lambda _: True)
    monkeypatch.setattr(sweep.SweepRun, "finished", lambda _: True)
    assert sweep.train_all(runs) == runs[:1]
    started = Path("started").read_text().split()
    assert sorted(started) == ["b_seed=0_stage1/options.yml", "name=a_seed=0_stage1", "name=b_seed=0_stage1"]
    assert started.index("name=b_seed=0_stage1") < started.index("b_seed=0_stage1/options.yml")


@pytest.mark.slow
def test_one_run_is_trained_with_its_stage_and_tested_once(done):
    write("s.yml", "opt: two.yml\nruns: [{name: a}, {name: b}]\nseeds: [0]\n")
    flags = ["--all-stages", "--test", "--fraction", "2"]
    assert main(["sweep", "s.yml", *flags, "--only", "1"]) == 0
    assert run_sweep(done, *flags) == ["b_seed=0", "test b_seed=0"]
    assert run_sweep(done, *flags) == []
    counted, others = sweep.counted_runs(Path("s.yml"))  # without the flags
    assert ([read_budget(run.root).steps for run in numbered(counted)], others) == ([4, 4, 4], [])


@pytest.mark.slow
def test_with_equal_time_the_seeds_of_a_variant_get_the_same_steps(done, monkeypatch):
    write("s.yml", "opt: x.yml\nruns: [{name: a}, {name: b, network_g.width: 2}]\nseeds: [0, 1]\n")
    steps = iter([3, 5])

    def measure(runs, *_, **__):
        budget = Budget(recipe_steps=2, steps=next(steps), hours=runs[0].stated.train.hours)
        write_budget(runs[0].root, budget)
        return [budget]

    monkeypatch.setattr("vsr.engine.hours_to_steps.plan_hours", measure)
    run_sweep(done, "--hours", "0.5")
    counted, _ = sweep.counted_runs(Path("s.yml"))
    assert [run.status().step for run in counted] == [3, 5, 3, 5]
    assert json.loads((counted[0].root / "variant.json").read_text())["equal_time"]


def some_run(chance):
    return chance.choice(sweep.read_sweep(Path("s.yml"))).root


def stop(chance):
    """Leave a run as a kill does that comes before its last state is complete."""
    root = some_run(chance)
    for file in [*root.glob("training_states/2.*"), *root.glob("models/*"), root / "validation.json"]:
        file.unlink(missing_ok=True)


# Each change, and the words with which a sweep or a table that does not follow it must name it.
CHANGES = {
    "option": (lambda _: edit("x.yml", "lr: 1.0e-2", "lr: 2.0e-2"), "train.optim_g.lr"),
    "code": (lambda _: edit_network(), "the code of network_g"),
    "data": (lambda _: photo("train/b.png", 3), "the content of datasets.train"),
    "longer": (lambda _: edit("x.yml", "total_iter: 2", "total_iter: 3"), "2 of 3 steps"),
    "shorter": (lambda _: edit("x.yml", "total_iter: 2", "total_iter: 1"), "train.total_iter"),
    "metric": (lambda _: edit("x.yml", "crop_border: 0", "crop_border: 4"), "crop_border"),
    "seed": (lambda _: edit("s.yml", "seeds: [0, 1]", "seeds: [1, 2]"), "not started"),
    "grid value": (lambda _: edit("s.yml", "gain: [1.0, 0.5]", "gain: [0.25, 1.0]"), "not started"),
    "wider grid": (lambda _: edit("s.yml", "width: [4]", "width: [4, 2]"), "not started"),
    "folder": (lambda chance: some_run(chance).rename("experiments/renamed"), None),
    "stop": (stop, "unfinished"),
}


def table(capsys):
    """Return the status of vsr table, its values without the times, and all that it has printed."""
    capsys.readouterr()
    status = main(["table", "s.yml", "--format", "csv"])
    out, err = capsys.readouterr()
    rows = [{key: value for key, value in row.items() if "psnr" in key} for row in csv.DictReader(out.splitlines())]
    return status, rows, out + err


@pytest.mark.slow
@pytest.mark.parametrize("seed", [0, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(1, 22))])
def test_after_random_changes_the_table_is_that_of_a_fresh_sweep_or_says_what_differs(done, capsys, seed):
    chance = random.Random(seed)
    write("s.yml", "opt: x.yml\ngrid: {network_g.gain: [1.0, 0.5], network_g.width: [4]}\nseeds: [0, 1]\n")
    run_sweep(done)
    first = list(CHANGES)[seed % len(CHANGES)]
    second = chance.choice([name for name in CHANGES if name != first and {name, first} != {"longer", "shorter"}])
    chosen = sorted([first, second], key=lambda name: name not in ("stop", "folder"))  # these need a finished run
    for name in chosen:
        CHANGES[name][0](chance)
    weights = len(list(Path("experiments").glob("*/models/net_g_2.pth")))

    _, at_once, printed = table(capsys)
    if main(["sweep", "s.yml"]):
        refusal = capsys.readouterr().err
        assert "--fresh" in refusal
        assert any(CHANGES[name][1] in refusal for name in chosen if CHANGES[name][1]), chosen
        run_sweep(done, "--fresh")
    status, continued, _ = table(capsys)
    assert len(list(Path("experiments").glob("*/models/net_g_2.pth"))) >= weights

    Path("experiments").rename("before")
    run_sweep(done)
    _, fresh, _ = table(capsys)
    assert len(fresh) > 1
    assert fresh[0]
    assert (status, continued) == (0, fresh), chosen
    assert at_once == fresh or any(CHANGES[name][1] in printed for name in chosen if CHANGES[name][1]), chosen
