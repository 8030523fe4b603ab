"""Open checkpoint files without running code, and identify files of other kinds."""

import importlib
import io
import json
import re
import sys
import zipfile
from _compat_pickle import IMPORT_MAPPING
from collections import OrderedDict
from collections.abc import Collection, Mapping
from pathlib import Path
from types import ModuleType
from typing import IO, Any

import torch
from torch import Tensor
from torch.serialization import get_unsafe_globals_in_checkpoint, safe_globals

from vsr.utils.files import atomic_write
from vsr.utils.names import OPTIONS
from vsr.utils.old_checkpoints import load_safely

# Classes of the standard library that trainers save beside tensors. The rest of that library is rejected, because some
# of its functions could do harm.
_HARMLESS = re.compile(
    r"(collections|datetime|pathlib|decimal|fractions|uuid|enum|copyreg)\..+|argparse\.Namespace|functools\.partial|"
    r"types\.SimpleNamespace|builtins\.(getattr|object|list|dict|tuple|set|frozenset|int|float|str|bool|slice|range)"
)
_NOT_RUN = "expected a checkpoint with tensors and plain values only, found {}, which was not run. {}"
_SAVE = "Save only the state_dict, on the machine where the file was made."

# Files of other kinds by their first bytes: offset, bytes, description, advice.
_SOURCE = "Use the .pth from which it was made."
_PYTORCH = "Use PyTorch weights."
_UNPACK = "Unpack it, and use the checkpoint in it."
_SIGNATURES: tuple[tuple[int, bytes, str, str], ...] = (
    (0, b"version https://git-lfs", "a pointer of Git LFS instead of the file", "Download the file: git lfs pull."),
    (0, b"7767517", "a network of ncnn (.param)", _SOURCE),
    (0, b"\x89HDF\r\n", "an HDF5 file, of Keras or MATLAB", _PYTORCH),
    (0, b"MATLAB 5.0", "a MATLAB file", _PYTORCH),
    (0, b"\x93NUMPY", "a NumPy array", _PYTORCH),
    (0, b"GGUF", "a GGUF file", _PYTORCH),
    (0, b"\x1f\x8b", "an archive (gzip)", _UNPACK),
    (0, b"7z\xbc\xaf", "an archive (7z)", _UNPACK),
    (0, b"Rar!", "an archive (rar)", _UNPACK),
    (0, b"\xfd7zXZ", "an archive (xz)", _UNPACK),
    (257, b"ustar", "an archive (tar)", _UNPACK),
    (0, b"\x89PNG", "a picture", "Use a checkpoint."),
    (0, b"\xff\xd8\xff", "a picture", "Use a checkpoint."),
    (4, b"ftyp", "a video or a picture", "Use a checkpoint."),
    (0, b"\x1aE\xdf\xa3", "a video", "Use a checkpoint."),
    (4, b"TFL3", "a TensorFlow Lite model", _PYTORCH),
)
# Files without a distinctive start, by their suffix.
_SUFFIXES = {
    ".onnx": ("an ONNX model", _SOURCE),
    ".param": ("a network of ncnn (.param)", _SOURCE),
    ".pb": ("a TensorFlow model", _PYTORCH),
    ".caffemodel": ("a Caffe model", _PYTORCH),
    ".engine": ("a TensorRT engine", _SOURCE),
    ".trt": ("a TensorRT engine", _SOURCE),
    ".yml": ("an option file", "Use a checkpoint."),
    ".yaml": ("an option file", "Use a checkpoint."),
    ".json": ("a JSON file", "Use a checkpoint."),
    ".py": ("Python code", "Use a checkpoint."),
    ".glsl": ("a shader", _PYTORCH),
    ".mlmodel": ("a Core ML model", _SOURCE),
    ".t7": ("a network of Lua Torch", _PYTORCH),
}
# Kinds of zip archives by their members; torch.save also writes a zip archive.
_MEMBERS = (
    (r"(.*/)?(serialized_exported_program\.json|models/.*\.json)", "a torch.export program (.pt2)", _SOURCE),
    (r"(.*/)?model\.weights\.h5", "a Keras model", _PYTORCH),
    (r"[^/]*\.npy", "NumPy arrays (.npz)", _PYTORCH),
    (r".*\.(pth|pt|ckpt|safetensors|bin|onnx)", "an archive (zip)", _UNPACK),
)


