"""Read images from LMDBs: of BasicSR (current and 2018), EDVR (2019), OpenMMLab, and `vsr data lmdb`.

An LMDB is a folder with data.mdb and a list of its content: meta_info.txt of BasicSR and vsr, with lines
``key.png (h,w,c) level``, or meta_info.pkl of 2019. The format of 2018 (also used by traiNNer) has no list, but a shape
for every image. The key of an image is its path without suffix, '000/00000000' or '00001/0001/im4'. The keys of 2019
and of OpenMMLab are flat: '000_00000000' or '00001_0001_4'.

Data sets address an image in an LMDB like a file: 'ROOT.lmdb/000/00000000.png'.
"""

import difflib
import logging
import os
import re
import struct
import sys
import threading
import unicodedata
import weakref
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import lmdb
import numpy as np

from vsr.data.augment import Region
from vsr.data.files.lmdb_encodings import Picture
from vsr.data.files.part_names import nested_name
from vsr.data.files.plain_pickle import read_plain_pickle
from vsr.data.files.problems import collected
from vsr.data.files.roots import Clip, existing, holds_lmdb, in_order, named_clips, stem
from vsr.data.worker_status import note_file
from vsr.media.images import Array, Frame
from vsr.utils.disk_space import spread
from vsr.utils.drives import read_again
from vsr.utils.files import FileId, file_id, read_text

log = logging.getLogger(__name__)

CHECKED_AT_START = 1000  # this many evenly spaced keys are looked up before training starts
SEARCHED = 20000  # keys to search for suggestions if one is missing
LARGE_VALUE = 128 << 10  # bytes; the usual read-ahead size of Linux

_NO_KEY = "{}: expected the key '{}', listed in its meta_info, got none in data.mdb."
_META = ".meta"  # suffix of keys with shapes in an LMDB of 2018
_SHAPE = re.compile(rb"\s*([1-9]\d*)\s*,\s*([1-9]\d*)\s*,\s*(\d+)\s*")  # height, width, channels
_OTHER_KEYS = {"__keys__", "__len__"}  # lists written by other programs
_SEPTUPLET = re.compile(r"\d{5}_\d{4}")
_PROBED = 20  # this many septuplets are probed to find which of the 7 frames an LMDB stores
_LINE = re.compile(r"(\S.*?)\s+\(\s*(\d+)\s*,\s*(\d+)\s*,\s*(\d+)\s*\)(?:\s+\d+)?")


@dataclass(frozen=True)
class Listing:
    """The content of the list beside a data.mdb.

    Args:
        shape: (height, width, channels) of all images in EDVR's format of 2019: raw BGR pixels.
        shapes: The shape of each image by its key, if the shapes differ.
        described: Whether it is BasicSR's format of 2018: raw BGR pixels, with the shape of each KEY under KEY.meta.
        flat: Whether the keys have '_' between a clip and its frames.
    """

    keys: tuple[str, ...]
    shape: tuple[int, int, int] | None = None
    shapes: dict[str, tuple[int, int, int]] | None = None
    described: bool = False
    flat: bool = False

    def name_of(self, key: str) -> str:
        """Return the path of a frame, 'clip/frame'."""
        if not self.flat:
            return key
        name = nested_name(key)
        return name if name != key else "/".join(key.rsplit("_", 1))

    def key_of(self, name: str) -> str:
        """Return the key for a result of ``name_of``, or for a key itself."""
        if not self.flat:
            return name
        septuplet_key = name.replace("/im", "_").replace("/", "_")
        return septuplet_key if nested_name(septuplet_key) == name else name.replace("/", "_")

    def shape_of(self, key: str, database: "Database | None" = None) -> tuple[int, int, int] | None:
        if self.described and database is not None:
            return _described_shape(key, database)
        return self.shapes[key] if self.shapes else self.shape


