"""Check and convert values from YAML by type annotations."""

import collections.abc
import contextlib
import dataclasses
import difflib
import inspect
import math
import types
import typing
from typing import Any

from vsr.config.reader import show
from vsr.registry import constructors

_NAMES = {
    int: "int",
    float: "float",
    bool: "true or false",
    str: "text",
    type(None): "null",
    list: "a list",
    tuple: "a list",
    dict: "a mapping",
}
_LISTS = (list, collections.abc.Sequence, collections.abc.Iterable, collections.abc.Collection)
_MAPPINGS = (dict, collections.abc.Mapping, collections.abc.MutableMapping)


class MismatchError(Exception):
    """A value does not fit its annotation. ``str()`` is 'expected X, got Y.', and ``path`` locates the wrong entry."""

    def __init__(self, hint: Any, value: Any, advice: str = "") -> None:
        super().__init__(f"expected {describe(hint)}, got {show(value)}.{advice}")
        self.path: tuple[str | int, ...] = ()


def origin_and_arguments(hint: Any) -> tuple[Any, tuple[Any, ...]]:
    """Return (list, (int,)) for ``list[int]``, and (int, ()) for ``int``."""
    return typing.get_origin(hint) or hint, typing.get_args(hint)


def describe(hint: Any) -> str:
    """Return a type annotation in words: 'a list of int'."""
    hint = _plain_hint(hint)
    if isinstance(hint, typing.TypeVar | str) or hint is Any:
        return "a value"
    origin, args = origin_and_arguments(hint)
    if origin is typing.Literal:
        choices = ", ".join(map(show, args))
        return f"one of {choices}" if len(args) > 1 else choices
    if origin in (typing.Union, types.UnionType):
        return " or ".join(dict.fromkeys(map(describe, args)))
    if origin is tuple and args and args[-1] is not Ellipsis:
        return f"a list of {len(args)} ({', '.join(map(describe, args))})"
    if origin in (*_LISTS, tuple):
        return f"a list of {describe(args[0])}" if args else "a list"
    if origin in _MAPPINGS:
        return f"a mapping of names to {describe(args[1])}" if args and args[1] is not Any else "a mapping"
    if dataclasses.is_dataclass(origin):
        return f"a mapping with {', '.join(field.name for field in dataclasses.fields(origin))}"
    if inspect.isclass(origin):
        return _NAMES.get(origin, origin.__name__)
    return str(origin)


def fit(hint: Any, value: Any) -> Any:
    """Return ``value`` converted to the type ``hint``, or raise MismatchError.

    An int is accepted as a float, and a float without fraction (5e3) as an int; true and false are neither. A list
    becomes a tuple if the annotation is one. Types that YAML does not have, such as callables, are not checked.
    """
    hint = _plain_hint(hint)
    origin, args = origin_and_arguments(hint)
    if origin in (typing.Union, types.UnionType):
        return _fit_union(hint, args, value)
    if origin is typing.Literal:
        if any(value == choice and type(value) is type(choice) for choice in args):
            return value
        close = difflib.get_close_matches(str(value), [choice for choice in args if isinstance(choice, str)], 1, 0.8)
        raise MismatchError(hint, value, advice=f" Did you mean '{close[0]}'?" if close else "")
    if origin in (*_LISTS, tuple):
        return _fit_list(hint, origin, args, value)
    if origin in _MAPPINGS:
        if not isinstance(value, dict):
            raise MismatchError(hint, value)
        of_entries = args[1] if args else Any
        return {key: _inner(of_entries, entry, key) for key, entry in value.items()}
    if origin in _NAMES:
        return _fit_scalar(origin, value)
    if dataclasses.is_dataclass(origin):  # sections are checked elsewhere, before this
        raise MismatchError(hint, value)
    return value


def section_of(hint: Any) -> Any:
    """Return the section class of an argument ``Annotated[list[...], Section]``, a list of sections; else None."""
    return next((note for note in _notes(hint) if inspect.isclass(note) and dataclasses.is_dataclass(note)), None)


def hints_of(entry: Any) -> dict[str, Any]:
    """Return the annotations of the arguments of a function or class, without those that cannot be resolved."""
    found: dict[str, Any] = {}
    for each in constructors(entry):
        with contextlib.suppress(NameError, TypeError, AttributeError):  # names imported under TYPE_CHECKING only
            function = each.__init__ if inspect.isclass(each) else each
            found = typing.get_type_hints(function, include_extras=True) | found
    return found


def table_of(hint: Any) -> str | None:
    """Return the table of vsr.registry for an argument that is itself a component; else None.

    Such an argument is annotated ``Annotated[str | Mapping[str, Any], "FUSIONS"]``, and takes a name or
    {type: name, and its arguments}.
    """
    return next((note for note in _notes(hint) if isinstance(note, str)), None)


def _notes(hint: Any) -> tuple[Any, ...]:
    return typing.get_args(hint)[1:] if typing.get_origin(hint) is typing.Annotated else ()


def _plain_hint(hint: Any) -> Any:
    while typing.get_origin(hint) is typing.Annotated:
        hint = typing.get_args(hint)[0]
    return type(None) if hint is None else hint


def _inner(hint: Any, value: Any, key: str | int) -> Any:
    try:
        return fit(hint, value)
    except MismatchError as mismatch:
        mismatch.path = (key, *mismatch.path)
        raise


def _fit_scalar(kind: Any, value: Any) -> Any:
    if type(value) is float and not math.isfinite(value):
        raise MismatchError(kind, value)
    if kind is int and type(value) is float and value.is_integer():
        return int(value)
    if kind is float and type(value) is int:
        try:
            return float(value)
        except OverflowError:
            raise MismatchError(kind, value) from None
    if type(value) is kind:
        return value
    if kind is str and type(value) in (int, float, bool):
        raise MismatchError(kind, value, advice=" Put it in quotes.")
    raise MismatchError(kind, value)


def _fit_list(hint: Any, origin: Any, args: tuple[Any, ...], value: Any) -> Any:
    if not isinstance(value, list | tuple):
        raise MismatchError(hint, value)
    of_entries = args[0] if args else Any
    if origin is not tuple:
        return [_inner(of_entries, entry, i) for i, entry in enumerate(value)]
    if not args or args[-1] is Ellipsis:
        return tuple(_inner(of_entries, entry, i) for i, entry in enumerate(value))
    if len(args) != len(value):
        raise MismatchError(hint, value)
    return tuple(_inner(arg, entry, i) for i, (arg, entry) in enumerate(zip(args, value, strict=True)))


def _fit_union(hint: Any, args: tuple[Any, ...], value: Any) -> Any:
    """Return the value as the first member type that accepts it unchanged, or else converted."""
    results = []
    deeper = []
    for arg in args:
        try:
            results.append(fit(arg, value))
        except MismatchError as mismatch:
            if mismatch.path:
                deeper.append(mismatch)
    for result in results:
        if type(result) is type(value):
            return result
    if results:
        return results[0]
    if len(deeper) == 1:  # the type is right, but one entry of the value is wrong
        raise deeper[0]
    advice = " Put it in quotes." if str in args and type(value) in (int, float, bool) else ""
    raise MismatchError(hint, value, advice=advice)
