"""Check the values of options beyond their types: ranges, names, and options that must fit together."""

import difflib
import re
import sys

import vsr.registry
from vsr.config.channels import check_band_options
from vsr.config.check import Checker
from vsr.config.facts import Facts, entries
from vsr.config.fields import Component
from vsr.config.findings import Finding, RefusalError, found, refusing
from vsr.config.model_rules import check_model, check_objective, own_metric_names, predicts_frames, states_own_objective
from vsr.config.reader import Node, show
from vsr.config.schema import Options
from vsr.config.traits import out_of_range, top_level, walk
from vsr.registry import suggest
from vsr.utils.names import TOTALS

MAX_NAME = 200  # bytes: file systems allow 255, and archived run folders get a suffix

_UPSCALE_ARGUMENTS = ("upscale", "up_scale", "scale")  # names of this argument in published networks


def check_rules(options: Options, root: Node, checker: Checker) -> None:
    """Report all values that break a rule; invalid parts, which are reported already, are skipped."""
    facts = Facts(options, root)
    skipped = (_crops, _frames, _upscale, _training, _adversary) if checker.own_step else ()
    rules = (_numbers, _names, _sets, _crops, _schedule, _frames, _upscale, _budget, _training, _adversary, _validation)
    for rule in rules:
        if rule not in skipped:
            rule(facts, checker)
    check_band_options(facts, checker)
    check_model(facts, checker)


def _numbers(facts: Facts, checker: Checker) -> None:
    for path, fault in out_of_range(facts.options):
        checker.add(facts.where(*path), fault)


# Characters and device names that Windows reserves, with any suffix.
_NOT_ON_WINDOWS = re.compile(r"[<>:\"|?*]|\.$|^(con|prn|aux|nul|com[0-9]|lpt[0-9])(\.|$)", re.IGNORECASE)


def _names(facts: Facts, checker: Checker) -> None:
    """Check the names of runs and data sets, which become folder names, and the suffix of file names."""
    for path in (("name",), *facts.matching("datasets.*.name")):
        value = facts.get(*path)
        if value is not None and (value or len(path) == 1) and not plain_name(value):
            more = """, no < > : " | ? * and no device name such as con""" if sys.platform == "win32" else ""
            rule = f"1 to {MAX_NAME} bytes, no '/', '\\' or leading '.', '-', '~'{more}"
            text = f"expected a folder name: {rule}, got {show(value)}. Use letters, digits, '_' and '-'."
            checker.add(facts.where(*path), text)
    suffix = facts.get("val", "suffix")
    if suffix and not plain_name(f"x{suffix}"):
        text = f"expected a suffix for file names, got {show(suffix)}. Remove '/' and '\\'."
        checker.add(facts.where("val", "suffix"), text)


def plain_name(text: str, *, windows: bool = sys.platform == "win32") -> bool:
    """Return whether ``text`` is a valid name for a single folder on this system."""
    if windows and _NOT_ON_WINDOWS.search(text):
        return False
    if not text or len(text.encode(errors="surrogateescape")) > MAX_NAME or text != text.strip() or text[0] in ".-~":
        return False
    return re.search(r"[/\\\x00-\x1f\x7f]", text) is None


def _sets(facts: Facts, checker: Checker) -> None:
    sets = entries(facts.get("datasets"))
    misnamed = [key for key in sets if key != "train" and not (key.startswith(("val", "test")) and plain_name(key))]
    for key in misnamed:
        close = difflib.get_close_matches(key, ["train", "val", "test"], n=1)
        hint = f"Did you mean '{close[0]}'?" if close else "Rename it."
        text = f"expected 'train', or a folder name that starts with 'val' or 'test', got {show(key)}. {hint}"
        checker.add(facts.where("datasets", key), text)
    if facts.get("train") and facts.get("datasets") is not None and "train" not in sets and not misnamed:
        text = "expected a data set 'train' for the section train, got none. Add datasets.train."
        checker.add(facts.where("datasets"), text)
    for key in ("test_only", "allow_val_overlap", "skip_if_missing"):
        if facts.get("datasets", "train", key):
            text = "expected this key in a validation or test set, got it in the training set. Remove it."
            checker.add(facts.where("datasets", "train", key), text)
    seen = {TOTALS.removesuffix(".csv"): TOTALS}  # the file with the totals of all sets
    for key in [key for key in sets if key != "train"]:
        name = facts.get("datasets", key, "name") or key
        if name in seen:
            text = f"expected a unique name, got {show(name)}, the name of '{seen[name]}'. Choose another name."
            checker.add(facts.where("datasets", key, "name"), text)
        seen.setdefault(name, key)
        if facts.get("datasets", key, "on_bad_sample") == "skip":
            text = "expected stop, got skip: results must cover the whole set. Repair or exclude the bad files."
            checker.add(facts.where("datasets", key, "on_bad_sample"), text)