class LmdbStorage:
    """Reads images from LMDBs. For the methods see ``vsr.data.files.storage.Storage``.

    Each process opens a database separately, when it reads the first image.
    """

    def __init__(self) -> None:
        self._roots: dict[str, Listing] = {}  # by absolute path; without keys for current formats
        self._open: dict[str, Database] = {}
        self._last: tuple[str, Picture] | None = None  # crops, size and read are called in a row for the same image
        self._pid = os.getpid()

    def __getstate__(self) -> dict[str, Any]:
        """Drop open databases, which cannot be sent to another process."""
        return self.__dict__ | {"_open": {}, "_last": None}

    def clips(self, root: str, argument: str) -> dict[str, Clip]:
        path, listing = self._listing(root, argument)
        files: dict[str, list[str]] = {}
        for key in listing.keys:
            clip, _, frame = listing.name_of(key).rpartition("/")
            files.setdefault(clip or ".", []).append(f"{frame}.png")
        found = {
            name: Clip(name, path if name == "." else path / name, in_order(frames)) for name, frames in files.items()
        }
        return named_clips(found, path, argument)

    def images(self, root: str, argument: str) -> list[str]:
        return list(in_order([f"{key}.png" for key in self._listing(root, argument)[1].keys]))

    def has_fast_crops(self, path: str) -> bool:
        return self._picture(path).has_fast_crops

    def read(self, path: str, region: Region | None = None) -> Frame:
        note_file(path)
        return self._picture(path).read(region)

    def size(self, path: str) -> tuple[int, int]:
        return self._picture(path).size

    def close(self) -> None:
        """Close the databases; the next read opens them again. Images that were read stay valid."""
        self._open, self._last = {}, None

    def _listing(self, root: str, argument: str) -> tuple[Path, Listing]:
        """Read and check the list of an LMDB; remember what is needed for reading its images."""
        path = existing(root, argument)
        if not holds_lmdb(path):
            raise ValueError(
                f"{argument}: expected an LMDB (a folder with data.mdb), got '{root}'. Make one from your images with "
                "`vsr data lmdb`, or set io_backend: {type: disk}."
            )
        try:
            listing = read_listing(path)
            database = self._opened(str(path))
            listing = _checked(path, listing, database)
        except ValueError as error:
            raise ValueError(f"{argument}: {error}") from error
        self._roots[str(path)] = replace(listing, keys=())
        return path, listing

    def _picture(self, path: str) -> Picture:
        if self._pid != os.getpid():  # in a forked worker, which must open the databases itself
            self.close()
            self._pid = os.getpid()
        last = self._last
        if last is None or last[0] != path:
            self._last = last = path, self._found(path)
        return last[1]

    def _found(self, path: str) -> Picture:
        root = next((root for root in self._roots if path.startswith(root + os.sep)), None)
        assert root is not None, path
        listing, name = self._roots[root], stem(path[len(root) + 1 :]).replace(os.sep, "/")
        key = listing.key_of(name)
        database = self._opened(root)
        value = database.get(key)
        if value is None:
            raise ValueError(
                f"{root}: expected the key '{key}', got none. The nearest: {', '.join(_nearest(key, database))}. "
                "Was the LMDB made from other images, or with other names?"
            )
        return Picture(value, path, shape=listing.shape_of(key, database), array=database.array)

    def _opened(self, root: str) -> "Database":
        if root not in self._open:
            self._open[root] = read_again(lambda: open_database(Path(root)), os.path.join(root, "data.mdb"))
        return self._open[root]


# --- one database --------------------------------------------------------------------------------


_DAMAGE = (lmdb.CorruptedError, lmdb.InvalidError, lmdb.PageNotFoundError, lmdb.VersionMismatchError)


class Database:
    """An LMDB opened read-only: it needs no lock file, and the folder may be read-only.

    Create it with ``open_database``. Values from ``get`` are valid as long as this object exists.
    """

    def __init__(self, path: Path) -> None:
        file = path / "data.mdb"
        check_whole(file)
        try:
            self._environment = lmdb.open(str(path), readonly=True, lock=False)
            # With small values, read-ahead wastes memory on their neighbours. Large values need read-ahead, because
            # py-lmdb touches all pages of a value, and would wait for the disk at each page.
            size = file.stat().st_size
            if size >= _memory() // 2 and size < LARGE_VALUE * len(self):
                self._environment.close()
                self._environment = lmdb.open(str(path), readonly=True, lock=False, readahead=False)
            self._transaction = self._environment.begin(buffers=True)
        except _DAMAGE as error:
            raise ValueError(f"{path}: expected an LMDB, but it cannot be opened: {error}. Make it again.") from error
        except lmdb.Error as error:  # missing permission, too little memory, unavailable disk ...
            raise OSError(f"{path}: cannot be opened: {error}. Check its permissions and its drive") from error
        self._lock = threading.Lock()  # transactions are not thread-safe; decoding happens outside

    def __len__(self) -> int:
        return self._environment.stat()["entries"]

    def get(self, key: str) -> memoryview | None:
        """Return the value of a key, in any Unicode form; None if it is missing."""
        forms = [key]
        if not key.isascii():
            forms += [unicodedata.normalize("NFC", key), unicodedata.normalize("NFD", key)]
        for form in forms:
            encoded = form.encode(errors="surrogateescape")
            with self._lock:
                value = self._transaction.get(encoded) if 0 < len(encoded) < 512 else None
            if value is not None:
                return value
        return None

    def keys(self, start: str = "") -> Iterator[str]:
        """Yield the keys in byte order, from ``start`` on."""
        with self._transaction.cursor() as cursor:
            if cursor.set_range(start.encode(errors="surrogateescape")) if start else cursor.first():
                for key in cursor.iternext(values=False):
                    yield bytes(key).decode(errors="surrogateescape")

    def array(self, data: memoryview) -> Array:
        """View a part of the memory map as uint8. The map stays open as long as the array or a view of it exists."""
        return np.asarray(_Mapped(data, self))


