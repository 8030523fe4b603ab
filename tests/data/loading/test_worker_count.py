from types import SimpleNamespace

import pytest

from vsr.config.schema import Component, DatasetOptions
from vsr.data.loading import worker_count as module
from vsr.data.loading.worker_count import advice_for_slow_data, worker_count

BATCH = 10**7  # bytes


@pytest.fixture
def machine(monkeypatch, tmp_path):
    def have(cores=16, processes=1, shared=1e10, memory=1e11, quota="max 100000"):
        (tmp_path / "cpu.max").write_text(quota)
        monkeypatch.setattr(module, "QUOTA", tmp_path / "cpu.max")
        monkeypatch.setattr(module, "processors", lambda: cores)
        monkeypatch.setattr(module, "free_memory", lambda _: int(memory))
        monkeypatch.setattr(module, "SHARED_MEMORY", tmp_path)
        monkeypatch.setattr(module.shutil, "disk_usage", lambda _: SimpleNamespace(free=int(shared)))
        monkeypatch.setattr(module.dist, "local_world_size", lambda: processes)

    return have


def section(workers, **more):
    return DatasetOptions(dataset=Component(type="x"), num_worker_per_gpu=workers, **more)


@pytest.mark.parametrize(
    ("facts", "workers"),
    [
        ({}, 15),
        ({"cores": 2}, 2),
        ({"processes": 4}, 3),
        ({"cores": 128}, 16),
        ({"cores": 128, "quota": "800000 100000"}, 7),
        ({"memory": 2**32}, 4),
        ({"shared": 64e6}, 1),
        ({"shared": 1e6}, 0),
    ],
)
def test_auto_follows_the_machine_and_a_number_stays(machine, facts, workers):
    machine(**facts)
    assert worker_count(section("auto"), BATCH, on_gpu=True) == workers
    assert worker_count(section(5), BATCH, on_gpu=True) == 5


def test_a_network_on_the_cpu_keeps_most_cores(machine):
    machine()
    assert worker_count(section("auto"), BATCH, on_gpu=False) == 4


@pytest.mark.parametrize(
    ("facts", "options", "advice"),
    [
        ({}, section(3), "auto, which gives 15 here instead of 3"),
        ({"shared": 64e6}, section("auto"), "--shm-size"),
        ({}, section("auto"), "no more workers. `vsr data speed`"),
        ({"cores": 2}, section(4, degradations=[Component(type="Noise")]), "no more workers. Use fewer degradations"),
    ],
)
def test_more_workers_are_advised_only_if_the_machine_has_room_for_them(machine, facts, options, advice):
    machine(**facts)
    assert advice in advice_for_slow_data(options, BATCH, on_gpu=True)
