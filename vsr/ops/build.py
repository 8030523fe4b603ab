"""Compiles csrc/ into one library for CPUs and one for NVIDIA GPUs.

``vsr.ops.library`` finds and loads the result. setup.py uses this file, too, and torch may be missing there. So this
file and the modules that it imports need only the standard library, and import torch only inside functions.

The sources use LibTorch's stable ABI: one library works with every Python version and with every torch from
``OLDEST_TORCH`` on.
"""

import functools
import hashlib
import json
import logging
import os
import platform
import re
import shlex
import subprocess
import time
from collections.abc import Callable, Sequence
from concurrent.futures import FIRST_EXCEPTION, Future, ThreadPoolExecutor, wait
from dataclasses import dataclass
from pathlib import Path

from vsr.ops.toolchain import STANDARD
from vsr.ops.toolchain import BuildError as BuildError
from vsr.ops.toolchain import Compiler as Compiler
from vsr.ops.toolchain import Torch as Torch
from vsr.ops.toolchain import find_compiler as find_compiler
from vsr.ops.toolchain import installed_torch as installed_torch
from vsr.ops.toolchain import kinds as kinds
from vsr.ops.toolchain import torch_version as torch_version
from vsr.utils.resources import processors

OLDEST_TORCH = (2, 10)
REPORT_SECONDS = 10.0  # time between two progress lines in the log
COMPILE_SECONDS = 900  # time limit for one call of a compiler
_HERE = Path(__file__).resolve()
SOURCES = next((p for p in (_HERE.parents[1] / "csrc", _HERE.parents[2] / "csrc") if p.is_dir()), _HERE.parents[2])

COMMON = (STANDARD, "-O3", f"-DTORCH_TARGET_VERSION=0x{OLDEST_TORCH[0]:02x}{OLDEST_TORCH[1]:02x}000000000000")
# Without traps a comparison with NaN needs no branch; branches would prevent vectorised loops.
CXX_FLAGS = (*COMMON, "-Wall", "-fPIC", "-fno-math-errno", "-fno-trapping-math", "-ffp-contract=fast")
NVCC_FLAGS = (*COMMON, "-Xcompiler=-fPIC", "--expt-relaxed-constexpr", "-DUSE_CUDA", "--threads=0")
_AVX2 = ("-mavx2", "-mfma", "-mf16c")
INSTRUCTION_SETS = {
    "portable": (),
    "avx2": _AVX2,
    "avx512": ("-mavx512f", "-mavx512vl", "-mavx512bw", "-mavx512dq", *_AVX2),
}


OLDEST_GPU = (7, 5)  # the oldest that CUDA 13 compiles for
EVERY_GPU = ("7.5", "8.0", "9.0+PTX")  # covers all supported GPUs: 8.0 runs on 8.x, and PTX on everything after 9.0
JETSON = (8, 7)
NAMED_GPUS = {  # the names used by torch.utils.cpp_extension and CMake's select_compute_arch
    **dict.fromkeys(("common", "all"), EVERY_GPU),
    **dict.fromkeys(("kepler+tegra", "kepler+tesla"), ("3.7",)),
    "kepler": ("3.5+PTX",), "maxwell": ("5.2+PTX",), "maxwell+tegra": ("5.3",), "pascal": ("6.1+PTX",),
    "volta": ("7.0+PTX",), "volta+tegra": ("7.2",), "turing": ("7.5+PTX",),
    "ampere": ("8.0", "8.6+PTX"), "ampere+tegra": ("8.7",), "ada": ("8.9+PTX",), "hopper": ("9.0+PTX",),
    "blackwell": ("10.0", "10.3", "12.0", "12.1+PTX"), "blackwell+tegra": ("11.0",),
}  # fmt: skip

log = logging.getLogger(__name__)


