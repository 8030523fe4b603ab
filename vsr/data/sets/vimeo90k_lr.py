"""LR frames of Vimeo-90K: make each kind, and detect the kind of existing frames."""

import os
from collections.abc import Iterable, Iterator, Sequence
from itertools import islice
from pathlib import Path

import numpy as np

from vsr.data.degradations.blur import BlurDown, DUFDown
from vsr.data.degradations.filters import reduced_blocks
from vsr.data.files.lmdb_reader import LmdbStorage
from vsr.media.images import Frame, read_image
from vsr.utils.resize import imresize

LR = {"bicubic": "matlabLR", "bd": "BDLR", "duf": "DUFLR"}  # common names of the folders
_BLURS = {"bd": BlurDown(), "duf": DUFDown()}
_COMPARED = 20  # existing frames to check


def reduced(image: Frame, kind: str, scale: int, name: str) -> Frame:
    """Return a downscaled uint8 image (h, w, 3), whose sides must be multiples of ``scale``; ``name`` is for errors.

    Kinds: bicubic is antialiased, like MATLAB's imresize; bd is like ``BlurDown``, and duf like ``DUFDown``.
    """
    if image.shape[0] % scale or image.shape[1] % scale:
        raise ValueError(
            f"{name}: expected sides that are multiples of the scale {scale}, got {image.shape[0]}x{image.shape[1]}."
        )
    if kind == "bicubic":
        return imresize(image, 1 / scale)
    blurred = reduced_blocks(image.astype(np.float32), scale, _BLURS[kind].blur(scale))
    return np.rint(blurred).clip(0, 255).astype(np.uint8)


def lmdb_name(kind: str, scale: int) -> str:
    """Return the name of the LMDB with all seven frames; for bicubic x4 it is BasicSR's."""
    prefix = LR[kind].removesuffix("LR").removeprefix("matlab")
    return f"vimeo90k_train_{prefix}LR7frames{'' if scale == 4 else f'_x{scale}'}.lmdb"


def check_kind(sequences: Path, frames: Path, lmdb: Path, kind: str, scale: int, names: Iterable[str]) -> None:
    """Raise ValueError if existing LR frames are of another ``kind``, as one folder must not mix two.

    The septuplets ``names`` have their GT in ``sequences``, and their LR in ``frames`` or ``lmdb``, if these exist.
    """
    if kind not in _BLURS:
        return
    names = list(names)
    for place, found in ((frames.parent, _of_folder(frames, names)), (lmdb, _of_lmdb(lmdb, names))):
        pairs = ((read_image(sequences / name), low) for name, low in islice(found, _COMPARED))
        far = _distances(pairs, scale, tuple(_BLURS))
        nearest = min(far, key=lambda each: far[each])
        if far[kind] > far[nearest]:
            way = f"Rename it to {place.name.replace(LR[kind], LR[nearest])}, which --lr {nearest} continues"
            raise ValueError(
                f"{place}: expected LR frames of the kind '{kind}', got '{nearest}'. "
                f"{'Give it another name' if place == lmdb else way}, or remove it; then run this command again."
            )


def _distances(pairs: Iterable[tuple[Frame, Frame]], scale: int, kinds: Sequence[str]) -> dict[str, float]:
    """Return the mean difference between the LR of (GT, LR) pairs and that of each kind, in levels; 0 without pairs."""
    found: dict[str, list[float]] = {kind: [] for kind in kinds}
    for gt, low in pairs:
        for kind, levels in found.items():
            levels.append(float(np.abs(reduced(gt, kind, scale, "gt").astype(np.int16) - low).mean()))
    return {kind: sum(levels) / max(1, len(levels)) for kind, levels in found.items()}


def _of_folder(frames: Path, names: Iterable[str]) -> Iterator[tuple[str, Frame]]:
    if frames.is_dir():
        for name in names:
            if (path := frames / name / "im1.png").is_file():
                yield f"{name}/im1.png", read_image(path)


def _of_lmdb(lmdb: Path, names: Iterable[str]) -> Iterator[tuple[str, Frame]]:
    if lmdb.is_dir():
        storage = LmdbStorage()
        held = set(storage.images(str(lmdb), "lmdb"))
        for name in names:
            if f"{name}/im1.png" in held:
                yield f"{name}/im1.png", storage.read(os.path.join(lmdb, name, "im1.png"))
