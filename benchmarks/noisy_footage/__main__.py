"""How well does vsr denoise a video from the video alone? It is compared with filters.

python -m benchmarks.noisy_footage footage --davis DAVIS/JPEGImages/480p     once: the validation clips of DAVIS 2016
python -m benchmarks.noisy_footage race                                      networks and settings, on six clips
python -m benchmarks.noisy_footage compare --vapoursynth PYTHON              the table, on six other clips
python -m benchmarks.noisy_footage compare --clips fast --kinds processed    on four short, fast clips
python -m benchmarks.noisy_footage longer                                    runs of several lengths, on the fast clips
python -m benchmarks.noisy_footage sharp --davis DAVIS/JPEGImages/480p       the manual's commands, on sharp, fast clips
python -m benchmarks.noisy_footage still FRAMES --vapoursynth PYTHON         real noise, in a scene that stands still
python -m benchmarks.noisy_footage white CLIPS                               white noise on your own clips, such as Set8

One network trains on all clips of a kind of noise, and then restores them. Each filter gets its best settings for each
clip, found with the clean frames. bm3d.py says what PYTHON needs. Everything but `white` runs on one core. Results are
stored in the folder -o, and the same command continues.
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

import vsr
from benchmarks.noisy_footage import training, whole_runs
from benchmarks.noisy_footage.filters import Filter, best_settings, filters
from benchmarks.noisy_footage.footage import CLEAN, CLIPS, COMPRESSED, read_clip, write_clip, write_footage
from benchmarks.noisy_footage.scores import Score, kept, psnr_by_frame, scored
from benchmarks.noisy_footage.still import read_scene
from benchmarks.noisy_footage.training import CANDIDATES, WRITTEN, Run

KINDS = ("sensor", "processed", f"sensor{COMPRESSED}", f"processed{COMPRESSED}", "tape", "white")
RACED_FRAMES = slice(14, 27)  # of each clip; restoring all would take as long as the training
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

    @property
    def intensities(self) -> str:
        """The cells of a table that say how true the intensities are."""
        shares = [f"{100 * self.mean(name):.0f} %" for name in ("flash", "faint_flash", "leak")]
        return " | ".join([*shares, f"{100 * self.mean('mean_error'):.1f} %"])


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

    folder = output / "filters" / noisy.parent.name / noisy.name / name
    scores = {clip: kept(folder / f"{clip}.json", functools.partial(tuned, clip)) for clip in CLIPS[noisy.parent.name]}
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
        denoise = training.denoiser(run, models / f"net_g_{steps}.pth")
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
    columns = ["noise", "method", "PSNR by seed", "worst clip, beside the best filter", "flash", "faint flash", "leak"]
    columns += ["error of the mean", "flicker", "seconds a frame", "settings"]
    print(f"| {' | '.join(columns)} |\n|---|---|{'---:|' * 8}---|")
    for kind in given.kinds:
        noisy = given.output / given.clips / kind
        of_input = functools.partial(scores_of, lambda same: same, noisy)
        of_filters = [filter_row(name, each, noisy, given.output) for name, each in filters(given.vapoursynth).items()]
        rows = [Row("the input", [kept(given.output / "input" / given.clips / f"{kind}.json", of_input)]), *of_filters]
        if given.seeds:
            rows.append(network_row(WRITTEN, Run(CANDIDATES[WRITTEN], noisy), given, seeds=given.seeds))
        best = {clip: max(row.mean("psnr", [clip]) for row in of_filters) for clip in CLIPS[given.clips]}
        for row in rows:
            worst_clip = min(scores[clip]["psnr"] - best[clip] for scores in row.seeds for clip in best)
            print(
                f"| {kind} | {row.method} | {row.psnr_by_seed} | {worst_clip:+.2f} | {row.intensities} "
                f"| {row.mean('flicker'):.2f} | {row.mean('seconds'):.2f} | {row.settings} |",
                flush=True,
            )


def sharp(given: argparse.Namespace) -> None:
    """Print the PSNR of each sharpened clip after nlmeans, and after one run of the manual's commands on all."""
    noisy = given.output / "sharp" / "processed"
    write_footage(given.davis, given.output, ["sharp"])
    run = whole_runs.trained(noisy, given.output / "sharp runs" / str(given.steps), given.steps, OMP_NUM_THREADS="1")
    network = vsr.load_network(run)
    nlmeans = filters(None)["FFmpeg nlmeans"]
    print(f"| clip | input | FFmpeg nlmeans | MergeNet |\n|---|{'---:|' * 3}")
    for name in CLIPS["sharp"]:
        frames, clean = read_clip(noisy / name), read_clip(noisy.with_name(CLEAN) / name)
        filtered = nlmeans.apply(frames, **best_settings(nlmeans, frames, clean))
        results = (frames, filtered, vsr.restore(network, frames))
        print(f"| {name} | {' | '.join(f'{psnr_by_frame(each, clean).mean():.2f}' for each in results)} |", flush=True)


