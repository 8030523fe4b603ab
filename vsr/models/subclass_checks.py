"""Check a user's subclass of a model class for mistakes that would silently give a wrong result.

The checks find, in the order of this file: a name that overrides one of vsr's by accident; a custom training step that
ignores options; layers that are never trained or saved; and a custom ``forward`` whose output differs from that of
validation, which calls only the network.
"""

import dis
import inspect
import itertools
import logging
from collections.abc import Iterable, Iterator, Mapping
from numbers import Real
from types import CodeType
from typing import Any

import torch
from torch import Tensor, nn
from torch.optim import Optimizer

from vsr.config import TrainOptions
from vsr.config.findings import found
from vsr.inference.complexity import input_shapes
from vsr.interfaces import example_extras, outputs_of, spec_of
from vsr.ops.twins import with_weights
from vsr.processes import dist
from vsr.utils.memory import out_of_memory
from vsr.utils.seeds import keeping_random_state, seeded
from vsr.utils.source_files import is_users
from vsr.utils.text import and_more
from vsr.weights.model_class import class_of_vsr, is_of_vsr, replaces

log = logging.getLogger(__name__)


# docs/model-classes.md lists both; a test compares them with the page.
OVERRIDABLE = frozenset({
    "forward", "losses", "restore", "train_step", "accumulate", "prepare", "arranged", "extra_inputs_of",
    "check_options", "check_sample", "load_pretrained", "state_dict", "load_state_dict", "loss_terms",
    "restored", "validate", "validate_set", "measured", "own_values", "baselines", "compare", "write_results",
    "piece_frames",
})  # fmt: skip
SETTABLE = frozenset({
    "option_sections", "of_pairs", "outputs_images", "takes_teacher", "compares_input", "validates_itself",
    "own_objective", "own_metrics", "forward_only_trains", "enlarges", "network_g",
})  # fmt: skip

ROUNDING = 1e-3  # tolerance for the mean difference of two outputs, relative to their mean
HALF_ROUNDING = 3e-2
NOISE_SIDE = 32  # pixels, unless the network needs more
NOISE_FRAMES = 3  # the length of a noise clip


def names_of_vsr(kind: type) -> set[str]:
    """Return the methods and attributes that a model class inherits from vsr's classes."""
    ours = [each for each in kind.__mro__ if is_of_vsr(each)]
    names = {name for each in ours for name in (*vars(each), *inspect.get_annotations(each), *_assigned(each))}
    return {name for name in names if not name.startswith("__")}


def check_names(model: object, given: dict[str, object]) -> None:
    """Refuse each reserved name that a user's model class defines, because vsr would silently use or overwrite it.

    Args:
        model: The model, after its constructor.
        given: The arguments of the constructor, which the class may store again.
    """
    kind = type(model)
    for own in _users_classes(kind):
        for name in sorted(({*vars(own), *_assigned(own)} & names_of_vsr(kind)) - SETTABLE):
            is_override = name in OVERRIDABLE and not _hides_method(model, name)
            is_stored_again = name in given and getattr(model, name) is given[name]
            extends_method = inspect.isfunction(_inherited(kind, name)) and _calls_super(vars(own).get(name), name)
            if not (is_override or is_stored_again or extends_method):
                found(
                    "replaced_name",
                    f"model_type {kind.__name__}: expected names that vsr does not use, got {name}, which is "
                    "reserved. Rename it; docs/model-classes.md lists these names",
                )


def _hides_method(model: object, name: str) -> bool:
    return inspect.isfunction(_inherited(type(model), name)) and not callable(getattr(model, name))


def _calls_super(member: object, name: str) -> bool:
    """Return whether a method names the method that it overrides, as in ``super().rate(step)``."""
    return any(name in code.co_names for code in _codes(member))


def _users_classes(kind: type) -> list[type]:
    """Return the user's classes in the MRO of a model class; [] for a BasicSR class, which has its own namespace."""
    if any(each.__module__.startswith("vsr.compat.") for each in kind.__mro__):
        return []
    return [each for each in kind.__mro__[:-1] if not is_of_vsr(each)]


