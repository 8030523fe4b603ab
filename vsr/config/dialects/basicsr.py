"""Translate option files of BasicSR, NAFNet and related programs into vsr's keys.

This module handles their model types, their losses (``pixel_opt`` ...) and the keys that vsr does not need. Older files
are first translated to BasicSR 1.4 by ``renames`` and ``edvr_2019``.
"""

import logging
import re
from typing import Any

import vsr.registry
from vsr.config.dialects.datasets import translate_sets
from vsr.config.dialects.edvr_2019 import refuse_overrides, rename_arguments, translate_2019, translate_batches
from vsr.config.dialects.realesrgan import translate_realesrgan
from vsr.config.dialects.renames import allow_small, find_paths, ignore, move, move_keys, overrule, rename
from vsr.config.merging import put
from vsr.config.own_language import MODEL_TYPES, sets
from vsr.config.reader import Node, OptionError, mapping, show
from vsr.registry import is_own

log = logging.getLogger(__name__)


# Networks of BasicSR that vsr does not have: (purpose, most similar networks of vsr).
ABSENT = {
    "DFDNet": ("restoration of faces", ["RRDBNet"]),
    "HiFaceGAN": ("restoration of faces", ["RRDBNet"]),
    "StyleGAN2Generator": ("generation of faces from noise", ["RRDBNet"]),
    "sr_resnet": ("super-resolution, with batch norm", ["MSRResNet"]),
}

# Keys that vsr ignores: {key path: what vsr does instead}. '*' matches every key of a level.
IGNORED = {
    "distortion": "it follows from scale",
    "gpu_ids": "CUDA_VISIBLE_DEVICES selects the GPUs, torchrun's --nproc_per_node their number",
    "set_CUDA_VISIBLE_DEVICES": "CUDA_VISIBLE_DEVICES selects the GPUs, torchrun's --nproc_per_node their number",
    "num_gpu": "the number of processes is torchrun's --nproc_per_node; a single process uses one GPU, if there is one",
    "dist_params": "torchrun sets address and port; the backend is nccl on GPUs and gloo on CPUs",
    "find_unused_parameters": "vsr's networks use all their parameters in every step",
    "datasets.*.prefetch_mode": "the training loader always prefetches num_prefetch_queue batches per worker",
    "datasets.*.use_shuffle": "training sets are always shuffled, the others never",
    "datasets.*.pin_memory": "memory is pinned if there is a GPU",
    "datasets.*.io_backend.db_paths": "the dataroots are the paths of the LMDBs",
    "datasets.*.io_backend.client_keys": "the dataroots are the paths of the LMDBs",
    "datasets.*.io_backend.readonly": "LMDBs are always opened read-only",
    "datasets.*.io_backend.lock": "reading needs no lock",
    "datasets.*.io_backend.readahead": "readahead is used for LMDBs that fit into memory",
    "datasets.*.persistent_workers": "the workers of training sets are always persistent",
    "val.pbar": "the first process always shows its progress",
    "val.trans_num": "NAFNet's code does not use it either",
    "val.rgb2bgr": "vsr knows the order of channels",
    "val.max_minibatch": "val.tile limits the memory for large images",
    "val.use_image": "metrics always use 8-bit images, as they are saved",
    "train.val_func": "it follows from model_type",
    "train.perceptual_opt.scale": "images are in [0, 1]",
    "path.ignore_resume_networks": "resume_state is a single file with all networks",
    "network_d.syncbn": "each process normalises over its own batch",
    "crop_border": "it is an argument of each metric, val.metrics.NAME.crop_border",
}


