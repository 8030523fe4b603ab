"""Restore videos from windows around each frame, or from whole clips."""

import itertools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.data.sample import to_float
from vsr.inference.restore import stacked
from vsr.interfaces import has_frames, has_own_objective, outputs_of, spec_of
from vsr.interfaces.network_io import flow_there_and_back, is_clip_flow
from vsr.interfaces.network_spec import FLOW
from vsr.models.extra_inputs import of_clip, per_frame
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.sample_checks import check_fits_network, check_is_video
from vsr.models.step.pieces import Carry, Piece, check_carries, split_clips
from vsr.models.validation.inference_parts import OnDemand
from vsr.registry import MODELS
from vsr.utils.frame_indices import generate_frame_indices
from vsr.weights.build import state_temporal_by_sample
from vsr.weights.model_class import replaces

PADDING = "reflection_circle"  # as in the windows of test sets
TRIED_FRAMES = 4  # this many frames of a whole clip are used to detect the input format of a user's network


@MODELS.register
class VideoModel(RestorationModel):
    """Video restoration: networks that map a window (b, t, 3, h, w) to its centre frame, or a clip to all its frames.

    Image networks can be used as well: they restore each frame separately. Window networks may train on clips, which
    losses over several frames need: each frame is then restored from the window around it.
    """

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        spec = self.network_spec
        if self._carry:  # a piece of a long clip, which continues from the state of the previous piece
            return outputs_of(self._carry.run(self.network_g, batch["lq"], self.extra_inputs_of(batch)))
        if spec.temporal == "clip":  # as BasicVSR: a clip in, all its frames out
            return super().forward(batch)
        if spec.temporal == "window" and _is_one_window(batch, spec.num_frame):
            return super().forward(batch)  # as EDVR: a window in, its centre frame out

        # An image network or a window network trains on clips.
        # Their frames become one batch, each alone or with the window around it.
        lq = batch["lq"]
        clips, length = lq.shape[:2]
        windows = None
        if spec.temporal == "window" and spec.num_frame is not None:
            windows = [generate_frame_indices(i, length, spec.num_frame, PADDING) for i in range(length)]
        inputs = per_frame({"lq": lq, **self.extra_inputs_of(batch)}, lq, windows)
        frames = inputs.pop("lq")
        outputs = outputs_of(self.parallel(frames, **inputs))
        return {name: _as_clips(output, clips, length) for name, output in outputs.items()}

    def restore(self, batch: Batch) -> Tensor:
        is_window = "frames" not in batch  # only whole clips name their frames
        if is_window and spec_of(self.network_g).temporal != "clip":
            return self.runner.run(batch["lq"], extras=self.extra_inputs_of(batch))

        self.applied_methods |= {"chunk", "flip_seq"}
        # Clips stay on the host, like the result: only the current frames must fit on the device.
        on_host = batch.data if isinstance(batch, OnDemand) else batch
        lq = on_host["lq"]
        extras = self.extra_inputs_of(on_host)
        names = on_host["key"] if "key" in on_host else [""] * len(lq)
        clips = []
        for index, clip in enumerate(lq):
            clips.append(self._restore_clip(clip, of_clip(extras, lq, index), names[index]))
        if is_window:  # val.center_frame_only
            return torch.stack([clip[len(clip) // 2] for clip in clips])
        if len(clips) == 1:
            return clips[0][None]  # stack would copy it
        return torch.stack(clips)

    def _restore_clip(self, clip: Tensor, extras: Mapping[str, Any], name: str) -> Tensor:
        """Restore frames (t, c, h, w); with val.flip_seq also in reverse, and average both results as BasicVSR does."""
        frames = _bytes_or_floats(clip.cpu())
        also_reversed = self.options.val.flip_seq and spec_of(self.network_g).temporal == "clip"
        if not also_reversed:
            return stacked(self.runner, frames, extras, name=name)

        mirrored = dict(extras)
        for entry_name, entry in extras.items():
            if has_frames(entry, frames):
                mirrored[entry_name] = _there_and_back(entry)
        if is_clip_flow(extras.get(FLOW), frames[None]):
            mirrored[FLOW] = flow_there_and_back(extras[FLOW])
        there, back = stacked(self.runner, _there_and_back(frames), mirrored, name=name).chunk(2)
        return (there + back.flip(0)) / 2

    # ---------------------------------------------------------------- training on long clips, piece by piece

    def piece_frames(self, step: int) -> int:
        """Return the number of frames through which gradients flow in ``step``; 0: all frames of a clip.

        Each piece of that length gets its own forward and backward pass. The network carries its state from one piece
        to the next, and the step updates the weights once, after the last piece.
        """
        return 0

    def _pieces(self, batch: Batch, step: int) -> Iterator[Piece]:
        frames = self.piece_frames(step)
        name = type(self).__name__
        if not isinstance(frames, int) or frames < 0:
            raise ValueError(f"model_type {name}: expected 0 or more frames from piece_frames, got {frames!r}.")
        if not frames:
            self._carry = None  # a step that has failed may have left one
            yield Piece(batch)
            return
        check_carries(self.network_g, self.options.network_g.type)
        self._carry = carry = Carry()
        for number, piece in enumerate(split_clips(batch, frames), start=1):
            yield piece
            if carry.calls != number:
                raise ValueError(
                    f"model_type {name}: expected one call of super().forward(batch) for each piece, which carries "
                    f"the state, got {carry.calls - number + 1}. Call it once in forward."
                )
        self._carry = None

    # ---------------------------------------------------------------- long clips, frame by frame

    @property
    def streams(self) -> bool:
        if type(self).restore is not VideoModel.restore or replaces(self, "prepare", "arranged"):
            return False  # a subclass has its own way of restoring clips, or changes them first
        if self.own_metrics:
            return False  # ``own_values`` gets whole clips
        val = self.options.val
        if val.flip_seq:
            return False
        return val.chunk > 0 or spec_of(self.network_g).temporal != "clip"

    def restored(self, batches: Iterable[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Restore a share as in the base class; clips that arrive as batches of one frame are processed as streams."""
        for clip_name, group in itertools.groupby(batches, _clip_of_one_frame):
            if clip_name is not None and self.streams:
                yield from self._stream(group)
            else:
                yield from super().restored(group)

    def _stream(self, batches: Iterator[Batch]) -> Iterator[tuple[Batch, Tensor]]:
        """Restore a clip that arrives as batches of one frame. Only batches that await their result stay in memory."""
        self.applied_methods.add("chunk")
        first = next(batches)
        extras = self.extra_inputs_of(first)
        waiting = deque[Batch]()  # the batches whose frames are not restored yet
        # An extra input that changes from frame to frame reaches the runner through a queue.
        queues = {name: deque[Any]() for name in extras if _of_its_frame(first, name) is not None}

        def frames() -> Iterator[Tensor]:
            for batch in itertools.chain([first], batches):
                waiting.append(batch)
                for name, queue in queues.items():
                    queue.append(_of_its_frame(batch, name))
                yield _bytes_or_floats(batch["lq"][0, 0])

        # The runner takes each frame before its extra inputs, so a queue is never empty.
        extras |= {name: _popping(queue) for name, queue in queues.items()}
        clip_name = _clip_of_one_frame(first) or ""
        for frame in self.runner.stream(frames(), extras, name=clip_name):
            yield waiting.popleft(), frame.float()[None, None]  # a batch of one clip of one frame

    # ---------------------------------------------------------------- checks

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        check_is_video(sample, where)
        self._state_temporal_by(sample, train=train)
        method = "forward" if train else "restore"
        has_own_method = getattr(type(self), method) is not getattr(VideoModel, method)
        picks_frames = has_own_method and has_own_objective(type(self))  # further frames may be its targets
        check_fits_network(sample, where, self.network_g, self.options, train=train, picks_frames=picks_frames)
        super().check_sample(sample, where, train=train)

    def _state_temporal_by(self, sample: Batch, *, train: bool) -> None:
        """Infer ``temporal`` of a user's network from a sample, if the CPU trial failed (no GPU, or wrong size)."""
        is_window = "gt" in sample and sample["gt"].dim() == 3
        frames = sample["lq"] if train or is_window else sample["lq"][:TRIED_FRAMES]
        calls_network_itself = replaces(self, "forward", "restore", "prepare", "arranged", "train_step", "feed_data")
        for network in (self.network_g, self.network_ema):
            if network is not None:
                state_temporal_by_sample(network, frames, is_window=is_window, may_guess=not calls_network_itself)
        self.network_spec = spec_of(self.network_g)


def _is_one_window(batch: Batch, num_frame: int | None) -> bool:
    """Return whether the samples of a batch are windows, and not clips. Without GT, only their length shows it."""
    if "gt" in batch:
        return bool(batch["gt"].dim() == 4)
    return bool(batch["lq"].shape[1] == num_frame)


def _there_and_back(frames: Tensor) -> Tensor:
    frames = _bytes_or_floats(frames)  # torch cannot flip uint16
    return torch.cat((frames, frames.flip(0)))


def _of_its_frame(batch: Batch, name: str) -> Tensor | None:
    """Return an entry's value for the single frame of a batch, or None if the entry is constant over the clip."""
    entry: Tensor = batch[name]
    if has_frames(entry, batch["lq"], batched=True):
        return entry[0, 0]
    if name == FLOW and isinstance(entry, Tensor) and entry.dim() == 6 and entry.shape[2] == 1:
        return entry[0, :, 0]  # see ``VideoRecurrentTestDataset.frame``
    return None


def _popping(queue: deque[Tensor]) -> Iterator[Tensor]:
    while queue:
        yield queue.popleft()


def _as_clips(output: Any, clips: int, length: int) -> Any:
    """Reshape an output from (clips * length, ...) to (clips, length, ...). Leave others, such as a penalty."""
    if isinstance(output, Tensor) and output.dim() > 0 and len(output) == clips * length:
        return output.unflatten(0, (clips, length))
    return output


def _bytes_or_floats(frames: Tensor) -> Tensor:
    return frames if frames.dtype == torch.uint8 else to_float(frames)


def _clip_of_one_frame(batch: Batch) -> str | None:
    """Return the name of the clip if a batch is a single frame of one, else None."""
    if len(batch.get("frames", ())) != 1:
        return None
    name: str = batch["key"][0]
    return name
