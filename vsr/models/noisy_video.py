"""Learn to denoise a video from the video alone.

The noise of a camera is new in each frame. So a neighbouring frame is a target whose noise the network cannot predict,
if the network does not see that frame. The best that it can do is to output the clean picture (Ehret et al., CVPR 2019;
Dewil et al., WACV 2021). A sample of nine frames, for a network that takes five:

    frame     -4 -3 -2 -1  0  1  2  3  4
    network    x  x        x        x  x
    targets          x  x     x  x

Shapes: b batch, t frames of a sample, n targets of a sample, c channels, h w size of a frame.
"""

import logging
from collections.abc import Mapping
from typing import Any, NamedTuple

import torch
from torch import Tensor

from vsr.archs.matching_flow import box_mean, far_flow
from vsr.config import Options
from vsr.interfaces import NetworkSpec, OwnMetric, outputs_of, spec_of
from vsr.models.restoration import Batch
from vsr.models.support.inference_parts import Totals
from vsr.models.video import VideoModel
from vsr.ops.warp import flow_warp
from vsr.processes import dist
from vsr.registry import MODELS

log = logging.getLogger(__name__)

SIDE = 7  # of the squares in which an error shows whether the flow is right
TYPICAL = 0.25  # the quantile of the local errors that is taken for noise alone
UNCHANGED = (0.5 / 255) ** 2  # a squared difference below this is no noise: black bars, or blocks that a codec copied
REPEATED = 0.1  # of the usual squared difference between frames: a frame that differs less repeats another one
MEASURED_SIDE = 512  # a validation measures at most this square in the middle of a frame
CLEAR_GAIN = 0.1  # of the neighbour error; a network gains up to 0.07 by smoothing clean footage
HARM = -0.05
_FOR = "for model_type NoisyVideoModel"


class Targets(NamedTuple):
    """The neighbouring frames of some samples. Each tensor is (b n, ., h, w)."""

    frames: Tensor
    flow: Tensor  # warps the centre frame onto the target
    change: Tensor  # the local squared difference between the target and the warped centre frame
    usable: Tensor  # whether a pixel shows the centre frame again, with other noise


def split(samples: Tensor, num_frame: int) -> tuple[Tensor, Tensor]:
    """Divide samples (b, t, c, h, w) into the ``num_frame`` frames that the network sees, and the n targets."""
    centre = samples.shape[1] // 2
    outer = num_frame // 2
    inner = centre - outer
    first, before, middle, after, last = samples.split((outer, inner, 1, inner, outer), 1)
    return torch.cat((first, middle, last), 1), torch.cat((before, after), 1)


