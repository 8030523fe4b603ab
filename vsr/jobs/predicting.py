"""Predict the frames that follow a clip. The input frames are prepared as in the training data set."""

import dataclasses
import functools
import itertools
import logging
from collections import deque
from collections.abc import Iterable, Mapping, Sequence
from typing import Any

import cv2
import numpy as np
import torch
from torch import Tensor, nn

from vsr.data.grey import luma
from vsr.inference import Settings
from vsr.inference.inputs import Moved, device_of
from vsr.inference.prepared import PreparedNetwork, on_device
from vsr.inference.restore import to_array, to_tensor
from vsr.interfaces import name_of, spec_of
from vsr.media.array_settings import array_settings_of
from vsr.media.images import in_groups
from vsr.models.systems.prediction_rollout import Rollout
from vsr.utils.levels import check_finite
from vsr.utils.text import amount
from vsr.weights.trained_with import PredictionSettings

log = logging.getLogger(__name__)

MOST_FRAMES_AHEAD = 1000  # all predicted frames are in memory

OF_PREDICTION = ("frames_ahead", "frame_interval")  # the keywords of ``restore`` for a network that predicts


def predicts(network: object) -> bool:
    """Return whether a network predicts frames, and does not restore them."""
    return getattr(network, "kind", None) == "prediction"


class Predictor:
    """Runs a prediction network on the last frames of a clip.

    Args:
        frames_ahead, frame_interval: Override the values from the training.

    Raises:
        ValueError: One of these is invalid.
    """

    def __init__(
        self, network: Any, settings: Settings, frames_ahead: int | None = None, frame_interval: int | None = None
    ) -> None:
        if frames_ahead is not None and not 1 <= frames_ahead <= MOST_FRAMES_AHEAD:
            raise ValueError(f"--frames-ahead: expected 1 to {MOST_FRAMES_AHEAD}, got {frames_ahead}.")
        if frame_interval is not None and frame_interval < 1:
            raise ValueError(f"--frame-interval: expected 1 or more, got {frame_interval}.")
        self.network: nn.Module = network
        self.trained: PredictionSettings = getattr(network, "prediction_settings", PredictionSettings())
        self.frames_ahead = frames_ahead or self.trained.frames_ahead
        self.interval = frame_interval or self.trained.frame_interval
        self.spec = spec_of(network)
        # One call is too short to gain from a lower precision, and errors grow from frame to frame.
        self._settings = (
            dataclasses.replace(settings, precision="float32") if settings.precision == "auto" else settings
        )

    @property
    def span(self) -> int:
        """The number of frames from the first to the last frame that the network reads, inclusive."""
        return ((self.spec.num_frame or 1) - 1) * self.interval + 1

    def positions(self, frames: int, name: object) -> range:
        """Return the numbers of the frames that the network reads of a clip; raise ValueError if it is too short."""
        if frames < self.span:
            apart = f", {self.interval} frames apart" * (self.interval > 1)
            advice = ", or use --frame-interval 1 if these frames are that far apart already" * (self.interval > 1)
            raise ValueError(
                f"{name}: expected at least {self.span} frames, as {name_of(self.network)} reads the last "
                f"{self.spec.num_frame}{apart}, got {frames}. Use a longer clip{advice}."
            )
        return range(frames - self.span, frames, self.interval)

    def size(self, height: int, width: int) -> tuple[int, int]:
        """Return the height and width at which frames of this size are predicted."""
        # Do not use the spec's fixed_size: in a prediction network, input_size counts frames.
        fixed = getattr(self.network, "fixed_size", (0, 0))
        stated = self.trained.size or (fixed if all(fixed) else None)
        return (stated[0], stated[1]) if stated else (self.spec.valid_side(height), self.spec.valid_side(width))

    def describe(self, height: int, width: int) -> str:
        """Return a log line that describes the prediction from frames of this size."""
        text = f"predicting {amount(self.frames_ahead, 'frame')} from the last {self.spec.num_frame}"
        if self.interval > 1:
            text += f", each {self.interval} frames after the one before"
        new_height, new_width = self.size(height, width)
        if (new_height, new_width) != (height, width):
            text += f"; the frames are resized from {width}x{height} to {new_width}x{new_height} for the network"
        return text

    def __call__(self, frames: Sequence[Tensor], extras: Mapping[str, Any]) -> Tensor:
        """Predict the next frames (n, c, h, w) from the frames at ``positions``, unclamped, on the input's device.

        Args:
            frames: (c, h, w), uint8 or floats in [0, 1].
            extras: The network's extra inputs, batched.
        """
        network = on_device(self.network, self._settings.device)
        device = device_of(network, self._settings.device)
        list(Moved(frames, network, frames[0].device, one_size=True))  # check the frames before they are resized
        size = self.size(*frames[0].shape[-2:])
        x = torch.stack(
            list(Moved((self._as_trained(frame, size) for frame in frames), network, device, one_size=True))
        )
        extras = {name: entry.to(x.device) if isinstance(entry, Tensor) else entry for name, entry in extras.items()}
        prepared = PreparedNetwork(network, self._settings)
        rollout = Rollout.of(self.network, self.trained.test_type)
        with prepared.computing(x):
            predicted = rollout(prepared.twin, x[None], self.frames_ahead, extras).frames[0]
        check_finite(predicted)
        return predicted.float().to(frames[0].device)

    def _as_trained(self, frame: Tensor, size: tuple[int, int]) -> Tensor:
        frame = shrunk(frame, size)
        wanted = self.spec.channels or len(frame)
        if array_settings_of(self.network).bands or {wanted, len(frame)} != {1, 3}:
            if len(frame) != wanted:
                got = len(frame)
                raise ValueError(
                    f"frames: expected {amount(wanted, 'channel')} for {name_of(self.network)}, got {got}."
                )
            return frame
        return luma(frame) if wanted == 1 else frame.expand(3, -1, -1)


