"""PSNR against processor time: Adam, Muon, SOAP and growing samples, on a small EDVR, BasicVSR and NAFNet.

python benchmarks/convergence.py -o convergence               works for up to 50 minutes; repeat it until it is complete
python benchmarks/convergence.py -o check --seconds 1 --rates 1 --seeds 1 --networks NAFNet          a quick check

All of it takes four to five hours of one core. Each result is stored at once in NETWORK.json, and the same command
continues. Calls with different --networks can run side by side. Each call ends by writing table.md and convergence.png
from all results so far.

Every run is an ordinary run of vsr from random weights, with 5% of warm-up and a linear decay to its own end. A method
gets as many steps as fit the processor time of a budget, so a slower step costs it steps. The time includes reading
the samples, but not starting and validating. For each network and budget, every method searches its learning rate until
half and twice the best rate are both worse, on material and with a seed that the final runs do not use. The final runs
are measured on a third set.

EDVR and BasicVSR enlarge twice; NAFNet removes noise. BasicVSR's flow network is the published one, frozen. A photo
becomes a clip by a pan. The default material is small: the demo clip and eight photos of scikit-image. --train, --tune
and --test take folders of other photos.
"""

import argparse
import itertools
import json
import logging
import math
import statistics
import sys
import tempfile
import time
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import av
import cv2
import numpy as np
import skimage.data
import torch
from matplotlib.figure import Figure
from matplotlib.ticker import LogLocator
from processor_time import timed_training
from rate_search import best_exponent, next_exponent

from vsr.runs.weights.find import find_weights
from vsr.utils.files import atomic_write

DEMO = Path(__file__).parent.parent / "datasets" / "demo" / "bigbuckbunny.mp4"
PHOTOS = {
    "train": ("astronaut", "rocket", "immunohistochemistry", "hubble_deep_field"),
    "tune": ("chelsea", "retina"),
    "test": ("coffee", "stereo_motorcycle"),
}
FRAMES = 7  # of a clip
MEASURED_SIDE = 128  # of the middle of a photo, for tuning and testing

RECIPE_STEPS = 1000  # train.fraction scales them, and with them the warm-up, the decay and the growth
CALIBRATION_STEPS = 150
BUDGETS = (1, 4)  # multiples of --seconds
TUNING_SEED = 100
BASELINE = "Adam"


@dataclass(frozen=True)
class Task:
    """A small network and its samples. ``growth`` is a schedule of smaller samples, which ends at the usual ones."""

    options: dict[str, Any]
    train_set: dict[str, Any]
    measured_set: dict[str, Any]
    growth: list[dict[str, int]]


NOISE = [{"type": "Noise", "noise_range": [25, 25], "gaussian_noise_prob": 1.0, "gray_noise_prob": 0.0}]
TASKS = {
    "EDVR": Task(
        options={
            "model_type": "VideoModel",
            "scale": 2,
            "network_g": {
                "type": "EDVR",
                "scale": 2,
                "num_feat": 16,
                "num_frame": 3,
                "deformable_groups": 2,
                "num_extract_block": 1,
                "num_reconstruct_block": 2,
            },
        },
        train_set={"type": "VideoTrainDataset", "num_frame": 3, "gt_size": 48, "batch_size_per_gpu": 4},
        measured_set={"type": "VideoTestDataset", "num_frame": 3},
        growth=[{"gt_size": 24}, {"gt_size": 32}, {"gt_size": 48}],
    ),
    "BasicVSR": Task(
        options={
            "model_type": "VideoModel",
            "scale": 2,
            "network_g": {"type": "BasicVSR", "scale": 2, "num_feat": 16, "num_block": 2},
        },
        train_set={"type": "VideoRecurrentTrainDataset", "num_frame": 4, "gt_size": 48, "batch_size_per_gpu": 1},
        measured_set={"type": "VideoRecurrentTestDataset"},
        growth=[{"gt_size": 24, "num_frame": 2}, {"gt_size": 32, "num_frame": 3}, {"gt_size": 48, "num_frame": 4}],
    ),
    "NAFNet": Task(
        options={
            "model_type": "ImageModel",
            "scale": 1,
            "network_g": {"type": "NAFNet", "width": 16, "enc_blk_nums": [1, 1], "dec_blk_nums": [1, 1]},
        },
        train_set={"type": "PairedImageDataset", "degradations": NOISE, "gt_size": 48, "batch_size_per_gpu": 4},
        measured_set={"type": "PairedImageDataset", "degradations": NOISE},
        growth=[{"gt_size": 24}, {"gt_size": 32}, {"gt_size": 48}],
    ),
}


