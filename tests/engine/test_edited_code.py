"""A stored run counts as long as its record is the same, or the user says so."""

# ruff: noqa: F811 (the arguments of the tests are the imported fixtures)

import ast
import json
import os
import random
import shlex
import shutil
import sys
from pathlib import Path

import pytest
import researcher
import torch
from researcher import HARMFUL, HARMLESS, MEASURED, UNSEEN, add_variant, edit
from researcher_lab import lab, one_run  # noqa: F401  (fixtures)

import vsr
from vsr.config import load_options
from vsr.engine import records, same_run
from vsr.engine.train import train
from vsr.runs.record import read_record
from vsr.utils import source_files

pytestmark = pytest.mark.slow

ROOT = Path("experiments/plain_seed=0")
RUN = Path("experiments/run")
TEST_SET = "  test: {name: T, type: OwnArrays, folder: test, test_only: true, num_worker_per_gpu: 0}\nnetwork_g:"


def times_of_weights():
    return {path: path.stat().st_mtime_ns for path in Path("experiments").glob("plain_seed=?/models/net_g_2.pth")}


def weights_of(name, step):
    tensors = torch.load(f"experiments/{name}/models/net_g_{step}.pth", weights_only=True)["params"]
    return torch.cat([tensor.flatten() for tensor in tensors.values()])


def files_in(root):
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file() and path.suffix != ".log"}


def go_on(lab):
    """Run the command that the last refusal has printed."""
    return lab.run(*shlex.split(lab.text.rpartition(": vsr ")[2].splitlines()[0]))


def mutate(chance):
    """Change one number, operator or function somewhere in the network, the loss or the data set."""
    file = chance.choice(["own_net.py", "own_helpers.py", "own_loss.py", "own_data.py", "own_config.py"])
    text = Path(file).read_text()
    tree = ast.parse(text)
    others = {"relu": "silu", "mean": "sum", "square": "abs", "randn": "rand", "sqrt": "abs"}
    places = [
        node
        for node in ast.walk(tree)
        if isinstance(node, ast.BinOp)
        or getattr(node, "attr", "") in others
        or type(getattr(node, "value", 0j)) is float
    ]
    node = chance.choice(places)
    if isinstance(node, ast.BinOp):
        node.op = chance.choice([ast.Add, ast.Sub, ast.Mult])()  # which may be the one that it has
    elif isinstance(node, ast.Attribute):
        node.attr = others[node.attr]
    else:
        node.value *= chance.choice([1, 1.001, 2])
    edit(file, text, ast.unparse(tree))


@pytest.mark.parametrize("seed", range(4))
@pytest.mark.long_except("0")
def test_random_edits_are_never_the_same_run_if_the_weights_differ(lab, seed):
    chance = random.Random(seed)
    assert lab.run("train", "-opt", "x.yml") == 0
    differing = 0
    for number in range(5):
        researcher.create()
        mutate(chance)
        is_same = lab.run("train", "-opt", "x.yml") == 0
        assert is_same or "--keep" in lab.text, lab.text
        if lab.run("train", "-opt", "x.yml", "--set", f"name=new{number}") == 0:
            is_equal = torch.equal(weights_of("run", 2), weights_of(f"new{number}", 2))
            differing += not is_equal
            assert is_equal or not is_same
    assert differing


@pytest.mark.long
@pytest.mark.parametrize("seed", range(9))
def test_after_random_edits_a_sweep_gives_no_silent_verdict(lab, seed):
    chance = random.Random(seed)
    lab.sweep()
    trained = times_of_weights()
    unseen = chance.sample(list(UNSEEN), 3)
    for name in unseen:
        UNSEEN[name]()
    add_variant("{name: wide, network_g.width: 6}")
    assert lab.sweep() == ["wide_seed=0", "wide_seed=1"], unseen
    assert lab.table()["wide"]["V psnr verdict"], (unseen, lab.text)

    name = [*HARMFUL, *MEASURED][seed]
    if name in MEASURED:
        MEASURED[name]()
        lab.sweep()
        assert times_of_weights() == trained
    else:
        change, words = HARMFUL[name]
        change()
        assert words in lab.refusal(), (unseen, name)
        assert lab.table() == {} or "was edited since the training" in lab.text
        lab.sweep("--fresh")
    continued = lab.table()
    Path("experiments").rename("before")
    lab.sweep()
    assert continued == lab.table(), (unseen, name)


