"""The peers of gpu_training.py: the authors' own networks, in a loop like BasicSR's, as they are and tuned.

That loop keeps the average parameter by parameter, and reads the loss in each step. Tuned, it has bfloat16,
channels-last, compiled blocks, a fused optimiser and TF32 for all products. The batch and the losses are vsr's.
"""

import importlib
import logging
import os
import sys
import types
from collections.abc import Callable
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.models.restoration import RestorationModel
from vsr.ops.compiling import compile_blocks

Forward = Callable[[dict[str, Any]], dict[str, Tensor]]

VARIABLE = "VSR_OFFICIAL"  # by which gpu.py gives its parts the folder of --official
BLOCKS = (  # the repeated classes of the five networks
    "ResidualBlockNoBN", "PCDAlignment", "TSAFusion", "NAFBlock", "NAFBlockSR", "RDB", "MultiAttentionBlock",
    "ConvResidualBlocks", "SecondOrderDeformableAlignment", "BasicModule",
)  # fmt: skip
CLASSES = {  # by vsr's type: the checkout, the module, and the arguments that it shares with vsr's class
    "EDVR": ("BasicSR", "archs.edvr_arch", "num_feat deformable_groups num_extract_block num_reconstruct_block"),
    "BasicVSRPlusPlus": ("BasicSR", "archs.basicvsrpp_arch", "mid_channels num_blocks"),
    "NAFNetLocal": ("NAFNet", "models.archs.NAFNet_arch", "width enc_blk_nums middle_blk_num dec_blk_nums"),
    "NAFSSR": ("NAFNet", "models.archs.NAFSSR_arch", "up_scale width num_blks drop_path_rate"),
}


def has_checkouts() -> bool:
    return VARIABLE in os.environ


def their_network(kind: str, arguments: dict[str, Any]) -> nn.Module:
    """Build the authors' class, without the files ``__init__.py`` of its packages, which import all data sets."""
    folder = Path(os.environ[VARIABLE])
    if kind == "FMANet":
        sys.path.insert(0, str(folder / "FMA-Net"))
        return importlib.import_module("model").FMANet(types.SimpleNamespace(**arguments))

    checkout, module, shared = CLASSES[kind]
    for name in [name for name in sys.modules if name.startswith("basicsr")]:  # both checkouts have this package
        del sys.modules[name]
    for name in ("", ".archs", ".ops", ".models", ".models.archs", ".utils"):
        package = sys.modules[f"basicsr{name}"] = types.ModuleType(f"basicsr{name}")
        package.__path__ = [str(folder.joinpath(checkout, "basicsr", *name.split(".")))]
        vars(package)["get_root_logger"] = logging.getLogger
    build = getattr(importlib.import_module(f"basicsr.{module}"), kind)
    return build(**{name: arguments[name] for name in shared.split()})


def their_step(model: RestorationModel, batch: dict[str, Any], *, tuned: bool) -> Callable[[], None]:
    """Return a training step of the authors' network with the arguments of a model's."""
    kind = model.options.network_g.type
    network = their_network(kind, dict(model.options.network_g.args)).to(model.device).train()
    torch.backends.cuda.matmul.allow_tf32 = tuned  # by default, PyTorch allows it only for convolutions
    if tuned:
        for parameter in network.parameters():
            if parameter.dim() == 4:
                parameter.data = parameter.data.contiguous(memory_format=torch.channels_last)
        classes = {type(module) for module in network.modules()}
        vars(network)["checkpointed"] = tuple(each for each in classes if each.__name__ in BLOCKS)
        compile_blocks(network, None)

    def forward(prepared: dict[str, Any]) -> dict[str, Tensor]:
        with torch.autocast(model.device.type, torch.bfloat16, enabled=tuned):
            if kind != "FMANet":
                return {"restored": network(prepared["lq"]).float()}
            outputs = network(*(prepared[name].transpose(1, 2).contiguous() for name in ("lq", "gt_frames")))
        return {name: output.float() for name, output in {"restored": outputs["output"], **outputs}.items()}

    return step_of_basicsr(model, batch, forward, list(network.parameters()), tuned=tuned)


def step_of_basicsr(
    model: RestorationModel, batch: dict[str, Any], forward: Forward, parameters: list[Any], *, tuned: bool = False
) -> Callable[[], None]:
    """Return a step of BasicSR's loop; it clips and averages if the model's recipe does."""
    options = model.options.training
    optimizer = torch.optim.Adam(parameters, lr=1e-4, fused=tuned or None)
    weights = [parameter.detach() for parameter in parameters]
    average = [weight.clone() for weight in weights] if options.ema_decay else []
    model.network_ema = None  # the loop has its own

    def step() -> None:
        prepared = model.prepare(batch)
        optimizer.zero_grad()
        loss = torch.stack(list(model.losses(forward(prepared), prepared, 1).values())).sum()
        loss.backward()
        if options.clip_grad and options.clip_grad.norm:
            nn.utils.clip_grad_norm_(parameters, options.clip_grad.norm)
        optimizer.step()
        if average and tuned:
            torch._foreach_lerp_(average, weights, 0.001)
        elif average:
            for kept, weight in zip(average, weights, strict=True):
                kept.mul_(0.999).add_(weight, alpha=0.001)
        loss.item()

    return step
