"""The rows of the tables in docs/networks.md: each network's recipes and weights, and how vsr has checked them.

``vsr.tools.info`` adds the costs, the published results and the licences. After a change, run ``vsr info --write``.
"""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any


@dataclass(frozen=True)
class File:
    """Published weights that have no name in ``vsr weights list``; the test recipe says where they are."""

    name: str
    licence: str = "not stated"


@dataclass(frozen=True)
class Entry:
    """A network in one size, for one task.

    Args:
        title: The network's name in the paper, and how it differs from similar entries.
        train: The training recipe, below options/ and without .yml.
        test: The recipe that tests the weights.
        weights: A name in ``vsr.weights.published.TABLE``, or a file; None: vsr lists no published weights.
        network: The option network_g of an entry without recipes.
        checked: What was checked besides ``COMPARED_WITH``. A test or benchmarks/RESULTS.md must show it.
        weights_were_run: Whether the check in ``checked`` was run with ``weights``.
        has_own_option: Whether the entry uses an option that the reference code in ``COMPARED_WITH`` lacks.
    """

    title: str
    train: str = ""
    test: str = ""
    weights: str | File | None = None
    network: Mapping[str, Any] | None = None
    checked: str = ""
    weights_were_run: bool = False
    has_own_option: bool = False


_OF_THE_AUTHORS = (
    "Baseline", "BaselineLocal", "FMANet", "FastDVDnet", "HAT", "IART", "MIAVSR", "NAFNet", "NAFNetLocal", "NAFNetSR",
    "NAFSSR", "NanoVSR", "RealViformer", "SPAN", "TSPANv2",
)  # fmt: skip
_OF_BASICSR = (
    "BasicVSR", "BasicVSRPlusPlus", "DUF", "ECBSR", "EDSR", "EDVR", "IconVSR", "MSRResNet", "RCAN", "RIDNet", "RRDBNet",
    "SRVGGNetCompact", "SpyNet", "SwinIR", "TOFlow", "UNetDiscriminatorSN", "VGGStyleDiscriminator",
)  # fmt: skip
# Maps each network to the reference code whose outputs, for random weights, are stored in tests/golden.
COMPARED_WITH = {
    **dict.fromkeys(_OF_THE_AUTHORS, "the authors' code"),
    **dict.fromkeys(_OF_BASICSR, "BasicSR"),
    "RealBasicVSRNet": "mmagic",
}

_SWINIR_REAL = {
    "type": "SwinIR", "upscale": 4, "window_size": 8, "embed_dim": 180, "depths": [6] * 6, "num_heads": [6] * 6,
    "mlp_ratio": 2, "upsampler": "nearest+conv",
}  # fmt: skip
_OVER_LANCZOS = "gain over Lanczos measured on eight clips"

