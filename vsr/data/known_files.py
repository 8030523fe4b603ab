"""Optional attributes by which a data set lists its files, for fingerprints, inventories and overlap detection."""

from collections.abc import Callable, Mapping, Sequence
from typing import Any

from vsr.data.files.clips import ClipSet
from vsr.data.files.extras import Extras
from vsr.data.files.images import Storage
from vsr.data.files.pairs import Pair, PairReader
from vsr.data.files.roots import Clip
from vsr.interfaces import DataSet, with_defaults


class KnownFiles(DataSet):
    """The entries are optional: missing ones are not compared. vsr's own data sets define those that apply.

    Paths have the form used by the set's storage: for an image in an LMDB they start with the LMDB's folder.
    """

    clips: ClipSet | Sequence[Clip] | None = None  # of a set of clips; a ClipSet provides all following entries
    sharp: ClipSet | None = None  # the same clips in LQ without blur
    storage: Storage | None = None  # reads ``clips`` if they are no ClipSet
    reader: PairReader | None = None  # reads the files below
    named_pairs: Callable[[], list[tuple[str, Pair]]] | None = None  # key and files of every image
    views: Callable[[int], Sequence[Pair]] | None = None  # the files of one item; of stereo pairs left and right
    gt_images: Callable[[], list[tuple[str, str]]] | None = None  # name and path of every GT image, for single images
    stored_files: Callable[[], Mapping[str, str]] | None = None  # path of every file by a name relative to the roots
    extras: Extras | None = None  # the files of the option extra
    view_files: Sequence[str] | None = None  # like gt_files, for both views of stereo pairs
    sample_sizes: Mapping[tuple[int, int], str] = {}  # the LQ sizes of training samples, each with a file or clip
    keys: Sequence[str] = ()  # the key of each sample
    # Class method: how many frames a clip must have with these arguments, and which of them require it.
    frames_needed: Callable[[Mapping[str, Any]], tuple[int, str]] | None = None


def known_files(dataset: object) -> KnownFiles:
    """Return a view of a data set, or of its class, with every entry."""
    return with_defaults(dataset, KnownFiles)


def parts_of(dataset: object) -> dict[str, Any]:
    """Return the data sets of which a data set is composed, by name; an ordinary one is returned itself, named ''."""
    return dict(with_defaults(dataset, DataSet).parts or {"": dataset})
