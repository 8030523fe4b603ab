"""Detect the arguments of networks for video and for frame prediction from the shapes of their tensors."""

import math
import re
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count, in_out, root, unless_rgb, upsampled_by


def edvr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    if "conv_first_1.weight" in shapes:
        raise ValueError("EDVR of 2019 with HR_in but without predeblur: vsr's EDVR does not support this variant.")
    tsa, predeblur = "fusion.temporal_attn1.weight" in shapes, "predeblur.conv_first.weight" in shapes
    num_feat, width, *_ = shapes["fusion.feat_fusion.weight" if tsa else "fusion.weight"]
    option = {
        "type": "EDVR",
        **in_out(shapes, "predeblur.conv_first" if predeblur else "conv_first"),
        "num_feat": num_feat,
        "num_frame": width // num_feat,
        "deformable_groups": shapes["pcd_align.cas_dcnpack.conv_offset.weight"][0] // 27,  # 3 values for each of 9 taps
        "num_extract_block": count(shapes, r"feature_extraction\.(\d+)\."),
        "num_reconstruct_block": count(shapes, r"reconstruction\.(\d+)\."),
        "hr_in": "predeblur.stride_conv_hr1.weight" in shapes,
        "with_predeblur": predeblur,
        "with_tsa": tsa,
    }
    if "pcd_align.flow_guided" in shapes:
        option["flow_guided"] = True
    if not option["hr_in"]:
        option["scale"] = upsampled_by(shapes)
    assume("the centre frame is restored", center_frame_idx=None)
    return option


def memory_edvr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    raise ValueError("MemoryEDVR: its tensors do not determine the type of its memory, nor crop and hops.")


def basicvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    return {
        "type": "BasicVSR",
        "num_feat": shapes["fusion.weight"][0],
        "num_block": count(shapes, r"backward_trunk\.main\.2\.(\d+)\."),
        "scale": upsampled_by(shapes),
        **_channels_of_trunk(shapes),
    }


def _channels_of_trunk(shapes: Shapes) -> dict[str, int]:
    num_feat, frame_and_features, *_ = shapes["backward_trunk.main.0.weight"]
    return unless_rgb(frame_and_features - num_feat, shapes["conv_last.weight"][0])


def iconvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, width, *_ = shapes["edvr.fusion.feat_fusion.weight"]
    assume("IconVSR's recipes refill every fifth frame", keyframe_stride=5)
    return {
        "type": "IconVSR",
        "num_feat": num_feat,
        "num_block": count(shapes, r"backward_trunk\.main\.2\.(\d+)\."),
        "temporal_padding": (width // num_feat - 1) // 2,
        "scale": upsampled_by(shapes),
        **_channels_of_trunk(shapes),
    }


def basicvsrpp(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("maximum offset in addition to the flow, as in all published networks", max_residue_magnitude=10)
    enlarges = "feat_extract.main.0.weight" in shapes
    first = "feat_extract.main.0.weight" if enlarges else "feat_extract.0.weight"
    return {
        "type": "BasicVSRPlusPlus",
        "mid_channels": shapes["deform_align.backward_1.weight"][0],
        "num_blocks": count(shapes, r"backbone\.backward_1\.main\.2\.(\d+)\."),
        "is_low_res_input": enlarges,
        **({"scale": upsampled_by(shapes)} if enlarges else {}),
        **unless_rgb(shapes[first][1], shapes["conv_last.weight"][0]),
    }


def spynet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    return {"type": "SpyNet"}


def fmanet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    net, restoring = "degradation_learning_network.", "restoration_network.res_conv1.weight" in shapes
    block = net + "FRMA_blocks.0.multi_attn_block.0."
    dim, in_channels, *_ = shapes[net + "feature_extractor.0.weight"]
    hidden = shapes[block + "ffn1.project_out.weight"][1]
    option: dict[str, Any] = {
        "type": "FMANet",
        "in_channels": in_channels,
        "dim": dim,
        "ds_kernel_size": root(shapes[net + "d_conv.2.weight"][0], "d_conv.2: channels out"),
        "num_RDB": count(shapes, re.escape(net) + r"feature_extractor\.2\.RDBs\.(\d+)\."),
        "growth_rate": shapes[net + "feature_extractor.2.RDBs.0.layer.0.conv.weight"][0],
        "num_dense_layer": count(shapes, re.escape(net) + r"feature_extractor\.2\.RDBs\.0\.layer\.(\d+)\."),
        "num_flow": shapes[net + "f_conv.0.weight"][1] // 3,
        "num_FRMA": count(shapes, re.escape(net) + r"FRMA_blocks\.(\d+)\."),
        "num_transformer_block": count(shapes, re.escape(net) + r"FRMA_blocks\.0\.multi_attn_block\.(\d+)\."),
        "num_heads": shapes[block + "co_attn.temperature"][0],
        "LayerNorm_type": "WithBias" if block + "norm1.body.bias" in shapes else "BiasFree",
        "bias": net + "feature_extractor.0.bias" in shapes,
        "num_seq": dim // shapes[net + "d_conv.0.weight"][1],
        "stage": 2 if restoring else 1,
    }
    if int(dim * 2.66) == hidden:
        assume("similar factors give the same number of channels", ffn_expansion_factor=2.66)
    else:
        assume("similar factors give the same number of channels", ffn_expansion_factor=(hidden + 0.5) / dim)
    if not restoring:
        scale = 4 if option["ds_kernel_size"] % 2 == 0 else 3
        assume("Net^D alone, from stage 1, does not determine the scale", scale=scale, us_kernel_size=5)
        return option
    steps = root(shapes["restoration_network.upsample.conv1.weight"][0] // dim, "upsample.conv1: channels out / in")
    scale = steps**2 if "restoration_network.upsample.conv3.weight" in shapes else steps
    kernels = root(shapes["restoration_network.r_conv.2.weight"][0], "r_conv.2: channels out")
    return {**option, "scale": scale, "us_kernel_size": kernels // scale}


def duf(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("required by the published weights", adapt_official_weights=True)
    number = count(shapes, r"dense_block1\.dense_blocks\.(\d+)\.")
    channels = shapes["conv3d1.weight"][1]
    scale = root(shapes["conv3d_r2.weight"][0] // channels, "conv3d_r2.weight: channels out / of a frame")
    return {"type": "DUF", "scale": scale, "num_layer": {3: 16, 9: 28, 21: 52}[number], **unless_rgb(channels)}


def toflow(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    assume("required by the published weights", adapt_official_weights=True)
    return {"type": "TOFlow"}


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


def merge_net(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    return {
        "type": "MergeNet",
        "num_feat": shapes["unet.encoder.0.weight"][0],
        "num_block": count(shapes, r"unet\.decoder\.0\.(\d+)\."),
        **unless_rgb(shapes["noise"][0]),
        **({"keep_detail": True} if "spectrum.sums" in shapes else {}),
    }


def recurrent_lkvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, channels, *_ = shapes["backward_trunk.0.weight"]
    return {"type": "RecurrentLKVSR", **_lkvsr_branches(shapes, num_in_ch=(channels - num_feat) // 2)}


def gated_lkvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


# ---- frame prediction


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
    is_gsta = any(".spatial_gating_unit." in name and ".conv_spatial." in name for name in shapes)
    variant = "gSTA, OpenSTL's default, or VAN" if is_gsta else "a MetaFormer"
    raise ValueError(f"SimVP v2 with {variant} as its translator: vsr's SimVP is v1, OpenSTL's model_type IncepU.")


def simvp(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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
