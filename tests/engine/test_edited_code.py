"""A finished run counts as long as the code computes the same."""

# ruff: noqa: F811 (the arguments of the tests are the imported fixtures)

import json
import os
import random
import shutil
import subprocess
import sys
from pathlib import Path

import cv2
import numpy as np
import pytest
import researcher
import torch
from researcher import HARMFUL, HARMLESS, MEASURED, add_variant, edit
from researcher_lab import lab, one_run  # noqa: F401  (fixtures)

from vsr.config import load_options
from vsr.engine.probing import child, prober, recording
from vsr.engine.sweeps import sweep
from vsr.engine.train import train
from vsr.reports.checks import caveats
from vsr.reports.runs import read_run
from vsr.runs import code
from vsr.runs.identity import read_identity

pytestmark = pytest.mark.slow

ROOT = Path("experiments/plain_seed=0")
TEST_SET = "  test: {name: T, type: OwnArrays, folder: test, test_only: true, num_worker_per_gpu: 0}\nnetwork_g:"


def times_of_weights():
    return {path: path.stat().st_mtime_ns for path in Path("experiments").glob("plain_seed=?/models/net_g_2.pth")}


@pytest.mark.long
@pytest.mark.parametrize("seed", range(18))
def test_after_random_edits_no_harmless_one_trains_again_and_no_other_gives_a_silent_verdict(lab, seed):
    chance = random.Random(seed)
    lab.sweep()
    trained = times_of_weights()
    harmless = chance.sample(list(HARMLESS), 3)
    for name in harmless:
        HARMLESS[name]()
    add_variant("{name: wide, network_g.width: 6}")
    assert lab.sweep() == ["wide_seed=0", "wide_seed=1"], harmless
    assert lab.table()["wide"]["V psnr verdict"], (harmless, lab.text)

    others = [*HARMFUL, *MEASURED]
    name = others[seed * 7 % len(others)]
    if name in MEASURED:
        MEASURED[name]()
        lab.sweep()
        assert times_of_weights() == trained
    else:
        change, words = HARMFUL[name]
        change()
        assert words in lab.refusal(), (harmless, name)
        assert lab.table() == {}
        lab.sweep("--fresh")
    continued = lab.table()
    Path("experiments").rename("before")
    lab.sweep()
    assert continued == lab.table(), (harmless, name)


def test_each_edit_that_matters_is_named_and_costs_nothing_once_it_is_undone(one_run):
    one_run.sweep()
    for change, words in HARMFUL.values():
        change()
        assert words in one_run.refusal()
        researcher.create()
        edit("s.yml", "[0, 1]", "[0]")
    assert one_run.sweep() == []
    assert "plain_seed=0" in one_run.table()


def test_all_harmless_edits_cost_nothing_and_a_message_shows_only_the_edit_after_them(one_run):
    one_run.sweep()
    for change in HARMLESS.values():
        change()
    edit("own_net.py", "self.first", "self.head")
    assert one_run.sweep() == []
    one_run.table()
    assert "and 2 more changed after the training; a short trial found no effect, and cannot" in one_run.text
    edit("own_criteria.py", "restored - target", "restored + target")
    one_run.table()
    assert "unchecked since the edit of own_criteria.py" in one_run.text
    lines = [line.strip() for line in one_run.refusal().splitlines() if line.startswith("      ")]
    assert lines == [
        "own_criteria.py, line 8:",
        "-         error = restored - target",
        "+         error = restored + target",
    ]
    assert (ROOT / "source_code/own_loss.py").read_text() == researcher.FILES["own_loss.py"]


def note_calls():
    """Let the data set and the model class write a line for each call; return a function that takes these lines."""
    note = "        print({}, file=open('calls.txt', 'a', buffering=1))\n"
    edit("own_data.py", "        self.files =", note.format("'built', folder") + "        self.files =")
    edit("own_data.py", "        gt =", note.format("'read', self.files[0].parent") + "        gt =")
    edit("own_model.py", "        terms =", note.format("self.options.name, step") + "        terms =")
    constructor = "    def __init__(self, *args, **kwargs):\n        super().__init__(*args, **kwargs)\n"
    edit("own_model.py", "    def losses", constructor + note.format("'model'") + "\n    def losses")

    def take():
        lines = Path("calls.txt").read_text().splitlines()
        Path("calls.txt").write_text("")
        return lines

    return take


