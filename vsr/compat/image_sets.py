"""BasicSR's image data sets, for code that builds or subclasses them. In option files, these names mean vsr's own."""

import os
import random
from collections.abc import Sequence
from pathlib import Path
from typing import Any

import numpy as np
import torch
from torch import Tensor
from torch.utils.data import Dataset

from vsr.compat import images
from vsr.compat.degradations import Range, circular_lowpass_kernel, random_mixed_kernels
from vsr.data.degradations.filters import least_cutoff, padded
from vsr.interfaces import Array

_SIDES = range(7, 22, 2)  # kernel sizes of Real-ESRGAN
_CROP = 400  # size of Real-ESRGAN's GT crop before the degradations


def normalize(tensor: Tensor, mean: Sequence[float], std: Sequence[float], inplace: bool = False) -> Tensor:
    """Subtract a mean from each channel of images (..., c, h, w), and divide it, as torchvision's function does."""
    shift, spread = (tensor.new_tensor(values).view(-1, 1, 1) for values in (mean, std))
    return (tensor if inplace else tensor.clone()).sub_(shift).div_(spread)


class _Images(Dataset[dict[str, Any]]):
    """Reads the images of the ``kinds`` 'lq' and 'gt' below their dataroots."""

    paths: list[Any]

    def __init__(self, opt: dict[str, Any], *kinds: str) -> None:
        self.opt, self.io_backend_opt = opt, opt["io_backend"]
        self.mean, self.std = opt.get("mean"), opt.get("std")
        self.roots = [opt[f"dataroot_{kind}"] for kind in kinds]
        self.file_client = images.FileClient(self.io_backend_opt["type"], db_paths=self.roots, client_keys=kinds)

    def __len__(self) -> int:
        return len(self.paths)

    def _listed(self) -> list[str]:
        if self.file_client.backend == "lmdb":
            return images.paths_from_lmdb(self.roots[0])
        if listing := self.opt.get("meta_info_file") or self.opt.get("meta_info"):
            lines = Path(listing).read_text(encoding="utf-8").splitlines()
            return [os.path.join(self.roots[0], line.split()[0]) for line in lines if line.strip()]
        return images.paths_from_folder(self.roots[0])

    def _read(self, path: str, kind: str) -> Array:
        return images.imfrombytes(self.file_client.get(path, kind), float32=True)

    def _tensor(self, image: Array) -> Tensor:
        if self.opt.get("color") == "y":
            image = images.bgr2ycbcr(image, y_only=True)[..., None]
        tensor: Tensor = images.img2tensor(image)
        return normalize(tensor, self.mean or [0], self.std or [1], inplace=True)


class PairedImageDataset(_Images):
    """Pairs of LQ and GT images; with ``phase: train`` random crops of them."""

    def __init__(self, opt: dict[str, Any]) -> None:
        super().__init__(opt, "lq", "gt")
        self.filename_tmpl, kinds = opt.get("filename_tmpl", "{}"), ["lq", "gt"]
        if self.file_client.backend == "lmdb":
            self.paths = images.paired_paths_from_lmdb(self.roots, kinds)
        elif listing := opt.get("meta_info_file"):
            self.paths = images.paired_paths_from_meta_info_file(self.roots, kinds, listing, self.filename_tmpl)
        else:
            self.paths = images.paired_paths_from_folder(self.roots, kinds, self.filename_tmpl)

    def __getitem__(self, index: int) -> dict[str, Any]:
        paths, opt = self.paths[index], self.opt
        gt, lq = self._read(paths["gt_path"], "gt"), self._read(paths["lq_path"], "lq")
        if opt["phase"] == "train":
            crops = images.paired_random_crop(gt, lq, opt["gt_size"], opt["scale"], paths["gt_path"])
            gt, lq = images.augment(list(crops), opt["use_hflip"], opt["use_rot"])
        gt = gt[: lq.shape[0] * opt["scale"], : lq.shape[1] * opt["scale"]]
        return {"lq": self._tensor(lq), "gt": self._tensor(gt), **paths}


class SingleImageDataset(_Images):
    """LQ images without GT."""

    def __init__(self, opt: dict[str, Any]) -> None:
        super().__init__(opt, "lq")
        self.paths = self._listed()

    def __getitem__(self, index: int) -> dict[str, Any]:
        return {"lq": self._tensor(self._read(self.paths[index], "lq")), "lq_path": self.paths[index]}


class RealESRGANDataset(_Images):
    """GT crops, each with the three kernels from which a model class like Real-ESRGAN's makes LQ."""

    def __init__(self, opt: dict[str, Any]) -> None:
        super().__init__(opt, "gt")
        self.paths = self._listed()
        keys = ("sinc_prob", "kernel_list", "kernel_prob", "blur_sigma", "betag_range", "betap_range")
        self.blurs = [[opt[f"{key}{order}"] for key in keys] for order in ("", "2")]

    def __getitem__(self, index: int) -> dict[str, Any]:
        gt = images.augment(self._read(self.paths[index], "gt"), self.opt["use_hflip"], self.opt["use_rot"])
        missing_rows, missing_columns = (max(0, _CROP - side) for side in gt.shape[:2])
        gt = np.pad(gt, [(0, missing_rows), (0, missing_columns), (0, 0)], "reflect")
        top, left = (random.randint(0, side - _CROP) for side in gt.shape[:2])
        gt = gt[top : top + _CROP, left : left + _CROP]

        kernels = {"kernel1": _blur(*self.blurs[0]), "kernel2": _blur(*self.blurs[1]), "sinc_kernel": np.ones((1, 1))}
        if random.random() < self.opt["final_sinc_prob"]:
            kernels["sinc_kernel"] = circular_lowpass_kernel(random.uniform(np.pi / 3, np.pi), random.choice(_SIDES))
        sample = {name: torch.from_numpy(padded(kernel, _SIDES[-1])).float() for name, kernel in kernels.items()}
        return {"gt": self._tensor(gt), "gt_path": self.paths[index], **sample}


def _blur(sinc_prob: float, kinds: list[str], shares: list[float], sigma: Range, *betas: Range) -> Array:
    side = random.choice(_SIDES)
    if random.random() < sinc_prob:
        return circular_lowpass_kernel(random.uniform(least_cutoff(side), np.pi), side)
    return random_mixed_kernels(kinds, shares, side, sigma, sigma, (-np.pi, np.pi), betas[0], betas[1])
