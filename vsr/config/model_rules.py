"""Checks that depend on the model class, including those that the class defines itself."""

import contextlib
import dataclasses
import inspect
import re
from typing import Any

import vsr.registry
from vsr.config.channels import check_channels
from vsr.config.check import Checker
from vsr.config.facts import Facts, entries
from vsr.config.fields import Component, key_of
from vsr.config.findings import found
from vsr.config.own_language import MODEL_TYPES
from vsr.config.own_sections import own_sections, sections_of
from vsr.config.reader import show
from vsr.config.schema import Options
from vsr.registry import suggest

NO_GT = (
    "expected ground truth for training, got none. Set it, or train.teacher. "
    "To learn from LQ alone, see 'An objective without GT' in docs/worked-examples.md."
)


def check_model(facts: Facts, checker: Checker) -> None:
    """Report options that do not fit the model class."""
    from vsr.interfaces import Model, with_defaults  # imports torch, which the networks have imported already

    name, known = facts.get("model_type"), vsr.registry.MODELS.names()
    if name is None:
        return
    if name not in known:
        hint = suggest(name, [*known, *MODEL_TYPES]) + checker.how_to_load()
        checker.add(facts.where("model_type"), f"expected the name of a model class, got {show(name)}.{hint}")
        return
    entry = checker.entry(vsr.registry.MODELS, name, facts.where("model_type"))
    if entry is None:
        return
    model = with_defaults(entry, Model)
    _check_sections(facts, sections_of(entry), checker)
    if not checker.own_step:  # otherwise the class decides what its network gets
        _check_network(facts, entry, checker)
        check_channels(facts, checker, model)
    _check_own_metrics(facts, checker)
    _check_saved_outputs(facts, checker)
    model.check_options(facts, checker)


def check_objective(facts: Facts, checker: Checker) -> None:
    """Report a training without losses, or without the GT that they need, unless the class has its own objective."""
    train = facts.get("train")
    if train is None or states_own_objective(facts):
        return
    if facts.get("train", "losses") == {}:
        text = "expected at least one loss, got none. Add for example losses: {pixel: {type: CharbonnierLoss}}."
        checker.add(facts.where("train", "losses"), text)
    dataset = facts.get("datasets", "train", "dataset")
    without_gt = dataset and dataset.type in vsr.registry.DATASETS.table and dataset.args.get("dataroot_gt", "") is None
    losses = list(entries(facts.get("train", "losses")).values())
    if without_gt and train.teacher is None and (not losses or any(map(_compares_with_gt, losses))):
        checker.add(facts.where("datasets", "train", "dataroot_gt"), NO_GT)


def _compares_with_gt(loss: Any) -> bool:
    """Return whether a loss is known to need GT. For a loss with ``of_step``, that is unknown until the first step."""
    if not isinstance(loss, Component):  # reported already
        return False
    reads_batch = hasattr(_entry_if_known(vsr.registry.LOSSES, loss.type), "of_step")
    return not reads_batch and loss.args.get("target") in (None, "gt")


def states_own_objective(facts: Facts) -> bool:
    """Return whether the model class of an option file has its own objective."""
    from vsr.interfaces import has_own_objective

    entry = _entry_if_known(vsr.registry.MODELS, facts.get("model_type"))
    return inspect.isclass(entry) and has_own_objective(entry)


def predicts_frames(facts: Facts) -> bool:
    """Return whether the model class reads the section ``prediction``, as PredictionModel does."""
    entry = _entry_if_known(vsr.registry.MODELS, facts.get("model_type"))
    return "prediction" in sections_of(entry)


def own_metric_names(facts: Facts) -> list[str]:
    """Return the names of the validation values that the model class of an option file computes itself."""
    return list(getattr(_entry_if_known(vsr.registry.MODELS, facts.get("model_type")), "own_metrics", ()))


def _entry_if_known(table: vsr.registry.Registry, name: str | None) -> Any:
    """Return the class of a name; None if it is unknown or cannot be imported, which other checks report."""
    with contextlib.suppress(ImportError):
        if name in table.names():
            return table.get(name)
    return None


def _check_own_metrics(facts: Facts, checker: Checker) -> None:
    for name in own_metric_names(facts):
        if facts.has("val", "metrics", name):
            text = f"expected a name that {facts.get('model_type')} does not measure itself, got '{name}'. Rename it."
            checker.add(facts.where("val", "metrics", name), text)


def _check_network(facts: Facts, entry: Any, checker: Checker) -> None:
    """Report a network that needs another model class."""
    from vsr.interfaces import spec_of

    network = facts.get("network_g")
    if network is None or network.type not in vsr.registry.NETWORKS.names():
        return
    required = spec_of(vsr.registry.NETWORKS.get(network.type)).model_type
    classes = inspect.getmro(entry) if inspect.isclass(entry) else ()
    if required is not None and required not in [cls.__name__ for cls in classes]:
        name = facts.get("model_type")
        text = f"expected {required} for network_g.type {network.type}, got {name}. Change one of them."
        checker.add(facts.where("model_type"), text)


def _check_saved_outputs(facts: Facts, checker: Checker) -> None:
    """Report names in val.save_outputs that cannot be part of the name of a folder."""
    for name in facts.get("val", "save_outputs") or ():
        if not re.fullmatch(r"[\w.-]+", name):
            text = f"expected names of letters, digits, '_', '.' and '-', got {show(name)}. Rename that output."
            checker.add(facts.where("val", "save_outputs"), text)


def check_sharpening(options: Options) -> None:
    """Refuse USM together with SharpenGT. This happens if a file has its own degradations and a GAN recipe as base."""
    stages = options.datasets["train"].degradations
    sharpens_gt = any(stage.type == "USM" and stage.args.get("gt") for stage in stages)
    if sharpens_gt and any(augment.type == "SharpenGT" for augment in options.training.batch_augment):
        found(
            "sharpened_twice",
            "datasets.train.degradations: GT is sharpened twice, by USM and by SharpenGT of train.batch_augment. "
            "Set gt: false for USM",
        )


def _check_sections(facts: Facts, read: list[str], checker: Checker) -> None:
    """Report sections that are not among those that the model class reads."""
    paths: list[tuple[str, ...]] = [(key_of(f),) for f in dataclasses.fields(Options) if f.metadata.get("of_models")]
    extra = facts.get("extra") or {}
    if "extra" not in read and any(map(_readers_of, extra)):  # sections of users' classes
        paths.remove(("extra",))
        paths += [("extra", key) for key in extra if key not in own_sections(facts.get("model_type"))]
    for path in paths:
        key = path[-1]
        if facts.get(*path) is None or key in read:
            continue
        known = " or ".join(_readers_of(key)) or "of a class that reads it"
        text = f"expected this section only with model_type {known}, got {facts.get('model_type')}."
        checker.add(facts.where(*path), f"{text} Remove it, or set it to null.")


def _readers_of(section: str) -> list[str]:
    """Return the model classes that read a section."""
    readers = []
    for name in vsr.registry.MODELS.names():
        with contextlib.suppress(ImportError):  # a model class that this file does not use may be broken
            readers += [name] if section in sections_of(vsr.registry.MODELS.get(name)) else []
    return readers
