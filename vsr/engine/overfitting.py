"""``vsr train --overfit``: train on the same few batches again and again, and show whether the network learns them."""

import contextlib
import copy
import logging
import math
from collections import defaultdict
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Any

import torch
from torch import Tensor

from vsr.config import Component, Options
from vsr.config.sections.val import MetricOptions
from vsr.data.sample import to_device
from vsr.engine.building import BuiltRun
from vsr.engine.evaluation.frame_pictures import enlarged_input
from vsr.engine.watch import Watch, batch_picture
from vsr.inference.inputs import evaluating
from vsr.interfaces import Metric
from vsr.media.images import write_image
from vsr.metrics.base import LEFT_MARGIN
from vsr.metrics.meter import Frame, Meter
from vsr.models.restoration import Batch
from vsr.models.validation.measures import build_metrics, values_by_frame
from vsr.processes import dist
from vsr.reports.tracking.log import TrainLog
from vsr.utils import names
from vsr.utils.records import totals
from vsr.utils.seeds import keeping_random_state, seed_torch

log = logging.getLogger(__name__)

OVERFIT_LINES = 10  # the number of log lines; the batches are measured twice as often
PSNR = {"psnr": MetricOptions(metric=Component(type="calculate_psnr", args={}))}  # if val.metrics is empty


