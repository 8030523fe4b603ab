"""Compile the GPU kernel with several versions of nvcc, GCC and glibc, and print a table of the results.

    python scripts/cuda_matrix.py FOLDER [--sysroot DIR]

Needs micromamba and x86-64 Linux, but no GPU. FOLDER gets the compilers of conda-forge, the libraries and their logs; a
second call reuses them. Exits with status 1 if a compiler fails on a combination that vsr has accepted.

conda-forge lags behind the newest glibc. For --sysroot, unpack Debian's libc6, libc6-dev and linux-libc-dev into one
folder with `dpkg -x`, and run `ln -s usr/lib64 lib64` there. The folder's name heads the column.
"""

import argparse
import os
import subprocess
import sys
from pathlib import Path

from vsr.ops import build, library

# The CUDA releases of PyTorch's builds. For each: conda-forge's oldest GCC, the oldest and the newest that can work,
# and conda-forge's newest.
GCCS = {
    "12.6": ("7", "10", "13", "16"),
    "13.0": ("7", "10", "15", "16"),
    "13.2": ("7", "10", "15", "16"),
}
GLIBCS = ("2.12", "2.39")  # conda-forge's oldest and newest


def environment(folder: Path, *packages: str) -> Path:
    """Install packages of conda-forge unless they are there; return the folder of their programs."""
    prefix = folder / "envs" / "-".join(packages).replace("=", "-")
    if not any(prefix.glob("conda-meta/*.json")):
        create = ["micromamba", "create", "--quiet", "--yes", "--root-prefix", str(folder), "--prefix", str(prefix)]
        subprocess.run([*create, "--override-channels", "-c", "conda-forge", *packages], check=True, stdout=sys.stderr)
    return prefix / "bin"


def sysroot_flags(sysroot: Path) -> str:
    """Return the flags with which nvcc uses an unpacked glibc of Debian."""
    headers, libraries = (sysroot / "usr" / name / "x86_64-linux-gnu" for name in ("include", "lib"))
    return f"-Xcompiler=--sysroot={sysroot},-idirafter,{headers},-B{libraries}"


def result(folder: Path, cuda: str, gcc: str, glibc: str, sysroot: Path | None = None) -> str:
    """Build the library as `python -m vsr.ops build --cuda` does; return "compiles", "refused" or "FAILS"."""
    toolkit = environment(folder, f"cuda-nvcc-impl={cuda}")
    host = environment(folder, f"gxx_impl_linux-64={gcc}", f"sysroot_linux-64={glibc}")
    os.environ["NVCC"] = str(toolkit / "nvcc")
    os.environ["CXX"] = str(host / "x86_64-conda-linux-gnu-g++")
    os.environ["NVCC_APPEND_FLAGS"] = sysroot_flags(sysroot) if sysroot else ""
    os.environ["TORCH_CUDA_ARCH_LIST"] = "8.0"
    recipe = build.recipe("cuda", build.installed_torch())
    assert recipe is not None
    try:
        compiler = build.find_compiler("cuda")
    except build.BuildError as error:
        print(error, file=sys.stderr)
        return "refused"
    try:
        library.built(folder / "libraries" / (sysroot.name if sysroot else glibc), recipe, compiler)
    except build.BuildError as error:
        print(error, file=sys.stderr)
        return "FAILS"
    return "compiles"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("folder", type=Path, help="folder for the compilers and the libraries")
    parser.add_argument("--sysroot", type=Path, metavar="DIR", help="one more glibc, from Debian's packages")
    options = parser.parse_args()
    folder = options.folder.resolve()
    columns: dict[str, tuple[str, Path | None]] = {f"glibc {glibc}": (glibc, None) for glibc in GLIBCS}
    if options.sysroot:
        columns[options.sysroot.name.replace("-", " ")] = (GLIBCS[-1], options.sysroot.resolve())
    print(f"| CUDA | GCC | {' | '.join(columns)} |")
    print("|---" * (2 + len(columns)) + "|")
    has_failed = False
    for cuda, gccs in GCCS.items():
        for gcc in gccs:
            row = [result(folder, cuda, gcc, glibc, sysroot) for glibc, sysroot in columns.values()]
            print(f"| {cuda} | {gcc} | {' | '.join(row)} |", flush=True)
            has_failed |= "FAILS" in row
    return int(has_failed)


if __name__ == "__main__":
    raise SystemExit(main())
