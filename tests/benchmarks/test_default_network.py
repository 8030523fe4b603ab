"""The benchmark that compares the candidates for the default of `vsr recipes new`."""

import importlib
import math
import signal
from argparse import Namespace

import pytest
from kit import ROOT, write_frames

from vsr.models.restoration import RestorationModel
from vsr.runs.weights.load import build_network
from vsr.tools.new_recipe.network import choose_network
from vsr.tools.new_recipe.tasks import SCALES


@pytest.fixture
def benchmark(monkeypatch):
    monkeypatch.syspath_prepend(ROOT / "benchmarks")
    return importlib.import_module("default_network")


@pytest.fixture
def output(tmp_path):
    write_frames(tmp_path / "davis/train/one", 5, (160, 160), seed=0)
    write_frames(tmp_path / "davis/tune/other", 5, (32, 32), seed=1)
    return tmp_path


@pytest.mark.parametrize(("best", "tried"), [(3e-3, 3), (1e-3, 3), (9e-3, 4), (1 / 3000, 4)])
def test_the_search_ends_with_a_worse_rate_on_either_side(benchmark, monkeypatch, best, tried) -> None:
    rates = []

    def result_of(run, _):
        rates.append(run.rate)
        return benchmark.Result(1.0, None if run.rate > 0.02 else 30 - abs(math.log(run.rate / best)))

    monkeypatch.setattr(benchmark, "result_of", result_of)
    monkeypatch.setattr(benchmark, "step_seconds", lambda *_: 0.5)
    row = benchmark.tuned("LKVSR", Namespace(task="x4", minutes=10, output=None))
    assert row.startswith(f"| LKVSR | 300 | {best:.2g} |")
    assert len(rates) == tried


@pytest.mark.parametrize("task", ["x4", "denoise", "deblur"])
def test_the_command_writes_for_a_cpu_what_has_raced(benchmark, task) -> None:
    chosen = choose_network(SCALES[task], photos=False, weights=None, on_cpu=True, task=task)
    name = chosen.option["type"]
    arguments, sizes, _ = benchmark.CANDIDATES[task]["stable" if task == "x4" else name]
    assert str(chosen.network) == str(build_network({"type": name, **arguments}))
    assert chosen.sizes == sizes


@pytest.mark.slow
def test_a_finished_run_is_stored_and_a_stopped_one_is_not(benchmark, output, monkeypatch) -> None:
    run = benchmark.Run(task="x4", network="LKVSR", steps=2, rate=1e-3, measured_on="tune")
    train_step = RestorationModel.train_step

    def stopped_step(*arguments):
        signal.raise_signal(signal.SIGTERM)
        return train_step(*arguments)

    with monkeypatch.context() as patch:
        patch.setattr(RestorationModel, "train_step", stopped_step)
        with pytest.raises(SystemExit, match="Repeat the command"):
            benchmark.result_of(run, output)
    result = benchmark.result_of(run, output)
    assert result.seconds > 0
    assert result.psnr > 10
    monkeypatch.delattr(benchmark, "timed_training")
    assert benchmark.result_of(run, output) == result


@pytest.mark.slow
@pytest.mark.long
@pytest.mark.parametrize("task", ["x4", "denoise", "deblur"])
def test_every_candidate_trains_and_is_measured(benchmark, output, task) -> None:
    for network in benchmark.CANDIDATES[task]:
        run = benchmark.Run(task=task, network=network, steps=1, rate=1e-4, measured_on="tune")
        assert benchmark.result_of(run, output).psnr > 5
