"""Interfaces of networks, data sets, metrics, losses and model classes.

Inherit from a class, override the defaults that differ and register it: see docs/extending.md. Inheriting is optional,
even for a module or function given to ``vsr.restore``, because ``spec_of`` and ``with_defaults`` supply the missing
attributes. Only ``RecurrentNetwork`` and ``WindowNetwork`` must be inherited.

Attributes without a default are required unless their comment says otherwise.

Read ``networks.py`` first; ``propagation.py`` has the loop of recurrent networks, and this file the interfaces of
metrics and model classes. The package may import only ``utils``.
"""

import importlib
import inspect
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import TYPE_CHECKING, Any, Protocol, TypeVar, cast

import numpy.typing as npt

from vsr.interfaces.network_spec import NetworkSpec as NetworkSpec
from vsr.interfaces.network_spec import Temporal as Temporal
from vsr.interfaces.network_spec import name_of as name_of
from vsr.interfaces.network_spec import spec_of as spec_of

if TYPE_CHECKING:
    from torch import Tensor, nn

    from vsr.interfaces.losses import Loss as Loss
    from vsr.interfaces.losses import as_loss as as_loss
    from vsr.interfaces.network_io import example_extras as example_extras
    from vsr.interfaces.network_io import has_frames as has_frames
    from vsr.interfaces.network_io import outputs_of as outputs_of
    from vsr.interfaces.network_io import size_factor as size_factor
    from vsr.interfaces.networks import ARGUMENTS as ARGUMENTS
    from vsr.interfaces.networks import RECURRENT_STEPS as RECURRENT_STEPS
    from vsr.interfaces.networks import WINDOW_STEPS as WINDOW_STEPS
    from vsr.interfaces.networks import AdjustableLevels as AdjustableLevels
    from vsr.interfaces.networks import Network as Network
    from vsr.interfaces.networks import RecurrentNetwork as RecurrentNetwork
    from vsr.interfaces.networks import WindowNetwork as WindowNetwork
    from vsr.interfaces.networks import cacheable as cacheable
    from vsr.interfaces.networks import check_windows as check_windows
    from vsr.interfaces.networks import is_cacheable as is_cacheable
    from vsr.interfaces.networks import is_called_plainly as is_called_plainly
    from vsr.interfaces.networks import split_extras as split_extras
    from vsr.interfaces.propagation import Chunk as Chunk
    from vsr.interfaces.propagation import Features as Features
    from vsr.interfaces.sets import DataSet as DataSet
    from vsr.interfaces.sets import EvaluationSet as EvaluationSet
    from vsr.interfaces.sets import TrainingSet as TrainingSet

# The names that need PyTorch, by module. They are imported lazily, so that NumPy metrics do not import PyTorch.
_LAZY = {
    "network_io": ("example_extras", "has_frames", "outputs_of", "size_factor"),
    "networks": (
        "ARGUMENTS", "RECURRENT_STEPS", "WINDOW_STEPS", "AdjustableLevels", "Network", "RecurrentNetwork",
        "WindowNetwork", "cacheable", "check_windows", "is_cacheable", "is_called_plainly", "split_extras",
    ),
    "propagation": ("Chunk", "Features"),
    "sets": ("DataSet", "EvaluationSet", "TrainingSet"),
    "losses": ("Loss", "as_loss"),
}  # fmt: skip

T = TypeVar("T")

Array = npt.NDArray[Any]


class ClipMeasure(Protocol):
    """Measures consecutive frames together; see ``Metric.start_clip``."""

    def add(self, restored: Array, target: Array) -> None:
        """Take the next frame and its GT, RGB uint8 (h, w, 3), or (h, w, 6) for a stereo pair."""

    def finish(self) -> list[float]:
        """Return the value of each frame."""


