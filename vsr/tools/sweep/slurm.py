"""Submit a sweep to SLURM."""

import os
import shlex
import subprocess
import sys
from collections.abc import Mapping, Sequence
from pathlib import Path

from vsr.processes.restarts import HANDED_OVER, hand_over
from vsr.tools.sweep.sweep_run import SweepRun, numbered
from vsr.utils.logins import without_logins

SUBMITTED = ".submitted"  # beside the runs: the user's files as they were at each submission


def submit(
    path: Path,
    runs: Sequence[SweepRun],
    page: Path,
    arguments: Sequence[str],
    *,
    flags: Sequence[str] = (),
    curves: Path | None = None,
) -> list[str]:
    """Submit a sweep to SLURM: an array with one task per run, followed by a job that compares them.

    Runs that need others, such as second stages, form a further array, which waits for the one before.

    Args:
        page: The page of the comparison.
        arguments: The arguments for sbatch, used for all jobs: '--gres=gpu:1'.
        flags: The flags for ``vsr sweep`` in each task.
        curves: The figure that the comparison also writes.

    Returns:
        The job numbers.

    Raises:
        RuntimeError: sbatch is missing or failed.
    """
    vsr = shlex.join([sys.executable, "-m", "vsr"])
    # Pass credentials in the environment, because other users can read a job's script.
    secrets = {flag: f"VSR_FLAG_{number}" for number, flag in enumerate(flags) if flag != without_logins(flag)}
    words = [f'"${secrets[word]}"' if word in secrets else shlex.quote(word) for word in (str(path), *flags)]
    files = shlex.quote(hand_over(runs[0].root.parent / SUBMITTED))  # all nodes see the folder of the runs
    each = f'{HANDED_OVER}={files} {vsr} sweep {" ".join(words)} --only "$SLURM_ARRAY_TASK_ID"'
    variables = {name: flag for flag, name in secrets.items()}
    jobs: list[str] = []
    after: list[str] = []
    for numbers in _arrays(runs):
        is_range = numbers[-1] - numbers[0] + 1 == len(numbers)
        tasks = f"{numbers[0]}-{numbers[-1]}" if is_range else ",".join(map(str, numbers))
        jobs.append(_sbatch([f"--array={tasks}", *after, f"--job-name={path.stem}", *arguments], each, variables))
        after = [f"--dependency=afterany:{jobs[-1]}"]
    compared = [*(str(run.root) for run in runs), "-o", str(page)]
    if curves is not None:
        compared += ["--curves", str(curves)]
    compare = f"{vsr} compare {shlex.join(compared)}"
    return [*jobs, _sbatch([*after, f"--job-name={path.stem}_compare", *arguments], compare, {})]


def _arrays(runs: Sequence[SweepRun]) -> list[list[int]]:
    """Return the numbers of the runs in groups. Each group depends only on the groups before it."""
    by_root = {run.root: run for run in numbered(runs)}

    def turn(run: SweepRun) -> int:
        needed = [run.earlier] if run.earlier else []
        if run.seeds and run.seeds[0] != run.root:  # the first seed measures the speed for all
            needed.append(by_root[run.seeds[0]])
        return max((turn(other) + 1 for other in needed), default=0)

    turns = [turn(run) for run in by_root.values()]
    return [[number for number, own in enumerate(turns, start=1) if own == each] for each in sorted(set(turns))]


def _sbatch(arguments: Sequence[str], command: str, variables: Mapping[str, str]) -> str:
    """Submit a job that runs a command, with these further environment variables; return its job number."""
    try:
        done = subprocess.run(
            ["sbatch", "--parsable", *arguments, f"--wrap={command}"],
            env={**os.environ, **variables}, text=True, capture_output=True, check=True,
        )  # fmt: skip
    except FileNotFoundError as error:
        raise RuntimeError("--slurm: expected the command sbatch, found none. Run this on a login node.") from error
    except subprocess.CalledProcessError as error:
        raise RuntimeError(f"--slurm: sbatch refused: {error.stderr.strip()}") from error
    return done.stdout.strip().partition(";")[0]
