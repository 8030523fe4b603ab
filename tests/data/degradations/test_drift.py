"""Parameters that walk from frame to frame, and what needs all frames of a clip within a Shuffle."""

from typing import Any

import numpy as np
import pytest

from vsr.data.degradations.base import ClipStage
from vsr.data.degradations.blur import RandomBlur, SincFilter
from vsr.data.degradations.on_device import Degrade
from vsr.data.degradations.stages import JPEG, Noise, RandomResize, Shuffle

FRAMES = 40


def walk(stage: Any, seed: int) -> list[Any]:
    """The drawn value of each frame of a clip."""
    rng = np.random.default_rng(seed)
    drawn = [stage.draw(rng)]
    while len(drawn) < FRAMES:
        drawn.append(stage.drifted(drawn[-1], rng))
    return drawn


# The published steps: sigma .02, angle .314, cut-off .0628, beta .05 and .1, factor .015, noise .1 and .005, quality 3.
@pytest.mark.parametrize(
    ("stage", "value", "most", "within"),
    [
        (RandomBlur(sinc_prob=0, drift=1), lambda d: d.sigma[0], 0.02, (0.2, 3)),
        (RandomBlur(sinc_prob=0, drift=1), lambda d: d.theta, 0.314, (-np.pi, np.pi)),
        (RandomBlur(sinc_prob=1, drift=1), lambda d: d.cutoff, 0.0628, (np.pi / 5, np.pi)),
        (RandomBlur(sinc_prob=0, kernel_list=["plateau_iso"], kernel_prob=[1], drift=1), lambda d: d.beta, 0.1, (1, 2)),
        (SincFilter(drift=2), lambda d: d.cutoff, 2 * 0.0628, (np.pi / 3, np.pi)),
        (RandomResize(drift=2), lambda d: d[0], 0.03, (0.15, 1.5)),
        (Noise(gaussian_noise_prob=1, drift=1), lambda d: d[1], 0.1, (1, 30)),
        (Noise(gaussian_noise_prob=0, drift=1), lambda d: d[1], 0.005, (0.05, 3)),
        (JPEG(drift=1), lambda d: d, 3, (30, 95)),
    ],
)
def test_a_parameter_takes_the_published_steps_and_stays_in_its_range(
    stage: Any, value: Any, most: float, within: tuple[float, float]
) -> None:
    steps = []
    for seed in range(10):
        values = [value(drawn) for drawn in walk(stage, seed)]
        steps += list(np.abs(np.diff(values)))
        assert within[0] <= min(values) <= max(values) <= within[1]
    assert 0.8 * most < max(steps) <= most + 1e-9


def test_without_drift_a_clip_keeps_what_is_drawn_and_the_stream_is_not_touched() -> None:
    for stage in (RandomBlur(), SincFilter(), RandomResize(), Noise(), JPEG()):
        assert len(set(walk(stage, 1))) == 1
        rng, other = np.random.default_rng(3), np.random.default_rng(3)
        stage.drifted(stage.draw(rng), rng)
        stage.draw(other)
        assert rng.random() == other.random()


class Last(ClipStage):
    """Shows the last frame all the time."""

    prob, vary = 1.0, False

    def apply_clip(self, images: list[Any], drawn: Any, size: Any) -> list[Any]:
        assert len({image.shape for image in images}) == 1
        return [images[-1].copy() for _ in images]


def test_a_shuffle_may_hold_stages_that_need_the_whole_clip_and_gives_them_one_size() -> None:
    resize = {"type": "RandomResize", "resize_prob": [0, 1, 0], "resize_range": [0.3, 1], "drift": 20}
    stage = Shuffle(groups=[[resize], [{"type": "JPEG", "jpeg_range": [95, 95]}]], prob=0)
    stage.groups[1] = [Last()]
    rngs = np.random.default_rng(0).spawn(5)
    images = [np.full((40, 40, 3), 40 * i, np.float32) for i in range(5)]
    out = stage.apply_all(images, stage.draw(np.random.default_rng(1)), rngs, (10, 10))
    assert all(np.array_equal(image, out[0]) for image in out)
    assert out[0].mean() == pytest.approx(160)
    assert out[0].shape[0] < 40
    with pytest.raises(ValueError, match="expected degradations of single frames, got VideoCompression"):
        Shuffle(groups=[[{"type": "VideoCompression"}], [{"type": "JPEG"}]], vary=True)


def test_stages_that_the_device_does_not_support_are_refused() -> None:
    with pytest.raises(ValueError, match="got VideoCompression"):
        Degrade(stages=[{"type": "Shuffle", "groups": [[{"type": "VideoCompression"}], [{"type": "JPEG"}]]}])
    with pytest.raises(ValueError, match="expected RandomResize with drift: 0"):
        Degrade(stages=[{"type": "RandomResize", "drift": 1}])
    with pytest.raises(ValueError, match="drift: expected 0 or more, got -1"):
        JPEG(drift=-1)
