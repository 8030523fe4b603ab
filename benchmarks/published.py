"""Networks on the CPU beside their published code: time and memory of inference and of a training step.

    python benchmarks/published.py --official FOLDER                        all networks, PSNR and SSIM
    python benchmarks/published.py --official FOLDER BasicVSR IART --size medium --threads 2
    python benchmarks/published.py --official FOLDER --kind inference --precision bfloat16

FOLDER holds checkouts of XPixelGroup/BasicSR, Yuehan717/RealViformer (with a RealBasicVSR that has no need of mmcv),
kai422/IART and LabShuHangGU/MIA-VSR, by these names. torchvision, einops and spandrel, which has the code of SPAN, HAT
and NAFNet, must be installed. Both forms get the same weights and input. The published one always computes in float32.

Goals: 1.5 times as fast as the published code, and 4 times with bfloat16 on a CPU with AMX; for recurrent networks half
of its memory in a training step.

Times are the least of a few, taken in turns so that a busy machine slows all alike: with one thread the processor's
time, else the clock's. Memory is the most that PyTorch's allocator holds at once, beyond weights and inputs.
Sizes: "tiny" is 64x64 pixels and few blocks, "medium" 96x96 and the published network, of IART and MIA-VSR one of its
layers in each pass. The input is a clip of 5 frames, or 2 images; NAFNet's have 256x256 pixels. The third form of a
training step is vsr with train.checkpoint_activations.
"""

import argparse
import contextlib
import copy
import importlib
import sys
import time
import types
import warnings
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import cv2
import numpy as np
import torch
from torch import Tensor, nn

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT), str(ROOT / "benchmarks")]

from networks import GOPRO, Work, difference, fastest  # noqa: E402

from vsr import metrics  # noqa: E402
from vsr.inference import Precision, computing  # noqa: E402
from vsr.inference.complexity import allocated_by  # noqa: E402
from vsr.ops import accelerate  # noqa: E402
from vsr.ops.recompute import checkpoint_activations  # noqa: E402
from vsr.weights.build import build_network, for_inference  # noqa: E402

CPU = torch.device("cpu")
RECOMPUTING = "vsr, checkpoint_activations"
SIZES = ("tiny", "medium")
METRICS = ("PSNR", "SSIM")
BATCHES = {"clip": (1, 5), "window": (1, 5), "image": (2,)}


class Peer(NamedTuple):
    """A network of vsr and its published class.

    Args:
        module, name: Of the published class.
        arguments: For both.
        tiny, medium: More of them, by size.
        sides: Of the input, by size.
    """

    module: str
    name: str
    arguments: dict[str, Any]
    tiny: dict[str, Any]
    medium: dict[str, Any]
    sides: tuple[int, int] = (64, 96)


_SWIN: dict[str, Any] = {"window_size": [3, 8, 8]}
_SHALLOW, _DEEP = {"depths": [2], "num_heads": [6]}, {"depths": [6], "num_heads": [6]}
_REALVIFORMER: dict[str, Any] = {
    "num_feat": 48, "heads": [1, 2, 4], "ffn_expansion_factor": 2.66, "masked": True, "merge_head": 2,
    "ch_compress": True, "squeeze_factor": [4, 4, 4],
}  # fmt: skip
_RGB = {"num_in_ch": 3, "num_out_ch": 3}
_TRANSFORMER: dict[str, Any] = {"embed_dim": 180, "mlp_ratio": 2.0, "upscale": 4, "upsampler": "pixelshuffle"}
_SIX_GROUPS = {"depths": [6] * 6, "num_heads": [6] * 6}
_LIGHT = {**_TRANSFORMER, "embed_dim": 60, "window_size": 8, "upsampler": "pixelshuffledirect"}
PEERS = {
    "SPAN": Peer("spandrel.architectures.SPAN", "SPAN", _RGB, {}, {}),
    "HAT": Peer("spandrel.architectures.HAT", "HAT", {**_TRANSFORMER, "window_size": 16}, _DEEP, _SIX_GROUPS),
    "SwinIR": Peer("basicsr.archs.swinir_arch", "SwinIR", {**_TRANSFORMER, "window_size": 8}, _DEEP, _SIX_GROUPS),
    "SwinIR-light": Peer("basicsr.archs.swinir_arch", "SwinIR", _LIGHT, _DEEP, {}),
    "NAFNet": Peer("spandrel.architectures.NAFNet", "NAFNet", GOPRO, {}, {}, sides=(256, 256)),
    "SRVGGNetCompact": Peer("basicsr.archs.srvgg_arch", "SRVGGNetCompact", {}, {}, {"num_conv": 32}),
    "RRDBNet": Peer("basicsr.archs.rrdbnet_arch", "RRDBNet", _RGB, {"num_block": 3}, {}),
    "MSRResNet": Peer("basicsr.archs.srresnet_arch", "MSRResNet", {}, {}, {}),
    "EDSR": Peer("basicsr.archs.edsr_arch", "EDSR", _RGB, {}, {}),
    "RCAN": Peer("basicsr.archs.rcan_arch", "RCAN", {**_RGB, "num_block": 20}, {"num_group": 1}, {"num_group": 10}),
    "EDVR": Peer("basicsr.archs.edvr_arch", "EDVR", {}, {}, {}),
    "BasicVSR": Peer("basicsr.archs.basicvsr_arch", "BasicVSR", {}, {"num_block": 3}, {"num_block": 15}),
    "IconVSR": Peer("basicsr.archs.basicvsr_arch", "IconVSR", {}, {"num_block": 3}, {"num_block": 15}),
    "BasicVSRPlusPlus": Peer(
        "basicsr.archs.basicvsrpp_arch", "BasicVSRPlusPlus", {}, {"num_blocks": 2}, {"num_blocks": 7}
    ),
    "RealBasicVSRNet": Peer(
        "archs.realbasicvsr_arch",
        "RealBasicVSR",
        {},
        {"num_propagation_blocks": 3, "num_cleaning_blocks": 3},
        {"num_propagation_blocks": 20, "num_cleaning_blocks": 20},
    ),
    "RealViformer": Peer(
        "archs.realviformer_arch",
        "RealViformer",
        _REALVIFORMER,
        {"num_blocks": [1, 1, 1, 1]},
        {"num_blocks": [2, 3, 4, 1]},
    ),
    "IART": Peer("iart.iart_arch", "IART", _SWIN, _SHALLOW, _DEEP),
    "MIAVSR": Peer("miavsr.mia_vsr_arch", "MIAVSR", _SWIN, _SHALLOW, _DEEP),
}


