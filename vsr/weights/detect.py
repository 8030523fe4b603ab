"""Detect the network of a checkpoint from the names and shapes of its tensors.

Every family has one function. It returns the network's arguments as far as they follow from the tensors, and reports
the others, with their assumed values, through ``assume``.
"""

import importlib
import logging
import re
from collections.abc import Callable, Mapping
from typing import Any

from torch import Tensor

from vsr.weights.detect_basicsr import duf, ecbsr, ridnet, toflow
from vsr.weights.detect_clips import (
    fastdvdnet,
    gated_lkvsr,
    iart,
    lkvsr,
    miavsr,
    nanovsr,
    realbasicvsr,
    realviformer,
    recurrent_lkvsr,
    tspanv2,
)
from vsr.weights.detect_images import (
    dncnn,
    edsr,
    espcn,
    fsrcnn,
    hat,
    msrresnet,
    quick_deblur,
    rcan,
    rrdbnet,
    span,
    srvgg,
    swinir,
    unet_discriminator,
    vgg_discriminator,
)  # fmt: skip
from vsr.weights.detect_prediction import convlstm, simvp, simvp_v2
from vsr.weights.other_networks import EXTRA_PACKAGE, IN_SPANDREL, IN_SPANDREL_EXTRA, name_other
from vsr.weights.shapes import Assumed, Shapes, count, has_any, in_out, root, unless_rgb, upsampled_by

log = logging.getLogger(__name__)

_ADVICE = 'Name the network: options={"type": ..., ...}, or the path of an option file.'
_PACKAGE = "Or try the package spandrel, which supports many more: pip install spandrel."


class UnknownNetworkError(ValueError):
    """The tensors do not belong to one of vsr's own networks."""


def deduce(weights: Mapping[str, Tensor], *, source: str) -> dict[str, Any]:
    """Return the option ``{"type": ..., **arguments}`` of the network that ``weights`` belong to.

    Arguments that do not follow from the tensors are logged with their assumed values.

    Args:
        weights: Tensors by vsr's names.
        source: Name of the file, for messages.

    Raises:
        ValueError: None of vsr's networks has such tensors, or two have them but would restore differently.
    """
    try:
        option, assumed = deduce_option({name: tuple(value.shape) for name, value in weights.items()})
    except UnknownNetworkError as error:
        option, assumed = _of_spandrel(weights, f"{source}: {error}", error), []
    except ValueError as error:
        raise ValueError(f"{source}: {error} {_ADVICE}") from error
    arguments = ", ".join(f"{key}={value!r}" for key, value in option.items() if key != "type")
    log.info("%s: detected from its tensors: %s(%s)", source, option["type"], arguments)
    for reason, values in assumed:
        log.info("%s: assumed %s: %s", source, ", ".join(f"{k}={v!r}" for k, v in values.items()), reason)
    return option


def _of_spandrel(weights: Mapping[str, Tensor], text: str, error: UnknownNetworkError) -> dict[str, Any]:
    """Return the option of a network from the package spandrel; ``text``: error message if there is none."""
    adapter = importlib.import_module("vsr.archs.from_spandrel")  # registers its type; only imported when needed
    other = name_other(weights)
    if other in IN_SPANDREL_EXTRA and not adapter.has_extra_package():
        advice = f"pip install {EXTRA_PACKAGE}, and read the licence of this network, which may forbid commercial use."
        raise ValueError(f"{text} The extra package of spandrel has it: {advice}") from error
    try:
        option: dict[str, Any] | None = adapter.recognise(weights)
    except ValueError as refused:  # the package is missing, or the network is not for images
        advice = str(refused) if other in IN_SPANDREL | IN_SPANDREL_EXTRA else f"{_ADVICE} {_PACKAGE}"
        raise ValueError(f"{text} {advice}") from error
    if option is None:
        raise ValueError(f"{text} {_ADVICE}") from error
    return option


def deduce_option(shapes: Shapes) -> tuple[dict[str, Any], list[tuple[str, dict[str, Any]]]]:
    """Return the option, and its assumed parts as (reason, {argument: value})."""
    if plain := dncnn(shapes):
        return plain, []
    if other := name_other(shapes):
        raise UnknownNetworkError(f"expected the tensors of a network that vsr knows, got those of {other}.")
    for marks, family in _FAMILIES:
        if all(any(re.match(mark, name) for name in shapes) for mark in marks):
            assumed = Assumed()
            try:
                option = family(shapes, assumed)
            except (KeyError, IndexError, ZeroDivisionError) as error:
                name = family.__name__.removeprefix("_")
                fault = f"without {error}" if isinstance(error, KeyError) else "of other shapes"
                raise UnknownNetworkError(
                    f"expected all tensors of a network of the family '{name}', which the names resemble, "
                    f"got {len(shapes)} {fault}. It is another network, or the checkpoint is incomplete."
                ) from error
            for _, values in assumed.notes:
                option |= values
            return option, assumed.notes
    raise UnknownNetworkError(
        f"expected the tensors of a network that vsr knows, got {', '.join(list(shapes)[:5])}"
        f"{' ...' if len(shapes) > 5 else ''} ({len(shapes)} in all)."
    )


