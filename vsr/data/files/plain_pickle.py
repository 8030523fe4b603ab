"""Read the pickled key list of an LMDB without running code from it."""

import pickle
from pathlib import Path
from typing import Any


class _RefusedError(Exception):
    """The pickle names a class or a function."""


class _PlainUnpickler(pickle.Unpickler):
    """An unpickler that imports nothing, so that a pickle can call no function except ``set``."""

    def find_class(self, module: str, name: str) -> Any:
        if module in ("builtins", "__builtin__") and name == "set":  # how protocols below 4 store a set of keys
            return set
        raise _RefusedError(f"{module}.{name}")


def read_plain_pickle(path: Path) -> Any:
    """Return the value of a pickle file: lists, tuples, sets, dicts, text, numbers, booleans, None.

    Raises:
        FileNotFoundError: The file does not exist.
        ValueError: The file is damaged, or names a class or a function.
    """
    with path.open("rb") as file:
        try:
            return _PlainUnpickler(file).load()
        except _RefusedError as error:
            raise ValueError(
                f"{path}: expected lists, dicts, text and numbers, got {str(error)!r}, which could run code. "
                "Do not trust this file; write meta_info.txt instead, lines 'key.png (h,w,c) 1'."
            ) from error
        except Exception as error:  # pickle raises errors of any type for damaged data
            raise ValueError(
                f"{path}: expected a complete pickle, got a damaged one ({error}). Copy it again."
            ) from error
