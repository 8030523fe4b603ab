"""The minutes of a run on a GPU, with and without waiting for data: measured loading beside an estimated step.

    python benchmarks/idle_gpu.py                      the recipes of the README, and the files of `vsr recipes new`
    python benchmarks/idle_gpu.py --before CHECKOUT    also compares the loading of files that this version writes
    python benchmarks/idle_gpu.py --only new           the rows whose names contain this

Loading is the processor time for the samples of a step in one thread, with all files in the page cache. The data are
made from the demo clip, at the sizes of the real sets; the film has 1080p, and is cached as a long one is.

No GPU runs. A step is the forward and backward pass of the network, without losses and optimiser. Each operator takes
its bytes at the card's bandwidth or its operations at half the peak, and each launch 8 microseconds of the host.
The 4090 has eight cores of this machine; Colab's T4 has two of half their speed.

Claim: samples of a film take a tenth of the time that version 0.2.0 takes for them.
"""

import argparse
import hashlib
import itertools
import json
import logging
import math
import os
import subprocess
import sys
import tempfile
import time
from pathlib import Path
from typing import Any, NamedTuple
from unittest import mock

import av
import cv2
import numpy as np
import torch

ROOT = Path(__file__).parent.parent
FRAMES = 60
STEPS = 12  # whose samples are measured
LAUNCH = 8e-6  # seconds
CACHE_GB = "0.75"  # the film fits, but not four times


class Machine(NamedTuple):
    """A card with its bytes and operations a second, and the cores beside it with their time for a second of ours."""

    capability: tuple[int, int]
    bandwidth: float
    peaks: dict[str, float]
    cores: int
    workers: int
    slowness: float


RTX_4090 = Machine((8, 9), 1008e9, {"float32": 82.6e12}, cores=8, workers=7, slowness=1)
T4 = Machine((7, 5), 320e9, {"float32": 8.1e12, "float16": 65e12}, cores=2, workers=2, slowness=2)

REDS = {"dataroot_gt": "reds/gt", "dataroot_lq": "reds/lq"}
RECIPES = {  # with the places of their data
    "EDVR/edvr_m_x4_reds": REDS,
    "MemoryEDVR/train1/pixsim": REDS,
    "FMANet/stage2_reds_x4": {**REDS, "dataroot_lq_sharp": "reds/lq", "dataroot_flow": "reds/flow"},
    "NAFNet/nafnet_w32_gopro": {"dataroot_gt": "gopro/gt", "dataroot_lq": "gopro/lq"},
    "NAFSSR/nafssr_t_x4": {"dataroot_gt": "patches", "dataroot_lq": "patches"},
    "MemoryPrediction/unet_spatial_weight_pixsim_charades": {"dataroot": "charades"},
}
TASKS = ("x2", "x3", "x4", "denoise", "deblur", "decompress")
WRITTEN = {  # the arguments of write_recipe
    **{f"new, film, {task}": {"data": "film.mp4", "task": task} for task in TASKS},
    **{f"new, photos, {task}": {"data": "photos", "task": task, "kind": "photos"} for task in ("x4", "denoise")},
    "new, photos beyond RAM, x4": {"data": "photos", "task": "x4", "kind": "photos"},
    "notebook": {"data": "film.mp4", "task": "x4", "weights": "builtin_live_x4"},
}


