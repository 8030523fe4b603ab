"""Build the data sets of an option file. If a published set is missing, name the command that prepares it."""

import dataclasses
import logging
import re
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.dump import to_data
from vsr.config.schema import ArrayOptions, Component, DatasetOptions, Options
from vsr.data.file_list import note_places
from vsr.data.files.index import index_of, parts_of
from vsr.data.files.reading import reading_as
from vsr.data.files.scenes import splitting_scenes
from vsr.data.fingerprint import check_fingerprint, fingerprint, has_deep_gt
from vsr.data.grey import GreyDataset, with_grey_noise
from vsr.data.loading.bad_samples import ReplacingDataset
from vsr.data.worker_status import prefixed
from vsr.interfaces import DataSet, with_defaults
from vsr.interfaces.network_spec import flow_inputs_of
from vsr.processes.launcher import is_main
from vsr.registry import DATASETS, DEGRADATIONS, NETWORKS, Registry, parameters_of
from vsr.utils.text import amount

log = logging.getLogger(__name__)


def build_dataset(
    options: DatasetOptions | Mapping[str, Any],
    *,
    scale: int,
    seed: int,
    key: str,
    color: str = "rgb",
    arrays: ArrayOptions | Mapping[str, Any] | None = None,
    flows: Sequence[str] = (),
) -> Any:
    """Build a data set; with on_bad_sample: skip, wrap it into ``ReplacingDataset``.

    Args:
        options: One section of ``datasets``, as ``DatasetOptions`` or as a dict with ``type`` and the other keys.
        scale: GT size / LQ size, from the option file.
        seed: manual_seed from the option file.
        key: Key of the section: 'train' for a training set, any other, such as 'val', for a test set.
        color: color from the option file: 'gray' for images with one channel, 'bands' for the channels of the
            files as they are.
        arrays: The section arrays of the option file, or a dict with its keys.
        flows: Names of the entries of ``extra`` that are optical flows, as in the network's ``flow_inputs``.

    Raises:
        ValueError, FileNotFoundError: The data set's constructor has failed. The message names the section.
    """
    plain_stages = options.get("degradations") if isinstance(options, Mapping) else None
    if isinstance(options, Mapping):
        with prefixed(f"datasets.{key}"):
            options = section_of(options)
    try:
        stages = [stage.as_option() for stage in options.degradations]
        if stages and "degradations" not in parameters_of(DATASETS.get(options.dataset.type)):
            advice = "Remove them."
            if "datasets" in options.dataset.args:
                advice = "Move them into each of its parts."
            elif key == "train":
                advice = "Remove them; train.batch_augment has Degrade, which degrades batches on the device."
            raise ValueError(
                f"degradations: expected none, got {len(stages)}: {options.dataset.type} makes no LQ. {advice}"
            )
        section = {**to_data(options), "name": options.name or key, "phase": key.partition("_")[0]}
        option = options.dataset.as_option()
        if color == "gray":
            option, stages = with_grey_noise(option), with_grey_noise(stages)
        with reading_as(color, ArrayOptions(**arrays) if isinstance(arrays, Mapping) else arrays, flows):
            dataset = DATASETS.build(option, scale=scale, seed=seed, degradations=stages, dataset_section=section)
        if options.dataset.type not in DATASETS.table and not getattr(dataset, "complete", False):
            from vsr.data.wrappers import completed  # imports PyTorch

            dataset = completed(dataset, seed=seed, train=key == "train")
        if key == "train":
            _check_one_size(dataset, options.batch_size_per_gpu)
    except (FileNotFoundError, ValueError) as error:
        kind = FileNotFoundError if isinstance(error, FileNotFoundError) else ValueError
        raise kind(f"datasets.{key}: {with_advice(error, options.dataset)}") from error
    if plain_stages:
        from vsr.data.degradations.base import check_stages

        check_stages(plain_stages, color, lambda: has_deep_gt(dataset))
    for_training = key == "train"
    if with_defaults(dataset, DataSet, is_train=for_training).is_train != for_training:
        kinds = ("a training set (random samples)", "a test set (whole frames, in order)")
        expected, got = kinds if for_training else kinds[::-1]
        raise ValueError(
            f"datasets.{key}: expected {expected}, got {options.dataset.type} as {got}. "
            f"{_kind_advice(options.dataset.type, train=for_training)}"
        )
    if options.fingerprint is not None and is_main():
        check_fingerprint(fingerprint(dataset), options.fingerprint, key)
    # Log the clips, so that the user can check the split into training and validation.
    names = with_defaults(dataset, DataSet).clip_names
    clips = (
        f", {amount(len(names), 'clip')} ({', '.join(names[:4])}{' ...' if len(names) > 4 else ''})" if names else ""
    )
    log.info("datasets.%s: %s%s, %s", key, options.dataset.type, clips, amount(len(dataset), "sample"))
    dataset = GreyDataset(dataset) if color == "gray" else dataset
    dataset = ReplacingDataset(dataset, seed=seed) if options.on_bad_sample == "skip" else dataset
    note_places(dataset, option)
    return dataset


