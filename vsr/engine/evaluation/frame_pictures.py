"""Pictures of validations and tests: restored frames, further outputs, and a frame beside its input and its GT."""

from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import default_collate

from vsr.config import Options
from vsr.data.worker_status import prefixed
from vsr.engine.evaluation.sets import LoadedSet
from vsr.inference import AHEAD, BEHIND
from vsr.media.images import write_image
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.validation.inference_parts import OnFrame, frame_keys, on_set
from vsr.reports.file_names import frame_file
from vsr.reports.results import Example, Results, pick_examples
from vsr.reports.saved_frames import read_saved, save_frame, saved_file
from vsr.utils.background import handing_over
from vsr.utils.levels import three_bands, to_levels
from vsr.utils.resize import imresize

PAIR_CHANNELS = (2, 6)  # the channels of a stereo pair with two grey or two RGB views
WAITING_PICTURES = 4  # the queue length of the writer thread


def frame_writer(root: Path, suffix: str | None, eval_set: LoadedSet | None = None) -> OnFrame:
    """Return a function that saves a frame in ``root``, named by its key. A stereo pair becomes KEY_L and KEY_R.

    Args:
        eval_set: The set that the frames belong to. They are saved in the format of its files. None: 8-bit images.
    """
    of_bands = eval_set is not None and eval_set.options.color == "bands"
    if eval_set is not None:
        eval_set.source("")  # cache the file list now, so that the writer thread never calls the user's data set

    def write(key: str, image: np.ndarray) -> None:
        views = {key: image}
        if not of_bands and image.shape[2] in PAIR_CHANNELS:
            left, right = np.split(image, 2, axis=2)
            views = {f"{key}_L": left, f"{key}_R": right}
        for name, view in views.items():
            path = frame_file(root, suffix, name)
            path.parent.mkdir(parents=True, exist_ok=True)
            if eval_set is None:
                write_image(path, view)
            else:
                save_frame(
                    path, view, eval_set.source(key), eval_set.results_reading, eval_set.marks(key, *view.shape[:2])
                )

    return write


@contextmanager
def writing_in_thread(write: OnFrame) -> Iterator[OnFrame]:
    """Yield a function that queues a frame for ``write`` in a background thread. The block waits for all writes."""

    def write_all(frames: Iterator[tuple[str, np.ndarray]]) -> None:
        for key, frame in frames:
            write(key, frame)

    with handing_over(write_all, WAITING_PICTURES, "pictures") as hand_over:
        yield lambda key, frame: hand_over((key, frame.copy()))  # a user's metric may change the original


def output_pictures(model: RestorationModel, batches: Iterable[Batch], name: str) -> Iterator[tuple[str, np.ndarray]]:
    """Yield the key of each frame of these batches, and the picture of the network's output ``name`` for it."""
    views = 2 if model.of_pairs else 1
    with model.restoring_output(name), prefixed("val.save_outputs"):
        for batch, output in model.restored(batches):
            frames = output.reshape(-1, *output.shape[-3:])
            for key, frame in zip(frame_keys(batch), frames, strict=True):
                yield key, output_picture(frame, views)


def output_picture(output: Tensor, views: int = 1) -> np.ndarray:
    """Return an output (c, h, w) as a uint8 picture (h, w, c), grey or RGB for each view.

    Other numbers of channels are averaged. An output with values outside [0, 1] is stretched to that range.
    """
    output = output.float().nan_to_num(0, 0, 0)
    if len(output) % views:
        views = 1
    if len(output) // views not in (1, 3):
        output = output.unflatten(0, (views, -1)).mean(1)
    lowest, highest = output.aminmax()
    if lowest < 0 or highest > 1:
        output = (output - lowest) / (highest - lowest).clamp(min=1e-12)
    return to_levels(output, 8)


