"""Translate Real-ESRGAN's option files: some 30 keys of its second-order pipeline become a list of degradations."""

import logging
from typing import Any

from vsr.config.dialects.renames import allow_small, find_paths, ignore
from vsr.config.own_language import sets
from vsr.config.reader import Mark, Node, OptionError, mapping, show
from vsr.registry import DATASETS, is_own

log = logging.getLogger(__name__)

MODELS = ("RealESRGANModel", "RealESRNetModel")
_HAT = {"RealHATGANModel": "RealESRGANModel", "RealHATMSEModel": "RealESRNetModel"}  # HAT's copies of these models
_BLUR = ("blur_kernel_size", "kernel_list", "kernel_prob", "sinc_prob", "blur_sigma", "betag_range", "betap_range")
_NOISE = ("gaussian_noise_prob", "noise_range", "poisson_scale_range", "gray_noise_prob")
# Each key sharpens GT for this loss.
_USM = {"l1_gt_usm": "pixel_opt", "percep_gt_usm": "perceptual_opt", "gan_gt_usm": "gan_opt", "gt_usm": "pixel_opt"}
_RESIZE = ("resize_prob", "resize_range")
# Keys of the first degradation; those of the second one end in 2.
DEGRADATION_KEYS = (*_BLUR, *_RESIZE, *_NOISE, "jpeg_range", "second_blur_prob", "final_sinc_prob", "queue_size")
SHARPENING_KEYS = tuple(_USM)


def translate_realesrgan(root: Node, over: Node | None = None) -> None:
    """Translate such a file in place, and log the keys of each degradation. It is merged into the file ``over``."""
    if (model := str(root.get("model_type"))) in _HAT:
        root["model_type"] = _HAT[model]
        if "network_d" not in root:
            ignore(root.section("train"), ["optim_d"], "the file has no discriminator")
    for pairs in sets(root):
        if pairs.get("type") == "RealESRGANPairedDataset" and not is_own(DATASETS, pairs["type"]):
            log.info("%s: RealESRGANPairedDataset is read as PairedImageDataset", pairs.where("type"))
            pairs["type"] = "PairedImageDataset"
    dataset = root.at("datasets", "train")
    if not isinstance(dataset, Node):
        return
    own_keys = any(key.removesuffix("2") in (*DEGRADATION_KEYS, *_USM) for key in (*root, *dataset))
    if over is not None and not own_keys and find_paths(over, ["datasets", "train", "degradations"]):
        if dataset.get("type") == "RealESRGANDataset":  # the degradations of the base stay
            dataset["type"] = "PairedImageDataset"
            _allow_small(dataset, over)
        return
    if root.get("model_type") not in MODELS:
        return
    if _has_pairs(root, dataset):
        _keep_pairs(root, over, dataset)
        return
    if dataset.get("type") == "RealESRGANDataset":
        log.info("%s: RealESRGANDataset is read as PairedImageDataset, which makes LQ from GT", dataset.where("type"))
        dataset["type"] = "PairedImageDataset"
        _allow_small(dataset, over)
    stages = [
        *_sharpening(root, over, replaced="degradations" in dataset),
        _stage("RandomBlur", dataset, {key: key for key in _BLUR}),
        _stage("RandomResize", root, {key: key for key in _RESIZE}),
        _stage("Noise", root, {key: key for key in _NOISE}),
        _stage("JPEG", root, {"jpeg_range": "jpeg_range"}),
        _stage("RandomBlur", dataset, {key: f"{key}2" for key in _BLUR}, more={"prob": (root, "second_blur_prob")}),
        _stage("RandomResize", root, {key: f"{key}2" for key in _RESIZE}, relative_to="lq"),
        _stage("Noise", root, {key: f"{key}2" for key in _NOISE}),
        _last_stage(root, dataset),
    ]
    if "degradations" not in dataset:
        dataset.put("degradations", stages, dataset.mark)
    else:
        log.info("%s: replaces the degradations of Real-ESRGAN, whose keys are ignored", dataset.where("degradations"))
    if "gt_size" in root:  # the size of the crop after the degradations, which replaces that of the data set
        size, mark = root.take("gt_size")
        log.info("%s: read as datasets.train.gt_size, instead of %s", mark, show(dataset.get("gt_size")))
        dataset.put("gt_size", size, mark)
    ignore(root, ["queue_size"], "each sample has different degradations, so a queue is not needed")


def _allow_small(dataset: Node, over: Node | None) -> None:
    if over is None or not find_paths(over, ["datasets", "train", "enlarge_small"]):
        allow_small(dataset, "Real-ESRGAN")


def _has_pairs(root: Node, dataset: Node) -> bool:
    """Return whether the file trains on LQ images, as for Real-ESRGAN's fine-tuning on pairs."""
    degrades, mark = root.take("high_order_degradation") if "high_order_degradation" in root else (None, root.mark)
    if dataset.get("dataroot_lq") is None:
        if degrades is False:
            text = "expected datasets.train.dataroot_lq with false, got none. Add it, or set true."
            raise OptionError([f"{mark}: {text}"])
        return False
    if dataset.get("type") == "RealESRGANDataset" and degrades is not False:
        _, lq_mark = dataset.take("dataroot_lq")
        log.warning(
            "%s: ignored: RealESRGANDataset makes LQ from GT. To train on pairs, set high_order_degradation: false",
            lq_mark,
        )
        return False
    if dataset.get("type") == "RealESRGANDataset":
        log.info("%s: RealESRGANDataset is read as PairedImageDataset, for pairs", dataset.where("type"))
        dataset["type"] = "PairedImageDataset"
    if degrades:
        log.info("%s: ignored: LQ is read from dataroot_lq. To make LQ from GT, remove dataroot_lq", mark)
    return True


