"""Predict several frames with any prediction network, be it the trained one or a frozen teacher.

If the network returns fewer frames than are wanted, ``Rollout`` feeds its output back in. ``PredictionTeacher`` makes
the forecast of a frozen network the target of losses.
"""

import inspect
import logging
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from typing import Any, NamedTuple

import torch
from torch import Tensor, nn

from vsr.config import Options
from vsr.inference.prepared import PreparedNetwork
from vsr.interfaces.network_io import has_frames, outputs_of
from vsr.models.extra_inputs import take_extra_inputs
from vsr.models.step.teacher import Teacher
from vsr.ops.warp import flow_warp
from vsr.weights.trained_with import PredictionSettings

log = logging.getLogger(__name__)

Feed = Callable[[int, Tensor], Tensor]  # (index of a predicted frame, that frame) -> the frame that the network reads
Weights = Mapping[str, list[Tensor]]

TEACHER_FLOW = "teacher_flow"  # entry of a training batch, if the teacher predicts flows


class Forecast(NamedTuple):
    """The n frames that follow a batch of sequences.

    Args:
        frames: (b, n, c, h, w), not clamped.
        outputs: The outputs of the network. 'restored' is (b, n, c, h, w): the frames, or their differences to the last
            input frame, or the flow to each from the frame before. The others are those of the first call.
        of_inputs: The predictions of the input frames after the first, if they were asked for.
        weights: The weights of the memories in the first call, if they were asked for.
    """

    frames: Tensor
    outputs: dict[str, Tensor]
    of_inputs: Tensor | None
    weights: Weights


@dataclass(frozen=True)
class Rollout:
    """Calls a network until it has predicted enough frames.

    Args:
        arguments: The names of the arguments of the network's ``forward``.
    """

    test_type: str
    arguments: tuple[str, ...]

    @classmethod
    def of(cls, network: nn.Module, test_type: str) -> "Rollout":
        return cls(test_type, tuple(inspect.signature(network.forward).parameters))

    def __call__(
        self,
        network: Callable[..., Any],
        x: Tensor,
        count: int,
        extras: Mapping[str, Any],
        *,
        feed: Feed | None = None,
        with_weights: bool = False,
        with_inputs: bool = False,
    ) -> Forecast:
        """Predict ``count`` frames after sequences x (b, s, c, h, w). Gradients flow through what is fed back.

        Args:
            network: The network, or a wrapper or a twin of it.
            extras: The extra inputs of the network. A per-frame input repeats its last entry for the predicted frames.
            feed: Returns the frame to feed back in place of each prediction. None: the predictions are fed back.
            with_weights, with_inputs: Passed to the first call.
        """
        length = x.shape[1]
        arguments = self._horizon(0, count, feed)
        if with_weights:
            arguments["with_weights"] = True
        if with_inputs:
            arguments["with_inputs"] = True
        result = network(x, **extras, **arguments)
        weights: Weights = {}
        if with_weights:
            result, weights = result
        outputs = outputs_of(result)
        ahead = with_time(outputs["restored"])
        of_inputs = None
        if with_inputs:  # the predictions of the input frames come first
            of_inputs = ahead[:, : length - 1]
            ahead = ahead[:, length - 1 :]

        window = x
        frames: list[Tensor] = []
        for_losses: list[Tensor] = []
        while True:
            done = len(frames)
            base = window[:, -1]  # the frame to which an output adds its difference, or which it warps
            for output in ahead[:, : count - done].unbind(1):
                frame = as_frame(output, base, self.test_type)
                frames.append(frame)
                if self.test_type == "opticalflow":  # the next flow starts from this frame
                    base = frame
                if self.test_type == "subtract" and done > 0:  # the losses take the difference to the last true frame
                    for_losses.append(frame - x[:, -1])
                else:
                    for_losses.append(output)
            if len(frames) == count:
                break

            # The window moves on by the new frames, and the network predicts again.
            new_frames = frames[done:]
            if feed:
                new_frames = [feed(index, frame) for index, frame in enumerate(new_frames, start=done)]
            extras = {name: _moved_on(entry, window, len(new_frames)) for name, entry in extras.items()}
            window = torch.cat((window, torch.stack(new_frames, 1)), 1)[:, -length:]
            result = network(window, **extras, **self._horizon(len(frames), count, feed))
            ahead = with_time(outputs_of(result)["restored"])
        outputs["restored"] = torch.stack(for_losses, 1)
        return Forecast(torch.stack(frames, 1), outputs, of_inputs, weights)

    def _horizon(self, done: int, count: int, feed: Feed | None) -> dict[str, Any]:
        """Return ``frames_ahead`` and ``feed``, if the network takes them, after ``done`` of ``count`` frames."""
        if "feed" in self.arguments and self.test_type != "nextframe":
            offered: dict[str, Any] = {"frames_ahead": 1}  # its output is not a frame, so it cannot feed that back
        else:
            offered = {"frames_ahead": count - done}
            if feed is not None:
                offered["feed"] = lambda index, frame: feed(done + index, frame)
        return {name: value for name, value in offered.items() if name in self.arguments}


