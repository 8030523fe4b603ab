"""Detect the arguments of DUF, TOFlow, RIDNet and ECBSR from the shapes of their tensors."""

import math
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count, root


def duf(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("required by the published weights", adapt_official_weights=True)
    number = count(shapes, r"dense_block1\.dense_blocks\.(\d+)\.")
    scale = root(shapes["conv3d_r2.weight"][0] // 3, "conv3d_r2.weight: channels out / 3")
    return {"type": "DUF", "scale": scale, "num_layer": {3: 16, 9: 28, 21: 52}[number]}


def toflow(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del shapes
    assume("required by the published weights", adapt_official_weights=True)
    return {"type": "TOFlow"}


def ridnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("the published network works on [0, 255]", img_range=255.0)
    return {
        "type": "RIDNet",
        "mid_channels": shapes["head.weight"][0],
        "num_block": count(shapes, r"body\.(\d+)\."),
    }


def ecbsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    width, channels, *_ = shapes["backbone.0.conv3x3.weight"]
    blocks = count(shapes, r"backbone\.(\d+)\.")
    if "backbone.0.act.weight" not in shapes:
        raise ValueError("ECBSR has these tensors with any activation except prelu, but would restore differently.")
    assume("the published recipes have no identity", with_idt=False)
    return {
        "type": "ECBSR",
        "num_in_ch": channels,
        "num_out_ch": channels,
        "num_block": blocks - 2,
        "num_channel": width,
        "act_type": "prelu",
        "scale": math.isqrt(shapes[f"backbone.{blocks - 1}.conv3x3.weight"][0] // channels),
    }
