"""Warn of GT for training whose names say that it is LQ or a test set."""

import logging
from collections.abc import Collection, Iterator, Sequence
from itertools import islice
from pathlib import PurePath
from typing import Any

from vsr.config import Options
from vsr.data.files.clips import ClipSet
from vsr.data.files.images import list_roots
from vsr.data.files.roots import absolute
from vsr.data.known_files import known_files, parts_of
from vsr.data.pairing.roles import NAMED_LIKE, folders_named, misleading_name, pairs_among
from vsr.utils.text import some

log = logging.getLogger(__name__)

LOOKED_AT = 1000  # names of files, among which pairs are searched
_ADVICE = "Unless this is intended, let dataroot_gt name only the GT for training; `vsr recipes new` finds the pairs"


def misnamed_truth(options: Options, dataset: Any) -> list[str]:
    """Return a warning for each kind of doubtful name among the roots, folders and files of the training GT."""
    arguments = options.datasets["train"].dataset.args
    parts = list(parts_of(dataset).values())
    sections = arguments.get("datasets")  # of a mixed set
    doubts: list[str] = []
    for part, section in zip(parts, sections if isinstance(sections, list) else [arguments], strict=False):
        roots = section.get("dataroot_gt") if isinstance(section, dict) else None
        if roots and isinstance(roots, str | list):
            doubts += _doubts([absolute(str(root)) for root in list_roots(roots)], part)
    return [f"the network learns from it as GT, but {doubt}. {_ADVICE}" for doubt in dict.fromkeys(doubts)]


def warn_of_misnamed_truth(options: Options, dataset: Any) -> None:
    """Log ``misnamed_truth`` at the start of a run."""
    for text in misnamed_truth(options, dataset):
        log.warning("datasets.train: %s", text)


def warn_of_misnamed_sources(root: PurePath, names: Collection[str], *, may_be_lq: bool = False) -> None:
    """Warn before images are cut into data for training, whose folder may have any name.

    Args:
        names: The paths of the images below the root.
        may_be_lq: The root may hold just LQ, which is cut apart from its GT.
    """
    folders = [PurePath(folder) for folder in dict.fromkeys(name.rpartition("/")[0] for name in names)]
    doubts = [misleading_name(root, may_be_lq=may_be_lq), *_doubts_below(root, folders, list(islice(names, LOOKED_AT)))]
    for doubt in filter(None, doubts):
        log.warning("%s: becomes data for training, but %s. Unless this is intended, name another folder", root, doubt)


def _doubts(roots: Sequence[PurePath], dataset: Any) -> Iterator[str]:
    yield from filter(None, map(misleading_name, roots))
    known = known_files(dataset)
    if isinstance(known.clips, ClipSet):
        clips = [clip for clip in known.clips.clips if known.clips.videos.get(clip.main.folder) not in roots]
        folders = {clip.source or clip.name: None for clip in clips if clip.main.folder not in roots}
        files = (f"{clip.name}/{file}" for clip in clips for file in clip.main.files)
    else:
        folders = dict.fromkeys(key.rpartition("/")[0] for key in known.keys)
        files = (f"{key}.png" for key in known.keys)
    label = int(len(roots) > 1)  # begins each name, and may be val_sharp on purpose
    below = [PurePath(*PurePath(folder).parts[label:]) for folder in folders]
    yield from _doubts_below(roots[0], below, list(islice(files, LOOKED_AT)))


def _doubts_below(root: PurePath, folders: Collection[PurePath], files: Collection[str]) -> Iterator[str]:
    """Yield what speaks against training on these folders and files below a root as GT."""
    for meaning, words in NAMED_LIKE.items():
        if found := [folder.as_posix() for folder in folders_named(meaning, root, folders)]:
            yield f"{some(found)} {'is' if len(found) == 1 else 'are'} named like {words}"
    for gt, (lq, *_) in islice(pairs_among(files).items(), 1):
        yield f"{PurePath(lq).stem} is named like the LQ of {PurePath(gt).stem}"