def _crops(facts: Facts, checker: Checker) -> None:
    scale = facts.get("scale")
    levels = ("datasets.*", "datasets.*.datasets.*")  # a data set, or a part of a MixedDataset
    sizes = ("gt_size", "gt_size.*", "gt_size_h", "gt_size_w")
    patterns = [f"{level}.{name}" for level in levels for name in sizes]
    patterns += [f"datasets.*.{name}" for name in ("gt_sizes.*", "schedule.*.gt_size", "schedule.*.gt_size.*")]
    for path in [path for pattern in patterns for path in facts.matching(pattern)]:
        size = facts.get(*path)
        if not isinstance(size, int):
            continue
        if size < 1:
            checker.add(facts.where(*path), f"expected 1 or more, got {size}. Raise it.")
        elif scale and scale > 0 and size % scale:
            near = max(1, round(size / scale)) * scale
            checker.add(facts.where(*path), f"expected a multiple of scale {scale}, got {size}. Use {near}.")


def _schedule(facts: Facts, checker: Checker) -> None:
    for key in entries(facts.get("datasets")):
        given = [n for n in ("schedule", "iters", "gt_sizes", "mini_batch_sizes") if facts.get("datasets", key, n)]
        if given and key != "train":
            checker.add(facts.where("datasets", key, given[0]), "expected this key in datasets.train only. Remove it.")
        elif len(given) > 1 and "schedule" in given:
            checker.add(facts.where("datasets", key, "schedule"), f"expected this or {given[1]}, got both. Remove one.")
        elif given == ["iters"]:
            text = "expected gt_sizes or mini_batch_sizes with it, got neither. Add them, or remove it."
            checker.add(facts.where("datasets", key, "iters"), text)
    train = ("datasets", "train")
    stages = len(facts.get(*train, "iters") or ())
    for name in ("gt_sizes", "mini_batch_sizes"):
        values = facts.get(*train, name)
        if values and len(values) != stages:
            text = f"expected {stages} values, one for each phase in iters, got {len(values)}. Change one of the lists."
            checker.add(facts.where(*train, name), text)
    clips = facts.get(*train, "datasets") or facts.get(*train, "num_frame") or not facts.get(*train, "dataset")
    seen = set()
    for path in facts.matching("datasets.train.schedule.*"):
        step = facts.get(*path, "from_step")
        size = facts.get(*path, "gt_size")
        if step is not None and step in seen:
            checker.add(facts.where(*path, "from_step"), f"expected one phase from step {step}, got two. Join them.")
        seen.add(step)
        if isinstance(size, list) and len(size) != 2:
            checker.add(facts.where(*path, "gt_size"), f"expected a side or [height, width], got {size}. Correct it.")
        if facts.get(*path, "num_frame") and not clips:
            checker.add(facts.where(*path, "num_frame"), "expected a data set with num_frame, got another. Remove it.")


def _frames(facts: Facts, checker: Checker) -> None:
    """Compare num_frame of data sets and network, except for data sets of clips and for -1 (whole clips)."""
    own = "num_seq" if facts.get("network_g", "num_frame") is None else "num_frame"
    expected = facts.get("network_g", own)
    if not isinstance(expected, int) or states_own_objective(facts):  # the class may use extra frames as targets
        return
    for path in (*facts.matching("datasets.*.num_frame"), *facts.matching("datasets.*.datasets.*.num_frame")):
        value = facts.get(*path)
        dataset = facts.get(*path[:-1], "dataset")
        of_clips = isinstance(dataset, Component) and "Recurrent" in dataset.type
        if isinstance(value, int) and value > 0 and value != expected and not of_clips:
            same = f"{expected}{facts.by_default('network_g', own)}"
            text = f"expected {same}, as network_g.{own}, got {value}{facts.by_default(*path)}. Change one of them."
            checker.add(facts.where(*path), text)