class _Mapped:
    """A part of the memory map for numpy: the array keeps a reference to this object, and so to the database."""

    def __init__(self, data: memoryview, database: Database) -> None:
        self.__array_interface__ = np.frombuffer(data, np.uint8).__array_interface__
        self.database = database


_databases: weakref.WeakValueDictionary[FileId, Database] = weakref.WeakValueDictionary()


def open_database(path: Path) -> Database:
    """Open an LMDB, or return it if this process has already opened it: lmdb cannot open a file twice."""
    file = path / "data.mdb"
    key = file_id(file, file.stat())
    database = _databases.get(key)
    # A database inherited from the parent process only exists as long as an array refers to it. Reading it is safe, as
    # it has no locks, but it must not be closed before the array is gone.
    if database is None:
        database = _databases[key] = Database(path)
    return database


def check_whole(file: Path) -> None:
    """Compare the size of a data.mdb with its header: reading beyond the end would kill the process (SIGBUS).

    The first two pages are headers; the one with the higher transaction number is valid. Source: LMDB
    0.9, mdb.c, MDB_page and MDB_meta.
    """
    size = file.stat().st_size
    needed = 0
    with file.open("rb") as stream:
        newest, page = -1, 0
        for _ in range(2):
            stream.seek(page)
            head = stream.read(152)
            if len(head) < 152:
                break
            magic, version = struct.unpack_from("=II", head, 16)
            if (magic, version) != (0xBEEFC0DE, 1):
                raise ValueError(f"{file}: expected an LMDB's data file, got something else. Copy or make it again.")
            page = struct.unpack_from("=I", head, 40)[0]
            last, transaction = struct.unpack_from("=QQ", head, 136)
            if transaction > newest:
                newest, needed = transaction, (last + 1) * page
    needed = max(needed, 2 * (page or 4096))
    if size < needed:
        raise ValueError(
            f"{file}: expected {needed} bytes according to its header, got {size}: the file is truncated. "
            "Copy or make it again."
        )


# --- lists of keys -------------------------------------------------------------------------------


def read_listing(path: Path) -> Listing:
    """Read the list of an LMDB's images from meta_info.txt or meta_info.pkl, or else from the database."""
    if (path / "meta_info.txt").is_file():
        listed = tuple(_text_keys(path / "meta_info.txt"))
        return Listing(listed, flat=all(nested_name(key) != key for key in listed))
    if (path / "meta_info.pkl").is_file():
        return _legacy_listing(path / "meta_info.pkl")
    database = open_database(path)
    keys = list(database.keys())
    images = tuple(key for key in keys if not key.endswith(_META) and key not in _OTHER_KEYS)
    if not images:
        raise ValueError(f"{path}: expected images, got an empty LMDB. Make it again.")
    described = next((key for key in keys if key.endswith(_META)), "")
    if described and _SHAPE.fullmatch(bytes(database.get(described) or b"")):
        return Listing(images, described=True)
    return Listing(tuple(key for key in keys if key not in _OTHER_KEYS))


def _described_shape(key: str, database: Database) -> tuple[int, int, int]:
    """Return (height, width, channels) of an image in an LMDB of 2018."""
    text = bytes(database.get(key + _META) or b"")
    match = _SHAPE.fullmatch(text)
    if match is None or match[3] not in (b"1", b"3"):
        got = repr(text[:80].decode(errors="replace")) if text else "none"
        raise ValueError(
            f"{key}: expected 'height, width, channels' under the key {key}{_META}, 1 or 3 channels, got {got}. "
            "Make the LMDB again, with `vsr data lmdb`."
        )
    return int(match[1]), int(match[2]), int(match[3])


