"""The page that shows the pairs of ``vsr data align``."""

from collections import Counter
from collections.abc import Iterator, Sequence
from pathlib import Path

from vsr.data.inspect.pairing.aligned import REJECTED_FOLDER, AlignedShot, Example, Fit
from vsr.data.inspect.pairing.fitting import resized, within
from vsr.media.images import read_image, to_8_bits
from vsr.reports.pages.rendering import Figure, Layer, write_html
from vsr.utils.frame_indices import spread

SHOWN = 8  # kept pairs on the page, and as many rejected ones
SIDE = 1600  # their long side in pixels, at most


def write_pairs_page(root: Path, shots: Sequence[AlignedShot]) -> None:
    """Write report.html: LQ and GT under a slider, kept and rejected, and a table of all shots."""
    sections = {}
    for folder, heading in (("", "Kept"), (REJECTED_FOLDER, "Rejected")):
        if examples := [example for shot in shots for example in shot.examples if example.folder == folder]:
            sections[heading] = _figures(root, examples)
    write_html(root / "report.html", "pairs.html", name=root.name, sections=sections, rows=map(_cells, shots))


def _figures(root: Path, examples: Sequence[Example]) -> Iterator[Figure]:
    """Yield up to SHOWN examples, from the worst to the best."""
    worst_first = sorted(examples, key=lambda example: -(example.row.difference or 0))
    for example in spread(worst_first, SHOWN):
        gt_file = root / example.folder / "gt" / f"{example.name}.png"
        lq_file = root / example.folder / "lq" / f"{example.name}.png"
        if not gt_file.exists() or not lq_file.exists():  # the user may have removed a clip
            continue
        gt = to_8_bits(read_image(gt_file, most_bits=16))
        lq = to_8_bits(read_image(lq_file, most_bits=16))
        size = within(gt.shape, SIDE)
        layers = [Layer("restored", "GT", resized(gt, size)), Layer("input", "LQ", resized(lq, size))]
        caption = f"GT {example.row.gt}, differs by up to {example.row.difference} levels"
        yield Figure(example.name, caption, layers)


def _cells(shot: AlignedShot) -> list[str]:
    first, last = shot.rows[0], shot.rows[-1]
    counts = Counter(row.result for row in shot.rows)
    results = ", ".join(f"{result}: {count}" for result, count in counts.items())
    return [first.clip, _span(first.lq, last.lq), _span(first.gt, last.gt), *_fit_cells(shot.fit), results]


def _span(first: str, last: str) -> str:
    return first if first == last else f"{first} to {last}"


def _fit_cells(fit: Fit | None) -> list[str]:
    if fit is None:
        return ["", "", ""]
    across, down = fit.zoom
    region = f"{fit.region.width}x{fit.region.height} at {fit.region.left}, {fit.region.top}"
    if fit.had_logo:
        region += ", without a logo"
    return [f"{across:.3f} x {down:.3f}", region, f"{fit.colour_change:.1f} levels"]
