"""What torchrun or srun tells a process, and what the process reports to it. This file does not import torch."""

import contextlib
import json
import os
import sys
import time
from pathlib import Path


def is_one_of_several() -> bool:
    """Return whether a launcher has started this process beside others, also within ``alone`` and ``hidden``."""
    return int(os.environ.get("WORLD_SIZE", "1")) > 1


def continue_alone() -> bool:
    """Before the processes meet, let rank 0 forget the others; return whether this is rank 0. The others must exit."""
    is_first = is_main()
    if is_first and is_one_of_several():
        os.environ.update(WORLD_SIZE="1", LOCAL_WORLD_SIZE="1")
    return is_first


def rank() -> int:
    """Return this process's rank in the run: that in its process group, or before there is one, the launcher's."""
    groups = sys.modules.get("torch.distributed")  # without this module there is no group
    return int(groups.get_rank() if groups and groups.is_initialized() else os.environ.get("RANK", "0"))


def is_main() -> bool:
    return rank() == 0


def local_world_size() -> int:
    """Number of the run's processes on this machine, from torchrun's environment."""
    return int(os.environ.get("LOCAL_WORLD_SIZE", "1"))


def report_to_launcher(text: str) -> None:
    """Write the reason of this process's failure to the file in which torchrun looks for the root cause."""
    path = os.environ.get("TORCHELASTIC_ERROR_FILE")
    if path is None:
        return
    reason = {"message": {"message": text, "extraInfo": {"timestamp": str(int(time.time()))}}}
    with contextlib.suppress(OSError):  # a full disk must not hide the original error
        Path(path).write_text(json.dumps(reason), encoding="utf-8")
