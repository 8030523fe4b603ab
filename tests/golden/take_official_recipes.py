"""Write official_recipes.json: the settings of the authors' option files, and those that stand in their code.

    python tests/golden/take_official_recipes.py --basicsr DIR --nafnet DIR --fmanet DIR

Each DIR is a git checkout, BasicSR's with its history. The script reads their commits and runs none of their code.
The result has an entry for each recipe of vsr with an official counterpart: its `source`, the `settings` of that file,
and the settings `in_code`, by vsr's keys. tests/test_official_recipes.py compares the recipes with it.
"""

import argparse
import ast
import configparser
import itertools
import json
import math
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import yaml

RESULT = Path(__file__).with_name("official_recipes.json")
DRAFTS = "19fdb9a53d991e02db911d512897b7c27581f6cc"  # BasicSR's last commit with training files for blurred frames
EDVR_TESTS = {
    "m_x4_reds4": "M_x4_SR_REDS",
    "l_x4_reds4": "L_x4_SR_REDS",
    "l_x4_vid4": "L_x4_SR_Vid4",
    "l_x4_vimeo90k": "L_x4_SR_Vimeo90K",
    "l_srblur_reds4": "L_x4_SRblur_REDS",
    "l_deblur_reds4": "L_deblur_REDS",
    "l_deblurcomp_reds4": "L_deblurcomp_REDS",
}
REDS_CLIPS = 266  # for training, without REDS4
REDS_FRAMES = 100

Settings = dict[str, Any]
Recipes = Iterator[tuple[str, Settings]]  # the name of vsr's recipe, and its entry


@dataclass(frozen=True)
class Checkout:
    """A repository of the authors at one commit."""

    name: str
    folder: Path
    revision: str = "HEAD"

    def git(self, *arguments: str) -> str:
        return subprocess.check_output(["git", "-C", str(self.folder), *arguments], encoding="utf-8")

    def text(self, path: str) -> str:
        return self.git("show", f"{self.revision}:{path}")

    def source(self, path: str) -> str:
        return f"{self.name} {self.git('rev-parse', self.revision)[:12]} {path}"

    def entry(self, path: str) -> Settings:
        """Return the entry of a YAML file, still without the settings in code."""
        return {"source": self.source(path), "settings": yaml.safe_load(self.text(path)), "in_code": {}}

    def definition(self, path: str, name: str) -> Any:
        """Return the syntax tree of a function or a method: 'Trainer.train'."""
        node: Any = ast.parse(self.text(path))
        for part in name.split("."):
            (node,) = (child for child in node.body if getattr(child, "name", None) == part)
        return node


# --- reading code ----------------------------------------------------------------------------------


def calls(tree: ast.AST, name: str) -> list[ast.Call]:
    """Return the calls of functions whose dotted name ends with ``name``."""
    return [node for node in ast.walk(tree) if isinstance(node, ast.Call) and ast.unparse(node.func).endswith(name)]


def keywords(call: ast.Call) -> dict[str | None, ast.expr]:
    return {keyword.arg: keyword.value for keyword in call.keywords}


def assignments(tree: ast.AST) -> dict[str, Any]:
    found = (node for node in ast.walk(tree) if isinstance(node, ast.Assign))
    return {ast.unparse(node.targets[0]): node.value for node in found}


def default(function: ast.FunctionDef, name: str) -> Any:
    """Return the default of an argument."""
    arguments = function.args
    pairs = [
        *zip(reversed(arguments.args), reversed(arguments.defaults), strict=False),
        *zip(arguments.kwonlyargs, arguments.kw_defaults, strict=True),
    ]
    (value,) = (value for argument, value in pairs if argument.arg == name)
    return ast.literal_eval(value)


def default_of_option(tree: ast.AST, key: str) -> Any:
    """Return the default in ``options.get(key, default)``."""
    (call,) = (call for call in calls(tree, ".get") if ast.unparse(call.args[0]) == repr(key))
    return ast.literal_eval(call.args[1])


def class_of(call: ast.Call) -> str:
    return ast.unparse(call.func).rpartition(".")[2]


# --- EDVR ------------------------------------------------------------------------------------------


def edvr(basicsr: Checkout) -> Recipes:
    for size, stage in itertools.product("ML", ("_woTSA", "")):
        entry = basicsr.entry(f"options/train/EDVR/train_EDVR_{size}_x4_SR_REDS{stage}.yml")
        entry["in_code"] = edvr_in_code(basicsr, entry["settings"])
        yield "train/EDVR/" + f"edvr_{size}_x4_reds{stage}".lower(), entry
    for track in ("SRblur", "deblur"):
        entry = replace(basicsr, revision=DRAFTS).entry(f"options/train/EDVR/train_EDVRL_{track}.yml")
        yield f"train/EDVR/edvr_l_{track.lower()}_reds", entry
    for ours, theirs in EDVR_TESTS.items():
        yield f"test/EDVR/edvr_{ours}", basicsr.entry(f"options/test/EDVR/test_EDVR_{theirs}.yml")