@dataclass(frozen=True)
class Method:
    """An optimiser, the rate at which its search begins, and whether the samples grow."""

    optimizer: dict[str, Any]
    first_rate: float
    grows: bool = False


ADAM = {"type": "Adam", "betas": [0.9, 0.99]}
METHODS = {
    BASELINE: Method(ADAM, 4e-3),
    "Muon": Method({"type": "Muon"}, 8e-3),
    "SOAP": Method({"type": "SOAP"}, 4e-3),
    "Adam, growing": Method(ADAM, 4e-3, grows=True),
}


# ---------------------------------------------------------------- material


def photos_of(part: str, folder: Path | None) -> dict[str, np.ndarray]:
    """Return the RGB photos of 'train', 'tune' or 'test' by name."""
    if folder is not None:
        images = {path.stem: cv2.imread(str(path)) for path in sorted(folder.iterdir()) if path.is_file()}
        photos = {name: image[..., ::-1] for name, image in images.items() if image is not None}
        if not photos:
            sys.exit(f"--{part}: expected a folder of photos, found none in {folder}.")
        return photos
    loaded = {name: getattr(skimage.data, name)() for name in PHOTOS[part]}
    return {name: photo[0] if isinstance(photo, tuple) else photo for name, photo in loaded.items()}


def pan(photo: np.ndarray, number: int, side: int | None) -> list[np.ndarray]:
    """Return frames that move over a photo by an odd number of pixels: half pixels of LQ, which add information."""
    down, right = ((0, 1), (1, 1), (1, 3), (3, 0))[number % 4]
    height = (photo.shape[0] - down * FRAMES) // 8 * 8
    width = (photo.shape[1] - right * FRAMES) // 8 * 8
    top = left = 0
    if side is not None:
        top = max(0, height - side) // 2
        left = max(0, width - side) // 2
        height = min(height, side)
        width = min(width, side)
    return [photo[top + i * down :, left + i * right :][:height, :width] for i in range(FRAMES)]


def demo_clips() -> dict[str, list[np.ndarray]]:
    """Return pieces of the demo clip, reduced so that its compression no longer shows."""
    with av.open(DEMO) as file:
        frames = [
            cv2.resize(frame.to_ndarray(format="rgb24"), (640, 360), interpolation=cv2.INTER_AREA)
            for frame in file.decode(video=0)
        ]
    return {f"demo_{first}": frames[first : first + FRAMES] for first in range(0, 120, 40)}


def write_material(root: Path, given: argparse.Namespace) -> None:
    """Write PART/clips/NAME/*.png, and the first frame of each clip as PART/photos/NAME.png."""
    for part in PHOTOS:
        folder = vars(given)[part]
        side = None if part == "train" else MEASURED_SIDE
        clips = {name: pan(photo, number, side) for number, (name, photo) in enumerate(photos_of(part, folder).items())}
        if part == "train" and folder is None:
            clips |= demo_clips()
        (root / part / "photos").mkdir(parents=True)
        for name, frames in clips.items():
            (root / part / "clips" / name).mkdir(parents=True)
            cv2.imwrite(str(root / part / "photos" / f"{name}.png"), frames[0][..., ::-1])
            for index, frame in enumerate(frames):
                cv2.imwrite(str(root / part / "clips" / name / f"{index:04d}.png"), frame[..., ::-1])


# ---------------------------------------------------------------- one run


