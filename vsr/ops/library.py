"""Finds the compiled kernels, builds them if needed, and loads them at the first call of an operator, not at import.

Search order:

1. the installed package, if it was installed with ``pip install --no-build-isolation``;
2. the cache, ``$VSR_CACHE/ops/KIND-KEY-COMPILER/``, where KEY is a hash of sources, flags, torch and platform;
3. otherwise one process compiles them into the cache while the others wait. If the cache is not writable, a private
   temporary folder is used.

Compiling takes most of a minute, so a ``job`` on the CPU compiles only if its announced work is large enough to pay
off. The decision uses an estimate of multiply-adds, not a clock, and the job waits for the build. So its results do not
depend on timing. A resumed training uses the kernels if it started with them, even if the cache has changed since.

If no library can be loaded, the PyTorch definitions are used, after one warning with the cause and what to do.
``VSR_OPS=require`` raises an error instead; ``VSR_OPS=off`` always uses the definitions.
"""

import contextlib
import functools
import hashlib
import json
import logging
import math
import os
import platform
import shutil
import stat
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path

import torch
from filelock import BaseFileLock, FileLock, Timeout

from vsr.ops import build
from vsr.ops.build import BuildError, Compiler, Recipe
from vsr.processes import dist, logs
from vsr.processes.busy_cores import sharing_cores
from vsr.utils import torch_private
from vsr.utils.files import cache_root
from vsr.utils.progress import duration_text, note_progress

log = logging.getLogger(__name__)

PACKAGED = Path(__file__).parent / "compiled"
DISPATCH_KEYS = {"cpu": "CPU", "cuda": "CUDA"}
# Compiling pays off from this many multiply-adds. PyTorch's own code then takes twice as long as the build, and the
# kernels save half of that time or more.
WORTH_BUILDING = 3e12

WAIT_SECONDS = 1200.0  # how long to wait for another process that is compiling
REBUILD = "rebuild with `python -m vsr.ops build --force`"


class LibraryError(RuntimeError):
    """VSR_OPS=require is set, and there is no compiled kernel."""


@dataclass(frozen=True)
class State:
    """The state of the kernels for a kind of device."""

    library: Path | None = None  # the loaded library; None: the PyTorch definitions are used
    origin: str = ""  # where it was found: "packaged", "cache" or "temporary"
    new: bool = False
    cause: str = ""


@dataclass
class _Job:
    """The size of the running ``job``, as far as it is known."""

    parts: int = 1  # photos, clips or samples
    is_long: bool = False
    is_settled: bool = False
    began_without: bool = False  # the job resumes a training that started without the kernels


_job: _Job | None = None
_announced = 0.0  # multiply-adds of all jobs of this process, so that a loop over many small jobs counts as long
_states: dict[str, State] = {}
_lock = threading.Lock()  # backward passes run in other threads
_this_thread = threading.local()


def mode() -> str:
    """Return $VSR_OPS: auto, require or off.

    Raises:
        ValueError: it has another value.
    """
    value = os.environ.get("VSR_OPS") or "auto"
    if value not in ("auto", "require", "off"):
        raise ValueError(f"VSR_OPS: expected auto, require or off, got {value!r}.")
    return value


def load(device_type: str, op: str) -> bool:
    """Return whether ``torch.ops.vsr.<op>`` has a compiled kernel on a kind of device, after trying to load it.

    This is tried once per process and kind of device.

    Raises:
        LibraryError: there is none, and VSR_OPS=require.
        ValueError: VSR_OPS has an unknown value.
    """
    demand = mode()
    if demand == "off" or not may_load(device_type):
        return False
    state = find(device_type)
    if state.library and has_kernel(device_type, op):
        return True
    if demand == "require":
        cause = f"{state.library} does not contain it" if state.library else state.cause
        raise LibraryError(f"VSR_OPS=require: no compiled kernel of {op} for {device_type}: {cause}.")
    return False


@contextlib.contextmanager
def without_building() -> Iterator[None]:
    """Use only already loaded kernels in this block and thread, so that a GPU run does not compile the CPU kernels."""
    _this_thread.without_building = True
    try:
        yield
    finally:
        _this_thread.without_building = False


