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


def names_of_vsr(kind: type) -> set[str]:
    """Return the methods and attributes that a model class inherits from vsr's classes."""
    ours = [each for each in kind.__mro__ if is_of_vsr(each)]
    names = {name for each in ours for name in (*vars(each), *inspect.get_annotations(each), *_assigned(each))}
    return {name for name in names if not name.startswith("__")}


def check_names(model: object, given: dict[str, object]) -> None:
    """Refuse each reserved name that a user's model class defines: vsr would use it, or replace it, in silence.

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
