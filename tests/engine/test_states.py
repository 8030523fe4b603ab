"""Which state a run continues from, and when it stops instead of beginning anew."""

import errno
import os
import shutil
import signal
from collections.abc import Callable
from pathlib import Path

import pytest
import torch
from faultkit import faulty_writes, in_child, truncate
from kit import history, logged_steps
from runs_in_parts import interrupted

from vsr.config import load_options
from vsr.engine import states
from vsr.engine.saver import Saver
from vsr.engine.train import train

pytestmark = pytest.mark.fault
PLAIN = ["val.val_freq=null"]


@pytest.fixture
def root(tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    """The folder of a run with the states 4 and 8."""
    monkeypatch.setattr(states, "PAUSES", (0.0, 0.0))
    train(load_options(tiny, PLAIN))
    return tmp_path / "experiments" / "tiny"


def content(folder: Path) -> dict[str, int]:
    files = (path for path in folder.rglob("*") if path.is_file() and path.name not in ("train.log", ".lock"))
    return {str(path.relative_to(folder)): path.stat().st_mtime_ns for path in files}


def empty(root: Path) -> None:
    for path in (root / "training_states").iterdir():
        truncate(path, 0)


def remove_states(root: Path) -> None:
    shutil.rmtree(root / "training_states")


def remove_state_files(root: Path) -> None:
    for path in (root / "training_states").glob("*.state"):
        path.unlink()


def cut(root: Path) -> None:
    for path in (root / "training_states").glob("*.state"):
        truncate(path, 0.7)


@pytest.mark.parametrize("lose", [empty, remove_states, remove_state_files, cut])
def test_a_run_whose_states_are_lost_stops_and_only_fresh_starts_again(
    tiny: Path, root: Path, lose: Callable[[Path], None]
) -> None:
    lose(root)
    before = content(root)
    for _ in range(2):
        with pytest.raises(ValueError, match=r"expected a valid training state .*--fresh.*8\."):
            train(load_options(tiny, [*PLAIN, "train.total_iter=9"]))
        assert content(root) == before
    train(load_options(tiny, [*PLAIN, "train.total_iter=1"]), fresh=True)
    (archived,) = root.parent.glob("tiny_archived_*")
    assert content(archived) == before


def test_a_run_that_was_killed_before_its_first_state_starts_again(
    tiny: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Saver, "_rescue", lambda _: None)
    options = load_options(tiny, ["val.val_freq=2"])
    interrupted(monkeypatch, options, before=4)
    train(options)
    assert [p.name for p in (tmp_path / "experiments").iterdir()] == ["tiny"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("file", "first"), [(".4.state.*", 1), (".net_g_4.pth.*", 5), (".net_d_4.pth.*", 5), (".4.json.*", 5)]
)
@pytest.mark.long_cases(".net_d_*", ".4.json*")
def test_a_run_killed_in_its_first_save_needs_no_help(tiny: Path, tmp_path: Path, file: str, first: int) -> None:
    adversary = [
        "network_d={type: UNetDiscriminatorSN, num_in_ch: 3, num_feat: 4}", "train.optim_d={type: Adam, lr: 1e-3}",
        "train.gan_opt={type: GANLoss, gan_type: vanilla, loss_weight: 0.1}", "train.total_iter=5",
    ]  # fmt: skip
    options = load_options(tiny, [*PLAIN, *adversary])

    def training() -> None:
        with faulty_writes(file, 30, "kill"):
            train(options)

    assert in_child(training) == -signal.SIGKILL
    root = tmp_path / "experiments" / "tiny"
    (root / "log.jsonl").unlink()
    train(options)
    assert min(history(root)) == first, "the state was written first, and whole: it counts"
    assert {path.name for path in (root / "models").iterdir()} >= {"net_g_5.pth", "net_d_5.pth"}


def failing(monkeypatch: pytest.MonkeyPatch, name: str, times: float) -> None:
    """Let the first reads of a file fail, as those of a network drive do."""
    original = Path.open

    def opened(self: Path, *arguments: object, **settings: object) -> object:
        nonlocal times
        if self.name == name and times > 0:
            times -= 1
            raise OSError(errno.EIO, os.strerror(errno.EIO), str(self))
        return original(self, *arguments, **settings)

    monkeypatch.setattr(Path, "open", opened)


@pytest.mark.slow
@pytest.mark.parametrize("file", ["8.state", "8.json"])
def test_a_temporary_read_error_does_not_mark_a_state_as_damaged(
    tiny: Path, root: Path, file: str, monkeypatch: pytest.MonkeyPatch
) -> None:
    failing(monkeypatch, file, times=4)
    train(load_options(tiny, [*PLAIN, "train.total_iter=9"]))
    assert sorted(history(root)) == list(range(1, 10))
    assert not list(root.glob("training_states/abandoned_*"))


@pytest.mark.slow
def test_a_newest_state_that_cannot_be_read_stops_the_run_although_an_older_one_is_whole(
    tiny: Path, root: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    before = content(root)
    failing(monkeypatch, "8.state", times=float("inf"))
    with pytest.raises(OSError, match=r"8\.state: expected a readable training state"):
        train(load_options(tiny, PLAIN))
    assert content(root) == before


# ---- path.resume_state --------------------------------------------------------------------------


def test_a_damaged_state_that_is_named_is_refused_every_time(tiny: Path, root: Path, tmp_path: Path) -> None:
    for name in ("8.state", "8.json"):
        shutil.copy(root / "training_states" / name, tmp_path / name)
    truncate(tmp_path / "8.state", 0.5)
    train(load_options(tiny, [*PLAIN, "name=other", "train.total_iter=4"]))
    for _ in range(2):
        with pytest.raises(ValueError, match=r"8\.state: expected a valid training state"):
            train(load_options(tiny, [*PLAIN, "name=other", f"path.resume_state={tmp_path}/8.state"]))
    assert sorted(history(tmp_path / "experiments" / "other")) == [1, 2, 3, 4]


def test_a_state_of_another_run_is_refused_if_the_run_has_states(tiny: Path, root: Path, tmp_path: Path) -> None:
    other = [*PLAIN, "name=other", "train.total_iter=10"]
    train(load_options(tiny, [*other, "train.total_iter=4"]))
    before = content(tmp_path / "experiments" / "other")
    named = f"path.resume_state={root}/training_states/8.state"
    with pytest.raises(ValueError, match=r"expected a state of this run, or none, as .*other has its own .*--fresh"):
        train(load_options(tiny, [*other, named]))
    assert content(tmp_path / "experiments" / "other") == before
    train(load_options(tiny, [*other, named]), fresh=True)
    assert sorted(history(tmp_path / "experiments" / "other")) == [9, 10]


def test_a_named_state_is_not_loaded_again_once_the_run_has_saved_one(
    tiny: Path, root: Path, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(Saver, "_rescue", lambda _: None)
    shutil.copytree(root / "training_states", tmp_path / "kept")
    other = tmp_path / "experiments" / "other"
    options = load_options(
        tiny, [*PLAIN, "name=other", f"path.resume_state={tmp_path}/kept/4.state", "logger.save_checkpoint_freq=2"]
    )
    interrupted(monkeypatch, options, before=6)
    interrupted(monkeypatch, options, before=8)  # from 4 again: the run had saved no state
    (tmp_path / "kept").rename(tmp_path / "gone")  # from 6, which needs the other no more
    train(options)
    assert logged_steps(other) == [5, 5, 6, 7, 7, 8]


def test_what_a_new_run_starts_from_is_not_archived_with_the_old_one(tiny: Path, root: Path) -> None:
    for option in ("path.resume_state=%s/training_states/4.state", "path.pretrain_network_g=%s/models/net_g_8.pth"):
        with pytest.raises(ValueError, match=r"expected a file outside .* whose content --fresh archives"):
            train(load_options(tiny, [*PLAIN, option % root]), fresh=True)
    assert [path.name for path in root.parent.iterdir()] == ["tiny"]


def test_other_files_than_states_are_named_with_the_option_that_takes_them(
    tiny: Path, root: Path, tmp_path: Path
) -> None:
    weights, state = root / "models" / "net_g_8.pth", tmp_path / "6.state"
    torch.save({"epoch": 0, "iter": 6, "optimizers": [], "schedulers": []}, state)  # as BasicSR writes it
    for name in ("tiny", "other"):  # with and without states of the run
        text = "path.resume_state: expected a training state.*weights of .* for path.pretrain_network_g"
        with pytest.raises(ValueError, match=text):
            train(load_options(tiny, [*PLAIN, f"name={name}", f"path.resume_state={weights}"]))
    with pytest.raises(FileNotFoundError, match=r"net_g_6\.pth: expected the weights that belong to BasicSR's state"):
        train(load_options(tiny, [*PLAIN, "name=other", f"path.resume_state={state}"]))


@pytest.mark.parametrize("name", ["", "training_states", "training_states/6.state"])
def test_a_folder_or_a_deleted_state_leads_to_the_states_that_exist(name: str, tmp_path: Path) -> None:
    (tmp_path / "training_states").mkdir()
    for step in (8, 10):
        (tmp_path / "training_states" / f"{step}.state").touch()
    with pytest.raises(FileNotFoundError, match=r"Name one of .*training_states/10\.state, .*training_states/8\.state"):
        states.load(tmp_path / name)
