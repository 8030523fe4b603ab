"""Detect whether options use only vsr's own keys, or need a translation by ``dialects/``.

Each translation rule needs a check (a "sign") here. A false alarm only costs time, since vsr's keys stay unchanged.
"""

import itertools
import re
from collections.abc import Iterator, Sequence
from pathlib import Path

import vsr.registry
from vsr.config.fields import keys_of
from vsr.config.reader import Node
from vsr.config.schema import LoggerOptions, Options, PathOptions
from vsr.config.sections.train import TrainOptions
from vsr.config.sections.val import ValOptions

SECTIONS = {"": Options, "train": TrainOptions, "val": ValOptions, "path": PathOptions, "logger": LoggerOptions}

# BasicSR's model classes, each with the class of vsr that replaces it.
MODEL_TYPES = {
    "SRModel": "ImageModel",
    "SRGANModel": "ImageModel",
    "ESRGANModel": "ImageModel",
    "SwinIRModel": "ImageModel",
    "HATModel": "ImageModel",
    "ImageRestorationModel": "ImageModel",
    "EDVRModel": "VideoModel",
    "RealESRGANModel": "ImageModel",
    "RealESRNetModel": "ImageModel",
    "VideoBaseModel": "VideoModel",
    "VideoGANModel": "VideoModel",
    "VideoRecurrentModel": "VideoModel",
    "VideoRecurrentGANModel": "VideoModel",
    "BasicVSRModel": "VideoModel",
}

# Data set keys that only other programs use.
_KEYS_OF_SETS = frozenset((
    "dataroot_GT", "dataroot_HR", "dataroot_LQ", "dataroot_LR", "N_frames", "GT_size", "HR_size", "n_workers",
    "num_worker", "meta_info", "use_flip", "prefetch_mode", "use_shuffle", "pin_memory", "persistent_workers", "mean",
    "std", "flip_LR", "inverse_RGB", "naive_inverse_RGB", "use_duf_downsampling",
))  # fmt: skip
_TYPES_OF_SETS = re.compile("humaneva|charades|ImageNetPaired|VideoTestDUF|RealESRGAN", re.IGNORECASE)
_SEPTUPLETS = "the frames of a septuplet are neighbours"
# {(type, key): reason why vsr ignores the key}
UNUSED_BY_SETS = {
    ("Vimeo90KDataset", "interval_list"): _SEPTUPLETS,
    ("Vimeo90KRecurrentDataset", "interval_list"): _SEPTUPLETS,
    ("VideoTestVimeo90KDataset", "padding"): "windows of septuplets need no padding",
    ("VideoRecurrentTestDataset", "padding"): "whole clips need no padding",
}

# Appended to errors in an experiment.cfg, because they name keys of vsr that this format does not allow.
CFG_ADVICE = " An experiment.cfg holds only FMA-Net's keys: give those of vsr with --set KEY=VALUE."


def is_cfg(path: str | Path) -> bool:
    """Return whether an option file is read as an experiment.cfg."""
    return Path(path).suffix.lower() == ".cfg"


def may_be_of_another_program(file: Node) -> bool:
    """Return whether a file may belong to a program whose options vsr cannot translate, such as KAIR."""
    has_other_model = "model_type" in file and str(file["model_type"]) not in vsr.registry.MODELS
    has_other_keys = bool(file.keys() - {"base", *keys_of(Options)})
    has_modes = any("mode" in dataset for dataset in sets(file))
    return (has_other_model and "imports" not in file) or has_other_keys or has_modes


def needs_translation(layers: Sequence[Node]) -> bool:
    """Return whether any layer, from the lowest base on, has keys of another program. Import their modules first."""
    return any(_signs_of_classes(layers)) or any(_signs_of_sections(layers)) or any(_signs_of_sets(layers))


def _signs_of_classes(layers: Sequence[Node]) -> Iterator[object]:
    registry = vsr.registry
    for table in (registry.NETWORKS, registry.DATASETS, registry.LOSSES, registry.METRICS, registry.MODELS):
        yield table.replaced  # a class has taken the place of vsr's, as those of a fork do
    for layer in layers:
        yield layer.get("basicsr") is not None
        model = str(layer.get("model_type"))
        yield model in MODEL_TYPES or ("model_type" in layer and model not in registry.MODELS)
        yield registry.is_own(registry.MODELS, model) and hasattr(registry.MODELS.get(model), "code")  # for BasicSR
        for network in (layer.section("network_g"), layer.section("network_d")):
            yield "type" in network and str(network["type"]) not in registry.NETWORKS
            yield network.keys() & {"predeblur", "ema_decay", "syncbn"}


def _signs_of_sections(layers: Sequence[Node]) -> Iterator[object]:
    for layer in layers:
        for name, kind in SECTIONS.items():
            yield (layer.section(name) if name else layer).keys() - keys_of(kind)
        yield layer.get("manual_seed", 0) is None
        scheduler = layer.section("train", "scheduler")
        yield scheduler.get("type") == "MultiStepLR" and "restarts" in scheduler

    # As in the code of 2019, an optimiser without a type is Adam, unless it is merged into an existing section train.
    for below, train in itertools.pairwise([None, *(layer["train"] for layer in layers if "train" in layer)]):
        if isinstance(train, Node) and not train.on_path and (train.mark.is_override or not isinstance(below, Node)):
            optimizers = (train.get("optim_g"), train.get("optim_d"))
            yield any(isinstance(optimizer, Node) and "type" not in optimizer for optimizer in optimizers)


def _signs_of_sets(layers: Sequence[Node]) -> Iterator[object]:
    types: dict[str, str] = {}  # by key path: a higher layer need not repeat the type
    with_list = set()
    for layer in layers:
        for dataset in sets(layer):
            path = dataset.mark.path
            kind = types[path] = str(dataset.get("type") or types.get(path))
            yield kind not in vsr.registry.DATASETS.table and _TYPES_OF_SETS.match(kind)
            yield any(key in _KEYS_OF_SETS or (kind, key) in UNUSED_BY_SETS for key in dataset)
            colour = dataset.get("color")
            yield colour is not None and not (colour == "y" and "color" in layer)  # it would set the color of the file
            backend = dataset.section("io_backend")
            yield backend.keys() - {"type"} or backend.get("type") == "memcached"
            if "meta_info_file" in dataset:  # it names a list of BasicSR, or overrides a list that may be one
                yield Path(str(dataset["meta_info_file"])).parent.name.endswith("meta_info") or path in with_list
                with_list.add(path)


def sets(root: Node) -> Iterator[Node]:
    """Yield the sections of all data sets, including the parts of a MixedDataset."""
    for dataset in root.section("datasets").values():
        if isinstance(dataset, Node):
            yield dataset
            nested = dataset.get("datasets")
            yield from (part for part in (nested if isinstance(nested, list) else ()) if isinstance(part, Node))