_TORCH_PICKLE = b"\x80\x02\x8a\nl\xfc\x9cF\xf9 j\xa8P\x19."  # start of files written by torch before 1.6
_CODE = ("code/", "constants", "traced_inputs")  # the members of a TorchScript program that are never read
_METADATA = {"written_by": "vsr"}  # of .safetensors files
ENTRY = "vsr"  # an attribute of a checkpoint, or a key of its metadata; see ``vsr.weights.trained_with``


class Unread:
    """Placeholder for an object that is neither a tensor nor a plain value: its class is never imported.

    Attributes:
        state: The object's content; for a pickled nn.Module this includes its tensors.
    """

    state: Any = None

    def __new__(cls, *_: Any) -> Any:
        return object.__new__(cls)

    def __setstate__(self, state: Any) -> None:
        self.state = state


class _UnreadDict:
    """Placeholder for objects of dict subclasses."""

    def __new__(cls, *_: Any) -> Any:
        return OrderedDict()


class _UnreadList:
    def __new__(cls, *_: Any) -> Any:
        return []


def read_file(path: Path, *, device: str = "cpu") -> Any:
    """Return the content of a .pth, .ckpt or .safetensors file, without running any code in it.

    Objects of unknown classes become ``Unread``, and so does the network of a TorchScript program. The checksums of a
    torch archive are verified.

    Args:
        device: 'meta': only read names and shapes, which is fast.

    Raises:
        ValueError: The file is damaged, or not a checkpoint; the message describes what it is, if known.
    """
    try:
        if other := other_kind(path):
            what, advice = other
            raise _RefusedError(f"{path}: expected a checkpoint of PyTorch (.pth, .safetensors), got {what}. {advice}")
        start = _start(path)  # more reliable than the suffix
        if is_safetensors(path) or (path.suffix == ".safetensors" and not start.startswith((b"PK", _TORCH_PICKLE))):
            return _safetensors(path).load_file(path)
        if device != "meta":
            _check_sums(path)
        return _read(path, _program_without_code(path), device)
    except (MemoryError, _RefusedError):
        raise
    except Exception as error:  # damaged or malicious files raise many exception types
        if isinstance(error, OSError) and error.filename is not None:  # for example missing permission
            raise
        refused = type(error).__name__ == "UnpicklingError"  # its message advises loading the file unsafely, so hide it
        reason = "" if refused else f" ({type(error).__name__}: {str(error).splitlines()[0] if str(error) else '-'})"
        raise ValueError(
            f"{path}: expected a checkpoint, could not read it{reason}. It is truncated, or something else, such as "
            "a web page. Download or copy it again."
        ) from error


def read_entries(path: Path) -> Mapping[str, Any]:
    """Return the strings and integers stored in a checkpoint, without reading its tensors; {} if it is unreadable."""
    try:
        if is_safetensors(path):
            with importlib.import_module("safetensors").safe_open(path, "pt") as file:
                return dict(file.metadata() or {})
        if not zipfile.is_zipfile(path):  # vsr writes only archives
            return {}
        content = read_file(path, device="meta")
    except Exception:  # the error is reported when the weights are read
        return {}
    entries = {**content, **getattr(content, "__dict__", {})} if isinstance(content, dict) else {}
    return {key: value for key, value in entries.items() if isinstance(value, str | int)}


def with_entries(networks: Mapping[str, Any], entries: Mapping[str, str]) -> dict[str, Any]:
    """Return the dict to save as a .pth file, with the strings ``entries`` attached for ``read_entries``.

    Other programs treat every key of a checkpoint as a network. So the strings are attributes of the dict, like the
    ``_metadata`` of a state_dict.
    """
    if not entries:
        return dict(networks)
    content = OrderedDict(networks)
    vars(content).update(entries)
    return content


def write_file(path: Path, weights: Mapping[str, Tensor], entries: Mapping[str, str] | None = None) -> None:
    """Write tensors and texts atomically: a .safetensors file has the tensors directly, others under 'params'."""
    entries = entries or {}
    path.parent.mkdir(parents=True, exist_ok=True)
    if path.suffix == ".safetensors":
        tensors = {name: value.clone().contiguous() for name, value in weights.items()}
        content = _safetensors(path).save(tensors, metadata={**_METADATA, **entries})
        with atomic_write(path) as file:
            file.write(_with_sorted_header(content))
    else:
        with atomic_write(path) as file:
            torch.save(with_entries({"params": dict(weights)}, entries), file)


