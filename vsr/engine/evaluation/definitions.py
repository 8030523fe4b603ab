"""Describe how results were measured: the definitions of the metrics, the methods of inference, and the data."""

import logging
from collections.abc import Mapping, Sequence
from dataclasses import fields
from typing import Any

from vsr.config import Options, findings
from vsr.config.dump import to_data
from vsr.config.fields import key_of, trait_of
from vsr.config.sections.val import ValOptions
from vsr.config.traits import top_level
from vsr.engine.evaluation.sets import LoadedSet
from vsr.interfaces import Metric, OwnMetric, spec_of, viewed
from vsr.models.restoration import RestorationModel
from vsr.models.validation.measures import higher_is_better
from vsr.registry import DATASETS, METRICS, parameters_of
from vsr.reports.results import REFERENCES
from vsr.runs.counted_arguments import COUNTED
from vsr.runs.origin import Origin, digest_of, listed
from vsr.utils.text import amount
from vsr.weights.model_class import replaces

log = logging.getLogger(__name__)

# The options of val that change how frames are restored; each may have an overlap.
_APPLIED = [key_of(each) for each in fields(ValOptions) if trait_of(each).compared == "as_applied"]
_FIRST = ("self_ensemble", "flip_seq", "center_frame_only", "tile", "chunk")  # stored results have this order
METHOD = [name for name in dict.fromkeys([*_FIRST, *_APPLIED]) if not name.endswith("_overlap")]
# These arguments of any data set are not hashed if they have these values.
_UNCOUNTED = {"extra": None, "color": None, "frames_ahead": 1}


def origin_of(eval_set: LoadedSet, model: RestorationModel, weights: str, revision: int = 0) -> Origin:
    """Return the origin of results on a set.

    Args:
        weights: Digest of the measured weights.
        revision: Number of times that the set's files have changed during a run.
    """
    options = model.options
    section = eval_set.section
    arguments = section.dataset.args

    making_of_lq = {"scale": eval_set.scale, "gt_downscale": arguments.get("gt_downscale"), "color": options.color}
    making_of_lq |= {name: value for name in ("lq_range", "axes") if (value := getattr(options.arrays, name))}
    for number, stage in enumerate(to_data(section.degradations), start=1):
        making_of_lq[f"degradation {number}"] = stage

    seed = options.manual_seed if section.degradations else None
    is_averaged = model.inference_network is model.network_ema
    defined = definitions(model, [eval_set])
    return Origin(
        weights=weights,
        definitions={name: text + _arguments(options, name) for name, text in defined.items()},
        totals=options.val.totals,
        data=eval_set.fingerprint or "",
        lq=listed(making_of_lq),
        method=listed(_method_options(model)),
        auto_tile=0 if model.tiling.tile == options.val.tile else model.tiling.tile,
        section=digest_of(
            [section.dataset.type, _content(eval_set), len(eval_set.dataset), seed, is_averaged, revision]
        ),
    )


def _content(eval_set: LoadedSet) -> dict[str, Any]:
    """Return the arguments of a data set that determine its samples. Paths are omitted.

    Apart from ``COUNTED``, a built-in set's arguments are omitted at their defaults, so a new argument changes no hash.
    """
    dataset = eval_set.section.dataset
    section = top_level(eval_set.options).child("datasets").child(eval_set.key)
    kind = DATASETS.get(dataset.type)
    is_built_in = dataset.type in DATASETS.table and kind.__module__.startswith("vsr.")
    defaults = {name: to_data(each.default) for name, each in parameters_of(kind).items()} if is_built_in else {}
    content = {}
    for name, value in dataset.args.items():
        is_optional = name in defaults and name not in COUNTED.get(dataset.type, ())
        is_unset = (is_optional and to_data(value) == defaults[name]) or (name, value) in _UNCOUNTED.items()
        if not (is_unset or section.child(name).trait.locates):
            content[name] = value
    if isinstance(content.get("extra"), Mapping):
        content["extra"] = sorted(content["extra"])
    return content


def _method_options(model: RestorationModel) -> dict[str, Any]:
    """Return the inference options of val, such as tile and self_ensemble, that were actually applied."""
    val = to_data(model.options.val)
    unapplied = unapplied_methods(model)
    names = [name for name in METHOD if val[name] and name not in unapplied]
    return {key: val[key] for name in names for key in (name, f"{name}_overlap") if key in val}


