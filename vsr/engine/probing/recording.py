"""Record the source and the probes of a run or a test. None of this can make one fail."""

import contextlib
import functools
import inspect
import logging
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path
from typing import cast

from vsr.config import Options
from vsr.config.sections.datasets import validation_keys
from vsr.engine.identities import continued
from vsr.engine.probing.earlier_runs import check_frame
from vsr.engine.probing.prober import Prober, measuring_changes
from vsr.engine.run_folder import RunFolder
from vsr.processes import dist
from vsr.registry import MODELS
from vsr.runs import names
from vsr.runs.checks import last_good_sources, read_checks, write_checks
from vsr.runs.code import (
    all_sources,
    changed_lines,
    edited_definitions,
    present_code,
    read_sources,
    vsr_digest,
    write_sources,
)
from vsr.runs.differences import code_difference, differences
from vsr.runs.folder import is_of_run, newest_weights, root_of
from vsr.runs.identity import Identity, read_identity, read_measuring, write_measuring
from vsr.runs.probe import RESTORING, Probe
from vsr.runs.status import status_of
from vsr.runs.validations import read_state, write_state
from vsr.utils.text import and_more
from vsr.weights.load import build_network
from vsr.weights.network_probe import old_edits, warn_of_edited_network

log = logging.getLogger(__name__)


class RunRecorder:
    """Records the code of one start of a run. Every process calls its methods; rank 0 does the work.

    A new run is probed only after its last step, so that nothing changes its steps or delays them.

    Args:
        options: The options of the run, unscaled.
        folder: The run folder, before the run has written into it.
    """

    def __init__(self, options: Options, folder: RunFolder) -> None:
        self._options = options
        self._folder = folder
        self._root = folder.root
        self._sources = all_sources(options)  # now: the user may edit them while the run lists its data
        self._code = present_code(options)
        self._stored = read_identity(self._root) if dist.is_main() else None
        self._measured = self._measured_stamp()
        self._edited_network = False
        vsr_digest()  # which keeps it: vsr may be updated while the run trains

    def begin(self, *, has_steps: bool) -> None:
        """Add the code to the identity of a run that ``start_run`` has built, and report edits since its state."""
        folder = self._folder
        assert folder.identity is not None
        folder.identity = replace(folder.identity, code=self._code)
        if dist.is_main():
            with _without_failing("the source of the run"):
                (self._root / names.DIVERGED).unlink(missing_ok=True)
                if folder.resumed is not None and folder.resumed[0] > 0:
                    self._compare_with_state(*folder.resumed, has_steps=has_steps)
                    self.notice_measuring(has_steps=has_steps and not status_of(self._root).stopped_early)
                else:
                    write_sources(self._root / names.SOURCE, self._sources)
                folder.write_identity()
        dist.wait_for_all()
        # Any process may have to save a state.
        shared = dist.broadcast_json(folder.identity.to_json() if dist.world_size() > 1 else None)
        folder.identity = folder.identity if dist.is_main() else Identity.from_json(shared)

    def _compare_with_state(self, step: int, before: Identity, *, has_steps: bool) -> None:
        folder = self._folder
        assert folder.identity is not None
        assert self._stored is not None
        if (self._stored.code, self._stored.edits) == (before.code, before.edits):  # the probe came after the state
            before = replace(before, probe=self._stored.probe or before.probe)
            before = replace(before, data={**before.data, **before.probe.data}) if before.probe else before
            folder.resumed = (step, before)
            folder.write_identity()
        if not has_steps:
            return

        checks = read_checks(self._root)
        reference = checks.versions(before)[0]
        now = folder.identity
        if reference.probe is not None:
            probe = Prober().training(self._options, reference.probe.basis.steps, [reference.probe], self._root)
            now = replace(now, probe=probe, data={**now.data, **probe.data})
        of_code = [change for change in differences(reference, now) if change.part == "code"]
        if reference.code is None and (edited := old_edits(reference, self._options, build_network)):
            of_code.append(code_difference(f"the code of {and_more(edited, 4)}", "was edited"))
        if of_code:
            lines = changed_lines(last_good_sources(self._root), self._sources)
            log.warning("since the state, %s. Further steps train the new code%s", and_more(of_code), lines)
        reference = replace(reference, steps=before.steps, samples=before.samples, start=before.start)
        folder.identity = continued(reference, now, step, of_code)

        folder.after_new_steps = functools.partial(self._replace_records, step)

    def _replace_records(self, step: int) -> None:
        """Replace the source and drop the checks, which were those of the steps up to ``step``."""
        checks = read_checks(self._root)
        if checks.accepted or checks.refused:
            write_checks(self._root, replace(checks, accepted=(), refused=(), refused_code=""), sources={})
        source = self._root / names.SOURCE
        if read_sources(source) == self._sources:
            return
        earlier = self._root / f"{names.EARLIER_SOURCE}{step}"
        if source.is_dir() and not earlier.exists():
            shutil.move(source, earlier)
        write_sources(source, self._sources)

    def notice_measuring(self, *, has_steps: bool) -> None:
        """Let the stored validations expire if the code of their sets or metrics has changed; call on rank 0."""
        keys = validation_keys(self._options.datasets)
        stored = read_measuring(self._root / names.VALIDATION)
        if not has_steps and (weights := newest_weights(self._folder.models)):
            self._edited_network = is_edited_network(weights, self._options)
        if not keys or stored is None or self._edited_network:
            return
        now = Prober().measuring(self._options, keys, stored)
        changes = measuring_changes(stored, now, is_kept=bool(read_checks(self._root).overruled))
        if changes:
            log.info("the earlier validations no longer count: %s", and_more(changes, 3))
            expire_validations(self._root)

    def end(self, step: int, *, is_finished: bool) -> None:
        """Probe a run that has finished, or was stopped, after ``step``."""
        folder = self._folder
        if not dist.is_main() or folder.identity is None:
            return
        with _without_failing("the probe of the run"):
            prober = Prober()
            identity = folder.identity
            has_trained = folder.identity_at(step) is identity and step > 0
            if has_trained and (is_finished or identity.probe is None):
                folder.identity = _probed(identity, self._options, self._root, prober)
                folder.write_identity(step)
            self.end_measuring(prober)

    def end_measuring(self, prober: Prober | None = None) -> None:
        """Probe the sets and the metrics, if this start has validated; call on rank 0."""
        results = self._root / names.VALIDATION
        if self.has_validated():
            with _without_failing("the probe of the metrics"):
                keys = validation_keys(self._options.datasets)
                probe = (prober or Prober()).measuring(self._options, keys, read_measuring(results))
                write_measuring(results, replace(probe, edited_network=self._edited_network))

    def has_validated(self) -> bool:
        """Return whether this start has stored new results."""
        return self._measured_stamp() != self._measured

    def _measured_stamp(self) -> bytes:
        with contextlib.suppress(OSError):
            return (self._root / names.VALIDATION / names.MEASURED).read_bytes()
        return b""


