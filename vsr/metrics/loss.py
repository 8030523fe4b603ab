"""Any loss of two images as a metric."""

from collections.abc import Mapping
from typing import Annotated, Any

from torch import Tensor, nn

from vsr.interfaces import Loss, as_loss, with_defaults
from vsr.metrics.on_device import DeviceMetric
from vsr.registry import LOSSES, METRICS


class LossMetric(DeviceMetric):
    """The value of a loss for each frame."""

    def __init__(self, loss: nn.Module, **settings: Any) -> None:
        super().__init__(needs_gt=True, higher_is_better=False, **settings)
        self._loss = loss.to(self.device).eval()

    def judge(self, *images: Tensor) -> Tensor:
        value: Tensor = self._loss(*images)
        return value.mean()


@METRICS.register
def calculate_loss(
    *, loss: Annotated[str | Mapping[str, Any], "LOSSES"], crop_border: int = 0, device: str = "cpu"
) -> LossMetric:
    """Use a loss as a metric: the loss between each restored frame and its GT, multiplied by the weight of the loss.
    Lower is better.

    Args:
        loss: Name of a loss, or its type and arguments as in train.losses.
        crop_border: Number of border pixels to ignore at each side of the image.
        device: Device that computes the metric, such as cpu or cuda. If the option file sets no device, the metric uses
            the device of the network.
    """
    option = {"type": loss} if isinstance(loss, str) else dict(loss)
    built = as_loss(LOSSES.build(option))
    stated = with_defaults(built, Loss, of_step=None)
    name = option.pop("type")
    if stated.adversarial or stated.of_step is not None:
        raise ValueError(
            f"calculate_loss: expected a loss of a frame and its GT, got {name}, which needs more. Use another one; "
            "calculate_warping_error measures flicker."
        )
    arguments = ", ".join(f"{key} {value}" for key, value in option.items())
    definition = f"{name} ({arguments})" if arguments else name
    return LossMetric(built, definition=definition, crop_border=crop_border, device=device)
