"""Draw a histogram, for trackers that show only curves and pictures."""

import cv2
import numpy as np

BINS = 64
BIN_WIDTH = 5  # pixels
HEIGHT = 128  # of the highest bar, in pixels
CAPTION_HEIGHT = 20
BLUE = (31, 119, 180)


def histogram_picture(values: np.ndarray) -> np.ndarray:
    """Return bars for the distribution of finite numbers, with their range below, as uint8 (h, w, 3) RGB."""
    counts, edges = np.histogram(values.astype(np.float64), BINS)
    heights = np.ceil(HEIGHT * counts / counts.max()).repeat(BIN_WIDTH)
    picture = np.full((HEIGHT + CAPTION_HEIGHT, BINS * BIN_WIDTH, 3), 255, np.uint8)
    picture[:HEIGHT][np.arange(HEIGHT, 0, -1)[:, None] <= heights] = BLUE
    caption = f"{edges[0]:.4g} to {edges[-1]:.4g}"
    cv2.putText(picture, caption, (2, len(picture) - 6), cv2.FONT_HERSHEY_SIMPLEX, 0.4, (0, 0, 0))
    return picture