class OverfitWatch(Watch):
    """Repeats the first batches, measures them as a validation would, and draws the curves.

    Args:
        stated: The options of the real run, with its metrics.
        batches: The number of steps after which the batches repeat.
    """

    def __init__(self, run: BuiltRun, progress: TrainLog, *, stated: Options, batches: int) -> None:
        super().__init__(run, progress)
        model = self.model
        run.data.period = model.batch_period = batches
        self._period = batches
        self._interval = batches * math.ceil(run.plan.last_step / (2 * OVERFIT_LINES * batches))
        # If a model class runs its own validation, val.metrics holds only names, which vsr cannot compute.
        chosen = PSNR if model.validates_itself else stated.val.metrics or PSNR
        measuring = replace(stated, val=replace(stated.val, metrics=chosen))
        self._metrics = build_metrics(measuring, of_pairs=model.of_pairs, device=model.device)
        self._step = 0
        self._samples: list[dict[str, Any]] = []  # prepared batches of one, on the host
        self._losses: dict[str, dict[int, Tensor]] = defaultdict(dict)  # by name and step
        self._values: dict[str, dict[int, float]] = defaultdict(dict)
        self._of_input: dict[str, float] | None = None
        self._measures = True

    def during(self, step: int, batches: list[Batch]) -> contextlib.AbstractContextManager[None]:  # type: ignore[override]
        self._step = step
        return super().during(step, batches)

    def needs_batches(self, step: int) -> bool:
        return step <= self._period

    def see_batch(self, batch: Batch) -> None:
        super().see_batch(batch)
        if self._step <= self._period and isinstance(batch.get("lq"), Tensor):
            self._samples += _samples_of(batch)

    def after(self, step: int, terms: Mapping[str, Tensor]) -> None:
        super().after(step, terms)
        for name, value in terms.items():
            if name != "grad_norm" and "/" not in name and not name.startswith("out_d_"):
                self._losses[name][step] = value
        is_last = step == self.run.plan.last_step
        if step == self._period or step % self._interval == 0 or is_last:
            self._measure(step, is_last=is_last)

    def close(self) -> None:
        """Show the result, also of a run that was stopped."""
        if self._losses and dist.is_main():
            self.progress.guarded(names.OVERFIT_CURVES, self._conclude)

    def _measure(self, step: int, *, is_last: bool) -> None:
        model = self.model
        if not self._measures or not self._samples:
            return
        try:
            with torch.no_grad(), evaluating(model.network_g), keeping_random_state():
                seed_torch(model.options.manual_seed, model.device)
                restored = [model.restore_at_precision(self._on_device(sample)).cpu() for sample in self._samples]
                values = self._totals(restored, with_own_metrics=True)
        except Exception as error:
            if not model.options.has_foreign_code or dist.world_size() > 1:
                raise
            self._measures = False  # such a class may need entries that a training batch lacks
            log.warning("--overfit: shows only the losses, as the model class cannot test a training batch: %s", error)
            return
        if self._of_input is None:
            self._of_input = self._totals_of_input()

        for name, value in values.items():
            self._values[name][step] = value
        self.progress.write({"step": step, "val": "batches", **values})
        self.progress.scalars({f"val/batches/{name}": value for name, value in values.items()}, step)
        if is_last and dist.is_main():
            self.progress.guarded(names.BATCH_PICTURE, self._save_picture, restored)

    def _totals_of_input(self) -> dict[str, float]:
        """Return the totals of the enlarged LQ, the baseline of a validation; empty if it does not fit GT."""
        enlarged = []
        for sample in self._samples:
            if "gt" not in sample:
                return {}
            frames = enlarged_input(sample, self.model, baseline_frame=-1 if "interval" in sample else None)
            if frames.shape != sample["gt"].shape:
                return {}
            enlarged.append(frames)
        return self._totals(enlarged, with_own_metrics=False)

    def _on_device(self, sample: Batch) -> dict[str, Any]:
        return to_device(copy.deepcopy(sample), self.model.device)  # the network may change its input

    def _totals(self, restored: Sequence[Any], *, with_own_metrics: bool) -> dict[str, float]:
        """Return the means over the samples of all processes, by each metric that can measure frames of their size."""
        model = self.model
        height, width = restored[0].shape[-2:]
        metrics: dict[str, Metric] = {
            name: each
            for name, each in self._metrics.items()
            if each.min_size <= min(height, width - LEFT_MARGIN * each.left_only)
        }
        own_metrics = {name: model.metrics[name] for name in model.own_metrics} if with_own_metrics else {}

        def frames() -> Iterator[Frame]:
            for number, (sample, result) in enumerate(zip(self._samples, restored, strict=True)):
                pictures = result.flatten(0, -4)
                has_target = "gt" in sample and sample["gt"].shape == result.shape
                own = model.own_values(result.to(model.device), self._on_device(sample)) if own_metrics else {}
                for index, values in enumerate(values_by_frame(own, len(pictures), type(model).__name__)):
                    target = sample["gt"].flatten(0, -4)[index] if has_target else None
                    key = f"{dist.rank()}_{number}/{index}"
                    yield Frame(key=key, restored=pictures[index], target=target, own_values=values)

        meter = Meter(metrics | own_metrics, bands=model.of_bands, pairs=model.of_pairs, threads=False, warns=False)
        return totals(meter.measure_frames(frames()), meter.metrics)

    def _save_picture(self, restored: Sequence[Tensor]) -> None:
        shown: dict[str, Tensor] = {
            name: torch.cat([each[name] for each in self._samples]) for name in ("lq", "gt") if name in self._samples[0]
        }
        picture = batch_picture({**shown, "restored": torch.cat(list(restored))}, self.model.options)
        if picture is not None:
            write_image(self.run.folder.root / names.BATCH_PICTURE, picture)

    def _loss_curves(self) -> dict[str, dict[int, float]]:
        """Return the curve of each loss on rank 0. A point is the mean over one pass through the batches."""
        curves = {}
        for name, by_step in self._losses.items():
            rounds = defaultdict(list)
            for step, value in zip(by_step, torch.stack(list(by_step.values())).tolist(), strict=True):
                rounds[self._period * math.ceil(step / self._period)].append(value)
            curves[name] = {step: sum(values) / len(values) for step, values in rounds.items()}
        if len(curves) == 2:  # a single loss
            curves.pop("total", None)
        return curves

    def _draw_curves(self, losses: Mapping[str, Mapping[int, float]]) -> None:
        from matplotlib.figure import Figure  # slow to import

        figure = Figure(figsize=(4.5 * (1 + len(self._values)), 3.5), layout="constrained")
        of_losses, *of_metrics = figure.subplots(1, 1 + len(self._values), squeeze=False, sharex=True)[0]
        for name, curve in losses.items():
            of_losses.plot(list(curve), list(curve.values()), label=name)
        is_positive = all(value > 0 for curve in losses.values() for value in curve.values())
        of_losses.set(title="losses", xlabel="step", yscale="log" if is_positive else "linear")
        of_losses.legend()
        for axes, (name, curve) in zip(of_metrics, self._values.items(), strict=True):
            axes.plot(list(curve), list(curve.values()), marker=".", label="network")
            if (of_input := self._input_value(name)) is not None:
                axes.axhline(of_input, color="grey", linestyle="--", label=self._input_name)
            axes.set(title=name, xlabel="step")
            axes.legend()
        figure.savefig(self.run.folder.root / names.OVERFIT_CURVES, dpi=110)

    def _input_value(self, metric: str) -> float | None:
        value = (self._of_input or {}).get(metric, math.nan)
        return value if math.isfinite(value) else None

    @property
    def _input_name(self) -> str:
        if "interval" in self._samples[0]:
            return "last frame"
        return "bicubic" if self.model.options.scale > 1 else "input"

    def _conclude(self) -> None:
        losses = self._loss_curves()
        self._draw_curves(losses)
        lines = ["--overfit: from the first round through the batches to the last"]
        for name, curve in (losses | self._values).items():
            first, last = curve[min(curve)], curve[max(curve)]
            lines.append(f"  {name}: {first:.4g} -> {last:.4g}")
            if name in self._values and (of_input := self._input_value(name)) is not None:
                lines[-1] += f" ({self._input_name}: {of_input:.4g})"
        files = [self.run.folder.root / name for name in (names.OVERFIT_CURVES, names.BATCH_PICTURE)]
        log.info("%s\nlook at %s", "\n".join(lines), " and ".join(str(file) for file in files if file.exists()))


def _samples_of(batch: Batch) -> Iterator[dict[str, Any]]:
    """Split a prepared batch into CPU copies of its samples, each a batch of one that ``restore`` accepts."""
    size = len(batch["lq"])
    for index in range(size):
        sample = {}
        for name, entry in batch.items():
            is_listed = isinstance(entry, list) and name != "frames"
            if (is_listed or (isinstance(entry, Tensor) and entry.dim())) and len(entry) == size:
                entry = entry[index : index + 1]
            sample[name] = entry.detach().to("cpu", copy=True) if isinstance(entry, Tensor) else entry
        if "gt" in sample and sample["gt"].dim() == 5:  # without names of frames, a clip would be taken for a window
            sample["frames"] = [[str(frame)] for frame in range(sample["gt"].shape[1])]
        yield sample
