"""Predict what follows a sequence: the next frames, the differences to them, or the optical flow to them."""

import logging
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.config import Options, PredictionOptions
from vsr.interfaces import Array, Metric
from vsr.losses.routes import Route
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.step.criteria import Term
from vsr.models.step.teacher import Teacher
from vsr.models.systems.prediction_checks import check_network, check_prediction, check_sequence
from vsr.models.systems.prediction_results import write_pictures, write_run_results
from vsr.models.systems.prediction_rollout import (
    TEACHER_FLOW,
    Forecast,
    PredictionTeacher,
    Rollout,
    as_frame,
    with_time,
)
from vsr.models.validation.inference_parts import OnFrame, Restore, Totals, frame_keys, is_for_batches, takes_batches
from vsr.ops import accelerated
from vsr.registry import MODELS
from vsr.utils.records import Record

log = logging.getLogger(__name__)

SUPERVISED = "wsupervised"  # name of the loss term for the memory's weights
READS_TRUTH = "reads_truth"  # entry of a training batch: whether each true frame replaces its prediction as an input
UNROUNDED = "unrounded"  # entry of a validation batch: for each sample its ``Unrounded`` frames, by key
OF_INPUTS = "of_inputs"  # output with the predictions of the input frames
FRAMES = "predicted_frames"  # output with the predicted frames, whatever the network returns

LOSS = "loss"  # the metric of every prediction model: an L1 distance
DEFINITIONS = {
    "nextframe": "mean |predicted - true frame| in [0, 1], neither clamped nor rounded",
    "subtract": "mean |predicted - true difference to the last frame|, frames in [0, 1], neither clamped nor rounded",
    "opticalflow": "mean |predicted - DIS flow from the last frame to the true one|, in widths and heights of a frame",
}


