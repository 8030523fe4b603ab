"""Sweeps: train one option file with several overrides, on this machine or as a SLURM array."""

import logging
import shlex
import subprocess
import sys
from collections.abc import Collection, Mapping, Sequence
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from vsr.config import OptionError, Options, load_options
from vsr.config.dump import to_data
from vsr.config.fields import Effect
from vsr.engine import states
from vsr.engine.planning.plan import as_planned
from vsr.engine.run_folder import RunFolder
from vsr.engine.sweeps.free_gpus import gpu_names
from vsr.engine.sweeps.processes import RunProcesses, run_on_gpus
from vsr.engine.sweeps.sweep_file import plan_runs
from vsr.processes import logs
from vsr.runs import names
from vsr.runs.differences import Difference, differences
from vsr.runs.folder import newest_weights, run_root
from vsr.runs.identity import Identity, identity_of_state, read_identity
from vsr.runs.membership import Membership, write_membership
from vsr.runs.status import Status, status_of
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

TRAIN = (sys.executable, "-m", "vsr", "train")


@dataclass(frozen=True)
class SweepRun:
    """One run: its options, its arguments for ``vsr train``, and its variant if the sweep has seeds."""

    options: Options
    arguments: list[str]
    membership: Membership | None = None

    @property
    def root(self) -> Path:
        """The run folder."""
        return run_root(self.options)

    def store_membership(self) -> None:
        """Write the variant into the run folder, where tables and pages find it."""
        if self.membership is not None:
            self.root.mkdir(parents=True, exist_ok=True)
            write_membership(self.root, self.membership)

    def status(self) -> Status:
        """Return how far the run has come on the way to the step that the sweep asks for."""
        last_step = as_planned(self.options).training.total_iter  # hours fix it only once the run has begun
        return status_of(self.root, self.options, last_step=last_step)

    def finished(self) -> bool:
        """Whether the run has saved and validated its last step, or has stopped early."""
        return self.status().finished

    def has_work(self) -> bool:
        """Return whether ``vsr train`` would train the run further, or measure it in another way."""
        status = self.status()
        if not status.finished:
            return True
        # Another val.early_stop may let the run continue.
        return bool(self.changes(("measurement", "length") if status.stopped_early else ("measurement",)))

    def conflicts(self) -> list[str]:
        """Describe the options with which the run in the folder was trained differently; empty if there is none."""
        status = self.status()
        changes = self.changes(("rates", "result", "seed"))
        found = [str(change) for change in changes]
        if status.step and status.last_step and status.step > status.last_step and self._has_weights():
            found.insert(0, f"train.total_iter is {status.last_step}, below its {status.step} steps")
        return found

    def changes(self, effects: Collection[Effect]) -> list[Difference]:
        """Return how the sweep's options differ from those that the run in the folder was trained with."""
        if path := states.newest_valid(self.root / names.STATES):
            trained = identity_of_state(states.load(path))
        elif self._has_weights() or self.finished():  # its states were deleted
            trained = read_identity(self.root)
        else:
            return []
        return differences(trained, Identity(options=to_data(self.options)), effects)

    def _has_weights(self) -> bool:
        return newest_weights(self.root / names.MODELS) is not None


def read_sweep(path: Path) -> list[SweepRun]:
    """Read a sweep file, and check the options of each run.

    ``opt`` names the option file or recipe; ``grid`` has lists of values by key path, and every combination is
    trained; ``runs`` is a list of overrides by key path, instead of the grid or for each of its combinations.
    Each of these variants is trained with each of ``seeds``; ``baseline`` is the name or the overrides of one.

    Raises:
        OptionError: The file or an option of a run is invalid.
        FileNotFoundError: The file does not exist.
    """
    runs: list[SweepRun] = []
    for planned in plan_runs(path):
        # What reading the options logs is the same for each seed.
        is_further_seed = planned.membership is not None and any(planned.membership == run.membership for run in runs)
        with logs.muted(logging.WARNING if is_further_seed else logging.NOTSET):
            options = load_options(planned.option_file, planned.overrides)
        runs.append(SweepRun(options, ["-opt", planned.option_file, "--set", *planned.overrides], planned.membership))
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
            "or run the sweep with --fresh, which archives these runs and trains them again."
        )
    for run, _ in found:
        RunFolder(run.options, fresh=True).close()


def train_all(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Train each run in a separate process, side by side if several GPUs are free; return those that did not finish.

    Finished runs are skipped, and an interrupted run continues: the same command resumes the sweep.

    Raises:
        KeyboardInterrupt: A signal has stopped the sweep, after the active runs have saved their states.
    """
    waiting: dict[str, SweepRun] = {}  # by the label in the log
    for number, run in enumerate(runs, start=1):
        label = f"run {number} of {len(runs)}: {run.root}"
        run.store_membership()
        if run.has_work():
            waiting[label] = run
        else:
            log.info("%s is finished", label)

    if gpus := gpu_names():
        return _train_on_gpus(waiting, gpus)
    failed = []
    for label, run in waiting.items():
        log.info("%s", label)
        if not _succeeded(run, _train(run)):
            failed.append(run)
    return failed


def _train_on_gpus(waiting: Mapping[str, SweepRun], gpus: Sequence[str]) -> list[SweepRun]:
    """Give each GPU the next run as soon as it is free; return the runs that did not finish."""
    commands = {label: [*TRAIN, *run.arguments] for label, run in waiting.items()}
    failed = set()
    with closing(run_on_gpus(commands, gpus)) as as_they_end:
        for ended in as_they_end:
            run = waiting[ended.label]
            if ended.status and ended.output:
                log.warning("%s:\n%s", run.root, ended.output)
            if not _succeeded(run, ended.status):
                failed.add(ended.label)
    return [run for label, run in waiting.items() if label in failed]


def _succeeded(run: SweepRun, status: int) -> bool:
    """Return whether a run that exited with this status is finished; warn if it is not."""
    if status == 0 and run.finished():
        return True
    what = "failed" if status else "stopped before its end"
    log.warning("%s %s; the sweep continues. See %s", run.root, what, run.root / names.TRAIN_LOG)
    return False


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
    """Train in a separate process; return its exit status."""
    with closing(RunProcesses()) as processes:
        processes.start(str(run.root), [*TRAIN, *run.arguments])
        (ended,) = processes.wait()
    return ended.status
