"""Run a study from the root of the clone: write the material, train its sweep, print the table and draw the curves.

python examples/studies/run.py memory

The same command continues a study that was stopped. The curves go to experiments/study_NAME.png.
"""

import argparse
import statistics
import subprocess
import sys
from collections import defaultdict
from pathlib import Path

from material import write_material
from matplotlib.figure import Figure

from vsr.engine.sweeps.sweep import read_sweep
from vsr.runs.folder import read_log

HERE = Path(__file__).parent


def vsr(*arguments: str | Path) -> None:
    """Run a command of vsr, and exit with its status if it fails."""
    if status := subprocess.run([sys.executable, "-m", "vsr", *arguments]).returncode:
        sys.exit(status)


def draw_curves(sweep: Path, picture: Path) -> None:
    """Draw the PSNR of each variant over the steps: the mean, and a band from the lowest to the highest seed."""
    values: dict[str, dict[int, list[float]]] = defaultdict(lambda: defaultdict(list))  # by variant and step
    for run in read_sweep(sweep):
        assert run.membership is not None
        entries = [entry for entry in read_log(run.root / "log.jsonl") if entry.get("val") == "test"]
        for step, psnr in {entry["step"]: entry["psnr"] for entry in entries}.items():
            values[run.membership.variant][step].append(psnr)

    figure = Figure(figsize=(5.5, 3.2), layout="constrained")
    axes = figure.subplots()
    for variant, by_step in values.items():
        steps = sorted(by_step)
        seeds = [by_step[step] for step in steps]
        axes.plot(steps, [statistics.mean(each) for each in seeds], "o-", markersize=3, label=variant)
        axes.fill_between(steps, [min(each) for each in seeds], [max(each) for each in seeds], alpha=0.2)
    axes.set(xlabel="step", ylabel="PSNR (dB)")
    axes.legend(fontsize=8)
    figure.savefig(picture, dpi=110)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("study", choices=sorted(file.parent.name for file in HERE.glob("*/sweep.yml")))
    name = parser.parse_args().study
    if not Path("examples/studies").is_dir():
        parser.error(f"expected the root of the clone as the current folder, got {Path.cwd()}. Change to it.")
    sweep = HERE / name / "sweep.yml"
    first_stage = HERE / name / "stage1.yml"

    write_material()
    if first_stage.exists():
        vsr("train", "-opt", first_stage)
    vsr("sweep", sweep, "-o", f"experiments/study_{name}.html")
    vsr("table", sweep)
    draw_curves(sweep, Path(f"experiments/study_{name}.png"))


if __name__ == "__main__":
    main()