def as_frame(output: Tensor, last: Tensor, test_type: str) -> Tensor:
    """Convert a network's output (b, c, h, w) to the frame that follows the frame ``last``."""
    if test_type == "opticalflow":
        return flow_warp(last, -output, padding_mode="border")
    if test_type == "subtract":
        return last + output
    return output


def with_time(output: Tensor) -> Tensor:
    """Return a frame (b, c, h, w) or several, such as a network's output, as (b, n, c, h, w)."""
    if output.dim() not in (4, 5) or not output.shape[1]:
        raise ValueError(
            f"network_g: expected a frame (b, c, h, w) or frames (b, n, c, h, w), got {tuple(output.shape)}. "
            "Change what its forward returns."
        )
    return output if output.dim() == 5 else output[:, None]


def _moved_on(entry: Any, window: Tensor, count: int) -> Any:
    """Return an extra input for the window that is ``count`` frames later."""
    if not has_frames(entry, window, batched=True):
        return entry
    return torch.cat((entry, *[entry[:, -1:]] * count), 1)[:, count:]


class PredictionTeacher(Teacher):
    """Predicts the frames that follow each batch's LQ, from the last LQ frames and then from its own predictions.

    Attributes:
        trained: How the teacher was trained; its test_type may differ from that of network_g.
    """

    def __init__(self, options: Options, device: torch.device) -> None:
        super().__init__(options, device, window=None)
        self.trained: PredictionSettings = getattr(self.network, "prediction_settings", PredictionSettings())
        self._prepared = PreparedNetwork(self.network, self._settings)
        self._rollout = Rollout.of(self.network, self.trained.test_type)
        if not hasattr(self.network, "prediction_settings"):
            log.info("train.teacher: its weights do not state prediction.test_type; assumed nextframe")

    def _check_network(self) -> None:
        if self._spec.kind != "prediction":
            raise ValueError(
                f"expected a network that predicts frames for model_type PredictionModel, got "
                f"{type(self.network).__name__}, which returns no future frames. Use the weights of a prediction run."
            )

    def add_teacher_targets(self, batch: Mapping[str, Any]) -> dict[str, Any]:
        """Return a prepared batch with the predicted frames, in [0, 1] and with the axes of ``gt``."""
        lq = batch["lq"]
        gt = batch["gt"]
        name = type(self.network).__name__
        length = self._spec.num_frame or lq.shape[1]
        extras = take_extra_inputs(batch, self._spec.extra_inputs, name, self._default_inputs.names)
        for key, entry in extras.items():
            if has_frames(entry, lq, batched=True):
                extras[key] = entry[:, -length:]
        with self._prepared.computing(lq):
            forecast = self._rollout(self._prepared.twin, lq[:, -length:], with_time(gt).shape[1], extras)

        frames = forecast.frames
        flows = forecast.outputs["restored"]
        if gt.dim() == 4:  # one frame ahead has no axis of time
            frames = frames[:, 0]
            flows = flows[:, 0]
        taught = self._with_output(batch, frames)
        if self.trained.test_type == "opticalflow":
            taught[TEACHER_FLOW] = flows.to(lq)
        return taught

    def gt_of(self, sample: Mapping[str, Any]) -> Any:
        """Check that the teacher can continue a sample; return its GT, which says how many frames to predict."""
        if "gt" not in sample:
            raise ValueError(
                "datasets.train: expected samples with gt, whose length is the number of frames that train.teacher "
                "predicts, got none. Use a data set of sequences, such as NextFrameDataset."
            )
        if sample["lq"].dim() != 4:  # the model class reports it
            return sample["gt"]
        name = type(self.network).__name__
        length = len(sample["lq"])
        if length < (self._spec.num_frame or 0):
            raise ValueError(
                f"train.teacher.weights: expected a network that reads at most the {length} frames of "
                f"datasets.train.input_size, got {name}, which reads {self._spec.num_frame}. Use other weights."
            )
        return super().gt_of(sample)
