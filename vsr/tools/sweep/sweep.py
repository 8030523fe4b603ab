"""Sweeps: read the runs that a file asks for, check the folders that hold them, and train the rest."""

import contextlib
import itertools
import logging
import os
import re
import shlex
import sys
from collections.abc import Iterator, Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from pathlib import Path

import torch

from vsr.config import OptionError, Options, StageOptions, load_options
from vsr.config.base import read_chain
from vsr.config.dump import is_within, key_in, override
from vsr.config.effects import chosen_values, differences
from vsr.config.fields import Effect
from vsr.config.merging import last_with
from vsr.config.packaged import option_file
from vsr.config.reader import read_file
from vsr.config.schema import PathOptions
from vsr.engine.all_stages import RecipeStage, read_stages
from vsr.engine.hours_to_steps import speed_digest
from vsr.engine.planning.scaling import recipe_steps
from vsr.engine.present import Present
from vsr.engine.records import record_of
from vsr.processes import logs
from vsr.processes.restarts import handing_over
from vsr.runs.budget import Budget, read_budget, write_budget
from vsr.runs.conflicts import conflicts
from vsr.runs.differences import Difference
from vsr.runs.folder import has_started, read_options
from vsr.runs.own_code import can_run, code_of_run
from vsr.runs.record import TRAINING, read_record
from vsr.runs.source import read_copy
from vsr.tools.comparing.notes import Note
from vsr.tools.sweep.checking import WAYS_OUT
from vsr.tools.sweep.flags import NO_FLAGS, Flags, stored_flags
from vsr.tools.sweep.folders import in_their_folders
from vsr.tools.sweep.processes import Ended, RunProcesses, gpu_names, run_on_gpus
from vsr.tools.sweep.sweep_file import PlannedRun, read_sweep_file
from vsr.tools.sweep.sweep_run import STAGE_FILE, SweepRun, numbered, trained_record
from vsr.tools.tables.ablation import not_counted
from vsr.utils import names
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

TRAIN = (sys.executable, "-m", "vsr", "train")
TEST = (sys.executable, "-m", "vsr", "test")
_NAMES_WEIGHTS = re.compile(r"^[^=]*(pretrain_(network|model)_g|param_key_g|strict_load_g)", re.IGNORECASE)

BUDGET = ("fraction", "hours", "fit_batch")  # all stages take these options of train from the last stage


def read_sweep(path: Path, flags: Flags = NO_FLAGS, *, with_code: bool = True) -> list[SweepRun]:
    """Read a sweep file, check the options of each run, and find the folder that holds it. Nothing is written.

    ``opt`` names the option file or recipe. ``grid`` has lists of values by key path, and every combination is trained.
    ``runs`` is a list of overrides by key path, which replaces the grid or is combined with each of its points. Each
    variant is trained with each of the ``seeds``. ``baseline`` is the name or the overrides of one variant.

    Args:
        with_code: Compare the code of stored runs, too.

    Raises:
        OptionError: The file or an option of a run is invalid.
        FileNotFoundError: The file does not exist.
    """
    file = read_sweep_file(path, flags.overrides)
    all_stages = file.all_stages or flags.all_stages
    if file.last_stage_only and not all_stages:
        raise OptionError([f"{path}: expected all_stages: true for last_stage_only, got none. Add it."])
    present = Present(with_code=with_code, device=torch.device("cpu"))  # a GPU used here would look busy to the runs
    runs: list[SweepRun] = []
    stages: list[SweepRun] = []
    stated: list[Options] = []  # with the hours of all stages
    for planned in file.runs:
        # Warn only for the first seed. Each run's own log lists the values that the overrides replace.
        is_further_seed = planned.membership is not None and any(planned.membership == run.membership for run in runs)
        with logs.muted(logging.WARNING if is_further_seed else logging.INFO):
            options = load_options(planned.option_file, planned.overrides, kind="train")
            if options.train is None:
                raise OptionError([f"{path}: expected opt to have a section train, got none. Name a training file."])
            stated.append(options)
            arguments = ["-opt", planned.option_file, "--set", *planned.overrides]
            run = SweepRun(options, arguments, planned.membership, stated_name=planned.stated_name, present=present)
            if all_stages:
                run = with_earlier_stages(run, planned, file.last_stage_only, stages)
        runs.append(replace(run, tests=file.test))

    roots = [run.root for run in (*runs, *stages)]
    if twice := [root.name for root in roots if roots.count(root) > 1]:
        raise OptionError([f"{path}: expected distinct names of runs, got {twice[0]} twice. Rename or remove one."])
    for run in (*runs, *stages):  # read their files now, as the user may edit them while the sweep trains
        present.files(run.options)
    runs = in_their_folders(_with_comparison(runs, stated))
    for run in numbered(runs):  # new runs take the kept values of stored runs, so that all are comparable
        trained = trained_record(run.root)
        if trained and run.keeping(trained.options).arguments != run.arguments:
            runs = [each.keeping(trained.options) for each in runs]
    return with_seeds(runs)


