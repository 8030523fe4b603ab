"""Predict what follows a sequence: the next frame, the difference to it, or the optical flow to it."""

import inspect
from collections.abc import Callable, Collection, Iterable, Mapping
from pathlib import Path
from typing import Any

import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor

from vsr.config import Options, PredictionOptions
from vsr.interfaces import Array, Metric, outputs_of, spec_of
from vsr.models.prediction_options import check_prediction
from vsr.models.prediction_results import LOSS, PredictionResults, against_baselines, write_pictures
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.restorer import OnFrame, Restore, Totals
from vsr.models.terms import Term
from vsr.ops import accelerated
from vsr.ops.warp import flow_warp
from vsr.registry import MODELS
from vsr.utils.records import Record

SUPERVISED = "wsupervised"  # name of the loss term for the memory's weights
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


@MODELS.register
class PredictionModel(RestorationModel):
    """Frame prediction: networks that map a sequence (b, s, 3, h, w) to its next frame (kind 'prediction').

    With x the last frame and y the next one, prediction.test_type selects the target of train.losses:

    =========== =============================== ==================================================
    nextframe   y                               the prediction is the network's output
    subtract    y - x                           x + output
    opticalflow the flow from x to y, in pixels x warped by the output: x(p - flow(p)), which holds
                (the data set's with_flow)      where the flow is smooth
    =========== =============================== ==================================================

    The loss of a flow uses dx / width and dy / height. prediction.wsupervised adds the cross-entropy of the
    bottleneck's weights in the last hop: all weight should be on the slot whose frame is most similar to y.

    Every validation has the metric ``loss``, the unweighted loss of the table; the other metrics compare the predicted
    frame. Results are compared with two predictions without a network: a copy of the last frame, and the memory's mean.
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
                "Use MemoryPrediction, or model_type: VideoModel."
            )
        if not _takes_weights(self.network_g.forward):
            raise ValueError(
                f"network_g.type: expected a prediction network whose forward takes with_weights, got {name}. "
                "Write forward(x, *, with_weights=False), which returns (out, weights) if asked; weights may be {}."
            )
        channels = 2 if self.test_type == "opticalflow" else 3
        follows_data = self.of_bands and self.test_type != "opticalflow"  # ``check_sample`` compares them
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
        self.item_loss = ItemLoss(definition)
        self.metrics = {LOSS: self.item_loss, **self.metrics}
        self._flow: Tensor | None = None  # of the last prediction

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape, name = tuple(sample["lq"].shape), self.options.network_g.type
        target = tuple(sample["gt"].shape) if "gt" in sample else ()
        if len(shape) != 4 or len(target) != 3 or "interval" not in sample:  # in windows, gt is the centre frame
            of = f"lq {shape} with gt {target}" if target else f"lq {shape} without gt"
            raise ValueError(
                f"{where}.type: expected a data set of sequences followed by one frame, gt (samples with 'interval') "
                f"for model_type PredictionModel, got {of}{'' if 'interval' in sample else ' and no interval'}. "
                "Use HumanEvaDataset, CharadesDataset or NextFrameDataset."
            )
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
        if self.of_bands and shape[1] != target[0]:
            raise ValueError(f"{where}: expected GT with the {shape[1]} bands of the frames before, got {target[0]}.")
        if self.of_bands and self.test_type != "opticalflow" and self.network_g.num_out_ch != target[0]:
            raise ValueError(
                f"network_g.num_out_ch: expected {target[0]}, the bands of {where}, got {self.network_g.num_out_ch}. "
                f"Set it to {target[0]}."
            )
        super().check_sample(sample, where, train=train)

    # ---------------------------------------------------------------- training

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        if not self.prediction.wsupervised:
            return super().forward(batch)
        out, weights = self.parallel(batch["lq"], with_weights=True, **self.extra_inputs_of(batch))
        if not weights.get("bottleneck"):
            raise ValueError(
                "prediction.wsupervised: expected a network that returns weights of its 'bottleneck', got "
                f"{self.options.network_g.type}, which returns none. Set the option to 0."
            )
        of_slots = weights["bottleneck"][-1]
        return {**outputs_of(out), "slots": of_slots if of_slots.dim() == 2 else of_slots.mean((2, 3))}

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        target = self._target(batch)
        unit = self._unit(target)
        scaled = {**outputs, "restored": outputs["restored"] / unit}
        terms = super().losses(scaled, {**batch, "gt": target / unit}, step)
        if self.prediction.wsupervised:
            slots = nearest_slot(batch["lq"], batch["gt"], outputs["slots"].shape[1])
            terms[SUPERVISED] = self.prediction.wsupervised * F.nll_loss(outputs["slots"].clamp_min(1e-12).log(), slots)
        return terms

    def loss_terms(self, values: int) -> dict[str, Term]:
        supervised = {SUPERVISED: Term(self.prediction.wsupervised)} if self.prediction.wsupervised else {}
        return super().loss_terms(values) | supervised

    def _target(self, batch: Batch) -> Tensor:
        """Return the target of the network's output for a prepared batch."""
        if self.test_type == "opticalflow":
            return batch["flow"]
        return batch["gt"] - batch["lq"][:, -1] if self.test_type == "subtract" else batch["gt"]

    def _unit(self, target: Tensor) -> Tensor | float:
        """Return the divisor of an output in losses: width and height for a flow, else 1."""
        if self.test_type != "opticalflow":
            return 1.0
        height, width = target.shape[-2:]  # filled on the device: an upload would wait for it
        return torch.stack([target.new_full((1, 1), side) for side in (width, height)])

    # ---------------------------------------------------------------- inference

    def restore(self, batch: Batch) -> Tensor:
        """Return the predicted frames (b, 3, h, w), not clamped."""
        network = accelerated(self.inference_network)
        outputs = outputs_of(network(batch["lq"], **self.extra_inputs_of(batch)))
        return self.as_frame(outputs["restored"], batch)

    def as_frame(self, output: Tensor, batch: Batch) -> Tensor:
        """Convert the network's output for a prepared batch to predicted frames."""
        last = batch["lq"][:, -1]
        if self.test_type == "opticalflow":
            self._flow = output
            return flow_warp(last, -output, padding_mode="border")
        return last + output if self.test_type == "subtract" else output

    # ---------------------------------------------------------------- baselines and results

    def baselines(self) -> Mapping[str, Restore]:
        return {"mean-of-memory": self.mean_of_memory}

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        known = {"copy-last": baselines.get("input", {}), "mean-of-memory": baselines["mean-of-memory"]}
        return against_baselines(set_name, totals, known, self.options.network_g)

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

    def mean_of_memory(self, batch: Batch) -> Tensor:
        """Predict the mean of the frames in the memory, as a baseline."""
        kept: int = getattr(self.network_g, "used", batch["lq"].shape[1])
        mean: Tensor = batch["lq"][:, -kept:].mean(1)
        return mean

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

        def measured(batch: Batch) -> Tensor:
            self._flow = None
            frame = predict(batch)
            self.item_loss.value = float(self._error(frame, batch)) if "gt" in batch else float("nan")
            return frame

        return super().validate(loader, restore=measured, on_frame=on_frame, lead=lead, after_gaps=after_gaps)

    def _error(self, frame: Tensor, batch: Mapping[str, Any]) -> Tensor:
        """Return the loss of the last prediction; for a frame that was not made from a flow, assume zero flow."""
        target = self._target(batch)
        if self.test_type == "opticalflow":
            out = torch.zeros_like(target) if self._flow is None else self._flow.float()
            return ((out - target) / self._unit(target)).abs().mean()
        return (frame.to(batch["gt"].device) - batch["gt"]).abs().mean()  # also for differences, where x cancels out


def _takes_weights(forward: Callable[..., Any]) -> bool:
    parameters = inspect.signature(forward).parameters
    return "with_weights" in parameters or any(p.kind is p.VAR_KEYWORD for p in parameters.values())


def nearest_slot(lq: Tensor, gt: Tensor, slots: int) -> Tensor:
    """Return the index (b,) of the memory slot whose frame of ``lq`` (b, s, c, h, w) has the smallest L1 to ``gt``."""
    return (lq[:, -slots:] - gt[:, None]).abs().flatten(2).mean(2).argmin(1)