@dataclass(frozen=True)
class Recipe:
    """Everything needed to compile a library.

    Args:
        kind: "cpu" or "cuda".
        units: One (source file, name of the object file, flags) for each call of the compiler.
        architectures: Target GPUs, such as "8.0", or "9.0+PTX" to include PTX code for newer GPUs.
        gpus: Compute capabilities of the GPUs in this machine that are new enough.
        sources: Hash of the sources.
    """

    kind: str
    units: tuple[tuple[Path, str, tuple[str, ...]], ...]
    torch: Torch
    architectures: tuple[str, ...]
    gpus: tuple[str, ...]
    sources: str

    @property
    def file_name(self) -> str:
        return f"vsr_{self.kind}.so"

    @property
    def key(self) -> str:
        """Cache key of the library: a hash of platform, torch, flags and sources, without compiler and target GPUs."""
        system = (platform.system(), platform.machine(), *platform.libc_ver())
        torch = (*torch_version(self.torch.version), self.torch.cuda if self.kind == "cuda" else None)
        flags = [[name, *(f for f in flags if not f.startswith("-gencode"))] for _, name, flags in self.units]
        return hashlib.sha256(json.dumps([self.kind, system, torch, flags, self.sources]).encode()).hexdigest()[:16]


def present_gpus() -> tuple[str, ...]:
    """Return the compute capabilities of the GPUs in this machine, such as "9.0"."""
    import torch

    if not torch.cuda.is_available():
        return ()
    found = {torch.cuda.get_device_capability(i) for i in range(torch.cuda.device_count())}
    return tuple(f"{major}.{minor}" for major, minor in sorted(found))


def recipe(kind: str, torch: Torch) -> Recipe | None:
    """Return the recipe of the "cpu" or "cuda" library for this torch, or None if there are no sources."""
    if torch_version(torch.version) < OLDEST_TORCH:
        oldest = ".".join(map(str, OLDEST_TORCH))
        raise BuildError(f"torch: expected {oldest} or newer for the compiled kernels, got {torch.version}")
    architectures: tuple[str, ...] = ()
    gpus: tuple[str, ...] = ()
    units: list[tuple[Path, str, tuple[str, ...]]] = []
    if kind == "cuda":
        gpus = tuple(gpu for gpu in present_gpus() if capability(gpu) >= OLDEST_GPU)
        architectures = gpu_architectures(gpus)
        flags = (*NVCC_FLAGS, *(f"-gencode={code}" for a in architectures for code in _codes(a)))
        units = [(path, f"{path.stem}.o", flags) for path in sorted(SOURCES.glob("*.cu"))]
    elif kind == "cpu":
        x86 = platform.machine().lower() in ("x86_64", "amd64")
        sets = INSTRUCTION_SETS if x86 else {"portable": ()}
        units = [(path, f"{path.stem}.o", CXX_FLAGS) for path in sorted(SOURCES.glob("*_cpu.cpp"))]
        units += [
            (path, f"{path.stem}_{name}.o", (*CXX_FLAGS, f"-DVSR_ISA={name}", *flags))
            for path in sorted(SOURCES.glob("*_kernels.cpp"))
            for name, flags in sets.items()
        ]
    if not units:
        return None
    files = {path for path, _, _ in units}.union(SOURCES.rglob("*.h"))
    digest = hashlib.sha256()
    for path in sorted(files):
        digest.update(f"{path.name}\0{hashlib.sha256(path.read_bytes()).hexdigest()}\0".encode())
    return Recipe(kind, tuple(units), torch, architectures, gpus, digest.hexdigest()[:16])


def gpu_architectures(present: tuple[str, ...]) -> tuple[str, ...]:
    """Return the target GPUs: $TORCH_CUDA_ARCH_LIST, or the GPUs in this machine, or all from 7.5 on.

    The list has the format of torch.utils.cpp_extension: '7.5 8.0;9.0+PTX', 'Ampere;Hopper', 'native'. Entries that are
    too old for the kernels are dropped. If such an entry asks for PTX, as '7.0+PTX' does, it becomes '7.5+PTX'.
    """
    default = present or EVERY_GPU
    found: dict[str, bool] = {}  # number -> whether to add PTX for newer GPUs
    old = []
    for name in re.split(r"[;,\s]+", os.environ.get("TORCH_CUDA_ARCH_LIST", "").strip(";, \t\n")):
        if name.lower() in ("", "native", "auto"):
            names = default
        else:
            names = NAMED_GPUS.get(name.lower().removesuffix("+ptx"), (name,))
        for number, ptx in (_parsed(each) for each in names):
            if capability(number) < OLDEST_GPU:
                old.append(number)
                if not ptx:
                    continue
                number = "{}.{}".format(*OLDEST_GPU)
            found[number] = found.get(number, False) or ptx
    kept = tuple(f"{number}+PTX" if ptx else number for number, ptx in found.items()) or EVERY_GPU
    if old:
        _log_once(f"GPU kernels: {', '.join(old)} left out (7.5 or newer is needed); compiled for {', '.join(kept)}")
    return kept


