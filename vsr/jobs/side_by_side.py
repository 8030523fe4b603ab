"""Place restored pictures next to their enlarged input."""

import math
from collections.abc import Mapping

import cv2
import numpy as np
import torch
from PIL import Image
from torch.nn import functional as F

from vsr.media.images import Frame, to_8_bits
from vsr.media.photo_files import Pixels

WIDEST = 3840  # pixels; maximum width of a comparison, for players
LINE = 2  # pixels; width of the line between the halves
HIGHEST = 2160  # pixels of a preview
PLAIN = "Lanczos"  # the label of the enlarged input in a preview
NAMES = ("bicubic", "restored")


def enlarge(picture: Pixels, height: int, width: int) -> Frame:
    """Resize a picture (h, w, c), uint8 or uint16, to uint8 of another size with the bicubic kernel."""
    planes = torch.tensor(to_8_bits(picture)).permute(2, 0, 1)[None]
    return F.interpolate(planes, (height, width), mode="bicubic", antialias=True)[0].permute(1, 2, 0).numpy()


def side_by_side(before: Pixels, after: Pixels) -> Frame:
    """Return one frame with the enlarged input on the left and the restored frame on the right.

    If this would be wider than 3840 pixels, both halves show the same centre part of the frame.

    Args:
        before: (h, w, 3) in RGB, uint8 or uint16.
        after: The same format, in any size.
    """
    height, width = after.shape[:2]
    shown = min(width, (WIDEST - LINE) // 2)
    part = slice((width - shown) // 2, (width - shown) // 2 + shown)
    result = np.full((height, 2 * shown + LINE, 3), 255, np.uint8)
    for left, picture, name in zip(
        (0, shown + LINE), (enlarge(before, height, width), to_8_bits(after)), NAMES, strict=True
    ):
        result[:, left : left + shown] = picture[:, part]
        _label(result, name, left)
    return result


def lanczos(picture: Pixels, height: int, width: int) -> Frame:
    """Resize a picture (h, w, 3), uint8 or uint16, to uint8 of another size with the Lanczos kernel."""
    return np.asarray(Image.fromarray(to_8_bits(picture)).resize((width, height), Image.Resampling.LANCZOS))


def largest_panel(count: int) -> tuple[int, int]:
    """Return the height and width up to which ``grid`` fits so many pictures into 3840x2160."""
    rows, columns = _layout(count)
    return (HIGHEST + LINE) // rows - LINE, (WIDEST + LINE) // columns - LINE


def grid(panels: Mapping[str, Frame]) -> Frame:
    """Return one frame with even sides, with pictures of one size in rows, each with its label."""
    (rows, columns), (height, width) = _layout(len(panels)), next(iter(panels.values())).shape[:2]
    sides = rows * (height + LINE) - LINE, columns * (width + LINE) - LINE
    result = np.zeros((*(side + side % 2 for side in sides), 3), np.uint8)
    for number, (name, picture) in enumerate(panels.items()):
        top, left = number // columns * (height + LINE), number % columns * (width + LINE)
        labelled = picture.copy()
        _label(labelled, name.encode("ascii", "replace").decode(), 0)  # OpenCV's font has no other characters
        result[top : top + height, left : left + width] = labelled
    return result


def _layout(count: int) -> tuple[int, int]:
    columns = math.ceil(math.sqrt(count))
    return math.ceil(count / columns), columns


def _label(frame: Frame, text: str, left: int) -> None:
    """Write a label into the lower left corner of a half, white with a black outline."""
    size = frame.shape[0] / 720
    x, y = left + round(16 * size), frame.shape[0] - round(20 * size)
    line = max(1, round(2 * size))
    outline = [(dx, dy, 0) for dx in (-line, 0, line) for dy in (-line, 0, line)]  # thicker text is wider in OpenCV 5
    for dx, dy, level in (*outline, (0, 0, 255)):
        cv2.putText(frame, text, (x + dx, y + dy), cv2.FONT_HERSHEY_SIMPLEX, size, (level,) * 3, line, cv2.LINE_AA)
