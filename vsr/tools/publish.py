"""``publish``: a folder for sharing a trained network: weights, options, results, model card, example."""

import logging
import re
import shlex
from collections.abc import Mapping, Sequence
from dataclasses import replace
from html import escape, unescape
from pathlib import Path, PureWindowsPath
from typing import Any

import yaml

from vsr import __version__
from vsr.config import Options, load_options
from vsr.config.dump import TextDumper
from vsr.models.as_network import ModelAsNetwork, load_to_restore
from vsr.reports.private import STAND_IN, FileNames, without_folders, without_folders_within
from vsr.runs.checkpoints import step_of, weights_digest
from vsr.runs.folder import has_started, is_of_run
from vsr.runs.weights.find import weights_to_hand_out
from vsr.runs.weights.load import convert, restorer_of
from vsr.tools.comparing.checks import results_of
from vsr.tools.comparing.runs import Run
from vsr.tools.restoring_code import Code, restoring_code
from vsr.tools.tables.table import make_table
from vsr.tools.tables.table_text import in_markdown, markdown, markdown_code
from vsr.utils.files import atomic_write, temporary_beside
from vsr.utils.hub import CARD, EXAMPLE, WEIGHTS
from vsr.utils.names import MODELS, OPTIONS, REPORT, SOURCE
from vsr.utils.trash import remove_tree
from vsr.weights.files import ENTRY, read_file
from vsr.weights.model_class import class_named, is_ported
from vsr.weights.trained_with import PARTS_FROM, Restorer, TrainedWith, stored_with

log = logging.getLogger(__name__)

_FOR_VIDEOS = ("VideoModel", "NoisyVideoModel")
PRIVATE = ("path", "logger", "dist")  # sections about this machine, which may contain names of users and servers
_EXAMPLE = '''\
"""Restore a video, a photo or a folder of them: python example.py INPUT OUTPUT"""

import sys
from pathlib import Path

import vsr
{imports}
outcome = vsr.restore(str(Path(__file__).parent), sys.argv[1], sys.argv[2])
sys.exit(1 if outcome.failed else 0)
'''


def publish(
    run: Run, folder: Path, *, licence: str, weights: Path | None = None, pictures: bool = False, code: bool = False
) -> None:
    """Write the folder atomically; the help of ``vsr publish`` explains the arguments.

    Raises:
        ValueError: The folder is not empty, the run has no option file, or the weights belong to another network.
        FileNotFoundError: The run has no weights.
    """
    if folder.exists() and (not folder.is_dir() or any(folder.iterdir())):
        raise ValueError(f"{folder}: expected a new or an empty folder, got one with files. Choose another one.")
    if not run.options or not has_started(run.root):
        raise ValueError(f"{run.root}: expected a run folder with options.yml, found none. Name a training run.")
    folder = folder.resolve()
    source = weights_to_hand_out(weights or run.root)
    is_own = source.parent.resolve() == (run.root / MODELS).resolve()
    step = step_of(source) if is_own else None
    trained = load_options(run.root / OPTIONS)
    _check_further_networks(source, trained)
    part = temporary_beside(folder)
    remove_tree(part, ignore_errors=True)  # left by a killed command
    part.mkdir(parents=True)
    try:
        convert(source, part / WEIGHTS, options=trained)
        restorer = restorer_of(part / WEIGHTS)
        assert restorer is not None, "the options have named the network"
        own_code = _write_code(part / SOURCE, run.root, step, restorer) if code else None
        if _modules(restorer) and not code:
            log.info("its users need your %s; --code adds the files", ", ".join(_modules(restorer)))
        names = FileNames()
        options = _for_receiver(run.options, restorer)
        options = shared(options if pictures else names.hide_in_options(options))
        if not pictures:
            names.hide(source.name)
            log.info("publishing weights and totals; --pictures adds the test's report and the names of your files")
        with atomic_write(part / OPTIONS, "w") as file:
            yaml.dump(options, file, Dumper=TextDumper, sort_keys=False, allow_unicode=True, width=120)
        results = results_of(run, source, weights_digest(read_file(part / WEIGHTS)), step)
        report = _report(results) if pictures else None
        card = model_card(
            run, options, source, licence,
            report=report is not None, results=results, step=step, folder=folder.name, names=names,
            modules=own_code.modules if own_code else _modules(restorer), code=own_code,
        )  # fmt: skip
        for name, text in {REPORT: report, CARD: card, EXAMPLE: _example(own_code)}.items():
            if text is not None:
                with atomic_write(part / name, "w") as file:
                    file.write(text)
        if folder.exists():
            folder.rmdir()
        part.rename(folder)
    finally:
        remove_tree(part, ignore_errors=True)


