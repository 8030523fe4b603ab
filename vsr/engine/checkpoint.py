"""Write training states and weights atomically. ``vsr.engine.states`` finds and reads them."""

import filecmp
import hashlib
import json
import logging
import shutil
import zipfile
from collections.abc import Iterable
from dataclasses import asdict
from pathlib import Path
from typing import Any

import torch

from vsr.config import LoggerOptions, Options
from vsr.config.dump import stored_options
from vsr.engine.planning.reference_batch import samples_a_step
from vsr.engine.run_folder import RunFolder
from vsr.engine.states import FORMAT, has_description, upgraded
from vsr.models.restoration import RestorationModel
from vsr.ops import library
from vsr.reports.file_names import archived_name
from vsr.runs.checkpoints import weights_digest
from vsr.runs.folder import by_step, numbered_weights
from vsr.utils import names
from vsr.utils.disk_space import announce_need, free_bytes
from vsr.utils.files import atomic_write, sha256
from vsr.utils.text import amount
from vsr.utils.trash import remove
from vsr.weights.files import with_entries
from vsr.weights.trained_with import TrainedWith

log = logging.getLogger(__name__)
MOMENTS = 2  # the optimiser is assumed to keep this many values per weight, as Adam does
COPIES = 2  # the checkpoints beside the numbered ones: net_g_best.pth and net_g_latest.pth


def save(folder: RunFolder, model: RestorationModel, options: str, *, step: int, draw: int) -> None:
    """Write ``training_states/<step>.state``, ``models/net_g_<step>.pth`` and, if there is one, net_d; on rank 0 alone.

    The training state holds everything that an exact resume needs. It is written first, so weights without a state
    mean that states were lost. Its ``.json`` (size, SHA-256, hash of the options, where the run started) is written
    last. A state without that file is ignored, so every valid state also has its weights.

    Args:
        options: The run's options from ``dump_options``. They are stored in the state.
        draw: The index of the next sample in the run's stream of training samples.

    Raises:
        OSError: The disk is full or failed. Earlier files are untouched, and nothing of this step is left.
    """
    if folder.is_of_basicsr(step):  # never overwrite the files that BasicSR wrote for this step
        return
    record = folder.record_at(step)
    content = {
        "format": FORMAT,
        "step": step,
        "draw": draw,
        "options": options,
        "model": model.state_dict(),
        "course": course(model.options),
        "data": folder.data,
        "resumed_from": folder.resumed_from,
        "teacher": teacher_digest(model),
        "fit_batch": folder.fitted,
        "cpu_kernels": library.takes_kernels(model.device),
        "budget": asdict(folder.budget) if folder.budget else None,
        "identity": record.to_json() if record else None,
    }
    path = folder.states / names.state_name(step)
    try:
        _write(path, content)
        save_weights(folder, model, names.weights_name(step))
        if (discriminator := model.discriminator_weights()) is not None:
            _write(folder.models / names.weights_name(step, "d"), {"params": discriminator})
        renew_record(folder, step)
        about = {"step": step, "total": model.options.training.total_iter}
        options_hash = hashlib.sha256(options.encode()).hexdigest()
        _describe(path, {**about, "options": options_hash, "resumed_from": folder.resumed_from})
    except OSError:
        if not names.description_of(path).exists():  # the partial files would only fill the disk further
            _remove(*_weights_of(folder, step), path)
        raise
    _prune(folder, model.options.logger)


def _describe(path: Path, about: dict[str, Any]) -> None:
    """Write the .json beside a state, which marks it as complete."""
    with atomic_write(names.description_of(path), "w") as file:
        json.dump({"format": FORMAT, **about, "size": path.stat().st_size, "sha256": sha256(path)}, file)


def finish_save(folder: RunFolder) -> Path | None:
    """Complete the save of the newest state if the process was killed during it. Call it if no state is valid.

    The state file is written first, has its own zip checksums and contains the weights, so the rest can be rebuilt.

    Returns:
        The state, or None if there is none or it is damaged.
    """
    step, path = max(by_step(folder.states).items(), default=(0, None))
    if path is None or has_description(path):
        return None
    try:
        with zipfile.ZipFile(path) as archive:
            if archive.testzip() is not None:
                return None
        content = torch.load(path, map_location="cpu", weights_only=True)
        model = content["model"]
        adversary = model["adversary"]
    except Exception as error:  # torch.load raises many kinds
        log.debug("%s: cannot be completed: %s", path, error)
        return None
    content = upgraded(content, path)
    weights = {"params": model["network_g"], "params_ema": model["network_ema"]}
    weights = {name: dict(value) for name, value in weights.items() if value is not None}  # as ``model.weights`` gives
    _write(
        folder.models / names.weights_name(step),
        with_entries(weights, TrainedWith.of(stored_options(content)).entries()),
    )
    if adversary is not None:
        _write(folder.models / names.weights_name(step, "d"), {"params": adversary["network"]})
    _describe(path, {"step": step, "resumed_from": content["resumed_from"]})
    log.info("%s: the process was killed while it saved this state; it is intact, and the save was completed", path)
    return path


def course(options: Options) -> dict[str, Any]:
    """Return what determines the learning rates of a run, and the number of samples per step.

    Training states store it, so that a resumed run can compute the learning rates that it began with. The traits of
    the options (``vsr.config.traits``) declare which options affect these values.

    Args:
        options: The options, with the numbers of steps scaled for this run (``scale_iterations``).
    """
    train = options.training
    return {
        "lr_g": train.optim_g.args["lr"],
        "lr_d": train.optim_d.args.get("lr") if train.optim_d else None,
        "scheduler": train.scheduler.as_option() if train.scheduler else None,
        "warmup_iter": train.warmup_iter,
        "lr_mul": dict(train.lr_mul),
        "samples": samples_a_step(options),
    }


