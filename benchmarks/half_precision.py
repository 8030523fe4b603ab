"""What bfloat16 does to the output and the gradient of trained networks, under CUDA's rules of autocast.

    python benchmarks/half_precision.py CLIPS WEIGHTS...     CLIPS: a folder with a folder of frames for each clip

Without a GPU it runs on the simulated one of the tests, whose products sum in float32 and round once, as tensor cores
do. From the middle of each clip it takes 192 x 192 pixels of five frames, and reduces them by bicubic. The gradient is
that of the mean Charbonnier loss of all clips. Beside its cosine to that of float32 stands the cosine between the
float32 gradients of two halves of the clips: the noise that a training has anyway.
"""

import argparse
import sys
from pathlib import Path

import cv2
import numpy as np
import torch
import torch.nn.functional as F
from torch import Tensor, nn

ROOT = Path(__file__).parent.parent
sys.path[:0] = [str(ROOT), str(ROOT / "tests/support")]

import second_device  # noqa: E402

import vsr  # noqa: E402
from vsr.interfaces import outputs_of, spec_of  # noqa: E402

SIDE, FRAMES, CLIPS = 192, 5, 4
Gradient = dict[str, Tensor]


def crops(folder: Path) -> list[Tensor]:
    """Return clips (t, 3, SIDE, SIDE) in [0, 1]."""
    clips = []
    for clip in sorted(folder.iterdir())[:CLIPS]:
        frames = np.stack([cv2.imread(str(file))[..., ::-1] for file in sorted(clip.iterdir())[:FRAMES]])
        top, left = ((side - SIDE) // 2 for side in frames.shape[1:3])
        clips.append(torch.from_numpy(frames[:, top : top + SIDE, left : left + SIDE]).permute(0, 3, 1, 2) / 255)
    return clips


def one_pass(network: nn.Module, gt: Tensor, *, half: bool) -> tuple[float, Gradient]:
    """Return the PSNR of a clip, and the gradient of its loss."""
    spec = spec_of(network)
    lq = F.interpolate(gt, scale_factor=1 / (spec.scale or 1), mode="bicubic", antialias=True).clamp(0, 1)
    if spec.temporal != "image":
        lq, gt = lq[None], gt[None] if spec.temporal == "clip" else gt[None, FRAMES // 2]
    network.zero_grad()
    with torch.autocast("cuda", torch.bfloat16, enabled=half):
        restored = outputs_of(network(lq.cuda()))["restored"]
    error = restored.float() - gt.cuda()
    (error.square() + 1e-12).sqrt().mean().backward()
    gradient = {name: weight.grad.cpu() for name, weight in network.named_parameters() if weight.grad is not None}
    return -10 * error.detach().square().mean().log10().item(), gradient


def cosine(first: list[Gradient], second: list[Gradient], part: str = "") -> float:
    """Return the cosine between two sums of gradients, of the parameters whose names begin with ``part``."""
    names = [name for name in first[0] if name.startswith(part)]
    one, other = (torch.cat([sum(each[name] for each in of).flatten() for name in names]) for of in (first, second))
    return F.cosine_similarity(one.double(), other.double(), 0, eps=1e-30).item()


def row(weights: str, clips: list[Tensor]) -> str:
    network = vsr.load_network(weights).cuda().train().requires_grad_()
    (psnr, full), (half_psnr, half) = (
        map(list, zip(*(one_pass(network, clip, half=is_half) for clip in clips), strict=True))
        for is_half in (False, True)
    )
    by_part = {part: cosine(full, half, part) for part in {name.partition(".")[0] for name in full[0]}}
    worst = min(by_part, key=by_part.__getitem__)
    cells = [
        Path(weights).stem,
        f"{np.mean(half_psnr) - np.mean(psnr):+.3f}",
        f"{cosine(full, half):.3f}",
        f"{by_part[worst]:.3f} ({worst})",
        f"{cosine(full[::2], full[1::2]):.2f}",
    ]
    return f"| {' | '.join(cells)} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("clips", type=Path)
    parser.add_argument("weights", nargs="+", help="as for `vsr restore`")
    given = parser.parse_args()
    clips = crops(given.clips)
    if not torch.cuda.is_available():
        second_device.install()
    print("| weights | PSNR, dB | cosine | of the worst part | of other clips |\n|---|---:|---:|---|---:|")
    for weights in given.weights:
        print(row(weights, clips), flush=True)


if __name__ == "__main__":
    main()
    second_device.leave(0)