# ---- video


def _edvr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


def _memory_edvr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del shapes, assume
    raise ValueError("MemoryEDVR: its tensors do not determine the type of its memory, nor crop and hops.")


def _basicvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del assume  # its tensors determine everything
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


def _iconvsr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


def _basicvsrpp(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


def _spynet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
    del shapes, assume  # there is only one size
    return {"type": "SpyNet"}


def _fmanet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


# ---- NAFNet's family


def _nafnet(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


def _nafssr(shapes: Shapes, assume: Assumed) -> dict[str, Any]:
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


# Patterns that identify a family: the first one whose patterns all match a name is chosen.
_FAMILIES: tuple[tuple[tuple[str, ...], Callable[[Shapes, Assumed], dict[str, Any]]], ...] = (
    ((r"image_cleaning\.", r"basicvsr\."), realbasicvsr),
    ((r"shallow_extraction\.", r"attn_merge\."), realviformer),
    ((r"implicit_warp\.", r"swin_backbone\."), iart),
    ((r"patch_align\.",), miavsr),
    ((r"fusion\.weight", r"subpixels\."), lkvsr),
    ((r"backward_gate\.", r"subpixels\."), gated_lkvsr),
    ((r"backward_trunk\.0\.", r"subpixels\."), recurrent_lkvsr),
    ((r"coarse_trunk\.", r"fine_trunk\.", r"changes\."), quick_deblur),
    ((r"temp1\.inc\.convblock\.", r"temp2\.outc\."), fastdvdnet),
    ((r"feat_extract\.rbr_", r"forward_net\."), nanovsr),
    ((r"m_layers\.0\.blocks\.0\.c1_r\.", r"m_upsample\."), tspanv2),
    ((r"cell_list\.0\.conv_h\.", r"conv_last\."), convlstm),
    ((r"hid\.enc\.0\.layers\.", r"dec\.readout\."), simvp),
    ((r"hid\.enc\.0\.block\.", r"dec\.readout\."), simvp_v2),
    ((r"edvr\.pcd_align\.", r"backward_trunk\."), _iconvsr),
    ((r"deform_align\.", r"backbone\."), _basicvsrpp),
    ((r"backward_trunk\.", r"fusion\.weight"), _basicvsr),
    ((r"conv_hr\.", r"memory\.embed(_q)?\."), _memory_edvr),
    ((r"pcd_align\.",), _edvr),
    ((r"degradation_learning_network\.feature_extractor\.",), _fmanet),
    ((r"dense_block2\.temporal_reduce1\.", r"conv3d_f2\."), duf),
    ((r"spynet\.basic_module\.", r"conv_4\."), toflow),
    ((r"body\.0\.merge\.dilation1\.", r"add_mean\."), ridnet),
    ((r"backbone\.0\.conv1x1_3x3\.k0",), ecbsr),
    ((r"basic_module\.0\.basic_module\.",), _spynet),
    ((r"intro\.", r"downs\."), _nafnet),
    ((r"intro\.", r"body\.0\.module\.blk\."), _nafssr),
    ((r"layers\.0\.residual_group\.overlap_attn\.",), hat),
    ((r"layers\.0\.residual_group\.blocks\.",), swinir),
    ((r"block_1\.c1_r\.", r"conv_cat\."), span),
    ((r"body\.0\.residual_group\.0\.rcab\.",), rcan),
    ((r"body\.0\.rdb1\.",), rrdbnet),
    ((r"conv_first\.", r"upconv1\.", r"body\.0\.conv1\."), msrresnet),
    ((r"conv_first\.", r"conv_after_body\.", r"body\.0\.conv1\."), edsr),
    ((r"body\.0\.weight$", r"body\.2\.weight$"), srvgg),
    ((r"extract\.0\.", r"shrink\.0\.", r"subpixels\."), fsrcnn),
    ((r"extract\.0\.", r"mapping\.0\.weight", r"subpixels\."), espcn),
    ((r"conv1\.weight_orig$", r"conv9\."), unet_discriminator),
    ((r"conv0_0\.", r"linear1\."), vgg_discriminator),
)
