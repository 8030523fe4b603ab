"""Choose frame indices: a padded window around a frame, or an evenly spaced sample of a clip or a set."""

from collections.abc import Iterator, Sequence
from typing import Any

from vsr.registry import suggest

PADDINGS = ("replicate", "reflection", "reflection_circle", "circle")


def shortest_clip(num_frame: int, padding: str) -> int:
    """Return the minimum number of frames of a clip with which every window can be filled.

    Raises:
        ValueError: ``padding`` is unknown, or ``num_frame`` is not odd and positive.
    """
    if padding not in PADDINGS:
        raise ValueError(
            f"padding: expected one of {', '.join(PADDINGS)}, got {padding!r}.{suggest(str(padding), PADDINGS)}"
        )
    if num_frame < 1 or num_frame % 2 == 0:
        raise ValueError(f"num_frame: expected an odd number, got {num_frame}. A window needs a centre frame.")
    return {"replicate": 1, "reflection": num_frame // 2 + 1}.get(padding, num_frame)


def generate_frame_indices(index: int, total: int, num_frame: int, padding: str = "reflection") -> list[int]:
    """Return the positions of the ``num_frame`` frames in the window around frame ``index``.

    At frame 0 of a long clip, for a window of 5:

    - ``replicate``: 0 0 0 1 2, repeats the end frame;
    - ``reflection``: 2 1 0 1 2, mirrored at the end frame;
    - ``reflection_circle``: 4 3 0 1 2, continues after the other end of the window, mirrored;
    - ``circle``: 3 4 0 1 2, the same in forward order.

    Source: ``generate_frame_indices`` of BasicSR; all published results use its windows.

    Args:
        index: Position of the centre frame in its clip, from 0.
        num_frame: Window length, odd.

    Raises:
        ValueError: An argument is out of range, or the clip is too short for this window and padding.
    """
    shortest_clip(num_frame, padding)
    if not 0 <= index < total:
        raise ValueError(f"index: expected 0 to {total - 1}, the frames of the clip, got {index}.")
    half = num_frame // 2
    last = total - 1
    indices = []
    for i in range(index - half, index + half + 1):
        if i < 0:
            before = {"replicate": 0, "reflection": -i, "reflection_circle": index + half - i, "circle": num_frame + i}
            indices.append(before[padding])
        elif i > last:
            after = {
                "replicate": last,
                "reflection": 2 * last - i,
                "reflection_circle": index - half - (i - last),
                "circle": i - num_frame,
            }
            indices.append(after[padding])
        else:
            indices.append(i)
    if min(indices) < 0 or max(indices) > last:
        raise ValueError(
            f"padding: expected a clip long enough for windows of num_frame {num_frame} with {padding!r}, "
            f"got a clip of {total} frame{'s' * (total != 1)}. Use padding: replicate for short clips."
        )
    return indices


def spread(items: Sequence[Any], count: int) -> Iterator[Any]:
    """Yield up to ``count`` items, evenly spaced, including the first and the last."""
    count = min(len(items), count)
    for i in range(count):
        yield items[round(i * (len(items) - 1) / max(1, count - 1))]