def may_load(device_type: str) -> bool:
    """Return whether to load a library now. False inside ``without_building``, or if a short job would compile it."""
    if device_type in _states:
        return True
    if getattr(_this_thread, "without_building", False):
        return False
    return not (device_type == "cpu" and _job and _lacks_kernels(_job))


@contextlib.contextmanager
def job() -> Iterator[None]:
    """Mark this block as one job: a training, a test or a restoration. A nested job is part of the outer one."""
    global _job
    outer = _job
    _job = outer or _Job()
    try:
        with contextlib.nullcontext() if outer else sharing_cores():
            yield
    finally:
        _job = outer


def is_undecided(device: torch.device) -> bool:
    """Return whether the running job must still ``announce`` its work, to decide whether the kernels are compiled."""
    return device.type == "cpu" and _job is not None and not _job.is_settled and _lacks_kernels(_job)


def takes_kernels(device: torch.device) -> bool | None:
    """Return whether the running job uses the CPU kernels, or None on other devices. ``resume`` takes this value."""
    return mode() != "off" and may_load("cpu") if device.type == "cpu" else None


def resume(device: torch.device, *, took_kernels: bool | None) -> None:
    """Make a resumed job use the CPU kernels only if it did before, so that its rounding stays the same.

    A job that now announces enough work uses the kernels even if it started without them.
    """
    if _job is None or took_kernels is None or device.type != "cpu":
        return
    _job.is_long = took_kernels
    _job.began_without = not took_kernels
    if _job.began_without and "cpu" in _states and _states["cpu"].library:
        log.info("the run began without the CPU kernels, which this process has loaded: it will round differently")


def announce_parts(count: int) -> None:
    """Set the number of photos, clips or samples in the running job."""
    if _job:
        _job.parts = count


def announce(macs: float, *, times: int = 1, settles: bool = False) -> None:
    """Report upcoming work of a job that ``is_undecided``. Call it between two passes of a network.

    Args:
        macs: Number of multiply-adds that are about to run. Infinite: unknown.
        times: How often this work repeats in the current photo, clip or sample.
        settles: This is the whole job's work. The decision is final, so that the job never switches kernels midway.
    """
    global _announced
    assert _job is not None
    is_first = not _announced
    _announced += macs if math.isfinite(macs) else 0
    of_process = 0 if _job.began_without else _announced
    _job.is_long = max(of_process, macs * times * _job.parts) >= WORTH_BUILDING
    _job.is_settled = settles
    if is_first and not _job.is_long and not _was_built():
        log.info("not compiling the CPU kernels for so short a job. To compile them now: python -m vsr.ops build")


def _lacks_kernels(running: _Job) -> bool:
    """Return whether a short job skips the CPU kernels, because they are not compiled or it started without them."""
    may_compile = mode() == "auto" and sys.platform != "win32" and "cpu" not in _states
    return may_compile and not running.is_long and (running.began_without or not _was_built())


@functools.cache  # so that a job's results do not depend on when another process finishes its build
def _was_built() -> bool:
    """Return whether the package or the cache had a library for the CPU when this process first asked."""
    try:
        recipe = build.recipe("cpu", build.installed_torch())
        if recipe is None:
            return False
        cached = cache_root().glob(f"ops/cpu-{recipe.key}-*/{recipe.file_name}")
        return any(not refusal(library, recipe) for library in (PACKAGED / recipe.file_name, *cached))
    except (OSError, RuntimeError):  # a long job will try to build, and report the error then
        return False


def has_kernel(device_type: str, op: str) -> bool:
    """Whether the dispatcher has a kernel for exactly this kind of device, no matter which code loaded it."""
    key = DISPATCH_KEYS.get(device_type)
    name = f"vsr::{op}_cuda" if device_type == "cuda" else f"vsr::{op}"  # see deform_choice
    return key is not None and torch_private.has_kernel(name, key)


