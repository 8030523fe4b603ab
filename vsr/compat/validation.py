"""Run the validation method of a BasicSR model class over a whole set, and return the results that it computed."""

import contextlib
import inspect
import logging
import os
from collections.abc import Callable, Iterator, Mapping
from dataclasses import astuple
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import torch
from torch import Tensor, nn
from torch.nn.parallel import DistributedDataParallel

from vsr.compat.datasets import BasicsrView
from vsr.compat.listening import WHOLE_SET, Board, Listener, Value, as_records, stated_totals
from vsr.compat.metrics import calculate_metric, metric_data
from vsr.compat.options import Opt
from vsr.compat.own_code import OwnCode, call
from vsr.compat.saved_attributes import networks_of
from vsr.data.loading.loader import build_val_loader
from vsr.processes import dist
from vsr.utils import torch_private
from vsr.utils.records import Record
from vsr.utils.seeds import seeded

log = logging.getLogger(__name__)


class _Interrupted(BaseException):
    """Aborts the validation method. As a BaseException, it passes through the method's ``except Exception``."""


class OwnValidation:
    """Calls ``validation`` of a model on every process, as BasicSR's ``train.py`` and ``test.py`` do.

    Args:
        model: A model written for BasicSR.
        code: The code of the model's class.
        opt: The options that it was built with.
    """

    def __init__(self, model: Any, code: OwnCode, opt: Opt) -> None:
        self._model = model
        self._code = code
        self._opt = opt
        self._metrics = {name: entry.metric for name, entry in opt.options.val.metrics.items()}
        self._logged = set[str]()
        self._measures = False  # whether the method is known to compute metrics

    def run(self, dataset: Any, key: str, step: int, stop: Callable[[], bool]) -> list[Record]:
        """Validate on ``datasets.<key>``. Every process returns all records. ``stop`` works only with one process."""

        def before_sample() -> None:
            if dist.world_size() == 1 and stop():  # with several ranks, the rest would hang in a collective
                raise _Interrupted

        def on_value(name: str, value: float) -> None:
            values.append(Value(loader.key, name, value))

        loader = _Loader(dataset, key, self._opt, before_sample)
        board = Board()
        values: list[Value] = []
        save_img = self._opt.options.val.save_img
        if save_img is None:
            save_img = not self._opt.train
        with self._watching_visuals(loader, values) as spare:
            self._call(loader, step, board, save_img, on_value)
        dist.wait_for_all()  # in many classes rank 0 does all the work
        stated = dist.broadcast_json(stated_totals(self._model, board, self._metrics, values))
        values = _gathered(values)
        self._measures = bool(values or stated)
        if not self._measures and (values := _gathered(spare)):
            self._warn_once(f"{type(self._model).__name__} measures nothing itself: vsr has measured its visuals")
        records = as_records(values, stated, of_images=not loader.dataset.has_clips)
        if not stop():
            self._log_limits(records)
        # Without metrics no values were recorded, so return an empty record for each restored sample.
        return records or [Record(name, image=True) for name in dataset.keys]

    @contextlib.contextmanager
    def _watching_visuals(self, loader: "_Loader", heard: list[Value]) -> Iterator[list[Value]]:
        """Compute the metrics from ``get_current_visuals``, for a method that computes none itself; yield the values.

        A sample is measured when the next one is read, and only if ``heard``, the method's own values, is still empty.
        """
        values: list[Value] = []
        waiting: dict[str, Any] = {}  # the visuals by the key of their sample
        get_visuals = self._model.get_current_visuals

        def measure() -> None:
            for sample, visuals in waiting.items() if not heard else ():
                values.extend(self._measured(sample, visuals))
            waiting.clear()

        def watching(*args: Any, **kwargs: Any) -> Any:
            if loader.key not in waiting:
                measure()
            waiting[loader.key] = get_visuals(*args, **kwargs)
            return waiting[loader.key]

        if not self._measures:
            self._model.get_current_visuals = watching
        try:
            yield values
        finally:
            vars(self._model).pop("get_current_visuals", None)
        measure()

    def _measured(self, sample: str, visuals: Any) -> list[Value]:
        try:
            return [
                Value(sample, name, float(calculate_metric(data, metric.as_option())))
                for data in metric_data(visuals)
                for name, metric in self._metrics.items()
            ]
        except Exception as error:  # the visuals may have any form, and the method may measure them itself
            log.debug("%s: could not measure the visuals: %s", sample, error)
            return []

    def try_first_sample(self, dataset: Any, key: str) -> None:
        """Validate until the first sample is measured, so that errors show before training; the model is not changed.

        This is skipped with several processes, because ranks without a sample would hang.
        """
        if dist.world_size() > 1:
            return
        heard = set[str]()

        def before_sample() -> None:
            if loader.key:
                raise _Interrupted

        def on_value(name: str, _: float) -> None:
            heard.add(name)
            if heard == self._metrics.keys():
                raise _Interrupted

        loader = _Loader(dataset, key, self._opt, before_sample, trial=True)
        attributes = dict(vars(self._model))
        with keeping_modes(self._model):
            self._call(loader, 0, Board(), False, on_value)
        vars(self._model).clear()
        vars(self._model).update(attributes)

    def first_visuals(self, batch: Mapping[str, Any]) -> Mapping[str, Any]:
        """Validate on one batch until ``get_current_visuals`` is called; return its result, or {} without a call."""
        visuals: dict[str, Any] = {}
        get_visuals = self._model.get_current_visuals

        def leaving(*args: Any, **kwargs: Any) -> None:
            visuals.update(get_visuals(*args, **kwargs))
            raise _Interrupted

        self._model.get_current_visuals = leaving
        try:
            with keeping_modes(self._model):
                self._call(_OneBatch(batch), 0, Board(), False, lambda *_: None)
        finally:
            del self._model.get_current_visuals
        return visuals

    def _call(self, loader: "_Loader | _OneBatch", step: int, board: Board, save_img: bool, on_value: Any) -> None:
        val = self._opt["val"]
        known = {"tb_logger": board, "wandb_logger": None, "save_img": save_img}
        known |= {name: val.get(name, True) for name in ("rgb2bgr", "use_image")}  # of BasicSR 1.2 and NAFNet
        with (
            contextlib.closing(loader),
            seeded(self._opt.options.manual_seed),
            _exchanging_nothing_else(self._model),
            _feeding(self._model, self._opt.host),
            _sparing_best_weights(self._opt),
            Listener(self._metrics, on_value).listening(kind.__module__ for kind in self._code.classes),
            contextlib.suppress(_Interrupted),
        ):
            call(self._model.validation, loader, step=step if self._opt.train else self._opt["name"], known=known)

    def _log_limits(self, records: list[Record]) -> None:
        name = type(self._model).__name__
        measured = {metric for record in records for metric in record.metrics}
        if missing := [metric for metric in self._metrics if metric not in measured]:
            self._warn_once(f"the validation of {name} has reported no value of {', '.join(missing)}")
        if not self._metrics and self._opt.train:
            self._warn_once(f"val.metrics: is empty, so no best weights are chosen; {name} may log results of its own")
        if [record.key for record in records] == [WHOLE_SET]:
            self._warn_once(f"the totals of {name} are no means of its metrics' values: frames are not listed")

    def _warn_once(self, text: str) -> None:
        if text not in self._logged:
            self._logged.add(text)
            log.warning("%s", text)


