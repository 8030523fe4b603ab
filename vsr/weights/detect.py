"""Detect the network of a checkpoint from the names and shapes of its tensors.

Every family has one function, in ``detect_clips.py`` or ``detect_images.py``. It returns the network's arguments as far
as the tensors determine them. It reports each remaining argument, with its assumed value, through ``assume``.
"""

import importlib
import logging
import re
from collections.abc import Callable, Mapping
from pathlib import PurePath
from typing import Any

from torch import Tensor

from vsr.weights import detect_clips as clips
from vsr.weights import detect_images as images
from vsr.weights.shapes import Assumed, Shapes

log = logging.getLogger(__name__)

_ADVICE = 'Name the network: options={"type": ..., ...}, or the path of an option file.'
_PACKAGE = "The packages spandrel and spandrel_extra_arches load many more networks."
_FOR_X3 = re.compile(r"^3x|(?<!\d)x3$", re.IGNORECASE)  # as ESRGAN's users name their files: 3x_Anime, RRDB_x3


class UnknownNetworkError(ValueError):
    """The tensors do not belong to one of vsr's own networks."""


def deduce(weights: Mapping[str, Tensor], *, source: str) -> dict[str, Any]:
    """Return the option ``{"type": ..., **arguments}`` of the network for ``weights``, whose keys are vsr's names.

    Arguments that do not follow from the tensors are logged with their assumed values.

    Raises:
        ValueError: None of vsr's networks has such tensors, or two have them but would restore differently.
    """
    try:
        option, assumed = deduce_option({name: tuple(value.shape) for name, value in weights.items()})
    except UnknownNetworkError as error:
        option, assumed = _of_spandrel(weights, f"{source}: {error}", error), []
    except ValueError as error:
        raise ValueError(f"{source}: {error} {_ADVICE}") from error
    has_one_upsampling = (option["type"], option.get("scale"), option.get("unshuffle")) == ("RRDBNet", 2, False)
    if has_one_upsampling and _FOR_X3.search(PurePath(source).stem):
        option = {key: value for key, value in option.items() if key != "unshuffle"} | {"scale": 3}
        assumed = [("the name of the file says so, and scale 2 has the same tensors", {"scale": 3})]
    arguments = ", ".join(f"{key}={value!r}" for key, value in option.items() if key != "type")
    log.info("%s: detected from its tensors: %s(%s)", source, option["type"], arguments)
    for reason, values in assumed:
        log.info("%s: assumed %s: %s", source, ", ".join(f"{k}={v!r}" for k, v in values.items()), reason)
    return option


def _of_spandrel(weights: Mapping[str, Tensor], text: str, error: UnknownNetworkError) -> dict[str, Any]:
    """Return the option of a network from the package spandrel; ``text``: error message if there is none."""
    adapter = importlib.import_module("vsr.archs.from_spandrel")  # registers its type; only imported when needed
    try:
        option: dict[str, Any] | None = adapter.recognise(weights)
    except ValueError as refused:  # the package is missing, or the network is not for images
        raise ValueError(f"{text} {_ADVICE} {_PACKAGE} {refused}") from error
    if option is None:
        raise ValueError(f"{text} {_ADVICE} {_PACKAGE}") from error
    return option


def deduce_option(shapes: Shapes) -> tuple[dict[str, Any], list[tuple[str, dict[str, Any]]]]:
    """Return the option, and its assumed parts as (reason, {argument: value})."""
    if plain := images.dncnn(shapes):
        return plain, []
    for mark, other in _LOOKALIKES.items():
        if any(re.match(mark, name) for name in shapes):
            raise UnknownNetworkError(f"expected the tensors of a network that vsr knows, got those of {other}.")
    for marks, family in _FAMILIES:
        if all(any(re.match(mark, name) for name in shapes) for mark in marks):
            assumed = Assumed()
            try:
                option = family(shapes, assumed)
            except (KeyError, IndexError, ZeroDivisionError) as error:
                fault = f"without {error}" if isinstance(error, KeyError) else "of other shapes"
                raise UnknownNetworkError(
                    f"expected all tensors of a network of the family '{family.__name__}', which the names resemble, "
                    f"got {len(shapes)} {fault}. It is another network, or the checkpoint is incomplete."
                ) from error
            for _, values in assumed.notes:
                option |= values
            return option, assumed.notes
    raise UnknownNetworkError(
        f"expected the tensors of a network that vsr knows, got {', '.join(list(shapes)[:5])}"
        f"{' ...' if len(shapes) > 5 else ''} ({len(shapes)} in all)."
    )


