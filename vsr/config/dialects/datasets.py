"""Translate BasicSR's data sets: their lists of clips, their types, and keys that vsr does not need."""

import logging
import os
from pathlib import Path

from vsr.config.dialects.renames import allow_small, ignore, overrule, type_of_set
from vsr.config.own_language import UNUSED_BY_SETS, sets
from vsr.config.reader import Node, mapping
from vsr.registry import DATASETS, is_own

log = logging.getLogger(__name__)

# The clips in BasicSR's meta_info files; None: all. Used only if the file does not exist.
_LISTS: dict[str, list[str] | None] = {
    "meta_info_DIV2K800sub_GT.txt": None,
    "meta_info_REDS_GT.txt": None,
    "meta_info_REDS4_test_GT.txt": ["000", "011", "015", "020"],
    "meta_info_REDSofficial4_test_GT.txt": ["240", "241", "246", "257"],
    "meta_info_REDSval_official_test_GT.txt": [str(number) for number in range(240, 270)],
}

# vsr does not support these keys, but ignores them if they have one of these values, which have no effect.
_NEUTRAL: dict[str, tuple[object, ...]] = {
    "mean": (None, [0, 0, 0]),
    "std": (None, [1, 1, 1]),
    "flip_LR": (False,),
    "inverse_RGB": (False,),
    "naive_inverse_RGB": (False,),
}
# Names of the prediction data sets, in lower case.
_PREDICTION = {
    **dict.fromkeys(("humaneva", "humanevadataset"), "HumanEvaDataset"),
    **dict.fromkeys(("charades", "charades_v1_480", "charadesdataset"), "CharadesDataset"),
}
_PAIRS = ("PairedImageDataset", "PairedStereoImageDataset", "SingleImageDataset")


def translate_sets(root: Node, over: Node | None = None) -> None:
    """Translate the data sets of an option file in place, and log each change.

    ``over`` is the file that ``root`` is merged into: it has the types that ``root`` does not repeat.
    """
    for dataset in sets(root):
        own = dataset.get("type") or type_of_set(over, dataset.mark.path.removeprefix("datasets."))
        if is_own(DATASETS, own) and hasattr(DATASETS.get(own), "original"):  # written for BasicSR
            continue
        name = _PREDICTION.get(str(dataset.get("type")).lower())
        if name and dataset["type"] != name:
            log.info("%s: %s is read as %s", dataset.where("type"), dataset["type"], name)
            dataset["type"] = name
        if dataset.get("type") == "ImageNetPairedDataset":  # HAT's
            log.info("%s: read as PairedImageDataset, which makes LQ from GT", dataset.where("type"))
            dataset["type"] = "PairedImageDataset"
            if not dataset.keys() & {"dataroot_lq", "degradations"}:
                allow_small(dataset, "HAT")
        own = dataset.get("type") or type_of_set(over, dataset.mark.path.removeprefix("datasets."))
        for (kind, key), instead in UNUSED_BY_SETS.items():
            if own == kind:
                ignore(dataset, [key], instead)
        _read_colour(root, dataset, own)
        _make_lq_of_duf(dataset)
        if own in _PAIRS:
            neutral = [key for key, values in _NEUTRAL.items() if dataset.get(key) in values]
            ignore(dataset, neutral, "this value has no effect")
        _read_files(dataset)
        _replace_list(dataset)


def _replace_list(dataset: Node) -> None:
    """Replace a missing meta_info file of BasicSR by the clips that it lists."""
    path = Path(os.path.expanduser(str(dataset.get("meta_info_file") or "")))
    if not path.parent.name.endswith("meta_info") or path.name not in _LISTS or os.path.exists(path):
        return
    clips = _LISTS[path.name]
    _, mark = dataset.take("meta_info_file")
    if clips is None:
        log.info("%s: %s does not exist; BasicSR's list has all files, so all files are used", mark, path)
    elif dataset.get("clips") is not None:
        log.info("%s: %s does not exist; the clips of %s are used", mark, path, dataset.where("clips"))
    else:
        log.info("%s: %s does not exist; BasicSR's list has the clips [%s]", mark, path, ", ".join(clips))
        dataset.put("clips", clips, mark)


def _make_lq_of_duf(dataset: Node) -> None:
    """Translate BasicSR's VideoTestDUFDataset to VideoTestDataset with DUF's degradation."""
    if dataset.get("type") != "VideoTestDUFDataset":
        return
    mark = dataset.where("type")
    dataset["type"] = "VideoTestDataset"
    if "use_duf_downsampling" in dataset and dataset.take("use_duf_downsampling")[0]:
        log.info("%s: read as VideoTestDataset with degradations: [{type: DUFDown}]", mark)
        ignore(dataset, ["dataroot_lq"], "use_duf_downsampling makes LQ from GT")
        overrule(dataset, ["degradations"], [mapping(mark, type="DUFDown")], mark)


def _read_colour(root: Node, dataset: Node, kind: str | None) -> None:
    """Translate the ``color`` of a data set. In vsr the number of channels is an option of the whole file."""
    colour = str(dataset.get("color")).lower()
    if colour not in ("y", "gray", "grey", "rgb") or is_own(DATASETS, kind):
        return
    mark = dataset.where("color")
    if colour == "y":  # an argument of the data sets that have it in BasicSR
        dataset["color"] = "y"
    else:
        dataset.take("color")
    if colour != "rgb" and "color" not in root:
        log.info("%s: sets color: gray, one channel for all images", mark)
        root.put("color", "gray", mark)


def _read_files(dataset: Node) -> None:
    """Replace memcached, which keeps files in the memory of a cluster, by reading the files."""
    backend = dataset.section("io_backend")
    ignore(backend, ("server_list_cfg", "client_cfg", "sys_path"), "vsr reads the files")
    if backend.get("type") == "memcached":
        log.info("%s: memcached is read as disk: vsr reads the files", backend.where("type"))
        backend["type"] = "disk"