def test_each_edit_that_matters_is_named_and_costs_nothing_once_it_is_undone(one_run):
    one_run.sweep()
    for change, words in HARMFUL.values():
        change()
        assert words in one_run.refusal()
        researcher.create()
        edit("s.yml", "[0, 1]", "[0]")
    assert one_run.sweep() == []
    assert "plain_seed=0" in one_run.table()


def test_comments_paths_and_additions_cost_nothing_and_harmless_edits_one_flag(one_run):
    one_run.sweep()
    for change in UNSEEN.values():
        change()
    assert one_run.sweep() == []
    for change in HARMLESS.values():
        change()
    one_run.refusal()
    assert go_on(one_run) == 0
    assert [one_run.jobs, one_run.sweep()] == [["plain_seed=0"], []]  # the validation set was among the edits
    assert one_run.run("test", "-opt", "x.yml", "--set", "name=plain_seed=0") == 0, one_run.text


def test_a_refusal_shows_the_lines_of_its_differences_alone(one_run):
    one_run.sweep()
    UNSEEN["another network"]()
    edit("own_loss.py", "restored - target", "restored + target")
    lines = [line.strip() for line in one_run.refusal().splitlines() if line.startswith("      ")]
    assert lines == [
        "own_loss.py, line 8:",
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


@pytest.fixture
def stopped(lab, monkeypatch):
    """A run of four steps that a signal has stopped after the second."""
    monkeypatch.setattr("vsr.processes.dist.sigterm_received", False)
    monkeypatch.setenv("OWN_STOP", "1")
    stop = "        if step == 2 and os.environ.pop('OWN_STOP', None):\n            signal.raise_signal(15)\n"
    edit("own_model.py", "        return {name", f"        import os, signal\n{stop}        return {{name")
    edit("x.yml", "total_iter: 2", "total_iter: 4")
    lab.take_calls = note_calls()
    lab.run("train", "-opt", "x.yml")
    assert "OWN_STOP" not in os.environ
    monkeypatch.setattr("vsr.processes.dist.sigterm_received", False)
    return lab


def test_a_run_that_is_stopped_resumed_and_finished_calls_the_users_code_only_to_train(stopped):
    first = stopped.take_calls()
    assert stopped.run("train", "-opt", "x.yml") == 0
    for calls, steps in ((first, ["run 1", "run 2"]), (stopped.take_calls(), ["run 3", "run 4"])):
        assert [calls.count(each) for each in ("model", "built train", "built val")] == [1, 1, 1]
        assert [call for call in calls if call.startswith("run")] == steps
    assert stopped.run("test", "-opt", "x.yml") == 0
    assert [call for call in stopped.take_calls() if call != "read val"] == ["model", "built val"]


@pytest.mark.parametrize("name", ["helper", "loss", "arrays made again"])
@pytest.mark.long_cases("loss")
def test_a_stopped_run_is_refused_after_an_edit_loses_nothing_and_goes_on_by_the_printed_command(stopped, name):
    before = files_in(RUN)
    change, words = HARMFUL[name]
    change()
    assert stopped.run("train", "-opt", "x.yml") == 1
    assert words in stopped.text
    assert {**files_in(RUN), RUN / ".lock": b""} == {**before, RUN / ".lock": b""}
    assert go_on(stopped) == 0
    assert {edit.step for edit in read_record(RUN).edits} == {2}
    assert stopped.run("train", "-opt", "x.yml") == 0
    stopped.table(str(RUN))
    assert "counted by --keep, although" in stopped.text


def test_a_stopped_run_continues_after_what_is_no_difference(stopped):
    for change in UNSEEN.values():
        change()
    MEASURED["metric"]()
    assert stopped.run("train", "-opt", "x.yml") == 0
    assert "validations no longer count: the code of own_metric.OwnError was edited" in stopped.text
    assert (read_record(RUN).edits, read_record(RUN).overruled) == ((), ())


def test_the_weights_of_a_stopped_run_are_refused_to_an_edited_network(stopped):
    HARMFUL["helper"][0]()
    assert stopped.run("test", "-opt", "x.yml") == 1
    assert "computes something else now" in stopped.text


def test_an_edit_of_vsr_is_an_edit_but_an_update_is_none(stopped, monkeypatch):
    text_of = source_files.text_of

    def edited(name, path):
        return text_of(name, path).replace("class ImageModel(", "class ImageModel(object, ")

    monkeypatch.setattr(source_files, "text_of", edited)
    assert stopped.run("train", "-opt", "x.yml") == 1
    assert "vsr.models.image.ImageModel was edited" in stopped.text
    assert "vsr/models/image.py, line" in stopped.text
    monkeypatch.setattr(records, "__version__", "9.0")
    assert stopped.run("train", "-opt", "x.yml") == 0
    assert "and vsr is 9.0 now" in stopped.text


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
    assert "although the code of own" in lab.out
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


def test_old_weights_are_refused_to_an_edited_network_and_the_true_results_stay(one_run):
    one_run.sweep()
    HARMLESS["new switch"]()
    edit("own_net.py", "nn.init.zeros_", "nn.init.normal_")  # which the weights replace
    with_todays_files = ["test", "-opt", "x.yml", "--set", f"name={ROOT.name}"]
    assert one_run.run(*with_todays_files) == 0
    true = one_run.table(str(ROOT))
    assert "own_net.OwnNet was edited between the training and the test" in one_run.text

    edit("own_net.py", "x + self.last", "x - self.last")
    with pytest.raises(ValueError, match="--keep"):
        vsr.load_network(ROOT, "x.yml")
    assert vsr.load_network(ROOT, keep=True)
    one_run.sweep("--keep")  # which counts the run, but does not make these its results
    assert one_run.run(*with_todays_files) == 1
    assert "+         return x - self.last(features)" in one_run.text
    assert go_on(one_run) == 0
    assert one_run.table(str(ROOT)) == true
    assert one_run.table("results/plain_seed=0_edited") != true
    assert "edited: not the results of the run" in one_run.text


@pytest.mark.long
def test_a_finished_run_that_is_kept_for_other_options_stays_as_it_was_trained(lab):
    assert lab.run("train", "-opt", "x.yml") == 0
    edit("x.yml", "{type: OwnNet}", "{type: OwnNet, width: 6}")
    assert lab.run("train", "-opt", "x.yml") == 1
    assert [go_on(lab), lab.run("train", "-opt", "x.yml"), lab.run("test", "-opt", "x.yml")] == [0, 0, 0]
    assert "width: 4" in (RUN / "options.yml").read_text()
    lab.table(str(RUN))
    assert "counted by --keep, although network_g.width was 4 and is 6 now" in lab.text


def test_a_run_trains_longer_without_a_flag_but_takes_no_step_back(lab):
    command = ["train", "-opt", "x.yml"]
    assert [lab.run(*command, "--fraction", fraction) for fraction in ("1", "2", "1.5")] == [0, 0, 1]
    assert (RUN / "models/net_g_4.pth").exists()
    assert "To keep the run's options, add: --fraction 2.0" in lab.text
    assert lab.run(*command) == 1


def test_a_result_records_the_options_that_were_trained(lab):
    assert lab.run("train", "-opt", "x.yml") == 0
    edit("x.yml", "{type: OwnLoss}", "{type: MSELoss}")
    assert lab.run("test", "-opt", "x.yml") == 0
    assert "MSELoss" not in Path("results/run/options.yml").read_text() + Path("results/run/identity.json").read_text()


@pytest.mark.long
def test_a_test_records_an_edit_of_a_model_class_that_restores_in_its_own_way(one_run):
    method = "    def restore(self, batch):\n        return 1.0 * super().restore(batch)\n\n"
    edit("own_model.py", "    def losses", f"{method}    def losses")
    one_run.sweep()
    true = one_run.table()
    edit("own_model.py", "1.0 * super", "0.5 * super")
    assert one_run.run("test", "-opt", f"{ROOT}/options.yml", "--keep") == 0
    edit("own_model.py", "0.5 * super", "1.0 * super")
    one_run.table(str(ROOT))
    assert "own_model.OwnModel was edited between the training and the test" in one_run.text
    assert one_run.sweep("--test") == ["test plain_seed=0"]
    assert one_run.table() == true


@pytest.mark.long
def test_tests_of_the_user_keep_their_verdict_after_an_edit_that_their_metrics_do_not_read(lab):
    def test(variant):
        for seed in (0, 1):
            assert lab.run("test", "-opt", f"experiments/{variant}_seed={seed}/options.yml") == 0

    lab.sweep()
    test("plain")
    HARMLESS["new switch"]()
    add_variant("{name: gated, network_g.gated: true}")
    lab.sweep("--keep")
    test("gated")
    assert lab.table()["gated"]["V psnr verdict"]
    MEASURED["metric"]()
    test("gated")
    assert not lab.table()["gated"]["V error verdict"]
    assert "the code of own_metric.OwnError" in lab.text


def test_a_later_stage_stops_at_an_edit_of_the_earlier_one(lab):
    Path("two.yml").write_text("base: x.yml\nname: two\npath: {pretrain_network_g: {stage: x.yml}}")
    assert lab.run("train", "-opt", "x.yml") == 0
    UNSEEN["moved data"]()
    HARMFUL["loss"][0]()
    assert lab.run("train", "-opt", "two.yml", "--all-stages") == 1
    assert "but x.yml was trained in another way than this command asks for: the code of own_loss.OwnLoss" in lab.text
    assert go_on(lab) == 0
    lab.table("experiments/two")
    assert "counted by --keep, although" in lab.text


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
    assert "the code of own_helpers.activate (b: one version; c: another)" in lab.text
    assert "gelu" not in lab.text


def test_a_run_that_continues_after_an_edit_keeps_both_copies_of_its_source(stopped):
    HARMFUL["loss"][0]()
    assert stopped.run("train", "-opt", "x.yml", "--keep") == 0
    assert "1e-6" in (RUN / "source_code_until_2/own_loss.py").read_text()
    assert "1e-4" in (RUN / "source_code/own_loss.py").read_text()


def test_a_run_without_a_record_of_its_code_counts_as_unchecked(lab):
    lab.sweep()
    record = json.loads((ROOT / "identity.json").read_text())
    (ROOT / "identity.json").write_text(json.dumps({**record, "source": None, "output": None}))
    assert lab.sweep() == []
    lab.table()
    assert "plain_seed=0: code unchecked" in lab.text


@pytest.mark.long
def test_an_edit_of_a_first_stage_is_named_after_its_folder_is_gone(one_run):
    stage = "{pretrain_network_g: {stage: x.yml}}"
    Path("two.yml").write_text(f"base: x.yml\nname: two\npath: {stage}\ntrain: {{losses: {{pixel: {{type: L1Loss}}}}}}")
    edit("s.yml", "opt: x.yml", "opt: two.yml\nall_stages: true")
    one_run.sweep()
    shutil.rmtree("experiments/plain_seed=0_stage1")
    UNSEEN["comment"]()
    assert one_run.sweep() == []
    HARMFUL["loss"][0]()
    assert "in the run of path.pretrain_network_g, the code of own_loss.OwnLoss" in one_run.refusal()
    assert [one_run.sweep("--keep"), one_run.sweep()] == [[], []]


def test_the_output_of_the_network_changes_no_bit_of_a_training(lab, monkeypatch):
    edit("own_net.py", "self.last(features)", "self.last(nn.functional.dropout(features, 0.5, self.training))")
    for steps in (2, 3):
        train(load_options("x.yml", [f"train.total_iter={steps}"]))
    monkeypatch.setattr(same_run, "output_of", lambda *_: None)
    train(load_options("x.yml", ["name=without", "train.total_iter=3"]))
    assert torch.equal(weights_of("run", 3), weights_of("without", 3))


def test_a_network_with_random_numbers_of_its_own_is_not_refused(lab):
    edit("own_net.py", "return x +", "return __import__('numpy').random.default_rng().random() + x +")
    assert [lab.run(command, "-opt", "x.yml") for command in ("train", "train", "test")] == [0, 0, 0]


def test_the_output_shows_the_edit_of_a_network_without_any_source(lab):
    def cell(text):  # as Python runs it from a pipe
        namespace = vars(sys.modules.setdefault("own_cell", type(sys)("own_cell")))
        exec(compile(text, "<cell>", "exec"), namespace)

    edit("x.yml", "own_net, ", "")
    text = researcher.FILES["own_net.py"]
    cell(text)
    train(load_options("x.yml", ["train.total_iter=1"]))
    cell(text.replace("features", "hidden"))
    train(load_options("x.yml"))
    cell(text.replace("x + self", "x - self"))
    with pytest.raises(ValueError, match="computes something else"):
        train(load_options("x.yml", ["train.total_iter=3"]))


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
