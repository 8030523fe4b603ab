"""Report what is installed, which implementation each operator uses and why, and its speed and accuracy."""

import ctypes
import importlib
import importlib.metadata
import importlib.util
import math
import os
import platform
import socket
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path
from typing import Any, NamedTuple

import torch
from torch import Tensor

import vsr
from vsr.ops import build, deform_choice, deform_conv, gate, library, naf_block, window_attention, winograd
from vsr.ops.build import BuildError
from vsr.ops.deform_trial import PRECISIONS, Result
from vsr.processes import rendezvous
from vsr.utils import torch_private
from vsr.utils.files import cache_root
from vsr.utils.nvidia import driver_version, unused_gpu
from vsr.utils.precision import full_float32, half_precision, has_tf32, tf32_allowed
from vsr.utils.text import aligned

TOLERANCE = 1e-4  # relative to the largest value of the definition's result, in float32
SECONDS = 0.5  # measuring time for each operator, but at least four rounds
VARIABLES = (
    "VSR_OPS", "VSR_CPU_ISA", "VSR_CACHE", "VSR_BUILD_CUDA", "CXX", "NVCC", "CUDA_HOME", "TORCH_CUDA_ARCH_LIST",
    "CUDA_VISIBLE_DEVICES", "PYTORCH_ALLOC_CONF", "PYTORCH_CUDA_ALLOC_CONF", "VSR_CUDA_TF32", "NVIDIA_TF32_OVERRIDE",
    "MASTER_ADDR", "GLOO_SOCKET_IFNAME", "NCCL_SOCKET_IFNAME",
)  # fmt: skip


class Case(NamedTuple):
    """An operator of torch.ops.vsr, realistic arguments, and its definition (the reference in plain PyTorch)."""

    op: str
    shape: str
    arguments: tuple[Any, ...]
    definition: Callable[..., Tensor | Sequence[Tensor]]