def _with_comparison(runs: Sequence[SweepRun], stated: Sequence[Options]) -> list[SweepRun]:
    """Complete each membership from the loaded options, in which BasicSR's keys have been renamed to vsr's."""
    hours = {options.training.hours for options in stated}
    equal_time = len(hours) == 1 and None not in hours
    changes = [
        change for other in stated[1:] for change in differences(stated[0], other, ("rates", "result", "length"))
    ]
    completed = []
    for run in runs:
        membership = run.membership
        if membership is not None:
            varied = dict.fromkeys([*(membership.varied or ()), *(change.key for change in changes)])
            membership = replace(membership, varied=tuple(varied), equal_time=equal_time)
        completed.append(replace(run, membership=membership))
    return completed


def counted_runs(path: Path) -> tuple[list[SweepRun], list[Note]]:
    """Return the runs that count for a sweep file with the flags of its last start, and remarks on its runs.

    This function serves tables, so it does not run the networks.
    """
    flags = stored_flags(path)
    if flags.arguments():
        log.info("%s: as it was last started, with %s", path, shlex.join(flags.arguments()))
    try:
        return _counted_runs(path, flags)
    except OptionError:  # today's code may be gone, or lack an argument
        for root in _runs_with_code(path):
            with contextlib.suppress(OptionError), code_of_run(root):
                return _counted_runs(path, flags)
        raise


def _runs_with_code(path: Path) -> list[Path]:
    """Return the runs that may belong to a sweep, newest first, and only one for each distinct copy of the code."""
    layers = read_chain(option_file(str(read_file(path).get("opt"))), kind="train")
    folders = [layer.at("path", "experiments_root") for layer in layers]
    folder = Path(next(filter(None, reversed(folders)), PathOptions().experiments_root)).expanduser()
    imports = last_with("imports", layers).get("imports") or []
    files = sorted(folder.glob(f"*/{names.MEMBERSHIP}"), key=os.path.getmtime)
    roots = [file.parent for file in files if can_run(file.parent)]
    roots = [root for root in roots if set(imports) <= set(read_options(root).get("imports") or ())]
    return list({str(read_copy(root / names.SOURCE)): root for root in roots}.values())[::-1]


def _counted_runs(path: Path, flags: Flags) -> tuple[list[SweepRun], list[Note]]:
    counted, notes = split_counted(read_sweep(path, flags, with_code=False))
    by_remark: dict[Note, list[str]] = {}
    for run in counted:
        remarks = []
        if edits := _edits_since(run):
            remarks.append(Note(f"{and_more(edits, 3)} since the training; `vsr sweep` shows the lines"))
        if (run.results / names.REPORT).is_file() and (changes := run.outdated_test()):
            text = f"the test is outdated, as {and_more(changes, 3)}; `vsr sweep --test` repeats it"
            remarks.append(Note(text, "the test predates a change of the experiment"))
        for remark in remarks:
            by_remark.setdefault(remark, []).append(run.options.name)
    notes += [Note(f"{and_more(runs, 3)}: {each}", each.printed, tuple(runs)) for each, runs in by_remark.items()]
    return counted, notes