@functools.cache
def _log_once(text: str) -> None:
    log.info(text)


def _parsed(name: str) -> tuple[str, bool]:
    match = re.fullmatch(r"(\d+\.\d[af]?)(\+PTX)?", name, re.IGNORECASE)
    if match is None:
        raise BuildError(
            f"TORCH_CUDA_ARCH_LIST: expected numbers such as 8.0 or 9.0+PTX, or names such as Hopper, got {name!r}"
        )
    return match[1].lower(), match[2] is not None


def capability(number: str) -> tuple[int, int]:
    """Return (9, 0) for '9.0' or '9.0a'."""
    major, minor = number.rstrip("af").split(".")
    return int(major), int(minor)


def serves(architectures: Sequence[str], gpu: str) -> bool:
    """Whether code for ``architectures`` runs on a GPU of compute capability ``gpu``.

    Machine code runs on GPUs with the same major version and the same or a higher minor version. If the GPU or the
    target is a Jetson, both versions must be equal. PTX runs on all newer GPUs. '9.0a' runs only on 9.0, and '10.0f'
    only on 10.x.
    Source: CUDA C++ Programming Guide, Compute capabilities, and torch.cuda.DEVICE_REQUIREMENT.
    """
    device = capability(gpu)
    for number, ptx in map(_parsed, architectures):
        own = capability(number)
        generation = device[0] == own[0] and JETSON not in (own, device)
        newer = device > own and not number.endswith("a") and (generation or (ptx and not number.endswith("f")))
        if device == own or newer:
            return True
    return False


def _codes(architecture: str) -> list[str]:
    number, ptx = _parsed(architecture)
    number = number.replace(".", "")
    codes = [f"arch=compute_{number},code=sm_{number}"]
    return [*codes, f"arch=compute_{number},code=compute_{number}"] if ptx else codes


def _known(recipe: Recipe, compiler: Compiler) -> tuple[str, ...]:
    """Return the architectures that this nvcc supports; BuildError if none of them fits a GPU of this machine."""
    if recipe.kind != "cuda":
        return ()
    source, known = recipe.units[0][0], []
    for architecture in recipe.architectures:
        flags = [f"-gencode={code}" for code in _codes(architecture)]
        command = [*compiler.command, "--dryrun", *flags, "-c", str(source), "-o", os.devnull]
        if subprocess.run(command, capture_output=True, timeout=60, check=False).returncode == 0:
            known.append(architecture)
    left_out = [name for name in recipe.architectures if name not in known]
    if missing := [gpu for gpu in recipe.gpus if not serves(known, gpu)] or ([] if known else left_out):
        raise BuildError(
            f"{compiler.command[0]} ({compiler.version}) cannot compile for GPUs of {', '.join(missing)}. Install "
            "another CUDA toolkit, and set its folder in CUDA_HOME"
        )
    if left_out:
        _log_once(f"GPU kernels: {', '.join(left_out)} left out, because {compiler.version} does not support them")
    return tuple(known)


