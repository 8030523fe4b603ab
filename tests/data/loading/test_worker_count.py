from types import SimpleNamespace

import pytest

from vsr.config.schema import Component, DatasetOptions
from vsr.data.loading import worker_count as module
from vsr.data.loading.worker_count import advice_for_slow_data, describe_auto, worker_count
from vsr.utils.resources import Cores

BATCH = 10**7  # bytes


@pytest.fixture
def machine(monkeypatch, tmp_path):
    def have(cores=16, processes=1, shared=1e10, memory=1e11):
        monkeypatch.setattr(module, "own_cores", lambda: Cores(cores // processes, f"{cores} cores"))
        monkeypatch.setattr(module, "free_memory", lambda _: int(memory))
        monkeypatch.setattr(module, "start_method", lambda asked: asked or "fork")
        monkeypatch.setattr(module, "SHARED_MEMORY", tmp_path)
        monkeypatch.setattr(module.shutil, "disk_usage", lambda _: SimpleNamespace(free=int(shared)))
        monkeypatch.setattr(module, "processes_here", lambda: processes)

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
        ({"memory": 0}, 2),
        ({"memory": 0, "cores": 1}, 1),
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


@pytest.mark.parametrize(
    ("facts", "more", "text"),
    [
        ({}, {}, "takes 15 workers, because of 16 cores"),
        ({"memory": 5e9}, {}, "takes 4 workers, because of 5.00 GB of free memory"),
        ({"shared": 64e6}, {}, "takes 1 worker, because of the free space in"),
        ({}, {"worker_start_method": "spawn"}, "takes 4 workers, because of the start method spawn"),
    ],
)
def test_auto_names_its_reason(machine, facts, more, text):
    machine(**facts)
    assert text in describe_auto(section("auto", **more), BATCH, on_gpu=True)
