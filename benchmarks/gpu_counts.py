"""What vsr asks of a GPU, counted on the simulated device beside the authors' code. Counts are not times.

    python benchmarks/gpu_counts.py recipes                        networks of recipes at their real sizes
    python benchmarks/gpu_counts.py published --official FOLDER    the networks of published.py, size "tiny"
    python benchmarks/gpu_counts.py restore                        HD video on small cards
    python benchmarks/gpu_counts.py exact                          the same with --exact

Names after the part select rows. For FOLDER see published.py; add Kim2091/TSPANv2 and filippawlicki/nanovsr to it.
torchvision is not needed. Tensors have shapes and no values, so MIA-VSR's masks select no pixel. A launch is an
operator that is no view; bytes are its arguments and results; the deformable convolution and fused attention count as
one launch each way. The exit status is 1 if a row misses its limit.
"""

import argparse
import gc
import logging
import sys
import tempfile
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_map_only
from torch.utils.flop_counter import flop_registry

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT), str(ROOT / "benchmarks"), str(ROOT / "tests" / "support")]

import published  # noqa: E402
import second_device  # noqa: E402

import vsr  # noqa: E402
from vsr.inference import restore_segment  # noqa: E402
from vsr.ops import accelerate, modulated_deform_conv2d  # noqa: E402
from vsr.ops.folding import folded  # noqa: E402
from vsr.utils.memory import free_memory  # noqa: E402

Rows = Iterator[tuple[str, bool]]  # a line, and whether it is within its limit

# name: recipe, inputs, training; and the launches and GB of the authors' code, counted in the same way
NETWORKS = {
    "EDVR-M step": ("EDVR/edvr_m_x4_reds", [(4, 5, 3, 64, 64)], True, 1163, 13.7),
    "BasicVSR++ step": ("BasicVSR/basicvsrpp_reds", [(1, 7, 3, 64, 64)], True, 7096, 19.3),
    "NAFNet-32 step": ("NAFNet/nafnet_w32_gopro", [(4, 3, 256, 256)], True, 3534, 42.9),
    "FMA-Net step": ("FMANet/stage2_reds_x4", [(8, 3, 3, 64, 64), (8, 3, 3, 256, 256)], True, 5018, 226.7),
    "FMA-Net frame": ("FMANet/stage2_reds_x4", [(1, 3, 3, 180, 320)], False, 1730, 131.5),
    "SwinIR step": ("SwinIR/swinir_x4_df2k", [(4, 3, 64, 64)], True, 2721, 86.3),
    "NAFSSR-T pair": ("NAFSSR/nafssr_t_x4", [(1, 6, 360, 640)], False, 1865, 234.4),
}
PEERS = {  # beside those of published.py; their modules are files in FOLDER
    "TSPANv2": published.Peer("TSPANv2.models.tspanv2", "TSPANv2", {}, {}, {}),
    "NanoVSR": published.Peer("nanovsr.models.nanovsr", "NanoVSR", {"num_feat": 48, "num_blocks": 12}, {}, {}),
}
CARDS = [(8, 540, 960), (8, 720, 1280), (12, 1080, 1920), (24, 1080, 1920)]  # GiB, height and width of the video
# Few blocks keep the count quick; the features that take the memory are the same.
VIDEO_NETWORKS: dict[str, dict[str, int]] = {
    "BasicVSR": {"num_block": 2},
    "BasicVSRPlusPlus": {"num_blocks": 1},
    "RealBasicVSRNet": {"num_propagation_blocks": 2, "num_cleaning_blocks": 2},
    "EDVR": {"num_extract_block": 1, "num_reconstruct_block": 1},
}
FRAMES = 60
HOST = 20 * 2**30  # free bytes of CPU memory, where features and results wait
MOST_WORK, MOST_LAUNCHES = 1.6, 8  # times those of whole frames in one chunk


class TooMuch(BaseException):
    """Ends a count that has passed its limit by far."""


