"""``vsr.train``, ``vsr.test`` and ``vsr.load_run``. They restore the caller's logging, RNG state and torch settings."""

import atexit
import contextlib
import gc
import logging
import os
import re
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import torch

from vsr.api.results import TestResult, TrainResult, history_of, metrics_of
from vsr.config import Options, load_options
from vsr.config.dump import to_data
from vsr.config.from_python import DICT, Overrides, budget_overrides, override_texts
from vsr.config.load import Source, unchecked_options
from vsr.config.received import refuse_imports
from vsr.config.sections.datasets import validation_keys
from vsr.engine import test as testing
from vsr.engine import train as training
from vsr.engine.all_stages import RecipeStage, read_stages, train_all_stages
from vsr.engine.finished import as_finished
from vsr.engine.stages import check_repeated_test
from vsr.engine.validating.callback import CallbackFunction, check_callback
from vsr.processes import dist, launcher, logs
from vsr.processes.errors import users_error
from vsr.runs.checkpoints import step_of
from vsr.runs.folder import best_weights, has_started, is_test, newest_weights, read_log, run_root
from vsr.runs.own_code import code_for_test, code_of_run, run_of
from vsr.runs.places import refuse_lost
from vsr.runs.status import missing_files, status_of
from vsr.runs.weights.find import Named, not_found
from vsr.runs.weights.of_run import run_weights
from vsr.runs.weights.tested import names_weights, options_for_weights, options_in
from vsr.utils.devices import available_kinds, keeping_denormals
from vsr.utils.memory import leaving_no_memory
from vsr.utils.names import LOG, MODELS, OPTIONS, REPORT
from vsr.utils.precision import keeping_tf32
from vsr.utils.seeds import keeping_random_state
from vsr.utils.snapshot import Snapshot

log = logging.getLogger(__name__)

_FLAGS = {  # the command-line flags that messages mention, with their Python equivalents
    "--fresh": "fresh=True",
    "--keep": "keep=True",
    "--all-stages": "all_stages=True",
    "--weights": "weights=...",
    "--hours": "hours=...",
    "--fraction": "fraction=...",
    "--set name=NAME": "name=...",
    "--set": "overrides={KEY: VALUE}",
}
# Logging, random numbers and PyTorch's settings belong to the process. A callback may call vsr again.
_ONE_AT_A_TIME = threading.RLock()
# Python 3.12 calls gc.freeze on a few hundred objects itself. A count above this means that the caller froze them.
_FROZEN_BY_PYTHON = 1000


def train(
    options: Source,
    overrides: Overrides = (),
    *,
    name: str | None = None,
    seed: int | None = None,
    hours: float | None = None,
    fraction: float | None = None,
    callback: CallbackFunction | None = None,
    fresh: bool = False,
    keep: bool = False,
    force: bool = False,
    all_stages: bool = False,
) -> TrainResult:
    """Train a network, as the command ``vsr train`` does. The same call resumes a run that was interrupted.

    Under torchrun, every process makes this call, and gets the same result. Calls in threads wait for each other.

    Args:
        options: The path of an option file, the name of a recipe, a dict with the keys of such a file, or the result
            of ``load_options``.
        overrides: Changes of the options: ``{"train.total_iter": 100}``, or ``["train.total_iter=100"]``.
        name: The name of the run, and of its folder.
        seed: manual_seed.
        hours, fraction: Shorten or stretch the recipe to this time, or by this factor.
        callback: Called with a ``Validated`` after each validation. If it returns True, the run finishes at that step.
            An exception in the callback reaches the caller after the training state is saved.
        fresh: Start over, and archive the folder of the earlier run.
        keep, force: Resume the run of this name even if it was trained with other options, code or data, or a callback
        has finished it. The two arguments are synonyms.
        all_stages: First train the earlier stages that are not finished.

    Raises:
        ValueError, OSError: The options or the data have a mistake, which the message names. Or a run has this
            name, and was trained in another way. An error in your own code is raised as it is.
        KeyboardInterrupt: Ctrl-C has stopped the run. Its state is saved.
        InterruptedError: Another signal, such as SIGTERM, has stopped the run. Its state is saved.
    """
    if isinstance(options, TrainResult):
        raise TypeError("options: expected options, got the result of vsr.train. Its options are in `.options`.")
    keep = keep or force
    with _as_a_guest(), code_of_run(options, keep=keep):
        began = time.monotonic()
        texts = [*override_texts(overrides), *_overrides_of(name, seed), *budget_overrides(hours, fraction)]
        loaded = load_options(options, texts, kind="train")
        check_callback(callback, loaded)
        if all_stages:
            file = str(options) if isinstance(options, str | Path) else DICT
            stages = read_stages(RecipeStage(file, loaded, source=options), texts)
            outcome = train_all_stages(stages, fresh=fresh, keep=keep, began=began, callback=callback)
        else:
            known = None if isinstance(options, Options) else texts  # loaded options may contain unknown overrides
            outcome = training.train(loaded, fresh=fresh, keep=keep, began=began, overrides=known, callback=callback)
        if outcome is not training.Outcome.FINISHED:
            raise InterruptedError(f"{run_root(loaded)}: a signal has stopped the run. The same call resumes it")
        with logs.muted(logging.WARNING):  # the training already logged these warnings
            trained = as_finished(loaded, keep=False)
        return _result_of_run(trained)


