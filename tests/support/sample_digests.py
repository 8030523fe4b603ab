"""Print a digest of samples of every data set and every degradation, a line each: sample_digests.py FOLDER."""

import hashlib
import sys
from pathlib import Path

import cv2
import numpy as np
import torch
from mnist_files import write_mnist

from vsr.registry import DATASETS, DEGRADATIONS, parameters_of

STAGES = {
    "FrameAverage": [{"num_frame": 3}],
    "GaussianBlur": [{"sigma": [1, 2]}],
    "Shuffle": [{"groups": [[{"type": "Noise"}], [{"type": "JPEG"}]]}],
    "VideoCompression": [{}, {"codec": ["libx265"]}, {"codec": ["mpeg4"], "bitrate": [1e5, 1e6]}],
}


def write_data(root):
    """Write a pan over a texture as a septuplet, as a clip of HumanEva, and as a stereo pair."""
    scene = cv2.resize(np.random.default_rng(0).integers(0, 256, (24, 30, 3), np.uint8), (150, 130))
    files = [f"gt/00001/0001/im{number + 1}.png" for number in range(7)]
    files += [f"eva/image/S1_Box_1_(C1)/{number:06d}.png" for number in range(7)]
    files += ["stereo/a/hr0.png", "stereo/a/hr1.png"]
    for shift, file in enumerate(files):
        (root / file).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(str(root / file), scene[:, shift : shift + 134])
    (root / "eva/train_list.csv").write_text("S1_Box_1_(C1)\n")
    write_mnist(root / "eva")


def section_of(name, root):
    known = parameters_of(DATASETS.get(name))
    stages = [{"type": "Noise"}, {"type": "VideoCompression"}]
    offered = {"dataroot_gt": str(root / "gt"), "num_frame": 3, "gt_size": 32, "degradations": stages}
    offered |= {"dataroot": str(root / "eva"), "partition": "train", "input_size": 2, "frame_interval": 1}
    offered |= {"with_flow": True, "find_flow": True, "disparity_range": [0, 8]}
    if name == "PairedStereoImageDataset":
        offered["dataroot_gt"] = str(root / "stereo")
    if name in ("CharadesDataset", "NextFrameDataset"):
        offered["dataroot"] = str(root / "eva/image")
        offered["meta_info_file"] = str(root / "eva/train_list.csv")
    if name == "SingleImageDataset":
        offered["dataroot_lq"] = str(root / "gt")
    if name == "MixedDataset":
        offered["datasets"] = [section_of("PairedImageDataset", root)]
    return {"type": name} | {key: value for key, value in offered.items() if key in known}


def digest(section, draws):
    dataset, content = DATASETS.build(section, scale=2), hashlib.sha256()
    for item in [(draw % len(dataset), draw) for draw in range(draws)] if dataset.is_train else [0]:
        for value in dataset[item].values():
            content.update(value.numpy().tobytes() if torch.is_tensor(value) else repr(value).encode())
    return content.hexdigest()[:16]


def lines(root):
    write_data(root)
    for name in DATASETS.table:
        yield f"{name} {digest(section_of(name, root), 1)}"
    clips = section_of("VideoRecurrentTrainDataset", root) | {"num_frame": 5, "use_rot": False}
    for name in DEGRADATIONS.table:
        for arguments in STAGES.get(name, [{}]):
            # Encoders treat narrow frames in ways of their own.
            for gt_size in (32, 128):
                stages = [{"type": name, **arguments}]
                stages = stages if name in ("FrameAverage", "USM") else [{"type": "Resize"}, *stages]
                section = clips | {"gt_size": gt_size, "degradations": stages}
                yield f"{name} {arguments} {gt_size} {digest(section, 2)}"
    for num_frame in (1, 2):
        section = clips | {"num_frame": num_frame, "degradations": [{"type": "WebVideo", "codec": ["libx265"]}]}
        yield f"WebVideo {num_frame} frames {digest(section, 1)}"


if __name__ == "__main__":
    sys.stdout.write("\n".join(lines(Path(sys.argv[1]))))