def find(device_type: str) -> State:
    """Load the library for a kind of device, building it if needed, and return its state. The result is cached."""
    with _lock:
        if device_type not in _states:
            with logs.muted(logging.NOTSET, exactly=True):  # this logs only once, often during a muted trial
                _states[device_type] = _first_use(device_type)
        return _states[device_type]


def _first_use(device_type: str) -> State:
    if device_type not in DISPATCH_KEYS or (device_type == "cuda" and torch.version.hip):
        kind = "ROCm" if device_type == "cuda" else device_type
        return State(cause=f"vsr has no compiled kernels for {kind}")
    if not torch_private.FINDS_KERNELS:
        return State(cause=f"PyTorch {torch.__version__} lacks the private names by which vsr finds its kernels")
    if sys.platform == "win32":
        log.info("vsr has no compiled kernels for Windows; PyTorch code runs instead")
        return State(cause="vsr has no compiled kernels for Windows")
    if device_type == "cuda" and (gpus := build.present_gpus()) and max(map(build.capability, gpus)) < build.OLDEST_GPU:
        return State(cause=f"vsr has no compiled kernels for GPUs of compute capability {', '.join(gpus)}")
    refused: list[str] = []  # libraries that were found but are unusable, with the reason
    try:
        recipe = build.recipe(device_type, build.installed_torch())
        if recipe is None:
            return State(cause=f"{build.SOURCES} holds no kernels for {device_type}")
        state = _obtain(recipe, refused)
    except (BuildError, OSError) as error:
        state = State(cause=". ".join([*refused, str(error)]))
    if dist.is_main():
        _report(device_type, state, refused)
    return state


def _report(device_type: str, state: State, refused: list[str]) -> None:
    """Log one warning if the user may want to change something."""
    name = "GPU" if device_type == "cuda" else "CPU"
    if state.library is None and mode() == "auto":
        log.warning(
            "the compiled %s kernels cannot be used, slower PyTorch code runs instead. Cause: %s. "
            "To compile: python -m vsr.ops build. To see more: vsr doctor. To hide this: VSR_OPS=off",
            name, state.cause,
        )  # fmt: skip
    elif state.origin == "temporary":
        log.warning(
            "%s. The %s kernels are compiled into %s, and again whenever that folder is cleared. "
            "Set a writable folder in VSR_CACHE",
            ". ".join(refused), name, state.library,
        )  # fmt: skip
    elif state.new and refused:
        log.warning("%s. Compiled again: %s", ". ".join(refused), state.library)
    elif state.library:
        log.debug("%s kernels: %s", name, state.library)


def _obtain(recipe: Recipe, refused: list[str]) -> State:
    """Load a library from the first place that has one or where it can be built; BuildError if there is none."""
    packaged = PACKAGED / recipe.file_name
    if packaged.is_file():
        why = refusal(packaged, recipe) or open_library(packaged)
        if not why:
            return State(packaged, "packaged")
        refused.append(f"{packaged}: {why}")
    compiler: Compiler | BuildError
    try:
        compiler = _compiler_for_here(recipe)
    except BuildError as error:
        compiler = error
    places: dict[str, Callable[[], Path]] = {"cache": cache_root, "temporary": private_temporary}
    for origin, place in places.items():
        try:
            root = place() / "ops"
            library = found_in(root, recipe, compiler, refused)
            if library is None and isinstance(compiler, BuildError):
                raise compiler
            if new := library is None:
                assert isinstance(compiler, Compiler)
                library = built(root, recipe, compiler)
        except (OSError, RuntimeError) as error:
            if isinstance(error, BuildError):
                raise
            # RuntimeError: Path.home() finds no user; NotImplementedError: a file system without locks
            refused.append(f"the {origin} folder is not writable ({error})")
            continue
        if why := open_library(library):
            raise BuildError(f"{library}: {why}")
        return State(library, origin, new)
    raise BuildError("set a writable folder in VSR_CACHE")