def translate(root: Node, problems: list[str], *, over: Node | None = None, gpus_2019: int | None = None) -> None:
    """Translate an option file or an override in place to the keys of ``schema.py``.

    Args:
        root: The file, or the nested mappings of an override.
        problems: Errors are appended to it.
        over: The translated file into which an override, or a file with a base, is merged.
        gpus_2019: The number of GPUs that share the ``batch_size`` of ``over``, if that was a file of 2019 or 2020.
    """
    if is_own(vsr.registry.MODELS, root.get("model_type")):  # it may have the name of one of BasicSR's classes
        name, mark = root.take("model_type")
        translate(root, problems, over=over, gpus_2019=gpus_2019)
        root.put("model_type", name, mark)
        return
    if over is not None:
        refuse_overrides(root, problems)
        rename_arguments(root, problems)
    translate_batches(root, problems, gpus=gpus_2019)
    move_keys(root, problems)
    if root.get("manual_seed", 0) is None:
        _, mark = root.take("manual_seed")
        log.info("%s: null is read as the default, 0: vsr's runs are always reproducible", mark)
        if over is not None:
            root.put("manual_seed", 0, mark)
    translate_2019(root, problems, over=over, old_base=gpus_2019 is not None)
    translate_realesrgan(root, over)
    if over is None:
        _count_reference_batch(root)
    train = root.get("train")
    merges = over is not None and isinstance(train, Node) and train.on_path
    below = over.get("train") if over is not None and merges else None  # the section that train is merged into
    if root.get("model_type") == "ImageRestorationModel":
        _read_as_nafnet(root, over)
        _clip_as_nafnet(train, below, problems)
    elif over is not None and isinstance(train, Node) and "use_grad_clip" in train:
        _clip_as_nafnet(train, below, problems)
    if root.get("model_type") == "ESRGANModel" and isinstance(train, Node):
        log.info("%s: ESRGANModel sets train.relativistic: true", root.where("model_type"))
        train.put("relativistic", True, root.where("model_type"))
    logged = str(root.get("model_type")) in MODEL_TYPES  # vsr's own files may use these spellings: nothing to log
    _drop_idle(root)
    _warn_of_unread(root)
    rename(root, "model_type", MODEL_TYPES)
    _rename_discriminator(root)
    own_network = is_own(vsr.registry.NETWORKS, root.at("network_g", "type"))
    _drop_ignored(root, ours=logged and not own_network)
    translate_sets(root, over)
    _translate_grids(root, problems)
    _translate_tiles(root, problems)
    _fix_edvr(root, problems)
    if logged:
        _fix_scale(root)
    _translate_mode(root, problems, over=over)
    if isinstance(train, Node):
        _gather_freezing(train, (root if over is None else over).at("network_g", "type"), problems, logged=logged)
        _gather_rates(train, below, problems, logged=logged)
        _gather_losses(train, problems, logged=logged)
        _gather_mixing(train, problems)
        _fix_schedule(train)


def refuse_absent(root: Node) -> None:
    """Raise OptionError for a network in ABSENT, instead of reporting all its arguments, unless ``imports`` is set."""
    name = root.at("network_g", "type")
    if not isinstance(name, str) or name not in ABSENT or root.get("imports") or name in vsr.registry.NETWORKS.names():
        return
    purpose, nearest = ABSENT[name]
    mark = root["network_g"].where("type")
    raise OptionError([f"{mark}: expected a network of vsr, got '{name}' ({purpose}). Nearest: {', '.join(nearest)}."])


def _count_reference_batch(root: Node) -> None:
    """Set train.reference_batch to num_gpu x batch_size_per_gpu, the total batch size that the file assumes."""
    train, gpus = root.get("train"), root.get("num_gpu")
    samples = root.at("datasets", "train", "batch_size_per_gpu")
    if not isinstance(train, Node) or "reference_batch" in train or type(gpus) is not int or type(samples) is not int:
        return
    if gpus > 1 and samples > 0:
        mark = root.where("num_gpu")
        log.info("%s: with batch_size_per_gpu: %d read as train.reference_batch: %d", mark, samples, gpus * samples)
        train.put("reference_batch", gpus * samples, mark)


def _read_as_nafnet(root: Node, over: Node | None) -> None:
    """Translate what differs in NAFNet's files: the model type of stereo pairs, and the default of calculate_ssim."""
    types = [each["type"] for each in sets(root) if "type" in each] or [each.get("type") for each in sets(over or root)]
    if "PairedStereoImageDataset" in types:
        log.info("%s: ImageRestorationModel with stereo pairs is read as StereoModel", root.where("model_type"))
        root["model_type"] = "StereoModel"
    _mirror_as_nafnet(root.section("datasets", "train"))
    _sum_outputs_as_nafnet(root)
    for metric in root.section("val", "metrics").values():
        if isinstance(metric, Node) and metric.get("type") == "calculate_ssim" and "ssim3d" not in metric:
            mark = metric.where("type")
            log.info("%s: calculate_ssim is read with ssim3d: true, the default of NAFNet", mark)
            metric.put("ssim3d", True, mark)


def _mirror_as_nafnet(dataset: Node) -> None:
    """NAFNet's data set mirrors the borders of pairs that are smaller than gt_size."""
    is_vsrs = dataset.get("type") == "PairedImageDataset" and not is_own(vsr.registry.DATASETS, dataset["type"])
    if is_vsrs and "dataroot_lq" in dataset:
        allow_small(dataset, "NAFNet")


