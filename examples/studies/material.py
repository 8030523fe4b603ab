"""Write the photos, clips and stereo pairs of the studies to datasets/studies. All of it comes with vsr's installation.

Each kind has three parts, made of different pictures: train; tune, to choose settings; and test, for the tables.
"""

import itertools
import shutil
import zlib
from collections.abc import Iterator
from pathlib import Path

import av
import cv2
import numpy as np
import skimage.data

from vsr.data import degrade
from vsr.data.sets.photo_clips import PhotoClipRecurrentDataset
from vsr.media.images import write_image

FOLDER = Path("datasets/studies")
DEMO_CLIP = Path(__file__).parents[2] / "datasets" / "demo" / "bigbuckbunny.mp4"
COUNTS = {"train": 160, "tune": 12, "test": 12}  # of clips, and of stereo pairs
CLIP_FRAMES = 7
CLIP_SIDE = 128
SLOWEST, FASTEST = 2, 8  # motion in pixels a frame
EXPOSURE = 5  # frames of a faster camera, whose mean is one blurred frame
PAIR_HEIGHT, PAIR_WIDTH = 64, 192
LARGEST_DISPARITY = 24
STEREO_LQ = [
    {"type": "Resize"},
    {"type": "Noise", "noise_range": [20, 20], "gaussian_noise_prob": 1, "gray_noise_prob": 0},
]


def recoloured(names: tuple[str, ...]) -> dict[str, np.ndarray]:
    """Return photos of scikit-image in each order of their channels.

    On a few photos as they are, a small EDVR learns their colours, and loses 0.6 to 1.4 dB on the tuning clips.
    """
    photos = {}
    for name in names:
        photo = getattr(skimage.data, name)()
        for order in itertools.permutations(range(3)):
            letters = "".join("rgb"[channel] for channel in order)
            photos[f"{name}_{letters}"] = photo[..., order]
    return photos


def photos_by_part() -> dict[str, dict[str, np.ndarray]]:
    """Return RGB photos of scikit-image by name, and for tuning two frames of the demo clip."""
    with av.open(DEMO_CLIP) as file:
        frames = [frame.to_ndarray(format="rgb24") for i, frame in enumerate(file.decode(video=0)) if i in (0, 60)]
    halved = [cv2.resize(frame, (640, 360), interpolation=cv2.INTER_AREA) for frame in frames]  # hides the compression
    names = ("astronaut", "coffee", "hubble_deep_field", "immunohistochemistry", "rocket")
    return {
        "train": recoloured(names),
        "tune": {f"bunny_{number}": frame for number, frame in enumerate(halved)},
        "test": {"chelsea": skimage.data.chelsea(), "motorcycle": skimage.data.stereo_motorcycle()[0]},
    }


def save(path: Path, image: np.ndarray) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    write_image(path, np.ascontiguousarray(image))


def filmed(photos: Path, count: int, *, rate: int = 1) -> Iterator[np.ndarray]:
    """Yield clips (t, h, w, 3) of a camera that moves over the photos. In half of them a layer moves in front.

    A higher ``rate`` shows the same span of time in that many times the frames.
    """
    clips = PhotoClipRecurrentDataset(
        dataroot_gt=str(photos),
        scale=4,
        num_frame=CLIP_FRAMES * rate,
        gt_size=CLIP_SIDE,
        speed_range=(SLOWEST / rate, FASTEST / rate),
        still_prob=0,
        layer_range=(0, 1),
        cache_data=True,
    )
    for number in range(count):
        draw, index = divmod(number, len(clips))
        yield clips[index, draw]["gt"].permute(0, 2, 3, 1).numpy()


def write_clips(photos: Path, root: Path, part: str, count: int) -> None:
    for number, clip in enumerate(filmed(photos, count)):
        for position, frame in enumerate(clip):
            save(root / f"clips/{part}/{number:03d}/{position}.png", frame)


def write_blurred_clips(photos: Path, root: Path, part: str, count: int) -> None:
    """Write sharp clips below motion, and below motion_lq blurred ones at a quarter of their size.

    As in REDS, the blur comes from moments between the frames. If it were the mean of a window's own frames, FMA-Net
    could explain it best with no flow at all.
    """
    for number, clip in enumerate(filmed(photos, count, rate=EXPOSURE)):
        for position, exposed in enumerate(np.split(clip, CLIP_FRAMES)):
            file = f"{part}/{number:03d}/{position}.png"
            blurred = exposed.mean(axis=0).round().astype(np.uint8)
            save(root / "motion" / file, exposed[EXPOSURE // 2])
            save(root / "motion_lq" / file, degrade(blurred, [{"type": "Resize"}], scale=4)["lq"])


def save_pair(root: Path, name: str, left: np.ndarray, right: np.ndarray) -> None:
    """Write a stereo pair below pairs, and below pairs_lq at half its size, with other noise in each view."""
    for side, view in (("L", left), ("R", right)):
        file = f"{name}_{side}.png"
        save(root / "pairs" / file, view)
        seed = zlib.crc32(file.encode())
        save(root / "pairs_lq" / file, degrade(np.ascontiguousarray(view), STEREO_LQ, scale=2, seed=seed)["lq"])


def write_pairs(photos: list[np.ndarray], root: Path, part: str, count: int) -> None:
    """Cut two views from a photo, with one disparity for each pair."""
    rng = np.random.default_rng(0)
    for number in range(count):
        photo = photos[number % len(photos)]
        disparity = rng.integers(LARGEST_DISPARITY + 1)
        top = rng.integers(photo.shape[0] - PAIR_HEIGHT)
        left = rng.integers(photo.shape[1] - PAIR_WIDTH - disparity)
        strip = photo[top : top + PAIR_HEIGHT, left : left + PAIR_WIDTH + disparity]
        save_pair(root, f"{part}/{number:03d}", strip[:, :PAIR_WIDTH], strip[:, disparity:])


def write_material(folder: Path = FOLDER, counts: dict[str, int] = COUNTS) -> None:
    """Write KIND/PART for each kind of material, and a real stereo pair; keep a folder that exists."""
    if folder.exists():
        return
    unfinished = folder.with_name(f"{folder.name}.part")
    shutil.rmtree(unfinished, ignore_errors=True)
    for part, photos in photos_by_part().items():
        for name, photo in photos.items():
            save(unfinished / "photos" / part / f"{name}.png", photo)
        write_clips(unfinished / "photos" / part, unfinished, part, counts[part])
        write_blurred_clips(unfinished / "photos" / part, unfinished, part, counts[part])
        write_pairs(list(photos.values()), unfinished, part, counts[part])
    left, right, _ = skimage.data.stereo_motorcycle()
    save_pair(unfinished, "real/motorcycle", left[128:384, :736], right[128:384, :736])
    unfinished.rename(folder)


if __name__ == "__main__":
    write_material()