def _compiler_for_here(recipe: Recipe) -> Compiler:
    """Return the compiler for a library that this machine can use; BuildError if there is none."""
    if recipe.kind == "cuda" and os.environ.get("VSR_BUILD_CUDA") == "0":
        raise BuildError("VSR_BUILD_CUDA=0 disables compiling them")
    if missing := not_served(recipe, recipe.architectures):
        raise BuildError(
            f"TORCH_CUDA_ARCH_LIST leaves out {', '.join(missing)}, the GPU of this machine. Add or unset it"
        )
    return build.find_compiler(recipe.kind, recipe.torch)


def open_library(library: Path) -> str:
    """Load a library into this process; return the reason if that fails, else an empty string."""
    try:
        torch.ops.load_library(str(library))
    except OSError as error:
        return f"cannot be loaded with torch {torch.__version__}: {error.__cause__ or error}"
    return ""


# ---------------------------------------------------------------- the cache of compiled libraries


def refusal(library: Path, recipe: Recipe) -> str:
    """Return why a compiled library must not be loaded here, or an empty string."""
    record = library.with_suffix(".json")
    try:
        made = json.loads(record.read_text(encoding="utf-8"))
        whole = hashlib.sha256(library.read_bytes()).hexdigest() == made["sha256"]
        made_for = f"{made['system']} {made['machine']}"
        with_torch, oldest = build.torch_version(made["torch"]), build.torch_version(made["oldest_torch"])
        sources, architectures = made["sources"], list(made["architectures"])
    except FileNotFoundError as error:
        return f"incomplete ({error.filename} is missing); {REBUILD}"
    except OSError as error:
        return f"unreadable ({error})"
    except (ValueError, KeyError, TypeError, AttributeError):
        return f"damaged ({record.name} is unreadable); {REBUILD}"
    running = build.torch_version(recipe.torch.version)
    here = f"{platform.system()} {platform.machine()}"
    if not whole:
        return f"damaged (its SHA-256 is not the one in {record.name}); {REBUILD}"
    if made_for != here:
        return f"built for {made_for}, running on {here}; {REBUILD}"
    if not (oldest <= with_torch <= running and with_torch[0] == running[0]):
        return f"built for torch {made['torch']}, running {recipe.torch.version}: {REBUILD}"
    if sources != recipe.sources:
        return f"built from other sources than those in {build.SOURCES}; {REBUILD}"
    if missing := not_served(recipe, architectures):
        return f"built for GPUs {', '.join(architectures)}, not for {', '.join(missing)}; {REBUILD}"
    return ""


def not_served(recipe: Recipe, architectures: Sequence[str]) -> list[str]:
    """Return the GPUs of this machine that code for some architectures does not run on."""
    return [gpu for gpu in recipe.gpus if not build.serves(architectures, gpu)]


def architectures_of(library: Path) -> list[str]:
    """Return the target GPUs of a compiled library from the record beside it."""
    return list(json.loads(library.with_suffix(".json").read_text(encoding="utf-8"))["architectures"])


def found_in(root: Path, recipe: Recipe, compiler: Compiler | BuildError, refused: list[str]) -> Path | None:
    """Return a complete library from a cache. For GPUs, or if no compiler exists, accept a build by any compiler."""
    last = "*" if isinstance(compiler, BuildError) or recipe.kind == "cuda" else compiler.key
    for library in sorted(root.glob(f"{recipe.kind}-{recipe.key}-{last}/{recipe.file_name}")):
        why = refusal(library, recipe)
        if not why:
            return library
        refused.append(f"{library}: {why}")
    return None


def private_temporary() -> Path:
    """Return a temporary folder that only this user can write, the same for all processes.

    Raises:
        OSError: it cannot be created, or another user could have written to it.
    """
    if sys.platform == "win32":  # each user has a separate temporary folder
        return Path(tempfile.gettempdir()) / "vsr"
    folder = Path(tempfile.gettempdir()) / f"vsr-{os.getuid()}"
    with contextlib.suppress(FileExistsError):
        folder.mkdir(mode=0o700)
    state = folder.lstat()
    if not stat.S_ISDIR(state.st_mode) or state.st_uid != os.getuid() or state.st_mode & 0o022:
        raise PermissionError(f"{folder}: expected a folder that only this user can write, got another one")
    return folder


