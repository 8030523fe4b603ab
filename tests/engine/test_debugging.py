"""``vsr train --debug``, ``--overfit`` and ``--profile``, and what a real run shows of its network and its data."""

import itertools
import json
import re
import sys
from pathlib import Path
from types import SimpleNamespace

import numpy as np
import pytest
import torch
from commands import run_test_main, train_main
from kit import assert_same_run, history, run, validations, write_frames
from small_forks import COPY, OPTIONS, PACKAGE, write_fork
from tensorboard.backend.event_processing.event_accumulator import EventAccumulator
from tiny_networks import WindowNet
from torch import nn

from vsr import load_options
from vsr.compat.forks import unload_fork
from vsr.engine.watch import GAP, LINE, LOWEST, _by_layer, batch_picture
from vsr.media.images import read_image
from vsr.models.step.gradients import check_gradients
from vsr.registry import NETWORKS
from vsr.reports.tracking import log as train_log

SPARE = "network_g={type: HalfDead}"


@pytest.fixture
def inputs():
    """Register HalfDead, and return the inputs that it gets in training steps."""
    seen = []

    class HalfDead(nn.Module):
        temporal, num_frame, scale = "window", 3, 2
        fails = False

        def __init__(self):
            super().__init__()
            self.first = nn.Conv2d(9, 4, 3, padding=1)
            self.spare = nn.Sequential(nn.Conv2d(1, 1, 1), nn.Conv2d(1, 1, 1))
            self.silent = nn.Conv2d(4, 4, 1)
            self.last = nn.Conv2d(4, 12, 3, padding=1)

        def forward(self, x):
            if self.training and torch.is_grad_enabled():
                seen.append(x.clone())
            features = self.first(x.flatten(1, 2))
            features = features + 0 * self.silent(features)
            return nn.functional.pixel_shuffle(self.last(features[:, 1:] if self.fails and seen else features), 2)

    NETWORKS.register(HalfDead)
    yield seen
    NETWORKS.remove("HalfDead")


def shown(capsys, tiny, *words, status=0):
    code = train_main(["-opt", str(tiny), *words])
    text = capsys.readouterr().err
    assert code == status, text
    return text


def files_of(root):
    return {path: path.read_bytes() for path in root.rglob("*") if path.is_file()}


def row(text, name):
    return next(re.split(r"\s{2,}", line.strip()) for line in text.splitlines() if line.strip().startswith(f"{name} "))


@pytest.mark.slow
def test_debug_shows_blocks_and_dead_parameters_and_ends_by_itself(tiny, inputs, capsys):
    text = shown(capsys, tiny, "--debug", "--hours", "9", "--set", SPARE, "train.total_iter=80", "train.scheduler=null")
    # By hand: 8 x 8 pixels, 4 x 9 x 3 x 3 weights, 4 biases.
    assert row(text, "first") == ["first (Conv2d)", "328", "1", "2x4x8x8", f"{64 * 324:,}"]
    assert row(text, "spare")[2] == "not called"
    assert row(text, "all")[3:] == ["2x3x16x16", f"{64 * (324 + 16 + 432):,}"]
    assert "no gradient in 16 steps: spare.*. Do they affect the output? A real run refuses them" in text
    assert "the gradient was 0 in 16 steps: silent.*" in text
    root = tiny.parent / "experiments" / "debug_tiny"
    assert "val: 4 frames" in (root / "train.log").read_text()  # of 9
    assert (list(history(root)), list(validations(root))) == (list(range(1, 17)), [(8, "val"), (16, "val")])
    assert read_image(root / "batch.png").shape[0] > 2 * LOWEST


@pytest.mark.slow
def test_debug_shows_the_batch_and_the_shapes_up_to_an_error(tiny, inputs, capsys, monkeypatch):
    monkeypatch.setattr(NETWORKS.get("HalfDead"), "fails", True)
    text = shown(capsys, tiny, "--debug", "--set", SPARE, status=1)
    assert (row(text, "silent")[3], row(text, "last")[3]) == ("2x4x8x8", "FAILED")
    assert (tiny.parent / "experiments/debug_tiny/batch.png").is_file()


