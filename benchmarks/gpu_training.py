"""Parts of gpu.py: training steps of vsr beside plain PyTorch, and how often a step makes the host wait.

The plain form is the published one: the same layers and weights with torchvision's deformable convolution (else one by
grid_sample), layer norms and attention written out, FMA-Net as in naive_fmanet.py; and BasicSR's loop, which
keeps the average parameter by parameter and reads the loss in each step. vsr's is ``train_step`` of the recipe's model
class. Both allow TF32, as recipes do.
"""

import contextlib
import gc
import os
import tempfile
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import torch
import torch.nn.functional as F
from gpu_parts import ROOT, Row, failure, layer, peak_memory, rate
from naive_fmanet import Naive
from networks import plain_block
from stereo_attention import all_weights
from torch import Tensor
from torch.autograd import DeviceType
from torch.profiler import ProfilerActivity, profile, record_function

from vsr.archs.nafnet import NAFBlock
from vsr.config import load_options
from vsr.models.restoration import RestorationModel
from vsr.ops import winograd
from vsr.registry import MODELS
from vsr.reports.tracking.log import TrainLog
from vsr.utils.precision import half_precision, set_tf32


class Training(NamedTuple):
    """A recipe, and the shape of its batches: LQ, and GT of one frame or of all."""

    recipe: str
    lq: tuple[int, ...]
    all_frames: bool = False
    settings: tuple[str, ...] = ()


SMALL_EDVR = ("num_feat=16", "deformable_groups=2", "num_extract_block=1", "num_reconstruct_block=1")
SMALL_FMANET = (
    "dim=12", "ds_kernel_size=8", "us_kernel_size=3", "num_RDB=1", "growth_rate=4", "num_dense_layer=1", "num_flow=2",
    "num_FRMA=1", "num_transformer_block=1", "num_heads=2",
)  # fmt: skip
TRAININGS = {
    "EDVR-M": Training("EDVR/edvr_m_x4_reds", (4, 5, 3, 64, 64)),
    "BasicVSR++": Training(
        "BasicVSR/basicvsrpp_reds", (1, 10, 3, 64, 64), all_frames=True, settings=("network_g.spynet_path=null",)
    ),
    "NAFNet": Training("NAFNet/nafnet_w32_gopro", (4, 3, 256, 256)),
    "NAFSSR-T": Training("NAFSSR/nafssr_t_x4", (4, 6, 30, 90)),
    "FMA-Net": Training(
        "FMANet/stage2_reds_x4", (4, 3, 3, 64, 64), all_frames=True, settings=("train.losses.flow=null",)
    ),
}
REDUCED = {  # the same with small networks and batches
    "EDVR-M": ((2, 5, 3, 16, 16), SMALL_EDVR),
    "BasicVSR++": ((1, 3, 3, 64, 64), ("mid_channels=8", "num_blocks=1")),
    "NAFNet": ((1, 3, 32, 32), ("width=8", "enc_blk_nums=[1,1]", "dec_blk_nums=[1,1]")),
    "NAFSSR-T": ((1, 6, 12, 24), ("width=8", "num_blks=1")),
    "FMA-Net": ((1, 3, 3, 16, 16), SMALL_FMANET),
}
FORMS: dict[str, tuple[str, ...]] = {  # of vsr, by the options that make them
    "vsr": (),
    "vsr, channels last": ("train.channels_last=true",),
    "vsr, float16, channels last": ("train.channels_last=true", "train.precision=float16"),
    "vsr, bfloat16, channels last": ("train.channels_last=true", "train.precision=bfloat16"),
    "vsr, CUDA graph": (),
}
COMPILED = {"vsr, torch.compile": ("train.compile=true",)}


def build(name: str, device: torch.device, *settings: str, reduced: bool) -> tuple[RestorationModel, dict[str, Any]]:
    """Return the model of a recipe, everything trained from the first step on, and a batch as the loader gives it."""
    training, shape = TRAININGS[name], TRAININGS[name].lq
    settings = (*training.settings, "path.pretrain_network_g=null", "train.freeze=null", *settings)
    if reduced:
        shape, small = REDUCED[name]
        settings = (*settings, *(f"network_g.{setting}" for setting in small))
    options = load_options(ROOT / "options" / "train" / f"{training.recipe}.yml", settings)
    set_tf32(options.training.tf32)
    model: RestorationModel = MODELS.build({"type": options.model_type}, options=options, device=device)
    sides = [options.scale * side for side in shape[-2:]]
    frames = shape[:-3] if training.all_frames or len(shape) == 4 else shape[:1]
    batch = {"lq": noise(*shape, device=device), "gt": noise(*frames, shape[-3], *sides, device=device)}
    if name == "FMA-Net":
        batch["lq_sharp"] = noise(*shape, device=device)
    return model, batch


