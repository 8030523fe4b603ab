"""The private names of PyTorch that vsr uses. Any release of PyTorch may rename one.

If a name is missing, a substitute takes its place or its feature is switched off, and vsr warns once. Other modules
take private functions and classes only from here, and ask here before they read private attributes of an object.

vsr relies only on the attributes in which tensors and ``nn.Module`` keep their contents, such as ``_version``,
``_modules`` and ``_forward_hooks``. Pickled networks contain those of ``nn.Module``, so they can hardly change.
"""

import contextlib
import logging
import pkgutil
from collections.abc import Callable, Sequence
from typing import Any

import torch
from torch import Tensor, nn
from torch.autograd import forward_ad

from vsr.utils import plain_trees

log = logging.getLogger(__name__)

_missing: dict[str, list[str]] = {}  # missing private names, keyed by the consequence that the warning states
_reported: set[str] = set()


def warn_of_missing() -> None:
    """Warn once per feature that needs a missing name. Warning at import time would repeat in every worker."""
    for consequence, names in _missing.items():
        if consequence not in _reported:
            _reported.add(consequence)
            log.warning(
                "PyTorch %s lacks the private %s, so %s. A newer vsr or an older PyTorch brings this feature back",
                torch.__version__, ", ".join(names), consequence,
            )  # fmt: skip


def _take(path: str, *, otherwise: str, substitute: Any = None) -> Any:
    """Return the object at 'module:attribute'. If it is missing, note the consequence and return the substitute."""
    try:
        return pkgutil.resolve_name(path)
    except (ImportError, AttributeError):
        _missing.setdefault(otherwise, []).append(path.replace(":", "."))
        return substitute


def _has(*paths: str, otherwise: str) -> bool:
    """Return whether all these objects exist. If not, note the consequence."""
    absent = object()
    found = [_take(path, otherwise=otherwise, substitute=absent) for path in paths]
    return all(each is not absent for each in found)


def _has_attributes(thing: object, *names: str, otherwise: str) -> bool:
    """Return whether an object has all these attributes. If not, warn of the consequence."""
    absent = [f"{type(thing).__name__}.{name}" for name in names if not hasattr(thing, name)]
    if absent:
        _missing.setdefault(otherwise, absent)
        warn_of_missing()
    return not absent


# Operations on lists of tensors.


def _foreach(method: str) -> Callable[..., Any]:
    """Return ``torch._foreach_<method>``. If it is missing, return a loop over ``Tensor.<method>``."""

    def one_by_one(tensors: Sequence[Tensor], *arguments: Any) -> list[Tensor]:
        columns = [each if isinstance(each, Sequence) else [each] * len(tensors) for each in arguments]
        return [getattr(tensor, method)(*own) for tensor, *own in zip(tensors, *columns, strict=True)]

    slower = "vsr updates the tensors of a step one by one, which is slower on a GPU"
    return _take(f"torch:_foreach_{method}", otherwise=slower, substitute=one_by_one)


foreach_add_ = _foreach("add_")
foreach_clamp_max_ = _foreach("clamp_max_")
foreach_clamp_min_ = _foreach("clamp_min_")
foreach_copy_ = _foreach("copy_")
foreach_div_ = _foreach("div_")
foreach_lerp = _foreach("lerp")
foreach_mul_ = _foreach("mul_")
foreach_norm = _foreach("norm")
foreach_sign = _foreach("sign")
foreach_sub = _foreach("sub")
foreach_zero_ = _foreach("zero_")


def _update_scale(scale: Tensor, finite_steps: Tensor, overflow: Tensor, up: float, down: float, interval: int) -> None:
    """Multiply the loss scale by ``down`` after an overflow, and by ``up`` after ``interval`` steps without one."""
    has_overflowed = overflow != 0
    finite_steps.add_(1).masked_fill_(has_overflowed, 0)
    is_due = finite_steps == interval
    finite_steps.masked_fill_(is_due, 0)
    raised = torch.where(is_due & torch.isfinite(scale * up), scale * up, scale)
    scale.copy_(torch.where(has_overflowed, scale * down, raised))


amp_update_scale_ = _take(
    "torch:_amp_update_scale_",
    otherwise="the loss scale of float16 is adjusted by several operators instead of one",
    substitute=_update_scale,
)

# Nested lists, tuples and dicts. All functions must come from one module, because they share its layout format.

