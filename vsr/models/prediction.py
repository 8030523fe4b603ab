"""Predict what follows a sequence: the next frames, the differences to them, or the optical flow to them."""

import inspect
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.config import Options, PredictionOptions
from vsr.interfaces import Array, Metric, spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.support.batching import is_for_batches, takes_batches
from vsr.models.support.inference_parts import OnFrame, Restore, Totals
from vsr.models.support.prediction_options import check_prediction
from vsr.models.support.prediction_results import PredictionResults, write_pictures
from vsr.models.support.prediction_rollout import Forecast, Rollout, as_frame, with_time
from vsr.models.support.prediction_verdict import (
    CONSTANT,
    COPY,
    LOSS,
    Contrast,
    default_metric,
    judging_metric,
    log_verdict,
)
from vsr.models.support.samples import frame_keys
from vsr.models.support.terms import Term
from vsr.ops import accelerated
from vsr.registry import MODELS, NETWORKS
from vsr.utils.records import Record, names_ahead

SUPERVISED = "wsupervised"  # name of the loss term for the memory's weights
READS_TRUTH = "reads_truth"  # entry of a training batch: whether each true frame replaces its prediction as an input
UNROUNDED = "unrounded"  # entry of a validation batch: for each sample its ``Unrounded`` frames, by key
OF_INPUTS = "of_inputs"  # output with the predictions of the input frames
DEFINITIONS = {
    "nextframe": "mean |predicted - true frame| in [0, 1], neither clamped nor rounded",
    "subtract": "mean |predicted - true difference to the last frame|, frames in [0, 1], neither clamped nor rounded",
    "opticalflow": "mean |predicted - DIS flow from the last frame to the true one|, in widths and heights of a frame",
}


class ItemLoss(Metric):
    """The loss of the last prediction, as a metric. Other metrics get pictures, which are clamped and rounded."""

    higher_is_better = False

    def __init__(self, definition: str) -> None:
        self.definition, self.value = definition, float("nan")

    def measure(self, restored: Array, target: Array, **_: object) -> float:
        return self.value


