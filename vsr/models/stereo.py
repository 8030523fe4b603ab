"""Restoration of stereo pairs."""

from typing import Any

import numpy as np
import torch
from torch import Tensor

from vsr.config import Options
from vsr.interfaces import Metric, outputs_of
from vsr.models.extra_inputs import per_view
from vsr.models.restoration import Batch, RestorationModel
from vsr.registry import MODELS


@MODELS.register
class StereoModel(RestorationModel):
    """Stereo restoration: networks that map both views (b, 6, h, w), left view first, to ``scale`` times their size.

    Image networks can be used as well: they restore each view separately. Image metrics are averaged over both views.
    Metrics for whole pairs get the true disparity if the data set has it; a pair for which such a metric is not finite
    is excluded from the mean of that metric.
    """

    of_pairs = True

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        if self.sees_both:
            return super().forward(batch)

        # An image network gets the views as one batch of images.
        pairs = batch["lq"]
        extras = per_view(self.extra_inputs_of(batch), pairs)
        outputs = outputs_of(self.parallel(_apart(pairs), **extras))
        return {name: _as_pairs(output, pairs) for name, output in outputs.items()}

    def restore(self, batch: Batch) -> Tensor:
        """Restore a batch as in the base class; self-ensemble uses the four flips that preserve a pair's geometry."""
        if self.sees_both:
            return super().restore(batch)
        pairs = batch["lq"]
        extras = per_view(self.extra_inputs_of(batch), pairs)
        return _joined(self.runner.run(_apart(pairs), extras=extras))

    @property
    def sees_both(self) -> bool:
        """Whether the network takes both views together."""
        return getattr(self.network_g, "kind", None) == "stereo"

    def prepare(self, batch: Batch) -> dict[str, Any]:
        """Prepare a batch as in the base class, but keep the true disparity on the host, where metrics read it."""
        return super().prepare({name: entry for name, entry in batch.items() if name != "disparity"})

    def measured(self, metric: Metric, restored: np.ndarray, target: np.ndarray | None, batch: Batch) -> float:
        disparity = batch.get("disparity")
        if disparity is not None:
            disparity = disparity[0].numpy()
        return float(metric.measure(restored, target, disparity=disparity))  # type: ignore[arg-type]

    # ---------------------------------------------------------------- construction and checks

    def __init__(self, *, options: Options, device: torch.device, train: bool = True) -> None:
        super().__init__(options=options, device=device, train=train)
        if train and self.adversary:
            self.adversary.of_pairs = True
        for metric in self.metrics.values():
            if not (metric.left_only or metric.of_pairs):
                metric.definition += ", mean of both views"

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape = tuple(sample["lq"].shape)
        channels = len(sample.get("gt", sample["lq"]))  # LQ may have extra channels in each view
        if len(shape) != 3 or shape[0] % 2 or channels not in (2, 6):
            raise ValueError(
                f"{where}.type: expected a data set of stereo pairs (6, h, w) for model_type StereoModel, "
                f"got samples of {shape}. Use PairedStereoImageDataset, or model_type: ImageModel."
            )
        temporal = getattr(self.network_g, "temporal", "image")
        if temporal != "image":
            raise ValueError(
                f"network_g.type: expected a network for stereo pairs or single images for model_type StereoModel, "
                f"got {self.options.network_g.type} ({temporal}). Use NAFSSR, or model_type: VideoModel."
            )
        super().check_sample(sample, where, train=train)


def _as_pairs(output: Any, pairs: Tensor) -> Any:
    """Join the two views of an output that was computed on ``_apart(pairs)``. Leave others, such as a penalty."""
    if isinstance(output, Tensor) and output.dim() > 1 and len(output) == 2 * len(pairs):
        return _joined(output)
    return output


def _apart(pairs: Tensor) -> Tensor:
    """Convert pairs (b, 6, h, w) to images (2b, 3, h, w), all left views first."""
    return torch.cat(pairs.chunk(2, 1))


def _joined(views: Tensor) -> Tensor:
    """Undo ``_apart``."""
    return torch.cat(views.chunk(2), 1)
