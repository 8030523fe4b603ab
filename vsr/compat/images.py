"""BasicSR's functions for files and images: BGR arrays (h, w, c), and RGB tensors (c, h, w).

Random numbers come from Python's ``random``, which vsr seeds for each training sample.
"""

import os
import random
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import Any, TypeVar

import cv2
import numpy as np
import torch
from torch import Tensor

from vsr.data.files.lmdb_reader import Database, open_database, read_listing
from vsr.data.files.roots import stem
from vsr.interfaces import Array
from vsr.media.images import bgr2ycbcr as _bgr2ycbcr
from vsr.media.images import rgb2ycbcr as _rgb2ycbcr
from vsr.utils.frame_indices import generate_frame_indices as generate_frame_indices
from vsr.utils.levels import to_levels
from vsr.utils.snapshot import listing_packages
from vsr.utils.text import natural_key

Images = TypeVar("Images", Array, list[Array])
_FLAGS = {"color": cv2.IMREAD_COLOR, "grayscale": cv2.IMREAD_GRAYSCALE, "unchanged": cv2.IMREAD_UNCHANGED}


class FileClient:
    """Reads the bytes of files on disk or in LMDBs.

    Args:
        backend: 'disk' or 'lmdb'.
        db_paths: Folders of the LMDBs.
        client_keys: The names of the LMDBs for ``get``.
    """

    def __init__(
        self,
        backend: str = "disk",
        *,
        db_paths: str | Sequence[str] = (),
        client_keys: str | Sequence[str] = "default",
        **_: Any,
    ) -> None:
        if backend not in ("disk", "lmdb"):
            raise ValueError(f"io_backend.type: expected 'disk' or 'lmdb', got {backend!r}. Read the files from disk.")
        self.backend = backend
        paths = [db_paths] if isinstance(db_paths, str) else db_paths
        names = [client_keys] if isinstance(client_keys, str) else client_keys
        if backend == "lmdb" and len(paths) != len(names):
            raise ValueError(f"db_paths: expected {len(names)} LMDBs, one for each of client_keys, got {len(paths)}.")
        self._databases = dict(zip(names, map(Path, paths), strict=False)) if backend == "lmdb" else {}
        self._open: dict[str, Database] = {}  # a database is closed with the last reference to it

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_open": {}}

    def get(self, filepath: str | Path, client_key: str = "default") -> Any:
        """Return the content of a file, or of the key ``filepath`` in the LMDB called ``client_key``."""
        if self.backend == "disk":
            return Path(filepath).read_bytes()
        if client_key not in self._databases:
            raise ValueError(f"client_key: expected one of {', '.join(self._databases)}, got {client_key!r}.")
        path = self._databases[client_key]
        if client_key not in self._open:
            self._open[client_key] = open_database(path)
        content = self._open[client_key].get(str(filepath))
        if content is None:
            raise ValueError(f"{path}: expected the key '{filepath}', but it is missing.")
        return bytes(content)

    def get_text(self, filepath: str | Path) -> str:
        return Path(filepath).read_text(encoding="utf-8")


def imfrombytes(content: bytes, flag: str = "color", float32: bool = False) -> Array:
    """Decode an image: BGR (h, w, 3), or one channel (h, w); ``float32`` scales it to [0, 1]."""
    image = cv2.imdecode(np.frombuffer(content, np.uint8), _FLAGS[flag]) if content else None
    if image is None:
        raise ValueError(f"expected an image, got {len(content)} bytes in another format. Copy or make it again")
    return image.astype(np.float32) / (65535 if image.dtype == np.uint16 else 255) if float32 else image


def imwrite(img: Array, file_path: str | Path, params: Sequence[int] | None = None, auto_mkdir: bool = True) -> None:
    """Write a BGR image, with OpenCV's ``params``."""
    if auto_mkdir:
        Path(file_path).absolute().parent.mkdir(parents=True, exist_ok=True)
    if not cv2.imwrite(str(file_path), img, list(params or ())):
        raise OSError(f"{file_path}: could not be written. Check the suffix, the permissions and the free space")


def img2tensor(imgs: Any, bgr2rgb: bool = True, float32: bool = True) -> Any:
    """Convert an image (h, w, c), or each image in a list, to a tensor (c, h, w); values are not scaled."""
    if isinstance(imgs, list):
        return [img2tensor(image, bgr2rgb, float32) for image in imgs]
    image = imgs[..., ::-1] if bgr2rgb and imgs.shape[2] == 3 else imgs
    tensor = torch.from_numpy(np.ascontiguousarray(image.transpose(2, 0, 1)))
    return tensor.float() if float32 else tensor


