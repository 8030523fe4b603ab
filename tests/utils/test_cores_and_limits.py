"""The cores and the memory of a process, under made-up control groups and variables of SLURM.

The names and formats are those of the kernel's admin-guide/cgroup-v2 and cgroup-v1/memory, and of srun's manual.
"""

import os

import pytest

from vsr.utils import resources

SRUN = {"SLURM_STEP_NUM_TASKS": 8, "WORLD_SIZE": 8, "LOCAL_WORLD_SIZE": 8, "SLURM_CPUS_ON_NODE": 64}
TORCHRUN = {"TORCHELASTIC_RUN_ID": "a", "WORLD_SIZE": 4, "LOCAL_WORLD_SIZE": 4}


@pytest.fixture
def groups(monkeypatch, tmp_path):
    monkeypatch.setattr(resources, "CGROUP_MEMBERSHIP", tmp_path / "membership")
    monkeypatch.setattr(resources, "CGROUP_ROOT", tmp_path)
    for name in list(os.environ):
        if name.startswith(("SLURM_", "TORCHELASTIC_")) or name.endswith("WORLD_SIZE"):
            monkeypatch.delenv(name)

    def write(membership, files):
        for name, text in {"membership": membership, **files}.items():
            (tmp_path / name).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / name).write_text(f"{text}\n")

    return write


@pytest.mark.parametrize(
    ("own", "of_parent", "variables", "expected"),
    [
        (64, 64, {}, (64, "64 cores")),
        (8, 8, SRUN, (8, "64 cores from SLURM for 8 processes")),  # each task has its own cores
        (32, 64, SRUN, (8, "64 cores from SLURM for 8 processes")),  # four tasks share a socket
        (128, 128, SRUN, (8, "64 cores from SLURM for 8 processes")),  # nothing confines the job
        (2, 64, SRUN, (2, "a binding to 2 cores")),
        (128, 128, {"SLURM_CPUS_ON_NODE": 6}, (6, "6 cores from SLURM")),
        (16, 16, {**TORCHRUN, "SLURM_NTASKS": 4, "SLURM_CPUS_ON_NODE": 64}, (4, "16 cores for 4 processes")),
        (16, 64, TORCHRUN, (16, "64 cores for 4 processes")),  # torchrun has bound each process
        (2, 2, TORCHRUN, (1, "2 cores for 4 processes")),
        (16, 16, {resources.RUNS_AT_ONCE: 2}, (8, "16 cores for 2 processes")),
    ],
)
@pytest.mark.usefixtures("groups")
def test_processes_divide_only_the_cores_that_they_share(monkeypatch, own, of_parent, variables, expected):
    monkeypatch.setattr(resources, "_bound_cores", lambda process: of_parent if process else own)
    for name, value in variables.items():
        monkeypatch.setenv(name, str(value))
    assert resources.own_cores() == expected


@pytest.mark.parametrize(
    ("membership", "files", "expected"),
    [
        ("0::/", {"cpu.max": "max 100000"}, 64),
        ("0::/", {"cpu.max": "250000 100000"}, 3),
        ("0::/pod/box", {"pod/cpu.max": "400000 100000", "pod/box/cpu.max": "max 100000"}, 4),
        ("3:cpu,cpuacct:/docker/1", {"cpu/cpu.cfs_quota_us": 600000, "cpu/cpu.cfs_period_us": 100000}, 6),
        ("3:cpu,cpuacct:/a", {"cpu,cpuacct/a/cpu.cfs_quota_us": 2000, "cpu,cpuacct/a/cpu.cfs_period_us": 1000}, 2),
        ("3:cpu:/", {"cpu/cpu.cfs_quota_us": -1, "cpu/cpu.cfs_period_us": 100000}, 64),
    ],
)
def test_a_quota_limits_the_cores(groups, monkeypatch, membership, files, expected):
    monkeypatch.setattr(resources, "_bound_cores", lambda _: 64)
    groups(membership, files)
    assert resources.processors() == expected


def test_cached_files_are_free_and_shared_memory_is_not(groups):
    stat = "anon 300\nfile 580\nshmem 100\nactive_file 400\ninactive_file 80\nslab_reclaimable 20"
    job = {"job/memory.max": 1000, "job/memory.high": "max", "job/memory.current": 900, "job/memory.stat": stat}
    groups("0::/job/step", {**job, "job/step/memory.max": "max"})
    assert list(resources.memory_left()) == [1000 - 300 - 100]


def test_version_1_counts_the_cached_files_of_the_groups_below(groups):
    stat = "active_file 1\ninactive_file 2\ntotal_active_file 400\ntotal_inactive_file 80"
    files = {"limit_in_bytes": 1000, "usage_in_bytes": 900, "stat": stat}
    groups("4:memory:/docker/1\n0::/", {f"memory/memory.{name}": text for name, text in files.items()})
    assert list(resources.memory_left()) == [1000 - 900 + 480]


@pytest.mark.usefixtures("groups")
def test_a_system_without_control_groups_has_no_limits():
    assert [*resources.memory_left(), *resources.processor_quotas()] == []
