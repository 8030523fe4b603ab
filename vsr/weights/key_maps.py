"""Translate the parameter names of other frameworks to vsr's names.

vsr uses the names of BasicSR and NAFNet. For every other framework there is a table of patterns, which are applied to
each name in order.
"""

import re
from collections.abc import Callable, Iterable, Mapping

import torch
from torch import Tensor

from vsr.weights import fmanet_weights

# A pattern and its replacement: a template as in re.sub, or a function of the match.
Rule = tuple[str, str | Callable[[re.Match[str]], str]]

# mmediting, mmagic and repositories based on them: EDVRNet, BasicVSRNet, IconVSRNet, BasicVSRPlusPlusNet and their
# SPyNet. There, a layer with an activation is a module that contains the convolution as '.conv'.
# Their MSRResNet is not translated: it has no activation after upsampling, so it is a different network.
_OPENMMLAB_MARK = r"feat_l2_conv1\.conv\.|(spynet\.)?basic_module\.0\.basic_module\.0\.conv\."
_OPENMMLAB: tuple[Rule, ...] = (
    # BasicSR's numbering includes the activations between SpyNet's convolutions: 0, 2, 4, 6, 8
    (r"basic_module\.(\d)\.conv\.(?=weight|bias)", lambda m: f"basic_module.{2 * int(m[1])}."),
    (r"\bfeat_l(\d)_conv(\d)\.conv\.", r"conv_l\1_\2."),
    (r"\bpcd_alignment\.", "pcd_align."),
    (r"\.conv\.(?=(weight|bias)$)", "."),
    (r"\bupsample(\d)\.upsample_conv\.", r"upconv\1."),
    (r"\b(backward|forward)_resblocks\.", r"\1_trunk."),
)

# The code published with EDVR in 2019 (xinntao/EDVR, branch old_version).
_EDVR_2019_MARK = r"pcd_align\.L3_offset_conv1\."
_EDVR_2019: tuple[Rule, ...] = (
    (r"^pre_deblur\.conv_first_1\.", "predeblur.conv_first."),
    (r"^pre_deblur\.conv_first_2\.", "predeblur.stride_conv_hr1."),
    (r"^pre_deblur\.conv_first_3\.", "predeblur.stride_conv_hr2."),
    (r"^pre_deblur\.deblur_L(\d)_conv\.", r"predeblur.stride_conv_l\1."),
    (r"^pre_deblur\.RB_L1_(\d)\.", lambda m: f"predeblur.resblock_l1.{int(m[1]) - 1}."),
    (r"^pre_deblur\.RB_L2_(\d)\.", r"predeblur.resblock_l2_\1."),
    (r"^pre_deblur\.RB_L3_1\.", "predeblur.resblock_l3."),
    (r"^pre_deblur\.", "predeblur."),
    (r"^fea_L(\d)_conv(\d)\.", r"conv_l\1_\2."),
    (r"^pcd_align\.L(\d)_offset_conv(\d)\.", r"pcd_align.offset_conv\2.l\1."),
    (r"^pcd_align\.L(\d)_dcnpack\.", r"pcd_align.dcn_pack.l\1."),
    (r"^pcd_align\.L(\d)_fea_conv\.", r"pcd_align.feat_conv.l\1."),
    (r"\.conv_offset_mask\.", ".conv_offset."),
    # in the 2019 code, tAtt_1 gets all frames and tAtt_2 the reference frame; BasicSR numbers them the other way round
    (r"^tsa_fusion\.tAtt_1\.", "fusion.temporal_attn2."),
    (r"^tsa_fusion\.tAtt_2\.", "fusion.temporal_attn1."),
    (r"^tsa_fusion\.fea_fusion\.", "fusion.feat_fusion."),
    (r"^tsa_fusion\.sAtt_L(\d)\.", r"fusion.spatial_attn_l\1."),
    (r"^tsa_fusion\.sAtt_add_(\d)\.", r"fusion.spatial_attn_add\1."),
    (r"^tsa_fusion\.sAtt_(\d)\.", r"fusion.spatial_attn\1."),
    (r"^tsa_fusion\.", "fusion."),
    (r"^recon_trunk\.", "reconstruction."),
    (r"^HRconv\.", "conv_hr."),
)

# ESRGAN's RRDBNet and MSRResNet of 2019 (xinntao/ESRGAN, and BasicSR before version 1.0).
_RRDB_2019_MARK = r"RRDB_trunk\."
_RRDB_2019: tuple[Rule, ...] = (
    (r"^RRDB_trunk\.(\d+)\.RDB(\d)\.", r"body.\1.rdb\2."),
    (r"^trunk_conv\.", "conv_body."),
    (r"^upconv(\d)\.", r"conv_up\1."),
    (r"^HRconv\.", "conv_hr."),
)
_SRRESNET_2019_MARK = r"recon_trunk\."
_SRRESNET_2019: tuple[Rule, ...] = ((r"^recon_trunk\.", "body."), (r"^HRconv\.", "conv_hr."))

