"""Give every process the weights that rank 0 has chosen from a run folder, which other machines may not see."""

import contextlib
import functools
import logging
import os
import tempfile
from dataclasses import replace
from pathlib import Path

from vsr.config import Options, StageOptions
from vsr.engine import stages
from vsr.engine.machines.folders import newest_step
from vsr.processes import dist, machines
from vsr.processes.transfer import broadcast_bytes
from vsr.runs.folder import is_of_run, root_of, run_root
from vsr.runs.weights.settings import completed
from vsr.utils import names
from vsr.utils.files import sha256

log = logging.getLogger(__name__)

_LOADING_KEYS = ("pretrain_network_g", "param_key_g", "strict_load_g", "bgr_g")  # of ``path``; ``for_test`` sets them


def starting_weights(options: Options, earlier_stage: Options | None = None) -> str | None:
    """Return ``stages.starting_weights``; those of a stage are rank 0's. All processes call it."""
    if not machines.are_several() or not isinstance(options.path.pretrain_network_g, StageOptions):
        return stages.starting_weights(options, earlier_stage)
    chosen = stages.starting_weights(options, earlier_stage) if dist.is_main() else None
    return str(weights_of_rank_0(Path(dist.broadcast_json(chosen))))


def for_test(options: Options, *, named: bool | None = None) -> Options:
    """Return ``stages.for_test``; the weights of a run are rank 0's. All processes call it.

    A range or a test_type that the options do not state becomes that of the checkpoint.
    """
    options = _with_tested_weights(options, named=named)
    weights = Path(str(options.path.pretrain_network_g))
    return completed(options, weights) if os.path.isfile(weights) else options


def _with_tested_weights(options: Options, *, named: bool | None) -> Options:
    if not machines.are_several():
        return stages.for_test(options, named=named)
    chosen = None
    if dist.is_main():
        path = stages.for_test(options, named=named).path
        if path != options.path:
            chosen = {key: getattr(path, key) for key in _LOADING_KEYS}
    chosen = dist.broadcast_json(chosen)
    if chosen is None:  # the options name a file, of which each machine has its copy
        return options

    (_, first_step), *others = machines.gather(newest_step(run_root(options)))
    if later := [machine for machine, step in others if step > first_step]:
        log.warning(
            "%s: the run has later states on %s; testing the weights of rank 0", options.name, machines.named(later)
        )
    weights = chosen["pretrain_network_g"]
    copy = weights_of_rank_0(Path(weights))
    chosen["pretrain_network_g"] = weights if dist.is_main() else str(copy)
    return replace(options, path=replace(options.path, **chosen))


def weights_of_rank_0(path: Path) -> Path:
    """Return a file with the content that ``path`` has on rank 0: itself, or a copy that lasts until the next call.

    If rank 0 has no such file, the result does not exist either. All processes call it.
    """
    if not machines.are_several():
        return path
    digest = _digest(path)
    dist.wait_for_all()
    first_digest, of_run = dist.broadcast_json([digest, is_of_run(path)])
    has_it = (digest, is_of_run(path)) == (first_digest, of_run)
    if not dist.any_process(not has_it):
        return path

    # Loading treats the weights of a run in another way than others, and knows them by the options.yml above them.
    root = Path(_scratch().name)
    copy = root / names.MODELS / path.name
    files = {copy: path} if first_digest else {}
    if of_run:
        files[root / names.OPTIONS] = root_of(path) / names.OPTIONS
    for outdated in (*copy.parent.glob("*"), root / names.OPTIONS):
        outdated.unlink(missing_ok=True)
    for target, source in files.items():
        content = broadcast_bytes(source.read_bytes() if dist.is_main() else b"")
        if not has_it:
            target.parent.mkdir(exist_ok=True)
            target.write_bytes(content)
    return path if has_it else copy


def _digest(path: Path) -> str | None:
    with contextlib.suppress(OSError):
        return sha256(path)
    return None


@functools.cache
def _scratch() -> tempfile.TemporaryDirectory[str]:
    """Return the folder for this process's copies, which is removed when it exits."""
    return tempfile.TemporaryDirectory(prefix="vsr-weights-", ignore_cleanup_errors=True)
