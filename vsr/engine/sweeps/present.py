"""The code, the data and the starting weights that a run would get if it began now."""

import logging
from collections.abc import Callable, Sequence
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any, TypeVar

from vsr.config import Options, StageOptions, load_options
from vsr.config.dump import to_data
from vsr.data.build import dataset_of
from vsr.data.inventory import Inventory, inventory
from vsr.engine.probing.child import Child
from vsr.engine.probing.prober import Prober, attempt
from vsr.engine.probing.recording import text_of_measurement
from vsr.engine.sweeps.processes import variables_of_free_gpu
from vsr.runs.checks import read_checks
from vsr.runs.code import all_sources, present_code, reached_code, vsr_digest
from vsr.runs.differences import differences
from vsr.runs.folder import best_weights, newest_weights, run_root
from vsr.runs.identity import Identity, Start, read_identity, start_of
from vsr.runs.loaded_text import read_texts_again
from vsr.runs.names import MODELS
from vsr.runs.origin import digest_of
from vsr.runs.probe import STEP, Basis, Probe
from vsr.weights.find import is_download, local_path

log = logging.getLogger(__name__)

Found = TypeVar("Found")

NO_PROBE = Probe(basis=Basis(code=""))


class Present:
    """Looks at each network, data set and checkpoint once, however many runs of a sweep share it. Release it.

    What cannot be read is unknown, and so differs from nothing: a table needs neither the data nor the weights.

    Args:
        probes: Run the code, in a child process. Without it, only what sweeps have recorded of the code counts.

    Attributes:
        roots: The folders of all runs of the sweep.
    """

    def __init__(self, *, probes: bool = True) -> None:
        self.probes = probes
        self.roots: Sequence[Path] = ()
        self._found: dict[str, Any] = {}
        self._texts: dict[str, Any] = {}  # what follows from the text of the files alone
        self._child: Child | None = None
        self._files = Prober()  # it only looks probes up, in this process

    def code(self, options: Options) -> dict[str, str]:
        """Return the digests of the user's definitions."""
        return _once(self._texts, f"the code of {_variant(options)}", lambda: present_code(options)) or {}

    def sources(self, options: Options) -> dict[str, str]:
        """Return the files of which a run keeps a copy."""
        return _once(self._texts, f"the files of {_variant(options)}", lambda: all_sources(options)) or {}

    def read_again(self) -> None:
        """From now on go by the files as they are on the disk: the user may edit them while the sweep trains."""
        read_texts_again()
        self._texts.clear()

    def asked(self, options: Options, known: Sequence[Identity]) -> Identity:
        """Return the options, code, training data and probe that a run would have now.

        Args:
            known: Versions of a stored run. Its probe is repeated as it was taken, though the run may be trained on.
        """
        probes = [version.probe for version in known if version.probe]
        was_on_cpu = any(version.network and version.network.basis.device == "cpu" for version in known)
        new = Basis(code="", steps=options.training.total_iter, device="cpu" if was_on_cpu else "")
        probe = self._probe(options, ["train"], probes[0].basis if probes else new, probes)
        asked = Identity(options=to_data(options), data=probe.data, edits=())
        return replace(asked, code=self.code(options), probe=probe) if self.probes else asked

    def planned(self, options: Options, root: Path) -> Identity:
        """Return ``asked`` for the steps that are about to be trained in a folder. Another seed may have that probe."""
        known = [version.probe for version in self._seeds(options, root) if version.probe]
        probe = self._probe(options, ["train"], Basis(code="", steps=options.training.total_iter), known)
        return Identity(options=to_data(options), code=self.code(options), data=probe.data, probe=probe)

    def _seeds(self, options: Options, root: Path) -> list[Identity]:
        """Return the versions of the stored runs that were trained with these options, with any seed."""
        roots = dict.fromkeys([root, *self.roots])
        versions = [version for each in roots for version in read_checks(each).versions(read_identity(each))]
        stated = Identity(options=to_data(options))
        return [each for each in versions if each.options and not differences(each, stated, ("rates", "result"))]

    def measuring(self, options: Options, keys: Sequence[str], stored: Probe | None) -> Probe:
        """Return the probe of a measurement on these sets, taken like the ``stored`` one and with its edits."""
        known = [stored] if stored else []
        if not self.probes:
            return replace(stored or NO_PROBE, data=self._probe(options, keys, NO_PROBE.basis, known).data)
        if keys and not known:
            known = [each.measuring for each in self._seeds(options, run_root(options)) if each.measuring]
        what = f"the measurement of {keys} by {_variant(options)}"
        text = _once(self._texts, what, lambda: text_of_measurement(options, keys)) or NO_PROBE
        wanted = stored.basis if stored and stored.readings else text.basis
        probe = self._probe(options, keys, wanted, known) if keys else text
        return replace(probe, code=text.code, edits=stored.edits if stored else text.edits)

    def _probe(self, options: Options, keys: Sequence[str], like: Basis, known: Sequence[Probe]) -> Probe:
        """Return a probe of these sets that is taken like another; one of ``known`` if nothing has changed since."""
        wanted = Basis(code=digest_of(self.code(options)), steps=like.steps, device=like.device, frames=like.frames)
        if not self.probes:  # only its data count, and a table needs no device
            return self._files.look_up(options, keys, replace(wanted, device="cpu"), known)
        what = f"{list(keys)} {_variant(options)} {digest_of(self.sources(options))}"
        taken: list[Probe] = self._found.setdefault(what, [])
        probe = next((each for each in taken if _serves(each, wanted)), None)
        if probe is None:
            probe = self._take(options, keys, wanted, known)
            taken.append(probe)
        same = (replace(each, data=probe.data) for each in known if each.basis == probe.basis and each.readings)
        return next(same, probe)

    def _take(self, options: Options, keys: Sequence[str], wanted: Basis, known: Sequence[Probe]) -> Probe:
        """Ask the child, unless a known probe serves, and no code of the user's has to run to find that out."""
        may_serve = any((each.basis.code, each.basis.vsr) == (wanted.code, vsr_digest()) for each in known)
        if may_serve and not reached_code(options, [options.datasets[key] for key in keys]):
            found = self._files.look_up(options, keys, wanted, known)
            self._files.release()
            if found.readings:
                return found
        given = [each.to_json() for each in known]
        answer = self._ask("probe", options, keys=list(keys), wanted=asdict(wanted), known=given)
        return Probe.from_json(answer) or Probe(basis=wanted, unchecked={STEP: "the process of the probe has failed"})

    def network_agrees(self, options: Options) -> bool | None:
        """Return whether network_g gives the outputs that the run of these options has stored; None: unknown."""
        what = f"network {run_root(options)} {digest_of(self.sources(options))}"
        if what not in self._found:
            self._found[what] = self._ask("network", options)
        agrees: bool | None = self._found[what]
        return agrees

    def _ask(self, question: str, options: Options, **details: Any) -> Any:
        """Return the answer of the child; None if it has none."""
        try:
            if self._child is None:
                log.info("checking the code and the data in a separate process")
                self._child = Child(variables_of_free_gpu())
            return self._child.ask(question, options, self.sources(options), **details)
        except OSError as error:
            log.warning("%s: could not probe its code: %s; the sweep continues", run_root(options), error)
            self.release()
            return None

    def release(self) -> None:
        """End the child, which holds memory and the code that it has imported."""
        if self._child:
            self._child.close()
        self._child = None

    def files(self, options: Options, key: str) -> Inventory | None:
        """Return the names and sizes of the files of a validation set."""
        what = f"the names in {key}: {to_data(options.datasets[key])}, {options.split_scenes}"
        return _once(self._found, what, lambda: inventory(dataset_of(options, key)))

    def start(self, options: Options) -> Start | None:
        """Return the record of the weights in path.pretrain_network_g."""
        named = options.path.pretrain_network_g
        return _once(self._found, f"the weights {named}", lambda: _start(named))

    def with_probe(self, trained: Identity) -> Identity:
        """Give a run without a probe that of another seed that had the same code."""
        if trained.probe is not None or trained.code is None:
            return trained
        for other in map(read_identity, self.roots):
            if other.probe and other.code == trained.code and not differences(other, trained, ("rates", "result")):
                return replace(trained, probe=other.probe)
        return trained


def _once(found: dict[str, Any], what: str, find: Callable[[], Found]) -> Found | None:
    """Return what ``find`` has returned the first time; None if it has failed."""
    if what not in found:
        found[what] = attempt(find)
    result: Found | None = found[what]
    return result


def _variant(options: Options) -> str:
    """Return a digest of the options that is the same for all seeds."""
    path = replace(options.path, pretrain_network_g=None)
    return digest_of(str(to_data(replace(options, name="", manual_seed=0, path=path))))


def _serves(probe: Probe, wanted: Basis) -> bool:
    return probe.basis.is_taken_like(replace(wanted, device=wanted.device or probe.basis.device))


def _start(named: str | StageOptions | None) -> Start | None:
    weights: Path | None
    if not named:
        return start_of(None)
    if isinstance(named, StageOptions):
        find = best_weights if named.weights == "best" else newest_weights
        weights = find(run_root(load_options(named.stage, kind="train")) / MODELS)
    else:
        weights = None if is_download(named) else local_path(named)
    return start_of(weights) if weights else None
