"""Restore videos from windows around each frame, or from whole clips."""

import itertools
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from typing import Any

import torch
from torch import Tensor

from vsr.data.sample import to_float
from vsr.inference.restore import stacked
from vsr.interfaces import has_frames, outputs_of, spec_of
from vsr.models.restoration import Batch, RestorationModel
from vsr.models.support.extra_inputs import of_clip, per_frame
from vsr.models.support.inference_parts import OnDemand
from vsr.models.support.own_code import replaces
from vsr.network_io import flow_there_and_back, flows_among, is_clip_flow
from vsr.network_spec import FLOW
from vsr.registry import MODELS
from vsr.utils.frame_indices import generate_frame_indices
from vsr.weights.input_kind import state_temporal_by_sample

PADDING = "reflection_circle"  # as in the windows of test sets


@MODELS.register
class VideoModel(RestorationModel):
    """Video restoration: networks that map a window (b, t, 3, h, w) to its centre frame, or a clip to all its frames.

    Image networks can be used as well: they restore each frame separately. Window networks may train on clips, which
    losses over several frames need: each frame is then restored from the window around it.
    """

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        shape = tuple(sample["lq"].shape)
        if len(shape) != 4:
            raise ValueError(
                f"{where}.type: expected a data set of windows or clips (t, 3, h, w) for model_type VideoModel, "
                f"got samples of {shape}. Use one of the Video... data sets, or model_type: ImageModel."
            )
        if "interval" in sample and "frames" in sample:
            raise ValueError(
                f"{where}.frames_ahead: expected 1 for model_type VideoModel, got {len(sample['frames'])}. Use "
                "model_type: PredictionModel."
            )
        if train:
            self._state_temporal_by(sample)
        temporal = spec_of(self.network_g).temporal
        if temporal == "window":
            self._check_window(sample, where, train=train)
        else:
            self._check_clip(sample, where, train=train)
        val = self.options.val
        for key, value in (("flip_seq", val.flip_seq), ("center_frame_only", val.center_frame_only)):
            if temporal != "clip" and value:
                name = self.options.network_g.type
                raise ValueError(f"val.{key}: expected false for {name}, which is not a clip network, got true.")
        self._check_flows(sample, where, train=train)
        super().check_sample(sample, where, train=train)

    def _check_flows(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check that the flows of a sample mean what the network takes: those of a window, or those of a clip."""
        spec = spec_of(self.network_g)
        name = self.options.network_g.type
        taken = {entry: sample[entry] for entry in spec.extra_inputs if entry in sample}
        for entry in flows_among(taken, spec.flow_inputs):
            flow = taken[entry]
            of_clip = entry == FLOW and flow.dim() == 5
            if of_clip and spec.temporal != "clip":
                raise ValueError(
                    f"{where}.type: expected windows with the flows from their centre for {name}, which is not a clip "
                    f"network, got the flows of a clip. Use {'VideoTrainDataset' if train else 'VideoTestDataset'}."
                )
            if of_clip or train or spec.temporal != "clip":
                continue
            if entry == FLOW and "frames" not in sample and not flow[len(flow) // 2].any():
                raise ValueError(
                    f"{where}.type: expected clips with the flows between their frames for {name}, got windows with "
                    "the flows from their centre. Use VideoRecurrentTestDataset."
                )
            if self.options.val.flip_seq:
                raise ValueError(
                    f"val.flip_seq: expected false with the flow '{entry}', got true: an entry for each frame does not "
                    "say to which frame it leads, so it cannot be reversed. Set it to false, or use dataroot_flow."
                )

    def _state_temporal_by(self, sample: Batch) -> None:
        """Find out what a user's network takes if the trial on the CPU could not: it may need a GPU, or other sizes."""
        for network in (self.network_g, self.network_ema):
            if network is not None:
                state_temporal_by_sample(network, to_float(sample["lq"]))
        self.network_spec = spec_of(self.network_g)

    def _check_window(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check a sample for a window network: a window, a clip to train on, or a whole clip to restore."""
        spec = spec_of(self.network_g)
        name = self.options.network_g.type
        if spec.num_frame is None:
            raise ValueError(f"network_g: expected num_frame, the length of the window of {name}, got none. Set it.")
        length = len(sample["lq"])
        trains_on_clip = train and _has_gt_for_each_frame(sample)
        if trains_on_clip and length < spec.num_frame:
            raise ValueError(
                f"{where}.num_frame: expected {spec.num_frame} or more, the window of network_g ({name}), got "
                f"{length}. Use longer clips, or VideoTrainDataset."
            )
        if "frames" in sample:
            return
        if not trains_on_clip and length != spec.num_frame:
            raise ValueError(
                f"{where}.num_frame: expected {spec.num_frame}, the window of network_g ({name}), got {length}. "
                "Make them equal (data sets for prediction call it input_size)."
            )
        middle = spec.num_frame // 2
        if spec.center_frame_idx not in (None, middle):
            raise ValueError(
                f"network_g.center_frame_idx: expected {middle}, a window's middle frame, which is the GT, "
                f"got {spec.center_frame_idx}. Remove it."
            )

    def _check_clip(self, sample: Batch, where: str, *, train: bool) -> None:
        """Check a sample for a network that restores every frame that it gets."""
        if "gt" not in sample or _has_gt_for_each_frame(sample):
            return
        can_measure_centre = spec_of(self.network_g).temporal == "clip" and not train
        if can_measure_centre and self.options.val.center_frame_only:
            return
        advice = "Use one of the VideoRecurrent... data sets"
        if can_measure_centre:
            advice += ", or val.center_frame_only"
        if not hasattr(self.network_g, "temporal"):
            advice += "; or, if the network takes windows, give it the attributes temporal = 'window' and num_frame"
        raise ValueError(
            f"{where}.type: expected clips with a GT frame for each LQ frame for {self.options.network_g.type}, "
            f"got windows. {advice}."
        )

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        spec = self.network_spec
        if spec.temporal == "clip" or (spec.temporal == "window" and batch["gt"].dim() == 4):
            return super().forward(batch)

        # The frames of the clips become one batch, each alone or with the window around it.
        lq = batch["lq"]
        clips, length = lq.shape[:2]
        windows = None
        if spec.temporal == "window" and spec.num_frame is not None:
            windows = [generate_frame_indices(i, length, spec.num_frame, PADDING) for i in range(length)]
        inputs = per_frame({"lq": lq, **self.extra_inputs_of(batch)}, lq, windows)
        outputs = outputs_of(self.parallel(inputs.pop("lq"), **inputs))
        return {name: _as_clips(output, clips, length) for name, output in outputs.items()}

    @property
    def streams(self) -> bool:
        if type(self).restore is not VideoModel.restore or replaces(self, "prepare", "arranged"):
            return False  # a subclass has its own way of restoring clips, or changes them first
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
        """Restore a clip from batches of one frame each, and keep only those that the runner still needs."""
        self.applied_methods.add("chunk")
        first = next(batches)
        extras = self.extra_inputs_of(first)
        waiting = deque[Batch]()  # for their restored frames
        queues = {name: deque[Any]() for name in extras if _of_its_frame(first, name) is not None}

        def frames() -> Iterator[Tensor]:
            for batch in itertools.chain([first], batches):
                waiting.append(batch)
                for name, queue in queues.items():
                    queue.append(_of_its_frame(batch, name))
                yield _bytes_or_floats(batch["lq"][0, 0])

        # The runner takes each frame before its extra inputs, so a queue is never empty.
        extras |= {name: _popping(queue) for name, queue in queues.items()}
        for frame in self.runner.stream(frames(), extras, name=_clip_of_one_frame(first) or ""):
            yield waiting.popleft(), frame.float()[None, None]

    def restore(self, batch: Batch) -> Tensor:
        is_window = "frames" not in batch
        if is_window and spec_of(self.network_g).temporal != "clip":
            return self.runner.run(batch["lq"], extras=self.extra_inputs_of(batch))

        self.applied_methods |= {"chunk", "flip_seq"}
        # Clips stay on the host, like the result: only the current frames must fit on the device.
        on_host = batch.data if isinstance(batch, OnDemand) else batch
        lq = on_host["lq"]
        extras = self.extra_inputs_of(on_host)
        names = on_host["key"] if "key" in on_host else [""] * len(lq)
        clips = [self._restore_clip(lq[index], of_clip(extras, lq, index), names[index]) for index in range(len(lq))]
        if is_window:  # val.center_frame_only
            return torch.stack([clip[len(clip) // 2] for clip in clips])
        if len(clips) == 1:
            return clips[0][None]  # stack would copy it
        return torch.stack(clips)

    def _restore_clip(self, clip: Tensor, extras: Mapping[str, Any], name: str) -> Tensor:
        """Restore frames (t, c, h, w); with val.flip_seq also in reverse, and average both results as BasicVSR does."""
        frames = _bytes_or_floats(clip.cpu())
        if not (self.options.val.flip_seq and spec_of(self.network_g).temporal == "clip"):
            return stacked(self.runner, frames, extras, name=name)
        mirrored = {name: _there_and_back(entry) for name, entry in extras.items() if has_frames(entry, frames)}
        if is_clip_flow(extras.get(FLOW), frames[None]):
            mirrored[FLOW] = flow_there_and_back(extras[FLOW])
        there, back = stacked(self.runner, _there_and_back(frames), {**extras, **mirrored}, name=name).chunk(2)
        return (there + back.flip(0)) / 2


def _there_and_back(frames: Tensor) -> Tensor:
    frames = _bytes_or_floats(frames)  # torch cannot flip uint16
    return torch.cat((frames, frames.flip(0)))


def _of_its_frame(batch: Batch, name: str) -> Tensor | None:
    """Return what an entry has for the only frame of a batch; None if it is the same for all frames of the clip."""
    entry: Tensor = batch[name]
    if has_frames(entry, batch["lq"], batched=True):
        return entry[0, 0]
    if name == FLOW and isinstance(entry, Tensor) and entry.dim() == 6 and entry.shape[2] == 1:
        return entry[0, :, 0]  # see ``VideoRecurrentTestDataset.frame``
    return None


def _popping(queue: deque[Tensor]) -> Iterator[Tensor]:
    while queue:
        yield queue.popleft()


def _has_gt_for_each_frame(sample: Batch) -> bool:
    return "gt" in sample and sample["gt"].dim() == 4


def _as_clips(output: Any, clips: int, length: int) -> Any:
    """Give an output for a batch of frames the axes of the clips; other outputs, such as a penalty, stay."""
    if isinstance(output, Tensor) and output.dim() > 0 and len(output) == clips * length:
        return output.unflatten(0, (clips, length))
    return output


def _bytes_or_floats(frames: Tensor) -> Tensor:
    return frames if frames.dtype == torch.uint8 else to_float(frames)


def _clip_of_one_frame(batch: Batch) -> str | None:
    """Return the name of the clip if a batch is a single frame of one, else None."""
    return batch["key"][0] if len(batch.get("frames", ())) == 1 else None
