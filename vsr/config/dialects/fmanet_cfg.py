"""Translate FMA-Net's experiment.cfg, an INI file in which all keys are required.

The file names only root folders. The functions at the end find the clips and the checkpoints below them, where
FMA-Net's official code reads and writes them.
"""

import configparser
import json
import logging
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any, NamedTuple

from vsr.config.reader import Mark, Node, OptionError, parse, show
from vsr.utils import snapshot
from vsr.utils.files import read_text
from vsr.utils.names import BEST_WEIGHTS, MODELS
from vsr.utils.text import pasted_hint

log = logging.getLogger(__name__)

SAMPLES = 266 * 98  # windows of 3 frames in REDS without REDS4, whose clips have 100 frames
_REMOVE = "Remove it. Give a key of vsr with --set KEY=VALUE."
_HALVED = (0.65, 0.9, 0.95, 0.975)  # fractions of the epochs after which the learning rate is halved
_SECTIONS = ("experiment", "training", "network", "validation", "test")
_UNUSED = {
    "training.gpu": "CUDA_VISIBLE_DEVICES selects the GPU",
    "training.log_dir": "logs are in the run folder",
    "training.need_patch": "FMA-Net's code does not use it either",
    "test.custom_path": "add a data set with dataroot_lq, without dataroot_gt, and with padding: reflection",
}
_USED = {
    "experiment": ("seed",),
    "training": (
        "dataset_path", "save_dir", "nThreads", "batch_size", "lr", "num_epochs", "save_train_img", "patch_size",
        "scale", "stage", "num_seq", "lr_warping_loss_weight", "hr_warping_loss_weight", "flow_loss_weight",
        "D_TA_loss_weight", "R_TA_loss_weight", "Net_D_weight", "finetuning",
    ),
    "validation": ("val_period",),
}  # fmt: skip


REDS4 = frozenset(("000", "011", "015", "020"))
REDS_FRAMES = 100  # of each clip
_FRAME_SUFFIXES = (".png", ".jpg", ".jpeg", ".bmp", ".tif", ".tiff", ".webp")


class _Data(NamedTuple):
    """What dataset_path holds.

    Attributes:
        is_reds: The folder holds REDS, or is missing. Otherwise it holds the user's clips, and all of them are used.
        val_split: The prefix of the validation folders: 'train' or 'val'.
        windows: The number of samples in an epoch.
    """

    is_reds: bool
    val_split: str
    windows: int


def read_cfg(path: str | Path, changes: Sequence[Node] = (), *, for_test: bool = False) -> Node:
    """Read an experiment.cfg; return it translated to vsr's keys, and log each translation.

    ``changes`` are the files and overrides that are merged into it. Their keys in this format, such as
    ``training.stage``, are removed from them and applied to this file. As in the official code, the data in
    dataset_path determine the length of an epoch. With ``for_test``, the weights are taken from save_dir.
    """
    file = Path(path)
    if not snapshot.is_file(file):
        raise FileNotFoundError(f"{path}: expected an option file, found nothing there. Check the path.")
    ini = configparser.ConfigParser(interpolation=None, inline_comment_prefixes=("#", ";"))
    ini.optionxform = str  # type: ignore[assignment,method-assign]  # keys are case-sensitive
    try:
        text = snapshot.read(file, read_text)
        ini.read_string(text, str(path))
    except configparser.Error as error:
        reason = " ".join(str(error).split())
        raise OptionError([f"{path}: expected FMA-Net's experiment.cfg, could not read it: {reason}."]) from error
    except ValueError as error:
        raise OptionError([str(error)]) from error
    reader = _Reader(str(path), ini, text.splitlines())
    for change in changes:
        reader.take_changes(change)
    root = reader.translated(for_test=for_test)
    if reader.problems:
        raise OptionError(dict.fromkeys(reader.problems))
    return root


