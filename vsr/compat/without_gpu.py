"""Let code that names CUDA run on a machine that has none. With a GPU nothing here is used."""

import ast
import re
from collections.abc import Callable
from typing import Any

import torch
from torch.nn.parallel import DistributedDataParallel

_CUDA = re.compile(r"cuda(:\d+)?")


def replacements() -> dict[tuple[Any, str], Callable[..., Any]]:
    """Return functions to use in place of PyTorch's, by their owner and name."""
    wrap = DistributedDataParallel.__init__

    def wrap_on_cpu(
        self: Any, module: Any, device_ids: Any = None, output_device: Any = None, *args: Any, **kwargs: Any
    ) -> None:
        wrap(self, module, None, None, *args, **kwargs)

    return {
        (torch.Tensor, "cuda"): lambda self, *_, **__: self,
        (torch.cuda, "synchronize"): lambda *_, **__: None,
        (torch.cuda, "current_device"): lambda: 0,
        (DistributedDataParallel, "__init__"): wrap_on_cpu,
    }


def name_the_cpu(tree: ast.AST) -> None:
    """Change ``device='cuda'``, ``.to('cuda')`` and ``torch.device('cuda')`` in a module to the CPU."""
    for node in ast.walk(tree):
        if not isinstance(node, ast.Call):
            continue
        devices = [keyword.value for keyword in node.keywords if keyword.arg == "device"]
        if isinstance(node.func, ast.Attribute) and node.func.attr in ("to", "device"):
            devices += node.args[:1]
        for device in devices:
            if isinstance(device, ast.Constant) and _CUDA.fullmatch(str(device.value)):
                device.value = "cpu"
