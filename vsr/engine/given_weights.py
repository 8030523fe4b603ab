"""The weights that a new run starts from, or that a test measures: find them, load them, and check them.

If the weights come from a run, rank 0 chooses them, because other machines may not see the run folder.
"""

import contextlib
import logging
import os
from collections.abc import Iterator, Sequence
from dataclasses import replace
from pathlib import Path

from vsr.config import Options, StageOptions
from vsr.config.findings import found
from vsr.engine import stages
from vsr.engine.machines.folders import newest_step, weights_of_rank_0
from vsr.models.restoration import RestorationModel
from vsr.models.subclass_checks import describe_unused_forward, forward_differs_on_noise
from vsr.processes import dist, logs, machines
from vsr.processes.transfer import on_rank_0
from vsr.runs.checkpoints import start_of
from vsr.runs.folder import is_of_run, read_options, root_of, run_root
from vsr.runs.record import Start
from vsr.runs.weights.find import find_checkpoint, local_path
from vsr.runs.weights.load import read_weights
from vsr.runs.weights.settings import completed
from vsr.runs.weights.tested import advice_on_runs, with_trained_network
from vsr.runs.weights.trained_network import check_network, naming_other_network
from vsr.weights.fill import fits_as_stage
from vsr.weights.published import TABLE

log = logging.getLogger(__name__)

# the keys of ``path`` that ``for_test`` sets
_LOADING_KEYS = ("pretrain_network_g", "param_key_g", "strict_load_g", "bgr_g")


def starting_weights(options: Options, earlier_stage: Options | None = None) -> str | None:
    """Like ``stages.starting_weights``, but an earlier stage's weights come from rank 0. All ranks must call it."""
    if not machines.are_several() or not isinstance(options.path.pretrain_network_g, StageOptions):
        return stages.starting_weights(options, earlier_stage)
    chosen = stages.starting_weights(options, earlier_stage) if dist.is_main() else None
    return str(weights_of_rank_0(Path(dist.broadcast_json(chosen))))


def load_starting_weights(model: RestorationModel, options: Options, earlier_stage: Options | None) -> Start | None:
    """Load path.pretrain_network_g into the model of a new run; return the record of these weights."""
    named = str(starting_weights(options, earlier_stage))
    model.load_pretrained(named)
    with logs.muted(logging.WARNING):  # load_pretrained already logged these warnings
        weights = local_path(named)
        start = start_of(weights)
        if start is None:
            return None
        path = model.options.path
        if path.strict_load_g:
            return replace(start, fits=True)
        tensors = read_weights(weights, path.param_key_g, foreign_bgr=path.bgr_g)
        return replace(start, fits=fits_as_stage(model.network_g, tensors))


def tested_weights(options: Options, named: bool | None, overrides: Sequence[str]) -> tuple[Options, Path]:
    """Return the options of a test, with the network of its checkpoint, and that checkpoint. All processes call it.

    If the options set no value range or test_type, the checkpoint's are used.
    """
    try:
        options = _for_test(options, named=named)
        chosen = str(options.path.pretrain_network_g)
        if os.path.isfile(chosen):
            options = completed(options, Path(chosen))
        weights = find_checkpoint(chosen)
    except FileNotFoundError as error:
        if advice := advice_on_runs(options):
            raise FileNotFoundError(f"{str(error).rstrip('.')}.{advice}") from error
        raise
    return with_trained_network(options, weights, overrides), weights


def _for_test(options: Options, *, named: bool | None) -> Options:
    """Like ``stages.for_test``, but the weights of a run come from rank 0."""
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


def accepted_edits(options: Options, weights: Path, *, keep: bool) -> list[str]:
    """Refuse a network whose output has changed since the weights' run. With ``keep``, return the differences."""
    edits: list[str] = on_rank_0(lambda: list(map(str, check_network(weights, options, keep=keep))))
    return edits


def load_tested_weights(model: RestorationModel, weights: Path) -> None:
    """Load weights into the model of a test, and refuse them if the test would not measure what was trained."""
    with naming_other_network(weights, model.options):
        model.load_pretrained(str(weights))
    check_pooling(model.options.network_g.type, weights)
    if forward_differs_on_noise(model):
        found("unused_forward", describe_unused_forward(model))


def check_pooling(network: str, weights: Path) -> None:
    """Refuse weights that belong to a network with local pooling, such as NAFNetLocal, if NAFNet is tested.

    The two have the same tensors, so nothing else shows the mistake. On GoPro, whose images are larger than the
    training crops, plain NAFNet is 0.6 dB worse.
    """
    trained = next((entry.measured_as for entry in TABLE.values() if Path(entry.file).name == weights.name), "")
    trained = stages.run_options(weights.parent.parent).get("network_g.type", trained)
    if trained == f"{network}Local":
        found(
            "other_pooling",
            f"network_g.type: {weights} was trained or published as {trained}, but is tested as {network}, which "
            f"averages over whole images: that lowers the values on large ones. Set network_g.type: {trained}",
        )


@contextlib.contextmanager
def explaining_relative_paths(options: Options, weights: Path) -> Iterator[None]:
    """If this block cannot find a relative data path of the weights' run, add advice to the error."""
    try:
        yield
    except FileNotFoundError as error:
        of_run = read_options(root_of(weights)).get("datasets") if is_of_run(weights) else None
        for key, section in options.datasets.items():
            stored = (of_run or {}).get(key) or {}
            for name, value in section.dataset.args.items():
                if stored.get(name) == value and _misses_relative_path(error, value):
                    raise FileNotFoundError(
                        f"{error} This path is relative to the directory in which the run was trained. Work from "
                        f"there, or name the data: --set datasets.{key}.{name}=PATH"
                    ) from error
        raise


def _misses_relative_path(error: FileNotFoundError, value: object) -> bool:
    """Return whether an error names a relative path that is the value of an option, or an entry of it."""
    paths = [each for each in (value if isinstance(value, list) else [value]) if isinstance(each, str)]
    missing = [path for path in paths if f"'{path}'" in str(error) and not os.path.exists(path)]
    return any(not os.path.isabs(os.path.expanduser(path)) for path in missing)