def _modules(restorer: Restorer) -> list[str]:
    """Return the modules that a user of the weights must import: ``imports``, or else the modules of the classes."""
    modules = restorer.imports or dict.fromkeys(() if restorer.is_of_fork else restorer.own.values())
    return [module for module in modules if module != "__main__" and not module.startswith("vsr.")]


def _for_receiver(options: Mapping[str, Any], restorer: Restorer) -> dict[str, Any]:
    """Return the options with all modules that inference needs, and without the checkpoints a user's network loads."""
    needed = {*restorer.network, *PARTS_FROM, *(key.removeprefix("network_g.") for key in restorer.left_out)}
    network = {key: value if key in needed else None for key, value in options["network_g"].items()}
    imports = list(dict.fromkeys([*(options.get("imports") or ()), *_modules(restorer)]))
    return {**options, "imports": imports, "network_g": network}


def _write_code(folder: Path, root: Path, step: int | None, restorer: Restorer) -> Code | None:
    """Write and list the files that restoring needs; None if it needs none."""
    code = restoring_code(root, step, restorer)
    if not code.files:
        log.info("--code: restoring needs none of your files")
        return None
    log.info("--code: publishing these files, as the run has stored them:")
    for name, text in code.files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        with atomic_write(folder / name, "w") as file:
            file.write(text)
        remarks = ["without the imports that restoring does not use"] * (name in code.shortened)
        remarks += ["add the data files that it reads"] * ("__file__" in text)
        log.info("  %s", "; ".join([f"{SOURCE}/{name}", *remarks]))
    return code


def _example(code: Code | None) -> str:
    if code is None:
        return _EXAMPLE.format(imports="")
    lines = [f'sys.path.insert(0, str(Path(__file__).parent / "{SOURCE}"))']
    lines += [f"import {module}" for module in code.modules]
    return _EXAMPLE.format(imports="\n{}\n".format("\n".join(lines)))


def _check_further_networks(source: Path, options: Options) -> None:
    """Raise ValueError if a BasicSR model class needs further trained networks that the published file would lack."""
    if not is_ported(class_named(options.model_type)) or not is_of_run(source):
        return
    further = [name for name in read_file(source, device="meta") if name not in ("params", "params_ema", ENTRY)]
    if further and isinstance(load_to_restore(source, options), ModelAsNetwork):
        raise ValueError(
            f"{source}: expected one network, but {options.model_type} also has {', '.join(further)}, which {WEIGHTS} "
            "would lack. Share this file with the options.yml of its run, or make them parts of network_g."
        )


def shared(options: Mapping[str, Any]) -> dict[str, Any]:
    """Return the options without this machine's folders, accounts and servers; full paths are cut to the last name."""
    return {
        key: without_folders(value, "datasets/" if key == "datasets" else "")
        for key, value in options.items() if key not in PRIVATE
    }  # fmt: skip


def model_card(
    run: Run,
    options: Mapping[str, Any],
    weights: Path,
    licence: str,
    *,
    report: bool,
    results: Run,
    step: int | None,
    folder: str,
    names: FileNames,
    modules: Sequence[str] = (),
    code: Code | None = None,
) -> str:
    """Return the model card in the published ``folder``: purpose of the network, usage, results, data and licence.

    Args:
        options: The options, as they are shared.
        report: Whether report.html is published.
        step: The step of the weights; None: unknown.
        names: The file names that the card hides.
        modules: The user's modules that restoring needs.
        code: The files that are published for them.
    """
    network = options["network_g"]["type"]
    identifier = "-".join(licence.lower().split())  # the Hub rejects Apache-2.0, and CC BY 4.0
    front = {"license": identifier, "library_name": "vsr", "tags": ["image-restoration", network]}
    summary = f"{markdown(network)} {_purpose(options)}. Trained with vsr {__version__}"
    if step is not None:
        summary += f", {step} steps"
    summary += f"; weights: {markdown_code(names.hide_in_text(weights.name))}."
    if step is not None and run.budget_note:
        summary += f" The training was {markdown(run.budget_note)}."

    paragraphs = [f"---\n{yaml.safe_dump(front, sort_keys=False)}---", f"# {markdown(run.name)}", summary]
    paragraphs += ["## Use", *_usage(options, folder, stored_with(weights) or TrainedWith.of(options), modules, code)]
    paragraphs += ["## Results", _results(results, names)]
    if report:
        paragraphs.append(f"Each clip, curves and pictures: [{REPORT}]({REPORT}).")
    paragraphs += ["## Training data", "\n".join(_data(options))]
    paragraphs += ["## Licence", _licences(run, licence, names)]
    return "\n\n".join(paragraphs) + "\n"


