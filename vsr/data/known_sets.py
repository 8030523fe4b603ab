"""Name the command that prepares a published data set, for the message about its missing files."""

import re
from collections.abc import Sequence
from pathlib import Path

from vsr.config.schema import Component

_REDS = "reds --root datasets/REDS"
_STEREO = "datasets/StereoSR"
# The arguments of `vsr data prepare`, by the start of the paths in the recipes. The first match counts.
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
    """Return the message of an error in building a set; if its files are missing, with the command that makes them."""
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
    return f"{error} To prepare the download{_reds_archives(paths)}: vsr data prepare {arguments}"


def _reds_archives(paths: Sequence[str]) -> str:
    """Return which archives of REDS these roots need: the command prepares only those that it finds."""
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
