"""Option rules of FMANetModel, and the metrics of FMA-Net's paper."""

from typing import Any

import vsr.registry
from vsr.config.check import Checker
from vsr.config.facts import Facts
from vsr.config.reader import show

# The terms of the loss by stage; see FMANetModel.
_OF_NET_D = ("recon", "hr_warp", "flow", "D_TA")
FMANET_LOSSES = {1: _OF_NET_D, 2: ("output", "lr_warp", "R_TA", *_OF_NET_D)}


@vsr.registry.PROTOCOLS.register
def FMANet() -> dict[str, Any]:  # noqa: N802 (the name in option files)
    """Return PSNR, PSNR of Y, SSIM and tOF as in the paper: without a border of 4 pixels, averaged over all frames."""
    return {
        "totals": "frames",
        "metrics": {
            "psnr": {"type": "calculate_psnr", "crop_border": 4},
            "psnr_y": {"type": "calculate_psnr", "crop_border": 4, "test_y_channel": True},
            "ssim": {"type": "calculate_ssim", "crop_border": 4},
            "tof": {"type": "calculate_tof"},
        },
    }


def check_fmanet(facts: Facts, checker: Checker) -> None:
    """Report option errors that are specific to FMANetModel."""
    network, stage = facts.get("network_g"), facts.get("network_g", "stage")
    is_fmanet = network is not None and _is_fmanet(network.type)
    if network is not None and not is_fmanet:
        text = "expected model_type FMANetModel and network_g.type FMANet together, got one of them. Change the other."
        checker.add(facts.where("model_type"), text)
    if not is_fmanet or stage not in FMANET_LOSSES:
        return
    _check_losses(facts, stage, checker)
    _check_teacher(facts, stage, checker)
    if facts.get("train", "batch_augment"):
        text = "expected none for FMA-Net, because sharp LQ and flow would no longer match LQ and GT. Remove it."
        checker.add(facts.where("train", "batch_augment"), text)
    if facts.get("val", "save_outputs"):
        text = "expected none for model_type FMANetModel, whose validation computes only the measured frame. Remove it."
        checker.add(facts.where("val", "save_outputs"), text)
    for key in ("compare_bicubic", "self_ensemble"):
        if stage == 1 and facts.get("val", key):
            text = "expected false in stage 1, which makes blurred LQ frames from sharp ones, got true. Remove it."
            checker.add(facts.where("val", key), text)


def _is_fmanet(name: str) -> bool:
    """Return whether a network is FMANet, or a user's variant of it."""
    return getattr(vsr.registry.NETWORKS.get(name), "model_type", None) == "FMANetModel"


def _check_losses(facts: Facts, stage: int, checker: Checker) -> None:
    """Check that every term except flow is present, even with weight 0, so that every parameter gets a gradient."""
    if facts.get("train") is None:
        return
    losses, known = facts.get("train", "losses") or {}, FMANET_LOSSES[stage]
    for name in losses:
        if name in known:
            _check_no_route(facts, name, checker)
        elif name in FMANET_LOSSES[2]:
            text = f"expected a term of FMA-Net's loss in stage 1, got {show(name)}, which needs Net^R of stage 2."
            checker.add(facts.where("train", "losses", name), f"{text} Remove it.")
        elif meant := _misspelt(name, known):
            text = f"expected a term of FMA-Net's loss in stage {stage}, got {show(name)}. Did you mean '{meant}'?"
            checker.add(facts.where("train", "losses", name), f"{text} Give a further loss a less similar name.")
    missing = [name for name in known if name not in losses and name != "flow"]
    if losses and missing:
        text = f"expected all terms of FMA-Net's loss in stage {stage}, {', '.join(missing)} missing."
        checker.add(facts.where("train", "losses"), f"{text} Add them; loss_weight: 0 disables one.")


def _misspelt(name: str, known: tuple[str, ...]) -> str | None:
    """Return the term whose name has the same letters: in another order or case, or without the underscore."""

    def letters(word: str) -> list[str]:
        return sorted(word.lower().replace("_", ""))

    return next((term for term in known if letters(term) == letters(name)), None)


def _check_no_route(facts: Facts, name: str, checker: Checker) -> None:
    for key in ("output", "target"):
        if facts.get("train", "losses", name, key) is not None:
            text = f"expected none, because the name {name} says what this term of FMA-Net compares."
            checker.add(facts.where("train", "losses", name, key), f"{text} Add a loss with another name for it.")


def _check_teacher(facts: Facts, stage: int, checker: Checker) -> None:
    """Check that a teacher is only the target of losses of the restored frame."""
    if facts.get("train", "teacher") is None:
        return
    if stage == 1:
        text = "expected none in stage 1, because a teacher restores frames, and Net^D learns to blur them."
        checker.add(facts.where("train", "teacher"), f"{text} Use it in stage 2.")
        return
    for name in facts.get("train", "teacher", "losses") or ():
        if name in FMANET_LOSSES[2] and name != "output":
            text = f"expected output or a further loss, because a teacher gives only the restored frame, got {name}."
            checker.add(facts.where("train", "teacher", "losses"), f"{text} Remove it.")
