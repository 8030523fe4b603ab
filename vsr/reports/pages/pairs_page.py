"""The page that shows the pairs of ``vsr data align``."""

import codecs
from collections import Counter
from collections.abc import Iterator, Sequence
from html import escape
from pathlib import Path

from vsr.data.fingerprint import spread
from vsr.data.pairing.aligned import REJECTED_FOLDER, AlignedShot, Example, Fit
from vsr.data.pairing.geometry import resized, within
from vsr.media.images import read_image, to_8_bits
from vsr.reports.pages.report_page import END_OF_PAGE, start_page
from vsr.reports.pages.slider import HINT, Layer, figure
from vsr.utils.files import atomic_write

SHOWN = 8  # kept pairs on the page, and as many rejected ones
SIDE = 1600  # their long side in pixels, at most
_HEADINGS = ("clip", "LQ", "GT", "GT pixels per LQ pixel", "region of LQ", "change of colour", "result")


def write_pairs_page(root: Path, shots: Sequence[AlignedShot]) -> None:
    """Write report.html: LQ and GT under a slider, kept and rejected, and a table of all shots."""
    with atomic_write(root / "report.html") as out:
        page = codecs.getwriter("utf-8")(out, "replace")  # names of files may be in another encoding
        page.write(start_page(f"Pairs in {root.name}") + HINT)
        for folder, title in (("", "Kept"), (REJECTED_FOLDER, "Rejected")):
            examples = [example for shot in shots for example in shot.examples if example.folder == folder]
            if examples:
                page.write(f"<h2>{title}</h2>\n<p>Each picture is the pair that differs most in its shot.</p>\n")
                page.writelines(_figures(root, examples))
        page.write(f'<h2>Shots</h2>\n<div class="wide"><table>\n{_table_row("th", _HEADINGS)}')
        page.writelines(_table_row("td", _cells(shot)) for shot in shots)
        page.write(f"</table></div>\n{END_OF_PAGE}")


def _figures(root: Path, examples: Sequence[Example]) -> Iterator[str]:
    """Yield the HTML of up to SHOWN examples, from the worst to the best."""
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
        yield figure("", example.name, caption, layers)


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


def _table_row(tag: str, cells: Sequence[str]) -> str:
    inner = "".join(f"<{tag}>{escape(cell)}</{tag}>" for cell in cells)
    return f"<tr>{inner}</tr>\n"