_TREE_FUNCTIONS = ("tree_flatten", "tree_unflatten", "tree_leaves", "tree_map", "tree_map_only")
_HAS_TREES = _has(
    *(f"torch.utils._pytree:{name}" for name in _TREE_FUNCTIONS),
    otherwise="vsr finds the tensors of states and outputs only in lists, tuples and dicts",
)
_trees: Any = pkgutil.resolve_name("torch.utils._pytree") if _HAS_TREES else plain_trees
tree_flatten = _trees.tree_flatten
tree_unflatten = _trees.tree_unflatten
tree_leaves = _trees.tree_leaves
tree_map = _trees.tree_map
tree_map_only = _trees.tree_map_only

# Hooks, transforms and dispatch modes. If vsr cannot detect them, it assumes that one is active and uses no fast path.

_NO_CPU_KERNELS = "the CPU kernels for plain convolutions, attention and NAFNet's blocks are off, which is slower"
are_functorch_transforms_active = _take(
    "torch._C:_are_functorch_transforms_active", otherwise=_NO_CPU_KERNELS, substitute=lambda: True
)
dispatch_modes = _take("torch.utils._python_dispatch:_get_current_dispatch_mode_stack", otherwise=_NO_CPU_KERNELS)
_HAS_FORWARD_LEVEL = _has(
    "torch.autograd.forward_ad:_current_level",
    otherwise="the CPU kernel for plain convolutions is off, which is slower",
)
has_any_global_hook = _take(
    "torch.nn.modules.module:_has_any_global_hook",
    otherwise="the fast paths of the networks are off, which is slower",
    substitute=lambda: True,
)
_NO_SHORTCUTS = "inference calls each network as a whole, which takes more time and memory"
_forward_hooks = _take("torch.nn.modules.module:_global_forward_hooks", otherwise=_NO_SHORTCUTS)
_forward_pre_hooks = _take("torch.nn.modules.module:_global_forward_pre_hooks", otherwise=_NO_SHORTCUTS)


def may_count_flops() -> bool:
    """Return whether PyTorch's FLOP counter, or that of vsr, may be running."""
    if dispatch_modes is None:
        return True
    modes = dispatch_modes()
    return any(type(mode).__module__ == "torch.utils.flop_counter" or hasattr(mode, "counts_flops") for mode in modes)


def may_take_forward_derivatives() -> bool:
    """Return whether forward-mode differentiation may be on."""
    return not _HAS_FORWARD_LEVEL or forward_ad._current_level >= 0


def may_have_global_forward_hook() -> bool:
    """Return whether a hook may fire around the ``forward`` of every module."""
    if _forward_hooks is None or _forward_pre_hooks is None:
        return True
    return bool(_forward_hooks or _forward_pre_hooks)


# Layers.

_HAS_CONV_FORWARD = _has(
    "torch.nn:Conv2d._conv_forward",
    "torch.nn:Conv3d._conv_forward",
    otherwise="the fast convolutions notice only a patch of forward, and TorchScript cannot compile them",
)
_HAS_COMPILED_CALL = _has(
    "torch.nn:Module._compiled_call_impl", otherwise="vsr does not notice if you have called compile() on a layer"
)
BatchNorm = _take(
    "torch.nn.modules.batchnorm:_BatchNorm",
    otherwise="vsr recognises only PyTorch's own batch norms and their subclasses",
    substitute=(nn.BatchNorm1d, nn.BatchNorm2d, nn.BatchNorm3d, nn.SyncBatchNorm),
)  # only for isinstance
unsafe_view = _take(
    "torch:ops.aten._unsafe_view",
    otherwise="the backward pass of a 3D convolution makes two more copies",
    substitute=Tensor.view,
)
is_fake = _take(
    "torch._subclasses.fake_tensor:is_fake",
    otherwise="vsr caches no grids and masks for subclasses of Tensor",
    substitute=lambda tensor: type(tensor) is not Tensor,
)


def methods_of_convolution(kind: type[nn.Conv2d | nn.Conv3d]) -> tuple[Any, ...]:
    """Return the methods that compute a convolution, to detect a patch of the class."""
    return (kind.forward, kind._conv_forward) if _HAS_CONV_FORWARD else (kind.forward,)


def is_compiled_in_place(module: nn.Module) -> bool:
    """Return whether ``module.compile()`` was called."""
    return _HAS_COMPILED_CALL and module._compiled_call_impl is not None


def knows_padding(pooling_node: object) -> bool:
    """Return whether this node of a backward pass has ``_saved_padding``."""
    unnoticed = "vsr cannot warn of wrong gradients of padded average pooling"
    return _has_attributes(pooling_node, "_saved_padding", otherwise=unnoticed)


