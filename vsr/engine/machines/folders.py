"""Detect whether all machines share the folder of a run or a test, and transfer files if they do not.

Rank 0 writes all files except the images. It sends weights to the other ranks, and collects the images that they save.
"""

import contextlib
import functools
import logging
import shutil
import socket
import tempfile
import time
import uuid
from collections.abc import Sequence
from pathlib import Path

from vsr.engine.run_folder import RunFolder
from vsr.engine.states import has_description, set_aside
from vsr.processes import dist, machines
from vsr.processes.errors import SharedError
from vsr.processes.transfer import broadcast_bytes, move_to_rank_0
from vsr.runs.folder import by_step, has_started, is_of_run, root_of
from vsr.utils import names
from vsr.utils.files import sha256

log = logging.getLogger(__name__)

# A network file system has this many seconds to show a new file. A slower one counts as not shared, which is safe.
LATENESS = 20.0
POLL = 0.05  # seconds

# Maps each folder that is not shared by all ranks to whether this process sees rank 0's version of it.
_unshared: dict[Path, bool] = {}


def sees_folder(root: Path) -> bool:
    """Return whether the folder of a run or a test is the same for this process as for rank 0."""
    return _unshared.get(root, True)


def check_run_folder(folder: RunFolder, *, fresh: bool, earlier: Sequence[Path] = ()) -> None:
    """Warn if the machines do not share a run folder that rank 0 has opened. All processes call it.

    Args:
        fresh: The run starts over.
        earlier: The folders of its earlier stages.

    Raises:
        ValueError: The run has come further on another machine than in the folder of rank 0.
    """
    root = folder.root
    outside = _find_outsiders(root)
    if outside:
        if fresh and not sees_folder(root) and machines.is_first_here():
            with contextlib.suppress(FileNotFoundError):  # another machine with the same folder has moved the states
                set_aside(folder, -1)
        for each in (*earlier, root):
            _check_newest_states(each, is_outside=not sees_folder(root))
    if dist.is_main():
        for each in (*earlier, root):
            _check_not_elsewhere(each)
    if not outside:
        return

    host, path = dist.broadcast_json([socket.gethostname(), str(root.absolute())])
    log.warning(
        "the run folder %s is not shared with %s. Only %s keeps the states, weights, logs and pictures. The run can "
        "continue, and be tested, only while that machine is rank 0, and it is lost with that machine's disk. See "
        "docs/distributed.md", root, machines.named(outside), host,
    )  # fmt: skip
    if not sees_folder(root):
        folder.visualization = pictures_folder(root)
        with contextlib.suppress(OSError):  # this machine needs no writable disk
            root.mkdir(parents=True, exist_ok=True)
            (root / names.ELSEWHERE).write_text(f"{host}:{path}", encoding="utf-8", errors="replace")


def check_results_folder(root: Path) -> None:
    """Log it if the machines do not share the test folder that rank 0 has created. All processes call it."""
    if outside := _find_outsiders(root):
        log.info(
            "the folder %s is not shared with %s. Only %s gets the results; the pictures are sent there after each set",
            root, machines.named(outside), socket.gethostname(),
        )  # fmt: skip


def pictures_folder(root: Path) -> Path:
    """Return where this process saves the pictures of a run or a test; call ``collect_pictures`` afterwards."""
    if sees_folder(root):
        return root / names.PICTURES
    return root.with_name(f".{root.name}.pictures_of_rank_{dist.rank()}")


def collect_pictures(root: Path, *, required: bool = True) -> None:
    """Move the pictures of the processes that do not see a folder into it. All processes call it.

    Raises:
        OSError: With ``required``: rank 0 could not write one.
    """
    if root not in _unshared:
        return
    try:
        move_to_rank_0(None if sees_folder(root) else pictures_folder(root), root / names.PICTURES)
    except OSError as error:
        if required or not dist.is_main():
            raise
        log.warning("could not save a picture of another machine: %s; the run continues", error)


def newest_step(root: Path) -> int:
    """Return the step of the newest complete state that this process sees in a run folder; -1 if there is none."""
    try:
        return max((step for step, path in by_step(root / names.STATES).items() if has_description(path)), default=-1)
    except OSError:
        return -1


