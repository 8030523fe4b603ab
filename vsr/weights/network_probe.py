"""Probe what the code of a network computes, and warn if the weights of a run get other code than they had."""

import contextlib
import io
import logging
import math
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn
from torch.utils._pytree import tree_leaves

from vsr._legacy.code_digests import edited_since
from vsr.config import Options
from vsr.interfaces import outputs_of
from vsr.processes import dist, logs
from vsr.runs import names
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.checks import last_good_sources, read_checks
from vsr.runs.code import all_sources, changed_lines, edited_definitions, has_all_files, present_code, vsr_digest
from vsr.runs.folder import best_weights, is_of_run, newest_weights, root_of
from vsr.runs.identity import Identity, read_identity
from vsr.runs.origin import digest_of, weights_digest
from vsr.runs.probe import EXACT, FORWARD, NETWORK, Probe, Reading, noise, sketch
from vsr.utils.precision import tf32
from vsr.utils.seeds import seeded
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

Build = Callable[[Mapping[str, Any]], nn.Module]  # ``build_network``, whose module imports this one
Shapes = Mapping[str, Sequence[int]]  # see ``Probe.inputs``

SEEDED_OUTPUT = "output"
TRAINED_OUTPUT = "output with the weights "  # and their digest


@contextlib.contextmanager
def unnoticed() -> Iterator[None]:
    """Compute in this block with seed 0 and without TF32; leave no trace on the screen, in logs or random numbers."""
    with seeded(0), tf32(False), logs.muted(logging.ERROR), dist.alone(), dist.hidden(), warnings.catch_warnings():
        warnings.simplefilter("ignore")
        printed = io.StringIO()  # what the user's code prints here would look like steps of the run
        with contextlib.redirect_stdout(printed), contextlib.redirect_stderr(printed):
            yield


@torch.no_grad()
def wake(network: nn.Module) -> None:
    """Add noise to parameters whose values are all equal: a layer that starts at zero hides all before it."""
    for parameter in network.parameters():
        if parameter.is_floating_point() and parameter.numel() and parameter.min() == parameter.max():
            size = 0.5 / math.sqrt(parameter[0].numel()) if parameter.dim() > 1 else 0.1
            parameter.add_(torch.from_numpy(noise(parameter.shape)).to(parameter), alpha=min(size, 0.2))


def seeded_readings(network: nn.Module, inputs: Shapes) -> dict[str, Reading]:
    """Return the initial weights of a new network, and its output. This changes the network."""
    initial = sketch(network.parameters(), EXACT)
    wake(network)
    return {"initial weights": initial, SEEDED_OUTPUT: _output(network, inputs)}


def trained_readings(network: nn.Module, inputs: Shapes, models: Path) -> dict[str, Reading]:
    """Return the outputs with the last and the best weights in the folder ``models``, as far as these still fit."""
    readings = {}
    for file in filter(None, (newest_weights(models), best_weights(models))):
        entries = checkpoint_entries(file)
        weights = entries.get("params_ema") or entries.get("params") or {}
        name = TRAINED_OUTPUT + weights_digest(weights)
        if name not in readings:
            with contextlib.suppress(RuntimeError, ValueError):  # layers were renamed, or the weights have diverged
                network.load_state_dict(weights)
                readings[name] = _output(network, inputs)
    return readings


@torch.no_grad()
def _output(network: nn.Module, inputs: Shapes) -> Reading:
    """Return the output for noise between 0 and 1, which needs no data."""
    device = next(network.parameters()).device
    given: dict[str, Tensor] = {}
    for seed, (name, shape) in enumerate(inputs.items()):
        given[name] = torch.from_numpy(noise(shape, seed)).to(device) / 2 + 0.5
    positional = [given.pop(name) for name in list(given) if name.isdecimal()]
    with seeded(0):
        result = network.eval()(*positional, **given)
    try:
        return sketch([outputs_of(result)["restored"]], FORWARD)  # an output that was added for a figure is no change
    except ValueError:  # only its model class knows which output is the picture
        return sketch([each for each in tree_leaves(result) if isinstance(each, Tensor)], FORWARD)


def warn_of_edited_network(weights: Path, options: Options, build: Build) -> bool:
    """Warn if weights are a run's, and network_g no longer computes what it did in that run; return whether it is so.

    Nothing is computed unless the user's files or vsr have changed.
    """
    if not is_of_run(weights):
        return False
    root = root_of(weights)
    trained = read_identity(root)
    checks = read_checks(root)
    if trained.probe is None and not checks.overruled:  # a sweep may have given it one
        trained = checks.versions(trained)[0]
    if trained.code is None:
        return _warn_of_old_digests(weights, trained, options, build)
    code = present_code(options)
    probe = trained.probe
    if probe and (probe.basis.code, probe.basis.vsr) == (digest_of(code), vsr_digest()) and has_all_files(options):
        return False

    lines = changed_lines(last_good_sources(root), all_sources(options))
    # The run's own arguments first: a test may set others on purpose. But the class may have been renamed since.
    arguments = [trained.options.get("network_g") or {}, options.network_g.as_option()]
    agrees = _agrees(probe, arguments, root, build) if probe else None
    if agrees is False:
        log.warning(
            "%s: was trained with other code: network_g computes something else now, so these are not the run's "
            "results. To get those, undo the edit%s", weights, lines,
        )  # fmt: skip
    elif agrees is None and (edited := edited_definitions(trained.code, code, same_options=False)):
        log.warning(
            "%s: the code of %s was edited since its training, and vsr cannot check whether that matters%s",
            weights, and_more(edited, 4), lines,
        )  # fmt: skip
    return agrees is False


def _agrees(probe: Probe, arguments: Sequence[Mapping[str, Any]], root: Path, build: Build) -> bool | None:
    """Return whether the network gives the outputs of a probe; None: that cannot be checked."""
    stored = probe.readings.get(NETWORK, {})
    for option in arguments if stored else ():
        try:
            with unnoticed():
                network = build(option)
                seeded_output = seeded_readings(network, probe.inputs)[SEEDED_OUTPUT]
                trained = trained_readings(network, probe.inputs, root / names.MODELS)
        except Exception as error:  # the user's code may raise anything
            log.debug("could not probe network_g: %r", error)
            continue
        # Trained weights decide, where there are some: another initialisation does not change what they give.
        shared = {name: now for name, now in trained.items() if name in stored} or {SEEDED_OUTPUT: seeded_output}
        return all(stored[name].agrees_with(now) for name, now in shared.items())
    return None


def _warn_of_old_digests(weights: Path, trained: Identity, options: Options, build: Build) -> bool:
    """Warn by the digests of an earlier version, which cannot tell a harmless edit from another."""
    if trained.old_code and (edited := old_edits(trained, options, build)):
        log.warning(
            "%s: the code of %s was edited since its training. If it computes something else now, these are not the "
            "run's results", weights, and_more(edited, 4),
        )  # fmt: skip
    return False


def old_edits(trained: Identity, options: Options, build: Build) -> list[str]:
    """Return the user's definitions of network_g that differ from the digests of an earlier version."""
    if not present_code(options):
        return []
    try:
        with unnoticed():
            return edited_since(trained.old_code, build(options.network_g.as_option()))
    except Exception as error:  # the user's code may raise anything
        log.debug("could not build network_g: %r", error)
        return []
