"""Detect the arguments of networks for frame prediction from their tensors."""

import math
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count


def convlstm(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    if "cell_list.0.conv_m.0.weight" in shapes:
        raise ValueError("PredRNN or a relative of it: vsr has only ConvLSTM of this family.")
    if "cell_list.0.conv_x.1.weight" in shapes:
        raise ValueError("ConvLSTM with layer_norm: vsr's ConvLSTM does not support this variant.")
    _, of_patch, filter_size, _ = shapes["cell_list.0.conv_x.0.weight"]
    patch_size = max(side for side in range(1, math.isqrt(of_patch) + 1) if of_patch % side**2 == 0)
    assume("smaller patches of more bands give the same tensors", patch_size=patch_size)
    assume("its tensors do not depend on the number of frames", input_size=10)
    cells = range(count(shapes, r"cell_list\.(\d+)\."))
    return {
        "type": "ConvLSTM",
        "num_in_ch": of_patch // patch_size**2,
        "num_hidden": [shapes[f"cell_list.{cell}.conv_h.0.weight"][1] for cell in cells],
        "filter_size": filter_size,
    }


def simvp_v2(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume
    is_gsta = any(".spatial_gating_unit." in name and ".conv_spatial." in name for name in shapes)
    variant = "gSTA, OpenSTL's default, or VAN" if is_gsta else "a MetaFormer"
    raise ValueError(f"SimVP v2 with {variant} as its translator: vsr's SimVP is v1, OpenSTL's model_type IncepU.")


def simvp(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
    width, num_in_ch, kernel, _ = shapes["enc.enc.0.conv.conv.weight"]
    return {
        "type": "SimVP",
        "num_in_ch": num_in_ch,
        "input_size": shapes["hid.enc.0.conv1.weight"][1] // width,
        "hid_S": width,
        "hid_T": shapes["hid.dec.0.conv1.weight"][1],
        "N_S": count(shapes, r"enc\.enc\.(\d+)\."),
        "N_T": count(shapes, r"hid\.enc\.(\d+)\."),
        "spatio_kernel_enc": kernel,
        "spatio_kernel_dec": shapes["dec.dec.1.conv.conv.weight"][-1],
    }