# Networks that resemble a family below. Each pattern matches a tensor name that only this network has.
_LOOKALIKES = {
    r"(de_net|am_list)\.": "MM-RealSR",
    r"upsample\d?\.(\d\.)?upsample_conv\.": "OpenMMLab, whose EDSR, RDN and MSRResNet compute differently",
    r"layers\.0\.residual_group\.blocks\.0\.attn\.(logit_scale|cpb_mlp)": "Swin2SR",
    r"layers\.0\.residual_group\.blocks\.0\.attn\.kv\.": "SRFormer",
    r"layers\.0\.residual_group\.blocks\.0\.self_attention\.A_logs": "MambaIR",
    r"block_1\.esa\.": "RLFN",
    r"encoders\.0\.0\.attgamma": "KBNet",
    r"middle_ups\.": "M3SNet",
}
# Patterns that identify a family: the first one whose patterns all match a name is chosen.
_FAMILIES: tuple[tuple[tuple[str, ...], Callable[[Shapes, Assumed], dict[str, Any]]], ...] = (
    ((r"image_cleaning\.", r"basicvsr\."), clips.realbasicvsr),
    ((r"shallow_extraction\.", r"attn_merge\."), clips.realviformer),
    ((r"implicit_warp\.", r"swin_backbone\."), clips.iart),
    ((r"patch_align\.",), clips.miavsr),
    ((r"fusion\.weight", r"subpixels\."), clips.lkvsr),
    ((r"agreement\.", r"unet\."), clips.merge_net),
    ((r"backward_gate\.", r"subpixels\."), clips.gated_lkvsr),
    ((r"backward_trunk\.0\.", r"subpixels\."), clips.recurrent_lkvsr),
    ((r"coarse_trunk\.", r"fine_trunk\.", r"changes\."), images.quick_deblur),
    ((r"temp1\.inc\.convblock\.", r"temp2\.outc\."), clips.fastdvdnet),
    ((r"feat_extract\.rbr_", r"forward_net\."), clips.nanovsr),
    ((r"m_layers\.0\.blocks\.0\.c1_r\.", r"m_upsample\."), clips.tspanv2),
    ((r"cell_list\.0\.conv_h\.", r"conv_last\."), clips.convlstm),
    ((r"hid\.enc\.0\.layers\.", r"dec\.readout\."), clips.simvp),
    ((r"hid\.enc\.0\.block\.", r"dec\.readout\."), clips.simvp_v2),
    ((r"edvr\.pcd_align\.", r"backward_trunk\."), clips.iconvsr),
    ((r"deform_align\.", r"backbone\."), clips.basicvsrpp),
    ((r"backward_trunk\.", r"fusion\.weight"), clips.basicvsr),
    ((r"conv_hr\.", r"memory\.embed(_q)?\."), clips.memory_edvr),
    ((r"pcd_align\.",), clips.edvr),
    ((r"degradation_learning_network\.feature_extractor\.",), clips.fmanet),
    ((r"dense_block2\.temporal_reduce1\.", r"conv3d_f2\."), clips.duf),
    ((r"spynet\.basic_module\.", r"conv_4\."), clips.toflow),
    ((r"body\.0\.merge\.dilation1\.", r"add_mean\."), images.ridnet),
    ((r"backbone\.0\.conv1x1_3x3\.k0",), images.ecbsr),
    ((r"basic_module\.0\.basic_module\.",), clips.spynet),
    ((r"intro\.", r"downs\."), images.nafnet),
    ((r"intro\.", r"body\.0\.module\.blk\."), images.nafssr),
    ((r"layers\.0\.residual_group\.overlap_attn\.",), images.hat),
    ((r"layers\.0\.residual_group\.blocks\.",), images.swinir),
    ((r"block_1\.c1_r\.", r"conv_cat\."), images.span),
    ((r"body\.0\.residual_group\.0\.rcab\.",), images.rcan),
    ((r"body\.0\.rdb1\.",), images.rrdbnet),
    ((r"conv_first\.", r"upconv1\.", r"body\.0\.conv1\."), images.msrresnet),
    ((r"conv_first\.", r"conv_after_body\.", r"body\.0\.conv1\."), images.edsr),
    ((r"body\.0\.weight$", r"body\.2\.weight$"), images.srvgg),
    ((r"extract\.0\.", r"shrink\.0\.", r"subpixels\."), images.fsrcnn),
    ((r"extract\.0\.", r"mapping\.0\.weight", r"subpixels\."), images.espcn),
    ((r"conv1\.weight_orig$", r"conv9\."), images.unet_discriminator),
    ((r"conv0_0\.", r"linear1\."), images.vgg_discriminator),
)
