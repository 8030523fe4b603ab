"""Check a run of an earlier version, which has no probe, by the stored values of its first validation frame."""

import math
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from vsr.config import Options
from vsr.config.effects import differences as option_differences
from vsr.config.sections.datasets import validation_keys
from vsr.data.sample import collated
from vsr.engine.validating.evaluate import Evaluator
from vsr.registry import METRICS, MODELS
from vsr.reports.measured import read_measured
from vsr.runs import names
from vsr.runs.differences import PLACES
from vsr.runs.folder import numbered_weights
from vsr.runs.identity import Identity
from vsr.utils.devices import choose_device
from vsr.utils.memory import empty_cache

TOLERANCE = 5e-4  # 0.015 dB of 30: the frame was restored on another device, and rounded to 8 bits


@dataclass(frozen=True)
class FrameCheck:
    """The names of the metrics that give the frame its stored value again, and of those that do not."""

    equal: list[str] = field(default_factory=list)
    different: list[str] = field(default_factory=list)
    only_metrics: bool = False  # the differences lie in the metrics, and not in the network


def check_frame(options: Options, trained: Identity, root: Path) -> FrameCheck:
    """Restore and measure the frame again; nothing is compared if its set, its options or its weights have changed."""
    stored = read_measured(root / names.VALIDATION)
    changes = [each.key for each in option_differences(trained.options, options, ["measurement"])]
    changes = [key for key in changes if key.rpartition(".")[2] not in PLACES]
    is_rough = options.val.precision in ("float16", "bfloat16")
    if is_rough or any(key.startswith("val.") and not key.startswith(("val.metrics.", "val.best")) for key in changes):
        return FrameCheck()
    for key in validation_keys(options.datasets):
        measured = stored.get(options.datasets[key].name or key)
        weights = numbered_weights(root / names.MODELS).get(measured.step or 0) if measured else None
        if measured is None or weights is None or any(each.startswith(f"datasets.{key}.") for each in changes):
            continue
        part = Evaluator(key, options)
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
    options: Options, part: Evaluator, weights: Path, definitions: Mapping[str, str]
) -> tuple[str, dict[str, float]]:
    """Return the key of the first frame, and its values by the metrics that still have these definitions.

    It is a whole frame, so it takes the best device.
    """
    model = MODELS.build({"type": options.model_type}, options=options, device=choose_device(None), train=False)
    model.load_pretrained(str(weights))
    model.set_key = part.key
    sample = part.dataset[0]  # of a clip all frames, as they are restored together
    model.check_sample(sample, f"datasets.{part.key}", train=False)
    model.rounding = part.rounding(model)
    batches = [collated([sample])]
    record = model.validate(batches, restore=model.restore_at_precision if model.streams else None)[0]
    same = [name for name, metric in model.metrics.items() if definitions.get(name, "").startswith(metric.definition)]
    return record.key, {name: value for name, value in record.metrics.items() if name in same}


def _is_close(now: float, before: float) -> bool:
    return math.isclose(now, before, rel_tol=TOLERANCE, abs_tol=1e-6)