# EDSR and RCAN as published by their authors (EDSR-PyTorch); sub_mean and add_mean are constants in vsr.
_ENDS_2018: tuple[Rule, ...] = (
    (r"^(sub|add)_mean\..*", ""),
    (r"^head\.0\.", "conv_first."),
    (r"^body\.\d+\.(?=(weight|bias)$)", "conv_after_body."),
    (r"^tail\.0\.", "upsample."),
    (r"^tail\.1\.", "conv_last."),
)
_EDSR_2018_MARK = r"body\.0\.body\.0\.(weight|bias)$"
_EDSR_2018: tuple[Rule, ...] = (
    *_ENDS_2018,
    (r"^(body\.\d+)\.body\.0\.", r"\1.conv1."),
    (r"^(body\.\d+)\.body\.2\.", r"\1.conv2."),
)
_RCAN_2018_MARK = r"body\.0\.body\.0\.body\.3\.conv_du\."
_RCAN_2018: tuple[Rule, ...] = (
    *_ENDS_2018,
    (r"\.conv_du\.(\d)\.", lambda m: f".attention.{int(m[1]) + 1}."),
    (r"^(body\.\d+)\.body\.(\d+)\.body\.", r"\1.residual_group.\2.rcab."),
    (r"^(body\.\d+)\.body\.\d+\.(?=(weight|bias)$)", r"\1.conv."),
)

_RRDB_2018_MARK = r"model\.1\.sub\.0\.RDB1\.conv1\.0\."


def _rrdb_2018(names: Iterable[str]) -> tuple[Rule, ...]:
    """Return the rules for ESRGAN's code of 2018: a sequence of layers, whose numbers depend on the scale.

    The layers are model.0, the trunk model.1, one convolution per x2 step, and two final convolutions. Activations and
    upsampling layers take up numbers, too.
    """
    rows = sorted({int(found[1]) for name in names if (found := re.fullmatch(r"model\.(\d+)\.weight", name))} - {0})
    ends = [*(f"conv_up{i}" for i in range(1, len(rows) - 1)), "conv_hr", "conv_last"]
    return (
        (r"^model\.0\.", "conv_first."),
        (r"^model\.1\.sub\.(\d+)\.RDB(\d)\.conv(\d)\.0\.", r"body.\1.rdb\2.conv\3."),
        (r"^model\.1\.sub\.(\d+)\.RDB(\d)\.conv1x1\.", r"body.\1.rdb\2.conv1x1."),  # only in ESRGAN+
        (r"^model\.1\.sub\.\d+\.(?=(weight|bias)$)", "conv_body."),
        *((rf"^model\.{row}\.", f"{end}.") for row, end in zip(rows, ends, strict=False)),
    )


# OpenMMLab's UNetDiscriminatorWithSpectralNorm. Its ModifiedVGG has the names of VGGStyleDiscriminator.
_OPENMMLAB_UNET_MARK = r"conv_8\.weight_orig$"
_OPENMMLAB_UNET: tuple[Rule, ...] = ((r"^conv_(\d)\.", r"conv\1."),)

# The cells of OpenSTL's ConvLSTM hold two convolutions that they never run.
_OPENSTL_MARK = r"cell_list\.0\.conv_o\."
_OPENSTL: tuple[Rule, ...] = ((r"^cell_list\.\d+\.conv_(o|last)\..*", ""),)

# Checkpoints of FeMaSR and AdaCode hold the networks of their losses, and layers that never run.
_FEMASR_PARTS = r"(vgg_feat_extractor|conv_semantic|sft_fusion_group|multiscale_encoder\.upsampler|\w+_cri)\."
_FEMASR_MARK = r"multiscale_encoder\.in_conv\."
_FEMASR: tuple[Rule, ...] = ((f"^{_FEMASR_PARTS}.*", ""),)

# name, pattern that identifies it, and its rules or a function that returns them; the first match is used
_DIALECTS = (
    ("ESRGAN of 2018", re.compile(_RRDB_2018_MARK), _rrdb_2018),
    ("RCAN of 2018", re.compile(_RCAN_2018_MARK), _RCAN_2018),
    ("EDSR of 2018", re.compile(_EDSR_2018_MARK), _EDSR_2018),
    ("OpenMMLab", re.compile(_OPENMMLAB_MARK), _OPENMMLAB),
    ("OpenMMLab", re.compile(_OPENMMLAB_UNET_MARK), _OPENMMLAB_UNET),
    ("EDVR of 2019", re.compile(_EDVR_2019_MARK), _EDVR_2019),
    ("RRDBNet of 2019", re.compile(_RRDB_2019_MARK), _RRDB_2019),
    ("MSRResNet of 2019", re.compile(_SRRESNET_2019_MARK), _SRRESNET_2019),
    ("OpenSTL", re.compile(_OPENSTL_MARK), _OPENSTL),
    ("FeMaSR", re.compile(_FEMASR_MARK), _FEMASR),
)

