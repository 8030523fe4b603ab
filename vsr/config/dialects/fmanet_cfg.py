"""Translate FMA-Net's experiment.cfg, an INI file in which all keys are required."""

import configparser
import json
import logging
import os
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Any

from vsr.config.reader import Mark, Node, OptionError, parse, show
from vsr.runs.names import BEST_WEIGHTS, MODELS
from vsr.utils.files import read_text
from vsr.utils.pasted import pasted_hint

log = logging.getLogger(__name__)

# Errors advise vsr's keys, which have no place in this format.
CFG_ADVICE = " An experiment.cfg holds only FMA-Net's keys: give those of vsr with --set KEY=VALUE."
SAMPLES = 266 * 98  # windows of 3 frames in REDS without REDS4, whose clips have 100 frames
_REMOVE = "Remove it. Give a key of vsr with --set KEY=VALUE."
_HALVED = (0.65, 0.9, 0.95, 0.975)  # fractions of the epochs after which the learning rate is halved
_SECTIONS = ("experiment", "training", "network", "validation", "test")
_UNUSED = {
    "training.gpu": "CUDA_VISIBLE_DEVICES selects the GPU",
    "training.log_dir": "logs are in the run folder",
    "training.finetuning": "the same command resumes an interrupted run",
    "training.need_patch": "FMA-Net's code does not use it either",
    "test.custom_path": "add a data set with dataroot_lq, without dataroot_gt, and with padding: reflection",
}
_USED = {
    "experiment": ("seed",),
    "training": (
        "dataset_path", "save_dir", "nThreads", "batch_size", "lr", "num_epochs", "save_train_img", "patch_size",
        "scale", "stage", "num_seq", "lr_warping_loss_weight", "hr_warping_loss_weight", "flow_loss_weight",
        "D_TA_loss_weight", "R_TA_loss_weight", "Net_D_weight",
    ),
    "validation": ("val_period",),
}  # fmt: skip


def is_cfg(path: str | Path) -> bool:
    """Return whether an option file is read as an experiment.cfg."""
    return Path(path).suffix.lower() == ".cfg"


