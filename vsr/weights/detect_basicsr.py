"""Detect the arguments of DUF, TOFlow, RIDNet and ECBSR from the shapes of their tensors."""

import math
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count, root, unless_rgb


def duf(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("required by the published weights", adapt_official_weights=True)
    number = count(shapes, r"dense_block1\.dense_blocks\.(\d+)\.")
    channels = shapes["conv3d1.weight"][1]
    scale = root(shapes["conv3d_r2.weight"][0] // channels, "conv3d_r2.weight: channels out / of a frame")
    return {"type": "DUF", "scale": scale, "num_layer": {3: 16, 9: 28, 21: 52}[number], **unless_rgb(channels)}


def toflow(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del shapes
    assume("required by the published weights", adapt_official_weights=True)
    return {"type": "TOFlow"}


def ridnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("the published network works on [0, 255]", img_range=255.0)
    mid_channels, channels, *_ = shapes["head.weight"]
    option = {"type": "RIDNet", "mid_channels": mid_channels, "num_block": count(shapes, r"body\.(\d+)\.")}
    if channels != 3:
        option |= {"in_channels": channels, "out_channels": channels}
    return option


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