@dataclass(frozen=True)
class Run:
    """One training. ``measured_on`` is 'tune' or 'test'; None: it is only timed."""

    network: str
    method: str
    steps: int
    rate: float
    seed: int
    measured_on: str | None

    @property
    def key(self) -> str:
        return f"{self.network}|{self.method}|{self.steps}|{self.rate:.3g}|{self.seed}|{self.measured_on}"


def option_file(run: Run, material: Path, flow_weights: str) -> dict[str, Any]:
    task = TASKS[run.network]
    method = METHODS[run.method]
    kind = "photos" if task.options["model_type"] == "ImageModel" else "clips"
    loading = {"num_worker_per_gpu": 0, "cache_data": True}  # one process, whose time is counted
    datasets = {"train": {**task.train_set, **loading, "dataroot_gt": str(material / "train" / kind)}}
    if method.grows:
        length = RECIPE_STEPS // len(task.growth)
        stages = {f"stage_{i}": {"from_step": 1 + i * length, **sizes} for i, sizes in enumerate(task.growth)}
        datasets["train"]["schedule"] = stages
    if run.measured_on is not None:
        datasets["val"] = {**task.measured_set, **loading, "dataroot_gt": str(material / run.measured_on / kind)}
    options = {
        **task.options,
        "manual_seed": run.seed,
        "datasets": datasets,
        "train": {
            "total_iter": RECIPE_STEPS,
            "fraction": run.steps / RECIPE_STEPS,
            "warmup_iter": RECIPE_STEPS // 20,
            "losses": {"pixel": {"type": "CharbonnierLoss"}},
            "optim_g": {**method.optimizer, "lr": run.rate},
            "scheduler": {"type": "LinearLR", "total_iter": RECIPE_STEPS},
        },
        "val": {"metrics": {"psnr": {"type": "calculate_psnr"}}},
        "logger": {"save_checkpoint_freq": RECIPE_STEPS, "use_tb_logger": False},
    }
    if run.network == "BasicVSR":
        options["network_g"] = {**options["network_g"], "spynet_path": str(find_weights(flow_weights))}
        options["train"]["freeze"] = {"parts": "spynet"}
    return options


def carry_out(run: Run, material: Path, flow_weights: str) -> dict[str, float | None]:
    """Train, and return the processor seconds of the steps and the PSNR; that is None if the run has diverged."""
    trained = timed_training(option_file(run, material, flow_weights))
    return {"seconds": trained.seconds, "psnr": trained.validation.get("psnr")}


# ---------------------------------------------------------------- the study


class OutOfTimeError(Exception):
    """The next run does not fit into the minutes of this call."""