def _sum_outputs_as_nafnet(root: Node) -> None:
    """NAFNet's model adds up the pixel loss over all images of a list that the network returns."""
    loss = root.section("train", "pixel_opt")
    if is_own(vsr.registry.NETWORKS, root.at("network_g", "type")) and "type" in loss and "output" not in loss:
        log.info("%s: is read with output: all, as NAFNet compares each output with GT", loss.where("type"))
        loss.put("output", "all", loss.where("type"))


def _clip_as_nafnet(train: Any, below: Any, problems: list[str]) -> None:
    """Add the gradient clipping that NAFNet's code applies by default, unless the file sets use_grad_clip: false.

    ``below`` is the section that an override is merged into; its clip_grad is kept.
    """
    if not isinstance(train, Node):
        return
    clips, mark = train.take("use_grad_clip") if "use_grad_clip" in train else (True, train.where("clip_grad"))
    if not isinstance(clips, bool):
        problems.append(f"{mark}: expected true or false, got {show(clips)}. Or write clip_grad: {{norm: 0.01}}.")
    elif not clips and train.on_path:  # remove the setting of the file
        train.put("clip_grad", None, mark)
    elif isinstance(below, Node) and below.get("clip_grad") is not None:
        log.info("%s: clip_grad is kept as it is", mark)
    elif clips and "clip_grad" not in train:
        log.info("%s: set to {norm: 0.01}, the default in NAFNet's code", mark)
        train.put("clip_grad", mapping(mark, norm=0.01), mark)


def _gather_freezing(train: Node, network_type: Any, problems: list[str], *, logged: bool) -> None:
    """Translate EDVR's ``tsa_iter`` and BasicVSR's ``fix_flow`` to train.freeze; null or 0 mean no freezing."""
    for key in [key for key in ("tsa_iter", "fix_flow") if key in train]:
        value, mark = train.take(key)
        if value is None or value == 0:
            if train.on_path:  # remove the setting of the file
                train.put("freeze", None, mark)
            continue
        if train.get("freeze") is not None:
            problems.append(f"{mark}: expected either this or freeze, got both. Keep freeze.")
            continue
        if key == "tsa_iter":
            phase = mapping(mark, **{"except": ["fusion"]}, until=value)
        else:
            extractor = network_type == "IconVSR"  # it contains an EDVR
            phase = mapping(mark, parts=["spynet", "edvr"] if extractor else ["spynet"], until=value)
        if logged:
            log.info("%s: read as train.freeze: {%s}", mark, ", ".join(f"{k}: {show(v)}" for k, v in phase.items()))
        train.put("freeze", phase, mark)


def _translate_mode(root: Node, problems: list[str], *, over: Node | None) -> None:
    """Translate ``train.mode`` to ``train.freeze``, in a file or in an override that is merged into the file ``over``.

    The key is for networks with a memory. ``freeze`` trains only the memory, and all other parameters keep the weights
    of path.pretrain_network_g; ``train.freeze: {until: N}`` is then the first step that trains all of them. ``scratch``
    trains all parameters, and needs no checkpoint. Both set path.strict_load_g: false, so parameters that the
    checkpoint lacks start random, and are logged. An override with scratch or null removes the freezing of the file.
    """
    train = root.section("train")
    if "mode" not in train:
        return
    mode, mark = train.take("mode")
    if mode in ("scratch", None) and "freeze" not in train and over and "pretrained" in over.section("train", "freeze"):
        train.put("freeze", None, mark)  # remove the freezing by the mode of the file
    if mode is None:
        return
    if mode not in ("freeze", "scratch"):
        problems.append(f"{mark}: expected freeze or scratch, got {show(mode)}. Or write train.freeze.")
        return
    if mode == "freeze":
        phase = train.get("freeze")
        others = [key for key in ("tsa_iter", "fix_flow") if train.get(key)]
        if isinstance(phase, Node) and set(phase) - {"until"}:
            others.append("freeze")
        if others:
            problems.append(f"{mark}: expected either this or {others[0]}, got both. Keep one; freeze may have until.")
            return
        train.put("freeze", phase if isinstance(phase, Node) else mapping(mark), mark)
        for key, value in (("except", ["memory"]), ("pretrained", True)):
            put(root, ["train", "freeze", key], value, mark, problems)
    if not any("strict_load_g" in layer.section("path") for layer in (root, over or root)):
        put(root, ["path", "strict_load_g"], False, mark, problems)