@MODELS.register
class PredictionModel(RestorationModel):
    """Frame prediction: networks that map a sequence (b, s, 3, h, w) to what follows (kind 'prediction').

    With x the last frame and y the next one, prediction.test_type selects the target of train.losses:

    =========== =============================== ==================================================
    nextframe   y                               the prediction is the network's output
    subtract    y - x                           x + output
    opticalflow the flow from x to y, in pixels x warped by the output: x(p - flow(p)), which holds
                (the data set's with_flow)      where the flow is smooth
    =========== =============================== ==================================================

    A discriminator, and a loss with ``output: predicted_frames``, get the prediction and y in every case. A teacher's
    prediction takes the place of y, or of the flow.

    The loss of a flow uses dx / width and dy / height. prediction.wsupervised adds the cross-entropy of the
    bottleneck's weights in the last hop: all weight should be on the slot whose frame is most similar to y.

    The data set decides how many frames are predicted. If the network returns fewer, ``Rollout`` feeds its predictions
    back in. The losses cover all predicted frames. x stays the last true frame, and each flow leads to the next frame.

    Every validation has the metric ``loss``, the unweighted loss of the table; the other metrics compare the predicted
    frame. Results are compared with three baselines that need no network: a copy of the last frame, the mean of the
    frames in the memory, and a constant frame.
    """

    compares_input = True
    option_sections = ("prediction",)
    outputs_images = False
    check_options = staticmethod(check_prediction)
    _flow: Tensor | None  # the flow of the last prediction

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        name = self.options.network_g.type
        has_sampling = READS_TRUTH in batch
        fed_frames = []

        def feed(index: int, predicted: Tensor) -> Tensor:
            """Scheduled sampling: some samples read the true frame in the place of its prediction."""
            fed_frames.append(index)
            return torch.where(batch[READS_TRUTH][:, index], batch["gt"][:, index], predicted)

        forecast = self.forecast(
            self.parallel,
            batch,
            feed=feed if has_sampling else None,
            with_weights=bool(self.prediction.wsupervised),
            with_inputs=self.prediction.loss_on_inputs,
        )
        if has_sampling and not fed_frames:
            raise ValueError(
                f"prediction.scheduled_sampling: expected a network that reads its own predictions, got {name}, which "
                "returns all frames at once. Remove the option."
            )

        outputs = dict(forecast.outputs)
        outputs["restored"] = _like_gt(outputs["restored"], batch)
        outputs[FRAMES] = _like_gt(forecast.frames, batch)
        if forecast.of_inputs is not None:
            outputs[OF_INPUTS] = forecast.of_inputs
        if self.prediction.wsupervised:
            outputs["slots"] = _slot_weights(forecast, name)
        return outputs

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        predicted = outputs["restored"]
        if self.prediction.loss_on_inputs:  # the network has also predicted each input frame after the first
            predicted = torch.cat((outputs[OF_INPUTS], with_time(predicted)), 1)
        of_network = {name: output for name, output in outputs.items() if name != FRAMES}  # for 'output: all'
        of_network["restored"] = predicted / self._unit(predicted)

        terms: dict[str, Tensor] = {}
        for name in self.criteria:
            if self._compares_frames(name):
                terms |= self._terms_of_loss(name, outputs, batch)
            else:
                entries = ("gt", "teacher") if self._is_taught(name) else ("gt",)
                targets = dict.fromkeys(entries, self._target_of_output(name, batch))
                terms |= self._terms_of_loss(name, of_network, {**batch, **targets})

        if self.prediction.wsupervised:
            weights = outputs["slots"]  # (b, slots)
            next_frame = with_time(batch["gt"])[:, 0]
            best_slot = nearest_slot(batch["lq"], next_frame, slots=weights.shape[1])
            cross_entropy = F.nll_loss(weights.clamp_min(1e-12).log(), best_slot)
            terms[SUPERVISED] = self.prediction.wsupervised * cross_entropy
        return terms

    def restore(self, batch: Batch) -> Tensor:
        """Return the predicted frame (b, 3, h, w), or several (b, n, 3, h, w), not clamped."""
        forecast = self.forecast(accelerated(self.inference_network), batch)
        output = forecast.outputs["restored"]  # frames, differences or flows
        if not _frames_ahead(batch):
            return self.as_frame(output[:, 0], batch)
        if self.test_type == "opticalflow":
            self._flow = output  # for the metric ``loss``
        return forecast.frames

    def forecast(self, network: Callable[..., Any], batch: Batch, **asked: Any) -> Forecast:
        """Predict as many frames as a prepared batch has targets. ``asked`` is passed to ``Rollout.__call__``."""
        count = _frames_ahead(batch) or 1
        return self.rollout(network, batch["lq"], count, self.extra_inputs_of(batch), **asked)

    def as_frame(self, output: Tensor, batch: Batch) -> Tensor:
        """Convert the network's output (b, c, h, w) for a prepared batch to the next frame."""
        if self.test_type == "opticalflow":
            self._flow = output
        return as_frame(output, batch["lq"][:, -1], self.test_type)

    def _target_of_output(self, loss: str, batch: Batch) -> Tensor:
        """Return what a loss compares the network's output with: frames, differences, or flows in their ``_unit``."""
        if self.test_type == "opticalflow":
            flow = batch[TEACHER_FLOW if self._is_taught(loss) else "flow"]
            return flow / self._unit(flow)
        frames = self._target_of(loss, batch, "gt")
        if self.test_type == "subtract":
            return frames - _like_gt(batch["lq"][:, -1:], batch)
        if self.prediction.loss_on_inputs:
            return torch.cat((batch["lq"][:, 1:], with_time(frames)), 1)
        return frames

    def _compares_frames(self, loss: str) -> bool:
        return FRAMES in self.loss_routes.get(loss, Route()).outputs

    def _is_taught(self, loss: str) -> bool:
        """Return whether a loss compares with the teacher, and not with GT or another entry of the batch."""
        has_own_target = self.loss_routes.get(loss, Route()).target != "gt"
        return self.frozen_teacher is not None and self.frozen_teacher.is_target_of(loss) and not has_own_target

    def _judged_images(self, outputs: Mapping[str, Tensor]) -> Tensor:
        return outputs["restored" if self.test_type == "nextframe" else FRAMES]

    def _unit(self, target: Tensor) -> Tensor | float:
        """Return the divisor of an output in losses: width and height for a flow, else 1."""
        if self.test_type != "opticalflow":
            return 1.0
        height, width = target.shape[-2:]
        # The result is (2, 1, 1). It is filled on the device, because a copy from the host would synchronise.
        return torch.stack((target.new_full((1, 1), width), target.new_full((1, 1), height)))

    def _augmented_batch(self, batch: Batch, step: int, index: int) -> dict[str, Any]:
        """Also draw the mask for scheduled sampling. The chance to read a true frame falls linearly from 1 to 0."""
        prepared = super()._augmented_batch(batch, step, index)
        steps = self.prediction.scheduled_sampling
        if steps:
            chance_of_truth = 1 - step / steps
            samples, frames = prepared["gt"].shape[:2]
            draws = torch.rand(samples, frames, 1, 1, 1, device=self.device)  # ``accumulate`` has set the seed
            prepared[READS_TRUTH] = draws < chance_of_truth
        return prepared

    def loss_terms(self, values: int) -> dict[str, Term]:
        terms = super().loss_terms(values)
        if self.prediction.wsupervised:
            terms[SUPERVISED] = Term(self.prediction.wsupervised)
        return terms

    # ---------------------------------------------------------------- validation

    def validate(
        self,
        loader: Iterable[Batch],
        *,
        restore: Callable[[Batch], Tensor] | None = None,
        on_frame: OnFrame | None = None,
        lead: int = 0,
        after_gaps: Collection[str] = (),
    ) -> list[Record]:
        """Validate as the base class does, and let ``measured`` see the predictions before they are rounded.

        Each batch gets an empty entry ``UNROUNDED``. The unrounded frames are stored in it when the batch is predicted.
        """
        predict = restore or self.restore_at_precision
        unfilled = deque[dict[str, Unrounded | None]]()

        def with_entries(batches: Iterable[Batch]) -> Iterator[Batch]:
            for batch in batches:
                entry: dict[str, Unrounded | None] = dict.fromkeys(frame_keys(batch))
                unfilled.append(entry)
                yield {**batch, UNROUNDED: [entry]}

        def predict_and_fill(batch: Batch) -> Tensor:
            self._flow = None
            frames = predict(batch)
            entries = [unfilled.popleft() for _ in range(len(batch["lq"]))]  # val.batch_size joins several samples
            for entry, of_sample in zip(entries, self._unrounded_frames(frames, batch), strict=False):
                for key, unrounded in zip(list(entry), of_sample, strict=True):
                    entry[key] = unrounded
            return frames

        if is_for_batches(predict):
            takes_batches(predict_and_fill)
        return super().validate(
            with_entries(loader), restore=predict_and_fill, on_frame=on_frame, lead=lead, after_gaps=after_gaps
        )

    def _unrounded_frames(self, frames: Tensor, batch: Batch) -> Iterator[list["Unrounded"]]:
        """Yield each sample's predicted frames with their GT. A baseline, which predicts no flow, gets zero flow."""
        if "gt" not in batch:
            return
        gt = batch["gt"]
        frames = frames.to(gt.device).reshape(gt.shape)
        if self.test_type == "opticalflow":
            true_flow = batch["flow"]
            flow = torch.zeros_like(true_flow) if self._flow is None else self._flow.float()
            errors = (flow - true_flow) / self._unit(true_flow)
        else:
            errors = frames - gt  # also for differences, where x cancels out

        frames = with_time(frames).cpu()
        gt = with_time(gt).cpu()
        errors = with_time(errors).cpu()
        for sample in range(len(frames)):
            of_sample = []
            for frame, target, error in zip(frames[sample], gt[sample], errors[sample], strict=True):
                of_sample.append(Unrounded(frame, target, loss=float(error.abs().mean())))
            yield of_sample

    def measured(self, metric: Metric, restored: np.ndarray, target: np.ndarray | None, batch: Batch) -> float:
        unrounded = None
        if UNROUNDED in batch:  # the trial before the first step does not go through ``validate``
            key = batch["key"][0]
            unrounded = batch[UNROUNDED][0].get(key)
        if unrounded is not None:
            if not metric.thread_safe:  # ``item_loss`` is such a metric: worker threads must not change its value
                self.item_loss.value = unrounded.loss
            if metric.takes_unclamped:
                restored = _unclamped_picture(unrounded.frame)
                target = _unclamped_picture(unrounded.target)
        return super().measured(metric, restored, target, batch)

    # ---------------------------------------------------------------- baselines and results

    def baselines(self) -> Mapping[str, Restore]:
        return {"mean-of-memory": self.mean_of_memory, "constant": constant_frame}

    @takes_batches
    def mean_of_memory(self, batch: Batch) -> Tensor:
        """Predict the mean of the frames in the memory, as a baseline."""
        lq = batch["lq"]
        in_memory: int = getattr(self.network_g, "used", lq.shape[1])
        mean = lq[:, -in_memory:].mean(1, keepdim=True)
        return _for_each_target(mean, batch)

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        others = dict(baselines)
        of_copy = others.pop("input", {})  # the baseline 'input' repeats the last frame
        by_baseline = {"copy-last": of_copy, **others}
        metric = self.options.val.best.metric or default_metric(self.options)
        shown = [f"{name} {its_totals[metric]:.5f}" for name, its_totals in by_baseline.items() if metric in its_totals]
        if metric in totals and shown:
            log.info("%s: %s %.5f, baselines: %s", set_name, metric, totals[metric], ", ".join(shown))

        values = {}
        for baseline, its_totals in by_baseline.items():
            for name, value in its_totals.items():
                values[f"{name} of {baseline}"] = value
        return values

    def selecting_metric(self, so_far: str | None) -> str | None:
        return LOSS if so_far == LOSS else default_metric(self.options)

    def write_results(
        self, root: Path, name: str, dataset: Any, *, step: int | None = None, best: float | None = None
    ) -> Mapping[str, np.ndarray]:
        if not self.prediction.results:
            return {}
        if step is None:
            return write_pictures(self, dataset, root / "Results" / name)
        return write_run_results(self, dataset, root, name, step, best)

    # ---------------------------------------------------------------- construction and checks

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        super().__init__(options=options, device=device, train=train)
        self.prediction = options.prediction or PredictionOptions()
        self.test_type = self.prediction.test_type
        check_network(self.network_g, options, self.prediction, train=train)
        self.rollout = Rollout.of(self.network_g, self.test_type)
        if LOSS in self.metrics:
            raise ValueError(f"val.metrics: expected no metric '{LOSS}', a name that PredictionModel uses. Rename it.")
        definition = DEFINITIONS[self.test_type]
        if options.val.precision != "float32":
            definition += f", network in {options.val.precision}"
        for metric in self.metrics.values():
            if metric.takes_unclamped:
                metric.definition += ", neither clamped nor rounded"
        self.item_loss = ItemLoss(definition)
        self.metrics = {LOSS: self.item_loss, **self.metrics}
        self._flow = None
        if train:
            self._check_losses()

    def _teacher(self) -> Teacher:
        if not self.takes_teacher:
            return super()._teacher()  # raises ValueError
        return PredictionTeacher(self.options, self.device)

    def _check_losses(self) -> None:
        """Raise ValueError if a loss would compare frames with differences or flows."""
        teacher = self.frozen_teacher
        teaches_flow = isinstance(teacher, PredictionTeacher) and teacher.trained.test_type == "opticalflow"
        for name in self.criteria:
            if self._compares_frames(name):
                if len(self.loss_routes[name].outputs) > 1:
                    raise ValueError(
                        f"train.losses.{name}.output: expected {FRAMES} alone, because the other outputs have the "
                        "target of prediction.test_type, got a list. Write two losses."
                    )
            elif self.test_type == "opticalflow" and self._is_taught(name) and not teaches_flow:
                raise ValueError(
                    f"train.teacher.weights: expected a network that predicts flows, because train.losses.{name} "
                    f"compares flows, got one that predicts frames. Give this loss 'output: {FRAMES}', or list only "
                    "other losses in train.teacher.losses."
                )

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        check_sequence(sample, where, self.network_g, self.options, self.prediction, train=train)
        super().check_sample(sample, where, train=train)

    def check_new_run(self, states: Path) -> None:
        if self.prediction.load:
            raise FileNotFoundError(
                f"prediction.load: expected a state to continue from in {states}, found none. Set it to false, or "
                "set path.resume_state."
            )


