"""A frozen network whose output is the target of losses: distillation, and training without ground truth."""

import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.config import Options
from vsr.data.sample import prefixed, to_device
from vsr.inference import Runner, Settings
from vsr.inference.inputs import check_restores
from vsr.utils.frame_indices import generate_frame_indices
from vsr.weights.load import load_network

log = logging.getLogger(__name__)


class Teacher:
    """Restores the LQ of each batch, after its augmentation, in the precision of training.

    It may be of another kind than network_g: it takes clips, the window around each frame, or each frame or view alone.

    Args:
        options: A checked option file with train.teacher.
        device: Device to compute on.
        window: Frames of network_g's window; None if it is not a window network.

    Attributes:
        losses: Names of the losses that compare with ``batch["teacher"]``; empty if its output replaces GT.
    """

    def __init__(self, options: Options, device: torch.device, window: int | None) -> None:
        train = options.train
        assert train is not None
        assert train.teacher is not None
        network = train.teacher.network and train.teacher.network.as_option()
        with prefixed("train.teacher"):
            self.network = load_network(
                train.teacher.weights, network or None, device, param_key=train.teacher.param_key
            )
            check_restores(self.network.requires_grad_(False))
        tf32 = train.precision == "float32" and train.tf32
        self._runner = Runner(self.network, Settings(device=device, precision="tf32" if tf32 else train.precision))
        self._scale, self._window, self._device = options.scale, window, device
        self.losses = set(train.teacher.losses) if set(train.losses) - set(train.teacher.losses) else set()
        name, of = type(self.network).__name__, ", ".join(sorted(self.losses)) or "all losses, instead of GT"
        log.info("train.teacher: %s is the target of %s", name, of)

    def with_gt(self, batch: Mapping[str, Any]) -> dict[str, Any]:
        """Return a batch with ``gt``, which augmentations need; without GT, that is the LQ to restore."""
        lq = batch["lq"]
        return {"gt": lq[:, lq.shape[1] // 2] if lq.dim() == 5 and lq.shape[1] == self._window else lq, **batch}

    def taught(self, batch: Mapping[str, Any]) -> dict[str, Any]:
        """Return a prepared batch with the teacher's output, in [0, 1], for those frames that have ``gt``."""
        lq = batch["lq"]
        if lq.dim() == 5:
            output = self._of_clips(lq, centre=batch["gt"].dim() == 4)
        elif lq.shape[1] == 6 and self._runner.stated.kind != "stereo":
            output = torch.cat([self._of_clips(view[:, None], centre=True) for view in lq.chunk(2, 1)], 1)
        else:
            output = self._of_clips(lq[:, None], centre=True)
        output = output.to(lq).clamp(0, 1)
        return {**batch, "teacher": output} if self.losses else {**batch, "gt": output, "real": output}

    def _of_clips(self, lq: Tensor, *, centre: bool) -> Tensor:
        """Restore all frames of clips (b, t, c, h, w), or only their centre frames."""
        runner, length = self._runner, lq.shape[1]
        if runner.temporal == "clip":
            return runner.run(lq)[:, length // 2] if centre else runner.run(lq)
        frames, padding = [], "reflection_circle" if length >= runner.num_frame else "replicate"
        for index in [length // 2] if centre else range(length):
            window = [lq[:, i] for i in generate_frame_indices(index, length, runner.num_frame, padding)]
            x = torch.stack(window, 1) if runner.temporal == "window" else window[0]
            frames.append(runner.run(x, [object() for _ in window]))  # without keys it would wait for the GPU
        return frames[0] if centre else torch.stack(frames, 1)

    def gt_of(self, sample: Mapping[str, Any]) -> Any:
        """Check that the teacher can restore a sample; return its GT, or the teacher's output if it has none."""
        if self.losses and "gt" not in sample:
            raise ValueError(
                "train.teacher.losses: expected all losses, as datasets.train has no GT, got only "
                f"{', '.join(sorted(self.losses))}. Remove this key, or set dataroot_gt."
            )
        images = to_device({key: sample[key][None] for key in ("lq", "gt") if key in sample}, self._device)
        with prefixed("train.teacher"):
            output = self.taught(self.with_gt(images))["teacher" if self.losses else "gt"][0].cpu()
        if (scale := output.shape[-1] / sample["lq"].shape[-1]) != self._scale:
            raise ValueError(
                f"train.teacher.weights: expected a network of scale {self._scale}, got {type(self.network).__name__} "
                f"of scale {scale:g}. Use other weights, or change scale."
            )
        return sample.get("gt", output)
