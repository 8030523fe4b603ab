"""srun's environment: rank and rendezvous address of a process, and invalid node lists."""

import os
import subprocess
import sys
from pathlib import Path

import pytest
from faultkit import stub_program
from kit import ROOT

from vsr.processes import launcher
from vsr.processes.launcher import srun_variables

TASK = {
    "SLURM_JOB_ID": "1234",
    "SLURM_STEP_ID": "2",
    "SLURM_PROCID": "5",
    "SLURM_NTASKS": "8",
    "SLURM_LOCALID": "1",
    "SLURM_NODEID": "1",
    "SLURM_TASKS_PER_NODE": "4(x2)",
    "SLURM_NODELIST": "node[07-08]",
}


@pytest.mark.parametrize(
    ("nodes", "host"),
    [
        ("localhost", "localhost"),
        ("b.example.org,a,c_1", "b.example.org"),
        ("node[01-03,7],gpu-a[1-2]b", "node01"),
        ("gpu-a[1,5]b,node[01-03,7]", "gpu-a1b"),
        ("login,n[8-11]", "login"),
        ("n[098-101]", "n098"),
        ("r[1-2]n[1-2]", "r1n1"),
        ("[3-4]", "3"),
        ("10.0.0.[1-2]", "10.0.0.1"),
    ],
)
def test_the_tasks_meet_at_the_first_host(nodes: str, host: str) -> None:
    assert srun_variables({**TASK, "SLURM_NODELIST": nodes})["MASTER_ADDR"] == host


HOSTILE = [
    "x; touch pwned", "$(touch pwned)", "`touch pwned`", "x|touch pwned", "x\ntouch pwned", "x\n", "a b", "", ",",
    "n[1-", "n[1-2", "n1-2]", "n[]", "n[a-b]", "n[[1]]", "n[-1]", "-oProxyCommand=x",
    "../x", "n[\N{ARABIC-INDIC DIGIT THREE}]", "\N{FULLWIDTH LATIN SMALL LETTER N}1",
]  # fmt: skip


@pytest.mark.parametrize("nodes", HOSTILE, ids=lambda text: ascii(text[:20]))
def test_an_invalid_node_list_is_refused(nodes: str) -> None:
    with pytest.raises(ValueError, match=r"^SLURM_NODELIST: expected "):
        srun_variables({**TASK, "SLURM_NODELIST": nodes})


def test_a_task_of_srun_gets_the_variables_of_torchrun() -> None:
    assert srun_variables(TASK) == {
        "RANK": "5",
        "WORLD_SIZE": "8",
        "LOCAL_RANK": "1",
        "LOCAL_WORLD_SIZE": "4",
        "MASTER_ADDR": "node07",
        "MASTER_PORT": str(15000 + (31 * 1234 + 2) % 15000),
    }


def test_a_job_step_on_some_nodes_connects_among_them() -> None:
    found = srun_variables(
        {**TASK, "SLURM_STEP_NODELIST": "node08", "SLURM_STEP_TASKS_PER_NODE": "8", "SLURM_NODEID": "0"}
    )
    assert (found["MASTER_ADDR"], found["LOCAL_WORLD_SIZE"]) == ("node08", "8")


def test_the_shell_of_salloc_is_one_task() -> None:
    shell = {"SLURM_STEP_ID": "4294967290", "SLURM_PROCID": "0", "SLURM_STEP_NUM_TASKS": "1"}
    assert srun_variables(TASK | shell) == {}


def test_variables_set_by_the_user_take_precedence() -> None:
    given = {**TASK, "MASTER_ADDR": "10.1.1.1", "MASTER_PORT": "4000"}
    assert {"MASTER_ADDR": "10.1.1.1", "MASTER_PORT": "4000"}.items() <= srun_variables(given).items()
    del given["SLURM_NODELIST"]
    assert srun_variables(given)["MASTER_ADDR"] == "10.1.1.1"
    assert srun_variables({**TASK, "RANK": "0", "WORLD_SIZE": "2"}) == {}  # torchrun below srun
    assert srun_variables({}) == {}