def _described(value: Any) -> Any:
    if isinstance(value, Tensor):
        return value.shape, value.stride(), value.dtype
    return tuple(map(_described, value)) if isinstance(value, list | tuple) else repr(value)


class Shapes:
    """Lets the simulated device compute shapes only, and adds up the floating-point operations."""

    def __init__(self) -> None:
        self.device, self.flops, self.most = second_device.install(), 0, float("inf")
        self.device.kernels = {"modulated_deform_conv2d", "modulated_deform_conv2d_backward"}
        self._compute, second_device._compute = second_device._compute, self.compute
        second_device.CPU = torch.device("meta")
        self._known: dict[Any, Any] = {}
        self._copy, self.device._copy = self.device._copy, self.copy
        self.device.on_host = self.on_host
        shapes = self

        class Attention(torch.autograd.Function):
            @staticmethod
            def forward(ctx: Any, q: Tensor, k: Tensor, v: Tensor, bias: Tensor | None) -> Tensor:
                ctx.like = q, k, v, bias
                shapes.add("attention", 2 * q.nbytes + k.nbytes + v.nbytes, 4 * q.numel() * k.shape[-2])
                return torch.empty_like(q)

            @staticmethod
            def backward(ctx: Any, _: Tensor) -> Any:
                q, k, _, bias = ctx.like
                shapes.add(
                    "attention", 8 * q.nbytes + (0 if bias is None else bias.nbytes), 10 * q.numel() * k.shape[-2]
                )
                return tuple(None if like is None else torch.empty_like(like) for like in ctx.like)

        torch.nn.functional.scaled_dot_product_attention = lambda q, k, v, attn_mask=None, **_: Attention.apply(
            q, k, v, attn_mask
        )

    def add(self, name: str, traffic: int, flops: int) -> None:
        self.device.counts.launches[name] += 1
        self.device.counts.traffic += traffic
        self.flops += flops

    def copy(self, op: Any, args: Any, kwargs: dict[str, Any], to_device: bool) -> Tensor:
        """Let tensors without values go to the host, too."""
        if to_device:
            return self._copy(op, args, kwargs, to_device)
        if op is torch.ops.aten.copy_.default:
            return args[0]
        return torch.empty(args[0].shape, dtype=kwargs.get("dtype") or args[0].dtype)

    def on_host(self, op: Any, args: Any, kwargs: dict[str, Any]) -> Any:
        """Leave large frames in CPU memory without values, too: untouched memory costs nothing."""
        tensors = (x for x in second_device.leaves(args) if isinstance(x, Tensor))
        if op.is_view or not any(x.dim() > 2 and x.shape[-1] > 256 for x in tensors):
            return op(*args, **kwargs)
        if op._schema.is_mutable:
            return args[0]
        kwargs = {**kwargs, "device": "meta"} if "device" in kwargs else kwargs
        like = op(*tree_map_only(Tensor, lambda x: x.to("meta"), args), **kwargs)
        return torch.empty(like.shape, dtype=like.dtype)

    def compute(self, op: Any, name: str, args: Any, kwargs: dict[str, Any]) -> Any:
        if op.is_view or name in second_device.NO_LAUNCH:
            return op(*args, **kwargs)
        if name in ("_local_scalar_dense", "is_nonzero", "equal"):
            return False
        if name == "nonzero":  # MIA-VSR's masks select no pixel; its authors' code reads their sum, which is 0, too
            return args[0].new_empty(0, args[0].dim(), dtype=torch.long)
        if self.device.counts.launches.total() > self.most:
            raise TooMuch
        key = op, _described(args), _described(tuple(kwargs.items()))
        if key in self._known:  # finding a shape takes PyTorch up to a tenth of a second
            flops, (size, strides, dtype) = self._known[key]
            self.flops += flops
            return args[0] if op._schema.is_mutable else torch.empty_strided(size, strides, dtype=dtype, device="meta")
        in_float32 = name in second_device.SUMS_IN_FLOAT32
        result = op(*args, **kwargs) if in_float32 else self._compute(op, name, args, kwargs)
        formula = flop_registry.get(op.overloadpacket)
        flops = formula(*args, **kwargs, out_val=result) if formula else 0
        self.flops += flops
        in_place = op._schema.is_mutable and result is args[0] and torch.Tag.inplace_view not in op.tags
        if isinstance(result, Tensor) and result.is_meta and (in_place or not op._schema.is_mutable):
            self._known[key] = flops, _described(result)
        return result