def read_cfg(path: str | Path, changes: Sequence[Node] = ()) -> Node:
    """Read an experiment.cfg; return it translated to vsr's keys, and log each translation.

    Keys such as ``training.stage`` are taken out of ``changes``, the files and overrides above it, and replace its own.
    """
    file = Path(path)
    if not file.is_file():
        raise FileNotFoundError(f"{path}: expected an option file, found nothing there. Check the path.")
    ini = configparser.ConfigParser(interpolation=None, inline_comment_prefixes=("#", ";"))
    ini.optionxform = str  # type: ignore[assignment,method-assign]  # keys are case-sensitive
    try:
        text = read_text(file)
        ini.read_string(text, str(path))
    except configparser.Error as error:
        reason = " ".join(str(error).split())
        raise OptionError([f"{path}: expected FMA-Net's experiment.cfg, could not read it: {reason}."]) from error
    except ValueError as error:
        raise OptionError([str(error)]) from error
    reader = _Reader(str(path), ini, text.splitlines())
    for change in changes:
        reader.take_changes(change)
    root = reader.translated()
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

    def translated(self) -> Node:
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
        name, folder = f"FMANet_stage{stage}", self.get("training", "save_dir", str)
        sections: dict[str, Any] = {
            "name": name,
            "model_type": "FMANetModel",
            "scale": self.get("training", "scale", int),
            "manual_seed": self.get("experiment", "seed", int),
            "datasets": self._datasets(stage),
            "network_g": self._network(stage),
            "path": {"experiments_root": folder, "results_root": f"{folder}/test"},
            "train": self._train(stage),
            "val": self._val(stage),
        }
        log.info("%s: the run folder is %s/%s", self.mark("training", "save_dir"), folder, name)
        if stage == 2:
            before = f"{folder}/FMANet_stage1/{MODELS}/{BEST_WEIGHTS}"
            sections["path"] |= {"pretrain_network_g": before, "strict_load_g": False}
            log.info("%s: stage 2 starts from the best weights of stage 1, %s", self.mark("training", "stage"), before)
        if sections["network_g"].get("in_channels") == 1:
            log.info("%s: sets color: gray, one channel for all images", self.mark("network", "in_channels"))
            sections["color"] = "gray"
        root: Node = _nodes(sections, Mark(self.source, line=1))  # later errors use vsr's keys
        network = root["network_g"]
        for key in self.ini.options("network") if self.ini.has_section("network") else ():
            network.marks[key] = self.mark("network", key)
        return root

    def _steps(self) -> int:
        """Return the number of steps per epoch, without the last, smaller batch."""
        return max(1, SAMPLES // max(1, self.get("training", "batch_size", int)))

    def _datasets(self, stage: int) -> dict[str, Any]:
        root, mark = self.get("training", "dataset_path", str), self.mark("training", "dataset_path")
        log.info("%s: read as separate dataroots %s/train_sharp, %s/train_blur_bicubic ...", mark, root, root)
        frames = {"num_frame": self.get("training", "num_seq", int), "val_partition": "REDS4"}
        train = {"type": "FMANetDataset", "dataroot_gt": f"{root}/train_sharp"}
        train |= {"dataroot_lq": f"{root}/train_blur_bicubic", "dataroot_lq_sharp": f"{root}/train_sharp_bicubic"}
        if self.get("training", "flow_loss_weight", float) > 0:
            train["dataroot_flow"] = f"{root}/train_flow_bicubic"
        there = [os.path.isdir(os.path.expanduser(f"{root}/{split}_sharp")) for split in ("train", "val")]
        split = "train" if there == [True, False] else "val"  # `vsr data prepare reds` leaves REDS4 in train
        log.info("%s: the clips of REDS4 are read from %s/%s_sharp", mark, root, split)
        val = {"type": "FMANetTestDataset", "dataroot_gt": f"{root}/{split}_sharp", "padding": "drop"}
        val |= {"dataroot_lq": f"{root}/{split}_blur_bicubic", "gt_frames": "all" if stage == 1 else "centre"}
        loading = {
            "gt_size": self.get("training", "patch_size", int),
            "batch_size_per_gpu": self.get("training", "batch_size", int),
            "num_worker_per_gpu": self.get("training", "nThreads", int),
        }
        return {"train": {**train, **frames, **loading}, "val": {"name": "REDS4-inner", **val, **frames}}

    def _network(self, stage: int) -> dict[str, Any]:
        found: dict[str, Any] = {"type": "FMANet"}
        for key in self.ini.options("network") if self.ini.has_section("network") else ():
            found[key] = parse(self.ini.get("network", key), self.source, self.mark("network", key))
        numbers = {key: self.get("training", key, int) for key in ("scale", "num_seq")}
        return {**found, **numbers, "stage": stage}

    def _train(self, stage: int) -> dict[str, Any]:
        epochs, steps = self.get("training", "num_epochs", int), self._steps()
        mark = self.mark("training", "num_epochs")
        log.info("%s: epochs of %d windows, %d steps, read as total_iter: %d", mark, SAMPLES, steps, epochs * steps)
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
            "total_iter": epochs * steps,
            "reference_batch": self.get("training", "batch_size", int),
            "losses": {name: {"type": "L1Loss", "loss_weight": weight} for name, weight in weights.items()},
            "optim_g": {"type": "Adam", "lr": self.get("training", "lr", float)},
            "lr_mul": rate_factors,
            "scheduler": {"type": "MultiStepLR", "milestones": milestones, "gamma": 0.5},
        }

    def _val(self, stage: int) -> dict[str, Any]:
        val = {"val_freq": self.get("validation", "val_period", int) * self._steps()}
        val["save_img"] = self.get("training", "save_train_img", bool)
        psnr = {"metrics": {"psnr": {"type": "calculate_psnr", "crop_border": 4}}}
        return val | (psnr if stage == 1 else {"protocol": "FMANet"})


def _nodes(value: Any, mark: Mark) -> Any:
    """Return nested mappings as nodes whose marks have vsr's key paths."""
    if not isinstance(value, Mapping):
        return value
    node = Node(mark)
    for key, entry in value.items():
        node.put(key, _nodes(entry, mark.below(key)), mark.below(key))
    return node