def _overrides_of(name: str | None, seed: int | None) -> list[str]:
    given = {"name": name, "manual_seed": seed}
    return override_texts({key: value for key, value in given.items() if value is not None})


def _result_of_run(options: Options) -> TrainResult:
    """Read the result from the run folder, which only rank 0 is sure to see."""
    root = run_root(options)
    stored = dist.broadcast_json(_stored_in(root, options) if dist.is_main() else None)
    return TrainResult(folder=root, options=options, **stored)


def _stored_in(root: Path, options: Options) -> dict[str, Any]:
    """Read the weights' path, step, metrics and history of a ``TrainResult`` from a run folder, as plain data."""
    weights = run_weights(root / MODELS)
    assert weights is not None, "the run has weights"
    step = step_of(weights)
    entries = list(read_log(root / LOG))
    sets = [options.datasets[key].name or key for key in validation_keys(options.datasets)]
    metrics = metrics_of(entries, step, sets)
    if options.val.metrics and (missing := [name for name in sets if name not in metrics]):
        log.warning(
            "metrics: lacks %s, on which the weights of step %s were not validated. vsr.test(run) measures them",
            ", ".join(missing), step,
        )  # fmt: skip
    return {"weights": str(weights), "step": step, "metrics": metrics, "history": history_of(entries)}


def load_run(folder: str | Path) -> TrainResult:
    """Return the result of an earlier training, as ``vsr.train`` has returned it.

    It trains nothing and writes nothing. It needs neither the data nor the code of the run. For an unfinished or
    partly copied run, it logs a warning and returns the weights and the history so far.

    Args:
        folder: The run folder, such as 'experiments/mine'.

    Raises:
        FileNotFoundError: The folder holds no run, or the run has no weights.
    """
    root = Path(folder).expanduser()
    refuse_lost(root)
    has_weights = best_weights(root / MODELS) or newest_weights(root / MODELS)
    if not has_started(root) or (is_test(root) and not has_weights):
        advice = "Copy the whole folder." if has_weights else "Name a folder in experiments/."
        advice = advice if root.exists() else not_found(root)
        raise FileNotFoundError(f"{root}: expected the folder of a training run, with its {OPTIONS}. {advice}")
    if not has_weights:
        raise FileNotFoundError(f"{root}: expected weights in {MODELS}/, found none. Train the run, or copy them.")
    with code_of_run(root):
        options = _options_of_run(root / OPTIONS)
    status = status_of(root)
    with logs.shown():
        if missing := missing_files(root):
            log.warning("%s: was copied only in part. Missing or cut short: %s", root, ", ".join(missing))
        elif not status.finished:
            log.warning("%s: %s; the result is that so far", root, status.why_unfinished)
        return TrainResult(folder=root, options=options, **_stored_in(root, options))


def _options_of_run(file: Path) -> Options:
    try:
        refuse_imports(file)
        with logs.muted(logging.WARNING):  # the training already logged these warnings
            return load_options(file)
    except (ValueError, OSError) as error:
        log.debug("%s: read as it is stored, since today's code does not take it: %s", file, error)
        return unchecked_options(file)