class _Reader:
    def __init__(self, source: str, ini: configparser.ConfigParser, lines: list[str]) -> None:
        self.source, self.ini, self.lines = source, ini, lines
        self.problems: list[str] = []
        self.changed: dict[tuple[str, str], Mark] = {}

    def take_changes(self, layer: Node) -> None:
        for section in [name for name in _SECTIONS if isinstance(layer.get(name), Node)]:
            entries, _ = layer.take(section)
            if not self.ini.has_section(section):
                self.ini.add_section(section)
            for key, value in entries.items():
                if before := self.changed.get((section, key)):
                    log.info("%s: overruled by %s", before, entries.where(key))
                self.ini.set(section, key, value if isinstance(value, str) else json.dumps(value))
                self.changed[section, key] = entries.where(key)

    def mark(self, section: str, key: str = "") -> Mark:
        """Return the mark of a key or a section."""
        if (section, key) in self.changed:
            return self.changed[section, key]
        inside, path = "", f"{section}.{key}" if key else section
        for number, line in enumerate(self.lines, 1):
            name = line.strip()
            if name.startswith("["):
                inside = name[1:].partition("]")[0]
            if inside == section and (not key or name.partition("=")[0].strip() == key):
                return Mark(f"{self.source}:{number}", path, number, pasted_hint(line))
        return Mark(self.source, path)

    def get(self, section: str, key: str, kind: type) -> Any:
        """Return a value; report a missing or invalid one, and return a placeholder."""
        if not self.ini.has_option(section, key):
            self.problems.append(f"{self.source} {section}.{key}: expected a value, got nothing. Add this key.")
            return kind(1)
        text = self.ini.get(section, key)
        if kind is str and len(text) > 1 and text[0] == text[-1] and text[0] in "'\"":
            text = text[1:-1]
        value = text if kind is str else parse(text, self.source, self.mark(section, key))
        value = float(value) if kind is float and type(value) is int else value
        if type(value) is not kind or (isinstance(value, int | float) and value < 0):
            names = {int: "a whole number", float: "a number", bool: "True or False"}
            mark = self.mark(section, key)
            self.problems.append(f"{mark}: expected {names[kind]}, got {show(value)}.{mark.hint}")
            return kind(1)
        return value

    def translated(self, *, for_test: bool) -> Node:
        for section in self.ini.sections():
            known = [*_USED.get(section, ()), *(key.partition(".")[2] for key in _UNUSED if key.startswith(section))]
            for key in self.ini.options(section) if section != "network" else ():
                if key not in known:
                    self.problems.append(f"{self.mark(section, key)}: unknown key in an experiment.cfg. {_REMOVE}")
            if section not in _SECTIONS:
                self.problems.append(f"{self.mark(section)}: unknown section in an experiment.cfg. {_REMOVE}")
        for name, instead in _UNUSED.items():
            section, _, key = name.partition(".")
            if self.ini.has_option(section, key):
                log.info("%s: %s is ignored: %s", self.mark(section, key), show(self.ini.get(section, key)), instead)
        stage = self.get("training", "stage", int)
        name, folder = run_name(stage), self.get("training", "save_dir", str)
        data = self._data()
        sections: dict[str, Any] = {
            "name": name,
            "model_type": "FMANetModel",
            "scale": self.get("training", "scale", int),
            "manual_seed": self.get("experiment", "seed", int),
            "datasets": self._datasets(stage, data),
            "network_g": self._network(stage),
            "path": {"experiments_root": folder, "results_root": f"{folder}/test", **self._weights(stage, for_test)},
            "train": self._train(stage, data),
            "val": self._val(stage, data),
        }
        log.info("%s: the run folder is %s/%s", self.mark("training", "save_dir"), folder, name)
        if sections["network_g"].get("in_channels") == 1:
            log.info("%s: sets color: gray, one channel for all images", self.mark("network", "in_channels"))
            sections["color"] = "gray"
        root: Node = _nodes(sections, Mark(self.source, line=1))  # later errors use vsr's keys
        network = root["network_g"]
        for key in self.ini.options("network") if self.ini.has_section("network") else ():
            network.marks[key] = self.mark("network", key)
        return root

    def _weights(self, stage: int, for_test: bool) -> dict[str, Any]:
        """Return the keys of ``path`` that load the same weights as the official code. A run of vsr has priority."""
        folder, mark = self.get("training", "save_dir", str), self.mark("training", "save_dir")
        official = _official_folder(folder, stage)
        if for_test and not _has_run(folder, stage):
            best = _official_weights(folder, stage, "best", "latest")
            if best is None:
                log.info("%s: has no run, and no official weights in %s", mark, official)
            return {"pretrain_network_g": best}
        if self.ini.has_option("training", "finetuning") and self.get("training", "finetuning", bool):
            mark = self.mark("training", "finetuning")
            if latest := _official_weights(folder, stage, "latest", "best"):
                log.info("%s: starts from %s, with a new optimiser, for all num_epochs", mark, latest)
                return {"pretrain_network_g": latest}
            if not _has_run(folder, stage):  # an existing run resumes instead
                text = f"expected official weights to fine-tune in {official}, found none. Add them, or set False."
                raise OptionError([f"{mark}: {text}"])
        if stage != 2:
            return {}
        before = _best_of_stage_1(folder)
        if not _has_run(folder, 1):
            before = _official_weights(folder, 1, "best") or before
        log.info("%s: stage 2 starts from the best weights of stage 1, %s", self.mark("training", "stage"), before)
        return {"pretrain_network_g": before, "strict_load_g": False}

    def _data(self) -> _Data:
        root, scale = self.get("training", "dataset_path", str), self.get("training", "scale", int)
        train, val = (_clip_lengths(f"{root}/{split}_sharp", scale) for split in ("train", "val"))
        holds_reds4 = all(train.get(clip) == REDS_FRAMES for clip in REDS4)
        is_in_train = _is_prepared_reds(root) or (holds_reds4 and not val)
        val_split = "train" if is_in_train else "val"
        if is_in_train:
            train = {clip: frames for clip, frames in train.items() if clip not in REDS4}
        has_reds4 = is_in_train or (val.keys() == REDS4 and REDS4.isdisjoint(train))
        ends = self.get("training", "num_seq", int) - 1
        windows = sum(max(0, frames - ends) for frames in train.values())
        if not windows:
            log.info(
                "%s: has no frames for training, so an epoch is that of REDS", self.mark("training", "dataset_path")
            )
        return _Data(has_reds4 or not (train or val), val_split, windows or SAMPLES)

    def _steps(self, data: _Data) -> int:
        """Return the number of steps per epoch, without the last, smaller batch."""
        return max(1, data.windows // max(1, self.get("training", "batch_size", int)))

    def _datasets(self, stage: int, data: _Data) -> dict[str, Any]:
        root, mark = self.get("training", "dataset_path", str), self.mark("training", "dataset_path")
        log.info("%s: read as separate dataroots %s/train_sharp, %s/train_blur_bicubic ...", mark, root, root)

        def dataroot(name: str) -> str:  # with val_partition, a data set finds the clips at any depth
            return f"{root}/{name}" if data.is_reds else _clips_root(f"{root}/{name}", scale)

        scale = self.get("training", "scale", int)
        frames = {"num_frame": self.get("training", "num_seq", int), "val_partition": "REDS4" if data.is_reds else None}
        train = {"type": "FMANetDataset", "dataroot_gt": dataroot("train_sharp")}
        train |= {"dataroot_lq": dataroot("train_blur_bicubic"), "dataroot_lq_sharp": dataroot("train_sharp_bicubic")}
        if self.get("training", "flow_loss_weight", float) > 0:
            train["dataroot_flow"] = dataroot("train_flow_bicubic")
        split = data.val_split
        log.info("%s: validation uses %s in %s/%s_sharp", mark, "REDS4" if data.is_reds else "all clips", root, split)
        val = {"name": "REDS4-inner" if data.is_reds else "val", "type": "FMANetTestDataset", "padding": "drop"}
        val |= {"dataroot_gt": dataroot(f"{split}_sharp"), "dataroot_lq": dataroot(f"{split}_blur_bicubic")}
        val["gt_frames"] = "all" if stage == 1 else "centre"
        loading = {
            "gt_size": self.get("training", "patch_size", int),
            "batch_size_per_gpu": self.get("training", "batch_size", int),
            "num_worker_per_gpu": self.get("training", "nThreads", int),
        }
        return {"train": {**train, **frames, **loading}, "val": {**val, **frames}}

    def _network(self, stage: int) -> dict[str, Any]:
        found: dict[str, Any] = {"type": "FMANet"}
        for key in self.ini.options("network") if self.ini.has_section("network") else ():
            found[key] = parse(self.ini.get("network", key), self.source, self.mark("network", key))
        numbers = {key: self.get("training", key, int) for key in ("scale", "num_seq")}
        return {**found, **numbers, "stage": stage}

    def _train(self, stage: int, data: _Data) -> dict[str, Any]:
        epochs, steps = self.get("training", "num_epochs", int), self._steps(data)
        mark = self.mark("training", "num_epochs")
        total = epochs * steps
        log.info("%s: epochs of %d windows, %d steps, read as total_iter: %d", mark, data.windows, steps, total)
        milestones = [round(part * epochs) * steps for part in _HALVED]
        log.info("%s: the learning rate of Net^D and Net^R is halved at steps %s", mark, milestones)
        names = {"hr_warp": "hr_warping", "flow": "flow", "D_TA": "D_TA"}
        weights = {"recon": 1.0} | {k: self.get("training", f"{name}_loss_weight", float) for k, name in names.items()}
        rate_factors = {}
        if stage == 2:
            # FMA-Net's code loads the optimiser of Net^D with its weights, so it keeps the last rate of stage 1.
            rate_factors = {"degradation_learning_network": 0.5 ** len(_HALVED), "restoration_network": 1.0}
            log.info("%s: Net^D continues at a sixteenth of it, as after stage 1", self.mark("training", "lr"))
            part = self.get("training", "Net_D_weight", float)
            log.info("%s: multiplied into the loss weights of stage 1", self.mark("training", "Net_D_weight"))
            own = {"lr_warp": "lr_warping", "R_TA": "R_TA"}
            own_weights = {k: self.get("training", f"{name}_loss_weight", float) for k, name in own.items()}
            scaled = {name: float(f"{part * weight:.12g}") for name, weight in weights.items()}
            weights = {"output": 1.0, **own_weights, **scaled}
        return {
            "total_iter": total,
            "reference_batch": self.get("training", "batch_size", int),
            "losses": {name: {"type": "L1Loss", "loss_weight": weight} for name, weight in weights.items()},
            "optim_g": {"type": "Adam", "lr": self.get("training", "lr", float)},
            "lr_mul": rate_factors,
            "scheduler": {"type": "MultiStepLR", "milestones": milestones, "gamma": 0.5},
        }

    def _val(self, stage: int, data: _Data) -> dict[str, Any]:
        val = {"val_freq": self.get("validation", "val_period", int) * self._steps(data)}
        val["save_img"] = self.get("training", "save_train_img", bool)
        psnr = {"metrics": {"psnr": {"type": "calculate_psnr", "crop_border": 0}}}
        return val | (psnr if stage == 1 else {"protocol": "FMANet"})


def _nodes(value: Any, mark: Mark) -> Any:
    """Return nested mappings as nodes whose marks have vsr's key paths."""
    if not isinstance(value, Mapping):
        return value
    node = Node(mark)
    for key, entry in value.items():
        node.put(key, _nodes(entry, mark.below(key)), mark.below(key))
    return node


def _names(folder: str) -> list[str]:
    """Return the visible names in a folder, or [] if it cannot be listed. The data set reports that error later."""
    try:
        return [name for name in os.listdir(os.path.expanduser(folder)) if not name.startswith((".", "@"))]
    except OSError:
        return []


def _subfolders(folder: str) -> list[str]:
    return [name for name in _names(folder) if os.path.isdir(os.path.expanduser(f"{folder}/{name}"))]


def _clips_root(root: str, scale: int) -> str:
    """Return the folder that holds the clips: the official code nests them as in ROOT/train/train_blur_bicubic/X4."""
    while True:
        inside = _subfolders(root)
        inside = [f"X{scale}"] if f"X{scale}" in inside else inside
        if len(inside) != 1 or not _subfolders(f"{root}/{inside[0]}"):
            return root
        root = f"{root}/{inside[0]}"


def _clip_lengths(root: str, scale: int) -> dict[str, int]:
    """Return the number of frames of each clip below a root."""
    folder = _clips_root(root, scale)
    return {
        clip: sum(name.lower().endswith(_FRAME_SUFFIXES) for name in _names(f"{folder}/{clip}"))
        for clip in _subfolders(folder)
    }


def _is_prepared_reds(root: str) -> bool:
    """Return whether `vsr data prepare reds` has written this folder, which may have fewer clips and frames."""
    return "meta_info_REDS_GT.txt" in _names(root)


def _official_folder(save_dir: str, stage: int) -> str:
    return f"{save_dir}/model_stage{stage}"


def _official_weights(save_dir: str, stage: int, *endings: str) -> str | None:
    """Return the first checkpoint that exists, such as model_R_best.pt for 'best'. Net^D's file lies beside it."""
    files = (f"{_official_folder(save_dir, stage)}/model_{'D' if stage == 1 else 'R'}_{end}.pt" for end in endings)
    return next((file for file in files if os.path.isfile(os.path.expanduser(file))), None)


def run_name(stage: int) -> str:
    return f"FMANet_stage{stage}"


def _has_run(save_dir: str, stage: int) -> bool:
    """Return whether vsr has trained this stage."""
    return bool(_names(f"{save_dir}/{run_name(stage)}/{MODELS}"))


def _best_of_stage_1(save_dir: str) -> str:
    return f"{save_dir}/{run_name(1)}/{MODELS}/{BEST_WEIGHTS}"


def advice_on_stage_1(missing: Path) -> str:
    """Return what to do if a missing checkpoint is the one from which stage 2 of an experiment.cfg starts; else ''."""
    if missing.parts[-3:] != (run_name(1), MODELS, BEST_WEIGHTS):
        return ""
    save_dir = missing.parents[2].as_posix()
    return (
        "Stage 2 starts from stage 1: train that first, with --set training.stage=1, or put its official "
        f"model_D_best.pt into {_official_folder(save_dir, 1)}. To fine-tune the official weights, put both files into "
        f"{_official_folder(save_dir, 2)}, and set finetuning = True."
    )
