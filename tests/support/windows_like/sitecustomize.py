"""Makes Linux look like Windows to vsr: for processes that have this folder in PYTHONPATH, and all that they start.

What vsr's modules import lacks the modules, functions and signals that Windows lacks, ``sys.platform`` is 'win32', and
processes can only be spawned. Other libraries see Linux: Python's own could not start a process otherwise.
"""

import builtins
import multiprocessing.context
import os
import signal
import sys
from collections.abc import Mapping, Sequence
from types import ModuleType
from typing import Any

MODULES = ("fcntl", "resource", "pwd", "grp", "termios", "tty", "pty", "syslog", "multiprocessing.forkserver")
FUNCTIONS = {
    "os": (
        "fork", "forkpty", "register_at_fork", "getuid", "geteuid", "getgid", "getegid", "getpgid", "getpgrp", "setsid",
        "killpg", "chown", "fchown", "fchmod", "sync", "statvfs", "sysconf", "sched_getaffinity", "getloadavg", "nice",
        "uname", "mkfifo", "wait", "O_NOFOLLOW", "O_NONBLOCK", "O_DIRECTORY", "O_CLOEXEC",
    ),
    "signal": ("pthread_sigmask", "alarm", "setitimer", "SIGKILL", "SIGHUP", "SIGUSR1", "SIGUSR2", "SIGALRM"),
    "sys": (),
}  # fmt: skip


class Poorer(ModuleType):
    """A module without some of its names."""

    def __init__(self, module: ModuleType, missing: Sequence[str], changed: Mapping[str, Any]) -> None:
        self.__dict__.update(_module=module, _missing=missing, **changed)

    def __getattr__(self, name: str) -> Any:
        if name in self._missing:
            raise AttributeError(f"module '{self._module.__name__}' has no attribute '{name}' on Windows")
        return getattr(self._module, name)

    def __setattr__(self, name: str, value: Any) -> None:
        setattr(self._module, name, value)


CHANGED = {"os": {"O_BINARY": 0}, "signal": {}, "sys": {"platform": "win32"}}
POORER = {
    module.__name__: Poorer(module, FUNCTIONS[module.__name__], CHANGED[module.__name__])
    for module in (os, signal, sys)
}
_import = builtins.__import__


def import_for_windows(
    name: str, globals: Any = None, locals: Any = None, fromlist: Sequence[str] | None = (), level: int = 0
) -> Any:
    if str((globals or {}).get("__name__")).partition(".")[0] != "vsr" or level:
        return _import(name, globals, locals, fromlist, level)
    if name in MODULES or any(f"{name}.{part}" in MODULES for part in fromlist or ()):
        raise ModuleNotFoundError(f"No module named '{name}' on Windows", name=name)
    return POORER.get(name) or _import(name, globals, locals, fromlist, level)


def refuse(*_: object, **__: object) -> None:
    error = OSError(22, "A required privilege is not held by the client")
    error.winerror = 1314
    raise error


builtins.__import__ = import_for_windows
os.symlink = refuse
multiprocessing.context._concrete_contexts = {"spawn": multiprocessing.context._concrete_contexts["spawn"]}
multiprocessing.get_all_start_methods = lambda: ["spawn"]
multiprocessing.set_start_method("spawn")
