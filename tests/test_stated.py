"""What the user states is used, and a result stays the one that it was."""

import contextlib
import importlib
import logging
import pickle
import shutil
import signal
import sys

import pytest
import torch
import yaml

import vsr
from vsr.api.results import metrics_of
from vsr.engine.validating.callback import Callback
from vsr.engine.validating.validation import Validation
from vsr.models import VideoModel
from vsr.processes import dist
from vsr.registry import METRICS, MODELS, NETWORKS
from vsr.runs.weights.tested import options_for_weights
from vsr.utils.source_files import NOT_LOADED, text_of

SHORT = {"train.total_iter": 2, "train.scheduler": None, "val.val_freq": 1}
LAB = """
import torch
from tiny_networks import WindowNet
from vsr.registry import NETWORKS

GAIN = 1.0

@NETWORKS.register
class LabNet(WindowNet):
    def forward(self, x):
        print("in forward")
        return GAIN * super().forward(x)

def helper(x):
    return torch.relu(x)
"""
OF_LAB = {**SHORT, "imports": ["stated_lab"], "network_g.type": "LabNet"}


@pytest.fixture
def log(caplog, monkeypatch):
    monkeypatch.setattr(logging.getLogger("vsr"), "propagate", True)
    caplog.set_level(logging.INFO, "vsr")
    return caplog


@pytest.fixture
def lab(tmp_path, monkeypatch):
    (tmp_path / "stated_lab.py").write_text(LAB)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    yield __import__("stated_lab")
    sys.modules.pop("stated_lab", None)
    if "LabNet" in NETWORKS:
        NETWORKS.remove("LabNet")


@pytest.fixture
def adapting():
    """The options with which the model class AdaptingModel has restored."""
    seen = []

    @MODELS.register
    class AdaptingModel(VideoModel):
        option_sections = ("adaptation",)

        def restore(self, batch):
            seen.append(self.options.extra["adaptation"])
            return super().restore(batch)

    yield seen
    MODELS.remove("AdaptingModel")


def test_the_model_class_of_a_test_and_its_options_win_over_those_of_the_run(tiny, adapting, log):
    data = yaml.safe_load(tiny.read_text())
    own = {**data, "model_type": "AdaptingModel", "adaptation": {"rounds": 20}}
    plain = vsr.train(data, SHORT)
    vsr.test(own, weights=plain)
    assert adapting[-1] == {"rounds": 20}
    assert "model_type: AdaptingModel instead of VideoModel" in log.text

    adapted = vsr.train({**own, "adaptation": {"rounds": 0, "rate": 3}}, SHORT, name="adapted")
    vsr.test(own, weights=adapted)
    assert adapting[-1] == {"rounds": 20, "rate": 3}
    assert "it has adaptation.rounds: 20 instead of 0" in log.text
    assert "takes adaptation.rate: 3 instead of null" in log.text

    vsr.test({**own, "name": "adapted"})  # the edited file of the run itself
    assert adapting[-1] == {"rounds": 20}

    log.clear()
    vsr.test(data, weights=adapted)
    assert "takes model_type: AdaptingModel instead of VideoModel" in log.text
    assert "To keep the test's class, add --set model_type=VideoModel" in log.text
    assert "to fit these weights" not in log.text
    assert "they replace path.pretrain_network_g" not in log.text
    vsr.test({**data, "path": {"pretrain_network_g": "other.pth"}}, weights=adapted)
    assert "--weights: they replace path.pretrain_network_g of the options" in log.text
    adapting.clear()
    vsr.test(data, {"model_type": "VideoModel"}, weights=adapted)
    assert not adapting
    vsr.load_network(adapted)
    assert "only its network is loaded, and not the model class AdaptingModel" in log.text


def test_a_result_keeps_its_weights_when_the_run_continues_or_refuses(tiny):
    first = vsr.train(tiny, SHORT)
    before = torch.load(first.weights, weights_only=True)["params"]
    second = vsr.train(tiny, {**SHORT, "train.total_iter": 4})
    assert (first.step, second.step) == (2, 4)
    torch.testing.assert_close(torch.load(first.weights, weights_only=True)["params"], before)
    assert vsr.test(pickle.loads(pickle.dumps(first))).metrics["val"] == pytest.approx(first.metrics["val"])

    first.weights.unlink()
    assert "was_replaced" in repr(first)
    for use in (vsr.test, vsr.load_network):
        with pytest.raises(ValueError, match="expected the weights of step 2, but the run has continued"):
            use(first)
    with pytest.raises(ValueError, match=r"the run has continued.*vsr\.load_run") as error:
        vsr.load_network(first.weights)
    assert "was_replaced" not in str(error.value)