def _keep_pairs(root: Node, over: Node | None, dataset: Node) -> None:
    """Remove the degradations: the file trains on pairs."""
    for node in (root, dataset):
        ignore(node, [key for key in node if key.removesuffix("2") in DEGRADATION_KEYS], "LQ is read from dataroot_lq")
    if "gt_size" in root:  # the size of the crop after the degradations
        size, mark = root.take("gt_size")
        if "gt_size" not in dataset:
            dataset.put("gt_size", size, mark)
        elif size != dataset["gt_size"]:
            log.info("%s: ignored: pairs are cropped to %s", mark, dataset.where("gt_size"))
    stages = _sharpening(root, over, pairs=True, replaced="degradations" in dataset)
    if stages and "degradations" not in dataset:
        dataset.put("degradations", stages, dataset.mark)
    elif stages:
        log.info("%s: replaces the degradation USM", dataset.where("degradations"))


def _stage(
    kind: str, node: Node, keys: dict[str, str], *, more: dict[str, tuple[Node, str]] | None = None, **fixed: str
) -> Node:
    """Return a degradation with the arguments that the file sets; ``keys`` is {argument: key of ``node``}."""
    taken: dict[str, tuple[Any, Mark]] = {}
    sources = {name: (node, key) for name, key in keys.items()} | (more or {})
    for name, (where, key) in sources.items():
        if key in where:
            taken[name] = where.take(key)
    mark = next((mark for _, mark in taken.values()), node.mark)
    if taken:
        names = ", ".join(sources[name][1] for name in taken)
        log.info("%s: %s moved to the degradation %s of datasets.train.degradations", mark, names, kind)
    stage = mapping(mark, type=kind, **fixed)
    for name, (value, mark) in taken.items():
        stage.put(name, value, mark)
    return stage


def _last_stage(root: Node, dataset: Node) -> Node:
    """Return the last degradation: resizing with the sinc filter, and JPEG, in random order."""
    sinc = _stage("SincFilter", dataset, {"prob": "final_sinc_prob"})
    jpeg = _stage("JPEG", root, {"jpeg_range": "jpeg_range2"})
    resize = mapping(sinc.mark, type="Resize", mode="random")
    return mapping(sinc.mark, type="Shuffle", groups=[[resize, sinc], [jpeg]])


def _sharpening(root: Node, over: Node | None, *, pairs: bool = False, replaced: bool = False) -> list[Node]:
    """Return the USM degradation, if GT or LQ is sharpened. Add SharpenGT if the discriminator needs unsharpened GT.

    RealESRGANModel always makes LQ from sharpened GT. GT of pairs is sharpened only by RealESRGANModel, and only if
    the file sets it. The pixel loss and the perceptual loss get the same GT in vsr.

    Args:
        root: The file.
        over: The file that it is merged into.
        pairs: LQ is read from files.
        replaced: The data set has its own list of degradations, which replaces the result.
    """
    is_net = root.get("model_type") == "RealESRNetModel"
    flags = {key: root.take(key) for key in _USM if key in root}
    sharpened = [key for key, (value, _) in flags.items() if value is not False]
    unsharpened = [key for key in flags if key not in sharpened]
    mark = next((mark for _, mark in flags.values()), root.where("model_type"))
    if pairs and is_net:
        for _, mark in flags.values():
            log.info("%s: ignored: RealESRNetModel does not sharpen the GT of pairs", mark)
        return []
    if (is_net or pairs) and not sharpened:
        return []

    spares_real_images = bool(sharpened) and "gan_gt_usm" in unsharpened and not replaced
    if spares_real_images:
        unsharpened.remove("gan_gt_usm")
        _add_sharpen_gt(root, over, mark)
    used = [key for key in unsharpened if root.at("train", _USM[key])]
    if sharpened and used and not replaced:
        text = (
            f"expected true, like {sharpened[0]}, got false: vsr can spare only the discriminator the sharpened GT. "
            "Set all these keys to false, or this one to true, as earlier versions of vsr have trained it."
        )
        raise OptionError([f"{flags[key][1]}: {text}" for key in used])
    if pairs and spares_real_images:
        return []

    log.info("%s: read as the degradation USM of datasets.train.degradations", mark)
    stage = mapping(mark, type="USM")
    if spares_real_images or (flags and not sharpened):
        stage.put("gt", False, mark)
    return [stage]


def _add_sharpen_gt(root: Node, over: Node | None, mark: Mark) -> None:
    """Append SharpenGT to train.batch_augment."""
    if over is not None and "train" not in root:
        root.put("train", Node(mark, on_path=True), mark)
    train = root.get("train")
    if not isinstance(train, Node):  # the file only tests
        return
    augments = train.get("batch_augment", over and over.at("train", "batch_augment")) or []
    if not isinstance(augments, list):  # the check of the options reports it
        return
    others = [each for each in augments if not (isinstance(each, Node) and each.get("type") == "SharpenGT")]
    log.info("%s: read as SharpenGT in train.batch_augment: the discriminator's real images are not sharpened", mark)
    train.put("batch_augment", [*others, mapping(mark, type="SharpenGT")], mark)
