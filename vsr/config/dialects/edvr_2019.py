"""Translate option files of EDVR and mmsr of 2019, and of BasicSR's first form of 2020, beyond renamed keys.

``renames`` is applied first: it renames all keys except the arguments of networks, which are renamed here.
"""

import logging
from collections.abc import Sequence
from itertools import accumulate
from typing import Any

from vsr.config.dialects.renames import allow_small, find_paths, ignore, move, rename, type_of_set
from vsr.config.merging import put
from vsr.config.reader import Node, mapping, show

log = logging.getLogger(__name__)

_MODELS = {
    "sr": "SRModel",
    "srgan": "SRGANModel",
    "srragan": "ESRGANModel",
    "video_base": "EDVRModel",
    "VideoSR_base": "EDVRModel",
    "VSR_base": "EDVRModel",
}
_SETS = {
    "LQGT": "PairedImageDataset",
    "LRHR": "PairedImageDataset",
    "LQ": "SingleImageDataset",
    "LR": "SingleImageDataset",
    "REDS": "REDSDataset",
    "Vimeo90K": "Vimeo90KDataset",
    "video_test": "VideoTestDataset",
}
_NETWORKS = {
    "RRDB_net": "RRDBNet",
    "discriminator_vgg_128": "VGGStyleDiscriminator",
    "discriminator_vgg_256": "VGGStyleDiscriminator",
}
_ARGUMENTS = {
    "which_model_G": "type",
    "which_model_D": "type",
    "in_nc": "num_in_ch",
    "out_nc": "num_out_ch",
    "nf": "num_feat",
    "nb": "num_block",
    "gc": "num_grow_ch",
    "nframes": "num_frame",
    "groups": "deformable_groups",
    "front_RBs": "num_extract_block",
    "back_RBs": "num_reconstruct_block",
    "center": "center_frame_idx",
    "predeblur": "with_predeblur",
    "HR_in": "hr_in",
    "w_TSA": "with_tsa",
}
# Former arguments of networks: the values that correspond to vsr's networks.
_FIXED: dict[str, tuple[Any, ...]] = {
    "mode": ("CNA",),
    "group": (1,),
    "act_type": ("leakyrelu",),
    "norm_type": (None, "batch"),  # batch: in the discriminators only
}
_SCHEDULES = {
    "MultiStepLR_Restart": "MultiStepRestartLR",
    "CosineAnnealingLR_Restart": "CosineAnnealingRestartLR",
}
_CRITERIA = {"l1": "L1Loss", "l2": "MSELoss", "cb": "CharbonnierLoss"}
_DERIVED = ("data_type", "phase", "scale", "reverse", "dataroot_ref", "dataroot_HR_bg", "metric_mode")  # keys of sets
_BOTH = ("network_g", "network_d")

# Overrides cannot use these keys, because their meaning depends on other keys. {key: vsr's keys to use instead}.
_ALONE = {
    "pixel_criterion": "train.losses.pixel, with type, reduction and eps",
    "gan_type": "train.losses.gan.gan_type and train.relativistic",
    "restart_weights": "train.scheduler.restart_weights, which start with the weight of the first period",
    **dict.fromkeys(("beta1", "beta2", "beta1_G", "beta2_G"), "train.optim_g.betas, with both values"),
    **dict.fromkeys(("beta1_D", "beta2_D"), "train.optim_d.betas, with both values"),
}


def refuse_overrides(root: Node, problems: list[str]) -> None:
    """Report keys in an override whose meaning depends on other keys; call it before keys are moved."""
    train = root.section("train")
    for key in [key for key in train if key in _ALONE]:
        _, mark = train.take(key)
        where = "a file with a base" if mark.line else "an override"
        problems.append(f"{mark}: expected vsr's key in {where}, got {key} of 2019. Use {_ALONE[key]}.")


def rename_arguments(root: Node, problems: list[str]) -> None:
    """Rename the arguments in an override's ``network_G``; call it before keys are moved."""
    for key in ("network_G", "network_D"):
        network = root.section(key)
        if f"which_model_{key[-1]}" not in network:  # else it is translated later
            for old, new in _ARGUMENTS.items():
                move(network, old, new, problems)


