"""Restoration of single images."""

from vsr.interfaces import spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.registry import MODELS


@MODELS.register
class ImageModel(RestorationModel):
    """Image restoration: networks that map an image (b, c, h, w) to ``scale`` times its size."""

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape = tuple(sample["lq"].shape)
        if len(shape) != 3:
            raise ValueError(
                f"{where}.type: expected a data set of images (3, h, w) for model_type ImageModel, "
                f"got samples of {shape}. Use PairedImageDataset, or model_type: VideoModel."
            )
        if not self.of_bands:
            self._check_colours(sample, where)
        temporal = getattr(self.network_g, "temporal", "image")
        if temporal != "image":
            raise ValueError(
                f"network_g.type: expected a network of single images for model_type ImageModel, got "
                f"{self.options.network_g.type} ({temporal}). Use model_type: VideoModel."
            )
        super().check_sample(sample, where, train=train)

    def _check_colours(self, sample: Batch, where: str) -> None:
        shape = tuple(sample["lq"].shape)
        gt_channels = len(sample["gt"]) if "gt" in sample else None
        six_without_gt = gt_channels is None and shape[0] == 6 and spec_of(self.network_g).channels != 6
        if gt_channels == 6 or six_without_gt:
            raise ValueError(
                f"{where}.type: expected a data set of images (3, h, w) for model_type ImageModel, "
                f"got stereo pairs of {shape}. Use model_type: StereoModel, or color: bands for six bands."
            )
        if gt_channels not in (None, 1, 3):
            raise ValueError(
                f"{where}.type: expected RGB or grey GT for model_type ImageModel, got {gt_channels} channels. "
                "Set color: bands. Or return further channels as entries of their own, which a loss can name as its "
                "target."
            )