def _purpose(options: Mapping[str, Any]) -> str:
    if TrainedWith.of(options).prediction:
        return "predicts the frames that follow a clip"
    material = "videos" if options["model_type"] in _FOR_VIDEOS else "pictures"
    scale = options.get("scale", 1)
    if scale > 1:
        return f"restores {material} at {scale} times their size"
    return f"restores {material}"


def _usage(
    options: Mapping[str, Any], folder: str, trained: TrainedWith, modules: Sequence[str], code: Code | None
) -> list[str]:
    """Return two paragraphs: the command that uses the published folder, and what it needs."""
    if folder.startswith("-"):  # it would be read as a flag
        folder = f"./{folder}"
    suffix = "mp4" if options["model_type"] in _FOR_VIDEOS or trained.prediction else "png"
    if trained.arrays.bands or trained.arrays.input_rules.range:
        suffix = "npy"
    command = f"vsr restore in.{suffix} out.{suffix} --weights {shlex.quote(folder)}"

    needs = f"`--weights` names this folder; `{EXAMPLE}` does the same from Python."
    if code:
        command += "".join(f" --import {shlex.quote(module)}" for module in modules)
        files = ", ".join(markdown_code(f"{SOURCE}/{name}") for name in code.files)
        needs += f" `--import` and `{EXAMPLE}` run the code in {files}, so read it first."
        if code.packages:
            needs += f" It imports {', '.join(map(markdown_code, sorted(code.packages)))}."
    elif modules:
        needs += f" The modules {', '.join(map(markdown_code, modules))} must be importable."
        needs += " If you trust them, name each with `--import`, or import it in Python."
    if options.get("basicsr"):
        needs += f" Set `basicsr` in {OPTIONS} to the full path of its fork."
    if lines := trained.lines():
        needs += f" For a program that calls the network itself: {markdown('; '.join(lines))}."
    return [f"```\n{command}\n```", needs]


def _licences(run: Run, licence: str, names: FileNames) -> str:
    text = f"The weights: {markdown(licence)}. The data sets have their own licences."
    started = (run.options.get("path") or {}).get("pretrain_network_g")
    if not started:
        return text
    if isinstance(started, Mapping):
        started = started.get("stage")
    name = without_folders(str(started))
    if not name.startswith("hf://"):
        name = PureWindowsPath(name).name  # PureWindowsPath splits at both / and \
    return f"{text}\nTraining started from {markdown_code(names.hide_in_text(name))}, whose licence also applies."


def _results(results: Run, names: FileNames) -> str:
    if not any(part.totals for part in results.measured.values()):
        log.info("published without results, as these weights were not measured. `vsr test` measures them")
        return "Not measured."
    table = make_table([replace(results, training={}, budget_note="")])
    lines = [names.hide_in_text(without_folders_within(line)) for line in (*table.details, *table.doubts)]
    return in_markdown(table, lines)


def _data(options: Mapping[str, Any]) -> list[str]:
    """Return a line for each training set: name, type, files, how LQ is made."""
    section = (options.get("datasets") or {}).get("train") or {}
    lines = []
    for part in [section, *(section.get("datasets") or [])]:
        words = [markdown(str(each)) for each in (part.get("name"), part.get("type")) if each]
        files = part.get("dataroot_gt") or part.get("dataroot")
        if files and not str(files).startswith(STAND_IN):
            words.append(markdown_code(str(files)))
        if not words:
            continue
        line = f"- {', '.join(words)}"
        kinds = [str(stage.get("type")) for stage in part.get("degradations") or () if isinstance(stage, Mapping)]
        if kinds:
            line += f"; LQ made by {markdown(', '.join(kinds))}"
        lines.append(line)
    return lines or ["Not stated."]


def _report(test: Run) -> str | None:
    """Return the report of a test, with paths cut to their last name; None without a report."""
    if not (test.root / REPORT).is_file():
        return None
    text = (test.root / REPORT).read_text(encoding="utf-8")
    text = re.sub(r"(<dt>Checkpoint</dt><dd>)[^<]*[/\\]", r"\1", text)
    head, start, body = text.partition("<body>")  # definitions of metrics may name files
    return head + start + re.sub(r"(?<=>)[^<]+", lambda found: escape(without_folders_within(unescape(found[0]))), body)