def still(given: argparse.Namespace) -> None:
    """Print the scores of each method against the mean of other frames, and keep its frames to look at."""
    scene = read_scene(given.frames, given.white, shakes=given.shakes)
    folder = given.output / "still" / given.name
    write_clip(folder / "the input" / "clip", scene.noisy)
    write_clip(folder / "the mean" / "clip", scene.mean)

    def scores_by(method: str, denoise: Any) -> Scores:
        write_clip(folder / method / "clip", denoise(scene.noisy))
        return {"clip": scored(denoise, *scene)}

    def report(method: str, denoisers: Sequence[Any], settings: str) -> None:
        seeds = [
            kept(folder / method / f"{seed}.json", functools.partial(scores_by, method, denoise))
            for seed, denoise in enumerate(denoisers)
        ]
        row = Row(method, seeds)
        print(f"| {method} | {row.psnr_by_seed} | {row.intensities} | {settings} |", flush=True)

    print(f"| method | PSNR | flash | faint flash | leak | error of the mean | settings |\n|---|{'---:|' * 5}---|")
    report("no filter", [lambda same: same], "")
    for name, chosen in filters(given.vapoursynth).items():
        settings = kept(folder / f"{name}.json", functools.partial(best_settings, chosen, *scene))
        in_words = ", ".join(f"{key} {value}" for key, value in settings.items())
        report(name, [functools.partial(chosen.apply, **settings)], in_words)

    for name in given.networks:
        run = Run(CANDIDATES[name], folder / "the input", is_measured=given.microscope)
        steps = kept(folder / name / "steps.json", functools.partial(training.steps_in, given.minutes, run))
        denoisers, seconds = [], []
        for seed in range(given.seeds):
            models = folder / name / f"seed {seed}"
            train = functools.partial(training.train, run._replace(seed=seed), steps, models)
            seconds.append(kept(models / "seconds.json", train))
            denoisers.append(training.denoiser(run, models / f"net_g_{steps}.pth"))
        report(name, denoisers, f"{steps} steps in {fmean(seconds) / 60:.1f} core-minutes")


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
    of_compare.add_argument("--clips", choices=("test", "fast"), default="test")
    of_compare.set_defaults(run=compare, minutes=10, kinds=KINDS)

    of_longer = commands.add_parser("longer")
    of_longer.add_argument("--steps", nargs="+", type=int, default=[800, 5000])
    of_longer.add_argument("--seeds", type=int, default=2)
    of_longer.set_defaults(run=lambda given: whole_runs.longer(given.output, given.steps, given.seeds))

    of_sharp = commands.add_parser("sharp")
    of_sharp.add_argument("--davis", type=Path, required=True, metavar="FOLDER")
    of_sharp.add_argument("--steps", type=int, default=4000)
    of_sharp.set_defaults(run=sharp)

    of_white = commands.add_parser("white")
    of_white.add_argument("clips", type=Path, metavar="CLIPS", help="a folder of clean clips, each a folder of frames")
    of_white.add_argument("--steps", type=int, help="default: as vsr recipes new chooses")
    of_white.set_defaults(run=lambda given: whole_runs.white(given.clips, given.output, given.steps))

    of_still = commands.add_parser("still")
    of_still.add_argument("frames", type=Path, metavar="FRAMES", help="a folder of ten or more")
    of_still.add_argument("--name", default="scene", help="of the folder for the results")
    of_still.add_argument("--white", type=int, default=255, help="the largest value that a pixel can have")
    of_still.add_argument("--shakes", action="store_true", help="align the frames before they are averaged")
    of_still.add_argument("--microscope", action="store_true", help="choose the network as for a stack")
    of_still.add_argument("--networks", nargs="+", choices=CANDIDATES, default=[WRITTEN])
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
