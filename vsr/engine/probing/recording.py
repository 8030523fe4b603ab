"""What a training or a test records of its code. It runs nothing but the network for that, and cannot fail by it."""

import contextlib
import functools
import logging
import shutil
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

import torch

from vsr.config import Options
from vsr.config.sections.datasets import validation_keys
from vsr.engine.identities import code_changes, continued
from vsr.engine.probing.measuring import measuring_changes, measuring_code, restoring_code
from vsr.engine.probing.samples import Sample
from vsr.engine.probing.training import input_shapes
from vsr.engine.run_folder import RunFolder
from vsr.processes import dist
from vsr.runs import names
from vsr.runs.checks import last_good_sources, read_checks, write_checks
from vsr.runs.code import (
    all_sources,
    changed_lines,
    edited_files,
    present_code,
    read_sources,
    vsr_digest,
    write_sources,
)
from vsr.runs.differences import differences
from vsr.runs.folder import is_of_run, newest_weights, root_of
from vsr.runs.identity import Identity, read_identity, write_measuring
from vsr.runs.origin import digest_of
from vsr.runs.probe import NETWORK, Basis, CodeEdits, Probe
from vsr.runs.status import status_of
from vsr.runs.validations import read_state, write_state
from vsr.utils.files import read_json
from vsr.utils.text import and_more
from vsr.weights.load import build_network
from vsr.weights.network_probe import network_readings, unnoticed, unseen_edits, warn_of_edited_network

log = logging.getLogger(__name__)


class RunRecorder:
    """Records the code of one start of a run. Every process calls its methods; rank 0 does the work.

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
        self._measuring = text_of_measurement(options, validation_keys(options.datasets))
        self._stored = read_identity(self._root) if dist.is_main() else None
        self._measured = self._measured_stamp()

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
                    self._write_measuring()
                    folder.identity = self._with_probe(folder.identity, self._stored)
                folder.write_identity()
        dist.wait_for_all()
        # Any process may have to save a state.
        shared = dist.broadcast_json(folder.identity.to_json() if dist.world_size() > 1 else None)
        folder.identity = folder.identity if dist.is_main() else Identity.from_json(shared)

    def _with_probe(self, identity: Identity, earlier: Identity | None) -> Identity:
        """Add the probe that a sweep has left for this start, or an earlier one, if it is of what trains now."""
        file = self._root / names.PLANNED
        planned = Identity.from_json(read_json(file, dict))
        file.unlink(missing_ok=True)
        for source in filter(None, (planned, earlier)):
            as_text = Identity(options=source.options, code=source.code, data=source.data)
            if source.probe and not differences(as_text, identity, ("rates", "result")):
                return replace(identity, probe=source.probe, data={**identity.data, **source.probe.data})
        return identity

    def _compare_with_state(self, step: int, before: Identity, *, has_steps: bool) -> None:
        folder = self._folder
        stored = self._stored
        assert folder.identity is not None
        assert stored is not None
        if (stored.code, stored.edits) == (before.code, before.edits):  # these may have come after the state
            before = replace(before, probe=stored.probe or before.probe, network=stored.network or before.network)
            before = replace(before, data={**before.data, **before.probe.data}) if before.probe else before
            folder.resumed = (step, before)
            folder.write_identity()
        if not has_steps:
            return

        if of_code := code_changes(self._root, before, self._options):
            lines = changed_lines(last_good_sources(self._root), self._sources)
            log.warning("since the state, %s. Further steps train the new code%s", and_more(of_code), lines)
        versions = read_checks(self._root).versions(before)
        reference = next((version for version in versions if version.code == self._code), versions[0])
        now = self._with_probe(folder.identity, None if of_code else reference)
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
        """Let the stored validations expire if the code of their sets or metrics was edited; call on rank 0."""
        assert self._stored is not None
        stored = self._stored.measuring
        if not has_steps and (weights := newest_weights(self._folder.models)):
            edits = warn_of_edited_network(weights, self._options, build_network)
            self._measuring = replace(self._measuring, edits=edits)
        is_kept = bool(read_checks(self._root).overruled)
        changes = measuring_changes(stored, self._measuring, is_kept=is_kept) if stored else []
        if changes and not self._measuring.edits.changed:
            log.info("the earlier validations no longer count: %s", and_more(changes, 3))
            expire_validations(self._root)
        if has_steps:
            self._write_measuring()

    def finish(self, step: int, sample: Sample, device: torch.device) -> None:
        """Store the outputs of the network of a run that has finished after ``step``; ``sample`` gives their shape."""
        if dist.is_main():
            self.end_measuring()
            self._record_network(step, sample, device)
        dist.wait_for_all()

    def _record_network(self, step: int, sample: Sample, device: torch.device) -> None:
        folder = self._folder
        identity = folder.identity_at(step)
        assert identity is not None
        if identity.network or identity.code != self._code or not self._has_own_copy():
            return
        try:
            with unnoticed():
                network = build_network(self._options.network_g.as_option()).to(device)
                inputs = input_shapes(network, sample, self._options.scale)
                readings = {NETWORK: network_readings(network, inputs, self._root)}
        except Exception as error:  # only its model class may know how to call it; then the text shows edits
            log.debug("could not run network_g alone: %r", error)
            return
        basis = replace(self._measuring.basis, device=device.type)
        probed = replace(identity, network=Probe(basis=basis, readings=readings, inputs=inputs))
        if identity is folder.identity:
            folder.identity = probed
        else:  # an earlier start has taken the last step
            folder.resumed = (step, probed)
        with _without_failing("the output of the network"):
            folder.write_identity(step)

    def _has_own_copy(self) -> bool:
        """Return whether the run was trained with the present files, also with those of vsr's networks."""
        return not edited_files(read_sources(self._root / names.SOURCE), self._sources)

    def end_measuring(self) -> None:
        """Record the code of the sets and the metrics, if this start has validated; call on rank 0."""
        if self.has_validated():
            with _without_failing("the code of the metrics"):
                self._write_measuring()

    def _write_measuring(self) -> None:
        """Record the text of the validations; the readings of a sweep stay while they are of this text."""
        assert self._stored is not None
        stored = self._stored.measuring
        now = self._measuring
        if stored and stored.basis.code == now.basis.code:
            now = replace(stored, edits=now.edits)
        if validation_keys(self._options.datasets):
            write_measuring(self._root / names.VALIDATION, now)

    def has_validated(self) -> bool:
        """Return whether this start has stored new results."""
        return self._measured_stamp() != self._measured

    def _measured_stamp(self) -> bytes:
        with contextlib.suppress(OSError):
            return (self._root / names.VALIDATION / names.MEASURED).read_bytes()
        return b""


