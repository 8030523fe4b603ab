"""Choose the frames of a clip that the options ask for, and report all clips that are too short in one message."""

import json
from collections.abc import Collection, Mapping, Sequence

from vsr.data.files.folders import note_change
from vsr.utils.text import and_more

NAMED = 200  # clips named in a message; the others are counted
OMIT = "exclude them by exclude_clips"


def used_range(name: str, total: int, count: int | None, frames: Sequence[int] | None) -> slice:
    """Return the frames that the meta file's count and ``frames`` [first, last] select; last may be too high."""
    if count is not None:
        if not 1 <= count <= total:
            raise ValueError(
                f"meta_info_file: clip '{name}': expected {count} frames, found {total}. Correct the line."
            )
        total = count
    if frames is None:
        return slice(0, total)
    if len(frames) != 2:
        raise ValueError(f"frames: expected [first, last], got {list(frames)}.")
    first, last = (position + total if position < 0 else position for position in frames)
    last = min(last, total - 1)
    if not 0 <= first <= last:
        raise ValueError(
            f"frames: expected [first, last] that begins within the {total} frames of clip '{name}' "
            f"(0 to {total - 1}; -1 is the last), got {list(frames)}."
        )
    return slice(first, last + 1)


def require_frames(
    lengths: Mapping[str, int], needed: int, what: str, *, change: str = "Lower num_frame", omit: str = OMIT
) -> None:
    """Raise ValueError if clips have fewer than ``needed`` frames, listing them in the format of exclude_clips.

    Args:
        what: The options that require it, such as 'num_frame 5'.
        change: Advice other than excluding clips.
        omit: Advice on how to exclude several clips.
    """
    short = {name: length for name, length in lengths.items() if length < needed}
    if not short:
        return
    least, most = min(short.values()), max(short.values())
    if len(short) == 1:
        raise ValueError(
            f"clip '{next(iter(short))}': expected {needed} or more frames for {what}, got {least}. "
            f"Add it to exclude_clips, or {change[0].lower()}{change[1:]}."
        )
    got = f"{least}" if least == most else f"{least} to {most}"
    if len(short) == len(lengths):
        longest = next(name for name, length in short.items() if length == most)
        raise ValueError(
            f"clips: expected {needed} or more frames for {what}, all {len(short)} clips have fewer: {got}; "
            f"'{longest}' is the longest. {change}."
        )
    raise ValueError(
        f"clips: expected {needed} or more frames for {what}, {len(short)} of {len(lengths)} clips have fewer: {got}. "
        f"{change}, or {omit}: {listed(short)}"
    )


def require_used(
    lengths: Mapping[str, int], counts: Mapping[str, int | None], frames: Sequence[int] | None, *, omit: str = OMIT
) -> None:
    """Raise ValueError if several clips have fewer frames than a list or the option ``frames`` requires.

    A single clip is reported later, with more details.

    Args:
        counts: Number of frames in meta_info_file, by clip.
        frames: [first, last] frame to use of each clip; None: all.
    """
    wrong = [name for name, length in lengths.items() if (counts.get(name) or 0) > length]
    if len(wrong) > 1:
        raise ValueError(
            f"meta_info_file: expected no more frames than exist, {len(wrong)} of {len(lengths)} clips have fewer "
            f"than listed. Complete them, or correct the list: {listed(wrong)}"
        )
    if frames is None or len(frames) != 2:
        return
    used = {name: counts.get(name) or length for name, length in lengths.items()}
    first, last = frames
    needed = max(first + 1, -first, -last)  # the range may end beyond a clip
    if sum(length < needed for length in used.values()) > 1:
        require_frames(used, needed, f"frames {list(frames)}", change="Change frames", omit=omit)


def note_early_ends(names: Collection[str], frames: Sequence[int] | None) -> None:
    """Log the clips that end before the last of ``frames``."""
    if names:
        text = f"frames {frames}: these clips are shorter, and are used to their end: {and_more(names)}"
        note_change(text)


def listed(names: Collection[str], most: int = NAMED) -> str:
    """Return up to ``most`` names as a YAML list, quoting names such as 001."""
    quoted = [json.dumps(name, ensure_ascii=False) for name in list(names)[:most]]
    return f"[{', '.join(quoted)}]" + (f" and {len(names) - most} more" if len(names) > most else "")