@pytest.mark.slow
def test_a_trial_replaces_only_its_own_folder(tiny, capsys, monkeypatch):
    runs = tiny.parent / "experiments"
    short = ["--set", "train.total_iter=2"]
    shown(capsys, tiny, *short, "name=debug_tiny")
    real = files_of(runs / "debug_tiny")
    monkeypatch.setattr("vsr.reports.tracking.trackers.connect_trackers", None)
    for width in (4, 6):
        assert "step 1/2" in shown(capsys, tiny, "--debug", *short, f"network_g.width={width}", "logger.mlflow={}")
    assert sorted(path.name for path in runs.iterdir()) == ["debug_tiny", "debug_tiny_2"]
    assert files_of(runs / "debug_tiny") == real
    assert run_test_main(["-opt", str(tiny), "--debug", "--set", "network_g.width=6"]) == 0

    start = f"path.pretrain_network_g={runs}/debug_tiny_2/models/net_g_2.pth"
    assert "whose content --debug deletes" in shown(capsys, tiny, "--debug", *short, start, status=1)

    # A real run that takes the name starts anew, and is safe from then on.
    assert "step 1/2" in shown(capsys, tiny, *short, "name=debug_tiny_2")
    assert train_main(["-opt", str(tiny), "--debug", "--where"]) == 0
    assert capsys.readouterr().out.strip().endswith("debug_tiny_3")


@pytest.mark.slow
def test_overfit_repeats_its_batches_with_their_augmentation_and_measures_them(tiny, inputs, capsys):
    noise = "datasets.train.degradations=[{type: Resize}, {type: Noise, noise_range: [1, 9]}]"
    mixing = "train.batch_augment=[{type: Mixup}, {type: CutMix}]"
    settings = [SPARE, noise, mixing, "accept=[unused_parameters]", "train.total_iter=20", "train.accumulate=3"]
    text = shown(capsys, tiny, "--overfit", "2", "--set", *settings, "train.optim_g.lr=0.01")
    assert len(inputs) == 20
    assert not torch.equal(inputs[0], inputs[1])
    assert all(torch.equal(each, inputs[number % 2]) for number, each in enumerate(inputs))

    root = tiny.parent / "experiments" / "overfit_tiny"
    measured = validations(root)
    assert measured[20, "batches"]["psnr"] > measured[2, "batches"]["psnr"] + 3
    assert re.search(r"psnr: \S+ -> \S+ \(bicubic: ", text)
    assert (root / "curves.png").is_file()


@pytest.mark.slow
def test_profile_splits_a_step_and_writes_a_trace(tiny, inputs, capsys):
    text = shown(capsys, tiny, "--profile", "--set", SPARE, "accept=[unused_parameters]", "train.accumulate=2")
    parts = ("waiting for data", "to the device, augmentation", "forward", "losses", "backward", "update")
    table = text[text.index("--profile: a step") :]
    assert sum(int(row(table, part)[2].rstrip("%")) for part in parts) == pytest.approx(100, abs=3)
    trace = json.loads((tiny.parent / "experiments/profile_tiny/trace.json").read_text())
    assert {"forward.first", "losses.pixel", "backward"} <= {event.get("name") for event in trace["traceEvents"]}


