"""Read and write files of optical flow between frames, in FMA-Net's format; crop and flip them for a sample.

A flow file is ``{centre}_{neighbour}.npy``, named after two frames of a clip: float32 (h, w, 2), channels dx, dy in
pixels. In memory it is (2, h, w). It always points from the centre to the neighbour, for backward warping:
centre(p) = neighbour(p + flow(p)), as in ``vsr.ops.warp.flow_warp``.
"""

import functools
import itertools
import os
import re
import zipfile
from collections.abc import Sequence
from functools import partial
from pathlib import Path

import cv2
import numpy as np

from vsr.data.augment import Flips, Flow, Region
from vsr.data.files.clips import ClipSet
from vsr.data.files.folders import folders_with
from vsr.data.files.index import ClipPair
from vsr.data.files.names import keyed_as
from vsr.data.files.roots import Roots, absolute, existing, list_roots
from vsr.media.array_files import NPY
from vsr.utils.drives import read_again
from vsr.utils.files import write_once

_REDS = re.compile(r"(train|val|test)_sharp(_\w+)?")  # names of REDS's folders


def flow_name(centre: str, neighbour: str) -> str:
    """Return the name of the file with the flow from frame ``centre`` to ``neighbour``; both without suffix."""
    return f"{centre}_{neighbour}{NPY}"


def flow_pairs(count: int, distance: int = 1, *, ends: bool = False) -> list[tuple[int, int]]:
    """Return the (centre, neighbour) pairs that need a flow: those of all complete windows of 2 * distance + 1 frames.

    Args:
        distance: Maximum distance between centre and neighbour. With 1, as in FMA-Net with three frames, every frame
            except the first and the last has flows to its previous and next frame.
        ends: Include the frames near the ends, with the neighbours that exist; for recurrent networks.
    """
    if distance < 1:
        raise ValueError(f"distance: expected 1 or more frames, got {distance}.")
    steps = [step for step in range(-distance, distance + 1) if step]
    centres = range(count) if ends else range(distance, count - distance)
    return [(centre, centre + step) for centre in centres for step in steps if 0 <= centre + step < count]


