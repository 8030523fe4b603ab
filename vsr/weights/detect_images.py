"""Detect the arguments of networks for images and stereo pairs, and of discriminators, from their tensors."""

import math
import re
from typing import Any

from vsr.weights.shapes import Assumed, Shapes, count, has_any, in_out, root, unless_rgb


def msrresnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat = shapes["conv_first.weight"][0]
    factor = root(shapes["upconv1.weight"][0] // num_feat, "upconv1.weight: channels in / out")
    return {
        "type": "MSRResNet",
        **in_out(shapes),
        "num_feat": num_feat,
        "num_block": count(shapes, r"body\.(\d+)\."),
        "upscale": factor**2 if "upconv2.weight" in shapes else factor,
    }


def _upscale(shapes: Shapes, num_feat: int) -> int:
    """Return the total scale of upsample.0, upsample.2 ...: 4 times the channels double the size, 9 times treble it."""
    steps = [shape[0] for name, shape in shapes.items() if re.fullmatch(r"upsample\.\d+\.weight", name)]
    return math.prod(root(step // num_feat, "upsample: channels in / out") for step in steps)


def edsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, num_block = shapes["conv_first.weight"][0], count(shapes, r"body\.(\d+)\.")
    if num_block >= 32:
        assume("EDSR's large networks (32 blocks) scale their residuals", res_scale=0.1)
    else:
        assume("EDSR's medium networks (16 blocks) do not scale their residuals", res_scale=1)
    _assume_colours(shapes, assume)
    upscale = _upscale(shapes, num_feat)
    return {"type": "EDSR", **in_out(shapes), "num_feat": num_feat, "num_block": num_block, "upscale": upscale}


def quick_deblur(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    return {
        "type": "QuickDeblur",
        "num_feat": shapes["coarse_trunk.0.weight"][0],
        "num_block": count(shapes, r"coarse_trunk\.(\d+)\.") - 1,  # its first layer is a convolution
        **unless_rgb(shapes["changes.weight"][0] // 4 - 1),  # 2 x 2 pixels of each colour, and of the brightness
    }


def rcan(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat = shapes["conv_first.weight"][0]
    assume("RCAN's recipes do not scale residuals", res_scale=1)
    _assume_colours(shapes, assume)
    return {
        "type": "RCAN",
        **in_out(shapes),
        "num_feat": num_feat,
        "num_group": count(shapes, r"body\.(\d+)\."),
        "num_block": count(shapes, r"body\.0\.residual_group\.(\d+)\."),
        "squeeze_factor": num_feat // shapes["body.0.residual_group.0.rcab.3.attention.1.weight"][0],
        "upscale": _upscale(shapes, num_feat),
    }


def _assume_colours(shapes: Shapes, assume: Assumed) -> None:
    channels = shapes["conv_first.weight"][1]
    if channels != 3:
        raise ValueError(
            f"EDSR or RCAN for images with {channels} channels: its tensors do not determine their mean, rgb_mean."
        )
    reason = "the recipes of EDSR and RCAN use the range [0, 255], and subtract the mean colour of DIV2K"
    assume(reason, img_range=255.0, rgb_mean=[0.4488, 0.4371, 0.4040])


def rrdbnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    channels = in_out(shapes)
    seen, wanted = channels["num_in_ch"], channels["num_out_ch"]
    option: dict[str, Any] = {"type": "RRDBNet", "num_in_ch": seen, "num_out_ch": wanted}
    doublings = max(count(shapes, r"conv_up(\d+)\.") - 1, 0)
    if doublings == 2:
        # the x2 and x1 networks first pixel-unshuffle by 2 and 4, and then upscale by 4 like the x4 network
        scale = {4 * wanted: 2, 16 * wanted: 1}.get(seen, 4)
        assume("input and output have the same number of channels where possible", scale=scale)
        option["num_in_ch"] = seen if scale == 4 else wanted
    else:
        option["scale"] = 2**doublings
        if doublings < 2:
            option["unshuffle"] = False
        if doublings == 1:
            assume("a network with scale 3 has the same tensors", scale=2)
    if shapes.get("conv_up1.weight", shapes["conv_hr.weight"])[0] != shapes["conv_first.weight"][0]:
        raise ValueError("ESRGAN with pixel shuffle: vsr's RRDBNet upsamples by nearest neighbours.")
    if "body.0.rdb1.conv1x1.weight" in shapes:
        option["plus"] = True
    return {
        **option,
        "num_feat": shapes["conv_first.weight"][0],
        "num_block": count(shapes, r"body\.(\d+)\."),
        "num_grow_ch": shapes["body.0.rdb1.conv1.weight"][0],
    }


def srvgg(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    convs = sorted(int(name.split(".")[1]) for name, shape in shapes.items() if len(shape) == 4)
    if "body.1.weight" not in shapes:
        raise ValueError(
            "SRVGGNetCompact has these tensors with act_type relu and with leakyrelu, but would restore differently."
        )
    num_feat, num_in_ch, *_ = shapes["body.0.weight"]
    assume("the output, to which the enlarged input is added, has the input's channels", num_out_ch=num_in_ch)
    return {
        "type": "SRVGGNetCompact",
        "num_in_ch": num_in_ch,
        "num_feat": num_feat,
        "num_conv": len(convs) - 2,
        "upscale": root(shapes[f"body.{convs[-1]}.weight"][0] // num_in_ch, "channels of the last convolution / input"),
        "act_type": "prelu",
    }


def fsrcnn(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, num_in_ch, *_ = shapes["extract.0.weight"]
    return {
        "type": "FSRCNN",
        "num_in_ch": num_in_ch,
        "num_feat": num_feat,
        "num_shrunk": shapes["shrink.0.weight"][0],
        "num_conv": count(shapes, r"mapping\.(\d+)\."),
        "upscale": root(shapes["subpixels.weight"][0] // num_in_ch, "channels of the last convolution / input"),
    }


def espcn(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, num_in_ch, *_ = shapes["extract.0.weight"]
    assume("the activation is the paper's", act_type="tanh")
    return {
        "type": "ESPCN",
        "num_in_ch": num_in_ch,
        "num_feat": num_feat,
        "num_mapped": shapes["mapping.0.weight"][0],
        "upscale": root(shapes["subpixels.weight"][0] // num_in_ch, "channels of the last convolution / input"),
    }


def dncnn(shapes: Shapes) -> dict[str, Any] | None:
    """Return the option of KAIR's DnCNN; None for its other plain networks, which have the same names."""
    convs = [shape for shape in shapes.values() if len(shape) == 4]
    if not all(re.fullmatch(r"model\.\d+\.\w+", name) for name in shapes) or len(convs) in (0, 1, 7):  # 7: IRCNN
        return None
    nc, channels, *_ = shapes.get("model.0.weight", (0, 0))
    if sorted(convs) != sorted([(nc, channels, 3, 3), *[(nc, nc, 3, 3)] * (len(convs) - 2), (channels, nc, 3, 3)]):
        return None
    mode = "BR" if "model.3.running_mean" in shapes else "R"
    return {"type": "DnCNN", "in_nc": channels, "out_nc": channels, "nc": nc, "nb": len(convs), "act_mode": mode}


def swinir(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    embed_dim, in_chans, *_ = shapes["conv_first.weight"]
    first = "layers.0.residual_group.blocks.0."
    layers = range(count(shapes, r"layers\.(\d+)\."))
    table = "attn.relative_position_bias_table"
    window_size = (root(shapes[first + table][0], table) + 1) // 2
    option: dict[str, Any] = {
        "type": "SwinIR",
        "in_chans": in_chans,
        "embed_dim": embed_dim,
        "depths": [count(shapes, rf"layers\.{i}\.residual_group\.blocks\.(\d+)\.") for i in layers],
        "num_heads": [shapes[f"layers.{i}.residual_group.blocks.0.{table}"][1] for i in layers],
        "window_size": window_size,
        "mlp_ratio": shapes[first + "mlp.fc1.weight"][0] / embed_dim,
        "qkv_bias": first + "attn.qkv.bias" in shapes,
        "ape": "absolute_pos_embed" in shapes,
        "patch_norm": "patch_embed.norm.weight" in shapes,
        "resi_connection": "1conv" if "conv_after_body.weight" in shapes else "3conv",
        **_swinir_end(shapes, in_chans),
    }
    masks = [shape for name, shape in shapes.items() if name.endswith(".attn_mask")]
    if option["ape"]:
        option["img_size"] = root(shapes["absolute_pos_embed"][1], "absolute_pos_embed")
    elif masks:
        option["img_size"] = root(masks[0][0], "attn_mask: windows") * window_size
    elif max(option["depths"]) > 1:  # the checkpoint has no masks if a training image was a single window
        assume("windows are not shifted", img_size=window_size)
    else:
        assume("the size of training images does not affect this network", img_size=64)
    if option["upsampler"] == "" and window_size == 7:
        assume("SwinIR's networks with windows of 7 (JPEG artefacts) use the range [0, 255]", img_range=255.0)
    else:
        assume("SwinIR's networks use the range [0, 1], except those for JPEG artefacts", img_range=1.0)
    return option


def _swinir_end(shapes: Shapes, in_chans: int) -> dict[str, Any]:
    """Return SwinIR's upsampler and scale."""
    if "conv_up1.weight" in shapes:
        return {"upsampler": "nearest+conv", "upscale": 4 if "conv_up2.weight" in shapes else 2}
    if "conv_before_upsample.0.weight" in shapes:
        return {"upsampler": "pixelshuffle", "upscale": _upscale(shapes, shapes["conv_before_upsample.0.weight"][0])}
    if "upsample.0.weight" in shapes:
        return {"upsampler": "pixelshuffledirect", "upscale": _upscale(shapes, in_chans)}
    return {"upsampler": "", "upscale": 1}


def hat(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    embed_dim, in_chans, *_ = shapes["conv_first.weight"]
    group, first = "layers.{}.residual_group.", "layers.0.residual_group.blocks.0."
    layers = range(count(shapes, r"layers\.(\d+)\."))
    window_size = root(shapes["relative_position_index_SA"][0], "relative_position_index_SA")
    beyond = root(shapes["relative_position_index_OCA"][1], "relative_position_index_OCA") - window_size
    ratio = beyond / window_size
    assume("as in HAT's published networks", conv_scale=0.01)
    assume("HAT's networks use the range [0, 1]", img_range=1.0)
    assume("the size of training images has no effect if it exceeds a window", img_size=max(64, 2 * window_size))
    return {
        "type": "HAT",
        "in_chans": in_chans,
        "embed_dim": embed_dim,
        "depths": [count(shapes, re.escape(group.format(i)) + r"blocks\.(\d+)\.") for i in layers],
        "num_heads": [shapes[group.format(i) + "overlap_attn.relative_position_bias_table"][1] for i in layers],
        "window_size": window_size,
        "compress_ratio": embed_dim // shapes[first + "conv_block.cab.0.weight"][0],
        "squeeze_factor": embed_dim // shapes[first + "conv_block.cab.3.attention.1.weight"][0],
        "overlap_ratio": ratio if int(window_size * ratio) == beyond else (beyond + 0.5) / window_size,
        "mlp_ratio": shapes[first + "mlp.fc1.weight"][0] / embed_dim,
        "qkv_bias": first + "attn.qkv.bias" in shapes,
        "patch_norm": "patch_embed.norm.weight" in shapes,
        "upscale": _upscale(shapes, shapes["conv_before_upsample.0.weight"][0]),
        "resi_connection": "1conv" if "conv_after_body.weight" in shapes else "identity",
    }


def span(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    feature_channels, num_in_ch, *_ = shapes["conv_1.sk.weight"]
    norm = "no_norm" not in shapes
    if norm and num_in_ch != 3:
        raise ValueError(f"SPAN for images with {num_in_ch} channels: its tensors do not determine their rgb_mean.")
    if norm:
        assume("as in SPAN's published networks", img_range=255.0, rgb_mean=[0.4488, 0.4371, 0.4040])
    assume("the output has the input's channels", num_out_ch=num_in_ch)
    return {
        "type": "SPAN",
        "num_in_ch": num_in_ch,
        "feature_channels": feature_channels,
        "upscale": root(
            shapes["upsampler.0.weight"][0] // num_in_ch, "upsampler.0.weight: channels out / of the image"
        ),
        "norm": norm,
    }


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


def nafnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    width, img_channel, *_ = shapes["intro.weight"]
    levels = range(count(shapes, r"downs\.(\d+)\."))
    baseline = has_any(shapes, r"\.se\.1\.")
    name = "Baseline" if baseline else "NAFNet"
    option = {
        "img_channel": img_channel,
        "width": width,
        "enc_blk_nums": [count(shapes, rf"encoders\.{i}\.(\d+)\.") for i in levels],
        "middle_blk_num": count(shapes, r"middle_blks\.(\d+)\."),
        "dec_blk_nums": [count(shapes, rf"decoders\.{i}\.(\d+)\.") for i in levels],
    }
    if not baseline:
        option["attention"] = (
            "sca" if has_any(shapes, r"\.sca\.1\.") else "eca" if has_any(shapes, r"\.sca\.conv\.") else "none"
        )
        option["skip"] = "fft" if "skips.0.conv1.weight" in shapes else "identity"
        option["depthwise"] = "doconv" if has_any(shapes, r"\.conv2\.W$") else "conv"
    else:
        block = next(name.removesuffix("beta") for name in shapes if name.endswith(".beta"))
        channels = shapes[f"{block}conv1.weight"][1]
        option["dw_expand"] = shapes[f"{block}conv1.weight"][0] // channels
        option["ffn_expand"] = shapes[f"{block}conv4.weight"][0] // channels
    assume(
        f"{name}Local has the same tensors, and averages over windows of 1.5 times its train_size instead of the whole "
        "image: the published results on GoPro and REDS belong to it. `vsr restore --pooling local` uses it, and so "
        "do options with that type",
        type=name,
    )
    return option


def nafssr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    width, channels, *_ = shapes["intro.weight"]
    num_blks = count(shapes, r"body\.(\d+)\.")
    fused = [i for i in range(num_blks) if f"body.{i}.module.fusion.beta" in shapes]
    guided = [i for i in range(num_blks) if f"fusions.{i}.gate.weight" in shapes]
    option: dict[str, Any] = {
        "up_scale": root(shapes["up.0.weight"][0] // channels, "up.0.weight: channels out / of the image"),
        "width": width,
        "num_blks": num_blks,
        "img_channel": channels,
    }
    if guided or fused:
        assume("it averages over windows of 1.5 times the size of its training images", train_size=[1, 6, 30, 90])
    if guided:
        assume("it only affects training", drop_path_rate=0.0)
        assume("it searches the other view this far", max_disparity=24)
        return {"type": "GuidedNAFSSR", **option, "fusion_after": guided}
    assume("these only affect training", drop_path_rate=0.0, drop_out_rate=0.0)
    if not fused:
        assume("a network without fusion of the views restores single images", dual=False)
        return {"type": "NAFNetSR", **option}
    if len(fused) < num_blks:
        option |= {"fusion_from": fused[0], "fusion_to": fused[-1]}
    assume("NAFNetSR with dual has the same tensors, but averages over the whole image", type="NAFSSR")
    return option


# ---- discriminators


def unet_discriminator(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, num_in_ch, *_ = shapes["conv0.weight"]
    assume("as in Real-ESRGAN", skip_connection=True)
    return {"type": "UNetDiscriminatorSN", "num_in_ch": num_in_ch, "num_feat": num_feat}


def vgg_discriminator(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    num_feat, num_in_ch, *_ = shapes["conv0_0.weight"]
    size = 256 if "conv5_0.weight" in shapes else 128
    return {"type": "VGGStyleDiscriminator", "num_in_ch": num_in_ch, "num_feat": num_feat, "input_size": size}
