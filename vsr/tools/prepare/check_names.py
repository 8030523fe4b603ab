"""Find the images of a data set without its constructor, which would stop at the first error."""

import inspect
import os
import posixpath
from collections import defaultdict
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import replace
from typing import Any

from vsr.config.schema import Component, DatasetOptions
from vsr.data.files.affixes import several_lq
from vsr.data.files.folders import kind_of, walk
from vsr.data.files.images import RootStorage, list_roots, open_storage
from vsr.data.files.name_lists import match_names, read_clip_list, read_image_list, read_pair_list
from vsr.data.files.names import gaps, paired_names
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.part_names import nested_name, whole_name
from vsr.data.files.roots import absolute, existing, in_order, stem
from vsr.data.files.short_clips import require_frames, require_used
from vsr.data.files.spelling import keyed_as, spelled_as
from vsr.data.fingerprint import Image
from vsr.data.known_files import known_files
from vsr.data.sets.reds import reds_partition
from vsr.interfaces import DataSet, with_defaults
from vsr.registry import DATASETS, parameters_of

OnProblem = Callable[[object], None]
_OF_PARTS = ("name", "weight", "degradations")  # keys of a part that are not arguments of its data set
_NO_IMAGES = ("dataroot_flow", "dataroot_disparity")


def search(section: DatasetOptions, scale: int, *, train: bool, tell: OnProblem) -> list[Image]:
    """Find the images of a set from its arguments ``dataroot...``, and call ``tell`` with each error.

    ``train`` requires that GT is exactly scale x LQ.
    """
    arguments = section.dataset.args
    entry = DATASETS.get(section.dataset.type)
    if parts := sections_of_parts(section):
        return [
            image._replace(key=f"{name}/{image.key}")
            for name, part in parts.items()
            for image in search(part, scale, train=train, tell=tell)
        ]
    in_clip = bool(known_files(entry).clip_names)
    try:
        storage = open_storage(arguments.get("io_backend"))
        downscale = arguments.get("gt_downscale", 1)
        reader = PairReader(storage=storage, scale=scale, gt_downscale=downscale, exact=train)
        # as in REDS's data sets: by the last folder, whatever the nesting of the archives
        of_reds = "test_mode" in parameters_of(entry) or arguments.get("val_partition")
        own = _in_last_folder if of_reds else nested_name if in_clip else str
        if in_clip and any(_has_videos(root, storage) for roots in roots_of(arguments).values() for root in roots):
            return []  # their frames have no names to compare
        there = {
            argument: [_names(root, argument, storage, own, tell) for root in roots if kind_of(root) != "video"]
            for argument, roots in roots_of(arguments).items()
        }
        if not in_clip and (pairs := _listed_pairs(arguments, storage)):
            return [Image(stem(name), Pair(*files, (0, 0)), reader) for name, files in pairs]
        known: dict[str, None] = {}
        for roots in there.values():
            for names in roots:  # names of LQ in the spelling of GT
                names[:] = zip(spelled_as([name for name, _ in names], known), [path for _, path in names], strict=True)
            known |= dict.fromkeys(name for names in roots for name, _ in names)
        of_training = with_defaults(entry, DataSet, is_train=True).is_train
        chosen = _chosen(arguments, known, has_clips=in_clip, of_training=of_training)
    except (ValueError, OSError, ImportError) as error:
        tell(error)
        return []
    images: list[Image] = []
    found = {argument: [_files(names, chosen, tell) for names in roots] for argument, roots in there.items()}
    if in_clip:
        for files in (files for roots in found.values() for files in roots):
            clips = _by_clip(files)
            try:
                _check_lengths(entry, arguments, {clip: len(names) for clip, names in clips.items()})
            except ValueError as error:
                tell(error)
            if not arguments.get("allow_gaps"):
                _report_gaps(clips, tell)
    gt = found.pop("dataroot_gt", [])
    lq = found.pop("dataroot_lq", [])
    if len(gt) == 1 < len(lq):  # one GT root may go with several of LQ
        gt *= len(lq)
    template = str(arguments.get("filename_tmpl", "{}"))
    sharp: dict[str, str] = {}
    for one, other in zip(gt, found.pop("dataroot_lq_sharp", []), strict=False):
        sharp |= {gt: lq for _, (gt, lq) in _paired(one, other, template, tell, kind="a sharp LQ") if gt and lq}
    if gt and lq and "filename_tmpl" in parameters_of(entry):  # GT and LQ are matched by name
        for one, other in zip(gt, lq, strict=False):
            matched = _paired(one, other, template, tell)
            images += [Image(key, Pair(*files, (0, 0)), reader, in_clip) for key, files in matched]
        gt = []
        lq = []
    for files in (*gt, *(files for roots in found.values() for files in roots)):
        images += [Image(key, Pair(path, None, (0, 0)), reader, in_clip) for key, path in files.items()]
    for files in lq:
        images += [Image(key, Pair(None, path, (0, 0)), reader, in_clip) for key, path in files.items()]
    return [image._replace(sharp=sharp.get(image.pair.gt or "")) for image in images]


