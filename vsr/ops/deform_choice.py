"""Choose the deformable convolution for a GPU: the fastest implementation that gives right results on it.

The forward and the backward pass are chosen separately, so that only the forward speed counts for inference.
At the first use on a GPU model, a child process runs ``deform_trial``, which checks and times each implementation. Its
results (the verdict) are cached in ``$VSR_CACHE/ops``.
"""

import contextlib
import functools
import hashlib
import itertools
import json
import logging
import os
import signal
import subprocess
import sys
import time
from pathlib import Path
from typing import Any

import torch
from torch import Tensor

from vsr.ops import library
from vsr.ops.deform_definition import Gradients
from vsr.ops.deform_trial import IMPLEMENTATIONS, PASSES, PRECISIONS, Result
from vsr.processes import dist
from vsr.utils.files import atomic_write, cache_root, sha256
from vsr.utils.locks import lock_file
from vsr.utils.optional import installed_version
from vsr.utils.precision import KERNELS

log = logging.getLogger(__name__)

Verdict = dict[str, dict[str, Result]]  # by implementation and precision
Work = tuple[str, str]  # a pass and a precision
Rankings = dict[Work, list[str]]  # the correct implementations, fastest first

TRIAL = (sys.executable, "-P", "-c", "import sys; from vsr.ops.deform_trial import main; main(*sys.argv[1:])")
SECONDS = 150.0  # timeout of a trial; the driver may need a minute to JIT-compile the kernels
# A timeout is cached only this long, because a suspended or overloaded machine causes timeouts, too.
HANG_SECONDS = 24 * 3600.0
INTERRUPTED = "it was interrupted"
HUNG = "it did not finish"
BEYOND_LIMITS = "vsr deformable convolution: expected"  # the kernel refuses a layer that is valid, but too large
# These signals mean that the program crashed. All others come from a user, a scheduler or the system.
CRASHES = ("SIGABRT", "SIGBUS", "SIGFPE", "SIGILL", "SIGSEGV", "SIGTRAP")
WINDOWS_CTRL_C = 0xC000013A  # an exit status


def forward(x: Tensor, *arguments: Any) -> Tensor:
    """Compute what ``definition`` computes, with the implementation for this GPU and precision."""
    return _run("forward", x, *arguments)


def backward(grad: Tensor, *arguments: Any) -> Gradients:
    """Compute what ``definition_backward`` computes, with the implementation for this GPU and precision."""
    return _run("backward", grad, *arguments)


def _run(direction: str, x: Tensor, *arguments: Any) -> Any:
    precision = str(x.dtype).removeprefix("torch.")
    if precision == "float32" and os.environ.get(KERNELS) in ("1", "on"):
        precision = "tf32"
    has_choice = precision in PRECISIONS and library.mode() != "off"
    names = rankings(x.device)[direction, precision] if has_choice else ["definition"]
    for name in names:
        if name == "torchvision" and _is_on_other_stream(x.device):
            continue
        try:
            return IMPLEMENTATIONS[name]._asdict()[direction](x, *arguments)
        except RuntimeError as error:
            if BEYOND_LIMITS not in str(error):
                raise
    raise AssertionError("the definition takes every shape")


def _is_on_other_stream(device: torch.device) -> bool:
    """Return whether the current CUDA stream is not the default one. torchvision's kernels always use the default."""
    return device.type == "cuda" and torch.cuda.current_stream(device) != torch.cuda.default_stream(device)


@functools.cache
def rankings(device: torch.device) -> Rankings:
    """Return the correct implementations for each pass and precision on a device, fastest first. Log the choice.

    Raises:
        LibraryError: VSR_OPS=require, and the compiled kernel is missing or wrong on an NVIDIA GPU.
    """
    found, required = verdict(device), library.mode() == "require" and device.type == "cuda"
    # Timings differ between machines. All ranks use the order of rank 0, without the implementations that fail here.
    first = json.loads(dist.agree(f"deform/{_name(device)}/{list(found)}", json.dumps(found)))
    here = rankings_of(found)
    ranked = {work: [name for name in names if name in here[work]] for work, names in rankings_of(first).items()}
    if required:
        library.load("cuda", "modulated_deform_conv2d")
        ranked = {work: sorted(names, key=lambda name: "kernel" not in name) for work, names in ranked.items()}
        if any("kernel" not in names[0] for names in ranked.values()):
            raise library.LibraryError(f"VSR_OPS=require: {'; '.join(faults(found))}.")
    if dist.is_main():
        for fault in faults(found):
            log.warning("deformable convolution: %s. It is not used; `vsr doctor` tries it again", fault)
        log.info("deformable convolution on %s: %s", _name(device), describe(ranked))
    return ranked


def rankings_of(found: Verdict) -> Rankings:
    """Return the correct implementations for each pass and precision, fastest first. 'definition' is always one."""
    ranked = {}
    for direction, precision in itertools.product(PASSES, PRECISIONS):
        results = {name: of_name.get(precision) for name, of_name in found.items()}
        times = {name: result[direction] for name, result in results.items() if isinstance(result, dict)}
        ranked[direction, precision] = list(dict.fromkeys([*sorted(times, key=times.__getitem__), "definition"]))
    return ranked


