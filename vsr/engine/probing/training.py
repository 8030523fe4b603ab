"""Probe the code of a training: its samples, network, losses, schedule, optimiser, and two whole steps.

The probe builds its own data sets and its own model, in the process that ``child.py`` starts.
"""

import contextlib
import copy
import math
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from typing import Any

import numpy as np
import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.data.sample import collated
from vsr.engine.planning.early_finish import end_with_decay
from vsr.engine.planning.reference_batch import has_own_step
from vsr.engine.planning.size_schedule import phases_of
from vsr.engine.probing.samples import Sample, sample_readings, small, training_samples
from vsr.interfaces import spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.optim import take_step
from vsr.registry import MODELS
from vsr.runs.probe import (
    BACKWARD,
    EXACT,
    FORWARD,
    LOSSES,
    NETWORK,
    OPTIMIZER,
    SAMPLES,
    SCHEDULE,
    STEP,
    Reading,
    Readings,
    noise,
    number,
    sketch,
)
from vsr.weights.load import build_network
from vsr.weights.network_probe import Shapes, seeded_readings, wake

SIDE = 32  # of LQ
RATES = 65  # steps at which the schedule is read
NEAR = 0.02  # how far from GT the output lies at which the losses are read: training ends there


@dataclass
class Findings:
    """The parts of a ``Probe`` while it is computed."""

    readings: Readings = field(default_factory=dict)
    unchecked: dict[str, str] = field(default_factory=dict)
    inputs: Shapes = field(default_factory=dict)

    @contextlib.contextmanager
    def trying(self, topic: str) -> Iterator[None]:
        """Turn an error in this block into the reason why a topic is unchecked."""
        try:
            yield
        except (Exception, SystemExit) as error:  # the user's code may raise anything
            text = " ".join(str(error).split())
            self.unchecked[topic] = f"{type(error).__name__}: {text}"[:200]


def for_probing(options: Options, steps: int) -> Options:
    """Return the options of a recipe of so many steps, without all that differs between its seeds and its machines."""
    train = replace(
        options.training,
        total_iter=steps,
        fraction=None,
        hours=None,
        scale_iterations=False,
        fit_batch=False,
        accumulate=1,
        precision="float32",
        compile=False,
        channels_last=False,
        checkpoint_activations=False,
        offset_watch=None,
    )
    path = replace(options.path, pretrain_network_g=None, resume_state=None)
    return end_with_decay(replace(options, manual_seed=0, train=train, path=path), steps)


def probe_training(options: Options, dataset: Any, device: str, frames: int | None) -> Findings:
    """Return what the code computes; call it in ``unnoticed``.

    Args:
        options: The options, from ``for_probing``.
        dataset: The training set of their first phase.
        frames: The most frames of a clip to use; None: all.
    """
    found = Findings()
    samples = []
    with found.trying(SAMPLES):
        samples = training_samples(dataset)
        readings = sample_readings(samples)
        for phase in phases_of(options)[1:]:
            later = training_samples(phase.dataset(options, cached=False), 2)
            readings |= sample_readings(later, f"from step {phase.first}: ")
        found.readings[SAMPLES] = readings
    if not samples:
        return found

    if has_own_step(options):
        found.unchecked[STEP] = f"{options.model_type} runs its own step"
    else:
        device = _probe_model(options, samples, found, device, frames)
    with found.trying(NETWORK):
        torch.manual_seed(0)
        network = build_network(options.network_g.as_option()).to(device)
        found.inputs = found.inputs or input_shapes(network, samples[0], options.scale)
        found.readings[NETWORK] = seeded_readings(network, found.inputs)
    if STEP in found.readings:  # it has run the network, in whatever way the model class calls that
        found.unchecked.pop(NETWORK, None)
    return found


def input_shapes(network: nn.Module, sample: Sample, scale: int) -> Shapes:
    """Return the shapes of a small input of a network: a corner of a training sample, with all its frames."""
    spec = spec_of(network)
    corner = sample if spec.fixed_size else small(sample, spec.valid_side(SIDE), scale)
    extras = {name: [1, *np.shape(corner[name])] for name in spec.extra_inputs if name in corner}
    return {"0": [1, *corner["lq"].shape], **extras}


def _probe_model(options: Options, samples: Sequence[Sample], found: Findings, first: str, frames: int | None) -> str:
    """Add the readings of the model class, by the cheapest way that works; return the device of that way."""
    ways = [(first, True), (first, False)]
    if first == "cpu" and torch.cuda.is_available():  # some code runs nowhere else
        ways.append(("cuda", False))
    for device, crops in ways:
        found.unchecked.pop(STEP, None)
        with found.trying(STEP):
            model = build_model(replace(options, val=replace(options.val, metrics={})), device, train=True)
            if "gt" in samples[0]:  # a model class may learn from it how to call the network
                model.check_sample(samples[0], SAMPLES, train=True)
            batch = _batch(model, samples, frames, crops=crops)
            readings = {SCHEDULE: {"rates": _rates(model)}, **_near_losses(model, batch)}
            with _noting_inputs(model.network_g) as inputs:
                readings[STEP] = _steps(model, batch)
            readings[OPTIMIZER] = {"update": _update(model)}
            found.readings |= readings
            found.inputs = inputs
            return device
    return first


