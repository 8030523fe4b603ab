"""Adapter for BasicSR's data sets: classes with ``__init__(self, opt)`` whose samples are float images in [0, 1]."""

import dataclasses
import inspect
import os
import sys
import traceback
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import Dataset, get_worker_info

from vsr.compat.importing import installed
from vsr.compat.options import Watched, report_unread, scale_of, with_old_names, with_tuples
from vsr.config import DatasetOptions
from vsr.config.dialects.forks import ALL_OPTIONS, code_of
from vsr.data.files.roots import stem
from vsr.data.sample import to_device
from vsr.data.sample_arrays import Item, index_and_draw
from vsr.data.worker_status import naming
from vsr.registry import DATASETS, MODELS
from vsr.utils.seeds import derive_seed, seeded

_WHOLE = "sample"  # the key under which a sample that is not a dict is wrapped


class PortedDataset(Dataset[dict[str, Any]]):
    """Converts the samples of a BasicSR data set to vsr's format.

    Python's, numpy's and torch's random numbers are seeded for each sample from (seed, draw, index), so samples do not
    depend on the number of workers, and a resumed run gets the same ones.

    Args:
        seed: The run's seed.
        scale: GT size / LQ size.
        dataset_section: The section of the option file, with its ``phase``, 'train' or 'val'.
    """

    original: Callable[..., Any]  # the class that is adapted
    takes_all_options = False  # True: the class gets the whole option file and perhaps the phase, not its section
    complete = True  # samples need no ``vsr.data.wrappers``

    def __init__(self, *, seed: int, scale: int, dataset_section: Mapping[str, Any], **_: Any) -> None:
        opt = {
            "io_backend": {"type": "disk"},
            **with_tuples(dataset_section),
            "scale": with_tuples(scale_of(dataset_section, scale)),
        }
        opt |= {key: os.path.expanduser(v) for key, v in opt.items() if "dataroot" in key and isinstance(v, str)}
        known = {"type", "phase", "scale", "io_backend", *(field.name for field in dataclasses.fields(DatasetOptions))}
        models = [code for name in MODELS.names() if (code := code_of(name))]
        self._unread = [key for key in opt if key not in known and not any(code.mentions(key) for code in models)]
        try:
            with seeded(seed):  # every process must get the same order of files
                self.dataset = self._build(opt)
        except KeyError as error:
            if traceback.extract_tb(error.__traceback__)[-1].name != "__missing__":  # the KeyError is not from ``opt``
                raise
            raise ValueError(f"expected the option {error} for {type(self).__name__}, got none. Add it.") from None
        if not len(self.dataset):
            raise ValueError(f"expected samples in {type(self).__name__}, got none. Check its paths.")
        self.seed, self.is_train = seed, opt["phase"] == "train"
        self.keys: Sequence[str] = () if self.is_train else _names(self.dataset)
        files = [os.path.realpath(entry["gt_path"]) for entry in _paths(self.dataset) if "gt_path" in entry]
        self.gt_files = files if files and os.path.isfile(files[0]) else []  # keys of an LMDB are not files

    def _build(self, section: dict[str, Any]) -> Any:
        if not self.takes_all_options:
            return _builder_of(self.original)(Watched(with_old_names(section, "datasets.*")))
        self._unread = []
        takes_phase = len(inspect.signature(self.original).parameters) > 1
        arguments = [section["phase"]] if takes_phase else []
        return self.original(Watched(section[ALL_OPTIONS]), *arguments)

    def __reduce__(self) -> tuple[Any, ...]:  # pickle cannot find this class by name, as the adapted class shares it
        return _restored, (installed(), self.original, {**self.__dict__, "_unread": []})

    @property
    def has_gt(self) -> bool:
        return "gt" in self[0]

    def __len__(self) -> int:
        return len(self.dataset)

    def as_written(self, item: Item) -> Any:
        """Return a sample exactly as the BasicSR data set returns it."""
        index, draw = index_and_draw(item, is_train=self.is_train)
        with naming(self.keys[index] if self.keys else str(index)), seeded(derive_seed(self.seed, draw, index)):
            sample = self.dataset[index]
        if self._unread and get_worker_info() is None:
            report_unread(self._unread, f"the data set {type(self).__name__}")
            self._unread = []
        return sample

    def __getitem__(self, item: Item) -> dict[str, Any]:
        index, _ = index_and_draw(item, is_train=self.is_train)
        written = self.as_written(item)
        if isinstance(written, Mapping):
            sample = _Sample({name: _as_tensor(value) for name, value in written.items()})
        else:
            sample = _Sample({_WHOLE: written})
        if self.is_train:
            path = sample.get("lq_path") or sample.get("gt_path")
            sample.setdefault("key", stem(os.path.basename(path)) if isinstance(path, str) else str(index))
            return sample
        frames = sample.get("gt", sample.get("lq"))
        is_window = "gt" not in sample and "idx" in sample
        if isinstance(frames, Tensor) and frames.dim() == 4 and not is_window:  # a whole clip
            sample.setdefault("frames", [f"{number:08d}" for number in range(len(frames))])
        sample["key"] = self.keys[index]
        return sample


class _Sample(dict[str, Any]):
    """A sample of any form. Only vsr's model classes need lq and gt in it."""

    def __missing__(self, name: str) -> Any:
        if name not in ("lq", "gt"):
            raise KeyError(name)
        found = [key for key in self if key != "key"]
        got = type(self[_WHOLE]).__name__ if _WHOLE in self else ", ".join(found)
        raise ValueError(
            f"datasets: expected samples that are dicts with the tensors lq and gt, got {got}. Rename them, or use a "
            "model class whose methods read them."
        )