def targets_of(samples: Tensor, num_frame: int) -> Targets:
    """Align the centre frames of samples (b, t, c, h, w) with their targets."""
    seen, neighbours = split(samples, num_frame)
    frames = neighbours.flatten(0, 1)
    centres = seen[:, num_frame // 2].repeat_interleave(neighbours.shape[1], 0)
    flow = far_flow(frames, centres)
    change = local_error(flow_warp(centres, flow, "bicubic", "border") - frames)

    is_inside = flow_warp(torch.ones_like(change), flow) > 0.99
    is_repeated = repeats(neighbours, seen, samples).reshape(-1, 1, 1, 1)
    return Targets(frames, flow, change, usable=is_inside & (change > UNCHANGED) & ~is_repeated)


def repeats(neighbours: Tensor, seen: Tensor, samples: Tensor) -> Tensor:
    """Return which targets (b, n) repeat a frame that the network sees. It would learn to copy their noise."""
    usual = samples.mean(2).diff(dim=1).square().mean((1, 2, 3))
    differences = neighbours.mean(2)[:, :, None] - seen.mean(2)[:, None]
    nearest = differences.square().mean((3, 4)).amin(2)
    return nearest < REPEATED * usual[:, None]


def residual_of(restored: Tensor, targets: Targets) -> Tensor:
    """Return how restored frames (b, c, h, w) differ from each of their targets.

    The restored frame moves, and the target stays. Interpolation blurs, and a blurred target would teach blurring.
    """
    for_each_target = restored.repeat_interleave(len(targets.frames) // len(restored), 0)
    return flow_warp(for_each_target, targets.flow, "bicubic", "border") - targets.frames


def trust(error: Tensor, targets: Targets) -> Tensor:
    """Return the weight of each pixel of the targets, from 0 to 1, for their ``local_error``."""
    usable_errors = error.where(targets.usable, torch.nan)
    noise = usable_errors[..., ::4, ::4].nanquantile(TYPICAL).nan_to_num(UNCHANGED).clamp(min=UNCHANGED)
    is_aligned = (noise / error).clamp(max=1)  # more than noise: wrong flow, an occlusion or a cut
    is_new = (targets.change / noise).clamp(max=1)  # less than noise: a codec has copied some of it
    return targets.usable * (is_aligned * is_new).square()


def local_error(difference: Tensor) -> Tensor:
    """Return the mean squared difference of brightness around each pixel, (b, 1, h, w)."""
    squared = difference.mean(1, keepdim=True).square()
    return box_mean(squared, SIDE) / box_mean(torch.ones_like(squared[:1]), SIDE)


@MODELS.register
class NoisyVideoModel(VideoModel):
    """Trains a denoiser on noisy video without clean frames: the neighbours of a frame are its targets.

    The data sets have only LQ. Their windows are longer than that of the network, and the further frames are the
    targets. An image network sees only the centre frame.
    """

    own_objective = True
    own_metrics = {  # noqa: RUF012 (never changed)
        "neighbour_error": OwnMetric(
            "RMS difference from the aligned neighbouring frames, which the network has not seen, in levels of 255; "
            "most of it is their own noise",
            higher_is_better=False,
        ),
        "input_error": OwnMetric("neighbour_error of the noisy frame itself", higher_is_better=False),
    }

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        seen, _ = split(batch["lq"], self._num_frame)
        return outputs_of(self.parallel(self._as_input(seen)))

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        targets = targets_of(batch["lq"], self._num_frame)
        residual = residual_of(outputs["restored"], targets)
        weight = trust(local_error(residual.detach()), targets)
        # The square, because the mean of the noise is 0. Its median, which L1 finds, is not 0 in the dark.
        neighbours = (weight * residual.square()).mean()
        return {"neighbours": neighbours} | super().losses(outputs, batch, step)

    def restore(self, batch: Batch) -> Tensor:
        """Restore the centre frame from the frames next to it, as `vsr restore` does."""
        samples = batch["lq"]
        first = (samples.shape[1] - self._num_frame) // 2
        return self.runner.run(self._as_input(samples[:, first : first + self._num_frame]))

    @property
    def _num_frame(self) -> int:
        """The number of frames that the network takes."""
        return spec_of(self.network_g).num_frame or 1

    def _as_input(self, windows: Tensor) -> Tensor:
        return windows[:, 0] if spec_of(self.network_g).temporal == "image" else windows

    # ---------------------------------------------------------------- validation without GT

    def own_values(self, restored: Tensor, batch: Batch) -> Mapping[str, Any]:
        samples = _middle(batch["lq"], MEASURED_SIDE)
        seen, _ = split(samples, self._num_frame)
        targets = targets_of(samples, self._num_frame)
        weight = trust(targets.change, targets)  # not of the result, so that all checkpoints get the same weights
        total_weight = weight.sum().clamp(min=1e-6)  # 0 for a picture that stands still, and has no noise

        def error_of(centre: Tensor) -> Tensor:
            squared = residual_of(centre, targets).square().mean(1, keepdim=True)
            return 255 * ((weight * squared).sum() / total_weight).sqrt()

        # ``restored`` has seen the targets, so the network runs again.
        result = self.runner.run(self._as_input(seen)).to(samples).clamp(0, 1)
        return {"neighbour_error": error_of(result), "input_error": error_of(seen[:, self._num_frame // 2])}

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        """Log whether the network has learned to remove noise."""
        before = totals["input_error"]
        gain = 1 - totals["neighbour_error"] / before if before else 0.0
        if dist.is_main():
            _log_gain(set_name, gain)
        return {"neighbour_gain": gain}

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        super().check_sample(sample, where, train=train)
        check_noisy_sample(sample, where, spec_of(self.network_g), self.options)


def _log_gain(set_name: str, gain: float) -> None:
    if gain >= CLEAR_GAIN:
        # The input differs from a neighbour by the noise of both, and a clean frame only by that of the neighbour.
        log.info(
            "%s: the training has helped: neighbour_error is %.1f %% below that of the input. Removing all noise "
            "gives about 29 %%",
            set_name, 100 * gain,
        )  # fmt: skip
        return
    cause = "there is little or nothing to learn: the footage is nearly clean, or its noise is the same in each frame"
    if gain < HARM:
        cause = "the network does harm: train longer, or lower train.optim_g.lr"
    log.info(
        "%s: no clear gain so far: neighbour_error is %.1f %% %s that of the input. If it stays so, %s",
        set_name, 100 * abs(gain), "below" if gain >= 0 else "above", cause,
    )  # fmt: skip


def _middle(frames: Tensor, side: int) -> Tensor:
    top, left = (max(0, length - side) // 2 for length in frames.shape[-2:])
    return frames[..., top : top + side, left : left + side]


def check_noisy_sample(sample: Batch, where: str, spec: NetworkSpec, options: Options) -> None:
    """Raise ValueError unless a sample of the data set ``where`` holds the network's window, and targets within it."""
    _check_network(spec, options)
    if "frames" in sample:
        raise ValueError(f"{where}.type: expected windows {_FOR}, got whole clips. Use VideoTestDataset.")
    if extra := [name for name in spec.extra_inputs if name in sample]:
        raise ValueError(
            f"{where}: expected only frames as the input of network_g {_FOR}, got also {', '.join(extra)}. Remove "
            "that from the data set, or use a network that takes only frames."
        )
    window = spec.num_frame or 1
    length = len(sample["lq"])
    if length <= window or length % 2 == 0:
        raise ValueError(
            f"{where}.num_frame: expected an odd number above {window} {_FOR}, got {length}. The network takes "
            f"{window}, and the others are its targets. Set it to {window + 4}."
        )


def _check_network(spec: NetworkSpec, options: Options) -> None:
    name = options.network_g.type
    if spec.temporal == "clip":
        raise ValueError(
            f"network_g.type: expected a network for windows or single images {_FOR}, got {name}, which would see its "
            "targets. Use LKVSR or EDVR."
        )
    if options.scale != 1:
        raise ValueError(
            f"scale: expected 1 {_FOR}, whose targets are as large as its input, got {options.scale}. Take a network "
            "of scale 1, such as LKVSR with scale: 1, or EDVR with hr_in: true and with_predeblur: true."
        )
    window = spec.num_frame or 1
    if window % 2 == 0 or spec.center_frame_idx not in (None, window // 2):
        raise ValueError(
            f"network_g: expected a network that restores the middle frame of an odd window {_FOR}, got {name} with "
            "another one. Make num_frame odd, and remove center_frame_idx."
        )
