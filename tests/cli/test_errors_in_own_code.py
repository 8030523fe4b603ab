"""An error in the user's code is shown as Python shows it, and ``breakpoint()`` stops in that code."""

import importlib
import io
import pdb
import re
import sys
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest
from commands import run_test_main, train_main
from kit import forget, run, write_frames

import vsr
from vsr.cli.main import main

LAB = """
import numpy as np
import torch
import torch.nn.functional as F
from torch import nn

from vsr.registry import DATASETS, LOSSES, METRICS, NETWORKS

SIDE = 8


@NETWORKS.register
class StudentsNet(nn.Module):
    def __init__(self):
        super().__init__()
        self.cell = nn.Conv2d(3 + 4, 4, 3, padding=1)
        self.last = nn.Conv2d(4, 12, 3, padding=1)

    def forward(self, x):
        b, t, c, h, w = x.size()
        state, frames = x.new_zeros(b, 4, h, w), []
        for i in range(t):
            state = F.relu(self.cell(torch.cat([x[:, i], state], 1)))
            frames.append(F.pixel_shuffle(self.last(state), 2))
        return torch.stack(frames, 1)


@LOSSES.register
class StudentsLoss(nn.Module):
    def forward(self, restored, target):
        difference = restored - target
        return difference.abs().mean()


@METRICS.register
def students_metric(img, img2, **kwargs):
    error = img.astype(float) - img2
    return float(np.mean(error))


@DATASETS.register
class StudentsSet:
    def __init__(self):
        self.clips = [torch.full((2, 3, SIDE, SIDE), number / 8) for number in range(8)]

    def __len__(self):
        return len(self.clips)

    def __getitem__(self, index):
        gt = self.clips[index]
        return {"lq": gt[..., ::2, ::2], "gt": gt}
"""
OPTIONS = """
name: student
model_type: VideoModel
scale: 2
imports: [students_lab]
path: {experiments_root: HERE/experiments}
datasets:
  train: {type: StudentsSet, batch_size_per_gpu: 2, num_worker_per_gpu: 1}
  val: {type: VideoRecurrentTestDataset, dataroot_gt: HERE/val, num_worker_per_gpu: 0}
network_g: {type: StudentsNet}
train: {total_iter: 4, losses: {own: {type: StudentsLoss}}, optim_g: {type: Adam, lr: 1e-3}}
val: {metrics: {psnr: {type: calculate_psnr}, own: {type: students_metric}}}
logger: {use_tb_logger: false, print_freq: 1}
"""
ARGUMENTS = ["-opt", "student.yml"]

# The correct text, the mistake, and the error that Python raises for it.
MISTAKES = {
    "import": ("SIDE = 8", "SIDE = EIGHT", NameError),
    "syntax": ("SIDE = 8", "SIDE = = 8", SyntaxError),
    "constructor": ("nn.Conv2d(4, 12, 3, padding=1)", "nn.Conv2d(4, 12, 3, groups=5)", ValueError),
    "channels": ("torch.cat([x[:, i], state], 1)", "torch.cat([x[:, i], state, state], 1)", RuntimeError),
    "attribute": ("self.last(state)", "self.lats(state)", AttributeError),
    "loss": ("restored - target", "restored - target[..., 1:]", RuntimeError),
    "metric": ("img.astype(float) - img2", "img.astype(float) - img2[1:]", ValueError),
    "file": ("self.clips = [", "self.clips = open('list.txt') and [", FileNotFoundError),
    "first sample": ("gt[..., ::2, ::2]", "gt.reshape(int('half'))", ValueError),
    "worker": ("gt = self.clips[index]", "gt = self.clips[index] if index != 5 else {}['clip']", KeyError),
}
Plant = Callable[[str, str], int]


