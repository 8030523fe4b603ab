"""The choice of the deformable convolution for a GPU. The CPU imitates it, and Python functions the kernel."""

import json
import logging
import os
import sys

import pytest
import torch
from torch.distributed import HashStore

from vsr.ops import deform_choice, deform_trial, library
from vsr.processes import dist
from vsr.tools import doctor
from vsr.utils.precision import tf32

CPU = torch.device("cpu")
CHILD = """
import os, sys, threading
from vsr.ops import deform_trial as trial

def forward(*arguments):
    out = trial.definition(*arguments)
    {fault}
    return out

trial.IMPLEMENTATIONS["kernel"] = trial.Implementation(forward, trial.definition_backward)
trial.IMPLEMENTATIONS["compact kernel"] = trial.IMPLEMENTATIONS["definition"]
trial.main(*sys.argv[1:])
"""


def ms(forward, backward=None):
    return {"forward": forward, "backward": backward or forward}


TIMES = {
    "definition": dict.fromkeys(deform_trial.PRECISIONS, ms(9.0)),
    "kernel": {"float32": ms(3.0), "tf32": ms(1.0), "float16": "its results are wrong", "bfloat16": ms(12.0)},
    "compact kernel": {"float32": ms(2.0), "tf32": ms(1.5)},
}


@pytest.fixture(autouse=True)
def _a_gpu_with_kernels(tmp_path, monkeypatch):
    monkeypatch.setenv("VSR_CACHE", str(tmp_path))
    monkeypatch.delenv("VSR_OPS", raising=False)
    monkeypatch.setattr(library, "find", lambda _: library.State())
    monkeypatch.setattr(deform_choice, "_kernels", lambda _: ["kernel", "compact kernel"])
    monkeypatch.setattr(deform_choice, "installed_version", lambda _: "")
    yield
    deform_choice.rankings.cache_clear()


@pytest.mark.slow
@pytest.mark.parametrize(
    ("fault", "reason"),
    [
        ("out[0, 0, 0, 0] += 1", "its results in float32 are wrong by"),
        ("os.abort()", "it crashed with status"),
        pytest.param("raise RuntimeError('CUDA error: misaligned')", "CUDA error: misaligned", marks=pytest.mark.long),
        pytest.param("threading.Event().wait()", "it did not finish in 30 s", marks=pytest.mark.long),
    ],
    ids=["wrong numbers", "crash", "error", "hang"],
)
def test_a_faulty_kernel_costs_a_warning_and_not_the_other_implementations(fault, reason, monkeypatch, caplog):
    monkeypatch.setattr(deform_choice, "TRIAL", (sys.executable, "-c", CHILD.format(fault=fault)))
    if "wait" in fault:
        monkeypatch.setattr(deform_choice, "SECONDS", 30)
    ranked = deform_choice.rankings(CPU)
    assert set(ranked["forward", "float32"]) == {"definition", "compact kernel"}
    (warning,) = [record.getMessage() for record in caplog.records if record.levelno == logging.WARNING]
    assert "the trial of 'kernel' failed" in warning
    assert reason in warning


def test_an_error_in_one_precision_leaves_the_others(monkeypatch, capsys):
    def without_bfloat16(x, *arguments):
        if x.dtype == torch.bfloat16:
            raise RuntimeError("not implemented for 'BFloat16'\nand many more lines")
        return deform_trial.definition(x, *arguments)

    partial = deform_trial.Implementation(without_bfloat16, deform_trial.definition_backward)
    monkeypatch.setitem(deform_trial.IMPLEMENTATIONS, "kernel", partial)
    smallest = deform_trial.samples(CPU)[-1:]
    monkeypatch.setattr(deform_trial, "samples", lambda _: smallest)
    with tf32(False):  # the trial changes the setting
        deform_trial.main("cpu", "", "kernel")
    found = {"kernel": json.loads(capsys.readouterr().out)}
    assert [names[0] for names in deform_choice.rankings_of(found).values()] == [*["kernel"] * 3, "definition"] * 2
    assert deform_choice.faults(found) == [
        "the trial of 'kernel' failed: in bfloat16 it raised RuntimeError: not implemented for 'BFloat16'"
    ]


def test_the_fastest_right_one_is_chosen_for_each_precision_once(monkeypatch, caplog):
    trials = []
    monkeypatch.setattr(deform_choice, "_trial", lambda *_: trials.append(1) or TIMES)
    with caplog.at_level(logging.INFO):
        assert deform_choice.rankings(CPU)["backward", "float32"] == ["compact kernel", "kernel", "definition"]
    assert "on cpu: compact kernel in float32; kernel in tf32; definition in float16, bfloat16" in caplog.text
    assert deform_choice.verdict(CPU) == TIMES
    assert len(trials) == 1
    deform_choice.verdict(CPU, again=True)
    assert len(trials) == 2


def test_each_pass_takes_the_implementation_that_is_fastest_in_it(monkeypatch, caplog):
    times = {"definition": {"float32": ms(2.0, 1.0)}, "kernel": {"float32": ms(1.0, 50.0)}}
    monkeypatch.setattr(deform_choice, "_trial", lambda *_: times)
    for name in times:
        tells_its_name = deform_trial.Implementation(*[lambda *_, name=name: name] * 2)
        monkeypatch.setitem(deform_trial.IMPLEMENTATIONS, name, tells_its_name)
    with tf32(False), caplog.at_level(logging.INFO):
        assert (deform_choice.forward(torch.ones(1)), deform_choice.backward(torch.ones(1))) == ("kernel", "definition")
    assert "kernel forward and definition backward in float32" in caplog.text


