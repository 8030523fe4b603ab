"""Optimisers, and learning rate schedules: ``from vsr.optim import Muon, CosineAnnealingRestartLR``.

Read ``schedules.py`` first. The package may import ``ops``, ``config``, ``media`` and all below them.
"""

from typing import TYPE_CHECKING

from vsr.optim.optimizers import build_optimizer, check_parts, load_by_name, state_by_name, take_step
from vsr.optim.schedules import Schedule, build_schedule
from vsr.registry import OPTIMIZERS, SCHEDULERS, importable

if TYPE_CHECKING:  # for type checkers and editors; a test compares them with the registry
    from vsr.optim.muon import Muon as Muon
    from vsr.optim.optimizers import SGD as SGD
    from vsr.optim.optimizers import Adam as Adam
    from vsr.optim.optimizers import AdamW as AdamW
    from vsr.optim.optional import SOAP as SOAP
    from vsr.optim.optional import AdamWScheduleFree as AdamWScheduleFree
    from vsr.optim.optional import Adan as Adan
    from vsr.optim.optional import Lion as Lion
    from vsr.optim.schedules import ConstantLR as ConstantLR
    from vsr.optim.schedules import CosineAnnealingRestartCyclicLR as CosineAnnealingRestartCyclicLR
    from vsr.optim.schedules import CosineAnnealingRestartLR as CosineAnnealingRestartLR
    from vsr.optim.schedules import LinearLR as LinearLR
    from vsr.optim.schedules import MultiStepLR as MultiStepLR
    from vsr.optim.schedules import MultiStepRestartLR as MultiStepRestartLR
    from vsr.optim.schedules import OneCycleLR as OneCycleLR
    from vsr.optim.schedules import TrueCosineAnnealingLR as TrueCosineAnnealingLR
    from vsr.optim.schedules import VibrateLR as VibrateLR
    from vsr.optim.schedules import WarmupStableDecayLR as WarmupStableDecayLR

__all__ = [
    "Schedule",
    "build_optimizer",
    "build_schedule",
    "check_parts",
    "load_by_name",
    "state_by_name",
    "take_step",
]
__getattr__, __dir__ = importable(globals(), OPTIMIZERS, SCHEDULERS)
