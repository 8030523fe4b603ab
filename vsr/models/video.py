"""Restore videos from windows around each frame, or from whole clips."""

import itertools
from collections import deque
from collections.abc import Callable, Collection, Iterable, Iterator
from typing import Any

import torch
from torch import Tensor

from vsr.data.sample import to_float
from vsr.inference import restore as restore_clip
from vsr.inference.features import with_kept_features
from vsr.inference.tiles import Restorer
from vsr.interfaces import Network, temporal_of, with_defaults
from vsr.models.restoration import Batch, OnFrame, RestorationModel
from vsr.registry import MODELS
from vsr.utils.frame_indices import generate_frame_indices
from vsr.utils.records import Record

PADDING = "reflection_circle"  # as in the windows of test sets


@MODELS.register
class VideoModel(RestorationModel):
    """Video restoration: networks that map a window (b, t, 3, h, w) to its centre frame, or a clip to all its frames.

    Image networks can be used as well: they restore each frame separately. Window networks may train on clips, which
    losses over several frames need: each frame is then restored from the window around it.
    """

    _window_network: Restorer | None = None  # during a validation: the network with cached features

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

    def validate(
        self,
        loader: Iterable[Batch],
        *,
        restore: Callable[[Batch], Tensor] | None = None,
        on_frame: OnFrame | None = None,
        lead: int = 0,
        after_gaps: Collection[str] = (),
    ) -> list[Record]:
        self._window_network = with_kept_features(self.inference_network)  # consecutive windows share frames
        try:
            return super().validate(loader, restore=restore, on_frame=on_frame, lead=lead, after_gaps=after_gaps)
        finally:
            self._window_network = None

    @property
    def streams(self) -> bool:
        val = self.options.val
        if type(self).restore is not VideoModel.restore:  # a subclass has its own way of restoring clips
            return False
        return not val.flip_seq and (val.chunk > 0 or temporal_of(self.network_g) != "clip")

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Restore a share as in the base class; clips that arrive as batches of one frame are processed as streams."""
        for clip, parts in itertools.groupby(batches, _clip_of_one_frame):
            restored = super().restored if clip is None else self._streamed
            yield from restored(parts)

    def _streamed(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        val, waiting = self.options.val, deque[Batch]()

        def frames() -> Iterator[Tensor]:
            for batch in batches:
                waiting.append(batch)
                frame = batch["lq"][0, 0]
                yield frame if frame.dtype == torch.uint8 else to_float(frame)

        for frame in restore_clip(self.inference_network, frames(), precision=val.precision, **self._how()):
            yield waiting.popleft(), frame.float()[None, None]

    def _how(self) -> dict[str, Any]:
        """Return the options for restoring clips."""
        val = self.options.val
        return {
            "chunk": val.chunk,
            "chunk_overlap": val.chunk_overlap,
            "tiling": self.tiling,
            "self_ensemble": val.self_ensemble,
            "device": self.device,
        }

    def restore(self, batch: Batch) -> Tensor:
        val = self.options.val
        whole_clips = temporal_of(self.network_g) == "clip"
        if "frames" not in batch and not whole_clips:  # windows
            whole = None if val.self_ensemble else self._window_network
            return self._restored(batch["lq"], self_ensemble=val.self_ensemble, whole=whole)
        clips = [self._restore_clip(clip, mirrored=val.flip_seq and whole_clips) for clip in batch["lq"]]
        if "frames" not in batch:  # val.center_frame_only
            return torch.stack([clip[len(clip) // 2] for clip in clips])
        return torch.stack(clips) if len(clips) > 1 else clips[0][None]

    def _restore_clip(self, clip: Tensor, *, mirrored: bool) -> Tensor:
        """Restore all frames of a clip (t, 3, h, w); ``mirrored``: append its mirror image, as BasicVSR does."""
        total = len(clip)
        frames = clip.cpu()  # like the result: only the current frames must fit on the device
        restored = restore_clip(
            self.inference_network,
            torch.cat((frames, frames.flip(0))) if mirrored else frames,
            **self._how(),
        )
        return (restored[:total] + restored[total:].flip(0)) / 2 if mirrored else restored


def _clip_of_one_frame(batch: Batch) -> str | None:
    """Return the name of the clip if a batch is a single frame of one, else None."""
    return batch["key"][0] if len(batch.get("frames", ())) == 1 else None
