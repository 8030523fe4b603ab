"""Train vsr's recipes and the authors' own option files in lock-step, and compare the losses and the weights.

python -m benchmarks.lock_step -o lock_step --basicsr BasicSR --nafnet NAFNet --fmanet FMA-Net
python -m benchmarks.lock_step -o lock_step --nafnet NAFNet --recipes nafssr_s          one recipe
python -m benchmarks.lock_step -o lock_step --basicsr ... --nafnet ... --fmanet ... --store

The three paths are checkouts of XPixelGroup/BasicSR, megvii-research/NAFNet and KAIST-VICLab/FMA-Net. They are copied,
and stay as they are. Their code needs torchvision and einops. All of it takes 10 to 15 minutes of one core.

vsr trains a shipped recipe, and is recorded. The authors' script then trains their option file, on the same first
weights, batches and draws of drop path. Both files are shrunk alike: narrow networks, small crops, and a schedule of
120 steps. Both sides run in float64. Where vsr knowingly differs, the authors' program runs again with each of vsr's
choices, and with all of them. The command writes table.md and lock_step.png, and fails if a difference remains.

--store runs shorter schedules, and writes the authors' losses for tests/benchmarks/test_lock_step.py.
"""

import argparse
import contextlib
import importlib.util
import itertools
import json
import logging
import os
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Mapping, Sequence
from pathlib import Path

import torch

from benchmarks.lock_step import material, ours, report
from benchmarks.lock_step.follower import RUNS, run_name
from benchmarks.lock_step.recipes import RECIPES
from benchmarks.lock_step.report import Comparison
from benchmarks.lock_step.trace import Trace

ROOT = Path(__file__).parents[2]
STORED = ROOT / "tests/golden/lock_step.json"
STEPS = 120
PROGRAMS = {"basicsr": "BasicSR", "nafnet": "NAFNet", "fmanet": "FMA-Net"}
LEADER = Path("leader.pth")


def main() -> int:
    arguments = _parse_arguments()
    keys = _chosen(arguments.recipes, stored=arguments.store)
    checkouts = _checkouts(arguments, keys)
    commits = {PROGRAMS[program]: _commit_of(checkout) for program, checkout in checkouts.items()}
    output = arguments.output.resolve()
    if output.is_file():
        sys.exit(f"--output: expected a folder, got the file {arguments.output}. Name another one.")
    output.mkdir(parents=True, exist_ok=True)
    logging.disable(logging.WARNING)  # such short runs deserve each of vsr's warnings
    torch.set_num_threads(1)

    comparisons = []
    with tempfile.TemporaryDirectory(dir=output) as work, contextlib.chdir(work):
        material.make_sets(Path())
        for program, checkout in checkouts.items():
            shutil.copytree(checkout, RUNS / program, ignore=shutil.ignore_patterns(".git", "*.pth", "experiments"))
        for key in keys:
            comparisons += _compare(key, stored=arguments.store)

    table = report.table(comparisons, commits)
    (output / "table.md").write_text(table, encoding="utf-8")
    report.draw(comparisons, output / "lock_step.png")
    print(f"\n{table}")
    unexplained = [each.title for each in comparisons if each.is_unexplained]
    if unexplained:
        print(
            f"expected the authors' weights to {report.GOAL:g}, and their PSNR. These differ: {'; '.join(unexplained)}"
        )
        return 1
    if arguments.store:
        _store(comparisons, commits)
    return 0


def _parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="python -m benchmarks.lock_step", description=__doc__, formatter_class=argparse.RawTextHelpFormatter
    )
    parser.add_argument("-o", "--output", type=Path, required=True, help="folder for the table and the picture")
    for program, title in PROGRAMS.items():
        parser.add_argument(f"--{program}", type=Path, metavar="FOLDER", help=f"checkout of {title}")
    parser.add_argument("--recipes", nargs="+", choices=RECIPES, metavar="KEY", help=f"some of: {' '.join(RECIPES)}")
    parser.add_argument("--store", action="store_true", help=f"write {STORED.relative_to(ROOT)}")
    return parser.parse_args()


def _chosen(named: Sequence[str] | None, *, stored: bool) -> list[str]:
    """Return the keys of the recipes to train, with their earlier stages."""
    wanted = set(named or RECIPES)
    wanted |= {RECIPES[key].after for key in wanted}
    keys = [key for key in RECIPES if key in wanted and (RECIPES[key].stored_steps or not stored)]
    if not keys:
        sys.exit(f"--store: expected a recipe whose losses the tests hold, got {' '.join(named)}.")
    return keys