@pytest.mark.slow
def test_the_rows_of_a_profile_add_up_for_a_list_of_blocks_and_for_each_network_of_a_gan(tiny, capsys, monkeypatch):
    class WithCells(nn.Module):
        temporal, num_frame, scale = "window", 3, 2

        def __init__(self):
            super().__init__()
            self.cells = nn.ModuleDict({"b": nn.Conv2d(9, 12, 1), "f": nn.Conv2d(12, 12, 1)})

        def forward(self, x):
            return nn.functional.pixel_shuffle(self.cells["f"](self.cells["b"](x.flatten(1, 2)).exp()), 2)

    monkeypatch.setitem(NETWORKS._entries, "WithCells", WithCells)
    monkeypatch.setattr("vsr.engine.profiling.SMALL", 0)
    gan = ["network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 4}", "train.optim_d={type: Adam, lr: 1e-4}"]
    gan.append("train.gan_opt={type: GANLoss, gan_type: vanilla}")
    text = shown(capsys, tiny, "--profile", "--set", "network_g={type: WithCells}", *gan)
    assert not re.search("shortened|ema_decay|are free|epochs", text)

    table = text[text.index("\nforward of network_g") : text.index("\nmemory:")]
    rows = [(len(indent), name, float(ms)) for indent, name, ms in re.findall(r"\n( *)(\S.*?)  +(\S+)", table)]
    below = {}
    for number, (depth, name, ms) in enumerate(rows):
        inner = itertools.takewhile(lambda each, depth=depth: each[0] > depth, rows[number + 1 :])
        if times := {title: time for level, title, time in inner if level == depth + 2}:
            assert sum(times.values()) == pytest.approx(ms, abs=0.06 * (len(times) + 2)), table
            below[name] = list(times)
    assert below["cells"] == ["cells.b", "cells.f"], table
    assert below["forward of network_d"][:2] == ["conv0", "conv1"]
    assert below["losses"][:2] == ["pixel", "gan"]
    assert below["backward"][:2] == below["update"][:2] == ["network_g", "network_d"]


def test_a_list_of_tensors_without_a_gradient_says_that_it_is_cut(caplog):
    network = nn.Sequential(*(nn.Linear(1, 1) for _ in range(4)))
    network[0](torch.ones(1)).backward()
    with caplog.at_level("INFO", "vsr"):
        check_gradients(network, allow_unused=True)
    assert "6 tensors got no gradient: 1.weight, 1.bias, 2.weight, 2.bias, 3.weight and 1 more" in caplog.text


@pytest.mark.slow
def test_a_trial_of_a_later_stage_needs_no_earlier_run(tiny, capsys):
    later = tiny.with_name("later.yml")
    name, _ = next(WindowNet(num_frame=3, width=8).named_parameters())
    frozen = f"train: {{freeze: {{parts: [{name}]}}}}"
    later.write_text(f"base: tiny.yml\nname: later\npath: {{pretrain_network_g: {{stage: {tiny}}}}}\n{frozen}\n")
    text = shown(capsys, later, "--debug")
    assert "starts from random weights" in text
    assert "frozen in all steps" in text
    assert str(Path("debug_tiny/models/net_g_8.pth")) in shown(capsys, later, "--debug", "--all-stages")
    assert sorted(path.name for path in (tiny.parent / "experiments").iterdir()) == ["debug_later", "debug_tiny"]


@pytest.mark.slow
@pytest.mark.long_except("*overfit*")
@pytest.mark.parametrize("flag", ["--debug", "--overfit=1", "--profile"])
def test_the_trials_run_under_torchrun(tiny, flag):
    status, output = run("train.py", "-opt", str(tiny), flag, "--set", "train.total_iter=8", world=2)
    assert status == 0, output
    assert ("2 processes x batch 2" in output) == (flag != "--debug"), output


@pytest.mark.slow
def test_a_real_run_shows_its_network_and_its_batch_only_locally_and_computes_the_same(tiny, capsys, monkeypatch):
    def pictures_of(name, *settings):
        shown(capsys, tiny, "--set", f"name={name}", *settings)
        return EventAccumulator(str(runs / name / "tb")).Reload().Tags()["images"]

    runs = tiny.parent / "experiments"
    assert "(Conv2d)" not in shown(capsys, tiny)
    assert "(Conv2d)" in (runs / "tiny/train.log").read_text()

    sent = []
    tracker = SimpleNamespace(scalars=lambda *_: None, image=lambda tag, *_: sent.append(tag), close=lambda: None)
    monkeypatch.setattr(train_log, "start_trackers", lambda *_, **__: [tracker])
    assert "train/first batch" in pictures_of("drawn", "logger.use_tb_logger=true", "logger.tracker_pictures=true")
    assert {tag.partition("/")[0] for tag in sent} == {"val"}
    assert_same_run(runs / "tiny", runs / "drawn", 8)

    with monkeypatch.context() as patch:
        patch.setitem(sys.modules, "wandb", SimpleNamespace(patched={"tensorboard": [["writer", "init"]]}))
        assert "train/first batch" not in pictures_of("synced", "logger.use_tb_logger=true")
    monkeypatch.setattr("vsr.engine.watch.batch_picture", lambda *_: 1 / 0)
    assert "train/first batch" not in pictures_of("undrawn", "logger.use_tb_logger=true")


