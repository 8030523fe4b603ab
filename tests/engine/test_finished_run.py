"""The second experiment under the name of the first: a finished run is never passed off as another, or rewritten."""

import shutil
import sys
import types
from pathlib import Path

import pytest
import researcher
import torch
import yaml

import vsr
from vsr.models.video import VideoModel

SHORT = {"train.total_iter": 2, "train.scheduler": None, "val.val_freq": 1}
IMPATIENT = {"train.scheduler": None, "val.val_freq": 1, "val.early_stop": {"patience": 1, "min_delta": 100}}


def stored(run):
    return yaml.safe_load((run.folder / "options.yml").read_text(encoding="utf-8"))


def test_other_options_are_named_and_the_run_stays_as_it_was(tiny):
    run = vsr.train(tiny, SHORT)
    before = stored(run)
    others = {
        "train.optim_g.lr": 0.5,
        "network_g.dropout": 0.0,
        "network_g.width": 4,
        "manual_seed": 4,
        "train.total_iter": 1,
        "datasets.train.gt_size": 8,
        "path.pretrain_network_g": shutil.copy(run.weights, tiny.with_name("start.pth")),
    }
    for key, value in others.items():
        with pytest.raises(ValueError, match=rf"(?s){key} was .* another name .* --fresh") as refusal:
            vsr.train(tiny, SHORT | {key: value})
        assert "--fresh is fresh=True" in refusal.value.__notes__[0]
    assert stored(run) == before
    assert vsr.train(tiny, SHORT | {"logger.print_freq": 7}).metrics == run.metrics


def test_a_run_without_its_states_is_protected_too(tiny):
    run = vsr.train(tiny, SHORT)
    shutil.rmtree(run.folder / "training_states")
    with pytest.raises(ValueError, match=r"network_g\.dropout was 0\.1"):
        vsr.train(tiny, SHORT | {"network_g.dropout": 0.0, "val.metrics.psnr.crop_border": 2})


@pytest.mark.slow
@pytest.mark.long
def test_a_run_that_stopped_early_is_finished_until_its_rule_is_relaxed(tiny):
    assert vsr.train(tiny, IMPATIENT).history[-1]["step"] == 2
    with pytest.raises(ValueError, match=r"network_g\.dropout"):
        vsr.train(tiny, IMPATIENT | {"network_g.dropout": 0.0})
    assert vsr.train(tiny, IMPATIENT | {"train.total_iter": 9}).history[-1]["step"] == 2
    assert vsr.train(tiny, IMPATIENT | {"val.early_stop.patience": 2}).history[-1]["step"] == 3


def test_force_measures_the_run_as_it_was_trained(tiny):
    vsr.train(tiny, SHORT)
    measured = {"val.metrics.psnr.crop_border": 2}
    run = vsr.train(tiny, SHORT | measured | {"network_g.width": 4, "train.optim_g.lr": 0.5}, force=True)
    options = stored(run)
    assert (options["network_g"]["width"], options["train"]["optim_g"]["lr"]) == (8, 1e-3)
    assert options["val"]["metrics"]["psnr"]["crop_border"] == 2
    assert run.options.network_g.args["width"] == 8
    assert run.metrics["val"] == pytest.approx(vsr.test(tiny, SHORT | measured).metrics["val"])


def test_new_options_are_written_with_the_first_weights_that_they_have_trained(tiny, monkeypatch):
    run = vsr.train(tiny, SHORT)
    longer = SHORT | {"train.total_iter": 3, "network_g.dropout": 0.0}
    with monkeypatch.context() as patch:
        patch.setattr(VideoModel, "train_step", lambda *_: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            vsr.train(tiny, longer, keep=True)
    assert stored(run)["network_g"]["dropout"] == 0.1
    assert stored(vsr.train(tiny, longer, keep=True))["network_g"]["dropout"] == 0.0


def test_moved_data_and_moved_starting_weights_are_the_same_experiment_but_replaced_weights_are_not(tiny, clips):
    start = Path(shutil.copy(vsr.train(tiny, SHORT, name="start").weights, tiny.with_name("start.pth")))
    run = vsr.train(tiny, SHORT | {"path.pretrain_network_g": start})
    moved = {
        "datasets.train.dataroot_gt": (clips / "train").rename(clips / "moved"),
        "path.pretrain_network_g": start.rename(start.with_name("moved.pth")),
    }
    assert vsr.train(tiny, SHORT | moved).metrics == run.metrics
    shutil.copy(run.folder / "models/net_g_2.pth", moved["path.pretrain_network_g"])
    with pytest.raises(ValueError, match=r"path\.pretrain_network_g"):
        vsr.train(tiny, SHORT | moved)


@pytest.fixture
def project(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr("sys.dont_write_bytecode", True)
    researcher.create()
    researcher.edit("own_net.py", "@NETWORKS.register", "def spare(x):\n    return x + 1\n\n@NETWORKS.register")
    yield vsr.train("x.yml")
    researcher.forget()


@pytest.mark.parametrize(
    ("file", "old", "new", "named"),
    [
        ("own_helpers.py", "F.relu", "F.gelu", "own_helpers.activate"),
        ("own_loss.py", "1e-6", "1e-4", "own_loss.OwnLoss"),
        ("own_config.py", "0.1", "0.2", "own_config.NOISE"),
    ],
)
def test_an_edit_of_code_that_the_run_used_is_shown(project, file, old, new, named):
    researcher.edit(file, old, new)
    with pytest.raises(ValueError, match=rf"(?s){named} was edited.*\+ .*{new}"):
        vsr.train("x.yml")


def test_an_edit_of_a_comment_of_unused_code_or_of_a_metric_keeps_the_run(project):
    researcher.edit("own_net.py", "which hides", "it hides")
    researcher.edit("own_net.py", "x + 1", "x + 2")
    researcher.edit("own_metric.py", "np.abs(", "np.absolute(")
    assert vsr.train("x.yml").metrics == project.metrics


def test_a_network_whose_edit_no_text_shows_is_refused_by_its_output(tiny):
    def network(gain):
        class Gained(torch.nn.Module):
            temporal = "window"
            num_frame = 3

            def __init__(self):
                super().__init__()
                self.conv = torch.nn.Conv2d(3, 12, 1)

            def forward(self, x):
                return torch.nn.functional.pixel_shuffle(self.conv(x[:, 1]) * gain, 2)

        return SHORT | {"network_g": {"type": Gained}}

    try:
        vsr.train(tiny, network(1))
        with pytest.raises(ValueError, match="network_g computes something else"):
            vsr.train(tiny, network(2))
    finally:
        vsr.registry.NETWORKS.remove("Gained")


CELL = """
def power(error):
    return error.abs() ** {}

class Typed(torch.nn.Module):
    def forward(self, restored, target):
        return power(restored - target).mean()
"""


def test_a_loss_without_any_source_is_compared_by_its_bytecode(tiny, monkeypatch):
    prompt = types.ModuleType("prompt")
    prompt.torch = torch
    monkeypatch.setitem(sys.modules, "prompt", prompt)

    def typed(exponent):
        exec(CELL.format(exponent), vars(prompt))
        return SHORT | {"train.losses.pixel": {"type": prompt.Typed}}

    try:
        assert vsr.train(tiny, typed(1)) == vsr.train(tiny, typed(1))
        with pytest.raises(ValueError, match=r"prompt\.power was edited"):
            vsr.train(tiny, typed(2))
    finally:
        vsr.registry.LOSSES.remove("Typed")
