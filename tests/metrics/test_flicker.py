"""Warping error and tLP, by hand."""

from typing import Any

import cv2
import numpy as np
import pytest
import torch

from vsr import metrics


def picture(shift: int = 0) -> np.ndarray:
    """RGB (80, 96, 3), waves that lie ``shift`` pixels further right."""
    y, x = np.mgrid[:80, :96]
    x = x - shift
    grey = 128 + 50 * np.sin(x / 6) * np.cos(y / 5) + 40 * np.sin((x + y) / 17)
    return np.repeat(np.rint(grey).astype(np.uint8)[..., None], 3, 2)


def measured(restored: tuple[np.ndarray, np.ndarray], target: tuple[np.ndarray, np.ndarray] | None) -> float:
    metric = metrics.build({"type": "calculate_warping_error"})
    gt = target or (None, None)
    return metric.measure(restored[1], gt[1], before=(restored[0], gt[0]))


def test_warping_error_ignores_motion_and_counts_changes_of_brightness() -> None:
    moving = picture(), picture(3)
    assert measured(moving, moving) < 0.1
    brighter = moving[0], moving[1] + np.uint8(20)
    assert measured(brighter, moving) == pytest.approx(1000 * (20 / 255) ** 2, rel=0.05)
    still = picture(), picture()
    assert measured(still, still) == 0
    assert measured(still, moving) > 2  # what should have moved and did not
    assert measured(still, None) == 0  # without ground truth this cannot be seen


def textured(seed: int) -> np.ndarray:
    noise = cv2.GaussianBlur(np.random.default_rng(seed).uniform(0, 255, (160, 200, 3)), (0, 0), 3)
    return (noise - noise.min()) / np.ptp(noise)


def test_hidden_pixels_do_not_count(monkeypatch: pytest.MonkeyPatch) -> None:
    frames = []
    for x in (50, 66):  # a brighter square moves and uncovers 16 columns of what is behind it
        frame = 120 * textured(0)
        frame[40:100, x : x + 60] = 120 + 130 * textured(1)[:60, :60]
        frames.append(frame.astype(np.uint8))
    value = measured((frames[0], frames[1]), (frames[0], frames[1]))
    monkeypatch.setattr("vsr.metrics.temporal._meet", lambda flow, back: np.ones(flow.shape[1:], bool))
    assert value < 0.5 * measured((frames[0], frames[1]), (frames[0], frames[1]))


def test_frames_may_be_tensors_and_the_previous_frame_is_required() -> None:
    metric = metrics.build({"type": "calculate_warping_error"})
    frames = picture(), picture(2)
    tensors = tuple(torch.from_numpy(frame).permute(2, 0, 1) / 255 for frame in frames)
    assert metric(frames) == metric(tensors) == metric(frames, frames) > 0
    with pytest.raises(ValueError, match="before: expected the previous frame"):
        metric.measure(frames[0], frames[0])
    views = np.zeros((64, 64, 6), np.uint8)
    with pytest.raises(ValueError, match="warping error does not support stereo pairs"):
        metric.measure(views, views, before=(views, views))


def test_tlp_is_the_difference_between_the_changes_of_output_and_gt(monkeypatch: pytest.MonkeyPatch) -> None:
    # In the place of AlexNet's: the mean absolute difference.
    judge: Any = (torch.nn.Identity(), lambda one, other: (one - other).abs().mean((1, 2, 3)))
    monkeypatch.setattr("vsr.metrics.temporal.perceptual_judge", lambda *_: judge)
    monkeypatch.setattr("vsr.metrics.temporal.named", str)
    metric = metrics.build({"type": "calculate_tlp"})
    grey = [np.full((40, 40, 3), value, np.uint8) for value in (100, 110, 151)]
    restored, target = (grey[0], grey[2]), (grey[0], grey[1])
    assert metric.measure(restored[1], target[1], before=(restored[0], target[0])) == pytest.approx(100 * 41 / 255)
    assert metric(target, restored) == pytest.approx(100 * 41 / 255)
