"""Compute the optical flow between frames of clips, for training FMA-Net."""

import logging
import shutil
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from functools import partial
from itertools import groupby, islice
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import Any, NamedTuple

from vsr.data.augment import Flow
from vsr.data.files.flow import default_flow_root, flow_name, flow_pairs, read_flow, write_flow
from vsr.data.files.names import each_once
from vsr.data.files.reading import reading_as
from vsr.data.files.roots import Clip, existing, holds_lmdb, stem
from vsr.data.files.storage import Storage, open_storage
from vsr.data.files.video_cache import frames_of_video
from vsr.data.worker_status import naming
from vsr.media.images import Frame, as_rgb8
from vsr.media.optical_flow import RAFT_ITERATIONS, dis_flow
from vsr.tools.prepare.jobs import no_room, run_jobs, target_folder
from vsr.utils.disk_space import announce_need
from vsr.utils.files import sha256, way_to
from vsr.utils.progress import Progress

log = logging.getLogger(__name__)

Raft = Callable[[Sequence[Frame], Sequence[Frame]], Flow]  # ``raft_flows`` with its network and its settings


class Window(NamedTuple):
    """A frame, and the neighbours to which its flow is computed.

    Args:
        key: 'clip/frame'.
        centre: Path of the frame, as used by the storage.
        neighbours: (path of a neighbour, file of the flow to it).
        size: (height, width) of the clip's frames.
    """

    key: str
    centre: str
    neighbours: tuple[tuple[str, Path], ...]
    size: tuple[int, int]


@dataclass(frozen=True)
class FlowPlan:
    """The plan or result of ``generate_flow``: number of clips and flows, their size in bytes, and their folder."""

    folder: Path
    clips: int
    flows: int
    bytes: int


def generate_flow(
    root: str,
    folder: str | Path | None = None,
    *,
    method: str = "dis",
    preset: str = "medium",
    weights: str | Path | None = None,
    iterations: int = RAFT_ITERATIONS,
    bgr: bool = False,
    distance: int = 1,
    ends: bool = False,
    workers: int = 0,
    dry_run: bool = False,
) -> FlowPlan:
    """Run ``vsr data flow`` for one root; its help explains the arguments. Valid existing flows are kept.

    For the format see ``vsr.data.files.flow``. DIS runs in ``workers`` processes, and RAFT in batches.

    Raises:
        FileNotFoundError: A path is missing.
        ValueError: An argument is out of range, a frame is damaged, a flow is not finite, or the output folder holds
            files from other data or settings; see ``vsr.tools.prepare.jobs.target_folder``.
        ImportError: For RAFT: torchvision is missing or does not match torch.
        OSError: The disk is full.
    """
    path = existing(root, "root")
    storage = open_storage({"type": "lmdb" if holds_lmdb(path) else "disk"})
    goal = Path(default_flow_root(root) if folder is None else folder)
    recipe: dict[str, Any] = {"format": 1, "root": way_to(path, goal), "method": method}
    recipe |= {"distance": distance, "ends": ends}
    if method == "dis":
        recipe["preset"] = preset
    else:
        raft = _raft(weights, iterations, bgr)
        recipe |= {"weights": sha256(Path(str(weights))), "iterations": iterations, "bgr": bgr}
    clips = storage.clips(root, "root")
    first = next(iter(clips.values()))
    if first.files and storage.is_array(first.path(0)):
        with reading_as("bands"):
            storage = open_storage(None)
    files = [path / "data.mdb"] if holds_lmdb(path) else [file for clip in clips.values() for file in _files_of(clip)]
    with target_folder(goal, recipe, sources=files, dry_run=dry_run) as target:
        windows = [window for clip in clips.values() for window in _windows(storage, clip, target, distance, ends)]
        if not windows:
            least = 2 if ends else 2 * distance + 1
            raise ValueError(f"root: expected clips of {least} or more frames in '{root}', got shorter ones.")
        plan = _plan(target, windows)
        if dry_run:
            return plan
        _require_room(plan, windows)
        announce_need(target, plan.bytes, f"all its {plan.flows:,} flows", files=plan.flows)
        for parent in {output.parent for window in windows for _, output in window.neighbours}:
            parent.mkdir(parents=True, exist_ok=True)
        if method == "dis":
            work = partial(_by_dis, storage, preset)
            made = run_jobs(work, windows, workers=workers, what=f"flows of {root}", unit="frames")
        else:
            made = _by_raft(storage, raft, windows, f"flows of {root}")
        if sum(made) < plan.flows:
            log.info("%s: %d of %d flows already existed", target, plan.flows - sum(made), plan.flows)
    return plan


# --- planning ------------------------------------------------------------------------------------


def _files_of(clip: Clip) -> list[Path]:
    return [clip.folder] if clip.folder.is_file() else [clip.folder / file for file in clip.files]


