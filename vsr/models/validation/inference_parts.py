"""The inference half of a model class: restore frames, and pass them to a meter.

The call chain: ``validate`` calls ``restore_and_measure``, which takes the frames of a set from ``restored``. That
method prepares each batch and calls ``restore_at_precision``, which calls the model class's ``restore``. With
val.batch_size, ``in_batches`` restores neighbouring samples of equal size together.
"""

import contextlib
import dataclasses
from collections import UserDict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import numpy as np
import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.data.sample import collated, to_device
from vsr.inference import AnyNetwork, Runner, Settings, Tiling
from vsr.interfaces import Metric, Model, with_defaults
from vsr.interfaces.network_spec import extra_inputs_of
from vsr.metrics.meter import Frame, Meter
from vsr.metrics.meter import OnFrame as OnFrame
from vsr.metrics.rounding import Rounding
from vsr.models.extra_inputs import DefaultInputs, take_extra_inputs
from vsr.models.sample_checks import check_network_g, check_restored_bands
from vsr.models.validation.measures import check_measurable, check_own_names, values_by_frame
from vsr.utils.precision import autocast, tf32
from vsr.utils.records import Record
from vsr.utils.seeds import derive_seed, keeping_random_state, seed_torch
from vsr.weights.model_class import replaces

Batch = Mapping[str, Any]
Restore = Callable[[Batch], Tensor]  # a prepared batch -> its restored frames
Totals = Mapping[str, float]  # the results on one data set, by metric

Function = TypeVar("Function", bound=Callable[..., Tensor])


class OnDemand(UserDict[str, Any]):
    """A prepared batch whose entries go to the device when they are read: restoring rarely needs the ground truth."""

    device: torch.device

    def __getitem__(self, key: str) -> Any:
        self.data.update(to_device({key: self.data[key]}, self.device))
        return self.data[key]


def takes_batches(restore: Function) -> Function:
    """Mark a function that accepts any batch size. Unmarked ones, such as a user's baseline, get batches of one."""
    restore.takes_batches = True  # type: ignore[attr-defined]
    return restore


