"""Draw the weights of a memory: how much it reads of each slot, and where."""

import math

import cv2
import numpy as np
from torch import Tensor

from vsr.media.images import Frame

WORDS_HEIGHT, WORDS_WIDTH = 16, 168  # size in pixels of the text below a picture of weights
YELLOW = (240, 200, 60)
LEAST_SPAN = 1e-4  # the smallest range of a colour map, so that rounding errors do not show as contrast
ARROW_SPACING = 6  # the distance between arrows, in pixels of the weight map


def drawn_indices(length: int, most: int) -> list[int]:
    """Return the indices of up to ``most`` samples that are spread evenly over a set of this length."""
    count = min(most, length)
    return [(2 * number + 1) * length // (2 * count) for number in range(count)]


def slot_pictures(weights: Tensor, size: tuple[int, int]) -> list[Frame]:
    """Draw the weights (m,) or (m, h, w) of one sample: a picture for each slot, with a text about its scale.

    A single weight per slot is drawn as a bar from 0 to 1, with a line at the value for equal weights of all filled
    slots. Weights per pixel are drawn as a map from dark (the minimum of all filled slots) to bright (their maximum).
    Pictures have the height and width ``size``, enlarged by an integer factor until the text fits.
    """
    factor = math.ceil(WORDS_WIDTH / size[1])
    size = size[0] * factor, size[1] * factor
    slots = _array(weights)
    filled = slots[slots.reshape(len(slots), -1).max(1) > 0]
    line = 1 / max(len(filled), 1)
    low, high = (float(filled.min()), float(filled.max())) if len(filled) else (0.0, 0.0)
    span = max(high - low, LEAST_SPAN)
    places = 3 if span >= 0.01 else 4
    pictures = []
    for values in slots:
        if values.ndim:
            shades = 0.5 + (values - (low + high) / 2) / span
            words = f"{low:.{places}f} to {high:.{places}f}, mean {values.mean():.{places}f}"
            pictures.append(_with_words(_map(shades, size), words))
        else:
            pictures.append(_with_words(_bar(float(values), line, size), f"{values:.3f}, line {line:.3f}, 0 to 1"))
    return pictures


def mean_offsets(weights: np.ndarray) -> np.ndarray:
    """Return each pixel's mean offset (h, w, 2) as x and y, from the weights (crop^2, h, w) of its neighbourhood."""
    crop = math.isqrt(len(weights))
    rows, columns = np.divmod(np.arange(crop**2), crop)
    offsets = np.stack((columns, rows), 1) - crop // 2
    shares = weights / np.maximum(weights.sum(0), 1e-12)
    result: np.ndarray = np.tensordot(shares, offsets, (0, 0))
    return result


def arrow_picture(weights: Tensor, frame: Frame, title: str) -> Frame:
    """Draw the ``mean_offsets`` of one slot's weights (crop^2, h, w) as arrows on an RGB frame.

    The frame's size is a multiple of (h, w). The caption gives each pixel's largest normalised weight, on average.
    """
    values = _array(weights)
    factor = frame.shape[1] // values.shape[2]
    offsets = mean_offsets(values)
    picture = np.ascontiguousarray(frame // 2)  # darker, so that the arrows show
    for y in range(ARROW_SPACING // 2, len(offsets), ARROW_SPACING):
        for x in range(ARROW_SPACING // 2, offsets.shape[1], ARROW_SPACING):
            start = (np.array([x, y]) + 0.5) * factor
            end = start + offsets[y, x] * factor
            points = [point.round().astype(int).tolist() for point in (start, end)]
            cv2.arrowedLine(picture, points[0], points[1], YELLOW, 1, cv2.LINE_AA, tipLength=0.3)
    largest = (values.max(0) / np.maximum(values.sum(0), 1e-12)).mean()
    return _with_words(picture, f"{title}: largest share {largest:.2f}, equal ones {1 / len(values):.2f}")


def _array(weights: Tensor) -> np.ndarray:
    return weights.float().nan_to_num(0).cpu().numpy()  # NaN if the network has diverged


def _bar(value: float, line: float, size: tuple[int, int]) -> Frame:
    height, width = size
    picture = np.full((height, width, 3), 32, np.uint8)
    picture[height - round(height * min(value, 1)) :, width // 4 : width - width // 4] = YELLOW
    picture[min(height - round(height * line), height - 1)] = 255
    return picture


def _map(values: np.ndarray, size: tuple[int, int]) -> Frame:
    """Draw values in [0, 1] (h, w), each as a block."""
    colours = cv2.applyColorMap((255 * np.clip(values, 0, 1)).round().astype(np.uint8), cv2.COLORMAP_VIRIDIS)
    blocks = cv2.resize(colours, size[::-1], interpolation=cv2.INTER_NEAREST)
    picture: Frame = cv2.cvtColor(blocks, cv2.COLOR_BGR2RGB)
    return picture


def _with_words(picture: Frame, text: str) -> Frame:
    below = np.zeros((WORDS_HEIGHT, picture.shape[1], 3), np.uint8)
    cv2.putText(below, text, (3, 11), cv2.FONT_HERSHEY_SIMPLEX, 0.36, (255, 255, 255), 1, cv2.LINE_AA)
    return np.concatenate((picture, below))
