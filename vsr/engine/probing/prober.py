"""``Prober``: what the code and the data would give a run today, to compare it with a stored one."""

import logging
from collections.abc import Callable, Iterable, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, TypeVar

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.effects import chosen_values
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.probing.measuring import for_measuring, probe_measuring
from vsr.engine.probing.samples import record_of, stamp_of
from vsr.engine.probing.training import for_probing, probe_training
from vsr.engine.validating.loaded_set import LoadedSet
from vsr.runs import names
from vsr.runs.code import has_all_files, present_code, vsr_digest
from vsr.runs.data_record import DataRecord
from vsr.runs.identity import Identity
from vsr.runs.origin import digest_of
from vsr.runs.probe import NETWORK, RESTORING, SAMPLES, Basis, Probe, changed_topics
from vsr.weights.load import build_network
from vsr.weights.network_probe import trained_readings, unnoticed

log = logging.getLogger(__name__)

Found = TypeVar("Found")


class Prober:
    """Reads each data set once, and probes each variant once, however many runs share it. Use it on rank 0 alone.

    It raises nothing: what cannot be read or run is unknown, or unchecked.
    """

    def __init__(self) -> None:
        self._found: dict[str, Any] = {}
        self._open: tuple[str, Any] | None = None  # one data set at a time: a user's may hold all its samples

    def asked(self, options: Options, known: Sequence[Identity], root: Path | None = None) -> Identity:
        """Return the options, code, training data and probe that a run would have now.

        Args:
            known: Versions of a stored run. The probe of one serves again if nothing has changed since.
            root: The folder of that run, whose trained weights are probed, too.
        """
        probes = [version.probe for version in known if version.probe]
        steps = probes[0].basis.steps if probes else options.training.total_iter  # a run may be trained on
        probe = self.training(options, steps, probes, root)
        return Identity(options=to_data(options), code=self.code(options), data=probe.data, probe=probe, edits=())

    def code(self, options: Options) -> dict[str, str]:
        """Return the digests of the user's definitions."""
        key = f"the code of {to_data(replace(options, name='', manual_seed=0))}"
        return self.once(key, lambda: present_code(options)) or {}

    def training(self, options: Options, steps: int, known: Sequence[Probe] = (), root: Path | None = None) -> Probe:
        """Return the probe of a training of so many steps: one of ``known``, or a new one."""
        probed = for_probing(options, steps)
        record, stamp = self.data(probed, "train", known)
        data = {"train": record} if record else {}
        basis = self._basis(probed, stamp, ("rates", "result"), steps)
        for stored in known if has_all_files(options) else ():
            if stored.basis == basis and (stored.readings or not record):
                return replace(stored, data=data)

        def compute() -> Probe:
            found = probe_training(probed, self._dataset(probed, "train"))
            return Probe(basis=basis, data=data, **vars(found))

        probe = self.once(f"the probe of {basis}", compute) if record else None
        if probe is None:
            return Probe(basis=basis, unchecked={SAMPLES: "its data cannot be read"})
        if any(changed_topics(other.readings, probe.readings) for other in known[:1]):
            probe = _without_random(probe, self.once(f"the second probe of {basis}", compute))
        return self.with_weights(probe, options, root) if root else probe

    def with_weights(self, probe: Probe, options: Options, root: Path) -> Probe:
        """Add the outputs of the network with the weights in a run folder."""
        if NETWORK not in probe.readings:
            return probe

        def compute() -> Any:
            return trained_readings(build_network(options.network_g.as_option()), probe.inputs, root / names.MODELS)

        trained = self.once(f"the weights in {root} with {probe.basis}", compute) or {}
        return replace(probe, readings={**probe.readings, NETWORK: {**probe.readings[NETWORK], **trained}})

    def measuring(self, options: Options, keys: Iterable[str], known: Probe | None = None) -> Probe:
        """Return the probe of a measurement on these sets: ``known``, or a new one."""
        probed = for_measuring(options)
        found = {key: self.data(probed, key, [known] if known else []) for key in keys}
        data = {key: record for key, (record, _) in found.items() if record}
        basis = self._basis(probed, digest_of([stamp for _, stamp in found.values()]), ["measurement"])
        if known and known.basis == basis and has_all_files(options):
            return replace(known, data=data, edited_network=False)

        def compute() -> Probe:
            found = probe_measuring(probed, [self._dataset(probed, key) for key in data])
            return Probe(basis=basis, data=data, **vars(found))

        probe = self.once(f"the probe of {basis} by {options.network_g.as_option()}", compute)
        return probe or Probe(basis=basis, data=data)

    def data(self, options: Options, key: str, known: Sequence[Probe]) -> tuple[DataRecord | None, str]:
        """Return the record of a set's files, and a digest that changes with them; None if they cannot be read."""
        before = next((probe.data[key] for probe in known if key in probe.data), None)

        def read() -> tuple[DataRecord, str]:
            opened = self._dataset(options, key)
            dataset = opened if key == "train" else opened.dataset
            record = record_of(dataset, before)
            return record, stamp_of(dataset, record, train=key == "train")

        return self.once(f"the files of {_described(options, key)}", read) or (None, "")

    def once(self, what: str, find: Callable[[], Found]) -> Found | None:
        """Return what ``find`` has returned the first time; None if it has failed."""
        if what not in self._found:
            try:
                with unnoticed(), torch.enable_grad():
                    self._found[what] = find()
            except (Exception, SystemExit) as error:  # the user's code may raise anything; a run reports it
                log.debug("could not find %s: %r", what, error)
                self._found[what] = None
        found: Found | None = self._found[what]
        return found

    def release(self) -> None:
        """Free the memory of the data set that was read last."""
        self._open = None

    def _dataset(self, options: Options, key: str) -> Any:
        """Return the training set of the first phase, or the ``LoadedSet`` of another key."""
        what = _described(options, key)
        if self._open is None or self._open[0] != what:
            self.release()
            is_train = key == "train"
            opened = phases_of(options)[0].dataset(options, cached=False) if is_train else LoadedSet(key, options)
            self._open = (what, opened)
        return self._open[1]

    def _basis(self, options: Options, data: str, effects: Any, steps: int = 0) -> Basis:
        chosen = {key: value for key, value in chosen_values(options, effects).items() if not key.startswith("path.")}
        return Basis(
            code=digest_of(self.code(options)), vsr=vsr_digest(), options=digest_of(chosen), data=data, steps=steps
        )


