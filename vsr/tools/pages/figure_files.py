"""Write a figure as PNG and PDF, and replace nothing but earlier figures."""

from collections.abc import Callable
from pathlib import Path

from matplotlib import rc_context
from matplotlib.figure import Figure

from vsr.utils.files import atomic_write
from vsr.utils.own_files import record_own

CREATOR = "vsr compare"  # in the metadata of both files; only such files are replaced
METADATA = {"png": {"Software": CREATOR}, "pdf": {"Creator": CREATOR, "CreationDate": None}}
DPI = 300
# Publishers refuse Type 3 fonts. A $ in a name stays text, whatever the user's matplotlibrc says.
STYLE = {"pdf.fonttype": 42, "text.parse_math": False, "text.usetex": False, "axes.formatter.use_mathtext": False}


def figure_files(path: Path) -> dict[str, Path]:
    """Return the PNG and the PDF by their format, given the path of either.

    Raises:
        ValueError: Another file is in the way.
    """
    stem = path.with_suffix("") if path.suffix.lower() in (".png", ".pdf") else path
    files = {kind: stem.with_name(f"{stem.name}.{kind}") for kind in METADATA}
    for file in files.values():
        if file.exists() and not (file.is_file() and CREATOR.encode() in file.read_bytes()):
            raise ValueError(f"{file}: expected a new file or an earlier figure, got something else. Name another one.")
    return files


def save_figure(path: Path, draw: Callable[[], Figure]) -> list[Path]:
    """Write the figure that ``draw`` returns to the files of ``figure_files``, and return these."""
    files = figure_files(path)
    path.parent.mkdir(parents=True, exist_ok=True)
    with rc_context(STYLE):  # type: ignore[arg-type]
        figure = draw()
        for kind, file in files.items():
            with atomic_write(file) as out:
                figure.savefig(out, format=kind, dpi=DPI, metadata=METADATA[kind])
    record_own(files["png"])
    return list(files.values())