def _inherited(kind: type, name: str) -> object:
    """Return what vsr's classes define under a name; None for an attribute of the instance."""
    return next((vars(each)[name] for each in kind.__mro__ if is_of_vsr(each) and name in vars(each)), None)


def _assigned(kind: type) -> set[str]:
    """Return each name in ``self.name = ...`` in the methods of a class.

    It reads the bytecode, which also works for a class in a notebook. So it finds assignments that have not run yet.
    """
    names = set()
    for member in vars(kind).values():
        for code in _codes(member):
            for before, now in itertools.pairwise(dis.get_instructions(code)):
                # Since Python 3.13, one instruction may load two names.
                owner = before.argval[-1] if isinstance(before.argval, tuple) and before.argval else before.argval
                if now.opname == "STORE_ATTR" and owner == "self":
                    names.add(now.argval)
    return names


def _codes(member: object) -> Iterator[CodeType]:
    """Yield the code of a method or a property, and of the functions in it."""
    functions = (member.fget, member.fset) if isinstance(member, property) else (member,)
    codes = [inspect.unwrap(each).__code__ for each in functions if inspect.isfunction(each)]
    while codes:
        code = codes.pop()
        yield code
        codes += [constant for constant in code.co_consts if isinstance(constant, CodeType)]


# ---------------------------------------------------------------- the training step and its layers


def check_own_step(model: object, options: TrainOptions) -> None:
    """Refuse train.batch_augment and train.teacher if a custom training step has bypassed them."""
    keys = [f"train.{key}" for key in ("batch_augment", "teacher") if getattr(options, key)]
    if keys and replaces(model, "train_step", "accumulate"):
        found(
            "unapplied_option",
            f"{', '.join(keys)}: not applied by vsr, because {type(model).__name__} replaces the training step. "
            "Replace forward or losses instead, or remove the option",
        )


def as_scalars(values: Any, model: Any) -> dict[str, Tensor]:
    """Return the result of ``train_step`` as scalars on the device. A user's method may also return numbers."""
    expected = f"model_type {type(model).__name__}: expected a dict of numbers or scalar tensors from train_step"
    if not isinstance(values, Mapping):
        raise ValueError(f"{expected}, got {type(values).__name__}. Return the result of super().train_step.")
    scalars = {}
    for name, value in values.items():
        if isinstance(value, Real):
            scalars[name] = torch.full((), float(value), device=model.device)
        elif isinstance(value, Tensor) and value.numel() == 1:
            scalars[name] = value.detach().reshape(()).to(model.device)
        else:
            got = f"the shape {tuple(value.shape)}" if isinstance(value, Tensor) else type(value).__name__
            raise ValueError(f"{expected}, got {got} as '{name}'. Return its mean, or use log_histogram.")
    return scalars


def check_early_copies(model: Any) -> None:
    """Refuse copies of network_g that the user's constructor has made before the pretrained weights are loaded."""
    if not replaces(model, "__init__") or replaces(model, "load_pretrained"):
        return
    weights = model.network_g.state_dict()

    def is_copy(value: Any) -> bool:
        if type(value) is not type(model.network_g) or value in (model.network_g, model.network_ema):
            return False
        own = value.state_dict()
        return own.keys() == weights.keys() and all(own[key].cpu().equal(weights[key].cpu()) for key in own)

    names = [name for name, value in vars(model).items() if any(map(is_copy, _members(value)))]
    if names:
        found(
            "random_copy",
            f"{type(model).__name__} copies network_g into self.{names[0]} before path.pretrain_network_g is loaded, "
            "so the copy has the random weights. Fill it in load_pretrained, after super().load_pretrained(source)",
        )


def _members(value: Any) -> list[Any]:
    """Return the values of a container, or else the value itself."""
    if isinstance(value, dict | nn.ModuleDict):
        return list(value.values())
    return list(value) if isinstance(value, list | tuple | nn.ModuleList) else [value]


