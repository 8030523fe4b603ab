"""Sweeps on a shared server, with stand-ins for nvidia-smi and for the runs."""

import logging
import os
import signal
import subprocess
import sys

import pytest
from kit import ROOT

from vsr.tools.sweep import processes, sweep
from vsr.tools.sweep.processes import run_on_gpus

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs a shell and signals")

# The file N holds the MiB in use on GPU N.
NVIDIA_SMI = """#!/bin/sh
for i in 0 1 2; do echo "$i, GPU-u$i, $(cat kind$i 2>/dev/null || echo T4), $(cat $i), 16000"; done
"""
WORKS = ["sh", "-c", "test $(cat $CUDA_VISIBLE_DEVICES) -lt 15000"]


@pytest.fixture
def use(tmp_path, monkeypatch):
    """Returns a function that sets the memory in use on three GPUs."""
    (tmp_path / "nvidia-smi").write_text(NVIDIA_SMI)
    (tmp_path / "nvidia-smi").chmod(0o755)
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("PATH", str(tmp_path), prepend=os.pathsep)
    for name in ("VSR_DEVICE", "CUDA_VISIBLE_DEVICES", "CUDA_DEVICE_ORDER"):
        monkeypatch.delenv(name, raising=False)
    monkeypatch.setattr("torch.cuda.device_count", lambda: 3)
    monkeypatch.setattr(processes, "_QUERY", "raise SystemExit('a context was made')")
    monkeypatch.setattr(processes, "POLL", 0.005)
    return lambda *used: [(tmp_path / str(number)).write_text(str(each)) for number, each in enumerate(used)]


def idle_gpus():
    return [gpu.name for gpu in processes.ask_gpus(processes.gpu_names()) if gpu.is_idle]


def outcomes(command, count, gpus=("0", "1", "2")):
    return sorted((ended.gpu, ended.status) for ended in run_on_gpus(dict.fromkeys("abcdef"[:count], command), gpus))


def test_a_full_gpu_costs_no_run_and_hides_no_free_one(use):
    use(15900, 4, 4)
    assert idle_gpus() == ["1", "2"]
    assert outcomes(WORKS, 2) == [("1", 0), ("2", 0)]
    use(15900, 4, 15900)
    assert outcomes(WORKS, 3) == [("1", 0)] * 3


@pytest.mark.parametrize("fault", ["echo 15900 > 1", "echo CUDA error: uncorrectable ECC error encountered"])
def test_a_gpu_that_fails_later_costs_one_run(use, fault):
    use(4, 4, 15900)
    command = ["sh", "-c", f"if [ $CUDA_VISIBLE_DEVICES = 1 ]; then {fault}; exit 1; fi"]
    assert outcomes(command, 5) == [("0", 0)] * 4 + [("1", 1)]


def test_a_run_that_is_too_large_costs_no_gpu(use, caplog):
    use(4, 4, 4)
    assert len(outcomes(["sh", "-c", "echo CUDA out of memory. Tried to allocate 9 GiB; exit 1"], 4)) == 4
    assert "no further run" not in caplog.text


def test_without_an_idle_gpu_the_one_with_most_room_trains(use):
    use(15900, 9000, 3000)
    assert outcomes(WORKS, 2) == [("2", 0)] * 2


def test_the_sweep_waits_while_all_gpus_are_full(use, monkeypatch):
    use(15900, 15900, 15900)
    monkeypatch.setattr(processes, "ASK_AGAIN", 0)
    monkeypatch.setattr(processes.log, "info", lambda *_: use(15900, 4, 15900))
    assert outcomes(WORKS, 1) == [("1", 0)]


def test_gpus_are_named_as_cuda_finds_them(use, tmp_path, monkeypatch):
    use(4, 15900, 4)
    (tmp_path / "kind2").write_text("A100")  # CUDA would call it 0
    assert idle_gpus() == ["GPU-u0", "GPU-u2"]
    monkeypatch.setenv("CUDA_DEVICE_ORDER", "PCI_BUS_ID")
    monkeypatch.setenv("CUDA_VISIBLE_DEVICES", "2,1")
    assert idle_gpus() == ["2"]


def test_without_nvidia_smi_each_gpu_is_asked_alone(use, tmp_path, monkeypatch):
    (tmp_path / "nvidia-smi").write_text("#!/bin/sh\nexit 9")
    errors = {"0": "CUDA error: out of memory", "1": "unknown error"}
    query = f"import os, sys; error = {errors}.get(os.environ['CUDA_VISIBLE_DEVICES'])\n"
    query += "sys.exit(error) if error else print(8, 8)"
    monkeypatch.setattr(processes, "_QUERY", query)
    assert [(gpu.name, gpu.is_full) for gpu in processes.ask_gpus(["0", "1", "2"])] == [("0", True), ("2", False)]


def test_a_run_beside_others_sees_one_gpu_and_shows_why_it_failed(use, tiny, tmp_path, monkeypatch, caplog):
    use(15900, 15900, 4)
    (tmp_path / "sweep.yml").write_text(f"opt: {tiny}\nruns: [{{name: a}}, {{name: b}}]\n")
    monkeypatch.setattr(sweep, "TRAIN", ("sh", "-c", "echo sees $CUDA_VISIBLE_DEVICES; exit 1"))
    runs = sweep.read_sweep(tmp_path / "sweep.yml")
    with caplog.at_level(logging.WARNING):
        assert sweep.train_all(runs) == runs
    assert caplog.text.count("sees 2") == 2


def signalling_run(name):
    """Return a run that sends a signal to the sweep, and saves when it is asked to stop."""
    return ["sh", "-c", f"trap 'echo saved | tee -a log; exit' TERM; kill -{name} $PPID; while :; do sleep 0.01; done"]


@pytest.mark.parametrize("name", ["TERM", "USR1"])
def test_a_signal_stops_the_run_and_starts_no_other(use, tmp_path, name):
    use(4, 15900, 15900)
    with pytest.raises(KeyboardInterrupt):
        outcomes(signalling_run(name), 2)
    assert (tmp_path / "log").read_text() == "saved\n"


@pytest.mark.slow
def test_the_run_of_a_killed_sweep_stops(tmp_path):
    program = "from vsr.tools.sweep.processes import RunProcesses; runs = RunProcesses()\n"
    program += f"runs.start('a', {signalling_run('KILL')}); runs.wait()"
    environment = {**os.environ, "PYTHONPATH": str(ROOT)}
    os.mkfifo(tmp_path / "log")  # reading it waits for the run
    with subprocess.Popen([sys.executable, "-c", program], cwd=tmp_path, env=environment) as sweep_process:
        assert (tmp_path / "log").read_text() == "saved\n"
    assert sweep_process.returncode == -signal.SIGKILL