class Study:
    """Carries out the runs that one network's file lacks. Which run comes next follows from the earlier results."""

    def __init__(self, network: str, given: argparse.Namespace, material: Path, deadline: float) -> None:
        self.network = network
        self.given = given
        self.material = material
        self.deadline = deadline
        self.file = given.output / f"{network}.json"
        self.warm: set[str] = set()
        names = ("seconds", "train", "tune", "test", "flow_weights")
        settings = {name: str(vars(given)[name]) for name in names}
        self.stored: dict[str, Any] = {"settings": settings, "runs": {}, "final": {}}
        if self.file.exists():
            self.stored = json.loads(self.file.read_text(encoding="utf-8"))
        if self.stored["settings"] != settings:
            sys.exit(
                f"{self.file}: expected the settings {self.stored['settings']}, got {settings}. Choose another -o."
            )

    def result(self, run: Run, expected_seconds: float) -> dict[str, Any]:
        if run.key not in self.stored["runs"]:
            if self.warm and time.monotonic() + expected_seconds > self.deadline:  # each call makes some progress
                raise OutOfTimeError
            if run.method not in self.warm:  # imports and kernels cost the first steps of a process
                self.warm.add(run.method)
                carry_out(Run(run.network, run.method, 3, 0.0, 0, None), self.material, self.given.flow_weights)
            self.stored["runs"][run.key] = carry_out(run, self.material, self.given.flow_weights)
            print(run.key, self.stored["runs"][run.key], flush=True)
            self.save()
        return self.stored["runs"][run.key]

    def save(self) -> None:
        with atomic_write(self.file, "w") as file:
            json.dump(self.stored, file, indent=1)

    def best_rate(self, method: str, steps: int, seconds: float, first: float) -> tuple[float, bool]:
        """Search rates a factor of two apart; return the best, and whether a worse one was seen on either side."""
        scores: dict[int, float] = {}  # by the exponent of two
        for _ in range(self.given.rates):
            exponent = next_exponent(scores)
            run = Run(self.network, method, steps, first * 2.0**exponent, TUNING_SEED, "tune")
            scores[exponent] = self.result(run, seconds)["psnr"] or -math.inf
            if min(scores) < best_exponent(scores) < max(scores):
                return first * 2.0 ** best_exponent(scores), True
        return first * 2.0 ** best_exponent(scores), False

    def measure(self, method: str, multiple: int) -> None:
        """Tune and run a method at one budget. The budget before it gives the first rate and the time of a step."""
        rows = self.stored["final"].setdefault(method, {})
        if multiple == BUDGETS[0]:
            rate = METHODS[method].first_rate
            count = min(CALIBRATION_STEPS, max(6, round(10 * self.given.seconds)))
            timed = self.result(Run(self.network, method, count, rate / 4, TUNING_SEED, None), 10)
            step_seconds = timed["seconds"] / count
        else:
            shorter = rows[str(BUDGETS[0])]
            rate = shorter["rate"]
            step_seconds = statistics.mean(run["seconds"] for run in shorter["runs"]) / shorter["steps"]
        seconds = multiple * self.given.seconds
        steps = max(3, round(seconds / step_seconds))
        rate, enclosed = self.best_rate(method, steps, seconds, rate)
        seeds = range(self.given.seeds)
        runs = [self.result(Run(self.network, method, steps, rate, seed, "test"), seconds) for seed in seeds]
        rows[str(multiple)] = {"steps": steps, "rate": rate, "enclosed": enclosed, "runs": runs}
        self.save()


# ---------------------------------------------------------------- table and plot


@dataclass(frozen=True)
class Point:
    """The runs of a method at one budget."""

    seconds: float
    psnr: float
    lowest: float
    highest: float


def point_of(row: dict[str, Any]) -> Point | None:
    """Return the means and the spread over the seeds; None if a seed has diverged."""
    values = [run["psnr"] for run in row["runs"]]
    if None in values:
        return None
    seconds = statistics.mean(run["seconds"] for run in row["runs"])
    return Point(seconds, statistics.mean(values), min(values), max(values))


def points_of(rows: dict[str, Any]) -> list[Point]:
    points = [point_of(rows[str(multiple)]) for multiple in BUDGETS if str(multiple) in rows]
    return [point for point in points if point is not None]


def time_to_baseline(points: list[Point], baseline: list[Point]) -> str:
    """Return the share of the baseline's longer time after which a method has its PSNR.

    It is interpolated between the two budgets, with PSNR linear in the logarithm of the time, and never extrapolated.
    """
    if len(points) < 2 or len(baseline) < 2:
        return ""
    short, long = points
    goal = baseline[-1]
    if short.psnr >= goal.psnr:
        return f"at most {short.seconds / goal.seconds:.2f}"
    if long.psnr < goal.psnr:
        return "not reached"
    position = (goal.psnr - short.psnr) / (long.psnr - short.psnr)
    return f"{short.seconds * (long.seconds / short.seconds) ** position / goal.seconds:.2f}"


def finished_rows(folder: Path) -> dict[str, Any]:
    """Return the rows of all networks that have some, by network, method and budget."""
    final = {}
    for network in TASKS:
        file = folder / f"{network}.json"
        methods = json.loads(file.read_text(encoding="utf-8"))["final"] if file.exists() else {}
        if any(methods.values()):
            final[network] = {method: rows for method, rows in methods.items() if rows}
    return final