def stop_in_step(step):
    stop = f"        if step == {step} and os.environ.pop('OWN_STOP', None):\n            signal.raise_signal(15)\n"
    edit("own_model.py", "        return {name", f"        import os, signal\n{stop}        return {{name")
    os.environ["OWN_STOP"] = "1"


def test_a_run_that_is_stopped_resumed_and_finished_calls_the_users_code_only_to_train(lab, monkeypatch):
    monkeypatch.setattr("vsr.processes.dist.sigterm_received", False)
    edit("x.yml", "total_iter: 2", "total_iter: 4")
    take_calls = note_calls()
    stop_in_step(2)
    lab.run("train", "-opt", "x.yml")
    stopped = take_calls()
    HARMFUL["loss"][0]()
    assert lab.run("train", "-opt", "x.yml") == 0
    finished = take_calls()
    for calls, steps in ((stopped, ["run 1", "run 2"]), (finished, ["run 3", "run 4"])):
        assert [calls.count(each) for each in ("model", "built train", "built val")] == [1, 1, 1]
        assert [call for call in calls if call.startswith("run")] == steps
    assert stopped[-1] == "run 2"
    assert set(finished[finished.index("run 4") + 1 :]) == {"read val"}

    assert lab.run("test", "-opt", "x.yml") == 0
    assert [call for call in take_calls() if call != "read val"] == ["model", "built val"]


@pytest.mark.parametrize("commands", [[[]], [["--only", "1"], ["--only", "2"]]], ids=["whole", "only"])
def test_a_sweep_probes_before_it_trains_under_another_name_and_once_for_all_seeds(lab, monkeypatch, commands):
    def names():
        return list(dict.fromkeys(call.split()[0] for call in take_calls() if call.startswith("plain")))

    take_calls = note_calls()
    for flags in commands:
        lab.sweep(*flags)
    assert names() == ["plain_seed=0_probe", "plain_seed=0", "plain_seed=1"]
    assert sorted(path.name for path in Path("experiments").iterdir()) == ["plain_seed=0", "plain_seed=1"]
    assert [lab.sweep(), names()] == [[], []]
    monkeypatch.setattr(prober, "vsr_digest", lambda: "an update")
    assert [lab.sweep(), names()] == [[], ["plain_seed=0_probe"]]
    assert [lab.sweep(), names()] == [[], []]


def test_a_probe_whose_process_dies_costs_no_run_and_is_taken_later(one_run):
    crash = "        if 'probe' in self.options.name and Path('crash').exists():\n            os._exit(9)\n"
    edit(
        "own_model.py",
        "        terms =",
        f"        import os\n        from pathlib import Path\n{crash}        terms =",
    )
    Path("crash").touch()
    assert one_run.sweep() == ["plain_seed=0"]
    assert "could not probe its code: its process has ended with status 9" in one_run.text
    assert [one_run.sweep(), list(one_run.table())] == [[], ["plain_seed=0"]]
    Path("crash").unlink()
    one_run.sweep()
    HARMLESS["new switch"]()
    assert one_run.sweep() == []


def test_each_run_has_the_probe_of_the_files_that_it_was_trained_with(lab, monkeypatch):
    def execute(job):
        status = lab.execute(job)
        if job.run.root == ROOT:
            HARMFUL["loss"][0]()
        return status

    monkeypatch.setattr(sweep, "_execute", execute)
    lab.sweep()
    assert "plain_seed=0: not counted, as the code of train.losses.pixel computes something else" in lab.text
    assert "got 1 that were trained in another way" in lab.refusal()