def text_of_measurement(options: Options, keys: Sequence[str]) -> Probe:
    """Return the record of a measurement on these sets, without readings."""
    basis = Basis(code=digest_of(present_code(options)), vsr=vsr_digest())
    return Probe(basis=basis, code=measuring_code(options, keys))


def expire_validations(root: Path) -> None:
    """Count a revision of each set: the next start then validates the last and the best weights again."""
    state = read_state(root)
    state.revisions = {name: state.revisions.get(name, 0) + 1 for name in state.definitions}
    write_state(root, state)


def edits_since_training(weights: Path, options: Options) -> CodeEdits:
    """Warn if a test gives the weights of a run an edited network or model class; return what was edited."""
    if not is_of_run(weights):
        return CodeEdits()
    edits = warn_of_edited_network(weights, options, build_network)
    if edits.changed:
        return edits
    root = root_of(weights)
    unseen = unseen_edits(root, read_identity(root), options, same_options=False)
    if edits.unchecked or not restoring_code(options).keys() & unseen:
        return edits
    log.warning(
        "%s: %s, which restores in its own way, was edited since the training, and vsr cannot check whether that "
        "matters%s", root, options.model_type, changed_lines(last_good_sources(root), all_sources(options)),
    )  # fmt: skip
    return replace(edits, unchecked=True)


def record_test(root: Path, options: Options, keys: Sequence[str], edits: CodeEdits) -> None:
    """Record the code of a test of a run, and its edits since the training; call on rank 0."""
    with _without_failing("the code of the test"):
        write_measuring(root, replace(text_of_measurement(options, keys), edits=edits))


@contextlib.contextmanager
def _without_failing(what: str) -> Iterator[None]:
    try:
        yield
    except Exception as error:  # a full disk, a damaged record; the results are worth more than this record
        log.warning("could not record %s: %s", what, error)
        log.debug("the traceback of it", exc_info=error)
