"""Compare runs: curves, best values, options that differ, and the same frames side by side, in one HTML page.

A RUN is the folder of a training run, the name of such a folder below experiments/, or the folder of a test
(results/NAME). A training run may be finished, still running, or copied from another machine. The page shows the
pictures that a test has saved, or that a training run has saved with `val.save_img: true`.

examples:
  vsr compare experiments/edvr_l1 experiments/edvr_mse
  vsr compare results/edvr results/basicvsr -o tests.html
  vsr compare experiments/edvr_l1 experiments/edvr_mse --text
  vsr compare experiments/rates_* --curves curves.pdf
  vsr compare results/edvr results/basicvsr --figure fig.pdf --frame 000/00000042 --box 500 300 96 96
  vsr compare results/edvr results/basicvsr --figure fig.pdf --error-map --temporal-profile
"""

import argparse
import logging
from collections.abc import Sequence
from pathlib import Path
from typing import TYPE_CHECKING

from vsr.cli.table import renamed

if TYPE_CHECKING:
    from vsr.tools.comparing.runs import Run

PAGE, PICTURES = "comparison.html", 8


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("runs", nargs="+", metavar="RUN", help="folders of runs or tests")
    parser.add_argument("-o", "--output", metavar="FILE", default=PAGE, help="default: %(default)s")
    parser.add_argument("--text", action="store_true", help="print values and options instead of writing a page")
    parser.add_argument(
        "--pictures", type=int, default=PICTURES, metavar="N",
        help="number of frames to show for each data set, the worst first; 0 shows none (default: %(default)s)",
    )  # fmt: skip
    parser.add_argument("--names", nargs="+", metavar="NAME", help="labels of the runs; default: the folders' names")
    parser.add_argument("--curves", type=Path, metavar="FILE", help="also write the validation curves as PNG and PDF")
    figure = parser.add_argument_group("the figure for a paper: a frame with a box, and each run's crop with its PSNR")
    figure.add_argument(
        "--figure", type=Path, metavar="FILE", help="write the figure as PNG and PDF, instead of a page"
    )
    figure.add_argument(
        "--frame", metavar="KEY", help="the frame to show, as KEY or SET/KEY; default: the frame with the median value"
    )
    figure.add_argument(
        "--box", nargs=4, type=int, metavar=("LEFT", "TOP", "WIDTH", "HEIGHT"),
        help="the region to crop, in pixels of the restored frame; default: the region with the most detail",
    )  # fmt: skip
    figure.add_argument(
        "--error-map", action="store_true", help="show below each crop its error against the ground truth"
    )
    figure.add_argument(
        "--temporal-profile", action="store_true",
        help="for video, show below each crop how the middle line of the box changes from frame to frame",
    )  # fmt: skip


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs
    from vsr.tools.comparing.runs import read_runs, without_archived
    from vsr.utils.dataset_base import spare_pytorch

    logs.setup()
    spare_pytorch()  # the page reads samples of the data sets, but needs no DataLoader
    if given.pictures < 0:
        raise argparse.ArgumentError(None, f"--pictures: expected 0 or more, got {given.pictures}.")
    of_figure = [name for name in ("frame", "box", "error_map", "temporal_profile") if getattr(given, name)]
    if of_figure and not given.figure:
        flags = ", ".join(f"--{name.replace('_', '-')}" for name in of_figure)
        raise argparse.ArgumentError(None, f"{flags}: expected --figure FILE, got none. Add it.")
    writes_page = not (given.text or given.figure)
    if not writes_page and given.output != PAGE:
        flag = "--text" if given.text else "--figure"
        logging.getLogger(__name__).info("ignored: --output, as %s writes no page", flag)
    runs = read_runs(without_archived(given.runs))
    if given.names:
        runs = renamed(runs, given.names, "run")
    show(runs, Path(given.output) if writes_page else None, pictures=given.pictures, curves=given.curves)
    if given.figure:
        from vsr.tools.pages.figure import write_figure

        files = write_figure(given.figure, runs, **{name: getattr(given, name) for name in of_figure})
        print("", *files, sep="\n")
    return 0


def show(runs: "Sequence[Run]", page: Path | None, *, pictures: int = PICTURES, curves: Path | None = None) -> None:
    """Print the comparison of runs; write it to ``page`` as well, with up to ``pictures`` frames of each set.

    ``curves`` is a file for the validation curves, which are written as PNG and PDF.
    """
    from vsr.tools.pages.terminal import compare_text

    print(compare_text(runs))
    if page is not None:
        from vsr.tools.pages.page import make_room, write_page
        from vsr.tools.pages.pictures import collect

        page.parent.mkdir(parents=True, exist_ok=True)
        make_room(page, runs)
        write_page(page, runs, collect(runs, page, pictures) if pictures else [])
        print(f"\n{page}")
    if curves is not None:
        from vsr.tools.pages.curves_figure import write_curves

        print(*write_curves(curves, runs), sep="\n")