def test_a_moved_run_points_to_load_run_and_to_the_directory_of_its_data(tiny, clips, tmp_path, monkeypatch):
    monkeypatch.chdir(clips)
    data = yaml.safe_load(tiny.read_text().replace(f"{clips}/", ""))
    run = vsr.train(data, {**SHORT, "path.experiments_root": str(tmp_path / "runs")})
    with pytest.raises(TypeError, match=r"For example: options\.train\.total_iter"):
        run.options["train"]

    root = run.folder
    moved = shutil.move(root, tmp_path / "week_1")
    with pytest.raises(FileNotFoundError, match=r"found nothing there.*vsr\.load_run"):
        vsr.test(run)
    root.mkdir()
    for use, lost in (
        (vsr.test, run),
        (vsr.test, run.folder),
        (vsr.load_run, run.folder),
        (vsr.load_network, run.weights),
    ):
        with pytest.raises(FileNotFoundError, match=r"found another run.*vsr\.load_run") as error:
            use(lost)
        assert str(error.value).startswith(f"{root}: ")

    monkeypatch.chdir(moved)
    with pytest.raises(FileNotFoundError, match=r"in which the run was trained.*--set datasets\.val\.dataroot_"):
        vsr.test(moved)


def test_a_test_in_the_callback_of_one_rank_is_named(monkeypatch):
    monkeypatch.setattr(dist, "gather_json", lambda own: [{"the command": "test"}, own])
    with pytest.raises(RuntimeError, match=r"got one on rank 0 .* Call vsr\.test on every rank"):
        Callback(lambda _: None).wants_stop(vsr.Validated(name="mine", step=1, metrics={}))


def test_metrics_are_those_of_the_present_sets():
    def validated(step, name, psnr, data):
        origin = {"weights": "", "definitions": {"psnr": "PSNR"}, "totals": "clips", "data": data, "lq": ""}
        origin |= {"method": "", "section": "", "uncounted": {}, "auto_tile": 0}
        return {"step": step, "val": name, "psnr": psnr, "origin": origin}

    entries = [validated(step, name, 20 - step, "old") for step in (1, 2) for name in "abcd"]
    entries += [validated(2, "a", 30, "new") | {"best_again": validated(1, "a", 31, "new")}]
    entries += [validated(2, "b", 40, "new"), validated(2, "c", 18, "old")]
    assert metrics_of(entries, 1, ["a", "b", "c"]) == {"a": {"psnr": 31}, "c": {"psnr": 19}}


def test_a_changed_variable_is_noticed_and_prints_are_not_hidden(tiny, lab, log, capsys):
    run = vsr.train(tiny, OF_LAB)
    assert (run.folder / "train.log").read_text().count("psnr: PSNR") == 1
    assert "nothing is trained" not in log.text
    vsr.train(tiny, OF_LAB)
    assert "nothing is trained, as this run is finished" in log.text

    lab.GAIN = 0.5
    capsys.readouterr()
    with pytest.raises(ValueError, match="network_g computes something else now"):
        vsr.load_network(run)
    assert "running network_g on noise" in log.text
    assert "in forward" in capsys.readouterr().out


def test_the_stored_text_follows_the_loaded_code(lab, tmp_path, log):
    file = tmp_path / "stated_lab.py"
    edited = LAB.replace("relu", "sigmoid")
    assert text_of("stated_lab", file) == LAB
    file.write_text(edited)
    assert text_of("stated_lab", file) == LAB

    codes = compile(edited, str(file), "exec").co_consts
    lab.helper.__code__ = next(code for code in codes if getattr(code, "co_name", "") == "helper")  # as %autoreload
    assert text_of("stated_lab", file) == edited
    assert not log.text


@pytest.mark.parametrize(("old", "new"), [("relu", "sigmoid"), ("GAIN * super", "GAIN + super"), ("in forward", "in")])
def test_an_edit_between_the_import_and_the_run_is_refused(tiny, lab, tmp_path, old, new):
    (tmp_path / "stated_lab.py").write_text(LAB.replace(old, new))
    with pytest.raises(ValueError, match=r"stated_lab\.py: was edited after Python .* accept: \[edited_module\]"):
        vsr.train(tiny, OF_LAB)


def test_an_accepted_edit_is_not_stored_as_the_code_that_ran(tiny, lab, tmp_path):
    (tmp_path / "stated_lab.py").write_text(LAB.replace("relu", "sigmoid"))
    run = vsr.train(tiny, {**OF_LAB, "accept": ["edited_module"], "datasets.val": None})
    assert NOT_LOADED in (run.folder / "source_code/stated_lab.py").read_text()