def cases() -> list[Case]:
    """Return a case for every operator that has compiled kernels for the CPU: one float32 crop of 64x64x64."""
    rng = torch.Generator().manual_seed(0)
    c = 64  # channels
    side = 64
    groups = 8
    shape = f"1x{c}x{side}x{side}"

    def image(channels: int) -> Tensor:
        return torch.randn(1, channels, side, side, generator=rng)

    def layer(*size: int) -> Tensor:
        return torch.randn(size, generator=rng) / math.sqrt(math.prod(size[1:]))

    x = image(c)
    grad = image(c)
    offset = 2 * image(18 * groups)
    mask = image(9 * groups).sigmoid()
    weight = layer(c, c, 3, 3)
    settings = ([1, 1], [1, 1], [1, 1], 1, groups)
    found = [
        Case("modulated_deform_conv2d", shape, (x, offset, mask, weight, layer(c), *settings), deform_conv.definition),
        Case(
            "modulated_deform_conv2d_backward", shape, (grad, x, offset, mask, weight, *settings),
            deform_conv.definition_backward,
        ),
    ]  # fmt: skip
    norm = (layer(c), layer(c), 1e-6)
    residual = layer(1, c, 1, 1)
    between = image(2 * c)
    wide = (layer(2 * c, c, 1, 1), layer(2 * c))
    kernel = (layer(2 * c, 1, 3, 3), layer(2 * c))
    narrow = (layer(c, c, 1, 1), layer(c))
    last = [picture.permute(0, 2, 3, 1).contiguous() for picture in (x, grad)]
    tokens = [picture.unsqueeze(3) for picture in last]
    windows = (*tokens, tokens[0], layer(2, 16, 16), 4, 2, 0, 0.25)
    gated = (torch.cat(last, 3), layer(10, 2 * c))
    others: list[tuple[Any, tuple[Any, ...]]] = [
        (winograd.conv_op, (last[0], weight, layer(c), last[1], 1.0)),
        (winograd.weight_gradient_op, (*last, 3)),
        (window_attention.attention_op, windows),
        (window_attention.backward_op, (tokens[1], *windows)),
        (gate.gate_op, gated),
        (gate.gradients_op, (last[1], *gated)),
        (naf_block.mix_op, (x, *norm, *wide, *kernel, False)),
        (naf_block.feed_op, (x, grad, None, *narrow, residual, *norm, *wide, *narrow, residual, False)),
        (naf_block.up_op, (x, layer(2 * c, c, 1, 1), layer(1, c // 2, 2 * side, 2 * side))),
        (naf_block.up_backward_op, (layer(1, c // 2, 2 * side, 2 * side), x, layer(2 * c, c, 1, 1))),
        (naf_block.mix_backward_op, (grad, None, x, between, *norm, wide[0], *kernel)),
        (
            naf_block.feed_backward_op,
            (grad, x, None, *narrow, residual, *norm, wide[0], *narrow, residual, x, between),
        ),
    ]
    if not torch_private.knows_definition(winograd.conv_op):
        return found
    # the Python function of each of these operators is its definition
    return found + [Case(op._name, shape, arguments, op._init_fn) for op, arguments in others]


def devices() -> list[torch.device]:
    """Return the CPU and, if present, the GPU or other accelerator."""
    found = torch.accelerator.current_accelerator(check_available=True)
    return [torch.device("cpu"), *([found] if found else [])]


def examine(case: Case) -> dict[str, Any]:
    """Return which code an operator runs on the CPU and why, both running times, and the difference of the results."""
    row: dict[str, Any] = {"op": case.op, "device": "cpu", "shape": case.shape, "problem": ""}
    try:
        is_compiled = library.load("cpu", case.op)
    except library.LibraryError as error:
        is_compiled = False
        row["problem"] = str(error)
    with torch.no_grad():
        if is_compiled:
            state = library.find("cpu")
            row |= {"path": "compiled", "why": f"{state.origin}: {state.library}"}
            row |= compare(case)
        else:
            (row["definition_ms"],) = measure(case.arguments, case.definition)
            row |= {"path": "definition", "why": why_not_compiled(case.op)}
    return row


def why_not_compiled(op: str) -> str:
    if os.environ.get("VSR_OPS") == "off":
        return "VSR_OPS=off"
    state = library.find("cpu")
    return f"{state.library} has no kernel of {op}" if state.library else state.cause


def compare(case: Case) -> dict[str, Any]:
    """Return the compiled kernel's time and its difference from the definition, or the problem with it."""
    compiled = getattr(torch.ops.vsr, case.op)
    try:
        got = compiled(*case.arguments)
    except RuntimeError as error:
        (slow,) = measure(case.arguments, case.definition)
        return {"definition_ms": slow, "problem": f"{case.op} on cpu: {str(error).splitlines()[0]}"}
    fast, slow = measure(case.arguments, compiled, case.definition)
    expected = case.definition(*case.arguments)
    pairs = [(got, expected)] if isinstance(expected, Tensor) else list(zip(got, expected, strict=True))
    largest = 0.0
    problem = ""
    for ours, right in pairs:
        if not right.numel():  # a result that was not requested
            continue
        difference = (ours - right).abs().max().item()
        bound = TOLERANCE * right.abs().max().item()
        largest = max(largest, difference)
        if not difference <= bound:  # also if it is NaN
            largest = difference
            problem = f"{case.op} on cpu: differs by {difference:.1e}, {bound:.1e} would be accepted"
            break
    return {"ms": fast, "definition_ms": slow, "difference": largest, "problem": problem}


def measure(arguments: tuple[Any, ...], *functions: Callable[..., Any]) -> list[float]:
    """Return each function's best time in ms. The calls alternate, so that other load slows all functions equally."""
    best = [math.inf] * len(functions)
    rounds = 0
    end = time.perf_counter() + SECONDS
    while rounds < 4 or time.perf_counter() < end:
        for i, function in enumerate(functions):
            start = time.perf_counter()
            function(*arguments)
            best[i] = min(best[i], time.perf_counter() - start)
        rounds += 1
    return [round(seconds * 1e3, 3) for seconds in best]


def installed() -> dict[str, str]:
    torch_private.warn_of_missing()
    cuda = f"CUDA {torch.version.cuda}" if torch.version.cuda else "no CUDA"
    if torch.version.hip:
        cuda = f"ROCm {torch.version.hip}"
    abi = "new" if torch.compiled_with_cxx11_abi() else "old"
    return {
        "vsr": f"{vsr.__version__} ({vsr.__path__[0]})",
        "python": f"{platform.python_version()} ({sys.executable}), {platform.system()} {platform.machine()}",
        "torch": f"{torch.__version__}, {cuda}, {abi} C++ ABI, {torch.get_num_threads()} threads",
        "torchvision": torchvision(),
        "numpy": version("numpy"),
        "opencv": version("cv2"),
        "C++ compiler": compiler("cpu"),
        "CUDA compiler": compiler("cuda"),
        "cache": cache(),
        "CPU": f"{torch.backends.cpu.get_cpu_capability()}{instruction_set()}",
        **{f"GPU {i}": gpu(i) for i in range(torch.cuda.device_count())},
        "GPU driver": driver(),
        "GPU kernels": gpu_kernels(),
        "TF32": tf32_state(),
        "gloo": gloo_interface(),
        "settings": " ".join(f"{name}={os.environ[name]}" for name in VARIABLES if name in os.environ) or "none",
    }


def torchvision() -> str:
    """Look for torchvision without importing it. vsr does not need it, and a mismatched version fails to import."""
    if importlib.util.find_spec("torchvision") is None:
        return "not installed (not needed)"
    try:
        return f"{importlib.metadata.version('torchvision')} (not needed)"
    except importlib.metadata.PackageNotFoundError:
        return "of unknown version (not needed)"


def version(module: str) -> str:
    try:
        return str(importlib.import_module(module).__version__)
    except Exception as error:  # broken installations raise many kinds of errors
        return f"cannot be imported: {error}"


def compiler(kind: str) -> str:
    try:
        found = build.find_compiler(kind, build.installed_torch())
    except BuildError as error:
        return str(error)
    return f"{' '.join(found.command)}: {found.version}"


def cache() -> str:
    try:
        folder = cache_root()
        folder.mkdir(parents=True, exist_ok=True)
        with tempfile.TemporaryFile(dir=folder):
            return f"{folder}, writable"
    except (OSError, RuntimeError) as error:  # RuntimeError: the user has no home directory
        return f"not writable: {error}. Set another folder in VSR_CACHE"


def instruction_set() -> str:
    """Return which instruction set the compiled kernels for CPUs use, if they are loaded."""
    path = library.find("cpu").library if os.environ.get("VSR_OPS") != "off" else None
    chosen = getattr(ctypes.CDLL(str(path)), "vsr_cpu_isa", None) if path else None
    if chosen is None:
        return ""
    chosen.restype = ctypes.c_char_p
    name = chosen()
    return f", kernels for {name.decode()}" if name else f", and not VSR_CPU_ISA={os.environ.get('VSR_CPU_ISA')}"


def gpu(index: int) -> str:
    found = torch.cuda.get_device_properties(index)
    device = torch.device("cuda", index)
    precisions = f"{'TF32' if has_tf32(device) else 'no TF32'}, mixed precision in {half_precision(device)}"
    return f"{found.name}, {found.major}.{found.minor}, {found.total_memory / 2**30:.0f} GiB, {precisions}"


def driver() -> str:
    """Return the version of NVIDIA's driver, and whether torch can use it."""
    found = driver_version()
    if found is None:
        return "no NVIDIA driver found"
    reason = unused_gpu()
    return f"NVIDIA {found}, not used: {reason}" if reason else f"NVIDIA {found}"


def gpu_kernels() -> str:
    """Return which GPUs torch's and vsr's compiled kernels support."""
    theirs = " ".join(torch.cuda.get_arch_list()) or "none"
    if torch.cuda.is_available() and os.environ.get("VSR_OPS") != "off":
        state = library.find("cuda")
        ours = " ".join(library.architectures_of(state.library)) if state.library else f"none: {state.cause}"
    else:
        try:
            ours = f"none loaded; would be compiled for {' '.join(build.gpu_architectures(build.present_gpus()))}"
        except BuildError as error:
            ours = f"none: {error}"
    return f"torch: {theirs}; vsr: {ours}"


def tf32_state() -> str:
    """Return where TF32 is allowed at the start of a process; a run sets it from its options."""
    allowed = " ".join(f"{name} {'on' if on else 'off'}," for name, on in tf32_allowed().items())
    forbidden = " NVIDIA_TF32_OVERRIDE=0 forbids it," if os.environ.get("NVIDIA_TF32_OVERRIDE") == "0" else ""
    return f"{allowed}{forbidden} until train.tf32 (training) or val.precision (validation, test.py) sets it"


def gloo_interface() -> str:
    """Return the network interface that gloo would use to connect machines."""
    here = dict(rendezvous.addresses_here())
    if named := os.environ.get(rendezvous.INTERFACE_VARIABLE):
        return f"{named}, set by {rendezvous.INTERFACE_VARIABLE}" + ("" if named in here else ", which does not exist")
    if master := os.environ.get("MASTER_ADDR"):
        own = rendezvous.address_towards(master)
        towards = f"on the route to MASTER_ADDR, {master}"
    else:
        own = rendezvous.address_towards(socket.gethostname())
        towards = "the address of this machine's host name"
    name = next((name for name, address in rendezvous.addresses_here() if address == own), "no interface")
    if rendezvous.leaves_the_machine(own):
        return f"{name} ({own}), {towards}"
    return (
        f"{own or 'no address'}, {towards}: other machines cannot reach it. With several machines, a run uses the "
        f"interface that leads to them, or the one set in {rendezvous.INTERFACE_VARIABLE}"
    )


def text(report: dict[str, Any]) -> str:
    lines = [f"{name:14} {value}" for name, value in report["installed"].items()]
    table = [("op", "device", "shape", "runs", "ms", "definition", "faster", "difference")]
    for row in report["ops"]:
        cells = [row[key] for key in ("op", "device", "shape", "path")]
        cells += [f"{row['ms']:.2f}" if "ms" in row else "-", f"{row['definition_ms']:.2f}"]
        cells += [f"{row['definition_ms'] / row['ms']:.1f} times" if "ms" in row else "-"]
        cells += [f"{row['difference']:.1e}" if "difference" in row else "-"]
        table.append(tuple(cells))
    lines += ["", *aligned(table)]
    lines += ["", *dict.fromkeys(f"{row['device']}: {row['path']}, {row['why']}" for row in report["ops"])]
    lines += [line for device, verdict in report["trials"].items() for line in trial_table(device, verdict)]
    lines += [f"WARNING: {warning}" for warning in report["warnings"]]
    lines += [f"PROBLEM: {problem}" for problem in report["problems"]]
    return "\n".join(lines)


def examination() -> dict[str, Any]:
    """Return the installed software, each operator's results, the problems, and warnings for faults with a fallback."""
    _cpu, *gpus = devices()
    # Run the GPU trials first, before this process holds the GPU. Some GPUs allow only one process at a time.
    trials = {str(gpu): deform_choice.verdict(gpu, again=True) for gpu in gpus if library.mode() != "off"}
    with full_float32():
        rows = [examine(case) for case in cases()]
    problems = [row["problem"] for row in rows if row["problem"]] + [gpu_problem(gpu) for gpu in gpus]
    warnings = []
    for gpu_name, verdict in trials.items():
        for name, results in verdict.items():
            faults = [f"{gpu_name}: {fault}" for fault in deform_choice.faults({name: results})]
            if name == "definition" or ("kernel" in name and library.mode() == "require"):
                problems += faults
            else:
                warnings += [f"{fault}. vsr uses another implementation where this one fails" for fault in faults]
    return {
        "installed": installed(),
        "ops": rows,
        "trials": trials,
        "warnings": warnings,
        "problems": list(dict.fromkeys(filter(None, problems))),
    }


def gpu_problem(device: torch.device) -> str:
    """Return why torch cannot compute on a GPU, or why VSR_OPS=require fails on it."""
    try:
        torch.ones(1, device=device).add(1).item()
        if device.type == "cuda":
            library.load("cuda", "modulated_deform_conv2d")
    except library.LibraryError as error:
        return str(error)
    except RuntimeError as error:
        return (
            f"{device}: torch {torch.__version__} cannot compute on it ({str(error).splitlines()[0]}). "
            "Install a build of torch for this GPU, or set VSR_DEVICE=cpu"
        )
    return ""


def trial_table(device: str, verdict: deform_choice.Verdict) -> list[str]:
    """Return the lines that show the times of the deformable convolutions on a GPU, and which of them runs."""
    table = [("ms forward + backward", *PRECISIONS)]
    for name, results in verdict.items():
        table.append((name, *(_trial_cell(results.get(precision)) for precision in PRECISIONS)))
    chosen = deform_choice.describe(deform_choice.rankings_of(verdict))
    return ["", f"deformable convolution on {device}: {chosen}", *aligned(table)]


def _trial_cell(result: Result | None) -> str:
    if isinstance(result, dict):
        return f"{result['forward']:.2f} + {result['backward']:.2f}"
    return "-" if result is None else "fails"


def measure_gpu() -> int:
    """Run the checkout's benchmarks/gpu.py; return its exit status.

    Raises:
        FileNotFoundError: vsr is installed without it.
    """
    script = Path(vsr.__path__[0]).parent / "benchmarks" / "gpu.py"
    if not script.is_file():
        raise FileNotFoundError(f"--gpu: expected {script}, which only a checkout has. Clone vsr's repository.")
    return subprocess.run([sys.executable, str(script)], check=False).returncode
