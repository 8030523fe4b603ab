"""Tell three kinds of errors apart: a refusal by vsr, an error in the user's code, and an unexpected one.

This file does not import PyTorch: the options and the command line need it.
"""

import bdb
import dis
import errno
import sysconfig
import tempfile
import traceback
from pathlib import Path, PurePath
from types import TracebackType

from vsr.utils.logins import without_logins

IN_A_WORKER = "Your data set has raised this in a worker of the loader."  # PyTorch passes on only the text of an error
_FROM_A_WORKER = "Original Traceback"

_BLOCKS = ("vsr.archs.", "vsr.ops.", "vsr.losses.", "vsr.metrics.")  # the user's code calls these like PyTorch
_WRONG_PATHS = (errno.ENOENT, errno.EISDIR, errno.ENOTDIR)  # other codes, such as a full disk, are not the user's

users_packages: set[str] = set()  # packages that the options import; they count as user code even if installed


class SharedError(ValueError):
    """An error that all processes raise alike, so that one report of it is enough."""


def users_error(error: BaseException) -> BaseException | None:
    """Return ``error`` if the user's code raised it, or the user's error that it wraps. Otherwise return None.

    vsr may have wrapped the error to prefix its message with an option or a sample. That prefix becomes a note.
    """
    cause: BaseException | None = error
    while cause is not None and not _is_users(cause):
        cause = cause.__cause__ if _quotes_its_cause(cause) else None
    if cause is not None and cause is not error:
        where, found, _ = str(error).partition(f": {type(cause).__name__}: ")
        if not found and str(cause):
            where, found, _ = str(error).partition(f": {cause}")
        if found:
            cause.add_note(f"vsr: {where}")
    return cause


def users_traceback(error: BaseException) -> str:
    """Format the traceback of a ``users_error``, without vsr's frames above the user's code."""
    if isinstance(error, bdb.BdbQuit):
        return "stopped: you have quit the debugger"
    first = next(filter(_is_in_users_code, _calls(error)), None)
    lines = traceback.format_exception(type(error), error, first)
    return "".join(["error in your code:\n", *lines]).rstrip()


def users_line(error: BaseException) -> str:
    """Return the user's line nearest to an error, as ' at FILE:LINE', for a refusal that quotes it; '' if none."""
    call = next(filter(_is_in_users_code, reversed(_calls(error))), None)
    return f" at {call.tb_frame.f_code.co_filename}:{call.tb_lineno}" if call else ""


def progress_of(error: BaseException) -> list[int]:
    """Return how far the user's code ran before an error. Of two calls, the one that got further compares larger."""
    return [call.tb_lasti for call in _calls(error) if _is_in_users_code(call)]


def plain_text(error: BaseException) -> str:
    """Return an error's message without the traceback that a loader's worker adds."""
    text = str(error)
    return text.rpartition(f"\n{type(error).__name__}: ")[2].strip() if _FROM_A_WORKER in text else text


def where_traceback_is(error: BaseException, log_file: Path | None = None) -> str:
    """Return a line that names the file with the traceback of an unexpected error; '' for a refusal.

    Args:
        log_file: The log that has the traceback. None: it is written to a temporary file.
    """
    # From another process, only the text of the traceback arrives. A ValueError there means a bad sample or file.
    is_remote = _FROM_A_WORKER in str(error) or type(error.__cause__).__name__.endswith("RemoteTraceback")
    is_bad_input = is_remote and isinstance(error, ValueError)
    if not isinstance(error, ValueError | RuntimeError) or _is_raised_by_vsr(error) or is_bad_input:
        return ""
    if log_file is not None:
        return f"\nThe traceback is in {log_file}"
    text = without_logins("".join(traceback.format_exception(error)))
    try:
        with tempfile.NamedTemporaryFile("w", encoding="utf-8", prefix="vsr-", suffix=".log", delete=False) as file:
            file.write(text)
    except OSError:
        return f"\n{text}"
    return f"\nThe traceback is in {file.name}"


def _is_users(error: BaseException) -> bool:
    """Return whether an error comes from the user's code, or from a library or vsr block that the user called."""
    if isinstance(error, SyntaxError):  # the file has not run, so it is in no traceback
        return bool(error.filename) and _is_users_file(str(error.filename))
    if isinstance(error, bdb.BdbQuit) or IN_A_WORKER in str(error):
        return True
    calls = _calls(error)
    own = [number for number, call in enumerate(calls) if _is_in_users_code(call)]
    if not own or (isinstance(error, OSError) and error.errno not in (None, *_WRONG_PATHS)):
        return False
    from vsr.utils.memory import out_of_memory  # imports PyTorch

    below = [_module(call) for call in calls[own[-1] :]]
    is_back_in_vsr = any(name.startswith("vsr.") and not name.startswith(_BLOCKS) for name in below)
    is_refusal = is_back_in_vsr and _is_raised_by_vsr(error)  # for example in the base class of the user's data set
    return not is_refusal and not out_of_memory(error)


def _quotes_its_cause(error: BaseException) -> bool:
    """Return whether vsr only wrapped the error's cause with more words, as opposed to replacing its message."""
    is_plain = type(error).__module__ in ("builtins", "vsr.config.reader")  # or an OptionError
    if error.__cause__ is None or not is_plain:
        return False
    return " ".join(str(error.__cause__).split()).rstrip(".") in " ".join(str(error).split())


def _is_raised_by_vsr(error: BaseException) -> bool:
    """Return whether an error comes from a ``raise`` statement of vsr, and not from an operation that has failed."""
    calls = _calls(error)
    if not calls or not _module(calls[-1]).startswith("vsr."):
        return False
    instruction = calls[-1].tb_frame.f_code.co_code[calls[-1].tb_lasti]
    return dis.opname[instruction] == "RAISE_VARARGS"


def _calls(error: BaseException) -> list[TracebackType]:
    """Return the entries of an error's traceback, the outermost first."""
    calls = []
    call = error.__traceback__
    while call is not None:
        calls.append(call)
        call = call.tb_next
    return calls


def _module(call: TracebackType) -> str:
    return str(call.tb_frame.f_globals.get("__name__"))


def _is_in_users_code(call: TracebackType) -> bool:
    package = _module(call).partition(".")[0]
    if package in ("vsr", "torch"):
        return False
    return package in users_packages or _is_users_file(call.tb_frame.f_code.co_filename)


def _is_users_file(file: str) -> bool:
    path = PurePath(file)
    if not path.is_absolute():  # generated code, a compiled library, or a cell of IPython
        return file.startswith("<ipython")
    is_installed = any(part.endswith("-packages") for part in path.parts)
    return not is_installed and not path.is_relative_to(sysconfig.get_path("stdlib"))
