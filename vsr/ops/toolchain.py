"""Finds the installed torch and the compilers for ``build``; like that, it can be imported without torch."""

import hashlib
import os
import re
import shlex
import shutil
import subprocess
import sys
from dataclasses import dataclass
from pathlib import Path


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
        BuildError: there is none, or it does not start.
    """
    if sys.platform == "win32":
        raise BuildError("the compiled kernels do not support Windows; use WSL for them")
    if kind == "cpu":
        compiler = _started(_cxx())
    else:
        nvcc = _nvcc()
        if nvcc is None:
            raise BuildError(
                "no CUDA compiler: expected nvcc in $NVCC, $CUDA_HOME/bin, $CUDA_PATH/bin, this Python's packages, "
                f"PATH or /usr/local/cuda/bin, found none. {_how_to_get_nvcc(torch)}"
            )
        host = _cxx() if os.environ.get("CXX") else ()
        compiler = _started((nvcc, f"-ccbin={host[0]}") if len(host) == 1 else (nvcc,))
        release = re.search(r"release (\d+)", compiler.version)
        wanted = torch.cuda.split(".")[0] if torch and torch.cuda else None
        if wanted and release and release[1] != wanted and os.environ.get("VSR_BUILD_CUDA") != "1":
            raise BuildError(
                f"{nvcc} belongs to CUDA {release[1]}, but torch is built with CUDA {torch.cuda if torch else ''}. "
                f"Set the folder of a toolkit for CUDA {wanted} in CUDA_HOME, or set VSR_BUILD_CUDA=1 to try this one"
            )
    return compiler


def _cxx() -> tuple[str, ...]:
    named = shlex.split(os.environ.get("CXX", ""))  # may be "ccache g++"
    for name in named[:1] or ("g++", "clang++", "c++"):
        if found := shutil.which(name):
            return (found, *named[1:])
    if named:
        raise BuildError(f"no C++ compiler: CXX is {named[0]}, which is not in PATH. Correct it, or unset it")
    raise BuildError(
        "no C++ compiler: CXX is not set, and neither g++ nor clang++ nor c++ is in PATH. "
        "Install g++ (10 or newer; apt install g++, conda install gxx, or xcode-select --install on macOS), or set a "
        "compiler in CXX"
    )


def _nvcc() -> str | None:
    if named := os.environ.get("NVCC"):
        return shutil.which(named)
    homes = [os.environ.get("CUDA_HOME"), os.environ.get("CUDA_PATH")]
    homes += [str(home) for folder in sys.path for home in sorted(Path(folder).glob("nvidia/cu[0-9]*"))]  # of pip
    places = [shutil.which("nvcc", path=str(Path(home) / "bin")) for home in homes if home]
    return next(filter(None, [*places, shutil.which("nvcc"), shutil.which("/usr/local/cuda/bin/nvcc")]), None)


def _how_to_get_nvcc(torch: Torch | None) -> str:
    if torch and torch.cuda and torch_version(torch.cuda) >= (13, 0):  # earlier packages lack the program
        return f"Install it: pip install 'cuda-toolkit[nvcc,cccl]=={torch.cuda}.*'"
    return "Install the CUDA toolkit, or set its folder in CUDA_HOME"


def _started(command: tuple[str, ...]) -> Compiler:
    try:
        run = subprocess.run([*command, "--version"], capture_output=True, text=True, timeout=60, check=True)
    except (OSError, subprocess.SubprocessError) as error:
        raise BuildError(f"{shlex.join(command)} --version fails ({error}). Install or set another compiler") from error
    lines = [line for line in run.stdout.splitlines() if line.strip()]
    release = [line for line in lines if "release" in line]  # nvcc's fourth line
    return Compiler(command, (release or lines or ["unknown"])[0])