def test_the_picture_of_a_batch_has_a_row_for_each_sample_with_its_frames_and_views(tiny):
    lq = torch.zeros(2, 3, 6, 4, 4)
    lq[1, 2, 3] = 1  # the right view of the last frame of the second sample is red
    picture = batch_picture({"lq": lq, "key": ["a", "b"], "level": torch.ones(2)}, load_options(tiny))
    rows, columns = np.nonzero((picture == (255, 0, 0)).all(2))
    top = 3 * LINE + 2 * GAP + LOWEST + GAP
    left = 2 * (2 * LOWEST + GAP) + LOWEST
    assert (rows.min(), rows.max(), columns.min(), columns.max()) == (top, top + LOWEST - 1, left, left + LOWEST - 1)


def test_parameters_are_listed_by_the_largest_block_that_has_no_others():
    names = ["a.0.weight", "a.1.weight", "b.0.weight", "b.0.bias", "b.1.weight", "gain"]
    assert _by_layer([names[0], names[1], names[3], names[4], names[5]], names) == "a.*, b.0.bias, b.1.*, gain"


@pytest.mark.parametrize("words", [["--overfit", "0"], ["--debug", "--profile"], ["--profile", "--finish"]])
def test_flags_that_contradict_each_other_are_refused(tiny, words):
    with pytest.raises(SystemExit, match="2"):
        train_main(["-opt", str(tiny), *words])


@pytest.mark.slow
@pytest.mark.long_except("*copy*")
@pytest.mark.parametrize("fork", ["package", "copy"])
def test_the_trials_run_the_step_and_the_validation_of_a_fork(fork, tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    write_fork(Path(fork), COPY if fork == "copy" else PACKAGE)
    Path("lab.yml").write_text(OPTIONS)
    for seed, folder in enumerate(("gt", "val")):
        write_frames(Path(folder), 6, (12, 12), seed=seed)
    own = ["train.scheduler={type: Halving, gamma: 0.5}", "train.mixing_augs={mixup: true}"] if fork == "copy" else []
    settings = ["--set", f"basicsr={fork}", "train.total_iter=4", *own]
    try:
        debugged, overfitted, profiled = (
            shown(capsys, "lab.yml", flag, *settings) for flag in ("--debug", "--overfit=1", "--profile")
        )
    finally:
        unload_fork()
    assert row(debugged, "last")[3] == "1x3x8x8"
    assert "no gradient in 4 steps: spare.*" in debugged
    assert "psnr: " in overfitted
    assert "\nbackward " in profiled


@pytest.mark.slow
def test_a_trial_from_the_folder_of_a_run_takes_the_code_of_today(tiny, tmp_path, monkeypatch):
    module = tmp_path / "lab" / "tried_lab.py"
    module.parent.mkdir()
    module.write_text("print('FIRST VERSION')\n")
    monkeypatch.setenv("PYTHONPATH", str(module.parent))
    settings = ["imports=[tiny_networks, tried_lab]", "train.total_iter=1", "datasets.val=null"]
    status, output = run("train.py", "-opt", str(tiny), "--set", *settings)
    assert status == 0, output
    module.write_text("print('EDITED VERSION')\n")
    status, output = run("train.py", "-opt", str(tmp_path / "experiments/tiny/options.yml"), "--debug")
    assert (status, re.findall(r"(?m)^(\w+) VERSION", output)) == (0, ["EDITED"]), output
