"""Find the clips and the checkpoints in the folders that FMA-Net's official code reads and writes."""

import os
from pathlib import Path

from vsr.utils.names import BEST_WEIGHTS, MODELS

REDS4 = frozenset(("000", "011", "015", "020"))
REDS_FRAMES = 100  # of each clip
_FRAME_SUFFIXES = (".png", ".jpg", ".jpeg", ".bmp", ".tif", ".tiff", ".webp")


def _names(folder: str) -> list[str]:
    """Return the visible names in a folder; none if it cannot be listed, which the data set reports."""
    try:
        return [name for name in os.listdir(os.path.expanduser(folder)) if not name.startswith((".", "@"))]
    except OSError:
        return []


def _subfolders(folder: str) -> list[str]:
    return [name for name in _names(folder) if os.path.isdir(os.path.expanduser(f"{folder}/{name}"))]


def clips_root(root: str, scale: int) -> str:
    """Return the folder that holds the clips: the official code nests them as in ROOT/train/train_blur_bicubic/X4."""
    while True:
        inside = _subfolders(root)
        inside = [f"X{scale}"] if f"X{scale}" in inside else inside
        if len(inside) != 1 or not _subfolders(f"{root}/{inside[0]}"):
            return root
        root = f"{root}/{inside[0]}"


def clip_lengths(root: str, scale: int) -> dict[str, int]:
    """Return the number of frames of each clip below a root."""
    folder = clips_root(root, scale)
    return {
        clip: sum(name.lower().endswith(_FRAME_SUFFIXES) for name in _names(f"{folder}/{clip}"))
        for clip in _subfolders(folder)
    }


def is_prepared_reds(root: str) -> bool:
    """Return whether `vsr data prepare reds` has written this folder, which may have fewer clips and frames."""
    return "meta_info_REDS_GT.txt" in _names(root)


def official_folder(save_dir: str, stage: int) -> str:
    return f"{save_dir}/model_stage{stage}"


def official_weights(save_dir: str, stage: int, *endings: str) -> str | None:
    """Return the first checkpoint that exists, such as model_R_best.pt for 'best'; that of Net^D lies beside it."""
    files = (f"{official_folder(save_dir, stage)}/model_{'D' if stage == 1 else 'R'}_{end}.pt" for end in endings)
    return next((file for file in files if os.path.isfile(os.path.expanduser(file))), None)


def run_name(stage: int) -> str:
    return f"FMANet_stage{stage}"


def has_run(save_dir: str, stage: int) -> bool:
    """Return whether vsr has trained this stage."""
    return bool(_names(f"{save_dir}/{run_name(stage)}/{MODELS}"))


def best_of_stage_1(save_dir: str) -> str:
    return f"{save_dir}/{run_name(1)}/{MODELS}/{BEST_WEIGHTS}"


def advice_on_stage_1(missing: Path) -> str:
    """Return what to do if a missing checkpoint is the one from which stage 2 of an experiment.cfg starts; else ''."""
    if missing.parts[-3:] != (run_name(1), MODELS, BEST_WEIGHTS):
        return ""
    save_dir = missing.parents[2].as_posix()
    return (
        "Stage 2 starts from stage 1: train that first, with --set training.stage=1, or put its official "
        f"model_D_best.pt into {official_folder(save_dir, 1)}. To fine-tune the official weights, put both files into "
        f"{official_folder(save_dir, 2)}, and set finetuning = True."
    )