class _Loader:
    """A loader as BasicSR's classes expect it. Some iterate over it, others index its ``dataset``.

    Attributes:
        key: The key of the sample that the model has taken last.
    """

    batch_size = 1

    def __init__(
        self, dataset: Any, key: str, opt: Opt, before_sample: Callable[[], None], trial: bool = False
    ) -> None:
        self.key = ""
        self._keys = dataset.keys
        self._before_sample = before_sample
        self._trial = trial
        section = opt["datasets"][key]
        self.dataset = BasicsrView(dataset, section, on_read=self._take)
        self._batches = build_val_loader(
            BasicsrView(dataset, dict(section)), opt.options.datasets[key], key=key, rank=0, world_size=1,
            pin_memory=False,
        )  # fmt: skip

    def _take(self, index: int) -> None:
        self._before_sample()
        self.key = self._keys[index]

    def __len__(self) -> int:
        return len(self.dataset)

    def __iter__(self) -> Iterator[Any]:
        for index, batch in enumerate(self._batches):
            self._take(index)
            yield batch
        if self._trial:  # stop before the method saves or remembers its totals
            raise _Interrupted

    def close(self) -> None:
        self._batches.close()


class _OneBatch:
    """A loader with one batch that comes from no data set."""

    def __init__(self, batch: Mapping[str, Any]) -> None:
        self.dataset = SimpleNamespace(opt={"name": "trial"})
        self._batch = batch

    def __len__(self) -> int:
        return 1

    def __iter__(self) -> Iterator[Any]:
        yield self._batch
        raise _Interrupted  # stop before the method saves or remembers its totals

    def close(self) -> None:
        """Do nothing: there are no workers."""


