"""Find a checkpoint by a path, a run folder, a published name or an address."""

import contextlib
import difflib
import os
from pathlib import Path

from vsr.config.schema import PathOptions
from vsr.runs.places import refuse_lost
from vsr.runs.weights.of_run import check_gain, run_weights
from vsr.utils.names import MODELS
from vsr.weights.published import TABLE
from vsr.weights.zoo import advice, fetch_named, invisible, is_download

Named = str | os.PathLike[str]  # also the result of ``vsr.train``

SUFFIXES = (".pth", ".pt", ".safetensors", ".ckpt")
_NEAREST = 5


def find_weights(named: Named) -> Path:
    """Return the checkpoint that ``named`` refers to.

    Args:
        named: A file; a run folder, see ``run_weights``; a folder with one checkpoint; or what
            ``local_path`` downloads.

    Raises:
        FileNotFoundError: It is none of these.
        ValueError: A folder with several checkpoints.
        RuntimeError: The file could not be downloaded.
    """
    return _checkpoint_at(local_path(named), named)


def _checkpoint_at(path: Path, named: Named) -> Path:
    if os.path.isdir(path):
        return _in_folder(path)
    if os.path.isfile(path):
        return path
    raise FileNotFoundError(
        f"{os.fspath(named)}: expected a checkpoint, a run folder or a published name, found nothing there. "
        f"{not_found(path, '`vsr weights list` lists all published ones.')}"
    )


def weights_to_hand_out(named: Named) -> Path:
    """Like ``find_weights``, but refuse a fine-tuning that got worse. Restore, export and publish use this."""
    return _checkpoint_at(path_to_hand_out(named), named)


def path_to_hand_out(named: Named) -> Path:
    """Return ``local_path``, but refuse a fine-tuning that got worse, unless ``named`` is a checkpoint file."""
    path = local_path(named)
    is_result = not isinstance(named, str | Path)  # of ``vsr.train``
    if is_result or os.path.isdir(os.path.expanduser(named)):
        check_gain(path)
    return path


def find_checkpoint(named: Named) -> Path:
    """Return ``local_path``; raise FileNotFoundError, with the likely reason, if nothing is there."""
    path = local_path(named)
    if not os.path.exists(path):
        raise FileNotFoundError(f"{path}: expected a checkpoint, found no such file. {not_found(path)}")
    return path


def local_path(named: Named) -> Path:
    """Download a published name, a URL or hf://owner/repo/file once, and return its file; return any other path.

    An existing file comes first; for a run folder or a published folder, its weights are returned.
    See ``find_weights`` for the errors.
    """
    if not isinstance(named, str | os.PathLike):
        raise TypeError(
            "weights: expected a checkpoint, a run folder, a published name or the result of vsr.train, got "
            f"{type(named).__name__}. Save a network first: torch.save(network.state_dict(), 'mine.pth')."
        )
    name = os.fspath(named) if os.path.exists(named) else os.path.expanduser(named)
    refuse_lost(Path(name))
    if os.path.isdir(name):
        with contextlib.suppress(FileNotFoundError, ValueError):  # the caller reports it
            return _in_folder(Path(name))
    return fetch_named(name) if is_download(name) else Path(name)


def not_found(path: Path, otherwise: str = "Check the path.") -> str:
    """Return the likely reason why there is no checkpoint at ``path``, and what to do."""
    from vsr.config.dialects.fmanet_cfg import advice_on_stage_1

    if os.path.islink(path):
        return f"It is a link to {os.readlink(path)}, which does not exist."
    if ways := advice_on_stage_1(path):
        return ways
    if runs := _similar_runs(path):
        return f"Run folders with a similar name: {', '.join(runs)}."
    near = difflib.get_close_matches(str(path).lower(), TABLE, n=_NEAREST, cutoff=0.5)
    similar = f"Published weights with a similar name: {', '.join(near)}. " if near else ""
    return invisible(str(path)).strip() or advice(path) or similar + otherwise


def _similar_runs(path: Path) -> list[str]:
    """Return the run folders with a name similar to a mistyped path, from its parent folder and from experiments/."""
    folders = dict.fromkeys([path.parent, Path(PathOptions().experiments_root)])
    runs = {run.parent.name: str(run.parent) for folder in folders for run in folder.glob(f"*/{MODELS}")}
    return [runs[name] for name in difflib.get_close_matches(path.name, runs, cutoff=0.7)]


def _in_folder(folder: Path) -> Path:
    for models in (folder / MODELS, folder):
        if found := run_weights(models):
            return found
    files = sorted(path for path in folder.iterdir() if path.suffix in SUFFIXES)
    if {"model_D_best.pt", "model_R_best.pt"} <= {path.name for path in files}:
        return folder  # FMA-Net has two files that are read together
    if len(files) == 1:
        return files[0]
    names = ", ".join(path.name for path in files[:_NEAREST])
    if files:
        raise ValueError(f"{folder}: expected one checkpoint, got {len(files)}: {names} ... Name one of them.")
    raise FileNotFoundError(f"{folder}: expected a run folder with weights in models/, or a checkpoint, found neither.")