def edvr_in_code(basicsr: Checkout, settings: Settings) -> Settings:
    loss = basicsr.definition("basicsr/losses/basic_loss.py", "CharbonnierLoss.__init__")
    found = {"train.losses.pixel.eps": default(loss, "eps")}
    if settings["train"].get("tsa_iter"):
        step = basicsr.definition("basicsr/models/edvr_model.py", "EDVRModel.optimize_parameters")
        tests = (node for node in ast.walk(step) if isinstance(node, ast.Compare))
        found["train.freeze.except"] = [ast.literal_eval(test.left) for test in tests if type(test.ops[0]) is ast.NotIn]
    if settings["path"]["pretrain_network_g"]:
        model = basicsr.definition("basicsr/models/sr_model.py", "SRModel.__init__")
        found["path.param_key_g"] = default_of_option(model, "param_key_g")
    return found


# --- NAFNet, Baseline and NAFSSR -------------------------------------------------------------------


def nafnet(checkout: Checkout) -> Recipes:
    paths = checkout.git("ls-tree", "-r", "--name-only", checkout.revision, "options").split()
    for path in paths:
        _, kind, folder, file = path.removesuffix(".yml").split("/")
        network, variant = file.lower().split("-")
        if network == "nafssr":
            size, scale = variant.replace("x", "").split("_")
            ours = f"NAFSSR/nafssr_{size}_x{scale}"
        else:
            ours = f"NAFNet/{network}_w{variant.removeprefix('width')}_{folder.lower()}"
        entry = checkout.entry(path)
        entry["in_code"] = nafnet_in_code(checkout, entry["settings"])
        yield f"{kind}/{ours}", entry


def nafnet_in_code(checkout: Checkout, settings: Settings) -> Settings:
    found = {}
    network = settings["network_g"]
    pools_locally = network["type"].endswith(("Local", "NAFSSR"))
    if pools_locally and "train_size" not in network:
        path = f"basicsr/models/archs/{network['type'].removesuffix('Local')}_arch.py"
        found["network_g.train_size"] = default(checkout.definition(path, f"{network['type']}.__init__"), "train_size")
    if "train" in settings:
        path = "basicsr/models/image_restoration_model.py"
        step = checkout.definition(path, "ImageRestorationModel.optimize_parameters")
        if settings["train"].get("use_grad_clip", default_of_option(step, "use_grad_clip")):
            (clipping,) = calls(step, "clip_grad_norm_")
            found["train.clip_grad.norm"] = ast.literal_eval(clipping.args[1])
    if settings["val"]["metrics"]["ssim"]["type"] == "calculate_ssim":
        ssim = checkout.definition("basicsr/metrics/psnr_ssim.py", "calculate_ssim")
        found["val.metrics.ssim.ssim3d"] = default(ssim, "ssim3d")
    return found


# --- FMA-Net ---------------------------------------------------------------------------------------

TERMS = {"image_flow": "flow", "F_sharp_D": "D_TA", "F_sharp_R": "R_TA"}  # vsr's names of losses, by the output
METRICS = {
    "RGB_PSNR": ("psnr", {"type": "calculate_psnr"}),
    "Y_PSNR": ("psnr_y", {"type": "calculate_psnr", "test_y_channel": True}),
    "SSIM": ("ssim", {"type": "calculate_ssim"}),
    "get_tOF": ("tof", {"type": "calculate_tof"}),
}


def fmanet(checkout: Checkout) -> Recipes:
    ini = configparser.ConfigParser()
    ini.optionxform = str
    ini.read_string(checkout.text("experiment.cfg"))
    settings = {name: dict(ini[name]) for name in ini.sections()}

    def entry(stage: int, in_code: Settings) -> Settings:
        of_stage = settings | {"training": settings["training"] | {"stage": str(stage)}}
        return {"source": checkout.source("experiment.cfg"), "settings": of_stage, "in_code": in_code}

    for stage, method in ((1, "update_recon_metric"), (2, "update_restoration_metric")):
        in_code = {
            **fmanet_flips(checkout),
            **fmanet_losses(checkout, settings, stage),
            **fmanet_schedule(checkout, settings, stage),
            **fmanet_metrics(checkout, f"Train_Report.{method}"),
        }
        yield f"train/FMANet/stage{stage}_reds_x4", entry(stage, in_code)
    yield "test/FMANet/fmanet_x4_reds4", entry(2, fmanet_metrics(checkout, "TestReport.update_metric"))