def dataset_of(options: Options, key: str, section: DatasetOptions | None = None) -> Any:
    """Build the data set ``key`` of an option file, or another ``section`` in its place; see ``build_dataset``."""
    network = options.network_g.type
    section = section or options.datasets[key]
    with splitting_scenes(options.split_scenes):
        return build_dataset(
            section,
            scale=options.scale,
            seed=options.manual_seed,
            key=key,
            color=options.color,
            arrays=options.arrays,
            flows=flow_inputs_of(NETWORKS.get(network)) if network in NETWORKS.names() else (),
        )


def _kind_advice(name: str, *, train: bool) -> str:
    """Return how to turn a section with this type of data set into a training set, or into a test set."""
    parameters = parameters_of(DATASETS.get(name))
    if "partition" in parameters:
        return "Set partition: train." if train else "Set partition: val or test."
    if "gt_size" in parameters and parameters["gt_size"].default is None:  # the type can be both
        if train:
            return "Set gt_size to the side of the crops, or set gt_size: whole."
        return f"Remove {', '.join(key for key in parameters if key.startswith('gt_size'))}."
    return "Change the type: docs/datasets.md has a table of them."


def section_of(option: Mapping[str, Any]) -> DatasetOptions:
    """Split a dict into the options of the loader, the degradations, and the data set with its arguments."""
    own = {field.name for field in dataclasses.fields(DatasetOptions)} - {"dataset"}
    section = {key: value for key, value in option.items() if key in own}
    section["degradations"] = [
        _component(stage, DEGRADATIONS, "degradations") for stage in option.get("degradations") or ()
    ]
    dataset = {key: value for key, value in option.items() if key not in own}
    return DatasetOptions(dataset=_component(dataset, DATASETS, "type"), **section)


def _component(option: Any, table: Registry, where: str) -> Component:
    if isinstance(option, Mapping):
        option = table.named(option)
    if not isinstance(option, Mapping) or not isinstance(option.get("type"), str):
        raise ValueError(f"{where}: expected a dict with the name of a class as 'type', got {option!r}.")
    return Component(type=option["type"], args={key: value for key, value in option.items() if key != "type"})


def _check_one_size(dataset: Any, batch_size: int) -> None:
    """Raise ValueError if whole pictures of different sizes would have to share a batch."""
    sizes: dict[tuple[int, int], str] = {}  # maps each LQ size to a file or clip that has it
    for part in parts_of(dataset).values():
        sizes |= part.sample_sizes if index_of(part) and hasattr(part, "sample_sizes") else {}
    if batch_size > 1 and len(sizes) > 1:
        got = " and ".join(f"{height}x{width} ({name})" for (height, width), name in list(sizes.items())[:2])
        raise ValueError(
            f"gt_size: expected whole pictures of one size for batches of {batch_size}, got LQ of {got}. "
            "Set batch_size_per_gpu: 1, or set gt_size to the side of a crop."
        )


# --- the command that prepares a missing data set -----------------------------------------------------

