"""How well does vsr denoise a video from the video alone? It is compared with filters, and with clean targets.

python -m benchmarks.noisy_footage footage --davis DAVIS/JPEGImages/480p     once: the validation clips of DAVIS 2016
python -m benchmarks.noisy_footage race                                      networks and settings, on six clips
python -m benchmarks.noisy_footage compare --vapoursynth PYTHON              the table, on six other clips
python -m benchmarks.noisy_footage compare --kinds tape --seeds 1            a noise that played no part in any choice
python -m benchmarks.noisy_footage still FRAMES --vapoursynth PYTHON         real noise, in a scene that stands still

One network trains on all six clips of a kind of noise, and then restores them. Each filter gets its best settings for
each clip, found with the clean frames. bm3d.py says what PYTHON needs. Everything runs on one core. Results are stored
in the folder -o, and the same command continues.
"""

import argparse
import functools
import logging
from collections.abc import Iterable, Mapping, Sequence
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import cv2
import torch

from benchmarks.noisy_footage import training
from benchmarks.noisy_footage.filters import Filter, best_settings, filters
from benchmarks.noisy_footage.footage import CLEAN, CLIPS, COMPRESSED, Frames, read_clip, write_clip, write_footage
from benchmarks.noisy_footage.scores import Score, kept, psnr_by_frame, scored
from benchmarks.noisy_footage.still import mean_of_neighbours, read_scene
from benchmarks.noisy_footage.training import CANDIDATES, WRITTEN, Run

KINDS = ("sensor", "processed", f"sensor{COMPRESSED}", f"processed{COMPRESSED}")
RACED_FRAMES = slice(16, 24)  # of each clip; restoring all would take a third as long as the training
Scores = Mapping[str, Score]  # by clip


class Row(NamedTuple):
    """A method, its scores with each seed, and its settings in words."""

    method: str
    seeds: Sequence[Scores]
    settings: str = ""

    def mean(self, value: str, clips: Iterable[str] | None = None) -> float:
        return fmean(scores[clip][value] for scores in self.seeds for clip in clips or scores)

    @property
    def psnr_by_seed(self) -> str:
        return "; ".join(f"{Row('', [scores]).mean('psnr'):.2f}" for scores in self.seeds)


def scores_of(denoise: Any, noisy: Path, frames: slice = slice(None)) -> Scores:
    """Measure a function on each clip of the folder ``noisy``."""
    clean = noisy.with_name(CLEAN)
    names = CLIPS[noisy.parent.name]
    return {name: scored(denoise, read_clip(noisy / name)[frames], read_clip(clean / name)[frames]) for name in names}


def filter_row(name: str, chosen: Filter, noisy: Path, output: Path) -> Row:
    def tuned(clip: str) -> dict[str, Any]:
        frames, clean = read_clip(noisy / clip), read_clip(noisy.with_name(CLEAN) / clip)
        settings = best_settings(chosen, frames, clean)
        return {"settings": settings, **scored(functools.partial(chosen.apply, **settings), frames, clean)}

    folder = output / "filters" / noisy.name / name
    scores = {clip: kept(folder / f"{clip}.json", functools.partial(tuned, clip)) for clip in CLIPS["test"]}
    ranges = [f"{key} {_range_of([each['settings'][key] for each in scores.values()])}" for key in chosen.start]
    return Row(name, [scores], ", ".join(ranges))


def _range_of(values: Sequence[Any]) -> str:
    return f"{min(values)}" if min(values) == max(values) else f"{min(values)} to {max(values)}"


def network_row(name: str, run: Run, given: argparse.Namespace, *, seeds: int, frames: slice = slice(None)) -> Row:
    """Train with each seed for the same number of steps, and measure the last weights."""
    folder = given.output / f"{given.minutes:g} minutes" / name
    steps = kept(folder / "steps.json", lambda: training.steps_in(given.minutes, run))
    scores, seconds = [], []
    for seed in range(seeds):
        models = folder / run.noisy.parent.name / run.noisy.name / str(seed)
        seconds.append(
            kept(models / "seconds.json", functools.partial(training.train, run._replace(seed=seed), steps, models))
        )
        denoise = functools.partial(training.denoised, run, models / f"net_g_{steps}.pth")
        scores.append(kept(models / "scores.json", functools.partial(scores_of, denoise, run.noisy, frames)))
    return Row(name, scores, f"{steps} steps in {fmean(seconds) / 60:.1f} core-minutes")


def race(given: argparse.Namespace) -> None:
    clips = CLIPS["tune"]
    print("| noise | network | training | PSNR by seed | calm clips | fast clips |\n|---|---|---|---:|---:|---:|")
    for kind in given.kinds:
        for name in given.networks:
            run = Run(CANDIDATES[name], given.output / "tune" / kind)
            row = network_row(name, run, given, seeds=given.seeds, frames=RACED_FRAMES)
            calm, fast = row.mean("psnr", clips[:3]), row.mean("psnr", clips[3:])
            print(f"| {kind} | {name} | {row.settings} | {row.psnr_by_seed} | {calm:.2f} | {fast:.2f} |", flush=True)


