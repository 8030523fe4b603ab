"""Find the names that a user's model class has, by accident, in common with vsr's own parts of the class."""

import dis
import inspect
import itertools
from collections.abc import Iterator
from types import CodeType

from vsr.config.findings import found
from vsr.weights.model_class import is_of_vsr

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
_SEE = "docs/model-classes.md lists the names that vsr uses"


def names_of_vsr(kind: type) -> set[str]:
    """Return the methods and attributes that a model class inherits from vsr's classes."""
    ours = [each for each in kind.__mro__ if is_of_vsr(each)]
    names = {name for each in ours for name in (*vars(each), *inspect.get_annotations(each), *_assigned(each))}
    return {name for name in names if not name.startswith("__")}


def check_class(kind: type) -> None:
    """Raise ValueError if a model class assigns to a property of vsr's, which would fail in its constructor."""
    for own in _users_classes(kind):
        for name in sorted(_assigned(own) & names_of_vsr(kind)):
            inherited = inspect.getattr_static(kind, name, None)
            if isinstance(inherited, property) and inherited.fset is None and _inherited(kind, name) is inherited:
                raise ValueError(_refusal(kind, name, "which vsr computes"))


def check_model(model: object, given: dict[str, object], *, train: bool) -> None:
    """Refuse each name of vsr's that a user's model class replaces, unless it is meant to be replaced.

    Args:
        model: The model, after its constructor.
        given: The arguments of the constructor, which the class may store again.
        train: Whether the model will train. Otherwise nothing is checked, so that finished runs can be measured.

    Raises:
        ValueError: The training would fail later, or would not call the user's method.
    """
    kind = type(model)
    for own in _users_classes(kind) if train else ():
        for name in sorted(({*vars(own), *_assigned(own)} & names_of_vsr(kind)) - SETTABLE):
            if name in given and getattr(model, name) is given[name]:
                continue
            if fault := _fault(model, own, name):
                raise ValueError(_refusal(kind, name, fault))
            if doubt := _doubt(model, own, name):
                found("replaced_name", _refusal(kind, name, doubt))


def _refusal(kind: type, name: str, reason: str) -> str:
    expected = "expected names that vsr does not use"
    return f"model_type {kind.__name__}: {expected}, got {name}, {reason}. Rename it; {_SEE}."


def _fault(model: object, own: type, name: str) -> str:
    """Return why a name cannot work as the user has written it; '' if it can."""
    if inspect.isfunction(_inherited(type(model), name)) and not callable(getattr(model, name)):
        return "which hides a method that vsr calls"
    if inspect.isfunction(vars(own).get(name)) and name in vars(model) and name not in _assigned(own):
        return "a method that vsr replaces by an attribute of its own"
    return ""


def _doubt(model: object, own: type, name: str) -> str:
    """Return what a name changes that its author may not know of; '' if it is an override that looks intended."""
    inherited = _inherited(type(model), name)
    if name in vars(own) and name in vars(model) and name not in _assigned(own):
        return "which vsr replaces by an attribute of its own"
    if not inspect.isfunction(inherited):
        if name in OVERRIDABLE:
            return ""
        return "which vsr then uses as the learning rate" if name == "schedule" else "which replaces that of vsr"
    if name in OVERRIDABLE:
        return "" if _takes_the_same(getattr(model, name), inherited) else "which vsr calls with other arguments"
    if _calls_super(vars(own).get(name), name):
        return ""
    return "which vsr then uses as the learning rate" if name == "rate" else "which vsr calls in place of its own"


def _takes_the_same(method: object, inherited: object) -> bool:
    """Return whether a method takes as many arguments as the one that it overrides requires."""
    assert callable(method)
    assert callable(inherited)
    _, *parameters = inspect.signature(inherited).parameters.values()
    required = [each for each in parameters if each.default is each.empty]
    positional = [None for each in required if each.kind is each.POSITIONAL_OR_KEYWORD]
    named = {each.name: None for each in required if each.kind is each.KEYWORD_ONLY}
    try:
        inspect.signature(method).bind(*positional, **named)
    except TypeError:
        return False
    return True


def _calls_super(member: object, name: str) -> bool:
    """Return whether a method names the method that it overrides, as in ``super().rate(step)``."""
    return any(name in code.co_names for code in _codes(member))


def _users_classes(kind: type) -> list[type]:
    """Return the user's classes in a model class. Those for BasicSR have none: vsr keeps their names apart."""
    if any(each.__module__.startswith("vsr.compat.") for each in kind.__mro__):
        return []
    return [each for each in kind.__mro__[:-1] if not is_of_vsr(each)]


def _inherited(kind: type, name: str) -> object:
    """Return what vsr's classes define under a name; None for an attribute of the instance."""
    return next((vars(each)[name] for each in kind.__mro__ if is_of_vsr(each) and name in vars(each)), None)


def _assigned(kind: type) -> set[str]:
    """Return each name in ``self.name = ...`` in the methods of a class.

    It reads the bytecode, which a class in a notebook has, too, and so finds what a method assigns only in a late step.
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
