"""Read input and ground truth of restored frames, if the data sets of the runs are available."""

import importlib
import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any, TypeVar

import numpy as np
from PIL import Image

from vsr.config import load_options
from vsr.config.dump import to_data
from vsr.config.packaged import with_demo_paths
from vsr.data.build import build_dataset
from vsr.data.files.scenes import splitting_scenes
from vsr.data.grey import GreyDataset
from vsr.data.sets.base import ArraySet
from vsr.processes import logs
from vsr.runs.own_code import code_of_run
from vsr.tools.comparing.runs import Run
from vsr.utils.levels import three_bands
from vsr.utils.names import OPTIONS

log = logging.getLogger(__name__)

Kept = TypeVar("Kept")


def originals(
    runs: Sequence[Run], name: str, frames: Sequence[str], size: tuple[int, int], keep: Callable[[np.ndarray], Kept]
) -> dict[str, dict[str, Kept]]:
    """Read the enlarged input and the ground truth of some frames.

    Args:
        runs: The first one whose data set is available provides the pictures.
        size: Height and width of the restored frames.
        keep: Gets each 8-bit picture (h, w, 1 or 3), and returns the value to store, such as a file or one row.

    Returns:
        The results of ``keep`` for 'input' and 'ground truth', by frame. If no data set is available, that is logged,
        and the result is empty.
    """
    reason = "no run has this data set"
    for run in runs:
        if not run.options:
            continue
        try:
            with code_of_run(run.root):
                options = _options(run)
                dataset = _dataset(options, name)
            if dataset is None:
                continue
            found: dict[str, dict[str, Kept]] = {}
            for key in frames:
                for kind, image in _pictures(dataset, key, size, options).items():
                    found.setdefault(kind, {})[key] = keep(image)
            return found
        except (ValueError, TypeError, OSError, RuntimeError, ImportError, LookupError) as error:  # such as moved data
            reason = str(error).splitlines()[0]
    log.info("%s: shown without input and ground truth: %s", name, reason)
    return {}


def _options(run: Run) -> Mapping[str, Any]:
    """Return a run's options. Load them anew only if the user's code must be imported, as loading imports PyTorch."""
    if not run.options.get("imports") and not run.options.get("basicsr"):
        return run.options
    if run.restored_by:  # its options may name this stand-in
        importlib.import_module("vsr.models.no_network")
    return to_data(load_options(run.root / OPTIONS))


def _dataset(options: Mapping[str, Any], name: str) -> Any:
    """Return the data set with this name in the run's options; None if it has none."""
    for key, section in options["datasets"].items():
        if key != "train" and name == (section.get("name") or key):
            # The run has already logged the description of this set.
            with logs.muted(logging.INFO), splitting_scenes(options.get("split_scenes", "auto")):
                return build_dataset(
                    with_demo_paths(section),
                    scale=options["scale"],
                    seed=options["manual_seed"],
                    key=key,
                    color=options.get("color", "rgb"),
                    arrays=options.get("arrays"),
                )
    return None


def _pictures(dataset: Any, key: str, size: tuple[int, int], options: Mapping[str, Any]) -> dict[str, np.ndarray]:
    """Return the input and the ground truth of a frame; for a stereo pair, the left view."""
    sample = _sample(dataset, key)
    if "interval" in sample:  # a prediction is compared with a copy of the last frame
        sample = {**sample, "lq": sample["lq"][-1]}
    found = {}
    for kind, entry in (("input", "lq"), ("ground truth", "gt")):
        if entry in sample:
            images = np.asarray(sample[entry])
            image = images[len(images) // 2] if images.ndim == 4 else images
            found[kind] = _shown(image.transpose(1, 2, 0), size, options)
    return found


def _shown(image: np.ndarray, size: tuple[int, int], options: Mapping[str, Any]) -> np.ndarray:
    """Return an image (h, w, c) as a picture of 8 bits and of this size."""
    has_bands = options.get("color") == "bands"
    picture = Image.fromarray(three_bands(image, options["val"].get("show_bands", ()) if has_bands else ()))
    if not has_bands and image.shape[2] < 3:  # two channels are the views of a grey pair
        picture = picture.getchannel(0)
    elif options.get("color") == "gray":
        picture = picture.convert("L")
    return np.atleast_3d(np.asarray(picture.resize(size[::-1], Image.Resampling.BICUBIC)))


def _sample(dataset: Any, key: str) -> Mapping[str, Any]:
    """Return the sample of a frame. vsr's own sets return NumPy arrays, so PyTorch need not be imported."""
    if isinstance(dataset, GreyDataset):  # unwrap it: it needs tensors, and ``_shown`` converts to grey anyway
        dataset = dataset.dataset
    has_arrays = type(dataset).__module__.startswith("vsr.") and isinstance(dataset, ArraySet)
    read = dataset.sample_arrays if has_arrays else dataset.__getitem__
    if key in dataset.keys:
        return read(dataset.keys.index(key))
    clip, _, frame = key.rpartition("/")  # the item is a clip
    number = dataset.keys.index(clip)
    if hasattr(dataset, "frame"):
        names = [dataset.clips.clips[number].frame(i) for i in range(dataset.clips.lengths[number])]
        read_frame = dataset.frame_arrays if has_arrays else dataset.frame
        return read_frame(number, names.index(frame))
    sample = read(number)  # several frames are predicted
    return {**sample, "gt": sample["gt"][sample["frames"].index(frame)]}