_REDS = "reds --root datasets/REDS"
_STEREO = "datasets/StereoSR"
# Maps the start of a path in the recipes to the arguments of `vsr data prepare`. The first match counts.
_BY_PATH = {
    "datasets/REDS/prepared/train_flow": f"{_REDS} --flow dis",
    "datasets/REDS/prepared": _REDS,
    "datasets/vimeo90k/prepared/vimeo_septuplet_BD": "vimeo90k --root datasets/vimeo90k --lr bd",
    "datasets/vimeo90k": "vimeo90k --root datasets/vimeo90k --lr bicubic",
    "datasets/Vid4": "vid4 --download",
    "datasets/GoPro/train": "gopro GOPRO_Large.zip --root datasets/GoPro",
    "datasets/GoPro/test": "gopro GOPRO_Large.zip --root datasets/GoPro",
    "datasets/SIDD": "sidd SIDD_Medium_Srgb.zip --root datasets/SIDD",
    f"{_STEREO}/test/KITTI2012": "stereo kitti2012 FOLDER",
    f"{_STEREO}/test/KITTI2015": "stereo kitti2015 FOLDER",
    f"{_STEREO}/test/Middlebury": "stereo middlebury FOLDER",
    f"{_STEREO}/patches_x2": "flickr1024 Flickr1024.zip --scale 2",
    _STEREO: "flickr1024 Flickr1024.zip",
    "datasets/motorcycle": "motorcycle",
    "datasets/Charades": "charades Charades_v1_480.zip --root datasets/Charades",
    "datasets/HumanEva": "humaneva --root datasets/HumanEva",
}
_BY_TYPE = {  # for data in other places
    "REDSDataset": "reds --root FOLDER",
    "REDSRecurrentDataset": "reds --root FOLDER",
    "Vimeo90KDataset": "vimeo90k --root FOLDER",
    "Vimeo90KRecurrentDataset": "vimeo90k --root FOLDER",
    "VideoTestVimeo90KDataset": "vimeo90k --root FOLDER",
    "CharadesDataset": "charades Charades_v1_480.zip --root FOLDER",
    "HumanEvaDataset": "humaneva --root FOLDER",
}
_KIND_OF_REDS = re.compile(r"REDS/prepared/train_((?:sharp|blur)\w*)")
_OF_UDM10 = (
    "UDM10's own blur4 is not this LQ. Let vsr make it from GT: set dataroot_lq: null, and for BDx4 also "
    "degradations: [{type: BlurDown}]."
)
_ARCHIVE = re.compile(r"\.(zip|tar|tgz|gz)$", re.IGNORECASE)


def with_advice(error: Exception, dataset: Component) -> str:
    """Return the message of a data set's error. If its files are missing, add the command that prepares them."""
    roots = [value for key, value in dataset.args.items() if key.startswith("dataroot") and isinstance(value, str)]
    unprepared = [root for root in roots if _is_unprepared(Path(root).expanduser())]
    if not unprepared or "vsr data prepare" in str(error):
        return str(error)
    paths = [Path(root).as_posix() for root in unprepared]
    by_path = (text for start, text in _BY_PATH.items() if any(start in path for path in paths))
    arguments = next(by_path, _BY_TYPE.get(dataset.type))
    if any("UDM10/B" in path for path in paths):
        return f"{error} {_OF_UDM10}"
    if arguments is None:
        return str(error)
    return f"{error} To prepare the data set{_reds_archives(paths)}: vsr data prepare {arguments}"


def _reds_archives(paths: Sequence[str]) -> str:
    """Name the REDS archives that these roots need, because the command only prepares the archives that it finds."""
    kinds = [match[1] for path in paths if (match := _KIND_OF_REDS.search(path))]
    archives = [f"{split}_{kind}.zip" for kind in kinds for split in ("train", "val")]
    return f", which must include {', '.join(archives)}" if archives else ""


def _is_unprepared(root: Path) -> bool:
    """Return whether a root is missing or empty, or has archives and no folders."""
    try:
        entries = list(root.iterdir())
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    has_archives = any(_ARCHIVE.search(entry.name) for entry in entries)
    return not entries or (has_archives and not any(entry.is_dir() for entry in entries))