def table(final: dict[str, Any]) -> str:
    lines = [
        "| network | method | processor seconds | steps | rate | PSNR | lowest to highest seed | time to Adam's PSNR |",
        "|---|---|---|---|---|---|---|---|",
    ]
    for network, methods in final.items():
        baseline = points_of(methods.get(BASELINE, {}))
        for method, rows in methods.items():
            for multiple, row in rows.items():
                point = point_of(row)
                seconds = statistics.mean(run["seconds"] for run in row["runs"])
                rate = f"{row['rate']:.2g}{'' if row['enclosed'] else '*'}"
                psnr = f"{point.psnr:.2f} | {point.lowest:.2f} to {point.highest:.2f}" if point else "diverged | "
                share = time_to_baseline(points_of(rows), baseline) if int(multiple) == BUDGETS[-1] else ""
                lines.append(f"| {network} | {method} | {seconds:.0f} | {row['steps']} | {rate} | {psnr} | {share} |")
    lines += [
        "",
        "Time to Adam's PSNR: as a share of Adam's longer run, interpolated between the two budgets.",
        "*: the best rate was the highest or lowest that was tried; raise --rates.",
    ]
    return "\n".join(lines) + "\n"


def plot(final: dict[str, Any], path: Path) -> None:
    figure = Figure(figsize=(4 * len(final), 3.4), layout="constrained")
    for axes, (network, methods) in zip(figure.subplots(1, len(final), squeeze=False)[0], final.items(), strict=True):
        for method, rows in methods.items():
            points = points_of(rows)
            spread = [[each.psnr - each.lowest for each in points], [each.highest - each.psnr for each in points]]
            seconds = [each.seconds for each in points]
            color = f"C{list(METHODS).index(method)}"
            axes.errorbar(seconds, [each.psnr for each in points], spread, fmt="o-", color=color, label=method)
        axes.set(title=network, xscale="log", xlabel="processor seconds", ylabel="PSNR (dB)")
        axes.xaxis.set_minor_locator(LogLocator(subs=(2, 3, 5)))
        axes.xaxis.set_major_formatter("{x:g}")
        axes.xaxis.set_minor_formatter("{x:g}")
        axes.tick_params(axis="x", which="both", labelsize=7)
        axes.legend(fontsize=8)
    figure.savefig(path, dpi=120)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("-o", "--output", type=Path, required=True, help="folder for results, table and plot")
    parser.add_argument("--minutes", type=float, default=50, help="start no run that would end later")
    parser.add_argument("--seconds", type=float, default=40, help="the shorter budget; the longer is four times it")
    parser.add_argument("--rates", type=int, default=7, help="most learning rates that a method may try")
    parser.add_argument("--seeds", type=int, default=3)
    parser.add_argument("--networks", nargs="+", choices=TASKS, default=list(TASKS))
    parser.add_argument("--methods", nargs="+", choices=METHODS, default=list(METHODS))
    parser.add_argument("--flow-weights", default="basicvsr_reds4", help="weights that contain SpyNet")
    for part in PHOTOS:
        parser.add_argument(f"--{part}", type=Path, help=f"a folder of photos to {part} on")
    given = parser.parse_args()
    if min(given.rates, given.seeds) < 1 or given.seconds <= 0:
        parser.error("--rates, --seeds and --seconds: expected more than 0")
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)  # features of untrained networks are often that small, and take far longer
    cv2.setNumThreads(1)
    logging.getLogger("vsr").setLevel(logging.ERROR)
    given.output.mkdir(parents=True, exist_ok=True)

    deadline = time.monotonic() + 60 * given.minutes
    with tempfile.TemporaryDirectory() as folder:
        studies = [Study(network, given, Path(folder), deadline) for network in given.networks]
        write_material(Path(folder), given)
        status = "complete"
        try:
            for study, multiple, method in itertools.product(studies, BUDGETS, given.methods):
                study.measure(method, multiple)
        except OutOfTimeError:
            status = "not complete: the same command continues"
    if final := finished_rows(given.output):
        (given.output / "table.md").write_text(table(final), encoding="utf-8")
        plot(final, given.output / "convergence.png")
        print(table(final))
    print(f"{sum(len(study.stored['runs']) for study in studies)} runs; {status}")


if __name__ == "__main__":
    main()