def fmanet_flips(checkout: Checkout) -> Settings:
    code = ast.unparse(checkout.definition("data.py", "REDS_Dataset.augment"))
    return {  # its clips have the axes time, height, width and channel
        "datasets.train.use_hflip": "[:, :, ::-1, :]" in code,
        "datasets.train.use_vflip": "[:, ::-1, :, :]" in code,
    }


def fmanet_losses(checkout: Checkout, settings: Settings, stage: int) -> Settings:
    """Return the terms of ``total_loss``. Each is the criterion of one output, times some weights of the cfg."""
    kind = class_of(assignments(checkout.definition("train.py", "Trainer.__init__"))["self.criterion"])
    (loop,) = (node for node in checkout.definition("train.py", "Trainer.train").body if isinstance(node, ast.For))
    branches = (node for node in ast.walk(loop) if isinstance(node, ast.If))
    branch = next(node for node in branches if ast.unparse(node.test) == f"self.config.stage == {stage}")
    values = assignments(ast.Module(branch.body, []))
    losses = {}
    for name in ast.unparse(values["total_loss"]).split(" + "):
        *weights, _ = ast.unparse(values[name]).split(" * ")
        weight = math.prod(float(settings["training"][each.removeprefix("self.config.")]) for each in weights)
        (criterion,) = calls(values[name], "self.criterion")
        output = ast.literal_eval(criterion.args[0].slice)
        losses[TERMS.get(output, output)] = {"type": kind, "loss_weight": round(weight, 12)}
    return {"train.losses": losses}


def fmanet_schedule(checkout: Checkout, settings: Settings, stage: int) -> Settings:
    """Return the optimiser, and the schedule in steps instead of epochs."""
    training = settings["training"]
    windows = REDS_CLIPS * (REDS_FRAMES - int(training["num_seq"]) + 1)
    epoch = windows // int(training["batch_size"])
    values = assignments(checkout.definition("train.py", "Trainer.__init__"))
    network = "D" if stage == 1 else "R"
    optimiser = values[f"self.optimizer_{network}"]
    assert list(keywords(optimiser)) == ["lr"], "all else has PyTorch's defaults"
    scheduler = values[f"self.scheduler_{network}"]
    gamma = ast.literal_eval(keywords(scheduler)["gamma"])
    milestones = [number * epoch for number in ast.literal_eval(values["milestones"])]
    schedule = {"type": class_of(scheduler), "milestones": milestones, "gamma": gamma}
    is_stepped = calls(checkout.definition("train.py", "Trainer.train"), f"scheduler_{network}.step")
    found = {
        "train.total_iter": int(training["num_epochs"]) * epoch,
        "train.optim_g": {"type": class_of(optimiser), "lr": float(training["lr"])},
        "train.scheduler": schedule if is_stepped else None,
        "val.val_freq": int(settings["validation"]["val_period"]) * epoch,
    }
    start = checkout.definition("train.py", "Trainer.load_best_stage1_model")
    if stage == 2 and calls(start, "optimizer_D.load_state_dict"):  # with the last rate of stage 1
        found["train.lr_mul.degradation_learning_network"] = gamma ** len(milestones)
    return found


def fmanet_metrics(checkout: Checkout, method: str) -> Settings:
    metrics = {}
    for function, (name, metric) in METRICS.items():
        for call in calls(checkout.definition("utils.py", method), function):
            metrics[name] = dict(metric)
            if border := keywords(call).get("border"):
                metrics[name]["crop_border"] = ast.literal_eval(border)
            elif name != "tof":
                metrics[name]["crop_border"] = default(checkout.definition("utils.py", function), "border")
    return {"val.metrics": metrics, "val.totals": "frames"}


# --- the result ------------------------------------------------------------------------------------


def as_text(value: Any, depth: int = 0) -> str:
    """Return JSON with one line for each section of an option file."""
    if depth == 3 or not isinstance(value, dict) or not value:
        return json.dumps(value)
    lines = [f"{' ' * (depth + 1)}{json.dumps(key)}: {as_text(entry, depth + 1)}" for key, entry in value.items()]
    return "{\n" + ",\n".join(lines) + f"\n{' ' * depth}}}"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    for flag in ("--basicsr", "--nafnet", "--fmanet"):
        parser.add_argument(flag, type=Path, required=True, metavar="DIR")
    given = parser.parse_args()
    recipes = [
        *edvr(Checkout("BasicSR", given.basicsr)),
        *nafnet(Checkout("NAFNet", given.nafnet)),
        *fmanet(Checkout("FMA-Net", given.fmanet)),
    ]
    RESULT.write_text(as_text(dict(recipes)) + "\n", encoding="utf-8")


if __name__ == "__main__":
    main()
