"""Keep the tracks of a recording in sync, even if its timestamps restart, jump or are damaged."""

import bisect
import itertools
import math
from collections.abc import Sequence
from dataclasses import dataclass
from fractions import Fraction

LONGEST_GAP = 10  # seconds; as in ffmpeg, a longer gap without sound counts as a timestamp jump in a recording
_LOOK_AHEAD = 32  # timestamps count as outliers if they return to normal within this many packets
_APART = 3.0  # seconds by which neighbouring packets of two tracks may differ
_CONTINUES = 0.5  # a packet continues its track if it is within this many seconds of its expected time


@dataclass(frozen=True)
class Clock:
    """The timestamp jumps of a video, in seconds. The "steady time" is the stored time with these jumps removed.

    Args:
        jumps: The steady time of the first frame after each jump.
        shifts: The steady time minus the stored time. There is one value before the first jump, and one after each.
        packets, times: The numbers of the frames' packets and the frames' steady times, both ascending.
    """

    jumps: tuple[float, ...] = ()
    shifts: tuple[float, ...] = (0.0,)
    packets: tuple[int, ...] = ()
    times: tuple[float, ...] = ()

    def steady(self, time: float, after: int, expected: float | None) -> float:
        """Return the steady time of a packet of sound or subtitles.

        Near a jump, the packet's position in the file does not show whether it belongs before or after the jump.

        Args:
            time: The stored time of the packet.
            after: Number of video packets before it in the file.
            expected: The steady time at which the packet before it ends; None: unknown.
        """
        if not self.jumps:
            return time
        now = self.times[min(bisect.bisect_left(self.packets, after), len(self.times) - 1)]
        first, last = (bisect.bisect_right(self.jumps, now + apart) for apart in (-_APART, _APART))
        choices = [time + shift for shift in self.shifts[first : last + 1]]
        if expected is not None and any(abs(choice - expected) < _CONTINUES for choice in choices):
            now = expected
        return min(choices, key=lambda choice: abs(choice - now))


def has_long_gap(times: Sequence[int], unit: Fraction) -> bool:
    """Return whether these ascending times, in units of ``unit`` seconds, have a gap above ``LONGEST_GAP``."""
    return max((later - time for time, later in itertools.pairwise(times)), default=0) * unit > LONGEST_GAP


def mended_times(times: Sequence[float | None], lengths: Sequence[float], tolerance: float) -> list[float]:
    """Replace missing time stamps, and short runs of outliers, with the end of the previous packet.

    Args:
        lengths: The duration of each packet.
        tolerance: A time that deviates by more than this may be an outlier.
    """

    def returns(number: int, expected: float) -> bool:
        for later in range(number + 1, min(number + _LOOK_AHEAD, len(times))):
            expected += lengths[later - 1]
            time = times[later]
            if time is not None and abs(time - expected) <= tolerance:
                return True
        return False

    if not times:
        return []
    first = next((number for number, time in enumerate(times) if time is not None), 0)
    expected = (times[first] or 0) - sum(lengths[:first])
    result = []
    for number, time in enumerate(times):
        if time is None or (abs(time - expected) > tolerance and returns(number, expected)):
            time = expected
        result.append(time)
        expected = time + lengths[number]
    return result


def steady_times(
    times: Sequence[int | None], packets: Sequence[int], heard: Sequence[tuple[float, float]], step: Fraction,
    unit: Fraction, *, recording: bool,
) -> tuple[tuple[int, ...], Clock]:  # fmt: skip
    """Return strictly ascending times of frames, and the clock that keeps the other tracks in step with them.

    After a jump, the next frame follows at once, or as soon as the sound from before the jump has ended.

    Args:
        times, packets, heard: See ``FrameIndex``.
        step: The duration of a frame, in units of the times.
        unit: The unit of the times, in seconds.
        recording: Whether times may also jump forward; in other files a long gap is a still picture.
    """
    known = [time for time in times if time is not None]
    ascending = all(time < later for time, later in itertools.pairwise(known))
    frame = float(step)
    second = float(1 / unit)
    longest = max(LONGEST_GAP * second, LONGEST_GAP * frame) if recording else float("inf")
    stored = mended_times(times, [frame] * len(times), longest if ascending else 2 * frame)
    last = round(stored[0])
    moved: list[int] = []
    jumps: list[int] = []
    shifts = [0]
    for number, packet in enumerate(packets):
        time = round(stored[number]) + shifts[-1]
        if not -1.5 * frame < time - last <= longest:
            # a frame's packet is only complete when the next one begins
            lengths, ends = zip((0, -math.inf), *heard[max(0, packets[number - 1] - 2) : packet + 1], strict=True)
            starts_again = time < last
            is_silent_gap = (sum(lengths) + _APART) * second < time - last
            if starts_again or is_silent_gap:
                sound_left = max(ends) * second + shifts[-1] - last
                pause = sound_left if starts_again and sound_left > _CONTINUES * second else frame
                jumps.append(last + max(1, round(pause)))
                shifts.append(shifts[-1] + jumps[-1] - time)
                time = jumps[-1]
        moved.append(time)
        last = max(last, time)
    nudge = max(1, round(step / 2))  # a frame that is not later than the previous frame is placed this far after it
    result = tuple(itertools.accumulate(moved, lambda before, time: time if time > before else before + nudge))
    if not jumps:
        return result, Clock()
    begins, moves, shown = (tuple(value / second for value in values) for values in (jumps, shifts, result))
    return result, Clock(begins, moves, tuple(sorted(packets)), shown)