def build_model(options: Options, device: str, *, train: bool) -> RestorationModel:
    """Build a model whose layers all show in its output."""
    model: RestorationModel = MODELS.build(
        {"type": options.model_type}, options=options, device=torch.device(device), train=train
    )
    if train:
        model.take_added_layers()
    for network in model.trained_networks().values() if train else [model.network_g]:
        wake(network)
    return model


def _batch(model: RestorationModel, samples: Sequence[Sample], frames: int | None, *, crops: bool) -> Batch:
    """Return one small sample; two where samples may be mixed or normalised together."""
    spec = spec_of(model.network_g)
    size = 1 if crops and not model.batch_augments else min(2, model.options.datasets["train"].batch_size_per_gpu)
    chosen = samples[:size]
    if crops:
        side = spec.valid_side(SIDE)
        chosen = [
            small(each, side, model.options.scale, frames if spec.temporal == "clip" else None) for each in chosen
        ]
    batch: Batch = collated(chosen)
    return batch


@contextlib.contextmanager
def _noting_inputs(network: nn.Module) -> Iterator[dict[str, Sequence[int]]]:
    """Note the shapes of the network's first arguments. With a hook it also runs as written, without fast paths."""
    shapes: dict[str, Sequence[int]] = {}

    def note(_: nn.Module, positional: Sequence[Any], named: Mapping[str, Any]) -> None:
        given = {**{str(place): value for place, value in enumerate(positional)}, **named}
        if not shapes:
            shapes.update({name: list(value.shape) for name, value in given.items() if isinstance(value, Tensor)})

    with network.register_forward_pre_hook(note, with_kwargs=True):
        yield shapes


def _rates(model: RestorationModel) -> Reading:
    last = model.options.training.total_iter
    steps = {1 + (last - 1) * part // (RATES - 1) for part in range(RATES)} | {min(2**n, last) for n in range(16)}
    return sketch([torch.tensor([model.rate(step) for step in sorted(steps)])], EXACT)


def _near_losses(model: RestorationModel, batch: Batch) -> Readings:
    """Return each loss of an output near GT, which an untrained network does not give."""
    readings = {}
    for name, criterion in model.criteria.items():
        # A loss that needs more than two pictures shows in the steps.
        with contextlib.suppress(Exception), torch.no_grad():
            gt = model.prepare(batch)["gt"]
            value = criterion(gt + NEAR * torch.from_numpy(noise(gt.shape)).to(gt), gt)
            readings[f"{LOSSES}.{name}"] = {"near GT": number(value, FORWARD)}
    return readings


def _steps(model: RestorationModel, batch: Batch) -> dict[str, Reading]:
    """Take the last and the first step, both from the same weights; return their terms, gradients and updates."""
    train = model.options.training
    every = math.lcm(train.net_d_iters, train.net_d_reg_every) if model.adversary else 1  # then all parts learn
    networks = model.trained_networks()
    if model.network_ema is not None:
        networks["the average"] = model.network_ema
    before = {key: copy.deepcopy(network.state_dict()) for key, network in networks.items()}
    readings = {}
    for step in dict.fromkeys((math.ceil(train.total_iter / every) * every, 1)):
        terms = model.train_step([dict(batch)], step)
        for name, value in terms.items():
            # The terms of a discriminator may be differences of nearly equal numbers, or hold a gradient.
            is_rough = name == "grad_norm" or (model.adversary is not None and name != "total")
            readings[f"step {step}: {name}"] = number(value, BACKWARD if is_rough else FORWARD)
        for key, network in networks.items():
            readings[f"step {step}: gradient of {key}"] = _gradient(network)
            readings[f"step {step}: update of {key}"] = _size_of_update(network, before[key])
            network.load_state_dict(before[key])
    return readings


def _gradient(network: nn.Module) -> Reading:
    """Return the direction of each tensor's gradient: it shows a change in a branch that adds little to the output."""
    gradients = [each.grad.float() for each in network.parameters() if each.grad is not None]
    norms = [float(each.norm()) for each in gradients]
    least = 1e-4 * max(norms, default=0) + 1e-30  # a gradient that should be 0 is mere rounding
    return sketch([each / max(norm, least) for each, norm in zip(gradients, norms, strict=True)], BACKWARD)


@torch.no_grad()
def _size_of_update(network: nn.Module, before: Mapping[str, Tensor]) -> Reading:
    """Return how far a step has moved the weights. Where to is left out: Adam magnifies rounding to whole steps."""
    named = [(value, before[name]) for name, value in network.named_parameters() if name in before]
    moved = math.hypot(*(float((now - old).norm()) for now, old in named))
    rounding = 1e-5 * math.hypot(*(float(old.norm()) for _, old in named))
    return number(max(moved, rounding), BACKWARD)


@torch.no_grad()
def _update(model: RestorationModel) -> Reading:
    """Return what a new optimiser makes of two given gradients."""
    optimizer = model._optimizer()
    parameters = list(model.network_g.requires_grad_().parameters())
    before = torch.nn.utils.parameters_to_vector(parameters)
    for seed in range(2):
        values = torch.from_numpy(noise(before.shape, seed)).to(before).split([each.numel() for each in parameters])
        for parameter, value in zip(parameters, values, strict=True):
            parameter.grad = value.view_as(parameter) / 100
        take_step(optimizer, torch.zeros((), device=model.device))
    moved = torch.nn.utils.parameters_to_vector(parameters) - before
    # Some optimisers compute in 16 bits.
    return sketch([moved], BACKWARD, least=1e-5 * float(before.square().mean().sqrt()))