def measuring_changes(before: Probe, now: Probe, *, is_kept: bool = False) -> list[str]:
    """Describe how the files or the code of a measurement have changed. What cannot be checked is measured again.

    Args:
        is_kept: The user has kept the run in spite of edits, which must not replace its results unasked.
    """
    if before.edited_network:
        return ["it was measured with an edited network"]
    remade = [key for key, new in now.data.items() if not before.data.get(key, new).has_same_content(new)]
    if remade:
        return [f"the content of datasets.{key} has changed" for key in remade]
    if replace(before.basis, options="") == replace(now.basis, options="") and before.basis != now.basis:
        return []  # options are compared as such
    topics = [each for each in changed_topics(before.readings, now.readings) if not (is_kept and each == RESTORING)]
    changes = [f"the code of {topic} computes something else now" for topic in topics]
    if now.data and before.basis.code != now.basis.code and not is_kept:
        lacking = {**before.unchecked, **now.unchecked}
        changes += [f"{topic} cannot be checked after an edit of the code" for topic in lacking]
    return changes


def _without_random(probe: Probe, again: Probe | None) -> Probe:
    """Mark the topics as unchecked that differ from one probe to the next, instead of calling them changed."""
    random = changed_topics(probe.readings, again.readings) if again else []
    return replace(
        probe,
        readings={topic: readings for topic, readings in probe.readings.items() if topic not in random},
        unchecked={**dict.fromkeys(random, "it draws random numbers that no seed fixes"), **probe.unchecked},
    )


def _described(options: Options, key: str) -> str:
    shared = (options.scale, options.color, to_data(options.arrays), options.val.crop_frames)
    return f"{key}: {to_data(options.datasets[key])}, {shared}"