def open_packages(folder: Path) -> None:
    """Make the published modules importable, without what their packages import but these networks do not need."""
    places = {
        "basicsr": "BasicSR/basicsr",
        "basicsr.archs": "BasicSR/basicsr/archs",
        "basicsr.metrics": "BasicSR/basicsr/metrics",
        "basicsr.ops": "BasicSR/basicsr/ops",
        "basicsr.utils": "BasicSR/basicsr/utils",
        "archs": "RealViformer/archs",
        "iart": "IART/archs",
        "miavsr": "MIA-VSR/archs",
    }
    for name, place in places.items():
        if not (folder / place).is_dir():
            sys.exit(f"--official: expected a folder with {place}, got {folder}. See --help for what to check out.")
        package: Any = types.ModuleType(name)
        package.__path__ = [str(folder / place)]
        sys.modules[name] = package
    for name in ("timm.utils", "tensorboardX", "torch._six"):
        sys.modules[name] = mock.MagicMock()
    sys.modules["basicsr.utils"].get_root_logger = mock.MagicMock()  # type: ignore[attr-defined]
    sys.modules["basicsr.utils"].bgr2ycbcr = mock.MagicMock()  # type: ignore[attr-defined]
    layers: Any = types.ModuleType("timm.models.layers")
    layers.trunc_normal_ = nn.init.trunc_normal_
    sys.modules["timm.models.layers"] = layers


@contextlib.contextmanager
def without_cuda() -> Iterator[None]:
    """Let code run on the CPU that asks for CUDA by name."""
    arange = torch.arange

    def on_cpu(*arguments: Any, device: Any = None, **others: Any) -> Tensor:
        return arange(*arguments, **others)

    with (
        mock.patch.object(torch, "arange", on_cpu),
        mock.patch.object(torch.cuda, "is_available", return_value=True),
        mock.patch.object(torch.Tensor, "cuda", lambda x: x),
    ):
        yield


def built(name: str, size: str, *, training: bool) -> dict[str, nn.Module]:
    """Return the published network and ours, with the same weights."""
    peer = PEERS[name]
    arguments = {**peer.arguments, **getattr(peer, size)}
    torch.manual_seed(0)
    if name == "IART":
        arguments["use_checkpoint"] = [training] * 4  # as its option files have it
    ours = accelerate(build_network({"type": name.partition("-")[0], **arguments}))
    with without_cuda():
        official = getattr(importlib.import_module(peer.module), peer.name)(**arguments)
    named, values = official.state_dict(), ours.state_dict()
    if named.keys() != values.keys():  # OpenMMLab's names: the same layers in the same order
        assert [v.shape for v in named.values()] == [v.shape for v in values.values()]
        values = dict(zip(named, values.values(), strict=True))
    official.load_state_dict(values)
    if not training:
        return {"published": official.eval(), "vsr": for_inference(ours)}
    recomputing = copy.deepcopy(ours)
    checkpoint_activations(recomputing)
    forms = {"published": official, "vsr": ours, RECOMPUTING: recomputing}
    for module in (module for network in forms.values() for module in network.modules()):
        if type(module).__name__ == "DropPath":
            module.eval()  # random otherwise
    return forms


