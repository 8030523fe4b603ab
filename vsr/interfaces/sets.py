"""Interfaces of data sets."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from vsr.utils.dataset_base import dataset_base

if TYPE_CHECKING:
    from torch.utils.data import Dataset

    AnyDataset = Dataset[Any]
else:
    AnyDataset = dataset_base()


class DataSet(AnyDataset):
    """A data set whose samples are dicts, see ``vsr.data.sample.Sample``."""

    is_train: bool  # Whether this is a training set. It is optional; by default, its place in the option file decides.
    sample_bytes: int = 0  # The size of the largest sample, to limit shared memory; 0: unknown.
    clip_names: Sequence[str] = ()  # The names of the clips, for data sets of clips.
    gt_files: Sequence[str] = ()  # The absolute paths of GT, to detect overlap between training and validation data.
    parts: Mapping[str, Any] = {}  # The parts of a mix of data sets, by name.

    def __len__(self) -> int:
        raise NotImplementedError


class TrainingSet(DataSet):
    """A training set: random samples, drawn with ``numpy.random.default_rng((seed, draw, index))`` only."""

    is_train = True

    def __getitem__(self, item: tuple[int, int]) -> Any:
        """Return the sample for (index, draw): LQ and GT crops, of the same size for all samples."""
        raise NotImplementedError


class EvaluationSet(DataSet):
    """A validation or test set: whole frames in order."""

    is_train = False
    keys: Sequence[str]  # The name of each sample: 'image', 'clip/frame' or 'clip'.
    has_gt: bool = True  # Whether the samples have GT.
    has_disparity: bool = False  # Whether the samples have the true disparity.
    consecutive: bool = False  # Whether consecutive samples are consecutive frames of a clip.
    baseline_frame: int | None = None  # The index of the frame of lq that serves as the baseline of a prediction.
    protocol_note: str = ""  # Names the variant of the benchmark. It is appended to each metric's definition.

    def __getitem__(self, item: int) -> Any:
        """Return the sample with this index."""
        raise NotImplementedError


class Wrapper(AnyDataset):
    """Wraps a data set, and forwards its attributes and its length."""

    def __init__(self, dataset: Any) -> None:
        self.dataset = dataset

    def __getattr__(self, name: str) -> Any:
        if name.startswith("__") or "dataset" not in self.__dict__:  # during unpickling in another process
            raise AttributeError(name)
        return getattr(self.dataset, name)

    def __len__(self) -> int:
        return len(self.dataset)
