"""Run a study from the root of the clone: write the material, train its sweep, print the table and draw the curves.

python examples/studies/run.py memory

The same command continues a study that was stopped. The curves go to experiments/study_NAME.png and .pdf.
"""

import argparse
import subprocess
import sys
from pathlib import Path

from material import write_material

HERE = Path(__file__).parent
ON_DOWNLOADS = ("alignment", "nafssr", "prediction")  # studies whose pages name the data that they need


def vsr(*arguments: str | Path) -> None:
    """Run a command of vsr, and exit with its status if it fails."""
    if status := subprocess.run([sys.executable, "-m", "vsr", *arguments]).returncode:
        sys.exit(status)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("study", choices=sorted(file.parent.name for file in HERE.glob("*/sweep.yml")))
    name = parser.parse_args().study
    if not Path("examples/studies").is_dir():
        parser.error(f"expected the root of the clone as the current folder, got {Path.cwd()}. Change to it.")
    sweep = HERE / name / "sweep.yml"

    if name not in ON_DOWNLOADS:
        write_material()
    vsr("sweep", sweep, "-o", f"experiments/study_{name}.html", "--curves", f"experiments/study_{name}.png")
    vsr("table", sweep)


if __name__ == "__main__":
    main()