def shrunk(frame: Tensor, size: tuple[int, int]) -> Tensor:
    """Resize a frame (c, h, w) by area interpolation, as the data sets for prediction do."""
    if frame.shape[-2:] == size:
        return frame
    values = frame.detach().cpu() if frame.dtype == torch.uint8 else frame.detach().float().cpu()
    resize = functools.partial(cv2.resize, dsize=size[::-1], interpolation=cv2.INTER_AREA)
    return torch.from_numpy(in_groups(resize, values.permute(1, 2, 0).contiguous().numpy())).permute(2, 0, 1)


def extra_at(entries: Sequence[Tensor], source: tuple[int, int], size: tuple[int, int]) -> Tensor:
    """Stack an extra input's entries for the input frames into a batch of one. Maps are resized like the frames."""
    is_map = entries[0].dim() == 3 and entries[0].shape[-2:] == source
    return torch.stack([shrunk(entry, size) if is_map else entry for entry in entries])[None]


def predict_frames(predictor: Predictor, frames: Any, **extras: Any) -> Any:
    """Predict the frames that follow a tensor, an array or an iterable of frames; the result has the same form."""
    if isinstance(frames, Tensor | np.ndarray) and frames.ndim != 4:
        raise ValueError(
            "frames: expected a clip, a tensor (t, c, h, w) or an array (t, h, w, c), for a network that predicts "
            f"frames, got {tuple(frames.shape)}. For an array of grey frames (t, h, w), pass axes='thw'."
        )
    unknown = extras.keys() - predictor.spec.extra_inputs
    if unknown:
        raise ValueError(f"{min(unknown)}: expected an extra input of {name_of(predictor.network)}, which has no such.")
    last = deque(enumerate(frames), predictor.span)
    count = last[-1][0] + 1 if last else 0
    positions = predictor.positions(count, "frames")
    chosen = [frame for _, frame in itertools.islice(last, 0, None, predictor.interval)]
    like = chosen[0] if isinstance(chosen[0], np.ndarray) else None
    tensors = chosen if like is None else list(map(to_tensor, chosen))
    source = tensors[0].shape[-2], tensors[0].shape[-1]
    if predictor.size(*source) != source:
        log.info("%s", predictor.describe(*source))
    batched = {name: _batched(each, count, positions, source, predictor.size(*source)) for name, each in extras.items()}
    predicted = predictor(tensors, batched)
    if isinstance(frames, Tensor):
        return predicted
    results: Iterable[Any] = (to_array(frame, like) for frame in predicted)
    return np.stack(list(results)) if isinstance(frames, np.ndarray) else results


def _batched(entry: Any, count: int, positions: range, source: tuple[int, int], size: tuple[int, int]) -> Any:
    """Return an extra input of ``vsr.restore`` as in training: for the frames that are read, in a batch of one."""
    if isinstance(entry, int | float):
        return torch.tensor([float(entry)])
    if isinstance(entry, np.ndarray) and entry.ndim in (3, 4):
        entry = to_tensor(entry) if entry.ndim == 3 else torch.stack(list(map(to_tensor, entry)))
    if not isinstance(entry, Tensor):
        return entry
    if entry.dim() == 3 and entry.shape[-2:] == source:  # one map serves all frames
        entry = entry.expand(count, -1, -1, -1)
    if not entry.dim() or len(entry) != count:
        return entry
    chosen = extra_at([entry[position] for position in positions], source, size)
    return chosen / 255 if chosen.dtype == torch.uint8 else chosen
