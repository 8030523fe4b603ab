"""Model classes: a network with its losses, optimiser, moving average and inference.

Read ``restoration.py`` first, which has their base class with the training step. Each other file has the class for one
kind of data or one network, and begins with what it computes: ``forward``, ``losses`` and ``restore``. ``support/`` has
the rest. The package may import ``runs``, ``weights`` and all below them.
"""

from typing import TYPE_CHECKING

from vsr.registry import MODELS, importable

if TYPE_CHECKING:  # for type checkers and editors; a test compares them with the registry
    from vsr.models.fmanet import FMANetModel as FMANetModel
    from vsr.models.image import ImageModel as ImageModel
    from vsr.models.noisy_video import NoisyVideoModel as NoisyVideoModel
    from vsr.models.prediction import PredictionModel as PredictionModel
    from vsr.models.restoration import RestorationModel as RestorationModel
    from vsr.models.stereo import StereoModel as StereoModel
    from vsr.models.support.build import build_model as build_model
    from vsr.models.video import VideoModel as VideoModel

__getattr__, __dir__ = importable(
    globals(), MODELS, build_model="vsr.models.support.build", RestorationModel="vsr.models.restoration"
)