class Metric:
    """Measures a restored frame, with or without its ground truth (GT)."""

    definition: str = ""  # The text that is printed with the results; '': the name of the class.
    higher_is_better: bool = True  # Whether a higher value is a better one.
    needs_gt: bool = True  # Whether the metric needs GT. If not, ``target`` is None for frames without GT.
    follows: bool = False  # Whether the metric needs the previous frame. The first frame of a clip then has no value.
    min_size: int = 1  # The smallest side of a frame, in pixels.
    # Whether the metric measures a stereo pair (h, w, 6) as a whole. Other metrics may average over the two views.
    of_pairs: bool = False
    left_only: bool = False  # Whether the metric measures only the left view of a stereo pair.
    # Whether the metric also takes grey images (h, w, 1), and floats in [0, 255] if GT has more than 8 bits.
    any_picture: bool = False
    takes_unclamped: bool = False  # Whether predicted frames come as floats with white at 255, not clamped or rounded.
    # Whether ``measure`` may run in other threads, while the network restores further frames.
    thread_safe: bool = False

    # For metrics of a whole data set, such as FID. It returns the value for all frames since the last call, or None if
    # there were no frames. All ranks must call it together. The results of ``measure`` are then ignored.
    total: Callable[[], float | None] | None = None

    # For metrics whose value for a frame depends on the previous and the next one, such as VMAF: validation calls it
    # for each clip, or part of one, and does not call ``measure``.
    start_clip: Callable[[], ClipMeasure] | None = None

    def measure(
        self,
        restored: Array,
        target: Array,
        *,
        before: tuple[Array, Array] | None = None,
        disparity: Array | None = None,
    ) -> float:
        """Return the value for one frame.

        Args:
            restored, target: RGB uint8 (h, w, 3), or (h, w, 6) for a stereo pair, left view first; with
                ``color: bands`` (h, w, bands). GT of 16 bits or floats is rounded to 8 unless ``any_picture`` is set.
            before: Restored and target image of the previous frame, if ``follows`` is set.
            disparity: True disparity of the left view, float32 (h, w), if ``of_pairs`` is set and it is known.
        """
        raise NotImplementedError


class OwnMetric(Metric):
    """Describes a validation value that a model class computes itself, in ``own_values``. It needs no GT.

    Args:
        definition: The text that is printed with the results. Change it when you change the computation.
        higher_is_better: Whether a higher value is a better one.
        of_baselines: Whether baselines, such as the input, get a value too. Set it only if ``own_values`` measures the
            frames that it is passed, without calling the network.
    """

    needs_gt = False
    any_picture = True

    def __init__(self, definition: str, *, higher_is_better: bool, of_baselines: bool = False) -> None:
        self.definition = definition
        self.higher_is_better = higher_is_better
        self.of_baselines = of_baselines


class Model:
    """Trains and restores. Inherit from ``vsr.models.restoration.RestorationModel``, which implements all of it."""

    of_pairs: bool = False  # Whether the class restores stereo pairs, which allows metrics of pairs.
    option_sections: tuple[str, ...] = ()  # The optional sections of option files that this class reads.
    outputs_images: bool = True  # Whether network_g returns images, so that its output channels are checked.
    # Whether the class can train without GT and without train.losses. See ``has_own_objective`` for the default.
    own_objective: bool = False
    own_metrics: Mapping[str, OwnMetric] = {}  # The validation values that ``own_values`` returns, by name.
    network_g: "nn.Module"  # The network.
    metrics: Mapping[str, Metric]  # The metrics, by their names in val.metrics.

    @staticmethod
    def check_options(facts: Any, checker: Any) -> None:
        """Report errors in the options of this class: ``checker.add(facts.where(*path), text)``."""

    def check_sample(self, sample: Mapping[str, Any], where: str, *, train: bool) -> None:
        """Raise ValueError if the network cannot process this sample of the data set ``where``."""
        raise NotImplementedError

    def train_step(self, batches: list[Mapping[str, Any]], step: int) -> dict[str, "Tensor"]:
        """Run one training step on all micro-batches; return the loss terms."""
        raise NotImplementedError

    def restore(self, batch: Mapping[str, Any]) -> "Tensor":
        """Return the restored images of a validation batch."""
        raise NotImplementedError

    def state_dict(self) -> dict[str, Any]:
        """Return everything that an exact resume needs, as tensors and plain values."""
        raise NotImplementedError

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        """Restore a ``state_dict``; ``source`` is its file, for error messages."""
        raise NotImplementedError