class BuiltLayers:
    """The layers that network_g had when its optimiser was built."""

    def __init__(self, network: nn.Module, optimizer: Optimizer) -> None:
        self.optimizer = optimizer
        self.parameters = list(network.parameters())
        self._names = list(network.state_dict())

    def have_changed(self, network: nn.Module) -> bool:
        """Return whether a network has gained, lost or replaced layers since then."""
        return list(network.state_dict()) != self._names or set(network.parameters()) != set(self.parameters)


class StrayLayers:
    """Reports parameters of a model class that get a gradient, but that nothing trains or saves.

    Args:
        known: Parameters that vsr has built, or has taken into network_g.
    """

    def __init__(self, known: Iterable[nn.Parameter]) -> None:
        self.known = set(known)

    def check(self, model: Any, *, saves_itself: bool, refuses: bool) -> None:
        """Look at a model after a backward pass; each parameter is reported once.

        Args:
            saves_itself: Whether the model has its own ``state_dict``.
            refuses: Whether to refuse layers that no optimiser trains, too.
        """
        stray = {
            parameter: name
            for name, parameter in _parameters_of(model)
            if parameter.grad is not None and parameter not in self.known
        }
        if not stray:
            return
        self.known.update(stray)
        optimizers = [part for _, part in _attributes(model) if isinstance(part, Optimizer)]
        trained = parameters_in(each for each in optimizers if each is not model.optimizer)
        untrained = [name for parameter, name in stray.items() if parameter not in trained]
        kind = type(model).__name__
        if untrained and refuses:
            text = (
                f"{kind}: expected the layers to train in network_g when the constructor ends, got {len(untrained)} "
                f"other tensors with a gradient, which vsr neither trains nor resumes: {and_more(untrained)}. Add them "
                "there (self.network_g.NAME = LAYER), or to the network's class. To keep them fixed, call "
                "requires_grad_(False)"
            )
            found("unsaved_layers", text)
        elif not untrained and not saves_itself:
            text = (
                f"{kind} trains {and_more(list(stray.values()))} with its own optimiser: vsr does not save or resume "
                "them, and does not average them over processes. Add them to network_g in the constructor"
            )
            found("unsaved_layers", text)


def parameters_in(optimizers: Iterable[Optimizer]) -> set[nn.Parameter]:
    """Return all parameters of these optimisers."""
    return {parameter for each in optimizers for group in each.param_groups for parameter in group["params"]}


def _parameters_of(model: Any) -> Iterator[tuple[str, nn.Parameter]]:
    """Yield the parameters of the trained networks, and of the model's other modules that are in training mode."""
    for option, network in model.trained_networks().items():
        yield from network.named_parameters(option)
    for name, part in _attributes(model):
        # Skip network_g and its copies. ``criteria.check_parameters`` reports the losses.
        if name in ("network_g", "network_ema", "parallel", "_twin") or name.startswith("criteria["):
            continue
        if isinstance(part, nn.Parameter):
            yield f"self.{name}", part
        elif isinstance(part, nn.Module) and part.training:  # eval mode marks a fixed part, such as a flow network
            yield from part.named_parameters(f"self.{name}")


def _attributes(model: object) -> Iterator[tuple[str, Any]]:
    """Yield the attributes of a model, and the entries of those that are lists or dicts."""
    for name, value in vars(model).items():
        if isinstance(value, dict):
            yield from ((f"{name}[{key!r}]", entry) for key, entry in value.items())
        elif isinstance(value, list | tuple):
            yield from ((f"{name}[{index}]", entry) for index, entry in enumerate(value))
        else:
            yield name, value


# ---------------------------------------------------------------- a forward that validation does not call


def check_forward(model: Any, batch: Mapping[str, Any], restored: Tensor) -> None:
    """Compare the result of a training pass with that of vsr's ``forward``. Every process calls it.

    The user's ``forward`` is not called a second time, because it may count its calls.
    """
    if not _is_bypassed(model):
        return
    is_measured = set(model.options.datasets) != {"train"}
    if is_measured and dist.any_process(_differs(model, batch, restored)):
        found("unused_forward", describe_unused_forward(model))
    else:
        log.info("%s", _bypass(model))