def teacher_digest(model: RestorationModel) -> str | None:
    """Return the digest of the teacher's weights, which a state does not hold; None without a teacher."""
    return weights_digest(model.frozen_teacher.network.state_dict()) if model.frozen_teacher else None


def renew_record(folder: RunFolder, step: int) -> None:
    """Update the run's record. A write error is only logged, since the training state holds a copy of the record."""
    try:
        folder.write_record(step)
        if folder.record_at(step) is folder.record:
            folder.write_options()
    except OSError as error:
        log.warning("step %d: could not renew the record of the run; the next state tries again. %s", step, error)


def save_weights(folder: RunFolder, model: RestorationModel, name: str) -> None:
    """Write ``models/<name>`` with ``params`` and ``params_ema``, the format of BasicSR, and with ``TrainedWith``."""
    _write(folder.models / name, with_entries(model.weights(), TrainedWith.of(model.options).entries()))


def name_latest(folder: RunFolder, step: int) -> None:
    """Copy the weights of a finished run to net_g_latest.pth and net_d_latest.pth, as BasicSR names them."""
    if folder.is_of_basicsr(step):
        return
    for network in "gd":
        last = folder.models / names.weights_name(step, network)
        latest = folder.models / names.weights_name(names.LATEST, network)
        try:
            if not last.is_file() or (latest.is_file() and filecmp.cmp(last, latest, shallow=False)):
                continue
            if latest.is_file():  # not from this run: see ``drop_latest``
                log.info("%s: is kept as %s", latest, latest.rename(archived_name(latest, suffix=".pth")))
            with last.open("rb") as source, atomic_write(latest) as file:
                shutil.copyfileobj(source, file)
        except OSError as error:
            log.warning("%s: could not be written: %s. The same weights are in %s", latest, error, last)


def drop_latest(folder: RunFolder) -> None:
    """Remove the copies of ``name_latest``, which are outdated when the run continues. Other files stay."""
    for network in "gd":
        latest = folder.models / names.weights_name(names.LATEST, network)
        numbered = folder.models.glob(names.weights_name("[0-9]*", network))
        if latest.is_file() and any(filecmp.cmp(path, latest, shallow=False) for path in numbered):
            remove(latest)


def _write(path: Path, content: dict[str, Any]) -> None:
    with atomic_write(path, size=_bytes(content)) as file:
        torch.save(content, file)


def _bytes(content: Any) -> int:
    if isinstance(content, torch.Tensor):
        return content.numel() * content.element_size()
    if isinstance(content, dict):
        return sum(map(_bytes, content.values()))
    return sum(map(_bytes, content)) if isinstance(content, list | tuple) else 0


def announce_space(folder: RunFolder, model: RestorationModel, saves: int) -> None:
    """Log the disk space that the remaining ``saves`` of a run will add to its folder; call on rank 0 alone."""
    logger = model.options.logger
    checkpoints = _added(saves, len(numbered_weights(folder.models)), logger.keep_weights)
    states = _added(saves, len(by_step(folder.states)), logger.keep_last)
    trained = sum(_bytes(network.state_dict()) for network in model.trained_networks().values())
    averaged = _bytes(model.network_ema.state_dict()) if model.network_ema is not None else 0
    checkpoint_size = trained + averaged
    state_size = checkpoint_size + MOMENTS * trained
    needed = (checkpoints + COPIES) * checkpoint_size + states * state_size
    what = f"{amount(checkpoints, 'checkpoint')} and {amount(states, 'training state')}"
    is_short = needed > free_bytes(folder.root)
    advice = "Raise logger.save_checkpoint_freq, or set logger.keep_weights" if is_short else ""
    announce_need(folder.root, needed, what, advice)


def _added(saves: int, stored: int, keep: int | None) -> int:
    """Return how many files of one kind ``saves`` can add at most. A save writes before it deletes old files."""
    if keep is None:
        return saves
    return min(saves, max(keep - stored, 0) + 1)


def _prune(folder: RunFolder, logger: LoggerOptions) -> None:
    """Remove older states, and older weights only if the options ask for that."""
    try:
        states = by_step(folder.states)
    except OSError as error:
        log.warning("%s: could not remove older states: %s", folder.states, error)
        return
    for step in _older(folder, states, logger.keep_last):
        # Remove the .json first: a half-removed state must not look complete.
        _remove(names.description_of(states[step]), states[step])
    if logger.keep_weights is not None:
        for step in _older(folder, numbered_weights(folder.models), logger.keep_weights):
            _remove(*_weights_of(folder, step))


def _older(folder: RunFolder, steps: Iterable[int], keep: int) -> list[int]:
    """Return the steps before the newest ``keep`` ones, except those whose files BasicSR has written."""
    return [step for step in sorted(steps)[:-keep] if not folder.is_of_basicsr(step)]


def _weights_of(folder: RunFolder, step: int) -> list[Path]:
    """Return the checkpoints of a step. net_g comes last, so that an interrupted deletion is found and finished."""
    return [folder.models / names.weights_name(step, network) for network in "dg"]


def _remove(*paths: Path) -> None:
    for path in paths:
        try:
            remove(path)
        except OSError as error:
            log.warning("%s: could not remove it: %s", path, error)
