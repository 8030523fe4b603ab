"""Model classes: a network with its losses, optimiser, moving average and inference.

Read ``restoration.py`` first. It has the base class and the training step. The model classes are in ``image.py``,
``video.py``, ``stereo.py``, ``noisy_video.py``, ``prediction.py`` and ``fmanet.py``. Each class begins with its main
methods: ``forward``, ``losses`` and ``restore``. To add a loss term, name a loss of ``vsr/losses`` in train.losses, or
extend the method ``losses``.

step/               what the training step uses: loss terms, gradients, the moving average, a discriminator
validation/         what validations and tests use: inference and metrics
systems/            what only one model class uses: prediction, noisy video, FMA-Net
extra_inputs.py     what a network gets beside LQ, such as flows
sample_checks.py    whether the samples fit the network
subclass_checks.py  whether a user's model class does what its options say
alone.py            val.compare_alone: restores each frame without its neighbours
build.py            ``build_model``
as_network.py       a model class in place of a network, for `vsr restore` and exports
no_network.py       a stand-in for the network, for `vsr test --restored`

The package may import ``runs``, ``weights`` and every package in a lower layer.
"""

from typing import TYPE_CHECKING

from vsr.registry import MODELS, importable

if TYPE_CHECKING:  # for type checkers and editors; a test compares them with the registry
    from vsr.models.build import build_model as build_model
    from vsr.models.fmanet import FMANetModel as FMANetModel
    from vsr.models.image import ImageModel as ImageModel
    from vsr.models.noisy_video import NoisyVideoModel as NoisyVideoModel
    from vsr.models.prediction import PredictionModel as PredictionModel
    from vsr.models.restoration import RestorationModel as RestorationModel
    from vsr.models.stereo import StereoModel as StereoModel
    from vsr.models.video import VideoModel as VideoModel

__getattr__, __dir__ = importable(
    globals(), MODELS, build_model="vsr.models.build", RestorationModel="vsr.models.restoration"
)