def _text_keys(file: Path) -> list[str]:
    keys: dict[str, None] = {}
    for number, line in enumerate(read_text(file).split("\n"), start=1):
        if not line.strip():
            continue
        match = _LINE.fullmatch(line.strip())
        if match is None:
            raise ValueError(f"{file}:{number}: expected 'key.png (h,w,c) level', got '{line.strip()[:100]}'.")
        key = match[1].removesuffix(".png")
        if key in keys:
            raise ValueError(f"{file}:{number}: expected each key once, got '{key}' again. Make the LMDB again.")
        keys[key] = None
    if not keys:
        raise ValueError(f"{file}: expected lines 'key.png (h,w,c) level', got an empty file. Make the LMDB again.")
    return list(keys)


def _legacy_listing(file: Path) -> Listing:
    """Read EDVR's list of 2019: {'name', 'keys', 'resolution': 'c_h_w', or a list with one entry or one per key}."""
    meta = read_plain_pickle(file)
    keys = meta.get("keys") if isinstance(meta, dict) else None
    given = meta.get("resolution") if isinstance(meta, dict) else None
    keys = sorted(keys, key=str) if isinstance(keys, set) else keys
    texts = [given] if isinstance(given, str) else given
    if not isinstance(keys, list) or not keys or not all(isinstance(key, str) for key in keys):
        raise ValueError(f"{file}: expected a dict with a list of 'keys', got something else. Make the LMDB again.")
    if not isinstance(texts, list) or len(texts) not in (1, len(keys)):
        raise ValueError(f"{file}: expected one 'resolution' or one for each of {len(keys)} keys, got {given!r:.100}.")
    shapes = []
    for text in texts:
        match = re.fullmatch(r"([13])_([1-9]\d*)_([1-9]\d*)", str(text))
        if match is None:
            raise ValueError(f"{file}: expected resolutions '3_720_1280' (channels, height, width), got {text!r:.80}.")
        shapes.append((int(match[2]), int(match[3]), int(match[1])))
    if len(set(shapes)) == 1:
        return Listing(tuple(_septuplet_frames(keys, file.parent) or keys), flat=True, shape=shapes[0])
    return Listing(tuple(keys), flat=True, shapes=dict(zip(keys, shapes, strict=True)))


def _septuplet_frames(listed: Sequence[str], path: Path) -> list[str]:
    """Return the frame keys if the list names septuplets, as EDVR's list for Vimeo-90K does. Otherwise return [].

    EDVR's GT LMDB has only the fourth frame of each septuplet, and its LQ LMDB has all seven.
    """
    if not all(map(_SEPTUPLET.fullmatch, listed)):
        return []
    database = open_database(path)
    frames = [i for i in range(1, 8) if any(database.get(f"{name}_{i}") for name in listed[:_PROBED])]
    return [f"{name}_{i}" for name in listed for i in frames]


def _checked(path: Path, listing: Listing, database: Database) -> Listing:
    """Check a sample of the listed keys in the database. `vsr data check` checks all, and drops missing ones."""
    if found := collected():
        lost = dict.fromkeys(key for key in listing.keys if database.get(key) is None)
        found.problems += [_NO_KEY.format(path, key) for key in lost]
        return replace(listing, keys=tuple(key for key in listing.keys if key not in lost))
    listed, held = len(listing.keys), len(database)
    if listed > held:
        raise ValueError(
            f"{path}: expected the {listed} images in its meta_info, got {held} in data.mdb. "
            "One of the files is from an earlier build; copy both again, or make the LMDB again."
        )
    if listed < held and not listing.described:
        log.info("%s: its meta_info lists %d of the %d images in data.mdb; the others are ignored", path, listed, held)
    for key in spread(listing.keys, CHECKED_AT_START):
        if database.get(key) is None:
            raise ValueError(
                f"{_NO_KEY.format(path, key)} The nearest: {', '.join(_nearest(key, database))}. "
                "Copy both files again, or make the LMDB again."
            )
    return listing


def _nearest(key: str, database: Database) -> Sequence[str]:
    """Return the three keys most similar to ``key``. In a large database, search only near the key's first half."""
    start = "" if len(database) <= SEARCHED else key[: len(key) // 2]
    keys = [known for known, _ in zip(database.keys(start), range(SEARCHED), strict=False)]
    return difflib.get_close_matches(key, keys, n=3, cutoff=0.0) or ["none"]


def _memory() -> int:
    """Return the size of this machine's memory in bytes; 0 on Windows, where os.sysconf is missing."""
    if sys.platform == "win32":
        return 0
    return os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")
