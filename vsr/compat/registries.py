"""BasicSR's registries: their decorators add classes to vsr's registries, with an adapter where the two differ."""

import logging
from collections.abc import Callable, Iterable
from typing import Any

from vsr.compat.adapter import PortedModel
from vsr.compat.datasets import adapt_dataset
from vsr.compat.metrics import adapt_metric
from vsr.compat.models import Methods, VideoBaseModel
from vsr.compat.own_code import OwnCode
from vsr.compat.own_step import SteppingModel
from vsr.models.image import ImageModel
from vsr.models.video import VideoModel
from vsr.processes import logs
from vsr.registry import DATASETS, LOSSES, METRICS, MODELS, NETWORKS, Registry

log = logging.getLogger(__name__)


class BasicsrRegistry:
    """Registers classes and functions in one of vsr's registries: ``@ARCH_REGISTRY.register()``.

    Args:
        table: The vsr registry to add to.
        adapt: Converts a registered object to vsr's interface.
    """

    def __init__(self, table: Registry, adapt: Callable[[Any], Any] = lambda entry: entry) -> None:
        self.table, self._adapt = table, adapt

    def register(self, obj: Any = None, suffix: str | None = None) -> Any:
        """Register ``obj``, or return a decorator that does; it replaces a class of vsr that has its name."""
        if obj is None:
            return lambda entry: self.register(entry, suffix)
        if suffix is not None:
            self.override(f"{obj.__name__}_{suffix}", obj)
        elif obj.__name__ in self.table.table:
            self.override(obj.__name__, obj)
        else:
            self.table.register(self._adapt(obj))
        return obj

    def override(self, name: str, obj: Any) -> None:
        """Register ``obj`` instead of whatever has this name."""
        self.table.override(name, self._adapt(obj))

    def get(self, name: str) -> Callable[..., Any]:
        """Return the object registered as ``name``, including vsr's own classes."""
        entry = self.table.get(name)
        return getattr(entry, "original", getattr(entry, "function", entry))

    def keys(self) -> Iterable[str]:
        return self.table.names()

    def __contains__(self, name: str) -> bool:
        return name in self.table.names()


def _print_network(self: Any, *args: Any, **kwargs: Any) -> Any:
    """Run the fork's ``print_network`` silently, since vsr logs the network itself. An error does not stop the run."""
    try:
        with logs.muted(logging.INFO):
            return super(type(self), self).print_network(*args, **kwargs)
    except Exception as error:  # forks count operations there, with packages that may be missing
        log.info("%s.print_network failed: %s: %s", type(self).__name__, type(error).__name__, error)
        return None


# Attributes that vsr overrides even in a class from a copy of BasicSR.
_IMPOSED = {
    "device": property(lambda self: self.opt.device, lambda *_: None),  # a copy knows only 'cuda' and 'cpu'
    "print_network": _print_network,
    "save_training_state": Methods.save_training_state,  # its file would replace vsr's
}


def adapt_model(cls: Any) -> type[PortedModel]:
    """Wrap the BasicSR model class ``cls`` in a vsr model class of the same name."""
    if not (isinstance(cls, type) and hasattr(cls, "feed_data")):
        raise ValueError(f"{cls.__name__}: expected a subclass of vsr's SRModel or BaseModel, got another class.")
    code = OwnCode.of(cls)
    names = {name: getattr(cls, name) for name in ("__module__", "__qualname__", "__doc__")}
    runnable = cls
    if code.independent:
        runnable = type(cls.__name__, (cls, Methods), names | _IMPOSED)
    adapter = SteppingModel if code.steps else PortedModel
    kind = VideoModel if issubclass(cls, VideoBaseModel) else ImageModel
    facts = {"original": cls, "runnable": runnable, "code": code, "validates_itself": code.validates}
    return type(cls.__name__, (adapter, kind), names | facts)


ARCH_REGISTRY = BasicsrRegistry(NETWORKS)
DATASET_REGISTRY = BasicsrRegistry(DATASETS, adapt_dataset)
LOSS_REGISTRY = BasicsrRegistry(LOSSES)
METRIC_REGISTRY = BasicsrRegistry(METRICS, adapt_metric)
MODEL_REGISTRY = BasicsrRegistry(MODELS, adapt_model)
