"""Is a recurrent network stable? It restores four long scenes with little motion, each as one clip, without fading.

python benchmarks/still_scenes.py --camera tripod.mp4 experiments/mine/models/net_g_*.pth
python benchmarks/still_scenes.py --camera tripod.mp4 --crf 0 builtin_x4

The scenes are a photo, a title card, the middle of a video from a fixed camera, and a pan of a quarter of a pixel a
frame. They are reduced by bicubic interpolation and encoded by libx264; with CRF 0 they are not encoded. Each cell has
the gain over Lanczos in dB of RGB: the mean of the frames, and the worst one.

Claim: no frame lies more than 0.5 dB below Lanczos.
"""

import argparse
import itertools
import sys
import tempfile
from pathlib import Path

import cv2
import numpy as np
import skimage.data
from footage import compressed, frame_gains, resized
from PIL import Image

import vsr
from vsr.interfaces import spec_of
from vsr.media.reader import read_pictures

WIDTH, HEIGHT = 192, 120  # of GT
PAN = 0.25  # pixels of GT a frame
LOWEST = -0.5  # dB


def title_card() -> np.ndarray:
    card = np.full((HEIGHT, WIDTH, 3), 16, np.uint8)
    cv2.putText(card, "THE END", (20, 55), cv2.FONT_HERSHEY_DUPLEX, 1.1, (235, 235, 235), 2, cv2.LINE_AA)
    cv2.putText(card, "of the first part", (20, 90), cv2.FONT_HERSHEY_DUPLEX, 0.6, (235, 200, 90), 1, cv2.LINE_AA)
    return card


def halved_middle(frame: np.ndarray) -> np.ndarray:
    halved = cv2.resize(frame, None, fx=0.5, fy=0.5, interpolation=cv2.INTER_AREA)
    top = (halved.shape[0] - HEIGHT) // 2
    left = (halved.shape[1] - WIDTH) // 2
    return halved[top : top + HEIGHT, left : left + WIDTH]


def panned(photo: np.ndarray, left: float) -> np.ndarray:
    shift = np.array([[1, 0, -left], [0, 1, -len(photo) // 2]], float)
    return cv2.warpAffine(photo, shift, (WIDTH, HEIGHT), flags=cv2.INTER_LANCZOS4, borderMode=cv2.BORDER_REFLECT)


def scenes(camera: Path, count: int) -> dict[str, np.ndarray]:
    """Return the GT (t, h, w, 3) of each scene, in RGB."""
    frames = itertools.islice(read_pictures(camera), count)
    filmed = [halved_middle(cv2.cvtColor(frame, cv2.COLOR_BGR2RGB)) for frame in frames]
    if len(filmed) < count or filmed[0].shape[:2] != (HEIGHT, WIDTH):
        sys.exit(f"{camera}: expected {count} frames of at least {2 * WIDTH}x{2 * HEIGHT} pixels, got less.")
    photo = skimage.data.coffee()
    return {
        "still picture": np.stack([halved_middle(skimage.data.astronaut())] * count),
        "title card": np.stack([title_card()] * count),
        "fixed camera": np.stack(filmed),
        "slow pan": np.stack([panned(photo, PAN * number) for number in range(count)]),
    }


def gains(network: object, truth: np.ndarray, crf: int) -> np.ndarray:
    """Return the gain of each frame over Lanczos."""
    scale = spec_of(network).scale
    small = resized(truth, 1 / scale, Image.Resampling.BICUBIC)
    if crf:
        with tempfile.TemporaryDirectory() as folder:
            small = compressed(small, crf, Path(folder) / "small.mp4")
    try:
        result = vsr.restore(network, small)
    except ValueError as error:
        if "finite" not in str(error):
            raise
        return np.full(len(truth), -np.inf)  # the features have overflowed
    return frame_gains(result, resized(small, scale, Image.Resampling.LANCZOS), truth)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("weights", nargs="+")
    parser.add_argument("--camera", type=Path, required=True, help="a video from a fixed camera")
    parser.add_argument("--frames", type=int, default=1000)
    parser.add_argument("--crf", type=int, default=23)
    given = parser.parse_args()
    truths = scenes(given.camera, given.frames)
    print(f"| weights | {' | '.join(truths)} |\n|---|{'---:|' * len(truths)}")
    holds = True
    for weights in given.weights:
        network = vsr.load_network(weights)
        found = [gains(network, truth, given.crf) for truth in truths.values()]
        cells = [f"{of_scene.mean():+.2f}; {of_scene.min():+.2f}" for of_scene in found]
        print(f"| {weights} | {' | '.join(cells)} |", flush=True)
        holds &= bool(np.min(found) >= LOWEST)
    return int(not holds)


if __name__ == "__main__":
    sys.exit(main())
