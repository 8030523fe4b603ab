"""The data sets, and the code that turns their files into batches.

- ``sets/`` has the data sets, ``files/`` finds and reads their images, and ``degradations/`` makes LQ from GT.
- ``loading/`` makes batches.
- ``inspect/`` refuses data that would give a wrong result. Add a check of the data in ``inspect/refusals.py``.

Read ``sample_arrays`` in ``sets/train_clips.py`` first: it makes a sample of REDS and of all other sets of clips. Then
read ``files/index.py``, which defines the index through which other code finds the files of a data set. This package
may import ``config``, ``media``, ``ops`` and the packages that those may import.
"""

from typing import TYPE_CHECKING

from vsr.registry import DATASETS, importable

if TYPE_CHECKING:  # for type checkers and editors; a test compares them with the registry
    from vsr.data.build import build_dataset
    from vsr.data.degradations.in_memory import degrade
    from vsr.data.loading.loader import build_loader, build_train_loader, build_val_loader
    from vsr.data.loading.sampler import TrainSampler
    from vsr.data.sample import to_device
    from vsr.data.sets.fmanet import FMANetDataset as FMANetDataset
    from vsr.data.sets.fmanet import FMANetTestDataset as FMANetTestDataset
    from vsr.data.sets.mixed import MixedDataset as MixedDataset
    from vsr.data.sets.moving_mnist import MovingMNISTDataset as MovingMNISTDataset
    from vsr.data.sets.paired_image import PairedImageDataset as PairedImageDataset
    from vsr.data.sets.paired_stereo_image import PairedStereoImageDataset as PairedStereoImageDataset
    from vsr.data.sets.photo_clips import PhotoClipDataset as PhotoClipDataset
    from vsr.data.sets.photo_clips import PhotoClipRecurrentDataset as PhotoClipRecurrentDataset
    from vsr.data.sets.photo_clips import PhotoClipTestDataset as PhotoClipTestDataset
    from vsr.data.sets.photo_stereo import PhotoStereoDataset as PhotoStereoDataset
    from vsr.data.sets.prediction import CharadesDataset as CharadesDataset
    from vsr.data.sets.prediction import HumanEvaDataset as HumanEvaDataset
    from vsr.data.sets.prediction import NextFrameDataset as NextFrameDataset
    from vsr.data.sets.reds import REDSDataset as REDSDataset
    from vsr.data.sets.reds import REDSRecurrentDataset as REDSRecurrentDataset
    from vsr.data.sets.single_image import SingleImageDataset as SingleImageDataset
    from vsr.data.sets.video import VideoRecurrentTestDataset as VideoRecurrentTestDataset
    from vsr.data.sets.video import VideoRecurrentTrainDataset as VideoRecurrentTrainDataset
    from vsr.data.sets.video import VideoTestDataset as VideoTestDataset
    from vsr.data.sets.video import VideoTrainDataset as VideoTrainDataset
    from vsr.data.sets.vimeo90k import VideoTestVimeo90KDataset as VideoTestVimeo90KDataset
    from vsr.data.sets.vimeo90k import Vimeo90KDataset as Vimeo90KDataset
    from vsr.data.sets.vimeo90k import Vimeo90KRecurrentDataset as Vimeo90KRecurrentDataset

__all__ = [
    "TrainSampler",
    "build_dataset",
    "build_loader",
    "build_train_loader",
    "build_val_loader",
    "degrade",
    "to_device",
]
__getattr__, __dir__ = importable(
    globals(),
    DATASETS,
    TrainSampler="vsr.data.loading.sampler",
    build_dataset="vsr.data.build",
    build_loader="vsr.data.loading.loader",
    build_train_loader="vsr.data.loading.loader",
    build_val_loader="vsr.data.loading.loader",
    degrade="vsr.data.degradations.in_memory",
    to_device="vsr.data.sample",
)