def test(
    options: Source | TrainResult, overrides: Overrides = (), *, weights: Named | None = None, keep: bool = False
) -> TestResult:
    """Measure a network on the test sets of the options, as the command ``vsr test`` does.

    Under torchrun, every process makes this call, and gets the same result.

    Args:
        options: The path of an option file, the name of a recipe, a dict with the keys of such a file, or the result
            of ``load_options``. Or a run folder or the result of ``train``, to test that run.
        overrides: Changes of the options: ``{"val.save_img": False}``, or ``["val.save_img=false"]``.
        weights: A checkpoint, a run folder, the result of ``train``, the name of published weights, or a URL. None: the
            run's weights if the options have a section ``train``, otherwise path.pretrain_network_g.
        keep: Test a run with the current code instead of its stored copy. If the network's output has changed, the
            results go to NAME_edited.

    Raises:
        ValueError, OSError: The options, the data or the weights have a mistake, which the message names.
    """
    texts = override_texts(overrides)
    source: Source
    if isinstance(options, TrainResult):
        source = to_data(options.options)  # ``load_run`` may have left them unchecked
        if weights is None and not names_weights(source, texts):
            of_result = os.fspath(options)  # raises if the weights no longer exist
            weights = None if _stands_for_its_run(options) else of_result
    else:
        source = options_in(options)
    run = options.folder if isinstance(options, TrainResult) else source
    with (
        _as_a_guest(),
        code_of_run(run, keep=keep),
        code_for_test(run if run_of(run) else source, texts, weights, keep=keep),
    ):
        if weights is not None:
            tested = testing.run_test(
                options_for_weights(source, texts, weights), named=True, overrides=texts, keep=keep
            )
        else:
            loaded = load_options(source, texts, kind="test")
            if isinstance(source, str | Path):
                check_repeated_test(Path(source), loaded)
            # Loaded options do not show whether an override has named their weights.
            named = names_weights(source, texts) or (None if isinstance(source, Options) else False)
            tested = testing.run_test(loaded, named=named, overrides=texts, keep=keep)
    sets = tested.sets.values()
    return TestResult(
        folder=tested.folder,
        weights=tested.weights,
        metrics={results.name: results.totals for results in sets},
        report=tested.folder / REPORT,
        records={results.name: list(results.records) for results in sets},
    )


test.__test__ = False  # type: ignore[attr-defined]  # pytest must not collect this function


def _stands_for_its_run(result: TrainResult) -> bool:
    """Return whether the options of a result still lead to its weights: the run may have continued or moved."""
    root = run_root(result.options)
    if result.folder.resolve() != root.resolve():
        return False
    with logs.muted(logging.WARNING):  # the test logs its choice
        present = run_weights(result.folder / MODELS)
    return present in (None, result.weights)  # None: only rank 0 sees the folder


@contextlib.contextmanager
def _as_a_guest() -> Iterator[None]:
    """Run a training or test inside the user's program: show vsr's log, and restore global settings afterwards."""
    launcher.adopt_srun()
    own = None
    with _ONE_AT_A_TIME, logs.shown(), keeping_tf32(), keeping_denormals(), keeping_random_state(), torch.enable_grad():
        had_group = torch.distributed.is_initialized()
        try:
            with _collecting_only_new_objects(), leaving_no_memory(), Snapshot():
                yield
        except Exception as error:
            atexit.unregister(dist.shutdown)  # shutdown would deadlock in NCCL: the other ranks wait for this one
            log.debug("traceback of the error", exc_info=error)
            own = users_error(error)
            if own is None and (note := _note_on_flags(str(error))):
                error.add_note(note)
            if own is None or own is error:
                raise
    if own is not None:  # outside of the except block, which would chain vsr's error to it
        raise own
    if torch.distributed.is_initialized() and not had_group:  # the next call reuses the process group
        atexit.register(dist.shutdown)


@contextlib.contextmanager
def _collecting_only_new_objects() -> Iterator[None]:
    """Freeze the existing objects, because the garbage collector takes 0.2 s to scan PyTorch's modules.

    Nothing is frozen on a machine with a GPU, where the program's garbage may hold VRAM that the run needs.
    """
    if available_kinds() != ["cpu"] or gc.get_freeze_count() > _FROZEN_BY_PYTHON:  # or the program uses gc.freeze
        yield
        return
    gc.freeze()
    try:
        yield
    finally:
        gc.unfreeze()


def _note_on_flags(message: str) -> str:
    """Return a note with the Python form of each flag in a message, as in '--fresh is fresh=True'; '' if none."""
    forms = []
    for flag, form in _FLAGS.items():
        message, count = re.subn(rf"{flag}\b", "", message)
        if count:
            forms.append(f"{flag} is {form}")
    return f"In Python, {'; '.join(forms)}" if forms else ""
