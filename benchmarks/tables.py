"""Published PSNR and SSIM beside those that `vsr test` measures for the same weights.

    python benchmarks/tables.py --weights FOLDER --sets FOLDER --code FOLDER        all whose files are there
    python benchmarks/tables.py DnCNN SPAN --weights FOLDER --sets FOLDER --only Set5 Set12

--weights: the authors' files under their own names (see NETWORKS), at any depth.
--sets: a folder of ground truth for each of Set5, Set14, BSD100, Urban100, Set12 and BSD68, or its subfolder HR or
GTmod12. vsr makes LQ: by MATLAB's bicubic, or with the unclipped noise of KAIR's test.
--code: for the networks that vsr lacks, checkouts of Zheng222/IMDN, bytedance/RLFN and xiaom233/BSRN, by these names.
Their code is run.

Super-resolution is measured on Y without a border of 4 pixels, denoising on the whole grey image. Each network leaves
its option file and report in results/tables_NAME. The exit status is 1 if a PSNR differs by more than 0.02 dB.

The results of IMDN, RLFN and BSRN are those of their papers, as the tables of later work quote them. DnCNN's of BSD68
is in its authors' readme. DnCNN's of Set12 and SPAN's are the results of the authors' code: KAIR, and team 38 in
Amazingren/NTIRE2024_ESR.
"""

import argparse
import importlib
import multiprocessing
import sys
import tempfile
from collections.abc import Mapping, Sequence
from concurrent.futures import ProcessPoolExecutor
from pathlib import Path
from statistics import fmean
from typing import Any, NamedTuple

import torch
import yaml

sys.path.insert(0, str(Path(__file__).parent.parent))

from vsr import load_options, registry
from vsr.compat.forks import load_fork, unload_fork
from vsr.engine.test import test

TOLERANCE = 0.02  # dB; the published results are rounded to 0.01
Results = Mapping[str, tuple[float, float | None]]  # PSNR and SSIM by the name of the set


class Network(NamedTuple):
    """Published weights with their results.

    Args:
        weights: Name of the file.
        network: The option network_g.
        published: The authors' results.
        checkout: Name of the folder with the authors' code; '': vsr has the network.
        module: The module in it that defines the network; '': it is a fork of BasicSR.
        white: Value of white in the network's input and output.
        sigma: Of the Gaussian noise in grey images; 0: super-resolution x4.
    """

    weights: str
    network: Mapping[str, Any]
    published: Results
    checkout: str = ""
    module: str = ""
    white: float = 1
    sigma: int = 0


def four_sets(*results: tuple[float, float]) -> Results:
    return dict(zip(("Set5", "Set14", "BSD100", "Urban100"), results, strict=True))


NETWORKS = {
    "IMDN": Network(
        "IMDN_x4.pth", {"type": "IMDN"}, checkout="IMDN", module="model.architecture",
        published=four_sets((32.21, 0.8948), (28.58, 0.7811), (27.56, 0.7353), (26.04, 0.7838)),
    ),
    "RLFN": Network(
        "rlfn_x4.pth", {"type": "RLFN"}, checkout="RLFN", module="model.rlfn", white=255,
        published=four_sets((32.24, 0.8952), (28.62, 0.7813), (27.60, 0.7364), (26.17, 0.7877)),
    ),
    "BSRN": Network(
        "net_g_BSRN_x4.pth", {"type": "BSRN"}, checkout="BSRN",
        published=four_sets((32.35, 0.8966), (28.73, 0.7847), (27.65, 0.7387), (26.27, 0.7908)),
    ),
    "SPAN": Network("team38_span_ch28_slim.pth", {"type": "SPAN", "feature_channels": 28}, {"Set5": (31.739, 0.8897)}),
    "DnCNN": Network(
        "dncnn_25.pth", {"type": "DnCNN", "act_mode": "R"}, {"Set12": (30.43, None), "BSD68": (29.23, None)}, sigma=25
    ),
}  # fmt: skip


def options_of(name: str, entry: Network, weights: Path, sets: Mapping[str, Path]) -> dict[str, Any]:
    """Return the content of the option file that tests a network."""
    noise = {"type": "Noise", "gaussian_noise_prob": 1, "noise_range": [entry.sigma] * 2, "clip": False, "seed": 0}
    data = {"type": "PairedImageDataset", "num_worker_per_gpu": 0, "degradations": [noise] if entry.sigma else []}
    metric = {"crop_border": 0 if entry.sigma else 4, "test_y_channel": not entry.sigma}
    return {
        "name": f"tables_{name}",
        "model_type": "ImageModel",
        **({"scale": 1, "color": "gray"} if entry.sigma else {"scale": 4}),
        "datasets": {
            f"test_{number}": {"name": title, "dataroot_gt": str(folder), **data}
            for number, (title, folder) in enumerate(sets.items(), start=1)
        },
        "network_g": dict(entry.network),
        "path": {"pretrain_network_g": str(weights)},
        "val": {"save_img": False, "metrics": {m: {"type": f"calculate_{m}", **metric} for m in ("psnr", "ssim")}},
    }