def _with_sorted_header(content: bytes) -> bytes:
    """Sort the safetensors header, whose order is random. A push compares files, so equal weights need equal bytes."""
    size = int.from_bytes(content[:8], "little")
    header = json.dumps(json.loads(content[8 : 8 + size]), sort_keys=True, separators=(",", ":"), ensure_ascii=False)
    return content[:8] + header.encode().ljust(size) + content[8 + size :]


def is_written_by_vsr(path: Path, content: Mapping[Any, Any]) -> bool:
    """Return whether vsr has written a checkpoint, whatever its name is now.

    A .pth file has no marker key, because other programs read every key as a network. Its structure identifies it
    instead. vsr saves plain dicts to an open file, so the zip's inner folder is 'archive' (with 'byteorder' since torch
    2.1). BasicSR, NAFNet and FMA-Net save an OrderedDict to a path, so torch names the inner folder after the file.
    """
    if {"step", "draw", "model"} <= content.keys():  # a training state
        return True
    if is_safetensors(path):
        with importlib.import_module("safetensors").safe_open(path, "pt") as file:
            # A published folder has the options beside the weights, whether these have the mark or not.
            return _METADATA.items() <= (file.metadata() or {}).items() or path.with_name(OPTIONS).is_file()
    if type(content.get("params")) is not dict or not zipfile.is_zipfile(path):
        return False
    with zipfile.ZipFile(path) as archive:
        return "archive/byteorder" in archive.namelist()


def holds(path: Path, weights: Mapping[str, Tensor], entries: Mapping[str, str] | None = None) -> bool:
    """Return whether a file contains these tensors and entries as ``write_file`` writes them, and nothing else."""
    try:
        content = read_file(path)
    except (OSError, ValueError):
        return False
    if read_entries(path).get(ENTRY) != (entries or {}).get(ENTRY):
        return False
    if isinstance(content, dict) and content.keys() == {"params"}:
        content = content["params"]
    if not isinstance(content, dict) or content.keys() != weights.keys():
        return False
    return all(isinstance(value, Tensor) and torch.equal(value, weights[name]) for name, value in content.items())


def is_safetensors(path: Path) -> bool:
    """Return whether a file begins like a .safetensors file, whatever its suffix is."""
    return _start(path)[8:9] == b"{"


def _start(path: Path) -> bytes:
    with path.open("rb") as file:
        return file.read(512)


class _RefusedError(ValueError):
    """A known problem with the file, with a complete message."""


def other_kind(path: Path) -> tuple[str, str] | None:
    """Identify a file that is not a PyTorch checkpoint. Return (description, advice), or None if it may be one."""
    start = _start(path)
    if not start:
        return "an empty file", "Download or copy it again."
    for offset, signature, what, advice in _SIGNATURES:
        if start.startswith(signature, offset):
            return what, advice
    archive = start.startswith(b"PK")
    if archive and zipfile.is_zipfile(path):
        with zipfile.ZipFile(path) as members:
            names = members.namelist()
        for pattern, what, advice in _MEMBERS:
            if any(re.fullmatch(pattern, name) for name in names):
                return what, advice
        if _has_part(names, "constants.pkl") and not _has_part(names, "data/"):
            return "a frozen TorchScript program, whose weights are constants in its code", _SOURCE
    if start.lstrip().lower().startswith((b"<!doctype html", b"<html")):
        return "a web page", "Download the file itself, not the page that links to it."
    if archive or start.startswith(_TORCH_PICKLE):
        return None
    if start.startswith(b"\x80") and start[1:2] <= b"\x05":
        return "a plain pickle", "Convert it where it was made, by torch.save(state_dict, NEW): a pickle can run code."
    if path.suffix == ".bin":
        return "weights of ncnn or another program (.bin)", _SOURCE
    if start[:1] == b"\x08" and start[2:3] == b"\x12":  # ONNX: its first two fields are version and producer
        return _SUFFIXES[".onnx"]
    return _SUFFIXES.get(path.suffix.lower())


def _safetensors(path: Path) -> ModuleType:
    try:
        return importlib.import_module("safetensors.torch")
    except ImportError as error:
        raise _RefusedError(f"{path}: needs the package safetensors: pip install safetensors") from error