def describe_unused_forward(model: Any) -> str:
    return (
        f"{_bypass(model)}, which gives other pictures. Name further entries in extra_inputs of the network, or "
        "replace restore too. If forward is meant for training alone, set forward_only_trains = True in the class"
    )


@torch.no_grad()
def forward_differs_on_noise(model: Any) -> bool:
    """Return whether a custom ``forward`` and vsr's own give different outputs on noise. The model is not training."""
    if not _is_bypassed(model):
        return False
    model.parallel = network = model.network_g.eval()
    model.network_spec = spec_of(network)
    results = []
    try:
        for forward in (type(model).forward, class_of_vsr(type(model)).forward):
            with seeded(0):
                x = noise_for(network).to(model.device)
                results.append(outputs_of(forward(model, {"lq": x, **example_extras(network, x)}))["restored"])
    except Exception as error:  # it needs further entries of a sample, or the step
        log.info("%s. They could not be compared: %r", _bypass(model), error)
        return False
    own, plain = (result.clamp(0, 1) for result in results)
    return own.shape != plain.shape or bool((own - plain).abs().mean() > ROUNDING * plain.mean())


def noise_for(network: nn.Module) -> Tensor:
    """Return a small random input of a network."""
    spec = spec_of(network)
    side = spec.valid_side(NOISE_SIDE)
    shape, *_ = input_shapes(network, spec.fixed_size or (side, side), NOISE_FRAMES)
    return torch.rand(shape)


def _is_bypassed(model: Any) -> bool:
    restores_itself = replaces(model, "restore", "restored", "validate", "validate_set")
    return replaces(model, "forward") and not restores_itself and not model.forward_only_trains


def _bypass(model: Any) -> str:
    return (
        f"{type(model).__name__} replaces forward and not restore, so validation, tests and `vsr restore` call "
        "network_g with LQ and its extra_inputs only"
    )


@torch.no_grad()
def _differs(model: Any, batch: Mapping[str, Any], restored: Tensor) -> bool:
    """Return whether the network alone is known to give other pictures."""
    network = _copy_of(model.network_g)
    if network is None:
        return False
    try:
        plain, again = (_plain_result(model, network, batch, seed).clamp(0, 1) for seed in (0, 1))
    except Exception as error:  # the network needs further inputs
        log.debug("the network alone fails: %s", error)
        return not out_of_memory(error)
    if plain.shape != restored.shape:
        return True
    by_chance = (plain - again).abs().mean()  # dropout and the like
    by_rounding = plain.mean() * (ROUNDING if model.options.training.precision == "float32" else HALF_ROUNDING)
    return bool((plain - restored.clamp(0, 1)).abs().mean() > by_rounding + 3 * by_chance)


def _copy_of(network: nn.Module) -> nn.Module | None:
    """Return a copy whose statistics may change freely, or None if copying fails or a user's hook would be called."""
    hooks = [hook for layer in network.modules() for hook in (layer._forward_hooks | layer._forward_pre_hooks).values()]
    if any(is_users(getattr(hook, "__module__", "")) for hook in hooks):
        return None
    try:
        return with_weights(network, torch.clone)
    except (TypeError, RuntimeError):  # it holds a lock or an open file
        return None


def _plain_result(model: Any, network: nn.Module, batch: Mapping[str, Any], seed: int) -> Tensor:
    """Run the ``forward`` that the model inherits from vsr, with ``network`` in place of network_g."""
    kept = model.network_g, model.parallel
    model.network_g = model.parallel = network
    try:
        with keeping_random_state(), model.gradients.autocast():
            torch.manual_seed(seed)
            result: Tensor = class_of_vsr(type(model)).forward(model, batch)["restored"]
        return result.float()
    finally:
        model.network_g, model.parallel = kept
