"""Detect the arguments of newer video networks from their tensors."""

import math
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count, root, unless_rgb


def realbasicvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("the published network cleans each frame once", dynamic_refine_thres=255)
    assume("these only affect memory and training", is_sequential_cleaning=False, is_fix_cleaning=False)
    return {
        "type": "RealBasicVSRNet",
        "mid_channels": shapes["image_cleaning.0.main.0.weight"][0],
        "num_propagation_blocks": count(shapes, r"basicvsr\.backward_resblocks\.main\.2\.(\d+)\."),
        "num_cleaning_blocks": count(shapes, r"image_cleaning\.0\.main\.2\.(\d+)\."),
        **unless_rgb(shapes["image_cleaning.0.main.0.weight"][1]),
    }


def realviformer(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, first = shapes["shallow_extraction.0.weight"][0], "encoder_level1.0."
    levels = ("encoder_level1", "encoder_level2", "latent")
    merge, inner = (
        shapes.get(name, (num_feat,))[0] for name in ("attn_merge.compress_q.weight", f"{first}compress.weight")
    )
    hidden, width = shapes["latent.0.ffn.project_out.weight"][1], 4 * num_feat
    factor = next(f for f in (2.66, hidden / width, (hidden + 0.25) / width) if int(width * f) == hidden)
    assume("similar factors give the same number of channels", ffn_expansion_factor=factor)
    return {
        "type": "RealViformer",
        "num_feat": num_feat,
        "num_blocks": [count(shapes, rf"{part}\.(\d+)\.") for part in (*levels, "refinement")],
        "heads": [shapes[f"{level}.0.attn.temperature"][0] for level in levels],
        "masked": f"{first}attn.linear1.weight" in shapes,
        "merge_head": shapes["attn_merge.attn.temperature"][0],
        "merge_compress": merge < num_feat,
        "merge_compress_factor": num_feat // merge,
        "bias": f"{first}ffn.project_in.bias" in shapes,
        "LayerNorm_type": "WithBias" if f"{first}norm1.body.bias" in shapes else "BiasFree",
        "ch_compress": inner < num_feat,
        "squeeze_factor": [num_feat // inner] * 3,
        **unless_rgb(shapes["shallow_extraction.0.weight"][1], shapes["conv_last.weight"][0]),
    }


def iart(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
    return {"type": "IART", **_windows(shapes, "swin_backbone.backward_1.", frames=3)}


def miavsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("the published network only computes changed parts", use_mask=True)
    return {"type": "MIAVSR", **_windows(shapes, "patch_align.backward_1.", frames=1)}


def lkvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, channels, *_ = shapes["fusion.weight"]
    outputs = shapes["subpixels.weight"][0]
    fitting = [
        channels // frames
        for frames in range(3, channels + 1, 2)
        if channels % frames == 0 and _is_square(outputs * frames / channels)
    ]
    num_in_ch = fitting[0]
    if len(fitting) > 1:
        assume("fewer channels in 27 frames or more give the same tensors", num_in_ch=num_in_ch)
    return {
        "type": "LKVSR",
        "num_feat": num_feat,
        "num_block": count(shapes, r"blocks\.(\d+)\."),
        "num_frame": channels // num_in_ch,
        "scale": root(outputs // num_in_ch, "subpixels.weight: channels / num_in_ch"),
        **unless_rgb(num_in_ch),
    }


def _is_square(number: float) -> bool:
    return math.isqrt(int(number)) ** 2 == number


def recurrent_lkvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
    num_feat, channels, *_ = shapes["backward_trunk.0.weight"]
    return {"type": "RecurrentLKVSR", **_lkvsr_branches(shapes, num_in_ch=(channels - num_feat) // 2)}


def gated_lkvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
    pictures = shapes["backward_gate.conv1.weight"][1]  # the channels of a frame and of its mismatch
    option = {"type": "GatedLKVSR", **_lkvsr_branches(shapes, num_in_ch=pictures // 2)}
    option["num_decoder_block"] = count(shapes, r"decoder\.(\d+)\.") - 1  # its first layer is a convolution
    if shapes["backward_trunk.0.weight"][1] == pictures:  # no features are fed back
        option["stable"] = True
    if "shares" in shapes:
        option |= {"type": "RelayLKVSR", "period": shapes["shares"][0]}
    return option


def _lkvsr_branches(shapes: Shapes, *, num_in_ch: int) -> dict[str, Any]:
    return {
        "num_feat": shapes["backward_trunk.0.weight"][0],
        "num_block": len({name for name in shapes if name.startswith("backward_trunk.") and ".conv1.weight" in name}),
        "scale": root(shapes["subpixels.weight"][0] // num_in_ch, "subpixels.weight: channels / num_in_ch"),
        **unless_rgb(num_in_ch),
    }


def nanovsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
    last_step = root(shapes["upsample2.conv.weight"][0] // 32, "upsample2.conv.weight: channels / 32")
    first = next(shape for name, shape in shapes.items() if name.startswith("feat_extract.") and len(shape) == 4)
    return {
        "type": "NanoVSR",
        "num_feat": shapes["fusion.weight"][0],
        "num_blocks": count(shapes, r"forward_net\.(\d+)\."),
        "deploy": "feat_extract.rbr_reparam.weight" in shapes,
        "scale": 4 if "upsample1.conv.weight" in shapes else last_step,
        **unless_rgb(first[1], shapes["conv_last.weight"][0]),
    }


def fastdvdnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("the noise level, of 255, for calls without noise_map", default_noise=25.0)
    num_feat, of_three_frames, *_ = shapes["temp1.inc.convblock.3.weight"]
    return {
        "type": "FastDVDnet",
        "num_in_ch": shapes["temp1.outc.convblock.3.weight"][0],
        "num_feat": num_feat,
        "num_frame_feat": of_three_frames // 3,
    }


def tspanv2(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    dim, in_nc, *_ = shapes["m_head.weight"]
    if in_nc != 3:
        raise ValueError(f"TSPANv2 for frames with {in_nc} channels: its tensors do not determine their rgb_mean.")
    assume("as in the author's code", img_range=255.0, rgb_mean=[0.4488, 0.4371, 0.4040], pad_multiple=64)
    return {
        "type": "TSPANv2",
        "clip_size": 2 * count(shapes, r"m_layers\.(\d+)\.") + 1,
        "dim": dim,
        "num_blocks": count(shapes, r"m_layers\.0\.blocks\.(\d+)\."),
        "upscale": root(shapes["m_upsample.0.weight"][0] // dim, "m_upsample.0.weight: channels out / in"),
        "residual": "m_res.weight" in shapes,
    }


def _windows(shapes: Shapes, branch: str, *, frames: int) -> dict[str, Any]:
    """Return the common arguments of both transformers; ``frames``: number of frames in the queries of a window."""
    layers = [f"{branch}layers.{i}.residual_group.blocks." for i in range(count(shapes, rf"{branch}layers\.(\d+)\."))]
    side = root(shapes[f"{layers[0]}0.attn.relative_position_index"][0] // frames, "relative_position_index")
    embed_dim, in_channels, *_ = shapes["conv_first.weight"]
    return {
        "in_channels": in_channels,
        "mid_channels": shapes["conv_before_upsample.weight"][0],
        "embed_dim": embed_dim,
        "depths": [count(shapes, rf"{layer}(\d+)\.") for layer in layers],
        "num_heads": [shapes[f"{layer}0.attn.relative_position_bias_table"][1] for layer in layers],
        "window_size": [3, side, side],
    }