def noise(*shape: int, device: torch.device) -> Tensor:
    """Return images as a loader gives them: 8 bits, in memory that a GPU reads by itself."""
    images = torch.randint(256, shape, dtype=torch.uint8)
    return images.pin_memory() if device.type == "cuda" else images


# ---- the plain form


@contextlib.contextmanager
def written_plainly() -> Iterator[None]:
    """Compute deformable convolutions, NAFNet's blocks and attention in plain PyTorch within this block."""
    try:
        form = layer.torchvision_form()
    except (ImportError, RuntimeError, OSError):  # not installed, or of another torch
        form = layer.grid_sample_form
    with (
        layer.in_place(form),
        mock.patch.object(NAFBlock, "forward", plain_block),
        mock.patch.object(F, "scaled_dot_product_attention", all_weights),
        mock.patch.object(winograd, "usable", return_value=False),
        mock.patch("vsr.archs.fast.recurrent.recomputed", lambda forward, *given: forward(*given)),  # keep all
    ):
        yield


def plain_forward(model: RestorationModel) -> Callable[[dict[str, Any]], dict[str, Tensor]]:
    """Return what the model's ``forward`` computes, with its weights, written plainly."""
    network = model.network_g
    if model.options.network_g.type == "FMANet":
        naive = Naive(model.options.network_g.args, dict(network.named_parameters()))

        def forward(prepared: dict[str, Any]) -> dict[str, Tensor]:
            outputs = naive(prepared["lq"].transpose(1, 2), prepared["gt_frames"].transpose(1, 2))
            return {"restored": outputs["output"], **outputs}
    else:

        def forward(prepared: dict[str, Any]) -> dict[str, Tensor]:
            with written_plainly():
                return {"restored": network(prepared["lq"])}

    return forward


def plain_step(model: RestorationModel, batch: dict[str, Any]) -> Callable[[], None]:
    """Return a step of BasicSR's loop on the model's network, with its losses."""
    forward, parameters = plain_forward(model), list(model.network_g.parameters())
    optimizer = torch.optim.Adam(parameters, lr=1e-4)
    average = [parameter.detach().clone() for parameter in parameters]
    model.network_ema = None  # the loop has its own

    def step() -> None:
        prepared = model.prepare(batch)
        optimizer.zero_grad()
        loss = torch.stack(list(model.losses(forward(prepared), prepared, 1).values())).sum()
        loss.backward()
        optimizer.step()
        for kept, parameter in zip(average, parameters, strict=True):
            kept.mul_(0.999).add_(parameter.detach(), alpha=0.001)
        loss.item()

    return step


# ---- training steps


def measure(
    name: str, device: torch.device, *, reduced: bool, forms: Mapping[str, tuple[str, ...]] = FORMS
) -> Iterator[Row]:
    """Yield steps a second, memory and utilisation of the plain form and of vsr's."""
    shape = "x".join(map(str, REDUCED[name][0] if reduced else TRAININGS[name].lq))
    plain: float | None = None
    for form, settings in {"plain": (), **forms}.items():
        what = f"{name}, LQ {shape}, {form}"
        if device.type != "cuda" and "graph" in form:
            continue
        if "float16" in form and name == "BasicVSR++" and device.type == "cpu":  # many CPUs emulate both, for minutes
            continue
        if "bfloat16" in form and half_precision(device) != "bfloat16":  # emulated, it would use up the part's time
            continue
        try:
            speed, busy, memory = steps(name, form, device, *settings, reduced=reduced)
        except Exception as error:  # whatever a compiler or a driver raises costs one line
            yield {"what": what, "problem": failure(error)}
            continue
        finally:
            gc.collect()
            if device.type == "cuda":
                torch.cuda.empty_cache()
        plain = speed if form == "plain" else plain
        row: Row = {"what": what, "value": speed, "unit": "steps/s", "memory": memory}
        row["more"] = {} if busy is None else {"utilisation": f"{busy:.0f} %"}
        yield row | ({"ratio": speed / plain} if plain and form != "plain" else {})