class Restorer(Model):
    """The inference and validation methods of ``RestorationModel``. ``TrainingParts`` sets the attributes below.

    The methods under "hooks" are for additions to validations, tests and run folders.
    """

    options: Options
    device: torch.device
    network_ema: nn.Module | None
    tiling: Tiling
    compiled: bool
    enlarges: int  # size of the output of ``restore`` / LQ size
    applied_methods: set[str]  # the keys of val, such as tile, that restoring has applied
    _default_inputs: DefaultInputs
    compares_input = False  # also measure the input if val.compare_bicubic is false
    set_key = ""  # key in ``datasets`` of the set that is being restored
    rounding: Rounding | None = None  # how the frames of that set are rounded; None: by each frame's own GT
    left_out: Collection[str] = ()  # keys of the frames of that set that are restored, but not measured
    output_name = "restored"  # the network output that ``restore`` returns; val.save_outputs switches it
    _checked_bands: tuple[tuple[int, ...], ...] = ()  # the channels of LQ and GT that ``check_bands`` has accepted
    _runners: dict[str, Runner] | None = None  # by output; only during a validation, when the weights do not change

    @property
    def metrics(self) -> Mapping[str, Metric]:
        """The metrics of val.metrics and of the model class, by name, with all attributes of ``Metric``."""
        return self._metrics

    @metrics.setter
    def metrics(self, metrics: Mapping[str, Any]) -> None:
        self._metrics = {name: with_defaults(metric, Metric) for name, metric in metrics.items()}

    @property
    def inference_network(self) -> nn.Module:
        """The network selected by val.weights: the averaged one if there is one, or the trained one."""
        if self.network_ema is not None and self.options.val.weights == "ema":
            return self.network_ema
        return self.network_g

    @property
    def of_bands(self) -> bool:
        """Whether channels are bands, in any number: neither colours nor the views of a stereo pair."""
        return self.options.color == "bands"

    def check_bands(self, sample: Batch, where: str) -> None:
        """With `color: bands`, raise ValueError if the networks do not fit the channels of a data set's sample."""
        if not self.of_bands:
            return
        counts = tuple(sample[name].shape[-3] for name in ("lq", "gt") if name in sample)
        if counts in self._checked_bands:
            return

        @torch.no_grad()
        def trial() -> Tensor:
            self.inference_network.eval()
            with self.uncompiled():
                return self.restore_at_precision(self._on_demand(collated([sample])))

        # A user's model class may give its network other channels than those of the sample.
        if not replaces(self, "arranged", "prepare", "forward", "restore", "feed_data"):
            check_network_g(self.options.network_g, sample, where, trial, outputs_images=self.outputs_images)
        check_restored_bands(self.options, sample, where)
        self._checked_bands = (*self._checked_bands, counts)

    def check_frame_size(self, sample: Batch, where: str, height: int, width: int) -> None:
        """Raise ValueError if a metric cannot measure a sample like this one whose LQ has this size."""
        metrics = {name: metric for name, metric in self.metrics.items() if "gt" in sample or not metric.needs_gt}
        check_measurable(metrics, where, self.enlarges * height, self.enlarges * width, video=sample["lq"].dim() == 4)

    def arranged(self, batch: Batch) -> Batch:
        """Return a batch of the loader in which ``gt`` is the target of ``restore``."""
        return batch

    def prepare(self, batch: Batch) -> dict[str, Any]:
        """Move a batch to the device, and convert images to float32 in [0, 1]."""
        return to_device(self.arranged(batch), self.device)

    def _on_demand(self, batch: Batch) -> Batch:
        """Prepare a validation batch lazily, entry by entry. If a subclass overrides ``prepare``, call that instead."""
        if type(self).prepare is not Restorer.prepare:
            return self.prepare(batch)
        prepared = OnDemand(self.arranged(batch))
        prepared.device = self.device
        return prepared

    @property
    def _settings(self) -> Settings:
        self.applied_methods |= {"tile", "self_ensemble"}  # every runner applies them
        val = self.options.val
        return Settings(
            chunk=val.chunk,
            chunk_overlap=val.chunk_overlap,
            tiling=self.tiling,
            self_ensemble=val.self_ensemble,
            device=self.device,
            precision=val.precision,
            output=self.output_name,
            unbounded=self.options.arrays.unbounded,
        )

    @property
    def runner(self) -> Runner:
        """Runs ``inference_network`` with the options in val."""
        runners = {} if self._runners is None else self._runners
        if self.output_name not in runners:
            runners[self.output_name] = Runner(self.inference_network, self._settings)
        return runners[self.output_name]

    def extra_inputs_of(self, batch: Batch) -> dict[str, Any]:
        """Return the entries of a batch that the network takes as ``extra_inputs``."""
        # Without ``spec_of``, which torch.compile would have to trace.
        names = extra_inputs_of(self.network_g)
        return take_extra_inputs(batch, names, self.options.network_g.type, self._default_inputs.names)

    def _runner_with(self, *, self_ensemble: bool, network: AnyNetwork | None = None) -> Runner:
        """Return a runner like ``runner``, with another choice of the self-ensemble, or for another function."""
        settings = dataclasses.replace(self._settings, self_ensemble=self_ensemble)
        return Runner(network or self.inference_network, settings)

    @takes_batches
    def restore_at_precision(self, batch: Batch) -> Tensor:
        """Restore a prepared batch in the precision of val.precision; return float32."""
        precision: str = self.options.val.precision
        dtype = torch.float32 if precision == "tf32" else getattr(torch, precision)
        trained = self.network_g
        self.network_g = self.inference_network  # as in a test: a user's ``restore`` may call either
        try:
            with tf32(precision == "tf32"), autocast(self.device, dtype):
                return self.restore(batch).detach().float()
        finally:
            self.network_g = trained

    @property
    def streams(self) -> bool:
        """Return whether ``restored`` processes clips frame by frame, so that memory is independent of their length."""
        return False

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Restore this process's share of an evaluation set; yield each batch with its restored frames."""
        return _restore_batches(self, self.restore_at_precision, batches)

    @contextlib.contextmanager
    def restoring_output(self, name: str) -> Iterator[None]:
        """Let ``restored`` yield this output of the network in the block, instead of the restored frames."""
        has_used_runner = "tile" in self.applied_methods
        if replaces(self, "restore", "restored", "test") and not has_used_runner:
            raise ValueError(
                f"val.save_outputs: expected none, because {type(self).__name__} restores without vsr's runner, which "
                "selects an output. Call super().restore(batch), or remove the option."
            )
        self.inference_network.eval()
        self.output_name = name
        try:
            with torch.no_grad(), self._validating():
                yield
        finally:
            del self.output_name  # the class has the default

    def uncompiled(self) -> contextlib.AbstractContextManager[Any]:
        """Run a compiled network uncompiled: compiling it for each frame size would take minutes."""
        return torch.compiler.set_stance("force_eager") if self.compiled else contextlib.nullcontext()

    # ---------------------------------------------------------------- measuring

    def validate(
        self,
        loader: Iterable[Batch],
        *,
        restore: Restore | None = None,
        on_frame: OnFrame | None = None,
        lead: int = 0,
        after_gaps: Collection[str] = (),
    ) -> list[Record]:
        """Restore and measure every item of this process's share; return the records of all processes.

        Args:
            loader: Batches of one item: the contiguous part of the set for this process.
            restore: Function that restores a batch; default: that of the model.
            on_frame: Called with every restored frame, on the process that restored it.
            lead: The number of batches at the start that belong to another process's share. They are only used by
                metrics that compare a frame with its neighbours.
            after_gaps: Keys of frames whose predecessors are missing: they are not compared with the frame before.

        Returns:
            One record per frame that is not ``left_out``, in the set's order: the same list on every process, for any
            number of processes.
        """
        return restore_and_measure(self, loader, restore=restore, on_frame=on_frame, lead=lead, after_gaps=after_gaps)

    def validate_set(self, dataset: Any, key: str, *, stop: Callable[[], bool], trial: bool = False) -> list[Record]:
        """Measure a whole set, for a class with ``validates_itself``; every process calls it, and returns all records.

        Args:
            dataset: The set.
            key: The key of the set in ``datasets``.
            stop: Returns whether any process was asked to stop; all processes must call it alike.
            trial: Only one sample is needed, to find errors before the first step.
        """
        raise NotImplementedError

    @contextlib.contextmanager
    def _validating(self) -> Iterator[None]:
        self._runners = {}
        try:
            with self.uncompiled():
                yield
        finally:
            self._runners = None

    def measured(self, metric: Metric, restored: np.ndarray, target: np.ndarray | None, batch: Batch) -> float:
        """Return the value of a metric for a restored frame; ``batch`` is the data set's item."""
        return float(metric.measure(restored, target))  # type: ignore[arg-type]  # None: the metric takes it

    def own_values(self, restored: Tensor, batch: Batch) -> Mapping[str, Any]:
        """Return the values of ``own_metrics`` for one sample of a validation or test set, by name.

        A value is a number for the whole sample, or one number for each frame of a clip. None: that frame has no value.

        Args:
            restored: The result of ``restore`` for the batch, on the device and not clamped.
            batch: A prepared batch of one sample.
        """
        raise ValueError(
            f"model_type {type(self).__name__}: expected the method own_values(restored, batch) for its own_metrics, "
            "got none. Add it."
        )

    # ---------------------------------------------------------------- hooks

    def baselines(self) -> Mapping[str, Restore]:
        """Return further baselines to measure, by name: functions that restore a prepared batch."""
        return {}

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        """Log a comparison of the network's totals on a set with its baselines; every process calls it.

        Args:
            baselines: Totals of ``baselines``, by name, and 'input' if the input was measured.

        Returns:
            Additional values of this validation, by name, for log.jsonl and TensorBoard.
        """
        return {}

    def selecting_metric(self, so_far: str | None) -> str | None:
        """Return the default metric that selects the best checkpoint. ``so_far`` is the metric of a resumed run."""
        return next(iter(self.metrics), None)

    def check_new_run(self, states: Path) -> None:
        """Raise an error if the run must not start from scratch. Called when the folder ``states`` has no state."""

    def write_results(
        self, root: Path, name: str, dataset: Any, *, step: int | None = None, best: float | None = None
    ) -> Mapping[str, np.ndarray]:
        """Write additional files for this kind of network into the folder of a run or test; rank 0 calls it.

        During training it is called with each training state, as 'last', and after each validation with a new best
        value of the first metric, as 'best_<metric>'; in a test for each set. Errors are logged and do not stop the
        run.

        Args:
            root: Folder of the run or test.
            name: 'last' or 'best_<metric>'; in a test the name of the set.
            dataset: Source of samples.
            step: Steps done; None in a test.
            best: The best value of the first metric so far.

        Returns:
            Pictures for TensorBoard, uint8 (h, w, 3) RGB, by their tags.
        """
        return {}


