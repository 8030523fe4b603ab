"""Small stand-ins for REDS, GoPro, Flickr1024 and DIV2K, cut from the demo clip, in the folders that the recipes name.

Every processor makes the same bytes, so stored losses hold everywhere: the decoder of H.264 is exact, and all that
follows is done in integers.
"""

import itertools
from pathlib import Path

import av
import cv2
import numpy as np

CLIP = Path(__file__).parents[2] / "datasets/demo/bigbuckbunny.mp4"
SIDE = 144  # of GT for training. SpyNet needs more than 32 pixels of LQ, and ESRGAN's discriminator 128 of GT.
TEST_SIDE = 80  # NAFSSR's metrics of the left view drop 64 columns
SCALE = 4
FRAMES = 6
REDS = Path("datasets/REDS/prepared")
TWO_FRAMES = Path("datasets/two_frames")  # a clip that is large enough for SpyNet, and short enough for its cost
REDS4 = ("000", "011", "015", "020")
TRAINING_CLIPS = ("001", "002", "003", "240")
PANS = ((1, 2), (-3, 1), (2, -1), (-1, -3))  # of the camera, right and down, in pixels of GT a frame


def make_sets(root: Path) -> None:
    """Write all sets below ``root``."""
    film = _first_frames(FRAMES)
    for number, name in enumerate(REDS4 + TRAINING_CLIPS):
        pan = PANS[number % len(PANS)]
        side = TEST_SIDE if name in REDS4 else SIDE
        sharp = _panned(film, left=200 + 110 * number, top=120 + 50 * number, side=side, pan=pan)
        blurred = [_mean_of(sharp[max(index - 1, 0) : index + 2]) for index in range(FRAMES)]
        _write_reds_clip(root / REDS, name, sharp, blurred, pan)
        if name in REDS4:
            _write_test_pictures(root / "datasets", name, sharp, blurred)
        else:
            _write_training_pictures(root / "datasets", name, sharp, blurred)
    for index, frame in enumerate(_panned(film[:2], left=300, top=400, side=SIDE, pan=PANS[0])):
        _write(root / TWO_FRAMES / f"gt/000/{index:08d}.png", frame)
        _write(root / TWO_FRAMES / f"lq/000/{index:08d}.png", _reduced(frame))


def _first_frames(count: int) -> list[np.ndarray]:
    """Return frames (h, w, 3) of the clip in BGR. FFmpeg's own conversion of colours depends on the processor."""
    with av.open(CLIP) as container:
        return [_bgr(frame.to_ndarray()) for frame in itertools.islice(container.decode(video=0), count)]


def _bgr(planes: np.ndarray) -> np.ndarray:
    """Convert the planes of YUV 4:2:0, one below the other, by BT.709."""
    height = len(planes) * 2 // 3
    y = planes[:height].astype(np.int32) - 16
    chroma = planes[height:].astype(np.int32).reshape(2, height // 2, -1) - 128
    u, v = chroma.repeat(2, axis=1).repeat(2, axis=2)
    colours = np.stack((298 * y + 541 * u, 298 * y - 55 * u - 136 * v, 298 * y + 459 * v), axis=-1)
    return ((colours + 128) // 256).clip(0, 255).astype(np.uint8)


def _panned(film: list[np.ndarray], *, left: int, top: int, side: int, pan: tuple[int, int]) -> list[np.ndarray]:
    crops = []
    for index, frame in enumerate(film):
        x = left + index * pan[0]
        y = top + index * pan[1]
        crops.append(frame[y : y + side, x : x + side])
    return crops


def _mean_of(pictures: list[np.ndarray]) -> np.ndarray:
    total = np.sum(pictures, axis=0, dtype=np.int32)
    return ((total + len(pictures) // 2) // len(pictures)).astype(np.uint8)


def _reduced(picture: np.ndarray) -> np.ndarray:
    return _mean_of([picture[y::SCALE, x::SCALE] for y in range(SCALE) for x in range(SCALE)])


def _write(path: Path, picture: np.ndarray) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    cv2.imwrite(str(path), picture)


def _write_reds_clip(
    root: Path, name: str, sharp: list[np.ndarray], blurred: list[np.ndarray], pan: tuple[int, int]
) -> None:
    flows = root / "train_flow_bicubic/X4" / name
    flows.mkdir(parents=True)
    side = len(sharp[0]) // SCALE
    for index in range(FRAMES):
        file = f"{name}/{index:08d}.png"
        _write(root / "train_sharp" / file, sharp[index])
        _write(root / "train_sharp_bicubic/X4" / file, _reduced(sharp[index]))
        _write(root / "train_blur_bicubic/X4" / file, _reduced(blurred[index]))
        for neighbour in {max(index - 1, 0), min(index + 1, FRAMES - 1)} - {index}:
            motion = np.array(pan) * (index - neighbour) / SCALE  # the labels know only the camera's motion
            flow = np.full((side, side, 2), motion, dtype=np.float32)
            np.save(flows / f"{index:08d}_{neighbour:08d}.npy", flow)


def _write_training_pictures(root: Path, name: str, sharp: list[np.ndarray], blurred: list[np.ndarray]) -> None:
    for index in range(FRAMES - 1):
        key = f"{name}{index}"
        _write(root / f"GoPro/train/sharp_crops/{key}.png", sharp[index])
        _write(root / f"GoPro/train/blur_crops/{key}.png", blurred[index])
        _write(root / f"DIV2K/DIV2K_train_HR_sub/{key}.png", sharp[index])
        _write(root / f"DIV2K/DIV2K_train_LR_bicubic/X4_sub/{key}.png", _reduced(sharp[index]))
        patch = root / "StereoSR/patches_x4" / key
        _write_views(patch, patch, sharp[index : index + 2])


def _write_test_pictures(root: Path, name: str, sharp: list[np.ndarray], blurred: list[np.ndarray]) -> None:
    _write(root / f"GoPro/test/target/{name}.png", sharp[1])
    _write(root / f"GoPro/test/input/{name}.png", blurred[1])
    _write(root / f"Set14/GTmod12/{name}.png", sharp[1])
    _write(root / f"Set14/LRbicx4/{name}.png", _reduced(sharp[1]))
    for split, views in (("val", sharp[:2]), ("test", sharp[-2:])):
        folder = root / "StereoSR" / split / "Flickr1024"
        _write_views(folder / "hr" / name, folder / "lr_x4" / name, views)


def _write_views(gt_folder: Path, lq_folder: Path, views: list[np.ndarray]) -> None:
    """Write a stereo pair, for whose views two moments stand in."""
    for number, view in enumerate(views):
        _write(gt_folder / f"hr{number}.png", view)
        _write(lq_folder / f"lr{number}.png", _reduced(view))
