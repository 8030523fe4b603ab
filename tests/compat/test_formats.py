"""Each format of a stored record opens: stored/commits has real files, by the commit that wrote them."""

import importlib
import json
import shutil
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
import torch
from stored_data import STORED

import vsr
from vsr.config import load_options
from vsr.config.dump import stored_options
from vsr.data import build_dataset
from vsr.data.inspect.pairing.aligned import AlignedShot
from vsr.data.inventory import content_of
from vsr.engine import states
from vsr.registry import LOSSES, NETWORKS
from vsr.reports.measured import read_measured
from vsr.runs.budget import read_budget
from vsr.runs.folder import read_options
from vsr.runs.membership import Membership, read_membership
from vsr.runs.record import Record, read_record, write_record
from vsr.runs.status import status_of
from vsr.runs.validations import read_state
from vsr.runs.weights.noise_output import output_like
from vsr.tools.sweep.flags import stored_flags
from vsr.tools.sweep.sweep import jobs_of, read_sweep
from vsr.utils.files import UnknownFormatError
from vsr.weights.trained_with import TrainedWith

COMMITS = STORED / "commits"
RUNS = {
    "8fece65": COMMITS / "8fece65/experiments/plain_seed=0",
    "d0204c47": COMMITS / "d0204c47/experiments/plain_seed=0",
    "606f4cdb": COMMITS / "606f4cdb/experiments/narrow_seed=0",
    "1c2027e9": COMMITS / "1c2027e9/experiments/wide_seed=0",
    "61c69d44": COMMITS / "61c69d44/experiments/narrow_seed=0",
}


@pytest.fixture
def lab(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Path]:
    """A copy of the project of 61c69d44, which is the current folder. Its network is that of two other commits, too."""
    folder = shutil.copytree(COMMITS / "61c69d44", tmp_path / "lab")
    monkeypatch.chdir(folder)
    monkeypatch.syspath_prepend(folder)
    yield folder
    sys.modules.pop("lab", None)
    NETWORKS._entries.pop("LabNet", None)