def _edits_since(run: SweepRun) -> list[Difference]:
    now = record_of(run.options, run.present.files(run.options), {})
    found = conflicts(read_record(run.root), now, 0, finished=False)
    return [each for each in found if each.part == "source"]


def how_to_finish(path: Path) -> str:
    """Return the advice for a sweep file of which no run counts."""
    with logs.muted(logging.WARNING):
        runs = read_sweep(path, stored_flags(path), with_code=False)
    if any(run.conflicts() for run in runs):
        return f"{WAYS_OUT} `vsr sweep --keep` counts them all the same."
    if all(run.status().diverged for run in runs):
        return f"The {names.TRAIN_LOG} of each run says where it has diverged."
    return "Run `vsr sweep` first."


def split_counted(runs: Sequence[SweepRun]) -> tuple[list[SweepRun], list[Note]]:
    """Return the runs that have finished as the sweep asks, and a note on each of the other runs."""
    counted = []
    notes = []
    for run in runs:
        if reason := _why_not_counted(run):
            diverged = has_started(run.root) and run.status().diverged
            notes.append(not_counted(run.options.name, reason, run.variant, diverged=diverged))
        else:
            counted.append(run)
    return counted, notes


def _why_not_counted(run: SweepRun) -> str:
    if not has_started(run.root):
        return "it has not started"
    status = run.status()
    if changes := run.conflicts():
        return and_more(changes, 3)
    if not status.finished:
        return status.why_unfinished
    return and_more(run.outdated_measurement(), 3)


@dataclass(frozen=True)
class Job:
    """The training or the test of a run."""

    run: SweepRun
    is_test: bool = False

    @property
    def arguments(self) -> list[str]:
        """For ``vsr train`` or ``vsr test``."""
        if not self.is_test:
            return self.run.arguments
        # Drop the overrides of the starting weights, or vsr test would test those weights.
        file, overrides = self.run.arguments[:2], self.run.arguments[3:]
        overrides = [text for text in overrides if not _NAMES_WEIGHTS.search(text)]
        return [*file, "--set", *overrides, override("name", self.run.options.name)]

    @property
    def command(self) -> list[str]:
        return [*(TEST if self.is_test else TRAIN), *self.arguments]


def jobs_of(run: SweepRun) -> list[Job]:
    """Return what is left to do for a run, in order."""
    jobs = []
    if run.has_work():
        needs_weights = run.earlier is not None and not trained_record(run.root)
        jobs = [*jobs_of(run.earlier), Job(run)] if run.earlier and needs_weights else [Job(run)]
    if run.tests and (jobs or not run.is_tested()):
        jobs.append(Job(run, is_test=True))
    return jobs