def weights_of_rank_0(path: Path) -> Path:
    """Return a file with the content that ``path`` has on rank 0: itself, or a copy that lasts until the next call.

    If rank 0 has no such file, the result does not exist either. All processes call it.
    """
    if not machines.are_several():
        return path
    digest = _digest(path)
    dist.wait_for_all()
    first_digest, of_run = dist.broadcast_json([digest, is_of_run(path)])
    has_it = (digest, is_of_run(path)) == (first_digest, of_run)
    if not dist.any_process(not has_it):
        return path

    # Loading treats a run's weights specially, and detects them by the options.yml above them, so copy that, too.
    root = Path(_scratch().name)
    copy = root / names.MODELS / path.name
    files = {copy: path} if first_digest else {}
    if of_run:
        files[root / names.OPTIONS] = root_of(path) / names.OPTIONS
    for outdated in (*copy.parent.glob("*"), root / names.OPTIONS):
        outdated.unlink(missing_ok=True)
    for target, source in files.items():
        content = broadcast_bytes(source.read_bytes() if dist.is_main() else b"")
        if not has_it:
            target.parent.mkdir(exist_ok=True)
            target.write_bytes(content)
    return path if has_it else copy


def _digest(path: Path) -> str | None:
    with contextlib.suppress(OSError):
        return sha256(path)
    return None


@functools.cache
def _scratch() -> tempfile.TemporaryDirectory[str]:
    """Return the folder for this process's copies, which is removed when it exits."""
    return tempfile.TemporaryDirectory(prefix="vsr-weights-", ignore_cleanup_errors=True)


def _find_outsiders(root: Path) -> list[machines.Machine]:
    """Return the machines that do not see a file which rank 0 writes into a folder."""
    if not machines.are_several():
        _unshared.pop(root, None)
        return []
    # The name is new, so no machine has cached that it is missing. The next start removes it if this one is killed.
    probe = root / f".{dist.broadcast_json(uuid.uuid4().hex)}.tmp"
    if dist.is_main():
        probe.touch()
    dist.wait_for_all()
    has_waited = any(other.parent == root.parent and not seen for other, seen in _unshared.items())
    is_seen = _appears(probe, 0 if has_waited else LATENESS)
    dist.wait_for_all()
    if dist.is_main():
        probe.unlink(missing_ok=True)

    outside = [machine for machine, seen in machines.gather(is_seen) if not seen]
    _unshared.pop(root, None)
    if outside:
        _unshared[root] = is_seen
    if not is_seen:
        shutil.rmtree(pictures_folder(root), ignore_errors=True)  # left over from an interrupted start
    return outside


def _appears(file: Path, seconds: float) -> bool:
    end = time.monotonic() + seconds
    while True:
        with contextlib.suppress(OSError):
            if file.exists():
                return True
        if time.monotonic() >= end:
            return False
        # Listing a folder makes NFS refresh its cache of that folder.
        for folder in file.absolute().parents[:3]:
            with contextlib.suppress(OSError):
                next(folder.iterdir(), None)
        time.sleep(POLL)


def _check_newest_states(root: Path, *, is_outside: bool) -> None:
    """Raise SharedError if another machine has later states of a run in its own folder than rank 0."""
    (first, first_step), *others = machines.gather(newest_step(root) if is_outside or dist.is_main() else -1)
    machine, step = max(others, key=lambda answer: answer[1], default=(first, first_step))
    if step > first_step:
        here = "none" if first_step < 0 else f"that of step {first_step}"
        raise SharedError(
            f"{root}: expected the newest state of the run on rank 0, but {first.host} has {here}, and {machine} has "
            f"that of step {step}, in a folder that is not shared. Make that machine rank 0 (--node-rank=0), or copy "
            f"its folder to {first.host}; --fresh starts over."
        )


def _check_not_elsewhere(root: Path) -> None:
    """Raise ValueError if another machine was rank 0 of this run and has its states, as the run would start over."""
    note = root / names.ELSEWHERE
    if note.is_file() and not has_started(root) and newest_step(root) < 0:
        raise ValueError(
            f"{root}: expected the states of the run here, on rank 0, but they are in "
            f"{note.read_text(encoding='utf-8', errors='replace')}, which is not shared. Make that machine rank 0 "
            "(--node-rank=0), or copy its folder here; --fresh starts over."
        )
