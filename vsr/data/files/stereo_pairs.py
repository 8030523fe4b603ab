"""Build the index of a data set of stereo pairs: find the views below GT and LQ, and match their pairs by name."""

from collections.abc import Mapping
from dataclasses import replace

from vsr.data.files.images import Storage
from vsr.data.files.index import Index, Pictures, Side
from vsr.data.files.listing import even_if_own, without_garbage_collection
from vsr.data.files.name_lists import read_image_list
from vsr.data.files.names import log_left_out, pick, same_names, unpaired
from vsr.data.files.pairs import PairReader
from vsr.data.files.picture_files import file_and_side
from vsr.data.files.problems import reported
from vsr.data.files.roots import absolute, existing
from vsr.data.files.stereo_layouts import Views, find_views
from vsr.data.files.stereo_packing import PackedViews

GT, LQ = "dataroot_gt", "dataroot_lq"
VIEWS = {GT: ("hr0", "hr1"), LQ: ("lr0", "lr1")}  # left, right


@without_garbage_collection()
def index_of_views(
    gt: str | None, lq: str | None, reader: PairReader, meta_info_file: str | None, *, is_degraded: bool
) -> Index:
    """Return the stereo pairs below the roots; for the arguments see ``PairedStereoImageDataset``."""
    roots = {argument: root for argument, root in ((GT, gt), (LQ, lq)) if root is not None}

    def find() -> tuple[dict[str, Views], list[str]]:
        found = _views(roots, reader.storage, is_degraded=is_degraded)
        return found, _chosen_keys(found, roots, meta_info_file) if found else []

    found, keys = even_if_own(find, by_name=meta_info_file is not None)
    sides = {name: Side.below(absolute(roots[name]), replace(views, keys=keys)) for name, views in found.items()}
    return Index(reader, pictures=[Pictures("", keys, sides.get(GT), sides.get(LQ))], views=2)


def _views(roots: Mapping[str, str], storage: Storage, *, is_degraded: bool) -> dict[str, Views]:
    """Find the views below each root; ``roots`` and the result are by the name of the option."""
    packed = isinstance(storage, PackedViews)
    found: dict[str, Views] = {}
    images: dict[object, list[str]] = {}  # by folder, to list it once: patches have the same root for GT and LQ
    for argument, root in roots.items():
        with reported():
            folder = existing(root, argument)
            if folder not in images:
                images[folder] = storage.images(root, argument)
            official = VIEWS[GT if is_degraded else argument]  # at scale 1 GT stands in for LQ
            views = find_views(images[folder], official, argument, root, packed=packed)
            found[argument] = views.spelled_as(found[GT].keys if GT in found else [])
    examples = [views.of(views.keys[0]) for views in found.values() if views.keys]
    if packed and examples and all(file_and_side(left)[1] is None for left, _ in examples):
        raise ValueError(
            f"frame_packing: expected pictures that hold both views, got a file for each view, such as "
            f"{' and '.join(examples[0])}. Remove it."
        )
    return found


def _chosen_keys(found: Mapping[str, Views], roots: Mapping[str, str], meta_info_file: str | None) -> list[str]:
    """Return the names of the pairs to use, which GT and LQ must both have."""
    keys = found[GT if GT in found else LQ].keys
    if meta_info_file is not None:
        known = dict.fromkeys(keys)
        keys = pick(read_image_list(meta_info_file, known), known, f"meta_info_file {meta_info_file}")
        log_left_out(f"meta_info_file {meta_info_file}", known, keys, "pairs")
    if len(found) == 1:
        return keys
    lq_keys = found[LQ].keys
    if meta_info_file is not None:  # then LQ may have more pairs
        chosen = set(keys)
        lq_keys = [key for key in lq_keys if key in chosen]
    gt_paths = ((key, absolute(roots[GT]) / found[GT].of(key)[0]) for key in keys)
    lq_paths = ((key, absolute(roots[LQ]) / found[LQ].of(key)[0]) for key in lq_keys)
    hint = "Complete the folders, or select by meta_info_file."
    if same_names(keys, lq_keys, "pairs", hint, unpaired(gt_paths, lq_paths, "pair")):
        return keys
    return sorted(set(keys) & set(lq_keys))