@dataclasses.dataclass(frozen=True, kw_only=True)
class SetRules:
    """How the frames of one set are measured; see the attributes of ``Restorer`` with these names."""

    key: str
    rounding: Rounding | None = None
    left_out: Collection[str] = ()


@contextlib.contextmanager
def on_set(model: Restorer, rules: SetRules) -> Iterator[None]:
    """Set the model's attributes for measuring one data set in this block. Measuring changes no other attributes.

    Afterwards ``left_out`` is reset. The key and the rounding are kept for the hooks that run after a validation.
    """
    model.set_key = rules.key
    model.rounding = rules.rounding
    model.left_out = rules.left_out
    try:
        yield
    finally:
        model.left_out = ()


def meter_of(model: Restorer) -> Meter:
    """Return the meter for the metrics of a model, and the set that it works on."""
    return Meter(
        model.metrics,
        rounding=model.rounding,
        left_out=model.left_out,
        bands=model.of_bands,
        pairs=model.of_pairs,
        pooled=model.options.val.totals == "frames",
        value_of=model.measured,
        threads=not replaces(model, "measured"),
    )


# inference_mode would forbid gradients in a user's ``restore``, and training with tensors that a network has cached.
@torch.no_grad()
def restore_and_measure(
    model: Restorer,
    batches: Iterable[Batch],
    *,
    restore: Restore | None = None,
    meter: Meter | None = None,
    on_frame: OnFrame | None = None,
    lead: int = 0,
    after_gaps: Collection[str] = (),
) -> list[Record]:
    """Restore batches and measure their frames, as ``Restorer.validate`` describes. ``meter`` replaces the default one.

    Trial runs and checks call this function instead of ``validate``, because a subclass may count its validations.
    """

    def frames(results: Iterable[tuple[Batch, Tensor]]) -> Iterator[Frame]:
        for batch, restored in results:
            own_values = _own_values(model, batch, restored, of_baseline=restore is not None)
            for frame, values in zip(_frames_of(model, batch, restored, after_gaps), own_values, strict=True):
                yield dataclasses.replace(frame, own_values=values)

    model.inference_network.eval()
    with model._validating():
        # The results are lazy: the network runs when the meter takes the next frame.
        results = model.restored(batches) if restore is None else _restore_batches(model, restore, batches)
        meter = meter or meter_of(model)
        return meter.measure_frames(frames(results), on_frame, lead)