def unapplied_methods(model: RestorationModel) -> list[str]:
    """Return the inference options, such as tile or self_ensemble, that val sets but that were not applied."""
    asked = [name for name in METHOD if getattr(model.options.val, name)]
    if restores_itself(model):
        # center_frame_only counts as applied, because the output would not match GT otherwise.
        return [name for name in asked if name not in model.applied_methods and name != "center_frame_only"]
    if "chunk" in asked and spec_of(model.network_g).temporal != "clip":
        return ["chunk"]
    return []


def restores_itself(model: RestorationModel) -> bool:
    """Return whether the user's model class overrides ``restore`` or ``restored``."""
    return replaces(model, "restore", "restored")


def warn_of_unapplied_methods(model: RestorationModel, eval_set: LoadedSet) -> None:
    """Report once the ``unapplied_methods``, after the model has restored a sample of this set."""
    if eval_set.methods_checked:
        return
    eval_set.methods_checked = True
    unapplied = unapplied_methods(model)
    keys = ", ".join(f"val.{name}" for name in unapplied)
    if keys and restores_itself(model):
        text = (
            f"{keys}: not applied by vsr on {eval_set.name}, because {type(model).__name__} replaces restore. Call "
            "super().restore(batch) there, or remove the option"
        )
        if {"self_ensemble", "flip_seq"}.intersection(unapplied):
            findings.found("unapplied_option", text)
        else:  # tiles and chunks only save memory
            log.warning("%s", text)
    elif keys:
        log.info("ignored on %s: %s, as network_g is not a clip network", eval_set.name, keys)


def definitions(model: RestorationModel, sets: Sequence[LoadedSet], *, legend: bool = False) -> Mapping[str, str]:
    """Return each metric's exact definition on these sets, by its name in ``val.metrics``.

    With ``legend``, an ``OwnMetric`` omits the data range, which readers would mistake for the metric's own range.
    """
    reference = _disparity_reference(model, sets)
    defined = {}
    for name, metric in model.metrics.items():
        has_range = not (legend and isinstance(viewed(metric), OwnMetric))
        of_data = _of_data(model, metric, sets, has_range=has_range)
        defined[name] = metric.definition + _of_frames(model.options.val.crop_frames) + of_data
        if metric.of_pairs and reference:
            defined[name] += f"; {reference}"
    return defined


def _of_frames(cropped: int) -> str:
    return f", without {amount(cropped, 'frame')} at each end of a clip" if cropped else ""


def _of_data(model: RestorationModel, metric: Metric, sets: Sequence[LoadedSet], *, has_range: bool) -> str:
    """Describe the range, rounding and protocol of GT for a metric's definition, per set if the sets differ."""
    set_names: dict[str, list[str]] = {}  # the sets that share each description
    for eval_set in sets:
        ends = eval_set.applied_range  # its width is the peak of a PSNR
        of_range = f"range {ends[0]:.9g} to {ends[1]:.9g}" if ends and has_range else ""
        words = ", ".join(
            filter(None, (of_range, eval_set.rounding(model).describe(metric), eval_set.facts.protocol_note))
        )
        set_names.setdefault(words, []).append(eval_set.name)
    if len(set_names) == 1:
        return "".join(f", {words}" for words in set_names if words)
    return "".join(f"; {words} on {', '.join(names)}" for words, names in set_names.items() if words)


def _disparity_reference(model: RestorationModel, sets: Sequence[LoadedSet]) -> str:
    """Describe the reference of the disparity metrics as 'by ...', per set if the sets differ."""
    set_names: dict[str, list[str]] = {}  # by their reference
    for eval_set in sets:
        reference = eval_set.reference(model)
        if reference is not None:
            set_names.setdefault(REFERENCES[reference], []).append(eval_set.name)
    if len(set_names) == 1:
        return f"by {next(iter(set_names))}"
    return "; ".join(f"by {reference} on {', '.join(names)}" for reference, names in set_names.items())


def _arguments(options: Options, name: str) -> str:
    """Return the arguments of a user's own metric, whose definition may not mention them."""
    if name not in options.val.metrics:
        return ""
    metric = options.val.metrics[name].metric
    if metric.type in METRICS.table or not metric.args:
        return ""
    return f" ({listed(metric.args)})"


def check_directions(model: RestorationModel, selecting: str | None) -> None:
    """Refuse to select the best weights by a metric of which it is unknown whether higher or lower is better."""
    if selecting in model.metrics and higher_is_better(model.options, model.metrics, str(selecting)) is None:
        text = f"val.metrics.{selecting}: states no direction, and selects the best weights"
        findings.found("undirected_metric", f"{text}. Add better: lower, or higher")
