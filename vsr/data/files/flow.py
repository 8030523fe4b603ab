"""Read and write files of optical flow between frames, in FMA-Net's format.

A flow file is ``{centre}_{neighbour}.npy``, named after two frames of a clip: float32 (h, w, 2), channels dx, dy in
pixels. In memory it is (2, h, w). It always points from the centre to the neighbour, for backward warping:
centre(p) = neighbour(p + flow(p)), as in ``vsr.ops.warp.flow_warp``.
"""

import re
import zipfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import cv2
import numpy as np

from vsr.data.augment import Flow
from vsr.data.files.roots import absolute
from vsr.utils.drives import read_again
from vsr.utils.files import write_once

SUFFIX = ".npy"

_REDS = re.compile(r"(train|val|test)_sharp(_\w+)?")  # names of REDS's folders


def flow_name(centre: str, neighbour: str) -> str:
    """Return the name of the file with the flow from frame ``centre`` to ``neighbour``; both without suffix."""
    return f"{centre}_{neighbour}{SUFFIX}"


def flow_pairs(count: int, distance: int = 1, *, ends: bool = False) -> list[tuple[int, int]]:
    """Return the (centre, neighbour) pairs that need a flow: those of all complete windows of 2 * distance + 1 frames.

    Args:
        distance: Maximum distance of the neighbours. 1, as in FMA-Net with three frames: from every frame except the
            first and last to the previous and next one.
        ends: Include the frames near the ends, with the neighbours that exist; for recurrent networks.
    """
    if distance < 1:
        raise ValueError(f"distance: expected 1 or more frames, got {distance}.")
    steps = [step for step in range(-distance, distance + 1) if step]
    centres = range(count) if ends else range(distance, count - distance)
    return [(centre, centre + step) for centre in centres for step in steps if 0 <= centre + step < count]


def chained(first: Flow, second: Flow) -> Flow:
    """Return the flow from frame a to c, given those from a to b and from b to c, (2, h, w) each.

    It is wrong where a point is hidden in b. Points that leave the frame continue like those at its border.
    """
    rows, columns = np.indices(first.shape[1:], np.float32)
    x, y = columns + first[0], rows + first[1]
    onward = [cv2.remap(plane, x, y, cv2.INTER_LINEAR, borderMode=cv2.BORDER_REPLICATE) for plane in second]
    flow: Flow = first + np.stack(onward)
    return flow


def default_flow_root(root: str | Path) -> Path:
    """Return the default location of the flows for the clips of ``root``.

    For REDS's folders it is where FMA-Net expects them: .../train_sharp_bicubic/X4 -> .../train_flow_bicubic/X4, also
    in nested folders (.../train_sharp_bicubic/train/train_sharp_bicubic/X4). For any other root it is ROOT_flow.
    """
    path = absolute(root)
    named = [part for part in path.parts if _REDS.fullmatch(part)]
    if not named:
        return path.with_name(f"{path.name.removesuffix('.lmdb')}_flow")
    # nested folders repeat one name; a different one further up does not belong to REDS
    return Path(*(part.replace("_sharp", "_flow", 1) if part == named[-1] else part for part in path.parts))


def read_flow(path: str | Path, size: Sequence[int]) -> Flow:
    """Read and check a flow file: float32 (2, h, w), dx, then dy. ``size`` is the (height, width) of the frames."""
    try:
        # with memory mapping, numpy checks the file's length against its header before allocating memory
        values = read_again(partial(np.load, path, mmap_mode="r", allow_pickle=False), path)
    except FileNotFoundError as error:
        raise FileNotFoundError(
            f"{path}: expected a flow file, got none. Compute the flows with `vsr data flow`."
        ) from error
    except (ValueError, EOFError, zipfile.BadZipFile) as error:
        raise ValueError(
            f"{path}: expected a float32 array in numpy's format, could not read it ({error}). {_AGAIN}"
        ) from error
    wanted = (*size, 2)
    if not isinstance(values, np.ndarray):  # an .npz archive
        values.close()
        raise ValueError(f"{path}: expected one array in numpy's format, got an archive. {_AGAIN}")
    if values.dtype != np.float32 or values.shape != wanted:
        raise ValueError(
            f"{path}: expected float32 {wanted} (height, width, dx and dy), got {values.dtype} {values.shape}. "
            f"Was it computed from other frames? {_AGAIN}"
        )
    flow = np.array(values.transpose(2, 0, 1), order="C")
    if not np.isfinite(flow).all():
        raise ValueError(f"{path}: expected finite values, got {_count_bad(flow)} others. {_AGAIN}")
    return flow


def write_flow(path: str | Path, flow: Flow) -> None:
    """Write a finite flow, float32 (2, h, w), atomically; an existing file is replaced."""
    if flow.dtype != np.float32 or flow.ndim != 3 or flow.shape[0] != 2 or flow.size == 0:
        raise ValueError(f"{path}: expected a flow float32 (2, h, w), got {flow.dtype} {flow.shape}.")
    if not np.isfinite(flow).all():
        raise ValueError(f"{path}: expected a finite flow, got {_count_bad(flow)} other values; it was not written.")
    stored = np.ascontiguousarray(flow.transpose(1, 2, 0))
    Path(path).unlink(missing_ok=True)
    write_once(Path(path), lambda temporary: np.save(temporary, stored, allow_pickle=False))


_AGAIN = "Remove it and compute it again with `vsr data flow`."


def _count_bad(flow: Flow) -> int:
    return int(flow.size - np.isfinite(flow).sum())