def _translate_grids(root: Node, problems: list[str]) -> None:
    """Translate NAFNet's ``val.grids``, overlapping crops of given GT size, to val.tile, whose unit is LQ pixels."""
    val = root.section("val")
    sizes = {}
    for key in ("crop_size_h", "crop_size_w", "crop_size_h_ratio", "crop_size_w_ratio"):
        if key in val:
            sizes[key], mark = val.take(key)
            used = val.get("grids") and not key.endswith("_ratio")
            log.info("%s: %s", mark, "read as val.tile" if used else "ignored: val.tile sets the size of tiles")
    if "grids" not in val:
        return
    value, mark = val.take("grids")
    height, width, scale = sizes.get("crop_size_h"), sizes.get("crop_size_w"), root.get("scale", 1)
    if value is False:
        return
    if value is not True or not all(type(size) is int and size > 0 for size in (height, width, scale)):
        problems.append(f"{mark}: expected false, got {show(value)}. Use val.tile instead, the side of tiles.")
        return
    tile = max(1, min(height, width) // scale)  # type: ignore[type-var]  # all are int
    log.info("%s: crops of %d x %d pixels of GT are read as val.tile: %d", mark, height, width, tile)
    overrule(root, ["val", "tile"], tile, mark)
    if tile <= 32 and "tile_overlap" not in val:
        val.put("tile_overlap", tile // 2, mark)


def _translate_tiles(root: Node, problems: list[str]) -> None:
    """Translate HAT's ``tile``, whose tile_size excludes the padding, to val.tile and val.tile_overlap."""
    tile = root.get("tile", False)
    if tile is None:  # no tiles
        _, mark = root.take("tile")
        if root.on_path and not find_paths(root, ["val", "tile"]):
            put(root, ["val", "tile"], 0, mark, problems)
    if not isinstance(tile, Node):
        return
    ignore(tile, [key for key in tile if key not in ("tile_size", "tile_pad")], "tile has only tile_size and tile_pad")
    size, pad, (_, mark) = tile.get("tile_size"), tile.get("tile_pad", 0), root.take("tile")
    if type(size) is not int or type(pad) is not int or size < 1 or pad < 0:
        problems.append(f"{mark}: expected tile_size and tile_pad, in pixels, got {show(size)} and {show(pad)}.")
        return
    log.info("%s: read as val.tile: %d with val.tile_overlap: %d", mark, size + 2 * pad, 2 * pad)
    overrule(root, ["val", "tile"], size + 2 * pad, tile.where("tile_size"))
    overrule(root, ["val", "tile_overlap"], 2 * pad, tile.where("tile_pad"))


def _fix_edvr(root: Node, problems: list[str]) -> None:
    """Fix files of BasicSR with arguments that its EDVR does not have: ema_decay and the former name predeblur."""
    if root.at("network_g", "type") == "EDVR" and "EDVR" in vsr.registry.NETWORKS.table:
        move(root, "network_g.ema_decay", "train.ema_decay", problems)
        move(root, "network_g.predeblur", "network_g.with_predeblur", problems)


def _fix_scale(root: Node) -> None:
    """Fix BasicSR's files of RCAN x2, whose network has upscale 4, and of TOFlow, whose input is enlarged already."""
    network = root.section("network_g")
    if network.get("type") == "TOFlow" and root.get("scale", 1) != 1:
        log.info("%s: changed to 1, as TOFlow's input is enlarged already", root.where("scale"))
        root["scale"] = 1
    if (network.get("type"), network.get("upscale"), root.get("scale")) == ("RCAN", 4, 2):
        log.info("%s: changed to 2, the scale of the file", network.where("upscale"))
        network["upscale"] = 2


def _fix_schedule(train: Node) -> None:
    """Rename MultiStepLR with restarts to MultiStepRestartLR. In BasicSR both names mean one class, but not in vsr."""
    scheduler = train.section("scheduler")
    if scheduler.get("type") == "MultiStepLR" and "restarts" in scheduler:
        log.info("%s: MultiStepLR with restarts is read as MultiStepRestartLR", scheduler.where("type"))
        scheduler["type"] = "MultiStepRestartLR"


def _rename_discriminator(root: Node) -> None:
    network = root.section("network_d")
    name = network.get("type")
    sized = name in ("VGGStyleDiscriminator128", "VGGStyleDiscriminator256")
    if sized and not is_own(vsr.registry.NETWORKS, name):
        mark, size = network.where("type"), int(str(name)[-3:])
        log.info("%s: read as VGGStyleDiscriminator with input_size: %d", mark, size)
        network["type"] = "VGGStyleDiscriminator"
        network.put("input_size", size, mark)


def _drop_idle(root: Node) -> None:
    """Remove val.flip_seq and val.center_frame_only for the BasicSR model classes that do not read them."""
    model, val = str(root.get("model_type")), root.section("val")
    if model in MODEL_TYPES and "Recurrent" not in model and model != "BasicVSRModel":
        ignore(val, filter(val.get, ("flip_seq", "center_frame_only")), f"{model} does not read it")


def _warn_of_unread(root: Node) -> None:
    """Log the options that vsr applies, although the original model class of this name ignores them."""
    model = str(root.get("model_type"))
    unread = []
    if model in ("SRModel", "SwinIRModel", "EDVRModel", "VideoBaseModel", "VideoRecurrentModel"):
        unread = ["gan_opt"]
    elif model == "ImageRestorationModel":
        unread = ["gan_opt", "ema_decay"]
    for key in unread:
        if root.at("train", key):
            log.info("%s: vsr applies it, but the original %s does not read it", root["train"].where(key), model)


def _drop_ignored(root: Node, *, ours: bool) -> None:
    """Remove the keys in IGNORED. ``ours`` says whether vsr's network and model class replace BasicSR's."""
    if "use_static_graph" in root and (static := root.take("use_static_graph"))[0]:
        log.info("%s: read as find_unused_parameters: true", static[1])
        root.put("find_unused_parameters", *static)
    for pattern, instead in IGNORED.items():
        if pattern == "find_unused_parameters" and not ours:
            continue
        taken = [root.section(*above).take(key) for *above, key in find_paths(root, pattern.split("."))]
        if taken:  # one log line per key, even if several sections have it
            value, mark = taken[0]
            log.info("%s: %s is ignored: %s", mark, show(value), instead)


def _gather_rates(train: Node, below: Any, problems: list[str], *, logged: bool) -> None:
    """Translate ``dcn_lr_mul``, ``flow_lr_mul`` and ``lr_flow`` (a learning rate, used with fix_flow) to train.lr_mul.

    ``below`` is the section that an override is merged into; it has the learning rate and the freezing to use.
    """
    if "lr_flow" in train:
        rate, mark = train.take("lr_flow")
        whole = below if isinstance(below, Node) else train
        base = whole.at("optim_g", "lr")
        if whole.get("freeze") is None:
            log.info("%s: ignored: it applies only with fix_flow", mark)
        elif isinstance(base, int | float) and base > 0 and isinstance(rate, int | float):
            log.info("%s: with optim_g.lr: %g read as flow_lr_mul: %g", mark, base, rate / base)
            train.put("flow_lr_mul", rate / base, mark)
        else:
            problems.append(f"{mark}: expected a number, and optim_g.lr, got {show(rate)}. Use flow_lr_mul, a factor.")
    for key, part in (("dcn_lr_mul", "dcn"), ("flow_lr_mul", "spynet")):
        move(train, key, f"lr_mul.{part}", problems, tell=logged)


def _gather_losses(train: Node, problems: list[str], *, logged: bool) -> None:
    """Translate ``pixel_opt: {...}`` to ``losses: {pixel: {...}}``; null means no loss."""
    slots = [key for key in train if re.fullmatch(r"\w+_opt", key)]
    for key in slots:
        if train[key] is None and not train.on_path:
            train.take(key)
        else:
            move(train, key, f"losses.{key.removesuffix('_opt')}", problems, tell=logged)


def _gather_mixing(train: Node, problems: list[str]) -> None:
    """Translate Restormer's ``mixing_augs`` and NAFNet's ``mixup: true`` to batch_augment.

    With use_identity every second batch is unchanged.
    """
    for key in [key for key in ("mixing_augs", "mixup") if key in train]:
        value, mark = train.take(key)
        settings = {"mixup": value} if key == "mixup" else value
        settings = {"mixup": False} if settings is None else settings
        kinds: dict[str, Any] = {"mixup": bool, "mixup_beta": (int, float), "use_identity": bool}
        if not isinstance(settings, dict) or any(not isinstance(v, kinds.get(k, ())) for k, v in settings.items()):
            form = "mixup: true or false" if key == "mixup" else "{mixup: true, mixup_beta: 1.2, use_identity: true}"
            problems.append(f"{mark}: expected {form}, got {show(value)}. Or write batch_augment.")
            continue
        stages = []
        if settings.get("mixup", False):
            prob = 0.5 if settings.get("use_identity", False) else 1.0
            stages.append(mapping(mark, type="Mixup", alpha=settings.get("mixup_beta", 1.2), prob=prob))
        if "batch_augment" in train:
            problems.append(f"{mark}: expected either this or batch_augment, got both. Keep batch_augment.")
            continue
        if stages:
            train.put("batch_augment", stages, mark)
        elif train.on_path:
            log.info("%s: ignored: train.batch_augment is kept as it is; [] removes its augmentations", mark)
