"""The page on which the pairs of ``vsr data align`` can be looked at."""

import codecs
from collections import Counter
from collections.abc import Sequence
from html import escape
from pathlib import Path
from typing import Any

from vsr.data.fingerprint import spread
from vsr.data.pairing.geometry import resized, within
from vsr.media.images import read_image, to_8_bits
from vsr.reports.report_page import END_OF_PAGE, HINT, Layer, figure, start_page
from vsr.utils.files import atomic_write

Shot = dict[str, Any]  # as vsr data align stores it
SHOWN, SIDE = 8, 1600  # kept pairs on the page, and as many rejected ones; their long side in pixels, at most
_HEADINGS = ("clip", "LQ", "GT", "GT pixels per LQ pixel", "region of LQ", "change of colour", "result")


def write_pairs_page(root: Path, shots: Sequence[Shot]) -> None:
    """Write report.html: LQ and GT under a slider, kept and rejected, and a table of all shots."""
    with atomic_write(root / "report.html") as out:
        page = codecs.getwriter("utf-8")(out, "replace")  # names of files may be in another encoding
        page.write(start_page(f"Pairs in {root.name}") + HINT)
        for folder, title in (("", "Kept"), ("rejected", "Rejected")):
            examples = [each[1:] for shot in shots for each in shot.get("examples", ()) if each[0] == folder]
            if examples:
                page.write(f"<h2>{title}</h2>\n<p>Of some shots the pair that differs most.</p>\n")
            for name, row in spread(sorted(examples, key=lambda example: -example[1][3]), SHOWN):
                files = [root / folder / side / f"{name}.png" for side in ("gt", "lq")]
                if all(file.exists() for file in files):  # the user may have removed a clip
                    gt, lq = (to_8_bits(read_image(file, most_bits=16)) for file in files)
                    size = within(gt.shape, SIDE)
                    layers = Layer("restored", "GT", resized(gt, size)), Layer("input", "LQ", resized(lq, size))
                    page.write(figure("", name, f"GT {row[2]}, differs by up to {row[3]} levels", layers))
        page.write(f'<h2>Shots</h2>\n<div class="wide"><table>\n{_row("th", _HEADINGS)}')
        page.writelines(_row("td", _cells(shot)) for shot in shots)
        page.write(f"</table></div>\n{END_OF_PAGE}")


def _cells(shot: Shot) -> list[str]:
    rows, fit = shot["frames"], ["", "", ""]
    if "zoom" in shot:
        region = "{3}x{2} at {1}, {0}".format(*shot["region"])
        fit = ["{:.3f} x {:.3f}".format(*shot["zoom"]), region, f"{shot['colour']:.1f} levels"]
    spans = [" to ".join(dict.fromkeys((rows[0][side], rows[-1][side]))) for side in (1, 2)]
    results = ", ".join(f"{result}: {count}" for result, count in Counter(row[4] for row in rows).items())
    return [rows[0][0], *spans, *fit, results]


def _row(tag: str, cells: Sequence[str]) -> str:
    return f"<tr>{''.join(f'<{tag}>{escape(cell)}</{tag}>' for cell in cells)}</tr>\n"