def cache_folder(root: Path, recipe: Recipe, compiler: Compiler) -> Path:
    """Return the folder of a cache for a recipe and a compiler."""
    return root / "-".join((recipe.kind, recipe.key, compiler.key, *recipe.architectures))


def built(root: Path, recipe: Recipe, compiler: Compiler, *, force: bool = False) -> Path:
    """Compile a library into a cache, or wait for another process that is doing so; return its path.

    The finished folder is renamed to its final name. If a process is killed, its folder keeps a temporary name, and the
    next process removes it.

    Args:
        root: The cache; created if missing.
        force: Compile even if there is one.

    Raises:
        BuildError: the compiler fails, or another process takes too long.
        OSError: ``root`` is not writable.
    """
    began = time.time()
    root.mkdir(parents=True, exist_ok=True)
    folder = cache_folder(root, recipe, compiler)
    library, failure = folder / recipe.file_name, folder.with_name(f"{folder.name}.failed")
    lock = FileLock(f"{folder}.lock")
    try:
        try:
            lock.acquire(timeout=0)
        except Timeout:
            log.info("waiting for another process that is compiling the %s kernels", recipe.kind)
            _wait_for(lock)
    except Timeout:
        raise BuildError(f"waited {WAIT_SECONDS:.0f} s for another process that holds {folder}.lock") from None
    try:
        if not force and not refusal(library, recipe):
            return library
        if cause := _failed_since(began, failure):
            raise BuildError(cause)
        try:
            _compile(recipe, compiler, folder)
        except BuildError as error:
            failure.write_text(json.dumps({"time": time.time(), "cause": str(error)}), encoding="utf-8")
            raise
        failure.unlink(missing_ok=True)
        return library
    finally:
        lock.release()


def _wait_for(lock: BaseFileLock) -> None:
    """Acquire the build lock, or raise Timeout after WAIT_SECONDS. Report progress, so that no hang is assumed."""
    began = time.monotonic()
    while True:
        left = WAIT_SECONDS - (time.monotonic() - began)
        try:
            lock.acquire(timeout=max(0.0, min(left, build.REPORT_SECONDS)))
            return
        except Timeout:
            if left <= build.REPORT_SECONDS:
                raise
        note_progress()
        log.info("still waiting for the process that compiles, after %s", duration_text(time.monotonic() - began))


def _failed_since(began: float, failure: Path) -> str:
    """Return why another process failed to compile while this one waited, so that this one need not try the same."""
    try:
        found = json.loads(failure.read_text(encoding="utf-8"))
        return found["cause"] if found["time"] >= began else ""
    except (FileNotFoundError, ValueError):
        return ""


def _compile(recipe: Recipe, compiler: Compiler, folder: Path) -> None:
    for left in folder.parent.glob(f".{folder.name}-*"):
        # Remove leftovers of killed processes. A recent folder may belong to a machine whose locks are invisible here.
        if time.time() - left.stat().st_mtime > build.COMPILE_SECONDS:
            shutil.rmtree(left, ignore_errors=True)
    log.info("compiling the %s kernels (once) with %s; this may take a few minutes", recipe.kind, compiler.version)
    start = time.monotonic()

    def report(done: int, total: int) -> None:
        note_progress()
        log.info("compiling: %d of %d files done, after %s", done, total, duration_text(time.monotonic() - start))

    temporary = Path(tempfile.mkdtemp(prefix=f".{folder.name}-", dir=folder.parent))
    try:
        build.compile_library(recipe, compiler, temporary, folder.with_name(f"{folder.name}.log"), report)
        temporary.chmod(0o755)  # mkdtemp's 0700 would lock out other users of the same cache
        if folder.exists():
            folder.rename(temporary / "old")
        temporary.rename(folder)
        shutil.rmtree(folder / "old", ignore_errors=True)
    finally:
        shutil.rmtree(temporary, ignore_errors=True)
    log.info("compiled the %s kernels in %.1f s", recipe.kind, time.monotonic() - start)