class ItemLoss(Metric):
    """The loss of the last prediction, as a metric. Other metrics get pictures, which are clamped and rounded."""

    higher_is_better = False

    def __init__(self, definition: str) -> None:
        self.definition = definition
        self.value = float("nan")

    def measure(self, restored: Array, target: Array, **_: object) -> float:
        return self.value


class Unrounded(NamedTuple):
    """A predicted frame and its GT, both (c, h, w) and neither clamped nor rounded, and the value of ``ItemLoss``."""

    frame: Tensor
    target: Tensor
    loss: float


def default_metric(options: Options) -> str:
    """Return the default of val.best.metric: ``loss`` if all training losses are L1, and else the first metric."""
    losses = options.train.losses.values() if options.train else ()
    trains_with_l1 = {loss.type for loss in losses if loss.args.get("loss_weight") != 0} == {"L1Loss"}
    return LOSS if trains_with_l1 else next(iter(options.val.metrics), LOSS)


@takes_batches
def constant_frame(batch: Batch) -> Tensor:
    """Predict the median of each channel of the input frames for all pixels, as a baseline."""
    lq = batch["lq"]
    median = lq.transpose(1, 2).flatten(2).cpu().median(2).values.to(lq.device)  # not deterministic on a GPU
    frame = median[:, None, :, None, None].expand(-1, -1, -1, *lq.shape[-2:])
    return _for_each_target(frame, batch)


