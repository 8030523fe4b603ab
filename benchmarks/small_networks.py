"""Plot PSNR on Vid4 against parameters, from the first table of "Vid4 from scratch" in RESULTS.md.

python benchmarks/small_networks.py        writes small_networks.png beside RESULTS.md
"""

import argparse
import itertools
from pathlib import Path
from typing import NamedTuple

from matplotlib.figure import Figure

RESULTS = Path(__file__).with_name("RESULTS.md")
HEADING = "## Vid4 from scratch"
ABOVE, BELOW = (0, 6), (0, -12)  # points from a network's dot to its name


class Point(NamedTuple):
    """A network, its millions of parameters, and its PSNR in dB."""

    name: str
    parameters: float
    psnr: float
    is_ours: bool


def first_table(text: str) -> list[dict[str, str]]:
    """Return the rows of the first Markdown table, each with its cells by their column's title."""
    lines = itertools.dropwhile(lambda line: not line.startswith("|"), text.splitlines())
    table = itertools.takewhile(lambda line: line.startswith("|"), lines)
    titles, _, *rows = ([cell.strip() for cell in line.split("|")[1:-1]] for line in table)
    return [dict(zip(titles, row, strict=True)) for row in rows]


def points_in(results: str) -> list[Point]:
    """Return the networks whose parameters the table states. Our own rows are bold."""
    points = []
    for row in first_table(results.partition(HEADING)[2]):
        if parameters := row["M parameters"]:
            name, psnr = row["method"].strip("*"), row["PSNR"].strip("*")
            points.append(Point(name, float(parameters), float(psnr), is_ours=name != row["method"]))
    return points


def plot(points: list[Point], path: Path) -> None:
    figure = Figure(figsize=(7.5, 4.4), layout="constrained")
    axes = figure.subplots()
    for is_ours, label, color in ((True, "ours, trained on a CPU", "C3"), (False, "published", "C0")):
        group = [point for point in points if point.is_ours == is_ours]
        axes.scatter([point.parameters for point in group], [point.psnr for point in group], color=color, label=label)
        offset = BELOW if is_ours else ABOVE
        for point in group:
            place = point.parameters, point.psnr
            axes.annotate(point.name, place, offset, textcoords="offset points", ha="center", size=8, color=color)
    axes.set(xscale="log", xlabel="parameters (millions)", ylabel="PSNR of Y on Vid4 x4 (dB)")
    axes.set_xticks([0.2, 0.5, 1, 2, 5])
    axes.minorticks_off()
    axes.xaxis.set_major_formatter("{x:g}")
    axes.margins(0.08)
    axes.grid(alpha=0.3)
    axes.legend(loc="lower right")
    figure.savefig(path, dpi=120)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-o", "--output", type=Path, default=RESULTS.with_name("small_networks.png"))
    plot(points_in(RESULTS.read_text(encoding="utf-8")), parser.parse_args().output)


if __name__ == "__main__":
    main()