def restored(out: Any) -> Tensor:
    """Return the clip; MIA-VSR adds its masks."""
    return out[0] if isinstance(out, tuple) else out


def works(name: str, size: str, *, training: bool, precision: Precision = "float32") -> dict[str, Work]:
    networks = built(name, size, training=training)
    side = PEERS[name].sides[SIZES.index(size)]
    shape = (*BATCHES[networks["vsr"].temporal], 3, side, side)
    x = torch.rand(shape, generator=torch.Generator().manual_seed(1))

    def forward(network: nn.Module) -> Tensor:
        with computing("float32" if network is networks["published"] else precision, CPU):
            return restored(network(x))

    def infer(network: nn.Module) -> Tensor:
        with torch.no_grad():
            return forward(network)

    def step(network: nn.Module) -> Tensor:
        network.zero_grad()
        torch.manual_seed(0)
        out = forward(network)
        out.square().mean().backward()
        return out.detach()

    run = step if training else infer

    def published() -> Tensor:
        with without_cuda():
            return run(networks["published"])

    ours = {form: partial(run, network) for form, network in networks.items() if form != "published"}
    return {"published": published, **ours}


def metric_row(name: str, rounds: int, clock: Callable[[], float]) -> str:
    """Return the table's row of a metric beside BasicSR's, on two RGB images of 1280x720."""
    images = np.random.default_rng(0).integers(0, 256, (2, 720, 1280, 3), dtype=np.uint8)
    modules = {"published": importlib.import_module("basicsr.metrics.psnr_ssim"), "vsr": metrics}
    forms = {
        form: partial(getattr(module, f"calculate_{name.lower()}"), *images, 0) for form, module in modules.items()
    }
    times, off = fastest(forms, rounds, clock), abs(forms["published"]() - forms["vsr"]())
    return (
        f"| {name} | 720p | vsr | {1e3 * times['vsr']:.1f} | {times['published'] / times['vsr']:.2f} | | | {off:.0e} |"
    )


def keep(outputs: dict[str, Tensor], form: str, work: Work) -> None:
    outputs[form] = work()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("networks", nargs="*", choices=[*PEERS, *METRICS, []], help="which; none: all")
    parser.add_argument("--official", type=Path, required=True, metavar="FOLDER", help="the published code")
    parser.add_argument("--size", choices=SIZES, default="tiny")
    parser.add_argument("--precision", choices=("float32", "bfloat16"), default="float32", help="of vsr")
    parser.add_argument("--threads", type=int, default=1)
    parser.add_argument("--rounds", type=int, default=3, help="after one that warms up")
    parser.add_argument("--kind", choices=("inference", "training"), help="none: both")
    arguments = parser.parse_args()
    torch.set_num_threads(arguments.threads)
    cv2.setNumThreads(arguments.threads)
    torch.set_flush_denormal(True)  # features of untrained networks would slow both forms down
    warnings.filterwarnings("ignore")  # of the published code
    open_packages(arguments.official.resolve())
    clock = time.process_time if arguments.threads == 1 else time.perf_counter
    print(f"{arguments.size}, vsr in {arguments.precision}, {arguments.threads} thread(s)\n")
    print("| network | work | form | ms | times as fast | MB | of the memory | greatest difference |")
    print("|---|---|---|---|---|---|---|---|")
    for name in arguments.networks or [*PEERS, *METRICS]:
        if name in METRICS:
            print(metric_row(name, arguments.rounds, clock))
            continue
        for kind in [arguments.kind] if arguments.kind else ["inference", "training"]:
            forms = works(name, arguments.size, training=kind == "training", precision=arguments.precision)
            outputs: dict[str, Tensor] = {}
            peaks = {form: allocated_by(partial(keep, outputs, form, work), CPU) / 1e6 for form, work in forms.items()}
            times = fastest(forms, arguments.rounds - 1, clock)
            for form in forms:
                cells = [name, kind, form, f"{1e3 * times[form]:.0f}", f"{times['published'] / times[form]:.2f}"]
                cells += [f"{peaks[form]:.0f}", f"{peaks[form] / peaks['published']:.2f}"]
                print(f"| {' | '.join(cells)} | {difference(outputs['published'], outputs[form]):.0e} |", flush=True)


if __name__ == "__main__":
    main()
