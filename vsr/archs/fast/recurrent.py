"""Training on a CPU: the output layers of all frames would hold half of the memory, so they are computed twice.

The fast convolution leaves the time for that. On a GPU ``train.checkpoint_activations`` decides.
"""

from collections.abc import Callable

from torch import Tensor

from vsr.archs.recurrent import FlowGuidedNetwork
from vsr.ops.fusion import replaces
from vsr.ops.recompute import recomputed


@replaces(FlowGuidedNetwork, "enlarge")
def _enlarge(written: Callable[..., Tensor], network: FlowGuidedNetwork, feature: Tensor, frame: Tensor) -> Tensor:
    if feature.device.type != "cpu" or "forward" in vars(network.run_step):  # all of ``decode`` is recomputed
        return written(network, feature, frame)
    restored: Tensor = recomputed(written, network, feature, frame)
    return restored
