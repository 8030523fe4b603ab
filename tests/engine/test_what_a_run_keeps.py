"""A run deletes no weights unasked, keeps the entries of its log, and knows when it is incomplete."""

import logging
import shutil
import zipfile

import pytest

import vsr
from vsr.engine import checkpoint
from vsr.interfaces import OwnMetric
from vsr.models import VideoModel
from vsr.runs.folder import by_step, numbered_weights
from vsr.tools.comparing.runs import read_runs

EVERY_STEP = {"logger.save_checkpoint_freq": 1, "train.total_iter": 5, "datasets.val": None, "val": None}


@pytest.mark.parametrize(("keep", "steps"), [(None, [1, 2, 3, 4, 5]), (3, [3, 4, 5]), (1, [5])])
def test_states_are_pruned_and_weights_only_if_asked(tiny, monkeypatch, keep, steps):
    forecasts = []
    monkeypatch.setattr(checkpoint, "announce_need", lambda *arguments: forecasts.append(arguments))
    folder = vsr.train(tiny, {**EVERY_STEP, "logger.keep_weights": keep}).folder
    assert sorted(numbered_weights(folder / "models")) == steps
    assert sorted(by_step(folder / "training_states")) == [4, 5]

    [(_, needed, what, _)] = forecasts
    assert what == f"{5 if keep is None else keep + 1} checkpoints and 3 training states"
    stored = 0
    for path in [*folder.glob("models/*.pth"), *folder.glob("training_states/*.state")]:
        stored += sum(entry.file_size for entry in zipfile.ZipFile(path).infolist() if "/data/" in entry.filename)
    assert stored < needed < 2.5 * stored


def test_weights_without_a_state_are_moved_aside_and_not_replaced(tiny):
    folder = vsr.train(tiny, EVERY_STEP).folder
    (folder / "models/net_g_5.pth").write_bytes(b"retouched")
    for file in ("5.state", "5.json"):
        (folder / "training_states" / file).unlink()
    vsr.train(tiny, EVERY_STEP)
    assert [path.read_bytes() for path in folder.glob("training_states/abandoned_*/net_g_5.pth")] == [b"retouched"]


@pytest.mark.parametrize("name", ["source_code/notes.py", "starting_weights.pth"])
def test_a_new_run_does_not_replace_what_lies_in_its_folder(tiny, tmp_path, name):
    file = tmp_path / "experiments/tiny" / name
    file.parent.mkdir(parents=True)
    file.write_text("mine")
    with pytest.raises(ValueError, match="Rename it, or give the run another name"):
        vsr.train(tiny)
    assert file.read_text() == "mine"


class ClashingNames(VideoModel):
    own_metrics = {name: OwnMetric(name, higher_is_better=True) for name in ("step", "val", "clip", "lr")}  # noqa: RUF012

    def losses(self, outputs, batch, step):
        terms = super().losses(outputs, batch, step)
        zero = 0 * terms["pixel"]
        return terms | {"lr": zero + 1, "step": zero + 2, "val": zero + 3, "total": zero + 4, "grad_norm": zero + 5}

    def own_values(self, restored, batch):
        return {"step": 0.5, "val": 1.5, "clip": 2.5, "lr": 3.5}

    def compare(self, set_name, totals, baselines):
        return {"psnr": -1.0}


def test_terms_and_metrics_replace_no_entry_of_the_log(tiny):
    run = vsr.train(tiny, {"model_type": ClashingNames, "train.total_iter": 1})
    trained, validated = run.history
    assert (trained["step"], trained["lr"], "val" in trained) == (1, 1e-3, False)
    assert [trained[f"own_{name}"] for name in ("lr", "step", "val", "total", "grad_norm")] == [1, 2, 3, 4, 5]
    assert (validated["step"], validated["val"], "lr" in validated) == (1, "val", False)
    assert validated["psnr"] > 0 > validated["own_psnr"]

    own = {"step": 0.5, "val": 1.5, "clip": 2.5, "lr": 3.5}
    [read] = read_runs([run.folder])
    assert own.items() <= run.metrics["val"].items()
    assert own.items() <= read.measured["val"].totals.items()
    assert read.validation["val", "step"].values == [0.5]


def test_load_run_names_what_a_partial_copy_lacks(tiny, tmp_path, caplog, monkeypatch):
    whole = vsr.train(tiny).folder
    monkeypatch.setattr(logging.getLogger("vsr"), "propagate", True)

    def warnings_without(*patterns, cut=None):
        copy = tmp_path / "copy"
        shutil.rmtree(copy, ignore_errors=True)
        shutil.copytree(whole, copy, ignore=shutil.ignore_patterns(*patterns))
        if cut:
            content = (copy / cut).read_bytes()
            (copy / cut).write_bytes(content[: len(content) // 2])
        caplog.clear()
        vsr.load_run(copy)
        return " ".join(record.getMessage() for record in caplog.records if record.levelno >= logging.WARNING)

    assert warnings_without() == warnings_without("training_states") == ""
    for name in ("log.jsonl", "validation.json", "net_g_best.pth", "net_g_8.pth"):
        assert name in warnings_without(name).partition("only in part")[2]
        assert name in warnings_without(name, "training_states").partition("only in part")[2]
    for name in ("log.jsonl", "models/net_g_best.pth"):
        assert name in warnings_without(cut=name).partition("only in part")[2]