# Kernels and devices.

_NO_KERNELS = "the compiled kernels are off, which is slower"
_has_operator = _take("torch._C:_dispatch_has_kernel", otherwise=_NO_KERNELS)
_has_kernel_for_key = _take("torch._C:_dispatch_has_kernel_for_dispatch_key", otherwise=_NO_KERNELS)
FINDS_KERNELS = _has_operator is not None and _has_kernel_for_key is not None

_NO_BFLOAT16 = "vsr assumes that this CPU has no instructions for bfloat16"
has_avx512_bfloat16 = _take("torch.cpu:_is_avx512_bf16_supported", otherwise=_NO_BFLOAT16, substitute=lambda: False)
has_amx = _take("torch.cpu:_is_amx_tile_supported", otherwise=_NO_BFLOAT16, substitute=lambda: False)

_DispatchMode = _take("torch.utils._python_dispatch:TorchDispatchMode", otherwise="vsr cannot count multiply-adds")
SEES_OPERATORS = _DispatchMode is not None


class TorchDispatchMode(_DispatchMode or contextlib.nullcontext):  # type: ignore[misc]
    """A dispatch mode, which intercepts every operator. Unlike PyTorch's class, it does not import torch._dynamo."""

    @classmethod
    def _should_skip_dynamo(cls) -> bool:
        return False


def has_kernel(operator: str, dispatch_key: str) -> bool:
    """Return whether the dispatcher has a kernel of an operator, such as 'vsr::warp', for exactly this key."""
    return FINDS_KERNELS and _has_operator(operator) and _has_kernel_for_key(operator, dispatch_key)


def has_mkldnn_bfloat16() -> bool:
    """Return whether oneDNN multiplies bfloat16 on this CPU."""
    if not torch.backends.mkldnn.is_available():  # such a build has never had the name
        return False
    is_supported = _take("torch:ops.mkldnn._is_mkldnn_bf16_supported", otherwise=_NO_BFLOAT16, substitute=lambda: False)
    warn_of_missing()
    return is_supported()


def knows_definition(custom_op: object) -> bool:
    """Return whether an operator of ``torch.library.custom_op`` has ``_name`` and ``_init_fn``."""
    return _has_attributes(
        custom_op, "_name", "_init_fn", otherwise="vsr doctor checks only the deformable convolution"
    )


# The compiler, whose import takes seconds.


def import_compiler() -> None:
    """Import torch._dynamo now. Otherwise the first optimiser would import it."""
    with contextlib.suppress(ImportError):  # then no optimiser imports it either
        pkgutil.resolve_name("torch._dynamo:")


def compiler_settings(**settings: Any) -> contextlib.AbstractContextManager[Any]:
    """Return a block in which the compiler has these settings."""
    fewer = "a network with blocks of many sizes is compiled only in part"
    patch = _take("torch._dynamo:config.patch", otherwise=fewer, substitute=lambda **_: contextlib.nullcontext())
    warn_of_missing()
    return patch(**settings)  # type: ignore[no-any-return]


def expressions_of(size_node: Any) -> tuple[Any, ...]:
    """Return a traced size as it was created, and as the tracer has simplified it since."""
    if _has_attributes(size_node, "_expr", otherwise="an export may miss a condition on the size of the frames"):
        return size_node._expr, size_node.expr
    return (size_node.expr,)


# Processes.

_NO_WATCHING = "vsr does not name the sample at which a worker has died"
remove_worker_pids = _take("torch._C:_remove_worker_pids", otherwise=_NO_WATCHING)
default_store = _take(
    "torch.distributed.distributed_c10d:_get_default_store",
    otherwise="only rank 0 saves a training state when a step fails",
    substitute=lambda: None,
)


def knows_workers(batches: object) -> bool:
    """Return whether the iterator of a DataLoader has the attributes by which vsr watches and stops its workers."""
    names = ("_workers", "_worker_pids_set", "_shutdown_workers", "_index_queues", "_worker_result_queue")
    return remove_worker_pids is not None and _has_attributes(batches, *names, otherwise=_NO_WATCHING)


def sync_buffers(network: Any) -> None:
    """Send the buffers of a DistributedDataParallel from rank 0 to the other ranks."""
    if _has_attributes(network, "_sync_buffers", otherwise="each rank of a BasicSR model validates its own buffers"):
        network._sync_buffers()