def chained(first: Flow, second: Flow) -> Flow:
    """Return the flow from frame a to c, given those from a to b and from b to c, (2, h, w) each.

    The result is wrong where a point is occluded in b. Points that leave the frame get the flow at its border.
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
    # Nested REDS folders repeat one name. A different name higher up does not belong to REDS, so it is kept.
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


# --- the flows of a set of clips ----------------------------------------------------------------------


class ClipFlows:
    """Flows in files ``root/clip/{centre}_{neighbour}.npy``, cropped and flipped like the frames of a sample.

    Args:
        dataroot_flow: Root of the flows, or one for each of the set's roots. A clip's folder is looked for at the same
            relative path, then by its last folders anywhere below the root, as in nested archives.
        clips: The clips to which the flows belong.

    Raises:
        FileNotFoundError: A root is missing.
        ValueError: The number of roots differs from the set's, or a clip has no folder of flows.
    """

    def __init__(self, dataroot_flow: Roots, clips: ClipSet) -> None:
        roots = list_roots(dataroot_flow)
        if len(roots) != len(clips.roots):
            raise ValueError(
                f"dataroot_flow: expected one root for each of the set's {len(clips.roots)}, got {len(roots)}. "
                "Name them in the order of dataroot_gt."
            )
        try:
            found = [_folders(existing(root, "dataroot_flow")) for root in roots]
        except FileNotFoundError as error:
            raise FileNotFoundError(
                f"{error} Compute it from the sharp LQ frames with `vsr data flow`, or remove the option."
            ) from error
        sources = [clip.source or clip.name for clip in clips.clips]  # a shot has the flows of its clip
        possible_names = []
        for source in sources:
            possible_names += [source, *_last_folders(source)]
        found = [keyed_as(folders, possible_names) for folders in found]
        self._folders: dict[str, str] = {}  # by the name of the clip
        for clip in clips.clips:
            number, below = clips.root_of(clip)
            last_folder = below.rpartition("/")[2]
            folder = found[number].get(below) or found[number].get(last_folder)
            if folder is None:
                raise ValueError(
                    f"dataroot_flow: expected a folder '{below}' with flows ({NPY}) of clip '{clip.name}' in "
                    f"'{roots[number]}', got none. Compute them with `vsr data flow`."
                )
            self._folders[clip.name] = folder

    def require(self, clips: Sequence[ClipPair], distance: int, *, ends: bool = False) -> None:
        """Check by their names that the flows exist; ``distance`` and ``ends`` are those of ``flow_pairs``."""
        missing = []
        for clip in clips:
            there = set(os.listdir(self._folders[clip.name]))
            pairs = flow_pairs(len(clip), distance, ends=ends)
            names = [flow_name(clip.frame(centre), clip.frame(neighbour)) for centre, neighbour in pairs]
            missing += [os.path.join(self._folders[clip.name], name) for name in names if name not in there]
        if missing:
            arguments = f" --distance {distance}" if distance > 1 else ""
            advice = f"{arguments}: the command continues an interrupted run"
            if ends:
                advice = f"{arguments} --ends; into a new folder if these were computed with other arguments"
            raise FileNotFoundError(
                f"dataroot_flow: expected the flows of all {'frames' if ends else 'windows'}, {len(missing)} are "
                f"missing, such as {missing[0]}. Compute them with vsr data flow{advice}."
            )

    def of_sequence(
        self, clip: ClipPair, positions: Sequence[int], region: Region | None = None, flips: Flips | None = None
    ) -> Flow:
        """Return the flows (2, t - 1, 2, h, w) between consecutive frames: first forward, then backward."""
        forward = list(itertools.pairwise(positions))
        backward = [(after, before) for before, after in forward]
        flows = self.read(clip, forward + backward, region or Region(0, 0, *clip.size), flips or Flips())
        return flows.reshape(2, len(forward), *flows.shape[1:])

    def of_test_window(self, clip: ClipPair, centre: int, window: Sequence[int]) -> Flow:
        """Return the whole flows (t, 2, h, w) from a window's centre to its frames.

        At the ends of a clip, padding uses frames that are further from the centre than usual. If such a flow has no
        file, it is composed from the flows between the consecutive frames in between.
        """
        whole = Region(0, 0, *clip.size)

        def to_frame(frame: int) -> Flow:
            is_padding = abs(frame - centre) > len(window) // 2
            stops = [centre, frame]
            if is_padding and not os.path.exists(self._file(clip, centre, frame)):
                step = 1 if frame > centre else -1
                stops = list(range(centre, frame + step, step))
            hops = self.read(clip, list(itertools.pairwise(stops)), whole, Flips())
            flow: Flow = functools.reduce(chained, hops)
            return flow

        return np.stack([to_frame(frame) for frame in window])

    def read(self, clip: ClipPair, pairs: Sequence[tuple[int, int]], region: Region, flips: Flips) -> Flow:
        """Read a region of the flows between frames of a clip, flipped like them: float32 (number of pairs, 2, h, w).

        ``pairs`` has the positions (centre, neighbour) in the clip; the flow from a frame to itself is zero.
        """
        flows = np.zeros((len(pairs), 2, region.height, region.width), np.float32)
        with_bars, stored_region = clip.pair(0).in_whole(region)  # the files have the size of whole frames
        for number, (centre, neighbour) in enumerate(pairs):
            if centre == neighbour:
                continue
            file = self._file(clip, centre, neighbour)
            try:
                flows[number] = stored_region.of(read_flow(file, with_bars.size))
            except FileNotFoundError as error:
                raise _missing(file, clip, centre, neighbour) from error
        return np.ascontiguousarray(flips.apply_flow(flows))

    def _file(self, clip: ClipPair, centre: int, neighbour: int) -> str:
        return os.path.join(self._folders[clip.name], flow_name(clip.frame(centre), clip.frame(neighbour)))


def _missing(file: str, clip: ClipPair, centre: int, neighbour: int) -> FileNotFoundError:
    """Return the error for a missing flow file, with the arguments of `vsr data flow` that compute it."""
    distance = abs(neighbour - centre)
    arguments = f" --distance {distance}" if distance > 1 else ""
    if not distance <= centre < len(clip) - distance:  # by default only inner frames have flows
        arguments += " --ends"
    hint = f" with{arguments}, into a new folder" if arguments else ""
    return FileNotFoundError(f"{file}: expected a flow file, got none. Compute the flows with vsr data flow{hint}.")


def _last_folders(name: str) -> list[str]:
    """Return the possible names of a clip's folder below its root: for 'a/b/c' these are b/c and c."""
    parts = name.split("/")
    return ["/".join(parts[first:]) for first in range(1, len(parts))]


def _folders(root: Path) -> dict[str, str]:
    """Return the folders with flow files by their path relative to the root, and by their own name if it is unique."""
    found: dict[str, str] = {}
    by_name: dict[str, list[str]] = {}
    for folder in sorted(folders_with(NPY, root)):
        found[folder.relative_to(root).as_posix()] = str(folder)
        by_name.setdefault(folder.name, []).append(str(folder))
    unique = {name: folders[0] for name, folders in by_name.items() if len(folders) == 1}
    return unique | found