@pytest.mark.long
def test_a_set_in_the_order_of_its_hashes_is_the_same_in_each_process(one_run, monkeypatch):
    monkeypatch.setattr(child, "Popen", subprocess.Popen)
    edit("own_data.py", 'sorted(Path(folder).glob("*.npy"))', 'list(set(map(str, Path(folder).glob("*.npy"))))')
    for number in range(2, 8):
        np.save(f"train/{number}.npy", np.load("train/0.npy") / number)
    monkeypatch.setenv("PYTHONHASHSEED", "1")
    one_run.sweep("--only", "1")
    monkeypatch.setenv("PYTHONHASHSEED", "2")
    HARMLESS["new switch"]()
    assert one_run.sweep() == []


def test_the_user_has_the_last_word_and_the_caption_says_so(lab):
    lab.sweep()
    HARMFUL["helper"][0]()
    add_variant("{name: wide, network_g.width: 6}")
    assert lab.run("sweep", "s.yml", "--keep", "plane") == 1
    assert "--keep: expected one of the variants plain, wide" in lab.text
    assert lab.sweep("--keep") == ["wide_seed=0", "wide_seed=1"]
    assert lab.sweep() == []
    assert lab.table()["wide"]["V psnr verdict"]
    assert lab.sweep("--retrain", "wide") == ["wide_seed=0", "wide_seed=1"]
    lab.run("table", "s.yml", "--format", "latex")
    assert "although the code of network" in lab.out
    assert "trained again by" in lab.out
    HARMFUL["loss"][0]()  # what was kept does not cover it
    assert "got 4 that were trained in another way" in lab.refusal()


def test_metrics_and_test_sets_are_measured_again_from_the_weights_alone(one_run):
    one_run.sweep()
    before = one_run.table()["plain_seed=0"]
    shutil.rmtree(ROOT / "training_states")
    MEASURED["metric"]()
    assert [one_run.sweep(), one_run.sweep()] == [["plain_seed=0"], []]
    now = one_run.table()["plain_seed=0"]
    assert now["V psnr"] == before["V psnr"]
    assert float(now["V error"]) > 2 * float(before["V error"])

    researcher.arrays("test", 2)
    edit("x.yml", "network_g:", TEST_SET)
    assert [one_run.sweep("--test"), one_run.sweep("--test")] == [["test plain_seed=0"], []]
    researcher.arrays("test", 3)
    assert one_run.sweep("--test") == ["test plain_seed=0"]


def test_old_weights_in_an_edited_network_get_a_warning_and_no_place_in_a_table(one_run):
    one_run.sweep()
    true = one_run.table()
    HARMLESS["new switch"]()
    edit("own_net.py", "nn.init.zeros_", "nn.init.normal_")  # which the weights replace
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 0
    assert "other code" not in one_run.text

    edit("own_net.py", "x + self.last", "x - self.last")
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 0
    assert "was trained with other code" in one_run.text
    assert "+         return x - self.last(features)" in one_run.text
    assert one_run.table(str(ROOT)) == true
    assert one_run.table("results/plain_seed=0") != true
    assert "edited: not the results of the run" in one_run.text


@pytest.mark.long
def test_old_weights_in_a_model_class_that_restores_in_another_way_get_a_warning(one_run):
    method = "    def restore(self, batch):\n        return 1.0 * super().restore(batch)\n\n"
    edit("own_model.py", "    def losses", f"{method}    def losses")
    one_run.sweep()
    true = one_run.table()
    edit("own_model.py", "1.0 * super", "0.5 * super")
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml") == 0
    assert "OwnModel, which restores in its own way, was edited" in one_run.text
    edit("own_model.py", "0.5 * super", "1.0 * super")
    one_run.table(str(ROOT))
    assert "unchecked: measured after an edit of own_model.py" in one_run.text
    assert one_run.sweep("--test") == ["test plain_seed=0"]
    assert one_run.table() == true
    edit("own_model.py", "1.0 * super", "0.5 * super")
    assert one_run.sweep("--test") == ["plain_seed=0", "test plain_seed=0"]  # it is another way to measure
    assert one_run.table() != true
    assert "ignored" not in one_run.text
    assert "unchecked" not in one_run.text


