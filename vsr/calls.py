"""``vsr.train`` and ``vsr.test``: the commands as functions, which leave the program's settings as they were."""

import atexit
import contextlib
import logging
import re
import time
from collections.abc import Iterator
from dataclasses import dataclass, field
from pathlib import Path

import torch

from vsr.config import Options, load_options
from vsr.config.from_python import DICT, Overrides, override_texts
from vsr.config.load import Source
from vsr.engine import test as testing
from vsr.engine import train as training
from vsr.engine.all_stages import RecipeStage, read_stages, train_all_stages
from vsr.engine.stages import check_repeated_test
from vsr.processes import dist, logs, slurm
from vsr.runs.checkpoints import step_of
from vsr.runs.folder import read_log, run_root
from vsr.runs.names import LOG, MODELS, REPORT
from vsr.utils.devices import keeping_denormals
from vsr.utils.precision import keeping_tf32
from vsr.utils.records import Record
from vsr.utils.seeds import keeping_random_state
from vsr.weights.of_run import run_weights
from vsr.weights.tested import names_weights, options_for_weights

log = logging.getLogger(__name__)

_FLAGS = {  # of the commands, which messages name, and their forms in Python
    "--fresh": "fresh=True",
    "--force": "force=True",
    "--all-stages": "all_stages=True",
    "--weights": "weights=...",
    "--set": "overrides={KEY: VALUE}",
}


@dataclass(frozen=True, kw_only=True)
class TrainResult:
    """A finished training run.

    Args:
        folder: The run folder.
        weights: The checkpoint that ``vsr.test`` and ``vsr.restore`` take from this folder: the best one by
            validation, or else the last one.
        step: The step of these weights; None if it is unknown.
        metrics: The validation results of these weights, by the name of the set and then of the metric; empty without
            a validation set. A value that is not finite is None.
        options: The options of the run, with the overrides.
    """

    folder: Path
    weights: Path
    step: int | None
    metrics: dict[str, dict[str, float | None]]
    options: Options = field(repr=False)


@dataclass(frozen=True, kw_only=True)
class TestResult:
    """A finished test.

    Args:
        folder: The folder with the restored frames and the tables.
        weights: The checkpoint that was measured.
        metrics: The totals, by the name of the set and then of the metric.
        report: The page with the values and the before/after sliders.
        records: The key and the metrics of each frame, by the name of the set.
    """

    __test__ = False  # for pytest, in programs that import this name

    folder: Path
    weights: Path
    metrics: dict[str, dict[str, float]]
    report: Path
    records: dict[str, list[Record]] = field(repr=False)


def train(
    options: Source, overrides: Overrides = (), *, fresh: bool = False, force: bool = False, all_stages: bool = False
) -> TrainResult:
    """Train a network, as the command ``vsr train`` does. The same call resumes a run that was interrupted.

    Under torchrun, every process makes this call, and gets the same result.

    Args:
        options: The path of an option file, the name of a recipe, a dict with the keys of such a file, or the result
            of ``load_options``.
        overrides: Changes of the options: ``{"train.total_iter": 100}``, or ``["train.total_iter=100"]``.
        fresh: Start over, and archive the folder of the earlier run.
        force: Resume although the learning rates, the budget or an earlier stage have changed.
        all_stages: First train the earlier stages that are not finished.

    Raises:
        ValueError, OSError: The options or the data have a mistake, which the message names.
        KeyboardInterrupt: Ctrl-C has stopped the run. Its state is saved.
        InterruptedError: Another signal, such as SIGTERM, has stopped the run. Its state is saved.
    """
    began = time.monotonic()
    with _as_a_guest():
        texts = override_texts(overrides)
        loaded = load_options(options, texts, kind="train")
        if all_stages:
            name = str(options) if isinstance(options, str | Path) else DICT
            stages = read_stages(RecipeStage(name, loaded, source=options), texts)
            outcome = train_all_stages(stages, fresh=fresh, force=force, began=began)
        else:
            outcome = training.train(loaded, fresh=fresh, force=force, began=began)
        if outcome is not training.Outcome.FINISHED:
            raise InterruptedError(f"{run_root(loaded)}: a signal has stopped the run. The same call resumes it")
        return _result_of_run(loaded)


def _result_of_run(options: Options) -> TrainResult:
    """Read the result from the run folder, which only rank 0 is sure to see."""
    root = run_root(options)
    found = None
    if dist.is_main():
        weights = run_weights(root / MODELS)
        assert weights is not None, "a finished run has weights"
        step = step_of(weights)
        validated = [entry for entry in read_log(root / LOG) if entry["step"] == step and entry.get("val")]
        metrics = {
            entry["val"]: {name: value for name, value in entry.items() if name not in ("step", "val", "origin")}
            for entry in validated
        }
        found = str(weights), step, metrics
    file, step, metrics = dist.broadcast_json(found)
    return TrainResult(folder=root, weights=Path(file), step=step, metrics=metrics, options=options)


def test(options: Source | TrainResult, overrides: Overrides = (), *, weights: str | Path | None = None) -> TestResult:
    """Measure a network on the test sets of the options, as the command ``vsr test`` does.

    Under torchrun, every process makes this call, and gets the same result.

    Args:
        options: The path of an option file, the name of a recipe, a dict with the keys of such a file, or the result
            of ``load_options``. Or the result of ``train``, to test that run.
        overrides: Changes of the options: ``{"val.save_img": False}``, or ``["val.save_img=false"]``.
        weights: A checkpoint, a run folder, a published name or an address. None: the weights of the run, if the
            options have a section ``train``, and else path.pretrain_network_g.

    Raises:
        ValueError, OSError: The options, the data or the weights have a mistake, which the message names.
    """
    if isinstance(options, TrainResult):
        options = options.options
    with _as_a_guest():
        texts = override_texts(overrides)
        if weights is not None:
            tested = testing.run_test(options_for_weights(options, texts, weights), named=True)
        else:
            loaded = load_options(options, texts, kind="test")
            if isinstance(options, str | Path):
                check_repeated_test(Path(options), loaded)
            # Loaded options do not show whether an override has named their weights.
            named = names_weights(options, texts) or (None if isinstance(options, Options) else False)
            tested = testing.run_test(loaded, named=named)
    sets = tested.sets.values()
    return TestResult(
        folder=tested.folder,
        weights=tested.weights,
        metrics={results.name: results.totals for results in sets},
        report=tested.folder / REPORT,
        records={results.name: list(results.records) for results in sets},
    )


test.__test__ = False  # type: ignore[attr-defined]  # as for TestResult


@contextlib.contextmanager
def _as_a_guest() -> Iterator[None]:
    """Train or test in this block, inside another program: show the log, and restore what a run changes."""
    slurm.adopt()
    had_group = torch.distributed.is_initialized()
    with logs.shown(), keeping_tf32(), keeping_denormals(), keeping_random_state(), torch.enable_grad():
        try:
            yield
        except Exception as error:
            atexit.unregister(dist.shutdown)  # NCCL would wait in it for processes that wait for this one
            log.debug("traceback of the error", exc_info=error)
            if flags := [flag for flag in _FLAGS if re.search(rf"{flag}\b", str(error))]:
                error.add_note("In Python, " + ", and ".join(f"{flag} is {_FLAGS[flag]}" for flag in flags))
            raise
    if torch.distributed.is_initialized() and not had_group:  # it stays for the next call
        atexit.register(dist.shutdown)