def roots_of(arguments: Mapping[str, Any]) -> dict[str, list[str]]:
    """Return the roots of images in a data set's arguments, by argument."""
    named = {name: given for name, given in arguments.items() if name.startswith("dataroot") and given}
    return {name: list(list_roots(given)) for name, given in named.items() if name not in _NO_IMAGES}


def sections_of_parts(section: DatasetOptions) -> dict[str, DatasetOptions]:
    """Return the sections of a composed data set's parts, by name; empty for an ordinary one."""
    parts = section.dataset.args.get("datasets")
    if not isinstance(parts, list):
        return {}
    found = {}
    for number, part in enumerate(parts):
        arguments = {name: given for name, given in part.items() if name not in ("type", *_OF_PARTS)}
        component = Component(type=part["type"], args=arguments)
        found[str(part.get("name") or number)] = replace(section, dataset=component)
    return found


def _listed_pairs(arguments: Mapping[str, Any], storage: RootStorage) -> list[tuple[str, tuple[str, str]]]:
    """Return the name of GT and both paths for each line of a list of pairs; nothing without such a list."""
    listing, roots = arguments.get("meta_info_file"), roots_of(arguments)
    gt, lq = roots.get("dataroot_gt", []), roots.get("dataroot_lq", [])
    if not isinstance(listing, str) or len(gt) != 1 or len(lq) != 1:
        return []
    gt_names, _ = storage.held(gt[0], "dataroot_gt")
    lq_names, _ = storage.held(lq[0], "dataroot_lq")
    pairs = read_pair_list(listing, gt_names, lq_names, roots=[*gt, *lq])
    return [(one, (str(absolute(gt[0]) / one), str(absolute(lq[0]) / other))) for one, other in pairs]


def _has_videos(root: str, storage: RootStorage) -> bool:
    """Return whether a root is or has a video or a clip array."""
    path = absolute(root)
    if os.path.isdir(path):
        return any(videos for *_, videos in walk(path, arrays=storage.disk.arrays))
    return kind_of(path) == "video" or bool(storage.disk.clip_of("", path).files)


def _in_last_folder(name: str) -> str:
    return "/".join(nested_name(name).split("/")[-2:])


def _names(
    root: str, argument: str, storage: RootStorage, own: Callable[[str], str], report: OnProblem
) -> list[tuple[str, str]]:
    """Return the images of a root: each with its name in the set, without suffix, and its path."""
    try:
        folder = existing(root, argument)
        found, missing = storage.held(root, argument)
    except (ValueError, OSError) as error:
        report(error)
        return []
    for key in missing:
        report(f"{folder}: expected the key '{key}', listed in its meta_info, got none in data.mdb.")
    return [(own(stem(name)), str(folder / name)) for name in found]