def gpus_of_2019(layers: Sequence[Node]) -> int | None:
    """Return the number of GPUs that the layers set last; None unless a layer has the format of 2019 or 2020."""
    signs = ("network_G.which_model_G", "datasets.*.n_workers", "datasets.*.num_worker")
    if not any(find_paths(layer, sign.split(".")) for layer in layers for sign in signs):
        return None
    return next((_gpus(layer) for layer in reversed(layers) if "gpu_ids" in layer or "num_gpu" in layer), 1)


def _gpus(root: Node) -> int:
    gpus = root.get("gpu_ids") if "gpu_ids" in root else root.get("num_gpu")
    return max(1, len(gpus)) if isinstance(gpus, list) else gpus if isinstance(gpus, int) and gpus > 0 else 1


def translate_batches(root: Node, problems: list[str], *, gpus: int | None = None) -> None:
    """Translate ``batch_size``, the total over all GPUs. Call it before ``move_keys``, as old keys identify the format.

    ``gpus`` is the base's number of GPUs if ``root`` overrides an old file. train.reference_batch then stays unchanged.
    """
    count = gpus or _gpus(root)
    for name, dataset in root.section("datasets").items():
        if not isinstance(dataset, Node) or "batch_size" not in dataset:
            continue
        own = "gpu_ids" in root or "n_workers" in dataset or "num_worker" in dataset
        if not own and gpus is None:
            continue
        value, mark = dataset.take("batch_size")
        if not isinstance(value, int) or isinstance(value, bool) or value % count:
            text = f"expected a multiple of the {count} GPUs of the file, got {show(value)}. Write batch_size_per_gpu."
            problems.append(f"{mark}: {text}")
            continue
        log.info("%s: the total of %d GPUs is read as batch_size_per_gpu: %d", mark, count, value // count)
        put(dataset, ["batch_size_per_gpu"], value // count, mark, problems)
        if own and name == "train" and isinstance(root.get("train"), Node):
            put(root, ["train", "reference_batch"], value, mark, problems)


def translate_2019(root: Node, problems: list[str], *, over: Node | None = None, old_base: bool = False) -> None:
    """Translate a file of 2019 or 2020, or an override for such a file, in place to the keys of BasicSR 1.4.

    ``over`` is the translated file that ``root`` is merged into. ``old_base`` says whether it had the old format.
    """
    old = any(f"which_model_{key[-1].upper()}" in root.section(key) for key in _BOTH)
    if old:
        for key in _BOTH:
            if isinstance(root.get(key), Node):
                _network(root[key], root.get("scale"), problems)
    if old or old_base:
        _sets(root, problems, None if old else over)
    rename(root, "model_type", _MODELS)
    train = root.section("train")
    _optimizers(train, problems)
    _schedule(train, problems)
    _pixel_loss(train, root.get("model_type"), problems)
    _other_losses(root, train, problems)
    if old and not any(find_paths(each, ["val", "metrics"]) for each in (root, over or root)):
        _metrics(root, problems)


def _network(network: Node, scale: Any, problems: list[str]) -> None:
    for old, new in _ARGUMENTS.items():
        move(network, old, new, problems, tell=False)
    log.info("%s: arguments read as %s", network.mark, ", ".join(network))
    for key, expected in _FIXED.items():
        if key in network:
            value, mark = network.take(key)
            if value not in expected:
                text = f"expected {' or '.join(map(show, expected))}, as in vsr's networks, got {show(value)}."
                problems.append(f"{mark}: {text} Use another network.")
    if network.get("type") == "discriminator_vgg_256":
        network.put("input_size", 256, network.where("type"))
    if "scale" in network and network["scale"] == scale and network.get("type") != "RRDBNet":
        network.take("scale")  # added by the old loader
    rename(network, "type", _NETWORKS)
    if network.get("type") == "RRDBNet":
        move(network, "upscale", "scale", problems, tell=False)
        if network.get("scale") in (1, 2):  # that code does not unshuffle its input
            network.put("unshuffle", False, network.where("type"))


def _sets(root: Node, problems: list[str], over: Node | None) -> None:
    for name, dataset in root.section("datasets").items():
        if not isinstance(dataset, Node) or (over is not None and not _changes_old_set(name, dataset, over)):
            continue
        if isinstance(dataset.get("mode"), str) and dataset["mode"].endswith("_mc"):
            log.info("%s: memcached is read as disk: vsr reads the files", dataset.where("mode"))
            dataset["mode"] = dataset["mode"].removesuffix("_mc")
        move(dataset, "mode", "type", problems, tell=False)
        if name == "train" and dataset.get("type") in ("LQGT", "LRHR"):
            allow_small(dataset, "the code of 2019")
        rename(dataset, "type", _SETS)
        rename(dataset, "padding", {"new_info": "reflection_circle"})
        border_mode, mark = dataset.take("border_mode") if "border_mode" in dataset else (False, None)
        if border_mode:
            instead = "windows are padded with frames of the clip"
            problems.append(f"{mark}: expected false, got {show(border_mode)}. Remove it: {instead}.")
        has_no_subset = dataset.get("subset_file") is None and over is None
        lists = ["cache_keys", "subset_file"] if has_no_subset else ["cache_keys"]
        ignore(dataset, lists, "vsr searches the dataroots for files")
        move(dataset, "subset_file", "meta_info_file", problems)
        ignore(dataset, _DERIVED, "it follows from the other keys")
        _crops(root, dataset)


def _changes_old_set(name: str, dataset: Node, over: Node) -> bool:
    """Return whether a section is about a set of 2019. Users' own sets may have arguments such as ``mode``."""
    kind = dataset.get("type") or type_of_set(over, name)
    return kind is None or kind in _SETS.values()


def _crops(root: Node, dataset: Node) -> None:
    """Set scale 1 if LQ and GT have the same size: EDVR's deblurring, for which that code ignored the scale."""
    size = dataset.get("LQ_size")
    ignore(dataset, ["LQ_size"], "it follows from gt_size and scale")
    if size is not None and size == dataset.get("gt_size") and root.get("scale") != 1:
        log.info("%s: changed to 1, as LQ and GT have the same size", root.where("scale"))
        root.put("scale", 1, root.where("scale"))


def _optimizers(train: Node, problems: list[str]) -> None:
    """Translate the arguments of Adam, the only optimiser of that code; beta2 is 0.999 by default, as in PyTorch."""
    for which, keys in {"g": (("beta1_G", "beta2_G"), ("beta1", "beta2")), "d": (("beta1_D", "beta2_D"),)}.items():
        for first, second in keys:
            if first not in train:
                continue
            beta, mark = train.take(first)
            other = train.take(second)[0] if second in train else 0.999
            log.info("%s: read as optim_%s.betas: [%s, %s]", mark, which, show(beta), show(other))
            put(train, [f"optim_{which}", "betas"], [beta, other], mark, problems)
        optimizer = train.get(f"optim_{which}")
        if isinstance(optimizer, Node) and "type" not in optimizer and not train.on_path:
            optimizer.put("type", "Adam", optimizer.mark)


def _schedule(train: Node, problems: list[str]) -> None:
    """Translate schedules with ``restarts``, the ends of all periods except the last.

    In that code ``restart_weights`` start with the second period.
    """
    keeps = "keeps" if train.get("clear_state") else "always keeps"
    ignore(train, ["clear_state"], f"a restart {keeps} the state of the optimizer")
    if "lr_scheme" not in train:
        return
    kind, mark = train.take("lr_scheme")
    kind = _SCHEDULES.get(kind, kind) if isinstance(kind, str) else kind
    log.info("%s: read as scheduler.type: %s", mark, show(kind))
    put(train, ["scheduler", "type"], kind, mark, problems)
    scheduler = train.get("scheduler")
    if not isinstance(scheduler, Node):
        return
    restarts, mark = train.take("restarts") if "restarts" in train else (None, mark)
    if kind == "CosineAnnealingRestartLR":
        periods, weights = scheduler.get("periods"), scheduler.get("restart_weights")
        if not isinstance(periods, list) or not all(type(period) is int for period in periods):
            return
        changed = not mark.is_override and mark.place[:2] != scheduler.where("periods").place[:2]  # by another layer
        if restarts is not None and changed:
            log.info("%s: ignored: the restarts follow from %s", mark, scheduler.where("periods"))
        elif restarts is not None and restarts != list(accumulate(periods))[:-1]:
            problems.append(f"{mark}: expected the sums of T_period {show(periods)}, got {show(restarts)}. Correct it.")
        if weights is None or (isinstance(weights, list) and (changed or len(weights) == len(periods) - 1)):
            at = scheduler.where("restart_weights" if weights is not None else "periods")
            log.info("%s: added the weight of the first period, 1, to restart_weights", at)
            scheduler.put("restart_weights", [1, *(weights or [1] * (len(periods) - 1))], at)
    elif restarts:  # MultiStepLR
        weights = scheduler.get("restart_weights") or [1] * (len(restarts) if isinstance(restarts, list) else 0)
        if not isinstance(restarts, list) or not isinstance(weights, list):
            problems.append(f"{mark}: expected lists of restarts and of restart_weights, got {show(restarts)}.")
            return
        log.info("%s: MultiStepLR with restarts is read as MultiStepRestartLR", mark)
        scheduler["type"] = "MultiStepRestartLR"
        scheduler.put("restarts", [0, *restarts], mark)
        scheduler.put("restart_weights", [1, *weights], mark)
    else:
        ignore(scheduler, ["restart_weights"], "there are no restarts")


def _pixel_loss(train: Node, model: Any, problems: list[str]) -> None:
    """Translate ``pixel_criterion``: ``cb`` is a sum with eps 1e-6; video models also sum ``l1`` and ``l2``."""
    if "pixel_criterion" not in train:
        return
    name, mark = train.take("pixel_criterion")
    kind = _CRITERIA.get(name, name) if isinstance(name, str) else name
    summed = name == "cb" or model == "EDVRModel"
    entries: dict[str, Any] = {"type": kind, "reduction": "sum" if summed else "mean"}
    if name == "cb":
        entries["eps"] = 1e-6
    log.info("%s: read as pixel_opt: {%s}", mark, ", ".join(f"{key}: {value}" for key, value in entries.items()))
    for key, value in entries.items():
        put(train, ["pixel_opt", key], value, mark, problems)


def _other_losses(root: Node, train: Node, problems: list[str]) -> None:
    """Translate the other losses: VGG19 features before its last ReLU; a weight of 0 means no loss."""
    for slot, weight, entries in (
        ("pixel_opt", "loss_weight", {}),
        ("perceptual_opt", "perceptual_weight", {"type": "PerceptualLoss"}),
        ("gan_opt", "loss_weight", {"type": "GANLoss"}),
    ):
        loss = train.get(slot)
        if not isinstance(loss, Node) or train.on_path or (entries and "type" in loss):
            continue
        for key, value in entries.items():
            loss.put(key, value, loss.mark)
        if loss.get(weight) == 0:
            log.info("%s: 0 is read as no loss", loss.where(weight))
            train.take(slot)
        elif slot == "perceptual_opt" and "layer_weights" not in loss:
            loss.put("layer_weights", mapping(loss.mark, conv5_4=1), loss.mark)
        elif slot == "gan_opt":
            _gan_type(root, loss, problems)


def _gan_type(root: Node, loss: Node, problems: list[str]) -> None:
    name, mark = loss.get("gan_type"), loss.where("gan_type")
    if name == "wgan-gp":
        problems.append(f"{mark}: expected gan, ragan or lsgan, got 'wgan-gp'. Use gan_type: wgan_softplus with R1.")
    elif name in ("gan", "ragan"):
        relativistic = " and relativistic" if name == "ragan" else ""
        log.info("%s: %s is read as vanilla%s", mark, name, relativistic)
        loss["gan_type"] = "vanilla"
        if relativistic:
            root["model_type"] = "ESRGANModel"


def _metrics(root: Node, problems: list[str]) -> None:
    """Add PSNR, which the old code always measured. Images lose a border of ``scale`` pixels, video frames none."""
    video = root.get("model_type") == "EDVRModel"
    border = root.get("crop_border")
    if not isinstance(border, int):
        border = 0 if video or not isinstance(root.get("scale"), int) else root["scale"]
    mark = root.where("model_type")
    log.info("%s: added PSNR with a border of %d pixels to val.metrics, as in that code", mark, border)
    psnr = mapping(mark, type="calculate_psnr", crop_border=border, test_y_channel=False)
    put(root, ["val", "metrics", "psnr"], psnr, mark, problems)
