"""A frozen network whose output is the target of losses: distillation, and training without ground truth."""

import functools
import logging
from collections.abc import Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.config import Options
from vsr.data.sample import collated, to_device
from vsr.data.worker_status import prefixed
from vsr.inference import Runner, Settings
from vsr.inference.inputs import check_restores
from vsr.interfaces import has_frames, spec_of
from vsr.media.array_settings import array_settings_of
from vsr.models.extra_inputs import DefaultInputs, is_image, per_view, take_extra_inputs
from vsr.runs.weights.find import local_path
from vsr.runs.weights.load import load_network
from vsr.runs.weights.trained_network import EditedNetworkError
from vsr.utils.frame_indices import generate_frame_indices
from vsr.weights.trained_with import TrainedWith, check_settings

log = logging.getLogger(__name__)


class Teacher:
    """Restores the LQ of each batch, after its augmentation, in the precision of training.

    The teacher may be another kind of network than network_g. It may take clips, windows, or single frames or views.

    Args:
        window: Frames of network_g's window; None if it is not a window network.
        of_pairs: The batches are stereo pairs.

    Attributes:
        losses: Names of the losses that compare with ``batch["teacher"]``; empty if its output replaces GT.
    """

    def __init__(self, options: Options, device: torch.device, window: int | None, *, of_pairs: bool = False) -> None:
        train = options.training
        assert train.teacher is not None
        network = train.teacher.network and train.teacher.network.as_option()
        with prefixed("train.teacher"):
            try:
                weights = local_path(train.teacher.weights)  # as for pretrained weights, any run folder is accepted
                self.network = load_network(weights, network or None, device, param_key=train.teacher.param_key)
            except EditedNetworkError as error:
                advice = "To use the weights in the edited network, state that in train.teacher.network."
                raise ValueError(f"{error.cause}\n{advice}") from error
            self._spec = spec_of(self.network.requires_grad_(False))
            self._check_network()
        check_settings("train.teacher", TrainedWith(arrays=array_settings_of(self.network)), options, trains=False)
        uses_tf32 = train.precision == "float32" and train.tf32
        self._settings = Settings(device=device, precision="tf32" if uses_tf32 else train.precision)
        self._default_inputs = DefaultInputs()
        self._splits_pairs = of_pairs and not self._spec.is_stereo
        self._scale = options.scale
        self._window = window
        self._device = device
        some_compare_with_gt = bool(set(train.losses) - set(train.teacher.losses))
        self.losses = set(train.teacher.losses) if some_compare_with_gt else set()
        losses = ", ".join(sorted(self.losses)) or "all losses, instead of GT"
        log.info("train.teacher: %s is the target of %s", type(self.network).__name__, losses)

    def _check_network(self) -> None:
        check_restores(self.network)

    @functools.cached_property
    def _runner(self) -> Runner:
        return Runner(self.network, self._settings)

    def is_target_of(self, loss: str) -> bool:
        """Return whether the loss with this name compares with the teacher's output."""
        return not self.losses or loss in self.losses

    def with_gt(self, batch: Mapping[str, Any]) -> dict[str, Any]:
        """Return a batch with ``gt``, which augmentations need. If the batch has no GT, LQ serves as a dummy."""
        lq = batch["lq"]
        if lq.dim() == 5 and lq.shape[1] == self._window:
            lq = lq[:, lq.shape[1] // 2]
        return {"gt": lq, **batch}

    def add_teacher_targets(self, batch: Mapping[str, Any]) -> dict[str, Any]:
        """Return a prepared batch with the teacher's output, in [0, 1], for those frames that have ``gt``."""
        lq = batch["lq"]
        name = type(self.network).__name__
        extras = take_extra_inputs(batch, self._spec.extra_inputs, name, self._default_inputs.names)
        if lq.dim() == 5:
            output = self._restore_clips(lq, extras, centre=batch["gt"].dim() == 4)
        elif self._splits_pairs:
            views = torch.cat(lq.chunk(2, 1))
            output = self._restore_images(views, per_view(extras, lq))
            output = torch.cat(output.chunk(2), 1)
        else:
            output = self._restore_images(lq, extras)
        return self._with_output(batch, output)

    def _with_output(self, batch: Mapping[str, Any], output: Tensor) -> dict[str, Any]:
        output = output.to(batch["lq"]).clamp(0, 1)
        if self.losses:
            return {**batch, "teacher": output}
        return {**batch, "gt": output, "real": output}

    def _restore_images(self, lq: Tensor, extras: Mapping[str, Any]) -> Tensor:
        """Restore images (b, c, h, w) as clips of one frame."""
        of_clips = {name: entry[:, None] if is_image(entry, lq) else entry for name, entry in extras.items()}
        return self._restore_clips(lq[:, None], of_clips, centre=True)

    def _restore_clips(self, lq: Tensor, extras: Mapping[str, Any], *, centre: bool) -> Tensor:
        """Restore all frames of clips (b, t, c, h, w), or only their centre frames."""
        length = lq.shape[1]
        if self._runner.temporal == "clip":
            clips = self._runner.run(lq, extras=extras, watched=False)
            return clips[:, length // 2] if centre else clips
        if centre:
            return self._restore_frame(lq, extras, length // 2)
        return torch.stack([self._restore_frame(lq, extras, index) for index in range(length)], 1)

    def _restore_frame(self, lq: Tensor, extras: Mapping[str, Any], index: int) -> Tensor:
        """Restore one frame of each clip, by itself or from the window around it."""
        runner = self._runner
        length = lq.shape[1]
        padding = "reflection_circle" if length >= runner.num_frame else "replicate"
        window = generate_frame_indices(index, length, runner.num_frame, padding)

        def select(clips: Tensor) -> Tensor:
            if runner.temporal == "window":
                return torch.stack([clips[:, i] for i in window], 1)
            return clips[:, index]

        selected = {name: select(entry) for name, entry in extras.items() if has_frames(entry, lq, batched=True)}
        keys = [object() for _ in window]  # without keys the runner would wait for the GPU
        return runner.run(select(lq), keys, {**extras, **selected})

    def gt_of(self, sample: Mapping[str, Any]) -> Any:
        """Check that the teacher can restore a sample; return its GT, or the teacher's output if it has none."""
        if self.losses and "gt" not in sample:
            raise ValueError(
                "train.teacher.losses: expected all losses, as datasets.train has no GT, got only "
                f"{', '.join(sorted(self.losses))}. Remove this key, or set dataroot_gt."
            )
        self._default_inputs.see(self.network, sample, "train.teacher", train=True)
        entries = [name for name in ("lq", "gt", *self._spec.extra_inputs) if name in sample]
        batch = to_device(collated([{name: sample[name] for name in entries}]), self._device)
        with prefixed("train.teacher"):
            batch = self.add_teacher_targets(self.with_gt(batch))
        output = batch["teacher" if self.losses else "gt"][0].cpu()
        if (scale := output.shape[-1] / sample["lq"].shape[-1]) != self._scale:
            raise ValueError(
                f"train.teacher.weights: expected a network of scale {self._scale}, got {type(self.network).__name__} "
                f"of scale {scale:g}. Use other weights, or change scale."
            )
        if "gt" in sample and output.shape[-3] != sample["gt"].shape[-3]:
            raise ValueError(
                f"train.teacher.weights: expected a network that returns the {sample['gt'].shape[-3]} channels of GT, "
                f"got {type(self.network).__name__} with {output.shape[-3]}. Use other weights."
            )
        return sample.get("gt", output)