def describe(ranked: Rankings) -> str:
    """Return 'compact kernel in float32, tf32; kernel forward and torchvision backward in float16, bfloat16'."""
    precisions: dict[str, list[str]] = {}
    for precision in PRECISIONS:
        first, second = (ranked[direction, precision][0] for direction in PASSES)
        choice = first if first == second else f"{first} forward and {second} backward"
        precisions.setdefault(choice, []).append(precision)
    return "; ".join(f"{choice} in {', '.join(names)}" for choice, names in precisions.items())


def faults(found: Verdict) -> list[str]:
    """Return a sentence for each implementation that failed."""
    wrong = {name: [r for r in results.values() if isinstance(r, str)] for name, results in found.items()}
    return [f"the trial of '{name}' failed: {reasons[0]}" for name, reasons in wrong.items() if reasons]


def verdict(device: torch.device, *, again: bool = False) -> Verdict:
    """Return the cached verdict for a GPU model. Run a new trial if there is none, or if ``again`` is set."""
    names = ["definition", *(["torchvision"] if installed_version("torchvision") else []), *_kernels(device)]
    if names == ["definition"]:
        return {"definition": {}}
    with contextlib.ExitStack() as stack:
        file = None
        with contextlib.suppress(OSError, RuntimeError, ValueError):  # no cache, or no locks
            file = cache_root() / "ops" / f"deform-{_key(device, names)}.json"
            file.parent.mkdir(parents=True, exist_ok=True)
            stack.enter_context(lock_file(file.with_suffix(".lock"), wait=True))
        if file and not again and (remembered := _remembered(file)):
            return remembered
        found = _trial(device, names)
        if file and _is_conclusive(found):
            with contextlib.suppress(OSError), atomic_write(file, "w") as out:
                json.dump(found, out, indent=1)
        return found


def _remembered(file: Path) -> Verdict | None:
    try:
        found: Verdict = json.loads(file.read_text(encoding="utf-8"))
        age = time.time() - file.stat().st_mtime
    except (OSError, ValueError):
        return None
    has_hang = any(HUNG in fault for fault in faults(found))
    return None if has_hang and age > HANG_SECONDS else found


def _is_conclusive(found: Verdict) -> bool:
    """Return whether the verdict may be cached: no failure has a temporary cause, such as running out of memory."""
    if isinstance(found["definition"].get("float32"), str):  # the GPU is full, or admits one process only
        return False
    passing = (INTERRUPTED, "out of memory", "MemoryError", "ALLOC_FAILED")
    return not any(cause in fault for fault in faults(found) for cause in passing)


def _trial(device: torch.device, names: list[str]) -> Verdict:
    """Try the implementations in a child process. If one crashes or hangs, a new child tries the remaining ones."""
    if not names:
        return {}
    path = library.find(device.type).library if "kernel" in names[-1] else None
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join(sys.path), KERNELS: "off"}
    command = [*TRIAL, str(device), str(path or ""), *names]
    try:
        run = subprocess.run(command, env=environment, capture_output=True, timeout=SECONDS, check=False)
        output = run.stdout
        reason = _why_it_ended(run.returncode, run.stderr.decode(errors="replace"))
    except subprocess.TimeoutExpired as error:
        output = error.stdout or b""
        reason = f"{HUNG} in {SECONDS:.0f} s"
    results = [json.loads(line) for line in output.splitlines() if line.startswith(b'{"float32"')]
    found: Verdict = dict(zip(names, results, strict=False))
    if rest := names[len(found) :]:
        gives_up = rest[0] == "definition" or reason == INTERRUPTED
        failed = rest if gives_up else rest[:1]
        found |= {name: dict.fromkeys(PRECISIONS, reason) for name in failed}
        found |= _trial(device, rest[len(failed) :])
    return found


def _why_it_ended(status: int, stderr: str) -> str:
    """Return why a child process has not tried all implementations; a negative status is a signal."""
    crashes = {getattr(signal, name, None) for name in CRASHES}
    was_signalled = status < 0 and -status not in crashes
    if was_signalled or status == WINDOWS_CTRL_C or "KeyboardInterrupt" in stderr:
        return INTERRUPTED
    errors = [line for line in stderr.splitlines() if "Error" in line]
    return errors[-1] if errors else f"it crashed with status {status}"


def _kernels(device: torch.device) -> list[str]:
    """Return the names of the compiled implementations, if there are any for this GPU."""
    if device.type != "cuda" or not library.find("cuda").library:
        return []
    return ["kernel", "compact kernel", "column kernel"]


def _name(device: torch.device) -> str:
    return torch.cuda.get_device_name(device) if device.type == "cuda" else device.type


def _key(device: torch.device, names: list[str]) -> str:
    """Return the cache key of a verdict. It includes the trial's source code, so an edit invalidates the cache."""
    path = library.find(device.type).library if "kernel" in names else None
    sources = [Path(__file__).with_name(name) for name in ("deform_trial.py", "deform_columns.py")]
    code = [sha256(Path(file)) for file in (path, *sources) if file]
    parts = [_name(device), torch.__version__, installed_version("torchvision"), names, code]
    return hashlib.sha256(json.dumps(parts).encode()).hexdigest()[:16]
