"""The recipes that are compared, how both sides shrink them, and the choices in which they are known to differ."""

import itertools
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, replace
from typing import Any, Literal

from torch import nn

from benchmarks.lock_step.material import SIDE, TWO_FRAMES

Changes = Mapping[str, Any]  # of an option file, by dotted keys

SPYNET = "spynet.pth"  # random weights that both sides load
VGG = "vgg19.pth"
SPYNET_CHANNELS = (8, 4, 8, 4, 2, 2)  # from the input of a level to its flow
VGG_CHANNELS = (8, 16, 32, 64, 64)  # of its five blocks: an eighth of the real ones

# Where vsr knowingly differs. ``theirs.py`` can make the authors' program take each of these choices as vsr does.
CHOICES = {
    "border": "a tap at exactly -1 has no gradient, as in the authors' CUDA kernel and unlike in torchvision",
    "ema": "stage 2 starts from the EMA of stage 1",
    "halving": "stage 2 halves its rates at the milestones",
    "moments": "stage 2 starts with new moments of Adam",
    "floor": "the factor on SpyNet's rate also applies to eta_min",
}


@dataclass(frozen=True, kw_only=True)
class Recipe:
    """A shipped recipe, and the authors' option file for the same training.

    Args:
        ours: The recipe, below options/train.
        program: Whose code trains ``theirs``.
        theirs: The authors' file, in their checkout.
        shrink: Changes of both files.
        our_changes: Further changes, whose keys only vsr has.
        after: The key of the earlier stage.
        choices: Keys of ``CHOICES``.
        processes: Of the authors' program. vsr has one, and fits the batch if the authors have more.
        float32: vsr runs untouched, in float32. The authors' side always runs in float64.
        stored_steps: The length of the run whose losses the tests hold; 0: they hold none.
    """

    title: str
    ours: str
    program: Literal["basicsr", "nafnet", "fmanet"]
    theirs: str
    shrink: Changes
    our_changes: Changes = field(default_factory=dict)
    after: str | None = None
    choices: tuple[str, ...] = ()
    processes: int = 1
    float32: bool = False
    stored_steps: int = 0


def _below(section: str, **values: Any) -> dict[str, Any]:
    return {f"{section}.{key}": value for key, value in values.items()}


_CROPS = _below("datasets.train", gt_size=32)
_EDVR = _CROPS | _below("network_g", num_feat=8, deformable_groups=2, num_extract_block=1, num_reconstruct_block=1)
_NAFNET = _CROPS | _below("network_g", width=8, enc_blk_nums=[1, 2], dec_blk_nums=[1, 1], train_size=[1, 3, 32, 32])
_NAFSSR = {
    **_below("datasets.train", gt_size_h=32, gt_size_w=64),
    **_below("network_g", width=8, num_blks=3, train_size=[1, 6, 8, 16]),
}
_FMANET = {
    **_CROPS,
    **_below("datasets.train", batch_size_per_gpu=2),
    **_below("network_g", dim=6, num_RDB=1, growth_rate=4, num_dense_layer=1, num_flow=3, num_FRMA=2),
    **_below("network_g", num_transformer_block=1, num_heads=2),
}
_BASICVSR = {
    **_below("datasets.train", gt_size=SIDE, num_frame=3, batch_size_per_gpu=1),
    **_below("datasets.val", dataroot_gt=f"{TWO_FRAMES}/gt", dataroot_lq=f"{TWO_FRAMES}/lq"),
    **_below("network_g", num_feat=8, num_block=1, spynet_path=SPYNET),
}
_ESRGAN = {
    **_below("datasets.train", batch_size_per_gpu=2),
    **_below("network_g", num_feat=8, num_block=1, num_grow_ch=4),
    "network_d.num_feat": 4,
    "path.pretrain_network_g": None,
}

