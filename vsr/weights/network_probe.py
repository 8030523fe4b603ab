"""Probe what the code of a network computes, and warn if the weights of a run get other code than they had."""

import contextlib
import logging
import math
import warnings
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.interfaces import outputs_of
from vsr.processes import dist, logs
from vsr.runs import names
from vsr.runs.checkpoints import checkpoint_entries
from vsr.runs.checks import last_good_sources, read_checks
from vsr.runs.code import (
    all_sources,
    changed_lines,
    edited_definitions,
    edited_files,
    present_code,
    read_sources,
    user_sources,
    vsr_digest,
)
from vsr.runs.folder import best_weights, is_of_run, newest_weights, root_of
from vsr.runs.identity import Identity, read_identity
from vsr.runs.origin import digest_of, weights_digest
from vsr.runs.probe import EXACT, FORWARD, NETWORK, Basis, CodeEdits, Reading, noise, sketch
from vsr.torch_private import tree_leaves
from vsr.utils.devices import choose_device
from vsr.utils.precision import tf32
from vsr.utils.seeds import keeping_random_state, seeded
from vsr.utils.text import and_more

log = logging.getLogger(__name__)

Build = Callable[[Mapping[str, Any]], nn.Module]  # ``build_network``, whose module imports this one
Shapes = Mapping[str, Sequence[int]]  # see ``Probe.inputs``

SEEDED_OUTPUT = "output"
TRAINED_OUTPUT = "output with the weights "  # and their digest
OTHER_DEVICE = 1e-2  # share of an output that the kernels of another kind of device may explain


@contextlib.contextmanager
def unnoticed() -> Iterator[None]:
    """Compute in this block with seed 0 and without TF32; leave no trace in logs or random numbers.

    What the user's code prints stays on the screen: it may be the prompt of a debugger.
    """
    with seeded(0), tf32(False), logs.muted(logging.ERROR), dist.alone(), dist.hidden(), warnings.catch_warnings():
        warnings.simplefilter("ignore")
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


def _trained_readings(network: nn.Module, inputs: Shapes, models: Path) -> dict[str, Reading]:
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
    with keeping_random_state(), seeded(0):
        if device.type == "cuda":
            torch.cuda.manual_seed(0)
        result = network.eval()(*positional, **given)
    try:
        return sketch([outputs_of(result)["restored"]], FORWARD)  # an output that was added for a figure is no change
    except ValueError:  # only its model class knows which output is the picture
        return sketch([each for each in tree_leaves(result) if isinstance(each, Tensor)], FORWARD)


def network_readings(network: nn.Module, inputs: Shapes, root: Path) -> dict[str, Reading]:
    """Return the readings of a new network, and of the weights in a run folder. This changes the network."""
    return seeded_readings(network, inputs) | _trained_readings(network, inputs, root / names.MODELS)


def device_of(basis: Basis) -> torch.device:
    """Return the device for a probe: of the kind that it names if that is at hand, or else the best one."""
    return torch.device("cpu") if basis.device == "cpu" else choose_device(None)


def network_agrees(root: Path, trained: Identity, options: Options, build: Build) -> bool | None:
    """Return whether network_g gives the outputs that the run in a folder has stored; None: that cannot be checked.

    Equal text proves nothing for the user's code: a loop may set a variable that it reads, or make its class anew.
    """
    checks = read_checks(root)
    versions = [trained] if checks.overruled else [trained, *checks.accepted]  # a sweep may have probed it later
    probes = [probe for version in versions for probe in (version.network, version.probe) if probe]
    probe = next((each for each in probes if NETWORK in each.readings), None)
    if probe is None:
        return None
    has_same_text = (probe.basis.code, probe.basis.vsr) == (digest_of(present_code(options)), vsr_digest())
    if has_same_text and not user_sources(options):
        return True

    log.info("running network_g on noise, to compare its output with the one that %s has stored", root)
    # The run's own arguments first: a test may set others on purpose. But the class may have been renamed since.
    for option in (trained.options.get("network_g") or {}, options.network_g.as_option()):
        try:
            device = device_of(probe.basis)
            with unnoticed():
                readings = network_readings(build(option).to(device), probe.inputs, root)
        except Exception as error:  # the user's code may raise anything
            log.debug("could not probe network_g: %r", error)
            continue
        return _agree(probe.readings[NETWORK], readings, is_same_device=device.type == probe.basis.device)
    return None


def _agree(stored: Mapping[str, Reading], now: Mapping[str, Reading], *, is_same_device: bool) -> bool | None:
    """Compare the outputs of a network; None: they differ so little that another device may be the cause."""
    # Trained weights decide, where there are some: another initialisation does not change what they give.
    shared = [name for name in now if name in stored and name.startswith(TRAINED_OUTPUT)] or [SEEDED_OUTPUT]
    if all(stored[name].agrees_with(now[name]) for name in shared):
        return True
    is_near = all(replace(stored[name], tolerance=OTHER_DEVICE).agrees_with(now[name]) for name in shared)
    return None if is_near and not is_same_device else False


def unseen_edits(root: Path, trained: Identity, options: Options, *, same_options: bool) -> list[str]:
    """Return the user's definitions that were edited since a run's training, unless a sweep has accepted them."""
    versions = read_checks(root).versions(trained)
    code = present_code(options)
    if versions[0].code is None or any(version.code == code for version in (*versions, trained)):
        return []
    return edited_definitions(versions[0].code, code, same_options=same_options)


def is_kept_for(root: Path, options: Options) -> bool:
    """Return whether the user has counted a run for the present code with ``vsr sweep --keep``."""
    checks = read_checks(root)
    return bool(checks.overruled) and any(version.code == present_code(options) for version in checks.accepted)


def warn_of_edited_network(weights: Path, options: Options, build: Build) -> CodeEdits:
    """Warn if weights are a run's, and network_g may no longer compute what it did in that run; return the edits."""
    if not is_of_run(weights):
        return CodeEdits()
    root = root_of(weights)
    trained = read_identity(root)
    sources = all_sources(options)
    last_good = last_good_sources(root)
    unseen = unseen_edits(root, trained, options, same_options=False)
    files = edited_files(read_sources(root / names.SOURCE), sources)
    if files:  # the definitions leave out vsr's own networks
        unseen += [name for name in edited_files(last_good, sources) if name.startswith("vsr/")]

    agrees = network_agrees(root, trained, options, build)
    if agrees is False:
        lines = changed_lines(last_good, sources)
        advice = "undo the edit" if lines else "give it the class, and the values of variables, that it had then"
        log.warning(
            "%s: was trained with other code: network_g computes something else now, so these are not the run's "
            "results. To get those, %s%s", weights, advice, lines,
        )  # fmt: skip
    elif agrees is None and unseen:
        log.warning(
            "%s: the code of %s was edited since its training, and vsr cannot check whether that matters%s",
            weights, and_more(unseen, 4), changed_lines(last_good, sources),
        )  # fmt: skip
    if is_kept_for(root, options):
        return CodeEdits()
    return CodeEdits(files=files or unseen, changed=agrees is False, unchecked=agrees is None and bool(unseen))
