"""Make the record of a run or a test that is about to start; ``vsr.runs.record`` stores it."""

import contextlib
import os
from collections.abc import Mapping
from pathlib import Path
from typing import Any

import numpy as np

from vsr import __version__
from vsr.config import Options
from vsr.config.dump import flatten, stored_options, to_data
from vsr.config.sections.datasets import validation_keys
from vsr.data.inventory import UNKNOWN, Inventory, content_of
from vsr.interfaces import size_factor, spec_of
from vsr.models.restoration import RestorationModel
from vsr.runs.origin import DIGITS, digest_of
from vsr.runs.output import Shapes
from vsr.runs.record import FOLDER, DataRecord, Record
from vsr.runs.source import measuring_source, restoring_source, training_source
from vsr.utils.provenance import content_mark
from vsr.utils.source_files import Files

SIDE = 32  # the height and width of the noise input that fingerprints a network

_MAY_NAME_PATHS = ("datasets", "network_g", "network_d", "train", "val", "path", "extra")


def record_of(options: Options, files: Files, data: Mapping[str, Inventory], *, of_test: bool = False) -> Record:
    """Return the record of a training or a test from its options, its source files and its data inventories."""
    stated = to_data(options)
    measured = [key for key in options.datasets if key != "train"] if of_test else validation_keys(options.datasets)
    return Record(
        options=stated,
        data={key: data_record(inventory) for key, inventory in data.items()},
        paths=_paths_in(stated),
        source=restoring_source(options, files) if of_test else training_source(options, files),
        measuring=measuring_source(options, measured, files),
        version=__version__,
    )


def record_of_state(state: Mapping[str, Any]) -> Record:
    """Return the record of a run up to one of its training states."""
    if stored := Record.from_json(state.get("identity")):
        return stored
    return Record(  # early versions of vsr stored the record's fields separately
        options=stored_options(state),
        samples=state.get("course", {}).get("samples"),
        data={key: data_record(inventory) for key, inventory in state.get("data", {}).items()},
        teacher=state.get("teacher"),
    )


def _paths_in(options: Mapping[str, Any]) -> dict[str, str]:
    paths = {}
    for key, text in flatten({name: options[name] for name in _MAY_NAME_PATHS}):
        path = os.path.expanduser(text)
        if os.path.isdir(path):
            paths[key] = FOLDER
        elif os.path.isfile(path):
            with contextlib.suppress(OSError):
                paths[key] = content_mark(Path(path))
    return paths


def data_record(inventory: Inventory) -> DataRecord:
    """Return what a record keeps of the files of a set."""
    content = content_of(inventory)
    sizes = [size for size in content.files.values() if size != UNKNOWN]
    return DataRecord(
        samples=content.samples,
        names=content.names[:DIGITS],
        sized=len(sizes),
        sizes=digest_of(sizes),
        named=digest_of([content.named, content.marks]) if content.named else "",
        sampled=digest_of(content.sampled) if content.sampled else "",
    )


def input_shapes(model: RestorationModel, sample: Mapping[str, Any]) -> Shapes:
    """Return the shapes of a small input of network_g: a corner of a training sample, with all its frames."""
    spec = spec_of(model.network_g)
    size = tuple(sample["lq"].shape[-2:])
    corner = size if spec.fixed_size else [min(spec.valid_side(SIDE), side) for side in size]
    given = {"0": sample["lq"], **{name: sample[name] for name in spec.extra_inputs if name in sample}}
    shapes = {}
    for name, value in given.items():
        shape = list(np.shape(value))
        if factor := size_factor(value, size, model.options.scale):
            shape[-2:] = [side * factor for side in corner]
        shapes[name] = [1, *shape]
    return shapes
