"""Parts of gpu.py: the kernels and their tests, the deformable convolution, restoration. And how parts measure.

A part takes a device and whether sizes are reduced, and yields rows: dicts with ``what``, ``value`` and ``unit``,
``ratio`` (times as fast as the peer), ``memory`` (MB at the peak, beyond what was there), ``more`` {name: text}, or
``problem``.
"""

import gc
import itertools
import os
import subprocess
import sys
import tempfile
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from pathlib import Path
from types import TracebackType
from typing import Any

import deform_conv as layer
import restore as restoration
import torch
from networks import resident

from vsr.ops import library
from vsr.utils.precision import tf32

ROOT = Path(__file__).resolve().parent.parent
Row = dict[str, Any]
SHAPES = {  # batch, channels, height, width, deformable groups
    "EDVR, 20 frames of 64x64": (20, 64, 64, 64, 8),
    "BasicVSR++, 180x320": (1, 128, 180, 320, 16),
}
REDUCED = {"reduced, 16x16": (1, 16, 16, 16, 2)}
PRECISIONS = {  # name: type, and whether float32 is multiplied as TF32
    "float32": (torch.float32, False),
    "tf32": (torch.float32, True),
    "bfloat16": (torch.bfloat16, False),
    "float16": (torch.float16, False),
}


# ---- measuring


def wait_for(device: torch.device) -> None:
    if device.type == "cuda":
        torch.cuda.synchronize(device)


def peak_memory(work: Callable[[], object], device: torch.device) -> float | None:
    """Return the peak memory growth of a call in MB; None if the system does not report it."""
    gc.collect()
    if device.type == "cuda":
        return layer.cuda_memory(work)
    if not Path("/proc/self/clear_refs").exists():
        return None
    before = resident("VmRSS")
    Path("/proc/self/clear_refs").write_text("5")  # the peak starts from here
    work()
    return max(0.0, resident("VmHWM") - before)


def rate(work: Callable[[], object], device: torch.device, seconds: float) -> tuple[float, float | None]:
    """Return calls a second over about so many seconds, and the percentage of that time in which the device works."""
    for _ in range(3):  # the first calls load kernels and fill caches
        began = time.perf_counter()
        work()
        wait_for(device)
        once = time.perf_counter() - began
    count = max(2, round(seconds / once))
    with Utilisation(device) as used:
        began = time.perf_counter()
        for _ in range(count):
            work()
        wait_for(device)
        taken = time.perf_counter() - began
    return count / taken, used.percent


class Utilisation:
    """Percentage of a block's time in which a GPU computes, as its driver says, or this process on the CPU."""

    percent: float | None = None  # unknown: no nvidia-ml-py, or a driver without this value

    def __init__(self, device: torch.device) -> None:
        self.device, self.samples, self.over = device, list[int](), threading.Event()
        self.thread = threading.Thread(target=self._sample, daemon=True)

    def _sample(self) -> None:
        while not self.over.wait(0.2):
            try:
                self.samples.append(torch.cuda.utilization(self.device))
            except Exception:  # any error of NVML: this value is left out
                return

    def __enter__(self) -> "Utilisation":
        self.began = time.perf_counter(), time.process_time()
        if self.device.type == "cuda":
            self.thread.start()
        return self

    def __exit__(self, kind: type[BaseException] | None, error: BaseException | None, at: TracebackType | None) -> None:
        if self.device.type == "cuda":
            self.over.set()
            self.thread.join()
            later = self.samples[1:]  # the first one looks back at the time before the block
            self.percent = sum(later) / len(later) if later else None
        else:
            wall, used = time.perf_counter() - self.began[0], time.process_time() - self.began[1]
            self.percent = 100 * used / (wall * torch.get_num_threads())


def failure(error: Exception) -> str:
    """Return the first line of an error, for a row that fails by itself; all of it goes to the part's log."""
    traceback.print_exception(error)
    return f"{type(error).__name__}: {(str(error).splitlines() or [''])[0]}"


# ---- the compiled kernels


def kernels(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Build the kernels, for GPUs where there is one, and load them."""
    gpu = device.type == "cuda"
    began = time.perf_counter()
    status, _ = _run("vsr.ops", "build", "--cuda" if gpu else "--no-cuda")
    row: Row = {"what": f"build, {'CPU and CUDA' if gpu else 'CPU'}", "value": time.perf_counter() - began, "unit": "s"}
    yield row | ({"problem": f"exit status {status}; see kernels.log"} if status else {})
    if not library.load(device.type, "modulated_deform_conv2d"):
        yield {"what": "load the kernels", "problem": library.find(device.type).cause or "VSR_OPS=off"}


def gpu_tests(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Run the tests that need a GPU; without one they are skipped."""
    files = [path for path in sorted((ROOT / "tests").rglob("test_*.py")) if "mark.cuda" in path.read_text("utf-8")]
    status, summary = _run("pytest", "-m", "cuda and not slow", "-rf", "--no-header", *map(str, files))
    row: Row = {"what": 'pytest -m "cuda and not slow"', "value": summary}
    failed = status or (device.type == "cuda" and "passed" not in summary)  # without kernels they are skipped
    yield row | ({"problem": f"{summary}; see tests.log"} if failed else {})


def _run(*module: str) -> tuple[int, str]:
    """Run a Python module from the checkout, and print what it prints; return its exit status and last line."""
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), os.environ.get("PYTHONPATH", "")])}
    command, last = [sys.executable, "-m", *module], ""
    with subprocess.Popen(
        command, cwd=ROOT, env=environment, text=True, stdout=subprocess.PIPE, stderr=subprocess.STDOUT
    ) as process:
        for line in process.stdout or ():
            print(line, end="", flush=True)
            last = line.strip("= \n") or last
    return process.returncode, last