def _restore_batches(model: Restorer, restore: Restore, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
    """Yield each batch of one sample with its frames from ``restore``, which gets val.batch_size samples if it can."""

    def prepare_and_restore(batch: Batch) -> Tensor:
        return restore(model._on_demand(batch))

    size = model.options.val.batch_size if is_for_batches(restore) else 1
    return in_batches(prepare_and_restore, batches, size)


def _own_values(model: Restorer, batch: Batch, restored: Tensor, *, of_baseline: bool) -> list[dict[str, float]]:
    """Return the values of ``own_metrics`` for each restored frame of a batch of one."""
    count = len(_each_frame(restored))
    names = [name for name, metric in model.own_metrics.items() if metric.of_baselines or not of_baseline]
    if not names:
        return [{}] * count
    # A sample gets the same random numbers in every validation, on any process.
    with keeping_random_state():
        seed_torch(derive_seed(*batch["key"][0].encode(errors="surrogateescape")), model.device)
        values = model.own_values(restored.to(model.device), model._on_demand(batch))
    check_own_names(values, model.own_metrics, type(model).__name__)
    return values_by_frame({name: values[name] for name in names if name in values}, count, type(model).__name__)


def frame_keys(batch: Mapping[str, Any]) -> list[str]:
    """Return the name of each output frame of a validation batch of one."""
    key: str = batch["key"][0]
    if "frames" not in batch:  # only whole clips have them
        return [key]
    return [f"{key}/{frame[0]}" for frame in batch["frames"]]  # the loader has put each name into a list


def _frames_of(model: Restorer, batch: Batch, restored: Tensor, after_gaps: Collection[str]) -> Iterator[Frame]:
    """Yield each restored frame of a batch of one, with its name and its ground truth."""
    arranged = model.arranged(batch)
    keys = frame_keys(arranged)
    targets = _each_frame(arranged["gt"]) if "gt" in arranged else [None] * len(keys)
    for key, frame, target in zip(keys, _each_frame(restored), targets, strict=True):
        yield Frame(
            key=key,
            restored=frame,
            target=target,
            is_image=batch["lq"].dim() == 4,
            is_after_gap=key in after_gaps,
            is_predicted="interval" in batch,
            has_16_bits=batch["lq"].dtype == torch.uint16,
            sample={**batch, "key": [key]},
        )


def _each_frame(frames: Tensor) -> Tensor:
    return frames.reshape(-1, *frames.shape[-3:])


def is_for_batches(restore: Callable[..., Tensor]) -> bool:
    """Return whether ``takes_batches`` has marked a function or a method."""
    return getattr(restore, "takes_batches", False)


def in_batches(
    restore: Callable[[Batch], Tensor], samples: Iterable[Batch], size: int
) -> Iterator[tuple[Batch, Tensor]]:
    """Yield each batch of one sample with its restored frames; ``restore`` gets up to ``size`` samples at a time."""
    for group in _groups(samples, size):
        if len(group) == 1:
            yield group[0], restore(group[0])
        else:  # copy the whole group to the host at once, or later steps would launch several kernels per frame
            yield from zip(group, restore(_joined(group)).cpu().split(1), strict=True)


def _groups(samples: Iterable[Batch], size: int) -> Iterator[list[Batch]]:
    group: list[Batch] = []
    for sample in samples:
        if group and _form(sample) != _form(group[0]):
            yield group
            group = []
        group.append(sample)
        is_whole_clip = "frames" in sample and "interval" not in sample  # one clip is enough to fill the device
        if len(group) == size or is_whole_clip:
            yield group
            group = []
    if group:
        yield group


def _form(entry: Any) -> Any:
    """Return what the entries of samples must have in common to be joined."""
    if isinstance(entry, Tensor):
        return entry.shape, entry.dtype
    if isinstance(entry, Mapping):
        return {name: _form(value) for name, value in entry.items()}
    return [_form(value) for value in entry] if _has_parts(entry) else None


def _joined(entries: Sequence[Any]) -> Any:
    """Collate batches of one sample, or their entries, into one batch, as the loader would have done."""
    first = entries[0]
    if isinstance(first, Tensor):
        return torch.cat(list(entries))
    if isinstance(first, Mapping):
        return {name: _joined([entry[name] for entry in entries]) for name in first}
    if _has_parts(first):
        return [_joined(parts) for parts in zip(*entries, strict=True)]
    return [value for entry in entries for value in entry]


def _has_parts(entry: Any) -> bool:
    """Return whether an entry was a list in its sample: the loader then makes a batch of each of its elements."""
    return isinstance(entry, list | tuple) and bool(entry) and isinstance(entry[0], list | tuple | Tensor)
