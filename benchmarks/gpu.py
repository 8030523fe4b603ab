"""Build, test and measure vsr on a GPU: one command for the first day with one.

    python benchmarks/gpu.py                        all parts, under nine minutes; so does `vsr doctor --gpu`
    python benchmarks/gpu.py --official FOLDER      beside the authors' code, with the time to compile all: an hour
    python benchmarks/gpu.py --parts deform edvr    some parts
    python benchmarks/gpu.py --reduced              tiny sizes; the default without a GPU, on the CPU

FOLDER holds checkouts of XPixelGroup/BasicSR, megvii-research/NAFNet and KAIST-VICLab/FMA-Net, by these names. They
need torchvision and einops. Goal: `--fast` trains four times as fast as they do, and twice as fast as when tuned.

Each part runs in a separate process with a time limit. A failed part does not affect the others: its last lines are in
the report, all of its lines in PART.log. The report is gpu.json, and gpu.md with one table; see --out.

It downloads nothing. Install before, beside the PyTorch for the GPU:

- what vsr needs: numpy opencv-python-headless av pillow PyYAML lmdb filelock tqdm psutil tensorboard scikit-image
  imagecodecs
- pytest, for the tests and for the parts that break runs on purpose
- nvidia-ml-py, for the GPU's utilisation
- the torchvision that fits PyTorch: the peer of the deformable convolution (else a grid_sample form is)

- nvcc: pip install 'cuda-toolkit[nvcc,crt,nvvm,cccl]'

and, no wheel, g++.
"""

import argparse
import importlib
import json
import os
import platform
import signal
import subprocess
import sys
import time
from collections.abc import Sequence
from datetime import date
from pathlib import Path
from typing import Any, NamedTuple

import torch

ROOT = Path(__file__).resolve().parent.parent
SECONDS, LONG_SECONDS = 520.0, 3600.0  # for all parts together; a slow CPU may take long for the small sizes
CHECKOUTS = ("BasicSR", "NAFNet", "FMA-Net")
LAST_LINES = 12  # of a part that fails, in the report


class Part(NamedTuple):
    """A generator of rows, 'module:function', and its share of the time; what one part leaves is for the next ones."""

    function: str
    share: float
    text: str


PARTS = {
    "kernels": Part("gpu_parts:kernels", 200, "build the compiled kernels"),  # much: each later part needs them
    "tests": Part("gpu_parts:gpu_tests", 70, "pytest -m cuda"),
    "edvr": Part("gpu_training:edvr", 40, "training steps of EDVR, beside a peer as the next ones"),
    "nafnet": Part("gpu_training:nafnet", 40, "training steps of NAFNet"),
    "nafssr": Part("gpu_training:nafssr", 30, "training steps of NAFSSR"),
    "fmanet": Part("gpu_training:fmanet", 50, "training steps of FMA-Net"),
    "basicvsrpp": Part("gpu_training:basicvsrpp", 80, "training steps of BasicVSR++"),
    "demo": Part("gpu_runs:demo", 90, "the demo, with and without --fast"),
    "deform": Part("gpu_parts:deform", 30, "deformable convolution beside torchvision's"),
    "syncs": Part("gpu_training:syncs", 20, "host synchronisations of a training step"),
    "restore": Part("gpu_parts:restore", 30, "vsr restore to 720p and 1080p"),
    "resume": Part("gpu_runs:resume", 50, "a killed run continues bit for bit"),
    "ranks": Part("gpu_runs:ranks", 100, "NCCL; a killed rank, a rank that hangs"),
    # These two take what time is left.
    "compile": Part("gpu_training:compiled", 40, "training steps with --fast, beside the authors' code when tuned"),
    "loaded": Part("gpu_runs:loaded", 20, "whole runs with the loader, with and without --fast"),
}
COLUMNS = ("part", "what", "result", "of the peer", "memory, MB", "more")


def run_part(name: str, part: Part, folder: Path, *, limit: float, reduced: bool) -> list[dict[str, Any]]:
    """Run a part in a separate process; return its rows, and one more with its last lines if it fails."""
    rows, log = folder / f"{name}.jsonl", folder / f"{name}.log"
    rows.unlink(missing_ok=True)
    command = [sys.executable, __file__, "--run", part.function, str(rows), *(["--reduced"] if reduced else [])]
    with log.open("w", encoding="utf-8") as output:
        process = subprocess.Popen(command, stdout=output, stderr=subprocess.STDOUT, start_new_session=True)
        try:
            status = process.wait(limit)
            problem = f"exit status {status}" if status else ""
        except subprocess.TimeoutExpired:
            problem = f"stopped after {limit:.0f} s"
        finally:
            end(process)
    found = [json.loads(line) for line in rows.read_text(encoding="utf-8").splitlines()] if rows.exists() else []
    rows.unlink(missing_ok=True)
    if problem or not found:
        lines = log.read_text(encoding="utf-8", errors="replace").splitlines()[-LAST_LINES:]
        found.append({"what": part.text, "problem": problem or "no result", "lines": lines})
    return [{"part": name, **row} for row in found]


def end(process: subprocess.Popen[bytes]) -> None:
    """End a part and its child processes: Ctrl-C lets it stop its runs, kill -9 ends the rest."""
    for number, patience in ((signal.SIGINT, 10), (signal.SIGKILL, None)):
        try:
            os.killpg(process.pid, number)
            process.wait(patience)
        except ProcessLookupError:
            return
        except subprocess.TimeoutExpired:
            continue


