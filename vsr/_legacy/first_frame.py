"""Check a run from before 0.2.0, which has no probe, by the stored values of its first validation frame."""

import logging
import math
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from pathlib import Path

from vsr._legacy.code_digests import old_edits
from vsr.config import Options
from vsr.config.effects import differences as option_differences
from vsr.config.sections.datasets import validation_keys
from vsr.config.traits import trait_at
from vsr.data.sample import collated
from vsr.engine.evaluation.sets import LoadedSet
from vsr.models.support.inference_parts import on_set
from vsr.registry import METRICS, MODELS
from vsr.reports.measured import read_measured
from vsr.runs import names
from vsr.runs.checks import read_checks
from vsr.runs.code import present_code
from vsr.runs.differences import Difference, code_difference, unchecked_edit
from vsr.runs.folder import numbered_weights, root_of
from vsr.runs.identity import Identity, read_identity, write_measuring
from vsr.runs.probe import Basis, Probe
from vsr.utils.devices import choose_device
from vsr.utils.memory import empty_cache
from vsr.utils.text import and_more
from vsr.weights.load import build_network
from vsr.weights.network_probe import unnoticed

log = logging.getLogger(__name__)

TOLERANCE = 5e-4  # 0.015 dB of 30: the frame was restored on another device, and rounded to 8 bits


@dataclass(frozen=True)
class FrameCheck:
    """The names of the metrics that give the frame its stored value again, and of those that do not."""

    equal: list[str] = field(default_factory=list)
    different: list[str] = field(default_factory=list)
    only_metrics: bool = False  # the differences lie in the metrics, and not in the network
    edited: list[str] = field(default_factory=list)  # the user's definitions of the network

    @property
    def is_other_network(self) -> bool:
        return bool(self.different) and not self.only_metrics

    def conflicts(self) -> list[Difference]:
        """Return why a sweep cannot count the run."""
        if self.is_other_network:
            words = f"computes something else now: the first validation frame gets another {self.different[0]}"
            key = f"the code of {and_more(self.edited, 4) or 'network_g or of the metrics'}"
            return [code_difference(key, words)]
        if self.edited and not self.equal:
            return [unchecked_edit(self.edited, "an earlier version has trained the run, without a probe")]
        return []

    def expire_results(self, folders: list[Path], code: Mapping[str, str]) -> None:
        """Let the results in these folders be measured again with this code, if a metric gives another value now."""
        for folder in folders if self.different else ():
            write_measuring(folder, Probe(basis=Basis(code=""), code=dict.fromkeys(code, "of an earlier version")))


def fails_first_frame(weights: Path, options: Options) -> bool:
    """Warn if the user's code no longer gives the weights of such a run the values of its first validation frame."""
    root = root_of(weights)
    if not read_identity(root).old_code or read_checks(root).accepted or not present_code(options):
        return False
    frame = check_run(options, root)
    if frame.is_other_network:
        log.warning(
            "%s: was trained with other code: its first validation frame gets another %s now, so these are not the "
            "run's results", weights, frame.different[0],
        )  # fmt: skip
    return frame.is_other_network


def check_run(options: Options, root: Path) -> FrameCheck:
    """Check the run in a folder by its frame and by its digests."""
    trained = read_identity(root)
    with unnoticed():
        try:
            frame = check_frame(options, trained, root)
        except Exception as error:  # the user's code may raise anything
            log.debug("could not restore the first frame: %r", error)
            frame = FrameCheck()
        return replace(frame, edited=old_edits(trained, options, build_network))


def check_frame(options: Options, trained: Identity, root: Path) -> FrameCheck:
    """Restore and measure the frame again; nothing is compared if its set, its options or its weights have changed."""
    stored = read_measured(root / names.VALIDATION)
    changes = [each.key for each in option_differences(trained.options, options, ["measurement"])]
    changes = [key for key in changes if trait_at(key).locates != "recorded"]
    is_rough = options.val.precision in ("float16", "bfloat16")
    if is_rough or any(key.startswith("val.") and not key.startswith(("val.metrics.", "val.best")) for key in changes):
        return FrameCheck()
    for key in validation_keys(options.datasets):
        measured = stored.get(options.datasets[key].name or key)
        weights = numbered_weights(root / names.MODELS).get(measured.step or 0) if measured else None
        if measured is None or weights is None or any(each.startswith(f"datasets.{key}.") for each in changes):
            continue
        part = LoadedSet(key, options)
        if measured.data and measured.data != part.fingerprint:
            continue
        before = {record.key: record.metrics for record in measured.records}
        frame, values = _first_frame(options, part, weights, measured.origin.definitions if measured.origin else {})
        empty_cache()
        shared = [name for name in values if name in before.get(frame, {})]
        shared = [name for name in shared if not any(each.startswith(f"val.metrics.{name}.") for each in changes)]
        equal = [name for name in shared if _is_close(values[name], before[frame][name])]
        different = [name for name in shared if name not in equal]
        # vsr's own metrics have not changed, so they vouch for the network.
        built_in = {name for name, each in options.val.metrics.items() if each.metric.type in METRICS.table}
        return FrameCheck(equal, different, only_metrics=bool(equal) and built_in.isdisjoint(different))
    return FrameCheck()


def _first_frame(
    options: Options, part: LoadedSet, weights: Path, definitions: Mapping[str, str]
) -> tuple[str, dict[str, float]]:
    """Return the key of the first frame, and its values by the metrics that still have these definitions.

    It is a whole frame, so it takes the best device.
    """
    model = MODELS.build({"type": options.model_type}, options=options, device=choose_device(None), train=False)
    model.load_pretrained(str(weights))
    with on_set(model, replace(part.rules(model), left_out=())):
        sample = part.dataset[0]  # of a clip all frames, as they are restored together
        model.check_sample(sample, f"datasets.{part.key}", train=False)
        record = model.validate([collated([sample])], restore=model.restore_at_precision if model.streams else None)[0]
    same = [name for name, metric in model.metrics.items() if definitions.get(name, "").startswith(metric.definition)]
    return record.key, {name: value for name, value in record.metrics.items() if name in same}


def _is_close(now: float, before: float) -> bool:
    return math.isclose(now, before, rel_tol=TOLERANCE, abs_tol=1e-6)
