"""Learn to denoise a video from the video alone.

The noise of a camera is new in each frame. So a neighbouring frame is a target whose noise the network cannot predict,
if the network does not see that frame. The best that it can do is to output the clean picture (Ehret et al., CVPR 2019;
Dewil et al., WACV 2021). A sample of nine frames, for MergeNet:

    frame     -4 -3 -2 -1  0  1  2  3  4
    network    x  x  x     x     x  x  x
    targets             x     x

Such targets never show what only frame 0 has, so alone they would teach the network to erase it. Therefore its inputs
get flashes, and it must return those of frame 0.

Nor do they show the detail of frame 0 that no flow aligns, such as leaves and spray. For MergeNet with ``keep_detail``,
the training measures the noise, and adds to each target the detail of frame 0 that is stronger than the noise.

Shapes: b batch, t frames of a sample, c channels, h w size of a frame.
"""

import logging
from collections.abc import Mapping
from typing import Any

from torch import Tensor

from vsr.archs.merge_net import USUAL_NOISE, MergeNet
from vsr.archs.noise_spectrum import NoiseSpectrum
from vsr.config import Options
from vsr.interfaces import NetworkSpec, OwnMetric, outputs_of, spec_of
from vsr.models.restoration import Batch
from vsr.models.systems.noisy_targets import Targets, discs, middle, random_flashes, split, targets_of, with_detail
from vsr.models.validation.inference_parts import Totals
from vsr.models.video import VideoModel
from vsr.processes import dist
from vsr.registry import MODELS

log = logging.getLogger(__name__)

FEWEST_TARGETS = 2
MEASURED_SIZE = (512, 512)  # a validation measures at most this part in the middle of a frame
FLASHING_SIZE = (128, 128)  # and plants flashes in this one
LEAST_TRUST = 0.01  # the mean weight of the pixels below which a sample gives no value
FLASHES = {"flash_kept": 5, "faint_flash_kept": 1}  # their heights, in standard deviations of the noise
CLEAR_GAIN = 0.1  # least relative fall of neighbour_error; smoothing clean footage already gives up to 0.07
ERASED = 0.75  # a flash of five times the noise counts as erased if it keeps less than this share of its height
_FOR = "for model_type NoisyVideoModel"