def test_comments_an_undone_edit_and_a_reload_are_no_edit(lab, tmp_path):
    file = tmp_path / "stated_lab.py"
    file.write_text(LAB.replace("relu", "sigmoid"))
    assert NOT_LOADED in text_of("stated_lab", file)
    commented = LAB.replace("def helper(x):", '# a comment\n\ndef helper(x):\n    """A docstring."""')
    file.write_text(commented)
    assert text_of("stated_lab", file) == commented

    renamed = LAB.replace("helper", "assistant")  # the module keeps the old function
    file.write_text(renamed)
    NETWORKS.remove("LabNet")
    importlib.reload(lab)
    assert text_of("stated_lab", file) == renamed


def test_a_run_opens_without_its_data_and_its_code(tiny, lab, clips, tmp_path, log):
    run = vsr.train(tiny, OF_LAB)
    assert vsr.load_run(run.folder) == run
    assert vsr.test(run.folder).metrics["val"] == pytest.approx(run.metrics["val"])

    NETWORKS.remove("LabNet")
    del sys.modules["stated_lab"]
    (tmp_path / "stated_lab.py").unlink()
    moved = shutil.move(run.folder, tmp_path / "elsewhere")
    stored = (moved / "options.yml").read_text()
    (moved / "options.yml").write_text(stored.replace(str(clips), "gone"))
    opened = vsr.load_run(moved)
    assert (opened.step, opened.metrics, opened.history) == (run.step, run.metrics, run.history)
    assert (opened.options.network_g.type, opened.options.train.total_iter) == ("LabNet", 2)
    assert opened.weights.parent == moved / "models"
    with pytest.raises(FileNotFoundError, match="gone/val"):  # the run has its own code, but not its data
        vsr.test(opened)
    for folder in (tmp_path / "results/tiny", tmp_path / "nothing"):
        with pytest.raises(FileNotFoundError, match="expected the folder of a training run"):
            vsr.load_run(folder)


@pytest.fixture
def ctrl_c():
    before = signal.signal(signal.SIGINT, signal.default_int_handler)
    yield lambda *_: signal.raise_signal(signal.SIGINT)
    signal.signal(signal.SIGINT, before)


def test_ctrl_c_in_the_last_measurements_ends_the_loop(tiny, monkeypatch, ctrl_c):
    with monkeypatch.context() as patch, pytest.raises(KeyboardInterrupt):  # noqa: PT012
        patch.setattr(Validation, "compare_with_start", ctrl_c)
        vsr.train(tiny, SHORT)
    assert (vsr.train(tiny, SHORT).folder / "models/net_g_latest.pth").is_file()


def test_ctrl_c_wins_over_the_error_of_a_callback(tiny, ctrl_c):
    def prune(_):
        ctrl_c()
        raise LookupError("pruned")

    with pytest.raises(KeyboardInterrupt):
        vsr.train(tiny, SHORT, callback=prune)


def test_more_steps_after_an_early_stop_are_not_ignored_silently(tiny, log):
    vsr.train(tiny, SHORT, callback=lambda _: True)
    vsr.train(tiny, {**SHORT, "train.total_iter": 4})
    assert "train.total_iter: nothing is trained, as the run has stopped early at step 1" in log.text


@pytest.mark.parametrize(("stated", "refused"), [({}, True), ({"better": "lower"}, False)])
def test_a_metric_without_a_direction_does_not_select(tiny, stated, refused):
    def stated_error(restored, target):
        return float(abs(restored.astype(float) - target).mean())

    try:
        metrics = {"error": {"type": stated_error, **stated}}
        data = yaml.safe_load(tiny.read_text())
        with pytest.raises(ValueError, match="error: states no direction") if refused else contextlib.nullcontext():
            vsr.train({**data, "val": {"metrics": metrics}}, SHORT)
    finally:
        METRICS.remove("stated_error")


def test_the_fading_of_a_long_video_is_logged(log):
    from vsr.inference import restore_segment

    class Frames(list):
        def read(self, first, stop):
            return iter(self[first:stop])

    for stable, fades in ((True, False), (False, True)):
        network = vsr.build_network({"type": "GatedLKVSR", "num_feat": 16, "scale": 2, "stable": stable})
        list(restore_segment(network, Frames(torch.rand(16, 3, 16, 16)), 0, 1))
        assert ("its features fade by 0.2 in each frame" in log.text) == fades


def test_a_replaced_argument_of_the_network_is_named_with_the_stated_one(tmp_path, tiny, log):
    network = {"type": "MSRResNet", "num_feat": 4, "num_block": 1}
    torch.save(vsr.build_network(network).state_dict(), tmp_path / "small.pth")
    options_for_weights(
        {**yaml.safe_load(tiny.read_text()), "scale": 4, "network_g": network | {"num_feat": 8}},
        [],
        tmp_path / "small.pth",
    )
    assert "num_feat: 4 instead of 8" in log.text
