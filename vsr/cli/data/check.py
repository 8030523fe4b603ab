"""Check every data set of an option file before a run: names, sizes, numbers of frames, whether images can be read.

    vsr data check -opt options/train/EDVR/edvr_m_x4_reds_wotsa.yml
    vsr data check -opt FILE --full --json > report.json

The command reads the headers of all files, and decodes some of the images. With --full it decodes all images. If it
finds problems, it lists them and exits with status 1. A problem is what would stop a new training or a test: the
command runs their checks of the data, and honours `accept`. It also prints a fingerprint (see docs/datasets.md): if
the fingerprint is the same on two machines, they have the same data. For arrays, and with `color: bands`, the command
prints the bands, the data type and the range of the values.
"""

import argparse
import json
from collections.abc import Sequence
from dataclasses import asdict
from typing import TYPE_CHECKING

from vsr.cli.arguments import add_option_file
from vsr.utils.text import aligned, amount

if TYPE_CHECKING:
    from vsr.tools.prepare.check import SetCheck

HEADINGS = ("set", "type", "clips", "images", "GT", "LQ", "storage", "decoded", "ok")


def add_arguments(parser: argparse.ArgumentParser) -> None:
    add_option_file(parser)
    parser.add_argument("--full", action="store_true", help="decode every image")
    parser.add_argument("--json", action="store_true", help="print JSON with all problems instead of the table")
    parser.add_argument("--most", type=int, default=20, metavar="N", help="problems to list per set (%(default)s)")


def run(given: argparse.Namespace) -> int:
    from vsr.config import load_options
    from vsr.processes import logs
    from vsr.tools.prepare.check import check_data

    logs.setup()
    options = load_options(given.opt, given.overrides)
    if not options.datasets:
        raise ValueError(f"{given.opt}: expected data sets to check, got none.")
    results = check_data(options, full=given.full)
    if given.json:
        print(json.dumps([asdict(result) | {"ok": result.ok} for result in results], indent=2, ensure_ascii=False))
    else:
        print("\n".join([*table(results), *(line for result in results for line in details(result, given.most))]))
        wrong = sum(len(result.problems) for result in results)
        print(f"\nproblems: {wrong}" if wrong else f"\n{verdict(results, full=given.full)}")
    return 0 if all(result.ok for result in results) else 1


def verdict(results: "Sequence[SetCheck]", *, full: bool) -> str:
    """Return the last line for sets without problems, which says what was checked."""
    warnings = sum(note.startswith("warning: ") for result in results for note in result.notes)
    outcome = f"no errors, but see {amount(warnings, 'warning')} above" if warnings else "all ok"
    checked = f"{outcome}: checked the names and headers of all files"
    if unread := [result.key for result in results if not result.images]:
        if len(unread) == len(results):
            return f"{outcome}: the sets can be built. They do not list their files, so none was checked"
        checked += f" but those of {', '.join(unread)}"
    decoded = sum(result.decoded for result in results)
    if full or all(result.decoded >= result.files for result in results):
        return f"{checked}, and decoded all {decoded}"
    files = sum(result.files for result in results)
    return f"{checked}, and decoded {decoded} of {files}. Another one may be damaged: --full decodes all"


def table(results: "Sequence[SetCheck]") -> list[str]:
    rows = [
        (
            r.key, r.type, "-" if r.clips is None else str(r.clips), str(r.images), r.gt, r.lq, r.storage,
            str(r.decoded), "yes" if r.ok else "NO",
        )
        for r in results
    ]  # fmt: skip
    return aligned((HEADINGS, *rows))


def details(result: "SetCheck", most: int) -> list[str]:
    """Return the lines about one set: its fingerprint, notes and problems."""
    lines = ["", f"{result.key}: {result.fingerprint or 'no fingerprint'}"]
    lines += [f"  note: {note}" for note in result.notes]
    lines += [f"  problem: {problem}" for problem in result.problems[:most]]
    if len(result.problems) > most:
        lines.append(f"  ... and {len(result.problems) - most} more problems: --most {len(result.problems)} or --json")
    return lines
