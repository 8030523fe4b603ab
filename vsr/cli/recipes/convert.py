"""Convert option files of BasicSR, NAFNet, or the 2019 code of EDVR and mmsr to vsr's keys.

examples:
  vsr recipes convert OLD.yml [-o NEW.yml]     without -o the result is printed
  vsr recipes convert FOLDER -o NEW_FOLDER     every .yml and .yaml below it
"""

import argparse
import sys
from pathlib import Path

from vsr.utils.files import same_file


def add_arguments(parser: argparse.ArgumentParser) -> None:
    parser.add_argument("old", type=Path, help="the option file, or a folder of them")
    parser.add_argument("-o", "--output", type=Path, help="output file or folder")
    parser.add_argument("--force", action="store_true", help="overwrite existing files")


def run(given: argparse.Namespace) -> int:
    from vsr.processes import logs

    logs.setup()
    if not given.old.is_dir():
        convert_file(given.old, given.output, force=given.force)
        return 0
    files = sorted(path for path in given.old.rglob("*") if path.suffix.lower() in (".yml", ".yaml") and path.is_file())
    if given.output is not None and given.old.resolve() in (output := given.output.resolve()).parents:
        files = [file for file in files if output not in file.resolve().parents]  # not an earlier run's output
    if given.output is None or not files:
        wanted = "-o FOLDER as well" if files else "a folder with .yml files"
        raise ValueError(f"{given.old}: expected {wanted}, got none.")
    failed = 0
    for file in files:
        try:
            convert_file(file, given.output / file.relative_to(given.old), force=given.force)
        except (ValueError, OSError) as error:
            print(f"error: {error}", file=sys.stderr)
            failed += 1
    print(f"converted {len(files) - failed} of {len(files)} files to {given.output}", file=sys.stderr)
    return int(failed > 0)


def convert_file(old: Path, new: Path | None, *, force: bool) -> None:
    """Convert one file; if ``new`` is None, print the result.

    Raises:
        ValueError, OSError: The file cannot be converted or written, or the new file is a base of the old one,
            or it exists and ``force`` is off.
    """
    from vsr.config.convert import convert
    from vsr.utils.files import atomic_write

    converted = convert(old)
    if new is not None and new.exists():
        in_place = force and old.exists() and same_file(new, old)
        if not in_place and any(same_file(new, each) for each in converted.sources):
            raise FileExistsError(f"{new}: expected a new file, got one that is being converted. Choose another name.")
        if not force:
            raise FileExistsError(f"{new}: expected no such file, found one. Choose another name, or add --force.")
    if new is None:
        sys.stdout.write(converted.text)
    else:
        new.parent.mkdir(parents=True, exist_ok=True)
        with atomic_write(new, "w") as stream:
            stream.write(converted.text)
    if converted.lost:
        lines = ", ".join(map(str, converted.lost))
        print(f"{old}: dropped the comments of keys without effect: lines {lines}", file=sys.stderr)