def tensor2img(
    tensor: Any, rgb2bgr: bool = True, out_type: Any = np.uint8, min_max: tuple[float, float] = (0, 1)
) -> Any:
    """Convert an image (1, c, h, w), (c, h, w) or (h, w), or each in a list, to (h, w, c), or (h, w) for one channel.

    Args:
        tensor: Images; values outside ``min_max`` are clamped.
        rgb2bgr: Convert RGB to BGR.
        out_type: ``np.uint8``, or a floating type: then the result is in [0, 1].
        min_max: The values of black and white.
    """
    if isinstance(tensor, list | tuple):
        images = [tensor2img(image, rgb2bgr, out_type, min_max) for image in tensor]
        return images[0] if len(images) == 1 else images
    image = tensor.detach().float().squeeze(0) if tensor.dim() == 4 else tensor.detach().float()
    image = image[None] if image.dim() == 2 else image
    if image.dim() != 3:
        raise ValueError(f"tensor: expected one image (c, h, w), got {tuple(tensor.shape)}. Give a list of images.")
    image = (image.clamp(*min_max) - min_max[0]) / (min_max[1] - min_max[0])
    array = to_levels(image, 8) if out_type == np.uint8 else image.permute(1, 2, 0).cpu().numpy().astype(out_type)
    if array.shape[2] == 1:
        return array[..., 0]
    return np.ascontiguousarray(array[..., ::-1]) if rgb2bgr and array.shape[2] == 3 else array


def add_jpg_compression(img: Array, quality: float = 90) -> Array:
    """Return an image in [0, 1], grey or with three channels, after JPEG compression."""
    levels = np.rint(img.clip(0, 1) * 255).astype(np.uint8)
    _, data = cv2.imencode(".jpg", levels, [cv2.IMWRITE_JPEG_QUALITY, int(quality)])
    return np.asarray(cv2.imdecode(data, cv2.IMREAD_UNCHANGED), np.float32) / 255


def bgr2ycbcr(img: Array, y_only: bool = False) -> Array:
    """Convert BGR, uint8 or float in [0, 1], to YCbCr (BT.601), or to luma (h, w)."""
    return _bgr2ycbcr(img, y_only=y_only)


def rgb2ycbcr(img: Array, y_only: bool = False) -> Array:
    """As ``bgr2ycbcr`` for RGB."""
    return _rgb2ycbcr(img, y_only=y_only)


def crop_border(imgs: Images, crop_border: int) -> Images:
    """Cut this number of pixels off each side of an image, or of each image in a list."""
    if isinstance(imgs, list):
        return [_cropped(image, crop_border) for image in imgs]
    return _cropped(imgs, crop_border)


def _cropped(image: Array, border: int) -> Array:
    return image[border : image.shape[0] - border, border : image.shape[1] - border]


def mod_crop(img: Array, scale: int) -> Array:
    """Crop an image at the right and bottom to sides that are multiples of ``scale``."""
    height, width = img.shape[:2]
    return img[: height - height % scale, : width - width % scale].copy()


def paired_random_crop(
    img_gts: Any, img_lqs: Any, gt_patch_size: int, scale: int, gt_path: str | None = None
) -> tuple[Any, Any]:
    """Take the same random crop from GT and LQ images: arrays (h, w, c) or tensors (..., h, w), or lists of them.

    Args:
        img_gts, img_lqs: Images; all GT images have equal size, and so do all LQ images.
        gt_patch_size: Side of the crop, in pixels of GT.
        scale: GT size / LQ size.
        gt_path: The GT image's path, for error messages.
    """
    gts, lqs = (images if isinstance(images, list) else [images] for images in (img_gts, img_lqs))
    (height, width), gt_size = _size(lqs[0]), _size(gts[0])
    side, where = gt_patch_size // scale, gt_path or "GT"
    if gt_size != (height * scale, width * scale):
        raise ValueError(
            f"{where}: expected {scale} times the LQ size {height}x{width}, got {gt_size[0]}x{gt_size[1]}."
        )
    if min(height, width) < side:
        raise ValueError(f"{where}: expected {gt_patch_size} pixels or more a side, got {gt_size[0]}x{gt_size[1]}.")
    top, left = random.randint(0, height - side), random.randint(0, width - side)
    lqs = [_part(image, top, left, side) for image in lqs]
    gts = [_part(image, top * scale, left * scale, gt_patch_size) for image in gts]
    return _one_or_all(gts), _one_or_all(lqs)


def _size(image: Any) -> tuple[int, int]:
    height, width = image.shape[-2:] if isinstance(image, Tensor) else image.shape[:2]
    return int(height), int(width)


def _part(image: Any, top: int, left: int, side: int) -> Any:
    rows, columns = slice(top, top + side), slice(left, left + side)
    return image[..., rows, columns] if isinstance(image, Tensor) else image[rows, columns]


def _one_or_all(images: list[Any]) -> Any:
    return images[0] if len(images) == 1 else images