@pytest.mark.long
def test_tests_of_the_user_keep_their_verdict_after_an_edit_that_their_metrics_do_not_read(lab):
    def test(variant):
        for seed in (0, 1):
            assert lab.run("test", "-opt", f"experiments/{variant}_seed={seed}/options.yml") == 0

    lab.sweep()
    test("plain")
    HARMLESS["new switch"]()
    add_variant("{name: gated, network_g.gated: true}")
    lab.sweep()
    test("gated")
    assert lab.table()["gated"]["V psnr verdict"]
    MEASURED["metric"]()
    test("gated")
    assert not lab.table()["gated"]["V error verdict"]
    assert "the code of own_metric.OwnError" in lab.text


def test_single_runs_of_a_sweep_leave_a_table_that_knows_the_others(one_run):
    one_run.sweep()
    HARMLESS["new switch"]()
    add_variant("{name: gated, network_g.gated: true}")
    one_run.sweep("--only", "2")
    assert len(one_run.table()) == 2
    assert "not comparable" not in one_run.text
    edit("own_metric.py", "higher_is_better = False", "higher_is_better = True")
    assert one_run.sweep() == ["plain_seed=0", "gated_seed=0"]


def test_a_caption_names_an_edited_file_of_a_built_in_network(one_run, monkeypatch):
    edit("x.yml", "type: OwnNet", "type: DnCNN, in_nc: 3, out_nc: 3, nc: 4, nb: 3")
    one_run.sweep()
    text_of = code.text_of
    monkeypatch.setattr(code, "text_of", lambda name, path: text_of(name, path) + "\nX = 1" * name.endswith("dncnn"))
    monkeypatch.setattr(prober, "vsr_digest", lambda: "edited")
    one_run.table()
    assert "unchecked since the edit of vsr/archs/dncnn.py" in one_run.text
    assert one_run.sweep() == []
    one_run.table()
    assert "vsr/archs/dncnn.py changed after the training; a short trial found no effect" in one_run.text


def test_a_later_stage_stops_at_an_edited_network_and_goes_on_after_other_edits(lab):
    Path("two.yml").write_text("base: x.yml\nname: two\npath: {pretrain_network_g: {stage: x.yml}}")
    assert lab.run("train", "-opt", "x.yml") == 0
    edit("own_net.py", "x + self.last", "x - self.last")
    assert lab.run("train", "-opt", "two.yml", "--all-stages") == 1
    assert "the code of network_g computes something else now" in lab.text
    edit("own_net.py", "x - self.last", "x + self.last")
    for name in ("renamed class", "moved data"):
        HARMLESS[name]()
    HARMFUL["loss"][0]()
    assert lab.run("train", "-opt", "two.yml", "--all-stages") == 0, lab.text
    assert "own_loss.OwnLoss" in lab.text


def test_a_file_of_the_network_may_move_but_not_change(one_run):
    load = "        self.first.bias.data += float(Path(file).read_text())\n"
    edit("own_net.py", "(self, *, ", "(self, *, file: str, ")
    edit("own_net.py", "        self.last =", f"        from pathlib import Path\n{load}        self.last =")
    edit("x.yml", "type: OwnNet", "type: OwnNet, file: a.txt")
    Path("a.txt").write_text("1")
    one_run.sweep()
    Path("a.txt").rename("b.txt")
    edit("x.yml", "a.txt", "b.txt")
    assert [one_run.sweep(), list(one_run.table())] == [[], ["plain_seed=0"]]
    Path("b.txt").rename("c.txt").write_text("2")
    edit("x.yml", "b.txt", "c.txt")
    assert "network_g.file was" in one_run.refusal()


def test_published_weights_come_without_the_source(one_run):
    one_run.sweep()
    assert one_run.run("publish", str(ROOT), "shared", "--license", "mit") == 0, one_run.text
    assert not [path for path in Path("shared").rglob("*") if b"activate" in path.read_bytes()]


