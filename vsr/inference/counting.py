"""Report progress within a chunk: a recurrent network works for minutes on a CPU before it returns a frame."""

import contextlib
from collections.abc import Callable, Iterator, Mapping

from torch import nn

Report = Callable[[int], object]  # called with the number of new frames


def trunks_of(network: object) -> Mapping[str, nn.Module]:
    """Return the modules that run once per frame, by the name of their pass ('backward...' or 'forward...')."""
    trunks = getattr(type(network), "trunks", None)  # the class: hooks would make a compiled module compile again
    return trunks(network) if callable(trunks) else {}


@contextlib.contextmanager
def counting(network: object, steps: Callable[[], int], frames: int, report: Report | None) -> Iterator[None]:
    """Report ``frames`` frames during the block, in proportion to the work done; the last one at its end.

    Args:
        network: If it has no ``trunks``, all frames are reported at the end.
        steps: Returns how many calls of the trunks to expect, which grows if tiles become necessary.
    """
    calls = reported = 0

    def advance(to: int) -> None:
        nonlocal reported
        if report and to > reported:
            report(to - reported)
            reported = to

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1
        advance(min(frames - 1, frames * calls // steps()))

    with contextlib.ExitStack() as hooks:
        for trunk in trunks_of(network).values() if report else ():
            hooks.enter_context(trunk.register_forward_hook(count))
        yield
    advance(frames)