def has_own_objective(kind: type) -> bool:
    """Return whether a model class sets ``own_objective``, or the user's class overrides a method such as losses."""
    users = [each for each in kind.__mro__ if each.__module__.partition(".")[0] != "vsr"]
    methods = ("losses", "train_step", "accumulate", "arranged", "prepare")  # the last two may supply GT
    return getattr(kind, "own_objective", False) or any(name in vars(each) for each in users for name in methods)


def with_defaults(thing: object, interface: type[T], **defaults: Any) -> T:
    """Return a view of ``thing`` with all attributes of ``interface``, which supplies the missing ones.

    Args:
        thing: Any object; it is not changed.
        interface: One of the classes above.
        defaults: Defaults that replace those of the interface.
    """
    return cast(T, _View(thing, interface, defaults))


def viewed(view: object) -> object:
    """Return the object behind the result of ``with_defaults``; any other object itself."""
    while isinstance(view, _View):
        view = view._thing
    return view


def as_metric(thing: Any) -> Metric:
    """Return ``thing`` with the call signature of ``Metric.measure``.

    If ``thing`` has no ``measure``, it is called directly, so a function of two images is a metric. ``before`` and
    ``disparity`` are passed only if ``measure`` has parameters of these names. If it has neither, but ``follows`` or
    ``of_pairs`` is set, the previous frame or the disparity is passed as the third argument.

    Raises:
        ValueError: ``thing`` has no ``measure`` and cannot be called.
    """
    metric = thing if isinstance(thing, Metric) else with_defaults(thing, Metric)
    metric.definition = metric.definition or name_of(thing)
    if not hasattr(thing, "measure"):
        if not callable(thing):
            raise ValueError(f"{name_of(thing)}: expected a metric with measure(restored, target), got none. Add it.")
        metric.measure = thing  # type: ignore[method-assign]
    taken = inspect.signature(metric.measure).parameters
    named = {"before", "disparity"} & taken.keys()
    if len(named) == 2 or any(parameter.kind is parameter.VAR_KEYWORD for parameter in taken.values()):
        return metric

    measure_of: Callable[..., Any] = metric.measure

    def measure(restored: Array, target: Array, *third: Any, **optional: Any) -> float:
        if not third and not named and (metric.follows or metric.of_pairs):
            third = (optional.get("before" if metric.follows else "disparity"),)
        given = {name: optional[name] for name in named & optional.keys()}
        return float(measure_of(restored, target, *third, **given))

    adapted = with_defaults(metric, Metric)
    adapted.measure = measure  # type: ignore[method-assign]
    return adapted


class _View:
    def __init__(self, thing: object, interface: type, defaults: Mapping[str, Any]) -> None:
        self._thing, self._interface, self._defaults = thing, interface, defaults

    def __getattr__(self, name: str) -> Any:  # called for attributes that the view itself does not have
        if name.startswith("_"):  # during copying self._thing does not exist yet
            raise AttributeError(name)
        try:
            return getattr(self._thing, name)
        except AttributeError:
            return self._defaults[name] if name in self._defaults else getattr(self._interface, name)


if not TYPE_CHECKING:

    def __getattr__(name: str) -> Any:
        for module, names in _LAZY.items():
            if name in names:
                return getattr(importlib.import_module(f"{__name__}.{module}"), name)
        raise AttributeError(f"module '{__name__}' has no attribute '{name}'")

    def __dir__() -> list[str]:
        return sorted(set(globals()).union(*_LAZY.values()))