def register(entry: Network, code: Path) -> None:
    """Register the authors' class, with its default arguments, for images in [0, 1]."""
    if entry.module:
        sys.path.insert(0, str(code))
        kind = getattr(importlib.import_module(entry.module), entry.network["type"])
    else:
        load_fork(code)
        kind = registry.NETWORKS.get(entry.network["type"])
        unload_fork()  # its data sets and metrics would replace vsr's

    def build() -> torch.nn.Module:
        network: torch.nn.Module = kind()
        network.register_forward_pre_hook(lambda _, inputs: inputs[0] * entry.white)
        network.register_forward_hook(lambda _, inputs, output: output / entry.white)
        return network

    registry.NETWORKS.override(entry.network["type"], build)


def measure(name: str, entry: Network, weights: Path, sets: Mapping[str, Path], code: Path) -> Results:
    """Test a network as `vsr test` does, and return the means over the images of each set."""
    sys.stdout = sys.stderr  # what the authors' code prints is no part of the table
    if entry.checkout:
        register(entry, code)
    with tempfile.TemporaryDirectory() as place:
        file = Path(place, "options.yml")
        file.write_text(yaml.safe_dump(options_of(name, entry, weights, sets), sort_keys=False), encoding="utf-8")
        records = test(load_options(file))
    return {
        title: (fmean(each.metrics["psnr"] for each in found), fmean(each.metrics["ssim"] for each in found))
        for title, found in zip(sets, records.values(), strict=True)
    }


def find_sets(roots: Sequence[Path], names: Sequence[str]) -> dict[str, Path]:
    """Return the folders of ground truth of the sets that exist; names may differ in case."""
    folders = {folder.name.lower(): folder for root in reversed(roots) for folder in root.iterdir() if folder.is_dir()}
    found = {name: folders[name.lower()] for name in names if name.lower() in folders}
    return {
        name: next(place for place in (folder / "HR", folder / "GTmod12", folder) if place.is_dir())
        for name, folder in found.items()
    }


def existing(text: str) -> Path:
    if not Path(text).is_dir():
        raise argparse.ArgumentTypeError(f"expected a folder, got '{text}'")
    return Path(text).absolute()


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("names", nargs="*", metavar="NETWORK", help=f"{', '.join(NETWORKS)}; default: all")
    parser.add_argument("--weights", nargs="+", type=existing, required=True, metavar="FOLDER")
    parser.add_argument("--sets", nargs="+", type=existing, required=True, metavar="FOLDER")
    parser.add_argument("--code", type=existing, metavar="FOLDER")
    parser.add_argument("--only", nargs="+", metavar="SET", help="measure only these sets")
    given = parser.parse_args(arguments)
    if unknown := [name for name in given.names if name not in NETWORKS]:
        parser.error(f"unknown network '{unknown[0]}'.{registry.suggest(unknown[0], NETWORKS)}")
    print("| network | set | published | vsr | difference in dB |\n|---|---|---|---|---|")
    differences, skipped = [], []
    for name in given.names or NETWORKS:
        entry = NETWORKS[name]
        weights = next((file for root in given.weights for file in root.rglob(entry.weights)), None)
        wanted = [title for title in entry.published if title in (given.only or [title])]
        sets, code = find_sets(given.sets, wanted), (given.code or Path()) / entry.checkout
        if weights is None or (entry.checkout and not (given.code and code.is_dir())):
            missing = f"{entry.checkout} in --code" if weights else f"{entry.weights} in --weights"
            skipped.append(f"{name}: no {missing}")
            continue
        skipped += [f"{name}: no {title} in --sets" for title in wanted if title not in sets]
        if not sets:
            continue
        # Each in its own process: the authors' packages have the same names.
        with ProcessPoolExecutor(1, multiprocessing.get_context("spawn")) as process:
            measured = process.submit(measure, name, entry, weights, sets, code).result()
        for title, (psnr, ssim) in measured.items():
            theirs, their_ssim = entry.published[title]
            differences.append(psnr - theirs)
            published = f"{theirs:.2f}" + (f" / {their_ssim:.4f}" if their_ssim else "")
            print(f"| {name} | {title} | {published} | {psnr:.3f} / {ssim:.4f} | {psnr - theirs:+.3f} |", flush=True)
    for line in skipped:
        print(f"skipped {line}", file=sys.stderr)
    return 0 if differences and all(abs(difference) <= TOLERANCE for difference in differences) else 1


if __name__ == "__main__":
    sys.exit(main())