@pytest.fixture
def own_loss(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """Import the module that the options of 84fe5cc name."""
    monkeypatch.syspath_prepend(STORED)
    importlib.import_module("compat_parts")
    yield
    sys.modules.pop("compat_parts")
    LOSSES._entries.pop("OwnLoss")


@pytest.mark.parametrize("commit", RUNS)
def test_a_run_folder_and_its_state_open(commit: str) -> None:
    root = RUNS[commit]
    assert status_of(root).finished
    assert read_state(root).best.step == read_budget(root).last_step == 4
    assert read_measured(root / "validation")["val"].totals["psnr"] == pytest.approx(read_state(root).best.value)
    assert Record.from_json(read_record(root).to_json()).options == read_record(root).options

    state = states.load(root / "training_states/4.state")
    assert (state["step"], state["resumed_from"]) == (4, [])
    assert content_of(state["data"]["train"]).count > 0
    rule = {"1c2027e9": "always", "61c69d44": "auto"}.get(commit, "never")
    assert stored_options(state)["split_scenes"] == read_options(root)["split_scenes"] == rule


def test_a_state_of_e64e001_gets_the_entries_that_it_lacks() -> None:
    root = STORED / "experiments/edvr"
    state = states.load(root / "training_states/6.state")
    assert (state["data"], state["resumed_from"]) == ({}, [])
    assert read_record(root).source is None


def test_a_state_of_the_first_format_gets_its_origin_and_todays_attributes(tmp_path: Path) -> None:
    (tmp_path / "resumed_from.txt").write_text("other/4.state")
    model = {"attributes": {"joint_optimizer": {}, "best_metric_results": {}}}
    state = states.upgraded({"model": model}, tmp_path / "training_states/6.state")
    assert state["resumed_from"] == [{"path": "other/4.state", "sha256": None}]
    assert state["model"]["attributes"] == {"optimizer_g": {}}


def test_results_and_a_published_folder_of_84fe5cc_open(own_loss: None) -> None:
    measured = read_measured(COMMITS / "84fe5cc/results/edvr")["val"]
    assert (measured.totals["psnr"], measured.origin) == (pytest.approx(26.6815, abs=1e-4), None)
    assert type(vsr.load_network(COMMITS / "84fe5cc/published/edvr")).__name__ == "EDVR"


def test_a_scan_and_aligned_pairs_of_963a941_open(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(COMMITS / "963a941")
    scanned = {"dataroot_gt": "film.mp4", "meta_info_file": "film_scan/shots.txt", "num_frame": 3, "gt_size": 32}
    shots = build_dataset({"type": "VideoRecurrentTrainDataset", **scanned}, scale=2, seed=0, key="train")
    assert len(shots.clip_names) == 3

    aligned = {"dataroot_gt": "pairs/gt", "dataroot_lq": "pairs/lq"}
    pairs = build_dataset({"type": "VideoRecurrentTestDataset", **aligned}, scale=2, seed=0, key="val")
    assert len(pairs[0]["lq"]) == 2
    work = json.loads(Path("pairs/.work/0.json").read_text())
    assert {shot.fit.scale for shot in map(AlignedShot.from_json, work) if shot.fit} == {2}


def test_a_budget_and_a_variant_of_8fece65_open() -> None:
    budget = read_budget(COMMITS / "8fece65/experiments/budget")
    assert budget.note() == "shortened to 12 of the recipe's 120 steps (train.fraction: 0.1)"
    assert read_membership(RUNS["8fece65"]) == Membership(variant="plain", number=0, baseline=True)


def test_an_identity_of_d0204c47_has_its_earlier_stage_and_unchecked_code() -> None:
    identity = read_record(RUNS["d0204c47"])
    assert identity.start.run.options["name"] == "plain_seed=0_stage1"
    assert (identity.source, identity.output, identity.edits) == (None, None, ())


@pytest.mark.parametrize("commit", ["606f4cdb", "1c2027e9", "61c69d44"])
def test_a_network_gives_the_outputs_that_its_run_has_stored(
    lab: Path, commit: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    root = RUNS[commit]
    record = read_record(root)
    options = load_options("base.yml", [f"network_g.width={record.options['network_g']['width']}"])
    assert not record.output.differs_from(output_like(record, root, options))
    monkeypatch.setattr(sys.modules["lab"], "activation", torch.tanh)
    assert record.output.differs_from(output_like(record, root, options))


def test_the_decisions_of_a_sweep_of_0_4_0_move_into_the_record(tmp_path: Path) -> None:
    root = Path(shutil.copytree(RUNS["61c69d44"], tmp_path / "run"))
    later = json.loads((root / "identity.json").read_text()) | {"definitions": {"lab.Net": "edited"}}
    checks = {"format": 1, "accepted": [later], "overruled": ["the loss was edited"], "retrained": True}
    (root / "checks.json").write_text(json.dumps(checks))
    record = read_record(root)
    assert (record.kept[0].source, record.overruled) == ({"lab.Net": "edited"}, ("the loss was edited",))
    write_record(root, record)
    (root / "checks.json").unlink()
    assert read_record(root) == record
    assert record.retrained


def test_a_run_of_61c69d44_stays_finished_for_its_sweep(lab: Path) -> None:
    stored, *_ = read_sweep(Path("sweep.yml"))
    assert (stored.conflicts(), jobs_of(stored)) == ([], [])


@pytest.mark.parametrize(
    ("name", "read"),
    [
        ("identity.json", read_record),
        ("budget.json", read_budget),
        ("validation.json", status_of),
        ("variant.json", read_membership),
        ("measured.json", read_measured),
        ("4.json", lambda root: states.has_description(root / "4.state")),
        ("sweep.flags.json", lambda root: stored_flags(root / "sweep.yml")),
        ("record.json", lambda root: TrainedWith.from_text((root / "record.json").read_text())),
    ],
)
def test_a_later_format_is_refused_and_not_taken_for_damage(
    tmp_path: Path, name: str, read: Callable[[Path], object]
) -> None:
    (tmp_path / name).write_text('{"format": 99}')
    with pytest.raises(UnknownFormatError, match=r"expected the format \d or lower, got 99. Update vsr"):
        read(tmp_path)