def compare(given: argparse.Namespace) -> None:
    print(
        "| noise | method | PSNR by seed | worst clip, beside the best filter | worst frame, beside the input ", end=""
    )
    print("| flicker | seconds a frame | settings |\n|---|---|---:|---:|---:|---:|---:|---|")
    for kind in given.kinds:
        noisy = given.output / "test" / kind
        of_input = kept(given.output / "input" / f"{kind}.json", functools.partial(scores_of, lambda same: same, noisy))
        of_filters = [filter_row(name, each, noisy, given.output) for name, each in filters(given.vapoursynth).items()]
        run = Run(CANDIDATES[WRITTEN], noisy)
        rows = [
            Row("the input", [of_input]),
            *of_filters,
            network_row("noisy neighbours", run, given, seeds=given.seeds),
            network_row("clean targets", run._replace(clean_targets=True), given, seeds=1),
        ]
        best = {clip: max(row.mean("psnr", [clip]) for row in of_filters) for clip in of_input}
        for row in rows:
            worst_clip = min(scores[clip]["psnr"] - best[clip] for scores in row.seeds for clip in best)
            worst_frame = min(score["least_gain"] for scores in row.seeds for score in scores.values())
            print(
                f"| {kind} | {row.method} | {row.psnr_by_seed} | {worst_clip:+.2f} | {worst_frame:+.2f} "
                f"| {row.mean('flicker'):.2f} | {row.mean('seconds'):.2f} | {row.settings} |",
                flush=True,
            )


def still(given: argparse.Namespace) -> None:
    """Print the PSNR of each method against the mean of other frames, and keep its frames to look at."""
    scene = read_scene(given.frames, given.white, shakes=given.shakes)
    folder = given.output / "still" / given.name
    write_clip(folder / "the input" / "clip", scene.noisy)
    write_clip(folder / "the mean" / "clip", scene.mean)

    def report(method: str, result: Frames, settings: str) -> None:
        write_clip(folder / method / "clip", result)
        print(f"| {method} | {psnr_by_frame(result, scene.mean).mean():.2f} | {settings} |", flush=True)

    print("| method | PSNR | settings |\n|---|---:|---|")
    report("the input", scene.noisy, "")
    report("mean of five frames", mean_of_neighbours(scene.noisy, reach=2), "")
    for name, chosen in filters(given.vapoursynth).items():
        settings = kept(folder / f"{name}.json", functools.partial(best_settings, chosen, *scene))
        report(name, chosen.apply(scene.noisy, **settings), ", ".join(f"{key} {settings[key]}" for key in settings))

    run = Run(training.candidate_for(len(scene.noisy)), folder / "the input")
    steps = kept(folder / "steps.json", lambda: training.steps_in(given.minutes, run))
    for seed in range(given.seeds):
        models = folder / f"seed {seed}"
        seconds = kept(
            models / "seconds.json", functools.partial(training.train, run._replace(seed=seed), steps, models)
        )
        result = training.denoised(run, models / f"net_g_{steps}.pth", scene.noisy)
        report(f"noisy neighbours, seed {seed}", result, f"{steps} steps in {seconds / 60:.1f} core-minutes")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-o", dest="output", type=Path, default=Path("results/noisy_footage"), metavar="FOLDER")
    commands = parser.add_subparsers(required=True)

    of_footage = commands.add_parser("footage")
    of_footage.add_argument("--davis", type=Path, required=True, metavar="FOLDER")
    of_footage.set_defaults(run=lambda given: write_footage(given.davis, given.output))

    of_race = commands.add_parser("race")
    of_race.add_argument("--networks", nargs="+", choices=CANDIDATES, default=list(CANDIDATES))
    of_race.set_defaults(run=race, minutes=2, kinds=["processed"])

    of_compare = commands.add_parser("compare")
    of_compare.set_defaults(run=compare, minutes=10, kinds=KINDS)

    of_still = commands.add_parser("still")
    of_still.add_argument("frames", type=Path, metavar="FRAMES", help="a folder of ten or more")
    of_still.add_argument("--name", default="scene", help="of the folder for the results")
    of_still.add_argument("--white", type=int, default=255, help="the largest value that a pixel can have")
    of_still.add_argument("--shakes", action="store_true", help="align the frames before they are averaged")
    of_still.set_defaults(run=still, minutes=2)

    for command in (of_race, of_compare):
        command.add_argument("--kinds", nargs="+", default=command.get_default("kinds"), help="folders of the footage")
    for command in (of_compare, of_still):
        command.add_argument("--vapoursynth", type=Path, metavar="PYTHON", help="without it, BM3D is left out")
    for command in (of_race, of_compare, of_still):
        command.add_argument("--minutes", type=float, default=command.get_default("minutes"), help="of each training")
        command.add_argument("--seeds", type=int, default=2)
    given = parser.parse_args()
    given.output = given.output.absolute()

    logging.disable(logging.INFO)
    torch.set_num_threads(1)
    cv2.setNumThreads(1)
    given.run(given)


if __name__ == "__main__":
    main()