def _probed(identity: Identity, options: Options, root: Path, prober: Prober) -> Identity:
    known = [identity.probe] if identity.probe else []
    probe = prober.with_weights(prober.training(options, options.training.total_iter, known), options, root)
    # Files that were changed during the run are not those that it began with.
    unchanged = {key: record for key, record in probe.data.items() if record.has_same_bytes(identity.data[key])}
    return replace(identity, probe=probe, data={**identity.data, **unchanged})


def expire_validations(root: Path) -> None:
    """Count a revision of each set: the next start then validates the last and the best weights again."""
    state = read_state(root)
    state.revisions = {name: state.revisions.get(name, 0) + 1 for name in state.definitions}
    write_state(root, state)


def is_edited_network(weights: Path, options: Options) -> bool:
    """Warn if a run's weights get an edited network; return whether their results are not the run's.

    They are if the user has kept the run for this code.
    """
    if not is_of_run(weights):
        return False
    checks = read_checks(root_of(weights))
    if not warn_of_edited_network(weights, options, build_network):
        return not checks.accepted and _fails_first_frame(weights, options)
    return not (checks.overruled and any(version.code == present_code(options) for version in checks.accepted))


def _fails_first_frame(weights: Path, options: Options) -> bool:
    """Warn if the user's code no longer gives a run of an earlier version the values of its first validation frame."""
    root = root_of(weights)
    trained = read_identity(root)
    if not trained.old_code or not present_code(options):
        return False
    frame = Prober().once("the first frame", lambda: check_frame(options, trained, root))
    if frame is None or not frame.different or frame.only_metrics:
        return False
    log.warning(
        "%s: was trained with other code: its first validation frame gets another %s now, so these are not the run's "
        "results", weights, frame.different[0],
    )  # fmt: skip
    return True


def record_test(root: Path, options: Options, keys: Sequence[str], weights: Path, *, edited_network: bool) -> None:
    """Probe the sets and the metrics of a test of a run, so that a sweep can tell when to repeat it; on rank 0."""
    with _without_failing("the probe of the test"):
        probe = Prober().measuring(options, keys)
        is_edited = edited_network or _is_edited_model_class(root_of(weights), options, probe)
        write_measuring(root, replace(probe, edited_network=is_edited))


def _is_edited_model_class(run: Path, options: Options, now: Probe) -> bool:
    """Warn if the user's model class, which restores in its own way, was edited; return whether that has an effect."""
    if RESTORING not in now.readings:
        return False
    trained = read_identity(run)
    newest = read_checks(run).versions(trained)[0]
    edited = edited_definitions(newest.code or {}, present_code(options), same_options=False)
    classes = {
        f"{kind.__module__}.{kind.__name__}" for kind in inspect.getmro(cast(type, MODELS.get(options.model_type)))
    }
    before = trained.measuring.readings.get(RESTORING, {}) if trained.measuring else {}
    agreements = [before[key].agrees_with(each) for key, each in now.readings[RESTORING].items() if key in before]
    if classes.isdisjoint(edited) or (agreements and all(agreements)):
        return False
    effect = "restores in another way now" if agreements else "was edited, and vsr cannot check whether that matters"
    lines = changed_lines(last_good_sources(run), all_sources(options))
    log.warning("%s: was trained with other code: %s %s%s", run, options.model_type, effect, lines)
    return bool(agreements)


@contextlib.contextmanager
def _without_failing(what: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # a full disk, a damaged record; the results are worth more than this record
        log.warning("could not record %s: %s", what, error)
        log.debug("the traceback of it", exc_info=error)