def augment(
    imgs: Any, hflip: bool = True, rotation: bool = True, flows: Any = None, return_status: bool = False
) -> Any:
    """Flip and rotate images (h, w, c), all in the same way, each operation with probability 1/2.

    Args:
        imgs: One, or a list.
        hflip: Allow horizontal flips.
        rotation: Allow vertical flips and transposition; with ``hflip`` this gives all rotations by 90 degrees.
        flows: Flows (h, w, 2) that go with the images, one or a list.
        return_status: Also return (flipped horizontally, flipped vertically, transposed).
    """
    mirrored = hflip and random.random() < 0.5
    flipped = rotation and random.random() < 0.5
    transposed = rotation and random.random() < 0.5

    def changed(image: Array) -> Array:
        image = image[:: -1 if flipped else 1, :: -1 if mirrored else 1]
        return np.ascontiguousarray(image.swapaxes(0, 1) if transposed else image)

    def changed_flow(flow: Array) -> Array:
        flow = changed(flow) * np.array([-1 if mirrored else 1, -1 if flipped else 1], flow.dtype)
        return np.ascontiguousarray(flow[..., ::-1]) if transposed else flow

    images = _each(changed, imgs)
    if flows is not None:
        return images, _each(changed_flow, flows)
    return (images, (mirrored, flipped, transposed)) if return_status else images


def _each(change: Callable[[Array], Array], images: Any) -> Any:
    return _one_or_all([change(image) for image in (images if isinstance(images, list) else [images])])


# ---------------------------------------------------------------- lists of files


@listing_packages
def scandir(
    dir_path: str | Path,
    suffix: str | tuple[str, ...] | None = None,
    recursive: bool = False,
    full_path: bool = False,
) -> Iterator[str]:
    """Yield the files in a folder, sorted by name, without hidden files.

    Args:
        dir_path: The folder.
        suffix: Only files whose names end with this text.
        recursive: Include the files in subfolders.
        full_path: Yield whole paths, not paths relative to the folder.
    """
    root = Path(dir_path)
    found = root.rglob("*") if recursive else root.iterdir()
    for path in sorted(found, key=lambda path: natural_key(str(path))):
        if path.is_file() and not path.name.startswith(".") and (suffix is None or path.name.endswith(suffix)):
            yield str(path if full_path else path.relative_to(root))


def paths_from_folder(folder: str) -> list[str]:
    """Return the paths of all files in a folder."""
    return list(scandir(folder, full_path=True))


def paths_from_lmdb(folder: str) -> list[str]:
    """Return the keys of an LMDB from the list in its meta_info.txt."""
    return sorted(read_listing(Path(folder)).keys)


def paired_paths_from_folder(
    folders: Sequence[str], keys: Sequence[str], filename_tmpl: str = "{}"
) -> list[dict[str, str]]:
    """Return ``{"lq_path": ..., "gt_path": ...}`` for each pair of files in the LQ and GT folders.

    Args:
        folders: The LQ folder, then the GT folder.
        keys: The text before '_path', ['lq', 'gt'].
        filename_tmpl: Name of the LQ file for a GT file's name, both without suffix: '{}x4'.
    """
    return _pairs(folders, keys, filename_tmpl, list(scandir(folders[1])))


def paired_paths_from_meta_info_file(
    folders: Sequence[str], keys: Sequence[str], meta_info_file: str, filename_tmpl: str = "{}"
) -> list[dict[str, str]]:
    """As ``paired_paths_from_folder`` for the GT files at the start of each line of a text file."""
    lines = Path(meta_info_file).read_text(encoding="utf-8").splitlines()
    return _pairs(folders, keys, filename_tmpl, [line.split()[0] for line in lines if line.strip()])


def paired_paths_from_lmdb(folders: Sequence[str], keys: Sequence[str]) -> list[dict[str, str]]:
    """As ``paired_paths_from_folder`` for two LMDBs with equal keys."""
    lq, gt = (paths_from_lmdb(folder) for folder in folders)
    if lq != gt:
        other = min(set(lq) ^ set(gt))
        raise ValueError(f"{folders[0]}: expected the keys of {folders[1]}, but only one of them has '{other}'.")
    return [{f"{keys[0]}_path": key, f"{keys[1]}_path": key} for key in gt]


def _pairs(folders: Sequence[str], keys: Sequence[str], template: str, names: list[str]) -> list[dict[str, str]]:
    there: Mapping[str, str] = {stem(name): name for name in scandir(folders[0])}
    found = []
    for name in names:
        wanted = template.format(stem(os.path.basename(name)))
        if wanted not in there:
            raise ValueError(f"{folders[0]}: expected the LQ image '{wanted}' for {name}, but it is missing.")
        paths = (os.path.join(folders[0], there[wanted]), os.path.join(folders[1], name))
        found.append({f"{key}_path": path for key, path in zip(keys, paths, strict=True)})
    return found


def read_img_seq(
    path: str | Sequence[str], require_mod_crop: bool = False, scale: int = 1, return_imgname: bool = False
) -> Any:
    """Return the frames in a folder or a list of paths as (t, 3, h, w), RGB in [0, 1]; with their names if wanted."""
    paths = paths_from_folder(path) if isinstance(path, str) else list(path)
    frames = [imfrombytes(Path(file).read_bytes(), float32=True) for file in paths]
    frames = [mod_crop(frame, scale) for frame in frames] if require_mod_crop else frames
    clip = torch.stack(img2tensor(frames))
    return (clip, [stem(os.path.basename(file)) for file in paths]) if return_imgname else clip