def write_rows(function: str, rows: Path, *, reduced: bool) -> None:
    """Run the generator of a part in this process; write each row immediately."""
    signal.signal(signal.SIGINT, signal.default_int_handler)  # ignored where a shell runs this in the background
    sys.path[:0] = [str(folder) for folder in (ROOT, ROOT / "tests", ROOT / "tests" / "support")]
    importlib.import_module("vsr.processes.orphans").die_with_parent()
    torch.backends.cudnn.benchmark = True  # as BasicSR sets it: for the peers and for vsr
    module, _, name = function.partition(":")
    with rows.open("w", encoding="utf-8") as file:
        for row in getattr(importlib.import_module(module), name)(device_here(), reduced=reduced):
            file.write(json.dumps(row) + "\n")
            file.flush()


def device_here() -> torch.device:
    return torch.device("cuda", 0) if torch.cuda.is_available() else torch.device("cpu")


def table(rows: Sequence[dict[str, Any]]) -> str:
    """Format rows as a Markdown table, followed by the last lines of failed parts."""
    lines = [f"| {' | '.join(COLUMNS)} |", f"|{'---|' * len(COLUMNS)}"]
    for row in rows:
        failed = "problem" in row
        result = f"FAILED: {row['problem']}" if failed else _with_unit(row["value"], row.get("unit", ""))
        ratio, memory = row.get("ratio"), row.get("memory")
        more = "; ".join(f"{name} {value}" for name, value in row.get("more", {}).items())
        cells = [row["part"], row["what"], result, "" if ratio is None else f"{ratio:.2f} times as fast"]
        cells += ["" if memory is None else f"{memory:.0f}", more]
        lines.append(f"| {' | '.join(cell.replace('|', '/') for cell in cells)} |")
    for row in rows:
        if row.get("lines"):
            lines += ["", f"Last lines of {row['part']}:", "", *(f"    {line}" for line in row["lines"])]
    return "\n".join(lines) + "\n"


def _with_unit(value: float | str, unit: str = "") -> str:
    if isinstance(value, float):
        value = f"{value:.0f}" if abs(value) >= 1000 else f"{value:.3g}"
    return f"{value} {unit}".strip()


def machine(*, reduced: bool) -> dict[str, str]:
    """Describe the machine and versions of the measurement."""
    device = device_here()
    gpu = torch.cuda.get_device_name(device) if device.type == "cuda" else f"no GPU: CPU ({platform.machine()})"
    cuda = f", CUDA {torch.version.cuda}" if torch.version.cuda else ""
    sizes = "reduced: these numbers show only that all parts run" if reduced else "full"
    return {"date": date.today().isoformat(), "device": gpu, "torch": f"{torch.__version__}{cuda}", "sizes": sizes}


def main(arguments: Sequence[str] | None = None) -> int:
    """Run the parts; return the exit status: 1 if one has failed."""
    listed = "\n".join(f"  {name:12}{part.text}" for name, part in PARTS.items())
    parser = argparse.ArgumentParser(
        description=f"{__doc__}\nparts:\n{listed}", formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.add_argument("--parts", nargs="+", choices=PARTS, default=list(PARTS), metavar="PART", help="default: all")
    parser.add_argument("--out", type=Path, default=Path("results/gpu"), metavar="FOLDER", help="default: %(default)s")
    parser.add_argument("--reduced", action="store_true", default=not torch.cuda.is_available(), help="tiny sizes")
    limits = f"for all parts together (default: {SECONDS:.0f}, with --reduced or --official {LONG_SECONDS:.0f})"
    parser.add_argument("--seconds", type=float, help=limits)
    parser.add_argument("--official", type=Path, metavar="FOLDER", help="the authors' checkouts; else plain PyTorch")
    parser.add_argument("--run", nargs=2, help=argparse.SUPPRESS)
    given = parser.parse_args(arguments)
    if given.run:
        write_rows(given.run[0], Path(given.run[1]), reduced=given.reduced)
        return 0
    if given.official:
        if missing := [name for name in CHECKOUTS if not (given.official / name).is_dir()]:
            parser.error(f"--official: expected {missing[0]} in {given.official}. See --help for what to check out.")
        os.environ["VSR_OFFICIAL"] = str(given.official.resolve())  # for the parts
    given.out.mkdir(parents=True, exist_ok=True)
    seconds = given.seconds or (LONG_SECONDS if given.reduced or given.official else SECONDS)
    about, rows, stop = machine(reduced=given.reduced), [], time.monotonic() + seconds
    print(", ".join(about.values()), flush=True)
    for number, name in enumerate(given.parts):
        began, shares = time.monotonic(), [PARTS[later].share for later in given.parts[number:]]
        limit = max(1.0, (stop - began) * shares[0] / sum(shares))
        found = run_part(name, PARTS[name], given.out, limit=limit, reduced=given.reduced)
        rows += found
        failed = sum("problem" in row for row in found)
        print(f"{name}: {len(found)} rows, {failed} failed, {time.monotonic() - began:.0f} s", flush=True)
        report = {**about, "rows": rows}  # after each part, so that an interruption loses no results
        (given.out / "gpu.json").write_text(json.dumps(report, indent=1) + "\n", encoding="utf-8")
        heading = "\n".join(f"- {key}: {value}" for key, value in about.items())
        (given.out / "gpu.md").write_text(f"# vsr on a GPU\n\n{heading}\n\n{table(rows)}", encoding="utf-8")
    print(f"\n{table(rows)}\n{given.out / 'gpu.md'}")
    return int(any("problem" in row for row in rows))


if __name__ == "__main__":
    sys.exit(main())
