"""Draw a contact sheet that shows what degradations do to a clip."""

import contextlib
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

import cv2
import numpy as np

from vsr.data.augment import Planes, Region
from vsr.data.degradations.pipeline import Degradations
from vsr.data.files.clips import ClipSet
from vsr.data.files.roots import absolute
from vsr.data.sets.train_clips import affecting_frames
from vsr.media.images import Array, Frame, as_rgb8, read_image

Stages = Sequence[Mapping[str, Any]]

FRAMES = 8  # frames to degrade, enough for the effects of codecs and frame patterns
SHOWN = 3  # number of consecutive frames whose enlarged detail is shown
DETAIL, ZOOM = 96, 3  # side of a detail in pixels of LQ, and its magnification
_LABEL, _GAP = 24, 6  # pixels on the sheet


def contact_sheet(
    clip: str,
    rows: Mapping[str, Stages],
    *,
    scale: int = 1,
    first: int = 0,
    draws: int = 1,
    seed: int = 0,
    show_bands: Sequence[int] = (),
) -> Frame:
    """Return a uint8 RGB sheet with a row per list of degradations: a frame, and a detail of it and of the next two.

    The detail is taken where the motion is largest. The first row shows the original clip in the size of LQ.

    Args:
        clip: A video file, a clip array, or a folder of frames; if it has several clips, the first is used.
        rows: Lists of degradations, as in a data set, by the labels of their rows.
        scale, first, draws, seed: See the help of ``vsr data degrade``.
        show_bands: The bands for red, green and blue within ``reading_as("bands")``; empty: the first three.

    Raises:
        FileNotFoundError: The clip does not exist.
        ValueError: A degradation or argument is unknown, or the clip is too small or too short.
    """
    if first < 0 or draws < 1:
        raise ValueError(f"first, draws: expected 0 or more and 1 or more, got {first} and {draws}.")
    lists = {"original": Degradations([], scale=scale)}
    lists |= {label: Degradations(stages, scale=scale) for label, stages in rows.items()}
    found = ClipSet(
        dataroot_gt=clip, dataroot_lq=clip if scale == 1 else None, scale=scale, gt_downscale=1, filename_tmpl="{}",
        meta_info_file=None, clips=None, exclude_clips=None, frames=None, io_backend=None, exact=False,
        most=first + FRAMES,
    )  # fmt: skip
    pair = found.clips[0]
    if len(pair) < first + SHOWN or min(pair.size) < 16:
        raise ValueError(
            f"{clip}: expected {first + SHOWN} frames or more of 16 pixels or more in LQ, got {len(pair)} frames of "
            f"{pair.size[0]}x{pair.size[1]}. Choose another clip, --first or --scale."
        )
    positions = range(first, len(pair))
    whole = Region(0, 0, *pair.size)
    strips = []
    detail = None
    for label, degradations in lists.items():
        for draw in range(draws if degradations.stages else 1):
            sources = affecting_frames(degradations, pair, positions)
            rng = np.random.default_rng((seed, draw))
            degraded, _ = degradations.degrade_crop(found.reader.gt, sources, pair.size, whole, rng)
            lq = [_shown(frame.lq, show_bands) for frame in degraded]
            detail = detail or _liveliest(lq)
            strips.append(_row(label if draws == 1 or not degradations.stages else f"{label}, {draw + 1}", lq, detail))
    return np.concatenate(strips)


def _shown(planes: Planes, bands: Sequence[int]) -> Planes:
    """Return three of the planes (c, h, w) as uint8."""
    if max(bands, default=0) >= len(planes):
        raise ValueError(f"val.show_bands: expected bands from 0 to {len(planes) - 1}, got {list(bands)}.")
    return as_rgb8(planes.transpose(1, 2, 0), bands).transpose(2, 0, 1)


def _liveliest(frames: Sequence[Planes]) -> Region:
    """Return the region of a clip in which the displayed frames differ most."""
    side = min(DETAIL, *frames[0].shape[1:])
    change = sum(np.abs(frames[i + 1].astype(np.float32) - frames[i]).mean(0) for i in range(SHOWN - 1))
    return largest_square(np.asarray(change), side)


def largest_square(values: Array, side: int) -> Region:
    """Return the square in which values (h, w) have the largest sum."""
    height, width = values.shape
    means = cv2.boxFilter(values, -1, (side, side), anchor=(0, 0))  # of the square that starts at each pixel
    inner = means[: height - side + 1, : width - side + 1]
    top, left = np.unravel_index(inner.argmax(), inner.shape)
    return Region(int(top), int(left), side, side)


def _row(label: str, frames: Sequence[Planes], detail: Region) -> Frame:
    side = ZOOM * DETAIL
    height, width = frames[0].shape[1:]
    whole = frames[0].transpose(1, 2, 0).copy()
    cv2.rectangle(whole, (detail.left, detail.top), (detail.right, detail.bottom), (255,) * 3)
    parts = [cv2.resize(whole, (max(1, round(side * width / height)), side), interpolation=cv2.INTER_AREA)]
    for frame in frames[:SHOWN]:
        part = np.ascontiguousarray(detail.of(frame).transpose(1, 2, 0))
        parts.append(cv2.resize(part, (side, side), interpolation=cv2.INTER_NEAREST))
    gap = np.full((side, _GAP, 3), 32, np.uint8)
    strip = np.concatenate([piece for part in parts for piece in (part, gap)], 1)
    return np.concatenate((title_bar(label, strip.shape[1]), strip))


def title_bar(label: str, width: int) -> Frame:
    """Return a dark strip with a text."""
    title = np.full((_LABEL, width, 3), 32, np.uint8)
    cv2.putText(title, label, (6, _LABEL - 7), cv2.FONT_HERSHEY_SIMPLEX, 0.5, (235,) * 3, 1, cv2.LINE_AA)
    return title


def check_sheet_file(file: Path, clip: str) -> None:
    """Raise an error unless ``file`` is outside the clip, and is new or an earlier sheet."""
    if absolute(clip).resolve() in (file.resolve(), *file.resolve().parents):
        raise ValueError(f"{file}: expected a place outside the clip {clip}, got one in it. Choose another --output.")
    if not file.exists():
        return
    title = title_bar("original", ZOOM * DETAIL)
    with contextlib.suppress(ValueError):  # not an image
        corner = read_image(file)[:_LABEL, : title.shape[1]]
        if corner.shape == title.shape and cv2.absdiff(corner, title).max() < 64:  # JPEG changes it a little
            return
    raise FileExistsError(
        f"{file}: expected no such file, or an earlier preview, got another. Choose another --output."
    )