def _checkouts(arguments: argparse.Namespace, keys: Sequence[str]) -> dict[str, Path]:
    """Return the checkouts that these recipes need; exit if one of them, or a package, is missing."""
    checkouts = {}
    for recipe in (RECIPES[key] for key in keys):
        checkout = getattr(arguments, recipe.program)
        if checkout is None or not (checkout / recipe.theirs).is_file():
            sys.exit(
                f"--{recipe.program}: expected a checkout of {PROGRAMS[recipe.program]}, with {recipe.theirs}, got "
                f"{checkout or 'none'}. Clone it, or choose other --recipes."
            )
        checkouts[recipe.program] = checkout.resolve()
    packages = {"einops" if program == "fmanet" else "torchvision" for program in checkouts}
    missing = sorted(name for name in packages if importlib.util.find_spec(name) is None)
    if missing:
        sys.exit(f"expected {' and '.join(missing)} for the authors' code, found none. Install what fits your PyTorch.")
    return checkouts


def _commit_of(checkout: Path) -> str:
    """Return the commit of a checkout, and whether its code or its option files were edited."""
    if not (checkout / ".git").exists():
        return "of an unknown commit"

    def git(*arguments: str) -> str:
        return subprocess.check_output(["git", "-C", str(checkout), *arguments], text=True).strip()

    edits = git("status", "--porcelain", "--untracked-files=no", "--", "*.py", "*.yml", "*.cfg")
    return git("rev-parse", "--short=7", "HEAD") + (" with edits" if edits else "")


def _compare(key: str, *, stored: bool) -> list[Comparison]:
    """Train a recipe with vsr, and then with the authors' program for each combination of vsr's choices."""
    recipe = RECIPES[key]
    began = time.monotonic()
    leader = ours.train(key, recipe.stored_steps if stored else STEPS)
    leader.save(LEADER)
    is_variant = recipe.float32 or recipe.processes > 1  # the recipe itself shows what each choice does
    fewest = len(recipe.choices) if stored or is_variant else 0
    comparisons = []
    for count in range(fewest, len(recipe.choices) + 1):
        for adopted in itertools.combinations(recipe.choices, count):
            comparisons.append(Comparison.of(key, adopted, leader, _follow(key, adopted)))
            print(f"{comparisons[-1].row()} {time.monotonic() - began:.0f} s", flush=True)
    return comparisons


def _follow(key: str, adopted: Sequence[str]) -> Trace:
    """Run the authors' processes; exit with the end of their log if one fails."""
    recipe = RECIPES[key]
    log = RUNS / f"{run_name(key, adopted)}.log"
    result = RUNS / "trace.pth"
    command = [sys.executable, "-m", "benchmarks.lock_step.theirs", key, "--adopt", *adopted]
    command += ["--checkout", str(RUNS / recipe.program), "--leader", str(LEADER), "--output", str(result)]
    paths = os.pathsep.join(filter(None, (str(ROOT), os.environ.get("PYTHONPATH"))))
    environment = {**os.environ, "PYTHONPATH": paths, "OMP_NUM_THREADS": "1"}
    with log.open("w", encoding="utf-8") as file:
        processes = [
            subprocess.Popen([*command, "--rank", str(rank)], env=environment, stdout=file, stderr=file)
            for rank in range(recipe.processes)
        ]
        statuses = [process.wait() for process in processes]
    if any(statuses):
        sys.exit(f"{log.read_text(encoding='utf-8')[-3000:]}\n{PROGRAMS[recipe.program]} has failed on {recipe.title}")
    return Trace.load(result)


def _store(comparisons: Sequence[Comparison], commits: Mapping[str, str]) -> None:
    stored = json.loads(STORED.read_text(encoding="utf-8")) if STORED.exists() else {}
    for each in comparisons:
        program = PROGRAMS[RECIPES[each.key].program]
        source = {"program": f"{program} {commits[program]}", "choices of vsr": each.adopted}
        stored[each.key] = source | each.their_summary
    lines = [f" {json.dumps(key)}: {json.dumps(stored[key])}" for key in RECIPES if key in stored]
    STORED.write_text("{\n" + ",\n".join(lines) + "\n}\n", encoding="utf-8")
    print(f"wrote {STORED}")


if __name__ == "__main__":
    sys.exit(main())