def test_plain_folders_compare_by_their_text_and_a_caption_has_no_line_of_it(lab):
    def trained(name, *overrides):
        assert lab.run("train", "-opt", "x.yml", "--set", f"name={name}", *overrides) == 0
        return f"experiments/{name}"

    first = trained("a")
    edit("own_net.py", "# which hides", "# it hides")
    lab.table(first, trained("b", "manual_seed=1"))
    assert "not comparable" not in lab.text
    HARMFUL["helper"][0]()
    lab.table("experiments/b", trained("c", "network_g.width=6"))
    assert "the code of own_helpers.activate, in own_helpers.py (b: one version; c: another)" in lab.text
    assert "gelu" not in lab.text


def test_a_run_continues_after_an_edit_and_records_it(lab):
    def train_until(step):
        assert lab.run("train", "-opt", "x.yml", "--set", f"train.total_iter={step}") == 0
        return [edit.step for edit in read_identity(Path("experiments/run")).edits]

    train_until(1)
    edit("own_net.py", "# which hides", "# it hides")
    assert train_until(2) == []
    HARMFUL["loss"][0]()
    assert train_until(3) == [2]
    assert "own_loss.OwnLoss was edited" in lab.text
    assert "+         return (error.square() + 1e-4)" in lab.text
    assert "no longer count" not in lab.text
    assert "1e-6" in Path("experiments/run/source_code_until_2/own_loss.py").read_text()
    assert "1e-4" in Path("experiments/run/source_code/own_loss.py").read_text()
    MEASURED["metric"]()
    train_until(4)
    assert "validations no longer count: the code of own_metric.OwnError was edited" in lab.text


def forget_probe(root):
    identity = json.loads((root / "identity.json").read_text())
    (root / "identity.json").write_text(json.dumps({**identity, "probe": None}))


def test_a_run_without_a_probe_takes_that_of_another_seed_or_needs_the_flag(lab):
    lab.sweep()
    forget_probe(ROOT)
    HARMLESS["new switch"]()
    assert lab.sweep() == []
    for root in Path("experiments").iterdir():
        forget_probe(root)
        (root / "checks.json").unlink()
    assert "own_net.OwnNet was edited, and cannot be checked" in lab.refusal()
    assert lab.sweep("--keep") == []


def test_a_data_set_with_random_numbers_of_its_own_is_called_unchecked(one_run):
    edit("own_data.py", "manual_seed(index)", "manual_seed(int(np.random.default_rng().integers(2**30)))")
    edit("x.yml", "  val: {name: V, type: OwnArrays, folder: val, num_worker_per_gpu: 0}\n", "")
    one_run.sweep()
    assert one_run.sweep() == []
    HARMLESS["new switch"]()
    assert "draws random numbers that no seed fixes" in one_run.refusal()


def test_a_run_without_a_record_of_its_code_counts_as_unchecked(one_run):
    one_run.sweep()
    identity = json.loads((ROOT / "identity.json").read_text())
    identity = {
        key: value for key, value in identity.items() if key not in ("format", "definitions", "probe", "network")
    }
    (ROOT / "identity.json").write_text(json.dumps({**identity, "code": {"own_net.OwnNet": "a4553d588302901a"}}))
    for name in ("checks.json", "validation/probe.json"):
        (ROOT / name).unlink(missing_ok=True)
    shutil.rmtree(ROOT / "source_code")

    HARMLESS["new switch"]()
    assert one_run.sweep() == []
    assert "plain_seed=0: code unchecked" in "".join(caveats([read_run(ROOT)], []))
    HARMFUL["loss"][0]()  # the sweep has given it a probe
    assert "code of train.losses.pixel" in one_run.refusal()


@pytest.mark.long
def test_an_edit_of_a_first_stage_is_named_after_its_folder_is_gone(one_run):
    stage = "{pretrain_network_g: {stage: x.yml}}"
    Path("two.yml").write_text(f"base: x.yml\nname: two\npath: {stage}\ntrain: {{losses: {{pixel: {{type: L1Loss}}}}}}")
    edit("s.yml", "opt: x.yml", "opt: two.yml\nall_stages: true")
    one_run.sweep()
    shutil.rmtree("experiments/plain_seed=0_stage1")
    HARMLESS["new switch"]()
    assert one_run.sweep() == []
    HARMFUL["loss"][0]()
    assert "in its earlier stage, the code of train.losses.pixel" in one_run.refusal()
    assert [one_run.sweep("--keep"), one_run.sweep()] == [[], []]