def counted(shapes: Shapes, network: nn.Module, sizes: list[tuple[int, ...]], *, training: bool) -> tuple[int, float]:
    """Return the launches and GB of a forward pass, and with ``training`` of the backward pass, too."""
    network, inputs = network.cuda(), [torch.empty(size, device="cuda") for size in sizes]
    with shapes.device.counting() as counts, torch.set_grad_enabled(training):
        out = network(*inputs)
        if training:
            sum(
                value.mean() for value in (out.values() if isinstance(out, dict) else [published.restored(out)])
            ).backward()
    return counts.launches.total(), counts.traffic / 1e9


def compared(name: str, ours: tuple[int, float], theirs: tuple[int, float]) -> tuple[str, bool]:
    launches, moved = (one / other for one, other in zip(ours, theirs, strict=True))
    line = f"{name}: {ours[0]} launches, {ours[1]:.1f} GB; {launches:.2f} and {moved:.2f} of the authors' code"
    return line, round(max(launches, moved), 2) <= 1


def recipes(shapes: Shapes, names: list[str]) -> Rows:
    for name in names or NETWORKS:
        recipe, sizes, training, *theirs = NETWORKS[name]
        options = vsr.load_options(ROOT / "options" / "train" / f"{recipe}.yml").network_g.as_option()
        with torch._C._DisableTorchDispatch():  # building is no work of the device
            network = vsr.build_network({k: v for k, v in options.items() if not k.endswith("_path")}).train(training)
        yield compared(name, counted(shapes, accelerate(network), sizes, training=training), tuple(theirs))