def write_data() -> None:
    with av.open(str(ROOT / "datasets/demo/bigbuckbunny.mp4")) as video:
        frames = [frame.to_ndarray(format="bgr24") for frame in itertools.islice(video.decode(video=0), FRAMES)]
    with av.open("film.mp4", "w") as out:
        stream = out.add_stream("libx264", rate=25, options={"crf": "16", "preset": "ultrafast"})
        stream.width, stream.height = 1920, 1080
        for frame in frames:
            out.mux(stream.encode(av.VideoFrame.from_ndarray(cv2.resize(frame, (1920, 1080)), format="bgr24")))
        out.mux(stream.encode())

    def write(name: str, image: Any) -> None:
        Path(name).parent.mkdir(parents=True, exist_ok=True)
        cv2.imwrite(name, image, [cv2.IMWRITE_PNG_COMPRESSION, 3] if name.endswith(".png") else [])

    Path("reds/flow/001").mkdir(parents=True)
    for number, frame in enumerate(frames[::6]):
        small = cv2.resize(frame, (320, 180), interpolation=cv2.INTER_AREA)
        write(f"reds/gt/001/{number:08d}.png", frame)
        write(f"reds/lq/001/{number:08d}.png", small)
        for other in {max(0, number - 1), min(number + 1, len(frames[::6]) - 1)} - {number}:
            np.save(f"reds/flow/001/{number:08d}_{other:08d}.npy", np.zeros((180, 320, 2), np.float32))
        write(f"gopro/gt/{number}.png", frame[100:612, 400:912])
        write(f"gopro/lq/{number}.png", cv2.blur(frame[100:612, 400:912], (9, 1)))
        for view in (0, 1):
            write(f"patches/{number}/hr{view}.png", frame[200:320, 400 + 8 * view :][:, :360])
            write(f"patches/{number}/lr{view}.png", small[50:80, 100 + 2 * view :][:, :90])
        write(f"photos/{chr(97 + number)}.png", cv2.resize(np.roll(frame, 97 * number, 1), (2040, 1356)))  # as DIV2K
        write(f"charades/a/{number:07d}.jpg", cv2.resize(frame, (480, 270)))
    for number in range(10, 600):
        os.link(f"charades/a/{number % 10:07d}.jpg", f"charades/a/{number:07d}.jpg")
    Path("charades/train_list.csv").write_text("a\n")


def write_file(name: str, file: str) -> None:
    """Write the option file of a row, with the sizes for a card whose memory suffices."""
    from vsr.tools.new_recipe import network, option_file

    def sizes(chosen: Any, *_: Any, **__: Any) -> Any:
        return network._usual_sizes(network.spec_of(chosen), on_cpu=False)

    capability = (T4 if name == "notebook" else RTX_4090).capability
    with (
        mock.patch.multiple(option_file, fitting_sizes=sizes, device_name=str, agrees_in_float16=lambda *_: True),
        mock.patch.multiple(torch.cuda, device_count=lambda: 1, get_device_capability=lambda _: capability),
    ):
        option_file.write_recipe(Path(file), device=torch.device("cuda"), **WRITTEN[name])


def loading(file: str, *overrides: str) -> dict[str, Any]:
    """Return the seconds for the samples of a step, a digest of their values, and the shapes of a batch."""
    from vsr import load_options
    from vsr.data.build import dataset_of
    from vsr.utils.allocator import keep_freed_memory

    keep_freed_memory()  # as in a worker
    cv2.setNumThreads(0)
    options = load_options(file, list(overrides))
    dataset = dataset_of(options, "train")
    batch = options.datasets["train"].batch_size_per_gpu
    shapes = {name: (batch, *dataset[0, 0][name].shape) for name in ("lq", "gt")}
    seconds, digest = 0.0, hashlib.sha256()
    for draw in range(STEPS * batch):
        began = time.process_time()
        sample = dataset[7 * draw % len(dataset), draw]
        seconds += time.process_time() - began
        digest.update(sample["lq"].numpy().tobytes() + sample["gt"].numpy().tobytes())
    return {"seconds": seconds / STEPS, "digest": digest.hexdigest(), "shapes": shapes}


def in_version(checkout: Path, *call: str) -> Any:
    """Call a function of this script in a process of its own, with that version of vsr and its own cache."""
    cache = Path.cwd() / "cache" / checkout.resolve().name
    environment = {**os.environ, "PYTHONPATH": str(checkout), "VSR_CACHE": str(cache), "VSR_CACHE_GB": CACHE_GB}
    command = [sys.executable, __file__, "--call", *call]
    return json.loads(subprocess.run(command, env=environment, stdout=subprocess.PIPE, check=True).stdout)


