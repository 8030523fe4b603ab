"""A frozen prediction network whose forecast is the target of losses."""

import logging
from collections.abc import Mapping
from typing import Any

import torch

from vsr.config import Options
from vsr.inference.prepared import PreparedNetwork
from vsr.interfaces.network_io import has_frames
from vsr.models.support.extra_inputs import take_extra_inputs
from vsr.models.support.prediction_rollout import Rollout, with_time
from vsr.models.support.teacher import Teacher
from vsr.weights.trained_with import PredictionSettings

log = logging.getLogger(__name__)

TEACHER_FLOW = "teacher_flow"  # entry of a training batch, if the teacher predicts flows


class PredictionTeacher(Teacher):
    """Predicts the frames after the LQ of each batch. It reads the last of these frames, and then its own predictions.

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
