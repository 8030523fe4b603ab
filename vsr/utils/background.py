"""Threads that read from an iterator or consume items, so that reading, computing and writing overlap."""

import contextlib
import functools
import queue
import threading
from collections.abc import Callable, Generator, Iterable, Iterator
from typing import Any, TypeVar

T = TypeVar("T")

_SECONDS_BETWEEN_LOOKS = 0.1  # interval for checking whether the reader has stopped, while the queue is full


@contextlib.contextmanager
def working_ahead(items: Iterable[T], most: int, name: str) -> Generator[Generator[T]]:
    """Prefetch items in a thread, keeping up to ``most`` of them ready; the block iterates over them.

    An error in the iterator is raised after the items before it. At the end of the block the thread finishes its
    current item, stops, and closes a generator.

    Args:
        items: Iterated only in the thread.
    """
    ready: queue.Queue[tuple[str, T | BaseException | None]] = queue.Queue(most)
    left = threading.Event()
    put = functools.partial(_put, ready, left)

    def work() -> None:
        try:
            for item in items:
                if not put("item", item):
                    break
            if isinstance(items, Generator):
                items.close()
            put("end")
        except BaseException as error:  # re-raised in the reader
            put("error", error)

    def read() -> Generator[T]:
        while True:
            kind, content = ready.get()
            if kind == "end":
                return
            if isinstance(content, BaseException) and kind == "error":
                raise content
            yield content  # type: ignore[misc]

    thread = threading.Thread(target=work, name=name, daemon=True)
    thread.start()
    try:
        yield read()
    finally:
        left.set()
        thread.join()


def _put(into: queue.Queue[Any], reader_left: threading.Event, kind: str, content: object = None) -> bool:
    """Wait for room in a queue; return False if its reader stops first."""
    while not reader_left.is_set():
        with contextlib.suppress(queue.Full):
            into.put((kind, content), timeout=_SECONDS_BETWEEN_LOOKS)
            return True
    return False


class _LeftError(Exception):
    """The other side has stopped, so no further items will come."""


@contextlib.contextmanager
def handing_over(take: Callable[[Iterator[T]], object], most: int, name: str) -> Generator[Callable[[T], None]]:
    """Run the consumer ``take`` in a thread, and yield a function that queues one item for it.

    The block ends when ``take`` has returned. An error in ``take`` is raised at the next item or at the end of the
    block. If the block itself fails, an error is raised in the iterator of ``take``, so that it does not complete its
    output.

    Args:
        most: Maximum number of waiting items.
    """
    waiting: queue.Queue[tuple[str, T | None]] = queue.Queue(most)
    errors: list[BaseException] = []
    ended = threading.Event()
    put = functools.partial(_put, waiting, ended)

    def items() -> Iterator[T]:
        while True:
            kind, item = waiting.get()
            if kind == "end":
                return
            if kind == "left":
                raise _LeftError
            yield item  # type: ignore[misc]

    def work() -> None:
        try:
            take(items())
        except _LeftError:
            pass
        except BaseException as error:  # re-raised in the block's thread
            errors.append(error)
        finally:
            ended.set()

    def give(item: T) -> None:
        put("item", item)
        if errors:
            raise errors[0]

    thread = threading.Thread(target=work, name=name, daemon=True)
    thread.start()
    try:
        yield give
    except BaseException:
        put("left")
        thread.join()
        raise
    put("end")
    thread.join()
    if errors:
        raise errors[0]