@pytest.fixture
def plant(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[Plant]:
    """Return a function that writes the user's module with one edit, and returns the number of that line."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.syspath_prepend(tmp_path)
    monkeypatch.setattr(sys, "dont_write_bytecode", True)
    write_frames(tmp_path / "val" / "clip", 2, (16, 16), seed=0)
    Path("student.yml").write_text(OPTIONS.replace("HERE", tmp_path.as_posix()))

    def write(old: str, new: str) -> int:
        forget("students_lab")
        Path("students_lab.py").write_text(LAB.replace(old, new, 1))
        importlib.invalidate_caches()
        return LAB[: LAB.index(old)].count("\n") + 1

    yield write
    forget("students_lab")


def lines_in(text: str) -> list[int]:
    """Return the lines of the user's module that a traceback names."""
    return [int(number) for number in re.findall(r'students_lab\.py", line (\d+)', text)]


@pytest.mark.slow
@pytest.mark.parametrize("name", MISTAKES)
def test_a_mistake_is_shown_with_its_line_and_raised_as_itself(
    name: str, plant: Plant, capsys: pytest.CaptureFixture[str]
) -> None:
    old, new, kind = MISTAKES[name]
    line = plant(old, new)
    assert train_main(ARGUMENTS) == 1
    shown = capsys.readouterr().err
    assert lines_in(shown) == [line], shown
    assert f"\n{kind.__name__}: " in shown

    with pytest.raises(kind) as caught:
        vsr.train("student.yml", name="from_python")
    assert caught.type is kind
    if kind is not SyntaxError:
        assert [entry.lineno + 1 for entry in caught.traceback if Path(entry.path).stem == "students_lab"] == [line]


@pytest.mark.slow
def test_a_test_and_a_job_show_the_line_of_a_mistake(plant: Plant, capsys: pytest.CaptureFixture[str]) -> None:
    plant("SIDE", "SIDE")
    weights = Path("weights.pth")
    weights.write_bytes(Path(vsr.train("student.yml").weights).read_bytes())
    line = plant(*MISTAKES["attribute"][:2])
    capsys.readouterr()
    assert run_test_main([*ARGUMENTS, "--weights", str(weights)]) == 1
    assert lines_in(shown := capsys.readouterr().err) == [line], shown
    assert main(["restore", "val/clip", "-o", "restored", *ARGUMENTS, "--weights", str(weights)]) == 1
    assert lines_in(shown := capsys.readouterr().err) == [line], shown


@pytest.mark.slow
def test_an_error_of_the_second_process_alone_is_shown(plant: Plant) -> None:
    line = plant("restored - target", "restored - target + 1 // (1 - torch.distributed.get_rank())")
    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("PYTHONPATH", str(Path.cwd()), prepend=":")
        status, shown = run("train.py", "-opt", str(Path("student.yml").absolute()), world=2)
    assert status != 0
    assert "[rank 1] error in your code" in shown, shown
    assert lines_in(shown) == [line], shown


@pytest.mark.slow
def test_an_error_outside_the_users_code_names_the_log(plant: Plant, capsys: pytest.CaptureFixture[str]) -> None:
    plant("difference.abs().mean()", "difference.exp().add_(1).mean()")  # the backward pass needs the result of exp
    assert train_main(ARGUMENTS) == 1
    shown = capsys.readouterr().err
    assert "Traceback" not in shown
    log = Path(shown.rpartition("The traceback is in ")[2].strip())
    assert log.name == "train.log"
    assert "in backward" in log.read_text()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("line", "question", "answers"),
    [
        ("state, frames =", "x.device.type, bool(x.any() or self.training)", {"('cpu', True)"}),
        ("difference =", "tuple(target.shape)", {"(2, 2, 3, 8, 8)"}),
        ("return {", "index", set(map(str, range(8)))),
    ],
    ids=["network", "loss", "data set"],
)
def test_a_breakpoint_stops_at_real_data(
    line: str, question: str, answers: set[str], plant: Plant, monkeypatch: pytest.MonkeyPatch
) -> None:
    plant(line, f"breakpoint()\n        {line}")
    screen = io.StringIO()

    def debugger() -> None:  # pytest has replaced pdb.set_trace
        keys = io.StringIO(f"p {question}\nc\n")
        pdb.Pdb(stdin=keys, stdout=screen, nosigint=True, readrc=False).set_trace(sys._getframe(1))

    monkeypatch.setattr(sys, "breakpointhook", debugger)
    monkeypatch.delenv("PYTHONBREAKPOINT", raising=False)
    assert train_main(ARGUMENTS) == 0
    assert set(re.findall(r"\(Pdb\) (.+)\n\(Pdb\)", screen.getvalue())) == answers


@pytest.mark.slow
@pytest.mark.parametrize("line", ["state, frames =", "return {"], ids=["network", "data set"])
def test_quitting_the_debugger_is_no_error_in_the_code(
    line: str, plant: Plant, capsys: pytest.CaptureFixture[str]
) -> None:
    plant(line, f"raise __import__('bdb').BdbQuit  # as q does\n        {line}")
    assert train_main(ARGUMENTS) == 1
    shown = capsys.readouterr().err
    assert shown.endswith("stopped: you have quit the debugger\n"), shown
    assert "Traceback" not in shown
