"""Process several items in parallel, in order and with bounded memory."""

from collections import deque
from collections.abc import Callable, Generator, Iterable
from concurrent.futures import Executor, Future, ThreadPoolExecutor
from typing import TypeVar

Item = TypeVar("Item")
Result = TypeVar("Result")

FILE_THREADS = 8  # even with fewer cores, because reading mostly waits for the disk


def map_ahead(function: Callable[[Item], Result], items: Iterable[Item], *, threads: int = 2) -> Generator[Result]:
    """Yield ``function(item)`` in the order of the items, while threads work on the next ones; see ``map_in``."""
    return map_in(ThreadPoolExecutor(threads), function, items, ahead=threads)


def map_files(function: Callable[[Item], Result], items: Iterable[Item]) -> Generator[Result]:
    """Yield ``function(item)`` in the order of the items, for a function that reads a file or its header."""
    return map_in(ThreadPoolExecutor(FILE_THREADS), function, items, ahead=8 * FILE_THREADS)


def map_in(
    pool: Executor, function: Callable[[Item], Result], items: Iterable[Item], *, ahead: int
) -> Generator[Result]:
    """Yield ``function(item)`` in the order of the items, computed by a pool that is shut down afterwards.

    Items are read in the caller's thread, at most ``ahead`` of them before the current result. An error is raised when
    its result is due.
    """
    begun = deque[Future[Result]]()
    try:
        for item in items:
            begun.append(pool.submit(function, item))
            if len(begun) > ahead:
                yield begun.popleft().result()
        while begun:
            yield begun.popleft().result()
    finally:
        pool.shutdown(cancel_futures=True)
