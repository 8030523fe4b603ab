"""Rename keys of older option files: BasicSR 1.0 to 1.3, its first form of 2020, EDVR and mmsr of 2019."""

import logging
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

from vsr.config.merging import put
from vsr.config.reader import Mark, Node

log = logging.getLogger(__name__)

# {old path: new path}; '*' matches every key of a level. Sections are moved before their keys.
MOVES = {
    "model": "model_type",
    "network_G": "network_g",
    "network_D": "network_d",
    "use_tb_logger": "logger.use_tb_logger",
    "suffix": "val.suffix",  # in files for tests
    "save_img": "val.save_img",
    "path.pretrain_model_g": "path.pretrain_network_g",
    "path.pretrain_model_G": "path.pretrain_network_g",
    "path.pretrain_model_d": "path.pretrain_network_d",
    "path.pretrain_model_D": "path.pretrain_network_d",
    "path.strict_load": "path.strict_load_g",
    "path.param_key": "path.param_key_g",  # NAFNet
    "datasets.*.dataroot_GT": "datasets.*.dataroot_gt",
    "datasets.*.dataroot_HR": "datasets.*.dataroot_gt",
    "datasets.*.dataroot_LQ": "datasets.*.dataroot_lq",
    "datasets.*.dataroot_LR": "datasets.*.dataroot_lq",
    "datasets.*.N_frames": "datasets.*.num_frame",
    "datasets.*.GT_size": "datasets.*.gt_size",
    "datasets.*.HR_size": "datasets.*.gt_size",
    "datasets.*.n_workers": "datasets.*.num_worker_per_gpu",
    "datasets.*.num_worker": "datasets.*.num_worker_per_gpu",
    "datasets.*.meta_info": "datasets.*.meta_info_file",  # Real-ESRGAN
    "datasets.*.use_flip": "datasets.*.use_hflip",  # also NAFNet
    "train.manual_seed": "manual_seed",
    "train.val_freq": "val.val_freq",
    "train.niter": "train.total_iter",
    "train.ft_tsa_only": "train.tsa_iter",
    "train.fix_iter": "train.fix_flow",
    "train.D_update_ratio": "train.net_d_iters",
    "train.D_init_iters": "train.net_d_init_iters",
    "train.lr_G": "train.optim_g.lr",
    "train.lr_g": "train.optim_g.lr",
    "train.weight_decay_G": "train.optim_g.weight_decay",
    "train.weight_decay_g": "train.optim_g.weight_decay",
    "train.beta_g": "train.optim_g.betas",
    "train.lr_D": "train.optim_d.lr",
    "train.lr_d": "train.optim_d.lr",
    "train.weight_decay_D": "train.optim_d.weight_decay",
    "train.weight_decay_d": "train.optim_d.weight_decay",
    "train.beta_d": "train.optim_d.betas",
    "train.lr_steps": "train.scheduler.milestones",
    "train.lr_gamma": "train.scheduler.gamma",
    "train.T_period": "train.scheduler.periods",
    "train.eta_min": "train.scheduler.eta_min",
    "train.restart_weights": "train.scheduler.restart_weights",
    "train.pixel_weight": "train.pixel_opt.loss_weight",
    "train.feature_criterion": "train.perceptual_opt.criterion",
    "train.feature_weight": "train.perceptual_opt.perceptual_weight",
    "train.gan_type": "train.gan_opt.gan_type",
    "train.gan_weight": "train.gan_opt.loss_weight",
    "train.perceptual_opt.norm_img": "train.perceptual_opt.range_norm",
}


def move_keys(root: Node, problems: list[str]) -> None:
    """Move all keys of the table, and log each move."""
    for old, new in MOVES.items():
        move(root, old, new, problems)


def move(root: Node, old: str, new: str, problems: list[str], *, tell: bool = True) -> None:
    """Move the value at path ``old`` below ``root`` to path ``new``; it keeps its mark. ``tell``: log the move."""
    for path in find_paths(root, old.split(".")):
        keys = filled(new, path)
        value, mark = root.section(*path[:-1]).take(path[-1])
        if tell:
            log.info("%s: read as %s", mark, ".".join(keys))
        put(root, keys, value, mark, problems)


def filled(pattern: str, path: Sequence[str]) -> list[str]:
    """Return the keys of a pattern. Each '*' becomes the key that ``path`` has at the same level."""
    return [path[level] if key == "*" else key for level, key in enumerate(pattern.split("."))]


def ignore(node: Node, keys: Iterable[str], reason: str) -> None:
    """Remove the given keys from a mapping, if it has them, and log the reason."""
    for key in [key for key in keys if key in node]:
        log.info("%s: ignored: %s", node.take(key)[1], reason)


def rename(node: Node, key: str, names: Mapping[str, str]) -> None:
    """Replace the value of a key if it is one of these names, and log that."""
    value = node.get(key)
    if isinstance(value, str) and value in names:
        log.info("%s: %s is read as %s", node.where(key), value, names[value])
        node[key] = names[value]


def overrule(root: Node, keys: Sequence[str], value: Any, mark: Mark) -> None:
    """Set a value like ``put``, but replace one that is there, and log that."""
    for path in find_paths(root, keys):
        old, there = root.section(*path[:-1]).take(path[-1])
        if old != value:
            log.info("%s: overruled by %s", there, mark)
    put(root, keys, value, mark, [])


def allow_small(dataset: Node, program: str) -> None:
    """Default enlarge_small to true, because the data set of ``program`` accepts images smaller than gt_size."""
    if "enlarge_small" not in dataset:
        mark = dataset.where("type")
        reason = f"{program} takes images that are smaller than the crop"
        log.info("%s: is read with enlarge_small: true, as %s", mark, reason)
        dataset.put("enlarge_small", True, mark)


def type_of_set(root: Node | None, name: str) -> Any:
    """Return the type of the data set under a key of ``datasets``; None if there is none."""
    return root.at("datasets", name, "type") if root else None


def find_paths(root: Node, keys: Sequence[str]) -> list[tuple[str, ...]]:
    """Return the paths below ``root`` that match a pattern."""
    found: list[tuple[tuple[str, ...], Any]] = [((), root)]
    for key in keys:
        found = [
            ((*path, name), node[name])
            for path, node in found
            if isinstance(node, Node)
            for name in (node if key == "*" else [key])
            if name in node
        ]
    return [path for path, _ in found]
