"""Make a small set of stereo pairs with true disparity from Middlebury's motorcycle (2014), cut into strips.

Source: Scharstein et al., High-resolution stereo datasets with subpixel-accurate ground truth (GCPR 2014), reduced to
500 x 741 by scikit-image, which includes it.
"""

import functools
from pathlib import Path

import numpy as np
import numpy.typing as npt

from vsr.media.images import Frame, read_image
from vsr.tools.prepare.outputs import write_image_once
from vsr.utils.files import write_once

# Corresponding points are in the same row, so the picture is cut between rows: first row, and end (exclusive).
# The 20 rows between training and validation are not used.
TRAIN = {"top": (0, 160), "bottom": (340, 500)}
VAL = {"middle": (180, 320)}
WIDTH = 740  # the 741 columns are cropped to a multiple of the scales


def prepare_motorcycle(output: str | Path) -> list[str]:
    """Write OUTPUT/train/{top,bottom} and OUTPUT/val/middle, each with {hr0,hr1}.png, and OUTPUT/disparity/middle.npy.

    Return lines that describe the result. Existing files are kept; one with other content raises FileExistsError.
    """
    left, right, disparity = _picture()
    folder = Path(output).expanduser()
    lines = []
    for part, bands in (("train", TRAIN), ("val", VAL)):
        for name, (first, last) in bands.items():
            pair = folder / part / name
            pair.mkdir(parents=True, exist_ok=True)
            for number, view in enumerate((left, right)):
                file = pair / f"hr{number}.png"
                image = np.ascontiguousarray(view[first:last, :WIDTH])
                if not write_image_once(file, image):
                    _require_same(file, read_image(file), image)
            lines.append(f"{pair}: rows {first} to {last - 1} of 500, {last - first}x{WIDTH}")
    (folder / "disparity").mkdir(exist_ok=True)
    for name, (first, last) in VAL.items():
        file = folder / "disparity" / f"{name}.npy"
        values = disparity[first:last, :WIDTH].astype(np.float32)
        if not write_once(file, functools.partial(np.save, arr=values)):
            _require_same(file, np.load(file, allow_pickle=False), values)
        lines.append(f"{file}: true disparity, x_left - x_right")
    return lines


def _require_same(file: Path, found: npt.NDArray[np.generic], made: npt.NDArray[np.generic]) -> None:
    if not np.array_equal(found, made, equal_nan=True):
        raise FileExistsError(
            f"{file}: expected no such file, or that of the demo, got another. Choose another folder."
        )


def _picture() -> tuple[Frame, Frame, npt.NDArray[np.floating]]:
    """Return the left view, the right view, and the disparity of the left one, infinite where unknown."""
    try:
        from skimage.data import stereo_motorcycle  # slow, and only needed here

        left, right, disparity = stereo_motorcycle()
    except (ImportError, OSError, ValueError) as error:  # some versions download the picture, which may fail
        raise ValueError(
            f"motorcycle: expected scikit-image with its example picture, got: {error}. "
            "pip install scikit-image==0.26.0"
        ) from error
    return left, right, disparity