@MODELS.register
class NoisyVideoModel(VideoModel):
    """Trains a denoiser on noisy video without clean frames: the neighbours of a frame are its targets.

    The data sets have only LQ. MergeNet trains without the two neighbours of the centre frame, which are the targets.
    Any other network needs samples that are longer than its window, and the further frames are the targets. An image
    network sees only the centre frame.
    """

    own_objective = True
    own_metrics = {  # noqa: RUF012 (never changed)
        "neighbour_error": OwnMetric(
            "RMS difference from the aligned neighbours, which the network has not seen, in 255ths of the range; most "
            "of it is their own noise",
            higher_is_better=False,
        ),
        "input_error": OwnMetric("neighbour_error of the noisy frame itself", higher_is_better=False),
        "flash_kept": OwnMetric(
            "share of its height that a flash keeps: one frame, 60 pixels, five times the noise", higher_is_better=True
        ),
        "faint_flash_kept": OwnMetric("flash_kept for a flash as high as the noise", higher_is_better=True),
    }

    def forward(self, batch: Batch) -> dict[str, Tensor]:
        seen, _ = split(batch["lq"], self._seen_frames(batch["lq"]))
        flashes = random_flashes(seen)
        outputs = outputs_of(self.parallel(self._as_input(seen + flashes)))
        return outputs | {"restored": outputs["restored"] - _centre(flashes)}

    def losses(self, outputs: Mapping[str, Tensor], batch: Batch, step: int) -> dict[str, Tensor]:
        targets = self._targets(batch["lq"])
        if self._spectrum is not None:
            targets = with_detail(targets, _centre(batch["lq"]), self._spectrum, unit=self._unit)
        residual = targets.residual(outputs["restored"] / self._unit)
        # The square, because the mean of the noise is 0. Its median, which L1 finds, is not 0 in the dark.
        neighbours = (targets.trust * residual.square()).mean()
        return {"neighbours": neighbours} | super().losses(outputs, batch, step)

    def restore(self, batch: Batch) -> Tensor:
        """Restore the centre frame from the frames next to it, as `vsr restore` does."""
        return self.runner.run(self._as_input(self._window(batch["lq"])))

    def _window(self, samples: Tensor) -> Tensor:
        """Return the frames around the centre that the network takes, as far as the samples have them."""
        length = min(spec_of(self.network_g).num_frame or 1, samples.shape[1])
        return samples.narrow(1, (samples.shape[1] - length) // 2, length)

    def _seen_frames(self, samples: Tensor) -> int:
        """Return how many frames of a sample the network sees while the others are its targets."""
        return min(spec_of(self.network_g).num_frame or 1, samples.shape[1] - FEWEST_TARGETS)

    def _targets(self, samples: Tensor) -> Targets:
        far_motion = getattr(self.network_g, "far_motion", True)
        return targets_of(samples / self._unit, self._seen_frames(samples), far_motion=far_motion)

    @property
    def _unit(self) -> Tensor | float:
        """The divisor that gives the footage the noise for which the thresholds of the targets are made."""
        return self.network_g.noise / USUAL_NOISE if isinstance(self.network_g, MergeNet) else 1.0

    @property
    def _spectrum(self) -> NoiseSpectrum | None:
        return self.network_g.spectrum if isinstance(self.network_g, MergeNet) else None

    def _as_input(self, windows: Tensor) -> Tensor:
        return windows[:, 0] if spec_of(self.network_g).temporal == "image" else windows

    # ---------------------------------------------------------------- validation without GT

    def own_values(self, restored: Tensor, batch: Batch) -> Mapping[str, Any]:
        samples = middle(batch["lq"], *MEASURED_SIZE)
        seen, _ = split(samples, self._seen_frames(samples))
        targets = self._targets(samples)
        if targets.trust.mean() < LEAST_TRUST:  # black, frozen or free of noise
            return {}
        if self._spectrum is not None:
            # Plain targets would select the weights that blur most. The network's spectrum changes with each step,
            # so the sample gets its own, and the targets stay the same in all validations.
            of_sample = NoiseSpectrum(samples.shape[2]).to(samples.device)
            targets = with_detail(targets, _centre(samples), of_sample, unit=self._unit)

        def variance_of(centre: Tensor) -> Tensor:
            """Return the mean squared residual of each channel, (c, 1, 1)."""
            residual = targets.residual(centre / self._unit) * self._unit
            return (targets.trust * residual.square()).sum((0, 2, 3))[:, None, None] / targets.trust.sum()

        before = variance_of(_centre(samples))
        after = variance_of(self._run(seen))  # ``restored`` has seen the targets, so the network runs again
        errors = {"neighbour_error": 255 * after.mean().sqrt(), "input_error": 255 * before.mean().sqrt()}
        kept = self._kept_flashes(middle(samples, *FLASHING_SIZE), noise=(before / 2).sqrt())
        return errors | kept

    def _kept_flashes(self, samples: Tensor, noise: Tensor) -> dict[str, Tensor]:
        """Plant flashes in the centre frame, and return which share of them appears in the result."""
        flashes = [height * noise * mask for height, mask in zip(FLASHES.values(), discs(samples), strict=True)]
        window = self._window(samples)
        flashing = window.clone()
        _centre(flashing).add_(flashes[0] + flashes[1])
        appeared = self._run(flashing) - self._run(window)
        shares = [(appeared * flash).sum() / flash.square().sum() for flash in flashes]
        return dict(zip(FLASHES, shares, strict=True))

    def _run(self, windows: Tensor) -> Tensor:
        return self.runner.run(self._as_input(windows)).to(windows)

    def compare(self, set_name: str, totals: Totals, baselines: Mapping[str, Totals]) -> Totals:
        """Log whether the network has learned to remove noise, and what it does to brief events."""
        if "input_error" not in totals:
            if dist.is_main():
                log.info("%s: no frame has noise that changes, so there is nothing to measure", set_name)
            return {}
        gain = 1 - totals["neighbour_error"] / totals["input_error"]
        if dist.is_main():
            log.info("%s: %s", set_name, verdict(gain, totals["flash_kept"], totals["faint_flash_kept"]))
        return {"neighbour_gain": gain}

    def check_sample(self, sample: Batch, where: str, *, train: bool) -> None:
        super().check_sample(sample, where, train=train)
        spec = spec_of(self.network_g)
        fewest = 3 if isinstance(self.network_g, MergeNet) else spec.num_frame or 1
        check_noisy_sample(sample, where, spec, self.options, window=fewest)


def verdict(gain: float, kept: float, faint_kept: float) -> str:
    """Return what a validation has shown, from its gain and the kept heights of the flashes."""
    error = f"neighbour_error is {100 * abs(gain):.1f} % {'below' if gain >= 0 else 'above'} that of the input"
    flashes = (
        f"A flash of one frame keeps {100 * kept:.0f} % of its height at five times the noise, and "
        f"{100 * faint_kept:.0f} % at the size of the noise"
    )
    if gain < CLEAR_GAIN:
        # A loss proves no harm: where frames share their noise, the clean frame itself is further from the neighbours.
        causes = "the training is too short, the footage is nearly clean, or its frames share their noise"
        return f"no clear gain so far: {error}. Either {causes}, as after compression: look at the result. {flashes}"
    if kept < ERASED:
        return f"the noise falls, but brief events are lost: {error}. {flashes}. Train longer, or use MergeNet"
    # The input differs from a neighbour by the noise of both, and a clean frame only by that of the neighbour.
    return f"the training has helped: {error}, and removing all noise gives about 29 %. {flashes}"


def _centre(windows: Tensor) -> Tensor:
    return windows[:, windows.shape[1] // 2]


def check_noisy_sample(sample: Batch, where: str, spec: NetworkSpec, options: Options, *, window: int) -> None:
    """Raise ValueError unless a sample of the data set ``where`` holds ``window`` frames, and targets within them."""
    _check_network(spec, options)
    if "frames" in sample:
        raise ValueError(f"{where}.type: expected windows {_FOR}, got whole clips. Use VideoTestDataset.")
    if extra := [name for name in spec.extra_inputs if name in sample]:
        raise ValueError(
            f"{where}: expected only frames as the input of network_g {_FOR}, got also {', '.join(extra)}. Remove "
            "that from the data set, or use a network that takes only frames."
        )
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
            "targets. Use MergeNet."
        )
    if options.scale != 1:
        raise ValueError(
            f"scale: expected 1 {_FOR}, whose targets are as large as its input, got {options.scale}. Take a network "
            "of scale 1, such as MergeNet, or EDVR with hr_in: true and with_predeblur: true."
        )
    window = spec.num_frame or 1
    if window % 2 == 0 or spec.center_frame_idx not in (None, window // 2):
        raise ValueError(
            f"network_g: expected a network that restores the middle frame of an odd window {_FOR}, got {name} with "
            "another one. Make num_frame odd, and remove center_frame_idx."
        )
