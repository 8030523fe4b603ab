"""FMA-Net's two training stages: first learn the degradation, then the restoration as well."""

import logging
from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

import torch
import torch.nn.functional as F
from torch import Tensor, nn

from vsr.archs.fmanet import channels_first
from vsr.config import Options
from vsr.config.findings import found
from vsr.interfaces import Loss, with_defaults
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.systems.fmanet_options import FMANET_LOSSES, check_fmanet
from vsr.ops import accelerated
from vsr.registry import MODELS

log = logging.getLogger(__name__)


@MODELS.register
class FMANetModel(RestorationModel):
    """Train FMA-Net on windows of frames: only Net^D in stage 1, both networks in stage 2, from the weights of stage 1.

    The terms of train.losses; x are the blurred LQ frames, y the sharp GT frames, c is the centre:

    ======= ===== ===========================================================================================
    recon    1, 2 centre frame of x, as reconstructed by Net^D from y, against the true one
    hr_warp  1, 2 y, warped to y_c and masked, against y_c
    flow     1, 2 the flow used for it, against labels, with zero flow for the centre; disabled without labels
    D_TA     1, 2 temporal anchor: sharp LQ frames, reconstructed from Net^D's features, against the true ones
    output      2 the restored centre frame, against y_c
    lr_warp     2 x, warped to x_c and masked, against x_c
    R_TA        2 like D_TA, for Net^R
    ======= ===== ===========================================================================================

    A loss with another name works as in the base class, and so does a discriminator. Both get the frames that
    validation compares as ``restored`` and ``gt``. A teacher can be the target of both, and of the term ``output``.

    Validation measures the restored frame in stage 2, and ``recon`` against x_c in stage 1. The latter needs y, so the
    data set must provide GT of all frames of a window.
    """

    check_options = staticmethod(check_fmanet)

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        # A batch has (b, t, c, h, w); the network takes and returns (b, c, t, h, w).
        x = batch["lq"].transpose(1, 2)
        y = batch["gt_frames"].transpose(1, 2)
        extras = channels_first(self.extra_inputs_of(batch), batch["lq"])
        outputs: dict[str, Tensor] = self.parallel(x, y, **extras)
        restored = outputs["recon"] if self.stage == 1 else outputs["output"]
        return {"restored": restored, **outputs}

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        """Return the loss terms of train.losses: those in the table above, and any with other names."""
        x = batch["lq"].transpose(1, 2)
        y = batch["gt_frames"].transpose(1, 2)
        sharp = batch["lq_sharp"].transpose(1, 2)
        flow = batch.get("flow")
        if flow is not None:
            flow = flow.transpose(1, 2)
        sharp_center = self._target_of("output", batch, "gt") if self.frozen_teacher else _center(y)
        compared = {  # term: (name of the network's output, its target)
            "recon": ("recon", _center(x)),
            "hr_warp": ("hr_warp", _center_repeated(y)),
            "flow": ("image_flow", flow),
            "D_TA": ("F_sharp_D", sharp),
            "output": ("output", sharp_center),
            "lr_warp": ("lr_warp", _center_repeated(x)),
            "R_TA": ("F_sharp_R", sharp),
        }
        terms: dict[str, Tensor] = {}
        for name, criterion in self.criteria.items():
            if name not in compared:
                terms |= self._terms_of_loss(name, _frames_first(outputs), batch)
                continue
            output_name, target = compared[name]
            if target is not None:  # a data set may have no flow
                terms[name] = criterion(outputs[output_name], target)
        return terms

    def restore(self, batch: Batch) -> Tensor:
        """Restore the centre frames; in stage 1, reconstruct blurred LQ frames from ``gt_frames``."""
        if self.stage == 2:
            return super().restore(batch)  # does not use GT

        # The runner tiles a single tensor, so GT is pixel-unshuffled to the size of LQ and concatenated to it.
        unshuffled_gt = F.pixel_unshuffle(batch["gt_frames"], self.options.scale)
        joined = torch.cat((batch["lq"], unshuffled_gt), 2)
        extras = self.extra_inputs_of(batch)
        blur = _Blur(accelerated(self.inference_network), self.options.scale, tuple(extras))
        return self._runner_with(self_ensemble=False, network=blur).run(joined, extras=extras)

    def arranged(self, batch: Batch) -> Batch:
        """Return a batch whose ``gt`` is the measured frame; GT of whole windows is moved to ``gt_frames``."""
        gt_frames = batch.get("gt")
        if gt_frames is None or gt_frames.dim() != 5:
            return batch
        targets = batch["lq"] if self.stage == 1 else gt_frames  # stage 1 reconstructs the blurred frame
        center = targets.shape[1] // 2
        return {**batch, "gt": targets[:, center], "gt_frames": gt_frames}

    # ---------------------------------------------------------------- construction and checks

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        super().__init__(options=options, device=device, train=train)
        stage = getattr(self.network_g, "stage", None)
        if stage not in FMANET_LOSSES:
            raise ValueError(
                f"network_g.type: expected FMANet for model_type FMANetModel, got {options.network_g.type}."
            )
        self.stage: int = stage
        if self.stage == 1:
            self.enlarges = 1
            for metric in self.metrics.values():
                metric.definition += ", of the blurred LQ frame as reconstructed from GT (stage 1)"
        if train:
            self._log_losses()

    def _log_losses(self) -> None:
        own = FMANET_LOSSES[self.stage]
        weights = {name: with_defaults(loss, Loss).loss_weight for name, loss in self.criteria.items()}
        disabled = [name for name in own if weights.get(name, 0) == 0]
        log.info("FMA-Net, stage %d; loss terms disabled by the options: %s", self.stage, ", ".join(disabled) or "none")
        further = [name for name in self.options.training.losses if name not in own]
        if further and self.stage == 1:
            log.info("%s: in stage 1, 'restored' and GT are the blurred LQ frame, as for recon", ", ".join(further))
        if self.frozen_teacher and not self.frozen_teacher.losses:
            untaught = ", ".join(name for name in own if name != "output")
            log.info("train.teacher: it gives only the restored frame, so these keep their targets: %s", untaught)

    def load_pretrained(self, source: str) -> set[str]:
        """Load a checkpoint. If stage 2 starts without Net^R, as from stage 1, the weights of Net^D must be complete.

        Raises:
            ValueError: Net^R is missing, and the model is not trained.
        """
        loaded = super().load_pretrained(source)
        of_net_d = [name for name in self.network_g.state_dict() if name.startswith("degradation_learning_network.")]
        lacks_net_r = self.stage == 2 and loaded.issubset(of_net_d)
        lacking = [name for name in of_net_d if name not in loaded]
        if lacks_net_r and lacking:
            found(
                "unfitting_weights",
                f"{source}: expected all {len(of_net_d)} tensors of Net^D to start stage 2 from, but {lacking[0]} is "
                "missing or has another shape. Use the same arguments of network_g as in stage 1, or set "
                "path.pretrain_network_g to weights of a stage 1 with these arguments",
            )
        if lacks_net_r and not self.trains:
            raise ValueError(
                f"{source}: expected the weights of a stage 2 for restoring, got those of a stage 1, without Net^R. "
                "Set path.pretrain_network_g to models/net_g_best.pth of a stage 2."
            )
        return loaded

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape: Any = tuple(sample["lq"].shape)
        window = self.network_g.num_seq
        if len(shape) != 4 or "frames" in sample:
            raise ValueError(
                f"{where}.type: expected a data set of windows (t, 3, h, w) for model_type FMANetModel, got samples of "
                f"{shape}. Use {'FMANetDataset' if train else 'FMANetTestDataset'}."
            )
        if shape[0] != window:
            raise ValueError(
                f"{where}.num_frame: expected {window}, num_seq of network_g, got {shape[0]}. Make them equal."
            )
        has_gt_of_all_frames = "gt" in sample and sample["gt"].dim() == 4
        if train and ("lq_sharp" not in sample or not has_gt_of_all_frames):
            raise ValueError(
                f"{where}.type: expected GT and sharp LQ of all frames for training FMA-Net, got "
                f"{', '.join(key for key in sample if key != 'key')}. Use FMANetDataset."
            )
        if not train and self.stage == 1 and not has_gt_of_all_frames:
            raise ValueError(
                f"{where}.gt_frames: expected all, since stage 1 makes the blurred frame from sharp ones, got samples "
                "without. Use FMANetTestDataset with gt_frames: all and dataroot_gt."
            )
        has_flow_loss = train and "flow" in self.criteria and with_defaults(self.criteria["flow"], Loss).loss_weight
        if has_flow_loss and "flow" not in sample:
            found(
                "missing_flow",
                f"train.losses.flow: cannot be computed, since {where} has no flow. Compute it with `vsr data flow` "
                "and set dataroot_flow, or set find_flow: true, or remove the loss",
            )
        # Add the entries that additional losses and a discriminator get in a training step.
        if train:
            measured = sample["lq"] if self.stage == 1 else sample["gt"]
            sample = {**sample, "gt_frames": sample["gt"], "real": measured[len(measured) // 2]}
        super().check_sample(sample, where, train=train)


@dataclass(frozen=True)
class _Blur:
    """Wraps Net^D as a function of one tensor, for tiling. The tensor has LQ's channels, then pixel-unshuffled GT."""

    network: nn.Module
    factor: int  # GT size / LQ size. The runner would take an attribute 'scale' for the scale of the output.
    extra_inputs: tuple[str, ...]

    def __call__(self, joined: Tensor, **extras: Any) -> Tensor:
        channels = joined.shape[2] // (1 + self.factor**2)
        x = joined[:, :, :channels]
        y = F.pixel_shuffle(joined[:, :, channels:], self.factor)
        outputs: dict[str, Tensor] = self.network(x.transpose(1, 2), y.transpose(1, 2), **channels_first(extras, x))
        return outputs["recon"]


def _frames_first(outputs: Mapping[str, Tensor]) -> dict[str, Tensor]:
    """Transpose the 5-D outputs from (b, channels, t, h, w) to the layout of a batch, (b, t, channels, h, w)."""
    arranged = dict(outputs)
    for name, output in outputs.items():
        if isinstance(output, Tensor) and output.dim() == 5:
            arranged[name] = output.transpose(1, 2)
    return arranged


def _center(frames: Tensor) -> Tensor:
    """Return the centre frames of (b, channels, t, h, w)."""
    return frames[:, :, frames.shape[2] // 2]


def _center_repeated(frames: Tensor) -> Tensor:
    """Return (b, channels, t, h, w) with the centre frame in the place of every frame."""
    return _center(frames)[:, :, None].expand_as(frames)
