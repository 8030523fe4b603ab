"""Group the sub-images and the sizes of each photo or clip: they share pixels, so a split must not divide them."""

import posixpath
from collections import defaultdict
from collections.abc import Sequence

from vsr.data.files.part_names import source_name, whole_name
from vsr.data.files.roots import stem
from vsr.tools.new_recipe.items import Item, Material
from vsr.tools.new_recipe.kinds import is_sub_image
from vsr.tools.prepare.stereo_sets import PATCH

_OWN_VALIDATION = "Move them into a folder train, and put other pictures into a folder val beside it"


def by_source(material: Material, items: Sequence[Item]) -> list[list[Item]]:
    """Return the items in groups, in their order. Most are alone in theirs.

    Raises:
        ValueError: The photos cannot be divided: all are parts of one, or nothing shows their sources.
    """
    are_photos = material.kind == "photos"
    if are_photos and items and all(map(_is_stereo_patch, items)):
        raise ValueError(
            "--data: expected whole pictures, got stereo patches, which overlap and whose names show no source. "
            f"{_OWN_VALIDATION}."
        )
    names = [item.clip.name if item.clip else stem(item.name) for item in items]
    sources = _across_folders(names)
    if len(set(sources)) == 1:  # only the folders tell them apart: a/image_s001, b/image_s001
        sources = list(map(source_name, names))
    has_one_source = len(set(sources)) == 1 < len(set(names))
    if has_one_source and _are_numbered(names, items):
        sources = names
    elif has_one_source and are_photos:
        raise ValueError(
            f"--data: expected parts of several photos, got only sub-images or sizes of {sources[0]}, which overlap. "
            f"{_OWN_VALIDATION}."
        )
    members = defaultdict(set)
    for source, name in zip(sources, names, strict=True):
        members[source].add(name)
    groups = defaultdict(list)
    for source, item in zip(sources, items, strict=True):
        has_parts = len(members[source]) > 1
        groups[source, "" if has_parts else item.name].append(item)  # the shots of a whole clip stay apart
    return list(groups.values())


def _across_folders(names: Sequence[str]) -> list[str]:
    """Return the source of each name: 0001 for HR/0001 beside HR_sub/0001_s001, but a/0001 beside b/0001."""
    lasts = [posixpath.basename(name) for name in names]
    with_parts = {source_name(last) for last in lasts if source_name(last) != last}
    return [
        source_name(last) if source_name(last) in with_parts else source_name(name)
        for name, last in zip(names, lasts, strict=True)
    ]


def _are_numbered(names: Sequence[str], items: Sequence[Item]) -> bool:
    """Return whether _s001, _s002 ... number whole photos or clips, such as one of each subject."""
    have_numbers = all(whole_name(name) != name for name in names)
    return have_numbers and not any(is_sub_image(name, item.size) for name, item in zip(names, items, strict=True))


def _is_stereo_patch(photo: Item) -> bool:
    is_view = posixpath.basename(stem(photo.name)) in ("hr0", "hr1")
    return is_view and photo.size in [(scale * PATCH[0], scale * PATCH[1]) for scale in (2, 3, 4)]
