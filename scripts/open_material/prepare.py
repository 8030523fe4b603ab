"""Download and prepare the training material of the built-in weights: python scripts/open_material/prepare.py

It writes photos, drawings and footage below datasets/open. The downloads stay in datasets/open_sources.
"""

import argparse
import shutil
import zlib
from collections.abc import Iterator
from pathlib import Path

import numpy as np
from drawings import drawing
from open_sources import clips, photos
from PIL import Image

SHOT_FRAMES = 24
SHOT_SIZE = np.array([320, 192])  # width and height
FRAMES_FOR_A_SHOT = 16  # a clip gives one shot for so many of its frames
FEWEST_SHOTS = 4


def filmed_again(frames: list[Image.Image], rng: np.random.Generator) -> Iterator[Image.Image]:
    """Yield a shot of a hand-held camera that films a part of a clip.

    The few clips show how things move, but most have a fixed camera. Each shot gives them another size and motion.
    """
    stride = rng.integers(1, 4) if len(frames) > 3 * SHOT_FRAMES else 1
    there_and_back = frames + frames[-2:0:-1]
    first = rng.integers(len(frames))
    whole = np.array(frames[0].size)
    factor = rng.uniform(0.6, 0.92) * min(whole / SHOT_SIZE)
    seen = factor * SHOT_SIZE
    corner = rng.uniform(0.2, 0.8, 2) * (whole - seen)
    speed = factor * rng.uniform(0, 1.5) ** 2
    velocity = rng.normal(0, speed, 2)
    for position in range(SHOT_FRAMES):
        frame = there_and_back[(first + stride * position) % len(there_and_back)]
        yield frame.resize(tuple(SHOT_SIZE), Image.Resampling.LANCZOS, box=(*corner, *(corner + seen)))
        velocity += rng.normal(0, speed / 4, 2)
        corner = np.clip(corner + velocity, 0, np.floor(whole - seen))


def save(picture: Image.Image, path: Path) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    picture.save(path, compress_level=1, icc_profile=None)


def write_material(folder: Path, copies: Path) -> None:
    for number, (name, photo) in enumerate(photos(copies)):
        save(photo, folder / "photos" / f"{name}.png")
        save(drawing(photo, number), folder / "drawings" / f"{number:03d}.png")
    for name, frames in clips(copies):
        rng = np.random.default_rng(zlib.crc32(name.encode()))
        for shot in range(max(FEWEST_SHOTS, len(frames) // FRAMES_FOR_A_SHOT)):
            for position, frame in enumerate(filmed_again(frames, rng)):
                save(frame, folder / "footage" / f"{name}_{shot:02d}" / f"{position:02d}.png")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.parse_args()
    folder, unfinished = Path("datasets/open"), Path("datasets/open.part")
    if folder.exists():
        parser.exit(message=f"{folder} exists. Remove it to prepare the material again.\n")
    shutil.rmtree(unfinished, ignore_errors=True)
    write_material(unfinished, Path("datasets/open_sources"))
    unfinished.rename(folder)
    print(f"wrote {folder}")


if __name__ == "__main__":
    main()
