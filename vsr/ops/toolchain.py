"""Find the installed torch and the compilers for ``build.py``. Both modules can be imported without torch."""

import hashlib
import importlib.metadata
import os
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path

STANDARD = "-std=c++20"
OLDEST_GCC = 10  # the first version that supports -std=c++20
HOST_FAULTS = {  # what nvcc prints -> what is wrong with its C++ compiler
    "unsupported GNU version": "a newer GCC",
    "unsupported clang version": "a version of clang that it does not support",
    "flag is not supported with the configured host compiler": "one that is too old for C++20",
}


class BuildError(RuntimeError):
    """A library cannot be compiled; the message contains the cause and what to do."""


@dataclass(frozen=True)
class Torch:
    """The installed torch: its version, the CUDA version it was built with, its folder."""

    version: str
    cuda: str | None
    folder: Path

    @property
    def headers(self) -> Path:
        """The folder of its headers: inside torch, or with conda's packages in the environment."""
        places = [folder / "include" for folder in (self.folder, Path(sys.prefix))]
        return next((place for place in places if (place / "torch" / "csrc" / "stable").is_dir()), places[0])


@dataclass(frozen=True)
class Compiler:
    """A command, and the version it reports."""

    command: tuple[str, ...]
    version: str

    @property
    def key(self) -> str:
        return hashlib.sha256("\0".join((*self.command, self.version)).encode()).hexdigest()[:8]


def installed_torch() -> Torch:
    """Describe the importable torch; ImportError or OSError if there is none."""
    import torch

    return Torch(str(torch.__version__), torch.version.cuda, Path(torch.__file__).parent)


def torch_version(text: str) -> tuple[int, int]:
    """Return (2, 13) for "2.13.0+cpu"."""
    major, minor = text.split(".")[:2]
    return int(major), int(minor)


def kinds(torch: Torch, cuda: bool | None = None) -> list[str]:
    """Return which libraries to build: the one for CPUs, and the one for GPUs if wanted.

    Args:
        cuda: Whether to build for CUDA. None: follow $VSR_BUILD_CUDA (1 or 0) or, without it, build if torch has CUDA
            and nvcc is found.
    """
    if cuda is None:
        choice = os.environ.get("VSR_BUILD_CUDA", "")
        if choice not in ("", "0", "1"):
            raise ValueError(f"VSR_BUILD_CUDA: expected 1 or 0, got {choice!r}.")
        cuda = choice == "1" or (choice == "" and torch.cuda is not None and _nvcc() is not None)
    return ["cpu", "cuda"] if cuda else ["cpu"]


def find_compiler(kind: str, torch: Torch | None = None) -> Compiler:
    """Return the compiler for a kind: $CXX, g++, clang++ or c++ for "cpu", nvcc for "cuda".

    Args:
        torch: If given, nvcc must have the same major CUDA version, unless VSR_BUILD_CUDA=1.

    Raises:
        BuildError: there is none, it does not start, or nvcc does not fit its own parts, the C++ compiler or glibc.
    """
    if sys.platform == "win32":
        raise BuildError("the compiled kernels do not support Windows; use WSL for them")
    return _started(_cxx()) if kind == "cpu" else _cuda_compiler(torch)


def _cuda_compiler(torch: Torch | None) -> Compiler:
    nvcc = _nvcc()
    cuda = torch.cuda if torch else None
    if nvcc is None:
        raise BuildError(
            "no CUDA compiler: expected nvcc in $NVCC, $CUDA_HOME/bin, $CUDA_PATH/bin, this Python's packages, "
            f"PATH or /usr/local/cuda/bin, found none. {_how_to_get_nvcc(cuda)}"
        )
    host = _cxx() if os.environ.get("CXX") else ()
    compiler = _started((nvcc, f"-ccbin={host[0]}") if len(host) == 1 else (nvcc,))
    release = re.search(r"release (\d+)", compiler.version)
    if cuda and release and release[1] != cuda.split(".")[0] and os.environ.get("VSR_BUILD_CUDA") != "1":
        raise BuildError(
            f"{nvcc} belongs to CUDA {release[1]}, but torch is built with CUDA {cuda}. {_how_to_get_nvcc(cuda)}. "
            "Set the folder of that toolkit in CUDA_HOME, or set VSR_BUILD_CUDA=1 to try this one"
        )
    _check_packages(Path(nvcc))
    probe = _preprocess_empty_file(compiler)
    _check_host_compiler(compiler, probe)
    _check_glibc(compiler, probe.stdout)
    return compiler


def _check_packages(nvcc: Path) -> None:
    """Raise BuildError if pip's nvidia-nvvm is newer than pip's nvcc, which then cannot assemble nvvm's output."""
    if not nvcc.match("nvidia/cu*/bin/nvcc"):
        return
    installed = {each.name: each.version for each in importlib.metadata.distributions(path=[str(nvcc.parents[3])])}
    own, nvvm = installed.get("nvidia-cuda-nvcc"), installed.get("nvidia-nvvm")
    if own and nvvm and torch_version(nvvm) > torch_version(own):
        cuda = "{}.{}".format(*torch_version(own))
        raise BuildError(f"{nvcc}: expected nvidia-nvvm {cuda}, got {nvvm}. {_how_to_get_nvcc(cuda)}")


