"""Wrap a BasicSR model as a vsr model, so that vsr's loop can feed, validate, save and resume it.

vsr's training step and validation run only if the BasicSR class lacks them. ``vsr.compat.own_step`` runs a class's own
``optimize_parameters``.
"""

import contextlib
import math
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any

import torch
from torch import Tensor, nn

from vsr.compat.building import BuiltModel, seed_globally
from vsr.compat.datasets import as_basicsr_batch, is_ported
from vsr.compat.optimizers import parameters_in
from vsr.compat.own_code import call
from vsr.compat.saved_attributes import SavedAttributes, bare, networks_of
from vsr.compat.validation import OwnValidation, keeping_modes
from vsr.config import Options
from vsr.config.findings import found
from vsr.config.sections.datasets import validation_keys
from vsr.interfaces import spec_of
from vsr.models.restoration import Batch
from vsr.optim.optional import Skipping
from vsr.processes import dist
from vsr.runs.weights.load import read_weights
from vsr.utils.records import Record
from vsr.utils.seeds import derive_seed
from vsr.weights.fill import fill

_KNOWN_OPTIMIZERS = (torch.optim.Adam, torch.optim.AdamW, torch.optim.SGD, Skipping)


class PortedModel(BuiltModel):
    """Runs a BasicSR model, ``self.own``, with vsr's training step."""

    def _build(self, options: Options, device: torch.device, train: bool) -> None:
        self.fed: Any = {}  # the last batch fed to ``own``
        self._step = 0
        self._feeds = False  # whether ``prepare`` gets a training batch
        self._tested: Batch | None = None  # the batch that vsr's validation is restoring
        self._used_tiles = False
        self._reported = False  # whether the warning about unread options was logged
        super()._build(options, device, train)
        self._attributes = SavedAttributes(self.own)
        self._validation = OwnValidation(self.own, self.code, self.opt)
        if self.validates_itself and options.val.compare_bicubic:
            self._does_not_apply("val.compare_bicubic", "it has its own validation")

    # ---------------------------------------------------------------- training

    def rate(self, step: int) -> float:
        return super().rate(step) if self._rates is None else self._rates.current * self._slowdown()

    def _slowdown(self) -> float:
        if self._rates is None:
            return super()._slowdown()
        return math.prod(entry["lr_mul"] for entry in self.roll_backs)

    def _set_rates(self, step: int) -> None:
        if self._rates is None:
            super()._set_rates(step)
            return
        self._rates.advance(step, self._slowdown())
        if self.adversary:
            self.adversary.set_rate(step, self._slowdown())

    def check_step(self, step: int, start: int) -> None:
        super().check_step(step, start)
        if not validation_keys(self.options.datasets):  # otherwise wait, as the validation may read more options
            self._report_unread()

    def accumulate(self, batches: list[Batch], step: int) -> dict[str, Tensor]:
        self._begin(step)
        self._feeds = True
        try:
            return super().accumulate(batches, step)
        finally:
            self._feeds = False

    def _begin(self, step: int) -> None:
        self._step = step
        seed_globally(derive_seed(self.options.manual_seed, step, dist.rank()))

    def _feed(self, data: Any) -> None:
        """Feed a training batch to ``own``. Restormer and its forks use ``feed_train_data`` for this."""
        self.fed = data
        feed = getattr(self.own, "feed_train_data", self.own.feed_data)
        call(feed, data, step=self._step, known={"is_val": False})

    def _on_device(self, batch: Batch, key: str) -> dict[str, Any]:
        """Move a batch of ``datasets.<key>`` to the device. Convert the integer images of vsr's data sets to floats."""
        if not is_ported(self.options.datasets.get(key)):
            return super().prepare(batch)
        return _moved(batch, self.device)

    def prepare(self, batch: Batch) -> dict[str, Any]:
        if not self._feeds:
            return self._on_device(batch, self.set_key)
        prepared = self._on_device(batch, "train")
        self._feed(as_basicsr_batch(prepared))
        return prepared | self._fed_images()

    def _fed_images(self) -> dict[str, Any]:
        """Return ``own.lq`` and ``own.gt``, as ``feed_data`` has set them from the last training batch."""
        return {name: getattr(self.own, name) for name in ("lq", "gt") if hasattr(self.own, name)}

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check a sample unless the class's own methods decide what the network gets."""
        if train:
            decides = self.steps_itself or self.code.defines("feed_train_data")
        else:
            decides = self.validates_itself or self.code.defines("test")
        if not decides and not self.code.defines("feed_data"):
            super().check_sample(sample, where, train=train)

    def check_frame_size(self, sample: Batch, where: str, height: int, width: int) -> None:
        if not self.validates_itself:
            super().check_frame_size(sample, where, height, width)

    # ---------------------------------------------------------------- validation

    @property
    def inference_network(self) -> nn.Module:
        return self.network_g if self.tests_without_average() else super().inference_network

    def validate_set(self, dataset: Any, key: str, *, stop: Callable[[], bool], trial: bool = False) -> list[Record]:
        """Run the validation method of ``own``."""
        with self._testing(), self._validating():
            if trial:
                self._validation.try_first_sample(dataset, key)
                return []
            records = self._validation.run(dataset, key, self._step, stop)
        self._report_unread()
        self._warn_of_unused_tiles()
        return records

    def validated_result(self, batch: Batch) -> Any:
        """Run the validation method of ``own`` on a prepared batch, and return the visuals' 'result', or None."""
        with self._testing(), torch.no_grad():
            return self._validation.first_visuals(as_basicsr_batch(batch)).get("result")

    def validate(self, loader: Iterable[Batch], **arguments: Any) -> list[Record]:  # type: ignore[override]
        """Run vsr's validation, for a class that has none."""
        records = super().validate(loader, **arguments)
        self._report_unread()
        return records

    def restore(self, batch: Batch) -> Tensor:
        """Return the result of ``feed_data`` and ``test`` of ``own`` for a prepared batch."""
        own = self.own
        self._tested = batch
        own.is_train = False  # so that feed_data applies no training degradations or mixup to this batch
        try:
            with self._testing(), torch.inference_mode(False), torch.no_grad():  # it may keep tensors for training
                copied = {name: value.clone() if isinstance(value, Tensor) else value for name, value in batch.items()}
                call(own.feed_data, as_basicsr_batch(copied), step=self._step, known={"is_val": True})
                own.test()
                self._visuals: Mapping[str, Any] = own.get_current_visuals()
        finally:
            self._tested = None
            own.is_train = self.trains
        result = self._visuals.get("result")
        if not isinstance(result, Tensor):
            raise ValueError(
                f"{type(self).__name__}: expected the restored images as 'result' of get_current_visuals, got "
                f"{', '.join(self._visuals) or 'nothing'}."
            )
        self.enlarges = max(1, result.shape[-2] // batch["lq"].shape[-2])
        self._warn_of_unused_tiles()
        return result.to(self.device)

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Yield each batch with its result. The batch's GT is replaced by the GT in the visuals of ``own``."""
        for batch, frames in super().restored(batches):
            gt = self._visuals.get("gt")
            fits = "gt" in batch and gt is not None and gt.shape == frames.shape
            if fits and batch["gt"].dtype != torch.uint16:  # a float would be measured with 8 bits
                batch = {**batch, "gt": self._visuals["gt"].cpu()}
            yield batch, frames

    def run_network(self, lq: Tensor, *, self_ensemble: bool = False) -> Tensor:
        """Restore images with vsr's inference and the ``val`` options. The inherited ``test`` method calls this."""
        self._used_tiles = True
        with keeping_modes(self.own), torch.no_grad():
            self.inference_network.eval()
            if self_ensemble:
                return self._runner_with(self_ensemble=True).run(lq)
            if lq.dim() == 5 and self._tested is None and spec_of(self.inference_network).temporal == "image":
                # The class feeds windows to the network, although vsr's trial with windows failed. Trust the class.
                vars(self.inference_network).update(temporal="window", num_frame=lq.shape[1])
            batch = {**(self._tested or self.fed_extra_inputs()), "lq": lq}
            takes_clips = spec_of(self.inference_network).temporal == "clip" and not self.options.val.center_frame_only
            if self._tested is None and lq.dim() == 5 and takes_clips:
                batch["frames"] = range(lq.shape[1])
            return super().restore(batch).to(self.device)

    def fed_extra_inputs(self) -> dict[str, Any]:
        """Return the entries of the last batch that the network names in ``extra_inputs``, on the device."""
        inputs = self.extra_inputs_of(self.fed if isinstance(self.fed, Mapping) else {})
        return _moved(inputs, self.device)

    @contextlib.contextmanager
    def _testing(self) -> Iterator[None]:
        """Hide net_g_ema with val.weights: raw. BasicSR's classes then test net_g."""
        hidden = vars(self.own).pop("net_g_ema", None) if self.options.val.weights == "raw" else None
        try:
            yield
        finally:
            if hidden is not None:
                self.own.net_g_ema = hidden

    def _warn_of_unused_tiles(self) -> None:
        val = self.options.val
        if val.self_ensemble and not self._used_tiles:
            reason = f"the methods of {type(self).__name__} call the network themselves"
            found("unapplied_option", f"val.self_ensemble: not applied, because {reason}. Remove the option")
        for option in ("tile", "chunk") if not self._used_tiles else ():
            if getattr(val, option):
                self._does_not_apply(f"val.{option}", "its own methods call the network")
        self._used_tiles = True

    def _report_unread(self) -> None:
        if not self._reported and (self._step or not self.trains):
            self._reported = True
            self.opt.report_unread(type(self).__name__, self.code.claims)

    # ---------------------------------------------------------------- state

    def _is_saved_by_name(self) -> bool:
        """Return whether the first optimiser is saved like vsr's own; otherwise it is saved as an attribute."""
        known = self._rates is None or isinstance(self.optimizer, _KNOWN_OPTIMIZERS)
        return known and set(parameters_in(self.optimizer)) <= set(self.network_g.parameters())

    def _optimizer_state(self) -> dict[str, Any] | None:
        return super()._optimizer_state() if self._is_saved_by_name() else None

    def _load_optimizer(self, state: Mapping[str, Any]) -> None:
        if state["optimizer"] is not None and state["optimizer"]["state"]:
            super()._load_optimizer(state)

    def state_dict(self) -> dict[str, Any]:
        elsewhere: list[Any] = [self.network_g, self.network_ema]
        if self._is_saved_by_name():
            elsewhere += [self.optimizer, self.default_optimizer]
        return super().state_dict() | {"attributes": self._attributes.state_dict(elsewhere), "step": self._step}

    def load_state_dict(self, state: Mapping[str, Any], source: str | Path) -> None:
        super().load_state_dict(state, source)
        self._attributes.load_state_dict(state.get("attributes", {}), self.device)
        self._step = state.get("step", 0)

    @property
    def has_own_optimizer(self) -> bool:
        """Whether the fork's code, not vsr, has built the first optimiser and its parameter groups."""
        return self._rates is not None and self.optimizer is not self.default_optimizer

    def load_basicsr_state(self, optimizers: Sequence[Mapping[str, Any]], models: Path, step: int) -> None:
        """Resume from a state of the fork's own train.py: load its optimisers, and its networks other than net_g."""
        self._step = step
        for name, network in networks_of(self.own).items():
            file = models / f"{name}_{step}.pth"
            if name != "net_g" and file.is_file():
                fill(bare(network), read_weights(file, averaged=False), source=str(file))
        if self._rates is None:
            return
        for optimizer, saved in zip(self.own.optimizers, optimizers, strict=False):
            if optimizer is not self.default_optimizer:
                optimizer.load_state_dict(dict(saved))
        self._rates.describe_groups()


def _moved(batch: Batch, device: torch.device) -> dict[str, Any]:
    return {name: value.to(device) if isinstance(value, Tensor) else value for name, value in batch.items()}