def steps(
    name: str, form: str, device: torch.device, *settings: str, reduced: bool
) -> tuple[float, float | None, float | None]:
    """Return steps a second, utilisation and memory of one form."""
    gpu = device.type == "cuda"
    if gpu:
        torch.cuda.reset_peak_memory_stats(device)
    model, batch = build(name, device, *settings, reduced=reduced)
    if form == "plain":
        work = plain_step(model, batch)
    else:
        if "graph" in form:
            record_graph(model, batch)
        work = lambda: model.train_step([{**batch, "key": [""]}], 1)  # noqa: E731
    speed, busy = rate(work, device, 0.1 if reduced else 1.5)
    # On a GPU all that PyTorch has taken, weights included: a graph's tensors are not counted as allocated.
    return speed, busy, torch.cuda.max_memory_reserved(device) / 1e6 if gpu else peak_memory(work, device)


def record_graph(model: RestorationModel, batch: dict[str, Any]) -> None:
    """Let the network's forward and backward pass replay a CUDA graph each: one launch instead of thousands."""
    prepared = model.prepare(batch)
    inputs = [prepared["lq"]]
    if "gt_frames" in prepared:  # FMA-Net's layout
        inputs = [prepared["lq"].transpose(1, 2), prepared["gt_frames"].transpose(1, 2)]
    model.network_g.train()
    torch.cuda.make_graphed_callables(model.network_g, tuple(inputs), allow_unused_input=True)


def edvr(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    return measure("EDVR-M", device, reduced=reduced)


def basicvsrpp(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    return measure("BasicVSR++", device, reduced=reduced)


def nafnet(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    return measure("NAFNet", device, reduced=reduced)


def nafssr(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    return measure("NAFSSR-T", device, reduced=reduced)


def fmanet(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    return measure("FMA-Net", device, reduced=reduced)


def compiled(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Measure steps with torch.compile. Its cache is a temporary folder: compilers that are stopped leave broken files.

    Not BasicVSR++, whose loop over the frames is unrolled, which takes minutes.
    """
    with tempfile.TemporaryDirectory() as folder, mock.patch.dict(os.environ, TORCHINDUCTOR_CACHE_DIR=folder):
        for name in ("NAFNet",) if reduced else ("NAFNet", "EDVR-M"):
            yield from measure(name, device, reduced=reduced, forms=COMPILED)


# ---- host synchronisations

WAITS = ("cudaStreamSynchronize", "cudaDeviceSynchronize", "cudaEventSynchronize", "cudaMemcpy")


def syncs(device: torch.device, *, reduced: bool) -> Iterator[Row]:
    """Count how often the host waits for the GPU in a training step that logs nothing; the goal is never.

    Without a GPU the step runs on PyTorch's meta device, whose tensors have no values: reading one is an error.
    """
    gpu = device.type == "cuda"
    for name in TRAININGS:
        what = f"{name}, a step between two log lines"
        try:
            with logged_steps(name, device if gpu else torch.device("meta")) as take:
                found = count_waits(take) if gpu else take(range(1, 3))
        except (RuntimeError, NotImplementedError) as error:
            yield {"what": what, "problem": failure(error)}
            continue
        total = sum(found.values()) if found else 0.0
        row: Row = {"what": what, "value": total, "unit": "synchronisations"}
        row["more"] = found or {"by": "the profiler" if gpu else "the meta device"}
        yield row | ({"problem": f"{total:g} synchronisations a step, expected none"} if total else {})


@contextlib.contextmanager
def logged_steps(name: str, device: torch.device) -> Iterator[Callable[[range], None]]:
    """Yield what takes the training steps of a range, as vsr/engine/train.py does."""
    model, batch = build(name, device, reduced=True)
    with contextlib.ExitStack() as stack:
        if device.type == "meta":  # the fused optimisers have no kernels there
            stack.enter_context(mock.patch.object(type(model.optimizer), "step"))
        folder = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        log = stack.enter_context(contextlib.closing(TrainLog(model.options.logger, folder, start=0, total=10**6)))

        def take(numbers: range) -> None:
            for step in numbers:
                log.data_ready()
                terms = model.train_step([{**batch, "key": [""]}], step)
                log.step(step, terms, rate=model.rate(step), keys=[""], groups=model.optimizer.param_groups)

        yield take


def count_waits(take: Callable[[range], None]) -> dict[str, float]:
    """Return the calls of CUDA that wait for the GPU, for each of five steps after the first ones."""
    take(range(1, 4))
    torch.cuda.synchronize()
    with profile(activities=[ProfilerActivity.CPU, ProfilerActivity.CUDA]) as trace:
        with record_function("five steps"):
            take(range(4, 9))
        torch.cuda.synchronize()
    events = [event for event in trace.events() if event.device_type == DeviceType.CPU]
    block = next(event.time_range for event in events if event.name == "five steps")
    waits = Counter(e.name for e in events if e.name in WAITS and block.start <= e.time_range.start <= block.end)
    return {name: number / 5 for name, number in waits.items()}