def enlarged_input(batch: Batch, model: RestorationModel, *, baseline_frame: int | None) -> Tensor:
    """Upsample the LQ of a prepared batch by antialiased bicubic, to the shape of the model's restored frames.

    Args:
        baseline_frame: For a model that forecasts frames, the index of the LQ frame that is copied as the baseline.
    """
    lq = batch["lq"]
    if "interval" in batch and "frames" in batch:  # several frames are predicted
        last = -1 if baseline_frame is None else baseline_frame
        lq = lq[:, last, None].expand(-1, len(batch["frames"]), -1, -1, -1)
    elif lq.dim() == 5 and "frames" not in batch:  # a window
        shown = lq.shape[1] // 2 if baseline_frame is None else baseline_frame
        lq = lq[:, shown]
    views = 2 if model.of_pairs else 1
    colours = 1 if model.options.color == "gray" else 3
    if not model.of_bands:
        lq = _colour_channels(lq, views, batch["gt"].shape[-3] // views if "gt" in batch else colours)
    frames = lq.flatten(0, -4).cpu()
    if model.enlarges > 1:
        frames = torch.stack([imresize(frame, model.enlarges) for frame in frames])
    return frames.unflatten(0, lq.shape[:-3])


def _colour_channels(lq: Tensor, views: int, colours: int) -> Tensor:
    """Return the colour channels of each view, without extras such as a mask. If too few, repeat the first."""
    of_views = lq.unflatten(-3, (views, -1))
    if of_views.shape[-3] < colours:
        of_views = of_views[..., :1, :, :].repeat_interleave(colours, -3)
    return of_views[..., :colours, :, :].flatten(-4, -3)


def examples_of(eval_set: LoadedSet, model: RestorationModel, results: Results, pictures: Path) -> list[Example]:
    """Return the pictures of a set's best, median and worst frame by the first metric.

    Saved frames are read back; frames that were not saved, which is rare, are restored again.
    """
    values = {record.key: record.metrics for record in results.records}
    first = next(iter(results.definitions), None)
    if not first:
        return []
    examples = []
    for label, key in pick_examples(results.records, first, results.higher_is_better[first]):
        restored = _read_saved(pictures, eval_set, key)
        before, after, target = pictures_of(eval_set, model, key, restored)
        examples.append(Example(label=label, key=key, metrics=values[key], before=before, after=after, target=target))
    return examples


def _read_saved(pictures: Path, eval_set: LoadedSet, key: str) -> np.ndarray | None:
    """Return a saved frame, or both views of a saved pair as six channels; None if it was not saved."""
    for names in ([key], [f"{key}_L", f"{key}_R"]):
        files = [file for name in names if (file := saved_file(pictures, eval_set.options.val.suffix, name))]
        if len(files) == len(names):
            return np.concatenate([read_saved(file, eval_set.results_reading) for file in files], axis=2)
    return None


@torch.no_grad()
def pictures_of(
    eval_set: LoadedSet, model: RestorationModel, key: str, restored: np.ndarray | None = None
) -> tuple[np.ndarray, np.ndarray, np.ndarray | None]:
    """Return the bicubically upsampled input, the restored frame and the ground truth of one record.

    Args:
        key: The key of the record, which names a sample or a frame within a clip.
        restored: The restored frame, if it is already there; None restores it again.

    Returns:
        Three pictures from ``to_show``; the last is None without ground truth.
    """
    with on_set(model, eval_set.rules(model)):
        samples = _samples_of(eval_set, model, key, with_neighbours=restored is None)
        batches = (default_collate([sample]) for sample in samples)
        if restored is None:
            model.inference_network.eval()
            batch, frames = next(pair for pair in model.restored(batches) if _frame_index(pair[0], key) is not None)
            restored = _picture(frames, _frame_index(batch, key) or 0)
        else:
            batch = next(batches)

        index = _frame_index(batch, key) or 0
        prepared = model.prepare(batch)
        target = to_show(_picture(prepared["gt"], index), eval_set.options) if "gt" in prepared else None
        if "frames" in prepared and "interval" not in prepared:  # upsample only the displayed frame of a clip
            prepared["lq"] = prepared["lq"][:, index : index + 1]
    enlarged = enlarged_input(prepared, model, baseline_frame=eval_set.facts.baseline_frame)
    return to_show(_picture(enlarged, 0), eval_set.options), to_show(restored, eval_set.options), target


def _samples_of(eval_set: LoadedSet, model: RestorationModel, key: str, *, with_neighbours: bool) -> Iterator[Any]:
    """Yield the sample of a record. If clips are read by frame, yield that frame, and optionally its neighbours."""
    dataset = eval_set.dataset
    if key in dataset.keys:
        yield dataset[dataset.keys.index(key)]
        return
    clip_name, _, frame_name = key.rpartition("/")
    clip_index = dataset.keys.index(clip_name)
    if not eval_set.reads_by_frame(model):
        yield dataset[clip_index]
        return
    clip = dataset.clips.clips[clip_index]
    position = next(i for i in range(len(clip)) if clip.frame(i) == frame_name)
    frames = range(position, position + 1)
    if with_neighbours:
        frames = range(max(0, position - BEHIND), min(len(clip), position + AHEAD + 1))
    for frame in frames:
        yield dataset.frame(clip_index, frame)


def _frame_index(batch: Batch, key: str) -> int | None:
    """Return the index of the frame with this key in a batch of one sample, or None if the batch lacks it."""
    if "frames" not in batch:
        return 0
    names = [frame[0] for frame in batch["frames"]]
    name = key.rpartition("/")[2]
    return names.index(name) if name in names else None


def _picture(images: Tensor, index: int) -> np.ndarray:
    return to_levels(images.reshape(-1, *images.shape[-3:])[index], 8)


def to_show(frame: np.ndarray, options: Options) -> np.ndarray:
    """Return a frame (h, w, c) as uint8 RGB: three of its bands, or the views of a stereo pair side by side."""
    if options.color == "bands":
        return three_bands(frame, options.val.show_bands)
    if frame.shape[2] in PAIR_CHANNELS:
        frame = np.concatenate(np.split(frame, 2, axis=2), axis=1)
    return three_bands(frame)
