"""Sweeps: train one option file with several overrides, one run after another or as a SLURM array."""

import itertools
import logging
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from functools import cached_property
from pathlib import Path
from typing import Any

import yaml

from vsr.config import OptionError, Options, load_options
from vsr.config.dump import TextDumper
from vsr.config.reader import plain, read_file
from vsr.config.rules import MAX_NAME
from vsr.engine import states
from vsr.engine.resume import changed_options
from vsr.engine.run_folder import RunFolder, run_root
from vsr.engine.scaling import samples_a_step, scale_iterations
from vsr.engine.validation import should_validate
from vsr.reports.best import read_memory, stopped_early
from vsr.reports.origin import digest_of
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

KEYS = ("opt", "grid", "runs")
LONGEST = 100  # characters of a run's name
# Options that a run may change without becoming another one: it continues, or validates again.
MEASURING = re.compile(r"val\.|datasets\.(val|test)")
HARMLESS = re.compile(
    rf"{MEASURING.pattern}|logger\.|dist\.|path\.\w+_root|train\.(total_iter|compile|cudnn_|channels_|checkpoint_)"
    r"|datasets\.train\.(num_worker_|num_prefetch_|worker_|timeout|cache_)"
)


@dataclass(frozen=True)
class SweepRun:
    """One run: its options, and its arguments for ``vsr train``."""

    options: Options
    arguments: list[str]

    @property
    def root(self) -> Path:
        """The run folder."""
        return run_root(self.options)

    def finished(self) -> bool:
        """Whether the run has saved and validated its last step, or has stopped early."""
        step = self.saved()[0]
        try:
            validated = not should_validate(self._scaled, self._total) or read_memory(self.root)["step"] >= self._total
        except (ValueError, OSError, KeyError):
            return False
        return (validated and step >= self._total) or stopped_early(self.root, step)

    def conflicts(self) -> list[str]:
        """Describe the options with which the run in the folder was trained differently; empty if there is none."""
        step, changes = self.saved()
        found = [f"train.total_iter is {self._total}, below its {step} steps"] if step > self._total else []
        return found + [text for key, text in changes.items() if not HARMLESS.match(key)]

    def saved(self) -> tuple[int, dict[str, str]]:
        """Return the step of the newest valid state, or 0, and the options that have changed since."""
        path = states.newest_valid(self.root / "training_states")
        state = states.load(path) if path else {}
        return int(state.get("step", 0)), changed_options(state, self.options)

    @cached_property
    def _scaled(self) -> Options:
        return scale_iterations(self.options, samples_a_step(self.options))

    @property
    def _total(self) -> int:
        assert self._scaled.train is not None
        return self._scaled.train.total_iter


def read_sweep(path: Path) -> list[SweepRun]:
    """Read a sweep file, and check the options of each run.

    ``opt`` names the option file or recipe; ``grid`` has lists of values by key path, and every combination is
    trained; ``runs`` is a list of overrides by key path, instead of the grid or for each of its combinations.

    Raises:
        OptionError: The file or an option of a run is invalid.
        FileNotFoundError: The file does not exist.
    """
    given: dict[str, Any] = plain(read_file(path))
    if unknown := [key for key in given if key not in KEYS]:
        raise OptionError([f"{path}: expected {', '.join(KEYS)}, got {', '.join(unknown)}."])
    grid, listed = given.get("grid") or {}, given.get("runs") or [{}]
    lists = isinstance(grid, Mapping) and all(isinstance(values, list) and values for values in grid.values())
    if not lists or not isinstance(listed, list) or not all(isinstance(entry, Mapping) for entry in listed):
        raise OptionError([
            f"{path}: expected grid: {{KEY: [VALUE, ...]}} and runs: [{{KEY: VALUE}}, ...]. "
            "For example: grid: {train.optim_g.lr: [1e-4, 2e-4]}"
        ])  # fmt: skip
    if not isinstance(given.get("opt"), str) or not (grid or given.get("runs")):
        raise OptionError([f"{path}: expected opt (the option file) and grid or runs, got only one. Add the other."])
    combinations = [dict(zip(grid, values, strict=True)) for values in itertools.product(*grid.values())]
    base = load_options(given["opt"]).name
    if overruled := [key for key in grid if any(key in entry for entry in listed)]:
        log.warning("%s: the values of %s in runs replace those in grid", path, and_more(overruled))
    runs = list(_runs(given["opt"], base, [{**each, **entry} for each in combinations for entry in listed]))
    if len({run.root for run in runs}) < len(runs):
        raise OptionError([f"{path}: expected distinct names of runs, got one twice. Remove one, or add name."])
    if any(run.options.train is None for run in runs):
        raise OptionError([f"{path}: expected opt to have a section train, got none. Name a file for training."])
    return runs


