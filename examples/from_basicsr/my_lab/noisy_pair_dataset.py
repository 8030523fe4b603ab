"""A data set as it is written for BasicSR; only the imports are vsr's."""

import numpy as np
from torch.utils import data as data

from vsr.compat.basicsr import (
    DATASET_REGISTRY,
    FileClient,
    augment,
    imfrombytes,
    img2tensor,
    paired_paths_from_folder,
    paired_random_crop,
)


@DATASET_REGISTRY.register()
class NoisyPairDataset(data.Dataset):
    def __init__(self, opt):
        super().__init__()
        self.opt = opt
        self.file_client = None
        self.io_backend_opt = opt["io_backend"]
        self.sigma = opt.get("sigma", 0) / 255
        self.paths = paired_paths_from_folder(
            [opt["dataroot_lq"], opt["dataroot_gt"]], ["lq", "gt"], opt.get("filename_tmpl", "{}")
        )

    def __getitem__(self, index):
        if self.file_client is None:
            self.file_client = FileClient(self.io_backend_opt.pop("type"), **self.io_backend_opt)
        lq_path, gt_path = self.paths[index]["lq_path"], self.paths[index]["gt_path"]
        img_gt = imfrombytes(self.file_client.get(gt_path, "gt"), float32=True)
        img_lq = imfrombytes(self.file_client.get(lq_path, "lq"), float32=True)
        if self.opt["phase"] == "train":
            img_gt, img_lq = paired_random_crop(img_gt, img_lq, self.opt["gt_size"], self.opt["scale"], gt_path)
            img_gt, img_lq = augment([img_gt, img_lq], self.opt["use_hflip"], self.opt["use_rot"])
        img_lq = img_lq + self.sigma * np.random.randn(*img_lq.shape)  # noqa: NPY002 (vsr seeds it for each sample)
        img_gt, img_lq = img2tensor([img_gt, img_lq], bgr2rgb=True, float32=True)
        return {"lq": img_lq, "gt": img_gt, "lq_path": lq_path, "gt_path": gt_path}

    def __len__(self):
        return len(self.paths)