def _files(names: Iterable[tuple[str, str]], chosen: Callable[[str], bool], report: OnProblem) -> dict[str, str]:
    """Return the selected images by their names in the set."""
    files: dict[str, str] = {}
    for name, path in names:
        if chosen(name) and (first := files.setdefault(name, path)) != path:
            report(f"{path}: expected one image for each name, got {os.path.basename(first)} as well. Remove one.")
    return files


def _paired(
    gt: Mapping[str, str], lq: Mapping[str, str], template: str, report: OnProblem, *, kind: str = "an LQ"
) -> list[tuple[str, tuple[str | None, str | None]]]:
    """Return the files for each name; those of LQ without a partner come last."""
    names = paired_names(list(gt), lq)
    if template != "{}":
        names = [posixpath.join(folder, template.replace("{}", file)) for folder, file in map(os.path.split, gt)]
    elif len(lq) > len(gt) and (groups := several_lq(list(gt), list(lq))):
        return [(name, (gt[key], lq[name])) for key, group in groups.items() for name in group]
    wanted = dict(zip(gt, names, strict=True))
    lq = keyed_as(lq, set(wanted.values()))
    pairs: list[tuple[str, tuple[str | None, str | None]]] = []
    for key, path in gt.items():
        if wanted[key] not in lq:
            report(f"{path}: expected {kind} image '{wanted[key]}' for it, got none.")
        pairs.append((key, (path, lq.get(wanted[key]))))
    used = set(wanted.values())
    for key in (key for key in lq if key not in used):
        report(f"{lq[key]}: expected a GT image for it, got none.")
        pairs.append((key, (None, lq[key])))
    return pairs


def _by_clip(files: Mapping[str, str]) -> dict[str, list[str]]:
    """Return the names of the files of each clip."""
    clips: dict[str, list[str]] = defaultdict(list)
    for key, path in files.items():
        clips[os.path.dirname(key)].append(path)
    return clips


def _check_lengths(entry: Any, arguments: Mapping[str, Any], lengths: Mapping[str, int]) -> None:
    """Raise ValueError with the names of clips that are too short for this data set and its arguments."""
    require_used(lengths, {}, arguments.get("frames"))
    if needed := known_files(entry).frames_needed:
        parameters = parameters_of(entry).values()
        defaults = {p.name: p.default for p in parameters if p.default is not inspect.Parameter.empty}
        require_frames(lengths, *needed(defaults | dict(arguments)))


def _report_gaps(clips: Mapping[str, Sequence[str]], report: OnProblem) -> None:
    for paths in clips.values():
        for before, after, lost in gaps(in_order([os.path.basename(path) for path in paths])):
            folder = os.path.dirname(paths[0])
            report(f"{folder}: expected frames without a gap, but {after} follows {before}: {lost} missing.")


def _chosen(
    arguments: Mapping[str, Any], images: Iterable[str], *, has_clips: bool, of_training: bool
) -> Callable[[str], bool]:
    """Return a function that returns whether the options select one of the ``images`` (without suffixes)."""
    known = dict.fromkeys(map(os.path.dirname, images) if has_clips else images)
    include, exclude = (
        set(match_names(arguments[name], known)) if arguments.get(name) is not None else None
        for name in ("clips", "exclude_clips")
    )
    listing = arguments.get("meta_info_file")
    listed: set[str] | None = None
    if isinstance(listing, str):
        folders = [root for roots in roots_of(arguments).values() for root in roots]
        read = read_clip_list if has_clips else read_image_list
        listed = set(read(listing, known, roots=folders))
    take = bool(arguments.get("test_mode")) or not of_training
    partition = reds_partition(arguments.get("val_partition"), take=take)

    def chosen(name: str) -> bool:
        clip = os.path.dirname(name)
        names = {clip, whole_name(clip)}
        return (
            (include is None or bool(names & include))
            and (exclude is None or not names & exclude)
            and (listed is None or bool((names if has_clips else {name}) & listed))
            and (partition is None or partition.uses(clip))
        )

    return chosen