def _preprocess_empty_file(nvcc: Compiler) -> subprocess.CompletedProcess[str]:
    """Run nvcc's preprocessor on an empty file, to get its implicit headers, macros and errors. Takes under a second.

    This way nvcc itself decides which compilers it supports, and its environment variables apply, such as
    NVCC_APPEND_FLAGS=-allow-unsupported-compiler.
    """
    command = [*nvcc.command, STANDARD, "-E", "-Xcompiler=-dD", "-x", "cu", os.devnull]
    try:
        return subprocess.run(command, capture_output=True, text=True, errors="replace", timeout=60, check=False)
    except subprocess.TimeoutExpired:
        raise BuildError(f"{shlex.join(command)} hangs. Install or set another compiler") from None


def _check_host_compiler(nvcc: Compiler, probe: subprocess.CompletedProcess[str]) -> None:
    """Raise BuildError if nvcc cannot use the C++ compiler that it calls. Other errors are left to the compilation."""
    if "Failed to preprocess host compiler properties" in probe.stderr:
        raise BuildError(
            f"{nvcc.command[0]}: expected a C++ compiler, found none that starts. "
            "Install one: apt install g++, or conda install -c conda-forge gxx. Or set one in CXX"
        )
    faults = [fault for complaint, fault in HOST_FAULTS.items() if complaint in probe.stderr]
    if not faults:
        return
    newest = _newest_gcc(probe.stdout)
    expected = f"GCC {OLDEST_GCC} to {newest}" if newest else f"GCC {OLDEST_GCC} or newer"
    version = newest or OLDEST_GCC
    raise BuildError(
        f"{shlex.join(nvcc.command)}: expected {expected} as its C++ compiler, got {faults[0]}. "
        f"Install one that fits: `conda install -c conda-forge gxx={version} && export CXX=g++`, "
        f"or `apt install g++-{version} && export CXX=g++-{version}`, with an earlier version if apt lacks it"
    )


def _check_glibc(nvcc: Compiler, preprocessed: str) -> None:
    """Raise BuildError if GCC's <ctime> uses timespec_get, and the headers of glibc lack it. conda allows this pair."""
    minor = re.search(r"#define __GLIBC_MINOR__ (\d+)", preprocessed)
    if minor and int(minor[1]) < 16 and "#define _GLIBCXX_HAVE_TIMESPEC_GET" in preprocessed:
        raise BuildError(
            f"{shlex.join(nvcc.command)}: expected glibc 2.16 or newer for this GCC, got the headers of 2.{minor[1]}. "
            "Install newer ones: conda install -c conda-forge sysroot_linux-64=2.17"
        )


def _newest_gcc(preprocessed: str) -> int | None:
    """Return the newest GCC that a toolkit accepts, from the host_config.h that its preprocessor has included."""
    header = re.search(r'"(.*/crt/host_config\.h)"', preprocessed)
    if header is None or not Path(header[1]).is_file():  # clang escapes some characters of a path
        return None
    limit = re.search(r"#if __GNUC__ > (\d+)", Path(header[1]).read_text(errors="replace"))
    return int(limit[1]) if limit else None


def _cxx() -> tuple[str, ...]:
    named = shlex.split(os.environ.get("CXX", ""))  # may be "ccache g++"
    for name in named[:1] or ("g++", "clang++", "c++"):
        if found := shutil.which(name):
            return (found, *named[1:])
    if named:
        raise BuildError(f"no C++ compiler: CXX is {named[0]}, which is not in PATH. Correct it, or unset it")
    raise BuildError(
        "no C++ compiler: CXX is not set, and neither g++ nor clang++ nor c++ is in PATH. "
        f"Install g++ ({OLDEST_GCC} or newer; apt install g++, conda install gxx, or xcode-select --install on macOS), "
        "or set a compiler in CXX"
    )


def _nvcc() -> str | None:
    if named := os.environ.get("NVCC"):
        return shutil.which(named)
    homes = [os.environ.get("CUDA_HOME"), os.environ.get("CUDA_PATH")]
    homes += [str(home) for folder in sys.path for home in sorted(Path(folder).glob("nvidia/cu[0-9]*"))]  # of pip
    places = [shutil.which("nvcc", path=str(Path(home) / "bin")) for home in homes if home]
    return next(filter(None, [*places, shutil.which("nvcc"), shutil.which("/usr/local/cuda/bin/nvcc")]), None)


def _how_to_get_nvcc(cuda: str | None) -> str:
    if cuda is None:
        return "Install the CUDA toolkit, or set its folder in CUDA_HOME"
    if torch_version(cuda) < (13, 0):  # pip's packages for these lack the program
        return f"Install nvcc {cuda}: conda install -c conda-forge cuda-nvcc={cuda}"
    # Before cuda-toolkit 13.0.3, installing only nvcc pulls in the newest crt and nvvm, which do not match it.
    return f"Install nvcc {cuda}: pip install 'cuda-toolkit[nvcc,crt,nvvm,cccl]=={cuda}.*'"


def _started(command: tuple[str, ...]) -> Compiler:
    try:
        run = subprocess.run([*command, "--version"], capture_output=True, text=True, timeout=60, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        raise BuildError(f"{shlex.join(command)} --version fails ({error}). Install or set another compiler") from error
    lines = [line for line in run.stdout.splitlines() if line.strip()]
    release = [line for line in lines if "release" in line]  # nvcc's fourth line
    return Compiler(command, (release or lines or ["unknown"])[0])