# By task. The first entry of a task is the one to try first.
# fmt: off
CATALOG: dict[str, list[Entry]] = {}
CATALOG["real video, x4"] = [
    Entry("RealBasicVSR: sharp, invents texture", "train/RealBasicVSR/realbasicvsr_reds",
        "test/RealBasicVSR/realbasicvsr_videolq", "realbasicvsr_x4"),
    Entry("RealBasicVSR without GAN: smoother", "train/RealBasicVSR/realbasicvsr_wogan_reds",
        "test/RealBasicVSR/realbasicvsr_wogan_videolq", "realbasicvsr_psnr_x4"),
    Entry("RealViformer", "train/RealViformer/realviformer_reds",
        "test/RealViformer/realviformer_videolq", "realviformer_x4"),
    Entry("LKVSR, [built in](builtin-weights.md): for live action", "builtin/live_x4",
        weights="builtin_live_x4", checked=_OVER_LANCZOS, weights_were_run=True),
    Entry("LKVSR, [built in](builtin-weights.md): fast, also for photos", "builtin/x4",
        weights="builtin_x4", checked=_OVER_LANCZOS, weights_were_run=True),
]
CATALOG["real video, x2"] = [
    Entry("LKVSR, [built in](builtin-weights.md): for live action", "builtin/live_x2",
        weights="builtin_live_x2", checked=_OVER_LANCZOS, weights_were_run=True),
    Entry("LKVSR, [built in](builtin-weights.md): fast, also for photos", "builtin/x2",
        weights="builtin_x2", checked=_OVER_LANCZOS, weights_were_run=True),
]
CATALOG["clean video, x4"] = [
    Entry("BasicVSR", "train/BasicVSR/basicvsr_reds",
        "test/BasicVSR/basicvsr_reds4", "basicvsr_reds4",
        checked="the weights give the official code's PSNR on one clip", weights_were_run=True),
    Entry("RelayLKVSR, [built in](builtin-weights.md)", "builtin/clean_x4",
        "test/RelayLKVSR/builtin_clean_x4_vid4", "builtin_clean_x4", weights_were_run=True,
        checked="measured on Vid4; after the first ten frames, it takes 1.6 times these GMACs"),
    Entry("BasicVSR++", "train/BasicVSR/basicvsrpp_reds", "test/BasicVSR/basicvsrpp_reds4", "basicvsrpp_reds4"),
    Entry("IconVSR", "train/BasicVSR/iconvsr_reds", "test/BasicVSR/iconvsr_reds4", "iconvsr_reds4"),
    Entry("EDVR-M", "train/EDVR/edvr_m_x4_reds", "test/EDVR/edvr_m_x4_reds4", "edvr_m_reds_official"),
    Entry("EDVR-L", "train/EDVR/edvr_l_x4_reds", "test/EDVR/edvr_l_x4_reds4", "edvr_l_reds_official"),
    Entry("EDVR-M, [flow-guided](#flow-guided-edvr): aligns in short runs", "train/EDVR/edvr_m_x4_reds_guided",
        checked="a small one gains over plain PCD on Vid4, in ten minutes of training", has_own_option=True),
    Entry("IART", "train/IART/iart_n16_reds", "test/IART/iart_reds4", "iart_reds"),
    Entry("MIA-VSR", "train/MIAVSR/miavsr_reds", "test/MIAVSR/miavsr_reds4", "miavsr_reds"),
    Entry("NanoVSR: small", "train/NanoVSR/nanovsr_reds", "test/NanoVSR/nanovsr_reds4", "nanovsr_644k"),
    Entry("TSPANv2", "train/TSPANv2/tspanv2_x4_reds"),
    Entry("RecurrentLKVSR: [trains on a CPU](reproduce.md#vid4-from-scratch)",
        "train/RecurrentLKVSR/recurrent_lkvsr_x4", checked="trained from scratch, and measured on Vid4"),
    Entry("GatedLKVSR: [its successor](reproduce.md#vid4-from-scratch)", "train/GatedLKVSR/gated_lkvsr_x4",
        checked="trained from scratch, and measured on Vid4"),
    Entry("EDVR-M [with a memory](memory-edvr.md)", "train/MemoryEDVR/pixpatch_pcd",
        checked="in a small network, the memory gains less than a flow does, and adds nothing to it"),
    Entry("DUF, 52 layers: for blurred and subsampled frames", weights="duf_x4_52l", network={"type": "DUF"}),
    Entry("TOFlow: takes frames that are enlarged already", weights="toflow_x4", network={"type": "TOFlow"}),
]
CATALOG["compressed video"] = [
    Entry("BasicVSR++, 128 channels", "train/BasicVSR/basicvsrpp_decompress_ldv",
        "test/BasicVSR/basicvsrpp_decompress_ldv", "basicvsrpp_decompress"),
]
CATALOG["noisy video"] = [
    Entry("MergeNet: [learns from noisy footage alone](noisy-footage.md)", network={"type": "MergeNet"},
        checked="measured beside V-BM3D and other filters"),
    Entry("BasicVSR++", "train/BasicVSR/basicvsrpp_denoise_davis",
        "test/BasicVSR/basicvsrpp_denoise_set8_davis", "basicvsrpp_denoise"),
    Entry("FastDVDnet: [takes the noise level](#small-networks-for-video)", "train/FastDVDnet/fastdvdnet_davis",
        "test/FastDVDnet/fastdvdnet_set8_davis", File("fastdvdnet_model.pth", "MIT")),
]
CATALOG["blurred video"] = [
    Entry("BasicVSR++", "train/BasicVSR/basicvsrpp_deblur_dvd",
        "test/BasicVSR/basicvsrpp_deblur_dvd", "basicvsrpp_deblur_dvd"),
    Entry("EDVR-L", "train/EDVR/edvr_l_deblur_reds", "test/EDVR/edvr_l_deblur_reds4", "edvr_l_deblur_official"),
    Entry("QuickDeblur: [trains on a CPU](getting-started.md)", network={"type": "QuickDeblur"},
        checked="trained from scratch, and measured on motion blur"),
]
CATALOG["blurred video, x4"] = [
    Entry("EDVR-L", "train/EDVR/edvr_l_srblur_reds", "test/EDVR/edvr_l_srblur_reds4", "edvr_l_blur_reds_official"),
    Entry("[FMA-Net](fmanet.md)", "train/FMANet/stage2_reds_x4", weights="fmanet_reds"),
]
CATALOG["real photos, x4"] = [
    Entry("Real-ESRGAN: the default for photos, invents texture", "train/RealESRGAN/realesrgan_x4_df2k_ost",
        "test/RealESRGAN/realesrgan_x4_ost300", "realesrgan_x4plus"),
    Entry("Real-ESRGAN, compact: fast",
        weights="realesr_general_x4v3", network={"type": "SRVGGNetCompact", "num_conv": 32}),
    Entry("BSRGAN", weights="bsrgan_x4", network={"type": "RRDBNet"}),
    Entry("SwinIR with GAN", weights="swinir_real_x4", network=_SWINIR_REAL),
]
CATALOG["real photos, x2"] = [
    Entry("Real-ESRGAN", "train/RealESRGAN/realesrgan_x2_df2k_ost",
        "test/RealESRGAN/realesrgan_x2_ost300", "realesrgan_x2plus"),
]
CATALOG["drawings, x4"] = [
    Entry("Real-ESRGAN, 6 blocks", weights="realesrgan_x4plus_anime", network={"type": "RRDBNet", "num_block": 6}),
    Entry("Real-ESRGAN, compact: for animated videos",
        weights="realesr_animevideov3", network={"type": "SRVGGNetCompact"}),
]
CATALOG["clean photos, x4"] = [
    Entry("SwinIR", "train/SwinIR/swinir_x4_df2k", "test/SwinIR/swinir_x4", "swinir_x4"),
    Entry("SwinIR, light", "train/SwinIR/swinir_light_x4_div2k", weights="swinir_light_x4"),
    Entry("HAT", "train/HAT/hat_x4_df2k", "test/HAT/hat_x4", File("HAT_SRx4.pth", "Apache-2.0")),
    Entry("SPAN: fast", "train/SPAN/span_x4_df2k", "test/SPAN/span_x4", "span_x4",
        checked="published PSNR of its smaller NTIRE 2024 weights reproduced"),
    Entry("RRDBNet for PSNR", "train/RRDBNet/rrdbnet_psnr_x4_div2k", "test/RRDBNet/rrdbnet_psnr_x4", "rrdbnet_psnr_x4"),
    Entry("ESRGAN: invents texture", "train/RRDBNet/esrgan_x4_div2k", "test/RRDBNet/esrgan_x4", "esrgan_x4"),
    Entry("RCAN", "train/RCAN/rcan_x4_div2k", "test/RCAN/rcan_x4", File("RCAN_BIX4-official.pth")),
    Entry("EDSR-M", "train/EDSR/edsr_m_x4_div2k", "test/EDSR/edsr_m_x4", "edsr_m_x4"),
    Entry("EDSR-L", "train/EDSR/edsr_l_x4_div2k", "test/EDSR/edsr_l_x4", "edsr_l_x4"),
    Entry("MSRResNet", "train/MSRResNet/msrresnet_x4_div2k"),
    Entry("NAFSSR for one view, a small demo", "demo/nafnetsr_motorcycle_x4"),
    Entry("ECBSR", network={"type": "ECBSR"}),
]
CATALOG["clean grey photos, x3"] = [
    Entry("FSRCNN: trains on a CPU", "train/FSRCNN/fsrcnn_x3_t91",
        checked="this recipe reaches 33.17 dB, with one seed"),
    Entry("ESPCN: trains on a CPU", "train/ESPCN/espcn_x3_t91",
        checked="this recipe reaches 32.89 dB, with one seed"),
]
CATALOG["noisy photos"] = [
    Entry("NAFNet, width 64", "train/NAFNet/nafnet_w64_sidd", "test/NAFNet/nafnet_w64_sidd", "nafnet_sidd_width64"),
    Entry("NAFNet, width 32", "train/NAFNet/nafnet_w32_sidd", "test/NAFNet/nafnet_w32_sidd", "nafnet_sidd_width32"),
    Entry("NAFNet's baseline, width 32", "train/NAFNet/baseline_w32_sidd",
        "test/NAFNet/baseline_w32_sidd", "baseline_sidd_width32"),
    Entry("DnCNN: grey, sigma 25", "train/DnCNN/dncnn_25_train400", "test/DnCNN/dncnn_25", "dncnn_25",
        checked="published PSNR reproduced with the weights", weights_were_run=True),
    Entry("RIDNet", network={"type": "RIDNet"}),
]
CATALOG["blurred photos"] = [
    Entry("NAFNet, width 64", "train/NAFNet/nafnet_w64_gopro", "test/NAFNet/nafnet_w64_gopro", "nafnet_gopro_width64"),
    Entry("NAFNet, width 32", "train/NAFNet/nafnet_w32_gopro", "test/NAFNet/nafnet_w32_gopro", "nafnet_gopro_width32"),
    Entry("NAFNet's baseline, width 32", "train/NAFNet/baseline_w32_gopro",
        "test/NAFNet/baseline_w32_gopro", "baseline_gopro_width32"),
]
CATALOG["stereo pairs, x4"] = [
    Entry("[NAFSSR](stereo.md)-S", "train/NAFSSR/nafssr_s_x4", "test/NAFSSR/nafssr_s_x4", "nafssr_s_x4"),
    Entry("NAFSSR-L", "train/NAFSSR/nafssr_l_x4", "test/NAFSSR/nafssr_l_x4", "nafssr_l_x4"),
    Entry("GuidedNAFSSR: [trains on a CPU](reproduce.md#kitti-from-scratch)", "train/GuidedNAFSSR/guided_nafssr_x4",
        checked="trained from scratch, and measured on KITTI 2015"),
]
CATALOG["frame prediction"] = [
    Entry("[ConvLSTM](prediction.md)", "train/ConvLSTM/convlstm_moving_mnist", "test/ConvLSTM/convlstm_moving_mnist",
        checked="same outputs as OpenSTL"),
    Entry("[SimVP](prediction.md)", "train/SimVP/simvp_moving_mnist", "test/SimVP/simvp_moving_mnist",
        checked="same outputs as OpenSTL"),
    Entry("U-Net with a memory; in short runs on DAVIS it is [better without](prediction.md)",
        "train/MemoryPrediction/unet_spatial_weight_pixwise_humaneva",
        "test/MemoryPrediction/unet_spatial_weight_pixwise_humaneva",
        checked="its demo beats a copy of the last frame"),
]
CATALOG["flow networks and discriminators"] = [
    Entry("optical flow of the BasicVSR family", weights="spynet_sintel_final", network={"type": "SpyNet"}),
    Entry("Real-ESRGAN's discriminator, for `path.pretrain_network_d`",
        weights="realesrgan_x4plus_netd", network={"type": "UNetDiscriminatorSN"}),
    Entry("ESRGAN's discriminator", network={"type": "VGGStyleDiscriminator"}),
]
# fmt: on
