"""Identify checkpoints of popular networks that vsr does not implement, for error messages."""

import re
from collections.abc import Collection

# A pattern that only matches parameter names of this network, from their start.
_MARKS = tuple(
    (re.compile(mark), name)
    for mark, name in (
        (r"(de_net|am_list)\.", "MM-RealSR"),
        (
            r"upsample\d?\.(\d\.)?upsample_conv\.",
            "OpenMMLab, whose EDSR, RDN and MSRResNet compute differently",
        ),
        (r"layers\.0\.residual_group\.layers\.0\.attn_atd\.", "ATD"),
        (r"layers\.0\.residual_group\.hf_blocks\.", "CRAFT"),
        (r"layers\.0\.residual_group\.blocks\.0\.attn\.(logit_scale|cpb_mlp)", "Swin2SR"),
        (r"layers\.0\.residual_group\.blocks\.0\.attn\.kv\.", "SRFormer"),
        (r"layers\.0\.residual_group\.blocks\.0\.self_attention\.A_logs", "MambaIR"),
        (r"layers\.0\.blocks\.0\.gamma", "RGT"),
        (r"layers\.0\.blocks\.\d\.attn\.attns\.", "DAT"),
        (r"layers\.0\.blocks\.0\.attn\.window_attn\.", "GRL"),
        (r"layers\.0\.swin1\.", "DRCT"),
        (r"residual_layer\.0\.residual_layer\.", "OmniSR"),
        (r"feats\.\d+\.block_1\.c1_r\.", "SPANPlus"),
        (r"block_1\.esa\.", "RLFN"),
        (r"B1\.c1_d\.", "RFDN or BSRN"),
        (r"IMDB1\.", "IMDN"),
        (r"feats\.1\.lk\.", "PLKSR or RealPLKSR"),
        (r"feats\.0\.safm\.", "SAFMN"),
        (r"gblocks\.", "MoSR"),
        (r"in_to_dim\.", "MoESR"),
        (r"groups\.0\.blocks\.0\.inter\.", "FDAT"),
        (r"UFONE\.0\.", "DITN"),
        (r"B1\.body\.0\.transformer_body\.", "DCTLSA"),
        (r"encoders\.0\.0\.attgamma|encoder_level1\.0\.attn\.attgamma", "KBNet"),
        (r"unet1\.conv1\.", "Real-CUGAN"),
        (r"m_down1\.0\.trans_block\.", "SCUNet"),
        (r"qf_pred\.", "FBCNN"),
        (r"p\.m_(head|down1)\.", "USRNet"),
        (r"m_down1\.0\.res\.", "DRUNet"),
        (r"down3_4\.", "Restormer"),
        (r"encoderlayer_0\.", "Uformer"),
        (r"shallow_feat1\.", "MPRNet"),
        (r"middle_ups\.", "M3SNet"),
        (r"body\.0\.body\.0\.dau_top\.", "MIRNet2"),
        (r"multiscale_encoder\.in_conv\.", "FeMaSR or AdaCode"),
        (r"stylegan_decoder\.", "GFPGAN"),
        (r"quantize\.embedding\.", "CodeFormer or RestoreFormer"),
        (r"(patch_embed\.)?stage1\.(reshape|linear1|residual_group1)\.", "VRT"),
        (r"model\.diffusion_model\.", "a diffusion model"),
        (r"model\.0\.weight", "KAIR or BasicSR of 2018 (FDnCNN, FFDNet, SRResNet ...)"),
        (r"features\.0\.", "VGG or another classifier"),
        (r"lin0\.model\.", "LPIPS"),
        (r"fnet\.|feature_encoder\.", "RAFT"),
    )
)
# Those that the package spandrel supports and vsr.archs.from_spandrel accepts
IN_SPANDREL = frozenset(
    ("ATD", "CRAFT", "DAT", "DCTLSA", "DITN", "DRCT", "DRUNet", "FBCNN", "FDAT", "GRL", "KBNet", "MM-RealSR", "MoESR",
     "MoSR", "OmniSR", "PLKSR or RealPLKSR", "RGT", "Real-CUGAN", "SAFMN", "SCUNet", "Swin2SR")
)  # fmt: skip
# Those that need its extra package, too
IN_SPANDREL_EXTRA = frozenset(("FeMaSR or AdaCode", "M3SNet", "MIRNet2", "MPRNet", "Restormer", "SRFormer"))
EXTRA_PACKAGE = "spandrel_extra_arches"


def name_other(names: Collection[str]) -> str | None:
    """Return which other network has parameters with these names; None if unknown."""
    return next((network for mark, network in _MARKS if any(mark.match(name) for name in names)), None)
