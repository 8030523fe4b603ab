"""Activation checkpointing of the output layers for CPU training. Those of all frames would take half of the memory.

The fast convolution makes up for the extra time. On a GPU, ``train.checkpoint_activations`` decides.
"""

from collections.abc import Callable

from torch import Tensor

from vsr.archs.recurrent import FlowGuidedNetwork
from vsr.ops.fast_paths import replaces
from vsr.ops.recompute import recomputed


def _is_kept_on_cpu(network: FlowGuidedNetwork, feature: Tensor, _: Tensor) -> bool:
    is_recomputed = "forward" in vars(network.run_step)  # all of ``decode`` is checkpointed already
    return feature.is_cpu and not is_recomputed


@replaces(FlowGuidedNetwork, "enlarge", when=_is_kept_on_cpu)
def _enlarge(written: Callable[..., Tensor], network: FlowGuidedNetwork, feature: Tensor, frame: Tensor) -> Tensor:
    restored: Tensor = recomputed(written, network, feature, frame)
    return restored
