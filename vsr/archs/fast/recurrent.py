"""Training on a CPU: the output layers of all frames would hold half of the memory, so they are computed twice.

The fast convolution leaves the time for that. On a GPU ``train.checkpoint_activations`` decides.
"""

from collections.abc import Callable

from torch import Tensor

from vsr.archs.recurrent import FlowGuidedNetwork
from vsr.ops.fast_paths import replaces
from vsr.ops.recompute import recomputed


def _is_kept_on_cpu(network: FlowGuidedNetwork, feature: Tensor, _: Tensor) -> bool:
    is_recomputed = "forward" in vars(network.run_step)  # with all of ``decode``
    return feature.is_cpu and not is_recomputed


@replaces(FlowGuidedNetwork, "enlarge", when=_is_kept_on_cpu)
def _enlarge(written: Callable[..., Tensor], network: FlowGuidedNetwork, feature: Tensor, frame: Tensor) -> Tensor:
    restored: Tensor = recomputed(written, network, feature, frame)
    return restored