class Unrounded(NamedTuple):
    """A predicted frame and its GT, (c, h, w) as the network and the data set gave them, and its ``ItemLoss``."""

    frame: Tensor
    target: Tensor
    loss: float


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

    The loss of a flow uses dx / width and dy / height. prediction.wsupervised adds the cross-entropy of the
    bottleneck's weights in the last hop: all weight should be on the slot whose frame is most similar to y.

    The data set decides how many frames are predicted. If the network returns fewer, it reads its own predictions; see
    ``Rollout``. The losses cover all of them, with x still the last true frame and a flow from each frame to the next.

    Every validation has the metric ``loss``, the unweighted loss of the table; the other metrics compare the predicted
    frame. Results are compared with three predictions without a network: a copy of the last frame, the memory's mean,
    and a constant frame.
    """

    compares_input = True
    option_sections, outputs_images = ("prediction",), False
    check_options = staticmethod(check_prediction)
    takes_teacher = False

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        super().__init__(options=options, device=device, train=train)
        self.prediction = options.prediction or PredictionOptions()
        self.test_type = self.prediction.test_type
        name = options.network_g.type
        if spec_of(self.network_g).kind != "prediction":
            raise ValueError(
                f"network_g.type: expected a prediction network for model_type PredictionModel, got {name}. "
                "Use MemoryPrediction, ConvLSTM or SimVP, or model_type: VideoModel."
            )
        if not _takes_weights(self.network_g.forward):
            raise ValueError(
                f"network_g.type: expected a prediction network whose forward takes with_weights, got {name}. "
                "Write forward(x, *, with_weights=False), which returns (out, weights) if asked; weights may be {}."
            )
        self.rollout = Rollout.of(self.network_g, self.test_type)
        if train and self.prediction.loss_on_inputs and "with_inputs" not in self.rollout.arguments:
            raise ValueError(
                f"prediction.loss_on_inputs: expected a network whose forward takes with_inputs, such as ConvLSTM, got "
                f"{name}. Remove the option."
            )
        colours = 1 if options.color == "gray" else 3
        channels = 2 if self.test_type == "opticalflow" else colours
        is_users_grey = options.color == "gray" and name not in NETWORKS.table  # these may state 3, as they had to
        follows_data = (self.of_bands or is_users_grey) and self.test_type != "opticalflow"  # see ``check_sample``
        if self.test_type == "opticalflow" and self.network_g.num_out_ch != 2 and self._returns_input_channels:
            raise ValueError(
                f"prediction.test_type: expected nextframe or subtract for {name}, which returns the channels of its "
                "input, got opticalflow. Change it, or use MemoryPrediction."
            )
        if not follows_data and self.network_g.num_out_ch != channels:
            raise ValueError(
                f"network_g.num_out_ch: expected {channels} for prediction.test_type {self.test_type}, "
                f"got {self.network_g.num_out_ch}. Change one of them."
            )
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
        self._flow: Tensor | None = None  # of the last prediction
        self._is_blank: dict[str, bool] = {}  # by the name of a set, from its validation until ``compare``

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape, name = tuple(sample["lq"].shape), self.options.network_g.type
        target = tuple(sample["gt"].shape) if "gt" in sample else ()
        # In windows, which have no interval, gt is the centre frame.
        if len(shape) != 4 or len(target) not in (3, 4) or "interval" not in sample:
            of = f"lq {shape} with gt {target}" if target else f"lq {shape} without gt"
            raise ValueError(
                f"{where}.type: expected a data set of sequences followed by gt (samples with 'interval') "
                f"for model_type PredictionModel, got {of}{'' if 'interval' in sample else ' and no interval'}. "
                "Use HumanEvaDataset, CharadesDataset, MovingMNISTDataset or NextFrameDataset."
            )
        self._check_frames_ahead(sample, where, train=train)
        if shape[0] != self.network_g.num_frame:
            raise ValueError(
                f"{where}.input_size: expected {self.network_g.num_frame}, the sequence of network_g ({name}), "
                f"got {shape[0]}. Make them equal."
            )
        multiple = self.network_g.size_multiple
        if shape[-1] % multiple or shape[-2] % multiple:
            raise ValueError(
                f"{where}.W and H: expected multiples of {multiple} for {name}, got {shape[-1]} and {shape[-2]}."
            )
        size = getattr(self.network_g, "fixed_size", (0, 0))  # not that of its spec: input_size counts frames here
        if all(size) and shape[-2:] != size:
            raise ValueError(
                f"{where}.W and H: expected {size[1]} and {size[0]}, the arguments of {name}, got {shape[-1]} and "
                f"{shape[-2]}. Make them equal."
            )
        if self.test_type == "opticalflow" and "flow" not in sample:
            raise ValueError(f"{where}.with_flow: expected true for prediction.test_type opticalflow, got false.")
        self._check_channels(shape[1], target[-3], where)
        super().check_sample(sample, where, train=train)

    def _check_frames_ahead(self, sample: Batch, where: str, *, train: bool) -> None:
        gt = sample["gt"]
        if gt.dim() == 4 and not train and list(sample.get("frames", ())) != names_ahead(len(gt)):
            raise ValueError(
                f"{where}.type: expected a data set of sequences that names the {len(gt)} frames of gt in the entry "
                f"frames, got {sample.get('frames')}. Set it to vsr.utils.records.names_ahead({len(gt)})."
            )
        if gt.dim() == 3 and train and self.prediction.scheduled_sampling:
            raise ValueError(
                f"prediction.scheduled_sampling: expected 0 for one frame ahead, got "
                f"{self.prediction.scheduled_sampling}. Remove it, or raise {where}.frames_ahead."
            )

    def _check_channels(self, of_lq: int, of_gt: int, where: str) -> None:
        if not self.of_bands:
            if self.options.network_g.type not in NETWORKS.table or of_lq == self.network_g.num_in_ch:
                return
            if of_lq == 1 and self.options.color == "rgb":
                raise ValueError(f"color: expected gray for {where}, whose frames have one channel, got rgb. Set it.")
            argument = "num_in_ch" if self._returns_input_channels else "channels[0]"
            raise ValueError(
                f"network_g.{argument}: expected {of_lq}, the channels of {where}, got {self.network_g.num_in_ch}. "
                f"Set it to {of_lq}."
            )
        if of_lq != of_gt:
            raise ValueError(f"{where}: expected GT with the {of_lq} bands of the frames before, got {of_gt}.")
        if self.test_type != "opticalflow" and self.network_g.num_out_ch != of_gt:
            argument = "num_in_ch" if self._returns_input_channels else "num_out_ch"
            raise ValueError(
                f"network_g.{argument}: expected {of_gt}, the bands of {where}, got {self.network_g.num_out_ch}. "
                f"Set it to {of_gt}."
            )

    @property
    def _returns_input_channels(self) -> bool:
        """Whether network_g has one argument for the channels of its input and its output."""
        arguments = self.options.network_g.args
        return "num_in_ch" in arguments and "num_out_ch" not in arguments

    # ---------------------------------------------------------------- training

    def _augmented_batch(self, batch: Batch, step: int, index: int) -> dict[str, Any]:
        prepared = super()._augmented_batch(batch, step, index)
        if steps := self.prediction.scheduled_sampling:  # ``accumulate`` has seeded the generator for this step
            draws = torch.rand(*prepared["gt"].shape[:2], 1, 1, 1, device=self.device)
            prepared[READS_TRUTH] = draws < 1 - step / steps
        return prepared

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        fed = []

        def feed(index: int, frame: Tensor) -> Tensor:
            fed.append(index)
            return torch.where(batch[READS_TRUTH][:, index], batch["gt"][:, index], frame)

        forecast = self.forecast(
            self.parallel, batch, feed=feed if READS_TRUTH in batch else None,
            with_weights=bool(self.prediction.wsupervised), with_inputs=self.prediction.loss_on_inputs,
        )  # fmt: skip
        name = self.options.network_g.type
        if READS_TRUTH in batch and not fed:
            raise ValueError(
                f"prediction.scheduled_sampling: expected a network that reads its own predictions, got {name}, which "
                "returns all frames at once. Remove the option."
            )
        outputs = {**forecast.outputs, "restored": _like_gt(forecast.outputs["restored"], batch)}
        if forecast.of_inputs is not None:
            outputs[OF_INPUTS] = forecast.of_inputs
        if self.prediction.wsupervised:
            if not forecast.weights.get("bottleneck"):
                raise ValueError(
                    "prediction.wsupervised: expected a network that returns weights of its 'bottleneck', got "
                    f"{name}, which returns none. Set the option to 0."
                )
            of_slots = forecast.weights["bottleneck"][-1]
            outputs["slots"] = of_slots if of_slots.dim() == 2 else of_slots.mean((2, 3))
        return outputs

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        restored, target = outputs["restored"], self._target(batch)
        if self.prediction.loss_on_inputs:
            restored = torch.cat((outputs[OF_INPUTS], with_time(restored)), 1)
            target = torch.cat((batch["lq"][:, 1:], with_time(target)), 1)
        unit = self._unit(target)
        terms = super().losses({**outputs, "restored": restored / unit}, {**batch, "gt": target / unit}, step)
        if self.prediction.wsupervised:
            slots = nearest_slot(batch["lq"], with_time(batch["gt"])[:, 0], outputs["slots"].shape[1])
            terms[SUPERVISED] = self.prediction.wsupervised * F.nll_loss(outputs["slots"].clamp_min(1e-12).log(), slots)
        return terms

    def loss_terms(self, values: int) -> dict[str, Term]:
        supervised = {SUPERVISED: Term(self.prediction.wsupervised)} if self.prediction.wsupervised else {}
        return super().loss_terms(values) | supervised

    def _target(self, batch: Batch) -> Tensor:
        """Return the target of the network's output for a prepared batch."""
        if self.test_type == "opticalflow":
            return batch["flow"]
        return batch["gt"] - _like_gt(batch["lq"][:, -1:], batch) if self.test_type == "subtract" else batch["gt"]

    def _unit(self, target: Tensor) -> Tensor | float:
        """Return the divisor of an output in losses: width and height for a flow, else 1."""
        if self.test_type != "opticalflow":
            return 1.0
        height, width = target.shape[-2:]  # filled on the device: an upload would wait for it
        return torch.stack([target.new_full((1, 1), side) for side in (width, height)])

    # ---------------------------------------------------------------- inference

    def forecast(self, network: Callable[..., Any], batch: Batch, **asked: Any) -> Forecast:
        """Predict as many frames as a prepared batch has targets; for ``asked`` see ``Rollout.__call__``."""
        return self.rollout(network, batch["lq"], _frames_ahead(batch) or 1, self.extra_inputs_of(batch), **asked)

    def restore(self, batch: Batch) -> Tensor:
        """Return the predicted frame (b, 3, h, w), or several (b, n, 3, h, w), not clamped."""
        forecast = self.forecast(accelerated(self.inference_network), batch)
        if not _frames_ahead(batch):
            return self.as_frame(forecast.outputs["restored"][:, 0], batch)
        if self.test_type == "opticalflow":
            self._flow = forecast.outputs["restored"]
        return forecast.frames

    def as_frame(self, output: Tensor, batch: Batch) -> Tensor:
        """Convert the network's output (b, c, h, w) for a prepared batch to the next frame."""
        if self.test_type == "opticalflow":
            self._flow = output
        return as_frame(output, batch["lq"][:, -1], self.test_type)

    # ---------------------------------------------------------------- baselines and results

    def baselines(self) -> Mapping[str, Restore]:
        return {"mean-of-memory": self.mean_of_memory, CONSTANT: constant_frame}

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        known = {COPY: baselines.get("input", {}), **{who: found for who, found in baselines.items() if who != "input"}}
        metric = judging_metric(self.options)
        stated = self.options.val.metrics[metric].better if metric in self.options.val.metrics else None
        higher = stated == "higher" if stated else metric in self.metrics and self.metrics[metric].higher_is_better
        log_verdict(set_name, totals, known, self.options, higher=higher, is_blank=self._is_blank.pop(set_name, False))
        return {f"{name} of {who}": value for who, found in known.items() for name, value in found.items()}

    def selecting_metric(self, so_far: str | None) -> str | None:
        return LOSS if so_far == LOSS else default_metric(self.options)

    def check_new_run(self, states: Path) -> None:
        if self.prediction.load:
            raise FileNotFoundError(
                f"prediction.load: expected a state to continue from in {states}, found none. Set it to false, or "
                "set path.resume_state."
            )

    def write_results(
        self, root: Path, name: str, dataset: Any, *, step: int | None = None, best: float | None = None
    ) -> Mapping[str, np.ndarray]:
        if not self.prediction.results:
            return {}
        if step is None:
            return write_pictures(self, dataset, root / "Results" / name)
        return PredictionResults(self, dataset, root).write(name, step, best)

    @takes_batches
    def mean_of_memory(self, batch: Batch) -> Tensor:
        """Predict the mean of the frames in the memory, as a baseline."""
        kept: int = getattr(self.network_g, "used", batch["lq"].shape[1])
        mean = batch["lq"][:, -kept:].mean(1, keepdim=True)
        return _like_gt(mean.expand(-1, _frames_ahead(batch) or 1, -1, -1, -1), batch)

    def validate(
        self,
        loader: Iterable[Batch],
        *,
        restore: Callable[[Batch], Tensor] | None = None,
        on_frame: OnFrame | None = None,
        lead: int = 0,
        after_gaps: Collection[str] = (),
    ) -> list[Record]:
        predict = restore or self.restore_at_precision
        contrast = Contrast()
        waiting = deque[dict[str, Unrounded | None]]()  # for the prediction of their samples

        def with_places(batches: Iterable[Batch]) -> Iterator[Batch]:
            for batch in batches:
                waiting.append(dict.fromkeys(frame_keys(batch)))
                yield {**batch, UNROUNDED: [waiting[-1]]}

        def predict_and_pass_on(batch: Batch) -> Tensor:
            self._flow = None
            frames = predict(batch)
            places = [waiting.popleft() for _ in range(len(batch["lq"]))]
            for place, unrounded in zip(places, self._unrounded_frames(frames, batch), strict=False):
                place.update(zip(list(place), unrounded, strict=True))
                for each in unrounded if restore is None else ():
                    contrast.add(each.frame, each.target)
            return frames

        if is_for_batches(predict):
            takes_batches(predict_and_pass_on)
        records = super().validate(
            with_places(loader), restore=predict_and_pass_on, on_frame=on_frame, lead=lead, after_gaps=after_gaps
        )
        if restore is None and (section := self.options.datasets.get(self.set_key)):
            self._is_blank.setdefault(section.name or self.set_key, contrast.is_blank())
        return records

    def _unrounded_frames(self, frames: Tensor, batch: Batch) -> Iterator[list[Unrounded]]:
        """Yield the predicted frames of each sample with GT; if they were not made from flows, assume zero flow."""
        if "gt" not in batch:
            return
        gt = batch["gt"]
        frames = frames.to(gt.device).reshape(gt.shape)
        if self.test_type == "opticalflow":
            target = batch["flow"]
            out = torch.zeros_like(target) if self._flow is None else self._flow.float()
            errors = (out - target) / self._unit(target)
        else:
            errors = frames - gt  # also for differences, where x cancels out
        on_host = [with_time(each).cpu() for each in (frames, gt, errors)]
        for predicted, true, of_frames in zip(*on_host, strict=True):
            losses = [float(error.abs().mean()) for error in of_frames]
            yield list(map(Unrounded, predicted, true, losses))

    def measured(self, metric: Metric, restored: np.ndarray, target: np.ndarray | None, batch: Batch) -> float:
        # The trial before the first step does not go through ``validate``.
        unrounded = batch[UNROUNDED][0].get(batch["key"][0]) if UNROUNDED in batch else None
        if unrounded is not None:
            if not metric.thread_safe:  # as ``item_loss``, which other threads must not change
                self.item_loss.value = unrounded.loss
            if metric.takes_unclamped:
                restored, target = (255 * each.permute(1, 2, 0).double().numpy() for each in unrounded[:2])
        return super().measured(metric, restored, target, batch)


