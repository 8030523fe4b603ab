"""Compute the optical flow for training FMA-Net: from each inner frame of a clip to its neighbours.

    vsr data flow datasets/REDS4/train_sharp_bicubic/X4 datasets/REDS4/val_sharp_bicubic/X4
    vsr data flow clips.lmdb --output clips_flow --method raft --weights raft-sintel.pth

A ROOT is a folder of clips (image folders or videos, at any depth), or an LMDB of clips. The command writes each flow
to OUTPUT/CLIP/{centre}_{neighbour}.npy. The file holds dx and dy in pixels as float32 (h, w, 2), so that neighbour(p +
flow(p)) is centre(p). By default, OUTPUT is ROOT_flow. For REDS's train_sharp_bicubic/X4, the default is
train_flow_bicubic/X4, where FMA-Net expects the flows. If the command is interrupted, run it again to continue.

The default method, dis, needs neither weights nor a GPU. The method raft needs torchvision and official
weights: raft-sintel.pth, which FMA-Net's authors use, or raft-small.pth. raft is more robust to noise, to blur and to
motion of more than ten pixels.
"""

import argparse
from collections.abc import Iterator

from vsr.cli.data.shared import CONTINUES, FLOW_METHODS, add_work, check_outputs, printing, work_of

PRESETS = ("ultrafast", "fast", "medium")
OF_DIS, OF_RAFT = ("preset",), ("weights", "iterations", "bgr")
STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("roots", nargs="+", metavar="ROOT", help="folder of clips, a video, or an LMDB")
    parser.add_argument("--output", nargs="+", metavar="FOLDER", help="one per root; default: see above")
    parser.add_argument(
        "--method", choices=FLOW_METHODS, default="dis", help="the method that computes the flow (%(default)s)"
    )
    parser.add_argument(
        "--preset", choices=PRESETS,
        help="dis: the preset; the default is medium, and the other presets are much less accurate",
    )  # fmt: skip
    parser.add_argument("--weights", metavar="FILE", help="raft: path of raft-sintel.pth or raft-small.pth")
    parser.add_argument("--iterations", type=int, help="raft: refinement iterations (12)")
    parser.add_argument(
        "--bgr", action="store_true", default=None, help="raft: swap red and blue, as FMA-Net's own script does"
    )
    parser.add_argument(
        "--distance", type=int, default=1, metavar="N", help="flow to neighbours up to N frames away (1, as in FMA-Net)"
    )
    parser.add_argument(
        "--ends", action="store_true", help="include the first and last frames, with the neighbours that exist"
    )
    add_work(parser)


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.generate_flow import generate_flow
    from vsr.utils.progress import size_text

    check_outputs(given.output, given.roots)
    options = {name: value for name, value in vars(given).items() if name in (*OF_DIS, *OF_RAFT) and value is not None}
    if other := [name for name in (OF_RAFT if given.method == "dis" else OF_DIS) if name in options]:
        raise argparse.ArgumentError(None, f"--{other[0]} has no effect with --method {given.method}")
    options |= {"method": given.method, "distance": given.distance, "ends": given.ends}
    for root, output in zip(given.roots, given.output or [None] * len(given.roots), strict=True):
        plan = generate_flow(root, output, **options, **work_of(given))
        yield f"{root}: {plan.clips} clips -> {plan.folder}: {plan.flows} flows, {size_text(plan.bytes)}"