def _for_each_target(frame: Tensor, batch: Batch) -> Tensor:
    """Repeat one frame (b, 1, c, h, w) as the prediction of every frame of the batch's gt."""
    count = _frames_ahead(batch) or 1
    return _like_gt(frame.expand(-1, count, -1, -1, -1), batch)


def _frames_ahead(batch: Batch) -> int | None:
    """Return the number of frames in the gt of a batch; None if it is one frame without an axis of time."""
    if "gt" in batch and batch["gt"].dim() == 5:
        return int(batch["gt"].shape[1])
    return None


def _like_gt(frames: Tensor, batch: Batch) -> Tensor:
    """Return frames (b, n, c, h, w) with the axes of the batch's gt."""
    return frames if _frames_ahead(batch) else frames[:, 0]


def _unclamped_picture(frame: Tensor) -> np.ndarray:
    """Convert a frame (c, h, w) to float64 (h, w, c), in which 255 is white."""
    return 255 * frame.permute(1, 2, 0).double().numpy()


def _slot_weights(forecast: Forecast, network_name: str) -> Tensor:
    """Return the weights (b, slots) of the bottleneck's memory in the last hop. Per-pixel weights are averaged."""
    hops = forecast.weights.get("bottleneck")
    if not hops:
        raise ValueError(
            "prediction.wsupervised: expected a network that returns weights of its 'bottleneck', got "
            f"{network_name}, which returns none. Set the option to 0."
        )
    weights = hops[-1]
    return weights if weights.dim() == 2 else weights.mean((2, 3))


def nearest_slot(lq: Tensor, gt: Tensor, slots: int) -> Tensor:
    """Return the index (b,) of the memory slot whose frame of ``lq`` (b, s, c, h, w) has the smallest L1 to ``gt``."""
    in_memory = lq[:, -slots:]
    distances = (in_memory - gt[:, None]).abs().flatten(2).mean(2)  # (b, slots)
    return distances.argmin(1)