def _upscale(facts: Facts, checker: Checker) -> None:
    scale = facts.get("scale")
    if scale is None or scale < 1:  # reported already
        return
    for argument in _UPSCALE_ARGUMENTS:
        path = ("network_g", argument)
        value = facts.get(*path)
        if isinstance(value, int) and not isinstance(value, bool) and value != scale:
            text = f"expected scale {scale}, got {value}{facts.by_default(*path)}. Change one of the two."
            checker.add(facts.where(*path), text)


def _budget(facts: Facts, checker: Checker) -> None:
    if facts.get("train", "fraction") is not None and facts.get("train", "hours") is not None:
        text = "expected this or train.fraction, got both. Set one to null; --hours and --fraction do that."
        checker.add(facts.where("train", "hours"), text)
    scheduler = facts.get("train", "scheduler")
    if scheduler is None or scheduler.type != "WarmupStableDecayLR":
        return
    is_ours = vsr.registry.SCHEDULERS.get(scheduler.type).__module__.startswith("vsr.")
    if is_ours and scheduler.args.get("total_iter") not in (None, facts.get("train", "total_iter")):
        text = "expected none, as this schedule ends with train.total_iter. Remove it."
        checker.add(facts.where("train", "scheduler", "total_iter"), text)


# Keys of a line of log.jsonl that are not losses.
_LOG_COLUMNS = {"step", "lr", "total", "grad_norm", "time", "data_time", "memory", "keys", "val"}
_LOG_COLUMNS |= {"restored", "d_real", "d_fake", "out_d_real", "out_d_fake", "r1", "gp"}


def _training(facts: Facts, checker: Checker) -> None:
    for name in facts.get("train", "losses") or {}:
        if name in _LOG_COLUMNS:
            text = f"expected a unique name for the loss, got '{name}', a key in log.jsonl. Choose another name."
            checker.add(facts.where("train", "losses", name), text)
        elif not plain_name(name):
            text = f"expected a loss name that is valid as a file name, got {show(name)}. Remove '/' and the like."
            checker.add(facts.where("train", "losses", name), text)
        if facts.get("train", "losses", name, "reduction") == "none":
            text = "expected 'mean' or 'sum' for a scalar loss, got 'none'. Choose one."
            checker.add(facts.where("train", "losses", name, "reduction"), text)
    check_objective(facts, checker)
    losses = facts.get("train", "losses")
    for name in [name for name in facts.get("train", "teacher", "losses") or () if losses and name not in losses]:
        text = f"expected names in train.losses, got {show(name)}.{suggest(name, list(losses))}"
        checker.add(facts.where("train", "teacher", "losses"), text)
    if facts.get("train", "scale_iterations") and facts.get("train", "reference_batch") is None:
        text = "expected train.reference_batch, the samples per step that the file is meant for, got none. Add it."
        checker.add(facts.where("train", "scale_iterations"), text)
    if facts.get("train") is not None:
        pair = {"network_d": ("network_d",), "train.optim_d": ("train", "optim_d")}
        there = [key for key, path in pair.items() if facts.has(*path)]
        if len(there) == 1:
            missing = next(key for key in pair if key not in there)
            text = f"expected {missing} together with {there[0]}, got none. Add it, or remove {there[0]}."
            checker.add(facts.where(*pair[there[0]]), text)
    if facts.get("train", "freeze", "pretrained") and facts.get("path", "pretrain_network_g") is None:
        text = "expected path.pretrain_network_g, got none: frozen parameters would stay random. Add it."
        checker.add(facts.where("train", "freeze"), text)
    clip = facts.get("train", "clip_grad")
    if clip is not None and clip.norm is None and clip.value is None:
        text = "expected norm, value or both, got neither. Set one, or remove clip_grad."
        checker.add(facts.where("train", "clip_grad"), text)


def _without_adversary(facts: Facts, checker: Checker) -> None:
    """Report the options of a discriminator in a run that has none."""
    for setting in walk(top_level(facts.options)):
        if not setting.trait.needs_d or isinstance(setting.value, Component):  # optim_d has a message of its own
            continue
        if facts.get(*setting.path) not in (None, setting.declared.default):
            text = "expected network_d for this option, got none. Add it, or remove this."
            checker.add(facts.where(*setting.path), text)


