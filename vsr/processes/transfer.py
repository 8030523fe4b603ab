"""Send states and files between the processes of a run, whose machines may not share a folder."""

import io
import shutil
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor
from torch import distributed as torch_dist

from vsr.processes import dist
from vsr.processes.errors import SharedError
from vsr.utils.files import atomic_write

PART = 1 << 26  # bytes per message; each message must arrive within dist.timeout


def on_rank_0(decide: Callable[[], Any]) -> Any:
    """Let rank 0 alone call a function; return its plain result on every process, or raise its ValueError on all."""
    result = refusal = None
    try:
        if dist.is_main():
            result = decide()
    except ValueError as error:
        refusal = str(error)
    dist.wait_for_all()
    result, refusal = dist.broadcast_json([result, refusal])
    if refusal:
        raise SharedError(refusal)
    return result


def broadcast_bytes(content: bytes | memoryview) -> bytearray:
    """Return rank 0's ``content`` on every process."""
    size = dist.broadcast_json(len(content))
    received = bytearray(content if dist.is_main() else size)
    for part in _parts(received):
        exchanged = part.to(dist.host_data_device())
        torch_dist.broadcast(exchanged, src=0, group=dist.host_group())
        part.copy_(exchanged)
    return received


def broadcast_state(state: dict[str, Any] | None) -> dict[str, Any]:
    """Return rank 0's ``state``, which holds only tensors and plain values, on every process."""
    buffer = io.BytesIO()
    if dist.is_main():
        torch.save(state, buffer)
    content = broadcast_bytes(buffer.getbuffer())
    if dist.is_main() and state is not None:
        return state
    received: dict[str, Any] = torch.load(io.BytesIO(content), map_location="cpu", weights_only=True)
    return received


def move_to_rank_0(source: Path | None, target: Path) -> None:
    """Move the files below the folder ``source`` of each process to the same names below rank 0's ``target``.

    All processes call it; one that has nothing to send passes None.

    Raises:
        OSError: On rank 0, after all files have arrived: one of them could not be written.
    """
    own = [] if source is None else sorted(path for path in source.rglob("*") if path.is_file())
    dist.wait_for_all()
    lists = dist.gather_json([[path.relative_to(source or "").as_posix(), path.stat().st_size] for path in own])
    failure = None
    for sender, files in enumerate(lists):
        if sender == dist.rank():
            for path in own:
                _send(bytearray(path.read_bytes()))
        elif dist.is_main():
            for name, size in files:
                failure = _write(target, name, _receive(size, sender)) or failure
        if files:
            dist.wait_for_all()
    if source is not None:
        shutil.rmtree(source, ignore_errors=True)
    if failure is not None:
        raise failure


def _send(content: bytearray) -> None:
    for part in _parts(content):
        torch_dist.send(part.to(dist.host_data_device()), dst=0, group=dist.host_group())


def _receive(size: int, sender: int) -> bytearray:
    content = bytearray(size)
    for part in _parts(content):
        exchanged = part.to(dist.host_data_device())
        torch_dist.recv(exchanged, src=sender, group=dist.host_group())
        part.copy_(exchanged)
    return content


def _write(folder: Path, name: str, content: bytearray) -> OSError | None:
    """Write a file that has arrived. Return an error instead of raising it, since the sender continues."""
    path = folder / name
    if Path(name).anchor or ".." in Path(name).parts:
        return OSError(f"{folder}: expected a file inside it from another process, got {name!r}")
    try:
        path.parent.mkdir(parents=True, exist_ok=True)
        with atomic_write(path) as file:
            file.write(content)
    except OSError as error:
        return error
    return None


def _parts(content: bytearray) -> tuple[Tensor, ...]:
    """Return tensors that share the memory of ``content``."""
    return torch.frombuffer(content, dtype=torch.uint8).split(PART) if content else ()
