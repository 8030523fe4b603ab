"""Load checkpoints in the format from before PyTorch 1.6, in which many weights were published.

PyTorch 2.16 supports ``weights_only=True`` only for the zip format, so this module repacks an old file as a zip
archive. It only parses the pickle and never runs it. ``torch.load`` still checks it.
"""

import io
import pickletools
import zipfile
from pathlib import Path
from typing import IO, Any

import torch

_HEADERS = 3  # pickles before the content: a magic number, the format's version, and facts about the machine
_ITEM_BYTES = {
    "Bool": 1, "Byte": 1, "Char": 1, "Short": 2, "Half": 2, "BFloat16": 2, "Int": 4, "Float": 4, "Long": 8, "Double": 8,
    "ComplexFloat": 8, "ComplexDouble": 16,
}  # fmt: skip


def load_safely(source: str | Path | IO[bytes], device: str = "cpu") -> Any:
    """Return ``torch.load`` with ``weights_only=True``, of a file in either format."""
    if isinstance(source, str | Path):
        with open(source, "rb") as file:
            return load_safely(file, device)
    try:
        return torch.load(source, map_location=device, weights_only=True)
    except Exception as error:  # pickle.UnpicklingError, whose module is not imported here
        if "not in the zipfile format" not in str(error):
            raise
    source.seek(0)
    return torch.load(as_archive(source), map_location=device, weights_only=True)


def as_archive(file: IO[bytes]) -> IO[bytes]:
    """Return a file of the old format in the new one; a damaged one raises an error."""
    for _ in range(_HEADERS):
        list(pickletools.genops(file))
    content, item_bytes = _content(file)
    keys = [value for _, value, _ in pickletools.genops(file) if isinstance(value, str)]
    packed = io.BytesIO()
    with zipfile.ZipFile(packed, "w") as archive:
        archive.writestr("archive/version", "3\n")
        archive.writestr("archive/data.pkl", content)
        for key in keys:
            length = int.from_bytes(_read_tensor_bytes(file, 8), "little")
            archive.writestr(f"archive/data/{key}", _read_tensor_bytes(file, length * item_bytes[key]))
    packed.seek(0)
    return packed


def _read_tensor_bytes(file: IO[bytes], size: int) -> bytes:
    values = file.read(size)
    if len(values) < size:
        raise ValueError(f"expected {size} bytes of a tensor, got {len(values)}")
    return values


def _content(file: IO[bytes]) -> tuple[bytes, dict[str, int]]:
    """Read the next pickle. Return its bytes converted for the zip format, and the element size of each storage.

    The old format identifies a storage by ('storage', class, key, device, length, None). The zip format omits the None.
    """
    start = file.tell()
    values: list[Any] = []  # the argument of each pickle opcode so far
    remembered = {}
    item_bytes = {}
    nones = []
    last_none = 0
    for operation, value, position in pickletools.genops(file):
        if operation.name.endswith("BINPUT"):
            remembered[value] = values[-1]
            continue
        if operation.name == "NONE":
            last_none = int(position or 0) - start
        if operation.name == "BINPERSID" and values[-7:-6] == ["storage"]:
            kind, key = values[-6:-4]
            item_bytes[key] = _ITEM_BYTES[kind.partition(" ")[2].removesuffix("Storage")]
            nones.append(last_none)
        values.append(remembered[value] if operation.name.endswith("BINGET") else value)
    length = file.tell() - start
    file.seek(start)
    content = bytearray(file.read(length))
    for position in reversed(nones):
        del content[position]
    return bytes(content), item_bytes