class _Schedule:
    """The jobs of a sweep by their labels in the log, and which of them can start."""

    def __init__(self, runs: Sequence[SweepRun]) -> None:
        every = numbered(runs)
        numbers = {run.root: number for number, run in enumerate(every, start=1)}
        self.jobs: dict[str, Job] = {}
        for run in runs:
            run.store_membership()
            jobs = jobs_of(run)
            if not jobs:
                log.info("run %d of %d: %s is finished", numbers[run.root], len(every), run.root)
            for job in jobs:
                label = f"run {numbers[job.run.root]} of {len(every)}: {job.run.root}"
                self.jobs.setdefault(f"test of {label}" if job.is_test else label, job)
        self._succeeded: set[str] = set()
        self._ended: set[str] = set()
        self._warned: set[str] = set()
        self._last_error = ""
        self._is_given_up = False
        self._trainings = {job.run.root: label for label, job in self.jobs.items() if not job.is_test}

    def is_ready(self, label: str) -> bool:
        """Return whether a job can start, because it does not have to wait for another job."""
        if self._is_given_up:
            return False
        job = self.jobs[label]
        needed = job.run if job.is_test else job.run.earlier
        training = self._trainings.get(needed.root) if needed else None
        if training is not None and training not in self._succeeded:
            return False
        if job.is_test or share_steps(job.run):
            return True
        # The first remaining seed starts alone, and measures the speed for all seeds.
        seeds = [self._trainings[root] for root in job.run.seeds if root in self._trainings]
        return label == next(seed for seed in seeds if seed not in self._ended)

    def end(self, label: str, ended: Ended) -> None:
        """Record how a job has ended; warn unless it has done its work."""
        job = self.jobs[label]
        self._ended.add(label)
        for warning in dict.fromkeys(ended.warnings):
            if warning not in self._warned:
                log.warning("%s: %s", job.run.root, warning)
        self._warned.update(ended.warnings)
        if ended.status == 0 and (job.run.has_test() if job.is_test else job.run.finished()):
            self._succeeded.add(label)
            self._last_error = ""
            return

        has_diverged = not job.is_test and job.run.status().diverged
        what = "has diverged" if has_diverged else "failed" if ended.status else "stopped before its end"
        log.warning("%s%s %s:\n%s", "the test of " * job.is_test, job.run.root, what, ended.output)
        if job.is_test:
            return
        error = "" if has_diverged else ended.error.replace(job.run.root.name, "")
        if error and error == self._last_error:
            log.error("the sweep stops, as two runs in a row have failed alike. The same command continues it")
            self._is_given_up = True
        self._last_error = error
        for other, waiting in self.jobs.items():
            if other != label and any(stage.root == job.run.root for stage in waiting.run.stages):
                log.info("%s is skipped, as it needs that run", other)
                self._ended.add(other)

    def unfinished_roots(self) -> Iterator[Path]:
        """Yield the folder of each job that has failed or was skipped."""
        return (job.run.root for label, job in self.jobs.items() if label not in self._succeeded)


