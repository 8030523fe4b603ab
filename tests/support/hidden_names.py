"""Import vsr.utils.torch_private under a PyTorch that lacks some of its private names."""

import contextlib
import importlib.util
import pkgutil
from pathlib import Path
from types import SimpleNamespace
from unittest import mock

import torch

SOURCE = Path(__file__).parents[2] / "vsr" / "utils" / "torch_private.py"


def load():
    """Return a new copy of the module, which has looked for its names again and has warned of none."""
    spec = importlib.util.spec_from_file_location("vsr.utils.torch_private", SOURCE)
    module = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


def names_of_import():
    """Return each 'module:attribute' that the import looks for."""
    with mock.patch("pkgutil.resolve_name", wraps=pkgutil.resolve_name) as resolve:
        load()
    return [call.args[0] for call in resolve.call_args_list if ":" in call.args[0]]


@contextlib.contextmanager
def hidden(*paths):
    """Delete these names within the block. PyTorch itself needs most of them afterwards."""
    with contextlib.ExitStack() as stack:
        for path in paths:
            module, _, attributes = path.partition(":")
            parents, _, name = attributes.rpartition(".")
            if parents.startswith("ops."):  # a namespace of operators would look a deleted one up again
                stack.enter_context(mock.patch.object(torch.ops, parents.removeprefix("ops."), SimpleNamespace()))
                continue
            owner = pkgutil.resolve_name(f"{module}:{parents}")
            for holder in getattr(owner, "__mro__", [owner]):  # a class may also inherit the name
                if name in vars(holder):
                    stack.callback(setattr, holder, name, vars(holder)[name])
                    delattr(holder, name)
        yield