def peers(shapes: Shapes, names: list[str]) -> Rows:
    def deform(x: Tensor, offset: Tensor, weight: Tensor, *others: Any) -> Tensor:
        bias, *settings, mask = others
        return modulated_deform_conv2d(x, offset, mask, weight, bias, *settings, 1, mask.shape[1] // 9)

    vision = mock.MagicMock(__version__="0.29", **{"ops.deform_conv2d": deform})
    sys.modules.update({f"torchvision{part}": vision for part in ("", ".ops", ".transforms", ".transforms.functional")})
    for name in names or published.PEERS:
        for training in (False, True):
            with torch._C._DisableTorchDispatch():  # building is no work of the device
                forms = published.built(name, "tiny", training=training)
                if not training:  # both as they are deployed
                    forms["vsr"] = folded(forms["vsr"])
                    getattr(forms["published"], "switch_to_deploy", lambda: None)()
            side = published.PEERS[name].sides[0]
            sizes = [(*published.BATCHES[forms["vsr"].temporal], 3, side, side)]
            ours, theirs = (counted(shapes, forms[form], sizes, training=training) for form in ("vsr", "published"))
            yield compared(f"{name} {'step' if training else 'inference'}", ours, theirs)


class Video:
    def __init__(self, height: int, width: int) -> None:
        self.size = 3, height, width

    def __len__(self) -> int:
        return FRAMES

    def read(self, first: int, stop: int) -> Iterator[Tensor]:
        return (torch.empty(self.size, dtype=torch.uint8, device="cuda") for _ in range(first, stop))


def restore(shapes: Shapes, names: list[str], *, exact: bool = False) -> Rows:
    for name in names or [name for name in VIDEO_NETWORKS if name != "EDVR" or not exact]:
        network = vsr.build_network({"type": name, **VIDEO_NETWORKS[name]}).cuda().eval()
        for card in CARDS:
            yield restored(shapes, name, network, *card, exact=exact)
    shapes.device.capacity, shapes.most = 2**50, float("inf")


def restore_all(network: nn.Module, video: Video, *, exact: bool) -> None:
    """Restore a video. The states of ``exact`` have no values, so only their shapes are stored."""
    save, load = torch.save, torch.load

    def save_shapes(state: Any, file: Any) -> None:
        save(tree_map_only(Tensor, lambda x: torch.empty(x.shape, dtype=x.dtype, device="meta"), state), file)

    def load_shapes(file: Path, **_: Any) -> Any:
        return tree_map_only(Tensor, lambda x: torch.empty(x.shape, dtype=x.dtype, device="cuda"), load(file))

    with (
        tempfile.TemporaryDirectory() as folder,
        mock.patch.multiple(torch, save=save_shapes, load=load_shapes),
        mock.patch(
            "vsr.inference.plan.free_memory", lambda device: free_memory(device) if device.type == "cuda" else HOST
        ),
        mock.patch("shutil.disk_usage", return_value=mock.Mock(free=2**50)),
    ):
        frames = restore_segment(network, video, 0, FRAMES, precision="auto", exact=folder if exact else None)
        assert sum(1 for _ in frames) == FRAMES


def restored(
    shapes: Shapes, name: str, network: nn.Module, memory: int, height: int, width: int, *, exact: bool
) -> tuple[str, bool]:
    """Compare restoring a video in ``memory`` GiB with the same in unlimited memory, of whole frames."""
    device, window = shapes.device, network.temporal == "window"
    device.capacity, shapes.flops, shapes.most = 2**50, 0, float("inf")
    with device.counting() as counts, torch.no_grad():
        if exact:  # which repeats the earlier branches for each branch, however large the memory is
            restore_all(network, Video(height, width), exact=True)
        else:
            network(torch.empty(1, 5 if window else 10, 3, height, width, device="cuda"))
    repeats = 1 if exact else FRAMES if window else FRAMES / 10
    flops, launches = shapes.flops * repeats, counts.launches.total() * repeats
    gc.collect()
    device.capacity, shapes.flops, shapes.most = memory * 2**30, 0, 2 * MOST_LAUNCHES * launches
    row = f"{name}, {width}x{height} on {memory} GiB"
    try:
        with device.counting() as counts:
            restore_all(network, Video(height, width), exact=exact)
    except TooMuch:
        return f"{row}: over {2 * MOST_LAUNCHES} times the launches", False
    except (RuntimeError, ValueError) as error:
        return f"{row}: {str(error)[:80]}", False
    work, calls = shapes.flops / flops, counts.launches.total() / launches
    return (
        f"{row}: work {work:.2f}, launches {calls:.1f} times whole frames",
        work <= MOST_WORK and calls <= MOST_LAUNCHES,
    )


def main() -> int:
    parts: dict[str, Callable[..., Rows]] = {
        "recipes": recipes,
        "published": peers,
        "restore": restore,
        "exact": partial(restore, exact=True),
    }
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("part", choices=parts)
    parser.add_argument("names", nargs="*")
    parser.add_argument("--official", type=Path, default=Path())
    given = parser.parse_args()
    if reason := second_device.misfit():
        sys.exit(reason)
    if given.part == "published":
        published.open_packages(given.official)
        published.PEERS.update(PEERS)
        sys.path.append(str(given.official))
    logging.disable(logging.WARNING)
    shapes, missed = Shapes(), 0
    shapes.device.capacity = 2**50
    for line, holds in parts[given.part](shapes, given.names):
        print("ok   " if holds else "over ", line, flush=True)
        missed += not holds
    return int(missed > 0)


if __name__ == "__main__":
    second_device.leave(main())
