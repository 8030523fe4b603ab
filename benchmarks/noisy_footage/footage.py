"""Clips of DAVIS with simulated noise, as folders of frames: KIND/CLIP/000.png."""

import io
import zlib
from collections.abc import Callable, Iterable
from pathlib import Path

import av
import cv2
import numpy as np
from numpy.typing import NDArray

from vsr.media.images import read_image, write_image

Frames = NDArray[np.uint8]  # RGB, (t, h, w, 3)
Picture = NDArray[np.float32]  # RGB in levels of 255, (h, w, 3)

CLIPS = {  # in the first two groups, three calm clips precede three fast ones
    "tune": ("camel", "breakdance", "goat", "libby", "car-roundabout", "scooter-black"),
    "test": ("blackswan", "cows", "soapbox", "bmx-trees", "drift-straight", "parkour"),
    "fast": ("kite-surf", "horsejump-high", "dance-twirl", "dog"),  # spray, sport, and a quick pan over grass
    "sharp": ("parkour", "horsejump-high", "drift-straight"),  # sharpened, as an action camera does
}
# Every second frame doubles the speed.
FRAMES = {"tune": slice(40), "test": slice(40), "fast": slice(0, 50, 2), "sharp": slice(0, 32, 2)}
HEIGHT, WIDTH = 240, 424  # half the size of DAVIS, which hides its JPEG blocks
CLEAN = "clean"
COMPRESSED = "+h264"
GAMMA = 2.2
SHARPENING = 1.0  # the share of the detail below a Gaussian of one pixel that is added
WHITE = 30  # the standard deviation of the white noise, in levels of 255


def sensor_noise(picture: Picture, rng: np.random.Generator) -> Picture:
    """Add the shot noise and read noise of a Bayer sensor, after demosaicing."""
    light = (picture / 255) ** GAMMA
    of_colours = np.sqrt(0.012 * light + 2e-4) * rng.standard_normal(light.shape, np.float32)
    mosaic = of_colours[..., 1].copy()
    mosaic[0::2, 0::2] = of_colours[0::2, 0::2, 0]
    mosaic[1::2, 1::2] = of_colours[1::2, 1::2, 2]
    zero, one = 2**15, 2**14  # OpenCV demosaics only integers
    demosaiced = cv2.cvtColor((zero + one * mosaic).astype(np.uint16), cv2.COLOR_BayerRGGB2RGB)
    noise = (demosaiced.astype(np.float32) - zero) / one
    return 255 * np.clip(light + noise, 0, 1) ** (1 / GAMMA)


def processed_noise(picture: Picture, rng: np.random.Generator) -> Picture:
    """Add noise as a camera's processing leaves it: blurred, stronger in colour, and then sharpened."""
    brightness = cv2.GaussianBlur(rng.standard_normal(picture.shape[:2], np.float32), (0, 0), 0.6)
    colour = cv2.GaussianBlur(rng.standard_normal(picture.shape, np.float32), (0, 0), 1.2)
    noise = 14 * brightness[..., None] + 36 * colour
    return picture + noise + 0.6 * (noise - cv2.GaussianBlur(noise, (0, 0), 1.5))


def tape_noise(picture: Picture, rng: np.random.Generator) -> Picture:
    """Add the noise of an analogue tape: streaks along the lines, longer ones in colour, and lines that flicker."""
    brightness = cv2.blur(rng.standard_normal(picture.shape[:2], np.float32), (3, 1))
    colour = cv2.blur(rng.standard_normal(picture.shape, np.float32), (15, 1))
    of_lines = rng.standard_normal((len(picture), 1, 1), np.float32)
    return picture + 16 * brightness[..., None] + 32 * colour + 3 * of_lines


def white_noise(picture: Picture, rng: np.random.Generator) -> Picture:
    return picture + WHITE * rng.standard_normal(picture.shape, np.float32)


# No choice was made with the last two.
NOISES: dict[str, Callable[[Picture, np.random.Generator], Picture]] = {
    "sensor": sensor_noise,
    "processed": processed_noise,
    "tape": tape_noise,
    "white": white_noise,
}


def through_h264(frames: Frames) -> Frames:
    """Encode frames with x264 at CRF 23, and decode them again."""
    video = io.BytesIO()
    with av.open(video, "w", format="mp4") as file:
        stream = file.add_stream("libx264", 25, options={"crf": "23", "threads": "1"})
        stream.height, stream.width = frames.shape[1:3]
        for frame in frames:
            file.mux(stream.encode(av.VideoFrame.from_ndarray(frame, "rgb24")))
        file.mux(stream.encode())
    video.seek(0)
    with av.open(video) as file:
        return np.stack([frame.to_ndarray(format="rgb24") for frame in file.decode(video=0)])


def write_footage(davis: Path, folder: Path, groups: Iterable[str] = CLIPS) -> None:
    """Write each clip of some groups of CLIPS clean, and with each noise before and after H.264."""
    for group in groups:
        for name in CLIPS[group]:
            clean = np.stack([_halved(read_image(file)) for file in sorted((davis / name).iterdir())[FRAMES[group]]])
            if group == "sharp":
                clean = np.stack([_sharpened(frame) for frame in clean])
            write_clip(folder / group / CLEAN / name, clean)
            for kind, add_noise in NOISES.items():
                rng = np.random.default_rng(zlib.crc32(f"{name} {kind}".encode()))
                noisy = rounded(np.stack([add_noise(frame.astype(np.float32), rng) for frame in clean]))
                write_clip(folder / group / kind / name, noisy)
                write_clip(folder / group / f"{kind}{COMPRESSED}" / name, through_h264(noisy))


def _halved(frame: Frames) -> Frames:
    return cv2.resize(frame[: 2 * HEIGHT, : 2 * WIDTH], (WIDTH, HEIGHT), interpolation=cv2.INTER_AREA)


def _sharpened(frame: Frames) -> Frames:
    picture = frame.astype(np.float32)
    return rounded(picture + SHARPENING * (picture - cv2.GaussianBlur(picture, (0, 0), 1)))


def rounded(levels: NDArray[np.floating]) -> Frames:
    return levels.round().clip(0, 255).astype(np.uint8)


def write_clip(folder: Path, frames: Frames) -> None:
    folder.mkdir(parents=True, exist_ok=True)
    for number, frame in enumerate(frames):
        write_image(folder / f"{number:03d}.png", frame)


def read_clip(folder: Path) -> Frames:
    return np.stack([read_image(file) for file in sorted(folder.iterdir())])
