"""Losses: ``from vsr.losses import CharbonnierLoss``, or built by their names in option files.

Read ``pixel.py`` first. The package may import ``ops``, ``config``, ``media`` and all below them.
"""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from vsr.interfaces import as_loss
from vsr.losses.routes import split_route
from vsr.registry import LOSSES, Option, importable

if TYPE_CHECKING:  # for type checkers and editors; a test compares this list with the registry
    from torch import nn

    from vsr.losses.edge import EdgeLoss as EdgeLoss
    from vsr.losses.frequency import FFTLoss as FFTLoss
    from vsr.losses.gan import GANLoss as GANLoss
    from vsr.losses.gan import MultiScaleGANLoss as MultiScaleGANLoss
    from vsr.losses.inner import CleaningLoss as CleaningLoss
    from vsr.losses.inner import MaskLoss as MaskLoss
    from vsr.losses.learned import DISTSLoss as DISTSLoss
    from vsr.losses.learned import LPIPSLoss as LPIPSLoss
    from vsr.losses.perceptual import PerceptualLoss as PerceptualLoss
    from vsr.losses.pixel import CharbonnierLoss as CharbonnierLoss
    from vsr.losses.pixel import L1Loss as L1Loss
    from vsr.losses.pixel import MSELoss as MSELoss
    from vsr.losses.pixel import PSNRLoss as PSNRLoss
    from vsr.losses.structure import MSSSIMLoss as MSSSIMLoss
    from vsr.losses.structure import SSIMLoss as SSIMLoss
    from vsr.losses.temporal import TemporalLoss as TemporalLoss
    from vsr.losses.total_variation import WeightedTVLoss as WeightedTVLoss


def build(option: Option) -> "nn.Module":
    """Build ``{"type": name, **arguments}``; call the result with (restored, target[, weight]).

    The keys ``output`` and ``target`` of an option file select these two tensors in training, and are ignored here.
    """
    arguments, _ = split_route(option if isinstance(option, Mapping) else option.as_option())
    return as_loss(LOSSES.build(arguments))


__getattr__, __dir__ = importable(globals(), LOSSES)
