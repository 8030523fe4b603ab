"""``Prober``: what the code and the data would give a run today, to compare it with a stored one."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any, TypeVar

import torch

from vsr.config import Options
from vsr.config.dump import to_data
from vsr.config.effects import chosen_values
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.probing.measuring import for_measuring, probe_measuring
from vsr.engine.probing.samples import record_of, stamp_of
from vsr.engine.probing.training import for_probing, probe_training
from vsr.registry import DATASETS
from vsr.runs.code import vsr_digest
from vsr.runs.data_record import DataRecord
from vsr.runs.origin import digest_of
from vsr.runs.probe import SAMPLES, Basis, Probe, changed_topics
from vsr.weights.network_probe import device_of, unnoticed

log = logging.getLogger(__name__)

Found = TypeVar("Found")


class Prober:
    """Takes probes, and reads each data set once. It raises nothing: what cannot be read or run is unchecked.

    Its methods get the basis of the ``wanted`` probe, which states the code and the way to take it, and ``known``
    probes. One of these serves again if nothing has changed since.
    """

    def __init__(self) -> None:
        self._records: dict[str, tuple[DataRecord, str] | None] = {}
        self._open: tuple[str, Any] | None = None  # one data set at a time: a user's may hold all its samples

    def training(self, options: Options, wanted: Basis, known: Sequence[Probe] = ()) -> Probe:
        """Return the probe of a training."""
        found = self.look_up(options, ["train"], wanted, known)
        if found.readings:
            return found
        probed = for_probing(options, wanted.steps)
        basis = found.basis
        device = device_of(basis).type

        def compute() -> Probe:
            return replace(found, **vars(probe_training(probed, self._dataset(probed, "train"), device, basis.frames)))

        probe = attempt(compute) if found.data else None
        if probe is None:
            return Probe(basis=basis, unchecked={SAMPLES: "its data cannot be read"})
        earlier = [other.readings for other in known if other.basis.is_taken_like(basis)]
        changed = changed_topics(earlier[0], probe.readings) if earlier else []
        if device != basis.device:
            return _without(probe, changed, f"it differs from the probe on {basis.device}, which is not at hand")
        is_own_set = options.datasets["train"].dataset.type not in DATASETS.table
        if is_own_set:
            self.release()  # it may shuffle its files when it is built
        again = attempt(compute) if changed or is_own_set else None
        random = changed_topics(probe.readings, again.readings) if again else []
        return _without(probe, random, "it draws random numbers that no seed fixes")

    def measuring(self, options: Options, keys: Sequence[str], wanted: Basis, known: Sequence[Probe] = ()) -> Probe:
        """Return the probe of a measurement on these sets."""
        found = self.look_up(options, keys, wanted, known)
        probed = for_measuring(options)

        def compute() -> Probe:
            sets = [self._dataset(probed, key) for key in found.data]
            return replace(found, **vars(probe_measuring(probed, sets, device_of(found.basis).type)))

        return found if found.readings or found.unchecked else attempt(compute) or found

    def look_up(self, options: Options, keys: Sequence[str], wanted: Basis, known: Sequence[Probe]) -> Probe:
        """Read the data of a probe. Return one of ``known`` with the same basis, or else a probe without readings."""
        trains = "train" in keys
        probed = for_probing(options, wanted.steps) if trains else for_measuring(options)
        found = {key: self._data(probed, key, known) for key in keys}
        stamps = [stamp for _, stamp in found.values()]
        chosen = chosen_values(probed, ("rates", "result") if trains else ["measurement"])
        basis = replace(
            wanted,
            vsr=vsr_digest(),
            options=digest_of({key: value for key, value in chosen.items() if not key.startswith("path.")}),
            data=stamps[0] if trains else digest_of(stamps),
            device=wanted.device or device_of(wanted).type,
        )
        stored = next((each for each in known if each.basis == basis), Probe(basis=basis))
        return replace(stored, data={key: record for key, (record, _) in found.items() if record})

    def release(self) -> None:
        """Free the memory of the data set that was read last."""
        self._open = None

    def _data(self, options: Options, key: str, known: Sequence[Probe]) -> tuple[DataRecord | None, str]:
        """Return the record of a set's files, and a digest that changes with them; None if they cannot be read."""
        before = next((probe.data[key] for probe in known if key in probe.data), None)

        def read() -> tuple[DataRecord, str]:
            opened = self._dataset(options, key)
            dataset = opened if key == "train" else opened.dataset
            record = record_of(dataset, before)
            return record, stamp_of(dataset, record, train=key == "train")

        what = _described(options, key)
        if what not in self._records:
            self._records[what] = attempt(read)
        return self._records[what] or (None, "")

    def _dataset(self, options: Options, key: str) -> Any:
        """Return the training set of the first phase, or the ``LoadedSet`` of another key."""
        what = _described(options, key)
        if self._open is None or self._open[0] != what:
            self.release()
            is_train = key == "train"
            opened = phases_of(options)[0].dataset(options, cached=False) if is_train else LoadedSet(key, options)
            self._open = (what, opened)
        return self._open[1]


def attempt(find: Callable[[], Found]) -> Found | None:
    """Return what ``find`` returns, which leaves no trace; None if it fails."""
    try:
        with unnoticed(), torch.enable_grad():
            return find()
    except (Exception, SystemExit) as error:  # the user's code may raise anything; a run reports it
        log.debug("a probe has failed: %r", error)
        return None


def _without(probe: Probe, topics: Sequence[str], why: str) -> Probe:
    """Mark topics as unchecked, instead of calling them changed."""
    readings = {topic: readings for topic, readings in probe.readings.items() if topic not in topics}
    return replace(probe, readings=readings, unchecked={**dict.fromkeys(topics, why), **probe.unchecked})


def _described(options: Options, key: str) -> str:
    shared = (options.scale, options.color, to_data(options.arrays), options.val.crop_frames, options.split_scenes)
    return f"{key}: {to_data(options.datasets[key])}, {shared}"