def compile_library(
    recipe: Recipe, compiler: Compiler, folder: Path, log: Path, report: Callable[[int, int], None] | None = None
) -> Path:
    """Compile and link a library; return its path, ``folder``/vsr_KIND.so.

    vsr_KIND.json is written beside it at the very end, with the library's recipe and SHA-256: a library without this
    file is incomplete. Object files are written to ``folder``, too, and removed afterwards.

    Args:
        log: File for every command and the compiler's output, including warnings.
        report: Called every REPORT_SECONDS with the number of compiled files and the total number.

    Raises:
        BuildError: compiling or linking fails. The message holds the first error and the log's path.
    """
    start = time.monotonic()
    architectures = _known(recipe, compiler)
    unknown = {
        f"-gencode={code}" for name in recipe.architectures if name not in architectures for code in _codes(name)
    }
    include = ["-isystem", str(recipe.torch.headers)]
    if recipe.kind == "cuda":
        include += ["-isystem", str(SOURCES / "glibc")]  # see its bits/mathcalls.h
    objects = [folder / name for _, name, _ in recipe.units]
    commands = []
    for source, name, flags in recipe.units:
        known = (flag for flag in flags if flag not in unknown)
        commands.append((*compiler.command, *known, *include, "-c", str(source), "-o", str(folder / name)))
    library = folder / recipe.file_name
    unfinished = folder / f"{recipe.file_name}.partial"  # never overwrite a library that a process has loaded
    link = (*compiler.command, "-shared", "-o", str(unfinished), *map(str, objects), *_linked(recipe, compiler))
    text = [f"{compiler.version}\nfor torch {recipe.torch.version}\n"]
    try:
        with ThreadPoolExecutor(min(len(commands), processors())) as pool:
            units = [pool.submit(_run, command, target) for command, target in zip(commands, objects, strict=True)]
            try:
                _wait_for(units, report)
                text.extend(unit.result() for unit in units)
            finally:  # after an error or Ctrl-C, no further file is begun
                pool.shutdown(cancel_futures=True)
        text.append(_run(link, unfinished))
    except _CompilerError as error:
        unfinished.unlink(missing_ok=True)
        text.append(str(error))
        raise BuildError(
            f"{Path(compiler.command[0]).name} fails: {error.first_line}. Its whole output is in {log}"
        ) from None
    finally:
        for path in objects:
            path.unlink(missing_ok=True)
        log.write_text("\n".join(text), encoding="utf-8")
    manifest = {
        "sha256": hashlib.sha256(unfinished.read_bytes()).hexdigest(),
        "sources": recipe.sources,
        "torch": recipe.torch.version,
        "oldest_torch": ".".join(map(str, OLDEST_TORCH)),
        "cuda": recipe.torch.cuda if recipe.kind == "cuda" else None,
        "architectures": architectures,
        "system": platform.system(),
        "machine": platform.machine(),
        "compiler": compiler.version,
        "seconds": round(time.monotonic() - start, 1),
    }
    os.replace(unfinished, library)
    library.with_suffix(".json").write_text(json.dumps(manifest, indent=1) + "\n", encoding="utf-8")
    return library


def _wait_for(units: Sequence[Future[str]], report: Callable[[int, int], None] | None) -> None:
    """Wait until all files are compiled, or one has failed."""
    while True:
        done, running = wait(units, REPORT_SECONDS, FIRST_EXCEPTION)
        if not running or any(unit.exception() for unit in done):
            return
        if report:
            report(len(done), len(units))


def _linked(recipe: Recipe, compiler: Compiler) -> tuple[str, ...]:
    # A torch without CUDA has no libtorch_cuda; the library is linked anyway, for use with another torch.
    folder = recipe.torch.folder / "lib"
    cuda = ("-ltorch_cuda",) if recipe.kind == "cuda" and any(folder.glob("libtorch_cuda.*")) else ()
    toolkit = Path(compiler.command[0]).parents[1] / "lib"  # pip's nvcc does not find its own libraries
    own = (f"-L{toolkit}",) if recipe.kind == "cuda" and (toolkit / "libcudadevrt.a").is_file() else ()
    return (f"-L{folder}", "-ltorch_cpu", *cuda, *own)


class _CompilerError(Exception):
    """A command and its compiler's output."""

    @property
    def first_line(self) -> str:
        lines = str(self).strip().splitlines()[1:] or ["no output"]
        return next((line for line in lines if re.search(r"\b(error|fatal)\b", line)), lines[-1]).strip()


def _run(command: tuple[str, ...], target: Path) -> str:
    """Run a compiler; return the command with its output."""
    output = target.with_suffix(".txt")
    try:
        # into a file: child processes of a killed compiler could keep a pipe open
        with output.open("wb") as file:
            environment = {**os.environ, "LC_ALL": "C"}  # English messages
            code = subprocess.run(
                command, stdin=subprocess.DEVNULL, stdout=file, stderr=subprocess.STDOUT, env=environment,
                timeout=COMPILE_SECONDS, check=False,
            ).returncode  # fmt: skip
        output_text = output.read_text(encoding="utf-8", errors="replace")
        text = f"$ {shlex.join(command)}\n{output_text}"
        if code:
            raise _CompilerError(text if output_text.strip() else f"{text}exit status {code}")
        return text
    except subprocess.TimeoutExpired:
        raise _CompilerError(f"$ {shlex.join(command)}\nstopped after {COMPILE_SECONDS} s") from None
    finally:
        output.unlink(missing_ok=True)
