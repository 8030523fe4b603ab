"""Convert samples to one channel, for `color: gray`."""

from collections.abc import Mapping
from typing import TYPE_CHECKING, Any

from vsr.data.augment import Planes
from vsr.data.sample_arrays import Item
from vsr.interfaces.sets import Wrapper
from vsr.media.images import rgb_to_y

if TYPE_CHECKING:
    from torch import Tensor

IMAGES = ("lq", "gt", "lq_sharp")  # entries of a sample with images
_SHARES = (4899, 9617, 1868)  # weights of R, G and B in luma (BT.601) / 16384, as in OpenCV; grey stays unchanged


class GreyDataset(Wrapper):
    """Wraps a data set to return images with one channel, (..., 1, h, w): the luma of its RGB images."""

    def __getattr__(self, name: str) -> Any:
        value = super().__getattr__(name)
        return value if name != "frame" else lambda *place: in_grey(value(*place))

    def __getitem__(self, item: Item) -> dict[str, Any]:
        return in_grey(self.dataset[item])


def in_grey(sample: Mapping[str, Any]) -> dict[str, Any]:
    """Return a sample with the luma of its images."""
    return {name: luma(value) if name in IMAGES else value for name, value in sample.items()}


def luma(images: "Tensor") -> "Tensor":
    """Return the luma (..., 1, h, w) of RGB images (..., 3, h, w), in their own type; integers are rounded.

    A stereo pair (6, h, w) becomes (2, h, w). Images with another number of channels are returned as they are.
    """
    if images.shape[-3] not in (3, 6):
        return images
    views = images.unflatten(-3, (-1, 3))
    red, green, blue = (views if views.is_floating_point() else views.int()).unbind(-3)
    total = _SHARES[0] * red + _SHARES[1] * green + _SHARES[2] * blue
    grey = total / 16384 if images.is_floating_point() else (total + 8192) >> 14
    return grey.to(images.dtype)


def studio_luma(images: "Tensor") -> "Tensor":
    """Return MATLAB's Y of RGB images (..., 3, h, w), for `color: y`: float32 from 16 / 255 to 235 / 255, unrounded."""
    from vsr.data.sample import to_float  # imports PyTorch

    return rgb_to_y(to_float(images))


def studio_luma_array(image: Planes) -> Planes:
    """Return ``studio_luma`` of an array. PyTorch computes it, so that samples and results have the same bits."""
    import torch

    return studio_luma(torch.from_numpy(image)).numpy()


def with_grey_noise(option: Any) -> Any:
    """Return the option of a data set or of degradations with equal noise in R, G and B.

    With independent noise per channel, the noise in the luma would be a third weaker than the option states.
    """
    if isinstance(option, Mapping):
        noise = {"gray_noise_prob": 1.0} if option.get("type") == "Noise" else {}
        return {key: with_grey_noise(value) for key, value in option.items()} | noise
    return [with_grey_noise(value) for value in option] if isinstance(option, list | tuple) else option
