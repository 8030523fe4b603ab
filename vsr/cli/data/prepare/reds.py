"""Prepare REDS: unpack, verify and arrange it; optionally with LMDBs and optical flow.

    vsr data prepare reds --root datasets/REDS
    vsr data prepare reds --root datasets/REDS --download --lmdb tiles
    vsr data prepare reds --root datasets/REDS --flow dis

The root has the official zip archives (train_sharp.zip ...) or their unpacked content, nested or flat. These files are
never moved, changed or removed: all output goes to OUTPUT. There, the clips 000 to 029 of val are linked as 240 to 269
beside those of train. The same command continues an interrupted run.
"""

import argparse
from collections.abc import Iterator
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.cli.data.shared import (
    CONTINUES,
    ENCODINGS,
    FLOW_METHODS,
    add_no_tiles,
    add_work,
    copy_as_tiles,
    options_of,
    printing,
)

if TYPE_CHECKING:
    from vsr.tools.prepare.reds_files import Reds

REGROUP = ("links", "copy", "none")
SERVERS = ("huggingface", "snu")
SUBSETS = (
    "train_sharp", "train_sharp_bicubic", "train_blur", "train_blur_bicubic", "train_blur_comp", "train_blur_jpeg",
    "val_sharp", "val_sharp_bicubic", "val_blur", "val_blur_bicubic", "val_blur_comp", "val_blur_jpeg",
    "test_sharp_bicubic", "test_blur", "test_blur_bicubic", "test_blur_comp",
)  # fmt: skip
STOPPED = CONTINUES


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("--root", required=True, help="folder with the zip archives or their content")
    parser.add_argument("--output", help="output folder (ROOT/prepared)")
    parser.add_argument(
        "--subsets",
        nargs="+",
        default=[],
        metavar="NAME",
        choices=SUBSETS,
        help=f"any of {', '.join(SUBSETS)}; default: all existing; with --download sharp, sharp_bicubic of train, val",
    )
    parser.add_argument("--download", action="store_true", help="download missing archives, one after another")
    parser.add_argument(
        "--server",
        choices=SERVERS,
        default=SERVERS[0],
        help="server for downloads (%(default)s); the author no longer lists snu",
    )
    parser.add_argument(
        "--regroup",
        choices=REGROUP,
        default=REGROUP[0],
        help="add val as 240 to 269 to train: as links (default) or copies; none: keep val separate",
    )
    parser.add_argument("--reds4", action="store_true", help="also make REDS4 (clips 000, 011, 015, 020)")
    parser.add_argument("--lmdb", choices=ENCODINGS, help="also make an LMDB of each folder")
    parser.add_argument(
        "--flow", choices=FLOW_METHODS, help="also compute the optical flow of the sharp LQ frames; see `vsr data flow`"
    )
    parser.add_argument("--flow_weights", metavar="FILE", help="raft: path of raft-sintel.pth or raft-small.pth")
    parser.add_argument("--allow_incomplete", action="store_true", help="if clips are missing, use the complete ones")
    add_no_tiles(parser)
    add_work(parser)


def make_flows(reds: "Reds", given: argparse.Namespace) -> dict[str, Path]:
    """Compute the flow of every folder of sharp LQ frames; return the flow folders."""
    from vsr.data.files.flow import default_flow_root
    from vsr.tools.prepare.generate_flow import generate_flow
    from vsr.utils.provenance import FolderRecord

    folders = {}
    for name in (name for name in reds.sets if "sharp_bicubic" in name):
        root = reds.folder / name
        # FMA-Net's script feeds BGR frames to RAFT. A flow folder that was started in RGB is resumed in RGB.
        begun = FolderRecord(default_flow_root(root)).read().get("recipe", {})
        bgr = begun.get("bgr", given.flow == "raft")
        plan = generate_flow(str(root), method=given.flow, weights=given.flow_weights, bgr=bgr, workers=given.workers)
        folders[name] = plan.folder
    return folders


@printing
def run(given: argparse.Namespace) -> Iterator[str]:
    from vsr.tools.prepare.reds import RedsOptions, prepare_reds, write_option_lines

    if (given.flow == "raft") != (given.flow_weights is not None):
        raise argparse.ArgumentError(None, "--flow raft and --flow_weights must be given together")
    options = options_of(RedsOptions, given, needed=("train_sharp_bicubic",) if given.flow else ())
    reds = prepare_reds(options, workers=given.workers, dry_run=given.dry_run)
    flows = make_flows(reds, given) if given.flow and not given.dry_run else {}
    # Tiles come after the flows. If the disk has room for only one of the two, training needs the flows.
    copy_as_tiles(given, [reds.folder / name for name in reds.sets if name.startswith("train_")])
    if not given.dry_run:
        yield from write_option_lines(reds, flows.get("train_sharp_bicubic/X4"))
