"""The recipes without an official counterpart: each with the recipe that it derives from, and all that it changes.

The values are vsr's own choices. They stand here a second time, so that no file changes by accident.
"""

from typing import Any, NamedTuple

from recipe_settings import FIRST_METRIC


class Derived(NamedTuple):
    """A recipe as changes to its ``origin``. A test derives from the validation of a training; None: from nothing."""

    origin: str | None
    changes: dict[str, Any]


def within(section: str, **values: Any) -> dict[str, Any]:
    return {f"{section}.{key}": value for key, value in values.items()}


def after(recipe: str) -> dict[str, str]:
    return {"path.pretrain_network_g.stage": f"options/{recipe}.yml"}


def weights(file: str) -> dict[str, str]:
    return {"path.pretrain_network_g": f"experiments/pretrained_models/{file}"}


def one_period(steps: int) -> dict[str, Any]:
    return {"train.total_iter": steps, "train.scheduler.periods": [steps]}


def muon(steps: int, *, instead_of: tuple[str, ...]) -> dict[str, Any]:
    """Return Muon with a warm-up of 5% and a linear decay, which replaces a schedule with other arguments."""
    schedule = within("train.scheduler", type="LinearLR", total_iter=steps, **dict.fromkeys(instead_of))
    return schedule | within("train", total_iter=steps, warmup_iter=steps // 20) | {"train.optim_g.type": "Muon"}


# --- EDVR, FMA-Net and NAFNet ----------------------------------------------------------------------

EDVR = "train/EDVR/edvr"
EDVR_L = within("network_g", num_feat=128, num_reconstruct_block=40)
RESTARTS = ("periods", "restart_weights", "eta_min")
BLUR_COMP = "datasets/REDS/prepared/train_blur_comp"
VIMEO = {
    "datasets.train.type": "Vimeo90KDataset",
    "datasets.train.dataroot_gt": "datasets/vimeo90k/vimeo_septuplet/sequences",
    "datasets.train.dataroot_lq": "datasets/vimeo90k/prepared/vimeo_septuplet_matlabLRx4/sequences",
    **within("datasets.train", num_frame=7, dataset_enlarge_ratio=1),
    **within("datasets.val", name="Vid4", dataroot_gt="datasets/Vid4/GT", dataroot_lq="datasets/Vid4/BIx4"),
    **within("datasets.val", num_frame=7, clips=None),
    "network_g.num_frame": 7,
    "val.metrics.psnr.test_y_channel": True,
}
NAFNET = "train/NAFNet/nafnet_w32_gopro"

VARIANTS = {
    f"{EDVR}_l_deblurcomp_reds": Derived(
        f"{EDVR}_l_deblur_reds", {"datasets.train.dataroot_lq": BLUR_COMP, "datasets.val.dataroot_lq": BLUR_COMP}
    ),
    f"{EDVR}_m_x4_vimeo90k_wotsa": Derived(f"{EDVR}_m_x4_reds_wotsa", VIMEO),
    f"{EDVR}_l_x4_vimeo90k_wotsa": Derived(f"{EDVR}_l_x4_reds_wotsa", VIMEO),
    f"{EDVR}_m_x4_vimeo90k": Derived(f"{EDVR}_m_x4_reds", VIMEO | after(f"{EDVR}_m_x4_vimeo90k_wotsa")),
    f"{EDVR}_l_x4_vimeo90k": Derived(f"{EDVR}_l_x4_reds", VIMEO | after(f"{EDVR}_l_x4_vimeo90k_wotsa")),
    f"{EDVR}_m_x2_reds": Derived(
        f"{EDVR}_m_x4_reds",
        {
            "scale": 2,
            "network_g.scale": 2,
            **within("datasets.train", dataroot_lq=None, gt_size=128),
            "datasets.val.dataroot_lq": None,
            **after(f"{EDVR}_m_x4_reds"),
            **one_period(300000),
            "train.scheduler.restart_weights": [1],
            "train.optim_g.lr": 2e-4,
            "train.freeze.except": None,
            "train.freeze.until": None,
        },
    ),
    f"{EDVR}_m_x4_reds_guided": Derived(
        f"{EDVR}_m_x4_reds_wotsa",
        {
            "network_g.flow_guided": True,
            "datasets.train.batch_size_per_gpu": 8,
            "train.reference_batch": 8,
            **muon(100000, instead_of=RESTARTS),
            **within("train.optim_g", lr=1e-3, weight_decay=0.01),
        },
    ),
    f"{EDVR}_m_x4_reds_muon": Derived(
        f"{EDVR}_m_x4_reds_wotsa", {"network_g.with_tsa": True, **muon(450000, instead_of=RESTARTS)}
    ),
    "test/EDVR/edvr_m_wotsa_x4_reds4": Derived(
        "test/EDVR/edvr_m_x4_reds4",
        {"network_g.with_tsa": False, **weights("edvrm_wotsa_x4_8x4_600k_reds_20200522-0570e567.pth")},
    ),
    "test/FMANet/fmanet_x4_reds4_official": Derived(
        "test/FMANet/fmanet_x4_reds4", weights("FMANet_x4_REDS_official.pth")
    ),
    "train/NAFNet/nafft_w32_gopro": Derived(
        NAFNET,
        within("network_g", attention="eca", skip="fft", depthwise="doconv") | {"train.losses.pixel.type": "L1Loss"},
    ),
    f"{NAFNET}_muon": Derived(
        NAFNET, muon(140000, instead_of=("T_max", "eta_min")) | {"train.optim_g.betas": [0.9, 0.99]}
    ),
}


# --- MemoryEDVR ------------------------------------------------------------------------------------

MEMORY = "train/MemoryEDVR"
PIXWISE = f"{MEMORY}/train1/pixwise"
CROP_3 = f"{MEMORY}/train2/128_crop3"
NOTHING_FROZEN = {"train.freeze.except": None, "train.freeze.pretrained": None}


def memory(network: str, **arguments: Any) -> dict[str, Any]:
    return {"network_g.type": network, **within("network_g.memory", **arguments)}


EXPERIMENTS = {
    PIXWISE: Derived(
        f"{EDVR}_m_x4_reds",
        {
            **memory("EDVR_PixWise", type="pixwise", mem_dim=64),
            "network_g.with_pcd": True,
            "datasets.train.use_hflip": False,
            **after(f"{EDVR}_m_x4_reds"),
            "train.freeze.except": ["memory"],
            **within("train.freeze", pretrained=True, until=None),
            **one_period(150000),
            "train.scheduler.restart_weights": [1],
            "train.optim_g.lr": 1e-4,
            "train.lr_mul.dcn": None,
            "train.reference_batch": 4,
            "val.metrics.ssim.type": "calculate_ssim",
        },
    ),
    f"{MEMORY}/train1/pixsim": Derived(PIXWISE, memory("EDVR_PixSim", type="pixsim")),
    f"{MEMORY}/train1/pixsentence": Derived(PIXWISE, memory("EDVR_PixSentence", type="pixsentence")),
    CROP_3: Derived(
        PIXWISE,
        {
            **memory("EDVR_Crop3", mem_dim=128, crop=3),
            **EDVR_L,
            **after(f"{EDVR}_l_x4_reds"),
            **NOTHING_FROZEN,
            **one_period(300000),
        },
    ),
    f"{MEMORY}/train2/128_concat_norm": Derived(CROP_3, memory("EDVR_Concat128Norm", fusion="concat", norm=True)),
    f"{MEMORY}/train2/256_concat": Derived(CROP_3, memory("EDVR_Concat256", fusion="concat")),
    f"{MEMORY}/train3/pcd": Derived(CROP_3, memory("EDVR_Crop5", crop=5)),
    f"{MEMORY}/train3/nopcd": Derived(f"{MEMORY}/train3/pcd", within("network_g", type="EDVR_NoPCD", with_pcd=False)),
}
MEMORY_EDVR = {
    **EXPERIMENTS,
    **{f"test/MemoryEDVR/{'_'.join(name.split('/')[2:])}_reds4": Derived(name, {}) for name in EXPERIMENTS},
    f"{MEMORY}/pixpatch_pcd": Derived(
        PIXWISE,
        {
            **memory("MemoryEDVR", type="pixpatch", mem_dim=8),
            "network_g.with_tsa": False,
            "datasets.train.use_hflip": True,
            "path.pretrain_network_g.stage": None,
            "path.strict_load_g": True,
            **NOTHING_FROZEN,
            **one_period(300000),
            "train.losses.pixel.reduction": "mean",
            "train.optim_g.lr": 4e-4,
            "val.draw_memory": 4,
        },
    ),
}


# --- MemoryPrediction ------------------------------------------------------------------------------

PREDICTION = "train/MemoryPrediction/unet_spatial_weight_pixsim_humaneva"
OF_PREDICTION = {  # all else has its default
    "model_type": "PredictionModel",
    **within("datasets.train", type="HumanEvaDataset", dataroot="datasets/HumanEva", partition="train"),
    **within("datasets.val", type="HumanEvaDataset", dataroot="datasets/HumanEva", partition="val"),
    **within("datasets.val", name="HumanEva-val", samples_per_clip=4),
    "network_g.type": "MemoryPrediction",
    **within("train", total_iter=500000, reference_batch=1),
    "train.losses.pixel.type": "L1Loss",
    **within("train.optim_g", type="Adam", lr=1e-3),
    **within("val", batch_size=32, val_freq=100),
    "val.metrics.l1.type": "calculate_l1",
    "val.metrics.psnr.type": "calculate_psnr",
    FIRST_METRIC: "l1",
    "logger.save_checkpoint_freq": 1000,
}
PREDICTION_VARIANTS = {
    "resnet_pixsim_1by1": within("network_g", encoder="resnet"),
    "resnet_pixsim_1by1_flat2d_stride1": within("network_g", encoder="resnet", flat2d=1),
    "resnet_pixsim_1by1_flat2d_stride2": within("network_g", encoder="resnet", flat2d=2),
    "unet_embedding_conv": within("network_g", embedding="Conv"),
    "unet_embedding_fc": within("network_g", embedding="FC", H=64, W=64),
    "unet_flat_stride1": within("network_g", flat2d=1),
    "unet_flat_stride2": within("network_g", flat2d=2),
    "unet_opticalflow": {
        "datasets.train.with_flow": True,
        "datasets.val.with_flow": True,
        "network_g.num_out_ch": 2,
        "prediction.test_type": "opticalflow",
    },
    "unet_qssep": within("network_g", QSsep=True),
    "unet_skipconnection_all": within("network_g", noskip=[False, False, False]),
    "unet_skipconnection_last": within("network_g", noskip=[True, True, False]),
    "unet_spatial_weight_pixwise": within("network_g", read="pixwise"),
    "unet_subtract": within("prediction", test_type="subtract"),
    "unet_wsupervised": within("prediction", wsupervised=0.1),
}
CHARADES = {
    **within("datasets.train", type="CharadesDataset", dataroot="datasets/Charades"),
    **within("datasets.val", type="CharadesDataset", dataroot="datasets/Charades"),
    **within("datasets.val", name="Charades-val", samples_per_clip=1),
    "val.val_freq": 1000,
}
TEST_SETS = {
    "humaneva": within("datasets.test", name="HumanEva-test", partition="test", samples_per_clip=10),
    "charades": within("datasets.test", name="Charades-test", partition="test"),
}

ON_HUMANEVA = {PREDICTION: Derived(None, OF_PREDICTION)} | {
    f"train/MemoryPrediction/{name}_humaneva": Derived(PREDICTION, changes)
    for name, changes in PREDICTION_VARIANTS.items()
}
PREDICTIONS = ON_HUMANEVA | {name.replace("humaneva", "charades"): Derived(name, CHARADES) for name in ON_HUMANEVA}


def prediction_test(training: str) -> Derived:
    changes = TEST_SETS[training.rpartition("_")[2]]
    if "wsupervised" in training:  # a test has no use for the weight of a loss
        changes = changes | {"prediction.wsupervised": 0}
    return Derived(training, changes)


PREDICTION_TESTS = {name.replace("train/", "test/"): prediction_test(name) for name in PREDICTIONS}

DERIVED = VARIANTS | MEMORY_EDVR | PREDICTIONS | PREDICTION_TESTS