def _adversary(facts: Facts, checker: Checker) -> None:
    train = facts.get("train")
    if train is None:
        return
    if not facts.has("network_d"):
        _without_adversary(facts, checker)
        return
    for name, loss in (facts.get("train", "losses") or {}).items():
        if facts.get("train", "relativistic") and "gan_type" in entries(loss) and loss.args["gan_type"] == "hinge":
            text = (
                "expected vanilla or lsgan with train.relativistic, got hinge: the two halves of network_g's loss "
                "would cancel. Use vanilla or lsgan."
            )
            _add_finding(facts, checker, "loss_without_gradient", ("train", "losses", name, "gan_type"), text)
    total, alone, every = (facts.get("train", key) for key in ("total_iter", "net_d_init_iters", "net_d_iters"))
    if None not in (total, alone, every) and every > 0 and total // every * every <= alone:
        text = f"expected at least one update of network_g in the {total} steps of total_iter, got none"
        text += f" (net_d_init_iters {alone}, net_d_iters {every}). Lower it."
        cause = "net_d_init_iters" if alone >= total else "net_d_iters"
        _add_finding(facts, checker, "idle_steps", ("train", cause), text)


def _add_finding(facts: Facts, checker: Checker, finding: Finding, path: tuple[str, ...], text: str) -> None:
    """Report a finding as an error at the option ``path``, unless ``accept`` lists the finding."""
    try:
        with refusing(facts.get("accept") or ()):
            found(finding, text)
    except RefusalError as refusal:
        checker.add(facts.where(*path), str(refusal))


def _validation(facts: Facts, checker: Checker) -> None:
    protocol = facts.get("val", "protocol")
    protocols = vsr.registry.PROTOCOLS.names()
    if protocol is not None and protocol not in protocols:  # known ones are expanded already
        expected = " or ".join(map(show, protocols))
        text = f"expected {expected} or null, got {show(protocol)}.{suggest(protocol, protocols)}"
        checker.add(facts.where("val", "protocol"), text)
    for path in facts.matching("val.metrics.*.better"):
        better = facts.get(*path)
        if better is not None and better not in ("higher", "lower"):
            checker.add(facts.where(*path), f"expected 'higher' or 'lower', got {show(better)}. Use one of them.")
    for clips in ("flip_seq", "center_frame_only"):
        model_type = facts.get("model_type")
        if facts.get("val", clips) and model_type in ("ImageModel", "StereoModel"):
            text = f"expected false for model_type {model_type}, which has no clips, got true. Remove it."
            checker.add(facts.where("val", clips), text)
    sets = [key for key in entries(facts.get("datasets")) if key != "train"]
    held_out = [key for key in sets if facts.get("datasets", key, "test_only")]
    sets = [key for key in sets if key not in held_out]
    metrics = [*entries(facts.get("val", "metrics")), *own_metric_names(facts)]
    if predicts_frames(facts):  # such a model class measures this itself
        metrics.append("loss")
    stated = facts.get("val", "best", "set")
    selecting = stated if isinstance(stated, list) else [stated]
    if not selecting or len(set(selecting)) < len(selecting):
        text = f"expected one or more different keys of datasets, got {show(stated)}. Name each set once."
        checker.add(facts.where("val", "best", "set"), text)
    named = [*(("set", name, sets) for name in selecting), ("metric", facts.get("val", "best", "metric"), metrics)]
    for key, name, known in named:
        if key == "set" and name in held_out:
            text = f"expected a validation set, got {show(name)}, which has test_only. Name another, or remove one key."
            checker.add(facts.where("val", "best", key), text)
        elif name is not None and name not in known:
            kind = {"set": "data sets to validate", "metric": "metrics in val.metrics"}[key]
            names = f"one of {', '.join(known)}" if known else f"null, as there are no {kind}"
            text = f"expected {names}, got {show(name)}.{suggest(name, known)}"
            checker.add(facts.where("val", "best", key), text)
    repeats = sets and (facts.get("val", "val_freq") or facts.get("val", "val_at"))
    if facts.get("train") and facts.get("val", "early_stop") and not repeats:
        text = "expected a validation set and val.val_freq, got no validation during the run. Add them, or remove this."
        checker.add(facts.where("val", "early_stop"), text)
    for whole in ("tile", "chunk"):
        size = facts.get("val", whole)
        overlap = facts.get("val", f"{whole}_overlap")
        if size and overlap is not None and 0 < size <= overlap:
            text = f"expected less than val.{whole} {size}, got {overlap}. Lower it, or enlarge the {whole}."
            checker.add(facts.where("val", f"{whole}_overlap"), text)