def test_recompressed_pictures_are_the_same_data_but_one_other_picture_among_many_is_not(one_run):
    def write(number, seed, level):
        picture = np.random.default_rng(seed).integers(64, size=(12, 12, 3), dtype=np.uint8)
        cv2.imwrite(f"photos/{number:02}.png", picture, [cv2.IMWRITE_PNG_COMPRESSION, level])

    Path("photos").mkdir()
    for number in range(70):
        write(number, number, 0)
    edit(
        "x.yml", "OwnArrays, folder: train", "PairedImageDataset, dataroot_gt: photos, dataroot_lq: photos, gt_size: 8"
    )
    one_run.sweep()
    write(1, 99, 0)  # of the same size, and not among the decoded ones
    assert "datasets.train has changed under the same file names" in one_run.refusal()
    for number in range(70):
        write(number, number, 9)
    assert one_run.sweep() == []


def test_the_output_of_the_network_changes_no_bit_of_a_training_and_its_failure_costs_none(lab, monkeypatch):
    edit("own_net.py", "self.last(features)", "self.last(nn.functional.dropout(features, 0.5, self.training))")

    def weights_after(name, *lengths):
        for steps in lengths:
            train(load_options("x.yml", [f"name={name}", f"train.total_iter={steps}"]))
            edit("own_config.py", "NOISE =", f"{name}_{steps} = NOISE =")  # so that the next start checks the network
        return torch.load(f"experiments/{name}/models/net_g_3.pth", weights_only=True)["params"]

    probed = weights_after("probed", 2, 3)
    monkeypatch.setattr(recording, "network_readings", lambda *_: 1 / 0)
    torch.testing.assert_close(weights_after("failed", 3), probed, rtol=0, atol=0)


def test_a_run_that_was_stopped_has_a_probe_and_continues_after_a_harmless_edit(one_run, monkeypatch):
    monkeypatch.setattr("vsr.processes.dist.sigterm_received", False)
    stop_in_step(1)
    edit("own_model.py", "step == 1 and", "step == 1 and 'probe' not in self.options.name and")
    one_run.run("sweep", "s.yml")
    assert not (ROOT / "models/net_g_2.pth").exists()
    HARMLESS["new switch"]()
    assert one_run.sweep() == ["plain_seed=0"]
    assert read_identity(ROOT).edits == ()
    one_run.table()
    assert "own_net.py changed after the training" in one_run.text


def test_the_network_of_a_notebook_is_checked_at_each_start(lab):
    def cell(text):  # as a notebook runs it: in a module without a file
        namespace = vars(sys.modules.setdefault("own_cell", type(sys)("own_cell")))
        exec(compile(text, "<cell>", "exec"), namespace)

    def train_until(step):
        train(load_options("x.yml", [f"train.total_iter={step}"]))
        return len(read_identity(Path("experiments/run")).edits)

    edit("x.yml", "own_net, ", "")
    text = researcher.FILES["own_net.py"]
    cell(text)
    train_until(1)
    cell(text.replace("features", "hidden"))
    assert train_until(2) == 0
    cell(text.replace("x + self", "x - self"))
    assert train_until(3) == 1


@pytest.mark.long
def test_tables_name_a_seed_that_diverged_and_the_tests_that_a_new_seed_lacks(lab):
    lab.sweep("--test")
    edit("s.yml", "[0, 1]", "[0, 1, 2]")
    (ROOT / "models/net_g_latest.pth").unlink()  # as after a stop just behind the last validation
    assert lab.sweep() == ["plain_seed=0", "plain_seed=2"]
    assert (ROOT / "models/net_g_latest.pth").exists()
    add_variant("{name: wild, train.optim_g.lr: 1e38, train.max_bad_steps: 1}")
    assert lab.run("sweep", "s.yml") == 1
    lab.table()
    assert "wild_seed=0: not counted, as it has diverged" in lab.text
    assert "no values of tests, as plain_seed=2 had none" in lab.text