def test_one_task_and_the_batch_script_work_alone(caplog: pytest.LogCaptureFixture) -> None:
    assert srun_variables({**TASK, "SLURM_NTASKS": "1", "SLURM_PROCID": "0"}) == {}
    assert not caplog.records
    batch_script = {key: value for key, value in TASK.items() if key != "SLURM_STEP_ID"} | {"SLURM_PROCID": "0"}
    assert srun_variables(batch_script) == {}
    assert "Put srun in front" in caplog.text


@pytest.mark.parametrize(
    ("name", "value", "text"),
    [
        ("SLURM_PROCID", "x", "SLURM_PROCID: expected a number"),
        ("SLURM_PROCID", "8", "SLURM_PROCID: expected less than SLURM_NTASKS"),
        ("SLURM_NTASKS", "8; x", "SLURM_NTASKS: expected a number"),
        ("SLURM_NTASKS", "", "SLURM_NTASKS: expected a number"),
        ("SLURM_LOCALID", "-1", "SLURM_LOCALID: expected a number"),
        ("SLURM_NODELIST", "", "SLURM_NODELIST: expected the names of the nodes, found none"),
        ("SLURM_TASKS_PER_NODE", "4(x", "SLURM_TASKS_PER_NODE: expected numbers"),
        ("SLURM_NODEID", "2", "SLURM_NODEID: expected a node of"),
    ],
)
def test_a_variable_that_is_wrong_is_named(name: str, value: str, text: str) -> None:
    with pytest.raises(ValueError, match=text):
        srun_variables({**TASK, name: value})


def test_tasks_of_each_node() -> None:
    assert [launcher._tasks_of(node, "4(x2),3,1(x2)") for node in range(5)] == [4, 4, 3, 1, 1]


@pytest.mark.slow
@pytest.mark.fault
def test_a_hostile_node_list_runs_nothing(tmp_path: Path, tiny: Path) -> None:
    nodes = "x; touch pwned; $(touch pwned)"
    calls = [stub_program(tmp_path / "bin", name) for name in ("scontrol", "touch", "sh", "hostname")]
    result = subprocess.run(
        [sys.executable, str(ROOT / "train.py"), "-opt", str(tiny), "--launcher", "slurm"],
        env={"PATH": str(tmp_path / "bin"), "PYTHONPATH": str(ROOT / "tests"), **TASK, "SLURM_NODELIST": nodes},
        cwd=tmp_path,
        capture_output=True,
        text=True,
        timeout=60,
        check=False,
    )
    assert result.returncode == 1
    assert f"SLURM_NODELIST: expected names of hosts, as in node[01-03,7],gpu-a[1-2]b, got {nodes!r}" in result.stderr
    assert "Traceback" not in result.stderr
    assert not [path for path in calls if path.exists()]
    assert not list(tmp_path.rglob("pwned"))


FOUR_TASKS = {"SLURM_JOB_ID": "7", "SLURM_NTASKS": "4", "SLURM_PROCID": "0", "SLURM_NODELIST": "localhost"}


@pytest.mark.parametrize("step", ["4294967290", "-6", "4294967292"])
def test_the_shell_of_salloc_or_ssh_is_one_process(step):
    assert launcher.srun_variables({**FOUR_TASKS, "SLURM_STEP_ID": step}) == {}


@pytest.mark.parametrize(
    ("task", "step", "processes"),
    [
        (["/bin/bash", "-l"], "3", "1"),
        (["python", "-m", "vsr", "train"], "0", "4"),
        (["bash", "job.sh"], "1", "4"),
        ([], "0", "1"),  # the task cannot be seen
        ([], "1", "4"),
    ],
)
def test_with_a_terminal_only_an_interactive_shell_is_one_process(task, step, processes, monkeypatch):
    monkeypatch.setattr("psutil.Process.cmdline", lambda _: task)
    terminal = {"SLURM_STEP_ID": step, "SLURM_PTY_PORT": "40001", "SLURM_TASK_PID": str(os.getpid())}
    assert launcher.srun_variables(FOUR_TASKS | terminal).get("WORLD_SIZE", "1") == processes