# ---- the deformable convolution


def deform(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Time the deformable convolution beside torchvision's or a grid_sample form, and beside what the device can do."""
    forms = {"torchvision": layer.torchvision_form, "grid_sample": lambda: layer.grid_sample_form}
    peers = {}
    for name, make in forms.items():
        try:
            peers[name] = make()
            peers[name](*layer.inputs((1, 8, 4, 4, 1), device.type, torch.float32, grad=False))
            break
        except (ImportError, RuntimeError, OSError) as error:  # not installed, or of another torch
            print(f"{name}: {error}", flush=True)
            peers.pop(name, None)
    bandwidth = copy_bandwidth(device, 2**22 if reduced else 2**30)
    yield {"what": "memory bandwidth, copying", "value": bandwidth / 1e9, "unit": "GB/s"}
    for precision, (dtype, allowed) in PRECISIONS.items():
        with tf32(allowed):
            peak = product_rate(device, dtype, 256 if reduced else 8192)
            yield {"what": f"matrix products, {precision}", "value": peak / 1e12, "unit": "TFLOP/s"}
            for label, shape in (REDUCED if reduced else SHAPES).items():
                for grad in (False, True):
                    what = f"{label}, {precision}, forward{' and backward' if grad else ''}"
                    try:
                        yield {"what": what, **_deform_row(device, dtype, shape, grad, peers, bandwidth, peak, reduced)}
                    except RuntimeError as error:
                        yield {"what": what, "problem": failure(error)}


def _deform_row(
    device: torch.device, dtype: torch.dtype, shape: tuple[int, ...], grad: bool, peers: dict[str, layer.Form],
    bandwidth: float, peak: float, reduced: bool,
) -> Row:  # fmt: skip
    given = layer.inputs(shape, device.type, dtype, grad=grad)
    works = {"vsr": layer.work(layer.ours, given, grad=grad)}
    candidates = {name: layer.work(form, given, grad=grad) for name, form in peers.items()}
    works |= {name: work for name, work in candidates.items() if layer._runs(work)}
    times = layer.fastest(works, 0.01 if reduced else 0.3, device.type)
    memory = {name: peak_memory(work, device) for name, work in works.items()}
    b, c, h, w, groups = shape
    pixels = b * h * w
    images, taps = pixels * c * dtype.itemsize, pixels * 27 * groups * 4  # offsets and mask stay float32
    moved = 5 * images + 3 * taps if grad else 2 * images + taps  # each input read once, each result written once
    seconds, operations = times["vsr"] / 1e3, 2 * 9 * c * c * pixels * (3 if grad else 1)
    more = {
        "bandwidth": f"{100 * moved / seconds / bandwidth:.0f} %",
        "matrix peak": f"{100 * operations / seconds / peak:.0f} %",
    }
    row: Row = {"value": times["vsr"], "unit": "ms", "memory": memory["vsr"], "more": more}
    for name in [name for name in works if name != "vsr"]:
        row["ratio"] = times[name] / times["vsr"]
        more |= {"peer": name, "its memory, MB": "-" if memory[name] is None else f"{memory[name]:.0f}"}
    return row


def copy_bandwidth(device: torch.device, size: int) -> float:
    """Bytes a second, read and written, of copies of so many bytes."""
    source = torch.randint(256, (size,), dtype=torch.uint8, device=device)
    target = torch.empty_like(source)
    best = layer.fastest({"copy": lambda: target.copy_(source)}, 0.2, device.type)["copy"]
    return 2 * size / (best / 1e3)


def product_rate(device: torch.device, dtype: torch.dtype, side: int) -> float:
    """Operations a second of products of square matrices, of random values."""
    left, right = (torch.randn(side, side, device=device).to(dtype) for _ in range(2))
    best = layer.fastest({"product": lambda: left @ right}, 0.2, device.type)["product"]
    return 2 * side**3 / (best / 1e3)


# ---- restoration


def restore(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Restore the demo's clip with EDVR-M, x4, as `vsr restore` does: read, restored, encoded, joined."""
    sizes = {"reduced, to 256x144": (64, 36)} if reduced else {"to 720p": (320, 180), "to 1080p": (480, 270)}
    with tempfile.TemporaryDirectory() as folder:
        for (label, size), flag in itertools.product(sizes.items(), ("", ", --fast")):
            network = restoration.edvr_m(device)
            place = Path(tempfile.mkdtemp(dir=folder))
            frames, rounds = (3, 1) if reduced else (120, 2)  # a whole segment, which pays for one trial
            loop, whole = restoration.measure(network, size, frames, rounds, place, fast=bool(flag))
            more = {"the network alone": f"{loop:.3g} frames/s"}
            yield {"what": f"EDVR-M x4, {label}{flag}", "value": whole, "unit": "frames/s", "more": more}