def test_results_are_checked_with_rough_offsets_and_timed_with_smooth_ones(monkeypatch):
    steps = []

    def forward(x, offset, *rest):
        steps.append(float(offset.diff(dim=3).abs().mean()))
        return deform_trial.definition(x, offset, *rest)

    spy = deform_trial.Implementation(forward, deform_trial.definition_backward)
    monkeypatch.setitem(deform_trial.IMPLEMENTATIONS, "kernel", spy)
    with tf32(False):  # the trial changes the setting
        assert deform_trial.examine("kernel", "float32", deform_trial.samples(CPU)[-1:]).keys() == ms(1).keys()
    checked, timed = steps
    assert timed < 0.3 < 2 < checked  # pixels from one position to the next


def test_a_gpu_that_refuses_the_child_leaves_no_verdict(tmp_path, monkeypatch):
    busy = "raise RuntimeError('CUDA-capable device(s) is/are busy or unavailable')"
    monkeypatch.setattr(deform_choice, "TRIAL", (sys.executable, "-c", busy))
    assert all(names == ["definition"] for names in deform_choice.rankings(CPU).values())
    assert not list(tmp_path.rglob("*.json"))


def test_ranks_follow_the_first_one_but_not_to_what_is_wrong_on_their_gpu(monkeypatch):
    first = TIMES | {"kernel": dict.fromkeys(deform_trial.PRECISIONS, ms(0.5))}
    monkeypatch.setattr(dist, "_store", HashStore())
    dist.agree(f"deform/cpu/{list(TIMES)}", json.dumps(first))
    monkeypatch.setattr(deform_choice, "_trial", lambda *_: TIMES)
    best = [names[0] for names in deform_choice.rankings(CPU).values()]
    assert best == ["kernel", "kernel", "definition", "kernel"] * 2


def test_a_layer_that_is_too_large_for_the_kernel_takes_the_next_implementation(monkeypatch):
    def refuse(*_):
        raise RuntimeError("vsr deformable convolution: expected fewer than 2^31 blocks, got 2147483648")

    monkeypatch.setitem(deform_trial.IMPLEMENTATIONS, "kernel", deform_trial.Implementation(refuse, refuse))
    monkeypatch.setattr(deform_choice, "_trial", lambda *_: TIMES | {"compact kernel": {}})
    sample = deform_trial.samples(CPU)[-1]
    got = sample.through(deform_trial.Implementation(deform_choice.forward, deform_choice.backward))
    torch.testing.assert_close(got, sample.through(deform_trial.IMPLEMENTATIONS["definition"]))


def test_the_doctor_shows_times_and_choice():
    lines = doctor.trial_table("cuda", TIMES)
    assert lines[1].startswith("deformable convolution on cuda: compact kernel in float32; kernel in tf32")
    assert " ".join(lines[4].split()) == "kernel 3.00 + 3.00 1.00 + 1.00 fails 12.00 + 12.00"


@pytest.mark.parametrize("precision", deform_trial.PRECISIONS)
def test_torchvision_gives_the_results_of_the_definition(precision):
    pytest.importorskip("torchvision", exc_type=ImportError)
    with tf32(False):  # the trial changes the setting
        assert isinstance(deform_trial.examine("torchvision", precision, deform_trial.samples(CPU)), dict)


@pytest.mark.parametrize(
    "end",
    [
        "raise KeyboardInterrupt",
        "raise RuntimeError('CUDA out of memory')",
        *["os.kill(os.getpid(), signal.SIGTERM)", "os.kill(os.getpid(), signal.SIGKILL)"] * (sys.platform != "win32"),
    ],
)
def test_a_trial_that_ends_for_other_reasons_than_the_kernel_is_not_remembered(end, tmp_path, monkeypatch):
    child = f"import os, signal; print('{json.dumps(TIMES['definition'])}', flush=True); {end}"
    monkeypatch.setattr(deform_choice, "TRIAL", (sys.executable, "-c", child))
    assert deform_choice.faults(deform_choice.verdict(CPU))
    assert not list(tmp_path.rglob("*.json"))


def test_a_hang_is_remembered_for_a_day(tmp_path, monkeypatch):
    results = [TIMES | {"kernel": {"float32": "it did not finish in 150 s"}}, TIMES]
    monkeypatch.setattr(deform_choice, "_trial", lambda *_: results.pop(0))
    assert deform_choice.verdict(CPU) == deform_choice.verdict(CPU) != TIMES
    (file,) = tmp_path.rglob("*.json")
    os.utime(file, (0, 0))
    assert deform_choice.verdict(CPU) == TIMES


def test_where_torchvision_has_no_backward_pass_the_definition_has(monkeypatch):
    def missing(*_):
        raise NotImplementedError("Could not run 'torchvision::_deform_conv2d_backward' with the 'MPS' backend")

    monkeypatch.setitem(sys.modules, "torchvision", sys)
    monkeypatch.setattr(torch.ops.torchvision, "_deform_conv2d_backward", missing, raising=False)
    sample = deform_trial.samples(CPU)[-1]
    mixed = deform_trial.Implementation(deform_trial.definition, deform_trial.IMPLEMENTATIONS["torchvision"].backward)
    torch.testing.assert_close(sample.through(mixed), sample.through(deform_trial.IMPLEMENTATIONS["definition"]))