# The stored lengths are the shortest at which the periods and the milestones are whole steps.
RECIPES = {
    "edvr_1": Recipe(
        title="EDVR-M, stage 1",
        ours="EDVR/edvr_m_x4_reds_wotsa.yml",
        program="basicsr",
        theirs="options/train/EDVR/train_EDVR_M_x4_SR_REDS_woTSA.yml",
        shrink=_EDVR,
        choices=("border",),
        stored_steps=24,
    ),
    "edvr_2": Recipe(
        title="EDVR-M, stage 2",
        ours="EDVR/edvr_m_x4_reds.yml",
        program="basicsr",
        theirs="options/train/EDVR/train_EDVR_M_x4_SR_REDS.yml",
        shrink=_EDVR,
        after="edvr_1",
        choices=("border", "ema"),
        stored_steps=24,
    ),
    "fmanet_1": Recipe(
        title="FMA-Net, stage 1",
        ours="FMANet/stage1_reds_x4.yml",
        program="fmanet",
        theirs="experiment.cfg",
        shrink=_FMANET,
        stored_steps=40,
    ),
    "fmanet_2": Recipe(
        title="FMA-Net, stage 2",
        ours="FMANet/stage2_reds_x4.yml",
        program="fmanet",
        theirs="experiment.cfg",
        shrink=_FMANET,
        after="fmanet_1",
        choices=("halving", "moments"),
        stored_steps=40,
    ),
    "nafnet": Recipe(
        title="NAFNet w32",
        ours="NAFNet/nafnet_w32_gopro.yml",
        program="nafnet",
        theirs="options/train/GoPro/NAFNet-width32.yml",
        shrink=_NAFNET,
        stored_steps=20,
    ),
    "nafssr_t": Recipe(
        title="NAFSSR-T",
        ours="NAFSSR/nafssr_t_x4.yml",
        program="nafnet",
        theirs="options/train/NAFSSR/NAFSSR-T_x4.yml",
        shrink=_NAFSSR,
        stored_steps=20,
    ),
    "nafssr_s": Recipe(
        title="NAFSSR-S",
        ours="NAFSSR/nafssr_s_x4.yml",
        program="nafnet",
        theirs="options/train/NAFSSR/NAFSSR-S_x4.yml",
        shrink=_NAFSSR,
        stored_steps=20,
    ),
    "basicvsr": Recipe(
        title="BasicVSR",
        ours="BasicVSR/basicvsr_reds.yml",
        program="basicsr",
        theirs="options/train/BasicVSR/train_BasicVSR_REDS.yml",
        shrink=_BASICVSR,
        our_changes={"datasets.val.clips": None, "val.weights": "raw"},  # BasicSR never validates its EMA
        choices=("floor",),
        stored_steps=4,
    ),
    "esrgan": Recipe(
        title="ESRGAN",
        ours="RRDBNet/esrgan_x4_div2k.yml",
        program="basicsr",
        theirs="options/train/ESRGAN/train_ESRGAN_x4.yml",
        shrink=_ESRGAN,
        our_changes={"train.losses.perceptual.weights": VGG},
        stored_steps=8,
    ),
}


def _variant(key: str, words: str, **changes: Any) -> Recipe:
    return replace(RECIPES[key], title=f"{RECIPES[key].title}, {words}", **changes)


# A summed loss, a clipped gradient, and a drop path that each process draws for itself.
for _key in ("edvr_1", "nafnet", "nafssr_s"):
    RECIPES[f"{_key}_fitted"] = _variant(_key, "--fit-batch", processes=2, stored_steps=8)
for _key in ("edvr_1", "fmanet_1", "nafnet", "nafssr_s"):
    RECIPES[f"{_key}_float32"] = _variant(_key, "float32", float32=True, stored_steps=0)


def narrow_spynet_level(init: Callable[[nn.Module], None], level: nn.Module) -> None:
    """Build a level of SpyNet with an eighth of its channels, for which neither side has an option."""
    init(level)
    layers = level.basic_module
    for index, (inputs, outputs) in enumerate(itertools.pairwise(SPYNET_CHANNELS)):
        wide = layers[2 * index]  # a ReLU follows each
        layers[2 * index] = nn.Conv2d(inputs, outputs, wide.kernel_size, padding=wide.padding)


def scaled(section: Mapping[str, Any], total: int, steps: int) -> dict[str, Any]:
    """Return a section ``train`` of either side, with its numbers of steps scaled from a run of ``total`` steps."""
    result = dict(section)
    for key, value in section.items():
        if isinstance(value, Mapping):
            result[key] = scaled(value, total, steps)
        elif key in ("periods", "milestones"):
            result[key] = [round(each * steps / total) for each in value]
        elif key in ("total_iter", "T_max"):
            result[key] = round(value * steps / total)
        elif key in ("until", "tsa_iter", "fix_flow"):
            result[key] = max(2, round(value * steps / total))  # at 1, BasicSR would never unfreeze
    return result


def changed(file: dict[str, Any], changes: Changes) -> dict[str, Any]:
    """Apply changes to the content of an option file, in place; return it."""
    for key, value in changes.items():
        *parents, last = key.split(".")
        section = file
        for parent in parents:
            section = section.setdefault(parent, {})
        section[last] = value
    return file


def changes_of_both(recipe: Recipe, steps: int) -> dict[str, Any]:
    """Return what both sides change, besides the numbers of steps in ``train``."""
    return {
        **recipe.shrink,
        "datasets.train.num_worker_per_gpu": 0,
        "val.val_freq": steps,
        "logger.save_checkpoint_freq": steps,
    }