def _raft(weights: str | Path | None, iterations: int, bgr: bool) -> Raft:
    from vsr.tools.prepare.raft import load_raft, raft_flows  # DIS needs no PyTorch
    from vsr.utils.devices import choose_device

    if iterations < 1:
        raise ValueError(f"iterations: expected 1 or more, got {iterations}.")
    if weights is None:
        raise ValueError(
            "weights: expected the path of raft-sintel.pth or raft-small.pth for method raft, got none. They come with "
            "RAFT's code. Method dis needs no weights."
        )
    device = choose_device()
    network = load_raft(weights, device)
    log.info("RAFT of %s, on %s", weights, device)
    return partial(raft_flows, network, iterations=iterations, bgr=bgr)


def _windows(storage: Storage, clip: Clip, target: Path, distance: int, ends: bool) -> list[Window]:
    """Return the windows of a clip, whose flows are written to a folder with its name in ``target``."""
    if clip.is_video:
        decoded, files = frames_of_video(clip.folder)
        clip = Clip(clip.name, decoded, files, numbered=True)
    each_once(clip.files, clip.folder)
    pairs = flow_pairs(len(clip.files), distance, ends=ends)
    if not pairs:
        log.info("clip '%s' has %d frames, too few for a flow", clip.name, len(clip.files))
        return []
    size = storage.size(clip.path(0))
    names = [stem(file) for file in clip.files]
    return [
        Window(
            f"{clip.name}/{names[centre]}",
            clip.path(centre),
            tuple((clip.path(n), target / clip.name / flow_name(names[centre], names[n])) for _, n in of_centre),
            size,
        )
        for centre, of_centre in groupby(pairs, itemgetter(0))
    ]


def _plan(target: Path, windows: Sequence[Window]) -> FlowPlan:
    flows = sum(len(window.neighbours) for window in windows)
    size = sum(len(window.neighbours) * (128 + 8 * window.size[0] * window.size[1]) for window in windows)
    clips = len({output.parent for window in windows for _, output in window.neighbours})
    return FlowPlan(target, clips, flows, size)


def _require_room(plan: FlowPlan, windows: Sequence[Window]) -> None:
    there = sum(output.stat().st_size for window in windows for _, output in window.neighbours if output.is_file())
    if plan.bytes - there > (free := shutil.disk_usage(plan.folder).free):
        raise no_room(plan.folder, plan.bytes - there, free, "Free some space, or name another folder")


# --- computing -----------------------------------------------------------------------------------


def _missing(window: Window) -> list[tuple[str, Path]]:
    """Return the neighbours without a valid flow file."""
    missing = []
    for neighbour, output in window.neighbours:
        if output.exists():
            try:
                read_flow(output, window.size)
                continue
            except ValueError as error:
                log.info("%s Computing it again.", error)
        missing.append((neighbour, output))
    return missing


def _by_dis(storage: Storage, preset: str, window: Window) -> int:
    """Write the missing flows of a window; return their number."""
    missing = _missing(window)
    if missing:
        with naming(window.key):
            centre = _read(storage, window.centre, window.size)
            for neighbour, output in missing:
                write_flow(output, dis_flow(centre, _read(storage, neighbour, window.size), preset))
    return len(missing)


def _by_raft(storage: Storage, raft: Raft, windows: Sequence[Window], what: str) -> list[int]:
    """Do the same as ``_by_dis`` for all windows with RAFT, in batches."""
    from vsr.tools.prepare.raft import pairs_at_a_time

    progress = Progress(what, len(windows), unit="frames")
    made = []
    for batch in _batches(windows, pairs_at_a_time):
        size = batch[0].size
        pairs = [(window.centre, name, output) for window in batch for name, output in _missing(window)]
        made.append(len(pairs))
        with naming(f"{batch[0].key} to {batch[-1].key.rpartition('/')[2]}"):
            names = {name for pair in pairs for name in pair[:2]}
            frames = {name: _read(storage, name, size) for name in sorted(names)}
            at_a_time = pairs_at_a_time(size)
            for start in range(0, len(pairs), at_a_time):
                centres, neighbours, outputs = zip(*pairs[start : start + at_a_time], strict=True)
                flows = raft([frames[name] for name in centres], [frames[name] for name in neighbours])
                for output, flow in zip(outputs, flows, strict=True):
                    write_flow(output, flow)
        progress.step(len(batch))
    progress.end()
    return made


def _batches(windows: Sequence[Window], pairs_at_a_time: Callable[[tuple[int, int]], int]) -> Iterator[list[Window]]:
    """Yield consecutive windows of equal size, about as many as fit into one batch."""
    for size, of_size in groupby(windows, attrgetter("size")):
        for first in of_size:
            count = max(1, pairs_at_a_time(size) // len(first.neighbours))
            yield [first, *islice(of_size, count - 1)]  # noqa: B031


def _read(storage: Storage, path: str, size: tuple[int, int]) -> Frame:
    """Return a frame as 8-bit RGB. For an array file, use its first three bands."""
    try:
        frame = as_rgb8(storage.read(path))
    except ValueError as error:
        if "arrays.range" not in str(error):
            raise
        raise ValueError(f"{error}. `vsr data flow` has no such option: give it arrays in [0, 1]") from error
    if frame.shape[:2] != size:
        raise ValueError(f"{path}: expected the size of the clip's first frame, {size}, got {frame.shape[:2]}.")
    return frame