def _builder_of(cls: Callable[..., Any]) -> Callable[..., Any]:
    """Return the fork's ``build_dataset`` or ``create_dataset``, which may be customised; ``cls`` without one."""
    fork = installed()
    if fork is None or not fork.owns(cls.__module__):
        return cls
    package = cls.__module__.partition(".")[0]  # a copy may have another name than basicsr
    names = getattr(sys.modules.get(f"{package}.data"), "__dict__", {})
    builder = names.get("build_dataset") or names.get("create_dataset")
    return builder if inspect.isfunction(builder) else cls


def _as_tensor(value: Any) -> Any:
    is_array = isinstance(value, np.ndarray) and value.dtype.kind in "biuf"
    return torch.from_numpy(value.copy()) if is_array else value


def is_ported(section: DatasetOptions | None) -> bool:
    """Return whether a data set was written for BasicSR."""
    return section is not None and hasattr(DATASETS.get(section.dataset.type), "original")


def as_basicsr_batch(batch: Mapping[str, Any]) -> Any:
    """Return one of vsr's batches as ``feed_data`` expects it."""
    if _WHOLE in batch:
        return batch[_WHOLE]
    return {"lq_path": batch["key"], "gt_path": batch["key"], **batch}


class BasicsrView(Dataset[Any]):
    """Presents a validation set as BasicSR's model classes expect it. A ported data set keeps all its attributes.

    Args:
        dataset: The data set, from ``build_dataset``.
        section: The options of the data set.
        on_read: Called with the index of each sample before it is read.
    """

    def __init__(self, dataset: Any, section: Mapping[str, Any], on_read: Callable[[int], None] | None = None) -> None:
        self._dataset = dataset
        self._on_read = on_read
        self._original = dataset.dataset if isinstance(dataset, PortedDataset) else None
        self.opt = getattr(self._original, "opt", section)
        if self._original is None:
            clips = self._clip_of_each_frame()
            self.data_info = {"folder": clips}
            self._lengths = Counter(clips)
            self._first_index = {clip: index for index, clip in reversed(list(enumerate(clips)))}

    def __getattr__(self, name: str) -> Any:
        return getattr(vars(self).get("_original"), name)

    def __len__(self) -> int:
        return len(self._dataset)

    @property
    def has_clips(self) -> bool:
        source = self._original or self._dataset
        return any(hasattr(source, name) for name in ("clips", "data_info", "folders"))

    @property
    def _has_whole_clips(self) -> bool:
        return hasattr(self._dataset, "frame")

    def _clip_of_each_frame(self) -> list[str]:
        keys = self._dataset.keys
        if not self._has_whole_clips:
            return [key.rpartition("/")[0] for key in keys]
        return [key for key, length in zip(keys, self._dataset.clips.lengths, strict=True) for _ in range(length)]

    def __getitem__(self, index: int) -> Any:
        if not -len(self) <= index < len(self):  # ends a loop over the set
            raise IndexError(index)
        if self._on_read is not None:
            self._on_read(index)
        if self._original is not None:
            return self._dataset.as_written(index)
        sample = to_device(self._dataset[index])
        key = sample["key"]
        sample = {"lq_path": f"{key}.png", "gt_path": f"{key}.png", **sample}
        if self._has_whole_clips:
            sample["folder"] = key
        elif self.has_clips:
            clip = sample["folder"] = self.data_info["folder"][index]
            sample["idx"] = f"{index - self._first_index[clip]}/{self._lengths[clip]}"
        return sample


def adapt_dataset(cls: Callable[..., Any], *, takes_all_options: bool = False) -> type[PortedDataset]:
    """Return a vsr data set with the name of ``cls``, which takes its options as a dict."""
    names = {name: getattr(cls, name) for name in ("__module__", "__qualname__", "__doc__")}
    names |= {"original": staticmethod(cls), "takes_all_options": takes_all_options}
    return type(cls.__name__, (PortedDataset,), names)


def _restored(_: object, original: Callable[..., Any], attributes: dict[str, Any]) -> PortedDataset:
    """Unpickle a data set. Unpickling the first argument has made the modules of its fork importable."""
    kind = adapt_dataset(original)
    dataset = kind.__new__(kind)
    dataset.__dict__.update(attributes)
    return dataset


def _paths(dataset: Any) -> list[dict[str, str]]:
    """Return the files of each sample if the data set lists them in ``paths``, as BasicSR's do."""
    paths = getattr(dataset, "paths", None)
    if not isinstance(paths, list) or len(paths) != len(dataset):
        return []
    return [entry if isinstance(entry, dict) else {"lq_path": str(entry)} for entry in paths]


def _names(dataset: Any) -> list[str]:
    """Return a name for each test sample: the name of its LQ file, 'clip/frame' for videos, or else its index."""
    info, folders = getattr(dataset, "data_info", None), getattr(dataset, "folders", None)
    if isinstance(folders, list) and len(set(map(str, folders))) == len(dataset):
        return [os.path.basename(folder) for folder in folders]
    if isinstance(info, dict) and len(info.get("folder", ())) == len(info.get("lq_path", ())) == len(dataset):
        pairs = zip(info["folder"], info["lq_path"], strict=True)
        return [f"{folder}/{stem(os.path.basename(path))}" for folder, path in pairs]
    names = [stem(os.path.basename(entry.get("lq_path") or entry.get("gt_path", ""))) for entry in _paths(dataset)]
    return names if names and len(set(names) - {""}) == len(names) else [f"{i:08d}" for i in range(len(dataset))]