class Steps:
    """Estimates steps on the simulated device."""

    def __init__(self) -> None:
        import gpu_counts

        self.shapes = gpu_counts.Shapes()
        self.shapes.device.capacity = 2**50
        self._compute = gpu_counts.second_device._compute
        gpu_counts.second_device._compute = self._noting
        self._marks: list[tuple[int, int]] = []

    def _noting(self, *arguments: Any) -> Any:
        self._marks.append((self.shapes.device.counts.traffic, self.shapes.flops))
        return self._compute(*arguments)

    def seconds(self, options: Any, batch: dict[str, list[int]], machine: Machine) -> tuple[float, float]:
        """Return the time of a step on the card, and that of its launches on the host."""
        import gpu_counts

        import vsr
        from vsr.inference.inputs import frames_first
        from vsr.interfaces import spec_of
        from vsr.ops import accelerate

        with torch._C._DisableTorchDispatch():  # building is no work of the device
            network = accelerate(vsr.build_network(options.network_g.as_option()).train())
        sizes = [batch["lq"]]
        if options.network_g.type == "FMANet":  # it also takes the GT of all frames
            sizes.append([*batch["lq"][:3], *batch["gt"][-2:]])
        elif spec_of(network).temporal == "image":  # the frames of clips become one batch
            sizes = [[math.prod(batch["lq"][:-3]), *batch["lq"][-3:]]]
        elif spec_of(network).temporal == "window" and len(batch["gt"]) == 5:  # a window for each frame of the clips
            sizes = [[math.prod(batch["lq"][:2]), spec_of(network).num_frame, *batch["lq"][-3:]]]
        else:
            network = frames_first(network)
        precision = options.training.precision
        with torch.autocast("cuda", torch.float16, enabled=precision == "float16"):
            network.cuda()
            self._marks.clear()
            launches, _ = gpu_counts.counted(self.shapes, network, sizes, training=True)
        traffic, flops = np.diff(self._marks, axis=0).clip(0).T
        on_card = np.maximum(traffic / machine.bandwidth, flops / (machine.peaks[precision] / 2)).sum()
        return float(on_card), launches * LAUNCH * machine.slowness


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--before", type=Path, help="a checkout of another version of vsr")
    parser.add_argument("--only", nargs="+", default=[""], help="parts of the names of the rows")
    parser.add_argument("--call", nargs="+", help=argparse.SUPPRESS)
    given = parser.parse_args()
    logging.disable(logging.WARNING)
    if given.call:
        function, *arguments = given.call
        print(json.dumps({"loading": loading, "write_file": write_file}[function](*arguments)))
        return 0
    before = given.before and given.before.resolve()
    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        write_data()
        steps = Steps()
        names = [name for name in (*RECIPES, *WRITTEN) if any(part in name for part in given.only)]
        misses = sum(not holds for name in names for holds in measure(name, steps, before))
        os.chdir(ROOT)
    return int(misses > 0)


def measure(name: str, steps: Steps, before: Path | None) -> list[bool]:
    """Print the lines of a row; return whether each of its claims holds."""
    from vsr import load_options

    if name in RECIPES:
        file = str(ROOT / "options/train" / f"{name}.yml")
        overrides = [f"datasets.train.{key}={value}" for key, value in RECIPES[name].items()]
    else:
        file, overrides = f"{name.replace(', ', '_').replace(' ', '_')}.yml", []
        in_version(ROOT, "write_file", name, file)
    if "beyond RAM" in name:
        overrides.append("datasets.train.cache_data=false")
    loaded = in_version(ROOT, "loading", file, *overrides)
    machine = T4 if name == "notebook" else RTX_4090
    options = load_options(file, overrides)
    on_card, on_host = steps.seconds(options, loaded["shapes"], machine)
    step, work = max(on_card, on_host), loaded["seconds"] * machine.slowness
    with_waiting = max(step, work / machine.workers, (work + on_host) / machine.cores)
    count = options.training.total_iter
    print(
        f"{name}: loading {1000 * work:.0f} ms, step {1000 * step:.0f} ms; {count} steps take "
        f"{count * step / 60:.0f} min, with waiting {count * with_waiting / 60:.0f} min",
        flush=True,
    )
    holds = []

    if before and name in ("new, film, x4", "new, film, denoise"):
        in_version(before, "write_file", name, f"before_{file}")
        old, new = (in_version(checkout, "loading", f"before_{file}") for checkout in (before, ROOT))
        same = old["digest"] == new["digest"]
        print(
            f"    the other version's file: {1000 * old['seconds']:.0f} ms there, {1000 * new['seconds']:.0f} ms here, "
            f"{new['seconds'] / old['seconds']:.3f} of it; the samples are {'equal' if same else 'NOT EQUAL'}",
            flush=True,
        )
        holds.append(same and new["seconds"] <= old["seconds"] / 10)
    return holds


if __name__ == "__main__":
    status = main()
    sys.stdout.flush()
    os._exit(status)  # see second_device.leave