@takes_batches
def constant_frame(batch: Batch) -> Tensor:
    """Predict the median of each channel of the input frames for all pixels, as a baseline."""
    lq = batch["lq"]
    median = lq.transpose(1, 2).flatten(2).cpu().median(2).values.to(lq.device)  # a GPU's is not deterministic
    return _like_gt(median[:, None, :, None, None].expand(-1, _frames_ahead(batch) or 1, -1, *lq.shape[-2:]), batch)


def _frames_ahead(batch: Batch) -> int | None:
    """Return the number of frames in the gt of a batch; None if it is one frame without an axis of time."""
    if "gt" in batch and batch["gt"].dim() == 5:
        return int(batch["gt"].shape[1])
    return None


def _like_gt(frames: Tensor, batch: Batch) -> Tensor:
    """Return frames (b, n, c, h, w) with the axes of the batch's gt."""
    return frames if _frames_ahead(batch) else frames[:, 0]


def _takes_weights(forward: Callable[..., Any]) -> bool:
    parameters = inspect.signature(forward).parameters
    return "with_weights" in parameters or any(p.kind is p.VAR_KEYWORD for p in parameters.values())


def nearest_slot(lq: Tensor, gt: Tensor, slots: int) -> Tensor:
    """Return the index (b,) of the memory slot whose frame of ``lq`` (b, s, c, h, w) has the smallest L1 to ``gt``."""
    return (lq[:, -slots:] - gt[:, None]).abs().flatten(2).mean(2).argmin(1)
