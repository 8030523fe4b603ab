"""Restore videos from windows around each frame, or from whole clips."""

import itertools
from collections import deque
from collections.abc import Iterable, Iterator

import torch
from torch import Tensor

from vsr.data.sample import to_float
from vsr.inference.restore import stacked
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.restorer import OnDemand
from vsr.registry import MODELS
from vsr.utils.frame_indices import generate_frame_indices

PADDING = "reflection_circle"  # as in the windows of test sets


@MODELS.register
class VideoModel(RestorationModel):
    """Video restoration: networks that map a window (b, t, 3, h, w) to its centre frame, or a clip to all its frames.

    Image networks can be used as well: they restore each frame separately. Window networks may train on clips, which
    losses over several frames need: each frame is then restored from the window around it.
    """

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        network, name, shape = self.network_g, self.options.network_g.type, tuple(sample["lq"].shape)
        temporal = temporal_of(network)
        if len(shape) != 4:
            raise ValueError(
                f"{where}.type: expected a data set of windows or clips (t, 3, h, w) for model_type VideoModel, "
                f"got samples of {shape}. Use one of the Video... data sets, or model_type: ImageModel."
            )
        stated = with_defaults(network, Network, num_frame=None, center_frame_idx=None)
        per_frame = "gt" in sample and sample["gt"].dim() == 4
        clip = train and per_frame  # a window network restores each of its frames
        if clip and temporal == "window" and shape[0] < stated.num_frame:
            raise ValueError(
                f"{where}.num_frame: expected {stated.num_frame} or more, the window of network_g ({name}), got "
                f"{shape[0]}. Use longer clips, or VideoTrainDataset."
            )
        whole_clip = "frames" in sample
        if temporal == "window" and not whole_clip and not clip and shape[0] != stated.num_frame:
            raise ValueError(
                f"{where}.num_frame: expected {stated.num_frame}, the window of network_g ({name}), got {shape[0]}. "
                "Make them equal (data sets for prediction call it input_size)."
            )
        middle_frame = (stated.num_frame if clip and temporal == "window" else shape[0]) // 2
        if temporal == "window" and not whole_clip and stated.center_frame_idx not in (None, middle_frame):
            raise ValueError(
                f"network_g.center_frame_idx: expected {middle_frame}, a window's middle frame, which is the GT, "
                f"got {stated.center_frame_idx}. Remove it."
            )
        middle = temporal == "clip" and not train and self.options.val.center_frame_only
        if temporal != "window" and not per_frame and "gt" in sample and not middle:
            raise ValueError(
                f"{where}.type: expected clips with a GT frame for each LQ frame for {name}, got windows. "
                "Use one of the VideoRecurrent... data sets"
                + (", or val.center_frame_only." if temporal == "clip" and not train else ".")
            )
        val = self.options.val
        for key, value in (("flip_seq", val.flip_seq), ("center_frame_only", val.center_frame_only)):
            if temporal != "clip" and value:
                raise ValueError(f"val.{key}: expected false for {name}, which is not a clip network, got true.")
        super().check_sample(sample, where, train=train)

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        temporal, lq = temporal_of(self.network_g), batch["lq"]
        if temporal == "clip" or (temporal == "window" and batch["gt"].dim() == 4):
            return super().forward(batch)
        if temporal == "window":  # build the window of every frame: (b, t, num_frame, 3, h, w)
            length, num_frame = lq.shape[1], with_defaults(self.network_g, Network).num_frame
            lq = lq[:, [generate_frame_indices(i, length, num_frame, PADDING) for i in range(length)]]
        return {"restored": self.parallel(lq.flatten(0, 1)).unflatten(0, lq.shape[:2])}

    @property
    def streams(self) -> bool:
        val = self.options.val
        if type(self).restore is not VideoModel.restore:  # a subclass has its own way of restoring clips
            return False
        return not val.flip_seq and (val.chunk > 0 or temporal_of(self.network_g) != "clip")

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Restore a share as in the base class; clips that arrive as batches of one frame are processed as streams."""
        waiting = deque[Batch]()

        def frames(clip: Iterable[Batch]) -> Iterator[Tensor]:
            for batch in clip:
                waiting.append(batch)
                yield _bytes_or_floats(batch["lq"][0, 0])

        for name, group in itertools.groupby(batches, _clip_of_one_frame):
            if name is None:
                for batch in group:
                    yield batch, self.restore_at_precision(self._on_demand(batch))
            else:
                for frame in self.runner.stream(frames(group)):
                    yield waiting.popleft(), frame.float()[None, None]

    def restore(self, batch: Batch) -> Tensor:
        whole_clips = temporal_of(self.network_g) == "clip"
        if "frames" not in batch and not whole_clips:  # windows
            return self.runner.run(batch["lq"])
        clips = []
        for clip in (batch.data if isinstance(batch, OnDemand) else batch)["lq"]:
            frames = _bytes_or_floats(clip.cpu())  # like the result: only the current frames must fit on the device
            if self.options.val.flip_seq and whole_clips:  # append the mirror image, as BasicVSR does
                there, back = stacked(self.runner, torch.cat((frames, frames.flip(0)))).chunk(2)
                clips.append((there + back.flip(0)) / 2)
            else:
                clips.append(stacked(self.runner, frames))
        if "frames" not in batch:  # val.center_frame_only
            return torch.stack([clip[len(clip) // 2] for clip in clips])
        return torch.stack(clips) if len(clips) > 1 else clips[0][None]


def _bytes_or_floats(frames: Tensor) -> Tensor:
    return frames if frames.dtype == torch.uint8 else to_float(frames)


def _clip_of_one_frame(batch: Batch) -> str | None:
    """Return the name of the clip if a batch is a single frame of one, else None."""
    return batch["key"][0] if len(batch.get("frames", ())) == 1 else None