def train_all(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Train each run in a separate process, side by side if several GPUs are free; return those that did not finish.

    A run starts after its earlier stages, and its test starts after the run. Finished runs are skipped, and an
    interrupted run resumes, so the same command resumes the sweep. All runs use the active snapshot of the user's code.

    Raises:
        KeyboardInterrupt: A signal has stopped the sweep, after the active runs have saved their states.
    """
    schedule = _Schedule(runs)
    if schedule.jobs:
        log.info("each run logs to %s in its folder; `vsr watch` shows the curves", names.TRAIN_LOG)
    with handing_over():
        _run_jobs(schedule)
    unfinished = set(schedule.unfinished_roots())
    return [run for run in runs if run.root in unfinished]


def _run_jobs(schedule: _Schedule) -> None:
    if gpus := gpu_names():
        commands = {label: job.command for label, job in schedule.jobs.items()}
        with closing(run_on_gpus(commands, gpus, schedule.is_ready)) as as_they_end:
            for ended in as_they_end:
                schedule.end(ended.label, ended)
    else:
        waiting = dict(schedule.jobs)
        while label := next(filter(schedule.is_ready, waiting), None):
            job = waiting.pop(label)
            log.info("%s", label)
            schedule.end(label, _execute(job))


def _execute(job: Job) -> Ended:
    """Run a job in a separate process."""
    with closing(RunProcesses()) as processes:
        processes.start(str(job.run.root), job.command)
        (ended,) = processes.wait()
    return ended


def with_earlier_stages(
    run: SweepRun, planned: PlannedRun, last_stage_only: Sequence[str], known: list[SweepRun]
) -> SweepRun:
    """Return a run with its earlier stages. ``known`` has the stages of previous runs; new stages are added to it."""
    passed_on = [text for text in planned.overrides if not is_within(key_in(text), last_stage_only)]
    stages = read_stages(RecipeStage(planned.option_file, run.options), passed_on)
    if len(stages) == 1:
        return run
    all_steps = sum(recipe_steps(stage.options) for stage in stages)

    earlier = None
    for number, (stage, following) in enumerate(itertools.pairwise(stages), start=1):
        options = stage.options
        overrides = list(stage.overrides)
        if any(getattr(run.options.training, name) for name in BUDGET):
            overrides += [override(f"train.{name}", getattr(options.training, name)) for name in BUDGET]
        if overrides:  # else it is the run of its option file, and keeps that name
            options = replace(options, name=f"{run.options.name}_stage{number}")
            overrides.append(override("name", options.name))
        arguments = ["-opt", stage.file, "--set", *overrides] if overrides else ["-opt", stage.file]
        new = _with_share_of_hours(SweepRun(options, arguments, earlier=earlier, present=run.present), all_steps)

        earlier = next((other for other in known if _is_same_stage(other, new, following.options)), new)
        if earlier is new:
            known.append(new)
    return _with_share_of_hours(replace(run, earlier=earlier), all_steps)


def _with_share_of_hours(run: SweepRun, all_steps: int) -> SweepRun:
    """Give a stage a share of train.hours in proportion to its share of the recipe's steps."""
    train = run.options.training
    if train.hours is None:
        return run
    hours = float(f"{train.hours * recipe_steps(run.options) / all_steps:.6g}")
    options = replace(run.options, train=replace(train, hours=hours))
    return replace(run, options=options, arguments=[*run.arguments, override("train.hours", hours)])


def _is_same_stage(one: SweepRun, other: SweepRun, following: Options) -> bool:
    """Return whether two stages give the same weights to the stage that follows."""
    named = following.path.pretrain_network_g
    effects: list[Effect] = list(TRAINING)
    if isinstance(named, StageOptions) and named.weights == "best":
        effects.append("measurement")
    is_as_precise = one.options.training.precision == other.options.training.precision  # 'auto' differs from unset
    return one.earlier is other.earlier and is_as_precise and not differences(one.options, other.options, effects)


# --- train.hours: the speed of a variant is measured once, and all its seeds get the same steps --------


def with_seeds(runs: Sequence[SweepRun]) -> list[SweepRun]:
    """Return the runs, and their stages, with the folders of their seeds; only those with train.hours need them."""
    roots: dict[str, dict[Path, None]] = {}
    timed = [stage for run in runs for stage in run.stages if stage.options.training.hours is not None]
    groups = {stage.root: _group(stage) for stage in timed}
    for root, group in groups.items():
        roots.setdefault(group, {})[root] = None

    def completed(run: SweepRun) -> SweepRun:
        seeds = tuple(roots[groups[run.root]]) if run.root in groups else ()
        return replace(run, seeds=seeds, earlier=completed(run.earlier) if run.earlier else None)

    return [completed(run) for run in runs]


def _group(run: SweepRun) -> str:
    """Return a key that is equal only for the seeds of one variant and stage."""
    values = chosen_values(run.options, ("rates", "result", "length"))
    values.pop(STAGE_FILE, None)
    return repr([run.membership.variant if run.membership else None, values])


def share_steps(run: SweepRun) -> bool:
    """Give a new run the steps of another seed of its variant; return False if it would have to measure its speed."""
    if not run.seeds or trained_record(run.root):
        return True
    budget = _measured_budget(run)
    if budget is not None:
        run.root.mkdir(parents=True, exist_ok=True)
        write_budget(run.root, replace(budget, ended_at=None, measured_for=speed_digest(run.options)))
    return budget is not None


def _measured_budget(run: SweepRun) -> Budget | None:
    for root in run.seeds:
        budget = read_budget(root)
        # Without a saved state, the budget may be left over from a start with other options.
        if budget is not None and budget.hours == run.options.training.hours and trained_record(root):
            return budget
    return None