def check_runs(runs: Sequence[SweepRun], *, fresh: bool) -> None:
    """Check that the existing run folders were trained with the sweep's options; ``fresh`` archives the others.

    Raises:
        ValueError: Some were not, and ``fresh`` is not set.
    """
    found = [(run, conflicts) for run in runs if (conflicts := run.conflicts())]
    if found and not fresh:
        lines = "".join(f"\n  {run.root}: {and_more(conflicts, 3)}" for run, conflicts in found)
        raise ValueError(
            f"expected runs that were trained with the options of this sweep, got others:{lines}\nUndo the change, "
            "or add --fresh, which archives these runs and trains them again."
        )
    for run, _ in found:
        RunFolder(run.options, fresh=True).close()


def train_all(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Train the runs one after another, each in a separate process; return those that did not finish.

    Finished runs are skipped, and an interrupted run continues: the same command resumes the sweep.
    """
    failed = []
    for number, run in enumerate(runs, start=1):
        if run.finished() and not any(map(MEASURING.match, run.saved()[1])):
            log.info("run %d of %d: %s is finished", number, len(runs), run.root)
            continue
        log.info("run %d of %d: %s", number, len(runs), run.root)
        if (status := _train(run)) or not run.finished():
            what = "failed" if status else "stopped before its end"
            log.warning("%s %s; the sweep continues. See %s", run.root, what, run.root / "train.log")
            failed.append(run)
    return failed


def submit(path: Path, runs: Sequence[SweepRun], page: Path, arguments: Sequence[str]) -> list[str]:
    """Submit a sweep to SLURM: an array with one task per run, followed by a job that compares them.

    Args:
        path: The sweep's file.
        runs: Its runs.
        page: Of the comparison.
        arguments: For sbatch, used for both jobs: '--gres=gpu:1'.

    Returns:
        The job numbers of the two jobs.

    Raises:
        RuntimeError: sbatch is missing or failed.
    """
    vsr = shlex.join([sys.executable, "-m", "vsr"])
    each = f'{vsr} sweep {shlex.quote(str(path))} --only "$SLURM_ARRAY_TASK_ID"'
    array = _sbatch([f"--array=1-{len(runs)}", f"--job-name={path.stem}", *arguments], each)
    roots = shlex.join(str(run.root) for run in runs)
    compare = f"{vsr} compare {roots} -o {shlex.quote(str(page))}"
    return [array, _sbatch([f"--dependency=afterany:{array}", f"--job-name={path.stem}_compare", *arguments], compare)]


def _sbatch(arguments: Sequence[str], command: str) -> str:
    """Submit a job that runs a command; return its job number."""
    try:
        done = subprocess.run(
            ["sbatch", "--parsable", *arguments, f"--wrap={command}"], text=True, capture_output=True, check=True
        )
    except FileNotFoundError as error:
        raise RuntimeError("--slurm: expected the command sbatch, found none. Run this on a login node.") from error
    except subprocess.CalledProcessError as error:
        raise RuntimeError(f"--slurm: sbatch refused: {error.stderr.strip()}") from error
    return done.stdout.strip().partition(";")[0]


def _train(run: SweepRun) -> int:
    """Train in a separate process; return its exit status. After Ctrl-C it may save its state first."""
    process = subprocess.Popen([sys.executable, "-m", "vsr", "train", *run.arguments])
    try:
        return process.wait()
    except KeyboardInterrupt:  # the run received it, too
        process.wait()
        raise


def _runs(option_file: str, base: str, overrides: Sequence[Mapping[str, Any]]) -> Iterator[SweepRun]:
    """Yield a run for each set of overrides, named after the overrides that differ."""
    texts = [{key: _text(value) for key, value in changes.items()} for changes in overrides]
    keys = dict.fromkeys(key for changes in texts for key in changes)
    differ = [key for key in keys if len({changes.get(key) for changes in texts}) > 1] or list(keys)
    parts = [[f"{key.rpartition('.')[2]}={changes[key]}" for key in differ if key in changes] for changes in texts]
    names = [_name(base, each) for each in parts]
    for changes, name in zip(texts, names, strict=True):
        given = [f"{key}={text}" for key, text in changes.items()]
        if "name" not in changes:  # long values, or ones that differ in signs alone, may give the same name
            unique = name if names.count(name) == 1 else f"{name}_{digest_of(changes)[:8]}"
            given.append(f"name={_text(unique)}")
        yield SweepRun(load_options(option_file, given), ["-opt", option_file, "--set", *given])


def _name(base: str, parts: Sequence[str]) -> str:
    """Return a folder name that states the differences: edvr_lr=0.0002."""
    name = re.sub(r"[^\w.=+-]+", "-", "_".join([base, *parts]))[:LONGEST]
    return name.encode()[: MAX_NAME - 9].decode(errors="ignore").strip("-.")


def _text(value: Any) -> str:
    """Return a value in the syntax of ``--set``, on one line."""
    text: str = yaml.dump(value, Dumper=TextDumper, default_flow_style=True, width=10**6)
    return text.removesuffix("\n").removesuffix("\n...")
