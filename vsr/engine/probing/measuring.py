"""Probe the code of a measurement: the first sample of each set, and each metric on a crop of it."""

from collections.abc import Iterable, Sequence
from dataclasses import replace

import torch
from torch import Tensor

from vsr.config import Options
from vsr.data.sample import collated
from vsr.engine.evaluation.sets import LoadedSet
from vsr.engine.probing.samples import evaluation_samples, sample_readings, small
from vsr.engine.probing.training import SIDE, Findings, build_model
from vsr.interfaces import spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.support.inference_parts import SetRules, on_set, restore_and_measure
from vsr.models.support.own_code import replaces
from vsr.registry import METRICS
from vsr.runs.code import named_entries, reached_code
from vsr.runs.differences import unprobed_edits
from vsr.runs.probe import FORWARD, RESTORING, Probe, changed_topics, noise, number, sketch
from vsr.utils.text import and_more

MEASURED_SIDE = 256  # of GT; NIQE and MS-SSIM need about 200
FRAMES = 5  # of a whole clip
OF_RESTORING = ("arranged", "prepare", "restore", "restored", "own_values")  # methods of a model class
ERROR = 0.1  # of the frames that the metrics get


def for_measuring(options: Options) -> Options:
    """Return the options without all that differs between seeds and machines."""
    return replace(options, manual_seed=0, val=replace(options.val, precision="float32"))


def measuring_code(options: Options, keys: Iterable[str]) -> dict[str, str]:
    """Return the user's definitions that measure on these sets; with them those of ``restoring_code``."""
    part = [options.val.metrics, [options.datasets[key] for key in keys]]
    return reached_code(options, part) | restoring_code(options)


def restoring_code(options: Options) -> dict[str, str]:
    """Return the user's definitions of a model class that restores or validates in its own way."""
    own = [kind for kind in named_entries(options.model_type) if not kind.__module__.startswith("vsr.")]
    methods = (*OF_RESTORING, "validate", "test")  # a fork of BasicSR restores in the last one
    is_replaced = any(method in vars(kind) for kind in own for method in methods)
    return reached_code(options, options.model_type) if is_replaced else {}


def measuring_changes(before: Probe, now: Probe, *, is_kept: bool = False) -> list[str]:
    """Describe how the files or the code of a measurement have changed. What cannot be checked is measured again.

    Args:
        is_kept: The user has kept the run in spite of edits, which must not replace its results unasked.
    """
    is_edited = before.basis.code != now.basis.code
    if before.edits.changed or (before.edits.unchecked and is_edited):
        return ["it was measured with an edited network"]
    remade = [key for key, new in now.data.items() if not before.data.get(key, new).has_same_content(new)]
    if remade:
        return [f"the content of datasets.{key} has changed" for key in remade]
    if replace(before.basis, options="") == replace(now.basis, options=""):
        return []  # options are compared as such
    topics = [each for each in changed_topics(before.readings, now.readings) if not (is_kept and each == RESTORING)]
    if topics or is_kept or not is_edited:
        return [f"the code of {topic} computes something else now" for topic in topics]
    edited = unprobed_edits(before, now, same_options=True)
    return [f"the code of {and_more(edited, 4)} was edited, and cannot be checked"] if edited else []


def probe_measuring(options: Options, sets: Sequence[LoadedSet], device: str) -> Findings:
    """Return what the code computes for these sets of options from ``for_measuring``; call it in ``unnoticed``."""
    found = Findings()
    with found.trying("val.metrics"):
        model = build_model(options, device, train=False)
        if model.validates_itself:
            raise NotImplementedError(f"{options.model_type} runs its own validation")
        for part in sets:
            with found.trying(f"datasets.{part.key}"), on_set(model, SetRules(key=part.key)):  # no rounding
                _probe_set(model, part, found)
    return found


def _probe_set(model: RestorationModel, part: LoadedSet, found: Findings) -> None:
    torch.manual_seed(0)
    sample = part.first_sample(model)
    model.check_sample(sample, f"datasets.{part.key}", train=False)
    length = FRAMES if "frames" in sample else None
    measured = small(sample, MEASURED_SIDE // part.scale, part.scale, length)
    lists_files = part.source(sample["key"]) is not None  # then their record covers the other samples
    others = () if lists_files else evaluation_samples(part.dataset)
    crops = [measured, *(small(each, SIDE, part.scale, length) for each in others)]
    found.readings[f"datasets.{part.key}"] = sample_readings(crops)

    validate = type(model).validate if replaces(model, "validate") else restore_and_measure
    records = validate(model, [collated([measured])], restore=lambda batch: _with_error(batch, part.scale))
    for record in records:
        for name, value in record.metrics.items():
            if torch.tensor(value).isfinite():
                of_metric = found.readings.setdefault(f"val.metrics.{name}", {})
                of_metric[f"{part.key}: {record.key}"] = number(value, FORWARD)
    for name, metric in model.metrics.items():
        if f"val.metrics.{name}" in found.readings:
            found.readings[f"val.metrics.{name}"]["higher is better"] = number(metric.higher_is_better, 0)
    own = [name for name, option in model.options.val.metrics.items() if option.metric.type not in METRICS.table]
    for name in [*own, *(model.own_metrics if replaces(model, "own_values") else ())]:
        if f"val.metrics.{name}" not in found.readings:  # such as one that compares a frame with the one before
            found.unchecked[f"val.metrics.{name}"] = "it has no value for a single sample"

    if replaces(model, *OF_RESTORING):
        crop = small(sample, spec_of(model.network_g).valid_side(SIDE), part.scale, length)
        with torch.no_grad():
            restored = [frames for _, frames in model.restored([collated([crop])])]
        found.readings.setdefault(RESTORING, {})[part.key] = sketch(restored, FORWARD)


def _with_error(batch: Batch, scale: int) -> Tensor:
    """Return frames that stand for the network's, so that the readings of the metrics do not depend on it."""
    frames: Tensor | None = batch.get("gt")
    if frames is None:
        frames = batch["lq"].repeat_interleave(scale, -1).repeat_interleave(scale, -2)
    return frames + ERROR * torch.from_numpy(noise(frames.shape)).to(frames.device)