# Prefixes of DataParallel and DistributedDataParallel, and of wrappers around a part of a network.
_WRAPPER = re.compile(r"^(module\.)+|\b(_orig_mod|_fsdp_wrapped_module|_checkpoint_wrapped_module)\.")
# OpenMMLab and Lightning save the whole trainer, with the network and its EMA under one of these prefixes. A prefix
# followed by a number, as in 'model.0.weight', is a layer of the network itself.
_PARTS = tuple(
    re.compile(rf"{part}\.(?!\d)")
    for part in (
        "generator_ema", "net_g_ema", "model_ema", "ema_model", "g_ema", "ema",
        "generator", "net_g", "netG", "network_g", "model", "net", "network",
    )
)  # fmt: skip
_FMANET_FIRST = "degradation_learning_network.feature_extractor.0.weight"
_NAFSSR_ENDS = {"intro.weight": 1, "up.0.weight": 0, "up.0.bias": 0}  # with the axis of their colours
_MEAN, _STD = (0.485, 0.456, 0.406), (0.229, 0.224, 0.225)  # SpyNet's normalisation of an RGB image in [0, 1]


def unwrap(name: str) -> str:
    """Return a parameter's name without the prefixes of wrapper modules."""
    while (bare := _WRAPPER.sub("", name)) != name:
        name = bare
    return name


def translate(weights: Mapping[str, Tensor]) -> tuple[dict[str, Tensor], str]:
    """Return a network's tensors by vsr's names, and a description of the translation ('' for none)."""
    found: list[str] = []
    weights = dict(weights)
    while part := next((part for part in _PARTS if any(map(part.match, weights))), None):
        network = {unwrap(part.sub("", name, count=1)): value for name, value in weights.items() if part.match(name)}
        network.pop("steps", None)  # number of updates of the average
        others = sorted({name.partition(".")[0] for name in weights if not part.match(name)})
        name = part.pattern.partition("\\")[0]
        found.append(f"its part '{name}'" + (f", without {', '.join(others)}" if others else ""))
        weights = network
    for dialect, mark, rules in _DIALECTS:
        if any(mark.match(name) for name in weights):
            weights = _renamed(weights, rules(weights) if callable(rules) else rules)
            found.append(f"the names of {dialect}")
            break
    if "basic_module.0.basic_module.0.weight" in weights and "mean" not in weights:
        weights["mean"] = torch.tensor(_MEAN).view(1, 3, 1, 1)
        weights["std"] = torch.tensor(_STD).view(1, 3, 1, 1)
        found.append("SpyNet's mean and std, which are missing in the file")
    if "conv_1.eval_conv.weight" in weights and "conv_1.sk.weight" not in weights:
        from vsr.archs.span import with_branches  # only here: an error in that file must not stop other networks

        weights = with_branches(weights)
        found.append("SPAN's folded convolutions into the branches that it trains")
    return weights, "; ".join(found)


def can_turn_colours(weights: Mapping[str, Tensor]) -> bool:
    """Return whether these are tensors of NAFSSR, NAFNetSR or FMANet for three colours."""
    if _FMANET_FIRST in weights:
        return weights[_FMANET_FIRST].shape[1] == 3
    return _NAFSSR_ENDS.keys() <= weights.keys() and weights["intro.weight"].shape[1] == 3


def red_first(weights: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Convert tensors of NAFSSR, NAFNetSR or FMANet, trained on BGR, to those of a network for RGB.

    In the first two, only the first and the last convolution have colour channels; their pixel shuffle keeps the
    channels of each colour together.
    """
    if not can_turn_colours(weights):
        raise ValueError(
            "bgr: expected a NAFSSR, NAFNetSR or FMANet for colour images, got another network. Remove bgr."
        )
    if _FMANET_FIRST in weights:
        return fmanet_weights.red_first(weights)
    turned = {
        name: weights[name].unflatten(axis, (3, -1)).flip(axis).flatten(axis, axis + 1)
        for name, axis in _NAFSSR_ENDS.items()
    }
    return {**weights, **turned}


def _renamed(weights: Mapping[str, Tensor], rules: Iterable[Rule]) -> dict[str, Tensor]:
    renamed = {}
    for name, value in weights.items():
        for pattern, replacement in rules:
            name = re.sub(pattern, replacement, name)
        renamed[name] = value
    renamed.pop("", None)  # tensors without a counterpart in the network
    return renamed
