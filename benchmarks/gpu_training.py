"""Parts of gpu.py: training steps of vsr beside those of the authors, and how often a step makes the host wait.

Each network takes the batch of its recipe, and an eighth of it. vsr's step is ``train_step`` of the recipe's model
class, and gpu_authors.py has the authors'. Without their checkouts, the peer is a plain form of vsr's network: the same
layers with torchvision's deformable convolution (else one by grid_sample), layer norms and attention written out, and
FMA-Net as in naive_fmanet.py.
"""

import contextlib
import gc
import tempfile
import time
from collections import Counter
from collections.abc import Callable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import torch
import torch.nn.functional as F
from gpu_authors import has_checkouts, step_of_basicsr, their_step
from gpu_parts import ROOT, Row, failure, layer, peak_memory, rate
from naive_fmanet import Naive
from networks import all_weights, plain_block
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
    """A recipe, and the shape of its whole batch: LQ, and GT of one frame or of all."""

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
    "EDVR-M": Training("EDVR/edvr_m_x4_reds", (32, 5, 3, 64, 64)),
    "BasicVSR++": Training(
        "BasicVSR/basicvsrpp_reds", (8, 30, 3, 64, 64), all_frames=True, settings=("network_g.spynet_path=null",)
    ),
    "NAFNet": Training("NAFNet/nafnet_w32_gopro", (32, 3, 256, 256)),
    "NAFSSR-T": Training("NAFSSR/nafssr_t_x4", (32, 6, 30, 90)),
    "FMA-Net": Training(
        "FMANet/stage2_reds_x4", (8, 3, 3, 64, 64), all_frames=True, settings=("train.losses.flow=null",)
    ),
}
REDUCED = {  # the same with small networks and batches
    "EDVR-M": ((2, 5, 3, 16, 16), SMALL_EDVR),
    "BasicVSR++": ((1, 3, 3, 64, 64), ("mid_channels=8", "num_blocks=1")),
    "NAFNet": ((1, 3, 32, 32), ("width=8", "enc_blk_nums=[1,1]", "dec_blk_nums=[1,1]")),
    "NAFSSR-T": ((1, 6, 12, 24), ("width=8", "num_blks=1")),
    "FMA-Net": ((1, 3, 3, 16, 16), SMALL_FMANET),
}
PEER, TUNED = "peer", "authors, tuned"
FAST = "train.fast=true"
FORMS: dict[str, tuple[str, ...]] = {  # those of vsr by the options that make them
    PEER: (),
    "vsr": (),
    "vsr, CUDA graph": ("train.cuda_graph=true",),
    "vsr --fast, not compiled": (FAST, "train.compile=false"),
}
COMPILED = {PEER: (), TUNED: (), "vsr --fast": (FAST,)}
PARTS_OF_BATCH = (8, 1)


def build(
    name: str, device: torch.device, *settings: str, reduced: bool, part: int = 1
) -> tuple[RestorationModel, dict[str, Any]]:
    """Return the model of a recipe, everything trained from the first step on, and a batch as the loader gives it."""
    training = TRAININGS[name]
    shape = shape_of(name, part, reduced=reduced)
    settings = (*training.settings, "path.pretrain_network_g=null", "train.freeze=null", *settings)
    if reduced:
        _, small = REDUCED[name]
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


def shape_of(name: str, part: int, *, reduced: bool) -> tuple[int, ...]:
    """Return the shape of LQ in this part of a recipe's batch."""
    samples, *sample = REDUCED[name][0] if reduced else TRAININGS[name].lq
    return max(1, samples // part), *sample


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


# ---- training steps


def measure(
    name: str, device: torch.device, *, reduced: bool, forms: Mapping[str, tuple[str, ...]] = FORMS
) -> Iterator[Row]:
    """Yield the samples a second, the memory and the utilisation of each form, for each batch."""
    for part in PARTS_OF_BATCH[: 1 if reduced else None]:
        shape = shape_of(name, part, reduced=reduced)
        speeds: dict[str, float] = {}
        for form, settings in forms.items():
            if form == TUNED and not (has_checkouts() and half_precision(device) == "bfloat16"):
                continue
            title = form if form != PEER else "authors" if has_checkouts() else "plain"
            row: Row = {"what": f"{name}, LQ {'x'.join(map(str, shape))}, {title}"}
            try:
                speeds[form], measured = steps(name, form, device, *settings, reduced=reduced, part=part)
            except torch.OutOfMemoryError:
                row["value"] = "does not fit"
            except Exception as error:  # whatever a compiler or a driver raises costs one line
                row["problem"] = failure(error)
            else:
                row |= {"value": shape[0] * speeds[form], "unit": "samples/s", **measured}
                if form != PEER and PEER in speeds:
                    row["ratio"] = speeds[form] / speeds[PEER]
                if form != TUNED and TUNED in speeds:
                    row["more"]["of the tuned authors"] = f"{speeds[form] / speeds[TUNED]:.2f} times as fast"
            yield row
            gc.collect()
            torch.compiler.reset()
            if device.type == "cuda":
                torch.cuda.empty_cache()


def steps(name: str, form: str, device: torch.device, *settings: str, reduced: bool, part: int) -> tuple[float, Row]:
    """Return the steps a second of one form, and the cells of its row on the memory and the utilisation."""
    gpu = device.type == "cuda"
    if gpu:
        torch.cuda.reset_peak_memory_stats(device)
    model, batch = build(name, device, *settings, reduced=reduced, part=part)
    if form in (PEER, TUNED) and has_checkouts():
        work = their_step(model, batch, tuned=form == TUNED)
    elif form == PEER:
        work = step_of_basicsr(model, batch, plain_forward(model), list(model.network_g.parameters()))
    else:
        work = lambda: model.train_step([{**batch, "key": [""]}], 1)  # noqa: E731
    began = time.perf_counter()
    for _ in range(2):  # which compile and capture
        work()
    more = {"start": f"{time.perf_counter() - began:.0f} s"}
    speed, busy = rate(work, device, 0.1 if reduced else 1.0)
    if busy is not None:
        more["utilisation"] = f"{busy:.0f} %"
    if settings:
        more["graph"] = "yes" if model.cuda_graphs and model.cuda_graphs.graphs.is_on else "no"
    # On a GPU all that PyTorch has taken, weights included: a graph's tensors are not counted as allocated.
    memory = torch.cuda.max_memory_reserved(device) / 1e6 if gpu else peak_memory(work, device)
    return speed, {"memory": memory, "more": more}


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
    """Measure the forms with compiled blocks. The networks that compile soonest come first."""
    for name in ("NAFNet",) if reduced else ("NAFSSR-T", "NAFNet", "EDVR-M", "FMA-Net", "BasicVSR++"):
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