def _gathered(values: list[Value]) -> list[Value]:
    """Return the values of all processes. A sample that several have measured counts once."""
    measured_by: dict[str, int] = {}
    gathered = []
    for rank, part in enumerate(dist.gather_json([astuple(value) for value in values])):
        for value in (Value(*fields) for fields in part):
            if measured_by.setdefault(value.sample, rank) == rank:
                gathered.append(value)
    return sorted(gathered, key=lambda value: value.sample) if dist.world_size() > 1 else gathered


def modes_of(model: Any) -> dict[nn.Module, bool]:
    """Return whether each layer of a model's networks is in training mode: some stay in eval mode on purpose."""
    return {layer: layer.training for network in networks_of(model).values() for layer in network.modules()}


def set_modes(modes: Mapping[nn.Module, bool]) -> None:
    for layer, training in modes.items():
        if layer.training != training:
            layer.training = training


@contextlib.contextmanager
def keeping_modes(model: Any) -> Iterator[None]:
    modes = modes_of(model)
    try:
        yield
    finally:
        set_modes(modes)


@contextlib.contextmanager
def _feeding(model: Any, host: Any) -> Iterator[None]:
    """Wrap ``feed_data`` to record each batch in the adapter, and to pass detached tensors.

    BasicSR's video models reshape a sample in place after feeding it. On a GPU the fed tensors are copies, but on a CPU
    they would change, too.
    """
    feed_data = model.feed_data

    def feed(*args: Any, **kwargs: Any) -> Any:
        if not args:  # the batch is passed by name
            args = (kwargs.pop(next(iter(inspect.signature(feed_data).parameters))),)
        data, *others = args
        if isinstance(data, dict):
            data = {name: value.detach() if isinstance(value, Tensor) else value for name, value in data.items()}
        host.fed = data
        return feed_data(data, *others, **kwargs)

    model.feed_data = feed
    try:
        yield
    finally:
        del model.feed_data
        host.fed = {}


@contextlib.contextmanager
def _sparing_best_weights(opt: Opt) -> Iterator[None]:
    """Keep a validation method that saves its own best weights from overwriting those that vsr has chosen."""
    original = torch.save

    def save(obj: Any, f: Any, *args: Any, **kwargs: Any) -> None:
        original(obj, opt.beside_best(Path(f)) if isinstance(f, str | os.PathLike) else f, *args, **kwargs)

    vars(torch).update(save=save)
    try:
        yield
    finally:
        vars(torch).update(save=original)


@contextlib.contextmanager
def _exchanging_nothing_else(model: Any) -> Iterator[None]:
    """Keep a validation method from hanging or failing in collectives, whether one rank runs it or all of them."""
    for network in networks_of(model).values():
        if isinstance(network, DistributedDataParallel) and network.will_sync_module_buffers():
            # The next forward pass would sync the buffers, and wait for ranks that do not validate.
            torch_private.sync_buffers(network)
            network.require_forward_param_sync = False
    if torch.distributed.is_initialized():
        yield
        return
    # NAFNet and its forks add up their results over processes, even if there is only one.
    collectives = {name: getattr(torch.distributed, name) for name in ("reduce", "all_reduce", "barrier")}
    vars(torch.distributed).update(dict.fromkeys(collectives, lambda *_, **__: None))
    try:
        yield
    finally:
        vars(torch.distributed).update(collectives)
