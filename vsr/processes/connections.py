"""End the connections of this process's gloo groups.

gloo offers no way to abort an exchange but its timeout, which a suspended job would meet. But an exchange fails as soon
as its connection ends, and the process can then save its state and report the error.
"""

import contextlib
import os
import socket
import stat
from collections.abc import Iterator
from typing import NamedTuple

_DESCRIPTORS = "/dev/fd"  # lists the open files of a process, on Linux and macOS


class _Socket(NamedTuple):
    """An open socket. The inode tells it from a later one with the same descriptor."""

    descriptor: int
    inode: int


class Connections:
    """The sockets that this process has opened in ``recording``."""

    def __init__(self) -> None:
        self._sockets: set[_Socket] = set()

    @property
    def can_end(self) -> bool:
        """Whether any connection was found. Windows lists no sockets, and gloo can be set to connect later."""
        return any(True for _ in self._connected())

    @contextlib.contextmanager
    def recording(self) -> Iterator[None]:
        """Record the sockets that are opened in this block."""
        before = _open_sockets()
        yield
        self._sockets = _open_sockets() - before

    def end(self) -> None:
        """End the connections, from any thread. gloo still owns their descriptors."""
        for connection in self._connected():
            with contextlib.suppress(OSError):  # the other side has just ended it
                connection.shutdown(socket.SHUT_RDWR)

    def _connected(self) -> Iterator[socket.socket]:
        for found in self._sockets & _open_sockets():
            with contextlib.suppress(OSError), socket.socket(fileno=os.dup(found.descriptor)) as connection:
                connection.getpeername()  # fails for a socket that only listens
                yield connection


def _open_sockets() -> set[_Socket]:
    found = set()
    for name in os.listdir(_DESCRIPTORS) if os.path.isdir(_DESCRIPTORS) else ():
        with contextlib.suppress(OSError):  # that of the listing itself is closed by now
            status = os.fstat(int(name))
            if stat.S_ISSOCK(status.st_mode):
                found.add(_Socket(int(name), status.st_ino))
    return found