def _check_sums(path: Path) -> None:
    """Verify the CRC-32 of each part of a torch archive, which torch writes but does not check.

    Files of torch before 1.6 are not archives and have none; some programs write zeros instead.
    """
    if not zipfile.is_zipfile(path):
        return
    with zipfile.ZipFile(path) as archive:
        changed = archive.testzip()
        if changed and archive.getinfo(changed).CRC:
            raise _RefusedError(
                f"{path}: expected unchanged data, but the checksum of {changed} in it differs. "
                "Download or copy the file again."
            )


def _program_without_code(path: Path) -> bytes | None:
    """Return a file of ``torch.jit.save`` without its code; None for any other file.

    ``torch.load`` reads the rest like a network that was saved as an object.
    """
    if not zipfile.is_zipfile(path):
        return None
    kept = io.BytesIO()
    with zipfile.ZipFile(path) as program, zipfile.ZipFile(kept, "w") as archive:
        if not _has_part(program.namelist(), "constants.pkl"):
            return None
        for member in program.infolist():
            if not _has_part([member.filename], _CODE):
                archive.writestr(member.filename, program.read(member))
    return kept.getvalue()


def _has_part(members: Collection[str], start: str | tuple[str, ...]) -> bool:
    """Return whether any member's name starts with ``start``, ignoring the archive's top-level folder."""
    return any(member.partition("/")[2].startswith(start) for member in members)


def _read(path: Path, program: bytes | None, device: str) -> Any:
    """Load a file, or instead its TorchScript ``program``, with torch.load; rejected classes become placeholders."""
    stand_ins: dict[str, type] = {}
    while True:
        # Find the rejected classes first, without reading the tensors repeatedly.
        place = "meta" if stand_ins else device
        try:
            content = _load(_opened(path, program), place, stand_ins)
            return content if place == device else _load(_opened(path, program), device, stand_ins)
        except Exception as error:  # pickle.UnpicklingError, whose module is not imported here
            if type(error).__name__ != "UnpicklingError" or not _stand_in(path, program, str(error), stand_ins):
                raise


def _opened(path: Path, program: bytes | None) -> IO[bytes]:
    """Return an open file: given a path, torch.load would rely on the suffix."""
    return path.open("rb") if program is None else io.BytesIO(program)


def _load(file: IO[bytes], device: str, stand_ins: dict[str, type]) -> Any:
    with safe_globals([(stand_in, name) for name, stand_in in stand_ins.items()]), file:
        return load_safely(file, device)


def _stand_in(path: Path, program: bytes | None, error: str, stand_ins: dict[str, type]) -> bool:
    """Add placeholders for the classes in torch.load's message ``error`` to ``stand_ins``; return whether any."""
    if found := re.search(r"[Uu]nsupported (?:global: )?GLOBAL (\S+)", error):
        try:
            with _opened(path, program) as file:
                names = get_unsafe_globals_in_checkpoint(file)  # all of them at once
        except Exception:  # fails in many ways for files from before torch 1.6, or unsupported content
            name = found[1]
            names = [name if "." in name else f"builtins.{name}"]
        new = [name for name in names if name not in stand_ins]
        for name in new:
            module = name.partition(".")[0]  # torch.save may store a module under its Python 2 name
            if IMPORT_MAPPING.get(module, module) in sys.stdlib_module_names and not _HARMLESS.fullmatch(name):
                raise _RefusedError(f"{path}: {_NOT_RUN.format(name, _SAVE)}")
            stand_ins[name] = type(name, (Unread,), {})
        return bool(new)
    if found := re.search(r"Can only (SETITEM|append|extend).* but got <class '(.+?)'>", error, re.DOTALL):
        name = found[2].removeprefix(f"{__name__}.")
        if stand_ins.get(name) in (None, _UnreadDict, _UnreadList):
            return False
        stand_ins[name] = _UnreadDict if found[1] == "SETITEM" else _UnreadList
        return True
    if "Trying to call reduce" in error:
        raise _RefusedError(f"{path}: {_NOT_RUN.format('a call of a function', _SAVE)}")
    if "persistent_load" in error:
        raise _RefusedError(f"{path}: {_NOT_RUN.format('a whole network as an object', _SAVE)}")
    if "Unsupported operand" in error and zipfile.is_zipfile(path):
        raise _RefusedError(f"{path}: expected pickle_protocol 2, as in torch.save, got another. Save it again.")
    return False
